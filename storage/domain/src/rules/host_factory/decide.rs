//! Decides the commands for host factory tokens and the hosts that enroll with them.

use std::net::IpAddr;

use ipnet::IpNet;

use super::enrollment::{self, EnrolmentKind};
use crate::access::rbac::{is_allowed, root_policy};
use crate::model::command::Actor;
use crate::model::event::Event;
use crate::model::feature_level;
use crate::model::outcome::{Outcome, Rejection, reason};
use crate::model::records::{Digest, NewApiKey};
use crate::rules::context::{Decision, DecisionContext, already_exists, forbidden, single_event};
use crate::types::id::{ResourceId, ResourceKind, RoleId};
use crate::types::time::Timestamp;

impl DecisionContext<'_> {
    pub(crate) fn create_host_factory_tokens(
        &self,
        factory: &ResourceId,
        tokens: &[NewApiKey],
        cidr: &[IpNet],
        expires_at: Timestamp,
        uses: Option<u32>,
    ) -> Decision {
        self.authorize("execute", factory)?;
        if factory.kind() != ResourceKind::HostFactory {
            return Err(Rejection::Invalid(reason::invalid_kind(factory.kind())));
        }
        if expires_at <= self.at {
            return Err(Rejection::Invalid(reason::tokens_expired()));
        }
        if uses == Some(0) {
            return Err(Rejection::Invalid(reason::tokens_without_uses()));
        }
        let known = |token: &NewApiKey| self.state.host_factory_token(&token.digest).is_some();
        if tokens.iter().any(known) {
            return Err(already_exists("host factory token", "with the same digest"));
        }
        let digests = tokens.iter().map(|token| token.digest).collect();
        let event = Event::HostFactoryTokensIssued {
            factory: factory.clone(),
            tokens: tokens.to_vec(),
            cidr: cidr.to_vec(),
            expires_at,
            uses,
        };
        Ok((vec![event], Outcome::HostFactoryTokensIssued { digests }))
    }

    pub(crate) fn revoke_host_factory_token(&self, digest: Digest) -> Decision {
        let token = self.state.host_factory_token(&digest);
        let token = token.filter(|token| token.expires_at > self.at);
        let token = token.ok_or_else(|| Rejection::Invalid(reason::token_not_found()))?;
        // The client already has the token, so "forbidden" does not reveal that it exists.
        match self.actor {
            Actor::Role(role)
                if !is_allowed(self.state, self.subject(role), "update", &token.factory) =>
            {
                return Err(forbidden(role, "update", &token.factory));
            }
            Actor::Role(_) | Actor::Node => {}
        }
        single_event(Event::HostFactoryTokenRevoked { digest })
    }

    pub(crate) fn enrol_host(
        &self,
        digest: Digest,
        client: Option<IpAddr>,
        host: &RoleId,
        key: &NewApiKey,
        annotations: &[(String, String)],
    ) -> Decision {
        let token = self.state.host_factory_token(&digest);
        let token =
            token.filter(|token| token.is_valid_for(self.at, client) && !token.is_used_up());
        let Some(token) = token else { return Err(Rejection::Unauthenticated) };
        let factory = &token.factory;
        if *self.actor != Actor::Role(factory.clone()) {
            return Err(Rejection::Unauthenticated);
        }
        let mut events = match enrollment::validate_enrolment(self.state, factory, host)? {
            EnrolmentKind::Existing => {
                vec![Event::ApiKeyRotated { role: host.clone(), key: key.clone() }]
            }
            EnrolmentKind::New => {
                if self.state.feature_level() >= feature_level::REVOCATION {
                    enrollment::validate_annotations(self.state, factory, annotations)?;
                }
                let layers = enrollment::layers(self.state, factory);
                enrollment::enrolment_events(factory, host, key, layers, &[], annotations)
            }
        };
        events.extend(token.uses_left.map(|_uses| Event::HostFactoryTokenUsed { digest }));
        Ok((events, Outcome::Done))
    }

    /// The limits of an enrollment do not apply, because the actor could declare the same host in the root policy.
    pub(crate) fn import_host(
        &self,
        host: &RoleId,
        factory: &RoleId,
        key: &NewApiKey,
        restricted_to: &[IpNet],
        annotations: &[(String, String)],
    ) -> Decision {
        self.authorize("create", &root_policy(host.account()))?;
        self.authorize("execute", factory)?;
        if factory.kind() != ResourceKind::HostFactory {
            return Err(Rejection::Invalid(reason::invalid_kind(factory.kind())));
        }
        if host.kind() != ResourceKind::Host
            || host.account() != factory.account()
            || !enrollment::is_valid_host_id(host.identifier())
        {
            return Err(Rejection::Invalid(reason::invalid_host_id(host.identifier())));
        }
        if self.state.resource(host).is_some() || self.state.role(host).is_some() {
            return Err(already_exists("host", host.identifier()));
        }
        let events = enrollment::enrolment_events(
            factory,
            host,
            key,
            Vec::new(),
            restricted_to,
            annotations,
        );
        Ok((events, Outcome::Done))
    }

    pub(crate) fn sweep_host_factory_tokens(&self) -> Decision {
        self.require_node("sweep tokens")?;
        let expired = self.state.expired_host_factory_tokens(self.at);
        let digests: Vec<Digest> = expired.take(enrollment::SWEEP_TOKENS_MAX).collect();
        if digests.is_empty() {
            return Ok((Vec::new(), Outcome::Done));
        }
        single_event(Event::HostFactoryTokensExpired { digests })
    }
}
