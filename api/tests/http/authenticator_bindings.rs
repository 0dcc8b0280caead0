//! The routes that list and release the bindings of an authenticator, and the remedy that they give after an upgrade.

use conclave_domain::model::command::{Actor, Command};
use conclave_domain::model::feature_level::IDENTITIES;
use conclave_domain::model::identity::IdentityCommand;
use conclave_domain::types::id::Id;
use http::Method;
use serde_json::{Value, json};

use crate::harness::{Reply, TestServer};

const CORP: &str = "authn-ldap/corp";
const POLICY: &str = "
- [!user it, !user hr, !user stranger, !user bob, !user {id: alice, owner: !user hr}]
- !policy {id: conjur/authn-ldap/corp, owner: !user it, body: [!webservice]}
";

async fn with_bound_users() -> TestServer {
    let server = TestServer::new();
    server.load_policy("demo", POLICY).await;
    for name in ["alice", "bob"] {
        let role: Id = format!("demo:user:{name}").parse().unwrap();
        let created_at = server.state.read(|view| view.state.resource(&role).unwrap().created_at);
        let bind = IdentityCommand::Bind { role, created_at, id: Some(format!("id-{name}")) };
        server.propose(Actor::Node, Command::Identity(webservice(CORP), bind));
    }
    server
}

fn webservice(name: &str) -> Id {
    format!("demo:webservice:conjur/{name}").parse().unwrap()
}

async fn list(server: &TestServer, who: &str, name: &str, query: &str) -> Reply {
    server
        .send_as(&format!("demo/{who}"), &Method::GET, &format!("/{name}/demo/bindings{query}"), "")
        .await
}

async fn release(server: &TestServer, who: &str, action: &str, body: &Value) -> Reply {
    server
        .send_as(
            &format!("demo/{who}"),
            &Method::POST,
            &format!("/{CORP}/demo/{action}"),
            body.to_string(),
        )
        .await
}

async fn update(server: &TestServer, branch: &str, text: &str) {
    let path = format!("/policies/demo/policy/{}", branch.replace('/', "%2F"));
    let reply = server.send_as("demo/admin", &Method::PATCH, &path, text.to_owned()).await;
    assert_eq!(reply.status, 201, "{text}: {}", reply.text());
}

fn binding(user: &str, id: Option<&str>) -> Value {
    json!({ "role": format!("demo:user:{user}"), "id": id, "created_at_login": false })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn list_is_paged_and_has_only_what_the_caller_can_see() {
    let server = with_bound_users().await;
    for (query, user, id) in [("?limit=1", "alice", "id-alice"), ("?offset=1", "bob", "id-bob")] {
        let page = list(&server, "admin", CORP, query).await.json();
        assert_eq!(page["bindings"], json!([binding(user, Some(id))]));
        assert_eq!(page["count"], 2);
        assert_eq!(page["review"]["delegates"], json!({ "roles": ["demo:user:it"], "omitted": 0 }));
    }
    assert_eq!(
        list(&server, "hr", CORP, "").await.json(),
        json!({ "bindings": [binding("alice", Some("id-alice"))], "count": 1, "review": null })
    );
    assert_eq!(list(&server, "it", CORP, "").await.json()["count"], 0);
    assert_eq!(list(&server, "stranger", CORP, "").await.status, 404);
    assert_eq!(list(&server, "admin", CORP, "?limit=1001").await.status, 422);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn refusals_are_audited_and_do_not_enter_the_log() {
    let server = with_bound_users().await;
    let before = server.state.applied_index();
    for (who, action, body, status) in [
        ("stranger", "rebind", json!({ "role": "user:alice" }), 404),
        ("hr", "rebind", json!({ "all": true }), 403),
        ("it", "unbind", json!({ "all": true }), 403),
        ("admin", "unbind", json!({ "role": "user:stranger" }), 422),
        ("admin", "unbind", json!({ "rol": "user:alice" }), 422),
        ("admin", "unbind", json!({ "role": "user:alice", "all": true }), 422),
        ("admin", "unbind", json!({ "all": true, "dry_run": true }), 400),
    ] {
        assert_eq!(
            release(&server, who, action, &body).await.status.as_u16(),
            status,
            "{who} {body}"
        );
        let record = server.last_record();
        assert_eq!((&record["operation"], &record["result"]), (&json!(action), &json!("failure")));
    }
    assert_eq!(server.state.applied_index(), before);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bindings_can_be_released_even_after_the_authenticator_is_deleted() {
    let server = with_bound_users().await;
    let reply = release(&server, "it", "rebind", &json!({ "role": "demo:user:bob" })).await;
    assert_eq!(reply.json(), json!({ "changed": 1 }));
    let subject = server.last_record()["subject"].take();
    assert_eq!(subject["role"], "demo:user:bob");
    assert_eq!(subject["resource"], webservice(CORP).to_text());

    update(&server, "root", "- !delete {record: !policy conjur/authn-ldap/corp}").await;
    assert_eq!(
        list(&server, "admin", CORP, "").await.json()["bindings"],
        json!([binding("alice", Some("id-alice")), binding("bob", None)])
    );
    let token = server.auth_header("demo/hr").await;
    let headers = [("authorization", token.as_str()), ("idempotency-key", "once")];
    for changed in [1, 0] {
        let body = r#"{"role": "user:alice"}"#;
        let reply =
            server.send(&Method::POST, "/authn-ldap/corp/demo/unbind", &headers, body).await;
        assert_eq!(reply.json(), json!({ "changed": changed }));
    }
    let all = json!({ "all": true });
    assert_eq!(release(&server, "admin", "unbind", &all).await.json(), json!({ "changed": 1 }));
    assert_eq!(release(&server, "admin", "unbind", &all).await.status, 404);
}

/// Authenticators of the previous release, in each way that one can be declared.
async fn upgraded_server() -> TestServer {
    let server = TestServer::at_level(IDENTITIES - 1, |_| {});
    // The wizard and the importers also nest the webservice in a policy, and load both into the root policy.
    server.load_policy("demo", POLICY).await;
    let others = "
- [!user boss, !policy conjur/authn-jwt, !webservice conjur/authn-ldap]
- !grant {role: !user admin, member: !user boss}
- !policy {id: conjur/authn-ldap/own, owner: !user it}
";
    server.load_policy("demo", others).await;
    let own = "
- !webservice {annotations: {mfa/trusted: true, ldap-authn/group_base_dn: dc=example}}
- !permit {role: !user /bob, privilege: authenticate, resource: !webservice}
";
    update(&server, "conjur/authn-ldap/own", own).await;
    let token = server.auth_header("demo/admin").await;
    let headers =
        [("authorization", token.as_str()), ("accept", "application/x.secretsmgr.v2beta+json")];
    let body = json!({
        "type": "jwt",
        "name": "ci",
        "owner": { "kind": "user", "id": "it" },
        "data": { "jwks_uri": "https://127.0.0.1:1/keys" },
    });
    let reply =
        server.send(&Method::POST, "/authenticators/demo", &headers, body.to_string()).await;
    assert_eq!(reply.status, 201, "{}", reply.text());
    server.upgrade();
    server
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn remedy_ends_the_exceptions_and_keeps_the_owner() {
    let server = upgraded_server().await;
    for (name, branch, exceptions) in [
        (CORP, "root", 4),
        ("authn-ldap", "root", 3),
        ("authn-ldap/own", "conjur/authn-ldap/own", 6),
        ("authn-jwt/ci", "conjur/authn-jwt", 1),
    ] {
        let id = webservice(name);
        let owner = || server.state.read(|view| view.state.resource(&id).unwrap().owner.clone());
        let (before, review) =
            (owner(), list(&server, "admin", name, "").await.json()["review"].take());
        assert_eq!(review["exceptions"].as_array().unwrap().len(), exceptions, "{name}: {review}");
        assert_eq!(review["remedy"]["branch"], branch);
        update(&server, branch, review["remedy"]["policy"].as_str().unwrap()).await;
        assert_eq!(owner(), before, "{name}");
        for exception in review["exceptions"].as_array().unwrap() {
            let annotation = exception["annotation"].as_str().unwrap();
            let value = server
                .state
                .read(|view| view.state.annotation(&id, annotation).unwrap().value.clone());
            assert_eq!(exception["recommended"], value, "{name}");
        }
        let review = list(&server, "admin", name, "").await.json()["review"].take();
        assert_eq!(
            (&review["exceptions"], &review["remedy"]),
            (&json!([]), &Value::Null),
            "{name}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn admissions_and_trust_from_a_delegated_policy_are_reported() {
    let server = upgraded_server().await;
    for (who, admissions) in [
        ("admin", json!({ "roles": ["demo:user:bob"], "omitted": 0 })),
        ("it", json!({ "roles": [], "omitted": 1 })),
    ] {
        let review = list(&server, who, "authn-ldap/own", "").await.json()["review"].take();
        assert_eq!(review["unconfirmed_admissions"], admissions);
        assert_eq!(review["unconfirmed_trust"], true);
    }
}
