//! The rules of undo and destroy, and the stored form of the journal.

use std::fmt::Write as _;
use std::ops::ControlFlow;

use conclave_domain::journal::{Archive, TRASH_BYTES_MAX, check_trash_size};
use conclave_domain::model::command::{Actor, Command, LoadMode};
use conclave_domain::model::event::Event;
use conclave_domain::model::feature_level::{JOURNAL, NEWEST, REVOCATION};
use conclave_domain::model::journal::JournalCommand;
use conclave_domain::model::outcome::{self, Rejection};
use conclave_domain::model::records::{Fingerprint, PermissionKey, Sealed, Version};
use conclave_domain::types::id::Id;
use conclave_domain::types::time::LogIndex;
use conclave_storage::disk::sim::SimDisk;
use conclave_storage::engine::Profile;
use conclave_storage::keys::Table;
use conclave_storage::{Datadir, StateStore};

use crate::fixtures::{
    account, api_key, command_entry, create_account, membership, raise_level, simulated_datadir,
};
use crate::golden::{assert_golden, hex};

const SECRET: &str = "variable:app/x";

pub(crate) fn id(text: &str) -> Id {
    format!("acme:{text}").parse().unwrap()
}

/// Has the policy `app` of alice with [`SECRET`], whose value is `[1]`, and the user bob.
pub(crate) struct Node {
    pub(crate) store: StateStore,
    datadir: Datadir,
}

impl Node {
    pub(crate) fn new() -> Self {
        Self::at_level(NEWEST)
    }

    pub(crate) fn at_level(level: u32) -> Self {
        let (datadir, _) = simulated_datadir(&SimDisk::new(0));
        let node = Self { store: StateStore::open(&datadir).unwrap(), datadir };
        node.store.apply(&[membership(0), raise_level(1, level), create_account(2)]).unwrap();
        node.declare("policy:root", "user:alice", "user:admin");
        node.declare("policy:root", "user:bob", "user:admin");
        node.declare("policy:root", "policy:app", "user:alice");
        node.declare("policy:app", SECRET, "policy:app");
        node.set(vec![1]);
        node
    }

    pub(crate) fn run(&self, actor: Actor, command: Command) -> Result<LogIndex, Rejection> {
        let index = self.store.applied_index() + 1;
        let replies = self.store.apply(&[command_entry(index, actor, command)]).unwrap();
        outcome::codec::decode(&replies[0]).unwrap().map(|_| LogIndex(index))
    }

    pub(crate) fn load(&self, policy: &str, changes: Vec<Event>) -> Result<LogIndex, Rejection> {
        let based_on =
            self.store.read(|view| view.state.account(&account("acme")).unwrap().revision).into();
        let (policy, mode, text, text_sha256) =
            (id(policy), LoadMode::Update, String::new(), String::new());
        self.run(
            Actor::Node,
            Command::LoadPolicy { policy, mode, text, text_sha256, changes, based_on },
        )
    }

    pub(crate) fn declare(&self, branch: &str, name: &str, owner: &str) -> LogIndex {
        let (resource, policy) = (id(name), Some(id(branch)));
        let mut changes = Vec::new();
        if resource.kind().is_role() {
            changes.push(Event::RoleAdded { role: id(name), policy: policy.clone() });
        }
        if resource.kind().has_credentials() {
            changes.push(Event::CredentialCreated {
                role: id(name),
                key: api_key(5),
                restricted_to: Vec::new(),
            });
        }
        changes.push(Event::ResourceAdded { resource, owner: id(owner), policy });
        self.load(branch, changes).unwrap()
    }

    pub(crate) fn delete(&self, name: &str) -> Result<LogIndex, Rejection> {
        self.load("policy:root", vec![Event::ResourceRemoved { resource: id(name) }])
    }

    fn set(&self, value: Vec<u8>) {
        let fingerprint = Fingerprint([value[0]; 16]);
        self.run(
            Actor::Node,
            Command::SetSecret { resource: id(SECRET), value: Sealed(value), fingerprint },
        )
        .unwrap();
    }

    fn ask(&self, user: &str, command: JournalCommand) -> Result<LogIndex, Rejection> {
        self.run(Actor::Role(id(&format!("user:{user}"))), Command::Journal(command))
    }

    pub(crate) fn undo(&self, entry: LogIndex) -> Result<LogIndex, Rejection> {
        self.ask("admin", JournalCommand::Undo(entry))
    }

    fn first_value(&self) -> Option<u8> {
        self.store.read(|view| {
            view.secret_value(&id(SECRET), Version(1)).unwrap().map(|sealed| sealed.0[0])
        })
    }

    pub(crate) fn has_trash(&self, entry: LogIndex) -> bool {
        self.store.read(|view| !view.journal().trash(entry).unwrap().is_empty())
    }
}

#[test]
fn refilling_a_declared_variable_can_be_undone_and_redone() {
    let node = Node::new();
    let deletion = node.delete(SECRET).unwrap();
    node.declare("policy:app", SECRET, "policy:app");
    let mut entry = deletion;
    for expected in [Some(1), None, Some(1), None] {
        entry = node.ask("alice", JournalCommand::Undo(entry)).unwrap();
        assert_eq!((node.first_value(), node.has_trash(entry)), (expected, expected.is_none()));
    }
    assert_eq!(node.undo(deletion), Err(Rejection::UndoConflict));
}

#[test]
fn new_owner_of_a_reused_policy_name_cannot_reach_the_old_values() {
    let node = Node::new();
    let deletion = node.delete(SECRET).unwrap();
    node.delete("policy:app").unwrap();
    assert_eq!(node.undo(deletion), Err(Rejection::UndoConflict));
    node.declare("policy:root", "policy:app", "user:bob");
    for command in
        [JournalCommand::Undo(deletion), JournalCommand::DestroyDeleted(id(SECRET), vec![deletion])]
    {
        assert!(matches!(node.ask("bob", command), Err(Rejection::Forbidden { .. })));
    }
}

#[test]
fn restored_policy_does_not_govern_what_was_deleted_in_its_absence() {
    // The entry may be older than the feature level, and then names no incarnations.
    for level in [JOURNAL, NEWEST] {
        let node = Node::at_level(level);
        let first = node.delete("policy:app").unwrap();
        let declaration = node.declare("policy:root", "policy:app", "user:bob");
        node.declare("policy:app", SECRET, "policy:app");
        node.set(vec![2]);
        let of_bob = node.delete(SECRET).unwrap();
        if level < NEWEST {
            node.run(Actor::Node, Command::RaiseLevel { level: NEWEST }).unwrap();
        }
        node.undo(declaration).unwrap();
        node.undo(first).unwrap();
        for command in
            [JournalCommand::Undo(of_bob), JournalCommand::DestroyDeleted(id(SECRET), vec![of_bob])]
        {
            assert!(matches!(node.ask("alice", command), Err(Rejection::Forbidden { .. })));
        }
    }
}

fn folder_permit(path: &str) -> PermissionKey {
    let resource = id(&format!("folder:{path}"));
    PermissionKey { resource, role: id("user:bob"), privilege: "execute".into() }
}

fn share(node: &Node, branch: &str) -> LogIndex {
    let (key, policy) = (folder_permit("app"), Some(id(branch)));
    node.load(branch, vec![Event::PermissionAdded { key, policy }]).unwrap()
}

fn unshare(node: &Node, branch: &str) -> LogIndex {
    node.load(branch, vec![Event::PermissionRemoved { key: folder_permit("app") }]).unwrap()
}

#[test]
fn folder_permit_is_restored_but_not_into_the_next_policy_of_that_name() {
    let node = Node::new();
    let is_shared =
        || node.store.read(|view| view.state.permission(&folder_permit("app")).is_some());
    share(&node, "policy:app");
    node.ask("alice", JournalCommand::Undo(unshare(&node, "policy:app"))).unwrap();
    assert!(is_shared());
    let deletion = node.delete("policy:app").unwrap();
    assert!(!is_shared());
    node.undo(deletion).unwrap();
    assert_eq!((is_shared(), node.first_value()), (true, Some(1)));

    let revocation = unshare(&node, "policy:app");
    node.delete("policy:app").unwrap();
    node.declare("policy:root", "policy:app", "user:alice");
    assert_eq!((node.undo(revocation), is_shared()), (Err(Rejection::UndoConflict), false));
}

#[test]
fn deleted_value_is_not_restored_into_a_folder_that_its_restorer_has_shared_since() {
    let node = Node::new();
    let deletion = node.delete(SECRET).unwrap();
    share(&node, "policy:app");
    assert_eq!(node.ask("alice", JournalCommand::Undo(deletion)), Err(Rejection::UndoConflict));
    unshare(&node, "policy:app");
    // The owner of the branch cannot revoke this one.
    share(&node, "policy:root");
    assert_eq!(node.undo(deletion), Err(Rejection::UndoConflict));
    node.ask("alice", JournalCommand::Undo(deletion)).unwrap();

    let deletion = node.delete(SECRET).unwrap();
    unshare(&node, "policy:root");
    share(&node, "policy:root");
    node.undo(deletion).unwrap();
    assert_eq!(node.first_value(), Some(1));
}

#[test]
fn deltas_for_the_access_to_a_variable_have_the_permits_of_its_folders() {
    let node = Node::new();
    let entry = share(&node, "policy:app");
    for (resource, expected) in [("variable:app/a/b", 1), ("folder:app", 1), ("variable:b/c", 0)] {
        let mut count = 0;
        node.store.read(|view| {
            let (after, resource) = (LogIndex(entry.0 - 1), id(resource));
            let scan = view.journal().deltas(after, entry, Some(&resource), |_, delta| {
                count += delta.changes.len();
                Ok(ControlFlow::Continue(()))
            });
            scan.unwrap();
        });
        assert_eq!(count, expected, "{resource}");
    }
}

#[test]
fn undo_does_not_remove_a_later_value() {
    let node = Node::new();
    let restoration = node.undo(node.delete(SECRET).unwrap()).unwrap();
    node.set(vec![2]);
    assert_eq!(
        (node.undo(restoration), node.first_value()),
        (Err(Rejection::UndoConflict), Some(1))
    );
}

#[test]
fn address_restrictions_are_undone_without_changing_the_key() {
    let node = Node::new();
    let credential = || node.store.read(|view| view.state.credential(&id("user:bob")).cloned());
    let before = credential();
    let change = Event::RestrictionChanged {
        role: id("user:bob"),
        restricted_to: vec!["10.0.0.0/8".parse().unwrap()],
    };
    node.undo(node.load("policy:root", vec![change]).unwrap()).unwrap();
    assert_eq!(credential(), before);
}

#[test]
fn value_that_was_destroyed_in_the_trash_is_not_restored() {
    let node = Node::new();
    let deletion = node.delete(SECRET).unwrap();
    node.ask("alice", JournalCommand::DestroyDeleted(id(SECRET), vec![deletion])).unwrap();
    node.undo(deletion).unwrap();
    node.set(vec![2]);
    assert_eq!(node.first_value(), None);
}

#[test]
fn roles_cannot_expire_or_reseal_the_trash() {
    let expire = JournalCommand::Expire { deltas_through: None, trash_through: None, undo_days: 0 };
    for command in [expire, JournalCommand::Reseal(Vec::new())] {
        assert!(matches!(Node::new().ask("admin", command), Err(Rejection::Invalid(_))));
    }
}

#[test]
fn deleting_an_account_empties_its_trash() {
    let node = Node::new();
    let deletion = node.delete("policy:app").unwrap();
    assert!(node.has_trash(deletion));
    let last = node.run(Actor::Node, Command::DeleteAccount { account: account("acme") }).unwrap();
    node.store.apply(&[create_account(last.0 + 1)]).unwrap();
    for entry in [deletion, last] {
        assert!(!node.has_trash(entry));
        assert!(matches!(node.undo(entry), Err(Rejection::Invalid(_))));
    }
}

#[test]
fn deletion_beyond_the_limit_of_the_trash_changes_nothing() {
    let node = Node::new();
    (2..10).for_each(|byte| node.set(vec![byte; TRASH_BYTES_MAX / 8]));
    let refusal = node.delete("policy:app").unwrap_err();
    assert!(matches!(refusal, Rejection::Invalid(_)));
    let dry_run = node
        .store
        .read(|view| check_trash_size(view.state, &view.journal(), [&id(SECRET)].into_iter()));
    assert_eq!(dry_run.unwrap().unwrap_err().to_string(), refusal.to_string());
    assert_eq!(node.first_value(), Some(1));
    node.ask("alice", JournalCommand::Destroy(id(SECRET), None)).unwrap();
    node.delete("policy:app").unwrap();
}

#[test]
fn journal_encoding_matches_its_golden_files() {
    assert_golden("journal_v1.txt", &encoded_journal(&Node::at_level(JOURNAL)));
    assert_golden("journal_v2.txt", &encoded_journal(&Node::at_level(REVOCATION)));
}

fn encoded_journal(node: &Node) -> String {
    node.undo(node.delete("user:bob").unwrap()).unwrap();
    node.delete(SECRET).unwrap();
    let snapshot = node.store.build_snapshot().unwrap();
    let engine =
        node.datadir.disk().open_engine(&snapshot.dir().join("data"), Profile::State).unwrap();
    let mut text = String::new();
    let mut print = |key: &[u8], value: &[u8]| {
        writeln!(text, "{} {}", hex(key), hex(value)).unwrap();
        Ok(ControlFlow::Continue(()))
    };
    engine.scan(&Table::Summary.bounds().0, &Table::Trash.bounds().1, &mut print).unwrap();
    text
}
