//! Client connections of the load generator: TLS, one request in flight.
//!
//! The generator shares the processors with the servers, so requests must be cheap: their bytes are built in advance,
//! each is one TLS record, and only the part of a response that shows success is read.

mod edge;
mod fleet;
mod grpc;
mod http1;
mod ldap;
mod outcome;
mod sse;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use rustls::ClientConfig;
use rustls::client::Resumption;
use rustls::pki_types::ServerName;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

pub use edge::SyncStream;
pub use fleet::{SecretRead, SecretsApi};
pub use grpc::{put_message, range_message};
pub use http1::Response;
pub use outcome::RequestOutcome;
pub use sse::EventStream;

/// How many digits a stamp has.
pub const STAMP_DIGITS: usize = 16;

/// Where and how to connect.
#[derive(Clone)]
pub struct Endpoint {
    /// Loopback address.
    pub address: SocketAddr,
    /// The name that the server's certificate must carry, also sent as `Host`.
    pub name: String,
    /// Trust, client certificate and ALPN.
    pub tls: Arc<ClientConfig>,
}

impl Endpoint {
    async fn connect(&self) -> io::Result<TlsStream<TcpStream>> {
        let stream = TcpStream::connect(self.address).await?;
        stream.set_nodelay(true)?;
        let name = ServerName::try_from(self.name.clone()).map_err(io::Error::other)?;
        TlsConnector::from(Arc::clone(&self.tls)).connect(name, stream).await
    }

    /// Sends a request for server-sent events on a new connection.
    pub async fn subscribe(&self, request: &Request) -> io::Result<EventStream> {
        EventStream::open(self.connect().await?, &request.bytes).await
    }

    /// Sends the sync request of an edge on a new connection.
    pub async fn sync(&self, request: &Request) -> io::Result<SyncStream> {
        SyncStream::open(self.connect().await?, &request.bytes).await
    }

    /// Sends one request on a new connection and returns the whole response; for setup.
    pub async fn request(
        &self,
        method: &str,
        path: &str,
        headers: &[(&str, &str)],
        body: &[u8],
    ) -> io::Result<Response> {
        let request = Request::http1(method, &self.name, path, headers, body);
        http1::Http1Connection::new(self.connect().await?).exchange_with_body(&request.bytes).await
    }
}

/// Which protocol a connection speaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// HTTP/1.1, keep-alive.
    Http1,
    /// Unary gRPC over HTTP/2, to this one method.
    Grpc {
        /// `/package.Service/Method`.
        path: &'static str,
    },
    /// Simple binds of LDAP.
    Ldap,
    /// HTTP/1.1 with a new connection and a full TLS handshake for each [login and its reads](Request::then_read).
    Fleet(SecretsApi),
}

/// A request ready to be sent many times.
#[derive(Clone, Debug)]
pub struct Request {
    bytes: Vec<u8>,
    stamp_at: Option<usize>,
    reads: Arc<[SecretRead]>,
}

impl Request {
    fn new(bytes: Vec<u8>) -> Self {
        Self { bytes, stamp_at: None, reads: Arc::default() }
    }

    /// An HTTP/1.1 request. `Host` and `Content-Length` are added.
    pub fn http1(
        method: &str,
        host: &str,
        path: &str,
        headers: &[(&str, &str)],
        body: &[u8],
    ) -> Self {
        let mut head = format!("{method} {path} HTTP/1.1\r\nHost: {host}\r\n");
        let mut field = |name: &str, value: &str| {
            for text in [name, ": ", value, "\r\n"] {
                head.push_str(text);
            }
        };
        for (name, value) in headers {
            field(name, value);
        }
        if !body.is_empty() || method != "GET" {
            field("Content-Length", &body.len().to_string());
        }
        head.push_str("\r\n");
        let mut bytes = head.into_bytes();
        bytes.extend_from_slice(body);
        Self::new(bytes)
    }

    /// A unary gRPC request with an encoded message.
    pub fn grpc(message: &[u8]) -> Self {
        Self::new(grpc::frames(message))
    }

    /// A simple bind of LDAP.
    pub fn bind(dn: &str, password: &str) -> Self {
        Self::new(ldap::bind_request(dn, password))
    }

    /// Adds the secrets that [`Protocol::Fleet`] reads with the token that this login returns.
    #[must_use]
    pub fn then_read(self, reads: Arc<[SecretRead]>) -> Self {
        Self { reads, ..self }
    }

    /// Makes each request different: its last 16 bytes are overwritten with a counter.
    ///
    /// A server may skip a write of bytes that it already holds, so values must not repeat.
    #[must_use]
    pub fn stamped(self) -> Self {
        self.stamped_before(0)
    }

    /// As [`Request::stamped`], but keeps the last `kept` bytes, such as the end of a JSON document.
    #[must_use]
    pub fn stamped_before(mut self, kept: usize) -> Self {
        self.stamp_at = self.bytes.len().checked_sub(STAMP_DIGITS + kept);
        self
    }

    /// Writes `count` over the stamp, in hexadecimal digits. Without a stamp nothing happens.
    pub fn stamp(&mut self, count: u64) {
        const DIGITS: &[u8; 16] = b"0123456789abcdef";
        let Some(at) = self.stamp_at else { return };
        for (place, byte) in self.bytes[at..at + STAMP_DIGITS].iter_mut().rev().enumerate() {
            *byte = DIGITS[(count >> (4 * place) & 0xf) as usize];
        }
    }
}

/// An open connection.
pub enum Connection {
    /// See [`Protocol::Http1`].
    Http1(http1::Http1Connection),
    /// See [`Protocol::Grpc`].
    Grpc(grpc::GrpcConnection),
    /// See [`Protocol::Ldap`].
    Ldap(ldap::LdapConnection),
    /// See [`Protocol::Fleet`]. It is open only during an exchange.
    Fleet(Endpoint, SecretsApi),
}

impl Connection {
    /// Connects and completes the TLS handshake (and HTTP/2's preface).
    pub async fn open(endpoint: &Endpoint, protocol: Protocol) -> io::Result<Self> {
        Ok(match protocol {
            Protocol::Http1 => Self::Http1(http1::Http1Connection::new(endpoint.connect().await?)),
            Protocol::Ldap => Self::Ldap(ldap::LdapConnection::new(endpoint.connect().await?)),
            Protocol::Grpc { path } => {
                let stream = endpoint.connect().await?;
                Self::Grpc(grpc::GrpcConnection::start(stream, &endpoint.name, path).await?)
            }
            Protocol::Fleet(api) => {
                let mut endpoint = endpoint.clone();
                Arc::make_mut(&mut endpoint.tls).resumption = Resumption::disabled();
                Self::Fleet(endpoint, api)
            }
        })
    }

    /// Sends one request and waits for the complete response.
    pub async fn exchange(&mut self, request: &mut Request) -> io::Result<RequestOutcome> {
        match self {
            Self::Http1(connection) => connection.exchange(&request.bytes).await,
            Self::Grpc(connection) => connection.exchange(&mut request.bytes).await,
            Self::Ldap(connection) => connection.exchange(&request.bytes).await,
            Self::Fleet(endpoint, api) => {
                let Request { bytes, reads, .. } = request;
                // Boxed, so that the other protocols do not pay for the size of a TLS session.
                Box::pin(async {
                    let connection = http1::Http1Connection::new(endpoint.connect().await?);
                    api.start_application(connection, &endpoint.name, bytes, reads).await
                })
                .await
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn http_request_matches_the_expected_bytes() {
        let request = Request::http1("POST", "localhost", "/secrets/a", &[("X-A", "b")], b"value");
        assert_eq!(
            String::from_utf8_lossy(&request.bytes),
            "POST /secrets/a HTTP/1.1\r\nHost: localhost\r\nX-A: b\r\nContent-Length: 5\r\n\r\nvalue"
        );
        let get = Request::http1("GET", "h", "/", &[], b"");
        assert_eq!(get.bytes, b"GET / HTTP/1.1\r\nHost: h\r\n\r\n");
    }

    #[test]
    fn stamp_changes_only_the_last_16_bytes() {
        let mut request = Request::http1("POST", "h", "/", &[], &[b'v'; 32]).stamped();
        let before = request.bytes.clone();
        request.stamp(0xbeef);
        let at = before.len() - STAMP_DIGITS;
        assert_eq!(request.bytes[..at], before[..at]);
        assert_eq!(&request.bytes[at..], b"000000000000beef");
    }
}
