//! Compares the peak rates of reads at an edge and at a follower.

use conclave_operations::ListEdges;
use conclave_server::admin::client as admin;
use rustix::process::Signal;
use tokio::time::Instant;

use super::session::{Session, peak_rate};
use crate::error::BenchError;
use crate::load::Client;
use crate::report::figures::Figure;
use crate::servers::conclave::{ApiClient, server_error};
use crate::servers::edge::{Edge, secret_id};
use crate::servers::wait::{self, UNSHIPPED_RECORDS};
use crate::util::tls::SERVER_NAME;
use crate::wire::{Protocol, Request};

const SECRETS_PER_CLIENT: usize = 4;

/// Each turn ends when its audit records have been shipped, so that they do not slow down the next one.
pub(super) async fn compare(session: &Session<'_>, edge: &Edge) -> Result<Vec<Figure>, BenchError> {
    let follower = ApiClient::of_node(session.cluster, session.cluster.len() - 1)?;
    let edge_clients = clients(session, edge, &edge.client).await?;
    let follower_clients = clients(session, edge, &follower).await?;
    let (mut at_edge, mut at_follower) = (Vec::new(), Vec::new());
    for round in 0..session.sizes.rounds {
        // The order alternates, so that a drift in speed favors neither.
        for is_edge in [round % 2 == 1, round % 2 == 0] {
            if is_edge {
                at_edge.push(rate_without_follower(session, &edge_clients).await?);
            } else {
                at_follower.push(peak_rate(&follower_clients).await?);
                wait::until("ship its audit records", async || {
                    Ok(follower.metrics([UNSHIPPED_RECORDS]).await? == [Some(0.0)])
                })
                .await?;
            }
        }
    }
    let ratios = at_edge.iter().zip(&at_follower).map(|(edge, follower)| edge / follower);
    Ok(vec![
        Figure::median("reads at an edge, ratio to a follower", ratios.collect()).at_least(0.9),
        Figure::median("reads per second at an edge", at_edge),
        Figure::median("reads per second at a follower", at_follower),
    ])
}

/// The edge takes the place of the follower, which would otherwise use the same cores to apply the edge's audit records.
async fn rate_without_follower(
    session: &Session<'_>,
    clients: &[Client],
) -> Result<f64, BenchError> {
    let (cluster, follower) = (session.cluster, session.cluster.len() - 1);
    let signal =
        |signal| cluster.signal(follower, signal).map_err(|failure| server_error(&failure));
    signal(Signal::STOP)?;
    let rate = peak_rate(clients).await;
    signal(Signal::CONT)?;
    let rate = rate?;
    wait_for_edge_records(session).await?;
    let applied = async |node| {
        cluster
            .status(node)
            .await
            .map(|status| status.applied)
            .map_err(|failure| server_error(&failure))
    };
    let index = applied(session.standby().await?).await?;
    wait::until("catch up", async || Ok(applied(follower).await? >= index)).await?;
    Ok(rate)
}

/// Each host logs in at `node`, and reads secrets of the edge's part.
async fn clients(
    session: &Session<'_>,
    edge: &Edge,
    node: &ApiClient,
) -> Result<Vec<Client>, BenchError> {
    let mut clients = Vec::new();
    for (number, (login, key)) in session.hosts.iter().enumerate() {
        let token = node.log_in(login, key).await?;
        let requests = (0..SECRETS_PER_CLIENT).map(|at| {
            let secret = (number * SECRETS_PER_CLIENT + at) % session.sizes.small as usize;
            let path = node.secret_path(&secret_id(edge.name, secret));
            Request::http1("GET", SERVER_NAME, &path, &[token.header()], b"")
        });
        let endpoint = node.endpoint().clone();
        clients.push(Client { endpoint, protocol: Protocol::Http1, requests: requests.collect() });
    }
    Ok(clients)
}

/// Waits until each edge has sent a new report with an empty queue.
async fn wait_for_edge_records(session: &Session<'_>) -> Result<(), BenchError> {
    let began = Instant::now();
    let data = session.cluster.data_dir(session.standby().await?);
    wait::until("receive the audit records of the edge", async || {
        let waited = began.elapsed().as_millis();
        let list = admin::send(&data, &ListEdges {}).await;
        let list = list.map_err(|failure| server_error(&failure))?;
        Ok(list.edges.iter().all(|edge| {
            edge.audit_waiting == Some(0)
                && edge.last_report_ms.is_some_and(|age| u128::from(age) < waited)
        }))
    })
    .await
}
