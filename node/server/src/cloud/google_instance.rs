//! Obtains access tokens from Google's metadata server. The library's provider is not used, because it would prefer
//! credentials in the home directory.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use object_store::CredentialProvider;
use object_store::gcp::GcpCredential;
use serde::Deserialize;
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::transport::{Transport, fetch};

const TOKEN_PATH: &str = "/computeMetadata/v1/instance/service-accounts/default/token";
const FLAVOR: (&str, &str) = ("metadata-flavor", "Google");
/// The server renews a token five minutes before it expires.
const RENEW_BEFORE: Duration = Duration::from_mins(4);

#[derive(Deserialize)]
struct Token {
    access_token: String,
    expires_in: u32,
}

pub(super) struct GoogleInstance {
    server: Transport,
    /// The token, and when it is due for renewal.
    cached: Mutex<Option<(Arc<GcpCredential>, Instant)>>,
}

impl GoogleInstance {
    pub(super) fn new(server: Transport) -> Self {
        Self { server, cached: Mutex::new(None) }
    }

    async fn token(&self) -> io::Result<Arc<GcpCredential>> {
        let mut cached = self.cached.lock().await;
        if let Some((token, _)) = cached.as_ref().filter(|(_, due)| Instant::now() < *due) {
            return Ok(Arc::clone(token));
        }
        let body =
            fetch(&self.server.connector().0, TOKEN_PATH, Some(FLAVOR), &self.server.retry).await?;
        let Token { access_token, expires_in } = serde_json::from_slice(&body)
            .map_err(|_| io::Error::other("the response contains no access token"))?;
        let token = Arc::new(GcpCredential { bearer: access_token });
        let lifetime = Duration::from_secs(expires_in.into()).saturating_sub(RENEW_BEFORE);
        *cached = Some((Arc::clone(&token), Instant::now() + lifetime));
        Ok(token)
    }
}

impl std::fmt::Debug for GoogleInstance {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("GoogleInstance")
    }
}

#[async_trait]
impl CredentialProvider for GoogleInstance {
    type Credential = GcpCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<GcpCredential>> {
        let token = self.token().await;
        token.map_err(|error| object_store::Error::Generic { store: "GCS", source: error.into() })
    }
}
