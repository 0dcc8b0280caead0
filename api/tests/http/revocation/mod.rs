//! A model test of revocation. Random sequences of requests go through the routes, and [`model`] checks after each
//! that revoked access stays revoked, that nobody gains more than a load gives, and that nothing passes between
//! accounts or incarnations. At the end, everybody who has deleted a value must be able to get it back.
//!
//! To cover a new operation, add a [`steps::Step`] and carry it out in [`world`].

mod credentials;
mod edge;
mod edge_check;
mod edge_link;
mod edge_tracker;
mod model;
mod moves;
mod recovery;
mod snapshot;
mod steps;
mod temporary_access;
mod world;

use std::collections::BTreeSet;

use conclave_domain::model::derived::Kind;
use conclave_domain::model::feature_level::{
    DISABLED_USERS, FOLDERS, NEWEST, REVOCATION, SECRET_CHANGES, TEMPORARY_ACCESS, VAULT_MIGRATION,
};
use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;
use tokio::runtime::{Builder, Runtime};

use self::credentials::{Holder, Secret, revocable};
use self::model::{Fault, Violation};
use self::steps::{Grantee, Statement, Step, Who, sequence};
use self::world::World;

const SEQUENCES_MAX: u32 = 500;

fn runtime() -> Runtime {
    Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap()
}

async fn run(level: u32, steps: &[Step]) -> Vec<Violation> {
    let mut world = World::new(level).await;
    let steps = steps.iter().filter(|step| level >= FOLDERS || !step.needs_folders());
    let steps = steps.filter(|step| level >= SECRET_CHANGES || !step.needs_moves());
    let steps = steps.filter(|step| level >= DISABLED_USERS || !step.needs_disabled_users());
    let steps = steps.filter(|step| level >= TEMPORARY_ACCESS || !matches!(step, Step::Access(_)));
    for step in steps.filter(|step| level >= VAULT_MIGRATION || !step.needs_secret_ids()) {
        world.take(step).await;
    }
    recovery::try_all_undos(&mut world).await;
    recovery::recover_values(&mut world).await;
    world.model.violations
}

#[test]
fn revoked_access_stays_revoked_and_deleted_values_come_back() {
    let config = ProptestConfig { failure_persistence: None, ..ProptestConfig::default() };
    let runtime = runtime();
    let outcome = TestRunner::new(config).run(&sequence(), |steps| {
        let violations = runtime.block_on(run(NEWEST, &steps));
        prop_assert!(violations.is_empty(), "{violations:#?}");
        Ok(())
    });
    if let Err(failure) = outcome {
        panic!("{failure}");
    }
}

#[test]
fn branch_that_was_handed_over_continues_for_its_new_owner() {
    let (who, statement) = (Who::Admin, Statement::Delete(0));
    let steps = [
        Step::Load { who, branch: "a", into_root: true, method: "PATCH", statement },
        Step::Provision("a", "ben"),
        Step::DeleteBranch(who, "a"),
        Step::Provision("a", "ben"),
        Step::Lend("a"),
    ];
    let violations = runtime().block_on(run(NEWEST, &steps));
    assert!(violations.is_empty(), "{violations:#?}");
}

#[test]
fn deletion_in_a_folder_can_be_undone_until_the_permit_is_revoked() {
    let undo = |who, age| Step::Undo { who, branch: "a", age, deletions: true };
    let statement = Statement::DenyFolder { role: Grantee::Eve, is_whole: false };
    let deny =
        Step::Load { who: Who::Owner, branch: "a", into_root: false, method: "PATCH", statement };
    runtime().block_on(async {
        let mut world = World::new(NEWEST).await;
        for (step, trashed) in [
            (Step::EveDeletes("a"), 1),
            (undo(Who::Eve, 0), 0),
            (Step::FolderDelete(Who::Eve, "a"), 1),
            (deny, 1),
            (undo(Who::Eve, 1), 1),
            (undo(Who::Owner, 0), 1),
            (undo(Who::Eve, 1), 0),
        ] {
            world.take(&step).await;
            assert_eq!(world.model.trash.len(), trashed, "{step:?}");
        }
        assert!(world.model.violations.is_empty(), "{:#?}", world.model.violations);
    });
}

/// A step that is always refused would check nothing.
#[test]
fn moves_and_their_undo_take_effect_in_the_model() {
    let undo = |who| Step::Undo { who, branch: "a", age: 0, deletions: true };
    let to_rival = |who| Step::Move { who, from: ("a", "d/"), to: ("b", "d/") };
    let statement = Statement::PermitFolder { role: Grantee::Eve, is_whole: false };
    let permit =
        Step::Load { who: Who::Owner, branch: "a", into_root: false, method: "POST", statement };
    runtime().block_on(async {
        let mut world = World::new(NEWEST).await;
        for (step, moves) in [
            (permit, 0),
            (Step::Move { who: Who::Eve, from: ("a", "x"), to: ("a", "d/v") }, 0),
            (Step::Move { who: Who::Owner, from: ("a", "x"), to: ("a", "d/v") }, 1),
            (to_rival(Who::Owner), 1),
            (to_rival(Who::Admin), 2),
            (undo(Who::Rival), 2),
            (undo(Who::Eve), 2),
            (undo(Who::Admin), 3),
        ] {
            world.take(&step).await;
            assert_eq!(world.model.moves, moves, "{step:?}");
        }
        assert!(world.model.violations.is_empty(), "{:#?}", world.model.violations);
    });
}

#[test]
fn role_that_cannot_see_a_folder_is_told_which_permit_blocks_its_undo() {
    let statement = Statement::PermitFolder { role: Grantee::Eve, is_whole: true };
    let permit =
        Step::Load { who: Who::Admin, branch: "a", into_root: true, method: "POST", statement };
    let violations = runtime().block_on(run(NEWEST, &[Step::DeleteBranch(Who::Ops, "a"), permit]));
    assert!(violations.is_empty(), "{violations:#?}");
}

#[test]
fn undo_restores_only_the_secret_ids_that_were_not_revoked() {
    let obtain = Step::Obtain(Secret::Derived(Kind::SecretId), Holder::Host("a"));
    let undo = Step::Undo { who: Who::Admin, branch: "a", age: 0, deletions: true };
    runtime().block_on(async {
        let mut world = World::new(NEWEST).await;
        for step in
            [obtain, obtain, Step::RevokeSecretId("a"), Step::DeleteBranch(Who::Admin, "a"), undo]
        {
            world.take(&step).await;
        }
        let valid: Vec<_> = world.held.iter().map(|held| held.ended_by.is_none()).collect();
        assert_eq!(valid, [true, false]);
        assert!(world.model.violations.is_empty(), "{:#?}", world.model.violations);
    });
}

/// A step that is always refused would check nothing.
#[test]
fn every_kind_of_credential_can_be_obtained_and_ends_with_its_sources() {
    runtime().block_on(async {
        let mut world = World::new(NEWEST).await;
        for kind in revocable() {
            let is_for_users = matches!(
                kind,
                Secret::Derived(
                    Kind::ConsoleSession | Kind::SessionKey | Kind::LoginTicket | Kind::Invitation
                )
            );
            let holder = if is_for_users { Holder::Eve } else { Holder::Host("a") };
            world.take(&Step::Obtain(kind, holder)).await;
        }
        assert_eq!(world.held.iter().map(|held| held.kind).collect::<Vec<_>>(), revocable());
        let deletion = Step::DeleteBranch(Who::Admin, "a");
        for step in [Step::RotateKey(Holder::Host("a")), Step::ChangePassword, deletion] {
            world.take(&step).await;
        }
        assert!(world.held.iter().all(|held| held.ended_by.is_some()));
        assert!(world.model.violations.is_empty(), "{:#?}", world.model.violations);
    });
}

#[test]
fn enabling_a_user_again_restores_only_the_api_key() {
    runtime().block_on(async {
        let mut world = World::new(NEWEST).await;
        let kinds = [
            Kind::Invitation,
            Kind::AccessToken,
            Kind::VaultToken,
            Kind::ConsoleSession,
            Kind::SessionKey,
            Kind::Lease,
        ];
        for kind in kinds.map(Secret::Derived).into_iter().chain([Secret::ApiKey]) {
            world.take(&Step::Obtain(kind, Holder::Eve)).await;
        }
        world.take(&Step::SuspendEve).await;
        let valid: Vec<_> = world.held.iter().map(|held| held.ended_by.is_none()).collect();
        assert_eq!(valid, [false, false, false, false, false, false, true]);
        assert!(world.model.violations.is_empty(), "{:#?}", world.model.violations);
    });
}

/// The log keeps its earlier rules until all members are upgraded, which shows that the model can find each fault.
#[test]
fn model_finds_the_faults_of_the_previous_feature_level() {
    let mut missing = BTreeSet::from([
        Fault::RevokedRowIsBack,
        Fault::RevokedCredentialWorks,
        Fault::SecondFactorBypassed,
        Fault::InheritedGrant,
        Fault::InheritedValue,
        Fault::InheritedReply,
        Fault::OtherAccountChanged,
        Fault::LockedOut,
    ]);
    let (runtime, mut runner) = (runtime(), TestRunner::deterministic());
    for _ in 0..SEQUENCES_MAX {
        let steps = sequence().new_tree(&mut runner).unwrap().current();
        for violation in runtime.block_on(run(REVOCATION - 1, &steps)) {
            missing.remove(&violation.fault);
        }
        if missing.is_empty() {
            return;
        }
    }
    panic!("not found: {missing:?}");
}

#[test]
fn model_finds_a_seeded_self_approval() {
    let (runtime, mut runner) = (runtime(), TestRunner::deterministic());
    let is_found = (0..SEQUENCES_MAX).any(|_| {
        let steps = sequence().new_tree(&mut runner).unwrap().current();
        runtime.block_on(async {
            let mut world = World::new(NEWEST).await;
            world.access.confuses_approvers = true;
            for step in &steps {
                world.take(step).await;
            }
            world.model.violations.iter().any(|violation| violation.fault == Fault::SelfApproval)
        })
    });
    assert!(is_found);
}
