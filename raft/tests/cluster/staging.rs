//! A staged change beside clients that keep changing its rows.

use std::cell::Cell;

use conclave_domain::model::command::{Command, codec};
use conclave_domain::model::event::Event;
use conclave_domain::model::outcome;
use conclave_domain::model::records::{Digest, NewApiKey, Sealed, SigningKey};
use conclave_domain::model::stage::StageCommand;
use conclave_domain::stage::{self, PART_BYTES, Stage};
use conclave_domain::state::ReadSet;
use conclave_domain::types::id::Id;
use conclave_raft::{NodeRole, ProposeError};

use crate::support::{TestCluster, command, envelope, next_tag};

fn id(text: &str) -> Id {
    format!("acme:{text}").parse().unwrap()
}

fn change(cluster: &TestCluster, changes: Vec<Event>) -> Command {
    let account = id("user:admin").account().clone();
    let based_on = cluster
        .node(1)
        .state()
        .read(|view| view.state.precondition(&account, &ReadSet::default(), None));
    Command::ChangeAccount { account, required_privileges: Vec::new(), changes, based_on }
}

fn addition(number: u64) -> Event {
    Event::ResourceAdded {
        resource: id(&format!("variable:v{number}")),
        owner: id("user:admin"),
        policy: None,
    }
}

fn removal(number: u64) -> Event {
    Event::ResourceRemoved { resource: id(&format!("variable:v{number}")) }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deletion_is_prepared_beside_its_writers_and_defers_nobody_else() {
    const VARIABLES: u64 = 5_000;
    // One voter has no elections, and these followers forward proposals.
    let mut cluster = TestCluster::start(1).await;
    let follower = cluster.add(NodeRole::Follower).await;
    let (leader, follower) = (cluster.node(1), cluster.node(follower).handle());
    let propose = async |envelope| follower.propose(codec::encode(&envelope)).await;
    let run = async |body| propose(envelope(next_tag(), body)).await;
    let accept = async |envelope| {
        let committed = propose(envelope).await.unwrap();
        outcome::codec::decode(&committed.reply).unwrap().unwrap();
        committed.index
    };
    let account = id("user:admin").account().clone();
    let creation = Command::CreateAccount {
        account: account.clone(),
        signing_key: SigningKey { id: "kid".to_owned(), public: vec![1], private: Sealed(vec![2]) },
        admin_key: NewApiKey { sealed: Sealed(vec![3]), digest: Digest([3; 32]) },
    };
    accept(envelope(next_tag(), creation)).await;
    cluster.wait_converged().await;
    accept(envelope(next_tag(), change(&cluster, (0..VARIABLES).map(addition).collect()))).await;

    let deletion = envelope(next_tag(), Command::DeleteAccount { account });
    let Stage { id: stage, mut parts } = stage::split(&deletion, deletion.at, PART_BYTES).unwrap();
    let step = |step| deletion.with_body(Command::Stage(step));
    let index = accept(step(StageCommand::Add(stage, 0, parts.remove(0)))).await;
    let commit = async || follower.propose(codec::encode(&step(StageCommand::Commit(stage)))).await;
    assert_eq!(commit().await.err(), Some(ProposeError::Deferred), "it is not prepared");

    let (is_committed, deferred) = (Cell::new(false), Cell::new(0));
    let write = async |event: fn(u64) -> Event, first: u64| {
        for number in (first..).take_while(|_| !is_committed.get()) {
            let result = run(change(&cluster, vec![event(number)])).await;
            assert!(matches!(result, Ok(_) | Err(ProposeError::Deferred)), "{result:?}");
            deferred.set(deferred.get() + u32::from(result.is_err()));
            follower.propose(command(next_tag())).await.unwrap();
        }
    };
    tokio::join!(write(addition, VARIABLES), write(removal, 0), async {
        let committed = loop {
            leader.handle().prepare_stage(stage.0, index).await.unwrap();
            match commit().await {
                Err(ProposeError::Deferred) => {}
                committed => break committed.unwrap(),
            }
        };
        outcome::codec::decode(&committed.reply).unwrap().unwrap();
        is_committed.set(true);
    });
    assert_eq!(leader.fail_points.hits("stage.commit.unprepared"), 0, "{deferred:?} deferred");
    cluster.stop().await;
}
