//! Tests which commands a reservation admits.

use std::path::Path;
use std::time::Duration;

use conclave_domain::model::command::{Actor, Command, Envelope, codec};
use conclave_domain::model::event::Event;
use conclave_domain::model::feature_level::NEWEST;
use conclave_domain::model::records::{Digest, NewApiKey, RequestId, Sealed, SigningKey};
use conclave_domain::model::stage::StageCommand;
use conclave_domain::stage::{self, PART_BYTES, Stage};
use conclave_domain::state::ReadSet;
use conclave_domain::types::id::Id;
use conclave_domain::types::time::Timestamp;
use conclave_storage::disk::sim::SimDisk;
use conclave_storage::state::{CommittedEntry, EntryKind};
use conclave_storage::{Datadir, FailPoints};

use super::*;

fn id(text: &str) -> Id {
    format!("acme:{text}").parse().unwrap()
}

fn envelope(state: &StateStore, body: Command) -> Envelope {
    Envelope {
        request_id: RequestId(u128::from(state.applied_index()).to_be_bytes()),
        actor: Actor::Node,
        at: Timestamp(1_700_000_000_000),
        client_ip: String::new(),
        body,
    }
}

fn apply(state: &StateStore, envelope: &Envelope) {
    let kind = EntryKind::Command(codec::encode(envelope).into());
    let index = state.applied_index() + 1;
    state.apply(&[CommittedEntry { index, log_id: Bytes::new(), kind }]).unwrap();
}

fn change(state: &StateStore, event: Event) -> Envelope {
    let account = id("user:admin").account().clone();
    let based_on = state.read(|view| view.state.precondition(&account, &ReadSet::default(), None));
    let (required_privileges, changes) = (Vec::new(), vec![event]);
    envelope(state, Command::ChangeAccount { account, required_privileges, changes, based_on })
}

#[tokio::test(start_paused = true)]
async fn revocation_is_deferred_for_a_limited_time_and_then_the_commit_is() {
    let disk = Arc::new(SimDisk::new(1));
    let datadir = Datadir::on_disk(disk, Path::new("/data"), FailPoints::new()).unwrap();
    let state = &StateStore::open(&datadir).unwrap();
    let account = id("user:admin").account().clone();
    let creation = Command::CreateAccount {
        account: account.clone(),
        signing_key: SigningKey { id: "kid".to_owned(), public: vec![1], private: Sealed(vec![2]) },
        admin_key: NewApiKey { sealed: Sealed(vec![3]), digest: Digest([3; 32]) },
    };
    let addition = |name| {
        change(
            state,
            Event::ResourceAdded { resource: id(name), owner: id("user:admin"), policy: None },
        )
    };
    apply(state, &envelope(state, Command::RaiseLevel { level: NEWEST }));
    apply(state, &envelope(state, creation));
    apply(state, &addition("variable:old"));
    let deletion = envelope(state, Command::DeleteAccount { account });
    let Stage { id: stage_id, mut parts } =
        stage::split(&deletion, deletion.at, PART_BYTES).unwrap();
    let step = |step| deletion.with_body(Command::Stage(step));
    apply(state, &step(StageCommand::Add(stage_id, 0, parts.remove(0))));
    let removal = change(state, Event::ResourceRemoved { resource: id("variable:old") });
    let commands = [addition("variable:new"), removal, step(StageCommand::Commit(stage_id))];
    let reservations = Arc::new(Reservations::default());
    let admitted = async || {
        let mut admitted = Vec::new();
        for command in &commands {
            admitted.push(reservations.admit(state, &codec::encode(command).into()).await.is_ok());
        }
        admitted
    };
    assert_eq!(admitted().await, [true, true, false]);

    state.prepare_stage(stage_id.0).unwrap();
    let (turn, limit) = (reservations.take_turn(stage_id.0).await, Duration::from_secs(10));
    turn.reserve(Some(Instant::now() + limit)).await;
    assert_eq!(admitted().await, [false, false, true]);
    tokio::time::advance(limit).await;
    assert_eq!(admitted().await, [false, true, true]);
    apply(state, &commands[1]);
    assert!(!admitted().await[2], "the removal has made the preparation useless");
}
