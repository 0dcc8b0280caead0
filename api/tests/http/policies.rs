//! Settings for policies: rules for new roles, passwords of new users, and the header that lists
//! ignored changes. Also what a load says that it restores.

use conclave_api_core::ports::Secret;
use conclave_api_core::settings::{Settings, SettingsError, UserPasswords};
use conclave_domain::model::command::{Actor, Command};
use conclave_domain::model::feature_level::MEMBERS_BY_DECLARING_POLICY;
use conclave_domain::model::journal::JournalCommand;
use conclave_domain::types::time::LogIndex;
use conclave_policy::PolicyRules;
use conclave_policy::edit::{Declaration, Edit, render};
use http::{Method, StatusCode};
use serde_json::json;

use super::harness::{TestServer, basic_header};

const ROOT: &str = "/policies/demo/policy/root";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn configured_policy_rules_apply_to_loads_and_dry_runs() {
    let server = TestServer::with_settings(|settings| {
        settings.policy_rules = PolicyRules {
            users_in_root_only: true,
            hosts_need_api_key_annotation: true,
            ..PolicyRules::default()
        };
    });
    let texts = [
        ("- !policy { id: app, body: [ !user bob ] }", "User creation is disabled."),
        ("- !host plain", "Host 'plain' cannot be created without"),
    ];
    for (text, message) in texts {
        let reply = server.send_as("demo/admin", &Method::POST, ROOT, text).await;
        assert_eq!(reply.status, StatusCode::UNPROCESSABLE_ENTITY, "{text}");
        assert_eq!(reply.json()["error"]["code"], "policy_invalid", "{text}");
        assert!(reply.text().contains(message), "{}", reply.text());
        let dry = format!("{ROOT}?dryRun=true");
        let reply = server.send_as("demo/admin", &Method::POST, &dry, text).await;
        assert_eq!(reply.status, StatusCode::UNPROCESSABLE_ENTITY, "{text}");
        assert_eq!(reply.json()["errors"][0]["line"], 1, "{text}");
    }
    server
        .load_policy("demo", "- !user bob\n- !host { id: h, annotations: { authn/api-key: true } }")
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_user_gets_the_password_from_the_settings() {
    let strong = "Correct-Horse-7";
    let server = TestServer::with_settings(|settings| {
        let password = Secret::new(strong.as_bytes().to_vec());
        settings.user_passwords = UserPasswords::new(vec![("BOB_DEV_OPS".into(), password)]);
    });
    server
        .load_policy("demo", "- !user alice\n- !policy { id: dev/ops, body: [ !user bob ] }")
        .await;
    for (login, status) in [("bob@dev-ops", 200), ("alice", 401)] {
        let header = basic_header(login, strong);
        let headers = [("authorization", header.as_str())];
        let reply = server.send(&Method::GET, "/authn/demo/login", &headers, "").await;
        assert_eq!(reply.status.as_u16(), status, "{login}");
    }
    let records = format!("{:?}", server.audit_records());
    assert!(!records.contains(strong));

    let weak = UserPasswords::new(vec![("BOB".into(), Secret::new(b"weak".to_vec()))]);
    assert_eq!(format!("{weak:?}"), r#"["BOB"]"#);
    let settings = Settings { user_passwords: weak, ..Settings::default() };
    assert_eq!(settings.check(), Err(SettingsError::WeakPassword { name: "BOB".into() }));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn append_reports_ignored_changes_in_a_header_if_enabled() {
    for shown in [false, true] {
        let server = TestServer::with_settings(|settings| settings.ignored_changes_header = shown);
        let text = "- !group g\n- !host { id: \"a, b\", annotations: { note: one } }\n";
        server.load_policy("demo", text).await;
        let changed = "- !host { id: \"a, b\", owner: !group g, annotations: { note: two } }\n";
        let reply = server.send_as("demo/admin", &Method::POST, ROOT, changed).await;
        assert_eq!(reply.status, StatusCode::CREATED);
        let expected = if shown {
            "owner of demo:host:a%2C b, annotation note of demo:host:a%2C b"
        } else {
            ""
        };
        assert_eq!(reply.header("x-conclave-ignored-changes"), expected);
        // An update applies the changes, so none is ignored.
        let reply = server.send_as("demo/admin", &Method::PATCH, ROOT, changed).await;
        assert_eq!(reply.header("x-conclave-ignored-changes"), "");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unmatched_deletions_succeed_with_a_bounded_number_of_warnings() {
    let server = TestServer::new();
    let text: Vec<_> = (0..25).map(|n| format!("- !delete {{record: !host h{n}}}\n")).collect();
    for uri in [ROOT, &format!("{ROOT}?dryRun=true")] {
        let reply = server.send_as("demo/admin", &Method::PATCH, uri, text.concat()).await;
        assert!(reply.status.is_success(), "{}", reply.text());
        let warnings = reply.json()["warnings"].as_array().unwrap().clone();
        assert_eq!(warnings.len(), 21);
        assert!(warnings[0].as_str().unwrap().contains("demo:host:h0"));
        assert!(warnings[20].as_str().unwrap().ends_with(": 5."));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn append_warns_about_ignored_annotations_of_visible_records_only() {
    let server = TestServer::new();
    let text = "- !user bob\n- !policy app\n- !variable {id: app/v, annotations: {note: one}}\n";
    let permit = "- !permit {role: !user bob, privilege: create, resource: !policy app}\n";
    server.load_policy("demo", &[text, permit].concat()).await;
    let changed = "- !variable {id: v, annotations: {note: two}}";
    for (user, is_warned) in [("demo/admin", true), ("demo/bob", false)] {
        let reply = server.send_as(user, &Method::POST, "/policies/demo/policy/app", changed).await;
        assert_eq!(reply.status, StatusCode::CREATED);
        assert_eq!(reply.text().contains("policy update"), is_warned, "{user}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn branch_that_the_api_deletes_leaves_no_folder_permit_to_its_successor() {
    let server = TestServer::new();
    let permit = "!permit {role: !user /bob, privilege: read, resource: !folder prod}";
    let shop = |more: &str| format!("- !policy {{id: shop, body: [!variable prod/key, {more}]}}");
    server.load_policy("demo", &format!("- !user bob\n{}", shop(permit))).await;
    let key = "/resources/demo/variable/shop/prod/key";
    assert_eq!(server.send_as("demo/bob", &Method::GET, key, "").await.status, StatusCode::OK);
    let token = server.auth_header("demo/admin").await;
    let headers =
        [("authorization", token.as_str()), ("accept", "application/x.secretsmgr.v2beta+json")];
    let deleted = server.send(&Method::DELETE, "/branches/demo/shop", &headers, "").await;
    assert_eq!(deleted.status, StatusCode::NO_CONTENT, "{}", deleted.text());
    server.load_policy("demo", &shop("!group team")).await;
    let hidden = server.send_as("demo/bob", &Method::GET, key, "").await;
    assert_eq!(hidden.status, StatusCode::NOT_FOUND);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn concurrent_policy_loads_of_one_account_all_succeed() {
    let server = std::sync::Arc::new(TestServer::new());
    let token = server.auth_header("demo/admin").await;
    let mut loads = tokio::task::JoinSet::new();
    for n in 0..12 {
        let (server, token) = (server.clone(), token.clone());
        loads.spawn(async move {
            let text = format!("- !variable v{n}\n");
            server.send(&Method::POST, ROOT, &[("authorization", &token)], text).await
        });
    }
    let mut versions = Vec::new();
    while let Some(reply) = loads.join_next().await {
        let reply = reply.unwrap();
        assert_eq!(reply.status, StatusCode::CREATED, "{}", reply.text());
        versions.push(reply.json()["version"].as_u64().unwrap());
    }
    versions.sort_unstable();
    assert_eq!(versions, (1..=12).collect::<Vec<u64>>());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn policy_in_utf16_is_accepted_and_in_latin1_is_refused_with_its_position() {
    let server = TestServer::new();
    let text = "- !variable zoë\n- !variable plain\n";
    let utf16 =
        |text: &str| -> Vec<u8> { text.encode_utf16().flat_map(u16::to_le_bytes).collect() };
    for bytes in [utf16(&format!("\u{feff}{text}")), format!("\u{feff}{text}").into_bytes()] {
        let reply = server.send_as("demo/admin", &Method::PUT, ROOT, bytes).await;
        assert_eq!(reply.status, StatusCode::CREATED, "{}", reply.text());
        let zoe = "/resources/demo/variable/zo%C3%AB";
        assert_eq!(
            server.send_as("demo/admin", &Method::GET, zoe, "").await.status,
            StatusCode::OK
        );
    }
    let message = "the input after \"- !variable caf\" is not valid UTF-8; save it as UTF-8";
    let odd = b"- !variable plain\n- !variable caf\xE9\n";
    let reply = server.send_as("demo/admin", &Method::POST, ROOT, odd.to_vec()).await;
    assert_eq!(reply.status, StatusCode::UNPROCESSABLE_ENTITY);
    let error = &reply.json()["error"];
    assert_eq!(error["message"], message);
    assert_eq!(
        (&error["innererror"]["line"], &error["innererror"]["column"]),
        (&2.into(), &16.into())
    );
    let dry = format!("{ROOT}?dryRun=true");
    let reply = server.send_as("demo/admin", &Method::POST, &dry, odd.to_vec()).await;
    assert_eq!(reply.status, StatusCode::UNPROCESSABLE_ENTITY);
    let error = &reply.json()["errors"][0];
    assert_eq!((&error["message"], &error["line"]), (&message.into(), &2.into()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_load_warns_once_about_each_wrong_annotation() {
    let server = TestServer::new();
    let text = "
- !group {id: g, annotations: {access/max-ttl: 1h, access/aprovals: 2}}
- !variable {id: v, annotations: {rotation/rotater: mysql/password, rotation/ttl: junk}}
- !host {id: h, annotations: {vault/auth-pth: approle, authn-jwt-match/ci/ref: main}}
- !policy {id: p, annotations: {kv/verison: 2}}
";
    for method in [Method::POST, Method::PUT, Method::PATCH] {
        for uri in [format!("{ROOT}?dryRun=true").as_str(), ROOT] {
            let reply = server.send_as("demo/admin", &method, uri, text).await;
            assert!(reply.status.is_success(), "{}", reply.text());
            assert_eq!(reply.json()["warnings"].as_array().unwrap().len(), 6, "{}", reply.text());
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changed_file_names_restored_access_after_the_journal_has_expired() {
    let server = TestServer::new();
    let permit = "{role: !group staff, privilege: execute, resource: !variable key}";
    let file = format!("- !group staff\n- !variable key\n- !permit {permit}\n");
    server.load_policy("demo", &file).await;
    server.succeed_as("admin", Method::PATCH, ROOT, &format!("- !deny {permit}")).await;
    let expire = || {
        let deltas_through = Some(LogIndex(server.state.applied_index()));
        let expiry = JournalCommand::Expire { deltas_through, trash_through: None, undo_days: 7 };
        server.propose(Actor::Node, Command::Journal(expiry));
    };
    let impact = async || {
        let (uri, text) =
            (format!("{ROOT}?dryRun=true&access=true"), format!("{file}- !group new"));
        server.succeed_as("admin", Method::POST, &uri, &text).await.json()["impact"].take()
    };
    server.clock.advance(std::time::Duration::from_mins(1));
    server.load_policy("demo", "- !group other").await;
    expire();
    let found = impact().await;
    let access = json!([{
        "role": "demo:group:staff", "resource": "demo:variable:key", "privileges": ["execute"], "removed_by": null
    }]);
    assert_eq!((&found["restored_access"], &found["is_incomplete"]), (&access, &json!(false)));

    // Commands displace the file and the revocation from the kept versions.
    let root = "demo:policy:root".parse().unwrap();
    for number in 0..20 {
        let id = format!("demo:group:g{number}").parse().unwrap();
        let edit = Edit::Declare(Declaration { id, annotations: [].into(), body: Vec::new() });
        server.load_policy("demo", &render(&root, &[edit]).unwrap()).await;
    }
    expire();
    assert_eq!(impact().await["is_incomplete"], true);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn impact_omits_hidden_roles_and_removals_that_had_no_effect() {
    let server = TestServer::new();
    let root = "[!user hidden, !user lead, !policy team,
        !permit {role: !user lead, privilege: update, resource: !policy team}]";
    server.load_policy("demo", root).await;
    let team = "/policies/demo/policy/team";
    let permit = "{role: !user /hidden, privilege: execute, resource: !folder keys}";
    let impact = async |login, text: &str| {
        let uri = format!("{team}?dryRun=true&access=true");
        server.succeed_as(login, Method::PUT, &uri, text).await.json()["impact"].take()
    };
    server.succeed_as("admin", Method::PATCH, team, &format!("- !deny {permit}")).await;
    let file = format!("- !permit {permit}");
    assert_eq!(impact("admin", &file).await, json!(null));
    server.succeed_as("admin", Method::POST, team, &file).await;
    assert_eq!(
        impact("admin", "- !group new").await["removed_access"][0]["role"],
        "demo:user:hidden"
    );
    let redacted = impact("lead", "- !group new").await;
    assert_eq!((&redacted["removed_access"], &redacted["unlisted"]), (&json!([]), &json!(1)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn declaring_policy_allows_changing_members_only_from_its_feature_level() {
    let policy = "- !user clerk\n- !policy {id: team, body: [!group crew]}\n\
                  - !permit {role: !user clerk, privilege: create, resource: !policy root}\n\
                  - !permit {role: !user clerk, privilege: read, resource: !group team/crew}\n";
    let uri = "/roles/demo/group/team/crew?members&member=user:clerk";
    for (level, status) in
        [(MEMBERS_BY_DECLARING_POLICY - 1, 403), (MEMBERS_BY_DECLARING_POLICY, 204)]
    {
        let server = TestServer::at_level(level, |_| ());
        server.load_policy("demo", policy).await;
        let reply = server.send_as("demo/clerk", &Method::POST, uri, "").await;
        assert_eq!(reply.status, status, "level {level}: {}", reply.text());
        // The route allows nothing that a load does not.
        let grant = "- !grant {role: !group team/crew, member: !user clerk}";
        let reply = server.send_as("demo/clerk", &Method::POST, ROOT, grant).await;
        assert_eq!(reply.status, StatusCode::CREATED, "level {level}: {}", reply.text());
    }
}
