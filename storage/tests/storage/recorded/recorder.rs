//! Records the logs of the feature levels that no earlier release has recorded.

use std::fs;

use bytes::Bytes;
use conclave_domain::command::Command;
use conclave_domain::feature_level::{LEADER_VALIDATES_COMMANDS, NEWEST};
use conclave_generator::{Feature, Generator, RELEASED_LEVELS};
use conclave_storage::EntryKind;

use super::format::{self, Entry};
use super::replay::{recorded_levels, replay};
use crate::replica::{Client, Replica, entry_of};

/// The name of a log, and its levels with the number of entries at each.
type Plan = (String, Vec<(u32, usize)>);

/// Many short logs replay faster than a few long ones, because the database is compared after each entry.
fn plans(first_level: u32) -> Vec<Plan> {
    let mut plans = Vec::new();
    for level in first_level..=NEWEST {
        if let Some(previous) = level.checked_sub(1) {
            plans.push((
                format!("{level:02}-from-{previous:02}"),
                vec![(previous, 300), (level, 300)],
            ));
        }
        let is_release = level == NEWEST || RELEASED_LEVELS.contains(&level);
        let count = if level == NEWEST {
            12
        } else if is_release {
            3
        } else {
            1
        };
        let length = if is_release { 600 } else { 300 };
        plans.extend(
            (1..=count).map(|number| (format!("{level:02}-new-{number}"), vec![(level, length)])),
        );
        for old in RELEASED_LEVELS.into_iter().filter(|old| is_release && old + 1 < level) {
            plans.push((format!("{level:02}-from-{old:02}"), vec![(old, 400), (level, 400)]));
        }
    }
    plans.push((
        format!("{NEWEST:02}-through-all"),
        (0..=NEWEST).map(|level| (level, 40)).collect(),
    ));
    plans
}

fn record((name, phases): &Plan) -> Vec<Entry> {
    let seed = u32::from_be_bytes(format::digest(name.as_bytes())).into();
    let mut features = Feature::all();
    features.retain(|feature| *feature != Feature::Upgrades);
    let mut client = Client::new(seed, Generator::new(seed).with_features(&features));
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

/// If `RECORD_RELEASE` names a version, this also saves that release's logs. It never replaces any.
#[test]
fn recording_is_reproducible_and_can_be_replayed() {
    let plan = &plans(NEWEST)[0];
    let file = format::encode(&record(plan));
    assert!(file == format::encode(&record(plan)), "the same seed gave two different logs");
    replay(&plan.0, &format::decode(&file));

    if let Some(version) = std::env::var_os("RECORD_RELEASE") {
        let first_level = recorded_levels().last().map_or(0, |newest| newest + 1);
        let directory = format::directory().join(version);
        fs::create_dir(&directory).expect("a release is recorded only once");
        for plan in plans(first_level) {
            fs::write(directory.join(format!("{}.zst", plan.0)), format::encode(&record(&plan)))
                .unwrap();
        }
    }
}
