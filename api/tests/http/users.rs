//! Invitations, disabled users and hosts, and the list of what a leaver has seen.

use conclave_api_core::ports::Clock;
use conclave_api_core::wire::time::milliseconds;
use std::time::Duration;

use conclave_domain::model::command::{Actor, Command};
use conclave_domain::model::feature_level::{DISABLED_HOSTS, DISABLED_USERS, NEWEST};
use conclave_domain::model::journal::JournalCommand;
use conclave_domain::types::time::LogIndex;
use http::Method;
use serde_json::{Value, json};

use crate::harness::{Reply, TestServer, basic_header};

const PASSWORD: &str = "Correct-Horse-9-Battery";
const ROOT: &str = "/policies/demo/policy/root";
const POLICY: &str = "
- [!user carol, !user lead, !user auditor, !webservice conjur/audit, !host web, !layer l]
- &values [!variable read, !variable written, !variable unread, !variable rotated, !variable same]
- !variable forbidden
- !host-factory {id: hf, layers: !layer l}
- !policy {id: apps, owner: !user carol}
- !policy {id: team, owner: !user lead, body: [!user dave]}
- !permit {role: !user carol, privileges: [read, execute, update], resources: *values}
- !permit {role: !user carol, privileges: [update, execute], resources: [!host web, !host-factory hf]}
- !permit {role: !user auditor, privilege: read, resources: [!webservice conjur/audit, !user carol]}
";

async fn start(level: u32) -> TestServer {
    let server = TestServer::at_level(level, |settings| {
        settings.failures_max = u32::MAX;
        settings.request_time_max = Duration::from_mins(1);
    });
    server.load_policy("demo", POLICY).await;
    server
}

async fn set_disabled(server: &TestServer, actor: &str, user: &str, disabled: bool) -> Reply {
    let (uri, body) = (format!("/users/demo/{user}"), json!({ "disabled": disabled }));
    server.send_as(&format!("demo/{actor}"), &Method::PATCH, &uri, body.to_string()).await
}

async fn invite(server: &TestServer) -> Reply {
    server.send_as("demo/admin", &Method::POST, "/invitations/demo/carol", "").await
}

async fn accept(server: &TestServer, invitation: &Reply, password: &str) -> u16 {
    let body = json!({ "invitation": invitation.json()["invitation"], "password": password });
    server.send(&Method::POST, "/invitations", &[], body.to_string()).await.status.as_u16()
}

async fn log_in(server: &TestServer, password: &str) -> u16 {
    let header = ("authorization", &*basic_header("carol", password));
    server.send(&Method::GET, "/authn/demo/login", &[header], "").await.status.as_u16()
}

async fn succeed(server: &TestServer, actor: &str, method: Method, uri: &str, body: &str) -> Reply {
    let reply = server.send_as(&format!("demo/{actor}"), &method, uri, body.to_owned()).await;
    assert!(reply.status.is_success(), "{uri}: {} {}", reply.status, reply.text());
    reply
}

async fn set(server: &TestServer, actor: &str, name: &str, value: &str) {
    succeed(server, actor, Method::POST, &format!("/secrets/demo/variable/{name}"), value).await;
}

async fn known_secrets(server: &TestServer) -> Vec<String> {
    let page = report_for(server, "auditor").await;
    assert_eq!((&page["next"], &page["has_gaps"]), (&Value::Null, &json!(false)));
    let text = |item: &Value| format!("{} {}", item["kind"], item["id"]).replace('"', "");
    page["items"].as_array().unwrap().iter().map(text).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invitation_sets_the_first_password_once_and_leaves_no_known_api_key() {
    let server = start(NEWEST).await;
    let (replaced, invitation) = (invite(&server).await, invite(&server).await);
    assert_eq!(log_in(&server, &server.api_key("demo/carol")).await, 401);
    assert_eq!(log_in(&server, invitation.json()["invitation"].as_str().unwrap()).await, 401);
    assert_eq!(accept(&server, &replaced, PASSWORD).await, 401);
    assert_eq!(accept(&server, &invitation, "weak").await, 422);
    server.clock.advance(Duration::from_hours(71));
    assert_eq!(accept(&server, &invitation, PASSWORD).await, 200);
    assert_eq!(accept(&server, &invitation, "Another-Horse-9-Battery").await, 401);
    assert_eq!(invite(&server).await.status, 422);
    assert_eq!(log_in(&server, PASSWORD).await, 200);
    let trail = serde_json::to_string(&server.audit_records()).unwrap();
    assert!(!trail.contains(invitation.json()["invitation"].as_str().unwrap()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_role_that_controls_a_user_can_disable_or_invite_it() {
    let server = start(NEWEST).await;
    for (actor, user, status) in [
        ("auditor", "carol", 403),
        ("lead", "carol", 404),
        ("admin", "nobody", 404),
        ("carol", "carol", 422),
        ("admin", "admin", 422),
        ("lead", "dave@team", 200),
        ("admin", "carol", 200),
    ] {
        let uri = format!("/invitations/demo/{user}");
        let invited = server.send_as(&format!("demo/{actor}"), &Method::POST, &uri, "").await;
        let disabled = set_disabled(&server, actor, user, true).await;
        assert_eq!([invited.status, disabled.status], [status; 2], "{actor}, {user}");
    }
    let body = json!({ "disabled": false }).to_string();
    let foreign = server.send_as("other/admin", &Method::PATCH, "/users/demo/carol", body).await;
    assert_eq!(foreign.status, 404);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn user_stays_disabled_through_policy_loads_a_new_key_and_an_undone_deletion() {
    let server = start(NEWEST).await;
    assert_eq!(accept(&server, &invite(&server).await, PASSWORD).await, 200);
    assert_eq!(set_disabled(&server, "admin", "carol", true).await.status, 200);
    succeed(&server, "admin", Method::PUT, ROOT, POLICY).await;
    assert_eq!(log_in(&server, PASSWORD).await, 401);
    succeed(&server, "admin", Method::PATCH, ROOT, "- !delete {record: !user carol}").await;
    let undo = format!("/undo/demo/{}", server.state.applied_index());
    succeed(&server, "admin", Method::POST, &undo, "").await;
    assert_eq!(log_in(&server, PASSWORD).await, 401);
    let rotate = "/authn/demo/api_key?role=user:carol";
    let key = succeed(&server, "admin", Method::PUT, rotate, "").await.text();
    assert_eq!(log_in(&server, &key).await, 401);
    let record = succeed(&server, "admin", Method::GET, "/resources/demo/user/carol", "").await;
    assert_eq!(record.json()["disabled"], true);
    assert_eq!(set_disabled(&server, "admin", "carol", false).await.status, 200);
    assert_eq!([log_in(&server, &key).await, log_in(&server, PASSWORD).await], [200, 200]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cluster_with_an_older_member_refuses_instead_of_disabling_on_some_nodes() {
    let server = start(DISABLED_USERS - 1).await;
    assert!(!set_disabled(&server, "admin", "carol", true).await.status.is_success());
    assert!(!invite(&server).await.status.is_success());
    assert_eq!(log_in(&server, &server.api_key("demo/carol")).await, 200);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn report_lists_exactly_what_the_user_has_seen_until_it_is_replaced() {
    let server = start(NEWEST).await;
    for name in ["read", "unread", "rotated", "same", "forbidden"] {
        set(&server, "admin", name, "first").await;
    }
    let batch = "/secrets?variable_ids=demo:variable:rotated,demo:variable:same";
    let tokens = "/host_factory_tokens?host_factory=demo:host_factory:hf&expiration=2050-12-31";
    set(&server, "carol", "written", "hers").await;
    for (method, uri, body) in [
        (Method::GET, "/secrets/demo/variable/read", ""),
        (Method::GET, batch, ""),
        (Method::GET, "/resources/demo/variable/unread", ""),
        (Method::PUT, "/authn/demo/api_key?role=host:web", ""),
        (Method::POST, "/policies/demo/policy/apps", "[!host shop, !group g]"),
    ] {
        succeed(&server, "carol", method, uri, body).await;
    }
    let token = succeed(&server, "carol", Method::POST, tokens, "").await.json()[0]["token"].take();
    server.send_as("demo/carol", &Method::GET, "/secrets/demo/variable/forbidden", "").await;
    server.clock.advance(Duration::from_secs(1));
    assert_eq!(set_disabled(&server, "admin", "carol", true).await.status, 200);
    server.clock.advance(Duration::from_secs(1));
    set(&server, "admin", "rotated", "second").await;
    set(&server, "admin", "same", "first").await;
    let expected = [
        "host-factory-token demo:host_factory:hf",
        "host-api-key demo:host:apps/shop",
        "host-api-key demo:host:web",
        "variable demo:variable:read",
        "variable demo:variable:same",
        "variable demo:variable:written",
    ];
    assert_eq!(known_secrets(&server).await, expected);

    let revoke = format!("/host_factory_tokens/{}", token.as_str().unwrap());
    succeed(&server, "admin", Method::DELETE, &revoke, "").await;
    succeed(&server, "admin", Method::PUT, "/authn/demo/api_key?role=host:web", "").await;
    for name in ["read", "same", "written"] {
        set(&server, "admin", name, "second").await;
    }
    assert_eq!(known_secrets(&server).await, [expected[1]]);
    set(&server, "admin", "read", "first").await;
    assert_eq!(known_secrets(&server).await, [expected[1], expected[3]]);
    let refused = server.send_as("demo/lead", &Method::GET, "/offboarding/demo/carol", "").await;
    assert!(refused.status.is_client_error());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn report_names_invited_users_survives_a_deletion_and_refuses_an_unknown_name() {
    let server = start(NEWEST).await;
    set(&server, "carol", "written", "hers").await;
    succeed(&server, "carol", Method::POST, "/policies/demo/policy/apps", "- !user sam").await;
    let invitation =
        succeed(&server, "carol", Method::POST, "/invitations/demo/sam@apps", "").await;
    server.clock.advance(Duration::from_mins(1));
    assert_eq!(accept(&server, &invitation, PASSWORD).await, 200);
    set(&server, "carol", "rotated", "hers").await;
    assert_eq!(set_disabled(&server, "admin", "carol", true).await.status, 200);
    server.clock.advance(Duration::from_secs(1));
    set(&server, "admin", "rotated", "second").await;
    assert_eq!(
        report_for(&server, "auditor").await["users_to_verify"],
        json!(["demo:user:sam@apps"])
    );
    succeed(&server, "admin", Method::PATCH, ROOT, "- !delete {record: !user carol}").await;
    assert_eq!(known_secrets(&server).await, ["variable demo:variable:written"]);
    let header = server.auth_header("demo/auditor").await;
    server.ship_audit_records();
    let unknown = server
        .send(&Method::GET, "/offboarding/demo/carl", &[("authorization", &header)], "")
        .await;
    assert_eq!(unknown.status, 404);
}

#[tokio::test]
async fn disabled_user_publishes_no_ssh_keys() {
    let server = start(NEWEST).await;
    let policy = "
- !user {id: erin, public_keys: [ssh-rsa AAAA desk, ssh-rsa AAAB home/laptop]}
- !user {id: fenced, restricted_to: 0.0.0.0/32, public_keys: [ssh-rsa AAAC desk]}
";
    server.load_policy("demo", policy).await;
    let count = async |user: &str| {
        let reply =
            server.send(&Method::GET, &format!("/public_keys/demo/user/{user}"), &[], "").await;
        assert_eq!(reply.status, 200);
        reply.text().matches("ssh-rsa").count()
    };
    for (is_disabled, expected) in [(true, [0, 0]), (false, [2, 1])] {
        assert!(set_disabled(&server, "admin", "erin", is_disabled).await.status.is_success());
        assert_eq!([count("erin").await, count("erin/home").await], expected);
    }
    assert_eq!(count("fenced").await, 0);
}

async fn set_host_disabled(server: &TestServer, actor: &str, host: &str, disabled: bool) -> Reply {
    let (uri, body) = (format!("/hosts/demo/{host}"), json!({ "disabled": disabled }));
    server.send_as(&format!("demo/{actor}"), &Method::PATCH, &uri, body.to_string()).await
}

async fn factory_token(server: &TestServer, actor: &str, expiration: &str) -> String {
    let uri =
        format!("/host_factory_tokens?host_factory=demo:host_factory:hf&expiration={expiration}");
    let tokens = succeed(server, actor, Method::POST, &uri, "").await.json();
    tokens[0]["token"].as_str().unwrap().to_owned()
}

async fn enroll(server: &TestServer, token: &str, host: &str) -> Reply {
    let (uri, header) =
        (format!("/host_factories/hosts?id={host}"), format!("Token token=\"{token}\""));
    server.send(&Method::POST, &uri, &[("authorization", header.as_str())], "").await
}

async fn authenticate(server: &TestServer, login: &str, key: &str) -> Reply {
    let uri = format!("/authn/demo/{login}/authenticate");
    server.send(&Method::POST, &uri, &[], key.to_owned()).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn disabling_a_host_requires_control_and_ends_its_tokens_for_good() {
    let server = start(NEWEST).await;
    let (key, token) = (server.api_key("demo/host/web"), server.auth_header("demo/host/web").await);
    for (actor, status) in [("lead", 404), ("host/web", 422), ("carol", 200)] {
        assert_eq!(set_host_disabled(&server, actor, "web", true).await.status, status, "{actor}");
    }
    succeed(&server, "admin", Method::PUT, ROOT, POLICY).await;
    let refused = authenticate(&server, "host%2Fweb", &key).await;
    server.assert_refused("the host", &refused, 401, "disabled");
    assert_eq!(set_host_disabled(&server, "carol", "web", false).await.status, 200);
    assert_eq!(authenticate(&server, "host%2Fweb", &key).await.status, 200);
    let old = server.send(&Method::GET, "/whoami", &[("authorization", token.as_str())], "").await;
    assert_eq!(old.status, 401);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn disabled_host_cannot_enroll_again() {
    let server = start(NEWEST).await;
    let token = factory_token(&server, "admin", "2050-12-31").await;
    let host = enroll(&server, &token, "vm").await.json();
    let key = host["api_key"].as_str().unwrap();
    assert_eq!(set_host_disabled(&server, "admin", "vm", true).await.status, 200);
    assert_eq!(enroll(&server, &token, "vm").await.status, 422);
    assert_eq!(authenticate(&server, "host%2Fvm", key).await.status, 401);
    assert_eq!(set_host_disabled(&server, "admin", "vm", false).await.status, 200);
    assert_eq!(authenticate(&server, "host%2Fvm", key).await.status, 200);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cluster_with_an_older_member_disables_no_host() {
    let server = start(DISABLED_HOSTS - 1).await;
    assert!(!set_host_disabled(&server, "admin", "web", true).await.status.is_success());
    succeed(&server, "host/web", Method::GET, "/whoami", "").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn user_whom_policy_disables_is_reported_as_disabled_and_cannot_be_enabled() {
    let server = start(NEWEST).await;
    let policy = "- !user {id: carol, restricted_to: 0.0.0.0/32}";
    succeed(&server, "admin", Method::PATCH, ROOT, policy).await;
    let refused = authenticate(&server, "carol", &server.api_key("demo/carol")).await;
    server.assert_refused("the user", &refused, 401, "disabled");
    for by_administrator in [Value::Null, json!(true)] {
        assert_eq!(set_disabled(&server, "admin", "carol", false).await.status, 422);
        let record = succeed(&server, "admin", Method::GET, "/resources/demo/user/carol", "").await;
        assert_eq!(record.json()["disabled"], true);
        assert_eq!(record.json()["disabled_by_administrator"], by_administrator);
        assert_eq!(set_disabled(&server, "admin", "carol", true).await.status, 200);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn load_that_lifts_a_disabling_restriction_warns() {
    let server = start(NEWEST).await;
    for (restriction, is_warned) in
        [("0.0.0.0/32", false), ("0.0.0.0/32", false), ("10.0.0.0/8", true), ("[]", false)]
    {
        let policy = format!("- !host {{id: web, restricted_to: {restriction}}}");
        for uri in [format!("{ROOT}?dryRun=true"), ROOT.to_owned()] {
            let reply = succeed(&server, "admin", Method::PATCH, &uri, &policy).await.json();
            let names_host = reply["warnings"].to_string().contains("demo:host:web");
            assert_eq!(names_host, is_warned, "{uri} {restriction}: {reply}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn name_without_its_branch_or_after_a_rename_suggests_only_visible_users() {
    let server = start(NEWEST).await;
    let renamed = "- !policy {id: team, owner: !user lead, body: [!user {id: dave, annotations: {ldap-sync/upstream-name: david}}]}";
    succeed(&server, "admin", Method::PATCH, ROOT, renamed).await;
    for (actor, is_visible) in [("admin", true), ("auditor", false)] {
        for name in ["dave", "david", "david@team"] {
            let uri = format!("/offboarding/demo/{name}");
            let report = server.send_as(&format!("demo/{actor}"), &Method::GET, &uri, "").await;
            for reply in [report, set_disabled(&server, actor, name, true).await] {
                assert_eq!(reply.status, 404);
                assert_eq!(reply.text().contains("dave@team"), is_visible, "{actor}, {name}");
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invitation_says_whether_the_console_will_refuse_the_password() {
    for (way, is_refused) in [("password", false), ("authn-ldap/corp", true)] {
        let server = TestServer::at_level(NEWEST, |settings| {
            settings.console.log_in = vec![way.to_owned()];
        });
        server.load_policy("demo", "- !user carol").await;
        assert_eq!(invite(&server).await.json()["console_refuses_password"], is_refused);
    }
}

async fn report_for(server: &TestServer, actor: &str) -> Value {
    server.report_as(actor, "/offboarding/demo/carol").await
}

fn names(items: &Value) -> Vec<&str> {
    let ids = items.as_array().unwrap().iter().map(|item| item["id"].as_str().unwrap());
    ids.map(|id| id.rsplit(':').next().unwrap()).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn report_follows_values_that_are_moved_deleted_or_created_again() {
    let server = start(NEWEST).await;
    let seen = ["read", "rotated", "same", "written"];
    for name in seen {
        set(&server, "carol", name, name).await;
    }
    server.clock.advance(Duration::from_mins(1));
    set(&server, "admin", "forbidden", "read").await;
    set(&server, "admin", "rotated", "new").await;
    let deletions = seen.map(|name| format!("- !delete {{record: !variable {name}}}")).join("\n");
    succeed(&server, "admin", Method::PATCH, ROOT, &deletions).await;
    succeed(&server, "admin", Method::POST, ROOT, "[!variable same, !variable written]").await;
    set(&server, "admin", "same", "same").await;
    set(&server, "admin", "written", "new").await;
    for (actor, current) in [("admin", vec!["forbidden", "same"]), ("auditor", vec!["same"])] {
        let page = report_for(&server, actor).await;
        assert_eq!(names(&page["items"]), current);
        assert_eq!(names(&page["deleted_variables"]), ["read"]);
        assert_eq!(page["omits_copies"], actor == "auditor");
    }

    let trash_through = Some(LogIndex(server.state.applied_index()));
    let expiry = JournalCommand::Expire { deltas_through: None, trash_through, undo_days: 7 };
    server.propose(Actor::Node, Command::Journal(expiry));
    assert_eq!(names(&report_for(&server, "admin").await["deleted_variables"]), seen);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn report_names_values_that_it_cannot_trace_and_omits_public_settings() {
    let server = start(NEWEST).await;
    let policy = "- !policy {id: conjur/authn-oidc/wiki, owner: !user carol, body: [!variable ca-cert, !variable client-secret]}";
    server.load_policy("demo", policy).await;
    for name in [
        "rotated",
        "written",
        "conjur/authn-oidc/wiki/ca-cert",
        "conjur/authn-oidc/wiki/client-secret",
    ] {
        set(&server, "carol", name, name).await;
    }
    server.clock.advance(Duration::from_mins(1));
    set(&server, "admin", "written", "new").await;
    for version in 0..20 {
        set(&server, "admin", "rotated", &version.to_string()).await;
    }
    let page = report_for(&server, "admin").await;
    assert_eq!(names(&page["items"]), ["conjur/authn-oidc/wiki/client-secret"]);
    assert_eq!(names(&page["untraced_variables"]), ["rotated"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn report_lists_the_hosts_that_the_users_tokens_have_enrolled() {
    let server = start(NEWEST).await;
    let own = factory_token(&server, "carol", "2050-12-31").await;
    let other = factory_token(&server, "admin", "2050-12-30").await;
    assert_eq!(set_disabled(&server, "admin", "carol", true).await.status, 200);
    server.clock.advance(Duration::from_mins(1));
    assert_eq!(enroll(&server, &own, "idle").await.status, 201);
    let enrolled = enroll(&server, &own, "hers").await.json();
    assert_eq!(enroll(&server, &other, "other").await.status, 201);
    succeed(&server, "admin", Method::DELETE, &format!("/host_factory_tokens/{own}"), "").await;
    server.clock.advance(Duration::from_mins(1));
    let basic = basic_header("host/hers", enrolled["api_key"].as_str().unwrap());
    assert_eq!(
        server
            .send(&Method::PUT, "/authn/demo/api_key", &[("authorization", &basic)], "")
            .await
            .status,
        200
    );
    assert_eq!(
        known_secrets(&server).await,
        ["host-api-key demo:host:hers", "host-api-key demo:host:idle"]
    );
    server.clock.advance(Duration::from_mins(1));
    succeed(&server, "admin", Method::PUT, "/authn/demo/api_key?role=host:hers", "").await;
    succeed(&server, "admin", Method::PUT, "/authn/demo/api_key?role=host:idle", "").await;
    assert!(known_secrets(&server).await.is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn report_names_the_visible_roles_and_authenticators_to_review() {
    let server = start(NEWEST).await;
    let policy =
        "- !policy\n  id: conjur/authn-oidc/wiki\n  owner: !user carol\n  body:\n  - !webservice\n";
    server.load_policy("demo", policy).await;
    succeed(&server, "carol", Method::PUT, "/authn/demo/api_key?role=host:web", "").await;
    assert_eq!(set_disabled(&server, "admin", "carol", true).await.status, 200);
    let (all, hidden) = (report_for(&server, "admin").await, report_for(&server, "auditor").await);
    for (list, id) in [
        ("roles_to_review", "demo:host:web"),
        ("authenticators_to_review", "demo:webservice:conjur/authn-oidc/wiki"),
    ] {
        assert_eq!((&all[list], &hidden[list]), (&json!([id]), &json!([])));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn report_without_the_audit_webservice_is_only_for_those_who_could_declare_it() {
    let server = start(NEWEST).await;
    let deletion = "- !delete {record: !webservice conjur/audit}";
    succeed(&server, "admin", Method::PATCH, ROOT, deletion).await;
    for (actor, status) in [("demo/admin", 200), ("demo/lead", 404), ("demo/auditor", 404)] {
        let reply = server.send_as(actor, &Method::GET, "/offboarding/demo/carol", "").await;
        assert_eq!(reply.status, status, "{actor}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn report_says_when_records_have_not_reached_the_trail() {
    let server = TestServer::new();
    server.load_policy("demo", POLICY).await;
    assert_eq!(report_for(&server, "admin").await["late_members"], 0);
    set(&server, "carol", "written", "hers").await;
    let page = succeed(&server, "admin", Method::GET, "/offboarding/demo/carol", "").await.json();
    assert_eq!((&page["items"], &page["late_members"]), (&json!([]), &json!(1)));
    assert_eq!(page["has_gaps"], false);
    server.refound(1);
    assert_eq!(report_for(&server, "admin").await["has_gaps"], true);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn report_has_gaps_if_an_unreachable_member_was_removed_in_the_users_time() {
    let server = TestServer::new();
    let remove = |reachable: &str| {
        let record = json!({
            "at": milliseconds(server.clock.now()), "request_id": "r", "priority": 86,
            "msgid": "cluster", "operation": "remove-member", "result": "success", "user": null,
            "subject": {"reachable": reachable}, "client_ip": "::1", "message": "m",
        });
        server.append_audit_records(&[record.to_string()]);
    };
    remove("false");
    server.clock.advance(std::time::Duration::from_mins(1));
    server.load_policy("demo", POLICY).await;
    remove("true");
    assert_eq!(report_for(&server, "admin").await["has_gaps"], false);
    remove("false");
    assert_eq!(report_for(&server, "admin").await["has_gaps"], true);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn report_follows_a_secret_that_is_moved_twice_moved_back_or_deleted_afterwards() {
    let server = start(NEWEST).await;
    server
        .update_root("- !permit {role: !user carol, privilege: execute, resource: !folder shop}")
        .await;
    succeed(
        &server,
        "admin",
        Method::POST,
        "/folders/demo/shop",
        r#"{"values":{"a":"1","b":"2"}}"#,
    )
    .await;
    // Each change is later than the tolerance for clocks, and returns the path that undoes it.
    let change = async |uri: &str, body: Value| {
        server.clock.advance(Duration::from_mins(1));
        let body = if body.is_null() { String::new() } else { body.to_string() };
        succeed(&server, "admin", Method::POST, uri, &body).await;
        format!("/undo/demo/{}", server.state.applied_index())
    };
    let move_to =
        async |from: &str, to: &str| change("/moves/demo", json!({"from": from, "to": to})).await;
    // An auditor cannot compare values, so only the moves lead to the new names.
    let assert_listed = async |current: &[&str], deleted: &[&str]| {
        let page = report_for(&server, "auditor").await;
        assert_eq!(names(&page["items"]), current);
        assert_eq!(names(&page["deleted_variables"]), deleted);
        assert_eq!(page["untraced_variables"], json!([]));
    };
    succeed(&server, "carol", Method::GET, "/secrets/demo/variable/shop/a", "").await;
    move_to("shop/a", "till/a").await;
    assert_listed(&["till/a"], &[]).await;
    change("/folders/demo/shop", json!({"values": {"a": "unrelated"}})).await;
    let undo = move_to("till/", "vault/").await;
    assert_listed(&["vault/a"], &[]).await;
    change(&undo, Value::Null).await;
    assert_listed(&["till/a"], &[]).await;

    let undo = move_to("shop/b", "shop/c").await;
    succeed(&server, "carol", Method::GET, "/secrets/demo/variable/shop/c", "").await;
    change(&undo, Value::Null).await;
    assert_listed(&["shop/b", "till/a"], &[]).await;

    set(&server, "admin", "shop/b", "rotated").await;
    change("/folders/demo/till", json!({"delete": ["a"]})).await;
    assert_listed(&[], &["till/a"]).await;
}
