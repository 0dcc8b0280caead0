//! Calls to identity providers through an HTTP proxy, which alone can resolve their names.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use conclave_api_core::settings::OutboundProxy;
use http::StatusCode;
use rustls::ServerConfig;
use rustls::server::ResolvesServerCertUsingSni;
use serde_json::json;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;

use crate::harness::pki::ca_and_server_certificate;
use crate::jwt;
use crate::mocks::issuer::keys;

const LOGIN: &str = "proxy-authorization: Basic bm9kZTpTZWNyZXQvMQ==";

/// An HTTP proxy that connects every request to one address and records the requests.
struct MockProxy {
    port: u16,
    requests: Arc<Mutex<Vec<String>>>,
}

impl MockProxy {
    async fn start(target: SocketAddr, tls: Option<TlsAcceptor>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let requests: Arc<Mutex<Vec<String>>> = Arc::default();
        let request_log = requests.clone();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let (log, tls) = (request_log.clone(), tls.clone());
                tokio::spawn(async move {
                    match tls {
                        None => tunnel(stream, target, &log).await,
                        Some(tls) => {
                            if let Ok(stream) = tls.accept(stream).await {
                                tunnel(stream, target, &log).await;
                            }
                        }
                    }
                });
            }
        });
        Self { port, requests }
    }

    fn take_requests(&self) -> Vec<String> {
        std::mem::take(&mut *self.requests.lock().unwrap())
    }
}

async fn tunnel(
    mut client: impl AsyncRead + AsyncWrite + Unpin,
    to: SocketAddr,
    log: &Mutex<Vec<String>>,
) {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        let Ok(byte) = client.read_u8().await else { return };
        head.push(byte);
    }
    let head = String::from_utf8(head).unwrap();
    log.lock().unwrap().push(head.lines().next().unwrap().to_owned());
    if !head.to_lowercase().contains(&LOGIN.to_lowercase()) {
        let refusal = b"HTTP/1.1 407 Proxy Authentication Required\r\ncontent-length: 0\r\n\r\n";
        client.write_all(refusal).await.unwrap();
        return;
    }
    client.write_all(b"HTTP/1.1 200 Connection established\r\n\r\n").await.unwrap();
    let mut server = TcpStream::connect(to).await.unwrap();
    let _ended = tokio::io::copy_bidirectional(&mut client, &mut server).await;
}

/// A server with an outbound proxy, and an issuer that only the proxy can reach.
async fn start_fixture_behind_proxy(
    except: &str,
    login: &str,
    uses_tls: bool,
) -> (jwt::JwtFixture, MockProxy) {
    // The proxy needs its target before the issuer exists, so a relay stands between them.
    let relay = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let target = relay.local_addr().unwrap();
    let (tls, authorities, scheme) = if uses_tls {
        let (authority, certificate) = ca_and_server_certificate();
        let mut names = ResolvesServerCertUsingSni::new();
        names.add("localhost", (*certificate).clone()).unwrap();
        let config = ServerConfig::builder_with_provider(
            rustls::crypto::aws_lc_rs::default_provider().into(),
        )
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth();
        let config = config.with_cert_resolver(Arc::new(names));
        (Some(TlsAcceptor::from(Arc::new(config))), Some(authority), "https")
    } else {
        (None, None, "http")
    };
    let proxy = MockProxy::start(target, tls).await;
    let url = format!("{scheme}://{login}localhost:{}", proxy.port);
    let fixture = jwt::start_fixture_with(|settings| {
        let except = except.to_owned();
        settings.outbound_proxy = Some(OutboundProxy { url: url.into(), except, authorities });
    })
    .await;
    let issuer = fixture.issuer.address;
    tokio::spawn(async move {
        while let Ok((mut from, _)) = relay.accept().await {
            tokio::spawn(async move {
                let mut to = TcpStream::connect(issuer).await.unwrap();
                let _ended = tokio::io::copy_bidirectional(&mut from, &mut to).await;
            });
        }
    });
    fixture.set_variable("ci", "jwks-uri", "https://idp.example/keys").await;
    (fixture, proxy)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn provider_is_called_through_the_proxy_by_host_name() {
    for uses_tls in [false, true] {
        let (fixture, proxy) = start_fixture_behind_proxy("", "node:Secret%2F1@", uses_tls).await;
        fixture.assert_logs_in("ci", &keys()[0].token(&jwt::valid_claims())).await;
        assert_eq!(proxy.take_requests(), ["CONNECT idp.example:443 HTTP/1.1"]);
        // This machine is called directly.
        let token = keys()[0].token(&jwt::claims_with(&json!({"iss": fixture.issuer.url})));
        fixture.assert_logs_in("provider", &token).await;
        assert_eq!(proxy.take_requests(), [""; 0]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn forbidden_addresses_are_not_called_through_the_proxy() {
    let (fixture, proxy) = start_fixture_behind_proxy("", "node:Secret%2F1@", false).await;
    for address in ["169.254.169.254", "10.1.2.3"] {
        fixture.set_variable("ci", "jwks-uri", &format!("https://{address}/keys")).await;
        let text = fixture.server.authenticator_status("authn-jwt/ci").await.text();
        assert!(text.contains(&format!("{address} are not allowed")), "{text}");
    }
    assert_eq!(proxy.take_requests(), [""; 0]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn proxy_refusals_and_direct_calls_to_excepted_hosts_show_in_status() {
    let status = async |fixture: &jwt::JwtFixture| {
        let reply = fixture.server.authenticator_status("authn-jwt/ci").await;
        assert_eq!(reply.status, StatusCode::INTERNAL_SERVER_ERROR);
        reply.text()
    };
    let (stranger, proxy) = start_fixture_behind_proxy("", "", false).await;
    let text = status(&stranger).await;
    assert!(text.contains("the proxy localhost:") && text.contains("407"), "{text}");
    assert_eq!(proxy.take_requests().len(), 1);
    let (excepting, proxy) =
        start_fixture_behind_proxy("10.0.0.0/8,.example", "node:Secret%2F1@", false).await;
    let text = status(&excepting).await;
    assert!(text.contains("idp.example"), "{text}");
    assert_eq!(proxy.take_requests(), [""; 0]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rejected_proxy_password_is_sent_once() {
    let (fixture, proxy) = start_fixture_behind_proxy("", "node:wrong@", false).await;
    for number in 0..3 {
        fixture.set_variable("ci", "jwks-uri", &format!("https://idp.example/{number}")).await;
        let reply = fixture.server.authenticator_status("authn-jwt/ci").await;
        assert!(reply.text().contains("407"), "{}", reply.text());
    }
    assert_eq!(proxy.take_requests().len(), 1);
}
