//! Data directories, log records and commands shared by the tests.

use std::path::Path;
use std::sync::Arc;

use conclave_domain::model::audit::AuditTexts;
use conclave_domain::model::command::{self, Actor, Command, Envelope, LoadMode};
use conclave_domain::model::event::Event;
use conclave_domain::model::feature_level::NEWEST;
use conclave_domain::model::records::{
    ClusterMember, Digest, Fingerprint, JoinToken, MemberRole, NewApiKey, RequestId, Revision,
    Sealed, SigningKey,
};
use conclave_domain::types::id::{AccountName, Id, ResourceKind};
use conclave_domain::types::time::Timestamp;
use conclave_storage::disk::sim::SimDisk;
use conclave_storage::{CommittedEntry, Datadir, EntryKind, FailPoints, LogRecord, StateStore};

/// A data directory on a simulated disk, with its own fail points.
pub(crate) fn simulated_datadir(disk: &SimDisk) -> (Datadir, FailPoints) {
    let points = FailPoints::new();
    let disk = Arc::new(disk.clone());
    let datadir = Datadir::on_disk(disk, Path::new("/node"), points.clone()).unwrap();
    (datadir, points)
}

/// A data directory on the real disk.
pub(crate) fn real_datadir(root: &Path) -> Datadir {
    Datadir::open(root, FailPoints::new()).unwrap()
}

/// A log entry that says what it is.
pub(crate) fn record(index: u64) -> LogRecord {
    LogRecord {
        index,
        log_id: format!("id-{index}").into_bytes().into(),
        payload: format!("payload of {index}").into_bytes().into(),
    }
}

/// Log entries of a range.
pub(crate) fn records(range: std::ops::RangeInclusive<u64>) -> Vec<LogRecord> {
    range.map(record).collect()
}

/// The name of an account.
pub(crate) fn account(name: &str) -> AccountName {
    AccountName::new(name).unwrap()
}

/// An id in the account `acme`.
pub(crate) fn id(kind: ResourceKind, identifier: &str) -> Id {
    Id::new(account("acme"), kind, identifier).unwrap()
}

/// The variable that the secret tests write to.
pub(crate) fn variable() -> Id {
    id(ResourceKind::Variable, "db/password")
}

pub(crate) fn api_key(byte: u8) -> NewApiKey {
    NewApiKey { sealed: Sealed(vec![byte; 40]), digest: Digest([byte; 32]) }
}

pub(crate) fn command_entry(index: u64, actor: Actor, body: Command) -> CommittedEntry {
    let mut request = [0; 16];
    request[..8].copy_from_slice(&index.to_be_bytes());
    let envelope = Envelope {
        request_id: RequestId(request),
        actor,
        at: Timestamp(1_700_000_000_000 + i64::try_from(index).unwrap()),
        client_ip: "192.0.2.7".to_owned(),
        body,
    };
    CommittedEntry {
        index,
        log_id: format!("id-{index}").into_bytes().into(),
        kind: EntryKind::Command(command::codec::encode(&envelope).into()),
    }
}

/// Raft's first entry.
pub(crate) fn membership(index: u64) -> CommittedEntry {
    let kind = EntryKind::Membership(format!("members at {index}").into_bytes().into());
    CommittedEntry { index, log_id: format!("id-{index}").into_bytes().into(), kind }
}

/// Creates the account `acme`.
pub(crate) fn create_account(index: u64) -> CommittedEntry {
    let signing_key =
        SigningKey { id: "kid".to_owned(), public: vec![1; 20], private: Sealed(vec![2; 60]) };
    let body =
        Command::CreateAccount { account: account("acme"), signing_key, admin_key: api_key(3) };
    command_entry(index, Actor::Node, body)
}

/// Declares the variable of [`variable`].
pub(crate) fn declare_variable(index: u64, based_on: Revision) -> CommittedEntry {
    let policy = id(ResourceKind::Policy, "root");
    let changes = vec![Event::ResourceAdded {
        resource: variable(),
        owner: id(ResourceKind::User, "admin"),
        policy: Some(policy.clone()),
    }];
    let body = Command::LoadPolicy {
        policy,
        mode: LoadMode::Append,
        text: "- !variable db/password".to_owned(),
        text_sha256: "00".repeat(32),
        changes,
        based_on: based_on.into(),
    };
    command_entry(index, Actor::Role(id(ResourceKind::User, "admin")), body)
}

/// Sets the variable of [`variable`] to a sealed value that names the entry.
pub(crate) fn set_secret(index: u64) -> CommittedEntry {
    let mut fingerprint = [0; 16];
    fingerprint[..8].copy_from_slice(&index.to_be_bytes());
    let body = Command::SetSecret {
        resource: variable(),
        value: Sealed(format!("sealed {index}").into_bytes()),
        fingerprint: Fingerprint(fingerprint),
    };
    command_entry(index, Actor::Role(id(ResourceKind::User, "admin")), body)
}

/// Issues a join token, with an audit record in the same entry.
pub(crate) fn issue_token_with_audit(index: u64) -> CommittedEntry {
    let token = JoinToken {
        name: "audited".to_owned(),
        role: MemberRole::Voter,
        expires_at: Timestamp(1_800_000_000_000),
        cidr: Vec::new(),
    };
    let command = Box::new(Command::IssueJoinToken { digest: Digest([7; 32]), token });
    let records = vec![AuditTexts::uncompressed(&["{\"operation\":\"rotate\"}"])];
    command_entry(index, Actor::Node, Command::WithAudit { node: 1, records, command })
}

/// Issues a join token of its own.
pub(crate) fn issue_token(index: u64) -> CommittedEntry {
    let mut digest = [0; 32];
    digest[..8].copy_from_slice(&index.to_be_bytes());
    let token = JoinToken {
        name: format!("node-{index}"),
        role: MemberRole::Voter,
        expires_at: Timestamp(1_800_000_000_000),
        cidr: Vec::new(),
    };
    command_entry(index, Actor::Node, Command::IssueJoinToken { digest: Digest(digest), token })
}

/// Raises the feature level of the cluster.
pub(crate) fn raise_level(index: u64, level: u32) -> CommittedEntry {
    command_entry(index, Actor::Node, Command::RaiseLevel { level })
}

/// Makes node 1 the only member.
pub(crate) fn only_member(index: u64) -> CommittedEntry {
    let member = ClusterMember {
        name: "n1".to_owned(),
        role: MemberRole::Voter,
        node_key: [7; 32],
        peer_address: "192.0.2.7:7443".to_owned(),
        api_url: "https://192.0.2.7".to_owned(),
    };
    command_entry(index, Actor::Node, Command::RefoundCluster { node: 1, member })
}

/// Puts these records of node 1 into the audit chain, as its first.
pub(crate) fn append_audit(index: u64, records: &[&str]) -> CommittedEntry {
    let records = records.iter().map(|text| (*text).to_owned()).collect();
    let body = Command::AppendAudit { node: 1, first: 1, lost: 0, records };
    command_entry(index, Actor::Node, body)
}

/// Founds a cluster at the newest feature level, with the account and its variable. Returns the entries that it applied;
/// the next index is 5.
pub(crate) fn create_account_and_variable(store: &StateStore) -> Vec<CommittedEntry> {
    let founding = [membership(0), raise_level(1, NEWEST), create_account(2)];
    store.apply(&founding).unwrap();
    let revision = store.read(|view| view.state.account(&account("acme")).unwrap().revision);
    let writes = [declare_variable(3, revision), set_secret(4)];
    store.apply(&writes).unwrap();
    assert!(store.read(|view| view.state.secret(&variable()).is_some()), "the founding failed");
    founding.into_iter().chain(writes).collect()
}

/// The entries that [`create_account_and_variable`] applies.
pub(crate) fn account_and_variable_entries() -> Vec<CommittedEntry> {
    create_account_and_variable(&StateStore::open(&simulated_datadir(&SimDisk::new(0)).0).unwrap())
}

/// Forgets history before an index.
pub(crate) fn forget_history(index: u64, before: u64) -> CommittedEntry {
    command_entry(index, Actor::Node, Command::ForgetHistory { before })
}
