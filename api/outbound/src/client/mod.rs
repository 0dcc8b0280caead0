//! Client for servers that administrators name in policy: key servers, identity providers,
//! directories.
//!
//! Whoever can set such a variable must not be able to attack this node's network with it (SSRF).
//! So requests use TLS, except for signed documents; redirects are not followed; addresses of this
//! machine and its link are refused unless the operator allows them; time and size are limited. If
//! the operator configures an HTTP proxy, the proxy resolves the names.

mod connection;
mod outage;
pub mod proxy;
pub mod server_call;
pub mod system_roots;
pub mod target;
mod vault_login;

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use conclave_x509::server_verifier::{NameCheck, config_builder, describe};
use conclave_x509::{Certificate, TrustStore, file, rustls_chain};
use http::header::{ACCEPT, ACCEPT_ENCODING, CONTENT_ENCODING, HOST, USER_AGENT};
use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode};
use http_body_util::{BodyExt, Full, LengthLimitError, Limited};
use ipnet::IpNet;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::net::TcpStream;
use tokio::time::Instant;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use zeroize::Zeroizing;

use crate::client::system_roots::system_roots;
use crate::rehearsal;
use connection::Connection;
pub use connection::{KeptConnection, ResponseBody};
pub use outage::Outage;
use proxy::{OutboundProxy, ProxyRules, ProxyServer};
pub use target::{BoxedStream, OutboundError, Target, parse_ca_certs};

/// Limit of addresses that are tried for one name.
const ADDRESSES_MAX: usize = 4;
/// The `Accept` header. The Kubernetes API server only returns its keys if their type is named.
const ACCEPTED_DOCUMENTS: &str = "application/json, application/jwk-set+json, */*;q=0.1";
/// How much of an error response is read.
const ERROR_BODY_BYTES_MAX: usize = 4 << 10;

struct Outgoing<'a> {
    target: &'a Target,
    method: Method,
    headers: HeaderMap,
    body: Bytes,
    authorities: Option<&'a str>,
    identity: ClientIdentity,
}

/// Connects to other servers.
pub struct OutboundClient {
    /// The only networks that may be called; if empty, all addresses that are not local.
    allowed_networks: Vec<IpNet>,
    timeout: Duration,
    /// The proxy for HTTP requests.
    proxy_rules: Option<ProxyRules>,
    cached_system_roots: OnceLock<Arc<TrustStore>>,
    is_for_lookups: bool,
}

impl OutboundClient {
    /// `networks` are the only ones that may be called; if empty, all addresses that are not local.
    pub fn new(networks: Vec<IpNet>, time_max: Duration, proxy: Option<&OutboundProxy>) -> Self {
        Self {
            allowed_networks: networks,
            timeout: time_max,
            proxy_rules: proxy.map(ProxyRules::new),
            cached_system_roots: OnceLock::new(),
            is_for_lookups: false,
        }
    }

    /// Declares that the users of this client only verify credentials and read documents or directories. Any other
    /// client refuses to connect in a [`rehearsal`].
    #[must_use]
    pub fn for_lookups(self) -> Self {
        Self { is_for_lookups: true, ..self }
    }

    fn ensure_may_connect(&self) -> Result<(), OutboundError> {
        if self.is_for_lookups {
            Ok(())
        } else {
            Ok(rehearsal::ensure_inactive("external servers")?)
        }
    }

    /// Opens a TLS connection to a target. That is never a lookup, because the caller can send anything.
    pub async fn connect_tls(
        &self,
        target: &Target,
        authorities: Option<&str>,
        protocols: &[&[u8]],
    ) -> Result<TlsStream<BoxedStream>, OutboundError> {
        rehearsal::ensure_inactive("external servers")?;
        self.connect_tls_with(target, authorities, protocols, &ClientIdentity::default()).await
    }

    /// As [`OutboundClient::connect_tls`], with a certificate of this client.
    async fn connect_tls_with(
        &self,
        target: &Target,
        authorities: Option<&str>,
        protocols: &[&[u8]],
        identity: &ClientIdentity,
    ) -> Result<TlsStream<BoxedStream>, OutboundError> {
        let hop = self.proxy_for(target)?;
        let mut roots = self.roots(authorities).await?;
        let mut line: BoxedStream = match &hop {
            None => Box::new(self.connect(&target.host, target.port).await?),
            Some(hop) => self.connect_proxy(hop).await?,
        };
        if let Some(hop) = &hop {
            line = hop.tunnel(line, target).await?;
            // A proxy that inspects TLS traffic presents certificates of its own CA.
            if let (None, Some(pem)) = (authorities, hop.authorities) {
                let of_proxy = parse_ca_certs(pem)?;
                let all: Vec<Certificate> =
                    roots.certificates().chain(of_proxy.certificates()).cloned().collect();
                roots = Arc::new(TrustStore::new(&all));
            }
        }
        let name = identity.server_name.as_deref().unwrap_or(&target.host);
        tls_handshake(line, name, identity.client_config(roots, protocols)?).await
    }

    /// The proxy for a target, if any. Forbidden addresses are refused with a proxy, too, and local
    /// ones are never reached through one.
    fn proxy_for(&self, target: &Target) -> Result<Option<ProxyServer<'_>>, OutboundError> {
        let proxy = self.proxy_rules.as_ref().filter(|_| !target.bypasses_proxy);
        let Some(hop) = proxy.and_then(|proxy| proxy.find(target)) else {
            return Ok(None);
        };
        match target.host.parse::<IpAddr>() {
            Ok(address) if is_local(address.to_canonical()) => Ok(None),
            Ok(address) if !self.is_allowed(address) => Err(OutboundError::Forbidden(address)),
            Ok(_) | Err(_) => Ok(Some(hop)),
        }
    }

    /// Connects to a proxy. The operator has configured it, so every address is allowed.
    async fn connect_proxy(&self, hop: &ProxyServer<'_>) -> Result<BoxedStream, OutboundError> {
        self.ensure_may_connect()?;
        let addresses = resolve(&hop.host, hop.port).await.map_err(|error| hop.error(&error))?;
        let stream = TcpStream::connect(addresses.as_slice()).await;
        let stream = stream.map_err(|error| hop.error(&error))?;
        stream.set_nodelay(true)?;
        if !hop.uses_tls {
            return Ok(Box::new(stream));
        }
        let config = client_config(self.roots(hop.authorities).await?, &[])?;
        let covered = tls_handshake(Box::new(stream), &hop.host, config).await;
        Ok(Box::new(covered.map_err(|error| hop.error(&error))?))
    }

    /// As [`OutboundClient::get`], for a signed document, which may come over plain HTTP.
    pub async fn get_signed(
        &self,
        url: &str,
        authorities: Option<&str>,
        bytes_max: usize,
    ) -> Result<Bytes, OutboundError> {
        let headers = HeaderMap::from_iter([(ACCEPT, HeaderValue::from_static("*/*"))]);
        self.request(&Target::parse_http_or_https(url)?, headers, None, authorities, bytes_max)
            .await
    }

    /// Fetches a document of at most `bytes_max` bytes. Every status but 200 is an error.
    pub async fn get(
        &self,
        url: &str,
        authorities: Option<&str>,
        bytes_max: usize,
    ) -> Result<Bytes, OutboundError> {
        let headers =
            HeaderMap::from_iter([(ACCEPT, HeaderValue::from_static(ACCEPTED_DOCUMENTS))]);
        self.request(&Target::parse(url)?, headers, None, authorities, bytes_max).await
    }

    /// As [`OutboundClient::get`], with headers that replace the default ones. With a body it sends
    /// a POST, for which 201 is a success, too.
    pub async fn request(
        &self,
        target: &Target,
        headers: HeaderMap,
        body: Option<Bytes>,
        authorities: Option<&str>,
        bytes_max: usize,
    ) -> Result<Bytes, OutboundError> {
        let calling = self.send(target, headers, body, authorities, bytes_max);
        match tokio::time::timeout(self.timeout, calling).await {
            Ok(answer) => answer,
            Err(_elapsed) => Err(OutboundError::Timeout(self.timeout)),
        }
    }

    async fn send(
        &self,
        target: &Target,
        headers: HeaderMap,
        body: Option<Bytes>,
        authorities: Option<&str>,
        bytes_max: usize,
    ) -> Result<Bytes, OutboundError> {
        let is_post = body.is_some();
        let method = if is_post { Method::POST } else { Method::GET };
        let body = body.unwrap_or_default();
        let identity = ClientIdentity::default();
        let request = Outgoing { target, method, headers, body, authorities, identity };
        let answer = self.exchange(request, &mut KeptConnection::default()).await?;
        let status = answer.status();
        if status != StatusCode::OK && !(is_post && status == StatusCode::CREATED) {
            let error_body = Limited::new(answer.into_body(), ERROR_BODY_BYTES_MAX).collect().await;
            let error_bytes = error_body.map_or_default(http_body_util::Collected::to_bytes);
            return Err(OutboundError::from_response(status, &error_bytes));
        }
        if answer.headers().contains_key(CONTENT_ENCODING) {
            return Err(OutboundError::InvalidResponse(
                "the response is compressed, which is not supported",
            ));
        }
        read_body(answer.into_body(), bytes_max).await
    }

    /// Sends a request; returns the response, whatever its status.
    async fn exchange(
        &self,
        request: Outgoing<'_>,
        kept: &mut KeptConnection,
    ) -> Result<Response<ResponseBody>, OutboundError> {
        let Outgoing { target, method, mut headers, body, authorities, identity } = request;
        let plain_hop = if target.is_http { self.proxy_for(target)? } else { None };
        let mut uri = target.path.clone();
        if let Some(hop) = &plain_hop {
            uri.insert_str(0, &target.origin());
            headers.extend(hop.authorization_header());
        }
        let is_anonymous = identity.certificate.is_none() && identity.server_name.is_none();
        let peer = is_anonymous.then(|| (target.origin(), authorities.map(str::to_owned)));
        let connection = if let Some(open) = kept.take(peer.as_ref()).await {
            open
        } else {
            let stream: BoxedStream = if !target.is_http {
                let protocols: &[&[u8]] = &[b"http/1.1"];
                Box::new(self.connect_tls_with(target, authorities, protocols, &identity).await?)
            } else if let Some(hop) = &plain_hop {
                self.connect_proxy(hop).await?
            } else {
                Box::new(self.connect(&target.host, target.port).await?)
            };
            Connection::open(stream, peer).await.map_err(|_| truncated())?
        };
        let mut request = Request::builder()
            .method(method)
            .uri(uri)
            .header(HOST, &target.authority)
            .header(ACCEPT, "application/json")
            .header(ACCEPT_ENCODING, "identity")
            .header(USER_AGENT, "conclave")
            .body(Full::new(body))
            .map_err(|_| {
                OutboundError::Url("the URL or a header is not valid in an HTTP request")
            })?;
        request.headers_mut().extend(headers);
        let sending = connection.send(request);
        let (answer, connection) = match &plain_hop {
            Some(hop) => Box::pin(hop.guard(target, sending)).await?,
            None => sending.await,
        };
        Ok(kept.keep(connection, answer.map_err(|_| truncated())?))
    }

    /// Connects to a host, at one of its allowed addresses.
    pub(crate) async fn connect(&self, host: &str, port: u16) -> Result<TcpStream, OutboundError> {
        self.ensure_may_connect()?;
        let mut last = OutboundError::Unreachable(format!("{host} does not resolve to an address"));
        let mut tried = 0;
        for address in resolve(host, port).await? {
            if !self.is_allowed(address.ip()) {
                if tried == 0 {
                    last = OutboundError::Forbidden(address.ip());
                }
                continue;
            }
            if tried == ADDRESSES_MAX {
                break;
            }
            tried += 1;
            // One dead address must not use up the time for the others.
            let timeout = self.timeout / 2;
            match tokio::time::timeout(timeout, TcpStream::connect(address)).await {
                Ok(Ok(stream)) => {
                    stream.set_nodelay(true)?;
                    return Ok(stream);
                }
                Ok(Err(error)) => last = OutboundError::Unreachable(format!("{address}: {error}")),
                Err(_elapsed) => last = OutboundError::Timeout(timeout),
            }
        }
        Err(last)
    }

    /// Whether an address may be called.
    pub fn is_allowed(&self, address: IpAddr) -> bool {
        let address = address.to_canonical();
        if self.allowed_networks.is_empty() {
            !is_local(address)
        } else {
            self.allowed_networks.iter().any(|network| network.contains(&address))
        }
    }

    /// TLS settings for a client, with the given CA certificates or those of the system.
    pub(crate) async fn tls_config(
        &self,
        authorities: Option<&str>,
        protocols: &[&[u8]],
    ) -> Result<Arc<ClientConfig>, OutboundError> {
        client_config(self.roots(authorities).await?, protocols).map(Arc::new)
    }

    /// The given CA certificates, or those of the system.
    async fn roots(&self, authorities: Option<&str>) -> Result<Arc<TrustStore>, OutboundError> {
        match authorities {
            Some(pem) => Ok(Arc::new(parse_ca_certs(pem)?)),
            None => self.system_roots().await,
        }
    }

    async fn system_roots(&self) -> Result<Arc<TrustStore>, OutboundError> {
        if let Some(roots) = self.cached_system_roots.get() {
            return Ok(roots.clone());
        }
        let loaded = tokio::task::spawn_blocking(system_roots).await;
        let loaded = loaded.map_err(|error| OutboundError::Unreachable(error.to_string()))?;
        let no_roots =
            |_| OutboundError::Authorities("this system has no CA certificates; set ca-cert");
        let roots = loaded.map_err(no_roots)?;
        Ok(self.cached_system_roots.get_or_init(|| Arc::new(roots)).clone())
    }

    /// When a request that starts now times out.
    pub(crate) fn deadline(&self) -> Instant {
        Instant::now() + self.timeout
    }
}

fn client_config(
    roots: Arc<TrustStore>,
    protocols: &[&[u8]],
) -> Result<ClientConfig, OutboundError> {
    ClientIdentity::default().client_config(roots, protocols)
}

/// What this client shows to a server, and which name it expects.
#[derive(Default)]
struct ClientIdentity {
    /// Chain and key, as PEM.
    certificate: Option<(String, Zeroizing<String>)>,
    /// The name in the server's certificate, if it is not the host.
    server_name: Option<String>,
}

impl ClientIdentity {
    fn client_config(
        &self,
        roots: Arc<TrustStore>,
        protocols: &[&[u8]],
    ) -> Result<ClientConfig, OutboundError> {
        let unusable =
            |error: &dyn std::fmt::Display| OutboundError::Unreachable(error.to_string());
        let builder = config_builder(roots, NameCheck::Strict).map_err(|error| unusable(&error))?;
        let mut config = match &self.certificate {
            None => builder.with_no_client_auth(),
            Some((chain, key)) => {
                let chain = file::certificates(chain.as_bytes());
                let key = file::private_key(key.as_bytes());
                let (Ok(chain), Ok(key)) = (chain, key) else {
                    return Err(OutboundError::Authorities(
                        "the client certificate is not in PEM format",
                    ));
                };
                builder
                    .with_client_auth_cert(rustls_chain(&chain), key.to_rustls())
                    .map_err(|error| unusable(&error))?
            }
        };
        config.alpn_protocols = protocols.iter().map(|name| name.to_vec()).collect();
        Ok(config)
    }
}

/// Starts TLS on a connection. The server needs a certificate for the host.
async fn tls_handshake(
    line: BoxedStream,
    host: &str,
    config: ClientConfig,
) -> Result<TlsStream<BoxedStream>, OutboundError> {
    let name = ServerName::try_from(host.to_owned())
        .map_err(|_| OutboundError::Url("the host is not a valid TLS server name"))?;
    let covered = TlsConnector::from(Arc::new(config)).connect(name, line).await;
    covered.map_err(|error| OutboundError::Unreachable(format!("TLS: {}", describe(&error))))
}

async fn read_body(body: ResponseBody, bytes_max: usize) -> Result<Bytes, OutboundError> {
    match Limited::new(body, bytes_max).collect().await {
        Ok(body) => Ok(body.to_bytes()),
        Err(error) if error.is::<LengthLimitError>() => {
            Err(OutboundError::InvalidResponse("the response is too large"))
        }
        Err(_) => Err(truncated()),
    }
}

fn truncated() -> OutboundError {
    OutboundError::Unreachable("the response was truncated".to_owned())
}

async fn resolve(host: &str, port: u16) -> Result<Vec<SocketAddr>, OutboundError> {
    if let Ok(address) = host.parse::<IpAddr>() {
        return Ok(vec![SocketAddr::new(address, port)]);
    }
    match tokio::net::lookup_host((host, port)).await {
        Ok(found) => Ok(found.collect()),
        Err(error) => Err(OutboundError::Unreachable(format!("{host}: {error}"))),
    }
}

/// Whether an address is loopback, link-local, multicast, unspecified or reserved, or belongs to
/// the metadata service of a cloud.
fn is_local(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(v4) => {
            v4.is_loopback()
                || v4.is_link_local()
                || v4.is_multicast()
                || matches!(v4.octets(), [0 | 240..=255, ..] | [100, 100, 100, 200])
        }
        IpAddr::V6(v6) => {
            let embedded = match v6.segments() {
                // NAT64 and 6to4 addresses contain an IPv4 address.
                [0x64, 0xff9b, 0, 0, 0, 0, high, low] | [0x2002, high, low, ..] => {
                    let [a, b] = high.to_be_bytes();
                    let [c, d] = low.to_be_bytes();
                    Some(Ipv4Addr::new(a, b, c, d))
                }
                _ => None,
            };
            v6.is_loopback()
                || v6.is_unspecified()
                || v6.is_multicast()
                || v6.is_unicast_link_local()
                || [0x254, 0x23]
                    .map(|last| Ipv6Addr::new(0xfd00, 0xec2, 0, 0, 0, 0, 0, last))
                    .contains(&v6)
                || embedded.is_some_and(|v4| is_local(IpAddr::V4(v4)))
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::server_call::ServerCall;
    use super::*;

    fn outbound(networks: &[&str]) -> OutboundClient {
        let networks = networks.iter().map(|text| text.parse().unwrap()).collect();
        OutboundClient::new(networks, Duration::from_secs(5), None)
    }

    /// Cancels a login that the server has received, and only then rejects it.
    async fn reject_late(server: &TcpListener, status: u16, login: impl Future) {
        let receive = async {
            let mut stream = server.accept().await.unwrap().0;
            stream.read_u8().await.unwrap();
            stream
        };
        let mut stream = tokio::select! {
            stream = receive => stream,
            _ = login => panic!("the login ended without a response"),
        };
        let body = r#"{"errors": ["invalid role or secret ID"]}"#;
        let response =
            format!("HTTP/1.1 {status} No\r\ncontent-length: {}\r\n\r\n{body}", body.len());
        stream.write_all(response.as_bytes()).await.unwrap();
        stream.read_to_end(&mut Vec::new()).await.unwrap();
    }

    #[tokio::test]
    async fn late_rejection_by_vault_counts() {
        let vault = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = Arc::new(outbound(&["127.0.0.0/8"]));
        let login = || {
            Box::pin(client.log_in_to_vault(ServerCall {
                method: Method::POST,
                url: format!("http://{}/v1/auth/approle/login", vault.local_addr().unwrap()),
                headers: HeaderMap::new(),
                body: "wrong".into(),
                ca_pem: None,
                client_certificate: None,
                server_name: None,
            }))
        };
        reject_late(&vault, 400, login()).await;
        assert_eq!(login().await.unwrap_err().code, "400");
    }

    #[tokio::test]
    async fn late_rejection_by_a_proxy_counts() {
        for url in ["http://idp.example/", "https://idp.example/"] {
            let server = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let proxy = OutboundProxy {
                url: format!("http://node:wrong@{}", server.local_addr().unwrap()).into(),
                except: String::new(),
                authorities: None,
            };
            let client = OutboundClient::new(Vec::new(), Duration::from_secs(5), Some(&proxy));
            client
                .cached_system_roots
                .get_or_init(|| Arc::new(TrustStore::new(&Vec::<Certificate>::new())));
            let request = || Box::pin(client.get_signed(url, None, 1));
            reject_late(&server, 407, request()).await;
            let error = request().await.unwrap_err();
            assert!(
                matches!(&error, OutboundError::Unreachable(why) if why.contains("lockout")),
                "{error}"
            );
        }
    }

    #[test]
    fn local_addresses_are_blocked_unless_allowed() {
        let by_default = outbound(&[]);
        for denied in [
            "127.0.0.1",
            "127.9.9.9",
            "::1",
            "::ffff:127.0.0.1",
            "0.0.0.0",
            "::",
            "169.254.169.254",
            "fe80::1",
            "224.0.0.1",
            "255.255.255.255",
            "ff02::1",
            "fd00:ec2::254",
            "fd00:ec2::23",
            "100.100.100.200",
            "64:ff9b::7f00:1",
            "64:ff9b::a9fe:a9fe",
            "2002:7f00:1::",
        ] {
            assert!(!by_default.is_allowed(denied.parse().unwrap()), "{denied}");
        }
        for allowed in ["10.1.2.3", "192.0.2.7", "2001:db8::1", "fd12::1", "64:ff9b::c000:207"] {
            assert!(by_default.is_allowed(allowed.parse().unwrap()), "{allowed}");
        }
        let listed = outbound(&["127.0.0.0/8", "10.0.0.0/8"]);
        for (address, may) in [
            ("127.0.0.1", true),
            ("::ffff:127.0.0.1", true),
            ("10.1.2.3", true),
            ("192.0.2.7", false),
            ("::1", false),
        ] {
            assert_eq!(listed.is_allowed(address.parse().unwrap()), may, "{address}");
        }
    }
}
