//! Exchanges reports with the members that may know of another timeline, or need to learn of this one.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::StreamExt;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use tokio::time::{Instant, sleep};

use super::messages::Call;
use crate::handle::RaftHandle;
use crate::node::RaftNode;
use crate::node::status::NodeStatus;
use crate::tasks::cadence::Cadence;
use crate::timeline::{Phase, Report};

pub(super) const EXCHANGE_INTERVAL: Duration = Duration::from_millis(250);
const EXCHANGE_TIMEOUT: Duration = Duration::from_secs(1);
/// The addresses that a retired node calls may belong to the new cluster, which logs each attempt.
const RETIRED_PAUSE: Duration = Duration::from_secs(30);
/// How long a starting node waits for the other site.
const CHECK_MAX: Duration = Duration::from_secs(5);
/// After this long without contact, a node without a leader asks all voters, and the leader asks a follower.
const ASK_AFTER: Duration = Duration::from_secs(1);
/// How often a node that has a leader checks that the passive voters still accept it. Once one does not, the node
/// sends it inquiries. A promotion needs several times as long.
const CHECK_PASSIVE_AFTER: Duration = Duration::from_secs(2);
/// For this long, a voter that was fenced tells all members of its old timeline.
const SPREAD_FOR: Duration = Duration::from_secs(2);

/// Runs until the node stops. An unreachable member does not delay the exchanges with the others.
pub(crate) async fn run(node: Weak<RaftNode>, cadence: Cadence) {
    let mut round = pin!(sleep(Duration::ZERO));
    let mut calls = FuturesUnordered::new();
    let (mut pending, mut agreeing) = (BTreeSet::new(), BTreeSet::new());
    loop {
        let finished: Option<(u64, Option<Report>)> = tokio::select! {
            biased;
            Some(finished) = calls.next() => Some(finished),
            () = &mut round => None,
        };
        let Some(node) = node.upgrade() else { return };
        if let Some((member, report)) = finished {
            pending.remove(&member);
            agreeing.extend(report.filter(|report| node.shares_timeline(report)).map(|_| member));
        } else {
            round.set(cadence.next_round(EXCHANGE_INTERVAL));
            for member in node.partners().into_iter().filter(|member| pending.insert(*member)) {
                node.prepare_to_lead(member);
                let node = Arc::clone(&node);
                calls.push(async move {
                    let is_retired = || node.fence.phase() == Phase::Retired;
                    let until = is_retired().then(|| Instant::now() + RETIRED_PAUSE);
                    let report = node.exchange(member).await;
                    // The fence may be lifted meanwhile.
                    while is_retired() && until.is_some_and(|until| Instant::now() < until) {
                        sleep(EXCHANGE_INTERVAL).await;
                    }
                    (member, report)
                });
            }
        }
        if !node.is_leader() {
            node.sites.observed().followed_at = Some(Instant::now());
        }
        node.sites.record_switching(node.is_switching());
        if node.sites.is_checking.load(Ordering::Acquire) && node.has_checked(&agreeing) {
            node.sites.is_checking.store(false, Ordering::Release);
        }
    }
}

impl RaftHandle {
    /// This node's own report.
    pub fn timeline_report(&self) -> Report {
        self.0.report()
    }

    /// The reports of the voters that respond, by node ID. It needs no leader.
    pub async fn survey_sites(&self) -> BTreeMap<u64, Report> {
        self.0.survey(&self.0.all_voters()).await
    }

    /// A voter whose timeline neither replaces this node's timeline nor is replaced by it. Writes are refused meanwhile.
    pub fn timeline_conflict(&self) -> Option<u64> {
        self.0.sites.conflict()
    }
}

impl RaftNode {
    pub(super) async fn survey(&self, voters: &BTreeSet<u64>) -> BTreeMap<u64, Report> {
        let calls = voters.iter().map(|&voter| async move {
            // The first call may only establish the connection.
            match self.ask(voter).await {
                Some(report) => Some((voter, report)),
                None => Some((voter, self.ask(voter).await?)),
            }
        });
        join_all(calls).await.into_iter().flatten().collect()
    }

    /// Gets a member's report without acting on it, so the call can be canceled.
    pub(super) async fn ask(&self, member: u64) -> Option<Report> {
        let own = self.report();
        if member == self.config.node_id {
            return Some(own);
        }
        self.call_across(member, &Call::Exchange(Box::new(own)), EXCHANGE_TIMEOUT).await.ok()
    }

    async fn exchange(&self, member: u64) -> Option<Report> {
        let (asked_at, before) = (Instant::now(), self.fence.record.load_full());
        let Some(report) = self.ask(member).await else {
            self.sites.observed().silent.insert(member);
            return None;
        };
        self.sites.observed().silent.remove(&member);
        self.sites.observed().reported_at.insert(member, Instant::now());
        if self.members.list().may_vote(member) {
            // Only a report that was requested after a promise can prove that its proposal is abandoned.
            for (&proposal, &candidate) in &before.promises {
                if candidate == member && report.has_abandoned(proposal) {
                    self.release(proposal).await;
                }
            }
            self.learn(member, &report).await;
            if self.shares_timeline(&report) {
                self.sites.observed().grants.record(member, asked_at, &report);
            }
        }
        Some(report)
    }

    pub(super) fn all_voters(&self) -> BTreeSet<u64> {
        let list = self.members.list();
        list.members.keys().copied().filter(|id| list.may_vote(*id)).collect()
    }

    pub(super) fn partners(&self) -> BTreeSet<u64> {
        let (phase, is_first) =
            (self.fence.phase(), self.fence.record.load().timeline.id.is_first());
        let has_news = self.sites.observed().fenced_at.is_some_and(|at| at.elapsed() < SPREAD_FOR);
        if phase == Phase::Retired || has_news && self.members.list().may_vote(self.config.node_id)
        {
            return self.members.list().members.keys().copied().collect();
        }
        if is_first && phase == Phase::Current && self.state.sites().is_none() {
            return BTreeSet::new();
        }
        if self.is_leader() {
            let members = NodeStatus::of(self).members;
            let unreached = members.iter().filter(|member| {
                member.matched.is_none() || member.silent_for.is_none_or(|time| time > ASK_AFTER)
            });
            return unreached.map(|member| member.id).chain(self.all_voters()).collect();
        }
        let has_leader = self.staleness.contact_age().is_some_and(|age| age < ASK_AFTER);
        // A switch needs connections between all voters, and their round trips.
        let mut voters = self.all_voters();
        if has_leader && !self.is_switching() {
            let is_due =
                |id| self.sites.report_age(id).is_none_or(|age| age >= CHECK_PASSIVE_AFTER);
            voters.retain(|id| self.is_passive(*id) && is_due(*id));
        }
        voters
    }

    fn shares_timeline(&self, report: &Report) -> bool {
        report.phase == Phase::Current && self.fence.current() == Some(report.timeline.id)
    }

    /// A promotion involves a majority of its site, so any majority of that site would reveal it.
    fn has_checked(&self, agreeing: &BTreeSet<u64>) -> bool {
        let Some(sites) = self.state.sites() else { return true };
        let own = sites.site_of(self.config.node_id);
        let agrees =
            |site| Some(site) == own || sites.has_majority(site, |voter| agreeing.contains(&voter));
        self.started_at.elapsed() >= CHECK_MAX
            || self.staleness.contact_age().is_some()
            || sites.names().into_iter().all(agrees)
    }
}
