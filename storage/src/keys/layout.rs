//! The tables of the state database and the keys of their rows.
//!
//! The first byte of a key is its table. Ids contain no NUL, so NUL separates the parts of a key.

use conclave_domain::cluster_ca::CertificateKey;
use conclave_domain::effect::RowKey;
use conclave_domain::id::{AccountName, ResourceId};
use conclave_domain::pki::acme::records::AcmeId;
use conclave_domain::pki::records::{CaId, CertificateId};
use conclave_domain::pki::rows::CaRowKey;
use conclave_domain::records::{
    Digest, IssuerKey, MembershipKey, PermissionKey, RequestId, SECRET_VERSIONS_KEPT, Version,
};
use conclave_domain::time::LogIndex;

/// The tables, by the first byte of their keys.
///
/// | byte | table | key after the byte | value after the version byte |
/// |---|---|---|---|
/// | 01 | applied mark | | see `applied_mark.rs` |
/// | 02 | history | index (u64) | see `state/history.rs` |
/// | 03 | summary of a policy change | inverted index (u64) | `Summary` |
/// | 04 | its delta | as table 03 | see `journal.rs` |
/// | 05 | its trash | as table 03, and the key of the row | as in the row's own table |
/// | 10 | account | name | `AccountV1` |
/// | 11 | role | id | `RoleV1` |
/// | 12 | resource | id | `ResourceV1` |
/// | 13 | membership | role NUL member NUL ownership (1 byte) | `MembershipV1` |
/// | 14 | permission | resource NUL role NUL privilege | `PermissionV1` |
/// | 15 | annotation | resource NUL name | `AnnotationV1` |
/// | 16 | credential | id | `CredentialV1`, or `CredentialV2` |
/// | 17 | secret | id NUL place (1 byte) part (1 byte) | part 0: `SecretVersionV2`; part 1: version (u32), sealed bytes |
/// | 18 | secret value (version 1) | id NUL version (u32) | sealed bytes |
/// | 19 | policy version | id NUL version (u32) | `PolicyVersionV1` |
/// | 1a | keyring | | `KeyringV1` |
/// | 1b | join token | digest (32) | `JoinTokenV1`, or `BoundJoinTokenV2` |
/// | 1c | member | node id (u64) | `MemberV1` |
/// | 1d | answered | index (u64) request id (16) | reply bytes |
/// | 1e | host factory token | digest (32) | `HostFactoryTokenV1`, or `LimitedHostFactoryTokenV2` |
/// | 1f | authenticator config | id | `AuthenticatorConfigV1` |
/// | 20 | issuer | account NUL name | `IssuerV1` |
/// | 21 | audit block | number of its last record (u64) | `AuditBlockV2`; `AuditRecordV1`: one record |
/// | 22 | audit head | | `AuditHeadV1` |
/// | 23 | audit source | node id (u64) | `AuditSourceV1` |
/// | 24 | audit page | number of its last record (u64) | see `audit.rs` |
/// | 25 | audit segment | as table 24 | see `audit.rs` |
/// | 26 | its index | as table 24, and the shard (1 byte) | see `audit.rs` |
/// | 27 | progress of audit compaction | | see `audit.rs` |
/// | 30 | certificate | name NUL generation (u32) | `CertificateV1` |
/// | 31 | service CA | account NUL name | `ServiceCa` |
/// | 32 | generation of one | account NUL name NUL number (u32) | `CaGeneration` |
/// | 33 | its certificate | account NUL name NUL serial (20) | `IssuedCertificate` |
/// | 34 | its certificate's DER | as table 33 | DER |
/// | 35 | its certificate with a kept key | account NUL name NUL profile | `Leaf` |
/// | 36 | its revocation list | as table 32 | `RevocationList` |
/// | 37 | intention | account NUL destination NUL source | `Intention` |
/// | 38 | how a certificate was issued | as table 33 | `Issuance` |
/// | 39 | declared certificate | id of the policy | `Declaration` |
/// | 3a | key for tokens of workloads | as table 32 | `JwtKey` |
/// | 3b | signing request of a service CA | as table 31 | `SigningRequest` |
/// | 3c | ACME binding | account NUL id | `AcmeBinding` |
/// | 3d | ACME account | account NUL id | `AcmeAccount` |
/// | 3e | ACME order | account NUL id | `AcmeOrder` |
/// | 3f | used nonce or token | account NUL value (16) | `Timestamp` |
/// | 40 | feature level | | `LevelV1` |
/// | 41 | root keys | | `RootKeys` |
/// | 42 | retention | | `Retention` |
/// | 43 | versions of a KV path | path, as the id of a variable | `KvHistory` |
/// | 44 | lease | lease id (16) | `Lease` |
/// | 45 | token extension | token id (16) | `Timestamp` |
/// | 46 | sites | | `Sites` |
/// | 47 | retention time | | `RetentionTime` |
/// | 48 | cluster settings | | `ClusterSettings` |
/// | 4c | life cycle of a KV path | path, as the id of a variable | `KvLifecycle` |
/// | 4d | settings of a KV mount | id of its policy | `KvSettings` |
/// | 4e | values of a KV path in the trash | path, as the id of a variable | `KvTrash` |
/// | 50 | secret ID | id of the host NUL accessor (16) | `SecretId` |
/// | 51 | revocation of one | digest (32) | `LogIndex` |
/// | 58 | role of a periodic token | token (16) | `RoleId` |
/// | 59 | revocation of logins | id of the role or webservice NUL id of the webservice | `i64` |
/// | 5a | rejected rotation | id of the variable | `RejectedRotation` |
/// | 5b | set of recovery shares | | `RecoveryRecord` |
/// | 5c | request for access | account NUL id (6) | `AccessRequest` |
/// | 5d | temporary membership | id of the group NUL id of the member | `TemporaryMembership` |
/// | 5e | part of a staged change | stage (16) number (u32) | `StagedPart` |
///
/// Integers are big-endian, so that rows sort by them.
///
/// The versions of a secret use [`SECRET_VERSIONS_KEPT`] slots in turn, so that a new version overwrites
/// the oldest one and no deletion is needed. In version 1 table 17 had the key `id NUL version (u32)`,
/// and table 18 the values; [`super::migrated_row`] migrates those rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
#[expect(missing_docs, reason = "the table above says what they are")]
pub enum Table {
    Mark = 0x01,
    History = 0x02,
    Summary = 0x03,
    Delta = 0x04,
    Trash = 0x05,
    Account = 0x10,
    Role = 0x11,
    Resource = 0x12,
    Membership = 0x13,
    Permission = 0x14,
    Annotation = 0x15,
    Credential = 0x16,
    Secret = 0x17,
    SecretValueV1 = 0x18,
    PolicyVersion = 0x19,
    Keyring = 0x1a,
    JoinToken = 0x1b,
    Member = 0x1c,
    Answered = 0x1d,
    HostFactoryToken = 0x1e,
    AuthenticatorConfig = 0x1f,
    Issuer = 0x20,
    AuditBlock = 0x21,
    AuditHead = 0x22,
    AuditSource = 0x23,
    AuditPage = 0x24,
    AuditSegment = 0x25,
    AuditIndex = 0x26,
    AuditProgress = 0x27,
    Certificate = 0x30,
    ServiceCa = 0x31,
    CaGeneration = 0x32,
    CaCertificate = 0x33,
    CaCertificateDer = 0x34,
    CaLeaf = 0x35,
    CaRevocationList = 0x36,
    Intention = 0x37,
    CaIssuance = 0x38,
    Declaration = 0x39,
    CaJwtKey = 0x3a,
    CaSigningRequest = 0x3b,
    AcmeBinding = 0x3c,
    AcmeAccount = 0x3d,
    AcmeOrder = 0x3e,
    Spent = 0x3f,
    Level = 0x40,
    RootKeys = 0x41,
    Retention = 0x42,
    KvHistory = 0x43,
    Lease = 0x44,
    TokenExtension = 0x45,
    Sites = 0x46,
    RetentionTime = 0x47,
    ClusterSettings = 0x48,
    KvLifecycle = 0x4c,
    KvConfig = 0x4d,
    KvTrash = 0x4e,
    SecretId = 0x50,
    SecretIdRevocation = 0x51,
    PeriodicToken = 0x58,
    LoginRevocation = 0x59,
    RejectedRotation = 0x5a,
    RecoverySet = 0x5b,
    AccessRequest = 0x5c,
    TemporaryMembership = 0x5d,
    StagedPart = 0x5e,
}

impl Table {
    /// Tables that hold rows of the domain, in order.
    pub const ROWS: [Self; 57] = [
        Self::Account,
        Self::Role,
        Self::Resource,
        Self::Membership,
        Self::Permission,
        Self::Annotation,
        Self::Credential,
        Self::Secret,
        Self::SecretValueV1,
        Self::PolicyVersion,
        Self::Keyring,
        Self::JoinToken,
        Self::Member,
        Self::Answered,
        Self::HostFactoryToken,
        Self::AuthenticatorConfig,
        Self::Issuer,
        Self::AuditBlock,
        Self::AuditHead,
        Self::AuditSource,
        Self::Certificate,
        Self::ServiceCa,
        Self::CaGeneration,
        Self::CaCertificate,
        Self::CaCertificateDer,
        Self::CaLeaf,
        Self::CaRevocationList,
        Self::Intention,
        Self::CaIssuance,
        Self::Declaration,
        Self::CaJwtKey,
        Self::CaSigningRequest,
        Self::AcmeBinding,
        Self::AcmeAccount,
        Self::AcmeOrder,
        Self::Spent,
        Self::Level,
        Self::RootKeys,
        Self::Retention,
        Self::KvHistory,
        Self::Lease,
        Self::TokenExtension,
        Self::Sites,
        Self::RetentionTime,
        Self::ClusterSettings,
        Self::KvLifecycle,
        Self::KvConfig,
        Self::KvTrash,
        Self::SecretId,
        Self::SecretIdRevocation,
        Self::PeriodicToken,
        Self::LoginRevocation,
        Self::RejectedRotation,
        Self::RecoverySet,
        Self::AccessRequest,
        Self::TemporaryMembership,
        Self::StagedPart,
    ];

    /// Tables that store the audit records. Members with the same records can have different rows in them.
    pub const AUDIT_STORAGE: [Self; 5] = [
        Self::AuditBlock,
        Self::AuditPage,
        Self::AuditSegment,
        Self::AuditIndex,
        Self::AuditProgress,
    ];

    /// Whether the rows are also kept in memory; of [`Table::Secret`] only the records are.
    pub fn is_in_memory(self) -> bool {
        !matches!(self, Self::SecretValueV1 | Self::AuditBlock | Self::CaCertificateDer)
    }

    /// Bounds of the table's keys: first, and one past the last.
    pub const fn bounds(self) -> ([u8; 1], [u8; 1]) {
        ([self as u8], [self as u8 + 1])
    }
}

/// Appends the key of a row.
pub fn put_key(out: &mut Vec<u8>, key: &RowKey) {
    match key {
        RowKey::Account(name) => account_key(out, name),
        RowKey::Role(id) => id_key(out, Table::Role, id),
        RowKey::Resource(id) => id_key(out, Table::Resource, id),
        RowKey::Membership(key) => membership_key(out, key),
        RowKey::Permission(key) => permission_key(out, key),
        RowKey::Annotation(id, name) => annotation_key(out, id, name),
        RowKey::Credential(id) => id_key(out, Table::Credential, id),
        RowKey::SecretVersion(id, version) => secret_key(out, id, *version, SecretPart::Record),
        RowKey::SecretValue(id, version) => secret_key(out, id, *version, SecretPart::Value),
        RowKey::PolicyVersion(id, n) => numbered_key(out, Table::PolicyVersion, id, *n),
        RowKey::Keyring => out.push(Table::Keyring as u8),
        RowKey::JoinToken(digest) => join_token_key(out, digest),
        RowKey::Member(node) => u64_key(out, Table::Member, *node),
        RowKey::StoredReply(request, index) => answered_key(out, request, *index),
        RowKey::HostFactoryToken(digest) => host_factory_token_key(out, digest),
        RowKey::AuthenticatorConfig(id) => id_key(out, Table::AuthenticatorConfig, id),
        RowKey::Issuer(key) => issuer_key(out, key),
        RowKey::AuditBlock(last) => u64_key(out, Table::AuditBlock, *last),
        RowKey::AuditHead => out.push(Table::AuditHead as u8),
        RowKey::AuditSource(node) => u64_key(out, Table::AuditSource, *node),
        RowKey::Certificate(key) => certificate_key(out, key),
        RowKey::RecoverySet => out.push(Table::RecoverySet as u8),
        RowKey::RootKeys => out.push(Table::RootKeys as u8),
        RowKey::RetentionTime => out.push(Table::RetentionTime as u8),
        RowKey::ClusterSettings => out.push(Table::ClusterSettings as u8),
        RowKey::Sites => out.push(Table::Sites as u8),
        RowKey::Retention => out.push(Table::Retention as u8),
        RowKey::KvHistory(path) => id_key(out, Table::KvHistory, &path.0),
        RowKey::KvLifecycle(path) => id_key(out, Table::KvLifecycle, &path.0),
        RowKey::KvConfig(mount) => id_key(out, Table::KvConfig, mount),
        RowKey::KvTrash(path) => id_key(out, Table::KvTrash, &path.0),
        RowKey::Lease(id) => out.extend([Table::Lease as u8].iter().chain(&id.0)),
        RowKey::TokenExtension(id) => out.extend([Table::TokenExtension as u8].iter().chain(&id.0)),
        RowKey::PeriodicToken(id) => out.extend([Table::PeriodicToken as u8].iter().chain(&id.0)),
        RowKey::LoginRevocation(key) => {
            id_key(out, Table::LoginRevocation, &key.subject);
            out.push(0);
            put_id(out, &key.webservice);
        }
        RowKey::AccessRequest(key) => {
            out.push(Table::AccessRequest as u8);
            out.extend(key.account.as_str().bytes().chain([0]).chain(key.number.0));
        }
        RowKey::TemporaryMembership(key) => {
            id_key(out, Table::TemporaryMembership, &key.group);
            out.push(0);
            put_id(out, &key.member);
        }
        RowKey::RejectedRotation(id) => id_key(out, Table::RejectedRotation, id),
        RowKey::SecretId(key) => {
            id_key(out, Table::SecretId, &key.host);
            out.push(0);
            out.extend_from_slice(&key.accessor.0);
        }
        RowKey::SecretIdRevocation(digest) => {
            out.extend([Table::SecretIdRevocation as u8].iter().chain(&digest.0));
        }
        RowKey::StagedPart(stage, number) => {
            out.push(Table::StagedPart as u8);
            out.extend(stage.0.into_iter().chain(number.to_be_bytes()));
        }
        RowKey::Level => out.push(Table::Level as u8),
        RowKey::ServiceCa(key) => service_ca_key(out, key),
    }
}

/// The key of the row with the sealed value of a version of a secret. The row may hold another version
/// that uses the same slot.
pub fn secret_value_key(resource: &ResourceId, version: Version) -> Vec<u8> {
    let mut key = Vec::with_capacity(96);
    secret_key(&mut key, resource, version, SecretPart::Value);
    key
}

/// Whether a row is the sealed value of a secret.
pub(crate) fn is_secret_value_key(key: &[u8]) -> bool {
    key.first() == Some(&(Table::Secret as u8)) && key.last() == Some(&(SecretPart::Value as u8))
}

/// The key of a permission up to its privilege, and that; `None` for other keys.
pub(crate) fn split_privilege(key: &[u8]) -> Option<(&[u8], &str)> {
    let key = key.strip_prefix(&[Table::Permission as u8])?;
    let (rest, privilege) = key.split_at(memchr::memchr_iter(0, key).nth(1)? + 1);
    Some((rest, std::str::from_utf8(privilege).ok()?))
}

/// The key of one entry's history.
pub(crate) fn history_key(index: u64) -> [u8; 9] {
    let mut key = [Table::History as u8; 9];
    key[1..].copy_from_slice(&index.to_be_bytes());
    key
}

/// The key of the audit block, page or segment that ends with record `last`.
pub(crate) fn audit_key(table: Table, last: u64) -> [u8; 9] {
    let mut key = [table as u8; 9];
    key[1..].copy_from_slice(&last.to_be_bytes());
    key
}

fn put_id(out: &mut Vec<u8>, id: &ResourceId) {
    out.extend_from_slice(id.account().as_str().as_bytes());
    out.push(b':');
    out.extend_from_slice(id.kind().as_str().as_bytes());
    out.push(b':');
    out.extend_from_slice(id.identifier().as_bytes());
}

fn account_key(out: &mut Vec<u8>, name: &AccountName) {
    out.push(Table::Account as u8);
    out.extend_from_slice(name.as_str().as_bytes());
}

fn id_key(out: &mut Vec<u8>, table: Table, id: &ResourceId) {
    out.push(table as u8);
    put_id(out, id);
}

fn membership_key(out: &mut Vec<u8>, key: &MembershipKey) {
    out.push(Table::Membership as u8);
    put_id(out, &key.role);
    out.push(0);
    put_id(out, &key.member);
    out.push(0);
    out.push(key.ownership.into());
}

fn permission_key(out: &mut Vec<u8>, key: &PermissionKey) {
    out.push(Table::Permission as u8);
    put_id(out, &key.resource);
    out.push(0);
    put_id(out, &key.role);
    out.push(0);
    out.extend_from_slice(key.privilege.as_bytes());
}

fn annotation_key(out: &mut Vec<u8>, id: &ResourceId, name: &str) {
    out.push(Table::Annotation as u8);
    put_id(out, id);
    out.push(0);
    out.extend_from_slice(name.as_bytes());
}

fn numbered_key(out: &mut Vec<u8>, table: Table, id: &ResourceId, number: u32) {
    out.push(table as u8);
    put_id(out, id);
    out.push(0);
    out.extend_from_slice(&number.to_be_bytes());
}

/// The content of a row of a secret's version; the last byte of its key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub(super) enum SecretPart {
    Record = 0,
    Value = 1,
}

fn secret_key(out: &mut Vec<u8>, id: &ResourceId, version: Version, part: SecretPart) {
    out.push(Table::Secret as u8);
    put_id(out, id);
    out.extend_from_slice(&[0, secret_slot(version), part as u8]);
}

/// The slot of a version among those that are kept.
pub(super) fn secret_slot(version: Version) -> u8 {
    const { assert!(SECRET_VERSIONS_KEPT <= u8::MAX as usize, "a slot is one byte") };
    let slots = u32::try_from(SECRET_VERSIONS_KEPT).unwrap_or(u32::MAX);
    u8::try_from(version.0 % slots).unwrap_or_default()
}

fn join_token_key(out: &mut Vec<u8>, digest: &Digest) {
    out.push(Table::JoinToken as u8);
    out.extend_from_slice(&digest.0);
}

fn host_factory_token_key(out: &mut Vec<u8>, digest: &Digest) {
    out.push(Table::HostFactoryToken as u8);
    out.extend_from_slice(&digest.0);
}

fn issuer_key(out: &mut Vec<u8>, key: &IssuerKey) {
    out.push(Table::Issuer as u8);
    out.extend_from_slice(key.account.as_str().as_bytes());
    out.push(0);
    out.extend_from_slice(key.issuer.as_bytes());
}

fn u64_key(out: &mut Vec<u8>, table: Table, number: u64) {
    out.push(table as u8);
    out.extend_from_slice(&number.to_be_bytes());
}

fn certificate_key(out: &mut Vec<u8>, key: &CertificateKey) {
    out.push(Table::Certificate as u8);
    out.extend_from_slice(key.name.as_bytes());
    out.push(0);
    out.extend_from_slice(&key.generation.to_be_bytes());
}

fn answered_key(out: &mut Vec<u8>, request: &RequestId, index: LogIndex) {
    out.push(Table::Answered as u8);
    out.extend_from_slice(&index.0.to_be_bytes());
    out.extend_from_slice(&request.0);
}

fn service_ca_key(out: &mut Vec<u8>, key: &CaRowKey) {
    let mut begin = |table: Table, ca: &CaId| {
        out.push(table as u8);
        out.extend_from_slice(ca.account.as_str().as_bytes());
        out.push(0);
        out.extend_from_slice(ca.name.as_bytes());
    };
    match key {
        CaRowKey::Ca(id) => begin(Table::ServiceCa, id),
        CaRowKey::SigningRequest(id) => begin(Table::CaSigningRequest, id),
        CaRowKey::Generation(id) | CaRowKey::RevocationList(id) => {
            let is_list = matches!(key, CaRowKey::RevocationList(_));
            begin(if is_list { Table::CaRevocationList } else { Table::CaGeneration }, &id.ca);
            out.push(0);
            out.extend_from_slice(&id.number.to_be_bytes());
        }
        CaRowKey::JwtKey(id) => {
            begin(Table::CaJwtKey, &id.ca);
            out.push(0);
            out.extend_from_slice(&id.number.to_be_bytes());
        }
        CaRowKey::Certificate(id) | CaRowKey::CertificateDer(id) | CaRowKey::Issuance(id) => {
            let table = match key {
                CaRowKey::CertificateDer(_) => Table::CaCertificateDer,
                CaRowKey::Issuance(_) => Table::CaIssuance,
                CaRowKey::Ca(_)
                | CaRowKey::Generation(_)
                | CaRowKey::Certificate(_)
                | CaRowKey::Leaf(_)
                | CaRowKey::RevocationList(_)
                | CaRowKey::Intention(_)
                | CaRowKey::Declaration(_)
                | CaRowKey::JwtKey(_)
                | CaRowKey::SigningRequest(_)
                | CaRowKey::AcmeBinding(_)
                | CaRowKey::AcmeAccount(_)
                | CaRowKey::AcmeOrder(_)
                | CaRowKey::Spent(_) => Table::CaCertificate,
            };
            begin(table, &id.ca);
            out.push(0);
            out.extend_from_slice(&id.serial.0);
        }
        CaRowKey::Declaration(policy) => id_key(out, Table::Declaration, policy),
        CaRowKey::AcmeBinding(id) => acme_key(out, Table::AcmeBinding, id),
        CaRowKey::AcmeAccount(id) => acme_key(out, Table::AcmeAccount, id),
        CaRowKey::AcmeOrder(id) => acme_key(out, Table::AcmeOrder, id),
        CaRowKey::Spent(id) => {
            out.push(Table::Spent as u8);
            out.extend_from_slice(id.account.as_str().as_bytes());
            out.push(0);
            out.extend_from_slice(&id.value);
        }
        CaRowKey::Leaf(id) => {
            begin(Table::CaLeaf, &id.ca);
            out.push(0);
            out.extend_from_slice(id.profile.as_bytes());
        }
        CaRowKey::Intention(id) => {
            out.push(Table::Intention as u8);
            for (part, end) in
                [(id.account.as_str(), true), (&id.destination, true), (&id.source, false)]
            {
                out.extend_from_slice(part.as_bytes());
                out.extend(end.then_some(0));
            }
        }
    }
}

fn acme_key(out: &mut Vec<u8>, table: Table, id: &AcmeId) {
    out.push(table as u8);
    out.extend_from_slice(id.account.as_str().as_bytes());
    out.push(0);
    out.extend_from_slice(id.id.as_bytes());
}

/// The key of the row with the DER of a certificate.
pub fn certificate_der_key(id: &CertificateId) -> Vec<u8> {
    let mut key = Vec::with_capacity(96);
    service_ca_key(&mut key, &CaRowKey::CertificateDer(id.clone()));
    key
}
