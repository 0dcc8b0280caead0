//! Issuers of dynamic secrets, beyond the scenarios: data of earlier versions, and issuers whose
//! policy is deleted.

use conclave_domain::model::command::{Actor, Command, RequiredPrivilege};
use conclave_domain::model::event::Event;
use conclave_domain::model::feature_level::{ISSUERS_DELETED_WITH_POLICIES, NEWEST};
use conclave_domain::types::id::{AccountName, Id};
use http::{Method, StatusCode};

use super::harness::TestServer;

const ISSUERS: &str = "/issuers/demo";
const ROOT: &str = "/policies/demo/policy/root";

fn start_server() -> TestServer {
    TestServer::with_settings(|settings| settings.dynamic_secrets_enabled = true)
}

fn issuer_json(name: &str) -> String {
    let secret = "a".repeat(40);
    format!(
        r#"{{"id": "{name}", "type": "aws", "max_ttl": 900,
            "data": {{"access_key_id": "AKIAIOSFODNN7EXAMPLE", "secret_access_key": "{secret}"}}}}"#
    )
}

fn account() -> AccountName {
    AccountName::new("demo").unwrap()
}

fn id(text: &str) -> Id {
    Id::parse(text, Some(&account())).unwrap()
}

/// The policy above all issuers as earlier versions made it: owned by the root policy and declared
/// by no policy.
fn create_legacy_issuers_policy(server: &TestServer) {
    let base = id("policy:conjur/issuers");
    let based_on =
        server.state.read(|view| view.state.account(&account()).unwrap().revision).into();
    let changes = vec![
        Event::RoleAdded { role: base.clone(), policy: None },
        Event::ResourceAdded { resource: base, owner: id("policy:root"), policy: None },
    ];
    let needs =
        vec![RequiredPrivilege { privilege: "create".to_owned(), resource: id("policy:root") }];
    let command = Command::ChangeAccount {
        account: account(),
        required_privileges: needs,
        changes,
        based_on,
    };
    server.propose(Actor::Role(id("user:admin")), command);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn issuers_work_below_a_policy_made_by_an_earlier_version() {
    let server = start_server();
    create_legacy_issuers_policy(&server);
    let listed = async || {
        let reply = server.send_as("demo/admin", &Method::GET, ISSUERS, "").await;
        assert_eq!(reply.status, StatusCode::OK, "{}", reply.text());
        reply.json()["issuers"].as_array().unwrap().len()
    };
    assert_eq!(listed().await, 0);
    for name in ["one", "two"] {
        let reply = server.send_as("demo/admin", &Method::POST, ISSUERS, issuer_json(name)).await;
        assert_eq!(reply.status, StatusCode::CREATED, "{}", reply.text());
    }
    // The policy stays when the root policy is replaced by a text without it.
    let reply = server.send_as("demo/admin", &Method::PUT, ROOT, "- !group only").await;
    assert_eq!(reply.status, StatusCode::CREATED, "{}", reply.text());
    assert_eq!(listed().await, 2);
    let one = format!("{ISSUERS}/one");
    let reply = server.send_as("demo/admin", &Method::PATCH, &one, r#"{"max_ttl": 901}"#).await;
    assert_eq!(reply.json()["max_ttl"], 901);
    let reply = server.send_as("demo/admin", &Method::DELETE, &one, "").await;
    assert_eq!(reply.status, StatusCode::NO_CONTENT);
    assert_eq!(listed().await, 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn issuer_is_deleted_with_its_policy_at_the_newest_feature_level() {
    for (level, expected) in [(ISSUERS_DELETED_WITH_POLICIES - 1, 1), (NEWEST, 0)] {
        let server =
            TestServer::at_level(level, |settings| settings.dynamic_secrets_enabled = true);
        let reply = server.send_as("demo/admin", &Method::POST, ISSUERS, issuer_json("one")).await;
        assert_eq!(reply.status, StatusCode::CREATED, "{}", reply.text());
        let reply = server.send_as("demo/admin", &Method::PUT, ROOT, "- !group only").await;
        assert_eq!(reply.status, StatusCode::CREATED, "{}", reply.text());
        let found = server.state.read(|view| view.state.issuers(&account()).count());
        assert_eq!(found, expected, "at level {level}");
        // Either way the issuer is gone for clients, and its name is free.
        let one = format!("{ISSUERS}/one");
        let reply = server.send_as("demo/admin", &Method::GET, &one, "").await;
        assert_eq!(reply.status, StatusCode::NOT_FOUND);
        let reply = server.send_as("demo/admin", &Method::POST, ISSUERS, issuer_json("one")).await;
        assert_eq!(reply.status, StatusCode::CREATED, "{}", reply.text());
    }
}
