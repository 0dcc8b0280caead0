//! Fields that a route does not read: a warning, or a refusal if they ask for a protection.

use axum::body::Body;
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
async fn write_with_an_unread_body_or_a_blank_parameter_is_refused_and_not_made() {
    const POLICY: &str = "
- !policy {id: secret, annotations: {kv/version: '2'}}
- !policy {id: conjur/ldap-sync/corp, body: [!webservice , !variable runs]}
- !user bob
- !layer l
- !host-factory {id: f, layers: !layer l}
";
    const TOKENS: &str =
        "POST /host_factory_tokens?host_factory=demo:host_factory:f&expiration=2050-01-01";
    const ROTATE: &str = "PUT /authn/demo/api_key?role=user:bob";
    let server = TestServer::new();
    server.load_policy("demo", POLICY).await;
    let login = json!({ "role_id": "admin", "secret_id": server.api_key("demo/admin") });
    let namespace = ("x-vault-namespace", "demo");
    let login =
        server.send(&Method::POST, "/v1/auth/approle/login", &[namespace], login.to_string()).await;
    let (login, token) = (login.json(), server.auth_header("demo/admin").await);
    let vault_token = ("x-vault-token", login["auth"]["client_token"].as_str().unwrap());
    let send = async |request: &str, body: Body| {
        let (method, uri) = request.split_once(' ').unwrap();
        let conjur = [("authorization", token.as_str())];
        let vault = [namespace, vault_token];
        let headers = if uri.starts_with("/v1/") { &vault[..] } else { &conjur[..] };
        server.send(&method.parse().unwrap(), uri, headers, body).await
    };
    // Without a length, as with `Transfer-Encoding: chunked`.
    let chunked = |text: &'static str| {
        Body::from_stream(futures::stream::iter([Ok::<_, std::io::Error>(text)]))
    };

    let mut faults = Vec::new();
    for (number, (request, body)) in [
        ("POST /undo/demo/{}", Body::from(r#"{"dryRun":true}"#)),
        ("POST /undo/demo/{}", "dryRun=true".into()),
        ("POST /undo/demo/{}", chunked("dryRun=true")),
        ("POST /undo/demo/{}", format!("{:100}dryRun=true", "").into()),
        ("POST /undo/demo/{}?dryRun", "".into()),
        ("POST /undo/demo/{}?dryRun=true&dryRun=false", "".into()),
        ("POST /policies/demo/policy/root?dryRun", "- !variable y".into()),
        ("POST /policies/demo/policy/root?expected_version=", "- !variable z".into()),
        ("DELETE /v1/secret/metadata/k", r#"{"versions":[1]}"#.into()),
        ("DELETE /v1/secret/data/k", r#"{"versions":[1]}"#.into()),
        ("DELETE /secrets/demo/variable/secret/k/a", "version=1".into()),
        ("POST /ldap-sync/demo/corp?dryRun=true", "".into()),
        (ROTATE, "dryRun=true".into()),
        (TOKENS, r#"{"max_uses":1}"#.into()),
    ]
    .into_iter()
    .enumerate()
    {
        let written = send("POST /v1/secret/data/k", r#"{"data":{"a":"1"}}"#.into()).await;
        assert_eq!(written.status, StatusCode::OK, "{}", written.text());
        server.load_policy("demo", &format!("- !variable v{number}")).await;
        let before = server.state.applied_index();
        let reply = send(&request.replace("{}", &before.to_string()), body).await;
        if reply.status != StatusCode::BAD_REQUEST || server.state.applied_index() != before {
            faults.push(format!("{request}: {}", reply.status));
        }
    }
    assert!(faults.is_empty(), "{faults:#?}");

    // Clients send these when they have nothing to say.
    for blank in ["", "\n", "{}", "{ }\n", "null", "[]", "\"\""] {
        for request in [ROTATE, TOKENS, "DELETE /v1/secret/metadata/k"] {
            for body in [blank.into(), chunked(blank)] {
                send("POST /v1/secret/data/k", r#"{"data":{"a":"1"}}"#.into()).await;
                let reply = send(request, body).await;
                assert!(reply.status.is_success(), "{request} {blank:?}: {}", reply.text());
            }
        }
    }
    let renewed = send("POST /v1/auth/token/renew-self", r#"{"increment":60}"#.into()).await;
    assert_eq!(renewed.status, StatusCode::OK, "{}", renewed.text());
    let revoked = send("POST /v1/auth/token/revoke-self", "{}".into()).await;
    assert_eq!(revoked.status, StatusCode::NO_CONTENT, "{}", revoked.text());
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
