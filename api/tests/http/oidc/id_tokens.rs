//! Logins with ID tokens, and a provider whose metadata says where its keys are.

use http::{Method, StatusCode};
use serde_json::{Value, json};

use super::subject;
use crate::harness::authenticators::with_changes;
use crate::harness::{NOW, Reply, TestServer};
use crate::mocks::issuer::{MockIssuer, MockResponse, keys};

const POLICY: &str = "
- !user alice
- !user {id: fenced, restricted_to: [10.1.0.0/16]}
- !user unentitled
- !host machine
- !policy
  id: conjur/authn-oidc/idp
  body:
  - !webservice
  - !variable provider-uri
  - !variable id-token-user-property
  - !variable ca-cert
- !permit
  roles: [!user alice, !user fenced, !user admin, !host machine]
  privileges: [read, authenticate]
  resource: !webservice conjur/authn-oidc/idp
";

pub(crate) struct OidcFixture {
    server: TestServer,
    pub(crate) issuer: MockIssuer,
}

impl OidcFixture {
    pub(crate) async fn new() -> Self {
        let issuer = MockIssuer::start().await;
        issuer.publish_keys(&[&keys()[0]]);
        let server = TestServer::with_outbound_calls(|settings| {
            settings.authenticators = vec!["authn-oidc/idp".to_owned()];
        });
        server.load_policy("demo", POLICY).await;
        let fixture = Self { server, issuer };
        for (variable, value) in [
            ("provider-uri", fixture.issuer.url.as_str()),
            ("id-token-user-property", "preferred_username"),
            ("ca-cert", fixture.issuer.ca_pem.as_str()),
        ] {
            fixture.set_variable(variable, value).await;
        }
        fixture
    }

    pub(crate) async fn set_variable(&self, variable: &str, value: &str) {
        self.server.set_variable(&format!("conjur/authn-oidc/idp/{variable}"), value).await;
    }

    /// A valid token with changes; null removes a claim.
    pub(crate) fn token(&self, changes: &Value) -> String {
        let claims = json!({
            "iss": self.issuer.url, "aud": "conclave", "sub": subject(changes), "exp": NOW + 300, "iat": NOW,
            "preferred_username": "alice",
        });
        keys()[0].token(&with_changes(claims, changes))
    }

    async fn post(&self, headers: &[(&str, &str)], body: String) -> Reply {
        self.server.send(&Method::POST, "/authn-oidc/idp/demo/authenticate", headers, body).await
    }

    pub(crate) async fn try_token(&self, token: &str) -> Reply {
        self.post(&[], format!("id_token={token}")).await
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn valid_id_tokens_log_in_and_invalid_ones_are_refused() {
    let fixture = OidcFixture::new().await;
    let token = fixture.token(&json!({}));
    assert_eq!(fixture.try_token(&token).await.status, StatusCode::OK);
    let record = fixture.server.last_record();
    assert_eq!(record["user"], "demo:user:alice");
    let header = format!("Bearer {token}");
    let reply = fixture.post(&[("authorization", &header)], String::new()).await;
    assert_eq!(reply.status, StatusCode::OK);
    let host = fixture.token(&json!({"preferred_username": "host/machine"}));
    assert_eq!(fixture.try_token(&host).await.status, StatusCode::OK);

    for (what, body) in [("no body", ""), ("another field", "jwt=x"), ("empty", "id_token=")] {
        let reply = fixture.post(&[], body.to_owned()).await;
        fixture.server.assert_refused(what, &reply, 400, "CONJ00009E");
    }
    for (what, changes, status, reason) in [
        ("expired", json!({"exp": NOW - 1}), 401, "CONJ00016E"),
        ("no exp", json!({"exp": null}), 401, "CONJ00091E"),
        ("another issuer", json!({"iss": "https://evil.example"}), 401, "configured issuer"),
        ("no issuer", json!({"iss": null}), 401, "CONJ00091E"),
        ("of tomorrow", json!({"iat": NOW + 86400}), 401, "is in the future"),
        ("no login", json!({"preferred_username": null}), 401, "CONJ00013E"),
        ("an empty login", json!({"preferred_username": " "}), 401, "CONJ00013E"),
        ("a login that is a list", json!({"preferred_username": ["alice"]}), 401, "CONJ00013E"),
        ("admin", json!({"preferred_username": "admin"}), 401, "CONJ00017E"),
        ("admin by its kind", json!({"preferred_username": "user/admin"}), 401, "CONJ00017E"),
        ("nobody", json!({"preferred_username": "nobody"}), 401, "CONJ00007E"),
        ("a group", json!({"preferred_username": "group/x"}), 401, "CONJ00007E"),
        ("from elsewhere", json!({"preferred_username": "fenced"}), 401, "CONJ00003E"),
        ("not entitled", json!({"preferred_username": "unentitled"}), 403, "CONJ00006E"),
    ] {
        let reply = fixture.try_token(&fixture.token(&changes)).await;
        fixture.server.assert_refused(what, &reply, status, reason);
    }
    let foreign = keys()[2].sign(
        &json!({"alg": "RS256", "kid": "first"}),
        &json!({"iss": fixture.issuer.url, "exp": NOW + 300, "preferred_username": "alice"}),
    );
    let reply = fixture.try_token(&foreign).await;
    fixture.server.assert_refused("a foreign key", &reply, 401, "CONJ00035E");
    // The audience is checked if `client-id` is declared.
    let declared = "- !policy\n  id: conjur/authn-oidc/idp\n  body:\n  - !variable client-id\n";
    fixture.server.load_policy("demo", declared).await;
    let reply = fixture.try_token(&token).await;
    fixture.server.assert_refused("declared, and not set", &reply, 401, "CONJ00037E");
    fixture.set_variable("client-id", "another").await;
    let reply = fixture.try_token(&token).await;
    fixture.server.assert_refused("for others", &reply, 401, "expected audience");
    fixture.set_variable("client-id", "conclave").await;
    assert_eq!(fixture.try_token(&token).await.status, StatusCode::OK);
    fixture.server.assert_refused_logins_at_least(20);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn oidc_status_reports_a_wrong_issuer_or_provider_uri() {
    let fixture = OidcFixture::new().await;
    let status = async || fixture.server.authenticator_status("authn-oidc/idp").await.text();
    fixture.server.load_policy("demo", "- !webservice conjur/authn-oidc/idp/status\n").await;
    assert_eq!(status().await, "{\"status\":\"ok\"}");
    let document = json!({"issuer": "https://evil.example", "jwks_uri": "https://evil.example"});
    fixture.issuer.set_response("/.well-known/openid-configuration", MockResponse::Json(document));
    assert!(status().await.contains("CONJ00011E"));
    fixture.set_variable("provider-uri", "http://localhost").await;
    assert!(status().await.contains("https://"));
    fixture.set_variable("id-token-user-property", "1\t2").await;
    fixture.set_variable("provider-uri", &fixture.issuer.url).await;
    assert!(status().await.contains("is not a valid claim name"));
}
