//! What each command does. [`decide`] turns a command into events or a rejection, and [`evolve`] turns an event into
//! writes of rows. This file only dispatches: each feature has one module with its decisions and its writes.
//!
//! The HTTP API checks requests first to fail fast, but only the result here is binding, because the state may have
//! changed since.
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
pub mod consent;
mod context;
pub(crate) mod credentials;
mod edge;
pub mod folder_write;
pub mod holds;
pub mod host_factory;
pub mod identity;
pub mod identity_upgrade;
pub(crate) mod incarnation;
mod keys;
pub mod kv;
pub mod lease;
pub mod login_revocation;
pub(crate) mod lost_bindings;
pub mod mfa;
pub mod pki;
pub(crate) mod policy;
pub mod replies;
mod retention;
pub(crate) mod revisions;
pub mod secret_id;
pub mod secret_move;
pub(crate) mod secrets;
pub(crate) mod stages;
pub mod unbound_users;
pub mod user;
pub mod vault_upgrade;
pub mod webhook;
mod writer;

pub use self::cluster::JOIN_TOKEN_CIDRS_MAX;
use self::context::{Decision, DecisionContext, done};
pub use self::keys::RESEAL_VALUES_MAX;
pub use self::stages::STAGED_BYTES_MAX;
use self::writer::EffectWriter;
use crate::model::access_request::AccessCommand;
use crate::model::command::{Command, Envelope};
use crate::model::effect::{Effect, Row, RowKey};
use crate::model::event::Event;
use crate::model::journal::JournalEvent;
use crate::model::kv::KvEvent;
use crate::model::outcome::{Outcome, Rejection, reason};
use crate::state::State;
use crate::types::id::RoleId;
use crate::types::time::{LogIndex, Timestamp};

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
    let context = DecisionContext {
        state,
        index,
        at: envelope.at,
        actor: &envelope.actor,
        groups,
        client_ip: &envelope.client_ip,
    };
    let (mut events, outcome) = context.decide(command)?;
    if let Command::WithAudit { node, records, .. } = &envelope.body {
        events.extend(audit::job_records(state, *node, records)?);
    }
    Ok((events, outcome))
}

/// The writes for an event. `state` is the state before the event, `at` the time of the command.
pub fn evolve(state: &State, index: LogIndex, at: Timestamp, event: &Event) -> Vec<Effect> {
    let mut writes = EffectWriter { state, index, at, effects: Vec::new() };
    writes.write_event(event);
    writes.update_revisions();
    writes.effects
}

/// The writes of an accepted command that are not part of the history, such as the cluster's own notes.
pub(crate) fn effects_without_event(
    state: &State,
    index: LogIndex,
    envelope: &Envelope,
) -> Vec<Effect> {
    let mut writes = EffectWriter { state, index, at: envelope.at, effects: Vec::new() };
    writes.write_command(envelope.subject().map(|actor| actor.role), envelope.unwrapped().1);
    writes.effects
}

impl DecisionContext<'_> {
    fn decide(&self, command: &Command) -> Decision {
        match command {
            Command::InstallKeyring { keyring } => self.install_keyring(keyring),
            Command::CreateAccount { account, signing_key, admin_key } => {
                self.create_account(account, signing_key, admin_key)
            }
            Command::LoadPolicy { policy, mode, text, text_sha256, changes, based_on } => {
                self.load_policy(policy, *mode, text, text_sha256, changes, based_on)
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
            Command::ImportApiKey(role, key) => self.import_api_key(role, key),
            Command::ChangePassword { role, password_hash, proof } => {
                self.change_password(role, password_hash, proof)
            }
            Command::AddSecretIds(new) => secret_id::add(self.state, self.caller(), new).map(done),
            Command::RevokeSecretId(key) => {
                secret_id::revoke(self.state, self.caller(), key).map(done)
            }
            Command::Access(command) => self.change_access(command),
            Command::Webhook(group, command) => self.change_webhook(group, command),
            Command::Identity(webservice, command) => self.change_identity(webservice, command),
            Command::User(command) => self.change_user(command),
            Command::AddMember { role, member } => self.add_member(role, member),
            Command::RemoveMember { role, member } => self.remove_member(role, member),
            Command::IssueJoinToken { digest, token } => {
                self.issue_join_token(*digest, token, None)
            }
            Command::IssueSiteJoinToken { digest, token, site } => {
                self.issue_join_token(*digest, token, Some(site))
            }
            Command::Sites(command) => self.change_sites(command),
            Command::Cluster(command) => self.change_cluster(command),
            Command::RetentionTime(_) => self.set_retention_time(),
            Command::AdmitMember { token, member } => {
                self.admit_member(*token, self.client_ip, member)
            }
            Command::RemoveMemberNode { node } => self.remove_member_node(*node),
            Command::DeleteAccount { account } => self.delete_account(account),
            Command::CreateHostFactoryTokens { factory, tokens, cidr, expires_at, uses } => {
                self.create_host_factory_tokens(factory, tokens, cidr, *expires_at, *uses)
            }
            Command::RevokeHostFactoryToken { digest } => self.revoke_host_factory_token(*digest),
            Command::EnrolHost { token, host, key, annotations } => {
                self.enrol_host(*token, self.client_ip.parse().ok(), host, key, annotations)
            }
            Command::ImportHost { host, factory, key, restricted_to, annotations } => {
                self.import_host(host, factory, key, restricted_to, annotations)
            }
            Command::SweepHostFactoryTokens => self.sweep_host_factory_tokens(),
            Command::ToggleAuthenticator { webservice, enabled } => {
                self.toggle_authenticator(webservice, *enabled)
            }
            Command::ChangeAccount { account, required_privileges: needs, changes, based_on } => {
                self.validate_account_changes(account, needs, changes, based_on).map(done)
            }
            Command::RotateSecret {
                resource: id,
                expected_version,
                value,
                fingerprint,
                expires_at,
            } => self.rotate_secret(id, *expected_version, value, *fingerprint, Some(*expires_at)),
            Command::AppendAudit { node, first, lost, records } => {
                self.append_audit_records(*node, *first, *lost, records)
            }
            Command::ChainAudit { node, first, lost, texts } => {
                self.append_audit(*node, *first, *lost, texts)
            }
            Command::ChainEdgeAudit { host, key, first, lost, texts } => {
                self.append_edge_audit((host, *key), *first, *lost, texts)
            }
            Command::Edge(host, command) => self.change_edge(host, command),
            Command::CheckpointAudit { checkpoint } => self.checkpoint_audit(checkpoint),
            Command::TrimAudit { first, base } => self.trim_audit(*first, *base),
            Command::MarkAuditDelivered(_) => self.mark_audit_delivered(),
            Command::InstallCertificates { certificates } => {
                self.install_certificates(certificates)
            }
            Command::MarkCertificate { key, status } => self.mark_certificate(key, status),
            Command::RetireCertificate { key } => self.retire_certificate(key),
            Command::Reseal { values } => self.reseal(values),
            Command::RefoundCluster { node, member } => self.refound_cluster(*node, member),
            Command::RaiseLevel { level } => self.raise_level(*level),
            Command::ForgetHistory { before } => self.forget_history(*before),
            Command::Journal(_) => Err(Rejection::Invalid(reason::no_journal())),
            Command::Stage(command) => self.change_stage(command),
            Command::Keys(command) => self.change_keys(command),
            Command::RotateSecrets(values) => self.rotate_secrets(values),
            Command::Kv(command) => kv::decide(self.state, self.require_role()?, command),
            Command::WriteFolder(write, descriptions) => {
                self.write_folder(write, descriptions.as_ref())
            }
            Command::Lease { now, command } => self.change_leases(*now, command),
            Command::ServiceCa(command) => self.change_service_ca(command),
            Command::AsMember { .. } | Command::WithAudit { .. } => {
                Err(Rejection::Invalid(reason::nested_twice()))
            }
        }
    }
}

impl EffectWriter<'_> {
    fn write_event(&mut self, event: &Event) {
        match event {
            Event::KeyringInstalled { keyring } => self.put(Row::Keyring(keyring.clone())),
            Event::AccountCreated { account, signing_key, admin_key } => {
                self.account_created(account, signing_key, admin_key);
            }
            Event::RoleAdded { role, policy } => self.role_added(role, policy.as_ref()),
            Event::RoleRemoved { role } => self.remove(role),
            Event::ResourceAdded { resource, owner, policy } => {
                self.resource_added(resource, owner, policy.as_ref());
            }
            Event::OwnerChanged { resource, owner } => self.owner_changed(resource, owner),
            Event::ResourceRemoved { resource } => self.remove(resource),
            Event::MembershipAdded { key, admin_option, policy } => {
                self.membership_added(key, *admin_option, policy.as_ref());
            }
            Event::MembershipRemoved { key } => self.delete(RowKey::Membership(key.clone())),
            Event::PermissionAdded { key, policy } => self.permission_added(key, policy.as_ref()),
            Event::PermissionRemoved { key } => self.delete(RowKey::Permission(key.clone())),
            Event::AnnotationSet { resource, name, annotation } => {
                self.annotation_set(resource, name, annotation);
            }
            Event::AnnotationRemoved { resource, name } => self.annotation_removed(resource, name),
            Event::CredentialCreated { role, key, restricted_to } => {
                self.api_key_set(role, key, Some(restricted_to));
            }
            Event::RestrictionChanged { role, restricted_to } => {
                self.restriction_changed(role, restricted_to);
            }
            Event::BindingChanged { role, webservice, binding } => {
                self.binding_changed(role, webservice, binding.as_ref());
            }
            Event::HoldLifted { role, webservice } => self.hold_lifted(role, webservice),
            Event::EdgeChanged { host, edge } => self.edge_changed(host, edge.as_deref()),
            Event::UserDisabled { role, disabled } => self.user_disabled(role, *disabled),
            Event::Access(event) => {
                self.extend(access_request::effects_of_event(self.state, event));
                self.announce(event);
            }
            Event::Factor(user, event) => {
                self.extend(mfa::effect(self.state, user, event, self.at));
            }
            Event::ApiKeyRotated { role, key } => self.api_key_set(role, key, None),
            Event::SecretIdsAdded(new) => self.extend(secret_id::addition_effects(new, self.at)),
            Event::SecretIdRevoked(key) => self.secret_id_revoked(key),
            Event::PasswordChanged { role, password_hash } => {
                self.password_changed(role, password_hash);
            }
            Event::PolicyLoaded { policy, version, role, client_ip, text, text_sha256 } => {
                self.policy_loaded(policy, *version, role, client_ip, text, text_sha256);
            }
            Event::SecretVersionAdded { resource, version, fingerprint, value } => {
                self.secret_version_added(resource, *version, *fingerprint, value.as_ref(), None);
            }
            Event::SecretRotated { resource: id, version, fingerprint, value, expires_at: due } => {
                self.secret_version_added(id, *version, *fingerprint, value.as_ref(), Some(*due));
            }
            Event::SecretExpired { resource } => self.secret_expired(resource),
            Event::JoinTokenIssued { digest, token } => self.join_token_issued(*digest, token),
            Event::MemberAdmitted { node, member, token } => {
                self.member_admitted(*node, member, token.as_ref());
            }
            Event::MemberRemoved { node } => self.member_removed(*node),
            Event::ClusterRefounded { node, member } => self.cluster_refounded(*node, member),
            Event::AccountDeleted { account } => self.account_deleted(account),
            Event::HostFactoryTokensIssued { factory, tokens, cidr, expires_at, uses } => {
                self.host_factory_tokens_issued(factory, tokens, cidr, *expires_at, *uses);
            }
            Event::HostFactoryTokenUsed { digest } => self.host_factory_token_used(digest),
            Event::HostFactoryTokenRevoked { digest } => self.host_factory_token_revoked(*digest),
            Event::HostFactoryTokensExpired { digests } => {
                self.host_factory_tokens_expired(digests);
            }
            Event::AuthenticatorToggled { webservice, enabled } => {
                self.authenticator_toggled(webservice, *enabled);
            }
            Event::IssuerSet { key, kind, max_ttl, data } => {
                self.issuer_set(key, kind, *max_ttl, data.as_ref());
            }
            Event::IssuerRemoved { key } => self.delete(RowKey::Issuer(key.clone())),
            Event::AuditAppended { node, first, lost, texts } => {
                self.audit_appended(*node, *first, *lost, texts);
            }
            Event::AuditCheckpointed { checkpoint } => self.audit_checkpointed(checkpoint),
            Event::AuditTrimmed { first, base } => self.audit_trimmed(*first, *base),
            Event::CertificatesInstalled { certificates } => {
                self.certificates_installed(certificates);
            }
            Event::CertificateMarked { key, status } => self.certificate_marked(key, status),
            Event::CertificateRetired { key } => self.delete(RowKey::Certificate(key.clone())),
            Event::Resealed { values } => values.iter().for_each(|value| self.reseal(value)),
            Event::LevelRaised { level } => self.level_raised(*level),
            Event::Journal(JournalEvent::Destroyed(id, version)) => {
                self.value_destroyed(id, *version);
            }
            Event::Journal(JournalEvent::AvailabilityChanged(id, version, availability)) => {
                self.availability_changed(id, *version, *availability);
            }
            Event::Kv(KvEvent::Configured(mount, settings)) => {
                self.put(Row::KvConfig(mount.clone(), *settings));
            }
            Event::Journal(_) | Event::Kv(_) => {}
            Event::Sites(event) => self.put(Row::Sites(Box::new(event.sites.clone()))),
            Event::Cluster(event) => self.cluster_changed(event),
            Event::Lease(event) => self.extend(lease::effects_of_event(self.state, event)),
            Event::Keys(event) => self.keys_changed(event),
            Event::ServiceCa(event) => self.write_ca(|writer| writer.write_event(event)),
        }
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "all other commands have events")]
    fn write_command(&mut self, actor: Option<&RoleId>, command: &Command) {
        match command {
            Command::RetentionTime(command) => self.retention_time_set(command),
            Command::RecordRejectedRotation(id, rejection) => self.rotation_rejected(id, rejection),
            Command::MarkAuditDelivered(last) => self.audit_delivered(*last),
            Command::Stage(command) => self.stage_changed(command),
            Command::Access(AccessCommand::DenyWithReason(key, reason)) => {
                self.put(Row::DenialReason(key.clone(), reason.clone()));
            }
            Command::ImportApiKey(role, key) => {
                self.put(Row::ImportedKey(role.clone(), key.digest, self.at));
            }
            Command::Webhook(group, command) => self.webhook_changed(actor, group, command),
            _ => {}
        }
    }
}
