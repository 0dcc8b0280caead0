//! Sends a request to every route: without a token, with a token of another account, and without
//! any privilege. A new route fails these tests until `tables/requests.txt` lists it.

use std::sync::Arc;

use conclave_api::router::{Access, Auth, ROUTES, Route};
use conclave_api_core::audit::syslog_line;
use conclave_api_core::credentials::api_keys::seal_api_key;
use conclave_api_core::ports::{ClusterPort, OperationCall, Refusal, ReportError, ScrubStatus};
use conclave_domain::model::audit::{AuditRecord, RECORD_BYTES_MAX};
use conclave_domain::model::command::{Actor, Command};
use conclave_domain::model::records::Digest;
use conclave_domain::types::id::{AccountName, Id};
use conclave_domain::types::time::Timestamp;
use futures::future::BoxFuture;
use http::{Method, StatusCode};
use serde_json::{Value, json};
use zeroize::Zeroizing;

use crate::harness::TestServer;
use crate::requests::{names_a_record, request_of};

/// Routes that any valid token may use, and that then show nothing of the account.
const OPEN_TO_ANY_TOKEN: &[&str] = &[
    "whoami.show",
    "resources.list",
    "resources.list_account",
    "resources.list_kind",
    "v2.authenticators.list",
    "v2.branches.list",
    "certificates.list",
    "bindings.list",
    "acme_accounts.list",
    "ca.list",
    "changes.show",
    "events.watch",
    "policies.generate",
    "folders.show",
    "folders.diff",
];

/// As [`OPEN_TO_ANY_TOKEN`], for the tokens of the account in the path.
const OPEN_TO_OWN_ACCOUNT: &[&str] = &[
    "requests.list",
    "request_webhooks.list",
    "undo.list",
    "undo.trash",
    "leases.list",
    "leases.list_issuers",
];

/// Whether a route is for the clients of a CA, which these tests do not have, or for browsers.
fn is_for_others(route: &Route) -> bool {
    let is_of_ca = ["ca.", "spiffe."].iter().any(|start| route.name.starts_with(start));
    route.auth == Auth::Open && is_of_ca || !route.protocol_name().starts_with("conjur")
}

/// Routes that need no token.
const OPEN_TO_ANYBODY: &[&str] = &["public_keys.show"];

/// Routes that the owner of a single account may not use.
const SERVER_ADMIN_ONLY: &[&str] = &["accounts.list", "accounts.create", "accounts.delete"];

/// Routes that need an LDAP directory or a CA, which these tests do not have, or that answer with events
/// only.
const EXPECTED_ERRORS: &[(&str, u16)] = &[
    ("ldap_sync.policy", 406),
    ("ldap_sync.show", 422),
    ("ldap_sync.apply", 422),
    ("ldap_sync.test", 422),
    // The version in the table does not exist.
    ("secrets.destroy", 404),
    ("ca.sign", 404),
    ("ca.rotate", 404),
    ("ca.request", 404),
    ("ca.import", 404),
    ("spiffe.token", 404),
    ("bindings.create", 404),
    ("bindings.delete", 404),
    ("acme_accounts.deactivate", 404),
    ("certificates.show", 404),
    ("certificates.revoke", 404),
    ("certificates.renew", 404),
    // The accessor in the table does not exist.
    ("secret_ids.revoke", 404),
    // Neither does the request, and the group cannot be requested.
    ("requests.create", 422),
    ("requests.show", 404),
    ("requests.decision", 404),
    ("requests.approve", 404),
    ("requests.deny", 404),
    ("requests.end", 404),
    // There is no LDAP authenticator.
    ("identities.list", 404),
    ("identities.list_service", 404),
    ("identities.rebind", 404),
    ("identities.rebind_service", 404),
    ("identities.unbind", 404),
    ("identities.unbind_service", 404),
    ("identities.confirm", 404),
    ("identities.confirm_service", 404),
    // There is no database issuer.
    ("leases.show", 404),
    ("leases.renew", 404),
    ("leases.revoke", 403),
    ("leases.sweep", 404),
    // The entry in the table is older than the journal.
    ("undo.show", 410),
    ("undo.create", 410),
    ("diff.show", 410),
];

const POLICY: &str = "- !variable x\n- !group g\n- !user bob\n- !user eve\n- !host worker\n- !layer l\n- !policy conjur/authn-jwt\n- !policy conjur/issuers\n- !host-factory {id: hf, layers: !layer l}\n- !webservice conjur/audit\n- !webservice conjur/cluster\n- !webservice conjur/seed-generation\n- !policy\n  id: conjur/ldap-sync/corp\n  body:\n  - !webservice\n  - !variable runs\n";

fn path_of(name: &str) -> &'static str {
    request_of(name).0
}

/// The routes of Conjur's API. The credential matrix covers those of the other protocols too.
fn conjur_routes() -> impl Iterator<Item = &'static Route> {
    ROUTES.iter().copied().filter(|route| route.protocol_name().starts_with("conjur"))
}

/// The media type of the v2 API.
const V2: (&str, &str) = ("accept", "application/x.secretsmgr.v2beta+json");

/// The body for routes that need JSON; `other` for the rest.
fn body_of(name: &str, other: &'static str) -> &'static str {
    request_of(name).1.unwrap_or(other)
}

/// Whether the body is a value or a policy, and not a set of parameters.
fn takes_any_text(route: &Route) -> bool {
    matches!(route.name, "secrets.set" | "policies.append" | "policies.update" | "policies.replace")
}

/// These servers are no members of a cluster; node/tests/console.rs has real ones.
pub(crate) struct EmptyCluster;

impl ClusterPort for EmptyCluster {
    fn members(&self) -> BoxFuture<'_, Result<Value, ReportError>> {
        Box::pin(async { Ok(json!({"node": "n1", "leader": null, "term": 1, "members": []})) })
    }

    fn operate(&self, _: OperationCall) -> BoxFuture<'_, Result<Zeroizing<Vec<u8>>, Refusal>> {
        Box::pin(async { Ok(b"{}".to_vec().into()) })
    }

    fn problem_metric(&self) -> BoxFuture<'_, String> {
        Box::pin(async { String::new() })
    }

    fn scrub(&self, _index: u64) -> BoxFuture<'_, Result<ScrubStatus, ReportError>> {
        Box::pin(async { Ok(ScrubStatus::default()) })
    }

    fn revision(&self) -> u64 {
        0
    }
}

async fn start_server() -> TestServer {
    let server = TestServer::with_settings(|settings| {
        settings.dynamic_secrets_enabled = true;
        settings.seed_accounts = vec![AccountName::new("demo").unwrap()];
        settings.cluster_accounts = settings.seed_accounts.clone();
        settings.operator_accounts = settings.seed_accounts.clone();
    });
    server.app.set_cluster_port(Arc::new(EmptyCluster));
    server.load_policy("demo", POLICY).await;
    server.send_as("demo/admin", &Method::POST, "/secrets/demo/variable/x", "canary-4711").await;
    let factory: Id = "demo:host_factory:hf".parse().unwrap();
    let cipher = server.cipher.load_full().unwrap();
    let token = seal_api_key(&cipher, &factory, "known-token").unwrap();
    let create = Command::CreateHostFactoryTokens {
        factory,
        tokens: vec![token],
        cidr: Vec::new(),
        expires_at: Timestamp(i64::MAX),
        uses: None,
    };
    server.propose(Actor::Node, create);
    let record = r#"{"at":"2026-11-22T05:28:19.123Z","request_id":"r","priority":86,"msgid":"update",
        "operation":"update","result":"success","user":"demo:user:bob","subject":{
        "resource":"demo:variable:x","role":"demo:user:bob"},"client_ip":"::1","message":"m"}"#;
    server.append_audit_records(&[record.to_owned()]);
    server
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_route_refuses_and_records_requests_without_a_token() {
    let server = start_server().await;
    for route in ROUTES.iter() {
        let before = server.spooled().len();
        let body = if route.auth == Auth::Login { body_of(route.name, "") } else { "" };
        let reply = server.send(&route.method, path_of(route.name), &[], body).await;
        let recorded = server.audit_records_after(before).len();
        if route.name.starts_with("connect.") {
            let text = "Connect must be enabled in order to use this endpoint";
            assert_eq!((reply.status.as_u16(), reply.text()), (500, text.into()), "{route:?}");
            continue;
        }
        if is_for_others(route) {
            let is_refused = reply.status.is_client_error();
            assert!(reply.status.is_success() || is_refused, "{route:?}: {}", reply.status);
            continue;
        }
        if route.auth == Auth::Open {
            assert!(reply.status.is_success(), "{route:?}: {}", reply.status);
            continue;
        }
        assert_eq!(recorded, 1, "{route:?}");
        if OPEN_TO_ANYBODY.contains(&route.name) {
            assert_eq!(reply.status, StatusCode::OK, "{route:?}");
            continue;
        }
        // Like Conjur, a code for a disabled service gets 400.
        let is_by_code = route.name == "authn.authenticate_oidc_code";
        let status = if is_by_code { StatusCode::BAD_REQUEST } else { StatusCode::UNAUTHORIZED };
        assert_eq!(reply.status, status, "{route:?}");
        let expected = if route.auth == Auth::Token { "Authorization missing" } else { "" };
        assert_eq!(reply.text(), expected, "{route:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_route_refuses_and_records_roles_without_privileges() {
    for who in ["demo/eve", "other/admin"] {
        let server = start_server().await;
        let before_all = server.state.state_hash().unwrap().hash;
        let token = server.auth_header(who).await;
        let headers = [("authorization", token.as_str()), V2];
        for route in conjur_routes().filter(|route| route.auth != Auth::Open) {
            let before = server.spooled().len();
            let body = body_of(route.name, "- !group h\n");
            let reply = server.send(&route.method, path_of(route.name), &headers, body).await;
            let records = server.audit_records_after(before);
            assert_eq!(records.len(), 1, "{who} {route:?}: {records:?}");
            let allowed = OPEN_TO_ANY_TOKEN.contains(&route.name)
                || OPEN_TO_ANYBODY.contains(&route.name)
                || (OPEN_TO_OWN_ACCOUNT.contains(&route.name) && who == "demo/eve");
            assert_eq!(reply.status.is_success(), allowed, "{who} {route:?}: {}", reply.text());
            assert!(reply.status.as_u16() < 500, "{who} {route:?}");
            assert!(!reply.text().contains("canary"), "{who} {route:?}");
            if allowed && route.name != "whoami.show" {
                assert!(!names_a_record(&reply.text()), "{who} {route:?}");
            }
            let result = if allowed { "success" } else { "failure" };
            assert_eq!(records[0]["result"], result, "{who} {route:?}");
            if route.access == Access::Write {
                let after = server.state.state_hash().unwrap().hash;
                assert_eq!(before_all, after, "{who} {route:?} changed something");
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_route_serves_and_records_the_account_owner() {
    let server = start_server().await;
    let token = server.auth_header("demo/admin").await;
    for route in conjur_routes().filter(|route| route.auth == Auth::Token) {
        let before = server.spooled().len();
        let headers = [("authorization", token.as_str()), V2];
        // Replacing the policy with the same text keeps it for the next routes.
        let body = body_of(route.name, if takes_any_text(route) { POLICY } else { "" });
        let reply = server.send(&route.method, path_of(route.name), &headers, body).await;
        if SERVER_ADMIN_ONLY.contains(&route.name) {
            assert_eq!(reply.status, StatusCode::FORBIDDEN, "{route:?}");
            continue;
        }
        if let Some((_, status)) = EXPECTED_ERRORS.iter().find(|(name, _)| *name == route.name) {
            assert_eq!(reply.status.as_u16(), *status, "{route:?}");
            continue;
        }
        assert!(reply.status.is_success(), "{route:?}: {} {}", reply.status, reply.text());
        let records = server.audit_records_after(before);
        assert!(!records.is_empty(), "{route:?}");
        assert!(records.iter().all(|record| record["result"] == "success"), "{route:?}");
        assert!(!format!("{records:?}").contains("canary"), "{route:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_route_serves_an_expired_membership_that_the_log_still_has() {
    let server = start_server().await;
    server.load_policy("demo", "- !grant {role: !user admin, member: !group g}").await;
    let token = server.auth_header("demo/eve").await;
    let statuses = async |is_wanted: fn(&Route) -> bool| {
        let mut found = Vec::new();
        for route in ROUTES.iter().filter(|route| route.auth == Auth::Token && is_wanted(route)) {
            let headers = [
                ("authorization", token.as_str()),
                ("x-vault-token", token.split('"').nth(1).unwrap()),
                V2,
            ];
            let body = body_of(route.name, "- !group h\n");
            let reply = server.send(&route.method, path_of(route.name), &headers, body).await;
            found.push((route.name, reply.status, reply.text().contains("canary")));
        }
        found
    };
    // The other writes of Vault's API would end the token.
    let all: fn(&Route) -> bool = |route| route.access != Access::Write || !is_for_others(route);
    let before = statuses(all).await;
    let grant = r#"{"group":"g","member":"user:eve","ttl":10}"#;
    assert_eq!(
        server.send_as("demo/admin", &Method::POST, "/requests/demo", grant).await.status,
        201
    );
    assert!(statuses(|route| route.name == "secrets.get").await[0].2);
    server.clock.advance(std::time::Duration::from_secs(10));
    let hash = server.state.state_hash().unwrap().hash;
    assert_eq!(statuses(all).await, before);
    assert_eq!(server.state.state_hash().unwrap().hash, hash);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_route_makes_its_change_with_a_dry_run_in_the_body() {
    let server = start_server().await;
    let token = server.auth_header("demo/admin").await;
    let headers = [("authorization", token.as_str()), V2];
    let mut changed = Vec::new();
    for route in conjur_routes().filter(|route| route.access == Access::Write) {
        let (path, before) = (path_of(route.name), server.state.applied_index());
        if !takes_any_text(route) {
            let reply = server.send(&route.method, path, &headers, r#"{"dryRun":true}"#).await;
            if reply.status.is_success() || server.state.applied_index() != before {
                changed.push(route.name);
            }
        }
        // Later routes need what this one creates.
        let body = body_of(route.name, if takes_any_text(route) { POLICY } else { "" });
        server.send(&route.method, path, &headers, body).await;
    }
    assert!(changed.is_empty(), "{changed:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hidden_resource_looks_like_a_missing_one() {
    let server = start_server().await;
    let token = server.auth_header("demo/eve").await;
    let headers = [("authorization", token.as_str()), ("x-request-id", "same")];
    for path in [
        "/secrets/demo/variable/x",
        "/resources/demo/variable/x",
        "/access/demo/variable/x",
        "/resources/demo/variable/x?check&privilege=read",
        "/resources/demo/variable/x?permitted_roles&privilege=read",
    ] {
        let hidden = server.send(&Method::GET, path, &headers, "").await;
        let absent = server.send(&Method::GET, &path.replace("/x", "/y"), &headers, "").await;
        assert_eq!(hidden.status, absent.status);
        assert_eq!(hidden.text().replace('x', "y"), absent.text().replace('x', "y"), "{path}");
        assert_eq!(hidden.headers, absent.headers, "{path}");
    }
}

/// Log collectors cut a line at 8 KiB, and some read the rest as a record of its own.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn long_names_in_requests_cannot_forge_syslog_records() {
    let server = start_server().await;
    // Doubles its length when escaped, and contains what looks like a syslog record.
    let long =
        format!("{}%0A%3C86%3E1 - n1 conjur - fetch -", "%5D%22".repeat(2000)).replace(' ', "%20");
    // The longest name in a record: escaped, it is twice as long as in the request.
    let longest = "%00".repeat(19_000);
    let token = server.auth_header("demo/admin").await;
    let id = "r".repeat(255);
    let before = server.spooled().len();
    for route in conjur_routes().filter(|route| route.auth != Auth::Open) {
        let path = path_of(route.name);
        let (path, query) = path.split_once('?').unwrap_or((path, ""));
        let segments: Vec<&str> = path.split('/').collect();
        let mut requests = vec![format!("{path}?{query}&%C3%A9%5D={long}")];
        for at in 2..segments.len() {
            for name in [&long, &longest] {
                let mut segments = segments.clone();
                segments[at] = name;
                requests.push(format!("{}?{query}", segments.join("/")));
            }
        }
        for request in requests {
            for headers in [&[("x-request-id", &*id)][..], &[("authorization", &*token), V2]] {
                let reply = server.send(&route.method, &request, headers, "x").await;
                assert!(reply.status.as_u16() < 500, "{route:?} {}", reply.status);
            }
        }
    }
    let records = server.audit_records_after(before);
    let mut longest = 0;
    for (number, record) in (1..).zip(&records) {
        let text = record.to_string();
        longest = longest.max(text.len());
        assert!(
            text.len() <= RECORD_BYTES_MAX,
            "a record of {} bytes is too long to be shipped",
            text.len()
        );
        let record = AuditRecord { node: 1, sequence: number, text, hash: Digest([0; 32]) };
        let line = syslog_line("n1", number, &record);
        assert!(line.len() <= 8000 && !line.contains('\n'), "{} bytes: {line}", line.len());
    }
    // The audit chain keeps the full text of requests that succeed.
    assert!(longest > 8_000, "{longest} bytes at most in {} records", records.len());
    for record in records.iter().filter(|record| record["result"] == "failure") {
        assert!(record.to_string().len() < 16 << 10, "{record}");
    }
}
