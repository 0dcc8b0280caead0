//! Reads static secrets, and waits for them to change.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use conclave_common::exit::{Exit, Failure};
use futures::StreamExt as _;
use futures::future::{join, join_all};
use futures::stream::FuturesUnordered;
use reqwest::StatusCode;
use tokio::sync::{Notify, watch};
use tokio::time::sleep;

use super::keys::{self, Keys};
use super::outage::Outage;
use super::server::Server;
use super::values::Values;
use crate::api::ClientRequest;
use crate::routes::batch::{self, Secret};

/// Shorter than the time limit of a request.
const WAIT_SECONDS: u32 = 25;
/// After a response from a node that is out of sync, the next connection may lead to that node again.
const STALE_WAIT_SECONDS: u32 = 5;
/// For servers of earlier releases, which do not support conditional reads.
const POLL_INTERVAL: Duration = Duration::from_secs(30);
/// Limits the request rate if a server responds without waiting.
const REQUEST_INTERVAL_MIN: Duration = Duration::from_millis(250);

/// The variables that fit into one request.
pub(super) struct Batch {
    request: ClientRequest,
    pub(super) etag: Option<String>,
    /// By ID, without the account and kind.
    pub(super) values: BTreeMap<String, Secret>,
}

impl Batch {
    pub(super) async fn read_all(server: &Server, ids: &[&str]) -> Result<Vec<Self>, Failure> {
        let mut batches = Vec::new();
        for request in batch::requests(server.account(), ids) {
            let mut batch = Self { request, etag: None, values: BTreeMap::new() };
            batch.refresh(server, None).await?;
            batches.push(batch);
        }
        Ok(batches)
    }

    /// Returns whether the server sent values.
    async fn refresh(&mut self, server: &Server, wait: Option<u32>) -> Result<bool, Failure> {
        let mut request = self.request.clone();
        if let Some(etag) = &self.etag {
            request = request.header("if-none-match", etag).query_opt("wait", wait);
        }
        let mut response = server.send(request).await?;
        if response.status == StatusCode::NOT_MODIFIED {
            return Ok(false);
        }
        if response.status == StatusCode::FORBIDDEN {
            let message = "the execute privilege is required on every secret; \
                           verify it with `conclave policy check-access ID execute`";
            return Err(Failure::new(Exit::Forbidden, message));
        }
        let etag = response.etag.take();
        let values = batch::decode(response)?.into_iter();
        self.values = values
            .filter_map(|(id, value)| Some((id.splitn(3, ':').nth(2)?.to_owned(), value)))
            .collect();
        self.etag = etag;
        Ok(true)
    }

    async fn changed(&mut self, server: &Server) -> Result<(), Failure> {
        loop {
            sleep(if self.etag.is_some() { REQUEST_INTERVAL_MIN } else { POLL_INTERVAL }).await;
            let wait =
                if server.is_out_of_sync().await { STALE_WAIT_SECONDS } else { WAIT_SECONDS };
            if self.refresh(server, Some(wait)).await? {
                return Ok(());
            }
        }
    }
}

pub(super) struct StaticSecrets<'a> {
    pub(super) server: &'a Server,
    pub(super) batches: Vec<Batch>,
    pub(super) keys: Keys<'a>,
}

impl StaticSecrets<'_> {
    pub(super) fn publish(&self, values: &watch::Sender<Values>) {
        values.send_modify(|values| {
            values.variables = self.batches.iter().flat_map(|batch| batch.values.clone()).collect();
            values.keys = self.keys.values();
        });
    }

    pub(super) async fn watch(mut self, values: &watch::Sender<Values>) -> Infallible {
        let (server, keys_changed) = (self.server, Notify::new());
        let streams = join_all(
            self.keys.paths.iter().map(|path| keys::notify_changes(server, path, &keys_changed)),
        );
        let updates = async {
            loop {
                let mut outage = Outage::default();
                let mut result = self.next(&keys_changed).await;
                while let Err(failure) = result {
                    sleep(outage.report("refresh the secrets", &failure)).await;
                    result = self.refresh().await;
                }
                self.publish(values);
            }
        };
        join(updates, streams).await.0
    }

    async fn next(&mut self, keys_changed: &Notify) -> Result<(), Failure> {
        let mut waits: FuturesUnordered<_> =
            self.batches.iter_mut().map(|batch| batch.changed(self.server)).collect();
        tokio::select! {
            Some(result) = waits.next() => result?,
            () = keys_changed.notified() => {}
        }
        drop(waits);
        // The same write may have changed variables that another request reads.
        self.refresh().await
    }

    async fn refresh(&mut self) -> Result<(), Failure> {
        for batch in &mut self.batches {
            batch.refresh(self.server, None).await?;
        }
        self.keys.read(self.server).await
    }
}
