//! `TokenReview`: the Kubernetes cluster confirms each token. Valid tokens, tokens that the cluster
//! rejects, and clusters that fail.

use std::time::Duration;

use http::{Method, StatusCode};
use serde_json::{Value, json};

use crate::harness::authenticators::with_changes;
use crate::harness::pki::ca_and_server_certificate;
use crate::harness::{NOW, Reply, TestServer};
use crate::mocks::issuer::keys;
use crate::mocks::kubernetes::MockKubernetes;

const SUBJECT: &str = "system:serviceaccount:shop:web";
const AUDIENCE: &str = "conclave";
const POLICY: &str = "
- !policy
  id: conjur/authn-jwt/pods
  body:
  - !webservice {annotations: {authn-jwt/token_review: true}}
  - !webservice status
  - !variable public-keys
  - !variable issuer
  - !variable audience
  - !variable token-app-property
  - !variable kubernetes/api-url
  - !variable kubernetes/ca-cert
  - !variable kubernetes/service-account-token
  - !group apps
  - !permit {role: !group apps, privileges: [read, authenticate], resource: !webservice}
- !host {id: web, annotations: {authn-jwt/pods/kubernetes.io/namespace: shop}}
- !host {id: idle, annotations: {authn-jwt/pods/kubernetes.io/namespace: shop}}
- !grant {role: !group conjur/authn-jwt/pods/apps, member: !host web}
";

struct TokenReviewFixture {
    server: TestServer,
    cluster: MockKubernetes,
}

impl TokenReviewFixture {
    async fn new() -> Self {
        let cluster = MockKubernetes::start().await;
        let server = TestServer::with_outbound_calls(|settings| {
            settings.authenticators = vec!["authn-jwt/pods".to_owned()];
        })
        .with_secrets(&["the-token"]);
        server.load_policy("demo", POLICY).await;
        let fixture = Self { server, cluster };
        let public_keys = json!({"type": "jwks", "value": {"keys": [keys()[0].jwk()]}}).to_string();
        for (variable, value) in [
            ("public-keys", public_keys.as_str()),
            ("issuer", "https://kubernetes.default.svc"),
            ("audience", AUDIENCE),
            ("token-app-property", "host"),
            ("kubernetes/api-url", &fixture.cluster.url),
            ("kubernetes/ca-cert", &fixture.cluster.ca_pem),
            ("kubernetes/service-account-token", "the-token"),
        ] {
            fixture.set_variable(variable, value).await;
        }
        fixture
    }

    async fn set_variable(&self, variable: &str, value: &str) {
        self.server.set_variable(&format!("conjur/authn-jwt/pods/{variable}"), value).await;
    }

    async fn patch_policy(&self, policy: &str) {
        let path = "/policies/demo/policy/root";
        let reply =
            self.server.send_as("demo/admin", &Method::PATCH, path, policy.to_owned()).await;
        assert_eq!(reply.status, StatusCode::CREATED, "{}", reply.text());
    }

    async fn authenticate(&self, token: &str) -> Reply {
        self.server.post_form("/authn-jwt/pods/demo/authenticate", format!("jwt={token}")).await
    }
}

async fn service_status(fixture: &TokenReviewFixture) -> String {
    fixture.server.authenticator_status("authn-jwt/pods").await.text()
}

/// A pod's token with a valid signature, valid times and valid claims.
fn token(changes: &Value) -> String {
    let claims = json!({
        "iss": "https://kubernetes.default.svc", "aud": [AUDIENCE], "sub": SUBJECT, "exp": NOW + 3600,
        "iat": NOW, "host": "web", "kubernetes.io": {"namespace": "shop", "pod": {"name": "web-1"}},
    });
    keys()[0].token(&with_changes(claims, changes))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reviewed_token_is_accepted_until_its_pod_is_gone() {
    let fixture = TokenReviewFixture::new().await;
    assert_eq!(service_status(&fixture).await, "{\"status\":\"ok\"}");
    let good = token(&json!({}));
    fixture.cluster.issue_token(&good, SUBJECT, &[AUDIENCE, "others"]);
    fixture.cluster.take_requests();
    assert_eq!(
        fixture.authenticate(&good).await.status,
        StatusCode::OK,
        "{:?}",
        fixture.server.audit_records().pop()
    );
    assert_eq!(
        fixture.cluster.take_requests(),
        ["POST /apis/authentication.k8s.io/v1/tokenreviews"]
    );
    // Also on a follower without a leader.
    fixture.server.become_follower_without_leader();
    assert_eq!(fixture.authenticate(&good).await.status, StatusCode::OK);
    fixture.cluster.revoke_token(&good);
    let reply = fixture.authenticate(&good).await;
    fixture.server.assert_refused(
        "its pod is gone",
        &reply,
        401,
        "service account token has been invalidated",
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tokens_rejected_by_token_review_are_refused() {
    let fixture = TokenReviewFixture::new().await;
    check_tokens_that_the_cluster_rejects(&fixture).await;
    check_tokens_that_the_server_rejects(&fixture).await;
    let good = token(&json!({}));
    fixture.cluster.issue_token(&good, SUBJECT, &[AUDIENCE]);
    check_failing_clusters(&fixture, &good).await;
    let unclear =
        "- !webservice {id: conjur/authn-jwt/pods, annotations: {authn-jwt/token_review: maybe}}";
    fixture.patch_policy(unclear).await;
    fixture.server.assert_refused(
        "a setting that is none",
        &fixture.authenticate(&good).await,
        401,
        "must be true, false or only",
    );
    assert!(service_status(&fixture).await.contains("must be true, false or only"));
    fixture.patch_policy(&unclear.replace("maybe", "false")).await;
    fixture.cluster.take_requests();
    assert_eq!(fixture.authenticate(&good).await.status, StatusCode::OK);
    assert_eq!(fixture.cluster.take_requests(), Vec::<String>::new(), "the review is turned off");
    fixture.server.assert_refused_logins_at_least(20);
}

/// Tokens that the cluster never issued, or issued for others or to another account.
async fn check_tokens_that_the_cluster_rejects(fixture: &TokenReviewFixture) {
    let never = token(&json!({"jti": "1"}));
    let reply = fixture.authenticate(&never).await;
    fixture.server.assert_refused(
        "one it never gave out",
        &reply,
        401,
        "the token is no longer valid",
    );
    let others = token(&json!({"jti": "2"}));
    fixture.cluster.issue_token(&others, SUBJECT, &["others"]);
    let reply = fixture.authenticate(&others).await;
    fixture.server.assert_refused("one for others", &reply, 401, "token audiences are not wanted");
    let another = token(&json!({"jti": "3"}));
    fixture.cluster.issue_token(&another, "system:serviceaccount:shop:db", &[AUDIENCE]);
    let reply = fixture.authenticate(&another).await;
    fixture.server.assert_refused(
        "another's",
        &reply,
        401,
        "the token belongs to 'system:serviceaccount:shop:db'",
    );
    let nobody = token(&json!({"sub": null}));
    fixture.cluster.issue_token(&nobody, SUBJECT, &[AUDIENCE]);
    fixture.server.assert_refused(
        "nobody's",
        &fixture.authenticate(&nobody).await,
        401,
        "the token belongs to 'system:",
    );
    // A cluster that ignores audiences.
    let good = token(&json!({}));
    let blind = json!({"status": {"authenticated": true, "user": {"username": SUBJECT}}});
    let nameless = json!({"status": {"authenticated": true, "audiences": [AUDIENCE]}});
    fixture
        .cluster
        .set_behavior(|behavior| behavior.fixed_response = Some((201, nameless.to_string())));
    fixture.server.assert_refused(
        "nobody's, and nobody is named",
        &fixture.authenticate(&nobody).await,
        401,
        "the token belongs to ''",
    );
    fixture
        .cluster
        .set_behavior(|behavior| behavior.fixed_response = Some((201, blind.to_string())));
    fixture.server.assert_refused(
        "no audiences",
        &fixture.authenticate(&good).await,
        401,
        "the token is for another audience",
    );
    assert!(
        service_status(fixture).await.contains("accepted an invalid token"),
        "{}",
        service_status(fixture).await
    );
    fixture.cluster.set_behavior(|behavior| behavior.fixed_response = None);
}

/// They are not sent to the cluster.
async fn check_tokens_that_the_server_rejects(fixture: &TokenReviewFixture) {
    // Tokens that the server itself refuses are not sent to the cluster.
    let idle = token(&json!({"host": "idle"}));
    fixture.cluster.issue_token(&idle, SUBJECT, &[AUDIENCE]);
    fixture.cluster.take_requests();
    for (what, token, status, reason) in [
        ("not entitled", idle, 403, "CONJ00006E"),
        ("nobody", token(&json!({"host": "ghost"})), 401, "CONJ00007E"),
        ("another namespace", token(&json!({"kubernetes.io": {"namespace": "x"}})), 401, "CONJ000"),
        ("another audience", token(&json!({"aud": "x"})), 401, "expected audience"),
        ("a foreign key", keys()[2].token(&json!({"exp": NOW + 60})), 401, "CONJ00035E"),
    ] {
        fixture.server.assert_refused(what, &fixture.authenticate(&token).await, status, reason);
    }
    assert_eq!(fixture.cluster.take_requests(), Vec::<String>::new());
}

/// Clusters that return no usable review.
async fn check_failing_clusters(fixture: &TokenReviewFixture, good: &str) {
    for (what, answer, status, reason) in [
        ("no JSON", (200, "?".to_owned()), 502, "is not a TokenReview object"),
        ("no status", (201, "{}".to_owned()), 502, "is not a TokenReview object"),
        ("an error", (500, "{}".to_owned()), 502, "the server returned 500"),
        ("accepted", (202, "{}".to_owned()), 502, "the server returned 202"),
    ] {
        fixture.cluster.set_behavior(|behavior| behavior.fixed_response = Some(answer));
        fixture.server.assert_refused(what, &fixture.authenticate(good).await, status, reason);
        assert!(
            service_status(fixture).await.contains(reason),
            "{what}: {}",
            service_status(fixture).await
        );
    }
    fixture.cluster.set_behavior(|behavior| {
        behavior.fixed_response = None;
        behavior.forbidden.insert("tokenreviews");
    });
    fixture.server.assert_refused(
        "no right",
        &fixture.authenticate(good).await,
        502,
        "check the service account's role",
    );
    assert!(service_status(fixture).await.contains("check the service account's role"));
    fixture.cluster.set_behavior(|behavior| {
        behavior.forbidden.clear();
        behavior.delay = Some(Duration::from_secs(30));
    });
    fixture.server.assert_refused(
        "slow",
        &fixture.authenticate(good).await,
        504,
        "no response within",
    );
    fixture.cluster.set_behavior(|behavior| behavior.delay = None);
    fixture.set_variable("kubernetes/ca-cert", &ca_and_server_certificate().0).await;
    fixture.server.assert_refused("another CA", &fixture.authenticate(good).await, 502, "TLS");
    fixture.set_variable("kubernetes/ca-cert", "nonsense").await;
    fixture.server.assert_refused("no CA", &fixture.authenticate(good).await, 401, "CONJ00154E");
    fixture.set_variable("kubernetes/ca-cert", &fixture.cluster.ca_pem).await;
    fixture.cluster.set_token("another");
    fixture.server.assert_refused(
        "not known there",
        &fixture.authenticate(good).await,
        502,
        "check the service account's token",
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn login_gets_503_when_too_many_wait_for_token_reviews() {
    let fixture = TokenReviewFixture::new().await;
    let good = token(&json!({}));
    fixture.cluster.issue_token(&good, SUBJECT, &[AUDIENCE]);
    fixture.cluster.set_behavior(|behavior| behavior.delay = Some(Duration::from_secs(1)));
    let together = (0..80).map(|_| fixture.authenticate(&good));
    let replies = futures::future::join_all(together).await;
    fixture.server.assert_overloaded(&replies, 16, "for the Kubernetes TokenReview API");
}
