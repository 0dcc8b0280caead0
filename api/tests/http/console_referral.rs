//! A page at a follower repeats its write at the voters, with a referral instead of the cookie.

use std::time::Duration;

use conclave_api_core::ports::RaftRole;
use http::Method;
use serde_json::json;

use crate::harness::console::{self, PAGE};
use crate::harness::{Reply, TestServer};

const SECRET: &str = "/ui/api/secrets/demo/variable/wifi";
const REFERRAL: &str = "x-conclave-referral";

async fn send(server: &TestServer, method: Method, uri: &str, header: (&str, &str)) -> Reply {
    console::send(server, &method, uri, &[PAGE[0], header], &json!("value")).await
}

/// A leader, with a cookie and a referral from its time as a follower.
async fn start() -> (TestServer, String, String) {
    let server = TestServer::new();
    server.load_policy("demo", "[!variable wifi, !variable other]").await;
    let login = json!({"login": "admin", "password": server.api_key("demo/admin")});
    let cookie = console::cookie(&console::log_in(&server, &login).await);
    server.clock.advance(Duration::from_mins(2));
    *server.consensus.role.lock().unwrap() = RaftRole::Follower;
    let page = console::ask(&server, "", "/ui/").await;
    assert!(page.header("content-security-policy").ends_with("'self' https://leader.example"));
    let refused = send(&server, Method::POST, SECRET, ("cookie", &cookie)).await;
    let referral = refused.header(REFERRAL).to_owned();
    let again = send(&server, Method::POST, SECRET, (REFERRAL, &referral)).await;
    assert_eq!([refused.status, again.status], [405, 405]);
    assert!(!again.headers.contains_key(REFERRAL), "a referral cannot be renewed");
    *server.consensus.role.lock().unwrap() = RaftRole::Leader;
    (server, cookie, referral)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn referral_is_valid_for_its_request_for_a_minute() {
    let (server, _, referral) = start().await;
    let header = (REFERRAL, referral.as_str());
    let preflight =
        send(&server, Method::OPTIONS, SECRET, ("access-control-request-headers", REFERRAL)).await;
    let accepted = send(&server, Method::POST, SECRET, header).await;
    assert_eq!([preflight.status, accepted.status], [204, 201]);
    assert_eq!(server.last_record()["user"], "demo:user:admin");
    for reply in [preflight, accepted] {
        assert_eq!(reply.header("access-control-allow-origin"), "*");
        assert!(!reply.headers.contains_key("access-control-allow-credentials"));
        assert!(!reply.headers.contains_key("set-cookie"));
    }
    for (method, uri) in [
        (Method::GET, SECRET.to_owned()),
        (Method::POST, SECRET.replace("wifi", "other")),
        (Method::POST, format!("{SECRET}?expirations")),
        (Method::POST, SECRET.replace("/ui/api", "")),
    ] {
        assert_eq!(send(&server, method, &uri, header).await.status, 401, "{uri}");
    }
    server.clock.advance(Duration::from_mins(1));
    assert_eq!(send(&server, Method::POST, SECRET, header).await.status, 401);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn referral_ends_with_its_session_and_never_falls_back_to_the_cookie() {
    let (server, cookie, referral) = start().await;
    let forged = [PAGE[0], ("cookie", &cookie), (REFERRAL, "x")];
    assert_eq!(console::send(&server, &Method::POST, SECRET, &forged, &json!(1)).await.status, 401);
    assert_eq!(send(&server, Method::DELETE, "/ui/session", ("cookie", &cookie)).await.status, 200);
    assert_eq!(send(&server, Method::POST, SECRET, (REFERRAL, &referral)).await.status, 401);
}
