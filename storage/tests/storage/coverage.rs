//! The generator produces every command, and can be confined to one account.

use std::collections::BTreeMap;
use std::sync::OnceLock;

use conclave_domain::model::command::{Command, Envelope};
use conclave_domain::model::feature_level::NEWEST;
use conclave_domain::model::outcome;
use conclave_generator::{Feature, Generator, command_name, command_names, wrapper_name};
use conclave_storage::keys::Table;

use crate::fixtures::account;
use crate::replica::{Client, Replica};

/// An accepted example of each command that the generator produces.
pub(crate) fn accepted_commands() -> &'static BTreeMap<String, Envelope> {
    static EXAMPLES: OnceLock<BTreeMap<String, Envelope>> = OnceLock::new();
    EXAMPLES.get_or_init(|| {
        let (mut examples, count) = (BTreeMap::new(), command_names().len());
        for (seed, feature) in (0..500).zip(Feature::all().into_iter().cycle()) {
            let mut client = Client::new(seed, Generator::new(seed).with_features(&[feature]));
            let (replica, level) =
                (Replica::new(), if feature == Feature::Upgrades { 1 } else { NEWEST });
            replica.apply(&client.by_node(Command::RaiseLevel { level }));
            for _ in 0..80 {
                let envelope = client.next(&replica);
                if outcome::codec::decode(&replica.apply(&envelope)).unwrap().is_ok() {
                    examples.extend(wrapper_name(&envelope).map(|name| (name, envelope.clone())));
                    examples.insert(command_name(&envelope), envelope);
                }
            }
            if examples.len() == count {
                break;
            }
        }
        examples
    })
}

#[test]
fn generator_produces_an_accepted_example_of_every_command() {
    let mut missing = command_names();
    missing.retain(|name| !accepted_commands().contains_key(name));
    assert!(missing.is_empty(), "add steps for {missing:?} to storage/generator/src/features");
}

#[test]
fn generator_of_one_account_changes_no_row_of_the_cluster_or_of_another_account() {
    let (mut replica, mut other) = (Replica::new(), Client::new(1, Generator::new(1)));
    replica.apply(&other.by_node(Command::RaiseLevel { level: NEWEST }));
    for _ in 0..600 {
        replica.apply(&other.next(&replica));
    }
    let existing: BTreeMap<_, _> = replica.writes().into_iter().collect();
    let mut client = Client::new(2, Generator::in_account(2, account("own")));
    for _ in 0..1000 {
        replica.apply(&client.next(&replica));
    }
    // The log notes the last undo of any account, and removes expired rows in passing.
    let shared =
        [Table::Retention, Table::TokenExtension, Table::CountedToken, Table::SecretIdRevocation]
            .map(|table| table as u8);
    for (key, _) in replica.writes() {
        assert!(!existing.contains_key(&key) || shared.contains(&key[0]), "{}", key.escape_ascii());
    }
}
