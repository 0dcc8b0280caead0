//! Sends the requests of `object_store` through the outbound client, whose rules therefore apply to them.

use std::fmt;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use conclave_outbound::client::server_call::ServerCall;
use conclave_outbound::client::{OutboundClient, OutboundError};
use http::header::{ACCEPT, CONTENT_LENGTH, CONTENT_RANGE, RANGE};
use http::uri::PathAndQuery;
use http::{HeaderMap, HeaderValue, Method, Response, StatusCode};
use http_body_util::BodyExt;
use ipnet::{Ipv4Net, Ipv6Net};
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody,
    HttpResponse, HttpResponseBody, HttpService,
};
use object_store::{BackoffConfig, ClientOptions, RetryConfig};
use tokio::time::Instant;

use super::error::{no_response, rejection};

/// The most bytes in one request or response, and so in memory.
pub(crate) const PART_BYTES: usize = 8 << 20;
const TIMEOUT: Duration = Duration::from_secs(30);
/// For requests that transfer or assemble content.
const TRANSFER_TIMEOUT: Duration = Duration::from_mins(3);

/// The time limit allows a transfer that has timed out to be tried again.
pub(crate) const RETRY: RetryConfig = RetryConfig {
    backoff: BackoffConfig {
        init_backoff: Duration::from_millis(100),
        max_backoff: Duration::from_secs(5),
        base: 3.0,
    },
    max_retries: 10,
    retry_timeout: Duration::from_mins(4),
};

/// For a caller that repeats its whole attempt, and must report the reason of a failure soon.
const BRIEF_RETRY: RetryConfig = RetryConfig { max_retries: 2, ..RETRY };

/// The connection to one server. The host in a request is ignored, so that no default address of the library is ever
/// contacted.
#[derive(Clone)]
pub(crate) struct Transport {
    origin: String,
    ca_pem: Option<String>,
    pub(super) client: Arc<OutboundClient>,
    /// How the requests for its credentials are repeated.
    pub(super) retry: RetryConfig,
}

impl Transport {
    pub(crate) fn new(endpoint: &str, ca_pem: Option<String>) -> Self {
        // The endpoint comes from the operator, not from policy.
        let all_networks = vec![Ipv4Net::default().into(), Ipv6Net::default().into()];
        let client = Arc::new(OutboundClient::new(all_networks, TIMEOUT, None));
        Self { origin: origin(endpoint), ca_pem, client, retry: RETRY }
    }

    pub(super) fn with_brief_retries(self) -> Self {
        Self { retry: BRIEF_RETRY, ..self }
    }

    /// The connection to another endpoint. The CA certificates apply only if it is on the same server.
    pub(super) fn to(&self, endpoint: &str) -> Self {
        let ca_pem = self.ca_pem.clone().filter(|_| origin(endpoint) == self.origin);
        Self { retry: self.retry.clone(), ..Self::new(endpoint, ca_pem) }
    }

    pub(crate) fn connector(&self) -> Connector {
        Connector(HttpClient::new(self.clone()))
    }

    pub(crate) async fn prepare(&self, request: HttpRequest) -> Result<ServerCall, HttpError> {
        let (mut head, body) = request.into_parts();
        // The client's default is JSON, which Ceph would honor.
        head.headers.entry(ACCEPT).or_insert(HeaderValue::from_static("*/*"));
        head.headers.remove(CONTENT_LENGTH);
        // The library takes this secret of Azure from the environment, which the configuration has not named.
        head.headers.remove("x-identity-header");
        let resource = head.uri.path_and_query().map_or("/", PathAndQuery::as_str);
        let call = self.request(head.method, resource, body.collect().await?.to_bytes());
        Ok(ServerCall { headers: head.headers, ..call })
    }

    /// `resource` is the path and the query.
    pub(super) fn request(&self, method: Method, resource: &str, body: Bytes) -> ServerCall {
        ServerCall {
            method,
            url: format!("{}{resource}", self.origin),
            headers: HeaderMap::new(),
            body,
            ca_pem: self.ca_pem.clone(),
            client_certificate: None,
            server_name: None,
        }
    }

    /// Reads the whole response, so that one that breaks off is retried like any other failed request.
    pub(crate) async fn send(&self, mut call: ServerCall) -> Result<HttpResponse, HttpError> {
        let is_write = call.method == Method::PUT || call.method == Method::POST;
        if is_write {
            // Some services require it for an empty body too.
            call.headers.insert(CONTENT_LENGTH, call.body.len().into());
        }
        let range = call.headers.get(RANGE);
        let is_first_range = range.is_some_and(|range| range.as_bytes().starts_with(b"bytes=0-"));
        let is_transfer = !call.body.is_empty() || range.is_some();
        let timeout = if is_transfer { TRANSFER_TIMEOUT } else { TIMEOUT };
        let response = self.client.call_server_within(call, PART_BYTES, timeout).await;
        let mut response = response.map_err(|error| http_error(&error))?;
        if is_first_range && response.status() == StatusCode::OK {
            mark_as_range(&mut response);
        }
        let length = response.body().len();
        response.headers_mut().insert(CONTENT_LENGTH, length.into());
        Ok(response.map(HttpResponseBody::from))
    }
}

impl fmt::Debug for Transport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.origin)
    }
}

#[async_trait]
impl HttpService for Transport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        self.send(self.prepare(request).await?).await
    }
}

/// Hands a client to a builder of `object_store`.
#[derive(Debug)]
pub(crate) struct Connector(pub(crate) HttpClient);

impl HttpConnector for Connector {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(self.0.clone())
    }
}

/// Sends a GET request that the library does not offer, and retries it as the library would.
pub(crate) async fn fetch(
    client: &HttpClient,
    url: &str,
    header: Option<(&'static str, &str)>,
    retry: &RetryConfig,
) -> io::Result<Bytes> {
    let mut request = http::Request::get(url);
    if let Some((name, value)) = header {
        request = request.header(name, value);
    }
    let request = request.body(HttpRequestBody::empty()).map_err(io::Error::other)?;
    let (start, mut pause, mut retries) = (Instant::now(), retry.backoff.init_backoff, 0);
    loop {
        let (is_transient, error) = match client.execute(request.clone()).await {
            Ok(response) => {
                let status = response.status();
                let body = response.into_body().bytes().await.map_err(io::Error::other)?;
                if status.is_success() {
                    return Ok(body);
                }
                let is_transient = matches!(status.as_u16(), 408 | 429 | 500 | 502..=599);
                (is_transient, rejection(status, &String::from_utf8_lossy(&body)))
            }
            Err(error) => (error.kind() == HttpErrorKind::Request, no_response(&error)),
        };
        if !is_transient || retries == retry.max_retries || start.elapsed() > retry.retry_timeout {
            return Err(error);
        }
        tokio::time::sleep(pause).await;
        (pause, retries) = (retry.backoff.max_backoff.min(pause * 2), retries + 1);
    }
}

fn origin(url: &str) -> String {
    url.split('/').take(3).collect::<Vec<_>>().join("/")
}

/// All of our requests can be repeated safely, and the library always retries the kind `Request`.
pub(super) fn http_error(error: &OutboundError) -> HttpError {
    let is_permanent = matches!(
        error,
        OutboundError::Url(_) | OutboundError::Authorities(_) | OutboundError::Forbidden(_)
    );
    let kind = if is_permanent { HttpErrorKind::InvalidRequest } else { HttpErrorKind::Request };
    HttpError::new(kind, io::Error::other(error.to_string()))
}

/// Some services return status 200 if the range covers the whole object, which the library rejects.
fn mark_as_range(response: &mut Response<Bytes>) {
    let length = response.body().len();
    let range = length.checked_sub(1).map(|last| format!("bytes 0-{last}/{length}"));
    if let Some(range) = range.and_then(|range| HeaderValue::try_from(range).ok()) {
        response.headers_mut().insert(CONTENT_RANGE, range);
        *response.status_mut() = StatusCode::PARTIAL_CONTENT;
    } else {
        *response.status_mut() = StatusCode::RANGE_NOT_SATISFIABLE;
    }
}

#[cfg(test)]
mod tests {
    use conclave_toolbox::outages::{FAULTS, FailingServer, Fault, Protocol};

    use super::*;

    #[tokio::test]
    async fn request_goes_to_the_configured_server_whatever_host_it_names() {
        let request = http::Request::get("https://other.invalid/a?b=c");
        let transport = Transport::new("https://store.invalid:9000/account", Some("CA".to_owned()));
        let call = transport.prepare(request.body(HttpRequestBody::empty()).unwrap()).await;
        assert_eq!(call.unwrap().url, "https://store.invalid:9000/a?b=c");
        assert!(transport.to("https://store.invalid:9000").ca_pem.is_some());
        assert!(transport.to("https://sts.invalid").ca_pem.is_none());
    }

    #[tokio::test]
    async fn outage_of_a_store_is_reported_in_a_form_that_is_retried() {
        for fault in FAULTS {
            let server = FailingServer::start(Protocol::Https, fault).unwrap();
            let url = format!("https://127.0.0.1:{}/backups", server.port);
            let transport = Transport::new(&url, Some(server.certificate.clone()));
            let request = http::Request::get(url).body(HttpRequestBody::empty()).unwrap();
            let call = transport.prepare(request).await.unwrap();
            if fault == Fault::Silent {
                tokio::time::pause();
            }
            let outcome = transport.send(call).await.map(|response| response.status().as_u16());
            let reason = match fault {
                Fault::Status(status) => {
                    assert_eq!(outcome.unwrap(), status);
                    continue;
                }
                Fault::WrongName => "not valid for name",
                Fault::Expired => "expired",
                Fault::Closed => "Connection refused",
                Fault::Silent => {
                    tokio::time::resume();
                    "no response within"
                }
            };
            let error = outcome.unwrap_err();
            assert_eq!(error.kind(), HttpErrorKind::Request, "{fault:?}");
            assert!(no_response(&error).to_string().contains(reason), "{fault:?}: {error}");
        }
    }
}
