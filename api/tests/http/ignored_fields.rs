//! Fields that a route does not read: a warning, or a refusal if they ask for a protection.

use http::{Method, StatusCode};
use serde_json::json;

use crate::harness::TestServer;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unread_parameter_is_named_in_a_warning() {
    let server = TestServer::new();
    let warning = async |uri: &str| {
        let reply = server.send_as("demo/admin", &Method::GET, uri, "").await;
        assert_eq!(reply.status, StatusCode::OK, "{uri}");
        reply.header("warning").to_owned()
    };
    assert_eq!(warning("/resources/demo?limit=1&kind=user").await, "");
    assert!(warning("/resources/demo?limt=1").await.contains("'limt'"));
    let hostile = warning("/whoami?a%22%0D%0A%1Bb=1").await;
    assert!(hostile.contains("'a????b'"), "{hostile}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn change_with_an_unread_protection_is_refused_and_not_made() {
    let server = TestServer::new();
    server
        .load_policy("demo", "- !variable x\n- !layer l\n- !host-factory {id: f, layers: !layer l}")
        .await;
    let before = server.state.applied_index();
    for (uri, body) in [
        ("/policies/demo/policy/root?dry_run=true", "- !variable y"),
        ("/policies/demo/policy/root?expected_verison=1", "- !variable y"),
        ("/secrets/demo/variable/x?cas=0", "value"),
        ("/secrets/demo/variable/x?dryRun=true", "value"),
        (
            "/host_factory_tokens?host_factory=demo:host_factory:f&expiration=2050-01-01&cidrs=::1",
            "",
        ),
    ] {
        let reply = server.send_as("demo/admin", &Method::POST, uri, body).await;
        assert_eq!(reply.status, StatusCode::BAD_REQUEST, "{uri}: {}", reply.text());
    }
    assert_eq!(server.state.applied_index(), before);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn vault_login_lists_unread_fields_and_refuses_response_wrapping() {
    let server = TestServer::new();
    let (uri, namespace) = ("/v1/auth/approle/login", ("x-vault-namespace", "demo"));
    let key = server.api_key("demo/admin");
    let body = json!({ "role_id": "admin", "secret_id": key, "colour": "red", "unset": "" });
    let reply = server.send(&Method::POST, uri, &[namespace], body.to_string()).await;
    let warnings = reply.json()["warnings"].as_array().unwrap().clone();
    assert!(matches!(&warnings[..], [one] if one.as_str().unwrap().contains("'colour'")));

    let wrapped = [namespace, ("x-vault-wrap-ttl", "60s")];
    let reply = server.send(&Method::POST, uri, &wrapped, body.to_string()).await;
    assert_eq!(reply.status, StatusCode::BAD_REQUEST, "{}", reply.text());
}
