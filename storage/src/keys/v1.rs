//! Version 1 of the rows: bodies in bincode's standard configuration, borrowing on both ways so that
//! a row is copied once. Ids are text, times are milliseconds, addresses are text. Never change these
//! encodings; see [`super`].
#![expect(clippy::wildcard_enum_match_arm, reason = "the format of the other rows is derived")]

use std::borrow::Cow;

use conclave_domain::model::audit::{AuditBlock, AuditHead, AuditTexts};
use conclave_domain::model::cluster_ca::{
    Certificate, CertificateKey, CertificateOrigin, CertificateRecord, RenewalStatus,
};
use conclave_domain::model::effect::{CaRow, Row};
use conclave_domain::model::records::{
    Account, Annotation, AuthenticatorConfig, ClusterMember, Credential, Digest, Fingerprint,
    HostFactoryToken, Issuer, JoinToken, MemberRole, Membership, Permission, PolicyVersion,
    Resource, Revision, Role, Sealed, SecretVersion, SigningKey, StoredReply, Version,
    WrappedKeyring,
};
use conclave_domain::types::id::ResourceId;
use conclave_domain::types::time::Timestamp;
use serde::{Deserialize, Serialize};

use super::layout::Table;
use super::parser::{Parser, put};
use crate::error::StorageError;

pub(super) const VERSION: u8 = 1;

#[derive(Serialize, Deserialize)]
struct AccountV1<'a> {
    created_at: i64,
    revision: u64,
    key_id: &'a str,
    key_public: &'a [u8],
    key_private: &'a [u8],
}

#[derive(Serialize, Deserialize)]
struct RoleV1<'a> {
    created_at: i64,
    #[serde(borrow)]
    policy: Option<Cow<'a, str>>,
}

#[derive(Serialize, Deserialize)]
struct ResourceV1<'a> {
    #[serde(borrow)]
    owner: Cow<'a, str>,
    created_at: i64,
    #[serde(borrow)]
    policy: Option<Cow<'a, str>>,
}

#[derive(Serialize, Deserialize)]
struct MembershipV1<'a> {
    admin_option: bool,
    #[serde(borrow)]
    policy: Option<Cow<'a, str>>,
}

#[derive(Serialize, Deserialize)]
struct PermissionV1<'a> {
    #[serde(borrow)]
    policy: Option<Cow<'a, str>>,
}

#[derive(Serialize, Deserialize)]
struct AnnotationV1<'a> {
    value: &'a str,
    #[serde(borrow)]
    policy: Option<Cow<'a, str>>,
}

#[derive(Serialize, Deserialize)]
struct CredentialV1<'a> {
    api_key: &'a [u8],
    api_key_digest: [u8; 32],
    rotated_at: i64,
    password_hash: Option<&'a str>,
    restricted_to: Vec<String>,
}

/// Of before [`super::v2`]; read, and not written any more.
#[derive(Deserialize)]
struct SecretVersionV1 {
    fingerprint: [u8; 16],
    expires_at: Option<i64>,
    created_at: i64,
}

#[derive(Serialize, Deserialize)]
struct PolicyVersionV1<'a> {
    #[serde(borrow)]
    role: Cow<'a, str>,
    created_at: i64,
    finished_at: i64,
    client_ip: &'a str,
    policy_text: &'a str,
    policy_sha256: &'a str,
}

#[derive(Serialize, Deserialize)]
struct KeyringV1<'a> {
    generation: u32,
    wrapped: &'a [u8],
}

#[derive(Serialize, Deserialize)]
struct JoinTokenV1<'a> {
    name: &'a str,
    role: u8,
    expires_at: i64,
}

#[derive(Serialize, Deserialize)]
struct MemberV1<'a> {
    name: &'a str,
    role: u8,
    node_key: [u8; 32],
    peer_address: &'a str,
    api_url: &'a str,
}

#[derive(Serialize, Deserialize)]
struct HostFactoryTokenV1<'a> {
    #[serde(borrow)]
    factory: Cow<'a, str>,
    sealed: &'a [u8],
    cidr: Vec<String>,
    expires_at: i64,
}

#[derive(Serialize, Deserialize)]
struct AuthenticatorConfigV1 {
    enabled: bool,
}

#[derive(Serialize, Deserialize)]
struct IssuerV1<'a> {
    kind: &'a str,
    max_ttl: u32,
    data: &'a [u8],
    created_at: i64,
    modified_at: i64,
}

/// Of before [`super::v2`]; read, and not written any more.
#[derive(Deserialize)]
struct AuditRecordV1<'a> {
    node: u64,
    sequence: u64,
    hash: [u8; 32],
    text: &'a str,
}

#[derive(Serialize, Deserialize)]
struct AuditHeadV1 {
    first: u64,
    base: [u8; 32],
    last: u64,
    hash: [u8; 32],
    checkpointed: u64,
}

#[derive(Serialize, Deserialize)]
struct CertificateV1<'a> {
    origin: OriginV1,
    #[serde(borrow)]
    issuer: Option<(&'a str, u32)>,
    chain_pem: &'a str,
    key: &'a [u8],
    #[serde(borrow)]
    names: Vec<&'a str>,
    #[serde(borrow)]
    configured: Vec<&'a str>,
    #[serde(borrow)]
    nodes: Vec<&'a str>,
    holders: Vec<u64>,
    not_before: i64,
    not_after: i64,
    renew_at: i64,
    installed_at: i64,
    #[serde(borrow)]
    condition: ConditionV1<'a>,
}

#[derive(Serialize, Deserialize)]
enum OriginV1 {
    Internal,
    Imported,
}

#[derive(Serialize, Deserialize)]
enum ConditionV1<'a> {
    Ready,
    Issuing,
    Failed { reason: &'a str, attempts: u32, next_try: i64 },
}

/// Appends a row's body.
pub(super) fn put_body(out: &mut Vec<u8>, row: &Row) -> Result<(), StorageError> {
    match row {
        Row::Account(_, account) => put(
            out,
            &AccountV1 {
                created_at: account.created_at.0,
                revision: account.revision.0,
                key_id: &account.signing_key.id,
                key_public: &account.signing_key.public,
                key_private: &account.signing_key.private.0,
            },
        ),
        Row::Role(_, role) => put(
            out,
            &RoleV1 { created_at: role.created_at.0, policy: policy_text(role.policy.as_ref()) },
        ),
        Row::Resource(_, resource) => put(
            out,
            &ResourceV1 {
                owner: resource.owner.to_text().into(),
                created_at: resource.created_at.0,
                policy: policy_text(resource.policy.as_ref()),
            },
        ),
        Row::Membership(_, membership) => put(
            out,
            &MembershipV1 {
                admin_option: membership.admin_option,
                policy: policy_text(membership.policy.as_ref()),
            },
        ),
        Row::Permission(_, permission) => {
            put(out, &PermissionV1 { policy: policy_text(permission.policy.as_ref()) })
        }
        Row::Annotation(_, _, annotation) => put(
            out,
            &AnnotationV1 {
                value: &annotation.value,
                policy: policy_text(annotation.policy.as_ref()),
            },
        ),
        Row::Credential(_, credential) => put(
            out,
            &CredentialV1 {
                api_key: &credential.api_key.0,
                api_key_digest: credential.api_key_digest.0,
                rotated_at: credential.rotated_at.0,
                password_hash: credential.password_hash.as_deref(),
                restricted_to: credential.restricted_to.iter().map(ToString::to_string).collect(),
            },
        ),
        Row::PolicyVersion(_, _, version) => put(
            out,
            &PolicyVersionV1 {
                role: version.role.to_string().into(),
                created_at: version.created_at.0,
                finished_at: version.finished_at.0,
                client_ip: &version.client_ip,
                policy_text: &version.policy_text,
                policy_sha256: &version.policy_sha256,
            },
        ),
        Row::Keyring(keyring) => {
            put(out, &KeyringV1 { generation: keyring.generation, wrapped: &keyring.wrapped.0 })
        }
        Row::JoinToken(_, token) => put(
            out,
            &JoinTokenV1 {
                name: &token.name,
                role: member_role_byte(token.role),
                expires_at: token.expires_at.0,
            },
        ),
        Row::Member(_, member) => put(
            out,
            &MemberV1 {
                name: &member.name,
                role: member_role_byte(member.role),
                node_key: member.node_key,
                peer_address: &member.peer_address,
                api_url: &member.api_url,
            },
        ),
        Row::StoredReply(_, answered) => {
            out.extend_from_slice(&answered.reply);
            Ok(())
        }
        Row::HostFactoryToken(_, token) => put(
            out,
            &HostFactoryTokenV1 {
                factory: token.factory.to_string().into(),
                sealed: &token.sealed.0,
                cidr: token.cidr.iter().map(ToString::to_string).collect(),
                expires_at: token.expires_at.0,
            },
        ),
        Row::AuthenticatorConfig(_, config) => {
            put(out, &AuthenticatorConfigV1 { enabled: config.enabled })
        }
        Row::Issuer(_, issuer) => put(
            out,
            &IssuerV1 {
                kind: &issuer.kind,
                max_ttl: issuer.max_ttl,
                data: &issuer.data.0,
                created_at: issuer.created_at.0,
                modified_at: issuer.modified_at.0,
            },
        ),
        Row::AuditHead(head) => put(
            out,
            &AuditHeadV1 {
                first: head.first,
                base: head.base.0,
                last: head.last,
                hash: head.hash.0,
                checkpointed: head.last_checkpointed,
            },
        ),
        Row::ServiceCa(CaRow::CertificateDer(_, der)) => {
            out.extend_from_slice(der);
            Ok(())
        }
        Row::Certificate(_, record) => {
            let one = &record.certificate;
            put(
                out,
                &CertificateV1 {
                    origin: match one.origin {
                        CertificateOrigin::Internal => OriginV1::Internal,
                        CertificateOrigin::Imported => OriginV1::Imported,
                    },
                    issuer: one.issuer.as_ref().map(|key| (key.name.as_str(), key.generation)),
                    chain_pem: &one.chain_pem,
                    key: &one.key.0,
                    names: one.names.iter().map(String::as_str).collect(),
                    configured: one.configured_names.iter().map(String::as_str).collect(),
                    nodes: one.nodes.iter().map(String::as_str).collect(),
                    holders: one.key_holders.clone(),
                    not_before: one.not_before.0,
                    not_after: one.not_after.0,
                    renew_at: one.renew_at.0,
                    installed_at: record.installed_at.0,
                    condition: match &record.renewal {
                        RenewalStatus::Ready => ConditionV1::Ready,
                        RenewalStatus::Issuing => ConditionV1::Issuing,
                        RenewalStatus::Failed { reason, attempts, retry_at: next_try } => {
                            ConditionV1::Failed {
                                reason,
                                attempts: *attempts,
                                next_try: next_try.0,
                            }
                        }
                    },
                },
            )
        }
        _ if row.encode_value(out) => Ok(()),
        _ => Err(StorageError::corrupt("a row to be written", "it has no version 1")),
    }
}

/// Reads a row from its key (after the table byte) and body.
pub(super) fn decode_row(parser: &Parser, key: &[u8], body: &[u8]) -> Result<Row, StorageError> {
    let table = parser.table;
    Ok(match table {
        Table::Account => {
            let name = parser.key(key)?;
            let AccountV1 { created_at, revision, key_id, key_public, key_private } =
                parser.body(body)?;
            Row::Account(
                name,
                Account {
                    created_at: Timestamp(created_at),
                    revision: Revision(revision),
                    signing_key: SigningKey {
                        id: key_id.to_owned(),
                        public: key_public.to_vec(),
                        private: Sealed(key_private.to_vec()),
                    },
                },
            )
        }
        Table::Role => {
            let RoleV1 { created_at, policy } = parser.body(body)?;
            let policy = parser.policy(policy)?;
            Row::Role(parser.key(key)?, Role { created_at: Timestamp(created_at), policy })
        }
        Table::Resource => {
            let ResourceV1 { owner, created_at, policy } = parser.body(body)?;
            Row::Resource(
                parser.key(key)?,
                Resource {
                    owner: parser.id(owner.as_bytes())?,
                    created_at: Timestamp(created_at),
                    policy: parser.policy(policy)?,
                },
            )
        }
        Table::Membership => {
            let MembershipV1 { admin_option, policy } = parser.body(body)?;
            Row::Membership(
                parser.key(key)?,
                Membership { admin_option, policy: parser.policy(policy)? },
            )
        }
        Table::Permission => {
            let PermissionV1 { policy } = parser.body(body)?;
            Row::Permission(parser.key(key)?, Permission { policy: parser.policy(policy)? })
        }
        Table::Annotation => {
            let (resource, name) = parser.key(key)?;
            let AnnotationV1 { value, policy } = parser.body(body)?;
            let annotation = Annotation { value: value.to_owned(), policy: parser.policy(policy)? };
            Row::Annotation(resource, name, annotation)
        }
        Table::Credential => {
            let body: CredentialV1<'_> = parser.body(body)?;
            let restricted_to = body.restricted_to.iter().map(|net| net.parse());
            Row::Credential(
                parser.key(key)?,
                Credential {
                    api_key: Sealed(body.api_key.to_vec()),
                    api_key_digest: Digest(body.api_key_digest),
                    rotated_at: Timestamp(body.rotated_at),
                    password_hash: body.password_hash.map(str::to_owned),
                    restricted_to: restricted_to
                        .collect::<Result<_, _>>()
                        .map_err(|_| parser.damaged("it contains an invalid address"))?,
                    disabled: false,
                    factors: None,
                },
            )
        }
        Table::Secret => {
            let (id, number) = parser.key(key)?;
            let SecretVersionV1 { fingerprint, expires_at, created_at } = parser.body(body)?;
            Row::SecretVersion(
                id,
                Version(number),
                SecretVersion {
                    fingerprint: Fingerprint(fingerprint),
                    expires_at: expires_at.map(Timestamp),
                    created_at: Timestamp(created_at),
                },
            )
        }
        Table::SecretValueV1 => {
            let (id, number) = parser.key(key)?;
            Row::SecretValue(id, Version(number), Sealed(body.to_vec()))
        }
        Table::PolicyVersion => {
            let (id, number) = parser.key(key)?;
            let body: PolicyVersionV1<'_> = parser.body(body)?;
            Row::PolicyVersion(
                id,
                number,
                PolicyVersion {
                    role: parser.id(body.role.as_bytes())?,
                    created_at: Timestamp(body.created_at),
                    finished_at: Timestamp(body.finished_at),
                    client_ip: body.client_ip.to_owned(),
                    policy_text: body.policy_text.to_owned(),
                    policy_sha256: body.policy_sha256.to_owned(),
                },
            )
        }
        Table::Keyring => {
            let KeyringV1 { generation, wrapped } = parser.body(body)?;
            Row::Keyring(WrappedKeyring { generation, wrapped: Sealed(wrapped.to_vec()) })
        }
        Table::JoinToken => {
            let JoinTokenV1 { name, role, expires_at } = parser.body(body)?;
            Row::JoinToken(
                parser.key(key)?,
                JoinToken {
                    name: name.to_owned(),
                    role: parser.member_role(role)?,
                    expires_at: Timestamp(expires_at),
                    cidr: Vec::new(),
                },
            )
        }
        Table::Member => {
            let body: MemberV1<'_> = parser.body(body)?;
            Row::Member(
                parser.key(key)?,
                ClusterMember {
                    name: body.name.to_owned(),
                    role: parser.member_role(body.role)?,
                    node_key: body.node_key,
                    peer_address: body.peer_address.to_owned(),
                    api_url: body.api_url.to_owned(),
                },
            )
        }
        Table::Answered => {
            let (index, request) = parser.key(key)?;
            let answered = StoredReply { index, reply: body.to_vec() };
            Row::StoredReply(request, answered)
        }
        Table::HostFactoryToken => {
            let body: HostFactoryTokenV1<'_> = parser.body(body)?;
            let cidr = body.cidr.iter().map(|net| net.parse());
            Row::HostFactoryToken(
                parser.key(key)?,
                HostFactoryToken {
                    factory: parser.id(body.factory.as_bytes())?,
                    sealed: Sealed(body.sealed.to_vec()),
                    cidr: cidr
                        .collect::<Result<_, _>>()
                        .map_err(|_| parser.damaged("it contains an invalid address"))?,
                    expires_at: Timestamp(body.expires_at),
                    uses_left: None,
                },
            )
        }
        Table::AuthenticatorConfig => {
            let AuthenticatorConfigV1 { enabled } = parser.body(body)?;
            Row::AuthenticatorConfig(parser.key(key)?, AuthenticatorConfig { enabled })
        }
        Table::Issuer => {
            let body: IssuerV1<'_> = parser.body(body)?;
            Row::Issuer(
                parser.key(key)?,
                Issuer {
                    kind: body.kind.to_owned(),
                    max_ttl: body.max_ttl,
                    data: Sealed(body.data.to_vec()),
                    created_at: Timestamp(body.created_at),
                    modified_at: Timestamp(body.modified_at),
                },
            )
        }
        Table::AuditBlock => {
            let body: AuditRecordV1<'_> = parser.body(body)?;
            let block = AuditBlock {
                node: body.node,
                sequence: body.sequence,
                hashes: vec![Digest(body.hash)],
                texts: AuditTexts::uncompressed(&[body.text]),
            };
            Row::AuditBlock(parser.key(key)?, block)
        }
        Table::AuditHead => {
            let body: AuditHeadV1 = parser.body(body)?;
            Row::AuditHead(AuditHead {
                first: body.first,
                base: Digest(body.base),
                last: body.last,
                hash: Digest(body.hash),
                last_checkpointed: body.checkpointed,
            })
        }
        Table::Certificate => Row::Certificate(parser.key(key)?, certificate(parser.body(body)?)),
        Table::CaCertificateDer => {
            Row::ServiceCa(CaRow::CertificateDer(parser.key(key)?, body.to_vec()))
        }
        _ => Row::decode(table, key, body)
            .map_err(|error| parser.damaged(error))?
            .ok_or_else(|| parser.damaged("it has no version 1"))?,
    })
}

fn certificate(body: CertificateV1<'_>) -> CertificateRecord {
    let owned = |texts: Vec<&str>| texts.into_iter().map(str::to_owned).collect();
    CertificateRecord {
        certificate: Certificate {
            origin: match body.origin {
                OriginV1::Internal => CertificateOrigin::Internal,
                OriginV1::Imported => CertificateOrigin::Imported,
            },
            issuer: body
                .issuer
                .map(|(name, generation)| CertificateKey { name: name.to_owned(), generation }),
            chain_pem: body.chain_pem.to_owned(),
            key: Sealed(body.key.to_vec()),
            names: owned(body.names),
            configured_names: owned(body.configured),
            nodes: owned(body.nodes),
            key_holders: body.holders,
            not_before: Timestamp(body.not_before),
            not_after: Timestamp(body.not_after),
            renew_at: Timestamp(body.renew_at),
        },
        installed_at: Timestamp(body.installed_at),
        renewal: match body.condition {
            ConditionV1::Ready => RenewalStatus::Ready,
            ConditionV1::Issuing => RenewalStatus::Issuing,
            ConditionV1::Failed { reason, attempts, next_try } => RenewalStatus::Failed {
                reason: reason.to_owned(),
                attempts,
                retry_at: Timestamp(next_try),
            },
        },
    }
}

fn policy_text(policy: Option<&ResourceId>) -> Option<Cow<'static, str>> {
    policy.map(|id| id.to_text().into())
}

pub(super) fn member_role_byte(role: MemberRole) -> u8 {
    match role {
        MemberRole::Voter => 1,
        MemberRole::Follower => 2,
    }
}
