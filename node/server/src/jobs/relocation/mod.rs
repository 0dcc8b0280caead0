//! Tells the cluster when the addresses in this node's file are not those in the log.
//!
//! The node calls every voter. Each checks the new address ([`service`]) and dials the node there from then on, so
//! that a majority forms even if all voters have moved. The leader then records the addresses.

mod service;

use std::sync::Arc;
use std::time::Duration;

use conclave_api_core::rehearsal;
use conclave_common::exit::{Context, Exit, Failure};
use conclave_control::{Control, Job, Next, Scope, Spec};
use conclave_raft::CallError;
use futures::future::join_all;

pub(crate) use self::service::install;
use self::service::{Addresses, PROBE_DEADLINE};
use crate::cluster::peer_service::SERVICE_MOVE;
use crate::running_node::RunningNode;

pub(crate) const MOVE_FAILING: &str = "move-failing";
const ANNOUNCE_EVERY: Duration = Duration::from_millis(500);
/// A voter probes the node, and may commit its addresses.
const CALL_DEADLINE: Duration = PROBE_DEADLINE.saturating_mul(2);

pub(super) struct Relocation(pub(super) Arc<RunningNode>);

impl Job for Relocation {
    const SPEC: Spec = Spec::new(
        "own-addresses",
        Scope::Member,
        "Check peer.advertise and api.url in the member's file. If all voters have moved, set peer.discovery_addresses.",
    )
    .every(Duration::from_secs(1))
    .retry(ANNOUNCE_EVERY, Duration::from_secs(2))
    .problem(MOVE_FAILING);

    async fn round(&mut self, control: &Control) -> Result<Next, Failure> {
        let (raft, me, config) = (control.raft(), control.node_id(), self.0.config());
        let (own, list) = (Addresses::of(&config), raft.members());
        // The file of a rehearsal is often a copy, whose addresses are those of production.
        let may_search = !config.peer.discovery_addresses.is_empty() && !rehearsal::is_active();
        if may_search && !control.barrier().await {
            raft.find_voters(&config.peer.discovery_addresses, PROBE_DEADLINE).await;
        }
        if list
            .members
            .get(&me)
            .is_none_or(|member| own.are(&member.info.peer_address, &member.info.api_url))
        {
            return Ok(Next::Idle);
        }
        let body = serde_json::to_vec(&own).context(Exit::Fault, "cannot encode the addresses")?;
        let voters = list.members.values().filter(|member| member.voter && member.id != me);
        let results = join_all(
            voters.map(|voter| raft.call(voter.id, SERVICE_MOVE, body.clone(), CALL_DEADLINE)),
        )
        .await;
        let is_confirmed = results.is_empty() || results.iter().any(Result::is_ok);
        if is_confirmed && raft.is_leader() {
            service::record(control, me, &own).await?;
        }
        let (refusals, others): (Vec<_>, Vec<_>) = results
            .into_iter()
            .filter_map(Result::err)
            .partition(|error| matches!(error, CallError::Refused { .. }));
        match refusals.first().or(others.first().filter(|_| !is_confirmed)) {
            Some(error) => {
                Err(Failure::new(Exit::Unavailable, format!("cannot move to {own}: {error}")))
            }
            None => Ok(Next::After(ANNOUNCE_EVERY)),
        }
    }
}
