//! Saves the writes that a promotion discards, in memory instead of in files.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use conclave_domain::model::command::{Command, codec};
use conclave_raft::timeline::{LostEntries, SaveLostEntries};
use conclave_storage::StateStore;
use tokio::time::sleep;

use super::cluster::{Cluster, LostList, values};
use crate::sim::client::sealed_text;

/// Call it after each start of a machine.
pub(super) fn save_on_promotion(cluster: &Cluster, at: usize) {
    if let Some(node) = cluster.node(at) {
        node.handle.on_lost_entries(save_lost(cluster, node.state.clone()));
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
                if let Command::SetSecret { value, .. } = envelope.unwrapped().1 {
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
