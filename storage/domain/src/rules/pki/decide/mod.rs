//! Decides the commands of service CAs: rights, order of generations, and unique serial numbers.

mod acme;
mod certificates;
mod decision;

use crate::access::rbac::admin_role;
use crate::model::command::Actor;
use crate::model::event::Event;
use crate::model::feature_level;
use crate::model::outcome::{Outcome, Rejection, reason};
use crate::model::pki::KEPT_AFTER_END_MS;
use crate::model::pki::command::{CaCommand, CaEvent, KeptKey};
use crate::model::pki::issuance::SignedCertificate;
use crate::model::pki::records::{
    CaConfig, CaId, CertificateId, GenerationId, GenerationStatus, IssuedCertificate, LeafId,
    RevocationList, Serial, SigningMaterial,
};
use crate::model::records::Revision;
use crate::rules::context::{Decision, DecisionContext};
use crate::rules::pki::decide::decision::{
    CERTIFICATE_BYTES_MAX, CaDecision, Events, invalid, outdated, resource, single,
};
use crate::rules::pki::policy::profile::RESERVED_CAS;
use crate::rules::pki::policy::trust::guardian_of_removed;
use crate::types::id::ResourceId;
use crate::types::time::{LogIndex, Timestamp};

/// Most generations of one CA.
const GENERATIONS_MAX: usize = 64;
/// Most certificates removed by one command.
const SWEPT_MAX: usize = 1000;

impl DecisionContext<'_> {
    pub(crate) fn change_service_ca(&self, command: &CaCommand) -> Decision {
        let authorize =
            |privilege: &str, resource: &ResourceId| self.authorize(privilege, resource);
        let decision =
            CaDecision { state: self.state, at: self.at, actor: self.actor, authorize: &authorize };
        Ok((decision.decide(command)?, Outcome::Done))
    }
}

impl CaDecision<'_> {
    pub(crate) fn decide(&self, command: &CaCommand) -> Events {
        match command {
            CaCommand::PublishGeneration { id, material } => self.publish(id, material),
            CaCommand::Configure { ca, trust_domain, config, based_on, activate } => {
                self.configure(ca, trust_domain, config, *based_on, *activate)
            }
            CaCommand::ReplaceIntermediate { id, revision, intermediate_pem, not_after } => {
                self.require_node()?;
                let found = self.cas().generation(id);
                if found.is_none_or(|found| found.revision != *revision) {
                    return Err(outdated(u64::from(*revision)));
                }
                single(CaEvent::IntermediateReplaced {
                    id: id.clone(),
                    intermediate_pem: intermediate_pem.clone(),
                    not_after: *not_after,
                })
            }
            CaCommand::RemoveGeneration { id, force } => self.remove_generation(id, *force),
            CaCommand::Issue { id, certificate, kept_key } => {
                self.issue(id, certificate, kept_key.as_ref())
            }
            CaCommand::PublishRevocationList { id, replaces, list, revoked } => {
                self.publish_list(id, *replaces, list, revoked)
            }
            CaCommand::ReportFailure { ca, reason } => {
                self.require_node()?;
                let before = self.cas().ca(ca).and_then(|ca| ca.failure.as_ref());
                if before.map(|failure| &failure.reason) == reason.as_ref() {
                    return Ok(Vec::new());
                }
                single(CaEvent::FailureReported { ca: ca.clone(), reason: reason.clone() })
            }
            CaCommand::SweepCertificates { ca } => {
                self.require_node()?;
                let before = Timestamp(self.at.0.saturating_sub(KEPT_AFTER_END_MS));
                let ended = self.cas().ended_before(ca, before).take(SWEPT_MAX);
                let serials: Vec<Serial> = ended.collect();
                if serials.is_empty() {
                    return Ok(Vec::new());
                }
                single(CaEvent::CertificatesSwept { ca: ca.clone(), serials })
            }
            CaCommand::ChangeIntention { id, change } => {
                let ca = CaId::mesh(id.account.clone());
                self.authorize("update", &ca)?;
                let names = [&id.source, &id.destination];
                if names
                    .iter()
                    .any(|name| name.is_empty() || name.len() > 255 || name.contains('\0'))
                {
                    return invalid(reason::incomplete_intention());
                }
                if change.is_none() && self.cas().intention(id).is_none() {
                    return Ok(Vec::new());
                }
                single(CaEvent::IntentionChanged { id: id.clone(), change: change.clone() })
            }
            CaCommand::Certificate(command) => self.decide_certificate(command),
            CaCommand::Acme(command) => self.decide_acme(command),
        }
    }

    fn publish(&self, id: &GenerationId, material: &SigningMaterial) -> Events {
        self.authorize("update", &id.ca)?;
        let numbers: Vec<u32> = self.cas().generations(&id.ca).map(|(number, _)| number).collect();
        let newest = numbers.last().copied().unwrap_or_default();
        if id.number != newest.saturating_add(1) {
            return Err(outdated(u64::from(id.number)));
        }
        if numbers.len() >= GENERATIONS_MAX {
            return invalid(reason::too_many_roots(&id.ca, GENERATIONS_MAX));
        }
        if material.root_pem.len() > CERTIFICATE_BYTES_MAX || material.not_after <= self.at {
            return invalid(reason::invalid_root());
        }
        single(CaEvent::GenerationPublished { id: id.clone(), material: material.clone() })
    }

    fn configure(
        &self,
        ca: &CaId,
        trust_domain: &str,
        config: &CaConfig,
        based_on: LogIndex,
        activate: Option<u32>,
    ) -> Events {
        self.authorize("update", ca)?;
        let present = self.cas().ca(ca).map_or(LogIndex(0), |ca| ca.modified);
        if present != based_on {
            let (planned, current) = (Revision(based_on.0), Revision(present.0));
            return Err(Rejection::Stale { planned, current });
        }
        let mut events = Vec::new();
        let webservice = resource(ca.resource())?;
        if self.state.resource(&webservice).is_none() {
            if !RESERVED_CAS.contains(&ca.name.as_str()) {
                return Err(Rejection::NotFound { resource: webservice });
            }
            if self.state.account(&ca.account).is_none() {
                return invalid(reason::unknown_account(&ca.account));
            }
            let owner = admin_role(&ca.account);
            events.push(Event::ResourceAdded { resource: webservice, owner, policy: None });
        }
        events.push(Event::ServiceCa(Box::new(CaEvent::Configured {
            ca: ca.clone(),
            trust_domain: trust_domain.to_owned(),
            config: config.clone(),
        })));
        if let Some(number) = activate {
            let id = GenerationId { ca: ca.clone(), number };
            let status = self.cas().generation(&id).map(|found| found.status);
            if status != Some(GenerationStatus::Published) {
                return Err(outdated(u64::from(number)));
            }
            events.push(Event::ServiceCa(Box::new(CaEvent::GenerationActivated { id })));
        } else if self.cas().active_generation(ca).is_none() {
            return invalid(reason::no_root(ca));
        }
        Ok(events)
    }

    fn remove_generation(&self, id: &GenerationId, force: bool) -> Events {
        self.authorize("update", &id.ca)?;
        let Some(generation) = self.cas().generation(id) else { return Ok(Vec::new()) };
        if generation.status == GenerationStatus::Active {
            return invalid(reason::root_is_active());
        }
        let last = self.cas().last_end(id).filter(|end| *end > self.at);
        if last.is_some() && !force {
            return invalid(reason::root_has_certificates());
        }
        single(CaEvent::GenerationRemoved { id: id.clone() })
    }

    fn issue(
        &self,
        id: &CertificateId,
        certificate: &SignedCertificate,
        kept_key: Option<&KeptKey>,
    ) -> Events {
        let SignedCertificate { signed_by, profile, names, not_before, not_after, der } =
            certificate;
        let privilege = if kept_key.is_some() { "issue" } else { "sign" };
        self.authorize_profile(privilege, &id.ca, profile)?;
        // The first name is the service itself. Others could be those of another one.
        if names.len() > 1 {
            self.authorize(privilege, &id.ca)?;
        }
        self.check_signed(id, certificate)?;
        let leaf = kept_key.map(|kept| {
            let leaf = LeafId { ca: id.ca.clone(), profile: profile.clone() };
            (leaf, kept.clone(), signed_by.1)
        });
        if let Some((leaf_id, kept, _)) = &leaf {
            let present = self.cas().leaf(leaf_id);
            if present.map(|leaf| leaf.serial) != kept.replaces {
                return Err(outdated(present.map_or(0, |leaf| leaf.modified.0)));
            }
        }
        let requested_by = match self.actor {
            Actor::Role(role) => Some(role.clone()),
            Actor::Node => None,
        };
        single(CaEvent::CertificateIssued {
            id: id.clone(),
            certificate: IssuedCertificate {
                generation: signed_by.0,
                profile: profile.clone(),
                requested_by,
                names: names.clone(),
                not_before: *not_before,
                not_after: *not_after,
                // The entry's index is set when the event is applied.
                issued: LogIndex(0),
                revocation: None,
            },
            der: der.clone(),
            leaf,
        })
    }

    fn publish_list(
        &self,
        id: &GenerationId,
        replaces: u64,
        list: &RevocationList,
        revoked: &[(Serial, u8)],
    ) -> Events {
        if self.cas().generation(id).is_none() {
            return Err(outdated(u64::from(id.number)));
        }
        let number = self.cas().revocation_list(id).map_or(0, |list| list.number);
        if replaces != number || list.number <= number {
            return Err(outdated(replaces));
        }
        if revoked.is_empty() {
            self.require_node()?;
        }
        for (serial, reason) in revoked {
            let certificate_id = CertificateId { ca: id.ca.clone(), serial: *serial };
            let found = self.cas().certificate(&certificate_id);
            // A removed generation has no list, so its revocations are recorded with that of another one.
            let is_removed = |number: u32| {
                self.state.feature_level() >= feature_level::REVOCATION
                    && self.cas().generation(&GenerationId { ca: id.ca.clone(), number }).is_none()
            };
            let Some(found) =
                found.filter(|found| found.generation == id.number || is_removed(found.generation))
            else {
                return invalid(reason::unknown_certificate(serial));
            };
            if found.revocation.is_some() {
                return invalid(reason::already_revoked(serial));
            }
            // Key compromise, CA compromise, affiliation changed, superseded, cessation.
            if !matches!(reason, 0 | 1 | 3 | 4 | 5 | 9) {
                return invalid(reason::invalid_revocation_reason(reason));
            }
            let is_own = match (self.actor, &found.requested_by) {
                (Actor::Role(role), Some(owner)) => role == owner,
                _ => false,
            };
            let is_guardian = self.state.feature_level() >= feature_level::REVOCATION
                && guardian_of_removed(self.state, &id.ca)
                    .is_some_and(|policy| (self.authorize)("update", &policy).is_ok());
            if !is_own && !is_guardian {
                self.authorize_profile("revoke", &id.ca, &found.profile)?;
            }
        }
        single(CaEvent::RevocationListPublished {
            id: id.clone(),
            list: list.clone(),
            revoked: revoked.to_vec(),
        })
    }
}
