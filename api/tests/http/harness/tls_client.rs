//! The HTTP API behind its real TLS listener, and a client that sends requests as written.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use conclave_api::{App, Certificates, HttpService, ServerTls};
use http::{Request, StatusCode};
use hyper::client::conn::{http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use rcgen::KeyPair;
use rustls::client::ResolvesClientCert;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer, ServerName};
use rustls::sign::CertifiedKey;
use rustls::{ClientConfig, RootCertStore, SignatureScheme};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;
use tokio_rustls::TlsConnector;

use super::pki::{CertificateChain, ca_and_server_certificate};

pub(crate) struct TlsListener {
    address: SocketAddr,
    ca_pem: String,
    pub(crate) tls: Arc<ServerTls>,
}

impl TlsListener {
    pub(crate) async fn start(service: HttpService, app: &App) -> Self {
        let (ca_pem, certificate) = ca_and_server_certificate();
        let served = Certificates { by_name: HashMap::new(), default: Some(certificate) };
        let tls = Arc::new(ServerTls::new(served, Some(app.certificate_demand())).unwrap());
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(conclave_api::serve(listener, tls.clone(), service, std::future::pending()));
        Self { address, ca_pem, tls }
    }

    /// Sends a request and returns the response, both as they are on the wire. The client may show
    /// a certificate; whether the key belongs to it is not checked, so that it can be a stolen one.
    pub(crate) async fn send(
        &self,
        client: Option<(&CertificateChain, &KeyPair)>,
        request: &str,
    ) -> std::io::Result<String> {
        self.send_after(b"", client, request).await
    }

    /// The same, with bytes before the TLS handshake, as load balancers send them.
    pub(crate) async fn send_after(
        &self,
        before: &[u8],
        client: Option<(&CertificateChain, &KeyPair)>,
        request: &str,
    ) -> std::io::Result<String> {
        let mut stream = TcpStream::connect(self.address).await?;
        stream.write_all(before).await?;
        let name = ServerName::try_from("localhost").unwrap();
        let mut stream = self.connector(client).connect(name, stream).await?;
        stream.write_all(request.as_bytes()).await?;
        let mut response = Vec::new();
        stream.read_to_end(&mut response).await?;
        Ok(String::from_utf8_lossy(&response).into_owned())
    }

    /// Opens a connection without a client certificate, and keeps it open.
    pub(crate) async fn connect(&self, is_http_2: bool) -> OpenConnection {
        let stream = TcpStream::connect(self.address).await.unwrap();
        let name = ServerName::try_from("localhost").unwrap();
        let stream = TokioIo::new(self.connector(None).connect(name, stream).await.unwrap());
        if is_http_2 {
            let (sender, driver) = http2::handshake(TokioExecutor::new(), stream).await.unwrap();
            OpenConnection { sender: Sender::Http2(sender), driver: tokio::spawn(driver) }
        } else {
            let (sender, driver) = http1::handshake(stream).await.unwrap();
            OpenConnection { sender: Sender::Http1(sender), driver: tokio::spawn(driver) }
        }
    }

    fn connector(&self, client: Option<(&CertificateChain, &KeyPair)>) -> TlsConnector {
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_slice(self.ca_pem.as_bytes()).unwrap()).unwrap();
        let provider = Arc::new(default_provider());
        let builder = ClientConfig::builder_with_provider(provider.clone())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots);
        let config = match client {
            None => builder.with_no_client_auth(),
            Some((chain, key)) => {
                let key = PrivateKeyDer::Pkcs8(PrivatePkcs8KeyDer::from(key.serialize_der()));
                let signer = provider.key_provider.load_private_key(key).unwrap();
                let shown = Arc::new(CertifiedKey::new(chain.clone(), signer));
                builder.with_client_cert_resolver(Arc::new(FixedClientCertificate(shown)))
            }
        };
        TlsConnector::from(Arc::new(config))
    }
}

enum Sender {
    Http1(http1::SendRequest<Body>),
    Http2(http2::SendRequest<Body>),
}

pub(crate) struct OpenConnection {
    sender: Sender,
    driver: JoinHandle<hyper::Result<()>>,
}

impl OpenConnection {
    /// Sends a POST request without a body. Panics if the connection is closed.
    pub(crate) async fn post(&mut self, path: &str) -> StatusCode {
        let request = Request::post(format!("https://localhost{path}"));
        let request = request.body(Body::empty()).unwrap();
        let response = match &mut self.sender {
            Sender::Http1(sender) => {
                sender.ready().await.unwrap();
                sender.send_request(request).await.unwrap()
            }
            Sender::Http2(sender) => sender.send_request(request).await.unwrap(),
        };
        let status = response.status();
        axum::body::to_bytes(Body::new(response.into_body()), usize::MAX).await.unwrap();
        status
    }

    /// Panics unless the server closes the connection well before it would for being idle.
    pub(crate) async fn wait_until_closed(&mut self) {
        let closing = tokio::time::timeout(Duration::from_secs(30), &mut self.driver);
        let _with_or_without_error = closing.await.unwrap().unwrap();
    }
}

#[derive(Debug)]
struct FixedClientCertificate(Arc<CertifiedKey>);

impl ResolvesClientCert for FixedClientCertificate {
    fn resolve(&self, _hints: &[&[u8]], _schemes: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        Some(self.0.clone())
    }

    fn has_certs(&self) -> bool {
        true
    }
}
