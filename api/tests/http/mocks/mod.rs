//! Mocks of the servers that authenticators call, all on this machine.

pub(crate) mod issuer;
pub(crate) mod kubernetes;
pub(crate) mod sts;

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;

use axum::Router;
use conclave_api::{Certificates, ServerTls, serve};
use rustls::sign::CertifiedKey;
use tokio::net::{TcpListener, TcpSocket};
use tokio::sync::oneshot;

use crate::harness::pki::ca_and_server_certificate;

/// A port of this machine that refuses connections: its socket is bound, but does not listen.
pub(crate) struct ClosedPort(TcpSocket);

impl ClosedPort {
    pub(crate) fn new() -> Self {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        Self(socket)
    }

    pub(crate) fn number(&self) -> u16 {
        self.0.local_addr().unwrap().port()
    }

    /// `localhost:port`.
    pub(crate) fn address(&self) -> String {
        format!("localhost:{}", self.number())
    }
}

/// An HTTPS server with a CA of its own.
struct HttpsServer {
    address: SocketAddr,
    /// `https://localhost:port`.
    url: String,
    ca_pem: String,
    /// Stops the server when it is dropped.
    stop: oneshot::Sender<()>,
}

async fn serve_https(router: Router) -> HttpsServer {
    serve_https_with(router, ca_and_server_certificate()).await
}

async fn serve_https_with(
    router: Router,
    (ca_pem, certificate): (String, Arc<CertifiedKey>),
) -> HttpsServer {
    let served = Certificates { by_name: HashMap::new(), default: Some(certificate) };
    let tls = Arc::new(ServerTls::new(served, None).unwrap());
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let (stop, stopped) = oneshot::channel::<()>();
    let until = async move {
        let _gone = stopped.await;
    };
    tokio::spawn(serve(listener, tls, router.into(), until));
    let url = format!("https://localhost:{}", address.port());
    HttpsServer { address, url, ca_pem, stop }
}
