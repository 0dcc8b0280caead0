//! Elects the founder of a new timeline among the voters of one site.
//!
//! It works like a Raft election. A voter agrees to one proposal for each number, and leaves its timeline when it does.
//! The candidate wins with a majority of voters whose logs are no newer than its own, so it has everything that an
//! earlier timeline of this site has committed. Only the candidate can found its timeline, so the voters return to
//! their old one if it gives up.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::time::Instant;

use super::founding::Stopped;
use super::messages::{Call, PromoteError, Reply};
use crate::config::SiteBug;
use crate::handle::RaftHandle;
use crate::node::RaftNode;
use crate::timeline::lineage::Fork;
use crate::timeline::record::{Founding, Record};
use crate::timeline::{INDEX_GAP, Phase, Report, Timeline, TimelineId};

const CANDIDACY_TIMEOUT: Duration = Duration::from_secs(40);

/// What a promotion would do.
#[derive(Debug, Clone)]
pub struct PromotionPlan {
    /// The site to be promoted.
    pub site: String,
    /// The voter with the newest log.
    pub candidate: u64,
    /// Its report. Every write that was acknowledged up to [`Report::applied`] is kept.
    pub report: Report,
}

impl From<Stopped> for PromoteError {
    fn from(_: Stopped) -> Self {
        Self::Interrupted
    }
}

impl RaftHandle {
    /// Checks whether this node's site can be promoted, without changing anything.
    ///
    /// # Errors
    /// [`PromoteError`].
    pub async fn plan_promotion(&self) -> Result<PromotionPlan, PromoteError> {
        let (site, voters) = self.0.own_site()?;
        // The other site is asked too, because it may have a leader that this one cannot hear.
        let mut reports = self.survey_sites().await;
        self.0.check_reports(&voters, &reports)?;
        reports.retain(|voter, _| voters.contains(voter));
        let newest = reports.into_iter().max_by_key(|(_, report)| (report.last, report.applied));
        let (candidate, report) = newest.ok_or(PromoteError::NoSite)?;
        Ok(PromotionPlan { site, candidate, report })
    }

    /// Starts a timeline whose first entry is `command`. On return the decision is durable, and the candidate
    /// completes the promotion by itself, also after a restart. Use a new `random` for each call.
    ///
    /// # Errors
    /// [`PromoteError`].
    pub async fn promote_site(
        &self,
        candidate: u64,
        random: [u8; 16],
        command: Vec<u8>,
    ) -> Result<Timeline, PromoteError> {
        let node = self.0.clone();
        // A cancellation must not separate the record on disk from the one in memory.
        let promotion = tokio::spawn(async move {
            if candidate == node.config.node_id {
                node.stand_for_promotion(random, command).await
            } else {
                node.call_across(candidate, &Call::Promote { random, command }, CANDIDACY_TIMEOUT)
                    .await
            }
        });
        Ok(promotion.await.map_err(|_| PromoteError::Interrupted)??.timeline)
    }
}

impl RaftNode {
    pub(super) async fn stand_for_promotion(&self, random: [u8; 16], command: Vec<u8>) -> Reply {
        let me = self.config.node_id;
        let _candidacy =
            self.sites.candidacy.try_lock().map_err(|_| PromoteError::InProgress(me))?;
        (self.check_command)(&command).map_err(|_| PromoteError::Interrupted)?;
        let (_, voters) = self.own_site()?;
        let reports = self.survey(&voters).await;
        self.check_reports(&voters, &reports)?;
        let highest = reports.values().map(|report| report.highest_number).max().unwrap_or(0);
        let proposal = TimelineId { number: highest + 1, random };

        let agreed = self.collect_agreements(proposal, &voters).await?;
        let known = reports.values().chain(&agreed).flat_map(Report::known_timelines);
        let replaced = known.filter(|known| known.number < proposal.number).collect();
        self.win(proposal, voters, replaced, &agreed, command).await
    }

    /// Returns as soon as a majority has agreed, so that an unreachable voter causes no delay.
    async fn collect_agreements(
        &self,
        proposal: TimelineId,
        voters: &BTreeSet<u64>,
    ) -> Result<Vec<Report>, PromoteError> {
        let me = self.config.node_id;
        let own = self.agree(proposal, me).await?;
        // A voter may first have to give up a snapshot from the old leader.
        let (call, within) = (Call::Agree(proposal), self.config.snapshot_stall * 3 / 2);
        let others = voters.iter().filter(|voter| **voter != me);
        let mut replies: FuturesUnordered<_> =
            others.map(|voter| self.call_across(*voter, &call, within)).collect();
        let (last, mut agreed, mut refusal) = (own.last, vec![own], PromoteError::Interrupted);
        while agreed.len() * 2 <= voters.len() {
            match replies.next().await {
                Some(Ok(report)) if report.last <= last => agreed.push(report),
                Some(Ok(_) | Err(PromoteError::Interrupted)) => {}
                Some(Err(error)) => refusal = error,
                None => return Err(refusal),
            }
        }
        Ok(agreed)
    }

    pub(super) async fn agree(&self, proposal: TimelineId, candidate: u64) -> Reply {
        let _transition = self.sites.transition.lock().await;
        let (me, report) = (self.config.node_id, self.report());
        if !report.promises.contains(&proposal) {
            self.check_report(me, &report)?;
            let is_repeat = proposal.number == report.highest_number
                && self.has_bug(SiteBug::TwoAgreementsForOneNumber);
            if proposal.number <= report.highest_number && !is_repeat {
                return Err(PromoteError::InProgress(me));
            }
            let promise = |record: &mut Record| {
                record.highest_promise = proposal.number;
                record.promises.insert(proposal, candidate);
            };
            self.save(promise).await?;
        }
        Ok(Report { last: self.halt().await?, ..self.report() })
    }

    async fn win(
        &self,
        id: TimelineId,
        voters: BTreeSet<u64>,
        replaced: BTreeSet<TimelineId>,
        agreed: &[Report],
        command: Vec<u8>,
    ) -> Reply {
        let _transition = self.sites.transition.lock().await;
        let record = self.fence.record.load_full();
        if record.highest_number() > id.number || record.newest().id.number == id.number {
            return Err(PromoteError::InProgress(self.config.node_id));
        }
        let (last, applied) = (self.halt().await?, self.state.applied_index());
        let gaps = if self.has_bug(SiteBug::OneGapForSeveralNumbers) {
            1
        } else {
            id.number - last.timeline_number()
        };
        let timeline = Timeline {
            id,
            first_index: last.index + gaps * INDEX_GAP,
            voters,
            replaced,
            forks: [record.forks(applied), &[Fork { timeline: id, committed: applied, last }]]
                .concat(),
        };
        let leaderless_for =
            agreed.iter().map(|report| report.leaderless_for).min().unwrap_or_default();
        let now = Instant::now();
        self.sites.observed().leaderless_since =
            Some(now.checked_sub(leaderless_for).unwrap_or(now));
        let granted = agreed.iter().filter_map(|report| report.lease).max().unwrap_or_default();
        let found = |record: &mut Record| {
            record.join(timeline, applied);
            record.founding = Some(Founding { command, granted });
        };
        self.save(found).await?;
        Ok(self.report())
    }

    /// The name of this node's site, and its voters.
    fn own_site(&self) -> Result<(String, BTreeSet<u64>), PromoteError> {
        let sites = self.state.sites().ok_or(PromoteError::NoSite)?;
        let site = sites.site_of(self.config.node_id).ok_or(PromoteError::NoSite)?;
        Ok((site.to_owned(), &sites.voters_of(site) & &self.all_voters()))
    }

    fn check_reports(
        &self,
        voters: &BTreeSet<u64>,
        reports: &BTreeMap<u64, Report>,
    ) -> Result<(), PromoteError> {
        let responding = voters.iter().filter(|voter| reports.contains_key(voter)).count();
        if responding * 2 <= voters.len() {
            return Err(PromoteError::NoMajority { responding, voters: voters.len() });
        }
        reports.iter().try_for_each(|(voter, report)| self.check_report(*voter, report))
    }

    fn check_report(&self, node: u64, report: &Report) -> Result<(), PromoteError> {
        if matches!(report.phase, Phase::Founding | Phase::Retired) {
            return Err(PromoteError::InProgress(node));
        }
        if report.leaderless_for < self.config.promote_after {
            return Err(PromoteError::RecentLeader { node, leaderless_for: report.leaderless_for });
        }
        Ok(())
    }
}
