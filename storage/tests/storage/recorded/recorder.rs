//! Records the logs of the feature levels that no earlier release has recorded.

use std::collections::BTreeSet;
use std::fs;

use bytes::Bytes;
use conclave_domain::model::command::Command;
use conclave_domain::model::feature_level::{LEADER_VALIDATES_COMMANDS, NEWEST};
use conclave_domain::model::outcome;
use conclave_domain::types::time::Timestamp;
use conclave_generator::{CASES, Case, Feature, Generator, released_levels};
use conclave_storage::EntryKind;

use super::format::{self, Entry};
use super::replay::{recorded_levels, replay};
use crate::replica::{Client, Replica, entry_of};

struct Plan {
    name: String,
    features: Vec<Feature>,
    /// Each level with the number of entries at it.
    phases: Vec<(u32, usize)>,
}

/// Many short logs replay faster than a few long ones, because the database is compared after each entry.
fn plans(first_level: u32) -> Vec<Plan> {
    let releases: BTreeSet<u32> = released_levels().into_iter().chain([NEWEST]).collect();
    let all: Vec<_> = Feature::all().into_iter().filter(|one| *one != Feature::Upgrades).collect();
    let mixed = |name, phases| Plan { name, features: all.clone(), phases };
    let upgrade = |old, new| mixed(format!("{new:02}-from-{old:02}"), vec![(old, 250), (new, 250)]);

    let mut plans: Vec<_> =
        (first_level.max(1)..=NEWEST).map(|level| upgrade(level - 1, level)).collect();
    for &level in releases.range(first_level..) {
        plans.extend(releases.range(..level - 1).map(|old| upgrade(*old, level)));
        let numbers = 1..=if level == NEWEST { 9 } else { 2 };
        plans.extend(
            numbers.map(|number| mixed(format!("{level:02}-new-{number}"), vec![(level, 600)])),
        );
    }
    for &feature in &all {
        let levels =
            [feature.level()].into_iter().chain(releases.range(feature.level() + 1..).copied());
        let entries = if Feature::OF_ACCOUNT.contains(&feature) { 200 } else { 80 };
        let name = format!("{NEWEST:02}-only-{feature:?}").to_lowercase();
        plans.push(Plan {
            name,
            features: vec![feature],
            phases: levels.map(|level| (level, entries)).collect(),
        });
    }
    plans.push(mixed(
        format!("{NEWEST:02}-through-all"),
        (0..=NEWEST).map(|level| (level, 40)).collect(),
    ));
    plans
}

fn record(Plan { name, features, phases }: &Plan) -> Vec<Entry> {
    let seed = u32::from_be_bytes(format::digest(name.as_bytes())).into();
    let mut client = Client::new(seed, Generator::new(seed).with_features(features));
    let (mut replica, mut entries) = (Replica::new(), Vec::new());
    for &(level, count) in phases {
        for position in 0..count {
            let kind = match client.random.below(200) {
                _ if position == 0 => entry_of(&client.by_node(Command::RaiseLevel { level })),
                0 => EntryKind::Blank,
                1 => EntryKind::Membership(Bytes::from_static(b"voters")),
                2 if level < LEADER_VALIDATES_COMMANDS => EntryKind::Command(Bytes::new()),
                _ => entry_of(&client.next(&replica)),
            };
            let reply = replica.apply_all([kind.clone()]).remove(0);
            entries.push(Entry { kind, digests: format::digests(&reply, &replica.writes()) });
        }
    }
    entries
}

fn record_case(case: &Case) -> Vec<Entry> {
    let (mut generator, mut replica) = (Generator::new(0), Replica::new());
    let record = |(position, second): (usize, i64)| {
        let now = Timestamp(1_800_000_000_000 + 1000 * second);
        let envelope = replica.store.read(|view| {
            generator.command_of((case, position), view.state, &view.journal(), view.applied, now)
        });
        let Some(envelope) = envelope.unwrap() else {
            panic!("step {position} of {} has no command", case.name)
        };
        let reply = replica.apply(&envelope);
        let result = outcome::codec::decode(&reply).unwrap();
        let is_last = position + 1 == case.command_count();
        assert!(is_last || result.is_ok(), "step {position} of {}: {result:?}", case.name);
        Entry { kind: entry_of(&envelope), digests: format::digests(&reply, &replica.writes()) }
    };
    (0..case.command_count()).zip(0..).map(record).collect()
}

#[test]
fn every_case_reaches_its_last_command() {
    for case in CASES {
        replay(case.name, &record_case(case));
    }
}

/// If `RECORD_RELEASE` names a version, this also saves that release's logs. It never replaces any.
#[test]
fn recording_is_reproducible_and_can_be_replayed() {
    let plan = &plans(NEWEST)[0];
    let file = format::encode(&record(plan));
    assert!(file == format::encode(&record(plan)), "the same seed gave two different logs");
    replay(&plan.name, &format::decode(&file));

    if let Some(version) = std::env::var_os("RECORD_RELEASE") {
        let first_level = recorded_levels().last().map_or(0, |newest| newest + 1);
        let directory = format::directory().join(version);
        fs::create_dir(&directory).expect("a release is recorded only once");
        for plan in plans(first_level) {
            fs::write(directory.join(format!("{}.zst", plan.name)), format::encode(&record(&plan)))
                .unwrap();
        }
        for case in CASES.iter().filter(|case| case.level >= first_level) {
            let file = directory.join(format!("{:02}-{}.zst", case.level, case.name));
            fs::write(file, format::encode(&record_case(case))).unwrap();
        }
    }
}
