//! HTTPS client for the public API. `conclave dev` uses it, too, to load its sample policy.

pub(crate) mod connection;
pub(crate) mod kv_value;
pub mod loopback;
mod request;
mod response;
pub(crate) mod retry;
pub(crate) mod staleness;
pub(crate) mod tls;
mod voters;

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use conclave_api_types::authn::SESSION_KEY_PREFIX;
use conclave_common::exit::{Context, Exit, Failure};
use reqwest::header::{ACCEPT_ENCODING, AUTHORIZATION, CONTENT_TYPE, WARNING};
use reqwest::{Method, StatusCode, Url};
use zeroize::Zeroizing;

use self::connection::ConnectionError;
pub use self::request::{ClientRequest, escape_segment};
pub(crate) use self::response::body_text;
use self::response::{BASE64, INDEX};
pub use self::response::{ClientResponse, parse_response};
use self::retry::{Backoff, Retry};
use self::staleness::is_out_of_sync;
pub use self::tls::TrustedRoots;
use self::voters::{Referral, Voters};
use crate::terminal::output::{print_note, with_hint};

/// Time limit of a request that can be a large change, which the server prepares for up to two minutes.
pub(crate) const LARGE_CHANGE_DEADLINE: Duration = Duration::from_mins(3);
/// Time limit for opening a connection.
const CONNECT_DEADLINE: Duration = Duration::from_secs(5);
/// Explains an address that the user has not configured.
const REFERRED: &str = "The configured server is a read-only follower, and referred the request to this address. \
                        If clients reach the voters at another URL, set reads.voters_url on the follower.";

/// A client for one account on one server.
#[derive(Clone)]
pub struct HttpsClient {
    /// Shared with all clones, so that none keeps a connection after [`Self::reconnect`].
    http: Arc<Mutex<reqwest::Client>>,
    tls: Arc<rustls::ClientConfig>,
    url: String,
    account: String,
    /// How the user specifies the CA certificate of this server.
    ca_option: Option<&'static str>,
    retry_window: Duration,
    /// The highest log index of any response; 0 before the first.
    seen_index: Arc<AtomicU64>,
    voters: Arc<Mutex<Voters>>,
    /// Whether the node may check a login against its own copy of the data, which needs no leader.
    pub(crate) logs_in_locally: bool,
}

/// An access token, ready for the header.
#[derive(Clone)]
pub struct Token {
    /// The token document as the server sent it.
    pub json: Zeroizing<String>,
}

impl Token {
    /// The value of the `Authorization` header.
    pub fn header(&self) -> Zeroizing<String> {
        Zeroizing::new(format!("Token token=\"{}\"", *self.to_base64()))
    }

    pub(crate) fn to_base64(&self) -> Zeroizing<String> {
        Zeroizing::new(STANDARD.encode(self.json.as_bytes()))
    }
}

/// How a request authenticates.
#[derive(Clone, Copy)]
pub enum Caller<'a> {
    /// Not at all: the route needs no token.
    Anonymous,
    /// With an access token.
    Token(&'a Token),
    /// With HTTP Basic: login, and password or API key.
    Basic(&'a str, &'a str),
    /// With a token in the header of Consul's clients.
    Consul(&'a str),
    /// A bearer token of another kind of server.
    Bearer(&'a str),
    /// With a host factory token, which is sent unencoded.
    HostFactory(&'a str),
}

/// What the caller of a policy load wants.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LoadPurpose {
    /// To learn what would change.
    DryRun,
    /// To apply the policy.
    Apply,
    /// To apply it, and to learn what it has deleted and restored.
    ApplyAndReport,
}

impl HttpsClient {
    /// A client for exactly this URL, which keeps a trailing slash.
    ///
    /// # Errors
    /// As [`Self::new`].
    pub(super) fn with_exact_url(
        url: &str,
        account: &str,
        roots: impl Into<TrustedRoots>,
    ) -> Result<Self, Failure> {
        Ok(Self { url: url.to_owned(), ..Self::new(url, account, roots)? })
    }

    /// A client that trusts these root certificates: a PEM file, or by default those of the system.
    ///
    /// # Errors
    /// When the root certificates cannot be read or the URL is invalid.
    pub fn new(url: &str, account: &str, roots: impl Into<TrustedRoots>) -> Result<Self, Failure> {
        Self::with_tls(url, account, tls::config(&roots.into())?)
    }

    pub(crate) fn with_tls(
        url: &str,
        account: &str,
        tls: rustls::ClientConfig,
    ) -> Result<Self, Failure> {
        check_url(url)?;
        let http =
            connection_pool(&tls).context(Exit::Configuration, "cannot build the HTTPS client")?;
        Ok(Self {
            http: Arc::new(Mutex::new(http)),
            tls: Arc::new(tls),
            url: url.trim_end_matches('/').to_owned(),
            account: account.to_owned(),
            ca_option: None,
            logs_in_locally: false,
            retry_window: retry::WINDOW,
            seen_index: Arc::default(),
            voters: Arc::default(),
        })
    }

    /// Makes later requests open new connections. A load balancer keeps each connection on one node.
    pub(crate) fn reconnect(&self) {
        if let Ok(http) = connection_pool(&self.tls) {
            *self.http.lock().unwrap_or_else(PoisonError::into_inner) = http;
        }
    }

    /// Sets the option that an error suggests when the server's certificate is not trusted.
    #[must_use]
    pub(crate) fn with_ca_option(self, option: &'static str) -> Self {
        Self { ca_option: Some(option), ..self }
    }

    /// Changes how long a request is retried.
    pub(crate) fn set_retry_window(&mut self, window: Duration) {
        self.retry_window = window;
    }

    /// The account.
    pub fn account(&self) -> &str {
        &self.account
    }

    /// The server's URL, without a slash at the end.
    pub fn url(&self) -> &str {
        &self.url
    }

    /// Exchanges an API key for an access token.
    ///
    /// # Errors
    /// When the server refuses, or does not answer.
    pub async fn authenticate(&self, login: &str, api_key: &str) -> Result<Token, Failure> {
        self.authenticate_at("authn", login, api_key).await
    }

    /// As [`Self::authenticate`], at the authenticator with this route.
    ///
    /// # Errors
    /// When the server refuses, or does not answer.
    pub(super) async fn authenticate_at(
        &self,
        route: &str,
        login: &str,
        api_key: &str,
    ) -> Result<Token, Failure> {
        let is_session_key = api_key.starts_with(SESSION_KEY_PREFIX);
        let (account, login) = (escape_segment(&self.account), escape_segment(login));
        let request_at = |route: &str| {
            let path = format!("/{route}/{account}/{login}/authenticate");
            let key = Zeroizing::new(api_key.as_bytes().to_vec());
            ClientRequest::new(Method::POST, path).bytes(key).retry(Retry::Always)
        };
        // Only the LDAP authenticator accepts the directory's name for a user.
        let mut result = self.request_token(request_at(route)).await;
        let is_refused =
            result.as_ref().is_err_and(|failure| failure.exit == Exit::Unauthenticated);
        // A key from the console must also work while the configured authenticator is disabled.
        if is_refused && is_session_key && route != "authn" {
            result = self.request_token(request_at("authn")).await;
        }
        result.map_err(|failure| {
            if !is_session_key || failure.exit != Exit::Unauthenticated {
                return failure;
            }
            let message =
                "your login has expired or has been revoked; run `conclave login`, or `conclave login --browser`";
            Failure::new(failure.exit, message)
        })
    }

    /// The address of the web console, with a trailing slash.
    pub(crate) fn console_url(&self) -> String {
        let url = self.url().trim_end_matches('/');
        format!("{}/ui/", url.strip_suffix("/api").unwrap_or(url))
    }

    /// Sends a login request and returns the access token of its response.
    ///
    /// # Errors
    /// When the server refuses, or does not answer.
    pub(super) async fn request_token(&self, mut ask: ClientRequest) -> Result<Token, Failure> {
        if self.logs_in_locally {
            ask = ask.header("x-conclave-consistency", "local");
        }
        let answer = self.send(Caller::Anonymous, ask).await?;
        if answer.status == StatusCode::BAD_REQUEST {
            let Failure { exit, message } = answer.to_failure();
            let message = format!(
                "{}. The login was refused. An administrator can find the reason in the audit \
                 trail with `conclave audit query`",
                message.trim_end_matches('.')
            );
            return Err(Failure { exit, message });
        }
        Ok(Token {
            json: body_text(
                &answer.success().map_err(|failure| credentials_refused(failure, &self.account))?,
            )?,
        })
    }

    /// Sends a request with a token and returns the body of a successful response.
    ///
    /// # Errors
    /// When the server refuses, or does not answer.
    pub async fn call(
        &self,
        token: &Token,
        method: Method,
        path: &str,
        query: &[(&str, String)],
        body: Option<Vec<u8>>,
    ) -> Result<Zeroizing<Vec<u8>>, Failure> {
        let mut ask = ClientRequest::new(method, path);
        for (name, value) in query {
            ask = ask.query(name, value);
        }
        if let Some(body) = body {
            ask = ask.bytes(Zeroizing::new(body));
        }
        self.send(Caller::Token(token), ask).await?.success()
    }

    /// Sends a request and returns the response, whatever its status. Temporary errors are retried if that is safe.
    /// A write that a read-only follower refuses is sent to the voters.
    ///
    /// # Errors
    /// When the server does not answer.
    pub async fn send(
        &self,
        caller: Caller<'_>,
        mut ask: ClientRequest,
    ) -> Result<ClientResponse, Failure> {
        if ask.retry == Retry::WithIdempotencyKey {
            ask = ask.header("idempotency-key", &retry::idempotency_key()?);
        }
        let mut backoff = Backoff::new(self.retry_window);
        let mut may_be_applied = false;
        loop {
            let (voters_url, result) = Box::pin(self.attempt(caller, &ask)).await;
            let url = voters_url.as_deref().unwrap_or(&self.url);
            if result.as_ref().is_ok_and(|response| {
                response.status == StatusCode::SERVICE_UNAVAILABLE
                    || response.stale_ms.is_some_and(is_out_of_sync)
            }) {
                self.reconnect();
            }
            let (pause, is_sent) = match &result {
                Ok(ClientResponse { referral: Some(Referral::NoLeader), .. }) => {
                    (Some(Duration::ZERO), false)
                }
                Ok(ClientResponse { referral: Some(_), .. }) => (None, false),
                Ok(response) => (response.retry_after, true),
                Err(error) => (error.is_temporary().then_some(Duration::ZERO), error.may_be_sent()),
            };
            let is_rejected =
                result.as_ref().is_ok_and(|response| response.status.is_client_error());
            let reason = result.as_ref().ok().and_then(|response| response.reason.as_deref());
            if let Some(pause) = pause
                && ask.retry.allows(is_sent)
                && backoff.wait(url, reason, pause).await
            {
                may_be_applied |= ask.retry == Retry::WithIdempotencyKey && is_sent && !is_rejected;
                if let Some(index) = ask.retry_since.take() {
                    ask = ask.header("x-conclave-retry-since", &index.to_string());
                }
                continue;
            }
            if may_be_applied && is_rejected {
                print_note(
                    "Warning: the request was retried, and an earlier attempt may have succeeded.",
                );
            }
            return result.map_err(|error| {
                let failure = error.to_failure(url, self.ca_option);
                if voters_url.is_some() { with_hint(&failure, REFERRED) } else { failure }
            });
        }
    }

    /// Sends a request to the configured server, to the voters, or to one after the other. Returns the voters' URL
    /// if the result is theirs. A referral in their response is not followed, so there can be no loop.
    async fn attempt(
        &self,
        caller: Caller<'_>,
        ask: &ClientRequest,
    ) -> (Option<String>, Result<ClientResponse, ConnectionError>) {
        let known = self.voters().url.clone();
        let url = match known {
            // The follower would refuse and audit each write of an import.
            Some(url) if ask.retry == Retry::WithIdempotencyKey => url,
            known => match (self.send_once(&self.url, caller, ask.clone()).await, known) {
                (Ok(ClientResponse { referral: Some(Referral::To(url)), .. }), _) => url,
                // The follower may be unable to catch up with this client's write.
                (Ok(response), Some(url))
                    if response.status == StatusCode::SERVICE_UNAVAILABLE
                        && ask.retry == Retry::Always =>
                {
                    url
                }
                (result, _) => return (None, result),
            },
        };
        let result = self.send_once(&url, caller, ask.clone()).await;
        let served = result
            .as_ref()
            .ok()
            .filter(|one| one.referral.is_none() && !one.status.is_server_error());
        // After a failure, the follower is asked again, because the leader may have changed.
        let mut voters = self.voters();
        voters.url = served.is_some().then(|| url.clone());
        voters.index = voters.index.max(served.and_then(|response| response.index));
        (Some(url), result)
    }

    fn voters(&self) -> MutexGuard<'_, Voters> {
        self.voters.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Checks that a connection to the server can be established.
    pub(crate) async fn probe(&self) -> Result<(), ConnectionError> {
        let request = ClientRequest::new(Method::GET, "/health/live").timeout(CONNECT_DEADLINE);
        self.send_once(&self.url, Caller::Anonymous, request).await.map(drop)
    }

    pub(crate) fn connection_failure(&self, error: &ConnectionError) -> Failure {
        error.to_failure(&self.url, self.ca_option)
    }

    async fn send_once(
        &self,
        url: &str,
        caller: Caller<'_>,
        ask: ClientRequest,
    ) -> Result<ClientResponse, ConnectionError> {
        let (timeout, prints_warnings) = (ask.timeout, ask.prints_warnings);
        let mut response = self.build_at(url, caller, ask).timeout(timeout).send().await?;
        if !prints_warnings {
            response.headers_mut().remove(WARNING);
        }
        let response = ClientResponse::read(response).await?;
        self.seen_index.fetch_max(response.index.unwrap_or(0), Ordering::Relaxed);
        Ok(response)
    }

    /// A log index that the cluster has reached; `None` if the server reports none, as Conjur does.
    async fn known_index(&self, token: &Token) -> Result<Option<u64>, Failure> {
        let seen = || Some(self.seen_index.load(Ordering::Relaxed)).filter(|index| *index > 0);
        if seen().is_none() {
            let response =
                self.send(Caller::Token(token), ClientRequest::new(Method::GET, "/whoami")).await?;
            if response.status.is_server_error() {
                return Err(response.to_failure());
            }
        }
        Ok(seen())
    }

    /// The HTTP request, without a time limit or retries.
    pub(crate) fn build(&self, caller: Caller<'_>, ask: ClientRequest) -> reqwest::RequestBuilder {
        self.build_at(&self.url, caller, ask)
    }

    /// All URLs share one connection pool, and therefore the trusted CAs and the requirement of HTTPS.
    fn build_at(
        &self,
        url: &str,
        caller: Caller<'_>,
        mut ask: ClientRequest,
    ) -> reqwest::RequestBuilder {
        let written = self.voters().index;
        if let Some(index) = written
            && ask.headers.iter().all(|(name, _)| *name != INDEX)
        {
            ask = ask.header(INDEX, &index.to_string());
        }
        let http = self.http.lock().unwrap_or_else(PoisonError::into_inner);
        let mut request = http.request(ask.method, format!("{url}{}", ask.target));
        for (name, value) in ask.headers {
            request = request.header(name, value);
        }
        request = match caller {
            Caller::Anonymous => request,
            Caller::Token(token) => request.header(AUTHORIZATION, token.header().as_str()),
            Caller::Basic(login, password) => request.basic_auth(login, Some(password)),
            Caller::Bearer(token) => request.bearer_auth(token),
            Caller::Consul(token) => request.header("X-Consul-Token", token),
            Caller::HostFactory(token) => {
                let header = Zeroizing::new(format!("Token token=\"{token}\""));
                request.header(AUTHORIZATION, header.as_str())
            }
        };
        if let Some((media_type, mut body)) = ask.body {
            request = request.header(CONTENT_TYPE, media_type).body(std::mem::take(&mut *body));
        } else if let Some(media_type) = ask.media_type {
            request = request.header(CONTENT_TYPE, media_type);
        }
        if ask.accepts_base64 {
            request = request.header(ACCEPT_ENCODING, BASE64);
        }
        request
    }

    /// Loads a policy text; `method` says how: POST appends, PATCH updates, PUT replaces. A retry tells the server
    /// when the first attempt began, so that it restores nothing that has been revoked since.
    ///
    /// # Errors
    /// When the server does not answer.
    pub async fn load_policy(
        &self,
        token: &Token,
        method: Method,
        branch: &str,
        text: Zeroizing<Vec<u8>>,
        purpose: LoadPurpose,
    ) -> Result<ClientResponse, Failure> {
        let path = format!(
            "/policies/{}/policy/{}",
            escape_segment(&self.account),
            escape_segment(branch)
        );
        let ask = ClientRequest::new(method, path).bytes(text).retry(Retry::WithIdempotencyKey);
        // An earlier release would warn about an unknown query parameter.
        let is_reported = purpose == LoadPurpose::ApplyAndReport;
        let ask = if is_reported { ask.header("x-conclave-report", "impact") } else { ask };
        let ask = if purpose == LoadPurpose::DryRun {
            ask.query("dryRun", "true").query("access", "true")
        } else {
            let retry_since = self.known_index(token).await?;
            ClientRequest { retry_since, ..ask.timeout(LARGE_CHANGE_DEADLINE) }
        };
        self.send(Caller::Token(token), ask).await
    }

    /// Sets a variable's value.
    ///
    /// # Errors
    /// When the server refuses, or does not answer.
    pub async fn set_secret(&self, token: &Token, id: &str, value: &[u8]) -> Result<(), Failure> {
        self.set_secret_version(token, id, None, value).await
    }

    /// As [`Self::set_secret`], optionally with the number of the new version.
    pub(crate) async fn set_secret_version(
        &self,
        token: &Token,
        id: &str,
        version: Option<u32>,
        value: &[u8],
    ) -> Result<(), Failure> {
        let request = ClientRequest::new(Method::POST, self.secret_path(id))
            .query_opt("as_version", version)
            .bytes(Zeroizing::new(value.to_vec()))
            .retry(Retry::WithIdempotencyKey);
        self.send(Caller::Token(token), request).await?.success().map(drop)
    }

    /// Reads a variable's value, the current one or a version.
    ///
    /// # Errors
    /// When the server refuses, or does not answer.
    pub async fn secret(
        &self,
        token: &Token,
        id: &str,
        version: Option<u32>,
    ) -> Result<Zeroizing<Vec<u8>>, Failure> {
        let query: Vec<_> =
            version.map(|number| ("version", number.to_string())).into_iter().collect();
        self.call(token, Method::GET, &self.secret_path(id), &query, None).await
    }

    fn secret_path(&self, id: &str) -> String {
        format!("/secrets/{}/variable/{}", escape_segment(&self.account), escape_segment(id))
    }
}

fn connection_pool(tls: &rustls::ClientConfig) -> reqwest::Result<reqwest::Client> {
    reqwest::Client::builder()
        .tls_backend_preconfigured(tls.clone())
        .https_only(true)
        .no_proxy()
        .redirect(reqwest::redirect::Policy::none())
        .connect_timeout(CONNECT_DEADLINE)
        .build()
}

/// Replaces the message of a 401 response to a login, which would suggest to log in.
pub(crate) fn credentials_refused(failure: Failure, account: &str) -> Failure {
    if failure.exit == Exit::Unauthenticated {
        return Failure::new(
            Exit::Unauthenticated,
            format!(
                "unable to authenticate: check the account name ({account}), \
                 the login name, and the password or API key. A user who needs a second factor must log in with a password and a code. \
                 An administrator can find the cause, \
                 such as a disabled authenticator, with `conclave audit query` (401 Unauthorized)"
            ),
        );
    }
    failure
}

/// Checks the URL of a server.
///
/// # Errors
/// When it is not `https://` and a host.
pub(super) fn check_url(url: &str) -> Result<Url, Failure> {
    let parsed = Url::parse(url).ok().filter(|parsed| parsed.scheme() == "https");
    match parsed {
        Some(parsed) if parsed.has_host() => Ok(parsed),
        _ => Err(Failure::new(Exit::Usage, format!("{url:?} is not a valid https:// URL"))),
    }
}
