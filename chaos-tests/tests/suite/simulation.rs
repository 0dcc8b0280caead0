//! Runs some seeds of the simulation, and checks that every known bug is found. A failure names the
//! command that repeats the seed.

use conclave_chaos::drill::report::Verdict;
use conclave_chaos::sim;
use conclave_chaos::sim::bug::{Bug, NAMES};
use conclave_chaos::sim::workload::Workload::{Jobs, Journal, Secrets, Sites, Staged};

/// A bug must be found within this many seeds.
const BUG_SEEDS_MAX: u64 = 60;
/// The number of coverage counters of the journal workload.
const JOURNAL_SITUATIONS: usize = 27;
/// The same for the jobs workload.
const JOB_SITUATIONS: usize = 10;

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
const JOB_BUGS: [(&str, &str, u64); 4] = [
    ("own-clock-confirms", "J1 ", 1),
    ("uptime-from-wall-clock", "J1 ", 1),
    ("stopgap-not-used", "J2 ", 1),
    ("postdated-certificate-kept", "J2 ", 1),
];

const STAGING_BUGS: [&str; 2] = ["prepared-rows-written", "preparation-ignores-writes"];

#[test]
fn twenty_seeds_have_no_violation() {
    let report = sim::run(Secrets, 1, 20, None).expect("the simulation runs");
    assert_eq!(report.verdict, Verdict::Valid, "{}", report.to_text());
    assert!(report.acknowledged > 2_000 && report.faults > 200, "{}", report.to_text());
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
        let report = sim::run(Secrets, seed, 1, None).expect("the simulation runs");
        assert_eq!(report.verdict, Verdict::Valid, "{}", report.to_text());
    }
}

#[test]
fn scrub_finishes_on_a_leader_that_was_deposed_while_it_postponed_the_purge() {
    for (workload, seed) in [(Journal, 1099), (Staged, 1030)] {
        let report = sim::run(workload, seed, 1, None).expect("the simulation runs");
        assert_eq!(report.verdict, Verdict::Valid, "{}", report.to_text());
    }
}

#[test]
fn model_drops_the_oldest_version_of_a_secret_like_the_cluster() {
    let report = sim::run(Staged, 4_002_738, 1, None).expect("the simulation runs");
    assert_eq!(report.verdict, Verdict::Valid, "{}", report.to_text());
}

#[test]
fn every_seeded_bug_is_found() {
    // The bugs of sites, jobs and staged changes have stricter tests of their own.
    let others = || SITE_BUGS.iter().chain(&JOB_BUGS).map(|(name, ..)| name).chain(&STAGING_BUGS);
    for name in NAMES.into_iter().filter(|name| others().all(|other| name != other)) {
        let report = sim::run(Secrets, 1, BUG_SEEDS_MAX, Some(name)).expect("the simulation runs");
        assert_eq!(report.verdict, Verdict::Valid, "{}", report.to_text());
    }
}

#[test]
fn journal_seeds_reach_every_situation_without_a_violation() {
    let report = sim::run(Journal, 1, 16, None).expect("the simulation runs");
    assert_eq!(report.verdict, Verdict::Valid, "{}", report.to_text());
    let reached = report.coverage.values().filter(|count| **count > 0).count();
    assert_eq!(reached, JOURNAL_SITUATIONS, "{}", report.to_text());
    assert!(report.faults > 160, "{}", report.to_text());
}

#[test]
fn same_journal_seed_gives_the_same_run() {
    let [first, again] = [3, 3].map(|seed| sim::simulate(Journal, seed, None));
    assert_eq!((first.trace_hash, first.coverage), (again.trace_hash, again.coverage));
}

#[test]
fn each_journal_bug_violates_its_own_invariant() {
    for (name, invariant) in [
        ("progress-ahead-of-scan", "E1 "),
        ("delta-without-cascade", "E2 "),
        ("move-before-write", "E3 "),
        ("scrub-keeps-log", "E4 "),
    ] {
        let is_found = (1..=BUG_SEEDS_MAX).any(|seed| {
            let violations = sim::simulate(Journal, seed, Bug::parse(name)).violations;
            violations.iter().any(|violation| violation.invariant.starts_with(invariant))
        });
        assert!(is_found, "{name} was not found");
    }
}

#[test]
fn staged_seeds_commit_all_or_nothing_and_leave_no_parts() {
    let report = sim::run(Staged, 1, 6, None).expect("the simulation runs");
    assert_eq!(report.verdict, Verdict::Valid, "{}", report.to_text());
    let reached =
        report.coverage.iter().filter(|(name, count)| name.starts_with("E11") && **count > 0);
    assert_eq!(reached.count(), 6, "{}", report.to_text());
}

#[test]
fn each_staging_bug_violates_atomicity() {
    for name in STAGING_BUGS {
        let is_found = (1..=BUG_SEEDS_MAX).any(|seed| {
            let violations = sim::simulate(Staged, seed, Bug::parse(name)).violations;
            violations.iter().any(|violation| violation.invariant.starts_with("E11 "))
        });
        assert!(is_found, "{name} was not found");
    }
}

#[test]
fn site_seeds_switch_and_promote_without_a_violation() {
    let report = sim::run(Sites, 11, 40, None).expect("the simulation runs");
    assert_eq!(report.verdict, Verdict::Valid, "{}", report.to_text());
    for situation in [
        "crashes during a switch",
        "candidacies lost to another",
        "crashes before lost writes are saved",
        "lost writes",
        "returns of removed members",
        "returns of voters that the new timeline never knew",
        "writes that a repeated promotion must keep",
        "writes under a lease before a promotion",
        "writes up to the printed index",
    ] {
        assert!(report.coverage.get(situation) > Some(&0), "no {situation}: {}", report.to_text());
    }
}

#[test]
fn same_site_seed_gives_the_same_run() {
    let [first, again] = [1, 1].map(|seed| sim::simulate(Sites, seed, None));
    assert_eq!((first.trace_hash, first.coverage), (again.trace_hash, again.coverage));
}

#[test]
fn repeated_proposal_is_not_taken_for_an_early_deletion() {
    let report = sim::run(Jobs, 2064, 1, None).expect("the simulation runs");
    assert!(report.coverage.get("repeated loads") > Some(&0), "{}", report.to_text());
    assert_eq!(report.verdict, Verdict::Valid, "{}", report.to_text());
}

#[test]
fn job_seeds_delete_and_renew_on_time_with_wrong_clocks() {
    let report = sim::run(Jobs, 1, 20, None).expect("the simulation runs");
    assert_eq!(report.verdict, Verdict::Valid, "{}", report.to_text());
    let reached = report.coverage.values().filter(|count| **count > 0).count();
    assert_eq!(reached, JOB_SITUATIONS, "{}", report.to_text());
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
        let is_found = (from..from + BUG_SEEDS_MAX).any(|seed| {
            let violations = sim::simulate(bug.workload(), seed, Some(bug)).violations;
            violations.iter().any(|violation| violation.invariant.starts_with(invariant))
        });
        assert!(is_found, "{name} was not found");
    }
}
