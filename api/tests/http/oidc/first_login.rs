//! A first login binds a declared user to its subject, or creates the user.

use conclave_api_types::mfa::PROVIDER_NOT_TRUSTED;
use http::Method;
use serde_json::{Value, json};

use super::{LoginState, OidcCodeFixture, POLICY, parse_query, vault_cli};
use crate::harness::console::{self, PAGE, cookie};

const PEOPLE: &str = "/policies/demo/policy/people";
const OPS: &str = "!group conjur/authn-oidc/idp/groups/ops";

fn claims(subject: &str, name: &str) -> Value {
    json!({ "sub": subject, "preferred_username": name, "groups": ["ops"] })
}

/// `statement` is `permit` or `deny`.
fn privilege(statement: &str) -> String {
    format!(
        "- !{statement} {{role: {OPS}, privilege: authenticate, resource: !webservice conjur/authn-oidc/idp}}"
    )
}

async fn opt_in(fixture: &OidcCodeFixture) {
    let annotated = "- !webservice {annotations: {oidc/create-users-in: people}}\n";
    let text = format!(
        "{}- !policy people\n{}",
        POLICY.replacen("- !webservice\n", annotated, 1),
        privilege("permit")
    );
    fixture.server.succeed_as("admin", Method::PUT, "/policies/demo/policy/root", &text).await;
}

async fn start() -> OidcCodeFixture {
    let fixture = OidcCodeFixture::new().await;
    fixture.set_variable("idp", "groups-claim", "groups").await;
    fixture.server.update_root(&privilege("permit")).await;
    fixture
}

/// The user that logs in, or the status of the refusal.
async fn log_in(fixture: &OidcCodeFixture, subject: &str, name: &str) -> String {
    let reply = fixture.log_in_with_claims(&claims(subject, name)).await;
    if reply.status != 200 {
        return reply.status.as_str().to_owned();
    }
    fixture.server.last_record()["user"].as_str().unwrap().replace("demo:user:", "")
}

async fn has_carol(fixture: &OidcCodeFixture) -> bool {
    let uri = "/resources/demo/user/carol@people";
    fixture.server.send_as("demo/admin", &Method::GET, uri, "").await.status == 200
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn declared_user_follows_its_subject_until_it_is_rebound() {
    let fixture = start().await;
    for (own, other) in [("1", "2"), ("2", "1")] {
        assert_eq!(log_in(&fixture, own, "alice").await, "alice");
        assert_eq!(log_in(&fixture, own, "renamed").await, "alice");
        assert_eq!(log_in(&fixture, other, "alice").await, "401");
        fixture.server.release_binding("authn-oidc/idp", "rebind", "user:alice").await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_claim_can_identify_the_person() {
    for (setting, claim, stranger) in
        [("auto", "oid", 401), ("staff", "staff", 401), ("none", "oid", 200)]
    {
        let fixture = start().await;
        let text = format!(
            "- !webservice {{id: conjur/authn-oidc/idp, owner: !policy conjur/authn-oidc/idp, \
             annotations: {{oidc/id-claim: {setting}}}}}"
        );
        fixture.server.update_root(&text).await;
        for (subject, id, status) in [("1", "a", 200), ("2", "a", 200), ("1", "b", stranger)] {
            let mut token = claims(subject, "alice");
            token["tid"] = "tenant".into();
            token[claim] = id.into();
            assert_eq!(
                fixture.log_in_with_claims(&token).await.status,
                status,
                "{setting}: {token}"
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_subject_with_a_permitted_group_gets_one_user_if_the_service_opts_in() {
    let fixture = start().await;
    assert_eq!(log_in(&fixture, "2", "carol").await, "400");
    opt_in(&fixture).await;
    let outsider = json!({ "sub": "2", "preferred_username": "carol", "groups": ["dev"] });
    assert_eq!(fixture.log_in_with_claims(&outsider).await.status, 403);
    assert!(!has_carol(&fixture).await);
    for (subject, name, result) in [
        ("2", "carol", "carol@people"),
        ("2", "renamed", "carol@people"),
        ("3", "carol", "carol-2@people"),
        ("1", "alice", "alice"),
        ("4", "unentitled", "403"),
    ] {
        assert_eq!(log_in(&fixture, subject, name).await, result, "{subject}, {name}");
    }
    assert_eq!(fixture.log_in_with_claims(&outsider).await.status, 403);
    fixture.set_variable("idp", "claim-mapping", "sub").await;
    assert_eq!(log_in(&fixture, "00u5f3a9", "Dave Lee").await, "Dave-Lee@people");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn created_user_survives_a_replacement_and_can_be_disabled_and_deleted() {
    let fixture = start().await;
    let server = &fixture.server;
    opt_in(&fixture).await;
    assert_eq!(log_in(&fixture, "2", "carol").await, "carol@people");
    server
        .succeed_as("admin", Method::PATCH, "/users/demo/carol@people", r#"{"disabled":true}"#)
        .await;
    server.succeed_as("admin", Method::PUT, PEOPLE, "- !group staff").await;
    opt_in(&fixture).await;
    assert!(has_carol(&fixture).await);
    for name in ["carol", "renamed"] {
        assert_eq!(log_in(&fixture, "2", name).await, "401", "{name}");
    }
    server.succeed_as("admin", Method::PATCH, PEOPLE, "- !delete {record: !user carol}").await;
    assert!(!has_carol(&fixture).await);
    assert_eq!(log_in(&fixture, "3", "carol").await, "carol@people");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn declaring_the_name_of_a_created_user_is_reported() {
    let fixture = start().await;
    opt_in(&fixture).await;
    assert_eq!(log_in(&fixture, "2", "carol").await, "carol@people");
    let uri = format!("{PEOPLE}?dryRun=true");
    let preview =
        fixture.server.succeed_as("admin", Method::PATCH, &uri, "[!user carol, !user dave]").await;
    let warnings = preview.json()["warnings"].to_string();
    assert!(warnings.contains("carol@people") && !warnings.contains("dave"), "{warnings}");
}

async fn console_session(fixture: &OidcCodeFixture) -> String {
    let started = console::log_in(&fixture.server, &json!({ "start": "idp" })).await;
    let query = parse_query(started.json()["url"].as_str().unwrap());
    let [nonce, state, challenge] =
        ["nonce", "state", "code_challenge"].map(|name| query[name].clone());
    let login = LoginState { nonce, verifier: String::new(), state, challenge };
    fixture.log_in_at_provider("good-code", &login, &claims("2", "carol"));
    let (kept, body) = (cookie(&started), json!({ "code": "good-code", "state": login.state }));
    let headers = [PAGE[0], ("cookie", kept.as_str())];
    cookie(&console::send(&fixture.server, &Method::POST, "/ui/session", &headers, &body).await)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn session_and_vault_token_end_for_good_with_the_permit_of_the_group() {
    let fixture = start().await;
    let server = &fixture.server;
    opt_in(&fixture).await;
    for revocation in [privilege("deny"), format!("- !delete {{record: {OPS}}}")] {
        let session = console_session(&fixture).await;
        let login = vault_cli::begin(&fixture, "dave").await;
        fixture.log_in_at_provider("good-code", &login, &claims("3", "dave"));
        let body = vault_cli::finish(&fixture, "idp", &login.state, "mine").await.json();
        let token = body["auth"]["client_token"].as_str().unwrap();
        let headers = [("x-vault-namespace", "demo"), ("x-vault-token", token)];
        let statuses = async || {
            let lookup =
                server.send(&Method::GET, "/v1/auth/token/lookup-self", &headers, "").await;
            [console::ask(server, &session, "/ui/api/whoami").await.status, lookup.status]
        };
        assert_eq!(statuses().await, [200, 200], "{revocation}");
        server.update_root(&revocation).await;
        assert_eq!(statuses().await, [401, 403], "{revocation}");
        opt_in(&fixture).await;
        assert_eq!(statuses().await, [401, 403], "{revocation}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_user_is_told_that_a_second_factor_is_required() {
    let fixture = start().await;
    opt_in(&fixture).await;
    let required = "!group conjur/mfa/required";
    fixture
        .server
        .update_root(&format!("- {required}\n- !grant {{role: {required}, member: {OPS}}}"))
        .await;
    let reply = fixture.log_in_with_claims(&claims("2", "carol")).await;
    assert_eq!(reply.status, 401);
    assert_eq!(reply.json()["error"]["message"], PROVIDER_NOT_TRUSTED);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn releasing_all_bindings_spares_namesakes_blocks_and_created_users() {
    let fixture = start().await;
    let server = &fixture.server;
    opt_in(&fixture).await;
    for (subject, name) in [("2", "carol"), ("3", "carol"), ("4", "dave"), ("5", "erin")] {
        assert!(log_in(&fixture, subject, name).await.ends_with("@people"));
    }
    server
        .succeed_as("admin", Method::PATCH, "/users/demo/dave@people", r#"{"disabled":true}"#)
        .await;
    for (action, status) in [("unbind", 422), ("rebind", 200)] {
        let uri = format!("/authn-oidc/idp/demo/{action}");
        assert_eq!(
            server.send_as("demo/admin", &Method::POST, &uri, r#"{"all":true}"#).await.status,
            status
        );
    }
    for (subject, name, result) in
        [("3", "carol", "carol-2@people"), ("4", "renamed", "401"), ("6", "erin", "erin@people")]
    {
        assert_eq!(log_in(&fixture, subject, name).await, result);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restore_holds_back_a_user_until_its_name_is_confirmed() {
    let fixture = start().await;
    let server = &fixture.server;
    let deleted = server.update_root("- !delete {record: !user unentitled}").await;
    server.refound(1);
    server
        .succeed_as(
            "admin",
            Method::POST,
            &format!("/undo/demo/{}", deleted.header("x-conclave-undo")),
            "",
        )
        .await;
    assert_eq!(log_in(&fixture, "3", "unentitled").await, "401");
    assert_eq!(log_in(&fixture, "2", "alice").await, "401");
    let listed = server.succeed_as("admin", Method::GET, "/authn-oidc/idp/demo/bindings", "").await;
    assert!(
        listed.json()["review"]["held"]["roles"]
            .as_array()
            .unwrap()
            .contains(&json!("demo:user:alice"))
    );
    let (uri, all) = ("/authn-oidc/idp/demo/confirm", r#"{"all":true}"#);
    assert_eq!(server.send_as("demo/alice", &Method::POST, uri, all).await.status, 403);
    server.succeed_as("admin", Method::POST, uri, all).await;
    assert_eq!(log_in(&fixture, "1", "alice").await, "alice");
    server.refound(2);
    assert_eq!(log_in(&fixture, "1", "alice").await, "alice");
}
