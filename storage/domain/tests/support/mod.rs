//! Sample values of every command, event and reply, with lists of all variants that the compiler
//! keeps complete.

use conclave_domain::model::access_request::AccessCommand;
use conclave_domain::model::audit::{AuditCheckpoint, AuditTexts};
use conclave_domain::model::cluster::{ClusterCommand, ClusterEvent};
use conclave_domain::model::cluster_ca::{
    CLUSTER_CA, CLUSTER_CERT, Certificate, CertificateKey, CertificateOrigin, RenewalStatus,
};
use conclave_domain::model::command::{
    Actor, Command, Envelope, LoadMode, Proof, RequiredPrivilege,
};
use conclave_domain::model::edge::EdgeCommand;
use conclave_domain::model::event::Event;
use conclave_domain::model::factor::{Factor, FactorEvent, FactorKind, Totp};
use conclave_domain::model::identity::IdentityCommand;
use conclave_domain::model::journal::{JournalCommand, JournalEvent};
use conclave_domain::model::keys::{KeyCommand, KeyEvent};
use conclave_domain::model::kv::{KvCommand, KvEvent};
use conclave_domain::model::lease::{LeaseCommand, LeaseEvent};
use conclave_domain::model::outcome::reason::Reason;
use conclave_domain::model::outcome::{Outcome, Rejection, Reply};
use conclave_domain::model::pki::acme::command::{AcmeCommand, AcmeEvent};
use conclave_domain::model::pki::certificate_command::{CertificateCommand, CertificateEvent};
use conclave_domain::model::pki::command::{CaCommand, CaEvent};
use conclave_domain::model::pki::records::{GenerationId, LeafId};
use conclave_domain::model::pki::rows::CaSecret;
use conclave_domain::model::records::{
    Annotation, ClusterMember, Digest, Fingerprint, IssuerKey, JoinToken, MemberRole,
    MembershipKey, NewApiKey, PermissionKey, RejectedRotation, RequestId, ResealedValue, Revision,
    Sealed, SealedLocation, SigningKey, Version, WrappedKeyring,
};
use conclave_domain::model::retention_time::{Cause, Position, RetentionTimeCommand, TimeMark};
use conclave_domain::model::secret_id::{Accessor, NewSecretIds, SecretIdDigest, SecretIdKey};
use conclave_domain::model::site::SiteCommand;
use conclave_domain::model::stage::{Part, StageCommand, StageId};
use conclave_domain::model::user::{UserAction, UserCommand};
use conclave_domain::model::webhook::WebhookCommand;
use conclave_domain::types::id::{AccountName, Id, ResourceKind};
use conclave_domain::types::time::LogIndex;
use conclave_domain::types::time::Timestamp;

mod access;
pub(crate) mod acme;
pub(crate) mod certificates;
mod cluster;
mod delivery;
mod edges;
mod identities;
mod journal;
mod keys;
mod preconditions;
pub(crate) mod service_ca;
mod sites;

use service_ca::{ca_commands, ca_events, ca_id};

/// Defines a list of an enum's variants and a function that returns a value's variant name. Does
/// not compile if a variant is missing.
macro_rules! variants {
    ($names:ident, $name:ident, $type:ident: $($variant:ident),* $(,)?) => {
        variants!($names, $name, $type, "": $($variant),*);
    };
    ($names:ident, $name:ident, $type:ident, $prefix:literal: $($variant:ident),* $(,)?) => {
        pub(crate) const $names: &[&str] = &[$(concat!($prefix, stringify!($variant))),*];
        pub(crate) fn $name(value: &$type) -> &'static str {
            match value {
                $($type::$variant { .. } => concat!($prefix, stringify!($variant)),)*
            }
        }
    };
}

variants!(TIME_CAUSES, time_cause_name, Cause, "RetentionTime": Uptime, Downtime, Correction);
variants!(ACCESS_COMMANDS, access_command_name, AccessCommand, "Access":
    Request, Grant, Approve, Deny, End, Expire, ApproveConfirmed, DenyWithReason,
);
variants!(WEBHOOK_COMMANDS, webhook_command_name, WebhookCommand, "Webhook": Set, Delete, Test, Record);
variants!(IDENTITY_COMMANDS, identity_command_name, IdentityCommand, "Identity":
    Bind, CreateUser, Rebind, Unbind, Confirm,
);
variants!(EDGE_COMMANDS, edge_command_name, EdgeCommand, "Edge": Add, Join, Certify, Revoke, Remove);
variants!(STAGE_COMMANDS, stage_command_name, StageCommand, "Stage": Add, Commit, Discard);
variants!(CLUSTER_COMMANDS, cluster_command_name, ClusterCommand, "Cluster":
    ChangeSettings, RecordFiles, MoveMember,
);
variants!(CLUSTER_EVENTS, cluster_event_name, ClusterEvent, "Cluster":
    SettingChanged, FileRecorded, MemberMoved,
);
variants!(USER_ACTIONS, user_action_name, UserAction, "User":
    SetDisabled, Invite, AcceptInvitation, ResetPassword, Enroll, RemoveFactor, UseCode,
);
variants!(FACTOR_EVENTS, factor_event_name, FactorEvent, "Factor":
    Enrolled, Removed, CodeAccepted, CodeRejected,
);
variants!(SITE_COMMANDS, site_command_name, SiteCommand, "Sites":
    Name, Switch, SetLease, ResumeLease, Promote,
);
variants!(JOURNAL_COMMANDS, journal_command_name, JournalCommand, "Journal":
    Undo, Destroy, DestroyDeleted, Expire, Reseal, Move, UndoMove,
);
variants!(JOURNAL_EVENTS, journal_event_name, JournalEvent, "Journal":
    Undone, Restored, Destroyed, DeletedDestroyed, AvailabilityChanged, Moved,
);
variants!(KV_COMMANDS, kv_command_name, KvCommand, "Kv":
    Write, SetMetadata, Purge, Delete, ChangeVersions, ChangeMetadata, Configure,
);
variants!(KV_EVENTS, kv_event_name, KvEvent, "Kv":
    Written, MetadataSet, Purged, WrittenEmpty, VersionsChanged, SettingsSet, Configured,
);
variants!(LEASE_COMMANDS, lease_command_name, LeaseCommand, "Lease":
    Create, Renew, Revoke, Forget, Advance, ExtendToken, CreateForToken,
);
variants!(LEASE_EVENTS, lease_event_name, LeaseEvent, "Lease":
    Changed, Removed, TokenExtended, TokenExpired, TokenCounted, TokenStored, TokenRemoved,
);
variants!(KEY_COMMANDS, key_command_name, KeyCommand, "Keys":
    RotateRoot, RotateSigningKeys, RotateAll, CompleteRecovery, Dismiss, RemovePassword, ResetAdmin,
    ReplaceRecoverySet, RemoveRecoverySet,
);
variants!(KEY_EVENTS, key_event_name, KeyEvent, "Keys":
    RootRotated, SigningKeyRotated, RecoveryStarted, RecoveryCompleted, Dismissed, PasswordRemoved,
    RecoverySetReplaced, RecoverySetRemoved,
);
variants!(CA_COMMANDS, ca_command_name, CaCommand:
    PublishGeneration, Configure, ReplaceIntermediate, RemoveGeneration, Issue,
    PublishRevocationList, ReportFailure, SweepCertificates, ChangeIntention, Certificate, Acme,
);
variants!(CA_EVENTS, ca_event_name, CaEvent:
    GenerationPublished, Configured, GenerationActivated, IntermediateReplaced, GenerationRemoved,
    CertificateIssued, RevocationListPublished, FailureReported, CertificatesSwept,
    IntentionChanged, Certificate, Acme,
);
variants!(CERTIFICATE_COMMANDS, certificate_command_name, CertificateCommand, "DeclaredCa":
    Issue, IssueDeclared, WriteRoots, ReportDeclaration, RenewDeclaration, ForgetDeclaration,
    RecordShown, Sweep, AddJwtKey, RemoveJwtKey, SetSigningRequest, RemoveCa,
);
variants!(CERTIFICATE_EVENTS, certificate_event_name, CertificateEvent, "DeclaredCa":
    Issued, DeclarationSet, JwtKeySet, SigningRequestSet, CaRemoved,
);
variants!(ACME_COMMANDS, acme_command_name, AcmeCommand, "Acme":
    AddBinding, RemoveBinding, Register, ChangeAccount, ChangeKey, Order, Authorize, SpendToken,
    Sweep, AddOwnBinding, DeactivateAccount,
);
variants!(ACME_EVENTS, acme_event_name, AcmeEvent, "Acme":
    BindingSet, AccountSet, OrderSet, Spent, Swept,
);
variants!(OUTCOMES, outcome_name, Outcome:
    Done, SecretSet, PolicyLoaded, MemberAdmitted, HostFactoryTokensIssued, AuditAppended,
);
variants!(REJECTIONS, rejection_name, Rejection:
    NotFound, Forbidden, Unauthenticated, NoCredentials, Stale, Exists, Invalid, JoinTokenRefused,
    UndoConflict, UndoExpired, VersionMismatch, LeaseNotFound, LeaseLimit, IssuerInUse,
);

/// The variant name of a reply's outcome or rejection.
pub(crate) fn reply_name(reply: &Reply) -> &'static str {
    match reply {
        Ok(outcome) => outcome_name(outcome),
        Err(rejection) => rejection_name(rejection),
    }
}

pub(crate) fn account(name: &str) -> AccountName {
    AccountName::new(name).unwrap()
}

/// Parses an id; the default account is `demo`.
pub(crate) fn id(text: &str) -> Id {
    let with_account = match text.split(':').next().unwrap().parse::<ResourceKind>() {
        Ok(_) => format!("demo:{text}"),
        Err(_) => text.to_owned(),
    };
    with_account.parse().unwrap_or_else(|error| panic!("{text}: {error}"))
}

pub(crate) fn api_key(seed: u8) -> NewApiKey {
    NewApiKey { sealed: Sealed(vec![seed; 5]), digest: Digest([seed; 32]) }
}

pub(crate) fn keyring() -> WrappedKeyring {
    WrappedKeyring { generation: 3, wrapped: Sealed(vec![1, 2, 3]) }
}

pub(crate) fn signing_key(id: &str) -> SigningKey {
    SigningKey { id: id.to_owned(), public: vec![4, 5], private: Sealed(vec![6, 7]) }
}

pub(crate) fn join_token(name: &str) -> JoinToken {
    JoinToken {
        name: name.to_owned(),
        role: MemberRole::Follower,
        expires_at: Timestamp(1_700_000_600_000),
        cidr: Vec::new(),
    }
}

pub(crate) fn create_tokens(uses: Option<u32>) -> Command {
    Command::CreateHostFactoryTokens {
        factory: id("host_factory:app/hf"),
        tokens: vec![api_key(4), api_key(5)],
        cidr: vec!["10.0.0.0/24".parse().unwrap()],
        expires_at: Timestamp(1_700_000_600_000),
        uses,
    }
}

pub(crate) fn tokens_issued(uses: Option<u32>) -> Event {
    Event::HostFactoryTokensIssued {
        factory: id("host_factory:app/hf"),
        tokens: vec![api_key(4), api_key(5)],
        cidr: vec!["10.0.0.0/24".parse().unwrap()],
        expires_at: Timestamp(1_700_000_600_000),
        uses,
    }
}

pub(crate) fn join_token_with_cidrs(name: &str) -> JoinToken {
    let cidr = ["10.0.0.0/24", "2001:db8::/32"].map(|range| range.parse().unwrap());
    JoinToken { cidr: cidr.to_vec(), ..join_token(name) }
}

pub(crate) fn member(name: &str, role: MemberRole) -> ClusterMember {
    ClusterMember {
        name: name.to_owned(),
        role,
        node_key: [name.as_bytes()[0]; 32],
        peer_address: "10.0.0.1:7443".to_owned(),
        api_url: "https://one.example:8443".to_owned(),
    }
}

pub(crate) fn issuer_key() -> IssuerKey {
    IssuerKey { account: account("demo"), issuer: "aws-1".to_owned() }
}

pub(crate) fn checkpoint() -> AuditCheckpoint {
    AuditCheckpoint {
        number: 300,
        hash: Digest([1; 32]),
        at: Timestamp(1_700_000_000_123),
        key: [2; 32],
        signature: [3; 64],
    }
}
pub(crate) fn certificate_key(name: &str, generation: u32) -> CertificateKey {
    CertificateKey { name: name.to_owned(), generation }
}

pub(crate) fn certificate(issuer: Option<CertificateKey>) -> Certificate {
    Certificate {
        origin: CertificateOrigin::Internal,
        issuer,
        chain_pem: "-----BEGIN CERTIFICATE-----".to_owned(),
        key: Sealed(vec![1, 2, 3]),
        names: vec!["secrets.example.com".to_owned(), "10.0.0.1".to_owned()],
        configured_names: vec!["secrets.example.com".to_owned()],
        nodes: vec!["f1".to_owned()],
        key_holders: vec![1, 300],
        not_before: Timestamp(1_700_000_000_000),
        not_after: Timestamp(1_702_592_000_000),
        renew_at: Timestamp(1_701_728_000_000),
    }
}

pub(crate) fn failed_renewal() -> RenewalStatus {
    RenewalStatus::Failed {
        reason: "no".to_owned(),
        attempts: 2,
        retry_at: Timestamp(1_700_000_600_000),
    }
}

pub(crate) fn membership_key() -> MembershipKey {
    MembershipKey { role: id("layer:app"), member: id("host:app/web"), ownership: false }
}

pub(crate) fn permission_key() -> PermissionKey {
    PermissionKey {
        resource: id("variable:app/pw"),
        role: id("layer:app"),
        privilege: "execute".to_owned(),
    }
}

pub(crate) fn envelope(body: Command) -> Envelope {
    Envelope {
        request_id: RequestId(*b"request-id-bytes"),
        actor: Actor::Role(id("user:admin")),
        at: Timestamp(1_700_000_000_123),
        client_ip: "192.0.2.7".to_owned(),
        body,
    }
}

/// A policy load with one change.
pub(crate) fn policy_load_with(change: Event) -> Envelope {
    envelope(Command::LoadPolicy {
        policy: id("policy:root"),
        mode: LoadMode::Update,
        text: String::new(),
        text_sha256: String::new(),
        changes: vec![change],
        based_on: Revision(1).into(),
    })
}

/// One envelope for every command, with both kinds of actor and proof.
pub(crate) fn envelopes() -> Vec<Envelope> {
    let root = id("policy:root");
    let bodies = vec![
        Command::InstallKeyring { keyring: keyring() },
        Command::CreateAccount {
            account: account("demo"),
            signing_key: signing_key("k1"),
            admin_key: api_key(9),
        },
        Command::LoadPolicy {
            policy: root,
            mode: LoadMode::Replace,
            text: "- !variable pw\n".to_owned(),
            text_sha256: "ab".repeat(32),
            changes: vec![Event::RoleRemoved { role: id("host:app/web") }],
            based_on: Revision(300).into(),
        },
        Command::SetSecret {
            resource: id("variable:app/pw"),
            value: Sealed(vec![0, 255, 1]),
            fingerprint: Fingerprint([8; 16]),
        },
        Command::ExpireSecret { resource: id("variable:app/pw") },
        Command::RotateApiKey {
            role: id("host:app/web"),
            key: api_key(2),
            proof: Proof::Credentials(Digest([7; 32])),
        },
        Command::ChangePassword {
            role: id("user:alice"),
            password_hash: "$argon2id$v=19$hash".to_owned(),
            proof: Proof::Token,
        },
        Command::AddMember { role: id("group:ops"), member: id("user:alice") },
        Command::RemoveMember { role: id("group:ops"), member: id("user:alice") },
        Command::IssueJoinToken { digest: Digest([3; 32]), token: join_token("two") },
        Command::AdmitMember {
            token: Some(Digest([3; 32])),
            member: member("two", MemberRole::Follower),
        },
        Command::RemoveMemberNode { node: 70_000 },
        Command::DeleteAccount { account: account("demo") },
        create_tokens(None),
        Command::RevokeHostFactoryToken { digest: Digest([4; 32]) },
        Command::EnrolHost {
            token: Digest([4; 32]),
            host: id("host:app/web"),
            key: api_key(2),
            annotations: vec![("os".to_owned(), "linux".to_owned())],
        },
        Command::SweepHostFactoryTokens,
        Command::ToggleAuthenticator {
            webservice: id("webservice:conjur/authn-jwt/ci"),
            enabled: true,
        },
        Command::ChangeAccount {
            account: account("demo"),
            required_privileges: vec![RequiredPrivilege {
                privilege: "create".to_owned(),
                resource: id("policy:app"),
            }],
            changes: vec![Event::IssuerRemoved { key: issuer_key() }],
            based_on: Revision(300).into(),
        },
        Command::RotateSecret {
            resource: id("variable:app/pw"),
            expected_version: Version(21),
            value: Sealed(vec![0, 255, 1]),
            fingerprint: Fingerprint([8; 16]),
            expires_at: Timestamp(1_767_225_600_000),
        },
        Command::AppendAudit {
            node: 70_000,
            first: 258,
            lost: 2,
            records: vec!["{\"seq\":258}".to_owned(), "{\"seq\":259}".to_owned()],
        },
        Command::CheckpointAudit { checkpoint: checkpoint() },
        Command::TrimAudit { first: 300, base: Digest([6; 32]) },
        Command::InstallCertificates {
            certificates: vec![(
                certificate_key(CLUSTER_CERT, 2),
                certificate(Some(certificate_key(CLUSTER_CA, 1))),
            )],
        },
        Command::MarkCertificate {
            key: certificate_key(CLUSTER_CERT, 2),
            status: failed_renewal(),
        },
        Command::RetireCertificate { key: certificate_key("root", 1) },
        Command::Reseal { values: resealed() },
        Command::ChainAudit {
            node: 70_000,
            first: 258,
            lost: 2,
            texts: AuditTexts::uncompressed(&["{\"seq\":258}", "{\"seq\":259}"]),
        },
        Command::RefoundCluster { node: 70_000, member: member("two", MemberRole::Voter) },
        Command::RaiseLevel { level: 300 },
        Command::IssueJoinToken { digest: Digest([3; 32]), token: join_token_with_cidrs("two") },
        create_tokens(Some(300)),
        Command::ForgetHistory { before: 300 },
        Command::AsMember {
            incarnation: None,
            groups: vec![id("group:conjur/authn-oidc/okta/groups/eng")],
            command: Box::new(Command::ExpireSecret { resource: id("variable:app/pw") }),
        },
        Command::WithAudit {
            node: 70_000,
            records: vec![AuditTexts::uncompressed(&["{\"operation\":\"rotate\"}"])],
            command: Box::new(Command::ExpireSecret { resource: id("variable:app/pw") }),
        },
        Command::Reseal { values: resealed_by_service_ca() },
    ];
    let of_cas = ca_commands().into_iter().map(Command::ServiceCa);
    let mut envelopes: Vec<Envelope> = bodies
        .into_iter()
        .chain(of_cas)
        .chain(keys::commands().map(Command::Keys))
        .chain([Command::ImportSecret {
            resource: id("variable:app/pw"),
            version: Version(300),
            value: Sealed(vec![0, 255, 1]),
            fingerprint: Fingerprint([8; 16]),
        }])
        .chain(journal::commands().map(Command::Journal))
        .chain(delivery::commands())
        .chain(sites::commands())
        .chain([Command::RetentionTime(retention_time_command())])
        .chain(cluster::commands().map(Command::Cluster))
        .chain([Command::ExpireSecret { resource: id("variable:app/pw") }
            .with_claims(vec![id("group:eng")], Some(Timestamp(1_700_000_000_123)))])
        .chain([delivery::folder_write(None)])
        .chain([Command::AddSecretIds(new_secret_ids()), Command::RevokeSecretId(secret_id_key())])
        .chain([Command::RecordRejectedRotation(
            id("variable:app/pw"),
            RejectedRotation { inputs: [6; 32], error: "too short".into() },
        )])
        .chain([Command::Keys(KeyCommand::ReplaceRecoverySet(keys::recovery_set()))])
        .chain([Command::Keys(KeyCommand::RemoveRecoverySet)])
        .chain(user_commands())
        .chain(access::commands())
        .chain(stage_commands().map(Command::Stage))
        .chain([Cause::Uptime, Cause::Correction { from: Timestamp(1_600_000_000_000) }].map(
            |cause| {
                Command::RetentionTime(RetentionTimeCommand { cause, ..retention_time_command() })
            },
        ))
        .chain(identities::commands())
        .chain([access::confirmed_approval(), identities::confirmation()])
        .chain(preconditions::commands())
        .chain([Command::MarkAuditDelivered(300)])
        .chain(journal::moves().map(Command::Journal))
        .chain([delivery::folder_write(Some("text"))])
        .chain(access::notifications())
        .chain(import_commands())
        .chain([delivery::lease_for_token()])
        .chain(edges::commands())
        .map(envelope)
        .collect();
    for (place, one) in envelopes.iter_mut().enumerate() {
        if place % 2 == 1 {
            one.actor = Actor::Node;
            one.client_ip = String::new();
        }
    }
    envelopes
}

fn import_commands() -> [Command; 2] {
    [
        Command::ImportHost {
            host: id("host:app/web"),
            factory: id("host_factory:app/hf"),
            key: api_key(2),
            restricted_to: vec!["192.0.2.0/24".parse().unwrap()],
            annotations: vec![("os".to_owned(), "linux".to_owned())],
        },
        Command::ImportApiKey(id("host:app/web"), api_key(3)),
    ]
}

fn stage_commands() -> [StageCommand; 3] {
    let stage = StageId([4; 16]);
    [
        StageCommand::Add(stage, 300, Part(vec![1, 2])),
        StageCommand::Commit(stage),
        StageCommand::Discard(stage),
    ]
}

/// One of every event.
pub(crate) fn events() -> Vec<Event> {
    let root = Some(id("policy:root"));
    let mut events = vec![
        Event::KeyringInstalled { keyring: keyring() },
        Event::AccountCreated {
            account: account("demo"),
            signing_key: signing_key("k1"),
            admin_key: api_key(9),
        },
        Event::RoleAdded { role: id("host:app/web"), policy: root.clone() },
        Event::RoleRemoved { role: id("host:app/web") },
        Event::ResourceAdded {
            resource: id("variable:app/pw"),
            owner: id("policy:app"),
            policy: root.clone(),
        },
        Event::OwnerChanged { resource: id("variable:app/pw"), owner: id("group:ops") },
        Event::ResourceRemoved { resource: id("variable:app/pw") },
        Event::MembershipAdded { key: membership_key(), admin_option: true, policy: None },
        Event::MembershipRemoved { key: membership_key() },
        Event::PermissionAdded { key: permission_key(), policy: root.clone() },
        Event::PermissionRemoved { key: permission_key() },
        Event::AnnotationSet {
            resource: id("variable:app/pw"),
            name: "description".to_owned(),
            annotation: Annotation { value: "the password".to_owned(), policy: root },
        },
        Event::AnnotationRemoved {
            resource: id("variable:app/pw"),
            name: "description".to_owned(),
        },
        Event::CredentialCreated {
            role: id("host:app/web"),
            key: api_key(2),
            restricted_to: vec!["10.0.0.0/24".parse().unwrap(), "::1/128".parse().unwrap()],
        },
        Event::RestrictionChanged { role: id("host:app/web"), restricted_to: Vec::new() },
        Event::ApiKeyRotated { role: id("host:app/web"), key: api_key(2) },
        Event::PasswordChanged {
            role: id("user:alice"),
            password_hash: "$argon2id$v=19$hash".to_owned(),
        },
        Event::PolicyLoaded {
            policy: id("policy:app"),
            version: 4,
            role: id("user:admin"),
            client_ip: "192.0.2.7".to_owned(),
            text: "- !variable pw\n".to_owned(),
            text_sha256: "ab".repeat(32),
        },
        Event::SecretVersionAdded {
            resource: id("variable:app/pw"),
            version: Version(21),
            fingerprint: Fingerprint([8; 16]),
            value: Some(Sealed(vec![0, 255, 1])),
        },
        Event::SecretExpired { resource: id("variable:app/pw") },
        Event::JoinTokenIssued { digest: Digest([3; 32]), token: join_token("two") },
        Event::MemberAdmitted {
            node: 5,
            member: member("two", MemberRole::Voter),
            token: Some(Digest([3; 32])),
        },
        Event::MemberRemoved { node: 5 },
        Event::AccountDeleted { account: account("demo") },
        tokens_issued(None),
        Event::HostFactoryTokenRevoked { digest: Digest([4; 32]) },
        Event::HostFactoryTokensExpired { digests: vec![Digest([4; 32]), Digest([5; 32])] },
        Event::AuthenticatorToggled {
            webservice: id("webservice:conjur/authn-jwt/ci"),
            enabled: true,
        },
        Event::IssuerSet {
            key: issuer_key(),
            kind: "aws".to_owned(),
            max_ttl: 3000,
            data: Some(Sealed(vec![0, 255, 1])),
        },
        Event::IssuerRemoved { key: issuer_key() },
        Event::SecretRotated {
            resource: id("variable:app/pw"),
            version: Version(22),
            fingerprint: Fingerprint([8; 16]),
            value: Some(Sealed(vec![0, 255, 1])),
            expires_at: Timestamp(1_767_225_600_000),
        },
        Event::AuditAppended {
            node: 70_000,
            first: 258,
            lost: 2,
            texts: AuditTexts::uncompressed(&["{\"seq\":258}", "{\"seq\":259}"]),
        },
        Event::AuditCheckpointed { checkpoint: checkpoint() },
        Event::AuditTrimmed { first: 300, base: Digest([6; 32]) },
        Event::CertificatesInstalled {
            certificates: vec![(certificate_key("root", 1), certificate(None))],
        },
        Event::CertificateMarked {
            key: certificate_key(CLUSTER_CERT, 2),
            status: RenewalStatus::Issuing,
        },
        Event::CertificateRetired { key: certificate_key("root", 1) },
        Event::Resealed { values: resealed() },
        Event::ClusterRefounded { node: 70_000, member: member("two", MemberRole::Voter) },
        Event::LevelRaised { level: 300 },
        Event::JoinTokenIssued { digest: Digest([3; 32]), token: join_token_with_cidrs("two") },
        tokens_issued(Some(300)),
        Event::HostFactoryTokenUsed { digest: Digest([4; 32]) },
        Event::Resealed { values: resealed_by_service_ca() },
    ];
    events.extend(ca_events().into_iter().map(|event| Event::ServiceCa(Box::new(event))));
    events.extend(keys::events().map(Event::Keys));
    events.extend(journal::events().map(Event::Journal));
    events.extend(delivery::events());
    events.push(sites::event());
    events.extend(cluster::events().map(|event| Event::Cluster(Box::new(event))));
    events
        .extend([Event::SecretIdsAdded(new_secret_ids()), Event::SecretIdRevoked(secret_id_key())]);
    events.push(Event::Keys(KeyEvent::RecoverySetReplaced(keys::recovery_set())));
    events.push(Event::Keys(KeyEvent::RecoverySetRemoved));
    events.push(access::event());
    events.push(Event::UserDisabled { role: id("user:bob"), disabled: true });
    let changes = [
        FactorEvent::Enrolled(totp_factor()),
        FactorEvent::Removed(Some([8; 16])),
        FactorEvent::CodeAccepted(9),
        FactorEvent::CodeRejected,
    ];
    events.extend(changes.map(|change| Event::Factor(id("user:bob"), change)));
    let location = SealedLocation::TotpSeed(id("user:bob"), [8; 16]);
    events.push(Event::Resealed {
        values: vec![ResealedValue { location, sealed: Sealed(vec![1]) }],
    });
    events.extend(identities::events());
    events.extend(delivery::token_events());
    events.push(edges::event());
    events
}

fn totp_factor() -> Factor {
    let totp = Totp { seed: Sealed(vec![1, 2]), last_step: 3, failures: 0, blocked_at: None };
    let (name, kind) = ("phone".to_owned(), FactorKind::Totp(totp));
    Factor { id: [8; 16], name, created_at: Timestamp(9), kind }
}

fn user_commands() -> [Command; 7] {
    let key = || NewApiKey { sealed: Sealed(vec![1, 2]), digest: Digest([3; 32]) }.into();
    let password_hash = "$argon2id$x".to_owned();
    let accept = UserAction::AcceptInvitation { invited_with: [4; 32], key: key(), password_hash };
    [
        UserAction::SetDisabled(true),
        UserAction::Invite(key()),
        accept,
        UserAction::ResetPassword(key()),
        UserAction::Enroll {
            factor: totp_factor(),
            logged_in_with: [4; 32],
            has_second_factor: true,
            key: key(),
        },
        UserAction::RemoveFactor(Some([8; 16])),
        UserAction::UseCode { factor: [8; 16], step: Some(9) },
    ]
    .map(|action| Command::User(UserCommand { user: id("user:bob"), action }))
}

fn new_secret_ids() -> NewSecretIds {
    let digests = vec![(Accessor([1; 16]), SecretIdDigest([2; 32]))];
    NewSecretIds { host: id("host:h"), digests, expires_at: Some(Timestamp(3)) }
}

fn secret_id_key() -> SecretIdKey {
    SecretIdKey { host: id("host:h"), accessor: Accessor([1; 16]) }
}

/// As [`resealed`], for the locations of service CAs, which came later.
fn resealed_by_service_ca() -> Vec<ResealedValue> {
    let generation = GenerationId { ca: ca_id(), number: 2 };
    let leaf = LeafId { ca: ca_id(), profile: "web".to_owned() };
    let secrets =
        [CaSecret::Settings(ca_id()), CaSecret::GenerationKey(generation), CaSecret::LeafKey(leaf)];
    let locations = secrets.map(|secret| SealedLocation::ServiceCa(secret, Sealed(vec![6])));
    locations.map(|at| ResealedValue { location: at, sealed: Sealed(vec![1, 2, 3]) }).to_vec()
}

/// A resealed value for every kind of location.
fn resealed() -> Vec<ResealedValue> {
    let account = id("user:admin").account().clone();
    let key = IssuerKey { account: account.clone(), issuer: "aws-prod".to_owned() };
    let locations = [
        SealedLocation::SigningKey(account, "kid".to_owned()),
        SealedLocation::ApiKey(id("host:app/web"), Digest([7; 32])),
        SealedLocation::Secret(id("variable:app/pw"), Version(3), Fingerprint([9; 16])),
        SealedLocation::HostFactoryToken(Digest([8; 32])),
        SealedLocation::Issuer(key, Sealed(vec![4, 5])),
        SealedLocation::Certificate(certificate_key(CLUSTER_CERT, 2), Sealed(vec![6])),
    ];
    locations.map(|at| ResealedValue { location: at, sealed: Sealed(vec![1, 2, 3]) }).to_vec()
}

/// The event as read from history: without ciphertext and password hash.
#[expect(clippy::wildcard_enum_match_arm, reason = "the canary test covers all events")]
pub(crate) fn without_ciphertext(event: &Event) -> Event {
    let mut event = event.clone();
    match &mut event {
        Event::Factor(_, change) => *change = change.without_ciphertext(),
        Event::KeyringInstalled { keyring } => keyring.wrapped = Sealed(Vec::new()),
        Event::AccountCreated { signing_key, admin_key, .. } => {
            signing_key.private = Sealed(Vec::new());
            admin_key.sealed = Sealed(Vec::new());
        }
        Event::CredentialCreated { key, .. } | Event::ApiKeyRotated { key, .. } => {
            key.sealed = Sealed(Vec::new());
        }
        Event::PasswordChanged { password_hash, .. } => password_hash.clear(),
        Event::SecretVersionAdded { value, .. } | Event::SecretRotated { value, .. } => {
            *value = None;
        }
        Event::HostFactoryTokensIssued { tokens, .. } => {
            for token in tokens {
                token.sealed = Sealed(Vec::new());
            }
        }
        Event::IssuerSet { data, .. } => *data = None,
        Event::CertificatesInstalled { certificates } => {
            for (_, certificate) in certificates {
                certificate.key = Sealed(Vec::new());
            }
        }
        Event::Resealed { values } => {
            for value in values {
                value.sealed = Sealed(Vec::new());
                if let SealedLocation::Issuer(_, before)
                | SealedLocation::Certificate(_, before)
                | SealedLocation::ServiceCa(_, before) = &mut value.location
                {
                    *before = Sealed(Vec::new());
                }
            }
        }
        Event::Keys(event) => *event = event.without_ciphertext(),
        Event::ServiceCa(event) => **event = event.without_ciphertext(),
        _ => {}
    }
    event
}

/// One of every reply.
pub(crate) fn replies() -> Vec<Reply> {
    let resource = id("variable:app/pw");
    vec![
        Ok(Outcome::Done),
        Ok(Outcome::SecretSet { version: Version(21), added: true }),
        Ok(Outcome::PolicyLoaded { version: 4 }),
        Ok(Outcome::MemberAdmitted { node: 70_000 }),
        Ok(Outcome::HostFactoryTokensIssued { digests: vec![Digest([4; 32]), Digest([5; 32])] }),
        Ok(Outcome::AuditAppended { last: 70_000 }),
        Err(Rejection::NotFound { resource: resource.clone() }),
        Err(Rejection::Forbidden {
            role: id("user:alice"),
            privilege: "update".to_owned(),
            resource,
        }),
        Err(Rejection::Unauthenticated),
        Err(Rejection::NoCredentials { role: id("group:ops") }),
        Err(Rejection::Stale { planned: Revision(299), current: Revision(300) }),
        Err(Rejection::Exists { what: "account".to_owned(), id: "demo".to_owned() }),
        Err(Rejection::Invalid(Reason::from_text("why"))),
        Err(Rejection::JoinTokenRefused(Reason::from_text("expired"))),
        Err(Rejection::UndoConflict),
        Err(Rejection::UndoExpired),
        Err(Rejection::VersionMismatch),
        Err(Rejection::LeaseNotFound),
        Err(Rejection::LeaseLimit { limit: 500 }),
        Err(Rejection::IssuerInUse { issuer: "shop".to_owned() }),
    ]
}

fn retention_time_command() -> RetentionTimeCommand {
    let position = Position { entry: LogIndex(300), record: 4 };
    RetentionTimeCommand {
        time: Timestamp(5),
        mark: TimeMark { position, at: Timestamp(6) },
        cause: Cause::Downtime,
    }
}
