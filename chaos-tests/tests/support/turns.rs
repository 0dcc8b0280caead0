//! The drills and scenarios that have no test of their own. Each commit runs one of them.

use std::process::Command;

use clap::ValueEnum as _;
use conclave_chaos::drill::DRILL_NAMES;
use conclave_chaos::drill::site_scenario::Scenario;

use crate::drill::drill;
use crate::require_root;

/// The name of each turn, its drill, and the arguments.
const TURNS: [(&str, &str, &str); 18] = [
    ("revocation", "revocation", "--trials 20"),
    ("hand-over", "hand-over", "--trials 2 --rate 20"),
    ("passive-site", "passive-site", "--trials 1"),
    ("witness", "witness", "--trials 2"),
    ("switch", "sites", "--scenarios switch --trials 1"),
    ("site-loss", "sites", "--scenarios site-loss --trials 1"),
    ("lease", "sites", "--scenarios lease --trials 1"),
    ("long-lease", "sites", "--scenarios long-lease --trials 1"),
    ("refused-promotion", "sites", "--scenarios refused-promotion --trials 1"),
    ("concurrent-promotion", "sites", "--scenarios concurrent-promotion --trials 1"),
    // The seed selects whether the link is up when the voters start.
    ("removed-voters", "sites", "--scenarios removed-voters --trials 1 --seed 0"),
    ("removed-voters-cut-off", "sites", "--scenarios removed-voters --trials 1 --seed 1"),
    // The seed selects the first step that is interrupted.
    ("interrupted-switch-early", "sites", "--scenarios interrupted-switch --trials 2 --seed 0"),
    ("interrupted-switch-late", "sites", "--scenarios interrupted-switch --trials 2 --seed 2"),
    ("interrupted-agreement", "sites", "--scenarios interrupted-promotion --trials 1 --seed 0"),
    ("interrupted-first-entry", "sites", "--scenarios interrupted-promotion --trials 1 --seed 1"),
    ("interrupted-snapshot", "sites", "--scenarios interrupted-promotion --trials 1 --seed 2"),
    ("interrupted-election", "sites", "--scenarios interrupted-promotion --trials 1 --seed 3"),
];

fn turn_of_the_commit() -> &'static str {
    let git = ["-C", env!("CARGO_MANIFEST_DIR"), "rev-parse", "HEAD"];
    let output = Command::new("git").args(git).output().expect("git is installed");
    let hash = String::from_utf8_lossy(&output.stdout);
    let number = hash.get(..8).and_then(|digits| usize::from_str_radix(digits, 16).ok());
    let number = number.unwrap_or_else(|| panic!("no commit, so set CONCLAVE_TURN: {output:?}"));
    TURNS[number % TURNS.len()].0
}

#[test]
fn drill_whose_turn_it_is_passes() {
    require_root();
    let selected = std::env::var_os("CONCLAVE_TURN").filter(|name| !name.is_empty());
    let selected = selected.unwrap_or_else(|| turn_of_the_commit().into());
    let Some((turn, name, args)) = TURNS.into_iter().find(|(turn, ..)| selected == *turn) else {
        let names = TURNS.map(|(turn, ..)| turn).join(", ");
        panic!("CONCLAVE_TURN is {}; choose one of: {names}", selected.display());
    };
    println!("CONCLAVE_TURN={turn}: drill {name} {args}");
    let args: Vec<&str> = args.split(' ').chain(["--slow-elections"]).collect();
    let report = drill(name, &args);
    assert!(report["trials"].as_u64() > Some(0), "{report:#}");
    assert!(report["acknowledged"].as_u64() > Some(0), "{report:#}");
}

#[test]
fn every_drill_and_scenario_has_a_test_or_a_turn() {
    let tiers = [
        include_str!("../suite/drills.rs"),
        include_str!("../interop.rs"),
        include_str!("../system.rs"),
    ];
    let tests: String = tiers.concat().split_whitespace().collect();
    for name in DRILL_NAMES {
        let has_turn = TURNS.iter().any(|(_, drill, _)| *drill == name);
        assert!(has_turn || tests.contains(&format!("drill({name:?},")), "add {name} to TURNS");
    }
    for scenario in Scenario::value_variants().iter().filter_map(Scenario::to_possible_value) {
        let name = scenario.get_name();
        let has_turn =
            TURNS.iter().any(|(.., args)| args.contains(&format!("--scenarios {name} ")));
        let has_test = tests.contains(&format!("\"--scenarios\",{name:?}"));
        assert!(has_turn || has_test, "add {name} to TURNS");
    }
}
