//! Updates the revision of an account whenever its policy changes.

use std::collections::BTreeSet;

use crate::model::effect::{Effect, Row, RowKey};
use crate::model::records::{Account, Revision};
use crate::rules::writer::EffectWriter;
use crate::state::State;
use crate::types::id::AccountName;
use crate::types::time::{LogIndex, Timestamp};

impl EffectWriter<'_> {
    /// Updates the revision of each account whose roles, resources, memberships, permissions or
    /// annotations the effects touch. The revision is the log index, so an entry with a thousand
    /// events writes the account once. It never decreases, even if a restored cluster starts a new
    /// log.
    pub(crate) fn update_revisions(&mut self) {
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
        self.extend(moved.into_iter().map(Effect::put));
    }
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

/// Appends the new revisions to writes that were planned without events.
pub(crate) fn with_revisions(
    state: &State,
    index: LogIndex,
    at: Timestamp,
    effects: Vec<Effect>,
) -> Vec<Effect> {
    let mut writer = EffectWriter { state, index, at, effects };
    writer.update_revisions();
    writer.effects
}
