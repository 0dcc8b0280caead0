//! Temporary AWS credentials from a mock of STS, alone and in batches.

use std::time::Duration;

use conclave_api_core::wire::base64;
use http::Method;
use serde_json::{Value, json};

use crate::harness::{Reply, TestServer};
use crate::mocks::sts::{MockSts, StsBehavior};

const POLICY: &str = "
- !variable {id: data/dynamic/aws/ci, annotations: {dynamic/issuer: aws, dynamic/method: federation-token}}
- !variable empty
- !user ann
- !permit {role: !user ann, privilege: execute, resource: !variable data/dynamic/aws/ci}
";
const ONE: &str = "/secrets/demo/variable/data/dynamic/aws/ci";
const BATCH: &str = "/secrets?variable_ids=demo:variable:data/dynamic/aws/ci";
const ISSUED: &str = "<AccessKeyId>ASIANEW</AccessKeyId><SecretAccessKey>canary-key</SecretAccessKey>\
    <SessionToken>canary-token</SessionToken><FederatedUserId>1:ann</FederatedUserId><Arn>arn:ann</Arn>";

async fn start() -> (TestServer, MockSts) {
    let sts = MockSts::start().await;
    sts.set_behavior(StsBehavior::Body(ISSUED.to_owned()));
    let server = TestServer::with_outbound_calls(|settings| {
        settings.clouds.sts_uri = Some(sts.url.clone());
        settings.clouds.authorities = Some(sts.ca_pem.clone());
        settings.vault_account = conclave_domain::types::id::AccountName::new("demo").ok();
        settings.outbound_time_max = Duration::from_secs(20);
    });
    server.load_policy("demo", "- !variable key-id").await;
    server.set_variable("key-id", "AKIAIOSFODNN7EXAMPLE").await;
    let data =
        json!({"access_key_id_secret_ref": {"id": "key-id"}, "secret_access_key": "a".repeat(40)});
    let issuer = json!({"id": "aws", "type": "aws", "max_ttl": 3600, "data": data}).to_string();
    assert_eq!(
        server.send_as("demo/admin", &Method::POST, "/issuers/demo", issuer).await.status,
        201
    );
    server.load_policy("demo", POLICY).await;
    (server, sts)
}

async fn get(server: &TestServer, user: &str, uri: &str) -> Reply {
    server.send_as(&format!("demo/{user}"), &Method::GET, uri, "").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn follower_without_a_leader_issues_credentials_with_the_current_key() {
    let (server, sts) = start().await;
    server.set_variable("key-id", "AKIAROTATED000000000").await;
    server.become_follower_without_leader();
    let data = json!({"access_key_id": "ASIANEW", "secret_access_key": "canary-key",
        "session_token": "canary-token", "federated_user_id": "1:ann", "federated_user_arn": "arn:ann"});
    assert_eq!(
        get(&server, "ann", ONE).await.json(),
        json!({"id": "ASIANEW", "ttl": 900, "data": data})
    );
    let signature = sts.requests.lock().unwrap()[0]["authorization"].clone();
    assert!(signature.to_str().unwrap().contains("=AKIAROTATED000000000/20231114/us-east-1/sts/"));
    let record = server.last_record().to_string();
    assert!(
        record.contains("demo,user,ann")
            && record.contains("ASIANEW")
            && !record.contains("canary"),
        "{record}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn batch_calls_sts_only_if_everything_else_can_be_returned() {
    let (server, sts) = start().await;
    for (user, more, status) in [
        ("ann", ",demo:variable:key-id", 403),
        ("admin", ",demo:variable:empty", 404),
        ("admin", "&wait=1", 422),
    ] {
        assert_eq!(get(&server, user, &format!("{BATCH}{more}")).await.status, status, "{more}");
    }
    assert_eq!(server.send_as("demo/ann", &Method::HEAD, BATCH, "").await.status, 405);
    assert_eq!(sts.request_count(), 0);

    let reply = get(&server, "admin", &format!("{BATCH},demo:variable:key-id")).await;
    let values = reply.json();
    let issued: Value =
        values["demo:variable:data/dynamic/aws/ci"].as_str().unwrap().parse().unwrap();
    assert_eq!(issued["data"]["session_token"], "canary-token");
    assert_eq!(values["demo:variable:key-id"], "AKIAIOSFODNN7EXAMPLE");
    assert_eq!(
        (reply.header("etag"), reply.header("cache-control"), sts.request_count()),
        ("", "no-store", 1)
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn caller_gets_the_error_code_and_the_audit_record_gets_the_details() {
    let (server, sts) = start().await;
    sts.set_behavior(StsBehavior::Error(
        403,
        "<Code>AccessDenied</Code><Message>internal detail</Message>",
    ));
    let reply = get(&server, "ann", ONE).await;
    assert_eq!(reply.status, 422);
    assert!(
        reply.text().contains("Code: AccessDenied,") && !reply.text().contains("internal detail")
    );
    assert!(server.last_record().to_string().contains("internal detail"));
    let incomplete = StsBehavior::Body(ISSUED.replace("canary-token", ""));
    for behavior in [StsBehavior::Status(500), StsBehavior::Redirect(sts.url.clone()), incomplete] {
        sts.set_behavior(behavior);
        assert_eq!(get(&server, "ann", ONE).await.status, 502);
    }
    assert_eq!(sts.request_count(), 4);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn vault_clients_can_revoke_the_lease_id_that_they_receive() {
    let (server, _sts) = start().await;
    let key = format!("ann:{}", server.api_key("demo/ann"));
    let token = format!("key.{}", base64::encode_url(key.as_bytes()));
    let headers = [("x-vault-token", token.as_str())];
    let issued = server.send(&Method::GET, "/v1/aws/creds/ci", &headers, "").await.json();
    let path = format!("/v1/sys/leases/revoke/{}", issued["lease_id"].as_str().unwrap());
    assert_eq!(server.send(&Method::PUT, &path, &headers, "").await.status, 204);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn vault_clients_can_shorten_the_ttl_but_not_extend_it() {
    let (server, sts) = start().await;
    let long = "- !variable {id: data/dynamic/aws/long, annotations: \
        {dynamic/issuer: aws, dynamic/method: federation-token, dynamic/ttl: 1800}}";
    server.load_policy("demo", long).await;
    let key = format!("admin:{}", server.api_key("demo/admin"));
    let token = format!("key.{}", base64::encode_url(key.as_bytes()));
    let headers = [("x-vault-token", token.as_str())];
    for (method, path, body, ttl, is_capped) in [
        (Method::PUT, "sts/long", "null", 1800, false),
        (Method::PUT, "creds/long", r#"{"ttl":"15m"}"#, 900, false),
        (Method::GET, "creds/long?ttl=1000", "", 1000, false),
        (Method::PUT, "sts/long", r#"{"ttl":"1h"}"#, 1800, true),
    ] {
        let issued = server.send(&method, &format!("/v1/aws/{path}"), &headers, body).await.json();
        assert_eq!(issued["lease_duration"], ttl, "{issued}");
        assert_eq!(issued["warnings"].is_array(), is_capped, "{issued}");
    }
    for body in [r#"{"ttl":899}"#, r#"{"ttl":"soon"}"#] {
        assert_eq!(server.send(&Method::PUT, "/v1/aws/sts/long", &headers, body).await.status, 400);
    }
    assert_eq!(sts.request_count(), 4);
}
