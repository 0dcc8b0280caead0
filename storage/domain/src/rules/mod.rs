//! Decides what a command does: a list of events, or a rejection. The HTTP API checks requests
//! first to fail fast, but only the result here is binding, because the state may have changed
//! since.
//!
//! A node that acts for itself or its operator has every privilege, and only a node may change
//! cluster members, join tokens and the keyring.
//!
//! Rejections are stored in the replicated state, so all members must produce the same one. Their codes and wording
//! are in [`crate::model::outcome::reason`].

pub mod access_request;
mod accounts;
pub(crate) mod audit;
mod cluster;
mod cluster_ca;
mod context;
mod credentials;
pub mod evolve;
pub mod folder_write;
pub mod host_factory;
pub(crate) mod incarnation;
mod keys;
pub mod kv;
pub mod lease;
pub mod login_revocation;
pub mod mfa;
pub mod pki;
pub(crate) mod policy;
pub mod secret_id;
pub(crate) mod secrets;
mod stages;
pub mod user;

pub(crate) use self::audit::decide::job_records;
pub use self::cluster::members::JOIN_TOKEN_CIDRS_MAX;
use self::context::{Decision, DecisionContext, single_event};
pub use self::keys::keyring::RESEAL_VALUES_MAX;
pub use self::stages::STAGED_BYTES_MAX;
use crate::model::command::{Command, Envelope};
use crate::model::event::Event;
use crate::model::outcome::{Outcome, Rejection, reason};
use crate::model::user::UserAction;
use crate::rules::pki::decide::decision::CaDecision;
use crate::state::State;
use crate::types::id::ResourceId;
use crate::types::time::LogIndex;

/// Decides a command: the events that it causes, and its outcome.
///
/// `index` is the log index of the command's entry. This is a pure function, so all nodes get the
/// same result.
///
/// # Errors
/// A [`Rejection`]; the state does not change then.
pub fn decide(
    state: &State,
    index: LogIndex,
    envelope: &Envelope,
) -> Result<(Vec<Event>, Outcome), Rejection> {
    envelope.check_incarnation(state)?;
    let current = envelope.without_expired_access(state);
    let (state, (groups, command)) = (current.as_ref().unwrap_or(state), envelope.unwrapped());
    let context = DecisionContext { state, index, at: envelope.at, actor: &envelope.actor, groups };
    let (mut events, outcome) = context.decide(envelope, command)?;
    if let Command::WithAudit { node, records, .. } = &envelope.body {
        events.extend(job_records(state, *node, records)?);
    }
    Ok((events, outcome))
}

impl DecisionContext<'_> {
    fn decide(&self, envelope: &Envelope, command: &Command) -> Decision {
        match command {
            Command::InstallKeyring { keyring } => self.install_keyring(keyring),
            Command::CreateAccount { account, signing_key, admin_key } => {
                self.create_account(account, signing_key, admin_key)
            }
            Command::LoadPolicy { policy, mode, text, text_sha256, changes, based_on } => {
                let changes = self.validate_policy_changes(policy, *mode, changes, *based_on)?;
                Ok(self.policy_loaded(policy, changes, &envelope.client_ip, text, text_sha256))
            }
            Command::SetSecret { resource, value, fingerprint } => {
                self.set_secret(resource, None, value, *fingerprint)
            }
            Command::ImportSecret { resource, version, value, fingerprint } => {
                self.set_secret(resource, Some(*version), value, *fingerprint)
            }
            Command::ExpireSecret { resource } => self.expire_secret(resource),
            Command::RecordRejectedRotation(variable, _) => self.record_rejected_rotation(variable),
            Command::RotateApiKey { role, key, proof } => self.rotate_api_key(role, key, proof),
            Command::ChangePassword { role, password_hash, proof } => {
                self.change_password(role, password_hash, proof)
            }
            Command::AddSecretIds(new) => {
                Ok((secret_id::add(self.state, envelope.subject(), new)?, Outcome::Done))
            }
            Command::RevokeSecretId(key) => {
                Ok((secret_id::revoke(self.state, envelope.subject(), key)?, Outcome::Done))
            }
            Command::Access(command) => {
                let entry = (self.index, self.at);
                Ok((
                    access_request::decide(self.state, envelope.subject(), command, entry)?,
                    Outcome::Done,
                ))
            }
            Command::User(command) => {
                let actor = envelope.subject().ok_or(Rejection::Unauthenticated)?;
                if let UserAction::Enroll { factor, .. } = &command.action
                    && let Some(totp) = factor.totp()
                {
                    self::keys::decide::ensure_current_key(self.state, &totp.seed)?;
                }
                Ok((user::decide(self.state, actor, command, envelope.at)?, Outcome::Done))
            }
            Command::AddMember { role, member } => self.add_member(role, member),
            Command::RemoveMember { role, member } => self.remove_member(role, member),
            Command::IssueJoinToken { digest, token } => {
                self.issue_join_token(*digest, token, None)
            }
            Command::IssueSiteJoinToken { digest, token, site } => {
                self.issue_join_token(*digest, token, Some(site))
            }
            Command::Sites(command) => {
                self.require_node("change the sites")?;
                single_event(self::cluster::sites::decide(
                    self.state, self.index, self.at, command,
                )?)
            }
            Command::Cluster(command) => {
                self.require_node("change the cluster")?;
                let events = self::cluster::decide::decide(self.state, command)?.into_iter();
                Ok((events.map(|event| Event::Cluster(Box::new(event))).collect(), Outcome::Done))
            }
            // It has no event, because it would fill the history of an idle cluster.
            Command::RetentionTime(_) => {
                self.require_node("set the retention time")?;
                Ok((Vec::new(), Outcome::Done))
            }
            Command::AdmitMember { token, member } => {
                self.admit_member(*token, &envelope.client_ip, member)
            }
            Command::RemoveMemberNode { node } => self.remove_member_node(*node),
            Command::DeleteAccount { account } => self.delete_account(account),
            Command::CreateHostFactoryTokens { factory, tokens, cidr, expires_at, uses } => {
                self.create_host_factory_tokens(factory, tokens, cidr, *expires_at, *uses)
            }
            Command::RevokeHostFactoryToken { digest } => self.revoke_host_factory_token(*digest),
            Command::EnrolHost { token, host, key, annotations } => {
                let client = envelope.client_ip.parse().ok();
                self.enrol_host(*token, client, host, key, annotations)
            }
            Command::SweepHostFactoryTokens => self.sweep_host_factory_tokens(),
            Command::ToggleAuthenticator { webservice, enabled } => {
                self.toggle_authenticator(webservice, *enabled)
            }
            Command::ChangeAccount { account, required_privileges: needs, changes, based_on } => {
                let changes = self.validate_account_changes(account, needs, changes, *based_on)?;
                Ok((changes, Outcome::Done))
            }
            Command::RotateSecret {
                resource,
                expected_version: after,
                value,
                fingerprint,
                expires_at,
            } => self.rotate_secret(resource, *after, value, *fingerprint, Some(*expires_at)),
            Command::AppendAudit { node, first, lost, records } => {
                self.append_audit_records(*node, *first, *lost, records)
            }
            Command::ChainAudit { node, first, lost, texts } => {
                self.append_audit(*node, *first, *lost, texts)
            }
            Command::CheckpointAudit { checkpoint } => self.checkpoint_audit(checkpoint),
            Command::TrimAudit { first, base } => self.trim_audit(*first, *base),
            Command::InstallCertificates { certificates } => {
                self.install_certificates(certificates)
            }
            Command::MarkCertificate { key, status: condition } => {
                self.mark_certificate(key, condition)
            }
            Command::RetireCertificate { key } => self.retire_certificate(key),
            Command::Reseal { values } => self.reseal(values),
            Command::RefoundCluster { node, member } => self.refound_cluster(*node, member),
            Command::RaiseLevel { level } => self.raise_level(*level),
            Command::ForgetHistory { before } => self.forget_history(*before),
            Command::Journal(_) => Err(Rejection::Invalid(reason::no_journal())),
            Command::Stage(command) => self.change_stage(command),
            Command::Keys(command) => self.change_keys(command),
            Command::RotateSecrets(values) => self.rotate_secrets(values),
            Command::Kv(command) => kv::decide(
                self.state,
                envelope.subject().ok_or(Rejection::Unauthenticated)?,
                command,
            ),
            Command::WriteFolder(write) => {
                let actor = envelope.subject().ok_or(Rejection::Unauthenticated)?;
                Ok((folder_write::decide(self.state, actor, write)?, Outcome::Done))
            }
            Command::Lease { now, command } => {
                let events = lease::decide(self.state, envelope.subject(), *now, command)?;
                Ok((events.into_iter().map(Event::Lease).collect(), Outcome::Done))
            }
            Command::ServiceCa(command) => {
                let authorize =
                    |privilege: &str, resource: &ResourceId| self.authorize(privilege, resource);
                let decision = CaDecision {
                    state: self.state,
                    at: self.at,
                    actor: self.actor,
                    authorize: &authorize,
                };
                Ok((decision.decide(command)?, Outcome::Done))
            }
            Command::AsMember { .. } | Command::WithAudit { .. } => {
                Err(Rejection::Invalid(reason::nested_twice()))
            }
        }
    }

    fn raise_level(&self, level: u32) -> Decision {
        self.require_node("raise the feature level")?;
        let present = self.state.feature_level();
        if level <= present {
            let reason = reason::level_not_higher(present, level);
            return Err(Rejection::Invalid(reason));
        }
        single_event(Event::LevelRaised { level })
    }

    /// Only validates the command. History is not part of [`State`]; storage deletes it afterwards.
    fn forget_history(&self, before: u64) -> Decision {
        self.require_node("forget history")?;
        if before > self.index.0 {
            let reason = reason::entry_in_future(before, self.index.0);
            return Err(Rejection::Invalid(reason));
        }
        Ok((Vec::new(), Outcome::Done))
    }
}
