//! The seeds, keys and audit records of edges.

use conclave_domain::apply::apply_in_memory;
use conclave_domain::journal::MemoryArchive;
use conclave_domain::model::audit::{AuditTexts, EDGE_SEQUENCE_MAX, is_edge_source};
use conclave_domain::model::command::{Actor, Command, Envelope};
use conclave_domain::model::edge::{EdgeCommand, EdgePhase};
use conclave_domain::model::event::Event;
use conclave_domain::model::feature_level::NEWEST;
use conclave_domain::model::journal::JournalCommand;
use conclave_domain::model::outcome::{Outcome, Rejection, Reply};
use conclave_domain::model::records::{Digest, RequestId};
use conclave_domain::state::State;
use conclave_domain::types::id::Id;
use conclave_domain::types::time::{LogIndex, Timestamp};

use crate::founding::state_at_level;
use crate::support::{account, api_key, id, signing_key};

const TOKEN: Digest = Digest([1; 32]);
const KEY: Digest = Digest([2; 32]);
const OTHER: Digest = Digest([3; 32]);
const EXPIRY: Timestamp = Timestamp(600_000);
const REFUSED: Reply = Err(Rejection::Unauthenticated);

struct Log {
    state: State,
    archive: MemoryArchive,
    index: u64,
    now: Timestamp,
}

fn host() -> Id {
    id("host:branch")
}

impl Log {
    fn with_invited_edge() -> Self {
        let (state, archive) = (state_at_level(NEWEST), MemoryArchive::default());
        let mut log = Self { state, archive, index: 0, now: Timestamp(1) };
        let (account, signing_key, admin_key) = (account("demo"), signing_key("k"), api_key(1));
        log.execute(Command::CreateAccount { account, signing_key, admin_key }).unwrap();
        log.add(TOKEN, false).unwrap();
        log
    }

    fn with_joined_edge() -> Self {
        let mut log = Self::with_invited_edge();
        log.join(TOKEN, KEY).unwrap();
        log
    }

    fn execute(&mut self, body: Command) -> Reply {
        self.index += 1;
        let (request_id, at) = (RequestId(u128::from(self.index).to_be_bytes()), self.now);
        self.now = Timestamp(at.0 + 1);
        let envelope =
            Envelope { request_id, actor: Actor::Node, at, client_ip: String::new(), body };
        apply_in_memory(&mut self.state, &mut self.archive, LogIndex(self.index), &envelope).reply
    }

    fn change(&mut self, command: EdgeCommand) -> Reply {
        self.execute(Command::Edge(host(), command))
    }

    fn add(&mut self, token: Digest, replaces: bool) -> Reply {
        let (names, api_key) = (vec!["branch.example".into()], api_key(2));
        self.change(EdgeCommand::Add { names, token, expires_at: EXPIRY, api_key, replaces })
    }

    fn join(&mut self, token: Digest, key: Digest) -> Reply {
        self.change(EdgeCommand::Join { token, key })
    }

    fn append(&mut self, key: Digest, first: u64, count: usize) -> Reply {
        let texts = AuditTexts::uncompressed(&vec!["{}"; count]);
        self.execute(Command::ChainEdgeAudit { host: host(), key, first, lost: 0, texts })
    }

    fn change_policy(&mut self, changes: Vec<Event>) {
        let (account, required_privileges) = (account("demo"), Vec::new());
        let based_on = self.state.account(&account).unwrap().revision.into();
        self.execute(Command::ChangeAccount { account, required_privileges, changes, based_on })
            .unwrap();
    }

    fn delete_host(&mut self) {
        self.change_policy(vec![
            Event::RoleRemoved { role: host() },
            Event::ResourceRemoved { resource: host() },
        ]);
        assert_eq!((self.state.role(&host()), self.state.edge(&host())), (None, None));
    }

    fn source(&self) -> u64 {
        self.state.edge(&host()).unwrap().audit_source
    }

    #[track_caller]
    fn assert_is_no_key(&mut self, key: Digest) {
        assert_eq!(self.change(EdgeCommand::Certify { key, expires_at: EXPIRY }), REFUSED);
        assert_eq!(self.append(key, 1, 1), REFUSED);
    }

    #[track_caller]
    fn assert_gives_nothing(&mut self, digest: Digest) {
        self.assert_is_no_key(digest);
        assert_eq!(self.join(digest, Digest([9; 32])), REFUSED);
    }
}

#[test]
fn seed_is_no_key_and_can_be_used_once() {
    let mut log = Log::with_invited_edge();
    log.assert_is_no_key(TOKEN);
    log.assert_gives_nothing(OTHER);
    log.join(TOKEN, KEY).unwrap();
    log.assert_gives_nothing(TOKEN);
    assert_eq!(log.join(KEY, OTHER), REFUSED);
    log.change(EdgeCommand::Certify { key: KEY, expires_at: EXPIRY }).unwrap();
    let edge = log.state.edge(&host()).unwrap();
    assert_eq!((edge.phase, edge.certificate_expires_at), (EdgePhase::Joined, Some(EXPIRY)));
}

#[test]
fn seed_expires() {
    for (now, reply) in [(Timestamp(EXPIRY.0 - 1), Ok(Outcome::Done)), (EXPIRY, REFUSED)] {
        let mut log = Log { now, ..Log::with_invited_edge() };
        assert_eq!(log.join(TOKEN, KEY), reply);
    }
}

#[test]
fn revocation_and_removal_end_the_seed_and_the_key_and_keep_the_host() {
    for command in [EdgeCommand::Revoke, EdgeCommand::Remove] {
        for (mut log, digest) in [(Log::with_invited_edge(), TOKEN), (Log::with_joined_edge(), KEY)]
        {
            log.change(command.clone()).unwrap();
            log.assert_gives_nothing(digest);
            assert!(log.state.role(&host()).is_some());
        }
    }
}

#[test]
fn joined_edge_is_replaced_only_on_request_and_then_has_a_new_audit_source() {
    let mut log = Log::with_joined_edge();
    let source = log.source();
    assert!(matches!(log.add(OTHER, false), Err(Rejection::Exists { .. })));
    log.add(OTHER, true).unwrap();
    log.assert_gives_nothing(KEY);
    assert_ne!(log.source(), source);
}

#[test]
fn old_key_gets_nothing_from_a_host_that_is_created_again() {
    let mut log = Log::with_joined_edge();
    let source = log.source();
    log.delete_host();
    let policy = None;
    log.change_policy(vec![
        Event::RoleAdded { role: host(), policy: policy.clone() },
        Event::ResourceAdded { resource: host(), owner: id("user:admin"), policy },
    ]);
    log.assert_gives_nothing(KEY);
    log.add(OTHER, false).unwrap();
    log.assert_gives_nothing(KEY);
    assert_ne!(log.source(), source);
}

#[test]
fn undo_of_a_deletion_restores_the_host_but_not_the_key_of_its_edge() {
    let mut log = Log::with_joined_edge();
    log.delete_host();
    log.execute(Command::Journal(JournalCommand::Undo(LogIndex(log.index)))).unwrap();
    assert!(log.state.role(&host()).is_some());
    log.assert_gives_nothing(KEY);
}

#[test]
fn resent_batch_enters_the_chain_once_under_the_source_of_its_edge() {
    let mut log = Log::with_joined_edge();
    // A batch, the same one, one that overlaps it, one after a gap, and the next one.
    for (first, count, last) in [(1, 2, 2), (1, 2, 2), (2, 2, 2), (4, 1, 2), (3, 1, 3)] {
        assert_eq!(log.append(KEY, first, count), Ok(Outcome::AuditAppended { last }));
        assert_eq!(log.state.audit_head().last, last);
    }
    assert!(is_edge_source(log.source()));
    assert_eq!(Vec::from_iter(log.state.last_audit_sequences().clone()), [(log.source(), 3)]);
    assert!(matches!(log.append(KEY, EDGE_SEQUENCE_MAX + 1, 1), Err(Rejection::Invalid(_))));
}
