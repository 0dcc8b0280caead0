//! Every recorded entry still does what it did in the release that recorded it.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;

use conclave_domain::model::command::{self, Command, Envelope};
use conclave_domain::model::feature_level::STATE_DIGEST;
use conclave_domain::model::outcome;
use conclave_domain::model::stage::StageCommand;
use conclave_generator::{Random, command_name, released_levels, wrapper_name};
use conclave_storage::EntryKind;

use super::format::{self, DIGEST_NAMES, Entry};
use crate::coverage::accepted_commands;
use crate::replica::Replica;

/// All logs with their names. The newest levels come first, because they reach the most rules.
fn logs() -> impl Iterator<Item = (String, Vec<Entry>)> {
    let list =
        |directory: PathBuf| fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    let paths: BTreeSet<_> = list(format::directory()).flat_map(list).collect();
    paths.into_iter().rev().map(|path| {
        let name = path.strip_prefix(format::directory()).unwrap().display().to_string();
        (name, format::decode(&fs::read(path).unwrap()))
    })
}

fn envelope(entry: &Entry) -> Option<Envelope> {
    let EntryKind::Command(bytes) = &entry.kind else { return None };
    command::codec::decode(bytes).ok()
}

pub(super) fn recorded_levels() -> BTreeSet<u32> {
    let level = |entry: Entry| {
        let Command::RaiseLevel { level } = envelope(&entry)?.body else { return None };
        Some(level)
    };
    logs().flat_map(|(_, entries)| entries).filter_map(level).collect()
}

/// Applies one entry at a time and checks its digests.
pub(super) fn replay(log: &str, entries: &[Entry]) {
    let mut replica = Replica::new();
    for (index, entry) in (1..).zip(entries) {
        let reply = replica.apply_all([entry.kind.clone()]).remove(0);
        let writes = replica.writes();
        let digests = format::digests(&reply, &writes);
        let differing: Vec<_> = (0..digests.len())
            .filter(|at| digests[*at] != entry.digests[*at])
            .map(|at| DIGEST_NAMES[at])
            .collect();
        assert!(
            differing.is_empty(),
            "{log}, entry {index} ({} at level {}) differs from the recording in: {}\n\
             A released entry must keep its result, so gate the change with the newest feature level.\n\
             command: {:?}\nreply: {:?}\nwritten keys:{}",
            envelope(entry).as_ref().map_or_else(|| "no readable command".into(), command_name),
            replica.store.read(|view| view.state.feature_level()),
            differing.join(", "),
            envelope(entry),
            outcome::codec::decode(&reply),
            writes.iter().map(|(key, _)| format!("\n  {}", key.escape_ascii())).collect::<String>(),
        );
    }
    // The recordings omit the applied mark, which earlier releases cannot read if it contains a digest.
    let level = replica.store.read(|view| view.state.feature_level());
    assert_eq!(replica.store.digests().is_some(), level >= STATE_DIGEST, "{log}");
}

/// Applies batches of random sizes, with restarts and the preparation of stages between them.
fn replay_in_batches(log: &str, mut entries: &[Entry], random: &Random) -> Replica {
    let mut replica = Replica::new();
    while !entries.is_empty() {
        let batch =
            entries.split_off(..random.one_of([1, 2, 3, 7, 50]).min(entries.len())).unwrap();
        let first = replica.store.applied_index() + 1;
        let replies = replica.apply_all(batch.iter().map(|entry| entry.kind.clone()));
        for ((index, entry), reply) in (first..).zip(batch).zip(replies) {
            assert!(
                format::digest(&reply) == entry.digests[0],
                "{log}, entry {index}: the reply differs in a batch or after a restart: {:?}",
                envelope(entry)
            );
            if let Some(Command::Stage(StageCommand::Add(stage, ..))) =
                envelope(entry).map(|one| one.body)
            {
                replica.store.prepare_stage(stage.0).unwrap();
            }
        }
        if random.one_in(8) {
            replica.restart();
        }
    }
    replica
}

#[test]
fn released_entries_keep_their_results() {
    for (log, entries) in logs() {
        replay(&log, &entries);
    }
}

#[test]
fn batches_restarts_and_prepared_stages_do_not_change_the_results() {
    let random = Random::new(0);
    for (log, entries) in logs().step_by(3) {
        let single = Replica::new();
        for entry in &entries {
            single.apply_all([entry.kind.clone()]);
        }
        let batched = replay_in_batches(&log, &entries, &random);
        assert_eq!(
            single.store.state_hash().unwrap(),
            batched.store.state_hash().unwrap(),
            "{log}"
        );
    }
}

#[test]
fn every_released_command_is_accepted_in_a_recorded_log() {
    let released = *released_levels().last().unwrap();
    let mut missing = accepted_commands().clone();
    missing.retain(|_, example| example.required_level() <= released);
    for (_, entries) in logs() {
        let replies = Replica::new().apply_all(entries.iter().map(|entry| entry.kind.clone()));
        let accepted = entries
            .iter()
            .zip(replies)
            .filter(|(_, reply)| matches!(outcome::codec::decode(reply), Ok(Ok(_))));
        for envelope in accepted.filter_map(|(entry, _)| envelope(entry)) {
            for name in wrapper_name(&envelope).into_iter().chain([command_name(&envelope)]) {
                missing.remove(&name);
            }
        }
        if missing.is_empty() {
            return;
        }
    }
    panic!(
        "no recorded log accepts {:?}; a new command must require the newest level",
        missing.keys()
    );
}

#[test]
fn exactly_the_released_levels_are_recorded() {
    assert_eq!(recorded_levels(), (0..=*released_levels().last().unwrap()).collect());
}
