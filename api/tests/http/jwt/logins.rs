//! Tokens that log in, and the settings and status of services.

use std::time::Duration;

use http::{Method, StatusCode};
use serde_json::{Value, json};

use super::{
    claims_with, first_key, service_policy, start_fixture, start_fixture_with, valid_claims,
};
use crate::harness::{NOW, token_header};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn valid_tokens_log_their_hosts_in() {
    let fixture = start_fixture().await;
    for service in ["ci", "given", "aliased", "aud", "no-path", "nested"] {
        fixture.assert_logs_in(service, &first_key().token(&valid_claims())).await;
    }
    fixture
        .assert_logs_in(
            "provider",
            &first_key().token(&claims_with(&json!({"iss": fixture.issuer.url}))),
        )
        .await;
    fixture
        .assert_logs_in("aud", &first_key().token(&claims_with(&json!({"aud": ["x", "conclave"]}))))
        .await;
    // Without `audience`, tokens for any audience or for none are accepted.
    fixture.assert_logs_in("ci", &first_key().token(&claims_with(&json!({"aud": null})))).await;
    for absent in ["iat", "nbf", "jti", "sub"] {
        fixture
            .assert_logs_in("ci", &first_key().token(&claims_with(&json!({absent: null}))))
            .await;
    }
    // The issuer's clock may be slightly ahead.
    fixture
        .assert_logs_in(
            "ci",
            &first_key().token(&claims_with(&json!({"iat": NOW + 5, "nbf": NOW + 5}))),
        )
        .await;
    for algorithm in ["RS256", "RS384", "RS512"] {
        let header = json!({"alg": algorithm, "kid": "first"});
        fixture.assert_logs_in("ci", &first_key().sign(&header, &valid_claims())).await;
    }
    // Links to keys in the token's header are ignored.
    let header = json!({"alg": "RS256", "kid": "first", "jku": "https://evil.example/keys"});
    fixture.assert_logs_in("ci", &first_key().sign(&header, &valid_claims())).await;
    // All logins at a service share one fetch.
    assert_eq!(fixture.issuer.request_count("/.well-known/openid-configuration"), 1);

    // The audit record names the host.
    let record = {
        fixture.assert_logs_in("ci", &first_key().token(&valid_claims())).await;
        fixture.server.last_record()
    };
    assert_eq!(record["result"], "success");
    assert_eq!(record["user"], "demo:host:apps/web");
    let message = record["message"].as_str().unwrap();
    assert!(
        message.contains(
            "demo:host:apps/web successfully authenticated with authenticator authn-jwt service ci"
        ),
        "{message}"
    );

    // The path names the host, and its annotations must match the claims.
    let path = "/authn-jwt/url/demo/host%2Fapps%2Fweb/authenticate";
    let reply =
        fixture.server.post_form(path, format!("jwt={}", first_key().token(&valid_claims()))).await;
    assert_eq!(reply.status, StatusCode::OK);
    let path = "/authn-jwt/url/demo/robot/authenticate";
    let reply =
        fixture.server.post_form(path, format!("jwt={}", first_key().token(&valid_claims()))).await;
    assert_eq!(reply.status, StatusCode::OK);
    // The response may be base64, as after a login with an API key.
    let reply = fixture
        .server
        .send(
            &Method::POST,
            "/authn-jwt/ci/demo/authenticate",
            &[("accept-encoding", "base64")],
            format!("jwt={}", first_key().token(&valid_claims())),
        )
        .await;
    assert_eq!(reply.header("content-encoding"), "base64");
    // The access token works.
    let reply = fixture.try_token("ci", &first_key().token(&valid_claims())).await;
    let token = token_header(&reply.body);
    let reply =
        fixture.server.send(&Method::GET, "/whoami", &[("authorization", &token)], "").await;
    assert_eq!(reply.json()["username"], "host/apps/web");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn issuer_defaults_to_the_host_of_jwks_uri() {
    let fixture = start_fixture().await;
    fixture
        .assert_logs_in("by-host", &first_key().token(&claims_with(&json!({"iss": "localhost"}))))
        .await;
    for (iss, reason) in [(json!("https://idp.example"), "CONJ00035E"), (Value::Null, "CONJ00091E")]
    {
        let reply = fixture
            .try_token("by-host", &first_key().token(&claims_with(&json!({"iss": iss}))))
            .await;
        fixture.server.assert_refused(reason, &reply, 401, reason);
    }
    // A `ca-cert` that has no use, and a variable that is declared but has no value.
    for (service, reason) in [("given-ca", "ca-cert cannot be used"), ("unset", "CONJ00037E")] {
        let reply = fixture.try_token(service, &first_key().token(&valid_claims())).await;
        fixture.server.assert_refused(service, &reply, 401, reason);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn token_without_iss_is_accepted_if_the_settings_allow_it() {
    let fixture = start_fixture_with(|settings| settings.jwt_missing_issuer_ignored = true).await;
    fixture.assert_logs_in("ci", &first_key().token(&claims_with(&json!({"iss": null})))).await;
    let reply =
        fixture.try_token("ci", &first_key().token(&claims_with(&json!({"iss": "x"})))).await;
    fixture.server.assert_refused("another issuer", &reply, 401, "CONJ00035E");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn authenticator_enabled_in_settings_cannot_be_disabled_by_a_request() {
    let fixture = start_fixture().await;
    let path = "/authn-jwt/ci/demo";
    for enabled in ["enabled=true", "enabled=false"] {
        let reply = fixture.server.send_as("demo/admin", &Method::PATCH, path, enabled).await;
        assert_eq!(reply.status, StatusCode::NO_CONTENT, "{enabled}");
        fixture.assert_logs_in("ci", &first_key().token(&valid_claims())).await;
    }
    // Authenticators enabled by request are active in addition to those in the settings.
    fixture.server.load_policy("demo", &service_policy("switched", &[])).await;
    let on = "/authn-jwt/switched/demo";
    let reply = fixture.server.send_as("demo/admin", &Method::PATCH, on, "enabled=true").await;
    assert_eq!(reply.status, StatusCode::NO_CONTENT);
    let known = fixture.server.send(&Method::GET, "/authenticators", &[], "").await.json();
    let is_in_force = |name: &str| known["enabled"].as_array().unwrap().contains(&json!(name));
    assert!(is_in_force("authn-jwt/ci") && is_in_force("authn-jwt/switched"), "{known}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn follower_accepts_jwts_without_a_leader_until_its_state_is_stale() {
    let fixture = start_fixture().await;
    fixture.server.become_follower_without_leader();
    fixture.assert_logs_in("ci", &first_key().token(&valid_claims())).await;
    // A stale state may miss revocations, so it is not used.
    *fixture.server.consensus.age.lock().unwrap() = Some(Duration::from_hours(1));
    let reply = fixture.try_token("ci", &first_key().token(&valid_claims())).await;
    assert_eq!(reply.status, StatusCode::SERVICE_UNAVAILABLE);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn jwt_status_reports_configuration_errors() {
    let fixture = start_fixture().await;
    for (service, status, part) in [
        ("ci", 200, "\"ok\""),
        ("provider", 200, "\"ok\""),
        ("given", 200, "\"ok\""),
        ("no-source", 500, "CONJ00122E"),
        ("two-sources", 500, "jwks-uri and provider-uri cannot be defined simultaneously"),
        ("plain-http", 500, "CONJ00087E Failed to fetch JWKS from 'http://localhost/keys'"),
        ("userinfo", 500, "from '[REDACTED]'"),
        ("bad-ca", 500, "CONJ00079E"),
        ("other-ca", 500, "CONJ00087E"),
        ("given-no-issuer", 500, "CONJ00078E"),
        ("given-broken", 500, "CONJ00120E Failed to parse 'public-keys': Type can't be blank"),
        ("bad-identity", 500, "CONJ00117E"),
        ("bad-alias", 500, "CONJ00108E"),
        ("bad-enforced", 500, "CONJ00105E"),
        ("none", 404, "CONJ00005E"),
    ] {
        let reply = fixture.server.authenticator_status(&format!("authn-jwt/{service}")).await;
        assert_eq!(reply.status.as_u16(), status, "{service}: {}", reply.text());
        assert!(reply.text().contains(part), "{service}: {}", reply.text());
    }
    // A variable that is declared and has no value.
    fixture
        .server
        .load_policy("demo", "- !policy {id: conjur/authn-jwt/ci, body: [!variable audience]}\n")
        .await;
    let reply = fixture.server.authenticator_status("authn-jwt/ci").await;
    assert!(reply.text().contains("RequiredSecretMissing: CONJ00037E"), "{}", reply.text());
    let reply = fixture.try_token("ci", &first_key().token(&valid_claims())).await;
    fixture.server.assert_refused("no value", &reply, 401, "CONJ00037E");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn status_reports_malformed_claim_names_that_logins_tolerate() {
    let fixture = start_fixture().await;
    for (service, variable, value, expected) in [
        ("ci", "token-app-property", "a//b", "CONJ00117E"),
        ("enforcing", "enforced-claims", "ns,ref/", "CONJ00104E"),
        ("aliased", "claim-aliases", "where:n{s}", "CONJ00104E"),
        ("aliased", "claim-aliases", "where:https://acme.example/team", "\"ok\""),
        ("enforcing", "enforced-claims", "cognito:username", "\"ok\""),
    ] {
        fixture.set_variable(service, variable, value).await;
        let reply = fixture.server.authenticator_status(&format!("authn-jwt/{service}")).await;
        assert!(reply.text().contains(expected), "{value}: {}", reply.text());
    }
    let token = first_key().token(&claims_with(&json!({"a//b": "web"})));
    fixture.assert_logs_in("ci", &token).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn identity_path_needs_a_value_only_if_a_claim_names_the_host() {
    let fixture = start_fixture().await;
    let unset = "- !variable conjur/authn-jwt/url/identity-path\n\
                 - !variable conjur/authn-jwt/no-path/identity-path\n";
    fixture.server.load_policy("demo", unset).await;
    let token = first_key().token(&valid_claims());
    let path = "/authn-jwt/url/demo/host%2Fapps%2Fweb/authenticate";
    let reply = fixture.server.post_form(path, format!("jwt={token}")).await;
    assert_eq!(reply.status, StatusCode::OK, "{}", fixture.server.last_record());
    let reply = fixture.try_token("no-path", &token).await;
    fixture.server.assert_refused("a claim names the host", &reply, 401, "CONJ00037E");
}
