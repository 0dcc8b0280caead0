//! Writes at a standby, which defers its barrier.

use std::sync::atomic::Ordering;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use conclave_api_core::ports::RaftRole;
use conclave_domain::model::command::{self, Actor, Command};
use conclave_domain::model::kv::{KvCommand, KvPath};
use conclave_domain::model::records::RequestId;
use conclave_domain::types::id::AccountName;
use serde_json::json;

use super::fixture::{Kv, Status, permit};

const PUT: &str = "PUT secret/data/app";

async fn standby() -> Kv {
    let kv = Kv::start().await;
    kv.load_policy("demo", &permit("user writer", "read, update, create", "secret")).await;
    kv.put("app", json!({ "a": "1" })).await;
    *kv.consensus.role.lock().unwrap() = RaftRole::Standby;
    take_barriers(&kv);
    kv
}

/// The number of barriers since the last call.
fn take_barriers(kv: &Kv) -> u32 {
    kv.consensus.barriers.swap(0, Ordering::SeqCst)
}

/// Commits a command that the standby has yet to apply.
fn lag(kv: &Kv, command: Vec<u8>) {
    kv.consensus.commit_at_barrier.lock().unwrap().push(command);
}

/// The last proposal as a new request.
fn last_command(kv: &Kv) -> Vec<u8> {
    let mut envelope = command::codec::decode(&kv.consensus.last_proposal.lock().unwrap()).unwrap();
    envelope.request_id = RequestId([9; 16]);
    command::codec::encode(&envelope)
}

#[tokio::test]
async fn write_needs_no_barrier_while_only_values_change() {
    let kv = standby().await;
    assert_eq!(kv.put("app", json!({ "a": "2" })).await, 2);
    lag(&kv, last_command(&kv));
    assert_eq!(kv.put("app", json!({ "a": "3" })).await, 4);
    assert_eq!(take_barriers(&kv), 0);
}

#[tokio::test]
async fn other_outcomes_need_a_barrier() {
    let kv = standby().await;
    let cases = [
        ("admin", "PUT unmounted/app", r#"{"a":"2"}"#, 404),
        ("admin", PUT, "{}", 400),
        ("stranger", PUT, r#"{"data":{"a":"2"}}"#, 403),
        ("admin", "PUT secret/metadata/app", r#"{"custom_metadata":{"b":"c"}}"#, 204),
    ];
    for (user, request, body, status) in cases {
        kv.call(user, request, body).await.is(status);
        assert_ne!(take_barriers(&kv), 0, "{request}");
    }
}

#[tokio::test]
async fn credential_that_only_the_leader_knows_to_be_revoked_is_refused() {
    let kv = standby().await;
    let body = r#"{"data":{"a":"2"}}"#;
    let rotate = async || kv.conjur("PUT /authn/demo/api_key?role=user:writer", "").await;
    rotate().await.is(200);
    let earlier_rotation = last_command(&kv);
    let key = rotate().await.is(200).text();
    let token = format!("key.{}", URL_SAFE_NO_PAD.encode(format!("writer:{key}")));
    let headers = [("x-vault-token", token.as_str())];
    kv.call_with(&headers, PUT, body).await.is(200);
    lag(&kv, earlier_rotation);
    kv.call_with(&headers, PUT, body).await.is(403);
    assert_eq!(kv.data("admin", "GET secret/metadata/app").await["current_version"], 2);
}

#[tokio::test]
async fn audit_names_a_removed_key_that_only_the_leader_had() {
    let kv = standby().await;
    kv.put("app", json!({ "a": "1", "b": "2" })).await;
    let adds_key = last_command(&kv);
    kv.put("app", json!({ "a": "1" })).await;
    lag(&kv, adds_key);
    let records = kv.audit("admin", PUT, r#"{"data":{"a":"3"}}"#).await;
    assert_eq!(records, ["update success secret/app/a", "update success secret/app/b"]);
    assert_eq!(kv.get("app").await, json!({ "a": "3" }));
}

#[tokio::test]
async fn write_whose_reply_is_lost_is_made_once_and_audited_completely() {
    for deferrals in [0, 1] {
        let kv = standby().await;
        kv.consensus.lost_replies.store(1, Ordering::SeqCst);
        kv.consensus.deferred_retries.store(deferrals, Ordering::SeqCst);
        let records = kv.audit("admin", PUT, r#"{"data":{"b":"2"}}"#).await;
        assert_eq!(records, ["update success secret/app/b", "update success secret/app/a"]);
        assert_eq!(take_barriers(&kv), deferrals);
        assert_eq!(kv.data("admin", "GET secret/metadata/app").await["current_version"], 2);
    }
}

#[tokio::test]
async fn write_succeeds_after_a_change_that_only_the_leader_had() {
    let kv = standby().await;
    let path = KvPath::new(&AccountName::new("demo").unwrap(), "secret/app").unwrap();
    let metadata = [("b".to_owned(), "c".to_owned())].into();
    let admin = Actor::Role("demo:user:admin".parse().unwrap());
    lag(&kv, kv.envelope(admin, Command::Kv(KvCommand::SetMetadata(path, metadata))));
    let reply = kv.call("admin", PUT, r#"{"data":{"a":"2"}}"#).await.is(200).json();
    assert_eq!(reply["data"]["version"], 2);
    assert_eq!(reply["data"]["custom_metadata"], json!({ "b": "c" }));
}
