//! Runs some seeds of the simulation, and checks that every known bug is found. A failure names the
//! command that repeats the seed.

use std::collections::BTreeSet;

use conclave_chaos::drill::report::Verdict;
use conclave_chaos::sim::bug::{Bug, NAMES};
use conclave_chaos::sim::workload::Workload::{self, Jobs, Journal, Secrets, Sites, Staged};
use conclave_chaos::sim::{self, SimulationReport};
use conclave_domain::model::feature_level::NEWEST;
use serde_json::json;

/// A bug or a situation must be found within this many seeds.
const SEEDS_MAX: u64 = 60;
/// The number of coverage counters of the journal workload.
const JOURNAL_SITUATIONS: usize = 33;
/// The same for the jobs workload.
const JOB_SITUATIONS: usize = 15;

/// Each bug of sites, its invariant, and the seed at which the search starts because its scenario suits the bug.
const SITE_BUGS: [(&str, &str, u64); 10] = [
    ("demotion-before-promotion", "E5 ", 8),
    ("founder-is-only-voter", "E6 ", 16),
    ("two-agreements-for-one-number", "E6 ", 29),
    ("one-gap-for-several-numbers", "E6 ", 16),
    ("snapshot-before-saving", "E7 ", 2),
    ("fence-in-memory", "E8 ", 6),
    ("timeline-not-checked", "E8 ", 7),
    ("lease-not-awaited", "E8 ", 329),
    ("followers-not-kept", "E9 ", 1),
    ("only-members-fenced", "E10 ", 1),
];

/// The same for the bugs of jobs.
const JOB_BUGS: [(&str, &str, u64); 6] = [
    ("own-clock-confirms", "J1 ", 1),
    ("uptime-from-wall-clock", "J1 ", 1),
    ("stopgap-not-used", "J2 ", 1),
    ("postdated-certificate-kept", "J2 ", 1),
    ("member-diverges", "J3 ", 1),
    ("segment-not-synced", "J4 ", 1),
];

const JOURNAL_BUGS: [(&str, &str, u64); 4] = [
    ("progress-ahead-of-scan", "E1 ", 1),
    ("delta-without-cascade", "E2 ", 1),
    ("move-before-write", "E3 ", 1),
    ("scrub-keeps-log", "E4 ", 1),
];

const STAGING_BUGS: [(&str, &str, u64); 2] =
    [("prepared-rows-written", "E11 ", 1), ("preparation-ignores-writes", "E11 ", 1)];

/// The kinds of commands that the clients of the default workload must get accepted.
const COMMAND_KINDS: [&str; 9] = [
    "Access.",
    "AddSecretIds",
    "Journal.Undo",
    "Kv.",
    "Lease.",
    "LoadPolicy",
    "SetSecret",
    "User.",
    "WriteFolder",
];

fn run_without_violation(workload: Workload, from: u64, seeds: u64) -> SimulationReport {
    let report = sim::run(workload, from, seeds, None).expect("the simulation runs");
    assert_eq!(report.verdict, Verdict::Valid, "{}", report.to_text());
    report
}

/// Continues a run until it has reached enough situations, because any change to the server shifts them to other seeds.
fn assert_reaches(report: &SimulationReport, is_enough: impl Fn(&BTreeSet<&str>) -> bool) {
    let (mut reached, mut coverage) = (BTreeSet::new(), report.coverage.clone());
    for seed in report.from + report.seeds.. {
        reached.extend(coverage.iter().filter(|(_, count)| **count > 0).map(|(name, _)| *name));
        if is_enough(&reached) {
            return;
        }
        assert!(seed < report.from + report.seeds + SEEDS_MAX, "only {reached:#?}");
        coverage = run_without_violation(report.workload, seed, 1).coverage;
    }
}

/// Nine of ten seeds must run at the newest level, and the others must reach it during their faults.
fn assert_levels(report: &SimulationReport) {
    let (newest, text) = (report.levels[&NEWEST], report.to_text());
    assert_eq!(report.levels.values().sum::<u64>(), report.seeds, "{text}");
    assert!(newest * 10 >= report.seeds * 9, "{text}");
    assert_eq!(report.upgrades, report.seeds - newest, "{text}");
}

#[test]
fn twenty_seeds_use_many_features_without_a_violation() {
    let report = run_without_violation(Secrets, 1, 20);
    let text = report.to_text();
    assert!(report.acknowledged > 2_000 && report.faults > 200, "{text}");
    assert!(report.repairs > 0, "{text}");
    assert_levels(&report);
    for kind in COMMAND_KINDS {
        assert!(report.commands.keys().any(|name| name.starts_with(kind)), "no {kind}: {text}");
    }
    assert!(report.coverage["R1 replies compared"] >= report.acknowledged, "{text}");
    assert!(report.coverage["R1 states compared"] >= 3 * report.seeds, "{text}");
    assert!(report.coverage["R2 retries compared"] > report.seeds, "{text}");
}

#[test]
fn report_counts_an_upgraded_seed_under_the_level_of_its_first_fault() {
    let report = run_without_violation(Secrets, 0, 2);
    let (json, text) = (json!(report), report.to_text());
    assert_eq!(json["levels"], json!({ "3": 1, NEWEST.to_string(): 1 }));
    assert_eq!(json["upgrades"], 1);
    assert!(text.contains(" 1  seeds at feature level 3\n"), "{text}");
    assert!(text.contains(" 1  upgrades during faults\n"), "{text}");
}

#[test]
fn same_seed_gives_the_same_trace_hash() {
    let [first, again, other] = [3, 3, 4].map(|seed| sim::simulate(Secrets, seed, None).trace_hash);
    let replay = "cargo run --release -p conclave-chaos -- sim --seeds 1 --from 3";
    assert_eq!(first, again, "two runs of seed 3 differ; again: {replay}");
    assert_ne!(first, other);
}

/// Seeds that have found bugs: a failed disk write read as a missing value, a late response counted
/// towards a majority, and a vote sent to peers before it was on disk.
const REGRESSION_SEEDS: [u64; 3] = [171, 280, 343];

#[test]
fn regression_seeds_have_no_violation() {
    for seed in REGRESSION_SEEDS {
        run_without_violation(Secrets, seed, 1);
    }
}

#[test]
fn audit_segment_is_fetched_after_its_request_is_lost() {
    run_without_violation(Workload::Jobs, 9_000_257, 1);
}

#[test]
fn every_seeded_bug_is_found() {
    // The bugs of the other workloads have stricter tests of their own.
    let others = [&SITE_BUGS[..], &JOB_BUGS, &JOURNAL_BUGS, &STAGING_BUGS].concat();
    for name in NAMES.into_iter().filter(|name| others.iter().all(|(other, ..)| name != other)) {
        let report = sim::run(Secrets, 1, SEEDS_MAX, Some(name)).expect("the simulation runs");
        assert_eq!(report.verdict, Verdict::Valid, "{}", report.to_text());
    }
}

#[test]
fn journal_seeds_reach_every_situation_without_a_violation() {
    let report = run_without_violation(Journal, 1, 12);
    assert_levels(&report);
    assert_reaches(&report, |reached| reached.len() >= JOURNAL_SITUATIONS);
    assert!(report.faults > 160, "{}", report.to_text());
}

#[test]
fn same_journal_seed_gives_the_same_run() {
    let [first, again] = [3, 3].map(|seed| sim::simulate(Journal, seed, None));
    assert_eq!((first.trace_hash, first.coverage), (again.trace_hash, again.coverage));
}

#[test]
fn each_journal_bug_violates_its_own_invariant() {
    assert_each_is_found(&JOURNAL_BUGS);
}

#[test]
fn staged_seeds_commit_all_or_nothing_and_leave_no_parts() {
    let report = run_without_violation(Staged, 1, 10);
    assert_levels(&report);
    assert_reaches(&report, |reached| {
        reached.iter().filter(|name| name.starts_with("E11")).count() == 6
            && reached.contains("R1 prepared commits after generated commands")
    });
}

#[test]
fn replay_finds_a_wrong_preparation_on_which_all_members_agree() {
    assert_each_is_found(&[("preparation-ignores-writes", "R1 ", 1)]);
}

#[test]
fn each_staging_bug_violates_atomicity() {
    assert_each_is_found(&STAGING_BUGS);
}

#[test]
fn site_seeds_switch_and_promote_without_a_violation() {
    let report = run_without_violation(Sites, 11, 40);
    assert_levels(&report);
    let situations = [
        "R1 replies compared",
        "crashes during a switch",
        "candidacies lost to another",
        "crashes before lost writes are saved",
        "lost writes",
        "returns of removed members",
        "returns of voters that the new timeline never knew",
        "writes that a repeated promotion must keep",
        "writes under a lease before a promotion",
        "writes up to the printed index",
    ];
    assert_reaches(&report, |reached| situations.iter().all(|name| reached.contains(name)));
}

#[test]
fn same_site_seed_gives_the_same_run() {
    let [first, again] = [1, 1].map(|seed| sim::simulate(Sites, seed, None));
    assert_eq!((first.trace_hash, first.coverage), (again.trace_hash, again.coverage));
}

#[test]
fn job_seeds_delete_and_renew_on_time_with_wrong_clocks() {
    let report = run_without_violation(Jobs, 1, 20);
    assert_levels(&report);
    assert_reaches(&report, |reached| reached.len() >= JOB_SITUATIONS);
}

#[test]
fn same_job_seed_gives_the_same_run() {
    let [first, again] = [2, 2].map(|seed| sim::simulate(Jobs, seed, None));
    assert_eq!((first.trace_hash, first.coverage), (again.trace_hash, again.coverage));
}

#[test]
fn each_site_bug_violates_its_own_invariant() {
    assert_each_is_found(&SITE_BUGS);
}

#[test]
fn each_job_bug_violates_its_own_invariant() {
    assert_each_is_found(&JOB_BUGS);
}

fn assert_each_is_found(bugs: &[(&str, &str, u64)]) {
    for &(name, invariant, from) in bugs {
        let bug = Bug::parse(name).expect("a known bug");
        let is_found = (from..from + SEEDS_MAX).any(|seed| {
            let violations = sim::simulate(bug.workload(), seed, Some(bug)).violations;
            violations.iter().any(|violation| violation.invariant.starts_with(invariant))
        });
        assert!(is_found, "{name} was not found");
    }
}
