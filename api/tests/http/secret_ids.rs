//! AppRole logins with registered secret IDs. The credential matrix and the model test cover the shared rules.

use std::time::Duration;

use conclave_domain::model::effect::Row;
use conclave_domain::model::secret_id::SECRET_IDS_MAX;
use http::Method;
use serde_json::{Value, json};

use crate::harness::{Reply, TestServer};

const ROLE_ID: &str = "7c1f3a52-role-id";
const FIRST: &str = "canary-first-secret-id";
const SECOND: &str = "canary-second-secret-id";
const POLICY: &str = "
- !host {id: shop, annotations: {vault/role-id: 7c1f3a52-role-id}}
- !host mail
- !permit {role: !host shop, privileges: [read, update], resource: !host shop}
";
const DELETE_SHOP: &str = "- !delete {record: !host shop}";

struct Fixture(TestServer);

impl Fixture {
    async fn new(failures_max: u32) -> Self {
        let server = TestServer::with_settings(|settings| {
            settings.failures_max = failures_max;
            settings.request_time_max = Duration::from_mins(1);
        });
        server.load_policy("demo", POLICY).await;
        Self(server)
    }

    async fn admin(&self, method: Method, uri: &str, body: &str) -> Reply {
        self.0.clock.advance(Duration::from_millis(1));
        self.0.send_as("demo/admin", &method, uri, body.to_owned()).await
    }

    async fn try_add(&self, host: &str, body: Value) -> Reply {
        self.admin(Method::POST, &format!("/secret-ids/demo/host/{host}"), &body.to_string()).await
    }

    /// Returns the accessor.
    async fn add(&self, host: &str, secret_id: &str) -> String {
        let reply = self.try_add(host, json!({"secret_ids": [secret_id]})).await;
        assert_eq!(reply.status, 200, "{}", reply.text());
        reply.json()[0]["accessor"].as_str().unwrap().to_owned()
    }

    async fn list(&self, host: &str) -> Vec<Value> {
        let reply = self.admin(Method::GET, &format!("/secret-ids/demo/host/{host}"), "").await;
        assert!(!reply.text().contains("canary"));
        reply.json().as_array().unwrap().clone()
    }

    async fn revoke(&self, host: &str, accessor: &str) {
        let uri = format!("/secret-ids/demo/host/{host}?accessor={accessor}");
        assert_eq!(self.admin(Method::DELETE, &uri, "").await.status, 204);
    }

    /// Returns the index of the change.
    async fn update_policy(&self, text: &str) -> u64 {
        let reply = self.admin(Method::PATCH, "/policies/demo/policy/root", text).await;
        assert!(reply.status.is_success(), "{}", reply.text());
        self.0.state.applied_index()
    }

    async fn undo(&self, entry: u64) {
        let reply = self.admin(Method::POST, &format!("/undo/demo/{entry}"), "").await;
        assert!(reply.status.is_success(), "{}", reply.text());
    }

    async fn vault(&self, method: Method, token: &str, path: &str, body: String) -> Reply {
        let headers = [("x-vault-namespace", "demo"), ("x-vault-token", token)];
        self.0.send(&method, &format!("/v1/auth/{path}"), &headers, body).await
    }

    async fn log_in(&self, role_id: &str, secret_id: &str) -> Reply {
        self.log_in_at("approle", role_id, secret_id).await
    }

    async fn log_in_at(&self, path: &str, role_id: &str, secret_id: &str) -> Reply {
        let body = json!({"role_id": role_id, "secret_id": secret_id}).to_string();
        self.vault(Method::POST, "", &format!("{path}/login"), body).await
    }

    /// The host that a successful login results in.
    async fn host_at(&self, path: &str, role_id: &str, secret_id: &str) -> Value {
        token(&self.log_in_at(path, role_id, secret_id).await);
        self.0.audit_records().last().unwrap()["user"].clone()
    }

    async fn annotate(&self, host: &str, name: &str, value: &str) {
        self.update_policy(&format!("- !host {{id: {host}, annotations: {{{name}: '{value}'}}}}"))
            .await;
    }

    async fn is_valid(&self, token: &str) -> bool {
        self.vault(Method::GET, token, "token/lookup-self", String::new()).await.status.is_success()
    }
}

fn token(reply: &Reply) -> String {
    assert_eq!(reply.status, 200, "{}", reply.text());
    reply.json()["auth"]["client_token"].as_str().unwrap().to_owned()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn login_needs_the_role_id_of_the_host_and_is_recorded_with_the_accessor() {
    let fixture = Fixture::new(u32::MAX).await;
    let accessor = fixture.add("shop", FIRST).await;
    fixture.add("mail", SECOND).await;
    for (role_id, secret_id) in [("host/shop", FIRST), ("host/mail", FIRST), (ROLE_ID, SECOND)] {
        assert_eq!(fixture.log_in(role_id, secret_id).await.status, 400, "{role_id}");
    }
    token(&fixture.log_in("host/mail", SECOND).await);
    token(&fixture.log_in("host/shop", &fixture.0.api_key("demo/host/shop")).await);
    let body = json!({"role_id": ROLE_ID, "secret_id": FIRST}).to_string();
    token(&fixture.vault(Method::POST, "", "teams/shop/login", body).await);
    let records = fixture.0.audit_records();
    let last = records.last().unwrap();
    assert_eq!(last["user"], "demo:host:shop");
    assert_eq!(last["subject"]["accessor"], accessor);
    assert!(!format!("{records:?}").contains("canary"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn revocation_ends_only_the_tokens_of_that_secret_id_and_is_final_for_them() {
    let fixture = Fixture::new(u32::MAX).await;
    let accessor = fixture.add("shop", FIRST).await;
    fixture.add("shop", SECOND).await;
    let parent = token(&fixture.log_in(ROLE_ID, FIRST).await);
    let child = token(&fixture.vault(Method::POST, &parent, "token/create", String::new()).await);
    let other = token(&fixture.log_in(ROLE_ID, SECOND).await);
    assert!(fixture.is_valid(&parent).await && fixture.is_valid(&child).await);
    fixture.revoke("shop", &accessor).await;
    assert_ne!(fixture.add("shop", FIRST).await, accessor);
    assert!(!fixture.is_valid(&parent).await && !fixture.is_valid(&child).await);
    assert!(fixture.is_valid(&other).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn expiry_stops_logins_but_not_tokens() {
    let fixture = Fixture::new(u32::MAX).await;
    assert_eq!(
        fixture.try_add("shop", json!({"secret_ids": [FIRST], "ttl": 60})).await.status,
        200
    );
    let issued = token(&fixture.log_in(ROLE_ID, FIRST).await);
    fixture.0.clock.advance(Duration::from_mins(1));
    assert_eq!(fixture.log_in(ROLE_ID, FIRST).await.status, 400);
    assert!(fixture.is_valid(&issued).await);
    assert_eq!(fixture.list("shop").await[0]["expired"], true);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn registration_is_atomic_repeatable_and_limited() {
    let fixture = Fixture::new(u32::MAX).await;
    for body in [
        json!({"secret_ids": [FIRST, "canary-short"]}),
        json!({"secret_ids": [FIRST], "ttl": 0}),
        json!({"secret_ids": FIRST}),
        json!({"secret_ids": []}),
    ] {
        let reply = fixture.try_add("shop", body).await;
        assert_eq!(reply.status, 422, "{}", reply.text());
        assert!(!reply.text().contains("canary"));
    }
    let (uri, body) = ("/secret-ids/demo/host/shop", json!({"secret_ids": [FIRST]}).to_string());
    assert_eq!(fixture.0.send_as("demo/host/shop", &Method::POST, uri, body).await.status, 403);
    assert!(fixture.list("shop").await.is_empty());

    let accessor = fixture.add("shop", FIRST).await;
    let more: Vec<_> = (1..SECRET_IDS_MAX).map(|at| format!("{FIRST}-{at}")).collect();
    assert_eq!(fixture.try_add("shop", json!({"secret_ids": more})).await.status, 200);
    assert_eq!(fixture.add("shop", FIRST).await, accessor);
    let surplus = json!({"secret_ids": ["one-secret-id-too-many"]});
    assert_eq!(fixture.try_add("shop", surplus).await.status, 422);
    assert_eq!(fixture.list("shop").await.len(), SECRET_IDS_MAX);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn throttle_also_stops_a_correct_guess() {
    let fixture = Fixture::new(2).await;
    fixture.add("shop", FIRST).await;
    for _ in 0..2 {
        assert_eq!(fixture.log_in(ROLE_ID, SECOND).await.status, 400);
    }
    assert_eq!(fixture.log_in(ROLE_ID, FIRST).await.status, 429);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn undo_skips_values_that_were_registered_again_even_if_they_were_then_revoked() {
    let fixture = Fixture::new(u32::MAX).await;
    let kept = "canary-third-secret-id";
    for secret_id in [FIRST, SECOND, kept] {
        fixture.add("shop", secret_id).await;
    }
    let issued = token(&fixture.log_in(ROLE_ID, kept).await);
    let deletion = fixture.update_policy(DELETE_SHOP).await;
    fixture.revoke("mail", &fixture.add("mail", FIRST).await).await;
    fixture.add("mail", SECOND).await;
    fixture.undo(deletion).await;
    assert_eq!(fixture.list("shop").await.len(), 1);
    token(&fixture.log_in(ROLE_ID, kept).await);
    token(&fixture.log_in("host/mail", SECOND).await);
    assert_eq!(fixture.log_in(ROLE_ID, FIRST).await.status, 400);
    assert!(!fixture.is_valid(&issued).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn periodic_token_outlives_the_expiry_of_its_secret_id_but_not_a_revocation() {
    let fixture = Fixture::new(u32::MAX).await;
    fixture.update_policy("- !host {id: shop, annotations: {vault/token-period: 100}}").await;
    let added = fixture.try_add("shop", json!({"secret_ids": [FIRST], "ttl": 60})).await.json();
    let parent = token(&fixture.log_in(ROLE_ID, FIRST).await);
    for _ in 0..2 {
        fixture.0.clock.advance(Duration::from_secs(70));
        token(&fixture.vault(Method::POST, &parent, "token/renew-self", String::new()).await);
    }
    let child = token(&fixture.vault(Method::POST, &parent, "token/create", String::new()).await);
    assert!(fixture.is_valid(&child).await);
    fixture.revoke("shop", added[0]["accessor"].as_str().unwrap()).await;
    assert!(!fixture.is_valid(&parent).await && !fixture.is_valid(&child).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn secret_ids_are_deleted_with_their_account() {
    let fixture = Fixture::new(u32::MAX).await;
    fixture.add("shop", FIRST).await;
    let issued = token(&fixture.log_in(ROLE_ID, FIRST).await);
    let deletion = fixture.0.send_as("!/admin", &Method::DELETE, "/accounts/demo", "").await;
    assert!(deletion.status.is_success(), "{}", deletion.text());
    let rows = fixture.0.state.read(|view| view.state.rows());
    assert!(!rows.iter().any(|row| matches!(row, Row::SecretId(..))));
    assert!(fixture.log_in(ROLE_ID, FIRST).await.status.is_client_error());
    assert!(!fixture.is_valid(&issued).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn auth_path_binds_secret_ids_to_one_path() {
    let fixture = Fixture::new(u32::MAX).await;
    for (kind, path) in [("host", ""), ("host", "approle/"), ("host", "/a"), ("layer", "approle")] {
        let text = format!("- !{kind} {{id: new, annotations: {{vault/auth-path: '{path}'}}}}");
        let reply = fixture.admin(Method::PATCH, "/policies/demo/policy/root", &text).await;
        assert_eq!(reply.status, 422, "{text}");
    }
    fixture.annotate("shop", "vault/auth-path", "teams/shop").await;
    fixture.add("shop", FIRST).await;
    token(&fixture.log_in_at("teams/shop", ROLE_ID, FIRST).await);
    let wrong = fixture.log_in_at("teams/shop", ROLE_ID, SECOND).await;
    for path in ["approle", "teams-shop", "teams", "Teams/shop"] {
        let reply = fixture.log_in_at(path, ROLE_ID, FIRST).await;
        fixture.0.assert_vault_refused(&reply, "vault/auth-path");
        assert_eq!(reply.json()["errors"], wrong.json()["errors"]);
    }
    // As in Vault, the roles of different paths can have the same credentials.
    fixture.annotate("mail", "vault/role-id", ROLE_ID).await;
    fixture.annotate("mail", "vault/auth-path", "approle").await;
    fixture.add("mail", FIRST).await;
    assert_eq!(fixture.host_at("approle", ROLE_ID, FIRST).await, "demo:host:mail");
    assert_eq!(fixture.host_at("teams/shop", ROLE_ID, FIRST).await, "demo:host:shop");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn copy_of_a_secret_id_is_accepted_and_neither_captures_nor_blocks_logins() {
    let fixture = Fixture::new(u32::MAX).await;
    let original = fixture.add("shop", FIRST).await;
    let copy = fixture.add("mail", FIRST).await;
    assert_ne!(copy, original);
    assert_eq!(fixture.host_at("approle", "host/mail", FIRST).await, "demo:host:mail");
    fixture.annotate("mail", "vault/role-id", ROLE_ID).await;
    fixture.annotate("mail", "vault/auth-path", "approle").await;
    assert_eq!(fixture.host_at("approle", ROLE_ID, FIRST).await, "demo:host:shop");
    let deletion = fixture.update_policy(DELETE_SHOP).await;
    fixture.undo(deletion).await;
    assert_eq!(fixture.host_at("approle", ROLE_ID, FIRST).await, "demo:host:shop");
    fixture.revoke("mail", &copy).await;
    assert_eq!(fixture.host_at("approle", ROLE_ID, FIRST).await, "demo:host:shop");

    let api_key = fixture.0.api_key("demo/host/shop");
    fixture.annotate("mail", "vault/role-id", "host/shop").await;
    fixture.add("mail", &api_key).await;
    assert_eq!(fixture.host_at("approle", "host/shop", &api_key).await, "demo:host:shop");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn period_can_be_turned_off_by_an_update() {
    let fixture = Fixture::new(u32::MAX).await;
    fixture.add("shop", FIRST).await;
    let usual = fixture.log_in(ROLE_ID, FIRST).await.json();
    fixture.annotate("shop", "vault/token-period", "100").await;
    assert_eq!(fixture.log_in(ROLE_ID, FIRST).await.json()["auth"]["lease_duration"], 100);
    fixture.annotate("shop", "vault/token-period", "none").await;
    let later = fixture.log_in(ROLE_ID, FIRST).await.json();
    assert_eq!(later["auth"]["lease_duration"], usual["auth"]["lease_duration"]);
    assert_eq!(later["warnings"], usual["warnings"]);
}
