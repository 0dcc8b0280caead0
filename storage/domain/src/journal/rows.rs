//! Looks up the rows that are declared as journaled, and reads their fields.
#![expect(clippy::wildcard_enum_match_arm, reason = "the journal ignores most kinds of rows")]

use crate::access::folder;
use crate::model::declare::rows::Journaled;
use crate::model::effect::{Row, RowKey};
use crate::model::journal::Attachment;
use crate::model::records::{Credential, Digest, Sealed};
use crate::state::State;
use crate::types::id::{Id, ResourceId, ResourceKind};
use crate::types::time::Timestamp;

/// A row as a delta has it. Of a credential, only its existence and its address restrictions are policy.
pub fn policy_row(state: &State, key: &RowKey) -> Option<Row> {
    if let RowKey::Credential(id) = key {
        let restriction = Credential {
            api_key: Sealed(Vec::new()),
            api_key_digest: Digest([0; 32]),
            rotated_at: Timestamp(0),
            password_hash: None,
            restricted_to: state.credential(id)?.restricted_to.clone(),
            disabled: false,
            factors: None,
        };
        return Some(Row::Credential(id.clone(), restriction));
    }
    matches!(key.journaled(), Journaled::Policy | Journaled::PolicyAndTrash)
        .then(|| state.row(key))?
}

/// A row that goes to the trash when it is deleted. Values do, too, but they are not in the state.
pub(super) fn attached_row(state: &State, key: &RowKey) -> Option<Row> {
    matches!(key.journaled(), Journaled::Trash | Journaled::PolicyAndTrash)
        .then(|| state.row(key))?
}

/// The attachment that a row is a part of.
pub fn attachment(key: &RowKey) -> Option<Attachment> {
    Some(match key {
        RowKey::SecretVersion(id, version) | RowKey::SecretValue(id, version) => {
            Attachment::Value(id.clone(), *version)
        }
        RowKey::Credential(id) => Attachment::Credential(id.clone()),
        RowKey::HostFactoryToken(digest) => Attachment::HostFactoryToken(digest.0),
        RowKey::SecretId(key) => Attachment::SecretId(key.clone()),
        RowKey::Issuer(key) => Attachment::Issuer(key.clone()),
        RowKey::AuthenticatorConfig(id) => Attachment::Authenticator(id.clone()),
        _ => return None,
    })
}

/// The row that holds the data of an attachment.
pub fn key_of(attachment: &Attachment) -> RowKey {
    match attachment.clone() {
        Attachment::Value(id, version) => RowKey::SecretValue(id, version),
        Attachment::Credential(id) => RowKey::Credential(id),
        Attachment::HostFactoryToken(digest) => RowKey::HostFactoryToken(Digest(digest)),
        Attachment::SecretId(key) => RowKey::SecretId(key),
        Attachment::Issuer(key) => RowKey::Issuer(key),
        Attachment::Authenticator(id) => RowKey::AuthenticatorConfig(id),
    }
}

/// The ciphertext in a row of the trash.
pub fn ciphertext(row: &mut Row) -> Option<&mut Sealed> {
    match row {
        Row::SecretValue(_, _, sealed) => Some(sealed),
        Row::Credential(_, credential) => Some(&mut credential.api_key),
        Row::HostFactoryToken(_, token) => Some(&mut token.sealed),
        Row::Issuer(_, issuer) => Some(&mut issuer.data),
        _ => None,
    }
}

/// The role or resource that a row belongs to.
pub fn subject(row: &Row) -> Option<&Id> {
    match row {
        Row::Role(id, _)
        | Row::Resource(id, _)
        | Row::Annotation(id, ..)
        | Row::Credential(id, _)
        | Row::SecretVersion(id, ..)
        | Row::SecretValue(id, ..)
        | Row::PolicyVersion(id, ..)
        | Row::Bindings(id, _)
        | Row::Holds(id, _)
        | Row::CredentialIssuers(id, _)
        | Row::AuthenticatorConfig(id, _) => Some(id),
        Row::Membership(key, _) => Some(&key.role),
        Row::TemporaryMembership(key, _) => Some(&key.group),
        Row::Permission(key, _) => Some(&key.resource),
        Row::HostFactoryToken(_, token) => Some(&token.factory),
        Row::SecretId(key, _) => Some(&key.host),
        _ => None,
    }
}

/// The record whose incarnation a row belongs to: its [`subject`] or, since a folder has no record, the policy that
/// declared a permit on it.
pub(super) fn anchor(row: &Row) -> Option<&Id> {
    subject(row).filter(|id| id.kind() != ResourceKind::Folder).or_else(|| declaring_policy(row))
}

/// For a folder permit, the policies whose secrets it covers. It does not pass to their next incarnations.
pub(super) fn enclosing_policies(state: &State, row: &Row) -> Vec<ResourceId> {
    let folder = subject(row).filter(|id| id.kind() == ResourceKind::Folder);
    folder.map_or_default(|folder| folder::enclosing_policies(state, folder))
}

/// The role to which a row gives access: an owner, a member, or the holder of a privilege.
pub fn grantee(row: &Row) -> Option<&Id> {
    match row {
        Row::Resource(_, resource) => Some(&resource.owner),
        Row::Membership(key, _) => Some(&key.member),
        Row::TemporaryMembership(key, _) => Some(&key.member),
        Row::Permission(key, _) => Some(&key.role),
        _ => None,
    }
}

/// Whether a row is a permission, or a membership that does not follow from ownership.
pub fn is_grant(row: &Row) -> bool {
    matches!(row, Row::Permission(..)) || matches!(row, Row::Membership(key, _) if !key.ownership)
}

/// The time that identifies the incarnation of a resource.
pub(super) fn created_at(row: &Row) -> Option<Timestamp> {
    if let Row::Resource(_, resource) = row { Some(resource.created_at) } else { None }
}

/// The policy that declared a row.
pub fn declaring_policy(row: &Row) -> Option<&ResourceId> {
    match row {
        Row::Role(_, role) => role.policy.as_ref(),
        Row::Resource(_, resource) => resource.policy.as_ref(),
        Row::Membership(_, membership) => membership.policy.as_ref(),
        Row::Permission(_, permission) => permission.policy.as_ref(),
        Row::Annotation(_, _, annotation) => annotation.policy.as_ref(),
        _ => None,
    }
}

/// Whether two rows with the same key differ at most in their time of creation.
pub fn is_equivalent(one: Option<&Row>, other: Option<&Row>) -> bool {
    match (one, other) {
        (Some(one @ (Row::Role(..) | Row::Resource(..))), Some(other)) => {
            (grantee(one), declaring_policy(one)) == (grantee(other), declaring_policy(other))
        }
        _ => one == other,
    }
}
