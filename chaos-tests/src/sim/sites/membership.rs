//! The scenario in which members are added, removed and replaced on both sides of a promotion. When the link is back,
//! no node of the old timeline may serve for long, whatever the new timeline knows of it.

use std::collections::BTreeSet;
use std::time::Duration;

use conclave_domain::model::command::Command;
use conclave_domain::model::feature_level::NEWEST;
use conclave_raft::RaftHandle;
use conclave_raft::timeline::Phase;
use tokio::time::{Instant, sleep};

use super::cluster::Site::{self, A, B};
use super::cluster::{Cluster, POLL_INTERVAL};
use super::invariants::REACH;
use super::lost;
use super::nemesis::Nemesis;
use super::observer::settle;
use super::operator::fail_over;
use crate::sim::final_state::HEAL_TIMEOUT;
use crate::sim::setup::{commit, retry_change};

/// How long a node of the old timeline may serve once it can reach the new one.
const FENCED_WITHIN: Duration = Duration::from_secs(2);
/// Long enough for an election, a snapshot, or another attempt to save lost writes.
const STEP_MAX: Duration = Duration::from_secs(15);

/// The error names a step that has failed although no fault was injected into it.
pub(super) async fn run(cluster: &Cluster, nemesis: &mut Nemesis) -> Result<(), String> {
    let mut rng = cluster.rng();
    settle(cluster).await;
    cluster.write_to_leaders().await;
    nemesis.link_sites(false);
    cluster.simulation.observe_fault();
    let known = cluster.all();
    change_old_side(cluster, nemesis).await?;
    let old: Vec<_> = cluster.all().filter(|at| !nemesis.is_far(*at)).collect();
    let is_down = rng.chance(650);
    if is_down {
        for at in &old {
            nemesis.crash(*at);
        }
        nemesis.link_sites(true);
    }
    fail_over(cluster, B).await;
    change_new_side(cluster, nemesis, &old, is_down).await?;
    let is_rotated = rng.chance(300);
    if is_rotated {
        nemesis.rotate_certificates();
    }

    if is_down && rng.chance(200) {
        nemesis.link_sites(false);
        nemesis.restart(old.iter().copied()).await;
        cluster.wait_for(cluster.voters(A), 7_000, RaftHandle::is_leader).await;
    }
    cluster.pause(500).await;
    // The old site stays away until an upgrade that is due has happened.
    holds_within(STEP_MAX, || cluster.simulation.level() == NEWEST).await;
    cluster.simulation.observe_fault();
    nemesis.link_sites(true);
    nemesis.restart(old.iter().copied()).await;
    let timeline = leader(cluster, nemesis, B).await?.timeline_report().timeline.id;
    let has_learned = |at: &usize| {
        cluster.node(*at).is_some_and(|node| node.handle.timeline_report().timeline.id == timeline)
    };
    if !holds_within(FENCED_WITHIN, || old.iter().all(has_learned)).await {
        let detail = format!("a node of the old timeline is not fenced: {}", cluster.describe());
        cluster.findings.report(REACH, detail);
        return Ok(());
    }

    let list = leader(cluster, nemesis, B).await?.members();
    let (members, strays): (Vec<usize>, Vec<usize>) =
        old.iter().partition(|at| list.members.contains_key(&cluster.id(**at)));
    for at in &strays {
        let situation = if known.contains(at) {
            "returns of removed members"
        } else {
            "returns of voters that the new timeline never knew"
        };
        cluster.findings.count(situation, true);
    }
    cluster.findings.count("returns after a rotation of certificates", is_rotated);
    check_reports(cluster, nemesis, &strays).await;
    // A member finds an unknown leader by searching at addresses, which the network does not simulate.
    let has_rejoined = |at: &usize| {
        cluster.node(*at).zip(cluster.leader()).is_some_and(|(node, (leader, _))| {
            node.handle.timeline_phase() == Phase::Current
                || !node.handle.members().members.contains_key(&cluster.id(leader))
        })
    };
    let have_rejoined =
        is_rotated || holds_within(STEP_MAX, || members.iter().all(has_rejoined)).await;
    have_rejoined.then_some(()).ok_or_else(|| "a member has not rejoined".to_owned())
}

/// The new timeline reports exactly the nodes that cannot rejoin, for as long as they run.
async fn check_reports(cluster: &Cluster, nemesis: &mut Nemesis, strays: &[usize]) {
    let reported = || -> BTreeSet<u64> {
        let strays = cluster.nodes().flat_map(|(_, node)| node.handle.strays());
        strays.map(|stray| stray.id).collect()
    };
    let expected: BTreeSet<u64> = strays.iter().map(|at| cluster.id(*at)).collect();
    let mut is_right = holds_within(STEP_MAX, || reported() == expected).await;
    if is_right && !strays.is_empty() && cluster.rng().chance(50) {
        for at in strays {
            nemesis.crash(*at);
        }
        is_right = holds_within(STEP_MAX, || reported().is_empty()).await;
    }
    if !is_right {
        let detail =
            format!("of {expected:?}, {:?} are reported: {}", reported(), cluster.describe());
        cluster.findings.report(REACH, detail);
    }
}

/// The active site goes on alone. It keeps a majority of the other site, because removed voters cannot fence it.
async fn change_old_side(cluster: &Cluster, nemesis: &mut Nemesis) -> Result<(), String> {
    let mut rng = cluster.rng();
    if rng.chance(500) {
        add_voter(cluster, nemesis, A, false).await?;
    }
    for site in [A, B] {
        if cluster.voters(site).len() > 2 && rng.chance(300) {
            remove(cluster, nemesis, A, cluster.any_voter(site)).await?;
            cluster.findings.count("removals in the old timeline", true);
        }
    }
    cluster.write_to_leaders().await;
    Ok(())
}

async fn change_new_side(
    cluster: &Cluster,
    nemesis: &mut Nemesis,
    old: &[usize],
    is_linked: bool,
) -> Result<(), String> {
    let mut rng = cluster.rng();
    let (list, share) =
        (leader(cluster, nemesis, B).await?.members(), [1000, 1000, 500][rng.index(3)]);
    for &at in old {
        if list.members.contains_key(&cluster.id(at)) && rng.chance(share) {
            remove(cluster, nemesis, B, at).await?;
        }
    }
    if rng.chance(300) {
        let founder = cluster.any_voter(B);
        let heir = add_voter(cluster, nemesis, B, is_linked).await?;
        // No operator is faster than this.
        sleep(Duration::from_secs(1)).await;
        remove(cluster, nemesis, B, founder).await?;
        nemesis.crash(founder);
        cluster.network.take_over_address(cluster.id(founder), cluster.id(heir));
        cluster.findings.count("founders replaced", true);
    }
    Ok(())
}

/// Adds a voter to a site through that site's own leader, and returns its machine.
async fn add_voter(
    cluster: &Cluster,
    nemesis: &mut Nemesis,
    site: Site,
    is_linked: bool,
) -> Result<usize, String> {
    let leader = leader(cluster, nemesis, site).await?;
    let locate = |id| {
        if site == B {
            nemesis.place_far(id);
            nemesis.link_sites(is_linked);
        }
    };
    let at = cluster.add_machine(&leader, Some(site), locate).await?;
    lost::save_on_promotion(cluster, at);
    let id = cluster.id(at);
    let promoted = retry_change(async || leader.promote(id, HEAL_TIMEOUT).await).await;
    promoted.map(|()| at).map_err(|error| format!("promoting {id}: {error}"))
}

/// Removes a member in the timeline of a site.
async fn remove(cluster: &Cluster, nemesis: &Nemesis, site: Site, at: usize) -> Result<(), String> {
    let node = cluster.id(at);
    let command = Command::RemoveMemberNode { node };
    commit(&leader(cluster, nemesis, site).await?, command, &mut cluster.rng()).await?;
    let is_removed = || {
        find_leader(cluster, nemesis, site)
            .is_some_and(|leader| !leader.members().members.contains_key(&node))
    };
    let is_removed = holds_within(STEP_MAX, is_removed).await;
    is_removed.then_some(()).ok_or_else(|| format!("node {node} was not removed"))
}

async fn leader(cluster: &Cluster, nemesis: &Nemesis, site: Site) -> Result<RaftHandle, String> {
    holds_within(STEP_MAX, || find_leader(cluster, nemesis, site).is_some()).await;
    find_leader(cluster, nemesis, site).ok_or_else(|| format!("site {site:?} has no leader"))
}

fn find_leader(cluster: &Cluster, nemesis: &Nemesis, site: Site) -> Option<RaftHandle> {
    let nodes = cluster.nodes().filter(|(at, _)| nemesis.is_far(*at) == (site == B));
    nodes
        .map(|(_, node)| node.handle)
        .filter(RaftHandle::is_leader)
        .max_by_key(|leader| leader.leadership().term)
}

async fn holds_within(time: Duration, condition: impl Fn() -> bool) -> bool {
    let deadline = Instant::now() + time;
    while !condition() {
        if Instant::now() >= deadline {
            return false;
        }
        sleep(POLL_INTERVAL).await;
    }
    true
}
