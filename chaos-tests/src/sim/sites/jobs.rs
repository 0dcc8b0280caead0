//! Does for each process what the server does: it saves lost writes, and continues switches on the leader.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use conclave_domain::command::{Command, codec};
use conclave_domain::site_types::SiteCommand;
use conclave_raft::timeline::{LostEntries, SaveLostEntries};
use conclave_storage::StateStore;
use tokio::task::spawn_local;
use tokio::time::sleep;

use super::cluster::{Cluster, LostList, values};
use crate::rng::Rng;
use crate::sim::client::sealed_text;
use crate::sim::machine::RunningNode;
use crate::sim::setup::commit;

const INTERVAL: Duration = Duration::from_millis(50);

/// Call it after each start of a machine.
pub(super) fn start(cluster: &Cluster, at: usize) {
    if let Some(node) = cluster.node(at) {
        node.handle.on_lost_entries(save_lost(cluster, node.state.clone()));
        spawn_local(lead(node, cluster.id(at), cluster.rng()));
    }
}

/// The voters of the active site that have yet to get their vote.
pub(super) fn missing_votes(node: &RunningNode) -> Vec<u64> {
    let (sites, list) = (node.state.sites(), node.handle.members());
    let active = sites.iter().flat_map(|sites| sites.voters_of(&sites.active));
    active.filter(|id| list.members.get(id).is_some_and(|member| !member.voter)).collect()
}

/// A step that fails is repeated in the next round.
async fn lead(node: RunningNode, me: u64, mut rng: Rng) {
    let raft = &node.handle;
    while raft.wait_leader(Duration::from_hours(1), |leader| leader == Some(me)).await.is_ok() {
        if raft.is_switching_sites() {
            raft.advance_site_switch().await.ok();
        } else if let Some(id) = rng.pick(&missing_votes(&node)) {
            raft.promote(*id, INTERVAL).await.ok();
        }
        if raft.can_resume_site_lease() {
            commit(raft, Command::Sites(SiteCommand::ResumeLease), &mut rng).await.ok();
        }
        sleep(INTERVAL).await;
    }
}

/// Saving takes time, during which the state must not change, and it sometimes fails.
fn save_lost(cluster: &Cluster, state: StateStore) -> SaveLostEntries {
    let shared = (state, Arc::clone(&cluster.variables), Arc::clone(&cluster.lost));
    let rng = Mutex::new(cluster.rng());
    Arc::new(move |entries: LostEntries| {
        let (state, variables, lists) = shared.clone();
        let mut rng = rng.lock().unwrap_or_else(PoisonError::into_inner);
        let (duration, fails) = (Duration::from_millis(rng.below(200)), rng.chance(10));
        Box::pin(async move {
            sleep(duration).await;
            if fails {
                return Err("the disk is full".to_owned());
            }
            let mut values = values(&state, &variables);
            for envelope in entries.undecided.iter().flat_map(|(_, bytes)| codec::decode(bytes)) {
                if let Command::SetSecret { value, .. } = &envelope.body {
                    values.insert(sealed_text(value));
                }
            }
            lists
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .push(LostList { common: entries.common, values });
            Ok(())
        })
    })
}
