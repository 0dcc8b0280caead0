//! The cluster's time. It has three uses, which differ in what a wrong time would do:
//!
//! - Access must not be extended, so leases use [`ClusterClock::access_time`], which needs no agreement.
//! - What is issued must be valid, so it needs [`ClusterClock::confirm`].
//! - What is deleted cannot be brought back, so it needs [`ClusterClock::retention`], which cannot jump.

mod poll;
mod reading;
mod retention;

use std::sync::{Arc, Mutex};
use std::time::Duration;

use conclave_common::clock::format_time;
use conclave_common::exit::{Exit, Failure};
use conclave_domain::model::retention_time::{Cause, Position, RetentionTimeCommand, TimeMark};
use conclave_domain::types::time::Timestamp;
use conclave_raft::{RaftHandle, ServiceError};
use conclave_storage::StateStore;
use tokio::time::Instant;

pub use self::poll::SERVICE_TIME;
use self::poll::{at_start, poll, poll_voters};
use self::reading::{NOISE, Reading, distance};
use self::retention::Basis;
pub use self::retention::{Advance, Retention};
use crate::board::lock;
use crate::host::Host;

/// A reading is repeated after this time, and no longer used after that one.
const REFRESH_AFTER: Duration = Duration::from_secs(4);
const READING_TTL: Duration = Duration::from_secs(15);
/// For this long, the leader passes on a reading instead of taking another.
const SHARED_FOR: Duration = Duration::from_millis(500);
/// The retention time can be this far from the clocks before anybody must act.
const RETENTION_DRIFT_MAX: Duration = Duration::from_hours(24);

/// The time as one member knows it.
pub struct ClusterClock {
    node_id: u64,
    raft: RaftHandle,
    state: StateStore,
    host: Arc<dyn Host>,
    last: Mutex<Option<Taken>>,
    last_agreed: Mutex<Option<Reading>>,
    basis: Mutex<Option<Basis>>,
}

#[derive(Clone, Copy)]
struct Taken {
    reading: Reading,
    at: Instant,
    /// This node's own clock, in the terms of the reading.
    local: Timestamp,
}

impl ClusterClock {
    pub(crate) fn new(raft: RaftHandle, state: StateStore, host: Arc<dyn Host>) -> Self {
        let (last, last_agreed, basis) = Default::default();
        Self { node_id: raft.status().node_id, raft, state, host, last, last_agreed, basis }
    }

    /// This machine's clock. Use it only to report on that clock.
    pub fn local_time(&self) -> Timestamp {
        self.host.wall_clock()
    }

    /// The time on which a majority has recently agreed, or else that of this machine.
    pub fn now(&self) -> Timestamp {
        self.median_or_local(self.recent(READING_TTL).filter(|reading| reading.reached.is_some()))
    }

    /// As [`Self::now`], but the agreement may be old. It dates what would do harm with a date in the future.
    pub fn last_agreed_time(&self) -> Timestamp {
        let reading = *lock(&self.last_agreed);
        self.median_or_local(reading.map(|one| one.map(|time| time.after(self.host.uptime()))))
    }

    /// As [`Self::now`]. If the voters disagree, it is the later of their times.
    pub fn access_time(&self) -> Timestamp {
        self.median_or_local(self.recent(READING_TTL))
    }

    /// By how much this machine's clock differs from the time of every majority; `None` if that is unknown.
    pub fn local_error(&self) -> Option<Duration> {
        let Taken { reading, local, .. } = self.taken(READING_TTL)?;
        Some(local.since(reading.median).max(reading.reached?.since(local)))
    }

    /// Takes a new reading if the last one is old, or if this machine's clock is wrong or has jumped.
    pub async fn refresh(&self) -> Result<(), Failure> {
        self.update_basis(None);
        let local = at_start(&*self.host, self.local_time());
        let is_current = |taken: Taken| {
            distance(taken.local, local) < NOISE && distance(taken.reading.median, local) < NOISE
        };
        let current = self.taken(REFRESH_AFTER).filter(|taken| is_current(*taken));
        let reading = match current.and_then(|_| self.recent(READING_TTL)) {
            Some(reading) => reading,
            None => self.read().await?,
        };
        self.check_not_behind(agreed(reading)?.0)
    }

    /// The time, as a majority confirms it after this call has begun.
    pub async fn confirm(&self) -> Result<Timestamp, Failure> {
        let reading = self.read().await?;
        self.check_not_behind(agreed(reading)?.0)?;
        Ok(self.median_or_local(Some(reading)))
    }

    /// As [`Self::confirm`], but a reading of the last few seconds is enough.
    pub async fn confirm_recently(&self) -> Result<Timestamp, Failure> {
        let reading = self.read_unless_recent().await?;
        self.check_not_behind(agreed(reading)?.0)?;
        Ok(self.median_or_local(Some(reading)))
    }

    /// The time by which data may be deleted. It fails unless a majority has confirmed the time.
    pub async fn retention(&self) -> Result<Retention, Failure> {
        let (_, reached) = agreed(self.read_unless_recent().await?)?;
        // In the other order, the time after a correction could meet the marks from before it.
        let now = self.limited(reached);
        let row = self.state.read(|view| view.state.retention_time().cloned());
        Ok(Retention { now, clocks: reached, row })
    }

    /// The retention time by the last reading, without asking other members.
    pub fn known_retention_time(&self) -> Option<Timestamp> {
        Some(self.limited(self.recent(READING_TTL)?.reached?))
    }

    /// By how much the retention time is behind the clocks; `None` if that is unknown.
    pub fn retention_lag(&self) -> Option<Duration> {
        let reached = self.recent(READING_TTL)?.reached?;
        self.check_not_behind(reached).ok()?;
        Some(reached.since(self.limited(reached)))
    }

    /// The retention time, if this machine's clock is more than a day behind it. That needs no other member.
    pub fn time_ahead_of_local_clock(&self) -> Option<Timestamp> {
        self.stored_time_ahead_of(self.local_time())
    }

    /// Whether the operator should confirm the time, because deletions are more than a day late.
    pub fn is_retention_lagging(&self) -> bool {
        self.retention_lag().is_some_and(|lag| lag > RETENTION_DRIFT_MAX)
    }

    /// The command that stores the current retention time or, if the operator has confirmed it, the time of the clocks.
    pub async fn retention_command(
        &self,
        advance: Advance,
    ) -> Result<RetentionTimeCommand, Failure> {
        let position = self
            .state
            .read(|view| Position { entry: view.applied, record: view.state.audit_head().last });
        let (at, reached) = agreed(self.read().await?)?;
        let current = self.limited(reached);
        let (time, cause) = match advance {
            Advance::ByUptime => (current, Cause::Uptime),
            Advance::AfterDowntime => (reached, Cause::Downtime),
            Advance::AfterCorrection => (reached, Cause::Correction { from: current }),
        };
        Ok(RetentionTimeCommand { time, mark: TimeMark { position, at }, cause })
    }

    /// Starts the retention time of this process again from the state or, if that has none, from the clocks.
    pub fn restart_retention(&self) {
        lock(&self.basis).take();
        self.update_basis(None);
    }

    /// The retention time of this process, while the state has none.
    pub fn unstored_retention_time(&self) -> Option<Timestamp> {
        self.update_basis(None)?.unstored()
    }

    /// Continues from the last [`Self::unstored_retention_time`] of the previous process. No job may have started.
    pub fn resume_retention(&self, time: Timestamp) {
        *lock(&self.basis) = Basis::update(None, None, Some(time), self.host.uptime());
    }

    /// Responds to a call of the kind [`SERVICE_TIME`].
    pub async fn respond(&self, body: &[u8]) -> Result<Vec<u8>, ServiceError> {
        if body.is_empty() {
            return Ok(Reading { median: self.local_time(), reached: None }.encode());
        }
        let mut reading = self.recent(SHARED_FOR);
        if reading.is_none() {
            let polled = poll_voters(&self.raft, &*self.host, self.node_id).await;
            reading = polled.map(|reading| self.remember(reading));
        }
        reading.map(Reading::encode).ok_or_else(|| ServiceError("no majority".to_owned()))
    }

    async fn read(&self) -> Result<Reading, Failure> {
        Ok(self.remember(poll(&self.raft, &*self.host, self.node_id).await?))
    }

    async fn read_unless_recent(&self) -> Result<Reading, Failure> {
        match self.recent(READING_TTL) {
            Some(reading) => Ok(reading),
            None => self.read().await,
        }
    }

    /// Returns the reading in terms of the current time, as [`Self::recent`] does.
    fn remember(&self, reading: Reading) -> Reading {
        let local = at_start(&*self.host, self.local_time());
        *lock(&self.last) = Some(Taken { reading, at: Instant::now(), local });
        if reading.reached.is_some() {
            *lock(&self.last_agreed) = Some(reading);
        }
        let current = reading.map(|time| time.after(self.host.uptime()));
        self.update_basis(current.reached);
        current
    }

    fn taken(&self, within: Duration) -> Option<Taken> {
        lock(&self.last).filter(|taken| taken.at.elapsed() < within)
    }

    fn recent(&self, within: Duration) -> Option<Reading> {
        Some(self.taken(within)?.reading.map(|time| time.after(self.host.uptime())))
    }

    fn median_or_local(&self, reading: Option<Reading>) -> Timestamp {
        let local = self.local_time();
        let median = reading.map(|reading| reading.median);
        median.filter(|median| distance(*median, local) >= NOISE).unwrap_or(local)
    }

    fn stored_retention_time(&self) -> Option<Timestamp> {
        self.state.read(|view| Some(view.state.retention_time()?.time))
    }

    fn update_basis(&self, confirmed: Option<Timestamp>) -> Option<Basis> {
        let mut basis = lock(&self.basis);
        *basis = Basis::update(*basis, self.stored_retention_time(), confirmed, self.host.uptime());
        *basis
    }

    fn limited(&self, reached: Timestamp) -> Timestamp {
        let basis = self.update_basis(Some(reached));
        basis.map_or(reached, |basis| basis.limit(self.host.uptime()).min(reached))
    }

    fn stored_time_ahead_of(&self, time: Timestamp) -> Option<Timestamp> {
        self.stored_retention_time().filter(|stored| stored.since(time) > RETENTION_DRIFT_MAX)
    }

    /// Time does not go back, so either the clocks are wrong now, or they were ahead for more than a day.
    fn check_not_behind(&self, time: Timestamp) -> Result<(), Failure> {
        match self.stored_time_ahead_of(time) {
            Some(stored) => Err(Failure::new(
                Exit::Unavailable,
                format!(
                    "the clocks are more than a day behind {}, which the cluster has already \
                     reached; correct them or, if they are right, run `conclave cluster confirm-time`",
                    format_time(stored)
                ),
            )),
            None => Ok(()),
        }
    }
}

/// The median, and the time that a majority has reached.
fn agreed(reading: Reading) -> Result<(Timestamp, Timestamp), Failure> {
    reading.reached.map(|reached| (reading.median, reached)).ok_or_else(|| {
        let text = "the clocks of the reachable voters differ by more than 12 hours, and no \
                    majority agrees on the time";
        Failure::new(Exit::Unavailable, text)
    })
}
