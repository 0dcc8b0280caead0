//! The HTTPS listener: certificates by server name, replaceable at run time; HTTP/1.1 and HTTP/2 on
//! one port; limits on time and connections; graceful shutdown.

use std::collections::HashMap;
use std::convert::Infallible;
use std::fmt;
use std::future::Future;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use arc_swap::ArcSwap;
use axum::body::Body;
use futures::FutureExt as _;
use futures::future::{BoxFuture, Either};
use http::header::{CONNECTION, HeaderValue};
use hyper::body::Incoming;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::{Notify, Semaphore, watch};
use tokio_rustls::TlsAcceptor;

pub use crate::http::client_certificates::CertificateDemand;
use crate::http::client_certificates::{AnyClientCertificate, proven_chain};
use crate::http::descriptors::{self, FullListener};
use crate::http::disconnect::Disconnect;
use crate::http::limits::{
    BACKLOG_MAX, DRAIN_TIME_MAX, HANDSHAKE_TIME_MAX, HEADER_BYTES_MAX, HEADER_TIME_MAX, STREAMS_MAX,
};
use crate::http::proxy_protocol::ProxyProtocol;
use crate::http::service::{HttpService, Peer};

/// The certificates that a listener presents, by server name.
#[derive(Debug, Default)]
pub struct Certificates {
    /// By lower-case DNS name; a name starting with `*.` covers one label.
    pub by_name: HashMap<String, Arc<CertifiedKey>>,
    /// For clients that send no server name, or an unknown one.
    pub default: Option<Arc<CertifiedKey>>,
}

impl Certificates {
    /// The certificate for a server name.
    fn choose(&self, name: Option<&str>) -> Option<Arc<CertifiedKey>> {
        let named = name.and_then(|name| {
            let name = name.to_ascii_lowercase();
            self.by_name.get(&name).or_else(|| {
                let (_, parent) = name.split_once('.')?;
                self.by_name.get(&format!("*.{parent}"))
            })
        });
        named.or(self.default.as_ref()).cloned()
    }
}

/// TLS 1.2 and 1.3 for clients, with certificates replaceable by [`ServerTls::replace`], and the
/// PROXY protocol in front of it.
pub struct ServerTls {
    certificates: Arc<Resolver>,
    proxy_protocol: ArcSwap<ProxyProtocol>,
    /// Whether a missing PROXY header has been logged, so that it is logged once.
    has_warned: AtomicBool,
    demand: Option<CertificateDemand>,
    config: Arc<rustls::ServerConfig>,
    /// Has its own session cache, so that a client cannot resume a session in which it was not asked.
    config_with_client_auth: Arc<rustls::ServerConfig>,
}

impl fmt::Debug for ServerTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ServerTls").finish_non_exhaustive()
    }
}

#[derive(Debug)]
struct Resolver(ArcSwap<Certificates>);

impl ResolvesServerCert for Resolver {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        self.0.load().choose(hello.server_name())
    }
}

impl ServerTls {
    /// Creates the TLS configuration. While `demand` holds, clients are asked for an optional certificate, which each
    /// request gets as [`Peer::certificates`]. The authenticators decide which certificates they trust.
    ///
    /// # Errors
    /// When the crypto provider supports neither TLS version.
    pub fn new(
        certificates: Certificates,
        demand: Option<CertificateDemand>,
    ) -> Result<Self, rustls::Error> {
        let resolver = Arc::new(Resolver(ArcSwap::from_pointee(certificates)));
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let builder = rustls::ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&rustls::version::TLS13, &rustls::version::TLS12])?;
        let asking =
            builder.clone().with_client_cert_verifier(Arc::new(AnyClientCertificate::new()));
        let [config, config_with_client_auth] =
            [builder.with_no_client_auth(), asking].map(|builder| {
                let mut config = builder.with_cert_resolver(resolver.clone());
                // Some proxies offer only HTTP/1.0, and would otherwise fail the handshake.
                config.alpn_protocols =
                    [&b"h2"[..], b"http/1.1", b"http/1.0"].map(<[u8]>::to_vec).into();
                // Early data can be replayed, and so would the request.
                config.max_early_data_size = 0;
                Arc::new(config)
            });
        Ok(Self {
            certificates: resolver,
            proxy_protocol: ArcSwap::default(),
            has_warned: AtomicBool::new(false),
            demand,
            config,
            config_with_client_auth,
        })
    }

    fn asks_for_certificates(&self) -> bool {
        self.demand.as_ref().is_some_and(|demand| demand())
    }

    fn acceptor(&self, asks: bool) -> TlsAcceptor {
        TlsAcceptor::from(Arc::clone(if asks {
            &self.config_with_client_auth
        } else {
            &self.config
        }))
    }

    /// Sets the load balancers that send PROXY headers, for new connections.
    pub fn set_proxy_protocol(&self, balancers: ProxyProtocol) {
        self.proxy_protocol.store(Arc::new(balancers));
        self.has_warned.store(false, Ordering::Relaxed);
    }

    /// The client's address. A load balancer without a PROXY header fails on every connection, so
    /// this is logged only once.
    async fn client_address(
        &self,
        stream: &mut TcpStream,
        peer: SocketAddr,
    ) -> std::io::Result<SocketAddr> {
        let client = self.proxy_protocol.load_full().client_address(stream, peer).await;
        if let Err(error) = &client
            && error.kind() == std::io::ErrorKind::InvalidData
            && !self.has_warned.swap(true, Ordering::Relaxed)
        {
            tracing::warn!(%peer, %error, "http.balancer");
        }
        client
    }

    /// Replaces the certificates for new handshakes; open connections stay.
    pub fn replace(&self, certificates: Certificates) {
        self.certificates.0.store(Arc::new(certificates));
    }
}

/// Binds a listener with a backlog for many clients that start at the same time. `TcpListener::bind` has room for
/// 128 connections, and any further client retries only after a second.
///
/// # Errors
/// When the address is in use or not available.
pub fn bind(address: SocketAddr) -> std::io::Result<TcpListener> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(BACKLOG_MAX)
}

/// Serves HTTPS until `shutdown` completes, then gives running requests limited time to finish.
pub fn serve(
    listener: TcpListener,
    tls: Arc<ServerTls>,
    service: HttpService,
    shutdown: impl Future<Output = ()> + Send + 'static,
) -> BoxFuture<'static, ()> {
    listen(listener, Some(tls), service, Box::pin(shutdown))
}

/// Serves plain HTTP; for loopback, and for a proxy on the same machine that terminates TLS.
pub fn serve_plain(
    listener: TcpListener,
    service: HttpService,
    shutdown: impl Future<Output = ()> + Send + 'static,
) -> BoxFuture<'static, ()> {
    listen(listener, None, service, Box::pin(shutdown))
}

/// Boxed and not generic, or each caller would compile the whole HTTP library again.
fn listen(
    listener: TcpListener,
    tls: Option<Arc<ServerTls>>,
    service: HttpService,
    shutdown: BoxFuture<'static, ()>,
) -> BoxFuture<'static, ()> {
    Box::pin(accept_connections(listener, tls, service, shutdown))
}

async fn accept_connections(
    listener: TcpListener,
    tls: Option<Arc<ServerTls>>,
    service: HttpService,
    mut shutdown: BoxFuture<'static, ()>,
) {
    // Each connection holds a receiver until it has ended.
    let stop = watch::Sender::new(());
    let connections_max = descriptors::connections_max(descriptors::limit(), tls.is_some());
    let (permits, mut failures) = (Arc::new(Semaphore::new(connections_max)), 0_u64);
    let protocol = Arc::new(connection_builder());
    loop {
        let full = (permits.available_permits() == 0).then(FullListener::new);
        // Get a permit before accepting, so that surplus connections wait in the backlog.
        let permit = tokio::select! {
            () = &mut shutdown => break,
            permit = permits.clone().acquire_owned() => match permit {
                Ok(permit) => permit,
                Err(_closed) => break,
            },
        };
        drop(full);
        let (stream, address) = tokio::select! {
            () = &mut shutdown => break,
            accepted = listener.accept() => match accepted {
                Ok(accepted) => accepted,
                Err(error) => {
                    // Out of file descriptors or similar: pause, or the loop would spin.
                    failures += 1;
                    if failures.is_power_of_two() || failures.is_multiple_of(1024) {
                        tracing::warn!(%error, failures, "http.accept");
                    }
                    tokio::time::sleep(Duration::from_millis(50)).await;
                    continue;
                }
            },
        };
        let (tls, service, protocol) = (tls.clone(), service.clone(), protocol.clone());
        let stopping = stop.subscribe();
        tokio::spawn(async move {
            let _permit = permit;
            if let Err(error) = stream.set_nodelay(true) {
                tracing::debug!(%error, "http.nodelay");
            }
            match tls {
                None => {
                    let peer = Peer { address, is_proxied: false, certificates: Arc::default() };
                    serve_connection(&protocol, stream, peer, service, None, stopping).await;
                }
                Some(tls) => {
                    // Decided once, because rustls needs the same answer throughout a handshake.
                    let asks = tls.asks_for_certificates();
                    let Some((stream, peer)) = handshake(&tls, asks, stream, address).await else {
                        return;
                    };
                    let unasked = (!asks).then_some(tls);
                    serve_connection(&protocol, stream, peer, service, unasked, stopping).await;
                }
            }
        });
    }
    drop(listener);
    stop.send_replace(());
    if tokio::time::timeout(DRAIN_TIME_MAX, stop.closed()).await.is_err() {
        tracing::warn!(limit = ?DRAIN_TIME_MAX, "http.drain timed out");
    }
}

/// HTTP/1.1 and HTTP/2 with all limits set. That of 100 headers is the library's default; setting it would
/// cost each request an allocation.
fn connection_builder() -> auto::Builder<TokioExecutor> {
    let mut builder = auto::Builder::new(TokioExecutor::new());
    builder
        .http1()
        .timer(TokioTimer::new())
        .header_read_timeout(HEADER_TIME_MAX)
        .max_buf_size(HEADER_BYTES_MAX)
        .half_close(false)
        .keep_alive(true);
    builder
        .http2()
        .timer(TokioTimer::new())
        .max_concurrent_streams(STREAMS_MAX)
        .max_header_list_size(u32::try_from(HEADER_BYTES_MAX).unwrap_or(u32::MAX))
        .max_pending_accept_reset_streams(20)
        .max_local_error_reset_streams(200)
        .keep_alive_interval(Duration::from_secs(30))
        .keep_alive_timeout(Duration::from_secs(20));
    builder
}

/// The limit on the read buffer is approximate: a request that exceeds it is parsed if its last read completes it.
fn head_bytes(request: &hyper::Request<Incoming>) -> usize {
    let target = request.uri().path_and_query().map_or(0, |target| target.as_str().len());
    request
        .headers()
        .iter()
        .fold(target, |sum, (name, value)| sum + name.as_str().len() + value.len())
}

fn head_too_large() -> http::Response<Body> {
    let mut response = http::Response::new(Body::empty());
    *response.status_mut() = http::StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE;
    response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    response
}

async fn handshake(
    tls: &ServerTls,
    asks: bool,
    mut stream: TcpStream,
    address: SocketAddr,
) -> Option<(tokio_rustls::server::TlsStream<TcpStream>, Peer)> {
    let accepting = async {
        let client = tls.client_address(&mut stream, address).await?;
        let accepted = tls.acceptor(asks).accept(stream).await?;
        Ok::<_, std::io::Error>((accepted, client))
    };
    match tokio::time::timeout(HANDSHAKE_TIME_MAX, accepting).await {
        Ok(Ok((stream, client))) => {
            let certificates = proven_chain(stream.get_ref().1);
            Some((stream, Peer { address: client, is_proxied: client != address, certificates }))
        }
        Ok(Err(error)) => {
            tracing::debug!(%address, %error, "tls.handshake");
            None
        }
        Err(_elapsed) => {
            tracing::debug!(%address, limit = ?HANDSHAKE_TIME_MAX, "tls.handshake timed out");
            None
        }
    }
}

/// `unasked` is the listener's TLS, if it did not ask this client for a certificate. Once it does ask, a refused request
/// closes the connection, because the client can present its certificate only in a new handshake.
async fn serve_connection<S>(
    protocol: &auto::Builder<TokioExecutor>,
    stream: S,
    peer: Peer,
    service: HttpService,
    unasked: Option<Arc<ServerTls>>,
    mut stopping: watch::Receiver<()>,
) where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let address = peer.address;
    let request_received = Arc::new(AtomicBool::new(false));
    let received = request_received.clone();
    let stalled = Arc::new(Notify::new());
    let on_stall = stalled.clone();
    let outdated = Arc::new(Notify::new());
    let on_outdated = outdated.clone();
    let service = hyper::service::service_fn(move |request: hyper::Request<Incoming>| {
        received.store(true, Ordering::Relaxed);
        let is_http_1 = request.version() < http::Version::HTTP_2;
        let on_stall = is_http_1.then(|| on_stall.clone());
        let (unasked, on_outdated) = (unasked.clone(), on_outdated.clone());
        if is_http_1 && head_bytes(&request) > HEADER_BYTES_MAX {
            return Either::Left(std::future::ready(Ok(head_too_large())));
        }
        Either::Right(service.call(request.map(Body::new), peer.clone()).map(
            move |mut response| {
                if response.status().is_client_error()
                    && unasked.is_some_and(|tls| tls.asks_for_certificates())
                {
                    if is_http_1 {
                        response
                            .headers_mut()
                            .insert(CONNECTION, HeaderValue::from_static("close"));
                    } else {
                        on_outdated.notify_one();
                    }
                }
                if let Some((disconnect, on_stall)) =
                    response.extensions().get::<Disconnect>().zip(on_stall)
                {
                    disconnect.attach(on_stall);
                }
                Ok::<_, Infallible>(response)
            },
        ))
    });
    let connection = protocol.serve_connection(TokioIo::new(stream), service);
    let mut connection = std::pin::pin!(connection.into_owned());
    let conversation = async {
        tokio::select! {
            biased;
            _changed_or_dropped = stopping.changed() => {}
            () = outdated.notified() => {}
            ended = connection.as_mut() => return ended,
        }
        connection.as_mut().graceful_shutdown();
        connection.as_mut().await
    };
    // The header timeout starts with the first byte; this one closes connections that send nothing.
    let silence = async {
        tokio::time::sleep(HEADER_TIME_MAX).await;
        if request_received.load(Ordering::Relaxed) {
            std::future::pending::<()>().await;
        }
    };
    let ended = tokio::select! {
        ended = conversation => ended,
        () = stalled.notified() => {
            tracing::debug!(%address, "http.connection closed because the client stopped reading");
            return;
        }
        () = silence => {
            tracing::debug!(%address, limit = ?HEADER_TIME_MAX, "http.connection closed because no request was received");
            return;
        }
    };
    if let Err(error) = ended {
        tracing::debug!(%address, %error, "http.connection");
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[tokio::test]
    async fn burst_of_connections_waits_in_the_backlog() {
        let system_max = std::fs::read_to_string("/proc/sys/net/core/somaxconn").unwrap();
        let listener = bind(([127, 0, 0, 1], 0).into()).unwrap();
        // A connection keeps its place after the client has closed it.
        for _ in 0..system_max.trim().parse::<u32>().unwrap().min(500) {
            let connecting = TcpStream::connect(listener.local_addr().unwrap());
            tokio::time::timeout(Duration::from_secs(30), connecting).await.unwrap().unwrap();
        }
    }
}
