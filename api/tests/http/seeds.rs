//! Seeds for followers over HTTPS: only for roles with the privilege, in the accounts that the
//! settings name.

use conclave_api_core::ports::RaftRole;
use conclave_domain::model::effect::Row;
use conclave_domain::model::feature_level;
use conclave_domain::types::id::AccountName;
use http::{Method, StatusCode};

use super::harness::TestServer;

const POLICY: &str = "- !user reader\n- !user eve\n- !policy\n  id: conjur/seed-generation\n  body:\n  \
    - !webservice\n  - !group consumers\n  - !permit {role: !group consumers, privilege: execute, resource: !webservice}\n\
    - !host automation\n- !grant {role: !group conjur/seed-generation/consumers, member: !host automation}\n\
    - !permit {role: !user reader, privilege: read, resource: !webservice conjur/seed-generation}\n";
const PATH: &str = "/configuration/demo/seed/follower";
const BODY: &str =
    "follower_hostname=followers.example.com&name=f7&names=a.example.com,b.example.com&minutes=5";
const AUTOMATION: &str = "demo/host/automation";

/// A server that issues seeds for these accounts, in a cluster at this feature level.
async fn server_with_seeds(accounts: &[&str], level: u32) -> TestServer {
    let accounts: Vec<_> = accounts.iter().map(|name| AccountName::new(name).unwrap()).collect();
    let server = TestServer::at_level(level, |settings| settings.seed_accounts = accounts);
    server.load_policy("demo", POLICY).await;
    server
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn host_with_execute_gets_a_follower_seed_and_is_recorded() {
    let server = server_with_seeds(&["demo"], feature_level::NEWEST).await;
    let before = server.audit_records().len();
    let reply = server.send_as(AUTOMATION, &Method::POST, PATH, BODY).await;
    assert_eq!(reply.status, StatusCode::OK, "{}", reply.text());
    assert!(reply.header("content-type").starts_with("application/json"));
    assert_eq!(reply.header("cache-control"), "no-store");
    let seed = reply.json();
    assert_eq!((&seed["name"], &seed["group"]), (&"f7".into(), &"followers.example.com".into()));
    assert_eq!(seed["names"], serde_json::json!(["a.example.com", "b.example.com"]));
    assert_eq!(seed["life_ms"], 5 * 60 * 1000);
    let records = server.audit_records().split_off(before);
    let record = records.iter().find(|record| record["msgid"] == "seed").unwrap();
    assert_eq!((&record["operation"], &record["result"]), (&"issue".into(), &"success".into()));
    assert_eq!(record["user"], "demo:host:automation");
    assert_eq!(record["subject"]["name"], "f7");
    // Bound to address ranges, which must be valid.
    let bound = format!("{BODY}&cidr=10.0.0.0/24&cidr=192.0.2.7");
    let reply = server.send_as(AUTOMATION, &Method::POST, PATH, bound.replace("f7", "f8")).await;
    assert_eq!(reply.json()["cidr"], serde_json::json!(["10.0.0.0/24", "192.0.2.7/32"]));
    for bad in ["10.0.0.1/24", "10.0.0.0/33", "here", ""] {
        let body = format!("{BODY}&cidr={bad}");
        let reply = server.send_as(AUTOMATION, &Method::POST, PATH, body).await;
        assert_eq!(reply.status, StatusCode::UNPROCESSABLE_ENTITY, "{bad}: {}", reply.text());
    }
    // Parameters that are left out have defaults.
    let reply =
        server.send_as(AUTOMATION, &Method::POST, PATH, "follower_hostname=west.example.com").await;
    assert_eq!(reply.json()["name"], "west");
    assert_eq!(reply.json()["life_ms"], 60 * 60 * 1000);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn follower_seed_is_refused_without_privilege_or_valid_parameters() {
    let server = server_with_seeds(&["demo"], feature_level::NEWEST).await;
    for (who, expected) in [
        ("demo/reader", StatusCode::FORBIDDEN),
        ("demo/eve", StatusCode::NOT_FOUND),
        ("other/admin", StatusCode::NOT_FOUND),
        ("!/admin", StatusCode::NOT_FOUND),
    ] {
        let reply = server.send_as(who, &Method::POST, PATH, BODY).await;
        assert_eq!(reply.status, expected, "{who}: {}", reply.text());
    }
    // The owner of an account that is not in the settings cannot enable seeds for it.
    server.load_policy("other", "- !webservice conjur/seed-generation\n").await;
    let path = "/configuration/other/seed/follower";
    let reply = server.send_as("other/admin", &Method::POST, path, BODY).await;
    assert_eq!(reply.status, StatusCode::NOT_FOUND);
    for (body, named) in [
        ("", "follower_hostname"),
        ("follower_hostname=f.example.com&minutes=0", "minutes"),
        ("follower_hostname=f.example.com&minutes=a", "minutes"),
        (&format!("follower_hostname=f&names={}", "n,".repeat(33)), "names"),
    ] {
        let reply = server.send_as(AUTOMATION, &Method::POST, PATH, body.to_owned()).await;
        assert_eq!(reply.status, StatusCode::UNPROCESSABLE_ENTITY, "{body}: {}", reply.text());
        assert!(reply.text().contains(named), "{body}: {}", reply.text());
    }
    // A follower issues none.
    *server.consensus.role.lock().unwrap() = RaftRole::Follower;
    let reply = server.send_as(AUTOMATION, &Method::POST, PATH, BODY).await;
    assert_eq!(reply.status, StatusCode::METHOD_NOT_ALLOWED);
    *server.consensus.role.lock().unwrap() = RaftRole::Leader;
    let rows = server.state.read(|view| view.state.rows());
    assert!(!rows.iter().any(|row| matches!(row, Row::JoinToken(..))), "a join token was created");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn follower_seed_is_refused_after_revocation_and_below_its_feature_level() {
    // The role has lost the privilege.
    let server = server_with_seeds(&["demo"], feature_level::NEWEST).await;
    let deny =
        "- !revoke {role: !group conjur/seed-generation/consumers, member: !host automation}\n";
    let path = "/policies/demo/policy/root";
    let reply = server.send_as("demo/admin", &Method::PATCH, path, deny).await;
    assert!(reply.status.is_success(), "{}", reply.text());
    let reply = server.send_as(AUTOMATION, &Method::POST, PATH, BODY).await;
    assert_eq!(reply.status, StatusCode::NOT_FOUND);

    let young = self::server_with_seeds(&["demo"], 0).await;
    let reply = young.send_as(AUTOMATION, &Method::POST, PATH, BODY).await;
    assert!(!reply.status.is_success(), "{}", reply.text());

    // Without accounts in the settings the route does not exist.
    let closed = self::server_with_seeds(&[], feature_level::NEWEST).await;
    let reply = closed.send_as(AUTOMATION, &Method::POST, PATH, BODY).await;
    assert_eq!((reply.status, reply.text()), (StatusCode::NOT_FOUND, String::new()));
}
