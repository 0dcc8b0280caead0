//! A model test of identity. Random sequences change a real directory, synchronize it and load policies, and [`model`]
//! judges every login by the person who makes it.
//!
//! To cover a new operation, add a [`steps::Event`] and carry it out in [`world`].

mod company;
mod directory;
mod model;
mod steps;
mod world;

use std::cell::RefCell;
use std::collections::BTreeSet;

use conclave_domain::model::feature_level::{IDENTITIES, NEWEST};
use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;
use tokio::runtime::{Builder, Runtime};

use self::company::Company;
use self::directory::Directory;
use self::model::Fault;
use self::steps::{Step, Users, sequence, users};
use crate::mocks::issuer::{MockIssuer, keys};

const DEFAULT_SEQUENCES: u32 = 128;
/// The search for known faults gives up after this many.
const SEQUENCES_MAX: u32 = 3000;
/// A server's journal and audit records only grow, so it is replaced after this many.
const SEQUENCES_PER_SERVER: u32 = 200;

/// What the sequences share.
struct Fixture {
    level: u32,
    sequences: u32,
    company: Company,
    directory: Directory,
    provider: MockIssuer,
    runtime: Runtime,
}

impl Fixture {
    fn new(level: u32, shows_ids: bool) -> Self {
        let runtime = Builder::new_current_thread().enable_all().build().unwrap();
        let directory = runtime.block_on(Directory::start(shows_ids));
        let provider = runtime.block_on(MockIssuer::start());
        provider.publish_keys(&[&keys()[0]]);
        let company = runtime.block_on(Company::new(level, &directory.url(), &provider));
        Self { level, sequences: 0, company, directory, provider, runtime }
    }

    fn run(&mut self, users: Users, steps: &[Step]) -> BTreeSet<(Fault, usize)> {
        self.sequences += 1;
        if self.sequences.is_multiple_of(SEQUENCES_PER_SERVER) {
            let url = self.directory.url();
            self.company = self.runtime.block_on(Company::new(self.level, &url, &self.provider));
        }
        self.runtime.block_on(world::run(&mut self.company, &mut self.directory, users, steps))
    }

    fn assert_finds(&mut self, users: Users, faults: &[Fault]) {
        let (mut missing, mut runner) = (faults.to_vec(), TestRunner::deterministic());
        while !missing.is_empty() {
            assert!(self.sequences < SEQUENCES_MAX, "not found: {missing:?}");
            let steps = sequence().new_tree(&mut runner).unwrap().current();
            let found = self.run(users, &steps);
            missing.retain(|fault| found.iter().all(|(other, _)| other != fault));
        }
    }
}

#[test]
fn access_follows_the_person() {
    let mut config = ProptestConfig { failure_persistence: None, ..ProptestConfig::default() };
    if std::env::var_os("PROPTEST_CASES").is_none() {
        config.cases = DEFAULT_SEQUENCES;
    }
    let fixture = RefCell::new(Fixture::new(NEWEST, true));
    let outcome = TestRunner::new(config).run(&(users(), sequence()), |(users, steps)| {
        let violations = fixture.borrow_mut().run(users, &steps);
        prop_assert!(violations.is_empty(), "faults and people: {violations:?}");
        Ok(())
    });
    if let Err(failure) = outcome {
        panic!("{failure}");
    }
}

#[test]
fn model_finds_that_a_delegate_needed_no_consent_at_the_previous_feature_level() {
    let faults = [Fault::DelegateLacksConsent, Fault::DelegateSkippedFactor];
    Fixture::new(IDENTITIES - 1, true).assert_finds(Users::Declared, &faults);
}

/// Release 0.2.0 read no stable IDs, so a directory that hides them shows what it saw.
#[test]
fn model_finds_the_faults_of_identifying_people_by_name() {
    let faults = [
        Fault::InheritedUser,
        Fault::InheritedPermit,
        Fault::InheritedKey,
        Fault::CredentialReturned,
        Fault::BlockEscaped,
        Fault::FactorEscaped,
        Fault::AccessOutlived,
        Fault::LockedOut,
        Fault::PermitLost,
    ];
    Fixture::new(IDENTITIES - 1, false).assert_finds(Users::Imported("disable"), &faults);
}
