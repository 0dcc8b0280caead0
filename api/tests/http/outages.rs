//! Every client that a request calls against every fault of the shared table. Databases, backup stores, syslog and
//! the Vault CA provider are tested against the same table in their own crates.

use std::fmt::Write as _;
use std::sync::Arc;
use std::time::Duration;

use conclave_toolbox::outages::{AWS_THROTTLING, FAULTS, FailingServer, Fault, Protocol};
use http::Method;
use serde_json::{Value, json};

use crate::harness::pki::create_ca;
use crate::harness::{NOW, Reply, TestServer};
use crate::mocks::issuer::keys;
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
    for fault in FAULTS.into_iter().chain([AWS_THROTTLING]) {
        let (status, reason) = match fault {
            Fault::Status(503) => (503, "returned 503".to_owned()),
            Fault::Status(429) | AWS_THROTTLING => (503, "returned 429".to_owned()),
            Fault::Status(status) => (502, format!("returned {status}")),
            Fault::WrongName => (502, "not valid for name".to_owned()),
            Fault::Expired => (502, "CN=configured expired".to_owned()),
            Fault::Closed => (502, "Connection refused".to_owned()),
            Fault::Silent => (504, "respon".to_owned()),
        };
        let timeout = Duration::from_millis(if fault == Fault::Silent { 200 } else { 15_000 });
        let other = FailingServer::start(Protocol::Https, fault).unwrap();
        let server = start_node(other.port, &other.certificate, timeout).await;
        assert_all_clients_report(&server, status, &reason).await;
    }
}
