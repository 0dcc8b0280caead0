//! The health of the members, as the leader knows it. It is not replicated: a new leader starts from
//! nothing.
//!
//! A report would be outdated by the time it was committed, and a new leader hears from all members within seconds.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

use super::peer_service::PeerStatus;

/// How long a member must have been healthy before it gets a vote.
const STABILIZATION_TIME: Duration = Duration::from_millis(400);

/// The health of the members, as the leader knows it.
#[derive(Debug, Default)]
pub struct MemberMonitor(Mutex<BTreeMap<u64, MemberHealth>>);

/// The health of one member.
#[derive(Debug, Clone)]
pub struct MemberHealth {
    /// Its last status.
    pub status: Option<PeerStatus>,
    /// When it last responded; before the first response, when monitoring began.
    last_heard: Instant,
    /// Since when it has been healthy without interruption.
    healthy_since: Option<Instant>,
}

impl MemberHealth {
    /// How long it has not responded.
    pub fn silent_for(&self) -> Duration {
        self.last_heard.elapsed()
    }
}

impl MemberMonitor {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, MemberHealth>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The health of a member, while this node leads.
    pub fn member(&self, member: u64) -> Option<MemberHealth> {
        self.lock().get(&member).cloned()
    }

    /// Whether a member has been healthy for long enough to get a vote.
    pub fn is_stable(&self, member: u64) -> bool {
        let members = self.lock();
        let healthy_since = members.get(&member).and_then(|health| health.healthy_since);
        healthy_since.is_some_and(|since| since.elapsed() >= STABILIZATION_TIME)
    }

    /// Whether a member's last response shows no reason why it would give up the leadership.
    pub fn can_lead(&self, member: u64) -> bool {
        let health = self.member(member).filter(|health| health.healthy_since.is_some());
        health
            .and_then(|health| health.status)
            .is_some_and(|status| !status.is_witness && status.disk.is_none_or(|disk| !disk.is_low))
    }

    /// The members that have `cluster.leads = false`.
    pub fn witnesses(&self) -> BTreeSet<u64> {
        let is_witness =
            |health: &MemberHealth| health.status.as_ref().is_some_and(|status| status.is_witness);
        self.lock().iter().filter(|(_, health)| is_witness(health)).map(|(id, _)| *id).collect()
    }

    /// Forgets all reports, when this node stops leading.
    pub fn clear(&self) {
        self.lock().clear();
    }

    /// Stores the members' responses, and removes members that are not in the list.
    pub fn update(&self, answers: Vec<(u64, Option<PeerStatus>)>, now: Instant) {
        let mut members = self.lock();
        members.retain(|id, _| answers.iter().any(|(member, _)| member == id));
        for (id, answer) in answers {
            let one = members.entry(id).or_insert(MemberHealth {
                status: None,
                last_heard: now,
                healthy_since: None,
            });
            match answer {
                Some(about) => {
                    one.healthy_since =
                        about.unhealthy_reason.is_none().then(|| one.healthy_since.unwrap_or(now));
                    one.last_heard = now;
                    one.status = Some(about);
                }
                None => one.healthy_since = None,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_healthy_member_that_is_not_a_witness_can_lead() {
        let (monitor, healthy) = (MemberMonitor::default(), PeerStatus::default);
        let witness = PeerStatus { is_witness: true, ..healthy() };
        let drained = PeerStatus { unhealthy_reason: Some("draining".to_owned()), ..healthy() };
        monitor.update(vec![(5, Some(healthy()))], Instant::now());
        let responses =
            vec![(2, Some(healthy())), (3, Some(witness)), (4, Some(drained)), (5, None)];
        monitor.update(responses, Instant::now());
        assert_eq!([2, 3, 4, 5].map(|id| monitor.can_lead(id)), [true, false, false, false]);
        assert_eq!(monitor.witnesses(), BTreeSet::from([3]));
    }

    #[test]
    fn member_is_stable_only_after_continuous_healthy_reports() {
        let watch = MemberMonitor::default();
        let status = |obstacle: Option<&str>| {
            let obstacle = obstacle.map(str::to_owned);
            Some(PeerStatus {
                version: "1".to_owned(),
                level: 1,
                unhealthy_reason: obstacle,
                ..PeerStatus::default()
            })
        };
        let start = Instant::now().checked_sub(STABILIZATION_TIME * 4).unwrap();
        watch.update(vec![(2, status(None)), (3, status(Some("sealed"))), (4, None)], start);
        watch.update(
            vec![(2, status(None)), (3, status(None)), (4, None)],
            start + STABILIZATION_TIME * 4,
        );
        assert!(watch.is_stable(2) && !watch.is_stable(3), "member 3 has only just become healthy");
        assert!(
            !watch.is_stable(4) && watch.member(4).unwrap().silent_for() >= STABILIZATION_TIME * 4
        );
        watch.update(vec![(2, status(Some("draining")))], start + STABILIZATION_TIME * 4);
        assert!(!watch.is_stable(2) && watch.member(3).is_none());
    }
}
