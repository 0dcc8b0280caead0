//! Reauthentication in the web console, and what a session reveals about its own user.

use std::time::Duration;

use axum::body::Body;
use http::{Method, Request, StatusCode};
use http_body_util::BodyExt;
use serde_json::{Value, json};

use crate::console::provider_login;
use crate::harness::console::{PAGE, ask, cookie, log_in, send};
use crate::harness::{Reply, TestServer};
use crate::oidc::OidcCodeFixture;

const HEADER: &str = "x-conclave-reauthentication";
const ROTATE: &str = "/ui/api/authn/demo/api_key?role=user:alice";
const PASSWORD: &str = "/ui/api/authn/demo/password";
const POLICY: &str = "/ui/api/policies/demo/policy/root";
const NEW_PASSWORD: &str = "Correct-Horse-9-Battery";

struct Browser<'a> {
    server: &'a TestServer,
    cookie: String,
    proof: Option<String>,
}

impl<'a> Browser<'a> {
    async fn new(server: &'a TestServer, login: &str) -> Self {
        let cookie = cookie(&log_in(server, &credentials(server, login)).await);
        Self { server, cookie, proof: None }
    }

    async fn reauthenticate(&mut self, mut body: Value) -> Reply {
        body["reauthenticate"] = true.into();
        let reply = self.send(Method::POST, "/ui/session", &body.to_string()).await;
        if reply.status.is_success() {
            self.proof = reply.json()["proof"].as_str().map(str::to_owned);
        }
        reply
    }

    async fn send(&self, method: Method, uri: &str, body: &str) -> Reply {
        let mut request = Request::builder().method(method).uri(uri).header("cookie", &self.cookie);
        for (name, value) in
            PAGE.into_iter().chain(self.proof.as_deref().map(|proof| (HEADER, proof)))
        {
            request = request.header(name, value);
        }
        let request = request.body(Body::from(body.to_owned())).unwrap();
        let (parts, body) = self.server.send_unchecked(request).await.into_parts();
        let body = body.collect().await.unwrap().to_bytes().to_vec();
        Reply { status: parts.status, headers: parts.headers, body }
    }

    async fn assert_refused(&self, method: Method, uri: &str, body: &str) -> Reply {
        let index = self.server.state.applied_index();
        let reply = self.send(method, uri, body).await;
        assert_eq!(reply.status, StatusCode::FORBIDDEN, "{uri} {body}");
        assert_eq!(self.server.state.applied_index(), index);
        assert_eq!(self.server.last_record()["result"], "failure");
        reply
    }
}

fn credentials(server: &TestServer, login: &str) -> Value {
    json!({ "login": login, "password": server.api_key(&format!("demo/{login}")) })
}

async fn server() -> TestServer {
    let server = TestServer::with_settings(|settings| settings.failures_max = 3);
    server.load_policy("demo", "- !user alice").await;
    server
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn api_keys_require_the_proof_even_right_after_reauthentication() {
    let server = server().await;
    let mut admin = Browser::new(&server, "admin").await;
    let reply = admin.reauthenticate(credentials(&server, "admin")).await;
    assert!(!reply.headers.contains_key("set-cookie"));

    let copy = Browser { server: &server, cookie: admin.cookie.clone(), proof: None };
    copy.assert_refused(Method::PUT, ROTATE, "").await;
    copy.assert_refused(Method::PUT, PASSWORD, NEW_PASSWORD).await;
    let loaded = copy.send(Method::POST, POLICY, "- !host a").await.json();
    assert_eq!(loaded["created_roles"]["demo:host:a"], json!({ "id": "demo:host:a" }));

    let loaded = admin.send(Method::POST, POLICY, "- !host b").await.json();
    assert!(loaded["created_roles"]["demo:host:b"]["api_key"].is_string());
    let rotated = admin.send(Method::PUT, ROTATE, "").await;
    let login = json!({ "login": "alice", "password": rotated.text() });
    assert_eq!(log_in(&server, &login).await.status, StatusCode::OK);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rebinding_imported_users_requires_the_proof() {
    let server = server().await;
    server.load_policy("demo", "- !webservice conjur/ldap-sync/corp").await;
    let mut admin = Browser::new(&server, "admin").await;
    admin.reauthenticate(credentials(&server, "admin")).await;
    let copy = Browser { server: &server, cookie: admin.cookie.clone(), proof: None };
    for query in ["rebind=true", "rebind_only=demo:user:alice"] {
        let uri = format!("/ui/api/ldap-sync/demo/corp?{query}");
        let refused = copy.assert_refused(Method::POST, &uri, "").await;
        assert_eq!(refused.json()["error"]["code"], "reauthentication_required");
        // The run begins, and finds that the profile names no server.
        let reply = admin.send(Method::POST, &uri, "").await;
        assert_eq!(reply.status, StatusCode::UNPROCESSABLE_ENTITY);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changes_to_how_roles_log_in_require_the_proof() {
    const ROWS: &str = "\
- !host app
- !variable plain
- !webservice conjur/authn-jwt/ci
- !group conjur/authn-jwt/ci/apps
- !variable conjur/authn-jwt/ci/issuer
- !variable conjur/ldap-sync/tls-ca-cert
";
    let server = server().await;
    server.load_policy("demo", ROWS).await;
    let mut admin = Browser::new(&server, "admin").await;
    admin.reauthenticate(credentials(&server, "admin")).await;
    let copy = Browser { server: &server, cookie: admin.cookie.clone(), proof: None };

    let requests = [
        (Method::PATCH, "/ui/api/authn-jwt/ci/demo?enabled=true", ""),
        (Method::POST, "/ui/api/secrets/demo/variable/conjur/authn-jwt/ci/issuer", "x"),
        (
            Method::POST,
            "/ui/api/secrets/demo/variable/conjur/authn-jwt/ci/issuer?as_version=5",
            "y",
        ),
        (Method::POST, "/ui/api/secrets/demo/variable/conjur%2Fldap-sync%2Ftls-ca-cert", "x"),
        (
            Method::POST,
            "/ui/api/roles/demo/group/conjur/authn-jwt/ci/apps?members&member=demo:host:app",
            "",
        ),
    ];
    let loads = [
        "- !webservice conjur/ldap-sync/corp",
        "- !webservice {id: conjur/ldap-sync/corp, annotations: {ldap-sync/base_dn: dc=x}}",
        "- !webservice {id: conjur/authn-jwt/ci, owner: !user alice}",
        "- !host {id: app, annotations: {authn-jwt/ci/sub: x}}",
        "- !host {id: app, annotations: {vault/token-period: 60}}",
        "- !host {id: app, annotations: {ca/names: app.example}}",
        "- !grant {role: !group conjur/authn-jwt/ci/apps, member: !user alice}",
        "- !permit {role: !host app, privilege: update, resource: !webservice conjur/authn-jwt/ci}",
        "- !delete {record: !variable conjur/authn-jwt/ci/issuer}",
    ];
    for (method, uri, body) in
        requests.into_iter().chain(loads.map(|text| (Method::PATCH, POLICY, text)))
    {
        let refused = copy.assert_refused(method.clone(), uri, body).await;
        assert_eq!(refused.json()["error"]["code"], "reauthentication_required");
        assert!(admin.send(method, uri, body).await.status.is_success(), "{uri} {body}");
    }
    for (method, uri, body) in [
        (Method::PATCH, "/ui/api/authn-jwt/ci/demo?enabled=false", ""),
        (Method::POST, "/ui/api/secrets/demo/variable/plain", "x"),
        (Method::POST, &format!("{POLICY}?dryRun=true"), "- !webservice conjur/authn-jwt/new"),
        (Method::PATCH, POLICY, "- !host {id: app, annotations: {authn-jwt/ci/sub: x, team: y}}"),
        (
            Method::PATCH,
            POLICY,
            "- !revoke {role: !group conjur/authn-jwt/ci/apps, member: !user alice}",
        ),
    ] {
        assert!(copy.send(method, uri, body).await.status.is_success(), "{uri} {body}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn proof_is_bound_to_its_session_and_expires() {
    let server = server().await;
    let mut first = Browser::new(&server, "admin").await;
    first.reauthenticate(credentials(&server, "admin")).await;
    let mut second = Browser::new(&server, "admin").await;
    let own_cookie = second.cookie.split_once('=').unwrap().1.to_owned();
    for proof in [first.proof.clone().unwrap(), own_cookie, String::new()] {
        second.proof = Some(proof);
        second.assert_refused(Method::PUT, ROTATE, "").await;
    }
    server.clock.advance(Duration::from_mins(4));
    assert_eq!(first.send(Method::PUT, ROTATE, "").await.status, StatusCode::OK);
    server.clock.advance(Duration::from_mins(1));
    first.assert_refused(Method::PUT, ROTATE, "").await;
    first.assert_refused(Method::POST, POLICY, "- !host late").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failed_reauthentication_is_audited_and_shares_the_login_limit() {
    let server = server().await;
    let mut admin = Browser::new(&server, "admin").await;
    let wrong = json!({ "login": "admin", "password": "wrong" });
    for body in [credentials(&server, "alice"), wrong.clone(), wrong.clone(), wrong] {
        assert_eq!(admin.reauthenticate(body).await.status, StatusCode::UNAUTHORIZED);
        assert_eq!(server.last_record()["result"], "failure");
    }
    let correct = credentials(&server, "admin");
    assert_eq!(log_in(&server, &correct).await.status, StatusCode::TOO_MANY_REQUESTS);
    assert_eq!(admin.reauthenticate(correct).await.status, StatusCode::TOO_MANY_REQUESTS);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn password_change_ends_the_session_and_its_proof() {
    let server = server().await;
    let mut alice = Browser::new(&server, "alice").await;
    alice.reauthenticate(credentials(&server, "alice")).await;
    for status in [StatusCode::NO_CONTENT, StatusCode::UNAUTHORIZED] {
        assert_eq!(alice.send(Method::PUT, PASSWORD, NEW_PASSWORD).await.status, status);
    }
    let login = json!({ "login": "alice", "password": NEW_PASSWORD });
    assert_eq!(log_in(&server, &login).await.status, StatusCode::OK);
    assert_eq!(alice.reauthenticate(login).await.status, StatusCode::UNAUTHORIZED);
}

/// Logs in at the provider. Returns the cookie and the body that complete the login.
fn visit_provider(fixture: &OidcCodeFixture, started: &Reply, claims: &Value) -> (String, Value) {
    let login = provider_login(&cookie(started), started.json()["url"].as_str().unwrap());
    fixture.log_in_at_provider("good-code", &login, claims);
    (cookie(started), json!({ "code": "good-code", "state": login.state }))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn oidc_session_reauthenticates_at_its_provider_and_cannot_set_a_password() {
    let fixture = OidcCodeFixture::new().await;
    let server = &fixture.server;
    server.load_policy("demo", "- !host {id: owned, owner: !user alice}").await;
    let start = json!({ "start": "idp" });
    let (kept, body) = visit_provider(&fixture, &log_in(server, &start).await, &json!({}));
    let headers = [PAGE[0], ("cookie", &kept)];
    let session = cookie(&send(server, &Method::POST, "/ui/session", &headers, &body).await);
    let mut alice = Browser { server, cookie: session.clone(), proof: None };
    assert_eq!(ask(server, &session, "/ui/session").await.json()["sees"]["authenticators"], false);
    let other_method = alice.reauthenticate(credentials(server, "alice")).await;
    assert_eq!(other_method.status, StatusCode::UNPROCESSABLE_ENTITY);
    for (claims, status) in
        [(json!({ "auth_time": 1 }), StatusCode::UNAUTHORIZED), (json!({}), StatusCode::OK)]
    {
        let started = alice.reauthenticate(start.clone()).await;
        assert!(started.json()["url"].as_str().unwrap().ends_with("&prompt=login&max_age=0"));
        let (kept, body) = visit_provider(&fixture, &started, &claims);
        alice.cookie = format!("{session}; {kept}");
        assert_eq!(alice.reauthenticate(body).await.status, status);
    }
    let rotated = alice.send(Method::PUT, "/ui/api/authn/demo/api_key?role=host:owned", "").await;
    assert_eq!(rotated.status, StatusCode::OK);
    alice.assert_refused(Method::PUT, PASSWORD, NEW_PASSWORD).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn session_lists_own_groups_and_available_pages() {
    let server = server().await;
    let alice = Browser::new(&server, "alice").await;
    let groups = "[!group team, !group staff, !policy app,
        !grant {role: !group team, member: !user alice}, !grant {role: !group staff, member: !group team}]";
    for (policy, expected) in [
        (groups, [false, false, false]),
        ("- !group {id: owned, owner: !user alice}", [true, false, false]),
        (
            "- !permit {role: !group staff, privilege: read, resource: !policy app}",
            [true, true, false],
        ),
        (
            "- !permit {role: !group staff, privilege: create, resource: !policy app}",
            [true, true, true],
        ),
    ] {
        server.load_policy("demo", policy).await;
        let session = ask(&server, &alice.cookie, "/ui/session?details").await.json();
        let sees = ["identities", "policies", "creates"].map(|page| session["sees"][page] == true);
        assert_eq!(sees, expected, "{policy}");
        assert_eq!(session["details"]["groups"], json!(["demo:group:staff", "demo:group:team"]));
    }
}
