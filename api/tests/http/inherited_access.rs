//! The routes that explain or change access, with folder permits.

use std::time::Duration;

use conclave_domain::model::feature_level::FOLDERS;
use http::Method;
use serde_json::{Value, json};

use crate::harness::console::{self, PAGE};
use crate::harness::{Reply, TestServer};

const ADMIN: &str = "demo/admin";
const WEB: &str = "demo/host/web";
const FOLDER: &str = "demo:folder:shop/prod";
const ROOT: &str = "demo:policy:root";
const POLICY: &str = "
- [!user ann, !user eve, !host web, !group apps, !webservice conjur/audit]
- [!variable shop/prod/db/key, !variable shop/production/key]
- !grant {role: !group apps, member: !host web}
- !permit {role: !group apps, privilege: execute, resource: !folder shop/prod}
- !permit {role: !user ann, privilege: read, resource: !variable shop/prod/db/key}
";
const DENY: &str = "- !deny {role: !group apps, privilege: execute, resource: !folder shop/prod}";

async fn start() -> TestServer {
    let server = TestServer::new();
    server.load_policy("demo", POLICY).await;
    server
}

async fn get(server: &TestServer, who: &str, path: &str, status: u16) -> Value {
    let reply = server.send_as(who, &Method::GET, path, "").await;
    assert_eq!(reply.status, status, "{who} {path}: {}", reply.text());
    serde_json::from_slice(&reply.body).unwrap_or_default()
}

async fn patch(server: &TestServer, query: &str, text: &str) -> Reply {
    let path = format!("/policies/demo/policy/root{query}");
    server.send_as(ADMIN, &Method::PATCH, &path, text.to_owned()).await
}

fn chain_of(access: &Value, role: &str) -> Value {
    let found = access["roles"].as_array().unwrap().iter().find(|one| one["role"] == role);
    found.map_or_default(|one| one["chain"].clone())
}

#[tokio::test]
async fn resources_and_roles_show_folder_permits_in_fields_of_their_own() {
    let server = start().await;
    let own = json!({"privilege": "execute", "role": "demo:group:apps", "policy": ROOT});
    let mut inherited = own.clone();
    inherited["folder"] = FOLDER.into();

    let listed = get(&server, WEB, "/resources/demo?search=key", 200).await;
    let [variable] = listed.as_array().unwrap().as_slice() else { panic!("{listed}") };
    assert_eq!(variable["id"], "demo:variable:shop/prod/db/key");
    assert_eq!(
        variable["permissions"],
        json!([{"privilege": "read", "role": "demo:user:ann", "policy": ROOT}])
    );
    // A list would repeat them for every variable.
    assert_eq!(variable.get("inherited_permissions"), None);
    let listed = get(&server, WEB, "/resources/demo?search=key&inherited=true", 200).await;
    assert_eq!(listed[0]["inherited_permissions"], json!([inherited]));
    let variable = get(&server, WEB, "/resources/demo/variable/shop/prod/db/key", 200).await;
    assert_eq!(variable["inherited_permissions"], json!([inherited]));
    let sibling = get(&server, ADMIN, "/resources/demo/variable/shop/production/key", 200).await;
    assert_eq!(sibling.get("inherited_permissions"), None);

    for path in ["shop/prod", "shop%2Fprod%2F"] {
        assert_eq!(
            get(&server, WEB, &format!("/resources/demo/folder/{path}"), 200).await,
            json!({"id": FOLDER, "permissions": [own], "annotations": []})
        );
    }
    let empty = get(&server, WEB, "/resources/demo/folder/shop/prod/new?details=true", 200).await;
    assert_eq!(empty["inherited_permissions"], json!([inherited]));
    assert_eq!(empty["privileges"], json!(["execute"]));
    get(&server, "demo/eve", "/resources/demo/folder/shop/prod", 404).await;
    get(&server, WEB, "/resources/demo/folder/shop", 404).await;
    get(&server, ADMIN, "/resources/demo/folder/shop%2F..%2Fx", 422).await;

    let role = "/roles/demo/group/apps";
    assert_eq!(get(&server, ADMIN, role, 200).await["folder_permissions"], json!([inherited]));
    let permit = "- !permit {role: !user eve, privilege: read, resource: !group apps}";
    server.load_policy("demo", permit).await;
    assert_eq!(get(&server, "demo/eve", role, 200).await.get("folder_permissions"), None);
}

#[tokio::test]
async fn checks_and_access_name_the_folder_now_and_in_the_past() {
    let server = start().await;
    let chain = json!([
        {"grant": "member", "of": "demo:group:apps", "policy": ROOT},
        {"grant": "permit", "of": FOLDER, "policy": ROOT},
    ]);
    let resources = ["variable/shop/prod/db/key", "folder/shop/prod", "folder/shop/prod/db"];
    for resource in resources {
        let path = format!("/resources/demo/{resource}");
        get(&server, WEB, &format!("{path}?check&privilege=execute"), 204).await;
        get(&server, WEB, &format!("{path}?check&privilege=update"), 404).await;
        let roles =
            get(&server, WEB, &format!("{path}?permitted_roles&privilege=execute"), 200).await;
        assert!(roles.as_array().unwrap().contains(&json!("demo:host:web")), "{resource}");
        let access = get(&server, WEB, &format!("/access/demo/{resource}"), 200).await;
        assert_eq!(chain_of(&access, "demo:host:web"), chain, "{resource}");
    }
    // Ann sees the variable, but neither the folder nor the group.
    let access = get(&server, "demo/ann", &format!("/access/demo/{}", resources[0]), 200).await;
    assert_eq!(chain_of(&access, "demo:group:apps"), json!([chain[1]]));

    let granted = server.state.applied_index();
    server.load_policy("demo", "- !variable shop/prod/later").await;
    assert_eq!(patch(&server, "", DENY).await.status, 201);
    let past = async |resource: &str, at: u64| {
        let access = get(&server, ADMIN, &format!("/access/demo/{resource}?at={at}"), 200).await;
        chain_of(&access, "demo:host:web")
    };
    for resource in resources {
        assert_eq!(past(resource, granted).await, chain, "{resource}");
        assert_eq!(past(resource, server.state.applied_index()).await, Value::Null, "{resource}");
    }
    assert_eq!(past("variable/shop/prod/later", granted).await, Value::Null);

    for (prefix, count) in [("shop", 1), ("shop/prod/db", 1), ("shop/production", 0)] {
        let path = format!("/diff/demo?from={}&prefix={prefix}", granted + 1);
        let diff = get(&server, ADMIN, &path, 200).await;
        assert_eq!(diff["count"], count, "{prefix}");
        assert!(diff["rows"].as_array().unwrap().iter().all(|row| row["id"] == FOLDER));
    }
}

#[tokio::test]
async fn previews_audit_records_and_undo_have_one_row_for_a_folder() {
    let server = start().await;
    let changes_of_web = |preview: Value| {
        let changes = preview["access"]["changes"].as_array().unwrap().iter();
        let changes = changes.filter(|one| one["role"] == "demo:host:web");
        changes.map(|one| json!([one["resource"], one["after"]])).collect::<Vec<_>>()
    };
    for text in [DENY, "- !revoke {role: !group apps, member: !host web}"] {
        let preview = patch(&server, "?dryRun=true&access=true", text).await.json();
        assert_eq!(preview["deleted"]["items"], json!([]), "{text}");
        assert_eq!(changes_of_web(preview), [json!([FOLDER, []])], "{text}");
    }
    let undo = format!("/undo/demo/{}", patch(&server, "", DENY).await.header("x-conclave-undo"));
    assert_eq!(server.audit_records().pop().unwrap()["subject"]["resource"], FOLDER);

    let preview = server.send_as(ADMIN, &Method::POST, &format!("{undo}?dryRun=true"), "").await;
    assert_eq!(changes_of_web(preview.json()), [json!([FOLDER, ["execute"]])]);
    let undone = server.send_as(ADMIN, &Method::POST, &undo, "").await.json();
    assert_eq!(undone["rows"][0]["id"], FOLDER, "{undone}");
    get(&server, WEB, "/resources/demo/variable/shop/prod/db/key", 200).await;
}

async fn patch_org(server: &TestServer, text: &str) -> Reply {
    // The time of creation tells the incarnations of a policy apart.
    server.clock.advance(Duration::from_secs(1));
    let path = "/policies/demo/policy/org";
    let reply = server.send_as(ADMIN, &Method::PATCH, path, text.to_owned()).await;
    assert_eq!(reply.status, 201, "{}", reply.text());
    reply
}

const TEAM: &str = "- !policy {id: team, body: [!variable key]}";
const DELETE_TEAM: &str = "- !delete {record: !policy team}";
const TEAM_KEY: &str = "/resources/demo/variable/org/team/key";

/// `root` permits the folder of a policy that the branch `org` has declared.
async fn start_with_team() -> TestServer {
    let server = start().await;
    server.load_policy("demo", "- !policy org").await;
    patch_org(&server, TEAM).await;
    let permit = "- !permit {role: !host web, privilege: read, resource: !folder org/team}";
    server.load_policy("demo", permit).await;
    get(&server, WEB, TEAM_KEY, 200).await;
    server
}

#[tokio::test]
async fn outer_permit_ends_with_the_policy_and_returns_with_it() {
    let server = start_with_team().await;
    let deletion = patch_org(&server, DELETE_TEAM).await;
    let undo = format!("/undo/demo/{}", deletion.header("x-conclave-undo"));
    assert_eq!(server.send_as(ADMIN, &Method::POST, &undo, "").await.status, 200);
    get(&server, WEB, TEAM_KEY, 200).await;

    patch_org(&server, DELETE_TEAM).await;
    patch_org(&server, TEAM).await;
    get(&server, WEB, TEAM_KEY, 404).await;
}

#[tokio::test]
async fn outer_permit_stays_while_its_folder_keeps_a_secret() {
    let server = start_with_team().await;
    patch_org(&server, "- !variable team/kept").await;
    patch_org(&server, DELETE_TEAM).await;
    get(&server, WEB, "/resources/demo/variable/org/team/kept", 200).await;
}

#[tokio::test]
async fn undo_of_a_revocation_does_not_open_the_next_policy_of_that_name() {
    let server = start_with_team().await;
    let deny = "- !deny {role: !host web, privilege: read, resource: !folder org/team}";
    let undo = format!("/undo/demo/{}", patch(&server, "", deny).await.header("x-conclave-undo"));
    for text in [DELETE_TEAM, TEAM] {
        patch_org(&server, text).await;
        assert_eq!(server.send_as(ADMIN, &Method::POST, &undo, "").await.status, 409, "{text}");
    }
    get(&server, WEB, TEAM_KEY, 404).await;
}

#[tokio::test]
async fn generated_policy_permits_and_denies_a_folder() {
    let server = start().await;
    server.load_policy("demo", "- !policy shop/dev").await;
    let generate = async |edit: Value| {
        let body = json!({"edits": [edit]}).to_string();
        server.send_as(ADMIN, &Method::POST, "/policy-edits/demo", body).await
    };
    let edit = |op: &str, role: &str, resource: &str| json!({"op": op, "role": role, "privileges": ["execute"], "resource": resource});
    let check = "/resources/demo/folder/shop/dev?check&privilege=execute";
    for (op, status) in [("permit", 204), ("deny", 404)] {
        let loads = generate(edit(op, "demo:user:eve", "demo:folder:shop/dev/")).await.json();
        assert_eq!(loads[0]["branch"], "shop/dev", "{loads}");
        let (path, text) = ("/policies/demo/policy/shop/dev", loads[0]["policy"].as_str().unwrap());
        assert_eq!(server.send_as(ADMIN, &Method::PATCH, path, text.to_owned()).await.status, 201);
        get(&server, "demo/eve", check, status).await;
    }
    for (edit, text) in [
        (edit("deny", "demo:group:apps", "demo:variable:shop/prod/db/key"), "folder shop/prod/"),
        (json!({"op": "declare", "id": FOLDER}), "shop/prod/ is a folder"),
        (json!({"op": "delete", "id": FOLDER}), "shop/prod/ is a folder"),
    ] {
        let refused = generate(edit).await;
        assert!(refused.status == 422 && refused.text().contains(text), "{}", refused.text());
    }
}

#[tokio::test]
async fn folder_permit_is_refused_until_the_upgrade_is_finished() {
    let server = TestServer::at_level(FOLDERS - 1, |_| {});
    for query in ["", "?dryRun=true"] {
        let refused = patch(&server, query, POLICY).await;
        assert_eq!(refused.status, 503);
        assert!(refused.text().contains("upgrade all members"), "{}", refused.text());
    }
    get(&server, ADMIN, "/resources/demo/host/web", 404).await;
}

#[tokio::test]
async fn console_needs_reauthentication_to_open_the_settings_of_authenticators() {
    let server = start().await;
    let login = json!({"login": "admin", "password": server.api_key(ADMIN)});
    let cookie = console::cookie(&console::log_in(&server, &login).await);
    let headers = [&PAGE[..], &[("cookie", cookie.as_str())]].concat();
    for (folder, status) in [("conjur", 403), ("conjur/authn-jwt", 403), ("conjuring", 201)] {
        let text =
            format!("- !permit {{role: !user eve, privilege: update, resource: !folder {folder}}}");
        let path = "/ui/api/policies/demo/policy/root";
        let reply = server.send(&Method::POST, path, &headers, text).await;
        assert_eq!(reply.status, status, "{folder}: {}", reply.text());
    }
}
