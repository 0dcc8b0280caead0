//! Who needs a second factor, and how codes are counted. Passkeys and directories are in the interop tier.

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use conclave_api_types::mfa::{
    CODE_INVALID, CODE_REQUIRED, CODE_USED, CODES_BLOCKED, ENROLLMENT_REQUIRED, TOTP_HEADER,
};
use conclave_domain::model::command::{self, Command};
use conclave_domain::model::outcome::{self, Rejection};
use conclave_domain::model::user::UserAction;
use conclave_domain::rules::user::login_digest;
use conclave_domain::types::id::AccountName;
use http::Method;
use serde_json::{Value, json};

use crate::harness::console::{self, PAGE, cookie};
use crate::harness::totp::{App, ENROLLMENT};
use crate::harness::{Reply, TestServer, basic_header, token_header};

/// It ends like a password with a code.
const PASSWORD: &str = "Correct-Horse-Battery-123456";
const ROOT: &str = "/policies/demo/policy/root";
const STEP: Duration = Duration::from_secs(30);
const POLICY: &str = "
- [!user carol, !user lead, !user owner, !host app, !group staff]
- !group {id: conjur/mfa/required, owner: !user owner}
- !grant {role: !group conjur/mfa/required, members: [!group staff, !host app]}
- !grant {role: !group staff, member: !user lead}
- !permit {role: !user owner, privilege: read, resource: !user carol}
";

async fn start() -> TestServer {
    let server = TestServer::with_settings(|settings| {
        settings.console.account = AccountName::new("demo").ok();
        settings.vault_account = AccountName::new("demo").ok();
        settings.failures_max = u32::MAX;
        settings.request_time_max = Duration::from_mins(1);
    });
    server.load_policy("demo", POLICY).await;
    let header = ("authorization", &*basic_header("carol", &server.api_key("demo/carol")));
    assert_eq!(
        server.send(&Method::PUT, "/authn/demo/password", &[header], PASSWORD).await.status,
        204
    );
    server
}

async fn enroll(server: &TestServer, login: &str) -> App {
    let app = App::of(&App::begin(server, login, PASSWORD).await.json());
    let reply = server.send(&Method::PUT, ENROLLMENT, &[], app.answer(server)).await;
    assert_eq!(reply.status, 200, "{}", reply.text());
    server.clock.advance(STEP);
    app
}

async fn log_in(server: &TestServer, login: &str, password: &str, more: &[(&str, &str)]) -> Reply {
    let header = basic_header(login, password);
    let headers = [&[("authorization", header.as_str())], more].concat();
    server.send(&Method::GET, "/authn/demo/login", &headers, "").await
}

/// The message of a refusal, or "ok".
async fn try_code(server: &TestServer, code: &str) -> String {
    let headers = [(TOTP_HEADER, code), ("idempotency-key", "always the same")];
    let reply = log_in(server, "carol", PASSWORD, &headers).await;
    if reply.status == 200 { "ok".to_owned() } else { message(&reply) }
}

fn message(reply: &Reply) -> String {
    reply.json()["error"]["message"].as_str().unwrap().to_owned()
}

async fn authenticate(server: &TestServer, login: &str, key: &str) -> Reply {
    server
        .send(&Method::POST, &format!("/authn/demo/{login}/authenticate"), &[], key.to_owned())
        .await
}

async fn whoami(server: &TestServer, token: &str) -> u16 {
    server.send(&Method::GET, "/whoami", &[("authorization", token)], "").await.status.as_u16()
}

async fn as_admin(server: &TestServer, method: Method, uri: &str, body: &str) -> Reply {
    let reply = server.send_as("demo/admin", &method, uri, body.to_owned()).await;
    assert!(reply.status.is_success(), "{uri}: {}", reply.text());
    reply
}

async fn answer_in_console(server: &TestServer, prompt: &Reply, code: &str) -> Reply {
    let answer = json!({ "ticket": prompt.json()["second_factor"]["ticket"], "totp": code });
    let headers = [PAGE[0], PAGE[1], ("cookie", &*cookie(prompt))];
    console::send(
        server,
        &Method::POST,
        "/ui/session",
        &headers,
        &json!({ "second_factor": answer }),
    )
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_login_route_refuses_the_password_alone_and_the_api_key() {
    let server = start().await;
    let (old_key, old_token) =
        (server.api_key("demo/carol"), server.auth_header("demo/carol").await);
    let app = enroll(&server, "carol").await;
    assert_eq!(whoami(&server, &old_token).await, 401);
    let new_key =
        as_admin(&server, Method::PUT, "/authn/demo/api_key?role=user:carol", "").await.text();
    let key_and_code = format!("{new_key}{}", app.code(&server));
    for secret in [PASSWORD, &old_key, &new_key, &key_and_code] {
        let basic = basic_header("carol", secret);
        let key_token = format!("key.{}", URL_SAFE_NO_PAD.encode(format!("carol:{secret}")));
        let body =
            json!({ "role_id": "carol", "secret_id": secret, "password": secret }).to_string();
        let headers =
            [("authorization", &*basic), (TOTP_HEADER, ""), ("x-vault-token", &key_token)];
        for (method, uri, body, status) in [
            (Method::GET, "/authn/demo/login", "", 401),
            (Method::POST, "/authn/demo/carol/authenticate", secret, 401),
            (Method::PUT, "/authn/demo/password", PASSWORD, 401),
            (Method::PUT, "/authn/demo/api_key", "", 401),
            (Method::POST, ENROLLMENT, "", 401),
            (Method::POST, "/v1/auth/userpass/login/carol", &body, 400),
            (Method::POST, "/v1/auth/approle/login", &body, 400),
            (Method::GET, "/v1/auth/token/lookup-self", "", 403),
        ] {
            assert_eq!(
                server.send(&method, uri, &headers, body.to_owned()).await.status,
                status,
                "{uri}"
            );
        }
        let page = console::log_in(&server, &console::login_for_code("carol", secret)).await;
        assert!(
            page.status == 401 || page.json().as_object().unwrap().keys().eq(["second_factor"])
        );
    }
    let with_code = log_in(&server, "carol", &new_key, &[(TOTP_HEADER, &app.code(&server))]).await;
    assert_eq!(with_code.status, 401);
    assert_eq!(try_code(&server, "").await, CODE_REQUIRED);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn appended_code_yields_a_session_key_or_a_vault_token_whose_children_work() {
    let server = start().await;
    let app = enroll(&server, "carol").await;
    let key =
        log_in(&server, "carol", &format!("{PASSWORD}{}", app.code(&server)), &[]).await.text();
    assert!(key.starts_with("session."));
    server.clock.advance(Duration::from_hours(7));
    let token = token_header(&authenticate(&server, "carol", &key).await.body);
    assert_eq!(whoami(&server, &token).await, 200);

    let (body, header) = (json!({ "password": PASSWORD }), format!("totp:{}", app.code(&server)));
    let uri = "/v1/auth/userpass/login/carol";
    let mut reply =
        server.send(&Method::POST, uri, &[("x-vault-mfa", &header)], body.to_string()).await;
    for (method, uri) in [(Method::POST, "create"), (Method::GET, "lookup-self")] {
        let token = reply.json()["auth"]["client_token"].take();
        let header = ("x-vault-token", token.as_str().unwrap());
        reply = server.send(&method, &format!("/v1/auth/token/{uri}"), &[header], "").await;
        assert_eq!(reply.status, 200, "{uri}");
    }
    server.clock.advance(Duration::from_hours(1));
    assert_eq!(authenticate(&server, "carol", &key).await.status, 401);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn code_works_once_and_five_wrong_ones_block_for_15_minutes() {
    let server = start().await;
    let app = enroll(&server, "carol").await;
    let code = app.code(&server);
    assert_eq!([try_code(&server, &code).await, try_code(&server, &code).await], ["ok", CODE_USED]);
    for _ in 0..5 {
        assert_eq!(log_in(&server, "carol", "wrong", &[(TOTP_HEADER, "000000")]).await.status, 401);
    }
    for _ in 0..5 {
        assert_eq!(try_code(&server, &format!("{code} 1")).await, CODE_INVALID);
    }
    server.clock.advance(Duration::from_secs(15 * 60 - 1));
    for code in [&app.code(&server), "000000"] {
        assert_eq!(try_code(&server, code).await, CODES_BLOCKED);
    }
    server.clock.advance(Duration::from_secs(1));
    assert_eq!(try_code(&server, &app.code(&server)).await, "ok");

    server.clock.advance(Duration::from_hours(1000));
    for _ in 0..5 {
        try_code(&server, "wrong").await;
    }
    server.clock.set_back(Duration::from_hours(999));
    assert_eq!(try_code(&server, &app.code(&server)).await, "ok", "a clock that was ahead");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_that_cannot_write_refuses_right_and_wrong_codes_alike() {
    let server = start().await;
    let app = enroll(&server, "carol").await;
    server.become_follower_without_leader();
    for code in [&app.code(&server), "000000"] {
        let reply = log_in(&server, "carol", PASSWORD, &[(TOTP_HEADER, code)]).await;
        assert_eq!(reply.status, 503);
        assert_eq!(reply.header("x-conclave-leader"), "https://leader.example");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_of_the_group_can_only_enroll_and_owners_hosts_and_admin_are_exempt() {
    let server = start().await;
    as_admin(&server, Method::POST, ROOT, "- !grant {role: !group staff, member: !user admin}")
        .await;
    for (login, status) in [("lead", 401), ("owner", 200), ("host%2Fapp", 200), ("admin", 200)] {
        let key = server.api_key(&format!("demo/{}", login.replace("%2F", "/")));
        assert_eq!(authenticate(&server, login, &key).await.status, status, "{login}");
    }
    assert_eq!(App::begin(&server, "lead", &server.api_key("demo/lead")).await.status, 401);
    assert_eq!(App::begin(&server, "owner", &server.api_key("demo/owner")).await.status, 422);
    let invitation = as_admin(&server, Method::POST, "/invitations/demo/lead", "").await.json();
    let body = json!({ "invitation": invitation["invitation"], "password": PASSWORD }).to_string();
    assert_eq!(server.send(&Method::POST, "/invitations", &[], body).await.status, 200);
    assert_eq!(message(&log_in(&server, "lead", PASSWORD, &[]).await), ENROLLMENT_REQUIRED);
    let app = enroll(&server, "lead").await;
    assert_eq!(
        log_in(&server, "lead", PASSWORD, &[(TOTP_HEADER, &app.code(&server))]).await.status,
        200
    );

    let grant = "- !grant {role: !group conjur/mfa/required, member: !user admin}";
    assert_eq!(server.send_as("demo/admin", &Method::POST, ROOT, grant).await.status, 422);
    let header = ("authorization", &*basic_header("admin", &server.api_key("demo/admin")));
    server.send(&Method::PUT, "/authn/demo/password", &[header], PASSWORD).await;
    as_admin(
        &server,
        Method::POST,
        ROOT,
        "- !permit {role: !user owner, privilege: create, resource: !policy root}",
    )
    .await;
    assert_eq!(server.send_as("demo/owner", &Method::POST, ROOT, grant).await.status, 422);
    as_admin(&server, Method::POST, ROOT, grant).await;
    assert_eq!(authenticate(&server, "admin", &server.api_key("demo/admin")).await.status, 401);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn password_alone_cannot_add_a_factor_once_the_user_has_one() {
    let server = start().await;
    let thief = App::of(&App::begin(&server, "carol", PASSWORD).await.json());
    enroll(&server, "carol").await;
    assert_eq!(server.send(&Method::PUT, ENROLLMENT, &[], thief.answer(&server)).await.status, 401);
    let body = json!({ "login": "carol", "password": PASSWORD, "enroll": true });
    let prompt = console::log_in(&server, &body).await;
    assert_eq!(prompt.json()["second_factor"]["enrollment"], Value::Null);

    as_admin(&server, Method::PATCH, ROOT, "- !delete {record: !user carol}").await;
    as_admin(&server, Method::POST, &format!("/undo/demo/{}", server.state.applied_index()), "")
        .await;
    assert_eq!(message(&App::begin(&server, "carol", PASSWORD).await), CODE_REQUIRED);

    let invitation =
        as_admin(&server, Method::POST, "/invitations/demo/carol?reset_password=true", "")
            .await
            .json();
    assert_eq!(log_in(&server, "carol", PASSWORD, &[(TOTP_HEADER, "")]).await.text(), "");
    let body = json!({ "invitation": invitation["invitation"], "password": PASSWORD }).to_string();
    assert_eq!(server.send(&Method::POST, "/invitations", &[], body).await.status, 200);
    assert_eq!(try_code(&server, "").await, CODE_REQUIRED);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reset_ends_the_factors_and_everything_from_before_and_allows_a_new_enrollment() {
    let server = start().await;
    let (old_key, early_token) =
        (server.api_key("demo/carol"), server.auth_header("demo/carol").await);
    let app = enroll(&server, "carol").await;
    let key = log_in(&server, "carol", PASSWORD, &[(TOTP_HEADER, &app.code(&server))]).await.text();
    let token = token_header(&authenticate(&server, "carol", &key).await.body);
    let uri = "/factors/demo/carol";
    assert_eq!(
        server.send(&Method::DELETE, uri, &[("authorization", &token)], "").await.status,
        422
    );
    assert_eq!(server.send_as("demo/owner", &Method::DELETE, uri, "").await.status, 403);
    as_admin(&server, Method::DELETE, uri, "").await;
    assert_eq!([whoami(&server, &early_token).await, whoami(&server, &token).await], [401, 401]);
    for key in [key, old_key] {
        assert_eq!(authenticate(&server, "carol", &key).await.status, 401);
    }
    let next = enroll(&server, "carol").await;
    assert_eq!(try_code(&server, &app.code(&server)).await, CODE_INVALID);
    assert_eq!(try_code(&server, &next.code(&server)).await, "ok");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn console_needs_the_factor_within_two_minutes_and_again_to_remove_it() {
    let server = start().await;
    let app = enroll(&server, "carol").await;
    let login = json!({ "login": "carol", "password": PASSWORD });
    let late = console::log_in(&server, &login).await;
    server.clock.advance(Duration::from_mins(2));
    assert_eq!(answer_in_console(&server, &late, &app.code(&server)).await.status, 401);
    let prompt = console::log_in(&server, &login).await;
    let answer =
        json!({ "ticket": prompt.json()["second_factor"]["ticket"], "totp": app.code(&server) });
    let from_elsewhere = console::log_in(&server, &json!({ "second_factor": answer })).await;
    assert_eq!(from_elsewhere.status, 401);
    assert_eq!(server.send(&Method::PUT, ENROLLMENT, &[], answer.to_string()).await.status, 401);
    let cookie = cookie(&answer_in_console(&server, &prompt, &app.code(&server)).await);
    let listed = console::ask(&server, &cookie, "/ui/api/factors/demo/carol").await.json();
    let uri = format!(
        "/ui/api/factors/demo/carol?factor={}",
        listed["factors"][0]["id"].as_str().unwrap()
    );
    let send = async |method: Method, uri: &str, more: &[(&str, &str)], body: Value| {
        let headers = [&PAGE[..], &[("cookie", &*cookie)], more].concat();
        console::send(&server, &method, uri, &headers, &body).await
    };
    assert_eq!(send(Method::DELETE, &uri, &[], Value::Null).await.status, 403);

    server.clock.advance(STEP);
    let body = json!({ "login": "carol", "password": PASSWORD, "reauthenticate": true });
    let prompt = send(Method::POST, "/ui/session", &[], body).await;
    let (binding, prompt) = (console::cookie(&prompt), prompt.json());
    assert_eq!(prompt["proof"], Value::Null);
    let answer = json!({ "ticket": prompt["second_factor"]["ticket"], "totp": app.code(&server) });
    let body = json!({ "second_factor": answer, "reauthenticate": true });
    let proof =
        send(Method::POST, "/ui/session", &[("cookie", &binding)], body).await.json()["proof"]
            .take();
    let header = ("x-conclave-reauthentication", proof.as_str().unwrap());
    assert_eq!(send(Method::DELETE, &uri, &[header], Value::Null).await.status, 204);
    assert_eq!(console::ask(&server, &cookie, "/ui/api/whoami").await.status, 401);
    assert_eq!(log_in(&server, "carol", PASSWORD, &[]).await.status, 200);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn log_refuses_an_enrollment_that_was_verified_before_the_password_changed() {
    let server = start().await;
    enroll(&server, "carol").await;
    let proposal = command::codec::decode(&server.consensus.last_proposal.lock().unwrap()).unwrap();
    let Command::User(mut late) = proposal.body else { panic!("not an enrollment") };
    as_admin(&server, Method::DELETE, "/factors/demo/carol", "").await;
    let UserAction::Enroll { logged_in_with, .. } = &mut late.action else {
        panic!("not an enrollment")
    };
    *logged_in_with = server.state.read(|view| login_digest(view.state, &late.user)).unwrap();
    let header = ("authorization", &*basic_header("carol", PASSWORD));
    server.send(&Method::PUT, "/authn/demo/password", &[header], "Another-Horse-9-Battery").await;
    let reply = server.consensus.commit(server.envelope(proposal.actor, Command::User(late))).reply;
    assert_eq!(outcome::codec::decode(&reply).unwrap(), Err(Rejection::Unauthenticated));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn login_under_a_fast_clock_neither_locks_the_user_out_nor_lasts_longer() {
    const AHEAD: Duration = Duration::from_hours(96);
    let server = start().await;
    let app = enroll(&server, "carol").await;
    server.clock.advance(AHEAD);
    let key = log_in(&server, "carol", PASSWORD, &[(TOTP_HEADER, &app.code(&server))]).await.text();
    assert_eq!(authenticate(&server, "carol", &key).await.status, 200);
    server.clock.set_back(AHEAD);
    assert_eq!(authenticate(&server, "carol", &key).await.status, 401);
    let code = app.code(&server);
    assert_eq!(try_code(&server, &code).await, "ok");
    assert_ne!(try_code(&server, &code).await, "ok");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn load_that_lifts_the_requirement_has_a_warning() {
    let server = start().await;
    for (text, count) in [
        ("- !delete {record: !user lead}", 0),
        ("- !revoke {role: !group conjur/mfa/required, member: !group staff}", 1),
        ("- !delete {record: !group conjur/mfa/required}", 1),
    ] {
        let reply = as_admin(&server, Method::PATCH, &format!("{ROOT}?dryRun=true"), text).await;
        assert_eq!(reply.json()["warnings"].as_array().map_or(0, Vec::len), count, "{text}");
    }
}
