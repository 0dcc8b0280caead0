//! The scenarios. They are short and wait for the steps of the protocol, because idle time costs as much as busy time.

use std::time::Duration;

use conclave_raft::RaftHandle;
use conclave_raft::timeline::Phase;
use futures::future::{join, join_all};
use tokio::time::sleep;

use super::cluster::Site::{self, A, B};
use super::cluster::{Cluster, PROMOTE_AFTER};
use super::nemesis::Nemesis;
use super::observer::settle;
use super::operator::{self, fail_over, nominate, promote, set_lease};

pub(super) async fn run(cluster: &Cluster, nemesis: &mut Nemesis) {
    let mut rng = cluster.rng();
    if rng.chance(150) {
        set_lease(cluster, if rng.chance(500) { 3 } else { 5 }).await;
    }
    settle(cluster).await;
    cluster.write_to_leaders().await;
    if rng.chance(300) {
        nemesis.degrade_network();
    }
    if rng.chance(200) {
        return switches(cluster, nemesis).await;
    }
    lose_active_site(cluster, nemesis).await;
    match rng.below(9) {
        0 => fail_over(cluster, B).await,
        1 | 2 => concurrent_promotions(cluster).await,
        3 | 4 => interrupted_promotion(cluster, nemesis).await,
        5 | 6 => repeated_promotion(cluster, nemesis).await,
        7 => rival_promotions(cluster, nemesis).await,
        _ => fail_back(cluster, nemesis).await,
    }
    if rng.chance(600) {
        interrupted_return(cluster, nemesis).await;
    }
}

/// The second switch may reverse the first before it is complete.
async fn switches(cluster: &Cluster, nemesis: &mut Nemesis) {
    begin_switch(cluster, B).await;
    nemesis.storm().await;
    if cluster.rng().chance(400) {
        nemesis.end_faults().await;
        cluster.wait_for(cluster.all(), 2_000, RaftHandle::is_leader).await;
        begin_switch(cluster, A).await;
        nemesis.storm().await;
    }
}

/// Returns while the votes are moving.
async fn begin_switch(cluster: &Cluster, to: Site) {
    operator::switch(cluster, to).await;
    let id = cluster.id(cluster.any_voter(to));
    let has_vote =
        |node: &RaftHandle| node.members().members.get(&id).is_some_and(|member| member.voter);
    cluster.wait_for(cluster.all(), 1_500, has_vote).await;
    cluster.pause(250).await;
}

/// The site may be lost during a switch, during an election, or while a passive voter is behind.
async fn lose_active_site(cluster: &Cluster, nemesis: &mut Nemesis) {
    match cluster.rng().below(8) {
        0 => begin_switch(cluster, B).await,
        1 => nemesis.storm().await,
        2 | 3 => {
            nemesis.isolate(cluster.any_voter(B));
            cluster.write_to_leaders().await;
        }
        _ => {}
    }
    nemesis.lose_site(A).await;
    cluster.network.heal();
    nemesis.restart(cluster.voters(B)).await;
}

async fn concurrent_promotions(cluster: &Cluster) {
    sleep(PROMOTE_AFTER * 9 / 8).await;
    let spread_ms = if cluster.rng().chance(700) { 4 } else { 300 };
    let candidacies = cluster.voters(B).map(|at| async move {
        cluster.pause(spread_ms).await;
        nominate(cluster, B, at, cluster.id(at)).await
    });
    if join_all(candidacies).await.iter().any(Result::is_ok) {
        cluster.pause(800).await;
    } else if cluster.rng().chance(700) {
        fail_over(cluster, B).await;
    }
}

async fn interrupted_promotion(cluster: &Cluster, nemesis: &mut Nemesis) {
    let (mut rng, candidate) = (cluster.rng(), cluster.any_voter(B));
    let victim = if rng.chance(750) { candidate } else { cluster.any_voter(B) };
    sleep(PROMOTE_AFTER * 9 / 8).await;
    let fault = async {
        for _ in 0..50 {
            if cluster
                .node(victim)
                .is_none_or(|node| node.handle.timeline_phase() != Phase::Current)
            {
                break;
            }
            sleep(Duration::from_millis(1)).await;
        }
        // During the agreements, the founding or the first election.
        cluster.pause([2, 100, 900][rng.index(3)]).await;
        nemesis.strike(victim);
    };
    drop(join(nominate(cluster, B, candidate, cluster.id(candidate)), fault).await);
    cluster.pause(300).await;
    if rng.chance(300) {
        nemesis.restart(cluster.voters(B)).await;
    }
    if rng.chance(800) {
        fail_over(cluster, B).await;
    }
}

/// The site is promoted again without one of its voters, which may have been cut off while it led.
async fn repeated_promotion(cluster: &Cluster, nemesis: &mut Nemesis) {
    let mut rng = cluster.rng();
    if rng.chance(700) {
        fail_over(cluster, B).await;
        for _ in 0..3 {
            cluster.write_to_leaders().await;
        }
    } else if promote(cluster, B).await.is_some() {
        cluster.wait_for(cluster.voters(B), 8_000, RaftHandle::is_leader).await;
    }
    let leader = cluster.wait_for(cluster.voters(B), 0, RaftHandle::is_leader).await;
    let absent = leader.filter(|_| cluster.voters(B).len() > 2);
    if let Some(leader) = absent {
        nemesis.isolate(leader);
        cluster.write_to_leaders().await;
        if rng.chance(800) {
            nemesis.crash(leader);
            cluster.network.heal();
        }
    }
    let others = cluster.voters(B).filter(|at| Some(*at) != absent);
    for at in others.clone() {
        nemesis.crash(at);
    }
    nemesis.restart(others).await;
    fail_over(cluster, B).await;
}

/// The old site is promoted too, after none, some or all of its voters have heard of the first promotion.
async fn rival_promotions(cluster: &Cluster, nemesis: &mut Nemesis) {
    cluster.may_conflict.set(true);
    fail_over(cluster, B).await;
    if cluster.rng().chance(500) {
        nemesis.end_faults().await;
        cluster.pause(400).await;
    }
    nemesis.lose_site(B).await;
    nemesis.crash_site(A);
    nemesis.restart(cluster.voters(A)).await;
    fail_over(cluster, A).await;
}

async fn fail_back(cluster: &Cluster, nemesis: &mut Nemesis) {
    fail_over(cluster, B).await;
    nemesis.end_faults().await;
    settle(cluster).await;
    if cluster.rng().chance(500) {
        cluster.findings.count("failbacks by switch", true);
        begin_switch(cluster, A).await;
        nemesis.storm().await;
    } else {
        cluster.findings.count("failbacks by promotion", true);
        nemesis.lose_site(B).await;
        fail_over(cluster, A).await;
    }
}

/// Strikes a member on its way into the new timeline.
async fn interrupted_return(cluster: &Cluster, nemesis: &mut Nemesis) {
    nemesis.end_faults().await;
    let phase = if cluster.rng().chance(700) { Phase::Replaced } else { Phase::Rejoining };
    if let Some(at) =
        cluster.wait_for(cluster.all(), 1_200, |node| node.timeline_phase() == phase).await
    {
        nemesis.strike(at);
        cluster.pause(400).await;
        if cluster.rng().chance(300) {
            nemesis.storm().await;
        }
    }
}
