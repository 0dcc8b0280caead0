//! How soon a change reaches an edge, and how many bytes it takes.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::session::{Session, probe, probe_permit};
use crate::error::BenchError;
use crate::metrics::calibrate::to_millis;
use crate::metrics::histogram::Histogram;
use crate::report::figures::Figure;
use crate::report::median;
use crate::servers::conclave::{AuthHeader, server_error};
use crate::servers::edge::{Edge, VALUE_BYTES, secret_value};

const TIMEOUT: Duration = Duration::from_secs(30);
const POLL: Duration = Duration::from_millis(1);
/// A variable keeps 20 versions, so most of these changes also remove one.
const COUNTED_CHANGES: usize = 61;
/// Time for the rest of a delivery.
const SETTLE: Duration = Duration::from_millis(20);

/// The bytes on the link for one changed value. The median omits heartbeats and reports, which are rare.
pub(super) async fn traffic(session: &Session<'_>, edge: &Edge) -> Result<f64, BenchError> {
    let (admin, id) = (session.admin().await?, probe(edge.name));
    let mut counts = Vec::new();
    for number in 0..COUNTED_CHANGES {
        let before = edge.link.bytes();
        session.leader.set_secret(&admin, &id, &secret_value(number)).await?;
        poll(async || Ok(edge.link.bytes() - before >= VALUE_BYTES as u64)).await?;
        sleep(SETTLE).await;
        counts.push((edge.link.bytes() - before) as f64);
    }
    Ok(median(counts))
}

/// From the acknowledgement at the leader until a client of the edge sees the effect, minus the link's delay.
pub(super) async fn latency(session: &Session<'_>, edge: &Edge) -> Result<Vec<Figure>, BenchError> {
    let (leader, (login, key)) = (&session.leader, &session.hosts[0]);
    let (id, permit) = (probe(edge.name), probe_permit(edge.name));
    let root = format!("/policies/{}/policy/root", leader.account());
    let (mut changes, mut revocations) = (Histogram::new(), Histogram::new());
    for number in 0..usize::from(session.sizes.changes) {
        let (admin, reader) = (session.admin().await?, edge.client.log_in(login, key).await?);
        let value = secret_value(COUNTED_CHANGES + number);
        leader.set_secret(&admin, &id, &value).await?;
        changes.record(time_until(edge, &reader, Some(&value)).await?);
        leader.request("PATCH", &root, &admin, format!("- !deny {permit}").as_bytes()).await?;
        revocations.record(time_until(edge, &reader, None).await?);
        leader.load_policy(&admin, &format!("- !permit {permit}")).await?;
        time_until(edge, &reader, Some(&value)).await?;
    }
    let figure = |name: &'static str, times: &Histogram, per_mille: u16| {
        Figure::single(name, to_millis(times.quantile(per_mille)))
    };
    Ok(vec![
        figure("change beyond the link's delay, p50 (ms)", &changes, 500),
        figure("change beyond the link's delay, p99 (ms)", &changes, 990).below(1000.0),
        figure("revocation beyond the link's delay, p50 (ms)", &revocations, 500),
        figure("revocation beyond the link's delay, p99 (ms)", &revocations, 990).below(1000.0),
    ])
}

/// The time beyond the link's delay until the edge returns this value of the probe, or refuses it if `None`.
async fn time_until(
    edge: &Edge,
    reader: &AuthHeader,
    expected: Option<&str>,
) -> Result<Duration, BenchError> {
    let began = Instant::now();
    let (path, headers) = (edge.client.secret_path(&probe(edge.name)), [reader.header()]);
    sleep(edge.link.delay).await;
    poll(async || {
        let response = edge.client.endpoint().request("GET", &path, &headers, b"").await;
        let response = response.map_err(BenchError::io("cannot read at the edge"))?;
        match response.status {
            200 => Ok(expected.is_some_and(|value| value.as_bytes() == response.body)),
            403 | 404 => Ok(expected.is_none()),
            status => Err(BenchError::UnexpectedResponse {
                name: format!("the edge {}", edge.name),
                request: format!("GET {path}"),
                status,
                body: response.text(),
            }),
        }
    })
    .await?;
    Ok(began.elapsed().saturating_sub(edge.link.delay))
}

async fn poll(
    mut is_done: impl AsyncFnMut() -> Result<bool, BenchError>,
) -> Result<(), BenchError> {
    let deadline = Instant::now() + TIMEOUT;
    while !is_done().await? {
        if Instant::now() >= deadline {
            return Err(server_error(&format!("did not update the edge within {TIMEOUT:?}")));
        }
        sleep(POLL).await;
    }
    Ok(())
}
