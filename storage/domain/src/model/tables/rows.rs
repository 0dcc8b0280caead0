//! All rows of the state. A declaration has the form `BYTE Name(key) -> Value`, followed by these properties:
//!
//! | Property | Meaning |
//! |---|---|
//! | `format` | `derived` from the value's type by serde, or `custom`, in `storage/src/keys/` |
//! | `memory` | See [`Memory`] |
//! | `revision` | The accounts whose revision a write changes |
//! | `journal` | See [`Journaled`] |
//! | `facets` | The [facets](Facet) that contain the row, by the IDs in its key. A write conflicts with the changes that have read one of them, the row, or its table |
//! | `log_index` | Where a load, deletion or undo stores the index of its entry, which a staged change learns only at its commit |
//!
//! `as` gives the table another name than the row. A key part after a semicolon is a field of the value, and is stored
//! first. Append new rows: the order of the declarations is that of [`RowKey`], and thus of an entry's deletions.

use crate::model::access_request::{
    AccessRequest, RequestKey, RequestNumber, TemporaryKey, TemporaryMembership,
};
use crate::model::audit::{AuditBlock, AuditHead};
use crate::model::cluster::ClusterSettings;
use crate::model::cluster_ca::{CertificateKey, CertificateRecord};
use crate::model::declare::key::{self, KeyPart, KeyWriter, key_parts};
use crate::model::declare::rows::{
    Accounts, FacetsOfKey, Journaled, LogIndexes, Memory, at_most_two, rows,
};
use crate::model::declare::store::{Single, SmallMap, Store as _};
use crate::model::edge::Edge;
use crate::model::facet::Facet;
use crate::model::identity::{BindingTable, Bindings, CredentialIssuers, Holds};
use crate::model::journal::Retention;
use crate::model::keys::RootKeys;
use crate::model::kv::{KvHistory, KvLifecycle, KvPath, KvSettings, KvTrash};
use crate::model::lease::{Lease, LeaseId, LeaseToken, TokenId};
use crate::model::pki::acme::records::{AcmeAccount, AcmeBinding, AcmeId, AcmeOrder, SpentId};
use crate::model::pki::issuance::{Declaration, Issuance, JwtKey, JwtKeyId, SigningRequest};
use crate::model::pki::records::{
    CaGeneration, CaId, CertificateId, GenerationId, Intention, IntentionId, IssuedCertificate,
    Leaf, LeafId, RevocationList, Serial, ServiceCa,
};
use crate::model::records::{
    Account, Annotation, AuthenticatorConfig, ClusterMember, Credential, Digest, HostFactoryToken,
    Issuer, IssuerKey, JoinToken, LoginKey, Membership, MembershipKey, Permission, PermissionKey,
    PolicyVersion, RejectedRotation, RequestId, Resource, Role, Sealed, SecretVersion, StoredReply,
    Version, WrappedKeyring,
};
use crate::model::recovery_set::RecoveryRecord;
use crate::model::retention_time::RetentionTime;
use crate::model::secret_id::{Accessor, SecretId, SecretIdDigest, SecretIdKey};
use crate::model::site::Sites;
use crate::model::stage::{StageId, StagedPart};
use crate::model::webhook::{Deliveries, Webhook};
use crate::types::codec::{self, DecodeError};
use crate::types::id::{AccountName, ResourceId, RoleId};
use crate::types::persistent::Map;
use crate::types::time::{LogIndex, Timestamp};

rows! {
    other tables {
        /// The last applied entry.
        0x01 Mark,
        /// The events of an entry, by its index.
        0x02 History,
        /// The summary of a policy change, by its inverted index.
        0x03 Summary,
        /// The rows that it changed.
        0x04 Delta,
        /// The rows that it deleted, also by their own keys.
        0x05 Trash,
        /// A page of audit records, by the number of the last one.
        0x24 AuditPage,
        /// A segment of audit records.
        0x25 AuditSegment,
        /// A shard of the index of a segment.
        0x26 AuditIndex,
        /// The progress of audit compaction.
        0x27 AuditProgress,
        /// The hash that names the file of a sealed segment.
        0x28 AuditSeal,
    }

    /// One record with its key. The parts of the key come first.
    enum Row, RowKey {
        /// An account. The commit of a staged change computes its revision again.
        0x10 Account(name: AccountName) -> Account {
            format: custom, memory: Indexed,
            revision: [], journal: No, facets: [],
            log_index: Some(|_| Vec::new()),
        }
        /// A role.
        0x11 Role(id: RoleId) -> Role {
            format: custom, memory: Indexed,
            revision: [id.account()], journal: Policy, facets: [(Record, id)], log_index: None,
        }
        /// A resource.
        0x12 Resource(id: ResourceId) -> Resource {
            format: custom, memory: Indexed,
            revision: [id.account()], journal: Policy, facets: [(Record, id)], log_index: None,
        }
        /// A role that is granted to a member.
        0x13 Membership(key: MembershipKey) -> Membership {
            format: custom, memory: Indexed,
            revision: [key.role.account(), key.member.account()], journal: Policy,
            facets: [(Members, &key.role), (if key.ownership { Owned } else { Memberships }, &key.member)], log_index: None,
        }
        /// A privilege of a role on a resource.
        0x14 Permission(key: PermissionKey) -> Permission {
            format: custom, memory: Indexed,
            revision: [key.resource.account(), key.role.account()], journal: Policy,
            facets: [(Permissions, &key.resource), (Permitted, &key.role)], log_index: None,
        }
        /// An annotation of a resource.
        0x15 Annotation(id: ResourceId, name: String) -> Annotation {
            format: custom, memory: Indexed,
            revision: [id.account()], journal: Policy, facets: [(Annotations, id)], log_index: None,
        }
        /// The credentials of a user or host.
        0x16 Credential(id: RoleId) -> Credential {
            format: custom, memory: Indexed,
            revision: [], journal: PolicyAndTrash, facets: [(Credential, id)], log_index: None,
        }
        /// A version of a secret. Since version 2 of its format, the stored key has a slot instead of the version.
        0x17 SecretVersion(id: ResourceId, version: Version) -> SecretVersion as Secret {
            format: custom, memory: Indexed,
            revision: [], journal: Trash, facets: [(Secret, id)], log_index: None,
        }
        /// The value of a version. Since version 2 of its format, it is stored next to that version, in table 0x17.
        0x18 SecretValue(id: ResourceId, version: Version) -> Sealed as SecretValueV1 {
            format: custom, memory: No,
            revision: [], journal: Trash, facets: [(Secret, id)], log_index: None,
        }
        /// A loaded text of a policy.
        0x19 PolicyVersion(id: ResourceId, version: u32) -> PolicyVersion {
            format: custom, memory: Indexed,
            revision: [id.account()], journal: Trash, facets: [(Texts, id)], log_index: None,
        }
        /// The data keys.
        0x1a Keyring -> WrappedKeyring {
            format: custom, memory: Plain(keyring: Single<WrappedKeyring>),
            revision: [], journal: No, facets: [], log_index: None,
        }
        /// An unused join token.
        0x1b JoinToken(digest: Digest) -> JoinToken {
            format: custom, memory: Plain(join_tokens: Map<Digest, JoinToken>),
            revision: [], journal: No, facets: [], log_index: None,
        }
        /// A member of the cluster.
        0x1c Member(node: u64) -> ClusterMember {
            format: custom, memory: Plain(cluster_members: SmallMap<u64, ClusterMember>),
            revision: [], journal: No, facets: [], log_index: None,
        }
        /// The reply to a request. Replies are evicted in the order of the log.
        0x1d StoredReply(request: RequestId; index: LogIndex) -> StoredReply as Answered {
            format: custom, memory: Indexed,
            revision: [], journal: No, facets: [], log_index: None,
        }
        /// A token that enrolls hosts.
        0x1e HostFactoryToken(digest: Digest) -> HostFactoryToken {
            format: custom, memory: Indexed,
            revision: [], journal: Trash, facets: [], log_index: None,
        }
        /// Whether an authenticator is enabled.
        0x1f AuthenticatorConfig(webservice: ResourceId) -> AuthenticatorConfig {
            format: custom, memory: PerResource(authenticator_configs: Map<ResourceId, AuthenticatorConfig>),
            revision: [], journal: Trash, facets: [(Settings, webservice)], log_index: None,
        }
        /// An issuer of dynamic secrets.
        0x20 Issuer(key: IssuerKey) -> Issuer {
            format: custom, memory: Plain(issuers: Map<IssuerKey, Issuer>),
            revision: [&key.account], journal: Trash, facets: [], log_index: None,
        }
        /// Consecutive audit records, by the number of the last one.
        0x21 AuditBlock(last: u64) -> AuditBlock {
            format: custom, memory: No,
            revision: [], journal: No, facets: [], log_index: None,
        }
        /// The ends of the audit chain.
        0x22 AuditHead -> AuditHead {
            format: custom, memory: Plain(audit_head: Single<AuditHead>),
            revision: [], journal: No, facets: [], log_index: None,
        }
        /// The last sequence of a node in the audit chain.
        0x23 AuditSource(node: u64) -> u64 {
            format: derived, memory: Plain(last_audit_sequences: SmallMap<u64, u64>),
            revision: [], journal: No, facets: [], log_index: None,
        }
        /// A certificate of the cluster CA.
        0x30 Certificate(key: CertificateKey) -> CertificateRecord {
            format: custom, memory: Plain(certificates: Map<CertificateKey, CertificateRecord>),
            revision: [], journal: No, facets: [], log_index: None,
        }
        /// The cluster's feature level.
        0x40 Level -> u32 {
            format: derived, memory: Plain(feature_level: Single<u32>),
            revision: [], journal: No, facets: [], log_index: None,
        }
        include ServiceCa(CaRow, CaRowKey);
        /// The root keys, once the first has been replaced.
        0x41 RootKeys -> RootKeys {
            format: derived, memory: Plain(root_keys: Single<RootKeys>),
            revision: [], journal: No, facets: [], log_index: None,
        }
        /// How far the journal reaches back.
        0x42 Retention -> Box<Retention> {
            format: derived, memory: Plain(retention: Single<Retention>),
            revision: [], journal: No, facets: [],
            log_index: Some(|row| row.deleted_accounts.values_mut().chain([&mut row.last_undo]).collect()),
        }
        /// The versions of a KV path.
        0x43 KvHistory(path: KvPath) -> KvHistory {
            format: derived, memory: Plain(kv_histories: Map<KvPath, KvHistory>),
            revision: [], journal: WithPath, facets: [(Path, &path.0)], log_index: None,
        }
        /// The lease of a database user.
        0x44 Lease(id: LeaseId) -> Box<Lease> {
            format: derived, memory: Indexed,
            revision: [], journal: No, facets: [], log_index: None,
        }
        /// The time until which a token was extended.
        0x45 TokenExtension(token: TokenId) -> Timestamp {
            format: derived, memory: Indexed,
            revision: [], journal: No, facets: [], log_index: None,
        }
        /// The sites of the voters.
        0x46 Sites -> Box<Sites> {
            format: derived, memory: Plain(sites: Single<Sites>),
            revision: [], journal: No, facets: [], log_index: None,
        }
        /// The time by which data is deleted.
        0x47 RetentionTime -> Box<RetentionTime> {
            format: derived, memory: Plain(retention_time: Single<RetentionTime>),
            revision: [], journal: No, facets: [], log_index: None,
        }
        /// The settings that must agree between members.
        0x48 ClusterSettings -> Box<ClusterSettings> {
            format: derived, memory: Plain(cluster_settings: Single<ClusterSettings>),
            revision: [], journal: No, facets: [], log_index: None,
        }
        /// The settings of a KV path, and the states of its versions.
        0x4c KvLifecycle(path: KvPath) -> KvLifecycle {
            format: derived, memory: Plain(kv_lifecycles: Map<KvPath, KvLifecycle>),
            revision: [], journal: WithPath, facets: [(Path, &path.0)], log_index: None,
        }
        /// The settings of a KV mount.
        0x4d KvConfig(policy: ResourceId) -> KvSettings {
            format: derived, memory: Plain(kv_configs: Map<ResourceId, KvSettings>),
            revision: [], journal: WithPath, facets: [(Settings, policy)], log_index: None,
        }
        /// The values of a KV path that are in the trash.
        0x4e KvTrash(path: KvPath) -> KvTrash {
            format: derived, memory: Plain(kv_trash: Map<KvPath, KvTrash>),
            revision: [], journal: WithPath, facets: [(Path, &path.0)],
            log_index: Some(|trash| trash.0.iter_mut().map(|value| &mut value.entry).collect()),
        }
        /// A secret ID of a host.
        0x50 SecretId(key: SecretIdKey) -> SecretId {
            format: derived, memory: Indexed,
            revision: [], journal: Trash, facets: [(Issued, &key.host)], log_index: None,
        }
        /// The entry that last revoked a secret ID with this digest.
        0x51 SecretIdRevocation(digest: SecretIdDigest) -> LogIndex {
            format: derived, memory: Indexed,
            revision: [], journal: No, facets: [],
            log_index: Some(|entry| vec![entry]),
        }
        /// The role against whose limit an extended token counts.
        0x58 CountedToken(token: TokenId) -> RoleId {
            format: derived, memory: Indexed,
            revision: [], journal: No, facets: [], log_index: None,
        }
        /// A number that increases with each revocation of these logins.
        0x59 LoginRevocation(key: LoginKey) -> i64 {
            format: derived, memory: Indexed,
            revision: [], journal: No, facets: [(Settings, &key.subject)], log_index: None,
        }
        /// A rotation whose passwords the database has rejected.
        0x5a RejectedRotation(variable: ResourceId) -> RejectedRotation {
            format: derived, memory: PerResource(rejected_rotations: Map<ResourceId, RejectedRotation>),
            revision: [], journal: Disposable, facets: [(Settings, variable)], log_index: None,
        }
        /// The current set of recovery shares.
        0x5b RecoverySet -> RecoveryRecord {
            format: derived, memory: Plain(recovery_set: Single<RecoveryRecord>),
            revision: [], journal: No, facets: [], log_index: None,
        }
        /// A request for temporary access.
        0x5c AccessRequest(key: RequestKey) -> Box<AccessRequest> {
            format: derived, memory: Indexed,
            revision: [], journal: No, facets: [],
            log_index: Some(|request| vec![&mut request.changed_in]),
        }
        /// A membership that expires.
        0x5d TemporaryMembership(key: TemporaryKey) -> Box<TemporaryMembership> {
            format: derived, memory: Indexed,
            revision: [key.group.account()], journal: Policy,
            facets: [(Members, &key.group), (Memberships, &key.member)], log_index: None,
        }
        /// A part of a staged change.
        0x5e StagedPart(stage: StageId, number: u32) -> StagedPart {
            format: derived, memory: Plain(staged_parts: Map<(StageId, u32), StagedPart>),
            revision: [], journal: No, facets: [], log_index: None,
        }
        /// The entries of a user or mapped group in directories and identity providers.
        0x5f Bindings(role: RoleId) -> Bindings {
            format: derived, memory: PerResource(bindings: BindingTable),
            revision: [], journal: Trash, facets: [(Settings, role)], log_index: None,
        }
        /// Who has issued the credentials of a user or host, or has stored a setting of an authenticator.
        0x60 CredentialIssuers(role: RoleId) -> CredentialIssuers {
            format: derived, memory: PerResource(credential_issuers: Map<RoleId, CredentialIssuers>),
            revision: [], journal: Trash, facets: [(Settings, role)], log_index: None,
        }
        /// The authenticators that hold back the first login of a user or mapped group.
        0x61 Holds(role: RoleId) -> Holds {
            format: derived, memory: PerResource(holds: Map<RoleId, Holds>),
            revision: [], journal: Trash, facets: [(Settings, role)], log_index: None,
        }
        /// The last record of the audit chain that the cluster's collector has received or does not need.
        0x62 AuditDelivered -> u64 {
            format: derived, memory: Plain(audit_delivered: Single<u64>),
            revision: [], journal: No, facets: [], log_index: None,
        }
        /// Why a request for temporary access was denied.
        0x63 DenialReason(key: RequestKey) -> String {
            format: derived, memory: Plain(denial_reasons: Map<RequestKey, String>),
            revision: [], journal: No, facets: [], log_index: None,
        }
        /// The webhook of a group.
        0x64 Webhook(group: RoleId) -> Webhook {
            format: derived, memory: PerResource(webhooks: Map<RoleId, Webhook>),
            revision: [], journal: Disposable, facets: [(Settings, group)], log_index: None,
        }
        /// The messages that it has yet to send.
        0x65 WebhookDeliveries(group: RoleId) -> Deliveries {
            format: derived, memory: PerResource(webhook_deliveries: Map<RoleId, Deliveries>),
            revision: [], journal: Disposable, facets: [(Settings, group)], log_index: None,
        }
        /// When an API key was imported. It outlasts its role, so that no later import brings the key back.
        0x66 ImportedKey(role: RoleId, digest: Digest) -> Timestamp {
            format: derived, memory: Plain(imported_keys: Map<(RoleId, Digest), Timestamp>),
            revision: [], journal: No, facets: [], log_index: None,
        }
        /// A Vault token whose leases end with it.
        0x67 LeaseToken(token: TokenId) -> LeaseToken {
            format: derived, memory: Indexed,
            revision: [], journal: No, facets: [], log_index: None,
        }
        /// The edge that a host runs.
        0x68 Edge(host: RoleId) -> Edge {
            format: derived, memory: PerResource(edges: Map<RoleId, Edge>),
            revision: [], journal: Disposable, facets: [(Settings, host)], log_index: None,
        }
    }

    /// A row of a certificate authority for services, or of a service mesh.
    enum CaRow, CaRowKey {
        /// A CA for services.
        0x31 Ca(id: CaId) -> ServiceCa as ServiceCa {
            format: derived, memory: Indexed,
            revision: [], journal: No, facets: [], log_index: None,
        }
        /// A generation of a CA's key.
        0x32 Generation(id: GenerationId) -> CaGeneration as CaGeneration {
            format: derived, memory: Indexed,
            revision: [], journal: No, facets: [], log_index: None,
        }
        /// An issued certificate.
        0x33 Certificate(id: CertificateId) -> IssuedCertificate as CaCertificate {
            format: derived, memory: Indexed,
            revision: [], journal: No, facets: [], log_index: None,
        }
        /// The DER of a certificate.
        0x34 CertificateDer(id: CertificateId) -> Vec<u8> as CaCertificateDer {
            format: custom, memory: No,
            revision: [], journal: No, facets: [], log_index: None,
        }
        /// A certificate whose key the cluster keeps.
        0x35 Leaf(id: LeafId) -> Leaf as CaLeaf {
            format: derived, memory: Indexed,
            revision: [], journal: No, facets: [], log_index: None,
        }
        /// The CRL of a generation.
        0x36 RevocationList(id: GenerationId) -> RevocationList as CaRevocationList {
            format: derived, memory: Indexed,
            revision: [], journal: No, facets: [], log_index: None,
        }
        /// Whether one service may call another.
        0x37 Intention(id: IntentionId) -> Intention {
            format: derived, memory: Indexed,
            revision: [], journal: No, facets: [], log_index: None,
        }
        /// How a certificate was issued.
        0x38 Issuance(id: CertificateId) -> Issuance as CaIssuance {
            format: derived, memory: Indexed,
            revision: [], journal: No, facets: [], log_index: None,
        }
        /// A certificate that a policy declares.
        0x39 Declaration(policy: ResourceId) -> Declaration {
            format: derived, memory: Indexed,
            revision: [], journal: No, facets: [], log_index: None,
        }
        /// A key that signs the tokens of workloads.
        0x3a JwtKey(id: JwtKeyId) -> JwtKey as CaJwtKey {
            format: derived, memory: Indexed,
            revision: [], journal: No, facets: [], log_index: None,
        }
        /// A CSR to an external CA.
        0x3b SigningRequest(id: CaId) -> SigningRequest as CaSigningRequest {
            format: derived, memory: Indexed,
            revision: [], journal: No, facets: [], log_index: None,
        }
        /// An external account binding of ACME.
        0x3c AcmeBinding(id: AcmeId) -> AcmeBinding {
            format: derived, memory: Indexed,
            revision: [], journal: No, facets: [], log_index: None,
        }
        /// An ACME account.
        0x3d AcmeAccount(id: AcmeId) -> AcmeAccount {
            format: derived, memory: Indexed,
            revision: [], journal: No, facets: [], log_index: None,
        }
        /// An ACME order.
        0x3e AcmeOrder(id: AcmeId) -> AcmeOrder {
            format: derived, memory: Indexed,
            revision: [], journal: No, facets: [], log_index: None,
        }
        /// A used nonce or a revoked token, until it expires.
        0x3f Spent(id: SpentId) -> Timestamp {
            format: derived, memory: Indexed,
            revision: [], journal: No, facets: [], log_index: None,
        }
    }
}

key_parts! {
    Accessor { 0 }
    AcmeId { account, id }
    CaId { account, name }
    CertificateId { ca, serial }
    CertificateKey { name, generation }
    Digest { 0 }
    GenerationId { ca, number }
    IntentionId { account, destination, source }
    IssuerKey { account, issuer }
    JwtKeyId { ca, number }
    KvPath { 0 }
    LeafId { ca, profile }
    LeaseId { 0 }
    LogIndex { 0 }
    LoginKey { subject, webservice }
    MembershipKey { role, member, ownership }
    PermissionKey { resource, role, privilege }
    RequestId { 0 }
    RequestKey { account, number }
    RequestNumber { 0 }
    SecretIdDigest { 0 }
    SecretIdKey { host, accessor }
    Serial { 0 }
    SpentId { account, value }
    StageId { 0 }
    TemporaryKey { group, member }
    TokenId { 0 }
    Version { 0 }
}

impl Table {
    /// Tables that store the audit records. Members with the same records can have different rows in them.
    pub const AUDIT_STORAGE: [Self; 6] = [
        Self::AuditBlock,
        Self::AuditPage,
        Self::AuditSegment,
        Self::AuditIndex,
        Self::AuditProgress,
        Self::AuditSeal,
    ];
}
