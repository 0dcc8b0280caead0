//! Injects faults into one node, two or all, and ends them again.

use std::time::Duration;

use rustix::process::Signal;
use tokio::time::sleep;

use crate::checker::Violation;
use crate::drill::report::DrillReport;
use crate::process::cluster::Cluster;
use crate::process::command::HarnessError;
use crate::process::network::Impairment;
use crate::process::poll::poll_until;
use crate::rng::Rng;

/// In seconds. A clock that is less than five minutes ahead prolongs leases, and a trial waits for their expiry.
const CLOCK_ERRORS: [i64; 8] =
    [-315_360_000, -86_400, -3_600, -200, 60, 3_600, 3_456_000, 315_360_000];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fault {
    Kill,
    Pause,
    Partition,
    PacketLoss,
    PowerCut,
    DiskError,
    WrongClock,
}

impl Fault {
    /// The wrong clock is last, because only the first victim can have one.
    const ALL: [Self; 7] = [
        Self::Kill,
        Self::Pause,
        Self::Partition,
        Self::PacketLoss,
        Self::PowerCut,
        Self::DiskError,
        Self::WrongClock,
    ];

    fn name(self) -> &'static str {
        match self {
            Self::Kill => "kills",
            Self::Pause => "pauses",
            Self::Partition => "partitions",
            Self::PacketLoss => "lossy links",
            Self::PowerCut => "power cuts",
            Self::DiskError => "disk errors",
            Self::WrongClock => "wrong clocks",
        }
    }
}

/// Returns when the faults have ended, and a random time has passed in which the cluster may or may not recover.
pub(super) async fn strike(
    cluster: &mut Cluster,
    rng: &mut Rng,
    report: &mut DrillReport,
) -> Result<(), HarnessError> {
    let faults = draw(cluster, rng).await;
    check_running(cluster, report);
    for &(at, fault) in &faults {
        inject(cluster, at, fault, rng).await?;
        *report.troubles.entry(fault.name().to_owned()).or_default() += 1;
    }
    for (at, fault) in faults {
        sleep(Duration::from_millis(rng.between(0, 2_500))).await;
        heal(cluster, at, fault).await?;
    }
    sleep(Duration::from_millis(rng.between(500, 5_000))).await;
    Ok(())
}

pub(super) fn check_running(cluster: &mut Cluster, report: &mut DrillReport) {
    for node in &mut cluster.nodes {
        if let Some(status) = node.has_ended() {
            let detail = format!("{} has exited by itself: {status}", node.spec.name);
            report.add_violations([Violation { invariant: "I11 service", detail }]);
        }
    }
}

async fn draw(cluster: &Cluster, rng: &mut Rng) -> Vec<(usize, Fault)> {
    let mut victims: Vec<usize> = (0..cluster.nodes.len()).collect();
    rng.shuffle(&mut victims);
    if rng.chance(40) {
        return victims.into_iter().map(|at| (at, Fault::PowerCut)).collect();
    }
    if rng.chance(400) {
        let statuses = cluster.statuses().await;
        victims.sort_by_key(|at| statuses[*at].as_ref().is_none_or(|one| one.part != "leader"));
    }
    victims.truncate(1 + usize::from(rng.chance(300)));
    let kinds = [Fault::ALL.len(), Fault::ALL.len() - 1];
    victims.into_iter().zip(kinds).map(|(at, kinds)| (at, Fault::ALL[rng.index(kinds)])).collect()
}

async fn inject(
    cluster: &mut Cluster,
    at: usize,
    fault: Fault,
    rng: &mut Rng,
) -> Result<(), HarnessError> {
    let node = cluster.nodes[at].spec.number();
    match fault {
        Fault::Kill => cluster.nodes[at].kill().await,
        Fault::Pause => cluster.nodes[at].signal(Signal::STOP),
        Fault::Partition => cluster.network()?.isolate_from_peers(node),
        Fault::PacketLoss => cluster.network()?.add_impairment(packet_loss(node)),
        Fault::PowerCut => {
            cluster.cut_power(at).await?;
            cluster.nodes[at].reap().await.map(drop)
        }
        Fault::DiskError => cluster.fail_disk(at).await,
        Fault::WrongClock => {
            cluster
                .clocks
                .set_offset(&cluster.nodes[at].spec, CLOCK_ERRORS[rng.index(CLOCK_ERRORS.len())])?;
            // A node reads its clock file once per second, and its jobs need time to act on the error.
            sleep(Duration::from_secs(3)).await;
            Ok(())
        }
    }
}

async fn heal(cluster: &mut Cluster, at: usize, fault: Fault) -> Result<(), HarnessError> {
    let node = cluster.nodes[at].spec.number();
    match fault {
        Fault::Kill => cluster.nodes[at].start(),
        Fault::Pause => cluster.nodes[at].signal(Signal::CONT),
        Fault::Partition => cluster.network()?.heal(node),
        Fault::PacketLoss => cluster.network()?.remove_impairment(packet_loss(node)),
        Fault::PowerCut => restore_disk(cluster, at).await,
        Fault::DiskError => {
            // It should have stopped by itself, unless it has not written anything since.
            cluster.nodes[at].signal(Signal::KILL).ok();
            cluster.nodes[at].reap().await?;
            restore_disk(cluster, at).await
        }
        Fault::WrongClock => {
            cluster.clocks.set_offset(&cluster.nodes[at].spec, 0)?;
            // Until the node has read the file again, the drill could get a token with a wrong date.
            sleep(Duration::from_secs(2)).await;
            Ok(())
        }
    }
}

fn packet_loss(node: u8) -> Impairment {
    Impairment::PacketLoss { node, per_cent: 25 }
}

async fn restore_disk(cluster: &mut Cluster, at: usize) -> Result<(), HarnessError> {
    // A backup command may still have a file open.
    let restored =
        poll_until(Duration::from_secs(20), async || cluster.disks[at].restore_power().await);
    if !restored.await?.synced_is_there {
        return Err(HarnessError::new("the disk has lost a file that was synced"));
    }
    cluster.nodes[at].start()
}
