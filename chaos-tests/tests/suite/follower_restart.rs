//! Restarts a simulated follower that cannot reach a leader.

use std::path::Path;
use std::time::Duration;

use conclave_chaos::rng::Rng;
use conclave_chaos::sim::machine::{Machine, ROOT, STALENESS_MAX};
use conclave_chaos::sim::network::SimNetwork;
use conclave_chaos::sim::trace::Trace;
use conclave_domain::model::command::{Actor, Command, Envelope, codec};
use conclave_domain::model::records::RequestId;
use conclave_domain::types::time::Timestamp;
use conclave_raft::{NodeRole, RaftHandle};
use conclave_storage::disk::Disk;
use tokio::time::sleep;

const SETTLE: Duration = Duration::from_secs(2);
const MINUTE: Duration = Duration::from_mins(1);
const KILL: Option<u64> = None;
const POWER_CUT: Option<u64> = Some(1);

struct Cluster {
    network: SimNetwork,
    leader: Machine,
    standby: Machine,
    follower: Machine,
}

fn raft(machine: &Machine) -> &RaftHandle {
    &machine.running.as_ref().expect("the node runs").handle
}

fn command() -> Vec<u8> {
    codec::encode(&Envelope {
        request_id: RequestId([1; 16]),
        actor: Actor::Node,
        at: Timestamp(1),
        client_ip: String::new(),
        body: Command::RaiseLevel { level: 2 },
    })
}

impl Cluster {
    async fn start() -> Self {
        conclave_raft::testing::sim::seed(Some(1));
        let network = SimNetwork::new(Rng::new(1), Trace::default());
        let [mut leader, mut standby, mut follower] =
            [(1, NodeRole::Voter), (2, NodeRole::Voter), (3, NodeRole::Follower)]
                .map(|(id, role)| Machine::new(id, role, id, 2, None));
        leader.start(&network).await.expect("the leader starts");
        raft(&leader).initialize(leader.info()).await.expect("the cluster is created");
        for machine in [&mut standby, &mut follower] {
            sleep(SETTLE).await;
            machine.set_founder(&leader);
            machine.start(&network).await.expect("the node starts");
            raft(&leader).add_follower(machine.id, machine.info()).await.expect("the node joins");
        }
        raft(&leader).promote(standby.id, MINUTE).await.expect("the standby is promoted");
        sleep(SETTLE).await;
        Self { network, leader, standby, follower }
    }

    fn crash(&mut self, power: Option<u64>) {
        for machine in [&mut self.leader, &mut self.standby, &mut self.follower] {
            machine.crash(&self.network, power);
        }
    }

    /// Starts only the follower, and returns its staleness in whole minutes if it serves.
    async fn resume_after(&mut self, downtime: Duration) -> Option<u64> {
        sleep(downtime).await;
        self.follower.start(&self.network).await.expect("the follower starts");
        self.stale_minutes()
    }

    fn stale_minutes(&self) -> Option<u64> {
        raft(&self.follower).staleness().map(|age| age.as_secs() / 60)
    }
}

#[tokio::test(start_paused = true)]
async fn follower_has_everything_that_it_served() {
    for power in (0..20).map(Some).chain([KILL]) {
        let mut cluster = Box::pin(Cluster::start()).await;
        let index = raft(&cluster.leader).propose(command()).await.unwrap().index;
        raft(&cluster.follower).wait_applied(index, MINUTE).await.unwrap();
        cluster.crash(power);
        assert_eq!(cluster.resume_after(MINUTE).await, Some(1), "{power:?}");
        assert_eq!(raft(&cluster.follower).applied_index(), index, "{power:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn uncommitted_entry_is_not_applied() {
    let mut cluster = Box::pin(Cluster::start()).await;
    let committed = raft(&cluster.leader).applied_index();
    cluster.standby.crash(&cluster.network, KILL);
    raft(&cluster.leader).propose(command()).await.unwrap_err();
    cluster.crash(POWER_CUT);
    assert_eq!(cluster.resume_after(MINUTE).await, Some(1));
    sleep(SETTLE).await;
    let status = raft(&cluster.follower).status();
    assert_eq!((status.applied, status.last_log), (Some(committed), Some(committed + 1)));
}

#[tokio::test(start_paused = true)]
async fn restarts_do_not_extend_the_limit() {
    let mut cluster = Box::pin(Cluster::start()).await;
    raft(&cluster.follower).shutdown().await;
    for (power, minutes) in [(KILL, Some(1)), (POWER_CUT, Some(3)), (KILL, None), (KILL, None)] {
        cluster.crash(power);
        assert_eq!(cluster.resume_after(MINUTE).await, minutes);
        sleep(MINUTE).await;
    }
}

#[tokio::test(start_paused = true)]
async fn clock_that_is_set_back_does_not_extend_the_limit() {
    for (power, minutes) in [(KILL, Some(2)), (POWER_CUT, None)] {
        let mut cluster = Box::pin(Cluster::start()).await;
        cluster.crash(power);
        cluster.follower.host.set_back(STALENESS_MAX);
        assert_eq!(cluster.resume_after(2 * MINUTE).await, minutes);
    }
}

#[tokio::test(start_paused = true)]
async fn time_that_the_clock_lost_without_power_counts_once_it_is_corrected() {
    let mut cluster = Box::pin(Cluster::start()).await;
    cluster.crash(POWER_CUT);
    cluster.follower.host.set_back(2 * MINUTE);
    assert_eq!(cluster.resume_after(3 * MINUTE).await, Some(1));
    cluster.follower.host.set_forward(2 * MINUTE);
    sleep(SETTLE).await;
    cluster.follower.host.set_back(2 * MINUTE);
    sleep(SETTLE).await;
    assert_eq!(cluster.stale_minutes(), Some(3));
}

#[tokio::test(start_paused = true)]
async fn mark_that_is_damaged_or_from_an_earlier_run_is_refused() {
    for is_damaged in [true, false] {
        let mut cluster = Box::pin(Cluster::start()).await;
        let disk: &dyn Disk = &cluster.follower.disk.clone();
        let path = Path::new(ROOT).join("last-sync");
        cluster.crash(KILL);
        let mut mark = disk.read_file(&path, usize::MAX).unwrap().unwrap();
        if is_damaged {
            *mark.last_mut().unwrap() ^= 1;
        } else {
            assert_eq!(cluster.resume_after(MINUTE).await, Some(1));
            cluster.crash(KILL);
        }
        disk.replace_file(&path, &mark).unwrap();
        assert_eq!(cluster.resume_after(MINUTE).await, None);
    }
}

#[tokio::test(start_paused = true)]
async fn time_that_only_the_wall_clock_shows_counts_unless_a_leader_confirms_the_state() {
    let mut cluster = Box::pin(Cluster::start()).await;
    cluster.follower.host.set_forward(9 * MINUTE);
    for _ in 0..100 {
        sleep(SETTLE / 50).await;
        assert_eq!(cluster.stale_minutes(), Some(0));
    }
    cluster.leader.crash(&cluster.network, KILL);
    cluster.follower.host.set_forward(7 * MINUTE);
    sleep(2 * SETTLE).await;
    assert_eq!(cluster.stale_minutes(), Some(7));
}

#[tokio::test(start_paused = true)]
async fn suspension_also_counts_on_a_voter_without_a_majority() {
    for was_leader in [false, true] {
        let mut cluster = Box::pin(Cluster::start()).await;
        let Cluster { network, leader, standby, .. } = &mut cluster;
        let (survivor, other) = if was_leader { (leader, standby) } else { (standby, leader) };
        // The majority confirms the state after this one.
        survivor.host.set_forward(9 * MINUTE);
        sleep(SETTLE).await;
        other.crash(network, KILL);
        for minutes in 1..=20 {
            survivor.host.set_forward(MINUTE);
            sleep(SETTLE).await;
            let found = raft(survivor).staleness().map(|age| age.as_secs() / 60);
            // The oldest suspensions are eventually merged, which can only overstate the staleness.
            assert!(found == Some(minutes) || minutes > 10 && found > Some(minutes), "{found:?}");
        }
    }
}
