//! Events: what a command has changed. They are stored in history and sent to event streams.
//!
//! The binary format is in [`codec`]; [`crate::rules::evolve`] applies events to the state. Events read
//! from history have no ciphertext and no password hashes.

pub mod codec;
pub(crate) mod v1;

use ipnet::IpNet;

use crate::model::access_request::AccessEvent;
use crate::model::audit::{AuditCheckpoint, AuditTexts};
use crate::model::cluster::ClusterEvent;
use crate::model::cluster_ca::{Certificate, CertificateKey, RenewalStatus};
use crate::model::factor::FactorEvent;
use crate::model::journal::JournalEvent;
use crate::model::keys::KeyEvent;
use crate::model::kv::KvEvent;
use crate::model::lease::LeaseEvent;
use crate::model::pki::command::CaEvent;
use crate::model::records::{
    Annotation, ClusterMember, Digest, Fingerprint, IssuerKey, JoinToken, MembershipKey, NewApiKey,
    PermissionKey, ResealedValue, Sealed, SigningKey, Version, WrappedKeyring,
};
use crate::model::secret_id::{NewSecretIds, SecretIdKey};
use crate::model::site::SiteEvent;
use crate::types::id::{AccountName, ResourceId, RoleId};
use crate::types::time::Timestamp;

/// A change to the state. `policy` is the policy whose load caused it.
#[derive(Debug, Clone, PartialEq, Eq)]
#[expect(missing_docs, reason = "the fields are those of the records that they become")]
pub enum Event {
    /// A keyring was installed.
    KeyringInstalled { keyring: WrappedKeyring },
    /// An account was created, with its `admin` user, that user's API key, and its root policy.
    AccountCreated { account: AccountName, signing_key: SigningKey, admin_key: NewApiKey },
    /// A role was created, without its resource. If the resource already exists, its owner becomes
    /// a member of the role.
    RoleAdded { role: RoleId, policy: Option<ResourceId> },
    /// A role was removed, with its resource, memberships, permissions, credentials and everything
    /// it owned; see `rules/policy/removal.rs` for the full list.
    RoleRemoved { role: RoleId },
    /// A resource was created. If a role with that id exists, the owner becomes its member.
    ResourceAdded { resource: ResourceId, owner: RoleId, policy: Option<ResourceId> },
    /// A resource has a new owner, who also replaces the old one as member of the role with that
    /// id.
    OwnerChanged { resource: ResourceId, owner: RoleId },
    /// A resource was removed, with the role of that id, its permissions, annotations, secrets and
    /// policy versions, and, for a policy, the rows that it declared; see `rules/policy/removal.rs`.
    ResourceRemoved { resource: ResourceId },
    /// A membership was added, or its admin option changed.
    MembershipAdded { key: MembershipKey, admin_option: bool, policy: Option<ResourceId> },
    /// A membership was removed.
    MembershipRemoved { key: MembershipKey },
    /// A permission was added.
    PermissionAdded { key: PermissionKey, policy: Option<ResourceId> },
    /// A permission was removed.
    PermissionRemoved { key: PermissionKey },
    /// An annotation was added or changed.
    AnnotationSet { resource: ResourceId, name: String, annotation: Annotation },
    /// An annotation was removed.
    AnnotationRemoved { resource: ResourceId, name: String },
    /// A user or host got its first API key.
    CredentialCreated { role: RoleId, key: NewApiKey, restricted_to: Vec<IpNet> },
    /// The addresses a role may authenticate from changed.
    RestrictionChanged { role: RoleId, restricted_to: Vec<IpNet> },
    /// An API key was replaced.
    ApiKeyRotated { role: RoleId, key: NewApiKey },
    /// A password was replaced.
    PasswordChanged { role: RoleId, password_hash: String },
    /// A policy load was committed.
    PolicyLoaded {
        policy: ResourceId,
        version: u32,
        role: RoleId,
        client_ip: String,
        text: String,
        text_sha256: String,
    },
    /// A version was added to a secret. `value` is `None` in events read from history.
    SecretVersionAdded {
        resource: ResourceId,
        version: Version,
        fingerprint: Fingerprint,
        value: Option<Sealed>,
    },
    /// All versions of a secret became due for rotation.
    SecretExpired { resource: ResourceId },
    /// A join token was issued.
    JoinTokenIssued { digest: Digest, token: JoinToken },
    /// A node was admitted; its id is the log index of the entry.
    MemberAdmitted { node: u64, member: ClusterMember, token: Option<Digest> },
    /// A node was removed from the cluster.
    MemberRemoved { node: u64 },
    /// An account was deleted, with its signing key, everything in it, and what its roles owned in
    /// other accounts.
    AccountDeleted { account: AccountName },
    /// Host factory tokens were created.
    HostFactoryTokensIssued {
        factory: ResourceId,
        tokens: Vec<NewApiKey>,
        cidr: Vec<IpNet>,
        expires_at: Timestamp,
        /// How often each may be used; `None` for no limit.
        uses: Option<u32>,
    },
    /// A host factory token with a limited number of uses was used.
    HostFactoryTokenUsed { digest: Digest },
    /// A host factory token was revoked.
    HostFactoryTokenRevoked { digest: Digest },
    /// Expired host factory tokens were deleted.
    HostFactoryTokensExpired { digests: Vec<Digest> },
    /// An authenticator was enabled or disabled.
    AuthenticatorToggled { webservice: ResourceId, enabled: bool },
    /// An issuer was created or changed. `data` is `None` if it did not change, and in events read
    /// from history.
    IssuerSet { key: IssuerKey, kind: String, max_ttl: u32, data: Option<Sealed> },
    /// An issuer was removed.
    IssuerRemoved { key: IssuerKey },
    /// A rotation added a version to a secret; `value` as in [`Event::SecretVersionAdded`].
    SecretRotated {
        resource: ResourceId,
        version: Version,
        fingerprint: Fingerprint,
        value: Option<Sealed>,
        expires_at: Timestamp,
    },
    /// Records of a node were appended to the audit chain, after a gap record if some were lost.
    AuditAppended { node: u64, first: u64, lost: u64, texts: AuditTexts },
    /// A checkpoint was appended to the audit chain.
    AuditCheckpointed { checkpoint: AuditCheckpoint },
    /// The oldest records of the audit chain were deleted.
    AuditTrimmed { first: u64, base: Digest },
    /// Certificates were installed.
    CertificatesInstalled { certificates: Vec<(CertificateKey, Certificate)> },
    /// The renewal of a certificate was requested, or failed.
    CertificateMarked { key: CertificateKey, status: RenewalStatus },
    /// A certificate was removed; a root is no longer trusted.
    CertificateRetired { key: CertificateKey },
    /// Values were sealed again with the newest data key.
    Resealed { values: Vec<ResealedValue> },
    /// The cluster was reinitialized with a single node.
    ClusterRefounded { node: u64, member: ClusterMember },
    /// The cluster's feature level was raised.
    LevelRaised { level: u32 },
    /// A certificate authority for services changed, or issued a certificate.
    ServiceCa(Box<CaEvent>),
    /// The root key or a token-signing key was rotated.
    Keys(KeyEvent),
    /// A change was undone, or a value was destroyed. [`crate::journal`] computes the writes.
    Journal(JournalEvent),
    /// A KV path was written. [`crate::rules::kv`] computes the writes at the end of the entry.
    Kv(KvEvent),
    /// A lease or the expiry of a token changed.
    Lease(LeaseEvent),
    /// The sites changed.
    Sites(Box<SiteEvent>),
    /// The cluster's settings, or a member's addresses, changed.
    Cluster(Box<ClusterEvent>),
    /// Secret IDs were registered for a host.
    SecretIdsAdded(NewSecretIds),
    /// A secret ID was revoked.
    SecretIdRevoked(SecretIdKey),
    /// A user was disabled, or enabled again.
    UserDisabled { role: RoleId, disabled: bool },
    /// The second factors of a user have changed, or one was used.
    Factor(RoleId, FactorEvent),
    /// A request for temporary access has changed.
    Access(Box<AccessEvent>),
}

impl Event {
    /// Whether a restore, recovery or promotion continues the log here, so that later changes may have been lost.
    pub fn starts_timeline(&self) -> bool {
        matches!(self, Self::ClusterRefounded { .. })
            || matches!(self, Self::Sites(event) if event.is_promotion())
    }

    /// Whether the event is left out of history: the audit chain has its own records, and resealing
    /// does not change any value. KV writes appear as changes of their variables, and leases and logins in the audit chain.
    pub fn is_excluded_from_history(&self) -> bool {
        matches!(
            self,
            Self::AuditAppended { .. }
                | Self::AuditCheckpointed { .. }
                | Self::AuditTrimmed { .. }
                | Self::Resealed { .. }
                | Self::Kv(_)
                | Self::Lease(_)
                | Self::Factor(_, FactorEvent::CodeAccepted(_) | FactorEvent::CodeRejected)
        ) || matches!(self, Self::Cluster(event) if matches!(**event, ClusterEvent::FileRecorded { .. }))
    }
}
