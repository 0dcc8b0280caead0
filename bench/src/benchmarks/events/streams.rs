//! How soon an event arrives, and what idle streams cost.

use std::time::Duration;

use futures::{StreamExt, TryStreamExt, stream};
use tokio::time::{Instant, sleep};

use super::session::Session;
use super::sizes::Sizes;
use crate::benchmarks::scale::steps::resident_bytes;
use crate::benchmarks::stalls::writer::exchange;
use crate::error::BenchError;
use crate::load::{self, Client};
use crate::metrics::calibrate::to_millis;
use crate::metrics::histogram::Histogram;
use crate::report::figures::Figure;
use crate::servers::conclave::ApiClient;
use crate::servers::{BenchConfig, PasswordHash, Workload};
use crate::wire::{Connection, EventStream, Protocol};

const WATCHED: &str = "/events?prefix=watched";
const WARM_UP: Duration = Duration::from_millis(750);
const MEASURED: Duration = Duration::from_secs(2);
/// Time for the follower to apply the setup, which would otherwise arrive as the first event.
const SETTLE: Duration = Duration::from_secs(1);

/// From the start of a write at the leader to its event at the follower.
pub(super) async fn latency(
    session: &Session<'_>,
    sizes: Sizes,
) -> Result<Vec<Figure>, BenchError> {
    sleep(SETTLE).await;
    let follower = ApiClient::of_node(session.cluster, session.cluster.len() - 1)?;
    let mut streams = [session.subscribe(&follower, WATCHED).await?];
    let mut latencies = Histogram::new();
    for number in 0..sizes.events {
        latencies.record(deliver(session, number.into(), &mut streams).await?);
    }
    Ok(vec![
        Figure::single("event latency at a follower, p50 (ms)", to_millis(latencies.quantile(500))),
        Figure::single("event latency at a follower, p99 (ms)", to_millis(latencies.quantile(990)))
            .below(100.0),
    ])
}

/// The streams are at the leader, where they compete most with writes.
pub(super) async fn idle_cost(
    session: &Session<'_>,
    sizes: Sizes,
) -> Result<Vec<Figure>, BenchError> {
    let config = BenchConfig {
        workload: Workload::Write,
        clients: sizes.clients.into(),
        value_bytes: 256,
        hosts: 0,
        hash: PasswordHash::Ssha,
    };
    let clients = session.leader.secret_clients(&session.admin, config).await?;
    let pid = session.cluster.leader().await.and_then(|index| session.cluster.pid(index));
    let pid = pid.ok_or_else(|| BenchError::Usage("the cluster has no leader".to_owned()))?;
    let resident_mib = || resident_bytes(&[pid]) as f64 / f64::from(1 << 20);

    // Before any load, the process has little freed memory to reuse, which would hide the cost.
    let before = resident_mib();
    let mut idle = open_idle(session, sizes).await?;
    deliver(session, u64::MAX, &mut idle).await?;
    let memory = resident_mib() - before;
    drop(idle);

    let [mut with, mut without, mut loaded_with, mut loaded_without] = [const { Vec::new() }; 4];
    for round in 0..sizes.rounds {
        // The order alternates, so that a drift in speed favors neither.
        for has_streams in [round % 2 == 1, round % 2 == 0] {
            if has_streams {
                let mut idle = open_idle(session, sizes).await?;
                let _never_read = session.subscribe(&session.leader, "/events").await?;
                with.push(write_rate(&clients).await?);
                loaded_with.push(resident_mib());
                // A stream that the server had closed would have cost nothing.
                deliver(session, round.into(), &mut idle).await?;
            } else {
                without.push(write_rate(&clients).await?);
                loaded_without.push(resident_mib());
            }
        }
    }
    let losses = with.iter().zip(&without).map(|(with, without)| 100.0 * (1.0 - with / without));
    Ok(vec![
        Figure::median("write rate lost to streams (%)", losses.collect()).below(10.0),
        Figure::median("writes per second with streams", with),
        Figure::median("writes per second without streams", without),
        Figure::single("memory of idle streams (MiB)", memory).below(100.0),
        Figure::worst("leader memory after writes with streams (MiB)", loaded_with),
        Figure::worst("leader memory after writes without streams (MiB)", loaded_without),
    ])
}

async fn open_idle(session: &Session<'_>, sizes: Sizes) -> Result<Vec<EventStream>, BenchError> {
    let opening =
        stream::iter(0..sizes.streams).map(|_| session.subscribe(&session.leader, WATCHED));
    opening.buffer_unordered(16).try_collect().await
}

/// Writes a value, which must differ from the last, and returns the time until all streams have its event.
async fn deliver(
    session: &Session<'_>,
    value: u64,
    streams: &mut [EventStream],
) -> Result<Duration, BenchError> {
    let opened = Connection::open(session.leader.endpoint(), Protocol::Http1).await;
    let (mut connection, mut request) =
        (opened.map_err(BenchError::io("cannot connect"))?, session.write());
    request.stamp(value);
    let began = Instant::now();
    exchange(&mut connection, &mut request).await?;
    for stream in streams {
        stream.wait_for("change").await.map_err(BenchError::io("an event did not arrive"))?;
    }
    Ok(began.elapsed())
}

async fn write_rate(clients: &[Client]) -> Result<f64, BenchError> {
    load::peak_rate(clients, WARM_UP, MEASURED).await
}
