//! Vault's role names and their bounds, for services with keys and for those that only ask Kubernetes.

use http::{Method, StatusCode};
use serde_json::{Value, json};

use super::{claims_with, start_fixture};
use crate::harness::{NOW, Reply, TestServer};
use crate::mocks::issuer::keys;
use crate::mocks::kubernetes::MockKubernetes;

const JWT_ROLES: &str = r#"
- !host
  id: conjur/authn-jwt/url/roles/deploy
  annotations:
    authn-jwt-match/url/ns: '["dev", "pro*"]'
    authn-jwt-match/url/aud: '["conclave"]'
- !host {id: conjur/authn-jwt/url/roles/no-audience, annotations: {authn-jwt-match/url/ns: '["*"]'}}
- !host {id: conjur/authn-jwt/url/roles/off, annotations: {authn-jwt-match/url/ns: '["*"]', authn-jwt-match/url/aud: none}}
- !host {id: conjur/authn-jwt/url/roles/all-off, annotations: {authn-jwt-match/url/ns: none}}
- !host {id: conjur/authn-jwt/url/roles/malformed, annotations: {authn-jwt-match/url/ns: prod}}
- !host conjur/authn-jwt/url/roles/unbounded
- !grant
  role: !group conjur/authn-jwt/url/apps
  members:
  - !host conjur/authn-jwt/url/roles/deploy
  - !host conjur/authn-jwt/url/roles/no-audience
  - !host conjur/authn-jwt/url/roles/off
  - !host conjur/authn-jwt/url/roles/all-off
  - !host conjur/authn-jwt/url/roles/malformed
  - !host conjur/authn-jwt/url/roles/unbounded
"#;

const KUBERNETES: &str = r#"
- !policy
  id: conjur/authn-jwt/kubernetes-prod
  body:
  - !webservice {annotations: {authn-jwt/token_review: only, vault/default-role: shop}}
  - !webservice status
  - !variable kubernetes/api-url
  - !variable kubernetes/ca-cert
  - !variable kubernetes/service-account-token
  - !host
    id: roles/shop
    annotations:
      authn-jwt-match/kubernetes-prod/kubernetes.io/namespace: '["shop", "shop-*"]'
      authn-jwt-match/kubernetes-prod/kubernetes.io/serviceaccount/name: '["web"]'
  - !host
    id: roles/strict
    annotations:
      authn-jwt-match/kubernetes-prod/kubernetes.io/namespace: '["shop"]'
      authn-jwt-match/kubernetes-prod/aud: '["vault"]'
  - !permit
    roles: [!host roles/shop, !host roles/strict]
    privilege: authenticate
    resource: !webservice
"#;
const WEB: &str = "system:serviceaccount:shop:web";
const CLUSTER: &str = "https://kubernetes.default.svc";

async fn log_in(server: &TestServer, path: &str, role: &str, token: &str) -> Reply {
    server.post_vault_auth(&format!("{path}/login"), &json!({"role": role, "jwt": token})).await
}

/// The names of the checks that a dry run reports with this result.
async fn dry_run(
    server: &TestServer,
    service: &str,
    role: &str,
    token: &str,
    fits: bool,
) -> Vec<String> {
    let path = format!("/authn-jwt/{service}/demo/status");
    let form = format!("jwt={token}&login=host/conjur/authn-jwt/{service}/roles/{role}");
    let report = server.send_as("demo/admin", &Method::POST, &path, form).await.json();
    let steps = report["steps"].as_array().unwrap().iter().filter(|step| step["fits"] == fits);
    steps.map(|step| step["check"].as_str().unwrap().to_owned()).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn role_names_select_hosts_whose_bounds_apply_on_every_route() {
    let fixture = start_fixture().await;
    let server = &fixture.server;
    server.load_policy("demo", JWT_ROLES).await;
    let token = |changes: Value| keys()[0].token(&claims_with(&changes));
    let (good, staging) = (token(json!({})), token(json!({"ns": "staging"})));
    let reply = log_in(server, "url", "Deploy", &good).await;
    server.assert_logged_in("a role", &reply, "demo:host:conjur/authn-jwt/url/roles/deploy");
    let reply = log_in(server, "url", "apps/web", &good).await;
    server.assert_logged_in("a host", &reply, "demo:host:apps/web");
    for role in ["no-audience", "off"] {
        let reply = log_in(server, "url", role, &token(json!({"aud": null}))).await;
        assert_eq!(reply.status, StatusCode::OK, "{role}");
    }
    let for_others = token(json!({"aud": ["others"]}));
    for (role, token, reason) in [
        ("deploy", &staging, "CONJ00049E"),
        ("deploy", &for_others, "CONJ00049E"),
        ("no-audience", &good, "CONJ00035E"),
        ("off", &good, "CONJ00035E"),
        ("all-off", &good, "CONJ00099E"),
        ("malformed", &good, "CONJ00069E"),
        ("unbounded", &good, "CONJ00099E"),
        ("unknown", &good, "CONJ00007E"),
        ("", &good, "CONJ00098E"),
    ] {
        let reply = log_in(server, "url", role, token).await;
        server.assert_vault_refused(&reply, reason);
    }
    let path = "/authn-jwt/url/demo/host%2Fconjur%2Fauthn-jwt%2Furl%2Froles%2Fdeploy/authenticate";
    assert_eq!(server.post_form(path, format!("jwt={good}")).await.status, StatusCode::OK);
    let reply = server.post_form(path, format!("jwt={staging}")).await;
    server.assert_refused("Conjur's route", &reply, 401, "CONJ00049E");
    assert_eq!(dry_run(server, "url", "deploy", &staging, false).await, ["annotation ns"]);
    assert_eq!(dry_run(server, "url", "no-audience", &good, false).await, ["aud"]);
}

/// A role that accepts this issuer.
fn role_of_issuer(service: &str, name: &str, issuer: &str) -> String {
    format!(
        "- !host
  id: conjur/authn-jwt/{service}/roles/{name}
  annotations:
    authn-jwt-match/{service}/aud: '[\"conclave\"]'
    authn-jwt-match/{service}/iss: '[\"{issuer}\"]'
- !grant
  role: !group conjur/authn-jwt/{service}/apps
  member: !host conjur/authn-jwt/{service}/roles/{name}
"
    )
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bound_issuer_applies_in_addition_to_that_of_the_service() {
    let fixture = start_fixture().await;
    let server = &fixture.server;
    let roles = [("ours", "https://idp.*"), ("theirs", "https://other.example")];
    let policy = roles.map(|(name, issuer)| role_of_issuer("url", name, issuer)).concat();
    server.load_policy("demo", &policy).await;
    let [ours, theirs] = ["https://idp.example", "https://other.example"]
        .map(|issuer| keys()[0].token(&claims_with(&json!({"iss": issuer}))));
    let reply = log_in(server, "url", "ours", &ours).await;
    server.assert_logged_in(
        "the bound issuer",
        &reply,
        "demo:host:conjur/authn-jwt/url/roles/ours",
    );
    server.assert_vault_refused(&log_in(server, "url", "theirs", &ours).await, "CONJ00049E");
    server.assert_vault_refused(&log_in(server, "url", "theirs", &theirs).await, "CONJ00035E");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_vault_logins_try_every_static_key() {
    let fixture = start_fixture().await;
    let server = &fixture.server;
    let set = json!({"type": "jwks", "value": {"keys": [keys()[1].jwk(), keys()[0].jwk()]}});
    fixture.set_variable("given", "public-keys", &set.to_string()).await;
    server.load_policy("demo", &role_of_issuer("url", "job", "*")).await;
    let claims = claims_with(&json!({}));
    for header in [json!({"alg": "RS256"}), json!({"alg": "RS256", "kid": "unlisted"})] {
        let (token, foreign) = (keys()[0].sign(&header, &claims), keys()[2].sign(&header, &claims));
        let reply = log_in(server, "given", "apps/web", &token).await;
        server.assert_logged_in("a static key", &reply, "demo:host:apps/web");
        let reply = log_in(server, "given", "apps/web", &foreign).await;
        server.assert_vault_refused(&reply, "CONJ00035E");
        server.assert_vault_refused(&log_in(server, "url", "job", &token).await, "CONJ00035E");
        let reply = fixture.try_token("given", &token).await;
        server.assert_refused("Conjur's route", &reply, 401, "CONJ00035E");
        let passed = dry_run(server, "given", "job", &token, true).await;
        assert!(passed.contains(&"signature".to_owned()), "{passed:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn own_cluster_does_not_verify_tokens_for_the_service_of_another() {
    let own = MockKubernetes::start().await;
    let mounted = tempfile::tempdir().unwrap();
    std::fs::write(mounted.path().join("token"), "the-token").unwrap();
    std::fs::write(mounted.path().join("ca.crt"), &own.ca_pem).unwrap();
    let server = TestServer::with_outbound_calls(|settings| {
        settings.authenticators = vec!["authn-jwt/kubernetes-prod".to_owned()];
        settings.kubernetes.api_url = Some(own.url.clone());
        settings.kubernetes.service_account = mounted.path().to_owned();
    });
    server.load_policy("demo", KUBERNETES).await;
    let token = keys()[0].token(&json!({"sub": WEB, "aud": [CLUSTER], "exp": NOW + 600}));
    own.issue_token(&token, WEB, &[CLUSTER]);
    let api_url = "conjur/authn-jwt/kubernetes-prod/kubernetes/api-url";
    server.set_variable(api_url, own.url.as_str()).await;
    assert_eq!(log_in(&server, "kubernetes/prod", "shop", &token).await.status, StatusCode::OK);
    let other = crate::mocks::ClosedPort::new();
    server.set_variable(api_url, format!("https://{}", other.address()).as_str()).await;
    let reply = log_in(&server, "kubernetes/prod", "shop", &token).await;
    server.assert_vault_refused(&reply, "kubernetes/api-url");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn load_warns_about_bounds_that_are_malformed_or_ignored() {
    let server = TestServer::new();
    for (at, (kind, name, value, count)) in [
        ("host", "ci/a/b", r#"["main"]"#, 0),
        ("host", "ci/ref", "none", 0),
        ("host", "ci/ref", "main", 1),
        ("host", "ci/iss", r#"["me"]"#, 0),
        ("host", "ci/jti", r#"["me"]"#, 1),
        ("host", "ref", r#"["main"]"#, 1),
        ("layer", "ci/ref", r#"["main"]"#, 1),
    ]
    .into_iter()
    .enumerate()
    {
        let name = format!("authn-jwt-match/{name}");
        let text = format!("- !{kind} {{id: r{at}, annotations: {{{name}: '{value}'}}}}");
        let reply =
            server.send_as("demo/admin", &Method::POST, "/policies/demo/policy/root", text).await;
        assert_eq!(reply.status, StatusCode::CREATED, "{}", reply.text());
        let warnings = reply.json()["warnings"].as_array().cloned().unwrap_or_default();
        let naming = warnings.iter().filter(|warning| warning.as_str().unwrap().contains(&name));
        assert_eq!(naming.count(), count, "{}", reply.text());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn token_review_alone_verifies_projected_and_legacy_tokens() {
    let cluster = MockKubernetes::start().await;
    let server = TestServer::with_outbound_calls(|settings| {
        settings.authenticators = vec!["authn-jwt/kubernetes-prod".to_owned()];
    });
    server.load_policy("demo", KUBERNETES).await;
    for (name, value) in [
        ("api-url", cluster.url.as_str()),
        ("ca-cert", cluster.ca_pem.as_str()),
        ("service-account-token", "the-token"),
    ] {
        let id = format!("conjur/authn-jwt/kubernetes-prod/kubernetes/{name}");
        server.set_variable(&id, value).await;
    }
    let issue = |subject: &str, audience: &str| {
        let token = keys()[0].token(&json!({"sub": subject, "aud": [audience], "exp": NOW + 600}));
        cluster.issue_token(&token, subject, &[audience]);
        token
    };
    let (usual, for_vault) = (issue(WEB, CLUSTER), issue(WEB, "vault"));
    let legacy = json!({
        "iss": "kubernetes/serviceaccount", "sub": WEB,
        "kubernetes.io/serviceaccount/namespace": "shop",
        "kubernetes.io/serviceaccount/service-account.name": "web",
    });
    let legacy = keys()[0].sign(&json!({"alg": "RS256", "kid": ""}), &legacy);
    cluster.issue_token(&legacy, WEB, &[CLUSTER]);
    for (role, token, host) in [
        ("shop", &usual, "shop"),
        ("shop", &legacy, "shop"),
        ("", &for_vault, "shop"),
        ("strict", &for_vault, "strict"),
    ] {
        let reply = log_in(&server, "kubernetes/prod", role, token).await;
        let host = format!("demo:host:conjur/authn-jwt/kubernetes-prod/roles/{host}");
        server.assert_logged_in(role, &reply, &host);
    }
    let unknown = keys()[2].token(&json!({"sub": WEB}));
    let of_other = keys()[0].token(&json!({"sub": WEB, "jti": "other"}));
    cluster.issue_token(&of_other, "system:serviceaccount:shop:db", &[CLUSTER]);
    let elsewhere = issue("system:serviceaccount:bank:web", CLUSTER);
    let of_person = issue("alice", CLUSTER);
    for (role, token, reason) in [
        ("shop", &unknown, "TokenReview failed"),
        ("shop", &of_other, "TokenReview failed"),
        ("shop", &elsewhere, "CONJ00049E"),
        ("shop", &of_person, "CONJ00035E"),
        ("strict", &usual, "CONJ00049E"),
        ("strict", &legacy, "CONJ00051E"),
    ] {
        let reply = log_in(&server, "kubernetes/prod", role, token).await;
        server.assert_vault_refused(&reply, reason);
    }
    let service = "kubernetes-prod";
    assert_eq!(dry_run(&server, service, "shop", &legacy, false).await, Vec::<String>::new());
    assert_eq!(dry_run(&server, service, "shop", &unknown, false).await, ["token_review"]);
    let passed = dry_run(&server, service, "shop", &unknown, true).await;
    assert!(!passed.iter().any(|check| check.starts_with("annotation")), "{passed:?}");

    // Keys that are declared but missing do not leave the decision to the cluster.
    server.load_policy("demo", "- !variable conjur/authn-jwt/kubernetes-prod/public-keys").await;
    let reply = log_in(&server, "kubernetes/prod", "shop", &usual).await;
    server.assert_vault_refused(&reply, "CONJ00122E");
}

/// OpenBao decides each of these cases in the same way.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bounds_match_the_type_and_the_place_of_a_claim() {
    let fixture = start_fixture().await;
    let server = &fixture.server;
    let cases = [
        ("a", json!([7]), json!({"a": 7}), vec![json!({"a": "7"}), json!({"a": [7]})]),
        ("a", json!(["7"]), json!({"a": ["7"]}), vec![json!({"a": 7}), json!({"a": [["7"]]})]),
        ("a", json!([true]), json!({"a": [true]}), vec![json!({"a": "true"})]),
        ("a", json!(["*"]), json!({"a": "true"}), vec![json!({"a": true}), json!({"a": 7})]),
        ("a/b", json!(["x"]), json!({"a": {"b": "x"}}), vec![json!({"a/b": "x"})]),
        ("a~1b", json!(["x"]), json!({"a/b": "x"}), vec![json!({"a": {"b": "x"}})]),
        ("a/0", json!(["x"]), json!({"a": ["x"]}), vec![json!({"a": ["y", "x"]})]),
    ];
    for (at, (claim, bound, accepted, refused)) in cases.into_iter().enumerate() {
        let policy = format!(
            "- !host
  id: conjur/authn-jwt/url/roles/r{at}
  annotations:
    authn-jwt-match/url/aud: '[\"conclave\"]'
    authn-jwt-match/url/{claim}: '{bound}'
- !grant {{role: !group conjur/authn-jwt/url/apps, member: !host conjur/authn-jwt/url/roles/r{at}}}"
        );
        server.load_policy("demo", &policy).await;
        for (claims, status) in refused.iter().map(|one| (one, 400)).chain([(&accepted, 200)]) {
            let token = keys()[0].token(&claims_with(claims));
            let reply = log_in(server, "url", &format!("r{at}"), &token).await;
            assert_eq!(reply.status.as_u16(), status, "{claim}: {bound} with {claims}");
        }
    }
}
