//! Runs every fuzz target on its seeds and on random changes of them.

#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

mod mutation;

use conclave_fuzz::TARGETS;

#[test]
fn properties_hold_for_changed_seeds() {
    for target in &TARGETS {
        let runs = if target.name == "policy" { 1000 } else { 3000 };
        let seeds = (target.seeds)();
        let (mut accepted, mut refused) = (0, 0);
        mutation::fuzz(target.name, runs, &seeds, &target.words(), |input| {
            if !target.run(input) {
                refused += 1;
            } else if !seeds.iter().any(|seed| seed == input) {
                accepted += 1;
            }
        });
        println!("{}: {accepted} changed inputs accepted, {refused} refused", target.name);
        assert!(accepted > 0 && refused > 0, "{}: the inputs do not test the parser", target.name);
    }
}
