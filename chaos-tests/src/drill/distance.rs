//! Measures what distance costs: the round trips of requests, and the lag and the throughput of a follower.

use std::cell::{Cell, RefCell};
use std::ops::Range;
use std::time::Duration;

use futures::future::try_join_all;
use http::Method;
use tokio::time::{Instant, interval, sleep};

use super::report::DrillReport;
use super::results::{Measurement, Percentiles};
use super::steps::{DrillOptions, finish};
use crate::checker::{Violation, convergence};
use crate::node_client::{Asked, Identity, NodeClient};
use crate::process::cluster::{Cluster, ClusterConfig, Environment};
use crate::process::command::HarnessError;
use crate::process::regions::BETWEEN_VOTERS;

/// 50 Mbit/s.
const LINK_BYTES_PER_SECOND: u32 = 6_250_000;
const VALUE_BYTES: u32 = 500_000;
const READS_PER_SECOND: u32 = 4_000;
/// On a shared machine, the reads and the values are divided by this.
const SHARED_MACHINE_DIVISOR: u32 = 10;
/// Each client sends a read this often, so that no read waits for the previous one.
const READ_INTERVAL: Duration = Duration::from_millis(125);
const POLL_INTERVAL: Duration = Duration::from_millis(10);
const SAMPLES: usize = 21;
const POLICY: &str = "[!variable setting, !variable marker, !variable bulk, !policy team, \
                      !policy {id: kv, annotations: {kv/version: '2'}}]";

pub(super) async fn run(
    options: &DrillOptions,
    report: &mut DrillReport,
) -> Result<(), HarnessError> {
    let config = ClusterConfig {
        environment: Environment::Regions,
        snapshot_every: 50_000,
        ..ClusterConfig::default()
    };
    let mut cluster = Cluster::create_with(options.adapt(config), options.program()?).await?;
    if let Err(error) = Box::pin(run_on(&mut cluster, options, report)).await {
        report.add_inconclusive(error.0);
    }
    let missed = report
        .distance
        .iter()
        .filter(|one| !options.shared_machine && !one.accepted.contains(&one.value));
    let missed =
        missed.map(|one| Violation { invariant: "distance costs little", detail: one.to_string() });
    report.add_violations(missed.collect::<Vec<_>>());
    finish(cluster, options, report);
    Ok(())
}

async fn run_on(
    cluster: &mut Cluster,
    options: &DrillOptions,
    report: &mut DrillReport,
) -> Result<(), HarnessError> {
    cluster.log_in().await?;
    let follower =
        cluster.follower().ok_or_else(|| HarnessError("there is no follower".to_owned()))?;
    // An open connection would take the new delay for a queue, and its losses for congestion, for up to 20 seconds.
    cluster.nodes[follower].stop().await?;
    cluster.regions.set_distant(LINK_BYTES_PER_SECOND.into());
    cluster.nodes[follower].start()?;
    cluster.wait_healthy().await?;
    let at = cluster.wait_leader(None).await?;
    let (leader, admin) = (cluster.client(at)?, &*cluster.admin);
    leader.succeed(admin.policy_request(POLICY.to_owned())).await?;
    leader.succeed(admin.write_request("setting", "value".to_owned())).await?;
    let voters = cluster.voters().into_iter().map(|voter| cluster.client(voter));
    let voters = voters.collect::<Result<Vec<_>, _>>()?;
    let drill = Drill {
        admin,
        leader: &leader,
        standby: &voters[(at + 1) % voters.len()],
        follower: &*cluster.client(follower)?,
        time: Duration::from_secs(options.seconds) / 2,
        divisor: if options.shared_machine { SHARED_MACHINE_DIVISOR } else { 1 },
        results: RefCell::default(),
    };
    let measured = async {
        drill.round_trips().await?;
        drill.lag_beside_reads(voters.iter().map(|voter| &**voter).collect()).await?;
        drill.throughput().await
    };
    let measured = measured.await;
    report.distance = drill.results.into_inner();
    cluster.regions.set_local();
    measured?;
    report.trials = 1;
    cluster.wait_healthy().await?;
    report.add_violations(convergence::check(&cluster.node_states().await?));
    Ok(())
}

struct Drill<'a> {
    admin: &'a Identity,
    leader: &'a NodeClient,
    standby: &'a NodeClient,
    follower: &'a NodeClient,
    /// For each of the follower's measurements.
    time: Duration,
    divisor: u32,
    results: RefCell<Vec<Measurement>>,
}

impl Drill<'_> {
    fn record(&self, name: &str, value: f64, accepted: Range<f64>) {
        self.results.borrow_mut().push(Measurement { name: name.to_owned(), value, accepted });
    }

    async fn round_trips(&self) -> Result<(), HarnessError> {
        let admin = self.admin;
        let kv = Asked::new(Method::POST, "/v1/kv/data/app", r#"{"data":{"key":"value"}}"#);
        let load = Asked::new(
            Method::POST,
            format!("/policies/{}/policy/team", admin.account()),
            "- !group ops",
        );
        // The limits leave most of a round trip for processing and for the relays.
        for (name, request, clients, limit) in [
            ("read beside other reads", admin.read_request("setting", None), 16, 1.9),
            ("write", admin.write_request("setting", "value".to_owned()), 1, 2.9),
            ("KV write", admin.with_vault_key(kv), 1, 2.9),
            ("policy load", admin.authorize(load), 1, 3.9),
        ] {
            let client = async |number: u32| {
                let mut times = Vec::new();
                for _ in 0..SAMPLES {
                    // Otherwise all clients would soon share each barrier.
                    sleep(Duration::from_millis(2) * number).await;
                    let started = Instant::now();
                    self.standby.succeed(request.clone()).await?;
                    times.push(started.elapsed());
                }
                Ok::<_, HarnessError>(times)
            };
            let median = percentiles(&try_join_all((0..clients).map(client)).await?.concat()).p50;
            let round_trips = median / 1_000.0 / BETWEEN_VOTERS.round_trip.as_secs_f64();
            self.record(&format!("round trips at a standby: {name}"), round_trips, 0.0..limit);
        }
        Ok(())
    }

    /// The time from the acknowledgement of a write until the follower returns it; `None` if that exceeds `limit`.
    async fn lag(&self, value: String, limit: Duration) -> Result<Option<Duration>, HarnessError> {
        self.leader.succeed(self.admin.write_request("marker", value.clone())).await?;
        let acknowledged = Instant::now();
        while acknowledged.elapsed() < limit {
            let read = self.follower.request(self.admin.read_request("marker", None)).await;
            if read.is_ok_and(|response| response.text() == value) {
                return Ok(Some(acknowledged.elapsed()));
            }
            sleep(POLL_INTERVAL).await;
        }
        Ok(None)
    }

    async fn lag_beside_reads(&self, voters: Vec<&NodeClient>) -> Result<(), HarnessError> {
        let rate = READS_PER_SECOND / self.divisor;
        let (start, reads) = (Instant::now(), Cell::new(0_u32));
        let clients = (READ_INTERVAL * rate).as_secs();
        let readers = (0..clients).zip(voters.iter().cycle()).map(async |(number, voter)| {
            let client =
                voter.with_node_id(voter.node).with_connect_timeout(Duration::from_secs(30));
            sleep(Duration::from_secs(number) / rate).await;
            let mut ticks = interval(READ_INTERVAL);
            while start.elapsed() < self.time {
                ticks.tick().await;
                client.succeed(self.admin.read_request("setting", None)).await?;
                reads.set(reads.get() + 1);
            }
            Ok::<_, HarnessError>(())
        });
        let lags = async {
            let mut lags = Vec::new();
            while start.elapsed() < self.time {
                lags.push(self.lag(lags.len().to_string(), self.time).await?.unwrap_or(self.time));
            }
            Ok::<_, HarnessError>(percentiles(&lags))
        };
        let (_, lags) = tokio::try_join!(try_join_all(readers), lags)?;
        let (reached, rate) = (f64::from(reads.get()) / self.time.as_secs_f64(), f64::from(rate));
        self.record("reads per second at the voters", reached, rate * 0.95..rate * 1.05);
        self.record("lag of the follower beside them, median in ms", lags.p50, 0.0..1_000.0);
        self.record("lag of the follower beside them, maximum in ms", lags.max, 0.0..1_000.0);
        Ok(())
    }

    /// Writes values that take the link the whole time. They are encrypted, so nothing compresses them.
    async fn throughput(&self) -> Result<(), HarnessError> {
        let count = (self.time * LINK_BYTES_PER_SECOND / VALUE_BYTES / self.divisor).as_secs();
        let count = u32::try_from(count).unwrap_or(u32::MAX);
        let (start, left) = (Instant::now(), Cell::new(count));
        let filler = "x".repeat(VALUE_BYTES as usize);
        let writer = async |_| {
            while let Some(number) = left.get().checked_sub(1) {
                left.set(number);
                self.leader
                    .succeed(self.admin.write_request("bulk", format!("{number}{filler}")))
                    .await?;
            }
            Ok::<_, HarnessError>(())
        };
        try_join_all((0..4).map(writer)).await?;
        let bytes = f64::from(count) * f64::from(VALUE_BYTES);
        let limit = Duration::from_mins(2).max(4 * self.time);
        if self.lag("last".to_owned(), limit).await?.is_none() {
            return Err(HarnessError(format!("the follower has not caught up within {limit:?}")));
        }
        let share = bytes / start.elapsed().as_secs_f64() / f64::from(LINK_BYTES_PER_SECOND);
        self.record(
            "replicated values, in percent of the follower's link",
            100.0 * share,
            30.0..100.0,
        );
        Ok(())
    }
}

fn percentiles(times: &[Duration]) -> Percentiles {
    let nanos = times.iter().map(|time| time.as_nanos().try_into().unwrap_or(u64::MAX));
    Percentiles::from_nanos(nanos.collect()).unwrap_or_default()
}
