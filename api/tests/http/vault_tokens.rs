//! Tokens of Vault's API: password logins, lifetimes, child tokens and revocation.

use std::time::Duration;

use conclave_domain::model::cluster::ClusterCommand;
use conclave_domain::model::command::{Actor, Command};
use conclave_domain::model::effect::Row;
use conclave_domain::model::feature_level;
use conclave_domain::model::lease::{LeaseCommand, LeaseId, LeaseState, Step, TokenId};
use conclave_domain::model::pki::acme::command::AcmeCommand;
use conclave_domain::model::pki::command::CaCommand;
use conclave_domain::model::records::{ClusterMember, Digest, JoinToken, MemberRole};
use conclave_domain::types::digest::hex;
use conclave_domain::types::id::AccountName;
use conclave_domain::types::time::Clock;
use http::{Method, StatusCode};
use serde_json::{Value, json};

use crate::harness::{Reply, TestServer, basic_header, only_member};
use crate::mocks::issuer::keys;

const ISSUER: &str = "
- !policy
  id: conjur/issuers/shop
  annotations: {issuer/type: postgresql, issuer/roles: rw}
  body: [!variable url, !variable username, !variable password]
";
const POLICY: &str = "
- !user alice
- !host web
- !variable {id: data/dynamic/db/rw, annotations: {dynamic/issuer: shop, dynamic/role: rw, dynamic/ttl: 86400}}
- !permit {role: !host web, privilege: execute, resource: !variable data/dynamic/db/rw}
";
const JWT_VARIABLES: &str = "
- !variable conjur/authn-jwt/ci/public-keys
- !variable conjur/authn-jwt/ci/issuer
- !host {id: web, annotations: {authn-jwt/ci/ns: prod}}
";
const WEBSERVICE: &str = "!webservice conjur/authn-jwt/ci";

struct Fixture(TestServer);

impl Fixture {
    async fn new() -> Self {
        Self::at_level(feature_level::NEWEST).await
    }

    /// A cluster that has kept the extension of tokens by their leases.
    async fn upgraded() -> Self {
        let fixture = Self::at_level(feature_level::VAULT_SEMANTICS - 1).await;
        fixture.0.upgrade();
        fixture
    }

    async fn at_level(level: u32) -> Self {
        let server = TestServer::at_level(level, |settings| {
            settings.vault_token_seconds = 600;
            settings.request_time_max = Duration::from_mins(1);
        });
        server.load_policy("demo", ISSUER).await;
        server.load_policy("demo", POLICY).await;
        Self(server)
    }

    async fn send(&self, method: &Method, token: &str, path: &str, body: String) -> Reply {
        let headers = [("x-vault-namespace", "demo"), ("x-vault-token", token)];
        self.0.send(method, &format!("/v1/{path}"), &headers, body).await
    }

    async fn post(&self, token: &str, path: &str, body: Value) -> Reply {
        self.send(&Method::POST, token, &format!("auth/{path}"), body.to_string()).await
    }

    async fn log_in(&self) -> String {
        let body = json!({"role_id": "host/web", "secret_id": self.0.api_key("demo/host/web")});
        client_token(&self.post("", "approle/login", body).await)
    }

    /// Lets the host log in through `authn-jwt/ci`.
    async fn with_jwt_service() -> Self {
        Self::new().await.with_jwt().await
    }

    async fn with_jwt(self) -> Self {
        assert_eq!(self.update_policy(JWT_VARIABLES.into()).await, 201);
        let public_keys = json!({"type": "jwks", "value": {"keys": [keys()[0].jwk()]}});
        self.0.set_variable("conjur/authn-jwt/ci/public-keys", &public_keys.to_string()).await;
        self.0.set_variable("conjur/authn-jwt/ci/issuer", "https://idp.example").await;
        self.create_webservice().await;
        self
    }

    async fn create_webservice(&self) {
        assert_eq!(self.update_policy(format!("- {WEBSERVICE}")).await, 201);
        self.change_privilege("permit").await;
        self.set_enabled(true).await;
    }

    /// `statement` is `permit` or `deny`.
    async fn change_privilege(&self, statement: &str) {
        let text = format!(
            "- !{statement} {{role: !host web, privilege: authenticate, resource: {WEBSERVICE}}}"
        );
        assert_eq!(self.update_policy(text).await, 201);
    }

    async fn set_enabled(&self, is_enabled: bool) {
        let form = format!("enabled={is_enabled}");
        let reply = self.0.send_as("demo/admin", &Method::PATCH, "/authn-jwt/ci/demo", form).await;
        assert_eq!(reply.status, StatusCode::NO_CONTENT);
    }

    async fn log_in_with_jwt(&self) -> String {
        let now = self.0.clock.now().seconds();
        let claims =
            json!({"iss": "https://idp.example", "iat": now, "exp": now + 600, "ns": "prod"});
        let body = json!({"role": "web", "jwt": keys()[0].token(&claims)});
        client_token(&self.post("", "ci/login", body).await)
    }

    async fn child(&self, parent: &str, fields: Value) -> String {
        client_token(&self.post(parent, "token/create", fields).await)
    }

    /// `None` if the token is refused.
    async fn ttl(&self, token: &str) -> Option<u64> {
        let reply = self.send(&Method::GET, token, "auth/token/lookup-self", String::new()).await;
        (reply.status != StatusCode::FORBIDDEN)
            .then(|| reply.json()["data"]["ttl"].as_u64().unwrap())
    }

    async fn renew_after(&self, seconds: u64, token: &str) -> Option<u64> {
        self.0.clock.advance(Duration::from_secs(seconds));
        let reply = self.post(token, "token/renew-self", json!({})).await;
        let ttl = reply.json()["auth"]["lease_duration"].as_u64();
        assert_eq!(self.ttl(token).await, ttl, "{}", reply.text());
        ttl
    }

    async fn revoke(&self, token: &str) {
        let reply = self.post(token, "token/revoke-self", json!({})).await;
        assert_eq!(reply.status, StatusCode::NO_CONTENT);
    }

    async fn update_policy(&self, text: String) -> StatusCode {
        self.0
            .send_as("demo/admin", &Method::PATCH, "/policies/demo/policy/root", text)
            .await
            .status
    }

    async fn undo_last_change(&self) {
        let listed = self.0.send_as("demo/admin", &Method::GET, "/undo/demo", "").await.json();
        let uri = format!("/undo/demo/{}", listed["entries"][0]["index"]);
        let reply = self.0.send_as("demo/admin", &Method::POST, &uri, "").await;
        assert_eq!(reply.status, StatusCode::OK, "{}", reply.text());
    }

    async fn set_period(&self, value: &str) -> StatusCode {
        self.annotate(&format!("vault/token-period: '{value}'")).await
    }

    async fn annotate(&self, annotations: &str) -> StatusCode {
        self.update_policy(format!("- !host {{id: web, annotations: {{{annotations}}}}}")).await
    }

    /// The new TTL, and whether there was a warning.
    async fn renew_by(&self, increment: &str, token: &str) -> (u64, bool) {
        let reply =
            self.post(token, "token/renew-self", json!({ "increment": increment })).await.json();
        let ttl = reply["auth"]["lease_duration"].as_u64();
        assert_eq!(self.ttl(token).await, ttl);
        (ttl.unwrap(), reply["warnings"].is_array())
    }

    fn extended_tokens(&self) -> Vec<TokenId> {
        let rows = self.0.state.read(|view| view.state.rows()).into_iter();
        rows.filter_map(|row| {
            let Row::TokenExtension(token, _) = row else { return None };
            Some(token)
        })
        .collect()
    }

    fn lease_command(&self, command: LeaseCommand) -> Command {
        Command::Lease { now: self.0.clock.now(), command }
    }

    fn is_active(&self, id: LeaseId) -> bool {
        self.0.state.read(|view| view.state.leases().get(id).unwrap().is_valid(self.0.clock.now()))
    }

    /// Requests credentials, and activates their lease as the leader would.
    async fn lease(&self, token: &str) -> LeaseId {
        let request = self.send(&Method::GET, token, "db/creds/rw", String::new());
        let mut request = std::pin::pin!(request);
        let id = loop {
            tokio::select! {
                reply = &mut request => panic!("no lease was created: {}", reply.text()),
                () = tokio::task::yield_now() => {}
            }
            let version = self.0.state.current();
            let mut leases = version.view().state.leases().all();
            if let Some((id, _)) = leases.find(|(_, lease)| lease.state == LeaseState::Creating) {
                break id;
            }
        };
        let activate = LeaseCommand::Advance(vec![(id, Step::Activate)]);
        self.0.propose(Actor::Node, self.lease_command(activate));
        assert_eq!(request.await.status, StatusCode::OK);
        id
    }
}

fn client_token(reply: &Reply) -> String {
    assert_eq!(reply.status, StatusCode::OK, "{}", reply.text());
    reply.json()["auth"]["client_token"].as_str().unwrap().to_owned()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn password_login_needs_the_exact_password_and_ends_with_the_api_key() {
    const PASSWORD: &str = "Correct-Horse-99-Battery";
    let fixture = Fixture::new().await;
    let headers = [("authorization", &*basic_header("alice", &fixture.0.api_key("demo/alice")))];
    let reply = fixture.0.send(&Method::PUT, "/authn/demo/password", &headers, PASSWORD).await;
    assert_eq!(reply.status, StatusCode::NO_CONTENT);
    for (path, password) in [
        ("userpass/login/alice", &*format!("{PASSWORD} ")),
        ("userpass/login/nobody", PASSWORD),
        ("ldap/login/alice", PASSWORD),
    ] {
        let reply = fixture.post("", path, json!({"password": password})).await;
        assert_eq!(reply.status, StatusCode::BAD_REQUEST, "{path}");
        assert_eq!(reply.json(), json!({"errors": ["invalid username or password"]}));
    }
    let token = client_token(
        &fixture.post("", "userpass/login/alice", json!({"password": PASSWORD})).await,
    );
    assert_eq!(fixture.ttl(&token).await, Some(600));
    assert!(
        fixture.0.send(&Method::PUT, "/authn/demo/api_key", &headers, "").await.status.is_success()
    );
    assert_eq!(fixture.ttl(&token).await, None);
    assert!(!format!("{:?}", fixture.0.audit_records()).contains(PASSWORD));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn child_token_has_the_shortest_ttl_and_is_not_stored() {
    let fixture = Fixture::new().await;
    let (parent, index) = (fixture.log_in().await, fixture.0.state.applied_index());
    fixture.0.clock.advance(Duration::from_secs(100));
    for (fields, ttl) in [
        (json!({"ttl": "0s", "policies": []}), 500),
        (json!({"ttl": "9h"}), 500),
        (json!({"ttl": 90}), 90),
        (json!({"ttl": "2m", "explicit_max_ttl": "1m"}), 60),
    ] {
        assert_eq!(fixture.ttl(&fixture.child(&parent, fields).await).await, Some(ttl));
    }
    for fields in [json!({"policies": ["default"]}), json!({"num_uses": 1}), json!({"ttl": "x"})] {
        let reply = fixture.post(&parent, "token/create", fields).await;
        assert_eq!(reply.status, StatusCode::BAD_REQUEST);
    }
    assert_eq!(fixture.0.state.applied_index(), index);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn revoking_a_token_ends_its_descendants_but_not_its_ancestors() {
    let fixture = Fixture::new().await;
    let mut chain = vec![fixture.log_in().await];
    for parent in 0..8 {
        chain.push(fixture.child(&chain[parent], json!({})).await);
    }
    let too_deep = fixture.post(&chain[8], "token/create", json!({})).await;
    assert_eq!(too_deep.status, StatusCode::BAD_REQUEST);
    for revoked in [4, 0] {
        fixture.revoke(&chain[revoked]).await;
        for (depth, token) in chain.iter().enumerate() {
            assert_eq!(fixture.ttl(token).await.is_some(), depth < revoked, "{depth}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn renewals_extend_a_token_up_to_the_maximum_of_its_role() {
    for fixture in [Fixture::new().await, Fixture::upgraded().await] {
        assert_eq!(fixture.annotate("vault/token-ttl: 100, vault/token-max-ttl: 1000").await, 201);
        let token = fixture.log_in().await;
        assert_eq!(fixture.ttl(&token).await, Some(100));
        assert_eq!(fixture.ttl(&fixture.child(&token, json!({})).await).await, Some(100));
        assert_eq!(fixture.renew_after(99, &token).await, Some(100));
        assert_eq!(fixture.renew_by("15m", &token).await, (900, false));
        assert_eq!(fixture.renew_by("10s", &token).await, (900, false));
        assert_eq!(fixture.renew_by("2h", &token).await, (901, true));
        let index = fixture.0.state.applied_index();
        assert_eq!(fixture.renew_after(900, &token).await, Some(1));
        assert_eq!(fixture.renew_after(1, &token).await, None);
        assert_eq!(fixture.0.state.applied_index(), index);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn maximum_limits_the_first_ttl_a_period_and_a_token_with_a_lease() {
    let fixture = Fixture::upgraded().await;
    for annotations in ["vault/token-max-ttl: 60", "vault/token-period: 100"] {
        assert_eq!(fixture.annotate(annotations).await, 201);
        let token = fixture.log_in().await;
        fixture.lease(&token).await;
        assert_eq!(fixture.ttl(&token).await, Some(60));
        assert_eq!(fixture.renew_after(50, &token).await, Some(10));
    }
    assert_eq!(fixture.annotate("vault/token-period: none, vault/token-max-ttl: none").await, 201);
    assert_eq!(fixture.renew_by("100d", &fixture.log_in().await).await, (8_640_000, false));
    for invalid in ["vault/token-ttl: none", "vault/token-ttl: 1h", "vault/token-max-ttl: 0"] {
        assert_eq!(fixture.annotate(invalid).await, 422, "{invalid}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn revoking_a_token_revokes_its_leases_except_after_an_upgrade() {
    for (fixture, is_upgraded) in [(Fixture::new().await, false), (Fixture::upgraded().await, true)]
    {
        assert_eq!(fixture.annotate("vault/token-max-ttl: 100000").await, 201);
        let token = fixture.log_in().await;
        let first = fixture.lease(&token).await;
        for _ in 0..2 {
            assert_eq!(fixture.renew_after(500, &token).await, Some(600));
        }
        let later = fixture.lease(&token).await;
        let of_child = fixture.lease(&fixture.child(&token, json!({})).await).await;
        let of_other = fixture.lease(&fixture.log_in().await).await;
        fixture.revoke(&token).await;
        assert_eq!([first, later, of_child].map(|id| fixture.is_active(id)), [is_upgraded; 3]);
        assert!(fixture.is_active(of_other));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lease_lasts_no_longer_than_its_token_can() {
    let fixture = Fixture::new().await;
    assert_eq!(fixture.annotate("vault/token-ttl: 50, vault/token-max-ttl: 60").await, 201);
    let token = fixture.log_in().await;
    let (idle, renewed) = (fixture.lease(&token).await, fixture.lease(&token).await);
    let of_child = fixture.lease(&fixture.child(&token, json!({"ttl": 30})).await).await;
    assert_eq!(fixture.renew_after(40, &token).await, Some(20));
    assert_eq!([idle, of_child].map(|id| fixture.is_active(id)), [true, false]);
    let path = format!("sys/leases/renew/db/creds/rw/{}", hex(&renewed.0));
    for (token, ttl) in [(token.clone(), 20), (fixture.log_in().await, 60)] {
        let reply = fixture.send(&Method::PUT, &token, &path, "{}".to_owned()).await.json();
        assert_eq!(reply["lease_duration"], ttl, "{reply}");
    }
    assert_eq!(fixture.renew_after(20, &token).await, None);
    assert_eq!([idle, renewed].map(|id| fixture.is_active(id)), [false, true]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn maximum_also_limits_an_access_token() {
    let fixture = Fixture::new().await;
    assert_eq!(fixture.annotate("vault/token-max-ttl: 60").await, 201);
    let header = fixture.0.auth_header("demo/host/web").await;
    for (seconds, status) in [(59, 200), (1, 401)] {
        fixture.0.clock.advance(Duration::from_secs(seconds));
        let reply =
            fixture.0.send(&Method::GET, "/whoami", &[("authorization", &header)], "").await;
        assert_eq!(reply.status, status);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn enrolled_host_can_lengthen_its_tokens_only_if_its_factory_allows_it() {
    let fixture = Fixture::new().await;
    let factory = |allowed: &str| {
        format!(
            "- !layer l\n- !host-factory {{id: hf, layers: !layer l, annotations: {{host-factory/allowed-annotations: {allowed}}}}}"
        )
    };
    assert_eq!(fixture.update_policy(factory("other")).await, 201);
    for (name, annotation, value, ttl_if_not_allowed) in
        [("long", "vault/token-ttl", 9000, 600), ("short", "vault/token-max-ttl", 60, 60)]
    {
        let host = json!({"host_factory": "hf", "annotations": {annotation: value.to_string()}, "restricted_to": []});
        let uri = format!("/enrolled-hosts/demo/host/{name}");
        let created = fixture.0.send_as("demo/admin", &Method::POST, &uri, host.to_string()).await;
        let login =
            json!({"role_id": format!("host/{name}"), "secret_id": created.json()["api_key"]});
        for (allowed, ttl) in [("other", ttl_if_not_allowed), (annotation, value)] {
            assert_eq!(fixture.update_policy(factory(allowed)).await, 201);
            let token = client_token(&fixture.post("", "approle/login", login.clone()).await);
            assert_eq!(fixture.ttl(&token).await, Some(ttl), "{name} {allowed}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn default_maximum_applies_to_hosts_but_not_to_users() {
    let fixture = Fixture::new().await;
    assert_eq!(fixture.renew_by("100d", &fixture.log_in().await).await, (32 * 86_400, true));
    let key = json!({"password": fixture.0.api_key("demo/alice")});
    let token = client_token(&fixture.post("", "userpass/login/alice", key).await);
    assert_eq!(fixture.renew_by("1h", &token).await, (600, true));
    let longer = "- !user {id: alice, annotations: {vault/token-max-ttl: 28800}}";
    assert_eq!(fixture.update_policy(longer.into()).await, 201);
    assert_eq!(fixture.renew_by("1h", &token).await, (3600, false));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn routes_that_name_a_token_serve_only_the_callers_own() {
    let fixture = Fixture::new().await;
    let (token, other) = (fixture.log_in().await, fixture.log_in().await);
    let found = fixture.post(&token, "token/lookup", json!({ "token": token })).await.json();
    let accessor = json!({ "accessor": found["data"]["accessor"] });
    assert!(found["data"]["issue_time"].is_string(), "{found}");
    for path in ["token/lookup", "token/renew", "token/revoke"] {
        assert_eq!(fixture.post(&other, path, json!({ "token": token })).await.status, 403);
        assert_eq!(fixture.post(&other, path, json!({})).await.status, 400);
    }
    assert_eq!(fixture.post(&other, "token/revoke-accessor", accessor.clone()).await.status, 403);
    fixture.post(&token, "token/renew", json!({ "token": token, "increment": 900 })).await;
    assert_eq!([fixture.ttl(&token).await, fixture.ttl(&other).await], [Some(900), Some(600)]);
    assert_eq!(fixture.post(&token, "token/revoke-accessor", accessor).await.status, 204);
    assert_eq!(fixture.post(&other, "token/revoke", json!({ "token": other })).await.status, 204);
    assert_eq!([fixture.ttl(&token).await, fixture.ttl(&other).await], [None, None]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_an_upgrade_a_token_is_extended_only_while_a_lease_from_its_first_ttl_is_active() {
    let fixture = Fixture::upgraded().await;
    let (token, idle) = (fixture.log_in().await, fixture.log_in().await);
    let child = fixture.child(&token, json!({})).await;
    let first = fixture.lease(&token).await;
    fixture.lease(&child).await;
    let index = fixture.0.state.applied_index();
    assert_eq!(fixture.renew_after(300, &token).await, Some(300));
    assert_eq!(fixture.renew_after(100, &idle).await, Some(200));
    assert_eq!(fixture.renew_after(0, &child).await, Some(200));
    assert_eq!(fixture.0.state.applied_index(), index);
    for seconds in [0, 599, 301] {
        assert_eq!(fixture.renew_after(seconds, &token).await, Some(600));
    }
    assert_eq!(fixture.ttl(&child).await, None);
    fixture.lease(&token).await;
    fixture.0.propose(Actor::Node, fixture.lease_command(LeaseCommand::Revoke(vec![first])));
    assert_eq!(fixture.renew_after(400, &token).await, Some(200));
    assert_eq!(fixture.renew_after(200, &token).await, None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn extended_token_ends_by_expiry_revocation_or_key_rotation() {
    let fixture = Fixture::new().await;
    let tokens = [fixture.log_in().await, fixture.log_in().await, fixture.log_in().await];
    fixture.0.clock.advance(Duration::from_secs(500));
    for token in &tokens {
        assert_eq!(fixture.renew_after(0, token).await, Some(600));
    }
    let [expired, revoked, rotated] = &tokens;
    assert_eq!(fixture.renew_after(400, rotated).await, Some(600));
    fixture.revoke(revoked).await;
    assert_eq!(fixture.renew_after(0, revoked).await, None);
    assert_eq!(fixture.renew_after(200, expired).await, None);
    let rotate = "/authn/demo/api_key?role=host:web";
    assert!(fixture.0.send_as("demo/admin", &Method::PUT, rotate, "").await.status.is_success());
    assert_eq!(fixture.renew_after(0, rotated).await, None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn revocation_outlasts_an_extension_that_it_did_not_see() {
    let fixture = Fixture::new().await;
    let (server, text) = (&fixture.0, fixture.log_in().await);
    let lease = fixture.lease(&text).await;
    let lease = server.state.read(|view| view.state.leases().get(lease).cloned()).unwrap();
    server.clock.advance(Duration::from_secs(500));
    let (token, until) = (lease.token.unwrap(), server.clock.now().after(Duration::from_mins(10)));
    let extension = fixture.lease_command(LeaseCommand::ExtendToken { token, until });
    let extension = server.envelope(Actor::Role(lease.holder), extension);
    server.consensus.commit_first.lock().unwrap().push(extension);
    fixture.revoke(&text).await;
    assert_eq!(server.state.read(|view| view.state.leases().token_extension(token)), Some(until));

    server.clock.advance(Duration::from_secs(599));
    let sweep = AcmeCommand::Sweep { account: AccountName::new("demo").unwrap() };
    server.propose(Actor::Node, Command::ServiceCa(CaCommand::Acme(Box::new(sweep))));
    assert_eq!(fixture.ttl(&text).await, None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn read_only_follower_warns_that_it_cannot_extend_a_token() {
    let fixture = Fixture::new().await;
    let token = fixture.log_in().await;
    fixture.0.become_follower_without_leader();
    assert_eq!(fixture.renew_after(400, &token).await, Some(200));
    let reply = fixture.post(&token, "token/renew-self", json!({})).await;
    assert!(reply.json()["warnings"][0].is_string());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn body_of_null_has_no_fields() {
    let fixture = Fixture::new().await;
    let token = fixture.log_in().await;
    for (path, status) in [("renew-self", 200), ("create", 200), ("revoke-self", 204)] {
        let reply = fixture.post(&token, &format!("token/{path}"), Value::Null).await;
        assert_eq!(reply.status, status, "{path}: {}", reply.text());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn periodic_token_lives_while_it_is_renewed_and_reports_its_true_ttl() {
    let fixture = Fixture::new().await;
    assert_eq!(fixture.set_period("1000").await, 201);
    let (token, abandoned) = (fixture.log_in().await, fixture.log_in().await);
    let child = fixture.child(&token, json!({})).await;
    for (token, ttl, period) in [(&token, 1000, json!(1000)), (&child, 600, Value::Null)] {
        let found =
            fixture.send(&Method::GET, token, "auth/token/lookup-self", String::new()).await.json();
        assert_eq!(json!([found["data"]["ttl"], found["data"]["period"]]), json!([ttl, period]));
    }
    let index = fixture.0.state.applied_index();
    assert_eq!(fixture.renew_after(59, &token).await, Some(941));
    assert_eq!(fixture.renew_after(1, &child).await, Some(540));
    assert_eq!(fixture.0.state.applied_index(), index);
    assert_eq!(fixture.renew_after(0, &abandoned).await, Some(1000));
    for seconds in [0, 999, 999, 60] {
        assert_eq!(fixture.renew_after(seconds, &token).await, Some(1000));
    }
    assert_eq!(fixture.renew_after(0, &abandoned).await, None);
    assert_eq!(fixture.extended_tokens().len(), 1);

    assert_eq!(fixture.annotate("vault/token-period: none, vault/token-max-ttl: 600").await, 201);
    assert_eq!(fixture.renew_after(900, &token).await, Some(100));
    assert_eq!(fixture.renew_after(100, &token).await, None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn periodic_token_ends_with_the_credentials_of_its_role() {
    let fixture = Fixture::new().await;
    assert_eq!(fixture.set_period("100").await, 201);
    let token = fixture.log_in().await;
    assert_eq!(fixture.renew_after(50, &token).await, Some(100));
    let rotate = "/authn/demo/api_key?role=host:web";
    assert!(fixture.0.send_as("demo/admin", &Method::PUT, rotate, "").await.status.is_success());
    assert_eq!(fixture.renew_after(50, &token).await, None);

    assert_eq!(
        fixture
            .update_policy("- !user {id: alice, annotations: {vault/token-period: 100}}".into())
            .await,
        201
    );
    let key = json!({"password": fixture.0.api_key("demo/alice")});
    let token = client_token(&fixture.post("", "userpass/login/alice", key).await);
    assert_eq!(fixture.renew_after(50, &token).await, Some(100));
    assert_eq!(fixture.update_policy("- !delete {record: !user alice}".into()).await, 201);
    assert_eq!(fixture.renew_after(50, &token).await, None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn periodic_token_of_a_disabled_role_is_refused_even_after_it_is_enabled() {
    let fixture = Fixture::new().await;
    let restrict = |range: &str| format!("- !host {{id: web, restricted_to: [{range}]}}");
    assert_eq!(fixture.set_period("100").await, 201);
    let token = fixture.log_in().await;
    assert_eq!(fixture.renew_after(50, &token).await, Some(100));
    assert_eq!(fixture.update_policy(restrict("0.0.0.0/32")).await, 201);
    assert_eq!(fixture.renew_after(60, &token).await, None);
    assert_eq!(fixture.update_policy(restrict("0.0.0.0/0")).await, 201);
    assert_eq!(fixture.ttl(&token).await, None);
    assert_eq!(fixture.ttl(&fixture.log_in().await).await, Some(100));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn revocation_of_a_periodic_token_outlasts_extensions_before_and_after_it() {
    const DAY: Duration = Duration::from_hours(24);
    let fixture = Fixture::new().await;
    assert_eq!(fixture.set_period("100").await, 201);
    let (server, text) = (&fixture.0, fixture.log_in().await);
    assert_eq!(fixture.renew_after(50, &text).await, Some(100));
    let (token, now) = (fixture.extended_tokens()[0], server.clock.now());
    let extension = |until| {
        let command = fixture.lease_command(LeaseCommand::ExtendToken { token, until });
        server.envelope(Actor::Role("demo:host:web".parse().unwrap()), command)
    };
    server.consensus.commit_first.lock().unwrap().push(extension(now.after(DAY)));
    fixture.revoke(&text).await;
    let _refused = server.consensus.commit(extension(now.after(DAY * 2)));
    let until = server.state.read(|view| view.state.leases().token_extension(token));
    assert_eq!(until, Some(now.after(DAY)));

    server.clock.advance(Duration::from_hours(23));
    let sweep = AcmeCommand::Sweep { account: AccountName::new("demo").unwrap() };
    server.propose(Actor::Node, Command::ServiceCa(CaCommand::Acme(Box::new(sweep))));
    assert_eq!(fixture.ttl(&text).await, None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn period_must_be_valid_and_applies_after_the_upgrade() {
    let fixture = Fixture::at_level(feature_level::VAULT_MIGRATION - 1).await;
    for value in ["", "0", "1h", "2764801"] {
        assert_eq!(fixture.set_period(value).await, 422, "{value}");
    }
    let group = "- !group {id: all, annotations: {vault/token-period: 60}}";
    assert_eq!(fixture.update_policy(group.into()).await, 422);
    assert_eq!(fixture.set_period("2764800").await, 201);
    let token = fixture.log_in().await;
    assert_eq!(fixture.renew_after(400, &token).await, Some(200));
    fixture.0.upgrade();
    // This token does not name its source.
    assert_eq!(fixture.renew_after(0, &token).await, Some(200));
    let token = fixture.log_in().await;
    assert_eq!(fixture.renew_after(400, &token).await, Some(2_764_800));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn periodic_token_and_its_children_end_when_the_authenticator_no_longer_admits_the_role() {
    for change in ["deny", "disable", "recreate"] {
        let fixture = Fixture::with_jwt_service().await;
        assert_eq!(fixture.set_period("100").await, 201);
        let (extended, by_key) = (fixture.log_in_with_jwt().await, fixture.log_in().await);
        for token in [&extended, &by_key] {
            assert_eq!(fixture.renew_after(30, token).await, Some(100));
        }
        fixture.0.clock.advance(Duration::from_secs(45));
        let child = fixture.child(&extended, json!({})).await;
        let fresh = fixture.log_in_with_jwt().await;
        assert_eq!(fixture.ttl(&child).await, Some(25));
        match change {
            "deny" => fixture.change_privilege("deny").await,
            "disable" => fixture.set_enabled(false).await,
            _ => {
                let delete = format!("- !delete {{record: {WEBSERVICE}}}");
                assert_eq!(fixture.update_policy(delete).await, 201);
                assert_eq!(fixture.ttl(&extended).await, None);
                fixture.create_webservice().await;
                let new = fixture.log_in_with_jwt().await;
                assert_eq!(fixture.renew_after(10, &new).await, Some(100));
            }
        }
        assert_eq!(fixture.renew_after(0, &extended).await, None, "{change}");
        assert_eq!(fixture.ttl(&child).await, None, "{change}");
        assert_eq!(fixture.ttl(&fresh).await, None, "{change}");
        assert_eq!(fixture.renew_after(0, &by_key).await, Some(100), "{change}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn long_first_period_ends_when_the_login_is_no_longer_allowed() {
    let fixture = Fixture::with_jwt_service().await;
    assert_eq!(fixture.set_period("86400").await, 201);
    let token = fixture.log_in_with_jwt().await;
    assert_eq!(fixture.ttl(&token).await, Some(86400));
    let child = fixture.child(&token, json!({"ttl": "60s"})).await;
    assert_eq!(fixture.ttl(&child).await, Some(60));
    fixture.change_privilege("deny").await;
    assert_eq!(fixture.ttl(&token).await, None);
    assert_eq!(fixture.ttl(&child).await, None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lease_does_not_sustain_a_token_whose_login_is_no_longer_allowed() {
    // From that level, the other token would be refused at once.
    let fixture = Fixture::at_level(feature_level::LOGIN_EPOCHS - 1).await.with_jwt().await;
    let (extended, other) = (fixture.log_in_with_jwt().await, fixture.log_in_with_jwt().await);
    fixture.lease(&extended).await;
    fixture.lease(&other).await;
    assert_eq!(fixture.renew_after(400, &extended).await, Some(600));
    fixture.change_privilege("deny").await;
    assert_eq!(fixture.renew_after(0, &extended).await, None);
    assert_eq!(fixture.renew_after(0, &other).await, Some(200));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn periodic_token_ends_with_the_password_of_its_login() {
    const PASSWORD: &str = "Correct-Horse-99-Battery";
    let fixture = Fixture::new().await;
    let periodic = "- !user {id: alice, annotations: {vault/token-period: 100}}";
    assert_eq!(fixture.update_policy(periodic.into()).await, 201);
    let headers = [("authorization", &*basic_header("alice", &fixture.0.api_key("demo/alice")))];
    let path = "/authn/demo/password";
    assert_eq!(fixture.0.send(&Method::PUT, path, &headers, PASSWORD).await.status, 204);
    let login = fixture.post("", "userpass/login/alice", json!({"password": PASSWORD})).await;
    let token = client_token(&login);
    assert_eq!(fixture.renew_after(50, &token).await, Some(100));
    let changed = fixture.0.send(&Method::PUT, path, &headers, "Another-Horse-77-Battery").await;
    assert_eq!(changed.status, 204);
    assert_eq!(fixture.renew_after(0, &token).await, None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn token_stays_invalid_when_its_login_is_allowed_again() {
    let permit =
        |role| format!("{{role: {role}, privilege: authenticate, resource: {WEBSERVICE}}}");
    let (own, of_group) = (permit("!host web"), permit("!group outer"));
    let grant = "{role: !group outer, member: !group inner}";
    let owner = |role| format!("- !webservice {{id: conjur/authn-jwt/ci, owner: {role}}}");
    let groups = format!(
        "- !group outer\n- !group inner\n- !grant {grant}\n- !grant {{role: !group inner, member: !host web}}"
    );
    let by_group = format!("- !permit {of_group}\n- !deny {own}");
    let by_owner = format!("{}\n- !deny {own}", owner("!group outer"));
    let bound = |value| format!("- !host {{id: web, annotations: {{authn-jwt/ci/ns: {value}}}}}");
    for (setup, revocation) in [
        (&groups, format!("- !deny {own}")),
        (&groups, format!("- !delete {{record: {WEBSERVICE}}}")),
        (&groups, bound("test")),
        (&by_group, format!("- !deny {of_group}")),
        (&by_group, format!("- !revoke {grant}")),
        (&by_group, "- !delete {record: !group inner}".to_owned()),
        (&by_group, "- !delete {record: !group outer}".to_owned()),
        (&by_owner, owner("!user admin")),
    ] {
        let fixture = Fixture::with_jwt_service().await;
        let token = fixture.log_in_with_jwt().await;
        for text in [&groups, setup] {
            assert_eq!(fixture.update_policy(text.clone()).await, 201);
        }
        assert_eq!(fixture.ttl(&token).await, Some(600), "{setup}");
        assert_eq!(fixture.update_policy(revocation.clone()).await, 201);
        assert_eq!(fixture.ttl(&token).await, None, "{revocation}");
        fixture.undo_last_change().await;
        let new = fixture.log_in_with_jwt().await;
        assert_eq!(fixture.ttl(&token).await, None, "{revocation}");
        assert_eq!(fixture.ttl(&new).await, Some(600), "{revocation}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_disabling_of_an_authenticator_ends_its_tokens() {
    let fixture = Fixture::with_jwt_service().await;
    for _ in 0..2 {
        let token = fixture.log_in_with_jwt().await;
        fixture.set_enabled(true).await;
        assert_eq!(fixture.ttl(&token).await, Some(600));
        fixture.set_enabled(false).await;
        fixture.set_enabled(true).await;
        assert_eq!(fixture.ttl(&token).await, None);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tokens_end_once_no_setting_enables_their_authenticator() {
    let fixture = Fixture::with_jwt_service().await;
    let token = fixture.log_in_with_jwt().await;
    let store = |names: &str| {
        let changes = [("api.authenticators".to_owned(), Some(names.to_owned()))].into();
        let command = ClusterCommand::ChangeSettings { changes, by: None };
        fixture.0.propose(Actor::Node, Command::Cluster(command));
    };
    store(r#"["authn-jwt/ci","authn-jwt/other"]"#);
    fixture.set_enabled(false).await;
    store(r#"["authn-jwt/ci"]"#);
    assert_eq!(fixture.ttl(&token).await, Some(600));
    store("[]");
    fixture.set_enabled(true).await;
    assert_eq!(fixture.ttl(&token).await, None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tokens_outlast_a_restore_only_if_the_new_file_enables_their_authenticator() {
    let fixture = Fixture::with_jwt_service().await;
    let token = fixture.log_in_with_jwt().await;
    let restore = |node: u64, names: &str| {
        let file = [("api.authenticators".to_owned(), names.to_owned())].into();
        let record = Command::Cluster(ClusterCommand::RecordFiles([(node, file)].into()));
        // An interrupted restore is repeated.
        let refound = Command::RefoundCluster { node, member: only_member() };
        for command in [refound.clone(), refound, record] {
            fixture.0.propose(Actor::Node, command);
        }
    };
    restore(100, r#"["authn-jwt/ci"]"#);
    fixture.set_enabled(false).await;
    restore(200, r#"["authn-jwt/ci"]"#);
    assert_eq!(fixture.ttl(&token).await, Some(600));
    restore(300, "[]");
    fixture.set_enabled(true).await;
    assert_eq!(fixture.ttl(&token).await, None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tokens_end_with_the_last_member_whose_file_enables_their_authenticator() {
    let fixture = Fixture::with_jwt_service().await;
    let token = fixture.log_in_with_jwt().await;
    let member = only_member();
    let other = ClusterMember { name: "n2".to_owned(), node_key: [2; 32], ..member.clone() };
    let join_token = JoinToken {
        name: other.name.clone(),
        role: MemberRole::Voter,
        expires_at: fixture.0.clock.now().after(Duration::from_mins(1)),
        cidr: Vec::new(),
    };
    let digest = Digest([3; 32]);
    let file = [("api.authenticators".to_owned(), r#"["authn-jwt/ci"]"#.to_owned())].into();
    for command in [
        Command::AdmitMember { token: None, member },
        Command::IssueJoinToken { digest, token: join_token },
        Command::AdmitMember { token: Some(digest), member: other },
    ] {
        fixture.0.propose(Actor::Node, command);
    }
    let node = fixture.0.state.read(|view| *view.state.cluster_members().keys().last().unwrap());
    let record = ClusterCommand::RecordFiles([(node, file)].into());
    fixture.0.propose(Actor::Node, Command::Cluster(record));
    fixture.set_enabled(false).await;
    assert_eq!(fixture.ttl(&token).await, Some(600));
    fixture.0.propose(Actor::Node, Command::RemoveMemberNode { node });
    assert_eq!(fixture.ttl(&token).await, None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changed_bound_ends_tokens_unless_it_only_allows_more() {
    let fixture = Fixture::with_jwt_service().await;
    for (name, value, survives) in [
        ("authn-jwt-match/ci/ns", r#"["prod"]"#, false),
        ("authn-jwt-match/ci/ns", r#"["test", "prod"]"#, true),
        ("authn-jwt-match/ci/ns", r#"["prod","test"]"#, true),
        ("authn-jwt-match/other/ns", r#"["test"]"#, true),
        ("description", "Web server", true),
        ("authn-jwt-match/ci/ns", r#"["prod", "dev"]"#, false),
        ("authn-jwt-match/ci/ns", "none", false),
    ] {
        let token = fixture.log_in_with_jwt().await;
        let text = format!("- !host {{id: web, annotations: {{{name}: '{value}'}}}}");
        assert_eq!(fixture.update_policy(text).await, 201);
        assert_eq!(fixture.ttl(&token).await.is_some(), survives, "{name}: {value}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn revocations_of_logins_are_deleted_with_their_role_or_authenticator() {
    for (record, left) in [("!host web", 1), (WEBSERVICE, 0)] {
        let fixture = Fixture::with_jwt_service().await;
        let count = || {
            let rows = fixture.0.state.read(|view| view.state.rows());
            rows.iter().filter(|row| matches!(row, Row::LoginRevocation(..))).count()
        };
        fixture.change_privilege("deny").await;
        assert_eq!(count(), 2);
        assert_eq!(fixture.update_policy(format!("- !delete {{record: {record}}}")).await, 201);
        assert_eq!(count(), left, "{record}");
    }
}
