//! Vault's AWS login, whose clients sign a POST request.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::Method;
use serde_json::{Map, Value, json};

use super::{GLOBAL, IamFixture};
use crate::harness::Reply;
use crate::harness::authenticators::with_changes;
use crate::mocks::sts::{
    AwsCredentials, DATE, FOREIGN_ROLE, IAM_USER, OTHER_ROLE, QUERY, UNKNOWN_CREDENTIALS, WEB_ROLE,
};

const WEB: &str = "demo:host:conjur/authn-iam/aws/roles/web";
const ROLES: &str = r#"
- !host
  id: conjur/authn-iam/aws/roles/web
  annotations: {authn-iam-match/aws/principals: '["arn:aws:iam::123456789012:role/shop/web"]'}
- !host
  id: conjur/authn-iam/aws/roles/ci
  annotations: {authn-iam-match/aws/principals: '["arn:aws:iam::123456789012:user/*"]'}
- !permit
  roles: [!host conjur/authn-iam/aws/roles/web, !host conjur/authn-iam/aws/roles/ci]
  privilege: authenticate
  resource: !webservice conjur/authn-iam/aws
"#;

/// The fields as Go's clients send them: each header is an array, and `Host` is only in the URL.
fn fields(keys: &AwsCredentials, role: &str, server: Option<&str>) -> Value {
    let form = "application/x-www-form-urlencoded; charset=utf-8";
    let mut more = vec![("content-type", form), ("content-length", "43")];
    more.extend(server.map(|id| ("x-vault-aws-iam-server-id", id)));
    let signed = keys.sign_with(GLOBAL, "us-east-1", DATE, QUERY, &more).into_iter();
    let headers: Map<_, _> = signed
        .filter(|(name, _)| name != "host")
        .map(|(name, value)| (name, json!([value])))
        .collect();
    json!({
        "role": role,
        "iam_http_request_method": "POST",
        "iam_request_url": STANDARD.encode(format!("https://{GLOBAL}/")),
        "iam_request_body": STANDARD.encode(QUERY),
        "iam_request_headers": STANDARD.encode(json!(headers).to_string()),
    })
}

async fn fixture() -> IamFixture {
    let fixture = IamFixture::new().await;
    fixture.server.load_policy("demo", ROLES).await;
    fixture
}

async fn log_in(fixture: &IamFixture, fields: &Value) -> Reply {
    fixture.server.post_vault_auth("aws/login", fields).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_principals_of_a_role_log_in() {
    let fixture = fixture().await;
    for (keys, role, host) in [
        (&WEB_ROLE, "Web", WEB),
        (&WEB_ROLE, "", WEB),
        (&IAM_USER, "ci", "demo:host:conjur/authn-iam/aws/roles/ci"),
    ] {
        fixture.server.assert_logged_in(
            role,
            &log_in(&fixture, &fields(keys, role, None)).await,
            host,
        );
    }
    for (keys, role) in [
        (&OTHER_ROLE, "web"),
        (&FOREIGN_ROLE, "web"),
        (&FOREIGN_ROLE, ""),
        (&IAM_USER, ""),
        (&WEB_ROLE, "apps/123456789012/web"),
        (&WEB_ROLE, "ci"),
        (&UNKNOWN_CREDENTIALS, "web"),
    ] {
        fixture
            .server
            .assert_vault_refused(&log_in(&fixture, &fields(keys, role, None)).await, "CONJ00063E");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn principals_of_an_enrolled_host_apply_only_if_its_factory_allows_them() {
    let (fixture, name) = (fixture().await, "authn-iam-match/aws/principals");
    let factory = async |allowed: &str| {
        let policy = format!(
            "- !layer l
- !host-factory {{id: hf, layers: !layer l, annotations: {{host-factory/allowed-annotations: {allowed}}}}}"
        );
        let uri = "/policies/demo/policy/root";
        assert_eq!(
            fixture.server.send_as("demo/admin", &Method::PATCH, uri, policy).await.status,
            201
        );
    };
    factory("other").await;
    let host = json!({"host_factory": "hf", "annotations": {name: r#"["arn:aws:iam::123456789012:user/*"]"#}, "restricted_to": []});
    let uri = "/enrolled-hosts/demo/host/vm";
    let created = fixture.server.send_as("demo/admin", &Method::POST, uri, host.to_string()).await;
    assert_eq!(created.status, 201, "{}", created.text());
    let permit = "- !permit {role: !host vm, privilege: authenticate, resource: !webservice conjur/authn-iam/aws}";
    fixture.server.load_policy("demo", permit).await;
    let login = fields(&IAM_USER, "host/vm", None);
    fixture.server.assert_vault_refused(&log_in(&fixture, &login).await, "CONJ00063E");
    factory(name).await;
    fixture.server.assert_logged_in("vm", &log_in(&fixture, &login).await, "demo:host:vm");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn request_that_was_signed_for_another_server_is_refused_on_both_routes() {
    let fixture = fixture().await;
    let annotated =
        "- !webservice {id: conjur/authn-iam/aws, annotations: {authn-iam/server-id: prod}}";
    let reply = fixture.server.send_as(
        "demo/admin",
        &http::Method::PATCH,
        "/policies/demo/policy/root",
        annotated,
    );
    assert_eq!(reply.await.status, 201);
    for server in [None, Some("test")] {
        let reply = log_in(&fixture, &fields(&WEB_ROLE, "web", server)).await;
        fixture.server.assert_vault_refused(&reply, "CONJ00018E");
    }
    assert_eq!(fixture.authenticate_as_web(&WEB_ROLE.sign(GLOBAL, "us-east-1")).await.status, 401);
    assert_eq!(fixture.sts.request_count(), 0);
    let reply = log_in(&fixture, &fields(&WEB_ROLE, "web", Some("prod"))).await;
    fixture.server.assert_logged_in("prod", &reply, WEB);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_but_the_question_for_the_callers_identity_is_sent_to_sts() {
    let fixture = fixture().await;
    for (name, text) in [
        ("iam_request_body", "Action=GetSessionToken&Version=2011-06-15"),
        ("iam_request_url", "https://sts.amazonaws.com/?Action=GetSessionToken"),
        ("iam_request_url", "https://sts.example.com/"),
        ("iam_request_headers", r#"{"Host": "sts.example.com"}"#),
        ("iam_request_headers", r#"{"Authorization": ["a", "b"]}"#),
        ("iam_http_request_method", "GET"),
    ] {
        let changed =
            with_changes(fields(&WEB_ROLE, "web", None), &json!({ name: STANDARD.encode(text) }));
        assert_eq!(log_in(&fixture, &changed).await.status, 400, "{text}");
    }
    assert_eq!(fixture.sts.request_count(), 0);
}
