//! Every client of another server against every outage. The server's certificate is self-signed with `CA:TRUE` and
//! configured as trusted, so a response that arrives also shows that the certificate was accepted.

use std::fmt::Write as _;
use std::net::TcpListener;
use std::sync::Arc;
use std::time::Duration;

use http::Method;
use rcgen::{CertificateParams, KeyPair, date_time_ymd};
use serde_json::{Value, json};

use crate::harness::pki::{certified_key, create_ca, create_ca_with};
use crate::harness::{NOW, Reply, TestServer};
use crate::mocks::ClosedPort;
use crate::mocks::issuer::{MockIssuer, MockResponse, keys};
use crate::mocks::sts::WEB_ROLE;

const ROLES: &str = "
- !user alice
- !host {id: web, annotations: {authn-jwt/pods/kubernetes.io/namespace: shop}}
- !host 123456789012/web
- !variable {id: data/dynamic/aws/ci, annotations: {dynamic/issuer: aws, dynamic/method: federation-token}}
";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Client {
    Jwks,
    JwksThroughVault,
    TokenReview,
    TrustBundle,
    Oidc,
    Azure,
    Gcp,
    Iam,
    Ldap,
    AwsCredentials,
}

const CLIENTS: [Client; 10] = [
    Client::Jwks,
    Client::JwksThroughVault,
    Client::TokenReview,
    Client::TrustBundle,
    Client::Oidc,
    Client::Azure,
    Client::Gcp,
    Client::Iam,
    Client::Ldap,
    Client::AwsCredentials,
];

impl Client {
    /// Sends a request for which the node calls the other server.
    async fn call(self, server: &TestServer) -> Reply {
        let token = keys()[0].token(&json!({
            "iss": "https://idp.example", "aud": ["conclave"], "iat": NOW, "exp": NOW + 300,
            "sub": "system:serviceaccount:shop:web", "host": "web", "kubernetes.io": {"namespace": "shop"},
        }));
        let jwt = format!("jwt={token}");
        let (path, body) = match self {
            Self::Jwks => ("authn-jwt/keys/demo", jwt),
            Self::TokenReview => ("authn-jwt/pods/demo", jwt),
            Self::Oidc => ("authn-oidc/x/demo", format!("id_token={token}")),
            Self::Azure => ("authn-azure/x/demo/host%2Fweb", jwt),
            Self::Gcp => ("authn-gcp/demo", jwt),
            Self::Ldap => ("authn-ldap/x/demo/alice", "password".to_owned()),
            Self::Iam => {
                let signed = Value::Object(WEB_ROLE.sign("sts.amazonaws.com", "us-east-1"));
                ("authn-iam/x/demo/host%2F123456789012%2Fweb", signed.to_string())
            }
            Self::JwksThroughVault => {
                return server.post_vault_auth("keys/login", &json!({"jwt": token})).await;
            }
            Self::TrustBundle => {
                let chain: Arc<[_]> = Arc::from([create_ca("client").der().clone()]);
                let path = "/authn-cert/x/demo/authenticate";
                return server
                    .send_with_certificates("192.0.2.7", chain, &Method::POST, path, &[], "")
                    .await;
            }
            Self::AwsCredentials => {
                let path = "/secrets/demo/variable/data/dynamic/aws/ci";
                return server.send_as("demo/admin", &Method::GET, path, "").await;
            }
        };
        server.post_form(&format!("/{path}/authenticate"), body).await
    }
}

/// A node whose clients all call one port. It allows one failed login.
async fn start_node(port: u16, trusted: &str, timeout: Duration) -> TestServer {
    let url = format!("https://localhost:{port}");
    let public_keys = json!({"type": "jwks", "value": {"keys": [keys()[0].jwk()]}}).to_string();
    let directory =
        format!("ldap-authn/uri: 'ldaps://localhost:{port}', ldap-authn/base_dn: 'dc=example'");
    let (ca, provider) = (("ca-cert", trusted), ("provider-uri", url.as_str()));
    let (issuer, claim) = (("issuer", "https://idp.example"), ("token-app-property", "host"));
    let services = [
        ("authn-jwt/keys", "", vec![("jwks-uri", url.as_str()), ca, issuer, claim]),
        (
            "authn-jwt/pods",
            "authn-jwt/token_review: true",
            vec![
                ("public-keys", public_keys.as_str()),
                ("audience", "conclave"),
                ("kubernetes/api-url", url.as_str()),
                ("kubernetes/ca-cert", trusted),
                ("kubernetes/service-account-token", "the-token"),
                issuer,
                claim,
            ],
        ),
        (
            "authn-cert/x",
            "",
            vec![("bundle-uri", url.as_str()), ca, ("trust-domain", "example.org")],
        ),
        ("authn-oidc/x", "", vec![provider, ca, ("id-token-user-property", "sub")]),
        ("authn-azure/x", "", vec![provider, ca]),
        ("authn-gcp", "", vec![]),
        ("authn-iam/x", "", vec![]),
        ("authn-ldap/x", directory.as_str(), vec![("tls-ca-cert", trusted)]),
    ];
    let server = TestServer::with_outbound_calls(|settings| {
        settings.authenticators = services.iter().map(|(name, ..)| (*name).to_owned()).collect();
        settings.clouds.sts_uri = Some(url.clone());
        settings.clouds.google_uri.clone_from(&url);
        settings.clouds.authorities = Some(trusted.to_owned());
        settings.outbound_time_max = timeout;
        settings.failures_max = 1;
    });
    let data =
        json!({"access_key_id": "AKIAIOSFODNN7EXAMPLE", "secret_access_key": "a".repeat(40)});
    let aws = json!({"id": "aws", "type": "aws", "max_ttl": 3600, "data": data}).to_string();
    assert_eq!(server.send_as("demo/admin", &Method::POST, "/issuers/demo", aws).await.status, 201);
    let mut policy = ROLES.to_owned();
    for (name, annotations, variables) in &services {
        writeln!(policy, "- !policy\n  id: conjur/{name}\n  body:").unwrap();
        let annotations = if annotations.is_empty() { "description: test" } else { *annotations };
        writeln!(policy, "  - !webservice {{annotations: {{{annotations}}}}}").unwrap();
        for (variable, _) in variables {
            writeln!(policy, "  - !variable {variable}").unwrap();
        }
        writeln!(
            policy,
            "- !permit {{roles: [!user alice, !host web, !host 123456789012/web], \
             privilege: authenticate, resource: !webservice conjur/{name}}}"
        )
        .unwrap();
    }
    server.load_policy("demo", &policy).await;
    for (name, _, variables) in &services {
        for (variable, value) in variables {
            server.set_variable(&format!("conjur/{name}/{variable}"), value).await;
        }
    }
    server
}

/// A server that returns one error for all requests.
async fn failing_server(
    host: &str,
    expiry_year: i32,
    status: u16,
    code: &'static str,
) -> MockIssuer {
    let own = create_ca_with("configured", KeyPair::generate().unwrap(), |params| {
        params.subject_alt_names =
            CertificateParams::new([host.to_owned()]).unwrap().subject_alt_names;
        params.not_after = date_time_ymd(expiry_year, 1, 1);
    });
    let mock = MockIssuer::with_certificate((own.pem(), certified_key(own.der(), own.key()))).await;
    let respond = move |_: &str, _: &str| (status, json!({"Error": {"Code": code}}));
    mock.set_response("*", MockResponse::Computed(Arc::new(respond)));
    mock
}

async fn assert_all_clients_report(server: &TestServer, status: u16, reason: &str) {
    for client in CLIENTS {
        // LDAP cannot read an HTTP response, but gets one only after accepting the certificate.
        let is_unreadable = client == Client::Ldap && reason.starts_with("returned");
        let status = if client == Client::JwksThroughVault {
            503
        } else if is_unreadable {
            502
        } else {
            status
        };
        // If the first request counted as a failed login, the second would get 429.
        for _ in 0..2 {
            let reply = client.call(server).await;
            let record = server.last_record().to_string();
            assert_eq!(reply.status, status, "{client:?}, {reason}: {record}");
            let is_explained = if is_unreadable {
                !record.contains("certificate")
            } else {
                record.contains(reason)
            };
            assert!(is_explained, "{client:?}, {reason}: {record}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn outage_of_another_server_is_never_the_fault_of_the_client() {
    let (patient, impatient) = (Duration::from_secs(15), Duration::from_millis(200));
    for (host, expiry_year, response, code, status, reason) in [
        ("localhost", 3000, 500, "InternalFailure", 502, "returned 500"),
        ("localhost", 3000, 503, "ServiceUnavailable", 503, "returned 503"),
        ("localhost", 3000, 429, "", 503, "returned 429"),
        ("localhost", 3000, 400, "Throttling", 503, "returned 429"),
        ("other.example", 3000, 503, "", 502, "not valid for name"),
        ("localhost", 2020, 503, "", 502, "CN=configured expired"),
    ] {
        let mock = failing_server(host, expiry_year, response, code).await;
        let server = start_node(mock.address.port(), &mock.ca_pem, patient).await;
        assert_all_clients_report(&server, status, reason).await;
    }
    let (trusted, closed) = (create_ca("unused").pem(), ClosedPort::new());
    let server = start_node(closed.number(), &trusted, patient).await;
    assert_all_clients_report(&server, 502, "Connection refused").await;
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let server = start_node(silent.local_addr().unwrap().port(), &trusted, impatient).await;
    assert_all_clients_report(&server, 504, "respon").await;
}
