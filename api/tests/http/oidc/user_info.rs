//! Claims that the provider returns only from its `UserInfo` endpoint.

use std::sync::Arc;

use http::StatusCode;
use serde_json::{Value, json};

use super::{ACCESS_TOKEN, OidcCodeFixture};
use crate::mocks::ClosedPort;
use crate::mocks::issuer::{MockIssuer, MockResponse};

async fn start_fixture() -> OidcCodeFixture {
    let fixture = start_with_defaults().await;
    fixture.set_variable("idp", "userinfo-groups", "true").await;
    fixture
}

async fn start_with_defaults() -> OidcCodeFixture {
    let fixture = OidcCodeFixture::new().await;
    let endpoint = format!("{}/userinfo", fixture.issuer.url);
    fixture.set_provider_metadata(&json!({"userinfo_endpoint": endpoint}));
    fixture.set_variable("idp", "groups-claim", "groups").await;
    fixture
}

fn set_user_info(fixture: &OidcCodeFixture, claims: Value) {
    let respond = move |authorization: &str, _body: &str| -> (u16, Value) {
        let is_valid = authorization.strip_prefix("Bearer ") == Some(ACCESS_TOKEN);
        if is_valid { (200, claims.clone()) } else { (401, json!({})) }
    };
    fixture.issuer.set_response("/userinfo", MockResponse::Computed(Arc::new(respond)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn user_info_supplies_only_the_claims_that_the_id_token_lacks() {
    let fixture = start_fixture().await;
    for (id_token, name_in_user_info, groups, requests) in [
        (json!({"groups": ["dev"]}), "unentitled", vec!["dev"], 0),
        (json!({"groups": []}), "unentitled", vec![], 0),
        (json!({}), "unentitled", vec!["ops"], 1),
        (json!({"preferred_username": null, "groups": ["dev"]}), "alice", vec!["dev"], 1),
        (json!({"preferred_username": null}), "alice", vec!["ops"], 1),
    ] {
        let claims =
            json!({"sub": "1", "preferred_username": name_in_user_info, "groups": ["ops"]});
        set_user_info(&fixture, claims);
        let before = fixture.issuer.request_count("/userinfo");
        let reply = fixture.log_in_with_claims(&id_token).await;
        fixture.server.assert_logged_in(&id_token.to_string(), &reply, "demo:user:alice");
        let record = fixture.server.last_record().to_string();
        let mut found = vec!["dev", "ops"];
        found.retain(|name| record.contains(&format!("idp/groups/{name}")));
        assert_eq!(found, groups, "{id_token}");
        assert_eq!(fixture.issuer.request_count("/userinfo") - before, requests, "{id_token}");
    }
    // Providers omit the claim for a user without groups.
    set_user_info(&fixture, json!({"sub": "1"}));
    assert_eq!(fixture.log_in_with_claims(&json!({})).await.status, StatusCode::OK);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn user_info_must_describe_the_same_subject_and_an_ordinary_user() {
    let fixture = start_fixture().await;
    for (subject, claims, status, reason) in [
        (json!("1"), json!({"sub": "2", "preferred_username": "alice"}), 401, "CONJ00035E"),
        (json!("1"), json!({"preferred_username": "alice"}), 401, "CONJ00035E"),
        (Value::Null, json!({"preferred_username": "alice"}), 401, "CONJ00035E"),
        (json!("1"), json!({"sub": "1"}), 401, "CONJ00013E"),
        (json!("1"), json!({"sub": "1", "preferred_username": "admin"}), 401, "CONJ00017E"),
        (json!("1"), json!({"sub": "1", "preferred_username": "host/job"}), 400, "CONJ00007E"),
    ] {
        let what = claims.to_string();
        set_user_info(&fixture, claims);
        let id_token = json!({"sub": subject, "preferred_username": null});
        let reply = fixture.log_in_with_claims(&id_token).await;
        fixture.server.assert_refused(&what, &reply, status, reason);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn user_info_outage_is_not_a_login_without_groups() {
    let fixture = start_fixture().await;
    for (what, response, status) in [
        ("an outage", MockResponse::Status(503), 503),
        ("throttling", MockResponse::Status(429), 503),
        ("a server error", MockResponse::Status(500), 502),
    ] {
        fixture.issuer.set_response("/userinfo", response);
        let reply = fixture.log_in_with_claims(&json!({})).await;
        fixture.server.assert_refused(what, &reply, status, "UserInfo");
    }
}

async fn assert_only_the_login_claim_is_required(
    fixture: &OidcCodeFixture,
    what: &str,
    status: u16,
) {
    let reply = fixture.log_in_with_claims(&json!({})).await;
    fixture.server.assert_logged_in(what, &reply, "demo:user:alice");
    assert!(!fixture.server.last_record().to_string().contains("idp/groups/"), "{what}");
    let reply = fixture.log_in_with_claims(&json!({"preferred_username": null})).await;
    fixture.server.assert_refused(what, &reply, status, "UserInfo");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn user_without_groups_logs_in_although_user_info_is_unusable() {
    let fixture = start_fixture().await;
    for (what, response, status) in [
        ("a rejected access token", MockResponse::Status(401), 502),
        ("no object", MockResponse::Json(json!("a.signed.response")), 502),
        ("too large", MockResponse::Oversized(300 << 10), 502),
        ("another subject", MockResponse::Json(json!({"sub": "2", "groups": ["ops"]})), 401),
    ] {
        fixture.issuer.set_response("/userinfo", response);
        assert_only_the_login_claim_is_required(&fixture, what, status).await;
    }
    let (closed, untrusted) = (ClosedPort::new(), MockIssuer::start().await);
    for server in [format!("https://{}", closed.address()), untrusted.url.clone()] {
        let fixture = start_fixture().await;
        fixture.set_provider_metadata(&json!({"userinfo_endpoint": format!("{server}/userinfo")}));
        assert_only_the_login_claim_is_required(&fixture, &server, 502).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn groups_come_from_user_info_only_on_request() {
    let fixture = start_with_defaults().await;
    set_user_info(&fixture, json!({"sub": "1", "preferred_username": "alice", "groups": ["ops"]}));
    for (setting, has_group) in [(None, false), (Some("true\n"), true), (Some("false"), false)] {
        if let Some(value) = setting {
            fixture.set_variable("idp", "userinfo-groups", value).await;
        }
        for id_token in [json!({}), json!({"preferred_username": null})] {
            let what = format!("{setting:?}, {id_token}");
            let reply = fixture.log_in_with_claims(&id_token).await;
            fixture.server.assert_logged_in(&what, &reply, "demo:user:alice");
            let record = fixture.server.last_record().to_string();
            assert_eq!(record.contains("idp/groups/ops"), has_group, "{what}");
        }
    }
}
