//! Mounts that rely on folder permits, and the warnings about the groups that these replace.

use serde_json::json;

use super::fixture::{Kv, Status as _, permit};

const BODY: &str = r#"{"data":{"k":"v"}}"#;

#[tokio::test]
async fn folder_permits_alone_cover_every_operation() {
    let kv = Kv::start().await;
    let permits = [
        permit("user stranger", "read, execute, update, create", "secret/shop"),
        permit("user viewer", "read, execute", "secret/shop/db"),
        permit("user viewer", "read, execute", "app"),
        permit("user partial", "update", "secret/shop"),
    ];
    kv.load_policy("demo", &permits.concat()).await;
    let mount = kv.data("stranger", "GET sys/internal/ui/mounts/secret/shop/db").await;
    assert_eq!(mount["path"], "secret/");
    for user in ["stranger", "partial"] {
        kv.refuses(user, "LIST secret/metadata/shop", "", 404).await;
        kv.call(user, "DELETE secret/data/shop/db", "").await.is(204);
        kv.call(user, "DELETE secret/metadata/shop/db", "").await.is(204);
    }
    for body in [BODY, r#"{"data":{}}"#] {
        kv.refuses("partial", "PUT secret/data/shop/db", body, 403).await;
        kv.refuses("stranger", "PUT secret/data/shopping", body, 403).await;
    }

    let custom = r#"{"custom_metadata":{"a":"b"}}"#;
    kv.call("stranger", "PUT secret/metadata/shop/db", custom).await.is(204);
    assert_eq!(kv.data("viewer", "GET secret/metadata/shop/db").await["custom_metadata"]["a"], "b");
    kv.call("stranger", "PUT secret/data/shop/db", BODY).await.is(200);
    kv.call("stranger", "PATCH secret/data/shop/db", r#"{"data":{"later":1}}"#).await.is(200);
    let all = json!({"k": "v", "later": 1});
    assert_eq!(kv.data("viewer", "GET secret/data/shop/db").await["data"], all);
    assert_eq!(kv.data("viewer", "GET conjur/secret/shop/db").await, all);
    assert_eq!(kv.data("viewer", "LIST secret/metadata/shop").await["keys"], json!(["db"]));
    kv.write_folder("admin", "app/prod", &[("KEY", Some("v"))]);
    assert_eq!(kv.data("viewer", "GET conjur/app/prod").await, json!({"KEY": "v"}));

    kv.refuses("viewer", "DELETE secret/data/shop/db", "", 403).await;
    kv.call("partial", "DELETE secret/data/shop/db", "").await.is(204);
    kv.call("viewer", "GET secret/data/shop/db", "").await.is(404);
    kv.call("partial", "DELETE secret/metadata/shop/db", "").await.is(204);
    kv.refuses("admin", "GET secret/metadata/shop/db", "", 404).await;
}

#[tokio::test]
async fn split_path_is_reported_with_the_grants_that_join_it() {
    let kv = Kv::start().await;
    let put = async |data: serde_json::Value| {
        let body = json!({ "data": data }).to_string();
        kv.call("admin", "PUT secret/data/shop/db", &body).await.is(200).json()["warnings"].take()
    };
    assert!(put(json!({"user": "u"})).await.is_null());
    assert!(put(json!({"user": "u", "password": "p"})).await.is_null());

    let nested = "- !policy {id: secret/shop, body: [!group readers]}\n\
                  - !grant {role: !group secret/shop/readers, member: !user stranger}";
    let mut all = json!({"user": "u", "password": "p", "host": "h"});
    for warnings in [kv.load_warnings("POST", nested).await, put(all.clone()).await.to_string()] {
        for arguments in [
            "group:secret/shop/readers secret/shop/`",
            "group:secret/readers secret/`",
            "group:secret/writers secret/ --write`",
        ] {
            assert!(warnings.contains(&format!("`conclave grant {arguments}")), "{warnings}");
        }
    }

    let grants = [
        permit("group secret/shop/readers", "read, execute", "secret/shop"),
        permit("group secret/readers", "read, execute", "secret"),
        permit("group secret/writers", "read, execute, update, create", "secret"),
    ];
    assert_eq!(kv.load_warnings("POST", &grants.concat()).await, "");
    all["port"] = json!(1);
    let body = json!({ "data": all }).to_string();
    let written = kv.call("writer", "PUT secret/data/shop/db", &body).await.is(200).json();
    assert!(written["warnings"].is_null(), "{written}");
    for user in ["stranger", "reader", "writer"] {
        assert_eq!(kv.data(user, "GET secret/data/shop/db").await["data"], all);
    }

    let warnings = kv.load_warnings("PATCH", &grants[1].replace("!permit", "!deny")).await;
    assert!(warnings.contains("demo:group:secret/readers keeps the permits"), "{warnings}");
}

#[tokio::test]
async fn deleting_a_policy_reports_the_outer_permits_that_remain_if_the_caller_sees_them() {
    const TEAM: &str = "- !policy {id: team, body: [!variable key, !variable emptied/key]}";
    const KEPT: &str = "- !variable team/kept";
    const DELETION: &str = "- !delete {record: !policy team}";
    let kv = Kv::start().await;
    let load = async |user: &str, method: &str, text: &str| {
        let request = format!("{method} /policies/demo/policy/org");
        let dry_run = format!("{request}?dryRun=true");
        let preview = kv.conjur_as(user, &dry_run, text.to_owned()).await.is(200).json();
        let loaded = kv.conjur_as(user, &request, text.to_owned()).await.is(201).json();
        assert_eq!(preview["warnings"], loaded["warnings"]);
        loaded["warnings"].as_array().cloned().unwrap_or_default()
    };
    let branch = "- !policy org\n\
                  - !permit {role: !user writer, privilege: update, resource: !policy org}";
    kv.load_policy("demo", branch).await;
    let permits = [
        permit("user stranger", "read, execute", "org/team"),
        permit("user viewer", "read", "org/team/emptied"),
        permit("user partial", "read", "org"),
    ];
    kv.load_policy("demo", &permits.concat()).await;
    load("admin", "PATCH", KEPT).await;

    let command =
        "`conclave revoke demo:user:stranger demo:folder:org/team --privilege execute,read`";
    for (method, text) in [("PATCH", DELETION), ("PUT", KEPT)] {
        load("admin", "PATCH", TEAM).await;
        let warnings = load("admin", method, text).await;
        assert!(
            matches!(&warnings[..], [one] if one.as_str().unwrap().contains(command)),
            "{warnings:?}"
        );
    }

    load("admin", "PATCH", TEAM).await;
    kv.conjur_as("writer", "GET /resources/demo/folder/org/team", "").await.is(404);
    assert!(load("writer", "PATCH", DELETION).await.is_empty());

    load("admin", "PATCH", TEAM).await;
    let everything = format!("{DELETION}\n- !delete {{record: !variable team/kept}}");
    assert!(load("admin", "PATCH", &everything).await.is_empty());
}
