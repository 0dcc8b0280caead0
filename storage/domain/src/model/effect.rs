//! Effects: the writes that an event causes. A [`Row`] is a record with its key. Effects are
//! applied both to the database and to [`crate::state::State`], which therefore agree.

use std::sync::Arc;

use crate::model::access_request::{AccessRequest, RequestKey, TemporaryKey, TemporaryMembership};
use crate::model::audit::{AuditBlock, AuditHead};
use crate::model::cluster::ClusterSettings;
use crate::model::cluster_ca::{CertificateKey, CertificateRecord};
use crate::model::journal::Retention;
use crate::model::keys::RootKeys;
use crate::model::kv::{KvHistory, KvLifecycle, KvPath, KvSettings, KvTrash};
use crate::model::lease::{Lease, LeaseId, TokenId};
use crate::model::pki::rows::{CaRow, CaRowKey};
use crate::model::records::{
    Account, Annotation, AuthenticatorConfig, ClusterMember, Credential, Digest, HostFactoryToken,
    Issuer, IssuerKey, JoinToken, LoginKey, Membership, MembershipKey, Permission, PermissionKey,
    PolicyVersion, RejectedRotation, RequestId, Resource, Role, Sealed, SecretVersion, StoredReply,
    Version, WrappedKeyring,
};
use crate::model::recovery_set::RecoveryRecord;
use crate::model::retention_time::RetentionTime;
use crate::model::secret_id::{SecretId, SecretIdDigest, SecretIdKey};
use crate::model::site::Sites;
use crate::model::stage::{StageId, StagedPart};
use crate::types::id::{AccountName, ResourceId, RoleId};
use crate::types::time::{LogIndex, Timestamp};

/// One record with its key. The key fields come first.
#[derive(Debug, Clone, PartialEq, Eq)]
#[expect(
    missing_docs,
    reason = "the fields are the records of crate::model::records and their keys"
)]
pub enum Row {
    Account(AccountName, Account),
    Role(RoleId, Role),
    Resource(ResourceId, Resource),
    Membership(MembershipKey, Membership),
    Permission(PermissionKey, Permission),
    Annotation(ResourceId, String, Annotation),
    Credential(RoleId, Credential),
    SecretVersion(ResourceId, Version, SecretVersion),
    /// Stored on disk only; memory has [`Row::SecretVersion`].
    SecretValue(ResourceId, Version, Sealed),
    PolicyVersion(ResourceId, u32, PolicyVersion),
    Keyring(WrappedKeyring),
    JoinToken(Digest, JoinToken),
    Member(u64, ClusterMember),
    StoredReply(RequestId, StoredReply),
    HostFactoryToken(Digest, HostFactoryToken),
    AuthenticatorConfig(ResourceId, AuthenticatorConfig),
    Issuer(IssuerKey, Issuer),
    /// Stored on disk only, like [`Row::SecretValue`], so that memory does not grow with the chain.
    AuditBlock(u64, AuditBlock),
    AuditHead(AuditHead),
    /// Last sequence of a node in the audit chain.
    AuditSource(u64, u64),
    Certificate(CertificateKey, CertificateRecord),
    /// The cluster's feature level.
    Level(u32),
    /// A row of a certificate authority for services, or of a service mesh.
    ServiceCa(CaRow),
    RootKeys(RootKeys),
    Retention(Box<Retention>),
    KvHistory(KvPath, KvHistory),
    Lease(LeaseId, Box<Lease>),
    /// The time until which a token was extended.
    TokenExtension(TokenId, Timestamp),
    Sites(Box<Sites>),
    RetentionTime(Box<RetentionTime>),
    ClusterSettings(Box<ClusterSettings>),
    KvLifecycle(KvPath, KvLifecycle),
    /// The settings of a KV mount, by its policy.
    KvConfig(ResourceId, KvSettings),
    KvTrash(KvPath, KvTrash),
    SecretId(SecretIdKey, SecretId),
    /// The entry that last revoked a secret ID with this digest.
    SecretIdRevocation(SecretIdDigest, LogIndex),
    /// The role against whose limit an extended periodic token counts.
    PeriodicToken(TokenId, RoleId),
    /// A number that increases with each revocation of these logins.
    LoginRevocation(LoginKey, i64),
    RejectedRotation(ResourceId, RejectedRotation),
    RecoverySet(RecoveryRecord),
    AccessRequest(RequestKey, Box<AccessRequest>),
    TemporaryMembership(TemporaryKey, Box<TemporaryMembership>),
    StagedPart(StageId, u32, StagedPart),
}

/// Key of a row.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
#[expect(missing_docs, reason = "the fields are the keys of the rows of the same name")]
pub enum RowKey {
    Account(AccountName),
    Role(RoleId),
    Resource(ResourceId),
    Membership(MembershipKey),
    Permission(PermissionKey),
    Annotation(ResourceId, String),
    Credential(RoleId),
    SecretVersion(ResourceId, Version),
    SecretValue(ResourceId, Version),
    PolicyVersion(ResourceId, u32),
    Keyring,
    JoinToken(Digest),
    Member(u64),
    /// The log index is that of the command: rows are evicted in log order.
    StoredReply(RequestId, LogIndex),
    HostFactoryToken(Digest),
    AuthenticatorConfig(ResourceId),
    Issuer(IssuerKey),
    AuditBlock(u64),
    AuditHead,
    AuditSource(u64),
    Certificate(CertificateKey),
    Level,
    ServiceCa(CaRowKey),
    RootKeys,
    Retention,
    KvHistory(KvPath),
    Lease(LeaseId),
    TokenExtension(TokenId),
    Sites,
    RetentionTime,
    ClusterSettings,
    KvLifecycle(KvPath),
    KvConfig(ResourceId),
    KvTrash(KvPath),
    SecretId(SecretIdKey),
    SecretIdRevocation(SecretIdDigest),
    PeriodicToken(TokenId),
    LoginRevocation(LoginKey),
    RejectedRotation(ResourceId),
    RecoverySet,
    AccessRequest(RequestKey),
    TemporaryMembership(TemporaryKey),
    StagedPart(StageId, u32),
}

impl Row {
    /// The key of this row.
    pub fn key(&self) -> RowKey {
        match self {
            Self::Account(name, _) => RowKey::Account(name.clone()),
            Self::Role(role, _) => RowKey::Role(role.clone()),
            Self::Resource(resource, _) => RowKey::Resource(resource.clone()),
            Self::Membership(key, _) => RowKey::Membership(key.clone()),
            Self::Permission(key, _) => RowKey::Permission(key.clone()),
            Self::Annotation(resource, name, _) => {
                RowKey::Annotation(resource.clone(), name.clone())
            }
            Self::Credential(role, _) => RowKey::Credential(role.clone()),
            Self::SecretVersion(resource, version, _) => {
                RowKey::SecretVersion(resource.clone(), *version)
            }
            Self::SecretValue(resource, version, _) => {
                RowKey::SecretValue(resource.clone(), *version)
            }
            Self::PolicyVersion(policy, version, _) => {
                RowKey::PolicyVersion(policy.clone(), *version)
            }
            Self::Keyring(_) => RowKey::Keyring,
            Self::JoinToken(digest, _) => RowKey::JoinToken(*digest),
            Self::Member(node, _) => RowKey::Member(*node),
            Self::StoredReply(request, answered) => RowKey::StoredReply(*request, answered.index),
            Self::HostFactoryToken(digest, _) => RowKey::HostFactoryToken(*digest),
            Self::AuthenticatorConfig(id, _) => RowKey::AuthenticatorConfig(id.clone()),
            Self::Issuer(key, _) => RowKey::Issuer(key.clone()),
            Self::AuditBlock(last, _) => RowKey::AuditBlock(*last),
            Self::AuditHead(_) => RowKey::AuditHead,
            Self::AuditSource(node, _) => RowKey::AuditSource(*node),
            Self::Certificate(key, _) => RowKey::Certificate(key.clone()),
            Self::RecoverySet(_) => RowKey::RecoverySet,
            Self::RootKeys(_) => RowKey::RootKeys,
            Self::Sites(_) => RowKey::Sites,
            Self::RetentionTime(_) => RowKey::RetentionTime,
            Self::ClusterSettings(_) => RowKey::ClusterSettings,
            Self::Retention(_) => RowKey::Retention,
            Self::KvHistory(path, _) => RowKey::KvHistory(path.clone()),
            Self::KvLifecycle(path, _) => RowKey::KvLifecycle(path.clone()),
            Self::KvConfig(mount, _) => RowKey::KvConfig(mount.clone()),
            Self::KvTrash(path, _) => RowKey::KvTrash(path.clone()),
            Self::Lease(id, _) => RowKey::Lease(*id),
            Self::TokenExtension(token, _) => RowKey::TokenExtension(*token),
            Self::LoginRevocation(key, _) => RowKey::LoginRevocation(key.clone()),
            Self::AccessRequest(key, _) => RowKey::AccessRequest(key.clone()),
            Self::TemporaryMembership(key, _) => RowKey::TemporaryMembership(key.clone()),
            Self::RejectedRotation(id, _) => RowKey::RejectedRotation(id.clone()),
            Self::PeriodicToken(token, _) => RowKey::PeriodicToken(*token),
            Self::SecretId(key, _) => RowKey::SecretId(key.clone()),
            Self::SecretIdRevocation(digest, _) => RowKey::SecretIdRevocation(*digest),
            Self::StagedPart(stage, number, _) => RowKey::StagedPart(*stage, *number),
            Self::Level(_) => RowKey::Level,
            Self::ServiceCa(row) => RowKey::ServiceCa(row.key()),
        }
    }
}

/// One write.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// Insert or overwrite.
    Put(Arc<Row>),
    /// Delete, if the row exists.
    Delete(RowKey),
}

impl Effect {
    /// The key of the row that is written.
    pub fn key(&self) -> RowKey {
        match self {
            Self::Put(row) => row.key(),
            Self::Delete(key) => key.clone(),
        }
    }

    /// Insert or overwrite this row.
    pub fn put(row: Row) -> Self {
        Self::Put(Arc::new(row))
    }
}
