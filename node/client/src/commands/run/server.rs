//! The session that all requests of `conclave run` share. It never reads older data than it has already seen.

use std::sync::atomic::{AtomicU64, Ordering};

use conclave_common::exit::Failure;
use reqwest::StatusCode;
use tokio::sync::Mutex;

use crate::api::staleness::SyncStatus;
use crate::api::{Caller, ClientRequest, ClientResponse, HttpsClient, Token};
use crate::session::Session;

pub(super) struct Server {
    api: HttpsClient,
    session: Mutex<Session>,
    index: AtomicU64,
    sync: Mutex<SyncStatus>,
}

impl Server {
    pub(super) fn new(session: Session) -> Self {
        let (index, sync) = Default::default();
        Self { api: session.api.clone(), session: Mutex::new(session), index, sync }
    }

    pub(super) fn account(&self) -> &str {
        self.api.account()
    }

    pub(super) async fn is_out_of_sync(&self) -> bool {
        self.sync.lock().await.is_out_of_sync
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
        let index = self.index.load(Ordering::Relaxed).to_string();
        let response = self.api.send(caller, request.header("x-conclave-index", &index)).await?;
        self.observe(response.index.unwrap_or(0));
        if let Some(stale_ms) = response.stale_ms {
            self.sync.lock().await.observe(self.api.url(), stale_ms);
        }
        Ok(response)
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
