//! Sends requests through an HTTP proxy, if the operator configures one.

use std::fmt;

use http::header::{HOST, HeaderName, HeaderValue, PROXY_AUTHORIZATION};
use http::{Request, Response, StatusCode};
use http_body_util::Empty;
use hyper::body::Incoming;
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use hyper_util::rt::TokioIo;
use tokio::task::JoinSet;
use zeroize::Zeroizing;

use super::target::{BoxedStream, OutboundError, Target, parse_ca_certs};
use crate::lockout::{AccountKind, LoginGuard, Verdict};

type Exchange<C> = (hyper::Result<Response<Incoming>>, C);

/// An HTTP proxy for outgoing calls.
#[derive(Clone)]
pub struct OutboundProxy {
    /// `http://` or `https://` URL, with user name and password if the proxy needs them.
    pub url: Zeroizing<String>,
    /// Hosts reached without the proxy, as in `NO_PROXY`: names (with their subdomains), addresses
    /// and networks, separated by commas.
    pub except: String,
    /// CA certificates (PEM) of the proxy, also trusted for connections that it intercepts; by
    /// default those of the system.
    pub authorities: Option<String>,
}

impl OutboundProxy {
    /// What is wrong with it; `None` when it is valid.
    pub fn validate(&self) -> Option<String> {
        let uri: Result<http::Uri, _> = self.url.parse();
        let is_http = |uri: &http::Uri| {
            matches!(uri.scheme_str(), Some("http" | "https")) && uri.host().is_some()
        };
        if !uri.is_ok_and(|uri| is_http(&uri)) {
            return Some("url must be an http:// or https:// URL".to_owned());
        }
        let authorities = self.authorities.as_deref().map(parse_ca_certs);
        authorities.and_then(Result::err).map(|error| error.to_string())
    }
}

impl fmt::Debug for OutboundProxy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OutboundProxy").field("except", &self.except).finish_non_exhaustive()
    }
}

/// The configured proxy, and for which targets it is used.
pub(super) struct ProxyRules {
    matcher: Matcher,
    authorities: Option<String>,
}

/// The proxy for one target.
pub(super) struct ProxyServer<'a> {
    pub(super) host: String,
    pub(super) port: u16,
    /// Whether the connection to the proxy itself uses TLS.
    pub(super) uses_tls: bool,
    /// The CA certificates for the proxy; `None` for those of the system.
    pub(super) authorities: Option<&'a str>,
    intercept: Intercept,
}

impl ProxyRules {
    pub(super) fn new(settings: &OutboundProxy) -> Self {
        let matcher = Matcher::builder().all(settings.url.as_str()).no(settings.except.as_str());
        Self { matcher: matcher.build_lossy(), authorities: settings.authorities.clone() }
    }

    /// The proxy for a target; `None` for this machine and for the operator's exceptions.
    pub(super) fn find(&self, target: &Target) -> Option<ProxyServer<'_>> {
        let name = target.host.trim_end_matches('.').to_ascii_lowercase();
        if name == "localhost" || name.ends_with(".localhost") {
            return None;
        }
        let intercept = self.matcher.intercept(&target.origin().parse().ok()?)?;
        let uri = intercept.uri();
        let is_covered = uri.scheme_str() == Some("https");
        Some(ProxyServer {
            host: uri.host()?.trim_start_matches('[').trim_end_matches(']').to_owned(),
            port: uri.port_u16().unwrap_or(if is_covered { 443 } else { 80 }),
            uses_tls: is_covered,
            authorities: self.authorities.as_deref(),
            intercept,
        })
    }
}

impl ProxyServer<'_> {
    pub(super) fn error(&self, reason: &dyn fmt::Display) -> OutboundError {
        OutboundError::Unreachable(format!("the proxy {}:{}: {reason}", self.host, self.port))
    }

    /// The `Proxy-Authorization` header, if the proxy needs one.
    pub(super) fn authorization_header(&self) -> Option<(HeaderName, HeaderValue)> {
        let mut login = self.intercept.basic_auth()?.clone();
        login.set_sensitive(true);
        Some((PROXY_AUTHORIZATION, login))
    }

    /// Awaits a request that has the [`Self::authorization_header`]. Each target has its own guard, because a proxy may
    /// also return 407 for a target that it forbids, which must not cut off the others.
    ///
    /// `request` owns its connection `C`, and returns it with the response.
    pub(super) async fn guard<C: Send + 'static>(
        &self,
        target: &Target,
        request: impl Future<Output = Exchange<C>> + Send + 'static,
    ) -> Result<Exchange<C>, OutboundError> {
        let Some(login) = self.intercept.basic_auth() else { return Ok(request.await) };
        let guard = LoginGuard::new(
            AccountKind::Shared,
            &[&self.host, &self.port.to_string(), &target.origin()],
        );
        let judge = |(result, _): &Exchange<C>| match result.as_ref().map(Response::status) {
            Ok(status @ StatusCode::PROXY_AUTHENTICATION_REQUIRED) => {
                Verdict::rejected(status.as_u16(), format!("it returned {status}"))
            }
            Ok(_) => Verdict::Accepted,
            Err(_) => Verdict::Unknown,
        };
        guard.attempt(&[login.as_bytes()], request, judge).await.map_err(|rejected| {
            self.error(&format!(
                "{rejected}; correct the proxy's URL, or run `conclave cluster config reload` to retry now"
            ))
        })
    }

    /// Opens a tunnel through the proxy to a target.
    pub(super) async fn tunnel(
        &self,
        line: BoxedStream,
        target: &Target,
    ) -> Result<BoxedStream, OutboundError> {
        let handshake = hyper::client::conn::http1::handshake(TokioIo::new(line)).await;
        let (mut sender, connection) = handshake.map_err(|error| self.error(&error))?;
        let (name, port) = (&target.host, target.port);
        let host =
            if name.contains(':') { format!("[{name}]:{port}") } else { format!("{name}:{port}") };
        let mut request = Request::connect(&host)
            .header(HOST, &host)
            .body(Empty::<bytes::Bytes>::new())
            .map_err(|_| OutboundError::Url("the target is not valid in a CONNECT request"))?;
        request.headers_mut().extend(self.authorization_header());
        // Ends with this request, unless the tunnel takes the connection over.
        let mut driver = JoinSet::new();
        driver.spawn(connection.with_upgrades());
        let sending = async move { (sender.send_request(request).await, (sender, driver)) };
        let (answer, _connection) = Box::pin(self.guard(target, sending)).await?;
        let answer = answer.map_err(|error| self.error(&error))?;
        if !answer.status().is_success() {
            return Err(self.error(&format!("it returned {}", answer.status())));
        }
        let carried = hyper::upgrade::on(answer).await;
        let carried = carried.map_err(|error| self.error(&error))?;
        Ok(Box::new(TokioIo::new(carried)))
    }
}
