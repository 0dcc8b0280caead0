//! What connected edges whose parts do not change cost writes. They are light clients in this process, at the leader,
//! where they compete most with writes.

use std::convert::Infallible;
use std::time::Duration;

use conclave_domain::types::digest::{hex, sha256};
use futures::future::try_join;
use futures::stream::{self, FuturesUnordered};
use futures::{StreamExt as _, TryStreamExt as _};
use serde_json::json;
use tokio::time::sleep;

use super::session::{Session, peak_rate};
use crate::benchmarks::stalls::writer::exchange;
use crate::error::BenchError;
use crate::load::Client;
use crate::report::figures::Figure;
use crate::servers::conclave::encode_segment;
use crate::servers::edge::{self, VALUE_BYTES};
use crate::servers::{BenchConfig, PasswordHash, Workload, wait};
use crate::util::tls::SERVER_NAME;
use crate::wire::{Connection, Endpoint, Protocol, Request, SyncStream};

const SECRETS_PER_EDGE: usize = 10;
const STATUS_INTERVAL: Duration = Duration::from_secs(10);
/// The body of a sync request from an edge that has no rows.
const NO_ROWS: [u8; 2] = [1, 1];

pub(super) async fn cost(session: &Session<'_>) -> Result<Vec<Figure>, BenchError> {
    let mut edges = Vec::new();
    for number in 0..session.sizes.edges {
        edges.push(LightEdge::join(session, number).await?);
    }
    let config = BenchConfig {
        workload: Workload::Write,
        clients: session.sizes.clients.into(),
        value_bytes: VALUE_BYTES,
        hosts: 0,
        hash: PasswordHash::Ssha,
    };
    let clients = session.leader.secret_clients(&session.admin().await?, config).await?;
    // Otherwise, the first turn is much faster than all later ones.
    peak_rate(&clients).await?;
    let (mut with, mut without) = (Vec::new(), Vec::new());
    for round in 0..session.sizes.rounds {
        // The order alternates, so that a drift in speed favors neither.
        for has_edges in [round % 2 == 1, round % 2 == 0] {
            if has_edges {
                with.push(write_rate(session, &clients, &edges).await?);
            } else {
                without.push(write_rate(session, &clients, &[]).await?);
            }
        }
    }
    let ratios = with.iter().zip(&without).map(|(with, without)| with / without);
    Ok(vec![
        Figure::median("writes with edges, ratio to none", ratios.collect()).at_least(0.9),
        Figure::median("writes per second with edges", with),
        Figure::median("writes per second without edges", without),
    ])
}

async fn write_rate(
    session: &Session<'_>,
    clients: &[Client],
    edges: &[LightEdge],
) -> Result<f64, BenchError> {
    let leader = session.leader.endpoint();
    let opening = stream::iter(edges).map(|edge| edge.connect(leader));
    let streams: Vec<_> = opening.buffered(16).try_collect().await?;
    // The first deliveries are audited.
    wait::for_records(session.cluster).await?;
    let holding = edges.iter().zip(streams).map(|(edge, stream)| edge.hold(leader, stream));
    let mut holding: FuturesUnordered<_> = holding.collect();
    tokio::select! {
        rate = peak_rate(clients) => rate,
        // A stream that the server has closed would cost nothing.
        Some(Err(error)) = holding.next() => Err(error),
    }
}

struct LightEdge {
    sync: Request,
    report: Request,
    /// Spreads the reports of all edges over their interval.
    first_report: Duration,
}

impl LightEdge {
    async fn join(session: &Session<'_>, number: u16) -> Result<Self, BenchError> {
        let (leader, admin) = (&session.leader, session.admin().await?);
        let name = format!("light{number}");
        let seed = edge::add(session.cluster, leader, &admin, &name, SECRETS_PER_EDGE).await?;
        // Not the plain digest of the token, which the cluster has stored.
        let key = hex(&sha256(format!("key {}", seed.token).as_bytes()));
        let post = |route: &str, key: &str, media_type: &str, body: &[u8]| {
            let path = format!("/edge/{}/{name}/{route}", encode_segment(leader.account()));
            let bearer = format!("Bearer {key}");
            let headers = [("Authorization", bearer.as_str()), ("Content-Type", media_type)];
            Request::http1("POST", SERVER_NAME, &path, &headers, body)
        };
        let body = json!({ "key_digest": hex(&sha256(key.as_bytes())) }).to_string();
        let mut join = post("join", &seed.token, "application/json", body.as_bytes());
        exchange(&mut connect(leader.endpoint()).await?, &mut join).await?;
        let status =
            json!({ "lag_ms": 0, "audit_waiting": 0, "version": "light", "problem": null });
        let body = json!({ "status": status }).to_string();
        Ok(Self {
            sync: post("sync", &key, "application/octet-stream", &NO_ROWS),
            report: post("reports", &key, "application/json", body.as_bytes()),
            first_report: STATUS_INTERVAL * u32::from(number) / u32::from(session.sizes.edges),
        })
    }

    /// Returns when it has received its part.
    async fn connect(&self, member: &Endpoint) -> Result<SyncStream, BenchError> {
        let opened = member.sync(&self.sync).await;
        let mut stream = opened.map_err(BenchError::io("cannot open the stream of an edge"))?;
        stream.wait_for_commit().await.map_err(BenchError::io("a part did not arrive"))?;
        Ok(stream)
    }

    /// Reads heartbeats and reports its status until something fails.
    async fn hold(&self, member: &Endpoint, stream: SyncStream) -> Result<(), BenchError> {
        try_join(read_heartbeats(stream), self.report_status(member)).await.map(drop)
    }

    async fn report_status(&self, member: &Endpoint) -> Result<Infallible, BenchError> {
        sleep(self.first_report).await;
        let mut connection = connect(member).await?;
        loop {
            exchange(&mut connection, &mut self.report.clone()).await?;
            sleep(STATUS_INTERVAL).await;
        }
    }
}

async fn read_heartbeats(mut stream: SyncStream) -> Result<Infallible, BenchError> {
    loop {
        stream
            .wait_for_commit()
            .await
            .map_err(BenchError::io("the stream of an edge has ended"))?;
    }
}

async fn connect(member: &Endpoint) -> Result<Connection, BenchError> {
    Connection::open(member, Protocol::Http1).await.map_err(BenchError::io("cannot connect"))
}
