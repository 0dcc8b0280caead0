//! Carries out `conclave cluster site lost`: merges the lists of all members.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::time::Duration;

use conclave_api_core::timeline::promotion;
use conclave_common::clock::format_time;
use conclave_common::exit::{Context, Exit, Failure};
use conclave_domain::model::event::Event;
use conclave_raft::timeline::Phase;
use conclave_storage::{StateStore, StorageError};
use futures::future::join_all;
use tokio::task::block_in_place;

use super::list::{LostList, Omission};
use super::service::{Call, PART_BYTES, respond};
use crate::admin::lost::{LostChange, LostReport, MissingList};
use crate::cluster::peer_service::SERVICE_LOST;
use crate::running_node::RunningNode;

const CALL_DEADLINE: Duration = Duration::from_secs(15);

pub(crate) async fn report(node: &RunningNode) -> Result<LostReport, Failure> {
    let state = &node.core.state;
    if state.sites().is_none() {
        let text = "the cluster has no sites; lost changes are recorded only after `conclave cluster site promote`";
        return Err(Failure::new(Exit::NotFound, text));
    }
    if node.core.raft.timeline_phase() != Phase::Current {
        let text = "this node is not in the current timeline; run the command on a member of the active site";
        return Err(Failure::new(Exit::Unavailable, text));
    }
    let mut report = LostReport {
        promoted_at: state
            .read(|view| promotion(view.state))
            .map(|promotion| format_time(promotion.at)),
        warnings: block_in_place(|| removals(state))
            .context(Exit::Fault, "cannot read the history")?,
        ..LostReport::default()
    };
    let members = state.read(|view| view.state.cluster_members().clone());
    let updates = join_all(members.keys().map(|id| call(node, *id, Call::Update))).await;
    let mut changes = BTreeMap::new();
    // One member at a time, because the lists can be large and are mostly the same.
    for ((id, member), sizes) in members.into_iter().zip(updates) {
        match async { fetch(node, id, &sizes?).await }.await {
            Ok(lists) => {
                if lists.iter().any(|list| !list.changes.is_empty()) {
                    report.saved_by.push(member.name.clone());
                }
                for list in lists {
                    report.warnings.extend(
                        list.omissions.iter().map(|omission| warning(&member.name, *omission)),
                    );
                    merge(&mut changes, list.changes);
                }
            }
            Err(reason) => report.missing.push(MissingList { name: member.name, reason }),
        }
    }
    report.warnings.dedup();
    report.changes = changes.into_values().collect();
    report.changes.sort_by_key(|change| (!change.is_revocation, change.entry.index));
    Ok(report)
}

async fn call(node: &RunningNode, member: u64, call: Call) -> Result<Vec<u8>, String> {
    if member == node.identity.node_id {
        return respond(node, call).await.map_err(|failure| failure.message);
    }
    let body = serde_json::to_vec(&call).map_err(|error| error.to_string())?;
    node.core
        .raft
        .call(member, SERVICE_LOST, body, CALL_DEADLINE)
        .await
        .map_err(|error| error.to_string())
}

async fn fetch(node: &RunningNode, member: u64, sizes: &[u8]) -> Result<Vec<LostList>, String> {
    let sizes: Vec<usize> = serde_json::from_slice(sizes).map_err(|error| error.to_string())?;
    let mut lists = Vec::new();
    for (list, size) in sizes.into_iter().enumerate() {
        let mut bytes = Vec::new();
        for offset in (0..size).step_by(PART_BYTES) {
            bytes.extend(call(node, member, Call::Read { list, offset }).await?);
        }
        if bytes.len() != size {
            return Err("its list changed while it was being read".to_owned());
        }
        lists.push(block_in_place(|| LostList::decode(&bytes))?);
    }
    Ok(lists)
}

/// A change is committed if any member knows that.
fn merge(by_request: &mut BTreeMap<String, LostChange>, changes: Vec<LostChange>) {
    for change in changes {
        let id = &change.entry.request_id;
        if by_request.get(id).is_none_or(|known| !known.is_committed) {
            by_request.insert(id.clone(), change);
        }
    }
}

/// A warning for each member that was removed after the promotion, and took its lists with it.
fn removals(state: &StateStore) -> Result<Vec<String>, StorageError> {
    let mut warnings = Vec::new();
    let Some(promotion) = state.read(|view| promotion(view.state)) else { return Ok(warnings) };
    state.current().view().journal().history(promotion.index, |entry| {
        for event in entry.events {
            if let Event::MemberRemoved { node } = event {
                warnings.push(format!(
                    "node {node} was removed after the promotion, so its changes are not included"
                ));
            }
        }
        Ok(ControlFlow::Continue(()))
    })?;
    Ok(warnings)
}

fn warning(member: &str, omission: Omission) -> String {
    match omission {
        Omission::HistoryExpired => format!(
            "the history of {member} had partly expired, so its list omits the oldest changes"
        ),
        Omission::LogPurged => format!(
            "the log of {member} had been compacted, so its list may omit changes to leases and KV metadata"
        ),
        Omission::Truncated => format!(
            "the list of {member} is truncated, except for revocations; its backup has the full history"
        ),
    }
}
