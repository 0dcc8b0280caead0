//! The versions of KV paths, compared with a model that keeps a full copy of each version.

use std::collections::BTreeMap;

use conclave_domain::journal::Archive as _;
use conclave_domain::model::command::{Actor, Command};
use conclave_domain::model::effect::RowKey;
use conclave_domain::model::event::Event;
use conclave_domain::model::feature_level::SECRET_DELIVERY;
use conclave_domain::model::kv::{KvCommand, KvPath, SettingsChange, VersionAction};
use conclave_domain::model::records::{
    Annotation, Fingerprint, NewValue, ResealedValue, SECRET_VERSIONS_KEPT, Sealed, SealedLocation,
    Version,
};
use conclave_domain::rules::kv;
use conclave_domain::state::{KV_ANNOTATION, KV_DELETION_ANNOTATION};
use conclave_domain::types::digest::sha256;
use conclave_storage::StateStore;
use conclave_storage::disk::sim::SimDisk;

use crate::crash::copy_snapshot;
use crate::fixtures::{account, command_entry, simulated_datadir};
use crate::journal::{Node, id};

type Keys = BTreeMap<String, u8>;

fn path() -> KvPath {
    KvPath(id("variable:app"))
}

fn mounted(node: Node) -> Node {
    let annotation = Annotation { value: "2".into(), policy: Some(id("policy:root")) };
    let mount =
        Event::AnnotationSet { resource: id("policy:app"), name: KV_ANNOTATION.into(), annotation };
    node.load("policy:root", vec![mount]).unwrap();
    node
}

fn deleting_like_vault() -> Node {
    let node = mounted(Node::new());
    let annotation =
        Annotation { value: kv::VAULT_DELETION.into(), policy: Some(id("policy:root")) };
    let (resource, name) = (id("policy:app"), KV_DELETION_ANNOTATION.into());
    node.load("policy:root", vec![Event::AnnotationSet { resource, name, annotation }]).unwrap();
    node
}

fn value(byte: u8) -> NewValue {
    NewValue { sealed: Sealed(vec![byte]), fingerprint: Fingerprint([byte; 16]) }
}

fn change(node: &Node, command: KvCommand) {
    node.run(Actor::Role(id("user:alice")), Command::Kv(command)).unwrap();
}

fn patch_of(keys: &[(&str, u8)]) -> KvCommand {
    let values = keys.iter().map(|&(key, byte)| (key.to_owned(), Some(value(byte)))).collect();
    KvCommand::Write { path: path(), values, replace: false, check_and_set: None, as_version: None }
}

fn patch(node: &Node, keys: &[(&str, u8)]) {
    change(node, patch_of(keys));
}

fn keep_versions(node: &Node, count: u32) {
    let settings = SettingsChange { max_versions: Some(count), cas_required: None };
    change(node, KvCommand::Configure(path(), settings));
}

fn stored_versions(node: &Node) -> Vec<(u32, Keys)> {
    node.store.read(|view| {
        let (path, history) = (path(), kv::history(view.state, &path()).unwrap_or_default());
        let keys = |number| {
            kv::keys_at(view.state, &path, &history, number)
                .filter_map(|(key, id, version)| {
                    // A key has no value if its variable was deleted and the name has been reused.
                    Some((key.to_owned(), view.secret_value(id, version).unwrap()?.0[0]))
                })
                .collect()
        };
        history.versions.iter().map(|version| (version.number, keys(version.number))).collect()
    })
}

#[test]
fn writes_of_existing_keys_share_one_write_to_the_database() {
    let (batched, single) = (mounted(Node::new()), mounted(Node::new()));
    // The write that adds `y` is journaled, so it starts the second batch.
    let keys = (2..60).map(|byte| (if byte < 30 || byte % 2 == 1 { "x" } else { "y" }, byte));
    let entries = (batched.store.applied_index() + 1..).zip(keys.clone()).map(|(index, key)| {
        command_entry(index, Actor::Role(id("user:alice")), Command::Kv(patch_of(&[key])))
    });
    let before = batched.store.counters().writes;
    batched.store.apply(&entries.collect::<Vec<_>>()).unwrap();
    assert_eq!(batched.store.counters().writes - before, 2);
    keys.for_each(|key| patch(&single, &[key]));
    assert_eq!(stored_versions(&batched), stored_versions(&single));
}

#[test]
fn kept_versions_stay_readable_after_any_mix_of_writes() {
    let (node, alice) = (mounted(Node::new()), Actor::Role(id("user:alice")));
    let mut model = vec![Keys::from([("x".into(), 1)])];
    for seed in 0..1000_u32 {
        let [kind, random @ ..] = sha256(&seed.to_be_bytes());
        let mut keys = model.last().cloned().unwrap_or_default();
        match kind {
            0..3 => {
                let entry = node.run(alice.clone(), Command::Kv(KvCommand::Purge(path()))).unwrap();
                assert!(!node.has_trash(entry));
                model.clear();
            }
            3..64 => {
                let NewValue { sealed, fingerprint } = value(kind % 4);
                let set = Command::SetSecret {
                    resource: id("variable:app/x"),
                    value: sealed,
                    fingerprint,
                };
                node.run(alice.clone(), set).unwrap();
                model.extend((keys.insert("x".into(), kind % 4) != Some(kind % 4)).then_some(keys));
            }
            64..74 if keys.remove("y").is_some() && keys.contains_key("x") => {
                node.delete("variable:app/y").unwrap();
                for version in &mut model {
                    version.remove("y");
                }
                model.push(keys);
            }
            64..74 => {}
            _ => {
                let (replace, mut values) = (kind % 2 == 0, BTreeMap::new());
                keys.retain(|_, _| !replace);
                for (key, byte) in
                    ["x", "y", "z"].into_iter().zip(random).filter(|(_, byte)| *byte > 64)
                {
                    let byte = Some(byte % 4).filter(|byte| *byte > 0);
                    values.insert(key.to_owned(), byte.map(value));
                    keys.remove(key);
                    keys.extend(byte.map(|byte| (key.to_owned(), byte)));
                }
                let check_and_set = model.len().try_into().ok();
                let write = KvCommand::Write {
                    path: path(),
                    values,
                    replace,
                    check_and_set,
                    as_version: None,
                };
                node.run(alice.clone(), Command::Kv(write)).unwrap();
                model.push(keys);
            }
        }
        let kept = (1..).zip(model.clone()).skip(model.len().saturating_sub(SECRET_VERSIONS_KEPT));
        assert_eq!(stored_versions(&node), kept.collect::<Vec<_>>(), "step {seed}");
    }
}

#[test]
fn undo_at_an_earlier_level_restores_the_keys_of_a_mount_as_version_1() {
    let node = mounted(Node::at_level(SECRET_DELIVERY));
    let deletion = node.delete("policy:app").unwrap();
    assert_eq!(stored_versions(&node), []);
    node.undo(deletion).unwrap();
    assert_eq!(stored_versions(&node), [(1, Keys::from([("x".into(), 1)]))]);
}

#[test]
fn value_that_a_load_drops_with_its_last_version_does_not_move_to_the_trash() {
    let node = deleting_like_vault();
    keep_versions(&node, 2);
    patch(&node, &[("x", 2), ("y", 3)]);
    let deletion = node.delete("variable:app/y").unwrap();
    node.store.read(|view| {
        assert_eq!(view.stored_value(&id("variable:app/x"), Version(1)).unwrap(), None);
        let is_trashed = |name: &str| {
            let key = RowKey::SecretValue(id(name), Version(1));
            view.journal().trashed_row(deletion, &key).unwrap().is_some()
        };
        assert_eq!((is_trashed("variable:app/x"), is_trashed("variable:app/y")), (false, true));
    });
}

#[test]
fn value_of_a_deleted_current_version_is_not_current_although_an_earlier_version_shares_it() {
    let (node, x) = (deleting_like_vault(), id("variable:app/x"));
    let current = || node.store.read(|view| view.current_value(&x).unwrap());
    patch(&node, &[("y", 2)]);
    assert_eq!(current(), Some(Sealed(vec![1])));
    change(&node, KvCommand::Delete(path()));
    assert_eq!(current(), None);
    assert!(node.store.read(|view| view.secret_value(&x, Version(1)).unwrap().is_some()));
}

#[test]
fn deleted_value_is_resealed_and_stays_deleted_in_a_snapshot() {
    let (node, x) = (deleting_like_vault(), id("variable:app/x"));
    let first = |store: &StateStore| store.read(|view| view.secret_value(&x, Version(1)).unwrap());
    keep_versions(&node, 5);
    change(&node, KvCommand::Delete(path()));
    // Key rotation has read the fingerprint before the deletion.
    let location = SealedLocation::Secret(x.clone(), Version(1), value(1).fingerprint);
    let values = vec![ResealedValue { location, sealed: Sealed(vec![9]) }];
    node.run(Actor::Node, Command::Reseal { values }).unwrap();

    let snapshot = node.store.build_snapshot().unwrap();
    let (datadir, _) = simulated_datadir(&SimDisk::new(1));
    let copy = StateStore::open(&datadir).unwrap();
    let received = copy_snapshot(&datadir, &snapshot, &snapshot.manifest().encode()).unwrap();
    copy.install_snapshot(&received).unwrap();
    assert_eq!((first(&node.store), first(&copy)), (None, None));
    copy.read(|view| {
        assert!(!view.state.kv_lifecycle(&path()).unwrap().is_live(1));
        assert_eq!(kv::mount_settings(view.state, &path()).max_versions, 5);
    });

    change(&node, KvCommand::ChangeVersions(path(), VersionAction::Undelete, [1].into()));
    assert_eq!(first(&node.store), Some(Sealed(vec![9])));
}

#[test]
fn deleting_an_account_leaves_no_settings_or_deleted_versions() {
    let node = deleting_like_vault();
    keep_versions(&node, 5);
    change(&node, KvCommand::Delete(path()));
    node.run(Actor::Node, Command::DeleteAccount { account: account("acme") }).unwrap();
    node.store.read(|view| {
        assert_eq!(view.stored_value(&id("variable:app/x"), Version(1)).unwrap(), None);
        assert_eq!(view.state.kv_history(&path()), None);
        assert_eq!(view.state.kv_lifecycle(&path()), None);
        assert_eq!(view.state.kv_config(&id("policy:app")), None);
    });
}
