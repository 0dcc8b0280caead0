//! `authn-cert`: which client certificates log in, and everything that is refused with a reason in
//! the audit log. That the client has the private key is checked by the TLS listener, which one
//! test uses.

mod issuers;
mod refusals;
mod revocation;

use std::sync::Arc;

use http::{Method, StatusCode};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DistinguishedName, DnType,
    ExtendedKeyUsagePurpose, IsCa, KeyPair, KeyUsagePurpose,
};

use crate::harness::pki::{
    CertificateChain, TestCa, certificate_header, create_ca, issue_certificate, uri_san,
};
use crate::harness::tls_client::TlsListener;
use crate::harness::{Reply, TestServer};

/// The content of a valid client certificate.
pub(super) fn client_certificate_params() -> CertificateParams {
    let mut params = CertificateParams::new(vec!["web.example".to_owned()]).unwrap();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::OrganizationName, "Acme");
    params.distinguished_name.push(DnType::CommonName, "web");
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
    params.subject_alt_names.push(uri_san("spiffe://acme.example/apps/web"));
    params
}

pub(super) fn params_with_uri_sans(texts: &[&str]) -> CertificateParams {
    let mut params = client_certificate_params();
    params.subject_alt_names = texts.iter().map(|text| uri_san(text)).collect();
    params
}

const POLICY: &str = "
- !policy
  id: apps
  body:
  - !host {id: web, annotations: {authn-cert/mesh/common-name: web}}
  - !host
    id: all
    annotations:
      authn-cert/mesh/common-name: web
      authn-cert/mesh/dns-name: web.example
      authn-cert/mesh/spiffe-id: spiffe://acme.example/apps/web
      authn-cert/mesh/subject: 'O=Acme, CN=web'
  - !host {id: everywhere, annotations: {authn-cert/cn: web}}
  - !host {id: nowhere, annotations: {authn-cert/cn: other}}
  - !host {id: other, annotations: {authn-cert/mesh/common-name: other}}
  - !host {id: dns, annotations: {authn-cert/mesh/dns-name: other.example}}
  - !host {id: subject, annotations: {authn-cert/mesh/subject: CN=web}}
  - !host {id: spiffe, annotations: {authn-cert/mesh/spiffe-id: spiffe://acme.example/apps/other}}
  - !host {id: strange, annotations: {authn-cert/mesh/colour: red}}
  - !host plain
  - !host {id: fenced, restricted_to: [10.1.0.0/16], annotations: {authn-cert/mesh/common-name: web}}
  - !host {id: unentitled, annotations: {authn-cert/mesh/common-name: web}}
- !policy
  id: conjur/authn-cert/mesh
  body:
  - !webservice
  - !webservice status
  - !variable ca-cert
  - !variable trust-domain
- !policy
  id: conjur/authn-cert/listed
  body:
  - !webservice
  - !webservice status
  - !variable ca-cert
  - !variable trust-domain
  - !variable crl
- !policy
  id: conjur/authn-cert/fetched
  body:
  - !webservice
  - !webservice status
  - !variable ca-cert
  - !variable trust-domain
  - !variable crl-uri
- !policy
  id: conjur/authn-cert/empty
  body:
  - !webservice
  - !variable ca-cert
- !permit
  role: !host apps/web
  privileges: [read, authenticate]
  resources: [!webservice conjur/authn-cert/mesh, !webservice conjur/authn-cert/empty,
    !webservice conjur/authn-cert/listed, !webservice conjur/authn-cert/fetched]
- !permit
  roles: [!host apps/all, !host apps/everywhere, !host apps/nowhere, !host apps/other, !host apps/dns, !host apps/subject, !host apps/spiffe,
    !host apps/strange, !host apps/plain, !host apps/fenced]
  privileges: [read, authenticate]
  resource: !webservice conjur/authn-cert/mesh
";

struct CertFixture {
    server: TestServer,
    ca: TestCa,
}

impl CertFixture {
    async fn new() -> Self {
        let server = TestServer::with_outbound_calls(|settings| {
            settings.authenticators = ["mesh", "listed", "fetched", "empty"]
                .map(|service| format!("authn-cert/{service}"))
                .into();
        });
        server.load_policy("demo", POLICY).await;
        let fixture = Self { server, ca: create_ca("Acme") };
        fixture.set_variable("mesh", "ca-cert", &fixture.ca.pem()).await;
        fixture.set_variable("mesh", "trust-domain", "acme.example").await;
        fixture
    }

    async fn set_variable(&self, service: &str, variable: &str, value: &str) {
        self.server.set_variable(&format!("conjur/authn-cert/{service}/{variable}"), value).await;
    }

    async fn authenticate(&self, chain: &CertificateChain, host: Option<&str>) -> Reply {
        self.authenticate_at("mesh", "192.0.2.7", &[], chain, host).await
    }

    async fn authenticate_at(
        &self,
        service: &str,
        peer: &str,
        headers: &[(&str, &str)],
        chain: &CertificateChain,
        host: Option<&str>,
    ) -> Reply {
        let login = host.map(|host| {
            format!("/{}", utf8_percent_encode(&format!("host/apps/{host}"), NON_ALPHANUMERIC))
        });
        let login = login.unwrap_or_default();
        let path = format!("/authn-cert/{service}/demo{login}/authenticate");
        let chain: Arc<[_]> = chain.clone().into();
        self.server.send_with_certificates(peer, chain, &Method::POST, &path, headers, "").await
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn valid_client_certificates_log_in() {
    let fixture = CertFixture::new().await;
    let chain = issue_certificate(&fixture.ca, &client_certificate_params());
    // By the id in the certificate, or by the host in the path if its annotations match.
    for host in [None, Some("web"), Some("all"), Some("everywhere")] {
        let reply = fixture.authenticate(&chain, host).await;
        let record = fixture.server.last_record();
        assert_eq!(reply.status, StatusCode::OK, "{host:?}: {record}");
        assert_eq!(record["user"], format!("demo:host:apps/{}", host.unwrap_or("web")));
    }
    // With an intermediate CA that the client sends along.
    let mut params = CertificateParams::new(Vec::new()).unwrap();
    params.distinguished_name.push(DnType::CommonName, "between");
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    let key = KeyPair::generate().unwrap();
    let between = CertifiedIssuer::signed_by(params, key, &fixture.ca).unwrap();
    let mut chain = issue_certificate(&between, &client_certificate_params());
    chain.push(between.der().clone());
    assert_eq!(fixture.authenticate(&chain, None).await.status, StatusCode::OK);
    // From a trusted proxy that terminates TLS.
    let pem = issue_certificate(&fixture.ca, &client_certificate_params());
    let header = certificate_header(&pem[0]);
    let headers = [("x-ssl-client-certificate", header.as_str())];
    let reply = fixture
        .authenticate_at("mesh", "10.9.1.1", &headers, &CertificateChain::new(), Some("web"))
        .await;
    assert_eq!(reply.status, StatusCode::OK);
    let reply = fixture.server.authenticator_status("authn-cert/mesh").await;
    assert_eq!(reply.text(), "{\"status\":\"ok\"}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tls_handshake_fails_without_the_private_key_of_the_certificate() {
    let fixture = CertFixture::new().await;
    let listener = TlsListener::start(fixture.server.service.clone(), &fixture.server.app).await;
    let (key, other_key) = (KeyPair::generate().unwrap(), KeyPair::generate().unwrap());
    let certificate = client_certificate_params().signed_by(&key, &fixture.ca).unwrap();
    let chain = vec![certificate.der().clone()];
    let request = "POST /authn-cert/mesh/demo/authenticate HTTP/1.1\r\nhost: x\r\n\
                   content-length: 0\r\nconnection: close\r\n\r\n";
    let response = listener.send(Some((&chain, &key)), request).await.unwrap();
    assert!(response.starts_with("HTTP/1.1 200"), "{response}");
    let response = listener.send(None, request).await.unwrap();
    assert!(response.starts_with("HTTP/1.1 401"), "{response}");
    let without_certificate = fixture.server.last_record()["message"].clone();
    // With the certificate but without its key, the handshake fails.
    let stolen = listener.send(Some((&chain, &other_key)), request).await;
    assert!(stolen.as_ref().map_or(true, String::is_empty), "{stolen:?}");

    // A version 1 certificate is treated as no certificate, because nothing proves that the client has its key.
    let mut der = certificate.der().to_vec();
    let version = der.windows(5).position(|bytes| bytes == [0xa0, 3, 2, 1, 2]).unwrap();
    der[version + 4] = 0;
    let version_1: CertificateChain = vec![der.into()];
    let response = listener.send(Some((&version_1, &other_key)), request).await.unwrap();
    assert!(response.starts_with("HTTP/1.1 401"), "{response}");
    assert_eq!(fixture.server.last_record()["message"], without_certificate);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn client_is_asked_for_a_certificate_only_while_an_authenticator_uses_one() {
    let server = TestServer::new();
    let services = ["authn-jwt/ci", "authn-cert/mesh", "authn-k8s/pods"];
    let policy =
        services.map(|name| format!("- !policy {{id: conjur/{name}, body: [!webservice ]}}\n"));
    server.load_policy("demo", &policy.concat()).await;
    let listener = TlsListener::start(server.service.clone(), &server.app).await;
    let chain = issue_certificate(&create_ca("Acme"), &client_certificate_params());
    let wrong_key = KeyPair::generate().unwrap();
    // With the wrong key, the handshake fails exactly if the client is asked.
    let is_asked = async || {
        let request = "GET /health/live HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n";
        let response = listener.send(Some((&chain, &wrong_key)), request).await;
        !response.is_ok_and(|text| text.starts_with("HTTP/1.1 200"))
    };
    assert!(!is_asked().await);
    for (service, uses_certificates) in services.into_iter().zip([false, true, true]) {
        for enabled in [true, false] {
            let (path, body) = (format!("/{service}/demo"), format!("enabled={enabled}"));
            let reply = server.send_as("demo/admin", &Method::PATCH, &path, body.clone()).await;
            assert_eq!(reply.status, StatusCode::NO_CONTENT);
            assert_eq!(is_asked().await, enabled && uses_certificates, "{service}, {body}");
        }
    }

    // A refusal closes only the connections on which the client was not asked, but would be now.
    let path = "/authn-cert/mesh/demo/authenticate";
    let mut earlier = [listener.connect(false).await, listener.connect(true).await];
    for connection in &mut earlier {
        assert_eq!(connection.post(path).await, StatusCode::UNAUTHORIZED);
    }
    let (service, body) = ("/authn-cert/mesh/demo", "enabled=true".to_owned());
    let reply = server.send_as("demo/admin", &Method::PATCH, service, body).await;
    assert_eq!(reply.status, StatusCode::NO_CONTENT);
    for connection in &mut earlier {
        assert_eq!(connection.post(path).await, StatusCode::UNAUTHORIZED);
        connection.wait_until_closed().await;
    }
    let mut later = listener.connect(false).await;
    for _ in 0..2 {
        assert_eq!(later.post(path).await, StatusCode::UNAUTHORIZED);
    }
}
