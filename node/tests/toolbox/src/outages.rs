//! The faults against which every client of another server is tested, and a local server that has them.
//!
//! The server's certificate is self-signed with `CA:TRUE`, and clients are configured to trust it. A response that
//! arrives therefore also shows that the client has accepted such a certificate.

use std::error::Error;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use rcgen::{
    BasicConstraints, CertificateParams, DnType, IsCa, KeyPair, KeyUsagePurpose, date_time_ymd,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::rustls::crypto::aws_lc_rs::default_provider;
use tokio_rustls::rustls::pki_types::PrivatePkcs8KeyDer;

/// What is wrong with a server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// It responds with this HTTP status. A database says that it cannot accept connections now.
    Status(u16),
    /// Its certificate is for another host.
    WrongName,
    /// Its certificate has expired.
    Expired,
    /// It refuses connections.
    Closed,
    /// It accepts connections, but never responds.
    Silent,
}

/// AWS throttles requests with this status and the error code `Throttling`.
pub const AWS_THROTTLING: Fault = Fault::Status(400);

/// The faults that any server can have.
pub const FAULTS: [Fault; 7] = [
    Fault::Status(500),
    Fault::Status(503),
    Fault::Status(429),
    Fault::WrongName,
    Fault::Expired,
    Fault::Closed,
    Fault::Silent,
];

/// How a server starts TLS and reports an error.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Protocol {
    /// HTTP/1.1. It also suits any other client that starts with TLS and sends first.
    Https,
    /// PostgreSQL, with SQLSTATE 57P03.
    PostgreSql,
    /// MySQL, with error 1040.
    MySql,
}

/// A server for `localhost` and `127.0.0.1`, which runs until it is dropped.
pub struct FailingServer {
    /// Its port.
    pub port: u16,
    /// Its certificate, as PEM.
    pub certificate: String,
    /// Its private key, as PEM.
    pub key: String,
    _task: JoinSet<()>,
}

impl FailingServer {
    /// Starts a server on the current runtime.
    pub fn start(protocol: Protocol, fault: Fault) -> Result<Self, Box<dyn Error>> {
        let key = KeyPair::generate()?;
        let certificate = certificate_params(fault)?.self_signed(&key)?;
        let config = ServerConfig::builder_with_provider(Arc::new(default_provider()))
            .with_safe_default_protocol_versions()?
            .with_no_client_auth()
            .with_single_cert(
                vec![certificate.der().clone()],
                PrivatePkcs8KeyDer::from(key.serialize_der()).into(),
            )?;
        let socket = TcpSocket::new_v4()?;
        socket.bind(SocketAddr::from((Ipv4Addr::LOCALHOST, 0)))?;
        let port = socket.local_addr()?.port();
        let (tls, mut task) = (TlsAcceptor::from(Arc::new(config)), JoinSet::new());
        match fault {
            Fault::Status(status) => task.spawn(serve(socket.listen(128)?, tls, protocol, status)),
            Fault::WrongName | Fault::Expired => {
                task.spawn(serve(socket.listen(128)?, tls, protocol, 503))
            }
            Fault::Closed => task.spawn(hold(socket)),
            Fault::Silent => task.spawn(hold(socket.listen(128)?)),
        };
        Ok(Self { port, certificate: certificate.pem(), key: key.serialize_pem(), _task: task })
    }
}

fn certificate_params(fault: Fault) -> Result<CertificateParams, rcgen::Error> {
    let names = if fault == Fault::WrongName {
        vec!["other.example".to_owned()]
    } else {
        vec!["localhost".to_owned(), "127.0.0.1".to_owned()]
    };
    let mut params = CertificateParams::new(names)?;
    params.distinguished_name.push(DnType::CommonName, "configured");
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    params.not_after = date_time_ymd(if fault == Fault::Expired { 2020 } else { 3000 }, 1, 1);
    Ok(params)
}

/// Keeps a port from being reused.
async fn hold<S>(_socket: S) {
    std::future::pending::<()>().await;
}

async fn serve(listener: TcpListener, tls: TlsAcceptor, protocol: Protocol, status: u16) {
    let mut connections = JoinSet::new();
    while let Ok((stream, _)) = listener.accept().await {
        connections.spawn(respond(stream, tls.clone(), protocol, status));
    }
}

async fn respond(
    mut stream: TcpStream,
    tls: TlsAcceptor,
    protocol: Protocol,
    status: u16,
) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let response = match protocol {
        Protocol::Https => http_error(status).into_bytes(),
        Protocol::PostgreSql => {
            stream.read_exact(&mut [0; 8]).await?;
            stream.write_all(b"S").await?;
            b"E\0\0\0\x1dSFATAL\0C57P03\0Mstarting\0\0".to_vec()
        }
        Protocol::MySql => {
            stream.write_all(&mysql_greeting()).await?;
            stream.read_exact(&mut [0; 36]).await?;
            b"\x0d\0\0\x03\xff\x10\x04#08004busy".to_vec()
        }
    };
    let mut stream = tls.accept(stream).await?;
    stream.read_u8().await?;
    stream.write_all(&response).await?;
    stream.shutdown().await?;
    // Closing with unread data would reset the connection, and could discard the response.
    stream.read_to_end(&mut Vec::new()).await.map(drop)
}

fn http_error(status: u16) -> String {
    let code = if Fault::Status(status) == AWS_THROTTLING { "Throttling" } else { "Unavailable" };
    let body = format!("<Error><Code>{code}</Code></Error>");
    let length = body.len();
    format!(
        "HTTP/1.1 {status} Error\r\nConnection: close\r\nContent-Length: {length}\r\n\r\n{body}"
    )
}

/// A handshake packet of version 10 whose only capability is TLS.
fn mysql_greeting() -> Vec<u8> {
    let parts: [&[u8]; 6] = [
        b"\x45\0\0\0\x0a8\0",
        &[1; 12],
        &[0, 0, 8],
        &[0; 16],
        &[1; 12],
        b"\0caching_sha2_password\0",
    ];
    parts.concat()
}
