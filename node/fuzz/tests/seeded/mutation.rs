//! Changes inputs at random, with a fixed seed. `FUZZ_RUNS` sets the number of inputs, `FUZZ_SEED` the seed.

use std::panic::{AssertUnwindSafe, catch_unwind};

/// A random number generator with a fixed seed (splitmix64).
struct Random(u64);

impl Random {
    fn next_u64(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    fn below(&mut self, bound: usize) -> usize {
        usize::try_from(self.next_u64() % u64::try_from(bound.max(1)).unwrap()).unwrap()
    }

    fn pick<'a, T>(&mut self, from: &'a [T]) -> &'a T {
        &from[self.below(from.len())]
    }
}

/// An input from the corpus with one to four changes.
fn mutate(random: &mut Random, corpus: &[Vec<u8>], dictionary: &[String]) -> Vec<u8> {
    let mut input = random.pick(corpus).clone();
    for _ in 0..=random.below(4) {
        let at = random.below(input.len() + 1);
        let until = (at + random.below(12)).min(input.len());
        match random.below(7) {
            0 => input.insert(at, u8::try_from(random.below(256)).unwrap()),
            1 => drop(input.drain(at..until)),
            2 => {
                let piece = input[at..until].to_vec();
                for _ in 0..=random.below(6) {
                    input.splice(at..at, piece.iter().copied());
                }
            }
            3 => {
                if let Some(byte) = input.get_mut(at) {
                    *byte ^= 1 << random.below(8);
                }
            }
            4 => {
                let other = random.pick(corpus);
                let from = random.below(other.len() + 1);
                input.truncate(at);
                input.extend_from_slice(&other[from..]);
            }
            _ => {
                let word = random.pick(dictionary).as_bytes();
                input.splice(at..until, word.iter().copied());
            }
        }
    }
    input.truncate(20_000);
    input
}

/// Checks a property on many inputs and prints the first that fails.
pub(crate) fn fuzz(
    name: &str,
    runs: usize,
    corpus: &[Vec<u8>],
    dictionary: &[String],
    mut property: impl FnMut(&[u8]),
) {
    let number = |variable: &str| std::env::var_os(variable)?.to_str()?.parse::<u64>().ok();
    let seed = number("FUZZ_SEED").unwrap_or(0x5eed);
    let runs = number("FUZZ_RUNS").map_or(runs, |runs| usize::try_from(runs).unwrap());
    let mut random = Random(seed);
    assert!(!corpus.is_empty(), "{name}: no corpus");
    for run in 0..corpus.len() + runs {
        let input =
            corpus.get(run).cloned().unwrap_or_else(|| mutate(&mut random, corpus, dictionary));
        if let Err(panic) = catch_unwind(AssertUnwindSafe(|| property(&input))) {
            eprintln!("{name}: seed {seed}, run {run}, fails for b\"{}\"", input.escape_ascii());
            std::panic::resume_unwind(panic);
        }
    }
}
