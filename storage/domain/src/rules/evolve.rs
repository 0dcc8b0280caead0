//! Turns events into effects (writes), and executes commands: [`execute`].
//!
//! Removals cascade, and the effects list every deleted row:
//! - removing a role or resource also removes the other record with the same id, and everything
//!   that refers to either: memberships and permissions on both sides, annotations, all versions of
//!   the secret, credentials, secret IDs, policy versions (its own, and those it loaded), host factory
//!   tokens, and the setting of an authenticator;
//! - removing a role removes the resources that it owns in its account; those in other accounts get their
//!   default owner, so an account survives the role that created it, and undeclared keys pass to their KV mount;
//! - removing a policy removes the rows that it declared, and the issuer of dynamic secrets that it
//!   stands for.
//!
//! Any effect on an account's roles, resources, memberships, permissions or annotations updates the
//! account's revision.

use std::collections::{BTreeMap, BTreeSet};

use crate::access::rbac::{accounts_resource, admin_role, default_owner, root_policy};
use crate::model::audit::{self, AuditBlock, AuditHead, AuditTexts};
use crate::model::cluster_ca::{
    Certificate, CertificateRecord, FOLLOWER_PREFIX, ROOT_CA, RenewalStatus,
};
use crate::model::command::{Command, Envelope};
use crate::model::derived::Source;
use crate::model::effect::{Effect, Row, RowKey};
use crate::model::event::Event;
use crate::model::feature_level;
use crate::model::journal::JournalEvent;
use crate::model::kv::KvEvent;
use crate::model::outcome::reason;
use crate::model::outcome::{self, Outcome, Rejection, Reply};
use crate::model::records::{
    Account, AuthenticatorConfig, Availability, ClusterMember, Credential, Digest, Fingerprint,
    HostFactoryToken, Issuer, Membership, MembershipKey, NewApiKey, POLICY_VERSIONS_KEPT,
    Permission, PolicyVersion, RequestId, ResealedValue, Resource, Revision, Role, Sealed,
    SealedLocation, SecretVersion, SigningKey, StoredReply, Version,
};
use crate::model::retention_time::RetentionTime;
use crate::model::stage::{StageCommand, StageId, StagedPart};
use crate::rules::access_request;
use crate::rules::decide;
use crate::rules::mfa;
use crate::rules::pki::effects::writer::{CaEffect, CaWriter};
use crate::rules::policy::removal::CascadingRemoval;
use crate::rules::{kv, lease, secret_id};
use crate::state::State;
use crate::types::id::{AccountName, ResourceId, RoleId};
use crate::types::time::{LogIndex, Timestamp};

/// How many replies are stored for retries.
pub const STORED_REPLIES_MAX: usize = 65_536;

/// The result of a command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Execution {
    /// The answer.
    pub reply: Reply,
    /// The events, in order; empty if the command was rejected or replayed.
    pub events: Vec<Event>,
    /// All writes, in order. They are already applied to the state.
    pub effects: Vec<Effect>,
    /// Whether the request was executed before and the reply is the stored one.
    pub replayed: bool,
}

/// Executes the command of one log entry: decides it, applies the effects of each event, and stores
/// the reply for retries.
///
/// [`Rejection::Stale`] is not stored, because the HTTP API plans again with the same request id.
/// Neither are the replies to audit batches and to the parts of a stage, which are idempotent.
pub fn execute(state: &mut State, index: LogIndex, envelope: &Envelope) -> Execution {
    if let Some(execution) = replay(state, envelope.request_id) {
        return execution;
    }
    let (mut events, reply) = match decide(state, index, envelope) {
        Ok((events, outcome)) => (events, Ok(outcome)),
        Err(rejection) => (Vec::new(), Err(rejection)),
    };
    let mut effects = Vec::new();
    for event in &events {
        apply(state, evolve(state, index, envelope.at, event), &mut effects);
    }
    apply_consequences(state, index, envelope.at, &mut events, &mut effects);
    if reply.is_ok() {
        apply(state, effects_without_event(state, index, envelope.unwrapped().1), &mut effects);
    }
    let is_idempotent = matches!(
        envelope.body,
        Command::AppendAudit { .. } | Command::ChainAudit { .. } | Command::Stage(_)
    );
    if !is_idempotent && !matches!(reply, Err(Rejection::Stale { .. })) {
        let bytes = outcome::codec::encode(&reply, state.feature_level());
        apply(state, store_reply(state, index, envelope.request_id, bytes), &mut effects);
    }
    Execution { reply, events, effects, replayed: false }
}

/// The result of a request that has been executed before.
pub(crate) fn replay(state: &State, request: RequestId) -> Option<Execution> {
    let reply = outcome::codec::decode(&state.stored_reply(&request)?.reply)
        .unwrap_or_else(|error| Err(Rejection::Invalid(reason::unreadable_reply(error))));
    Some(Execution { reply, events: Vec::new(), effects: Vec::new(), replayed: true })
}

/// The writes of a command that only keeps the cluster's own notes, and is therefore not part of the history.
#[expect(clippy::wildcard_enum_match_arm, reason = "all other commands have events")]
fn effects_without_event(state: &State, index: LogIndex, command: &Command) -> Vec<Effect> {
    let row = match command {
        Command::RetentionTime(command) => {
            let row = RetentionTime::after(state.retention_time().map(AsRef::as_ref), command);
            Row::RetentionTime(Box::new(row))
        }
        Command::RecordRejectedRotation(variable, rejection) => {
            Row::RejectedRotation(variable.clone(), rejection.clone())
        }
        Command::Stage(StageCommand::Add(stage_id, number, part))
            if state.parts_of(*stage_id).all(|(other, _)| other != *number) =>
        {
            Row::StagedPart(*stage_id, *number, StagedPart { index, part: part.clone() })
        }
        Command::Stage(StageCommand::Discard(stage_id)) => {
            return discard_effects(state, *stage_id);
        }
        _ => return Vec::new(),
    };
    vec![Effect::put(row)]
}

/// The writes that remove the parts of a stage.
pub(crate) fn discard_effects(state: &State, stage_id: StageId) -> Vec<Effect> {
    let keys = state.parts_of(stage_id).map(|(number, _)| RowKey::StagedPart(stage_id, number));
    keys.map(Effect::Delete).collect()
}

/// Executes a command that has been decided elsewhere, down to its effects.
pub(crate) fn execute_planned(
    state: &mut State,
    index: LogIndex,
    envelope: &Envelope,
    decision: Result<(Vec<Event>, Vec<Effect>), Rejection>,
) -> Execution {
    let reply = decision.as_ref().map(|_| Outcome::Done).map_err(Clone::clone);
    let (mut events, effects) = decision.unwrap_or_default();
    let mut writer = EffectWriter { state, index, at: envelope.at, effects };
    writer.update_revisions();
    let mut effects = writer.effects;
    let bytes = outcome::codec::encode(&reply, state.feature_level());
    effects.extend(store_reply(state, index, envelope.request_id, bytes));
    for effect in &effects {
        state.apply(effect);
    }
    apply_consequences(state, index, envelope.at, &mut events, &mut effects);
    Execution { reply, events, effects, replayed: false }
}

/// The writes that remove these records and everything that depends on them.
pub(crate) fn removal_effects(state: &State, ids: impl Iterator<Item = ResourceId>) -> Vec<Effect> {
    let mut writer =
        EffectWriter { state, index: LogIndex(0), at: Timestamp(0), effects: Vec::new() };
    writer.apply_removal(CascadingRemoval::collect(state, ids, None));
    writer.effects
}

/// The versions of KV paths, the requests for access and the leases follow from an entry as a whole.
fn apply_consequences(
    state: &mut State,
    index: LogIndex,
    at: Timestamp,
    events: &mut Vec<Event>,
    effects: &mut Vec<Effect>,
) {
    if state.feature_level() >= feature_level::SECRET_DELIVERY {
        let (of_paths, of_variables) = kv::consequences(state, at, events, effects);
        apply(state, of_paths, effects);
        let (of_requests, removals) = access_request::consequences(state, (index, at), effects);
        apply(state, removals, effects);
        for event in of_variables.into_iter().chain(of_requests) {
            apply(state, evolve(state, index, at, &event), effects);
            events.push(event);
        }
        apply(state, lease::effects_of_entry(state, at, events, effects), effects);
    }
}

/// The writes that leave only the number of a version.
pub(crate) fn destruction_effects(
    id: &ResourceId,
    version: Version,
    record: &SecretVersion,
) -> [Effect; 2] {
    let tombstone = SecretVersion { fingerprint: Fingerprint::DESTROYED, ..record.clone() };
    [
        Effect::put(Row::SecretVersion(id.clone(), version, tombstone)),
        Effect::Delete(RowKey::SecretValue(id.clone(), version)),
    ]
}

/// Applies new writes to the state, and appends them to `effects`.
pub(crate) fn apply(state: &mut State, new: Vec<Effect>, effects: &mut Vec<Effect>) {
    for effect in &new {
        state.apply(effect);
    }
    effects.extend(new);
}

/// The writes for an event. `state` is the state before the event, `at` the time of the command.
pub fn evolve(state: &State, index: LogIndex, at: Timestamp, event: &Event) -> Vec<Effect> {
    let mut writes = EffectWriter { state, index, at, effects: Vec::new() };
    writes.write_event(event);
    writes.update_revisions();
    writes.effects
}

/// The writes that store a reply and delete the oldest ones beyond [`STORED_REPLIES_MAX`].
pub fn store_reply(
    state: &State,
    index: LogIndex,
    request: RequestId,
    reply_bytes: Vec<u8>,
) -> Vec<Effect> {
    let kept_before = STORED_REPLIES_MAX - 1;
    let mut effects: Vec<Effect> = state
        .stored_replies_oldest_first()
        .take(state.stored_reply_count().saturating_sub(kept_before))
        .map(|(index, request)| Effect::Delete(RowKey::StoredReply(request, index)))
        .collect();
    effects.push(Effect::put(Row::StoredReply(request, StoredReply { index, reply: reply_bytes })));
    effects
}

/// Collects the effects of one event.
struct EffectWriter<'a> {
    state: &'a State,
    index: LogIndex,
    at: Timestamp,
    effects: Vec<Effect>,
}

impl EffectWriter<'_> {
    fn put(&mut self, row: Row) {
        self.effects.push(Effect::put(row));
    }

    fn delete(&mut self, key: RowKey) {
        self.effects.push(Effect::Delete(key));
    }

    fn write_event(&mut self, event: &Event) {
        match event {
            Event::KeyringInstalled { keyring } => self.put(Row::Keyring(keyring.clone())),
            Event::AccountCreated { account, signing_key, admin_key } => {
                let record = Account {
                    created_at: self.at,
                    revision: Revision(self.index.0),
                    signing_key: signing_key.clone(),
                };
                self.put(Row::Account(account.clone(), record));
                let admin = admin_role(account);
                for id in [&admin, &root_policy(account)] {
                    self.role_added(id, None);
                    self.resource_added(id, &admin, None, true);
                }
                self.api_key_set(&admin, admin_key, Some(&[]));
                if account.is_internal() {
                    self.resource_added(&accounts_resource(), &admin, None, false);
                }
            }
            Event::RoleAdded { role, policy } => self.role_added(role, policy.as_ref()),
            Event::RoleRemoved { role } => self.remove(role),
            Event::ResourceAdded { resource, owner, policy } => {
                let has_role = self.state.role(resource).is_some();
                self.resource_added(resource, owner, policy.as_ref(), has_role);
            }
            Event::OwnerChanged { resource, owner } => self.owner_changed(resource, owner),
            Event::ResourceRemoved { resource } => self.remove(resource),
            Event::MembershipAdded { key, admin_option, policy } => {
                let record = Membership { admin_option: *admin_option, policy: policy.clone() };
                self.put(Row::Membership(key.clone(), record));
            }
            Event::MembershipRemoved { key } => self.delete(RowKey::Membership(key.clone())),
            Event::PermissionAdded { key, policy } => {
                self.put(Row::Permission(key.clone(), Permission { policy: policy.clone() }));
            }
            Event::PermissionRemoved { key } => self.delete(RowKey::Permission(key.clone())),
            Event::AnnotationSet { resource, name, annotation } => {
                self.forget_rejected_rotation(resource);
                self.put(Row::Annotation(resource.clone(), name.clone(), annotation.clone()));
            }
            Event::AnnotationRemoved { resource, name } => {
                self.forget_rejected_rotation(resource);
                self.delete(RowKey::Annotation(resource.clone(), name.clone()));
            }
            Event::CredentialCreated { role, key, restricted_to } => {
                self.api_key_set(role, key, Some(restricted_to));
            }
            Event::RestrictionChanged { role, restricted_to } => {
                if let Some(credential) = self.state.credential(role) {
                    let restricted_to = restricted_to.clone();
                    let record = Credential { restricted_to, ..credential.clone() };
                    self.put(Row::Credential(role.clone(), record));
                }
            }
            Event::UserDisabled { role, disabled } => {
                if let Some(credential) = self.state.credential(role) {
                    let record = Credential { disabled: *disabled, ..credential.clone() };
                    self.put(Row::Credential(role.clone(), record));
                }
            }
            Event::Access(event) => {
                self.effects.extend(access_request::effects_of_event(self.state, event));
            }
            Event::Factor(user, event) => {
                self.effects.extend(mfa::effect(self.state, user, event, self.at));
            }
            Event::ApiKeyRotated { role, key } => self.api_key_set(role, key, None),
            Event::SecretIdsAdded(new) => {
                self.effects.extend(secret_id::addition_effects(new, self.at));
            }
            Event::SecretIdRevoked(key) => {
                let revoked = self.state.secret_ids().get(key).map(|record| (key, record));
                self.effects.extend(secret_id::revocation_effects(
                    self.state,
                    self.index,
                    revoked.as_slice(),
                ));
            }
            Event::PasswordChanged { role, password_hash } => {
                if let Some(credential) = self.state.credential(role) {
                    let password_hash = Some(password_hash.clone());
                    let record = Credential { password_hash, ..credential.clone() };
                    self.put(Row::Credential(role.clone(), record));
                }
            }
            Event::PolicyLoaded { policy, version, role, client_ip, text, text_sha256 } => {
                let record = PolicyVersion {
                    role: role.clone(),
                    created_at: self.at,
                    finished_at: self.at,
                    client_ip: client_ip.clone(),
                    policy_text: text.clone(),
                    policy_sha256: text_sha256.clone(),
                };
                // If a load deletes the role that loads it, no version is kept.
                if self.state.role(role).is_some() {
                    self.policy_loaded(policy, *version, record);
                }
            }
            Event::SecretVersionAdded { resource, version, fingerprint, value } => {
                let (value, due) = (value.as_ref(), None);
                self.secret_version_added(resource, *version, *fingerprint, value, due);
            }
            Event::SecretRotated { resource, version, fingerprint, value, expires_at } => {
                let (value, due) = (value.as_ref(), Some(*expires_at));
                self.secret_version_added(resource, *version, *fingerprint, value, due);
            }
            Event::SecretExpired { resource } => {
                self.forget_rejected_rotation(resource);
                let versions = self.state.secret(resource).into_iter();
                for (version, record) in versions.flat_map(|secret| secret.versions.iter()) {
                    if record.expires_at.is_some() {
                        let record = SecretVersion { expires_at: None, ..record.clone() };
                        self.put(Row::SecretVersion(resource.clone(), *version, record));
                    }
                }
            }
            Event::JoinTokenIssued { digest, token } => {
                self.put(Row::JoinToken(*digest, token.clone()));
            }
            Event::MemberAdmitted { node, member, token } => {
                if let Some(digest) = token {
                    self.delete(RowKey::JoinToken(*digest));
                }
                self.put(Row::Member(*node, member.clone()));
            }
            Event::MemberRemoved { node } => {
                self.delete(RowKey::Member(*node));
                self.effects.extend(
                    super::cluster::effects::without_file(self.state, *node).map(Effect::put),
                );
            }
            Event::ClusterRefounded { node, member } => self.cluster_refounded(*node, member),
            Event::AccountDeleted { account } => self.account_deleted(account),
            Event::HostFactoryTokensIssued { factory, tokens, cidr, expires_at, uses } => {
                for token in tokens {
                    let record = HostFactoryToken {
                        factory: factory.clone(),
                        sealed: token.sealed.clone(),
                        cidr: cidr.clone(),
                        expires_at: *expires_at,
                        uses_left: *uses,
                    };
                    self.put(Row::HostFactoryToken(token.digest, record));
                }
            }
            Event::HostFactoryTokenUsed { digest } => self.host_factory_token_used(digest),
            Event::HostFactoryTokenRevoked { digest } => {
                self.delete(RowKey::HostFactoryToken(*digest));
            }
            Event::HostFactoryTokensExpired { digests } => {
                for digest in digests {
                    self.delete(RowKey::HostFactoryToken(*digest));
                }
            }
            Event::AuthenticatorToggled { webservice, enabled } => {
                let config = AuthenticatorConfig { enabled: *enabled };
                self.put(Row::AuthenticatorConfig(webservice.clone(), config));
            }
            Event::IssuerSet { key, kind, max_ttl, data } => {
                let before = self.state.issuer(key);
                let data = data.clone().or_else(|| before.map(|before| before.data.clone()));
                let record = Issuer {
                    kind: kind.clone(),
                    max_ttl: *max_ttl,
                    data: data.unwrap_or(Sealed(Vec::new())),
                    created_at: before.map_or(self.at, |before| before.created_at),
                    modified_at: self.at,
                };
                self.put(Row::Issuer(key.clone(), record));
            }
            Event::IssuerRemoved { key } => self.delete(RowKey::Issuer(key.clone())),
            Event::AuditAppended { node, first, lost, texts } => {
                self.audit_appended(*node, *first, *lost, texts);
            }
            Event::AuditCheckpointed { checkpoint } => {
                let mut head = self.state.audit_head();
                self.append_to_chain(
                    &mut head,
                    0,
                    0,
                    AuditTexts::uncompressed(&[checkpoint.to_text()]),
                );
                head.last_checkpointed = checkpoint.number;
                self.put(Row::AuditHead(head));
            }
            Event::AuditTrimmed { first, base } => {
                let head = self.state.audit_head();
                // Blocks are keyed by their last record, so a partly trimmed block stays.
                let trimmed = (head.first..*first).map(RowKey::AuditBlock);
                self.effects.extend(trimmed.map(Effect::Delete));
                self.put(Row::AuditHead(AuditHead { first: *first, base: *base, ..head }));
            }
            Event::CertificatesInstalled { certificates } => {
                for (key, certificate) in certificates {
                    let before = self.state.newest_certificate(&key.name).map(|(before, _)| before);
                    if let Some(before) = before.filter(|before| before.name != ROOT_CA) {
                        self.delete(RowKey::Certificate(before.clone()));
                    }
                    let record = CertificateRecord {
                        certificate: certificate.clone(),
                        installed_at: self.at,
                        renewal: RenewalStatus::Ready,
                    };
                    self.put(Row::Certificate(key.clone(), record));
                }
            }
            Event::CertificateMarked { key, status: condition } => {
                if let Some(before) = self.state.certificate_by_key(key) {
                    let condition = condition.clone();
                    let record = CertificateRecord { renewal: condition, ..before.clone() };
                    self.put(Row::Certificate(key.clone(), record));
                }
            }
            Event::CertificateRetired { key } => self.delete(RowKey::Certificate(key.clone())),
            Event::Resealed { values } => values.iter().for_each(|value| self.reseal(value)),
            Event::LevelRaised { level } => self.put(Row::Level(*level)),
            Event::Journal(JournalEvent::Destroyed(id, version)) => {
                if let Some(record) =
                    self.state.secret(id).and_then(|secret| secret.versions.get(version))
                {
                    self.effects.extend(destruction_effects(id, *version, record));
                }
            }
            Event::Journal(JournalEvent::AvailabilityChanged(id, version, availability)) => {
                self.availability_changed(id, *version, *availability);
            }
            Event::Kv(KvEvent::Configured(mount, settings)) => {
                self.put(Row::KvConfig(mount.clone(), *settings));
            }
            Event::Journal(_) | Event::Kv(_) => {}
            Event::Sites(event) => self.put(Row::Sites(Box::new(event.sites.clone()))),
            Event::Cluster(event) => {
                self.effects
                    .extend(super::cluster::effects::row_after(self.state, event).map(Effect::put));
            }
            Event::Lease(event) => self.effects.extend(lease::effects_of_event(self.state, event)),
            Event::Keys(event) => {
                self.effects
                    .extend(super::keys::effects::evolve(self.state, self.index, self.at, event));
            }
            Event::ServiceCa(event) => self.write_ca(|writer| writer.write_event(event)),
        }
    }

    fn write_ca(&mut self, write: impl FnOnce(&mut CaWriter<'_>)) {
        let (state, effects) = (self.state.service_cas(), Vec::new());
        let mut writer = CaWriter { state, index: self.index, at: self.at, effects };
        write(&mut writer);
        self.effects.extend(writer.effects.into_iter().map(|effect| match effect {
            CaEffect::Put(row) => Effect::put(Row::ServiceCa(*row)),
            CaEffect::Delete(key) => Effect::Delete(RowKey::ServiceCa(key)),
        }));
    }

    fn reseal(&mut self, value: &ResealedValue) {
        let sealed = value.sealed.clone();
        let state = self.state;
        match &value.location {
            SealedLocation::SigningKey(name, _) => {
                if let Some(account) = state.account(name) {
                    let signing_key = SigningKey { private: sealed, ..account.signing_key.clone() };
                    self.put(Row::Account(
                        name.clone(),
                        Account { signing_key, ..account.clone() },
                    ));
                }
            }
            SealedLocation::ApiKey(role, _) => {
                if let Some(credential) = state.credential(role) {
                    let record = Credential { api_key: sealed, ..credential.clone() };
                    self.put(Row::Credential(role.clone(), record));
                }
            }
            SealedLocation::TotpSeed(user, _) => {
                self.effects.extend(mfa::reseal(state, user, sealed));
            }
            SealedLocation::Secret(resource, version, _) => {
                self.put(Row::SecretValue(resource.clone(), *version, sealed));
            }
            SealedLocation::HostFactoryToken(digest) => {
                if let Some(token) = state.host_factory_token(digest) {
                    let record = HostFactoryToken { sealed, ..token.clone() };
                    self.put(Row::HostFactoryToken(*digest, record));
                }
            }
            SealedLocation::Issuer(key, _) => {
                if let Some(issuer) = state.issuer(key) {
                    let record = Issuer { data: sealed, ..issuer.clone() };
                    self.put(Row::Issuer(key.clone(), record));
                }
            }
            SealedLocation::Certificate(key, _) => {
                if let Some(record) = state.certificate_by_key(key) {
                    let certificate = Certificate { key: sealed, ..record.certificate.clone() };
                    let record = CertificateRecord { certificate, ..record.clone() };
                    self.put(Row::Certificate(key.clone(), record));
                }
            }
            SealedLocation::ServiceCa(secret, _) => {
                self.write_ca(|writer| writer.reseal(secret, &sealed));
            }
        }
    }

    /// Follower certificates are removed, too: they are issued again when followers join with new
    /// seeds.
    fn cluster_refounded(&mut self, node: u64, member: &ClusterMember) {
        let state = self.state;
        let others = state.cluster_members().keys().filter(|other| **other != node);
        let tokens = state.join_tokens().map(|(digest, _)| RowKey::JoinToken(*digest));
        let of_followers = state
            .certificates()
            .filter(|(key, _)| key.name.starts_with(FOLLOWER_PREFIX))
            .map(|(key, _)| RowKey::Certificate(key.clone()));
        let removed = others.map(|other| RowKey::Member(*other)).chain(tokens).chain(of_followers);
        self.effects
            .extend(removed.chain(state.sites().map(|_| RowKey::Sites)).map(Effect::Delete));
        self.effects.extend(super::cluster::effects::refounded(state).map(Effect::put));
        self.put(Row::Member(node, member.clone()));
    }

    fn audit_appended(&mut self, node: u64, first: u64, lost: u64, texts: &AuditTexts) {
        let mut head = self.state.audit_head();
        if lost > 0 {
            let gap = audit::gap_text(node, first - lost, first - 1);
            self.append_to_chain(&mut head, node, first - 1, AuditTexts::uncompressed(&[gap]));
        }
        if !texts.is_empty() {
            self.append_to_chain(&mut head, node, first, texts.clone());
        }
        self.put(Row::AuditHead(head));
        self.put(Row::AuditSource(node, first - 1 + texts.len() as u64));
    }

    /// Appends records to the hash chain. `sequence` is the number of the first.
    fn append_to_chain(
        &mut self,
        head: &mut AuditHead,
        node: u64,
        sequence: u64,
        texts: AuditTexts,
    ) {
        let mut hashes = Vec::with_capacity(texts.len());
        for (text, sequence) in texts.iter().zip(sequence..) {
            head.last += 1;
            head.hash = audit::chain_hash(&head.hash, node, sequence, text);
            hashes.push(head.hash);
        }
        self.put(Row::AuditBlock(head.last, AuditBlock { node, sequence, hashes, texts }));
    }

    fn role_added(&mut self, role: &RoleId, policy: Option<&ResourceId>) {
        let record = Role { created_at: self.at, policy: policy.cloned() };
        self.put(Row::Role(role.clone(), record));
        if let Some(resource) = self.state.resource(role) {
            self.ownership_added(role, &resource.owner, resource.policy.as_ref());
        }
    }

    fn resource_added(
        &mut self,
        resource: &ResourceId,
        owner: &RoleId,
        policy: Option<&ResourceId>,
        has_role: bool,
    ) {
        self.ownership_removed(resource, owner);
        let record =
            Resource { owner: owner.clone(), created_at: self.at, policy: policy.cloned() };
        self.put(Row::Resource(resource.clone(), record));
        if has_role {
            self.ownership_added(resource, owner, policy);
        }
    }

    fn owner_changed(&mut self, resource: &ResourceId, owner: &RoleId) {
        let Some(before) = self.state.resource(resource) else { return };
        self.ownership_removed(resource, owner);
        let record = Resource { owner: owner.clone(), ..before.clone() };
        self.put(Row::Resource(resource.clone(), record));
        if self.state.role(resource).is_some() {
            self.ownership_added(resource, owner, before.policy.as_ref());
        }
    }

    /// The owner of a role is its member. A role that owns itself needs no row.
    fn ownership_added(&mut self, role: &RoleId, owner: &RoleId, policy: Option<&ResourceId>) {
        if role != owner {
            let key = ownership(role, owner);
            let record = Membership { admin_option: true, policy: policy.cloned() };
            self.put(Row::Membership(key, record));
        }
    }

    fn ownership_removed(&mut self, resource: &ResourceId, new_owner: &RoleId) {
        if let Some(before) = self.state.resource(resource).filter(|one| one.owner != *new_owner) {
            let key = ownership(resource, &before.owner);
            if self.state.membership(&key).is_some() {
                self.delete(RowKey::Membership(key));
            }
        }
    }

    /// Sets a role's API key. `restricted_to: None` keeps the existing restrictions.
    fn api_key_set(
        &mut self,
        role: &RoleId,
        key: &NewApiKey,
        restricted_to: Option<&[ipnet::IpNet]>,
    ) {
        let before = self.state.credential(role);
        let existing = || before.map_or_else(Vec::new, |before| before.restricted_to.clone());
        let record = Credential {
            api_key: key.sealed.clone(),
            api_key_digest: key.digest,
            rotated_at: self.at,
            password_hash: before.and_then(|before| before.password_hash.clone()),
            restricted_to: restricted_to.map_or_else(existing, <[_]>::to_vec),
            disabled: before.is_some_and(|before| before.disabled),
            factors: before.and_then(|before| before.factors.clone()),
        };
        self.put(Row::Credential(role.clone(), record));
        let secret_ids = self.state.secret_ids().of_host(role);
        self.effects.extend(secret_id::revocation_effects(self.state, self.index, &secret_ids));
        self.effects.extend(lease::effects_of_new_api_key(self.state, role));
        if self.state.feature_level() >= feature_level::REVOCATION {
            let ended = self.state.service_cas().acme().keys_ending_with(role, Source::ApiKey);
            self.effects.extend(ended.into_iter().map(RowKey::ServiceCa).map(Effect::Delete));
        }
    }

    /// Stores a policy version, unless the load has deleted its own policy.
    fn policy_loaded(&mut self, policy: &ResourceId, version: u32, record: PolicyVersion) {
        if self.state.resource(policy).is_none() {
            return;
        }
        let empty = BTreeMap::new();
        let versions = self.state.policy_versions(policy).unwrap_or(&empty);
        let surplus = (versions.len() + 1).saturating_sub(POLICY_VERSIONS_KEPT);
        for old in versions.keys().take(surplus) {
            self.delete(RowKey::PolicyVersion(policy.clone(), *old));
        }
        self.put(Row::PolicyVersion(policy.clone(), version, record));
    }

    fn forget_rejected_rotation(&mut self, variable: &ResourceId) {
        if self.state.rejected_rotation(variable).is_some() {
            self.delete(RowKey::RejectedRotation(variable.clone()));
        }
    }

    fn secret_version_added(
        &mut self,
        resource: &ResourceId,
        version: Version,
        fingerprint: Fingerprint,
        value: Option<&Sealed>,
        expires_at: Option<Timestamp>,
    ) {
        self.forget_rejected_rotation(resource);
        if let Some(secret) = self.state.secret(resource) {
            // By number rather than by count: after a gap, two versions could share a slot on disk.
            for old in secret.versions.keys().take_while(|old| Some(**old) <= version.evicted()) {
                // On disk the new version overwrites this one, as in a ring buffer.
                let is_displaced = version.evicted() == Some(*old);
                if !is_displaced {
                    self.delete(RowKey::SecretVersion(resource.clone(), *old));
                }
                if !is_displaced || value.is_none() {
                    self.delete(RowKey::SecretValue(resource.clone(), *old));
                }
            }
        }
        let record = SecretVersion { fingerprint, expires_at, created_at: self.at };
        self.put(Row::SecretVersion(resource.clone(), version, record));
        if let Some(value) = value {
            self.put(Row::SecretValue(resource.clone(), version, value.clone()));
        }
    }

    fn availability_changed(&mut self, id: &ResourceId, version: Version, new: Availability) {
        if let Some(record) = self.state.secret(id).and_then(|one| one.versions.get(&version)) {
            let fingerprint = record.fingerprint.with_availability(new);
            let record = SecretVersion { fingerprint, ..record.clone() };
            self.put(Row::SecretVersion(id.clone(), version, record));
        }
    }

    fn remove(&mut self, id: &ResourceId) {
        self.apply_removal(CascadingRemoval::collect(self.state, [id.clone()], None));
    }

    fn host_factory_token_used(&mut self, digest: &Digest) {
        if let Some(token) = self.state.host_factory_token(digest) {
            let uses_left = token.uses_left.map(|uses| uses.saturating_sub(1));
            let record = HostFactoryToken { uses_left, ..token.clone() };
            self.put(Row::HostFactoryToken(*digest, record));
        }
    }

    fn account_deleted(&mut self, account: &AccountName) {
        let records = self.state.resources(Some(account), None).map(|(id, _)| id);
        let within = records.chain(self.state.folders(account)).cloned();
        self.apply_removal(CascadingRemoval::collect(self.state, within, Some(account)));
        let issuers = self.state.issuers(account).map(|(key, _)| RowKey::Issuer(key.clone()));
        self.effects.extend(issuers.map(Effect::Delete));
        self.write_ca(|writer| writer.delete_account(account));
        self.delete(RowKey::Account(account.clone()));
    }

    fn apply_removal(&mut self, removal: CascadingRemoval<'_>) {
        self.effects.extend(removal.keys.into_iter().map(Effect::Delete));
        for (key, mount) in &removal.heirs {
            self.owner_changed(key, mount);
        }
        for id in removal.orphans {
            if let Some(before) = self.state.resource(&id) {
                let owner = default_owner(&id, before);
                self.put(Row::Resource(
                    id.clone(),
                    Resource { owner: owner.clone(), ..before.clone() },
                ));
                if self.state.role(&id).is_some() {
                    self.ownership_added(&id, &owner, before.policy.as_ref());
                }
            }
        }
    }

    /// Updates the revision of each account whose roles, resources, memberships, permissions or
    /// annotations the effects touch. The revision is the log index, so an entry with a thousand
    /// events writes the account once. It never decreases, even if a restored cluster starts a new
    /// log.
    fn update_revisions(&mut self) {
        let mut touched = BTreeSet::new();
        for effect in &self.effects {
            touched.extend(match effect {
                Effect::Put(row) => accounts_of_row(row),
                Effect::Delete(key) => accounts_of_key(key),
            });
        }
        let state = self.state;
        let is_gone = |name: &AccountName| {
            let last = self.effects.last();
            matches!(last, Some(Effect::Delete(RowKey::Account(gone))) if gone == name)
        };
        let moved: Vec<Row> = touched
            .into_iter()
            .flatten()
            .filter(|name| !is_gone(name))
            .filter_map(|name| state.account(name).map(|account| (name, account)))
            .filter(|(_, account)| account.revision != Revision(self.index.0))
            .map(|(name, account)| {
                let revision = Revision(self.index.0.max(account.revision.0 + 1));
                Row::Account(name.clone(), Account { revision, ..account.clone() })
            })
            .collect();
        self.effects.extend(moved.into_iter().map(Effect::put));
    }
}

fn ownership(role: &RoleId, owner: &RoleId) -> MembershipKey {
    MembershipKey { role: role.clone(), member: owner.clone(), ownership: true }
}

/// The accounts whose revision a change to this row updates.
fn accounts_of_row(row: &Row) -> [Option<&AccountName>; 2] {
    match row {
        Row::Role(id, _)
        | Row::Resource(id, _)
        | Row::Annotation(id, ..)
        | Row::PolicyVersion(id, ..) => [Some(id.account()), None],
        Row::Membership(key, _) => [Some(key.role.account()), Some(key.member.account())],
        Row::Permission(key, _) => [Some(key.resource.account()), Some(key.role.account())],
        Row::TemporaryMembership(key, _) => [Some(key.group.account()), None],
        Row::Issuer(key, _) => [Some(&key.account), None],
        Row::Account(..)
        | Row::Credential(..)
        | Row::SecretVersion(..)
        | Row::SecretValue(..)
        | Row::Keyring(_)
        | Row::JoinToken(..)
        | Row::Member(..)
        | Row::StoredReply(..)
        | Row::HostFactoryToken(..)
        | Row::AuthenticatorConfig(..)
        | Row::AuditBlock(..)
        | Row::AuditHead(_)
        | Row::AuditSource(..)
        | Row::Certificate(..)
        | Row::RootKeys(_)
        | Row::RecoverySet(_)
        | Row::Retention(_)
        | Row::Sites(_)
        | Row::RetentionTime(_)
        | Row::ClusterSettings(_)
        | Row::KvHistory(..)
        | Row::KvLifecycle(..)
        | Row::KvConfig(..)
        | Row::KvTrash(..)
        | Row::Lease(..)
        | Row::TokenExtension(..)
        | Row::PeriodicToken(..)
        | Row::LoginRevocation(..)
        | Row::RejectedRotation(..)
        | Row::AccessRequest(..)
        | Row::SecretId(..)
        | Row::SecretIdRevocation(..)
        | Row::StagedPart(..)
        | Row::Level(_)
        | Row::ServiceCa(_) => [None, None],
    }
}

/// Like [`accounts_of_row`].
fn accounts_of_key(key: &RowKey) -> [Option<&AccountName>; 2] {
    match key {
        RowKey::Role(id)
        | RowKey::Resource(id)
        | RowKey::Annotation(id, _)
        | RowKey::PolicyVersion(id, _) => [Some(id.account()), None],
        RowKey::TemporaryMembership(key) => [Some(key.group.account()), None],
        RowKey::Membership(key) => [Some(key.role.account()), Some(key.member.account())],
        RowKey::Permission(key) => [Some(key.resource.account()), Some(key.role.account())],
        RowKey::Issuer(key) => [Some(&key.account), None],
        RowKey::Account(_)
        | RowKey::Credential(_)
        | RowKey::SecretVersion(..)
        | RowKey::SecretValue(..)
        | RowKey::Keyring
        | RowKey::JoinToken(_)
        | RowKey::Member(_)
        | RowKey::StoredReply(..)
        | RowKey::HostFactoryToken(_)
        | RowKey::AuthenticatorConfig(_)
        | RowKey::AuditBlock(_)
        | RowKey::AuditHead
        | RowKey::AuditSource(_)
        | RowKey::Certificate(_)
        | RowKey::RootKeys
        | RowKey::RecoverySet
        | RowKey::Retention
        | RowKey::Sites
        | RowKey::RetentionTime
        | RowKey::ClusterSettings
        | RowKey::KvHistory(_)
        | RowKey::KvLifecycle(_)
        | RowKey::KvConfig(_)
        | RowKey::KvTrash(_)
        | RowKey::Lease(_)
        | RowKey::TokenExtension(_)
        | RowKey::PeriodicToken(_)
        | RowKey::LoginRevocation(_)
        | RowKey::RejectedRotation(_)
        | RowKey::AccessRequest(_)
        | RowKey::SecretId(_)
        | RowKey::SecretIdRevocation(_)
        | RowKey::StagedPart(..)
        | RowKey::Level
        | RowKey::ServiceCa(_) => [None, None],
    }
}
