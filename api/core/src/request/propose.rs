//! Turns a checked request into a command, and proposes it until the outcome is known or the
//! request times out.

use std::sync::Arc;

use conclave_domain::model::command::{Actor, Command, Envelope};
use conclave_domain::model::feature_level;
use conclave_domain::model::outcome::{self, Reply};
use conclave_domain::model::records::RequestId;
use conclave_domain::types::digest::sha256;
use conclave_domain::types::time::Timestamp;
use tokio::time::Instant;

use crate::commit::{CommitError, Sender, commit, is_staged};
use crate::console::login_changes::changes_login;
use crate::credentials::access_token::VerifiedToken;
use crate::credentials::random::unique_id;
use crate::error::ApiError;
use crate::ports::Premise;
use crate::quota::Client;
use crate::request::context::RequestContext;
use crate::request::deferred_barrier::Attempt;
use crate::request::route_info::Access;
use crate::request::run_to_end::Cancellation;
use crate::services::Services;

/// Header by which clients mark retries of the same request.
const IDEMPOTENCY_KEY_HEADER: &str = "idempotency-key";

impl RequestContext {
    /// Whether the client sent an idempotency key.
    pub fn has_idempotency_key(&self) -> bool {
        self.headers.contains_key(IDEMPOTENCY_KEY_HEADER)
    }

    /// The reply to an earlier attempt of this request, if this node's state has it; `None` without
    /// an idempotency key.
    pub fn previous_reply(&mut self, id: &RequestId) -> Result<Option<Reply>, ApiError> {
        if !self.has_idempotency_key() {
            return Ok(None);
        }
        let stored = self.with_unauthenticated_view(|view| {
            Ok(view.state.stored_reply(id).map(|one| one.reply.clone()))
        })?;
        let reply = stored.map(|reply| outcome::codec::decode(&reply)).transpose();
        reply.map_err(|error| {
            ApiError::Internal(format!("cannot decode the result of the write: {error}"))
        })
    }

    /// Creates the command's id: random, or derived from the idempotency key, caller, route, query and
    /// body, so that no other caller or request can get its reply, not even a later role of the same name. `body_digest` replaces the digest
    /// of the body, unless it is all zeros.
    pub fn command_id(&self, body_digest: &[u8; 32]) -> Result<RequestId, ApiError> {
        let mut id = [0_u8; 16];
        match self.headers.get(IDEMPOTENCY_KEY_HEADER) {
            None => id = unique_id()?,
            Some(key) => {
                let own_digest =
                    self.progress.body_digest.as_ref().filter(|_| *body_digest == [0; 32]);
                let query = (!self.query.is_empty()).then(|| self.query.canonical_text());
                let incarnation = self.incarnation().map(|time| time.0.to_be_bytes());
                let mut text = Vec::with_capacity(256);
                for part in [
                    self.user().as_bytes(),
                    self.method.as_str().as_bytes(),
                    self.path.as_bytes(),
                    key.as_bytes(),
                    own_digest.unwrap_or(body_digest),
                ]
                .into_iter()
                .chain(query.as_ref().map(String::as_bytes))
                {
                    // Length prefixes make the encoding unambiguous.
                    text.extend_from_slice(&(part.len() as u64).to_be_bytes());
                    text.extend_from_slice(part);
                }
                text.extend(incarnation.into_iter().flatten());
                id.copy_from_slice(&sha256(&text)[..16]);
            }
        }
        Ok(RequestId(id))
    }

    /// Proposes a command and waits for its reply.
    pub async fn propose(
        &mut self,
        request_id: RequestId,
        actor: Actor,
        body: Command,
    ) -> Result<Reply, ApiError> {
        let premise = self.premise(&body)?;
        let in_doubt = self.progress.deferred.as_ref().and_then(|deferred| deferred.in_doubt);
        let request_id = in_doubt.unwrap_or(request_id);
        self.refuse_ignored_input().await?;
        if self.needs_reauthentication() && changes_login(&body) {
            return Err(ApiError::ReauthenticationRequired);
        }
        if self.route.access == Access::Write {
            self.check_client_waits()?;
        }
        let body = self.with_claims(&actor, body);
        let envelope = Envelope {
            request_id,
            actor,
            at: self.now,
            client_ip: self.client_ip.to_string(),
            body,
        };
        let services = self.services.clone();
        let started = is_staged(&services.state, &envelope).then(Instant::now);
        let (cancellation, conditions) =
            (self.progress.cancellation.as_ref(), &self.progress.conditions);
        let caller = self.principal.as_ref();
        let sender = Sender::Client {
            has_left: &|| cancellation.is_some_and(Cancellation::is_cancelled),
            is_revoked: &|| {
                caller.is_some_and(|caller| {
                    services.state.read(|view| conditions.check(view.state, caller).is_err())
                })
            },
            clock: &*services.clock,
            quota: (&services.capacity, &self.client()),
            premise,
        };
        let committed = services.propose_for(sender, &envelope, self.deadline).await;
        if let Some(first) = self.tentative_attempt() {
            if let Ok(Err(error @ CommitError::Outdated { is_in_doubt })) = &committed {
                first.in_doubt = is_in_doubt.then_some(request_id);
                return Err(to_api_error(error.clone()));
            }
            first.attempt = Attempt::Final;
        }
        let (index, reply) =
            committed.and_then(|result| result.map_err(to_api_error)).inspect_err(|refusal| {
                let reason = refusal.reason();
                tracing::warn!(%reason, request_id = %self.request_id, "write.propose gave up");
            })?;
        if let Some(started) = started {
            // Staging has a time limit of its own.
            self.deadline += started.elapsed();
        }
        if reply.is_ok() {
            // A change that takes several commands is finished once it has begun.
            self.progress.cancellation = None;
        }
        self.log_index = self.log_index.max(index);
        self.refresh_view();
        Ok(reply)
    }
}

impl RequestContext {
    /// What the leader must check in place of a deferred barrier. Fails for a command that cannot do without one.
    fn premise(&mut self, command: &Command) -> Result<Option<Premise>, ApiError> {
        let first = self.progress.deferred.as_ref().filter(|one| one.attempt != Attempt::Retry);
        let Some(index) = first.map(|first| first.index) else { return Ok(None) };
        let premise = Premise::of(self.version().view().state, index, command);
        premise.map(Some).ok_or_else(|| to_api_error(CommitError::Outdated { is_in_doubt: false }))
    }

    /// Adds what the caller's credential says to a command, if the caller itself is the actor and all members support
    /// this.
    fn with_claims(&self, actor: &Actor, command: Command) -> Command {
        let is_actor = |caller: &&Arc<VerifiedToken>| matches!(actor, Actor::Role(role) if *role == caller.role);
        let Some(caller) = self.principal.as_ref().filter(is_actor) else { return command };
        let level = || self.services.state.read(|view| view.state.feature_level());
        let has_groups = !caller.groups.is_empty() && level() >= feature_level::TOKEN_GROUPS;
        command.with_claims(
            if has_groups { caller.groups.clone() } else { Vec::new() },
            caller.incarnation,
        )
    }

    /// The incarnation of the caller, who may have proven itself with a password instead of a token.
    fn incarnation(&self) -> Option<Timestamp> {
        if let Some(caller) = &self.principal {
            return caller.incarnation;
        }
        let role = self.progress.claimed_role.as_ref()?;
        self.services.state.read(|view| view.state.incarnation(role))
    }
}

impl Services {
    /// As [`RequestContext::propose`], for any actor. Also returns the command's log index.
    pub async fn propose(
        &self,
        envelope: &Envelope,
        deadline: Instant,
    ) -> Result<(u64, Reply), ApiError> {
        let sender = Sender::Client {
            has_left: &|| false,
            is_revoked: &|| false,
            clock: &*self.clock,
            quota: (
                &self.capacity,
                &Client::new(envelope.subject().map(|one| one.role), [0; 4].into()),
            ),
            premise: None,
        };
        self.propose_for(sender, envelope, deadline).await?.map_err(to_api_error)
    }

    /// The outer error means that this node accepts no writes.
    async fn propose_for(
        &self,
        sender: Sender<'_>,
        envelope: &Envelope,
        deadline: Instant,
    ) -> Result<Result<(u64, Reply), CommitError>, ApiError> {
        if let Some(reason) = &self.storage_status().writes_refused {
            return Err(ApiError::DiskFull(reason.clone()));
        }
        Ok(commit(&*self.proposer, &self.state, envelope, sender, deadline).await)
    }
}

fn to_api_error(error: CommitError) -> ApiError {
    match error {
        CommitError::Propose(error) => error.into(),
        CommitError::Leaderless(leaderless) => leaderless.into(),
        CommitError::UnreadableReply(_) => ApiError::Internal(error.to_string()),
        CommitError::Revoked => ApiError::UNAUTHENTICATED,
        CommitError::TooLarge(_) => ApiError::Unprocessable(error.to_string()),
        CommitError::FeatureLevel { .. }
        | CommitError::OutOfService(_)
        | CommitError::Interrupted(_)
        | CommitError::Outdated { .. }
        | CommitError::Abandoned => ApiError::unavailable(error.to_string()),
    }
}
