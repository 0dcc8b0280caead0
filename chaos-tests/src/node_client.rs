//! A small HTTPS client without redirects or retries: a recorded history needs the outcome of
//! exactly one request.
//!
//! Connections are kept alive in one pool per node, so that a dead node does not delay others.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use arc_swap::ArcSwapOption;
use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use bytes::Bytes;
use http::header::{AUTHORIZATION, HOST};
use http::{Method, Request, StatusCode};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use rustls_pki_types::ServerName;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

/// Default connection timeout. On a LAN connecting takes a millisecond or two.
pub const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);
/// A node has given up on any request by then.
pub(crate) const LONG_REQUEST_TIMEOUT: Duration = Duration::from_mins(3);
/// Largest response body that is read.
const BODY_BYTES_MAX: usize = 16 << 20;
/// Idle connections kept per node.
const IDLE_MAX: usize = 64;
/// Characters that are not percent-encoded in a path segment.
const SEGMENT: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');

/// Why a request has no response.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RequestError {
    /// No connection could be opened, so the request did not happen.
    #[error("not sent: {0}")]
    NotSent(String),
    /// Something was or may have been sent: the request may have happened.
    #[error("outcome unknown: {0}")]
    Unknown(String),
    /// No response within this time: the request may have happened.
    #[error("outcome unknown: no response within {0:?}")]
    TimedOut(Duration),
}

/// A response.
#[derive(Debug, Clone)]
pub struct ApiResponse {
    /// Its status.
    pub status: StatusCode,
    /// Its body.
    pub body: Bytes,
    /// The request id that the node uses in its audit records.
    pub request_id: Option<String>,
    /// Why the node cannot serve the request, if it says so.
    pub reason: Option<String>,
}

impl ApiResponse {
    /// Status, reason and body, for error messages.
    pub fn summary(&self) -> String {
        let reason = self.reason.as_deref().map(|reason| format!(" ({reason})"));
        format!("{}{} {}", self.status, reason.unwrap_or_default(), self.text()).trim().to_owned()
    }

    /// A string in a JSON body.
    pub(crate) fn text_at(&self, pointer: &str) -> Result<String, std::io::Error> {
        let document: serde_json::Value = serde_json::from_slice(&self.body).unwrap_or_default();
        let text = document.pointer(pointer).and_then(|value| value.as_str()).map(str::to_owned);
        text.ok_or_else(|| {
            std::io::Error::other(format!("{pointer} is missing in {}", self.summary()))
        })
    }

    /// The body as text.
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }
}

/// The result of a request, for error messages.
pub(crate) fn result_summary(result: &Result<ApiResponse, RequestError>) -> String {
    match result {
        Ok(answer) => answer.summary(),
        Err(error) => error.to_string(),
    }
}

/// A client of one node's HTTP API.
pub struct NodeClient {
    /// The node's id.
    pub node: u64,
    address: SocketAddr,
    name: ServerName<'static>,
    authority: String,
    tls: TlsConnector,
    connect_timeout: Duration,
    idle: Mutex<Vec<SendRequest<Full<Bytes>>>>,
}

impl NodeClient {
    /// A client of the node at `address`, whose certificate must be valid for `name`.
    pub fn new(
        node: u64,
        address: SocketAddr,
        name: ServerName<'static>,
        tls: Arc<rustls::ClientConfig>,
    ) -> Self {
        let authority = format!("{}:{}", name.to_str(), address.port());
        let tls = TlsConnector::from(tls);
        let (connects_within, idle) = (CONNECT_TIMEOUT, Mutex::new(Vec::new()));
        Self { node, address, name, authority, tls, connect_timeout: connects_within, idle }
    }

    /// The same client with another node id and without open connections.
    #[must_use]
    pub fn with_node_id(&self, node: u64) -> Self {
        Self {
            node,
            address: self.address,
            name: self.name.clone(),
            authority: self.authority.clone(),
            tls: self.tls.clone(),
            connect_timeout: self.connect_timeout,
            idle: Mutex::new(Vec::new()),
        }
    }

    /// The same client for another node id and address; the certificate name stays.
    #[must_use]
    pub fn with_address(&self, node: u64, address: SocketAddr) -> Self {
        let authority = format!("{}:{}", self.name.to_str(), address.port());
        Self { address, authority, ..self.with_node_id(node) }
    }

    /// The same client with another connection timeout.
    #[must_use]
    pub fn with_connect_timeout(self, connects_within: Duration) -> Self {
        Self { connect_timeout: connects_within, ..self }
    }

    /// The same client with another TLS configuration, such as one with a client certificate.
    #[must_use]
    pub fn with_tls(&self, tls: Arc<rustls::ClientConfig>) -> Self {
        Self { tls: TlsConnector::from(tls), ..self.with_node_id(self.node) }
    }

    /// Where the node listens.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Sends one request and waits for the response until the deadline. `sent` is called at the last
    /// moment before anything can reach the node.
    ///
    /// # Errors
    /// Says whether the request may have happened; see [`RequestError`].
    pub async fn send(
        &self,
        request: Asked,
        deadline: Duration,
        sent: impl FnOnce(),
    ) -> Result<ApiResponse, RequestError> {
        let mut connection = self.connection().await?;
        let request = request.into_http(&self.authority)?;
        sent();
        let exchange = async {
            let answer = connection.send_request(request).await.map_err(unknown)?;
            let status = answer.status();
            let header = |name: &str| {
                answer.headers().get(name).and_then(|text| text.to_str().ok()).map(str::to_owned)
            };
            let (request_id, reason) = (header("x-request-id"), header("x-conclave-reason"));
            let body = Limited::new(answer.into_body(), BODY_BYTES_MAX);
            let body = body.collect().await.map_err(unknown)?.to_bytes();
            Ok(ApiResponse { status, body, request_id, reason })
        };
        let answer =
            timeout(deadline, exchange).await.map_err(|_| RequestError::TimedOut(deadline))??;
        let mut idle = self.idle.lock().unwrap_or_else(PoisonError::into_inner);
        if idle.len() < IDLE_MAX {
            idle.push(connection);
        }
        Ok(answer)
    }

    /// Sends one request with a deadline of five seconds.
    ///
    /// # Errors
    /// As [`Self::send`].
    pub async fn request(&self, request: Asked) -> Result<ApiResponse, RequestError> {
        self.send(request, Duration::from_secs(5), || {}).await
    }

    /// Sends one request that may take long, and must succeed.
    pub(crate) async fn succeed(&self, request: Asked) -> Result<ApiResponse, std::io::Error> {
        let path = request.path.clone();
        match self.send(request, LONG_REQUEST_TIMEOUT, || {}).await {
            Ok(response) if response.status.is_success() => Ok(response),
            result => Err(std::io::Error::other(format!("{path}: {}", result_summary(&result)))),
        }
    }

    /// Sends raw bytes on a new TLS connection. Returns what the node sends until it closes the
    /// connection or is silent for `max_wait`.
    ///
    /// # Errors
    /// When the connection fails.
    pub async fn send_raw(
        &self,
        bytes: &[u8],
        max_wait: Duration,
    ) -> Result<Vec<u8>, RequestError> {
        let stream = TcpStream::connect(self.address).await.map_err(not_sent)?;
        let stream = timeout(CONNECT_TIMEOUT, self.tls.connect(self.name.clone(), stream));
        let mut stream = stream.await.map_err(not_sent)?.map_err(not_sent)?;
        let mut answer = vec![0; 64 << 10];
        let mut length = 0;
        // A node may close the connection in the middle of malformed input.
        if stream.write_all(bytes).await.is_ok() && stream.flush().await.is_ok() {
            while length < answer.len() {
                match timeout(max_wait, stream.read(&mut answer[length..])).await {
                    Ok(Ok(read)) if read > 0 => length += read,
                    Ok(_) | Err(_) => break,
                }
            }
        }
        answer.truncate(length);
        Ok(answer)
    }

    /// Closes all idle connections.
    pub fn close_idle(&self) {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner).clear();
    }

    async fn connection(&self) -> Result<SendRequest<Full<Bytes>>, RequestError> {
        loop {
            let pooled = self.idle.lock().unwrap_or_else(PoisonError::into_inner).pop();
            match pooled {
                Some(connection) if connection.is_ready() && !connection.is_closed() => {
                    return Ok(connection);
                }
                Some(_) => {}
                None => break,
            }
        }
        let within = self.connect_timeout;
        timeout(within, self.connect())
            .await
            .map_err(|_| RequestError::NotSent(format!("no connection within {within:?}")))?
    }

    async fn connect(&self) -> Result<SendRequest<Full<Bytes>>, RequestError> {
        let stream = TcpStream::connect(self.address).await.map_err(not_sent)?;
        stream.set_nodelay(true).map_err(not_sent)?;
        let stream = self.tls.connect(self.name.clone(), stream).await.map_err(not_sent)?;
        let (sender, connection) =
            http1::handshake(TokioIo::new(stream)).await.map_err(not_sent)?;
        tokio::spawn(async move {
            // The requests on a connection report its errors.
            connection.await.ok();
        });
        Ok(sender)
    }
}

fn not_sent(error: impl std::fmt::Display) -> RequestError {
    RequestError::NotSent(error.to_string())
}

fn unknown(error: impl std::fmt::Display) -> RequestError {
    RequestError::Unknown(error.to_string())
}

/// A request, independent of the node it goes to.
#[derive(Debug, Clone)]
pub struct Asked {
    method: Method,
    path: String,
    authorization: Option<String>,
    idempotency_key: Option<String>,
    is_local: bool,
    headers: BTreeMap<&'static str, String>,
    body: Bytes,
}

impl Asked {
    /// Any request.
    pub fn new(method: Method, path: impl Into<String>, body: impl Into<Bytes>) -> Self {
        let (path, body, headers) = (path.into(), body.into(), BTreeMap::new());
        Self {
            method,
            path,
            authorization: None,
            idempotency_key: None,
            is_local: false,
            headers,
            body,
        }
    }

    pub(crate) fn path(&self) -> &str {
        &self.path
    }

    /// Sets another header.
    #[must_use]
    pub fn with_header(mut self, name: &'static str, value: impl Into<String>) -> Self {
        self.headers.insert(name, value.into());
        self
    }

    /// Adds an idempotency key: the request takes effect at most once, even if sent again.
    #[must_use]
    pub fn with_idempotency_key(mut self, key: impl Into<String>) -> Self {
        self.idempotency_key = Some(key.into());
        self
    }

    /// Reads the node's local state, without consensus.
    #[must_use]
    pub fn with_local_reads(mut self) -> Self {
        self.is_local = true;
        self
    }

    /// Adds an `Authorization` header.
    #[must_use]
    pub fn with_authorization(mut self, authorization: impl Into<String>) -> Self {
        self.authorization = Some(authorization.into());
        self
    }

    fn into_http(self, authority: &str) -> Result<Request<Full<Bytes>>, RequestError> {
        let mut request =
            Request::builder().method(self.method).uri(self.path).header(HOST, authority);
        if let Some(authorization) = self.authorization {
            request = request.header(AUTHORIZATION, authorization);
        }
        if let Some(key) = self.idempotency_key {
            request = request.header("idempotency-key", key);
        }
        if self.is_local {
            request = request.header("x-conclave-consistency", "local");
        }
        for (name, value) in self.headers {
            request = request.header(name, value);
        }
        request.body(Full::new(self.body)).map_err(not_sent)
    }
}

/// A user or host with its API key and its current access token.
pub struct Identity {
    account: String,
    name: String,
    api_key: String,
    token: ArcSwapOption<String>,
}

impl Identity {
    /// An identity without an access token.
    pub fn new(account: &str, login: &str, api_key: &str) -> Self {
        let (account, name, api_key) = (account.into(), login.into(), api_key.into());
        Self { account, name, api_key, token: ArcSwapOption::empty() }
    }

    /// The API key. No node may store it in plain text.
    pub fn expose_api_key(&self) -> &str {
        &self.api_key
    }

    /// The account it belongs to.
    pub fn account(&self) -> &str {
        &self.account
    }

    /// The login request with the API key.
    pub fn login_request(&self) -> Asked {
        let login = utf8_percent_encode(&self.name, SEGMENT);
        let path = format!("/authn/{}/{login}/authenticate", self.account);
        Asked::new(Method::POST, path, self.api_key.clone())
    }

    /// Stores the access token of a login response for [`Self::authorize`].
    pub fn store_token(&self, answer: &ApiResponse) {
        let token = format!("Token token=\"{}\"", STANDARD.encode(&answer.body));
        self.token.store(Some(Arc::new(token)));
    }

    /// Adds the access token to a request.
    #[must_use]
    pub fn authorize(&self, request: Asked) -> Asked {
        match self.token.load().as_ref() {
            Some(token) => request.with_authorization(token.as_str()),
            None => request,
        }
    }

    /// Adds the name and a password, or the API key, to a request.
    pub(crate) fn with_password(&self, request: Asked, password: &str) -> Asked {
        request.with_authorization(format!(
            "Basic {}",
            STANDARD.encode(format!("{}:{password}", self.name))
        ))
    }

    /// Adds the API key to a request in the Vault API.
    pub(crate) fn with_vault_key(&self, request: Asked) -> Asked {
        request.with_header(
            "x-vault-token",
            format!("key.{}", URL_SAFE_NO_PAD.encode(format!("{}:{}", self.name, self.api_key))),
        )
    }

    /// The request that loads a policy. The method selects the mode.
    pub(crate) fn load_request(&self, method: Method, branch: &str, text: String) -> Asked {
        let path =
            format!("/policies/{}/policy/{}", self.account, utf8_percent_encode(branch, SEGMENT));
        self.authorize(Asked::new(method, path, text))
    }

    /// The request that writes keys to a folder.
    pub(crate) fn folder_request(&self, folder: &str, keys: std::ops::Range<usize>) -> Asked {
        let values: BTreeMap<_, _> = keys.map(|key| (format!("k{key}"), "value")).collect();
        let (path, body) = (
            format!("/folders/{}/{folder}", self.account),
            serde_json::json!({ "values": values }),
        );
        self.authorize(Asked::new(Method::POST, path, body.to_string()))
            .with_header("content-type", "application/json")
    }

    /// The request that sets a secret.
    pub fn write_request(&self, variable: &str, value: impl Into<Bytes>) -> Asked {
        self.authorize(Asked::new(Method::POST, self.secret_path(variable), value))
    }

    /// The request that reads a secret: the given version or the latest.
    pub fn read_request(&self, variable: &str, version: Option<u32>) -> Asked {
        let mut path = self.secret_path(variable);
        if let Some(version) = version {
            path.push_str("?version=");
            path.push_str(&version.to_string());
        }
        self.authorize(Asked::new(Method::GET, path, Bytes::new()))
    }

    /// The request that adds to the root policy.
    pub fn policy_request(&self, text: String) -> Asked {
        self.load_request(Method::POST, "root", text)
    }

    fn secret_path(&self, variable: &str) -> String {
        format!("/secrets/{}/variable/{}", self.account, utf8_percent_encode(variable, SEGMENT))
    }
}

/// The identities that a load uses in turn.
pub struct IdentityPool {
    first: Arc<Identity>,
    others: Vec<Arc<Identity>>,
    turn: AtomicUsize,
}

impl IdentityPool {
    /// One identity, and others.
    pub fn new(first: Arc<Identity>, others: Vec<Arc<Identity>>) -> Self {
        Self { first, others, turn: AtomicUsize::new(0) }
    }

    /// The next identity, round robin.
    pub fn next_identity(&self) -> &Identity {
        let turn = self.turn.fetch_add(1, Ordering::Relaxed) % (self.others.len() + 1);
        self.others.get(turn).unwrap_or(&self.first)
    }
}

impl From<Arc<Identity>> for IdentityPool {
    fn from(only: Arc<Identity>) -> Self {
        Self::new(only, Vec::new())
    }
}

#[cfg(test)]
mod tests {
    use super::{Identity, IdentityPool};
    use std::sync::Arc;

    #[test]
    fn identities_are_used_in_turn() {
        let login = |name| Arc::new(Identity::new("a", name, ""));
        let identities = IdentityPool::new(login("x"), vec![login("y"), login("z")]);
        let mut turns: Vec<_> = (0..6).map(|_| identities.next_identity().name.clone()).collect();
        turns.sort();
        assert_eq!(turns, ["x", "x", "y", "y", "z", "z"]);
        assert_eq!(IdentityPool::from(login("x")).next_identity().name, "x");
    }
}
