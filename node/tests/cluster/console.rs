//! Tests of console sessions across the nodes of a cluster. `api/tests/http/console.rs` covers expiry and the
//! sign-in methods on a single node.

use std::collections::BTreeSet;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use conclave_domain::types::digest::sha256;
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};

use crate::fixture::{ACCOUNT, Client, DevCluster, Node, Request, run, wait_until};

const POLICY: &str = "
- !user carol
- !variable wifi
- !permit {role: !user carol, privileges: [read, execute, update], resource: !variable wifi}
";
const PASSWORD: &str = "Correct-Horse-Battery-1";
const SESSION: &str = "/ui/session";
const WHOAMI: &str = "/ui/api/whoami";
const SECRET: &str = "/ui/api/secrets/dev/variable/wifi";

#[tokio::test]
async fn password_sign_in_sets_a_host_only_cookie_that_scripts_cannot_read() {
    let cluster = DevCluster::start().await;
    create_carol(&cluster).await;
    let page = console_page(cluster.leader().await);

    let refused = sign_in_request(&page, "Wrong-Horse-Battery-1").send().await;
    refused.assert_status(StatusCode::UNAUTHORIZED);
    assert!(!refused.headers.contains_key("set-cookie"));

    let response = sign_in_request(&page, PASSWORD).send().await;
    assert_eq!(response.assert_status(StatusCode::OK).json()["login"], "carol");
    let (cookie, attributes) = response.header("set-cookie").split_once("; ").unwrap();
    assert!(cookie.starts_with("__Host-"), "{cookie}");
    // Browsers reject a `__Host-` cookie that has a `Domain`, so the set must match exactly.
    assert_eq!(
        attributes.split("; ").collect::<BTreeSet<_>>(),
        BTreeSet::from(["Path=/", "Max-Age=900", "Secure", "HttpOnly", "SameSite=Strict"])
    );
    let whoami = page.with_header("cookie", cookie).get(WHOAMI).send().await;
    assert_eq!(whoami.assert_status(StatusCode::OK).json()["username"], "carol");
}

#[tokio::test]
async fn session_works_on_every_node_and_survives_a_killed_leader() {
    let cluster = DevCluster::builder().voters(3).followers(1).start().await;
    create_carol(&cluster).await;
    let killed = cluster.leader().await;
    let session = sign_in(killed, PASSWORD).await;
    wait_for_status_on_all_nodes(&cluster, &session, StatusCode::OK).await;

    killed.kill().await;

    for node in cluster.nodes().iter().filter(|node| node.name() != killed.name()) {
        let secret = session.at(node).get(SECRET).send().await;
        assert_eq!(secret.assert_status(StatusCode::OK).text(), "initial");
    }
    let session = session.at(cluster.leader().await);
    session.post(SECRET).body("changed").send().await.assert_status(StatusCode::CREATED);
    assert_eq!(cluster.admin().await.secret("wifi").await, "changed");
}

#[tokio::test]
async fn logout_through_a_read_only_follower_revokes_the_session_key() {
    let cluster = DevCluster::builder().followers(1).start().await;
    create_carol(&cluster).await;
    let (leader, follower) = (cluster.leader().await, cluster.follower().client());
    let verifier = "what only the command line knows";
    let challenge = URL_SAFE_NO_PAD.encode(sha256(verifier.as_bytes()));
    let login = json!({"login": "carol", "password": PASSWORD, "code_challenge": challenge});
    let code = console_page(leader).post(SESSION).json(&login).send().await.json();
    let redemption = json!({"code": code["login_code"], "code_verifier": verifier});
    let issued = leader.client().post(&format!("/authn/{ACCOUNT}/session_key")).json(&redemption);
    let issued = issued.send().await.assert_status(StatusCode::OK).json();
    let key = issued["session_key"].as_str().unwrap();
    follower.authenticate("carol", key).wait_for_status(StatusCode::OK).await;
    let entry = format!("machine {} login carol password {key}\n", follower.url());
    fs::set_permissions(cluster.write(".netrc", entry), Permissions::from_mode(0o600)).unwrap();

    let mut token = cluster.admin_command(follower, &["cert", "token"]);
    token.env_remove("CONJUR_AUTHN_LOGIN").env_remove("CONJUR_AUTHN_API_KEY");
    run(token).await.assert_exit_code(conclave_common::exit::Exit::Unauthenticated as i32);

    run(cluster.admin_command(follower, &["logout"])).await.assert_success();

    for node in cluster.nodes() {
        node.client().authenticate("carol", key).wait_for_status(StatusCode::UNAUTHORIZED).await;
    }
}

#[tokio::test]
async fn sign_out_ends_only_that_session_on_every_node() {
    let cluster = DevCluster::builder().voters(3).followers(1).start().await;
    create_carol(&cluster).await;
    let leader = cluster.leader().await;
    let other_session = sign_in(leader, PASSWORD).await;
    let standby = cluster.voters().find(|node| node.name() != leader.name()).unwrap();
    for node in [standby, cluster.follower()] {
        let session = sign_in(leader, PASSWORD).await;
        wait_for_status_on_all_nodes(&cluster, &session, StatusCode::OK).await;
        let sign_out = session.at(node).request(Method::DELETE, SESSION);
        // During an election, the sign-out is not recorded.
        wait_until("the sign-out is recorded", async || {
            let response = sign_out.send().await;
            assert!(response.header("set-cookie").contains("; Max-Age=0;"));
            response.assert_status(StatusCode::OK).json()["is_recorded"] == true
        })
        .await;
        wait_for_status_on_all_nodes(&cluster, &session, StatusCode::UNAUTHORIZED).await;
    }
    wait_for_status_on_all_nodes(&cluster, &other_session, StatusCode::OK).await;
}

#[tokio::test]
async fn password_change_and_api_key_rotation_end_sessions_on_every_node() {
    const NEW_PASSWORD: &str = "Another-Horse-Battery-2";
    let cluster = DevCluster::builder().followers(1).start().await;
    create_carol(&cluster).await;
    let leader = cluster.leader().await;
    let session = sign_in(leader, PASSWORD).await;
    wait_for_status_on_all_nodes(&cluster, &session, StatusCode::OK).await;

    set_password(leader, PASSWORD, NEW_PASSWORD).await;
    session.get(SECRET).send().await.assert_status(StatusCode::UNAUTHORIZED);
    wait_for_status_on_all_nodes(&cluster, &session, StatusCode::UNAUTHORIZED).await;

    let session = sign_in(cluster.follower(), NEW_PASSWORD).await.at(leader);
    wait_for_status_on_all_nodes(&cluster, &session, StatusCode::OK).await;

    cluster.admin_cli(&["user", "rotate-api-key", "-i", "carol"]).await.assert_success();
    session.get(SECRET).send().await.assert_status(StatusCode::UNAUTHORIZED);
    wait_for_status_on_all_nodes(&cluster, &session, StatusCode::UNAUTHORIZED).await;
}

#[tokio::test]
async fn forged_cookies_and_cookies_of_another_cluster_are_refused() {
    let (cluster, other_cluster) = tokio::join!(DevCluster::start(), DevCluster::start());
    tokio::join!(create_carol(&cluster), create_carol(&other_cluster));
    let page = console_page(cluster.leader().await);
    let cookie = session_cookie(&page, PASSWORD).await;
    let (name, value) = cookie.split_once('=').unwrap();
    let (payload, tag) = value.split_once('.').unwrap();

    // Nothing but the tag protects the session ID, and a new ID would undo a sign-out.
    let mut claims: Value =
        serde_json::from_slice(&URL_SAFE_NO_PAD.decode(payload).unwrap()).unwrap();
    claims["id"] = "0".repeat(32).into();
    let changed_payload = URL_SAFE_NO_PAD.encode(claims.to_string());
    let foreign = session_cookie(&console_page(other_cluster.leader().await), PASSWORD).await;

    for forged in [
        format!("{name}={changed_payload}.{tag}"),
        format!("{name}={payload}.{}", URL_SAFE_NO_PAD.encode([0; 32])),
        format!("{name}={payload}."),
        format!("{name}={payload}"),
        format!("{name}={}", foreign.split_once('=').unwrap().1),
    ] {
        let response = page.with_header("cookie", &forged).get(SECRET).send().await;
        assert_eq!(response.status, StatusCode::UNAUTHORIZED, "{forged}");
    }
    // Browsers do not separate cookies by port, so two clusters on one host receive both.
    let both = page.with_header("cookie", &format!("{foreign}; {cookie}"));
    both.get(SECRET).send().await.assert_status(StatusCode::OK);
}

#[tokio::test]
async fn cross_site_requests_cannot_sign_in_write_or_sign_out() {
    let cluster = DevCluster::start().await;
    create_carol(&cluster).await;
    let node = cluster.leader().await;
    let cookie = session_cookie(&console_page(node), PASSWORD).await;
    let session = console_page(node).with_header("cookie", &cookie);

    for other_site in [
        // An HTML form cannot set the console's header.
        node.client().with_header("cookie", &cookie),
        session.with_header("sec-fetch-site", "cross-site"),
        // Browsers send even a `SameSite=Strict` cookie from a sibling subdomain.
        session.with_header("sec-fetch-site", "same-site"),
    ] {
        for request in [
            sign_in_request(&other_site, PASSWORD),
            other_site.post(SECRET).body("overwritten"),
            other_site.request(Method::DELETE, SESSION),
        ] {
            let response = request.send().await;
            response.assert_status(StatusCode::FORBIDDEN);
            assert!(!response.headers.contains_key("set-cookie"), "{response:?}");
        }
    }
    let preflight = (node.client().request(Method::OPTIONS, SECRET))
        .header("origin", "https://other.example")
        .header("access-control-request-method", "POST")
        .header("access-control-request-headers", "x-conclave-console");
    assert!(!preflight.send().await.headers.contains_key("access-control-allow-origin"));

    assert_eq!(session.get(SECRET).send().await.assert_status(StatusCode::OK).text(), "initial");
}

/// Creates the user `carol` with [`PASSWORD`] and a secret for her, and waits until every node has both.
async fn create_carol(cluster: &DevCluster) {
    let admin = cluster.admin().await;
    let keys = admin.load_policy(POLICY).await;
    set_password(cluster.leader().await, &keys["carol"], PASSWORD).await;
    admin.set_secret("wifi", "initial").await;
    for node in cluster.nodes() {
        admin.at(node).wait_for_secret("wifi", "initial").await;
    }
}

async fn set_password(node: &Node, current: &str, new: &str) {
    let request = node.client().put(&format!("/authn/{ACCOUNT}/password"));
    let response = request.basic_auth("carol", current).body(new).send().await;
    response.assert_status(StatusCode::NO_CONTENT);
}

/// A client that sends the same headers as the console in a browser.
fn console_page(node: &Node) -> Client {
    let client = node.client().with_header("x-conclave-console", "1");
    client.with_header("sec-fetch-site", "same-origin")
}

fn sign_in_request(page: &Client, password: &str) -> Request {
    page.post(SESSION).json(&json!({ "login": "carol", "password": password }))
}

/// Signs in, and returns the cookie as a browser sends it back.
async fn session_cookie(page: &Client, password: &str) -> String {
    let response = sign_in_request(page, password).send().await;
    let header = response.assert_status(StatusCode::OK).header("set-cookie");
    header.split_once(';').unwrap().0.to_owned()
}

async fn sign_in(node: &Node, password: &str) -> Client {
    let page = console_page(node);
    page.with_header("cookie", &session_cookie(&page, password).await)
}

async fn wait_for_status_on_all_nodes(cluster: &DevCluster, session: &Client, status: StatusCode) {
    for node in cluster.nodes() {
        session.at(node).get(SECRET).wait_for_status(status).await;
    }
}
