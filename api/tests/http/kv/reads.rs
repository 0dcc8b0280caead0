//! What each caller can read and list.

use conclave_domain::model::feature_level::REVOCATION;
use serde_json::json;

use super::fixture::{Kv, Status as _};

#[tokio::test]
async fn callers_get_allowed_keys_a_warning_for_visible_ones_and_no_trace_of_others() {
    let kv = Kv::start().await;
    for value in ["old", "new"] {
        kv.put("mixed", json!({"allowed": value, "visible": value, "hidden": value})).await;
    }
    for (query, value) in [("", "new"), ("?version=0", "new"), ("?version=1", "old")] {
        let request = format!("GET secret/data/mixed{query}");
        let read = kv.call("partial", &request, "").await.is(200).json();
        assert_eq!(read["data"]["data"], json!({ "allowed": value }));
        let warning =
            "the key 'visible' was omitted because you do not have the execute privilege on it";
        assert_eq!(read["warnings"], json!([warning]));
        kv.refuses("viewer", &request, "", 403).await;
    }
    kv.data("viewer", "GET secret/metadata/mixed").await;
    let missing = kv.call("stranger", "GET secret/data/other", "").await;
    assert_eq!(missing.is(403).text(), r#"{"errors":["permission denied"]}"#);
    kv.refuses("admin", "GET secret/data/mixed?version=3", "", 404).await;
    for (user, request) in [
        ("stranger", "GET secret/data/mixed"),
        ("stranger", "GET secret/metadata/mixed"),
        ("stranger", "LIST secret/metadata"),
        ("stranger", "GET conjur/secret/mixed"),
        ("writer", "GET secret/data/mixed"),
    ] {
        let reply = kv.call(user, request, "").await;
        assert_eq!((reply.is(403).text(), &reply.headers), (missing.text(), &missing.headers));
    }
}

#[tokio::test]
async fn each_key_is_audited_without_its_value() {
    let kv = Kv::start().await;
    let body = r#"{"data":{"allowed":"canary","visible":"canary"}}"#;
    let both = |what| ["allowed", "visible"].map(|key| format!("{what} secret/mixed/{key}"));
    assert_eq!(kv.audit("admin", "PUT secret/data/mixed", body).await, both("update success"));
    assert_eq!(kv.audit("partial", "PUT secret/data/mixed", body).await, both("update failure"));
    assert_eq!(kv.audit("admin", "GET secret/data/mixed", "").await, both("fetch success"));
    assert_eq!(kv.audit("partial", "GET secret/data/mixed", "").await, both("fetch success")[..1]);
    assert_eq!(kv.audit("viewer", "GET secret/data/mixed", "").await, both("fetch failure")[1..]);
    assert_eq!(kv.audit("admin", "LIST secret/metadata", "").await, ["list success -"]);
    assert_eq!(kv.audit("admin", "GET secret/metadata/mixed", "").await, ["show success -"]);
    assert_eq!(kv.audit("admin", "DELETE secret/data/mixed", "").await, both("update success"));
    assert_eq!(kv.audit("admin", "GET secret/data/mixed", "").await, ["fetch failure -"]);
    assert_eq!(
        kv.audit("admin", "DELETE secret/metadata/mixed", "").await[1..],
        both("destroy success")
    );
    assert!(!format!("{:?}", kv.audit_records()).contains("canary"));
}

#[tokio::test]
async fn refusal_names_the_path_and_the_variables_that_the_caller_cannot_see() {
    let kv = Kv::start().await;
    kv.put("mixed", json!({"hidden": "x"})).await;
    for (request, operation) in [
        ("GET secret/data/mixed", "fetch"),
        ("GET secret/metadata/mixed", "show"),
        ("PUT secret/data/mixed", "update"),
        ("PATCH secret/data/mixed", "update"),
        ("DELETE secret/metadata/mixed", "delete"),
    ] {
        let body = if request.starts_with('P') { r#"{"data":{"a":"1"}}"# } else { "" };
        let expected = [format!("{operation} failure secret/mixed/hidden")];
        assert_eq!(kv.audit("stranger", request, body).await, expected, "{request}");
    }
    kv.call("stranger", "GET secret/data/missing", "").await.is(403);
    let record = kv.last_record();
    assert_eq!(record["subject"]["kv_path"], "secret/missing");
    assert!(record["message"].as_str().unwrap().contains("secret/missing"));
}

#[tokio::test]
async fn history_marks_the_removal_of_a_key_once_all_members_store_it() {
    let levels = [(REVOCATION - 1, json!(null)), (REVOCATION, json!(true))];
    for (level, mark) in levels {
        let kv = Kv::at_level(level).await;
        kv.load_policy("demo", "- !webservice conjur/audit").await;
        kv.put("a", json!({"key": "1"})).await;
        kv.call("admin", "DELETE secret/data/a", "").await.is(204);
        let page = kv.conjur("GET /history?event=secret-version-added", "").await.is(200).json();
        let marks = [0, 1].map(|at| page["entries"][at]["events"][0]["removed"].clone());
        assert_eq!(marks, [json!(null), mark]);
    }
}

#[tokio::test]
async fn binary_and_destroyed_values_are_omitted_with_a_warning() {
    let kv = Kv::start().await;
    kv.put("a", json!({"leaked": "1"})).await;
    kv.put("a", json!({"binary": "1", "leaked": "1", "text": "1"})).await;
    kv.conjur("POST /secrets/demo/variable/secret/a/binary", vec![0xff]).await.is(201);
    kv.conjur("DELETE /secrets/demo/variable/secret/a/leaked", "").await.is(200);
    let read = kv.call("admin", "GET secret/data/a", "").await.is(200).json();
    assert_eq!(read["data"]["data"], json!({"text": "1"}));
    assert_eq!(read["warnings"].as_array().unwrap().len(), 2);
    let first = kv.call("admin", "GET secret/data/a?version=1", "").await.is(404).json();
    assert_eq!(first["data"]["metadata"]["destroyed"], true);
}

#[tokio::test]
async fn lists_are_sorted_and_have_only_paths_with_a_visible_key() {
    let kv = Kv::start().await;
    for path in ["b", "a/x/y", "a", "a-1", "deleted"] {
        kv.put(path, json!({"k": "v"})).await;
    }
    kv.put("mixed", json!({"visible": "v"})).await;
    kv.call("admin", "DELETE secret/data/deleted", "").await.is(204);
    assert_eq!(
        kv.data("reader", "LIST secret/metadata/").await["keys"],
        json!(["a", "a-1", "a/", "b"])
    );
    assert_eq!(kv.data("viewer", "LIST secret/metadata").await["keys"], json!(["mixed"]));
    assert_eq!(kv.data("reader", "GET secret/metadata/a?list=true").await["keys"], json!(["x/"]));
    kv.refuses("reader", "LIST secret/metadata/b", "", 404).await;
}

#[tokio::test]
async fn large_paths_are_read_whole_and_audited_once() {
    let kv = Kv::start().await;
    let keys = |count| (0..count).map(|at| (format!("k{at}"), at)).collect::<serde_json::Value>();
    kv.refuses("admin", "PUT secret/data/wide", &json!({"data": keys(1001)}).to_string(), 400)
        .await;
    let large = "x".repeat(600_000);
    kv.put("mixed", json!({ "allowed": large })).await;
    kv.set_variable("secret/mixed/hidden", &large).await;
    assert_eq!(kv.audit("admin", "GET secret/data/mixed", "").await.len(), 2);
    kv.put("wide", keys(1000)).await;
    kv.call("admin", "PATCH secret/data/wide", r#"{"data":{"more":1}}"#).await.is(400);
    assert_eq!(kv.get("wide").await, keys(1000));
}

#[tokio::test]
async fn readable_ttl_key_is_the_lease_duration_in_a_version_1_mount_like_vaults() {
    let kv = Kv::start().await;
    let mount = "- !policy {id: moved, annotations: {kv/version: '1', kv/deletion: vault}}";
    kv.load_policy("demo", mount).await;
    for (path, body, seconds) in [
        ("moved/text", r#"{"ttl":"1m30s","lease":"1h","a":"1"}"#, 90),
        ("moved/number", r#"{"ttl":5}"#, 5),
        ("moved/lease", r#"{"lease":"1d"}"#, 86_400),
        ("moved/invalid", r#"{"ttl":"soon","lease":"1h"}"#, 0),
        ("moved/huge", r#"{"ttl":99999999999}"#, 0),
        ("moved/none", r#"{"a":"1"}"#, 0),
        ("team/kv/text", r#"{"ttl":"5s"}"#, 0),
    ] {
        kv.call("admin", &format!("PUT {path}"), body).await.is(204);
        let read = kv.call("admin", &format!("GET {path}"), "").await.is(200).json();
        assert_eq!(read["lease_duration"], seconds, "{path}");
    }
    let permit =
        "- !permit {role: !user partial, privilege: execute, resource: !variable moved/text/a}";
    kv.load_policy("demo", permit).await;
    let read = kv.call("partial", "GET moved/text", "").await.is(200).json();
    assert_eq!(read["lease_duration"], 0);
}
