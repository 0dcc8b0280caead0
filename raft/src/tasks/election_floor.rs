//! Keeps a voter that has just started from electing a log that is behind that of another running voter.
//!
//! Its disk may be an older copy. Only a leader sees acknowledgments, so nobody can tell if the disk was the leader's
//! own. Together with a standby that lags, such a voter would elect a log that lacks acknowledged writes.
//!
//! While a voter is down, that cannot be ruled out. The node then skips a random number of terms before it helps to
//! elect anyone. So it reuses no term that it has forgotten, and [`crate::adapter::history`] can tell the logs apart.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::future::join_all;
use tokio::time::{Instant, sleep};

use crate::adapter::convert;
use crate::adapter::election_floor::{ElectionFloor, Floor};
use crate::engine::clock::to_real_time;
use crate::engine::types::{EngineLogId, EngineVote};
use crate::node::RaftNode;
use crate::transport::Priority;
use crate::wire::latest::{Request, Response, VoteRequest};

/// How many terms a voter may skip: more than usually pass after a disk is copied, and far fewer than a timeline has.
pub const SKIPPED_TERMS: Range<u64> = 1000..10_000;

/// A voter that has not responded by then counts as down.
const RESPONSE_MAX: Duration = Duration::from_secs(1);
/// Added to two election timeouts. The voter with the longest log may be unable to win, and must not block the others.
const PATIENCE: Duration = Duration::from_secs(5);
/// Added to two election timeouts. That voter's timeouts may be longer than this node's, so it is then urged to stand.
const URGE_AFTER: Duration = Duration::from_secs(2);

pub(crate) async fn run(node: Weak<RaftNode>) {
    let Some(floor) = node.upgrade().map(|node| Arc::clone(&node.election_floor)) else { return };
    tokio::join!(biased; follow_logs(&node), skip_terms(&node, &floor));
}

/// A voter that stalls for a moment still has its log, so the floor does not fall while this node waits.
async fn follow_logs(node: &Weak<RaftNode>) {
    let (mut longest, mut responded, mut has_given_up) = (None, BTreeSet::new(), false);
    let mut urged_at: Option<Instant> = None;
    while let Some(node) = node.upgrade() {
        let voters = node.fellow_voters();
        let logs = join_all(voters.iter().map(|id| node.probe(*id, None))).await;
        responded.extend(voters.iter().zip(&logs).filter_map(|(id, last)| last.and(Some(*id))));
        longest = longest.max(logs.iter().copied().flatten().max());
        // A leader may itself be deposed, so catching up with it says nothing about a voter that has not responded.
        let is_behind = !voters.is_empty() && !node.staleness.has_been_up_to_date();
        let timeouts = to_real_time(node.config.election_max * 2);
        let waited = node.started_at.elapsed().saturating_sub(timeouts);
        has_given_up |= is_behind && waited > PATIENCE;
        let is_waiting = is_behind && !has_given_up;
        let is_complete = !has_given_up && voters.iter().all(|id| responded.contains(id));
        node.election_floor.set(Floor { last: longest.filter(|_| is_waiting), is_complete });
        if !is_waiting && (is_complete || has_given_up || node.election_floor.has_skipped_terms()) {
            return;
        }
        let is_due = waited > URGE_AFTER
            && node.leader_silence() > timeouts
            && urged_at.is_none_or(|at| at.elapsed() > RESPONSE_MAX);
        // Only one of them, so that they do not split the vote.
        let holder = voters.iter().zip(&logs).find(|(_, last)| last.is_some() && **last == longest);
        if let Some((id, _)) = holder.filter(|_| is_waiting && is_due) {
            urged_at = Some(Instant::now());
            node.probe(*id, longest).await;
        }
        let pause = if is_waiting { node.config.election_min } else { RESPONSE_MAX };
        drop(node);
        sleep(pause.min(RESPONSE_MAX)).await;
    }
}

/// Waits until an election needs it, because a higher term would depose a running leader.
async fn skip_terms(node: &Weak<RaftNode>, floor: &ElectionFloor) {
    loop {
        floor.skip_wanted.notified().await;
        let Some(node) = node.upgrade() else { return };
        // Its lower bits are random, and differ between copies of a disk.
        let random = node.log.generation() % (SKIPPED_TERMS.end - SKIPPED_TERMS.start);
        let term = node.leadership().term + SKIPPED_TERMS.start + random;
        if node.vote_for_nobody(term, false).await.is_ok_and(|response| response.vote_granted) {
            tracing::info!(term, "skipped terms, because another voter may have a longer log");
            return floor.record_skipped_terms();
        }
    }
}

impl RaftNode {
    /// Empty unless this node votes too.
    fn fellow_voters(&self) -> Vec<u64> {
        let list = self.members.list();
        let votes = |id: &u64| list.members.get(id).is_some_and(|member| member.voter);
        let others = self.other_voters().into_iter();
        others.filter(|id| votes(id) && votes(&self.config.node_id)).collect()
    }

    /// Returns the last entry of a voter, by a pre-vote for term 0, which is never granted. `awaited` urges it to stand.
    async fn probe(&self, id: u64, awaited: Option<EngineLogId>) -> Option<EngineLogId> {
        let vote = convert::vote(&EngineVote::new(0, self.config.node_id));
        let last = awaited.as_ref().map(convert::log_id);
        let request = Request::PreVote(VoteRequest { vote, last, transfer: false });
        match self.call_peer(&self.peer(id).ok()?, Priority::High, &request, RESPONSE_MAX).await {
            Ok(Response::Vote { last, .. }) => last.map(convert::engine_log_id),
            _ => None,
        }
    }
}
