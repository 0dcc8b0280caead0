//! Writes beside the recorded load, at a share of the highest rate that the cluster reaches.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

use super::report::DrillReport;
use super::results::BackgroundResult;
use super::steps::{DrillOptions, secret_names};
use crate::process::cluster::Cluster;
use crate::process::command::HarnessError;

/// Clients, each with a secret of its own and one request in flight.
const WRITERS: u32 = 64;
const VALUE_BYTES: usize = 256;
const WARM_UP: Duration = Duration::from_secs(1);
const PEAK_TIME: Duration = Duration::from_secs(3);
/// Pause before a client tries the next voter.
const AFTER_FAILURE: Duration = Duration::from_millis(10);

/// Running writers; they stop on drop.
pub(super) struct BackgroundLoad {
    _writers: JoinSet<()>,
    acknowledged: Arc<AtomicU64>,
    started: Instant,
}

impl BackgroundLoad {
    /// Starts the writers if the options ask for them. The first call measures the highest rate.
    pub(super) async fn start(
        cluster: &Cluster,
        options: &DrillOptions,
        report: &mut DrillReport,
    ) -> Result<Option<Self>, HarnessError> {
        let Some(percent) = options.load else { return Ok(None) };
        let secrets = secret_names("background", WRITERS as usize);
        cluster.declare_secrets(&secrets).await?;
        let peak_per_s = match &report.background {
            Some(known) => known.peak_per_s,
            None => Self::spawn(cluster, &secrets, Duration::ZERO)?.rate().await,
        };
        let planned_per_s = (peak_per_s * u64::from(percent) / 100).max(1);
        let result = BackgroundResult { peak_per_s, planned_per_s, acknowledged: 0, ms: 0 };
        report.background.get_or_insert(result);
        let interval = Duration::from_nanos(1_000_000_000 / planned_per_s);
        Self::spawn(cluster, &secrets, interval).map(Some)
    }

    /// Stops the writers, and adds what they achieved to the report.
    pub(super) fn stop(self, report: &mut DrillReport) {
        if let Some(result) = &mut report.background {
            result.acknowledged += self.acknowledged.load(Ordering::Relaxed);
            result.ms += u64::try_from(self.started.elapsed().as_millis()).unwrap_or(0);
        }
    }

    async fn rate(self) -> u64 {
        sleep(WARM_UP).await;
        self.acknowledged.store(0, Ordering::Relaxed);
        sleep(PEAK_TIME).await;
        self.acknowledged.load(Ordering::Relaxed) / PEAK_TIME.as_secs()
    }

    /// One write is due in each `interval`; late ones are made up for.
    fn spawn(
        cluster: &Cluster,
        secrets: &[Arc<str>],
        interval: Duration,
    ) -> Result<Self, HarnessError> {
        let voters = cluster.voters().into_iter().map(|position| cluster.client(position));
        let voters = voters.collect::<Result<Vec<_>, _>>()?;
        let (started, acknowledged) = (Instant::now(), Arc::new(AtomicU64::new(0)));
        let mut writers = JoinSet::new();
        for (number, secret) in (0..WRITERS).zip(secrets) {
            let (voters, secret) = (voters.clone(), Arc::clone(secret));
            let (admin, acknowledged) = (Arc::clone(&cluster.admin), Arc::clone(&acknowledged));
            writers.spawn(async move {
                let (mut due, mut turn) = (started + interval * number, number as usize);
                loop {
                    if due > Instant::now() {
                        sleep_until(due).await;
                    }
                    let value = format!("{:0VALUE_BYTES$}", started.elapsed().as_nanos());
                    let request = admin.write_request(&secret, value);
                    let response = voters[turn % voters.len()].request(request).await;
                    if response.is_ok_and(|response| response.status.is_success()) {
                        acknowledged.fetch_add(1, Ordering::Relaxed);
                        due += interval * WRITERS;
                    } else {
                        turn += 1;
                        sleep(AFTER_FAILURE).await;
                    }
                }
            });
        }
        Ok(Self { _writers: writers, acknowledged, started })
    }
}
