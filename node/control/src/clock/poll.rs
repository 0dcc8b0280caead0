//! Asks other members for the time.

use std::time::Duration;

use conclave_common::exit::{Exit, Failure};
use conclave_domain::types::time::Timestamp;
use conclave_raft::{CallError, RaftHandle};
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;

use super::reading::Reading;
use crate::host::Host;

/// The call that asks a member for the time. With an empty body it returns its own clock, and otherwise its reading of
/// the majority's.
pub const SERVICE_TIME: u8 = 14;

const CLOCK_TIMEOUT: Duration = Duration::from_secs(1);
/// The leader may have to wait for the voters.
const LEADER_TIMEOUT: Duration = Duration::from_secs(3);

enum Response {
    Time(Reading),
    /// The member runs a version without this call.
    Unsupported,
    Missing,
}

/// Only the leader asks all voters, because followers can be many.
pub(super) async fn poll(raft: &RaftHandle, host: &dyn Host, me: u64) -> Result<Reading, Failure> {
    let reading = match raft.leader().filter(|leader| *leader != me) {
        Some(leader) => match ask(raft, host, leader, vec![1], LEADER_TIMEOUT).await {
            Response::Time(reading) => Some(reading),
            Response::Unsupported => poll_voters(raft, host, me).await,
            Response::Missing => None,
        },
        None => poll_voters(raft, host, me).await,
    };
    reading.ok_or_else(|| {
        Failure::new(
            Exit::Unavailable,
            "no majority of the voters is available to confirm the time",
        )
    })
}

pub(super) async fn poll_voters(raft: &RaftHandle, host: &dyn Host, me: u64) -> Option<Reading> {
    let members = raft.members();
    let voters = || members.members.values().filter(|member| member.voter);
    let others = voters().filter(|voter| voter.id != me);
    let call = |id| async move { (id, ask(raft, host, id, Vec::new(), CLOCK_TIMEOUT).await) };
    let mut calls: FuturesUnordered<_> = others.map(|voter| call(voter.id)).collect();
    let own = at_start(host, host.wall_clock());
    let mut clocks = Vec::from_iter(voters().any(|voter| voter.id == me).then_some(own));
    let (electorate, mut unknown) = (voters().count(), 0);
    while !Reading::is_settled(&clocks, electorate)
        && let Some((id, response)) = calls.next().await
    {
        match response {
            Response::Time(reading) => clocks.push(reading.median),
            Response::Unsupported => match host.reported_clock(id) {
                Some(time) => clocks.push(at_start(host, time)),
                None => unknown += 1,
            },
            Response::Missing => {}
        }
    }
    Reading::of_known(clocks, unknown, electorate, own)
}

/// A delay makes the result earlier than the member's clock, but never earlier than that clock was at the call.
async fn ask(
    raft: &RaftHandle,
    host: &dyn Host,
    member: u64,
    body: Vec<u8>,
    within: Duration,
) -> Response {
    match raft.call(member, SERVICE_TIME, body, within).await {
        Ok(bytes) => Reading::decode(&bytes).map_or(Response::Missing, |reading| {
            Response::Time(reading.map(|time| at_start(host, time)))
        }),
        Err(CallError::Refused { reason, .. })
            if reason.contains(&format!("no service {SERVICE_TIME} ")) =>
        {
            Response::Unsupported
        }
        Err(_) => Response::Missing,
    }
}

pub(super) fn at_start(host: &dyn Host, now: Timestamp) -> Timestamp {
    now.before(host.uptime())
}
