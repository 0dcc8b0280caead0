//! Generates the logs on which a property is checked.

use std::ops::Range;

use conclave_domain::model::command::{Command, Envelope};
use conclave_domain::model::feature_level::NEWEST;
use conclave_domain::state::State;
use conclave_generator::{Feature, Generator, Random};

use crate::replica::{Client, Replica};

const ENTRIES: usize = 400;

/// One seed's log, and the replicas to which a property applies it.
pub(super) struct Run<const N: usize> {
    /// Commands are generated for the state of the first one.
    pub(super) replicas: [Replica; N],
    pub(super) client: Client,
    seed: u64,
    generated: usize,
    last: Envelope,
}

/// `GENERATOR_SEEDS=100..200` selects other seeds.
fn seeds() -> Range<u64> {
    let Some(text) = std::env::var_os("GENERATOR_SEEDS") else { return 0..5 };
    let (first, end) = text.to_str().unwrap().split_once("..").expect("a range such as 100..200");
    first.parse().unwrap()..end.parse().unwrap()
}

/// Every other seed uses only a few features, so that their commands meet more often.
fn generator(seed: u64) -> Generator {
    let (random, mut features) = (Random::new(seed), Feature::all());
    features.retain(|feature| {
        seed.is_multiple_of(2) || *feature == Feature::Journal || random.one_in(6)
    });
    Generator::new(seed).with_features(&features)
}

pub(super) fn runs<const N: usize>() -> impl Iterator<Item = Run<N>> {
    seeds().map(|seed| {
        let (client, replicas) =
            (Client::new(seed, generator(seed)), [(); N].map(|()| Replica::new()));
        let last = client.by_node(Command::RaiseLevel { level: NEWEST });
        for replica in &replicas {
            replica.apply(&last);
        }
        Run { replicas, client, seed, generated: 0, last }
    })
}

/// Checks the state of each run after every so many entries.
pub(super) fn check_states(interval: usize, check: impl Fn(&State)) {
    for mut run in runs::<1>() {
        while let Some(envelope) = run.next_command() {
            run.replicas[0].apply(&envelope);
            if run.generated % interval == 0 {
                run.replicas[0].store.read(|view| check(view.state));
            }
        }
    }
}

impl<const N: usize> Run<N> {
    pub(super) fn next_command(&mut self) -> Option<Envelope> {
        (self.generated < ENTRIES).then(|| {
            self.generated += 1;
            self.last = self.client.next(&self.replicas[0]);
            self.last.clone()
        })
    }
}

impl<const N: usize> Drop for Run<N> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let Self { seed, generated, last, .. } = self;
            eprintln!(
                "GENERATOR_SEEDS={seed}..{} fails at command {generated}: {last:?}",
                *seed + 1
            );
        }
    }
}
