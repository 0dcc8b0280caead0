//! Decides what a command does: a list of events, or a rejection. The HTTP API checks requests
//! first to fail fast, but only the result here is binding, because the state may have changed
//! since.
//!
//! A node that acts for itself or its operator has every privilege, and only a node may change
//! cluster members, join tokens and the keyring.
//!
//! Rejections are stored in the replicated state, so all members must produce the same one. Their codes and wording
//! are in [`crate::outcome::reason`].

mod cluster;
mod cluster_ca;
mod folders;
mod keys;
mod pki;
mod sites;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::IpAddr;

use ipnet::IpNet;

use crate::audit::{
    self, AuditCheckpoint, AuditTexts, BATCH_BYTES_MAX, BATCH_RECORDS_MAX, CHECKPOINT_LAG_MAX,
    TRIM_RECORDS_MAX,
};
use crate::cluster_ca::{Certificate, CertificateKey, RenewalStatus};
use crate::command::{Actor, Command, Envelope, LoadMode, Proof, RequiredPrivilege};
use crate::decide::pki::decision::CaDecision;
use crate::event::Event;
use crate::feature_level;
use crate::host_factory::{self, EnrolmentKind};
use crate::id::{AccountName, ResourceId, ResourceKind, RoleId};
use crate::keys::KeyCommand;
use crate::outcome::reason::{self, Reason};
use crate::outcome::{Outcome, Rejection};
use crate::rbac::{
    Denial, Subject, accounts_resource, admin_role, authorize, governing_policy, is_allowed,
    is_visible, seed_service_resource,
};
use crate::records::{
    ClusterMember, Credential, Digest, FIRST_NODE_ID, Fingerprint, JoinToken, MemberRole,
    MembershipKey, NewApiKey, ResealedValue, Revision, RotatedValue, Sealed, SealedLocation,
    SigningKey, Version, WrappedKeyring,
};
use crate::state::State;
use crate::time::{LogIndex, Timestamp};
use crate::{folder_write, kv, lease, secret_id};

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
    let (groups, command) = envelope.unwrapped();
    let context = DecisionContext { state, index, at: envelope.at, actor: &envelope.actor, groups };
    let (mut events, outcome) = context.decide(envelope, command)?;
    if let Command::WithAudit { node, records, .. } = &envelope.body {
        events.extend(context.job_records(*node, records)?);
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
                single_event(sites::decide(self.state, self.index, self.at, command)?)
            }
            Command::Cluster(command) => {
                self.require_node("change the cluster")?;
                let events = cluster::decide(self.state, command)?.into_iter();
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
}

/// Most address ranges in one join token.
pub const JOIN_TOKEN_CIDRS_MAX: usize = 32;

/// Most values in one [`Command::Reseal`].
pub const RESEAL_VALUES_MAX: usize = 64;

type Decision = Result<(Vec<Event>, Outcome), Rejection>;

/// The input of a decision: the state, the log index, the time and the actor.
struct DecisionContext<'a> {
    state: &'a State,
    index: LogIndex,
    at: Timestamp,
    actor: &'a Actor,
    /// Groups of the actor according to an identity provider.
    groups: &'a [RoleId],
}

impl<'a> DecisionContext<'a> {
    /// The actor with its groups, for permission checks.
    fn subject(&self, role: &'a RoleId) -> Subject<'a> {
        Subject { role, groups: self.groups }
    }
}

/// Accounts and keys.
impl DecisionContext<'_> {
    fn install_keyring(&self, keyring: &WrappedKeyring) -> Decision {
        self.require_node("install a keyring")?;
        match self.state.keyring() {
            // A rotation adds the next data key; of two concurrent rotations only one succeeds.
            Some(present) if present.generation.checked_add(1) != Some(keyring.generation) => {
                Err(already_exists("keyring", format!("generation {}", present.generation)))
            }
            Some(_) | None => single_event(Event::KeyringInstalled { keyring: keyring.clone() }),
        }
    }

    fn change_keys(&self, command: &KeyCommand) -> Decision {
        self.require_node("rotate keys")?;
        let events = keys::decide(self.state, command)?;
        Ok((events, Outcome::Done))
    }

    fn reseal(&self, values: &[ResealedValue]) -> Decision {
        self.require_node("seal values anew")?;
        if values.len() > RESEAL_VALUES_MAX {
            return Err(Rejection::Invalid(reason::too_many_resealed(
                values.len(),
                RESEAL_VALUES_MAX,
            )));
        }
        let current = values.iter().filter(|value| self.is_unchanged(&value.location));
        let values: Vec<ResealedValue> = current.cloned().collect();
        if values.is_empty() {
            return Ok((Vec::new(), Outcome::Done));
        }
        single_event(Event::Resealed { values })
    }

    fn is_unchanged(&self, at: &SealedLocation) -> bool {
        let state = self.state;
        match at {
            SealedLocation::SigningKey(account, id) => {
                state.account(account).is_some_and(|found| found.signing_key.id == *id)
            }
            SealedLocation::ApiKey(role, digest) => {
                state.credential(role).is_some_and(|found| found.api_key_digest == *digest)
            }
            SealedLocation::Secret(resource, version, fingerprint) => {
                let versions = state.secret(resource).map(|found| &found.versions);
                let found = versions.and_then(|versions| versions.get(version));
                found.is_some_and(|found| found.fingerprint.is_same_value(*fingerprint))
            }
            SealedLocation::HostFactoryToken(digest) => state.host_factory_token(digest).is_some(),
            SealedLocation::Issuer(key, before) => {
                state.issuer(key).is_some_and(|found| found.data == *before)
            }
            SealedLocation::Certificate(key, before) => {
                state.certificate_by_key(key).is_some_and(|found| found.certificate.key == *before)
            }
            SealedLocation::ServiceCa(secret, before) => {
                state.service_cas().sealed(secret) == Some(before)
            }
        }
    }

    fn create_account(
        &self,
        account: &AccountName,
        signing_key: &SigningKey,
        admin_key: &NewApiKey,
    ) -> Decision {
        self.authorize_on_accounts("execute")?;
        if self.state.account(account).is_some() {
            return Err(already_exists("account", account));
        }
        if self.state.account_by_key_id(&signing_key.id).is_some() {
            return Err(already_exists("signing key", &signing_key.id));
        }
        let mut events = vec![Event::AccountCreated {
            account: account.clone(),
            signing_key: signing_key.clone(),
            admin_key: admin_key.clone(),
        }];
        if let Actor::Role(creator) = self.actor {
            let (resource, owner) = (admin_role(account), creator.clone());
            events.push(Event::OwnerChanged { resource, owner });
        }
        Ok((events, Outcome::Done))
    }

    fn delete_account(&self, account: &AccountName) -> Decision {
        self.authorize_on_accounts("update")?;
        // The internal account cannot be deleted.
        if account.is_internal() || self.state.account(account).is_none() {
            return Err(not_found(&admin_role(account)));
        }
        single_event(Event::AccountDeleted { account: account.clone() })
    }

    /// The operator may do anything to accounts; a role needs the privilege on
    /// [`accounts_resource`]. The rejection does not reveal whether the account exists.
    fn authorize_on_accounts(&self, privilege: &str) -> Result<(), Rejection> {
        let Actor::Role(role) = self.actor else { return Ok(()) };
        let accounts = accounts_resource();
        let may = is_allowed(self.state, self.subject(role), privilege, &accounts);
        if may { Ok(()) } else { Err(forbidden(role, privilege, &accounts)) }
    }
}

/// Policies.
impl DecisionContext<'_> {
    /// Checks the permission to load, that the plan was made from the current revision, and each
    /// change.
    fn validate_policy_changes(
        &self,
        policy: &ResourceId,
        mode: LoadMode,
        changes: &[Event],
        based_on: Revision,
    ) -> Result<Vec<Event>, Rejection> {
        if policy.kind() != ResourceKind::Policy {
            return Err(Rejection::Invalid(reason::not_a_policy(policy)));
        }
        let privilege = match mode {
            LoadMode::Append => "create",
            LoadMode::Update | LoadMode::Replace => "update",
        };
        self.authorize(privilege, policy)?;
        if mode == LoadMode::Replace {
            self.authorize_update_below(policy)?;
        }
        let account = self.state.account(policy.account());
        let current = account.ok_or_else(|| not_found(policy))?.revision;
        if current != based_on {
            return Err(Rejection::Stale { planned: based_on, current });
        }
        let mut roles_with_new_credentials: BTreeSet<&RoleId> = BTreeSet::new();
        // Built only if needed: few loads set secrets or passwords.
        let sets_secrets =
            changes.iter().any(|change| matches!(change, Event::SecretVersionAdded { .. }));
        let added_resources =
            if sets_secrets { resources_added_by(changes) } else { BTreeSet::new() };
        if changes.iter().any(|change| matches!(change, Event::PasswordChanged { .. })) {
            roles_with_new_credentials.extend(changes.iter().filter_map(|change| {
                let Event::CredentialCreated { role, .. } = change else { return None };
                Some(role)
            }));
        }
        let mut secrets = BTreeSet::new();
        let checked = changes.iter().filter_map(|change| {
            match check_policy_change(
                self.state,
                policy,
                change,
                &mut secrets,
                &roles_with_new_credentials,
            ) {
                Ok(()) => self.with_next_version(change, &added_resources).map(Ok),
                Err(reason) => Some(Err(Rejection::Invalid(reason::malformed_plan().then(reason)))),
            }
        });
        checked.collect()
    }

    /// A replace may remove anything below the policy, so the actor needs `update` on all of it.
    fn authorize_update_below(&self, policy: &ResourceId) -> Result<(), Rejection> {
        let Actor::Role(role) = self.actor else { return Ok(()) };
        let prefix = format!("{}/", policy.identifier());
        let mut below = self.state.resources_with_prefix(policy.account(), &prefix);
        match below
            .find(|(resource, _)| !is_allowed(self.state, self.subject(role), "update", resource))
        {
            None => Ok(()),
            // Do not reveal the ids of invisible resources.
            Some((denied, _)) if is_visible(self.state, self.subject(role), denied) => {
                Err(forbidden(role, "update", denied))
            }
            Some(_) => Err(forbidden(role, "update", policy)),
        }
    }

    /// Returns the change, with the next version number for the value of a public key. `None` if
    /// the key already has this value. The plan cannot know this, because new values do not change
    /// the revision. Keys that the load adds, or removes and adds again, start at version 1.
    fn with_next_version(
        &self,
        change: &Event,
        added_resources: &BTreeSet<&ResourceId>,
    ) -> Option<Event> {
        let Event::SecretVersionAdded { resource, fingerprint, value, .. } = change else {
            return Some(change.clone());
        };
        let (version, same) = if added_resources.contains(resource) {
            (Version(1), false)
        } else {
            self.state.next_secret_version(resource, *fingerprint)
        };
        (!same).then(|| Event::SecretVersionAdded {
            resource: resource.clone(),
            version,
            fingerprint: *fingerprint,
            value: value.clone(),
        })
    }

    fn policy_loaded(
        &self,
        policy: &ResourceId,
        mut events: Vec<Event>,
        client_ip: &str,
        text: &str,
        text_sha256: &str,
    ) -> (Vec<Event>, Outcome) {
        let versions = self.state.policy_versions(policy);
        let newest = versions.and_then(|versions| versions.keys().next_back()).copied();
        let version = newest.unwrap_or(0) + 1;
        let role = match self.actor {
            Actor::Role(role) => role.clone(),
            Actor::Node => admin_role(policy.account()),
        };
        events.push(Event::PolicyLoaded {
            policy: policy.clone(),
            version,
            role,
            client_ip: client_ip.to_owned(),
            text: text.to_owned(),
            text_sha256: text_sha256.to_owned(),
        });
        (events, Outcome::PolicyLoaded { version })
    }
}

/// Secrets.
impl DecisionContext<'_> {
    fn set_secret(
        &self,
        resource: &ResourceId,
        requested: Option<Version>,
        value: &Sealed,
        fingerprint: Fingerprint,
    ) -> Decision {
        self.authorize("update", resource)?;
        if !matches!(resource.kind(), ResourceKind::Variable | ResourceKind::PublicKey) {
            return Err(Rejection::Invalid(reason::cannot_hold_secret(resource)));
        }
        let (next, same) = self.state.next_secret_version(resource, fingerprint);
        let version = requested.unwrap_or(next);
        if version < next {
            return Err(Rejection::Invalid(reason::version_not_greater(version.0, resource)));
        }
        if same && version == next {
            return Ok((Vec::new(), Outcome::SecretSet { version, added: false }));
        }
        let event = Event::SecretVersionAdded {
            resource: resource.clone(),
            version,
            fingerprint,
            value: Some(value.clone()),
        };
        Ok((vec![event], Outcome::SecretSet { version, added: true }))
    }

    /// Only nodes rotate secrets. A value that was set by hand in the meantime is kept.
    fn rotate_secret(
        &self,
        resource: &ResourceId,
        after: Version,
        value: &Sealed,
        fingerprint: Fingerprint,
        expires_at: Option<Timestamp>,
    ) -> Decision {
        self.require_node("rotate a secret")?;
        keys::ensure_current_key(self.state, value)?;
        if resource.kind() != ResourceKind::Variable {
            return Err(Rejection::Invalid(reason::not_a_variable(resource)));
        }
        let secret = self.state.secret(resource).ok_or_else(|| not_found(resource))?;
        let current = secret.versions.last_key_value().map(|(version, _)| *version);
        if current != Some(after) {
            return Err(Rejection::Invalid(reason::set_during_rotation(resource)));
        }
        let (version, _) = self.state.next_secret_version(resource, fingerprint);
        if version == after {
            return Err(Rejection::Invalid(reason::value_unchanged(resource)));
        }
        let (resource, value) = (resource.clone(), Some(value.clone()));
        let event = match expires_at {
            Some(expires_at) => {
                Event::SecretRotated { resource, version, fingerprint, value, expires_at }
            }
            None => Event::SecretVersionAdded { resource, version, fingerprint, value },
        };
        Ok((vec![event], Outcome::SecretSet { version, added: true }))
    }

    fn rotate_secrets(&self, values: &BTreeMap<ResourceId, RotatedValue>) -> Decision {
        let mut events = Vec::new();
        for (id, RotatedValue { expected_version, value, expires_at }) in values {
            let (rotated, _) = self.rotate_secret(
                id,
                *expected_version,
                &value.sealed,
                value.fingerprint,
                *expires_at,
            )?;
            events.extend(rotated);
        }
        Ok((events, Outcome::Done))
    }

    fn expire_secret(&self, resource: &ResourceId) -> Decision {
        self.authorize("update", resource)?;
        if resource.kind() != ResourceKind::Variable {
            return Err(Rejection::Invalid(reason::not_a_variable(resource)));
        }
        single_event(Event::SecretExpired { resource: resource.clone() })
    }
}

/// Credentials.
impl DecisionContext<'_> {
    fn rotate_api_key(&self, role: &RoleId, key: &NewApiKey, proof: &Proof) -> Decision {
        if self.state.role(role).is_none() {
            return Err(not_found(role));
        }
        match proof {
            Proof::Credentials(digest) => {
                self.verify_credentials(role, *digest)?;
            }
            Proof::Token => self.authorize_rotation(role)?,
        }
        single_event(Event::ApiKeyRotated { role: role.clone(), key: key.clone() })
    }

    /// With an access token a role may not rotate its own key, only that of another role on which
    /// it has `update`.
    fn authorize_rotation(&self, role: &RoleId) -> Result<(), Rejection> {
        if matches!(self.actor, Actor::Role(actor) if actor == role) {
            return Err(Rejection::Unauthenticated);
        }
        self.authorize("update", role)?;
        if role.kind().has_credentials() {
            return Ok(());
        }
        match self.actor {
            // For compatibility with Conjur: a client that can read the role gets "forbidden".
            Actor::Role(actor) if is_allowed(self.state, self.subject(actor), "read", role) => {
                Err(forbidden(actor, "update", role))
            }
            Actor::Role(_) | Actor::Node => Err(Rejection::NoCredentials { role: role.clone() }),
        }
    }

    fn change_password(&self, role: &RoleId, password_hash: &str, proof: &Proof) -> Decision {
        match (proof, self.actor) {
            (Proof::Credentials(digest), _) => {
                self.verify_credentials(role, *digest)?;
            }
            (Proof::Token, Actor::Node) => {
                self.credential(role)?;
            }
            (Proof::Token, Actor::Role(_)) => return Err(Rejection::Unauthenticated),
        }
        if role.kind() != ResourceKind::User {
            return Err(Rejection::Invalid(reason::not_a_user(role)));
        }
        let password_hash = password_hash.to_owned();
        single_event(Event::PasswordChanged { role: role.clone(), password_hash })
    }

    /// Checks that the actor is `role` and that its API key has not changed since it was verified.
    fn verify_credentials(&self, role: &RoleId, digest: Digest) -> Result<(), Rejection> {
        if *self.actor != Actor::Role(role.clone()) {
            return Err(Rejection::Unauthenticated);
        }
        let is_current = self.credential(role)?.api_key_digest == digest;
        if is_current { Ok(()) } else { Err(Rejection::Unauthenticated) }
    }

    fn credential(&self, role: &RoleId) -> Result<&Credential, Rejection> {
        let credential = self.state.credential(role);
        credential.ok_or_else(|| Rejection::NoCredentials { role: role.clone() })
    }
}

/// Memberships outside any policy.
impl DecisionContext<'_> {
    fn add_member(&self, role: &RoleId, member: &RoleId) -> Decision {
        self.authorize_membership_change("create", role)?;
        if self.state.role(member).is_none() {
            return Err(not_found(member));
        }
        let key = MembershipKey { role: role.clone(), member: member.clone(), ownership: false };
        if self.state.membership(&key).is_some() {
            return Ok((Vec::new(), Outcome::Done));
        }
        single_event(Event::MembershipAdded { key, admin_option: false, policy: None })
    }

    fn remove_member(&self, role: &RoleId, member: &RoleId) -> Decision {
        self.authorize_membership_change("update", role)?;
        let key = MembershipKey { role: role.clone(), member: member.clone(), ownership: false };
        if self.state.membership(&key).is_none() {
            return Err(not_found(member));
        }
        single_event(Event::MembershipRemoved { key })
    }

    /// Checks that the actor sees the role and has the privilege on the policy that governs it.
    fn authorize_membership_change(&self, privilege: &str, role: &RoleId) -> Result<(), Rejection> {
        if self.state.role(role).is_none() {
            return Err(not_found(role));
        }
        let Actor::Role(actor) = self.actor else { return Ok(()) };
        if !is_visible(self.state, self.subject(actor), role) {
            return Err(not_found(role));
        }
        let policy = governing_policy(self.state, role).ok_or_else(|| not_found(role))?;
        let may = is_allowed(self.state, self.subject(actor), privilege, &policy);
        if may { Ok(()) } else { Err(forbidden(actor, privilege, &policy)) }
    }
}

/// Host factories.
impl DecisionContext<'_> {
    fn create_host_factory_tokens(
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

    fn revoke_host_factory_token(&self, digest: Digest) -> Decision {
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

    fn enrol_host(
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
        let mut events = match host_factory::validate_enrolment(self.state, factory, host)? {
            EnrolmentKind::Existing => {
                vec![Event::ApiKeyRotated { role: host.clone(), key: key.clone() }]
            }
            EnrolmentKind::New => {
                if self.state.feature_level() >= feature_level::REVOCATION {
                    host_factory::validate_annotations(self.state, factory, annotations)?;
                }
                host_factory::enrolment_events(self.state, factory, host, key, annotations)
            }
        };
        events.extend(token.uses_left.map(|_uses| Event::HostFactoryTokenUsed { digest }));
        Ok((events, Outcome::Done))
    }

    fn sweep_host_factory_tokens(&self) -> Decision {
        self.require_node("sweep tokens")?;
        let expired = self.state.expired_host_factory_tokens(self.at);
        let digests: Vec<Digest> = expired.take(host_factory::SWEEP_TOKENS_MAX).collect();
        if digests.is_empty() {
            return Ok((Vec::new(), Outcome::Done));
        }
        single_event(Event::HostFactoryTokensExpired { digests })
    }
}

/// Changes through the API, outside any policy load.
impl DecisionContext<'_> {
    fn toggle_authenticator(&self, webservice: &ResourceId, enabled: bool) -> Decision {
        self.authorize("update", webservice)?;
        if webservice.kind() != ResourceKind::Webservice {
            return Err(Rejection::Invalid(reason::not_a_webservice(webservice)));
        }
        let before = self.state.authenticator_config(webservice);
        if before.is_some_and(|before| before.enabled == enabled) {
            return Ok((Vec::new(), Outcome::Done));
        }
        single_event(Event::AuthenticatorToggled { webservice: webservice.clone(), enabled })
    }

    /// Checks the actor's privileges, that the plan was made from the current revision, and each
    /// change.
    fn validate_account_changes(
        &self,
        account: &AccountName,
        required_privileges: &[RequiredPrivilege],
        changes: &[Event],
        based_on: Revision,
    ) -> Result<Vec<Event>, Rejection> {
        if required_privileges.is_empty() && matches!(self.actor, Actor::Role(_)) {
            return Err(Rejection::Invalid(reason::plan_without_privilege()));
        }
        for need in required_privileges {
            self.authorize(&need.privilege, &need.resource)?;
        }
        let record = self
            .state
            .account(account)
            .ok_or_else(|| not_found(&crate::rbac::root_policy(account)))?;
        if record.revision != based_on {
            return Err(Rejection::Stale { planned: based_on, current: record.revision });
        }
        let brought = resources_added_by(changes);
        let checked = changes.iter().filter_map(|change| {
            match check_api_change(self.state, account, change) {
                Ok(()) => self.with_next_version(change, &brought).map(Ok),
                Err(reason) => Some(Err(Rejection::Invalid(reason::malformed_plan().then(reason)))),
            }
        });
        checked.collect()
    }
}

/// Members of the cluster.
impl DecisionContext<'_> {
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

    /// The operator may issue any join token. A role may issue tokens for followers if it has
    /// `execute` on its account's seed service.
    fn issue_join_token(&self, digest: Digest, token: &JoinToken, site: Option<&str>) -> Decision {
        match self.actor {
            Actor::Role(role)
                if self.state.feature_level() >= feature_level::SEED_SERVICE_JOIN_TOKENS =>
            {
                self.authorize("execute", &seed_service_resource(role.account()))?;
                if token.role != MemberRole::Follower {
                    return Err(Rejection::Invalid(reason::followers_only()));
                }
            }
            Actor::Role(_) | Actor::Node => self.require_node("issue a join token")?,
        }
        if self.state.join_token(&digest).is_some() {
            return Err(already_exists("join token", "with the same digest"));
        }
        if token.expires_at <= self.at {
            return Err(Rejection::Invalid(reason::join_token_expired_at_once()));
        }
        if token.cidr.len() > JOIN_TOKEN_CIDRS_MAX {
            let found = token.cidr.len();
            let reason = reason::too_many_ranges(found, JOIN_TOKEN_CIDRS_MAX);
            return Err(Rejection::Invalid(reason));
        }
        self.require_unused_member_name(&token.name)?;
        let mut events = vec![Event::JoinTokenIssued { digest, token: token.clone() }];
        events.extend(sites::add_seed(self.state, self.at, (digest, token), site)?);
        Ok((events, Outcome::Done))
    }

    fn admit_member(
        &self,
        token: Option<Digest>,
        client_ip: &str,
        member: &ClusterMember,
    ) -> Decision {
        self.require_node("admit a member")?;
        // The node retries because the reply was lost: return the same id again.
        let present = self.state.cluster_members().iter().find(|(_, present)| *present == member);
        if let Some((node, _)) = present
            && token.is_some()
        {
            return Ok((Vec::new(), Outcome::MemberAdmitted { node: *node }));
        }
        match token {
            Some(digest) => self.check_join_token(digest, client_ip, member)?,
            None if self.state.cluster_members().is_empty() => {}
            None => {
                return Err(join_token_refused(reason::join_token_required()));
            }
        }
        self.require_unused_member_name(&member.name)?;
        let mut present = self.state.cluster_members().values();
        if present.any(|present| present.node_key == member.node_key) {
            return Err(already_exists("member", "with the same node key"));
        }
        // The first node needs an id before there is a log, so it is fixed.
        let node = if token.is_none() { FIRST_NODE_ID } else { self.index.0 };
        if self.state.cluster_members().contains_key(&node) {
            return Err(already_exists("member", node));
        }
        let mut events = vec![Event::MemberAdmitted { node, member: member.clone(), token }];
        events.extend(sites::add_member(self.state, node, member.role, token)?);
        Ok((events, Outcome::MemberAdmitted { node }))
    }

    fn check_join_token(
        &self,
        digest: Digest,
        client_ip: &str,
        member: &ClusterMember,
    ) -> Result<(), Rejection> {
        let Some(token) = self.state.join_token(&digest) else {
            return Err(join_token_refused(reason::join_token_unknown()));
        };
        if token.expires_at <= self.at {
            return Err(join_token_refused(reason::join_token_expired()));
        }
        if token.name != member.name {
            return Err(join_token_refused(reason::join_token_for_node(&token.name)));
        }
        if token.role != member.role {
            return Err(join_token_refused(match token.role {
                MemberRole::Voter => reason::join_token_for_voter(),
                MemberRole::Follower => reason::join_token_for_follower(),
            }));
        }
        let client = client_ip.parse::<IpAddr>();
        let from_there =
            || client.is_ok_and(|client| token.cidr.iter().any(|range| range.contains(&client)));
        if !token.cidr.is_empty() && !from_there() {
            let ranges: Vec<String> = token.cidr.iter().map(ToString::to_string).collect();
            let from = if client_ip.is_empty() { "an unknown address" } else { client_ip };
            return Err(join_token_refused(reason::join_token_for_ranges(ranges.join(", "), from)));
        }
        Ok(())
    }

    fn require_unused_member_name(&self, name: &str) -> Result<(), Rejection> {
        if name.is_empty() {
            return Err(Rejection::Invalid(reason::member_without_name()));
        }
        let mut present = self.state.cluster_members().values();
        let is_taken = present.any(|present| present.name == name);
        if is_taken { Err(already_exists("member", name)) } else { Ok(()) }
    }

    fn remove_member_node(&self, node: u64) -> Decision {
        self.require_node("remove a member")?;
        let members = self.state.cluster_members();
        let Some(member) = members.get(&node) else {
            return Err(Rejection::Invalid(reason::unknown_node(node)));
        };
        let voters = members.values().filter(|member| member.role == MemberRole::Voter).count();
        if member.role == MemberRole::Voter && voters == 1 {
            let reason = reason::last_voter(node);
            return Err(Rejection::Invalid(reason));
        }
        let mut events = vec![Event::MemberRemoved { node }];
        events.extend(sites::remove_member(self.state, node)?);
        Ok((events, Outcome::Done))
    }

    fn refound_cluster(&self, node: u64, member: &ClusterMember) -> Decision {
        self.require_node("found the cluster anew")?;
        if member.name.is_empty() {
            return Err(Rejection::Invalid(reason::member_without_name()));
        }
        if member.role != MemberRole::Voter {
            let reason = reason::follower_alone(&member.name);
            return Err(Rejection::Invalid(reason));
        }
        single_event(Event::ClusterRefounded { node, member: member.clone() })
    }
}

fn check_batch(texts: &AuditTexts) -> Result<(), Rejection> {
    let (records, bytes) = (texts.len(), texts.uncompressed_len());
    if records > BATCH_RECORDS_MAX || bytes > BATCH_BYTES_MAX {
        return Err(Rejection::Invalid(reason::audit_batch_too_large(
            records,
            bytes,
            BATCH_RECORDS_MAX,
            BATCH_BYTES_MAX,
        )));
    }
    Ok(())
}

/// The audit chain.
impl DecisionContext<'_> {
    /// Appends a batch that starts right after the node's last record in the chain.
    fn append_audit(&self, node: u64, first: u64, lost: u64, texts: &AuditTexts) -> Decision {
        self.require_node("append to the audit chain")?;
        if !self.state.cluster_members().contains_key(&node) {
            return Err(Rejection::Invalid(reason::batch_of_stranger(node)));
        }
        check_batch(texts)?;
        let count = texts.len() as u64;
        let (Some(start), Some(end)) = (first.checked_sub(lost), first.checked_add(count)) else {
            return Err(Rejection::Invalid(reason::audit_numbers_overflow()));
        };
        if start == 0 {
            return Err(Rejection::Invalid(reason::audit_number_zero()));
        }
        let known = self.state.last_audit_sequence(node);
        let next = known.saturating_add(1);
        // Partly known batches are not split, because nodes must keep the encoded bytes unchanged.
        if end <= next || start > next || first < next {
            return Ok((Vec::new(), Outcome::AuditAppended { last: known }));
        }
        let event = Event::AuditAppended { node, first, lost: first - next, texts: texts.clone() };
        Ok((vec![event], Outcome::AuditAppended { last: end - 1 }))
    }

    /// The events that append the audit records of a job.
    fn job_records(&self, node: u64, records: &[AuditTexts]) -> Result<Vec<Event>, Rejection> {
        if !self.state.cluster_members().contains_key(&node) {
            return Err(Rejection::Invalid(reason::records_of_stranger(node)));
        }
        let source = audit::job_source(node);
        let mut first = self.state.last_audit_sequence(source) + 1;
        let mut events = Vec::with_capacity(records.len());
        for texts in records {
            check_batch(texts)?;
            let texts = texts.clone();
            let count = texts.len() as u64;
            events.push(Event::AuditAppended { node: source, first, lost: 0, texts });
            first += count;
        }
        Ok(events)
    }

    /// Like [`Self::append_audit`], but skips records that the chain already has.
    fn append_audit_records(
        &self,
        node: u64,
        first: u64,
        lost: u64,
        records: &[String],
    ) -> Decision {
        let begin = first.max(self.state.last_audit_sequence(node).saturating_add(1));
        let already_chained = begin - first;
        let fresh = usize::try_from(already_chained).ok().and_then(|known| records.get(known..));
        let texts = AuditTexts::uncompressed(fresh.unwrap_or_default());
        let skipped = already_chained.min(records.len() as u64);
        self.append_audit(node, first + skipped, lost.saturating_add(skipped), &texts)
    }

    fn checkpoint_audit(&self, checkpoint: &AuditCheckpoint) -> Decision {
        self.require_node("vouch for the audit chain")?;
        if self.state.retired_root_keys().iter().any(|root| root.audit_key == checkpoint.key) {
            return Err(Rejection::Invalid(reason::audit_key_replaced()));
        }
        let head = self.state.audit_head();
        let number = checkpoint.number;
        let reach = u64::try_from(CHECKPOINT_LAG_MAX).unwrap_or(u64::MAX);
        let is_recent = number <= head.last && head.last - number < reach;
        if !is_recent || number <= head.last_checkpointed || number < head.first {
            return Err(Rejection::Invalid(reason::checkpoint_out_of_range(
                number,
                head.last,
                head.last_checkpointed,
            )));
        }
        single_event(Event::AuditCheckpointed { checkpoint: checkpoint.clone() })
    }

    fn trim_audit(&self, first: u64, base: Digest) -> Decision {
        self.require_node("forget audit records")?;
        let head = self.state.audit_head();
        // Keep the newest checkpoint, so that the remaining records are still covered by a
        // signature.
        let is_kept = first <= head.last_checkpointed;
        if first <= head.first || first - head.first > TRIM_RECORDS_MAX || !is_kept {
            return Err(Rejection::Invalid(reason::trim_out_of_range(
                head.first,
                head.last,
                head.last_checkpointed,
                first,
            )));
        }
        single_event(Event::AuditTrimmed { first, base })
    }
}

/// Certificates of the cluster.
impl DecisionContext<'_> {
    fn install_certificates(&self, new: &[(CertificateKey, Certificate)]) -> Decision {
        self.require_node("install certificates")?;
        cluster_ca::validate_install(self.state, new)?;
        single_event(Event::CertificatesInstalled { certificates: new.to_vec() })
    }

    fn mark_certificate(&self, key: &CertificateKey, condition: &RenewalStatus) -> Decision {
        self.require_node("mark a certificate")?;
        let newest = self.state.newest_certificate(&key.name).map(|(newest, _)| newest);
        if newest != Some(key) {
            return Err(Rejection::Invalid(reason::certificate_inactive(key)));
        }
        single_event(Event::CertificateMarked { key: key.clone(), status: condition.clone() })
    }

    fn retire_certificate(&self, key: &CertificateKey) -> Decision {
        self.require_node("retire a certificate")?;
        cluster_ca::validate_retire(self.state, key)?;
        single_event(Event::CertificateRetired { key: key.clone() })
    }
}

/// Authorization.
impl DecisionContext<'_> {
    fn authorize(&self, privilege: &str, resource: &ResourceId) -> Result<(), Rejection> {
        match self.actor {
            Actor::Node if self.state.resource(resource).is_some() => Ok(()),
            Actor::Node => Err(not_found(resource)),
            Actor::Role(role) => {
                match authorize(self.state, self.subject(role), privilege, resource) {
                    Ok(_permit) => Ok(()),
                    Err(Denial::NotFound) => Err(not_found(resource)),
                    Err(Denial::Forbidden) => Err(forbidden(role, privilege, resource)),
                }
            }
        }
    }

    fn require_node(&self, what: &str) -> Result<(), Rejection> {
        match self.actor {
            Actor::Node => Ok(()),
            Actor::Role(role) => Err(Rejection::Invalid(reason::operator_only(role, what))),
        }
    }
}

/// Checks one change in the plan of a load into `policy`: it must be a kind of change that policies
/// make, concern the policy's own account, and name `policy` as the declaring policy.
///
/// Owners, members and grantees may belong to another account.
fn check_policy_change(
    state: &State,
    policy: &ResourceId,
    change: &Event,
    secrets: &mut BTreeSet<ResourceId>,
    keyed: &BTreeSet<&RoleId>,
) -> Result<(), Reason> {
    let (about, declared_by) = match change {
        Event::RoleAdded { role, policy } => (role, Some(policy.as_ref())),
        Event::ResourceAdded { resource, policy, .. } => (resource, Some(policy.as_ref())),
        Event::MembershipAdded { key, policy, .. } => (&key.role, Some(policy.as_ref())),
        Event::PermissionAdded { key, policy } => (&key.resource, Some(policy.as_ref())),
        Event::AnnotationSet { resource, annotation, .. } => {
            (resource, Some(annotation.policy.as_ref()))
        }
        Event::RoleRemoved { role } => (role, None),
        Event::ResourceRemoved { resource }
        | Event::OwnerChanged { resource, .. }
        | Event::AnnotationRemoved { resource, .. } => (resource, None),
        Event::MembershipRemoved { key } => (&key.role, None),
        Event::PermissionRemoved { key } => (&key.resource, None),
        Event::CredentialCreated { role, .. } | Event::RestrictionChanged { role, .. } => {
            if !role.kind().has_credentials() {
                return Err(reason::cannot_hold_credentials(role));
            }
            (role, None)
        }
        Event::PasswordChanged { role, .. } => {
            if role.kind() != ResourceKind::User || !keyed.contains(role) {
                return Err(reason::load_changes_password(role));
            }
            (role, None)
        }
        Event::SecretVersionAdded { resource, value, .. } => {
            if resource.kind() != ResourceKind::PublicKey || value.is_none() {
                return Err(reason::load_sets_value(resource));
            }
            if !secrets.insert(resource.clone()) {
                return Err(reason::set_twice(resource));
            }
            (resource, None)
        }
        Event::KeyringInstalled { .. }
        | Event::AccountCreated { .. }
        | Event::ApiKeyRotated { .. }
        | Event::PolicyLoaded { .. }
        | Event::SecretExpired { .. }
        | Event::JoinTokenIssued { .. }
        | Event::MemberAdmitted { .. }
        | Event::MemberRemoved { .. }
        | Event::AccountDeleted { .. }
        | Event::HostFactoryTokensIssued { .. }
        | Event::HostFactoryTokenUsed { .. }
        | Event::HostFactoryTokenRevoked { .. }
        | Event::HostFactoryTokensExpired { .. }
        | Event::AuthenticatorToggled { .. }
        | Event::IssuerSet { .. }
        | Event::IssuerRemoved { .. }
        | Event::SecretRotated { .. }
        | Event::AuditAppended { .. }
        | Event::AuditCheckpointed { .. }
        | Event::AuditTrimmed { .. }
        | Event::CertificatesInstalled { .. }
        | Event::CertificateMarked { .. }
        | Event::CertificateRetired { .. }
        | Event::Resealed { .. }
        | Event::ClusterRefounded { .. }
        | Event::LevelRaised { .. }
        | Event::Keys(_)
        | Event::Journal(_)
        | Event::Kv(_)
        | Event::Lease(_)
        | Event::Sites(_)
        | Event::Cluster(_)
        | Event::SecretIdsAdded(_)
        | Event::SecretIdRevoked(_)
        | Event::ServiceCa(_) => {
            return Err(reason::not_a_policy_change());
        }
    };
    if about.account() != policy.account() {
        return Err(reason::other_account(about, policy));
    }
    if declared_by.is_some_and(|declared_by| declared_by != Some(policy)) {
        return Err(reason::not_declared_by(about, policy));
    }
    folders::check_change(state, Some(policy), change, about)?;
    check_role_kind_and_root(change, about)
}

/// Checks one change in a plan that the HTTP API made outside a policy load: it must be a kind of
/// change that the API makes, and concern `account`.
fn check_api_change(state: &State, account: &AccountName, change: &Event) -> Result<(), Reason> {
    let about = match change {
        Event::RoleAdded { role, .. } | Event::RoleRemoved { role } => role,
        Event::ResourceAdded { resource, .. }
        | Event::ResourceRemoved { resource }
        | Event::OwnerChanged { resource, .. }
        | Event::AnnotationSet { resource, .. }
        | Event::AnnotationRemoved { resource, .. } => resource,
        Event::MembershipAdded { key, .. } | Event::MembershipRemoved { key } => &key.role,
        Event::PermissionAdded { key, .. } | Event::PermissionRemoved { key } => &key.resource,
        Event::AuthenticatorToggled { webservice, .. }
            if webservice.kind() == ResourceKind::Webservice =>
        {
            webservice
        }
        Event::SecretVersionAdded { resource, value: Some(_), .. }
            if resource.kind() == ResourceKind::Variable =>
        {
            resource
        }
        Event::IssuerSet { key, .. } | Event::IssuerRemoved { key } => {
            let its_own = key.account == *account;
            return if its_own {
                Ok(())
            } else {
                Err(reason::issuer_of_other_account(format_args!("{key:?}")))
            };
        }
        Event::KeyringInstalled { .. }
        | Event::AccountCreated { .. }
        | Event::CredentialCreated { .. }
        | Event::RestrictionChanged { .. }
        | Event::ApiKeyRotated { .. }
        | Event::PasswordChanged { .. }
        | Event::PolicyLoaded { .. }
        | Event::SecretVersionAdded { .. }
        | Event::SecretExpired { .. }
        | Event::JoinTokenIssued { .. }
        | Event::MemberAdmitted { .. }
        | Event::MemberRemoved { .. }
        | Event::AccountDeleted { .. }
        | Event::HostFactoryTokensIssued { .. }
        | Event::HostFactoryTokenUsed { .. }
        | Event::HostFactoryTokenRevoked { .. }
        | Event::HostFactoryTokensExpired { .. }
        | Event::AuthenticatorToggled { .. }
        | Event::SecretRotated { .. }
        | Event::AuditAppended { .. }
        | Event::AuditCheckpointed { .. }
        | Event::AuditTrimmed { .. }
        | Event::CertificatesInstalled { .. }
        | Event::CertificateMarked { .. }
        | Event::CertificateRetired { .. }
        | Event::Resealed { .. }
        | Event::ClusterRefounded { .. }
        | Event::LevelRaised { .. }
        | Event::Keys(_)
        | Event::Journal(_)
        | Event::Kv(_)
        | Event::Lease(_)
        | Event::Sites(_)
        | Event::Cluster(_)
        | Event::SecretIdsAdded(_)
        | Event::SecretIdRevoked(_)
        | Event::ServiceCa(_) => {
            return Err(reason::not_an_api_change());
        }
    };
    if about.account() != account {
        return Err(reason::other_account(about, account));
    }
    folders::check_change(state, None, change, about)?;
    check_role_kind_and_root(change, about)
}

/// Resources that the changes add.
fn resources_added_by(changes: &[Event]) -> BTreeSet<&ResourceId> {
    changes
        .iter()
        .filter_map(|change| {
            let Event::ResourceAdded { resource, .. } = change else { return None };
            Some(resource)
        })
        .collect()
}

/// Rejects roles of kinds that cannot be roles, and changes to the root policy and `admin`.
fn check_role_kind_and_root(change: &Event, about: &ResourceId) -> Result<(), Reason> {
    let adds_or_removes_role =
        matches!(change, Event::RoleAdded { .. } | Event::RoleRemoved { .. });
    if adds_or_removes_role && !about.kind().is_role() {
        return Err(reason::cannot_be_role(about));
    }
    let is_root = matches!(
        (about.kind(), about.identifier()),
        (ResourceKind::Policy, "root") | (ResourceKind::User, "admin")
    );
    let changes_root = matches!(
        change,
        Event::RoleAdded { .. }
            | Event::ResourceAdded { .. }
            | Event::RoleRemoved { .. }
            | Event::ResourceRemoved { .. }
            | Event::OwnerChanged { .. }
    );
    if is_root && changes_root {
        return Err(reason::part_of_account(about));
    }
    Ok(())
}

#[expect(clippy::unnecessary_wraps, reason = "most commands end with it")]
fn single_event(event: Event) -> Decision {
    Ok((vec![event], Outcome::Done))
}

fn not_found(resource: &ResourceId) -> Rejection {
    Rejection::NotFound { resource: resource.clone() }
}

fn forbidden(role: &RoleId, privilege: &str, resource: &ResourceId) -> Rejection {
    Rejection::Forbidden {
        role: role.clone(),
        privilege: privilege.to_owned(),
        resource: resource.clone(),
    }
}

fn already_exists(what: &str, id: impl fmt::Display) -> Rejection {
    Rejection::Exists { what: what.to_owned(), id: id.to_string() }
}

fn join_token_refused(why: Reason) -> Rejection {
    Rejection::JoinTokenRefused(why)
}
