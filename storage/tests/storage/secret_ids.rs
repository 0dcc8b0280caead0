//! A secret ID does not outlive its host.

use conclave_domain::model::command::{Actor, Command};
use conclave_domain::model::feature_level::{NEWEST, SECRET_IDS_END_WITH_HOST};
use conclave_domain::model::secret_id::{Accessor, NewSecretIds, SecretIdDigest};
use conclave_domain::types::time::LogIndex;

use crate::journal::{Node, id};

/// Also returns the entry that declared the host.
fn node_with_secret_id(level: u32) -> (Node, LogIndex) {
    let node = Node::at_level(level);
    let declaration = node.declare("policy:root", "host:web", "user:admin");
    let digests = vec![(Accessor([1; 16]), SecretIdDigest([2; 32]))];
    let new = NewSecretIds { host: id("host:web"), digests, expires_at: None };
    node.run(Actor::Node, Command::AddSecretIds(new)).unwrap();
    (node, declaration)
}

fn count(node: &Node) -> usize {
    node.store.read(|view| view.state.secret_ids().all().count())
}

#[test]
fn undo_removes_a_host_together_with_its_secret_ids() {
    let (node, mut last) = node_with_secret_id(NEWEST);
    for expected in [0, 1, 0] {
        last = node.undo(last).unwrap();
        assert_eq!(count(&node), expected);
    }
}

#[test]
fn upgrade_deletes_the_secret_ids_that_an_undo_left_behind() {
    let (node, declaration) = node_with_secret_id(SECRET_IDS_END_WITH_HOST - 1);
    node.undo(declaration).unwrap();
    assert_eq!(count(&node), 1);
    node.run(Actor::Node, Command::RaiseLevel { level: NEWEST }).unwrap();
    assert_eq!(count(&node), 0);
}
