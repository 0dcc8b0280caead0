//! The session that all requests of `conclave run` share. It never reads older data than it has already seen,
//! unless the cluster has been restored from a backup.

use std::sync::atomic::{AtomicU64, Ordering};

use conclave_common::exit::{Exit, Failure};
use reqwest::{Method, StatusCode};
use serde_json::Value;
use tokio::sync::Mutex;

use crate::api::staleness::SyncStatus;
use crate::api::{Caller, ClientRequest, ClientResponse, HttpsClient, Token};
use crate::session::Session;
use crate::terminal::output::print_note;

pub(super) struct Server {
    api: HttpsClient,
    session: Mutex<Session>,
    index: AtomicU64,
    /// The clusters that have responded. The index belongs to the last one.
    clusters: Mutex<Vec<String>>,
    sync: Mutex<SyncStatus>,
}

impl Server {
    pub(super) fn new(session: Session) -> Self {
        let (index, clusters, sync) = Default::default();
        Self { api: session.api.clone(), session: Mutex::new(session), index, clusters, sync }
    }

    pub(super) fn account(&self) -> &str {
        self.api.account()
    }

    pub(super) async fn is_out_of_sync(&self) -> bool {
        self.sync.lock().await.is_out_of_sync
    }

    pub(super) async fn is_edge(&self) -> bool {
        let health =
            self.api.send(Caller::Anonymous, ClientRequest::new(Method::GET, "/health")).await;
        let health =
            health.ok().and_then(|health| serde_json::from_slice::<Value>(&health.body).ok());
        health.is_some_and(|health| health["role"] == "edge")
    }

    /// Requires later responses to be at least as recent as this log index.
    pub(super) fn observe(&self, index: u64) {
        self.index.fetch_max(index, Ordering::Relaxed);
    }

    pub(super) async fn send(&self, request: ClientRequest) -> Result<ClientResponse, Failure> {
        let response = self.send_as(Caller::Token(&self.token().await?), request.clone()).await?;
        if response.status != StatusCode::UNAUTHORIZED {
            return Ok(response);
        }
        self.send_as(Caller::Token(&self.new_token().await?), request).await
    }

    /// Sends a request to Vault's API, which reports an expired token as 403.
    pub(super) async fn send_vault(
        &self,
        request: ClientRequest,
    ) -> Result<ClientResponse, Failure> {
        let request = request.header("x-vault-namespace", self.account());
        let response =
            self.send_as(Caller::Bearer(&self.token().await?.to_base64()), request.clone()).await?;
        if response.status != StatusCode::FORBIDDEN {
            return Ok(response);
        }
        self.send_as(Caller::Bearer(&self.new_token().await?.to_base64()), request).await
    }

    async fn send_as(
        &self,
        caller: Caller<'_>,
        request: ClientRequest,
    ) -> Result<ClientResponse, Failure> {
        let clusters = self.clusters.lock().await;
        let index = self.index.load(Ordering::Relaxed).to_string();
        let mut request = request.header("x-conclave-index", &index);
        if let Some(cluster) = clusters.last() {
            request = request.header("x-conclave-cluster", cluster);
        }
        drop(clusters);
        let response = self.api.send(caller, request).await?;
        self.follow_cluster(&response).await?;
        self.observe(response.index.unwrap_or(0));
        if let Some(stale_ms) = response.stale_ms {
            self.sync.lock().await.observe(self.api.url(), stale_ms);
        }
        Ok(response)
    }

    /// A restore creates a new cluster, whose indexes can be lower than those of the old one.
    async fn follow_cluster(&self, response: &ClientResponse) -> Result<(), Failure> {
        let (Some(cluster), Some(index)) = (&response.cluster, response.index) else {
            return Ok(());
        };
        let mut clusters = self.clusters.lock().await;
        if clusters.last() == Some(cluster) {
            return Ok(());
        }
        if clusters.contains(cluster) && index < self.index.load(Ordering::Relaxed) {
            self.api.reconnect();
            let message = format!(
                "{} leads to a node of the cluster from before the restore; stop that node",
                self.api.url()
            );
            return Err(Failure::new(Exit::Unavailable, message));
        }
        if !clusters.is_empty() {
            print_note(
                "conclave: the cluster was restored from a backup; continuing with its values",
            );
        }
        clusters.retain(|known| known != cluster);
        clusters.push(cluster.clone());
        self.index.store(index, Ordering::Relaxed);
        Ok(())
    }

    async fn token(&self) -> Result<Token, Failure> {
        let mut session = self.session.lock().await;
        session.renew().await?;
        Ok(session.token.clone())
    }

    async fn new_token(&self) -> Result<Token, Failure> {
        let mut session = self.session.lock().await;
        session.log_in().await?;
        Ok(session.token.clone())
    }
}
