//! Deposes a simulated leader at each step of a scrub.

use std::time::Duration;

use conclave_chaos::rng::Rng;
use conclave_chaos::sim::machine::{Machine, RunningNode};
use conclave_chaos::sim::network::SimNetwork;
use conclave_chaos::sim::trace::Trace;
use conclave_domain::model::command::{Actor, Command, Envelope, codec};
use conclave_domain::model::feature_level::NEWEST;
use conclave_domain::model::records::RequestId;
use conclave_domain::types::time::Timestamp;
use conclave_raft::NodeRole;
use tokio::time::sleep;

const SETTLE: Duration = Duration::from_millis(500);

/// Three voters, and their leader, which is still sending its last entry to the third.
async fn cluster_with_entry_in_flight(network: &SimNetwork) -> ([Machine; 3], RunningNode) {
    let mut machines = [1, 2, 3].map(|id| Machine::new(id, NodeRole::Voter, id, 3, None));
    let [founder, others @ ..] = &mut machines;
    founder.start(network).await.expect("the leader starts");
    let leader = founder.running.clone().expect("the leader runs");
    leader.handle.initialize(founder.info()).await.expect("the cluster is created");
    for machine in others {
        sleep(SETTLE).await;
        machine.set_founder(founder);
        machine.start(network).await.expect("the node starts");
        leader.handle.add_follower(machine.id, machine.info()).await.expect("the node joins");
        leader.handle.promote(machine.id, Duration::from_mins(1)).await.expect("the node votes");
    }
    sleep(SETTLE).await;
    network.cut(1, 3);
    let command = codec::encode(&Envelope {
        request_id: RequestId([1; 16]),
        actor: Actor::Node,
        at: Timestamp(1),
        client_ip: String::new(),
        body: Command::RaiseLevel { level: NEWEST },
    });
    leader.handle.propose(command).await.expect("a majority has the entry");
    (machines, leader)
}

#[tokio::test(start_paused = true)]
async fn scrub_finishes_on_a_leader_that_was_deposed_while_it_postponed_the_purge() {
    let mut has_needed_second_snapshot = false;
    for delay_ms in [0, 50, 110, 150, 250] {
        conclave_raft::testing::sim::seed(Some(1));
        let network = SimNetwork::new(Rng::new(1), Trace::default());
        let (machines, leader) = Box::pin(cluster_with_entry_in_flight(&network)).await;
        let snapshot = || leader.state.current_snapshot().map(|files| files.mark().index);
        let depose = async {
            sleep(Duration::from_millis(delay_ms)).await;
            let before = snapshot();
            leader.handle.transfer_leader(Some(2)).await.expect("the second voter takes over");
            before
        };
        let (scrubbed, before) = tokio::join!(leader.handle.scrub(), depose);
        assert!(scrubbed.is_ok(), "deposed after {delay_ms} ms: {scrubbed:?}");
        has_needed_second_snapshot |= before.is_some() && snapshot() > before;
        for mut machine in machines {
            machine.crash(&network, None);
        }
    }
    assert!(has_needed_second_snapshot, "no purge was postponed until the leader was deposed");
}
