//! Stored data must stay readable: each encoding is compared with the golden files in `tests/golden`, and
//! decoded from them. A missing file is written, and the test fails once so that you can review it.

use std::fmt::Write as _;
use std::fs;
use std::path::Path;

use conclave_domain::model::access_request::{
    self as access_request_types, AccessRequest, Approval, Closure, RequestKey, RequestNumber,
    TemporaryKey, TemporaryMembership, Terms,
};
use conclave_domain::model::audit::{AuditBlock, AuditHead, AuditTexts, FIRST_EDGE_SOURCE};
use conclave_domain::model::cluster::ClusterSettings;
use conclave_domain::model::cluster_ca::{
    Certificate, CertificateKey, CertificateOrigin, CertificateRecord, RenewalStatus,
};
use conclave_domain::model::declare::rows::Memory;
use conclave_domain::model::edge::{Edge, EdgePhase};
use conclave_domain::model::effect::{Effect, Row, RowKey};
use conclave_domain::model::factor::{Factor, FactorKind, Totp};
use conclave_domain::model::identity::Binding;
use conclave_domain::model::journal::Retention;
use conclave_domain::model::keys::{Compromise, Mark, RetiredRootKey, RootKeyEnvelope, RootKeys};
use conclave_domain::model::kv::{
    KvHistory, KvLifecycle, KvPath, KvSettings, KvTrash, KvTrashedValue, KvVersion,
};
use conclave_domain::model::lease::{
    Lease, LeaseId, LeaseState, LeaseToken, LoginMethod, RevocationReason, TokenId, TokenLogin,
};
use conclave_domain::model::records::{
    Account, Annotation, AuthenticatorConfig, ClusterMember, Credential, Digest, Fingerprint,
    HostFactoryToken, Issuer, IssuerKey, JoinToken, LoginKey, MemberRole, Membership,
    MembershipKey, Permission, PermissionKey, PolicyVersion, RejectedRotation, RequestId, Resource,
    Revision, Role, Sealed, SecretVersion, SigningKey, StoredReply, Version, WrappedKeyring,
};
use conclave_domain::model::recovery_set::{RecoveryRecord, RecoverySet};
use conclave_domain::model::retention_time::{
    Cause, Position, RetentionTime, RetentionTimeCommand, TimeMark,
};
use conclave_domain::model::secret_id::{Accessor, SecretId, SecretIdDigest, SecretIdKey};
use conclave_domain::model::site::{Promotion, Sites};
use conclave_domain::model::stage::{Part, StageId, StagedPart};
use conclave_domain::model::webhook;
use conclave_domain::state::State;
use conclave_domain::types::id::ResourceKind;
use conclave_domain::types::time::{LogIndex, Timestamp};
use conclave_storage::snapshot::ManifestFile;
use conclave_storage::{AppliedMark, Manifest, StorageError, keys};

use crate::fixtures::{account, id};
use crate::service_ca;

/// Compares lines with a golden file.
pub(crate) fn assert_golden(name: &str, actual: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden").join(name);
    let Ok(expected) = fs::read_to_string(&path) else {
        fs::write(&path, actual).unwrap();
        panic!("{name} was missing and has been written: look at it and commit it");
    };
    assert_eq!(actual, expected, "{name}: bytes at rest have changed");
}

pub(crate) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

pub(crate) fn unhex(text: &str) -> Vec<u8> {
    let pairs = (0..text.len()).step_by(2);
    pairs.map(|at| u8::from_str_radix(&text[at..at + 2], 16).unwrap()).collect()
}

/// A row of each table with its key.
pub(crate) fn rows() -> Vec<(Row, RowKey)> {
    let at = Timestamp(1_700_000_000_123);
    let policy = || Some(id(ResourceKind::Policy, "root"));
    let (user, host, group) = (
        id(ResourceKind::User, "alice"),
        id(ResourceKind::Host, "app/web:1"),
        id(ResourceKind::Group, "ops"),
    );
    let variable = id(ResourceKind::Variable, "db/pass wörd");
    let membership = MembershipKey { role: group.clone(), member: user.clone(), ownership: true };
    let permission = PermissionKey {
        resource: variable.clone(),
        role: host.clone(),
        privilege: "execute".to_owned(),
    };
    let request = RequestId([9; 16]);
    let webservice = id(ResourceKind::Webservice, "conjur/authn-jwt/ci");
    let certificate = CertificateKey { name: "cluster".to_owned(), generation: 2 };
    let issuer = IssuerKey { account: account("acme"), issuer: "aws-1".to_owned() };
    let mut rows = vec![
        (
            Row::Account(
                account("acme"),
                Account {
                    created_at: at,
                    revision: Revision(300),
                    signing_key: SigningKey {
                        id: "kid".to_owned(),
                        public: vec![1, 2, 3],
                        private: Sealed(vec![4, 5]),
                    },
                },
            ),
            RowKey::Account(account("acme")),
        ),
        (
            Row::Role(user.clone(), Role { created_at: at, policy: None }),
            RowKey::Role(user.clone()),
        ),
        (
            Row::Resource(
                host.clone(),
                Resource { owner: user.clone(), created_at: at, policy: policy() },
            ),
            RowKey::Resource(host.clone()),
        ),
        (
            Row::Membership(
                membership.clone(),
                Membership { admin_option: true, policy: policy() },
            ),
            RowKey::Membership(membership),
        ),
        (
            Row::Permission(permission.clone(), Permission { policy: None }),
            RowKey::Permission(permission),
        ),
        (
            Row::Annotation(
                variable.clone(),
                "why".to_owned(),
                Annotation { value: "because".to_owned(), policy: policy() },
            ),
            RowKey::Annotation(variable.clone(), "why".to_owned()),
        ),
        (
            Row::Credential(
                user.clone(),
                Credential {
                    api_key: Sealed(vec![6; 3]),
                    api_key_digest: Digest([7; 32]),
                    rotated_at: at,
                    password_hash: Some("$argon2id$x".to_owned()),
                    restricted_to: vec!["10.0.0.0/8".parse().unwrap(), "::1/128".parse().unwrap()],
                    disabled: false,
                    factors: None,
                },
            ),
            RowKey::Credential(user.clone()),
        ),
        (
            Row::SecretVersion(
                variable.clone(),
                Version(2),
                SecretVersion {
                    fingerprint: Fingerprint([8; 16]),
                    expires_at: Some(at),
                    created_at: at,
                },
            ),
            RowKey::SecretVersion(variable.clone(), Version(2)),
        ),
        (
            Row::SecretValue(variable.clone(), Version(2), Sealed(vec![0xaa, 0xbb])),
            RowKey::SecretValue(variable.clone(), Version(2)),
        ),
        (
            Row::PolicyVersion(
                id(ResourceKind::Policy, "root"),
                3,
                PolicyVersion {
                    role: user,
                    created_at: at,
                    finished_at: at,
                    client_ip: "192.0.2.1".to_owned(),
                    policy_text: "- !user alice\n".to_owned(),
                    policy_sha256: "ab".to_owned(),
                },
            ),
            RowKey::PolicyVersion(id(ResourceKind::Policy, "root"), 3),
        ),
        (
            Row::Keyring(WrappedKeyring { generation: 1, wrapped: Sealed(vec![0xcc]) }),
            RowKey::Keyring,
        ),
        (
            Row::JoinToken(
                Digest([5; 32]),
                JoinToken {
                    name: "n2".to_owned(),
                    role: MemberRole::Follower,
                    expires_at: at,
                    cidr: Vec::new(),
                },
            ),
            RowKey::JoinToken(Digest([5; 32])),
        ),
        (
            Row::JoinToken(
                Digest([6; 32]),
                JoinToken {
                    name: "n3".to_owned(),
                    role: MemberRole::Voter,
                    expires_at: at,
                    cidr: vec!["10.0.0.0/8".parse().unwrap(), "::1/128".parse().unwrap()],
                },
            ),
            RowKey::JoinToken(Digest([6; 32])),
        ),
        (
            Row::Member(
                7,
                ClusterMember {
                    name: "n1".to_owned(),
                    role: MemberRole::Voter,
                    node_key: [3; 32],
                    peer_address: "n1:7443".to_owned(),
                    api_url: "https://n1".to_owned(),
                },
            ),
            RowKey::Member(7),
        ),
        (
            Row::StoredReply(request, StoredReply { index: LogIndex(258), reply: vec![1, 0] }),
            RowKey::StoredReply(request, LogIndex(258)),
        ),
        (
            Row::HostFactoryToken(
                Digest([4; 32]),
                HostFactoryToken {
                    factory: id(ResourceKind::HostFactory, "app/hf"),
                    sealed: Sealed(vec![0xdd; 3]),
                    cidr: vec!["10.0.0.0/8".parse().unwrap()],
                    expires_at: at,
                    uses_left: None,
                },
            ),
            RowKey::HostFactoryToken(Digest([4; 32])),
        ),
        (
            Row::HostFactoryToken(
                Digest([5; 32]),
                HostFactoryToken {
                    factory: id(ResourceKind::HostFactory, "app/hf"),
                    sealed: Sealed(vec![0xdd; 3]),
                    cidr: vec!["10.0.0.0/8".parse().unwrap()],
                    expires_at: at,
                    uses_left: Some(300),
                },
            ),
            RowKey::HostFactoryToken(Digest([5; 32])),
        ),
        (
            Row::AuthenticatorConfig(webservice.clone(), AuthenticatorConfig { enabled: true }),
            RowKey::AuthenticatorConfig(webservice),
        ),
        (
            Row::Issuer(
                issuer.clone(),
                Issuer {
                    kind: "aws".to_owned(),
                    max_ttl: 3000,
                    data: Sealed(vec![0xee]),
                    created_at: at,
                    modified_at: Timestamp(at.0 + 1),
                },
            ),
            RowKey::Issuer(issuer),
        ),
        (
            Row::AuditBlock(
                258,
                AuditBlock {
                    node: 7,
                    sequence: 300,
                    hashes: vec![Digest([1; 32])],
                    texts: AuditTexts::uncompressed(&["{\"seq\":300}"]),
                },
            ),
            RowKey::AuditBlock(258),
        ),
        (
            Row::AuditHead(AuditHead {
                first: 2,
                base: Digest([2; 32]),
                last: 258,
                hash: Digest([1; 32]),
                last_checkpointed: 250,
            }),
            RowKey::AuditHead,
        ),
        (Row::AuditSource(7, 300), RowKey::AuditSource(7)),
        (
            Row::Certificate(
                certificate.clone(),
                CertificateRecord {
                    certificate: Certificate {
                        origin: CertificateOrigin::Internal,
                        issuer: Some(CertificateKey {
                            name: "cluster-ca".to_owned(),
                            generation: 1,
                        }),
                        chain_pem: "-----BEGIN CERTIFICATE-----".to_owned(),
                        key: Sealed(vec![0xff, 1]),
                        names: vec!["secrets.example.com".to_owned(), "10.0.0.1".to_owned()],
                        configured_names: vec!["secrets.example.com".to_owned()],
                        nodes: vec!["f1".to_owned()],
                        key_holders: vec![1, 300],
                        not_before: at,
                        not_after: Timestamp(at.0 + 2),
                        renew_at: Timestamp(at.0 + 1),
                    },
                    installed_at: at,
                    renewal: RenewalStatus::Failed {
                        reason: "no".to_owned(),
                        attempts: 2,
                        retry_at: at,
                    },
                },
            ),
            RowKey::Certificate(certificate),
        ),
    ];
    rows.extend(service_ca::rows().into_iter().map(|row| {
        let key = RowKey::ServiceCa(row.key());
        (Row::ServiceCa(row), key)
    }));
    rows.push((Row::Level(1), RowKey::Level));
    rows.push((Row::RootKeys(root_keys()), RowKey::RootKeys));
    let retention = Retention {
        history_after: LogIndex(1),
        deltas_after: LogIndex(2),
        deltas_since: Timestamp(3),
        trash_after: LogIndex(4),
        undo_days: 5,
        timeline_start: LogIndex(6),
        last_destroy: LogIndex(7),
        last_undo: LogIndex(8),
        deleted_accounts: [(account("a"), LogIndex(9))].into(),
    };
    rows.push((Row::Retention(Box::new(retention)), RowKey::Retention));
    let replaced = [("a".into(), Some(Version(2))), ("b".into(), None)].into();
    let history = KvHistory {
        created_at: Timestamp(1),
        versions: vec![KvVersion { number: 3, created_at: Timestamp(2), replaced }],
        custom_metadata: Some([("team".into(), "shop".into())].into()),
    };
    let path = KvPath("acme:variable:secret/app".parse().unwrap());
    rows.push((Row::KvHistory(path.clone(), history), RowKey::KvHistory(path)));
    let lease = Lease {
        variable: "acme:variable:data/dynamic/db/rw".parse().unwrap(),
        issuer: "shop".into(),
        database_role: "rw".into(),
        holder: "acme:host:h".parse().unwrap(),
        groups: vec!["acme:group:g".parse().unwrap()],
        token: Some(TokenId([2; 16])),
        username: "cv_user".into(),
        key_check: [3; 8],
        issued_at: Timestamp(4),
        renewed_at: Some(Timestamp(5)),
        expires_at: Timestamp(6),
        max_expires_at: Timestamp(7),
        state: LeaseState::Revoking { since: Timestamp(8), reason: RevocationReason::Unauthorized },
    };
    let (lease_id, token) = (LeaseId([1; 16]), TokenId([2; 16]));
    rows.push((Row::Lease(lease_id, Box::new(lease)), RowKey::Lease(lease_id)));
    rows.push((Row::TokenExtension(token, Timestamp(9)), RowKey::TokenExtension(token)));
    rows.push((Row::Sites(Box::new(sites())), RowKey::Sites));
    let mark =
        TimeMark { position: Position { entry: LogIndex(300), record: 4 }, at: Timestamp(6) };
    let command = RetentionTimeCommand { time: Timestamp(5), mark, cause: Cause::Uptime };
    let time = Box::new(RetentionTime::after(None, &command));
    rows.push((Row::RetentionTime(time), RowKey::RetentionTime));
    let values = || [("audit.archive".to_owned(), "true".to_owned())].into();
    let settings = ClusterSettings { stored: values(), files: [(300, values())].into() };
    rows.push((Row::ClusterSettings(Box::new(settings)), RowKey::ClusterSettings));
    rows.extend(kv_lifecycle_rows());
    rows.push(kv_trash_row());
    rows.extend(secret_id_rows());
    rows.push((
        Row::CountedToken(token, "demo:host:app".parse().unwrap()),
        RowKey::CountedToken(token),
    ));
    rows.extend(revocation_and_rotation_rows());
    let set = RecoverySet { public_key: [1; 32], threshold: 2, digests: vec![[2; 16], [3; 16]] };
    rows.push((
        Row::RecoverySet(RecoveryRecord { set, authentication_key: [4; 32] }),
        RowKey::RecoverySet,
    ));
    let at = rows.iter().position(|(row, _)| matches!(row, Row::Credential(..))).unwrap();
    rows.insert(at + 1, disabled_user_row());
    rows.extend(temporary_access_rows());
    let (stage, part) =
        (StageId([4; 16]), StagedPart { index: LogIndex(7), part: Part(vec![1, 2]) });
    rows.push((Row::StagedPart(stage, 300, part), RowKey::StagedPart(stage, 300)));
    rows.extend(identity_rows());
    rows.push((Row::AuditDelivered(300), RowKey::AuditDelivered));
    rows.extend(notification_rows());
    rows.extend([imported_key_row(), lease_token_row(), edge_row()]);
    rows
}

fn notification_rows() -> [(Row, RowKey); 3] {
    let full_id = |text: &str| format!("demo:{text}").parse().unwrap();
    let number = RequestNumber([1, 2, 3, 4, 5, 6]);
    let key = RequestKey {
        account: conclave_domain::types::id::AccountName::new("demo").unwrap(),
        number,
    };
    let receiver = webhook::Receiver {
        secrets: Sealed(vec![1, 2]),
        format: webhook::Format::Teams,
        ca_cert: Some("pem".to_owned()),
        console_url: "https://conclave.example".to_owned(),
    };
    let settings =
        webhook::Webhook { receiver, created_by: full_id("user:admin"), created_at: Timestamp(1) };
    let messages = [webhook::Message::Test, webhook::Message::Requested, webhook::Message::Decided];
    let deliveries = webhook::Deliveries {
        pending: messages.map(|message| message(number)).to_vec(),
        delivered_at: Some(Timestamp(2)),
        outage: Some(webhook::Outage { since: Timestamp(3), attempts: 4, error: "503".to_owned() }),
        discarded: 5,
    };
    let group = || full_id("group:ops");
    [
        (Row::DenialReason(key.clone(), "why not".to_owned()), RowKey::DenialReason(key)),
        (Row::Webhook(group(), settings), RowKey::Webhook(group())),
        (Row::WebhookDeliveries(group(), deliveries), RowKey::WebhookDeliveries(group())),
    ]
}

fn imported_key_row() -> (Row, RowKey) {
    let (host, digest) = (|| "demo:host:web".parse().unwrap(), Digest([7; 32]));
    (Row::ImportedKey(host(), digest, Timestamp(8)), RowKey::ImportedKey(host(), digest))
}

fn edge_row() -> (Row, RowKey) {
    let edge = Edge {
        names: vec!["branch.example".to_owned(), "10.0.0.1".to_owned()],
        key: Digest([7; 32]),
        phase: EdgePhase::Invited(Timestamp(1)),
        added_at: Timestamp(2),
        audit_source: FIRST_EDGE_SOURCE,
        certificate_expires_at: Some(Timestamp(3)),
    };
    let host = id(ResourceKind::Host, "branch");
    (Row::Edge(host.clone(), edge), RowKey::Edge(host))
}

fn lease_token_row() -> (Row, RowKey) {
    let token = LeaseToken {
        parents: vec![TokenId([3; 16])],
        expires_at: Timestamp(8),
        max_expires_at: Some(Timestamp(9)),
        login: TokenLogin {
            method: LoginMethod::SecretId(Accessor([4; 16])),
            groups: Box::default(),
            has_second_factor: false,
            basis: [5; 8],
        },
    };
    (Row::LeaseToken(TokenId([2; 16]), token), RowKey::LeaseToken(TokenId([2; 16])))
}

fn identity_rows() -> [(Row, RowKey); 3] {
    let full_id = |text: &str| format!("demo:{text}").parse().unwrap();
    let user = || full_id("user:bob");
    let bindings = [
        (full_id("webservice:conjur/authn-ldap/corp"), Binding::default()),
        (
            full_id("webservice:conjur/authn-oidc/idp"),
            Binding { id: Some("entry".to_owned()), is_creator: true },
        ),
    ];
    [
        (Row::Bindings(user(), bindings.into()), RowKey::Bindings(user())),
        (
            Row::CredentialIssuers(user(), [full_id("user:alice")].into()),
            RowKey::CredentialIssuers(user()),
        ),
        (
            Row::Holds(user(), [full_id("webservice:conjur/authn-ldap/corp")].into()),
            RowKey::Holds(user()),
        ),
    ]
}

fn temporary_access_rows() -> [(Row, RowKey); 2] {
    let role = |text: &str| format!("demo:{text}").parse().unwrap();
    let number = RequestNumber([0, 2, 3, 4, 5, 6]);
    let key = RequestKey {
        account: conclave_domain::types::id::AccountName::new("demo").unwrap(),
        number,
    };
    let membership = TemporaryKey { group: role("group:ops"), member: role("user:bob") };
    let approval = Approval {
        approver: role("user:alice"),
        incarnation: Some(Timestamp(1)),
        groups: vec![role("group:leads")],
        at: Timestamp(3),
    };
    let request = AccessRequest {
        terms: Terms { key: membership.clone(), ttl_seconds: 3600, reason: "why".to_owned() },
        groups: vec![role("group:staff")],
        granted_by: Some(role("user:admin")),
        created_at: Timestamp(2),
        approvals_required: 1,
        approvals: vec![approval],
        started_at: Some(Timestamp(4)),
        closure: Some(Closure {
            cause: access_request_types::Cause::Ended,
            by: Some(role("user:bob")),
            at: Timestamp(5),
        }),
        changed_in: LogIndex(6),
    };
    let row = TemporaryMembership {
        request: number,
        expires_at: Timestamp(7),
        reason: "why".to_owned(),
        approvers: vec![role("user:alice")],
    };
    [
        (Row::AccessRequest(key.clone(), Box::new(request)), RowKey::AccessRequest(key)),
        (
            Row::TemporaryMembership(membership.clone(), Box::new(row)),
            RowKey::TemporaryMembership(membership),
        ),
    ]
}

fn disabled_user_row() -> (Row, RowKey) {
    let user = || "demo:user:bob".parse().unwrap();
    let totp = Totp {
        seed: Sealed(vec![1, 2]),
        last_step: 3,
        failures: 4,
        blocked_at: Some(Timestamp(5)),
    };
    let kinds = [
        FactorKind::Totp(totp),
        FactorKind::Passkey { credential_id: vec![6], public_key: vec![7] },
    ];
    let factor =
        |kind| Factor { id: [8; 16], name: "phone".to_owned(), created_at: Timestamp(9), kind };
    let credential = Credential {
        api_key: Sealed(vec![6; 3]),
        api_key_digest: Digest([7; 32]),
        rotated_at: Timestamp(8),
        password_hash: Some("$argon2id$x".to_owned()),
        restricted_to: vec!["10.0.0.0/8".parse().unwrap()],
        disabled: true,
        factors: Some(kinds.map(factor).into()),
    };
    (Row::Credential(user(), credential), RowKey::Credential(user()))
}

fn revocation_and_rotation_rows() -> [(Row, RowKey); 2] {
    let webservice = "demo:webservice:conjur/authn-jwt/ci".parse().unwrap();
    let login = LoginKey { subject: "demo:host:app".parse().unwrap(), webservice };
    let variable = || "demo:variable:db/password".parse().unwrap();
    let rejection = RejectedRotation { inputs: [6; 32], error: "too short".into() };
    [
        (Row::LoginRevocation(login.clone(), 5), RowKey::LoginRevocation(login)),
        (Row::RejectedRotation(variable(), rejection), RowKey::RejectedRotation(variable())),
    ]
}

fn kv_trash_row() -> (Row, RowKey) {
    let path = KvPath("acme:variable:secret/app".parse().unwrap());
    let variable = path.variable("key").unwrap();
    let value =
        KvTrashedValue { entry: LogIndex(7), variable, version: Version(2), holders: [3].into() };
    (Row::KvTrash(path.clone(), KvTrash(vec![value])), RowKey::KvTrash(path))
}

fn kv_lifecycle_rows() -> [(Row, RowKey); 2] {
    let settings = KvSettings { max_versions: 5, cas_required: true };
    let lifecycle = KvLifecycle {
        settings,
        deleted: [(1, Timestamp(2))].into(),
        destroyed: [3].into(),
        empty: [4].into(),
        has_reached_limit: true,
    };
    let path = KvPath("acme:variable:secret/app".parse().unwrap());
    let mount = || "acme:policy:secret".parse().unwrap();
    [
        (Row::KvLifecycle(path.clone(), lifecycle), RowKey::KvLifecycle(path)),
        (Row::KvConfig(mount(), settings), RowKey::KvConfig(mount())),
    ]
}

fn secret_id_rows() -> [(Row, RowKey); 2] {
    let key = SecretIdKey { host: "demo:host:app".parse().unwrap(), accessor: Accessor([0; 16]) };
    let digest = SecretIdDigest([2; 32]);
    let record = SecretId { digest, created_at: Timestamp(3), expires_at: Some(Timestamp(4)) };
    [
        (Row::SecretId(key.clone(), record), RowKey::SecretId(key)),
        (Row::SecretIdRevocation(digest, LogIndex(300)), RowKey::SecretIdRevocation(digest)),
    ]
}

fn sites() -> Sites {
    Sites {
        active: "b".into(),
        voters: [(1, "a".into()), (300, "b".into())].into(),
        seeds: [([3; 32], "a".into())].into(),
        lease_s: 30,
        is_lease_suspended: true,
        promotion: Some(Promotion { timeline: [1; 16], index: LogIndex(4), at: Timestamp(5) }),
    }
}

fn root_keys() -> RootKeys {
    RootKeys {
        envelopes: vec![RootKeyEnvelope { node_key: [1; 32], sealed: Sealed(vec![2]) }],
        retired: vec![RetiredRootKey {
            sealed: Sealed(vec![3]),
            audit_key: [4; 32],
            last_audit_record: 300,
            retired_at: Timestamp(5),
        }],
        compromise: Some(Compromise {
            at: Timestamp(6),
            index: LogIndex(7),
            exposed: [Mark::of(b"a")].into(),
            dismissed: [Mark::of(b"b")].into(),
            completed_at: Some(Timestamp(8)),
        }),
    }
}

/// A record of the audit chain as rows of version 1 hold it.
const AUDIT_RECORD_V1: &str = "210000000000000102 \
    0107fb2c0101010101010101010101010101010101010101010101010101010101010101010b7b22736571223a3330307d";

/// A secret's version and its value, as rows of version 1 hold them.
const SECRET_VERSION_V1: &str = "1761636d653a7661726961626c653a64622f706173732077c3b672640000000002 \
    010808080808080808080808080808080801fdf6d0ca9f17030000fdf6d0ca9f17030000";
const SECRET_VALUE_V1: &str =
    "1861636d653a7661726961626c653a64622f706173732077c3b672640000000002 01aabb";

#[test]
fn row_encodings_match_golden_files() {
    let (mut text, mut text_v2) = (String::new(), String::new());
    for (row, row_key) in rows() {
        let (mut key, mut named, mut value) = (Vec::new(), Vec::new(), Vec::new());
        keys::put_key(&mut key, &row.key());
        keys::put_key(&mut named, &row_key);
        assert_eq!(key, named, "a row's key and the key that names it differ: {row:?}");
        keys::put_row_value(&mut value, &row).unwrap();
        assert_eq!(keys::decode_row(&key, &value).unwrap(), row);
        let line = format!("{} {}", hex(&key), hex(&value));
        let has_version_1 = [
            (matches!(row, Row::AuditBlock(..)), AUDIT_RECORD_V1),
            (matches!(row, Row::SecretVersion(..)), SECRET_VERSION_V1),
            (matches!(row, Row::SecretValue(..)), SECRET_VALUE_V1),
        ];
        if let Some((_, version_1)) = has_version_1.into_iter().find(|(is_it, _)| *is_it) {
            // It is still read.
            let (old_key, old_value) = version_1.split_once(' ').unwrap();
            assert_eq!(keys::decode_row(&unhex(old_key), &unhex(old_value)).unwrap(), row);
            writeln!(text, "{version_1}").unwrap();
            writeln!(text_v2, "{line}").unwrap();
        } else if value[0] == 2 {
            writeln!(text_v2, "{line}").unwrap();
        } else {
            writeln!(text, "{line}").unwrap();
        }
    }
    assert_golden("rows_v1.txt", &text);
    assert_golden("rows_v2.txt", &text_v2);
}

#[test]
fn every_table_has_a_golden_row() {
    let mut tables: Vec<u8> = rows()
        .iter()
        .map(|(row, _)| {
            let mut key = Vec::new();
            keys::put_key(&mut key, &row.key());
            key[0]
        })
        .collect();
    tables.dedup();
    let is_written = |table: &keys::Table| *table != keys::Table::SecretValueV1;
    let known = keys::Table::ROWS.into_iter().filter(is_written);
    assert_eq!(tables, known.map(|table| table as u8).collect::<Vec<_>>());
}

#[test]
fn state_holds_exactly_the_rows_that_are_declared_to_be_in_memory() {
    for (row, key) in rows() {
        let mut state = State::from_rows(vec![row.clone()]);
        assert_eq!(state.rows(), Vec::from_iter((row.memory() != Memory::No).then_some(row)));
        state.apply(&Effect::Delete(key));
        assert_eq!(state.rows(), []);
    }
}

#[test]
fn rows_with_newer_version_are_refused() {
    for (row, _) in rows() {
        let (mut key, mut value) = (Vec::new(), Vec::new());
        keys::put_key(&mut key, &row.key());
        keys::put_row_value(&mut value, &row).unwrap();
        // Of tokens and credentials, versions 1 and 2 are both written.
        let has_both =
            matches!(row, Row::JoinToken(..) | Row::HostFactoryToken(..) | Row::Credential(..));
        value[0] = if has_both { 3 } else { value[0] + 1 };
        let newer = u32::from(value[0]);
        assert!(
            matches!(keys::decode_row(&key, &value), Err(StorageError::TooNew { found, .. }) if found == newer)
        );
    }
}

#[test]
fn manifest_encoding_matches_golden_file() {
    let manifest = Manifest {
        mark: AppliedMark {
            index: 258,
            log_id: b"id-258".to_vec().into(),
            membership: b"members".to_vec().into(),
        },
        files: vec![
            ManifestFile { name: "000012.sst".to_owned(), len: 4096, sha256: [1; 32] },
            ManifestFile { name: "CURRENT".to_owned(), len: 16, sha256: [2; 32] },
        ],
    };
    let bytes = manifest.encode();
    assert_eq!(Manifest::decode(&bytes).unwrap(), manifest);
    assert_golden("manifest_v1.txt", &format!("{}\n", hex(&bytes)));
}

#[test]
fn manifest_with_unsafe_file_name_is_refused() {
    for name in ["../x", "a/b", "", ".", "..", ".hidden", "a\0b"] {
        let file = ManifestFile { name: name.to_owned(), len: 1, sha256: [0; 32] };
        let bytes = Manifest { mark: AppliedMark::default(), files: vec![file] }.encode();
        assert!(matches!(Manifest::decode(&bytes), Err(StorageError::Corrupt { .. })), "{name:?}");
    }
}
