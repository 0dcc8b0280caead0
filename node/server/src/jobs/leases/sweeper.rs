//! The users of one issuer that have no lease: when to look for them, and which to drop. It does no I/O.

use std::collections::{HashSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use conclave_api_core::leases::LeaseJobError;
use conclave_api_types::issuer_status::SweepResult;
use conclave_control::Backoff;
use conclave_databases::{DatabaseError, ErrorKind};
use conclave_domain::rules::lease::UserName;
use conclave_domain::types::time::Timestamp;
use tokio::time::Instant;

use super::survey::Survey;
use crate::running_node::issuers::{IssuerHandle, SweepRequest, saturate};

pub(super) const SWEEP_INTERVAL: Duration = Duration::from_mins(1);
/// The delay of an additional sweep, which limits how often all users are listed.
pub(super) const SWEEP_SOON: Duration = Duration::from_secs(5);
/// A new leader first serves the requests that have waited for the election.
const FIRST_SWEEP_AFTER: Duration = Duration::from_millis(500);

pub(super) struct Sweeper {
    handle: Arc<IssuerHandle>,
    next_at: Instant,
    backoff: Backoff,
    current: Option<Sweep>,
    /// The requests that were waiting when the last probe of an outage began.
    probed: Vec<SweepRequest>,
    queue: VecDeque<Removal>,
    /// The users in the queue, and those that are being dropped.
    removing: HashSet<String>,
}

/// A user to drop.
pub(super) struct Removal {
    pub(super) name: String,
    pub(super) stage: Stage,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    /// A sweep has found it.
    Found,
    /// A sweep has found it, and has ended its sessions on the replicas.
    LeftReplicas,
    /// Its lease was just revoked, and it is already locked.
    Revoked,
}

#[derive(Default)]
struct Sweep {
    requests: Vec<SweepRequest>,
    /// The users that remain to be dropped; `None` until the survey is done.
    pending: Option<HashSet<String>>,
    /// Dropped during the survey, which may still list them.
    gone: HashSet<String>,
    result: SweepResult,
}

impl Sweeper {
    pub(super) fn new(handle: Arc<IssuerHandle>) -> Self {
        Self {
            handle,
            next_at: Instant::now() + FIRST_SWEEP_AFTER,
            backoff: Backoff::default(),
            current: None,
            probed: Vec::new(),
            queue: VecDeque::new(),
            removing: HashSet::new(),
        }
    }

    pub(super) fn sweep_within(&mut self, delay: Duration) {
        self.next_at = self.next_at.min(Instant::now() + delay);
    }

    pub(super) fn time_to_next_sweep(&self) -> Duration {
        self.next_at.saturating_duration_since(Instant::now())
    }

    pub(super) const fn is_failing(&self) -> bool {
        self.backoff.has_failed()
    }

    /// Whether a request is waiting for the next sweep.
    pub(super) fn is_requested(&self) -> bool {
        !self.probed.is_empty() || !self.handle.requests().is_empty()
    }

    /// Whether the current sweep was requested.
    pub(super) fn serves_request(&self) -> bool {
        self.current.as_ref().is_some_and(|sweep| !sweep.requests.is_empty())
    }

    /// Returns whether the probe is made for a request.
    pub(super) fn begin_probe(&mut self) -> bool {
        self.probed.append(&mut self.handle.requests());
        !self.probed.is_empty()
    }

    /// Begins a sweep if one is due or requested. The caller then runs the survey.
    pub(super) fn begin(&mut self) -> bool {
        if self.current.is_some() {
            return false;
        }
        let mut requests = std::mem::take(&mut self.probed);
        requests.append(&mut self.handle.requests());
        let is_due = self.next_at <= Instant::now() || self.is_failing() && self.backoff.is_due();
        if is_due || !requests.is_empty() {
            self.next_at = Instant::now() + SWEEP_INTERVAL;
            self.current = Some(Sweep { requests, ..Sweep::default() });
        }
        self.current.is_some()
    }

    /// Discards a sweep whose survey is outdated.
    pub(super) fn begin_again(&mut self) {
        self.handle
            .requests()
            .extend(self.current.take().into_iter().flat_map(|sweep| sweep.requests));
        self.sweep_within(SWEEP_SOON);
    }

    pub(super) fn survey_failed(&mut self, error: &DatabaseError) {
        self.backoff.fail();
        let requests = self.current.take().map_or_default(|sweep| sweep.requests);
        self.refuse(requests, error);
    }

    pub(super) fn probe_failed(&mut self, error: &DatabaseError) {
        let mut requests = std::mem::take(&mut self.probed);
        requests.extend(self.current.iter_mut().flat_map(|sweep| sweep.requests.drain(..)));
        self.refuse(requests, error);
    }

    /// A request that has arrived during the attempt gets its own login if the password was rejected, because its
    /// sender may have repaired the account. After a timeout, it would not wait long enough for another attempt.
    fn refuse(&self, mut requests: Vec<SweepRequest>, error: &DatabaseError) {
        if error.kind() != ErrorKind::Credentials {
            requests.append(&mut self.handle.requests());
        }
        for request in requests {
            request.reply.send(Err(LeaseJobError::Database(error.to_string()))).ok();
        }
    }

    pub(super) fn surveyed(
        &mut self,
        survey: &Survey,
        is_own: impl Fn(&str) -> bool,
        now: Timestamp,
    ) {
        let mut sweep = self.current.take().unwrap_or_default();
        let all = sweep.requests.iter().any(|request| request.all);
        self.backoff = Backoff::default();
        self.handle.findings().leftovers.retain(|name, _| survey.unleased.contains(name));
        sweep.result.lost = saturate(survey.lost);
        let pending = sweep.pending.insert(HashSet::new());
        for name in survey.unleased.difference(&sweep.gone) {
            let Some(UserName { max_expires_at, .. }) = UserName::parse(name) else { continue };
            let is_known =
                self.removing.contains(name) || self.handle.findings().leftovers.contains_key(name);
            if all || is_known || is_own(name) || max_expires_at <= now {
                pending.insert(name.clone());
                self.remove(Removal { name: name.clone(), stage: Stage::Found });
            } else {
                sweep.result.kept += 1;
                self.sweep_within(max_expires_at.since(now).clamp(SWEEP_SOON, SWEEP_INTERVAL));
            }
        }
        self.current = Some(sweep);
        self.finish_if_done(now);
    }

    pub(super) fn remove(&mut self, removal: Removal) {
        if self.removing.insert(removal.name.clone()) {
            self.queue.push_back(removal);
        }
    }

    pub(super) fn left_replicas(&mut self, name: String) {
        self.queue.push_back(Removal { name, stage: Stage::LeftReplicas });
    }

    pub(super) fn next_removal(&mut self, is_free: impl Fn(&str) -> bool) -> Option<Removal> {
        self.queue.remove(self.queue.iter().position(|removal| is_free(&removal.name))?)
    }

    pub(super) fn removed(&mut self, name: String, error: Option<&DatabaseError>, now: Timestamp) {
        self.removing.remove(&name);
        match error {
            Some(error) => self.handle.findings().leftovers.insert(name.clone(), error.to_string()),
            None => self.handle.findings().leftovers.remove(&name),
        };
        let Some(sweep) = &mut self.current else { return };
        if let Some(pending) = &mut sweep.pending {
            sweep.result.dropped += u32::from(pending.remove(&name) && error.is_none());
        } else if error.is_none() {
            sweep.gone.insert(name);
        }
        self.finish_if_done(now);
    }

    fn finish_if_done(&mut self, now: Timestamp) {
        let done =
            self.current.take_if(|sweep| sweep.pending.as_ref().is_some_and(HashSet::is_empty));
        let Some(Sweep { requests, mut result, .. }) = done else { return };
        let mut findings = self.handle.findings();
        findings.last_sweep_at = Some(now);
        result.leftover_count = saturate(findings.leftovers.len());
        result.leftover_users = findings.named_leftovers();
        for request in requests {
            request.reply.send(Ok(result.clone())).ok();
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot;

    use super::*;

    const NOW: Timestamp = Timestamp(5000);
    const OWN: &str = "cv_aaaaaaaa_0000ffff_00000000000";
    const EXPIRED: &str = "cv_bbbbbbbb_00000005_00000000000";
    const UNEXPIRED: &str = "cv_bbbbbbbb_00000006_00000000000";

    type Response = oneshot::Receiver<Result<SweepResult, LeaseJobError>>;

    fn request(sweeper: &Sweeper, all: bool) -> Response {
        let (reply, result) = oneshot::channel();
        sweeper.handle.requests().push(SweepRequest { all, reply });
        result
    }

    fn begin(sweeper: &mut Sweeper, all: bool) -> Response {
        let result = request(sweeper, all);
        assert!(sweeper.begin());
        result
    }

    /// The users that the sweeper drops if it finds these without a lease.
    fn find(sweeper: &mut Sweeper, names: &[&str]) -> Vec<String> {
        let survey = Survey {
            unleased: names.iter().map(ToString::to_string).collect(),
            lost: 0,
            failed_roles: Vec::new(),
            role_risks: Vec::new(),
        };
        sweeper.surveyed(&survey, |name| name == OWN, NOW);
        let mut names: Vec<_> =
            std::iter::from_fn(|| Some(sweeper.next_removal(|_| true)?.name)).collect();
        names.sort();
        names
    }

    #[test]
    fn users_with_another_mark_are_kept_until_they_expire_and_other_names_always() {
        for (all, dropped) in [(false, &[OWN, EXPIRED][..]), (true, &[OWN, EXPIRED, UNEXPIRED])] {
            let mut sweeper = Sweeper::new(Arc::default());
            let _result = begin(&mut sweeper, all);
            assert_eq!(find(&mut sweeper, &[OWN, EXPIRED, UNEXPIRED, "cv_admin"]), dropped);
        }
    }

    #[test]
    fn leftover_user_is_named_and_retried_until_it_is_gone() {
        let mut sweeper = Sweeper::new(Arc::default());
        for all in [true, false] {
            let mut result = begin(&mut sweeper, all);
            assert_eq!(find(&mut sweeper, &[UNEXPIRED]), [UNEXPIRED]);
            sweeper.removed(
                UNEXPIRED.to_owned(),
                Some(&DatabaseError::new(ErrorKind::Refused, "locked")),
                NOW,
            );
            assert_eq!(result.try_recv().unwrap().unwrap().leftover_users[0].reason, "locked");
        }
        let mut result = begin(&mut sweeper, false);
        find(&mut sweeper, &[]);
        assert_eq!(result.try_recv().unwrap(), Ok(SweepResult::default()));
    }

    #[test]
    fn request_is_not_refused_with_the_rejection_of_an_earlier_login() {
        let rejected = DatabaseError::new(ErrorKind::Credentials, "rejected");
        let mut sweeper = Sweeper::new(Arc::default());
        let mut first = begin(&mut sweeper, false);
        let mut second = request(&sweeper, false);
        assert!(sweeper.begin_probe());
        let mut third = request(&sweeper, false);
        sweeper.survey_failed(&rejected);
        assert!(first.try_recv().unwrap().is_err() && second.try_recv().is_err());
        sweeper.probe_failed(&rejected);
        assert!(second.try_recv().unwrap().is_err() && third.try_recv().is_err());

        assert!(sweeper.begin_probe() && sweeper.begin() && sweeper.serves_request());
        find(&mut sweeper, &[]);
        assert_eq!(third.try_recv().unwrap(), Ok(SweepResult::default()));
    }

    #[test]
    fn request_does_not_wait_for_a_second_timeout() {
        let mut sweeper = Sweeper::new(Arc::default());
        assert!(!sweeper.begin_probe());
        let mut result = request(&sweeper, false);
        sweeper.probe_failed(&DatabaseError::new(ErrorKind::Unavailable, "timed out"));
        assert!(result.try_recv().unwrap().is_err());
    }

    #[test]
    fn sweep_waits_for_a_running_drop_instead_of_repeating_it() {
        let mut sweeper = Sweeper::new(Arc::default());
        sweeper.remove(Removal { name: OWN.to_owned(), stage: Stage::Revoked });
        let running = sweeper.next_removal(|_| true).unwrap();
        let mut result = begin(&mut sweeper, false);
        assert!(find(&mut sweeper, &[OWN]).is_empty() && result.try_recv().is_err());
        sweeper.removed(running.name, None, NOW);
        assert_eq!(result.try_recv().unwrap().unwrap().dropped, 1);
    }
}
