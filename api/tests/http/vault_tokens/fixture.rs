//! A server with a host that logs in through Vault's API, and may request database users.

use std::time::Duration;

use conclave_domain::model::command::{Actor, Command};
use conclave_domain::model::effect::Row;
use conclave_domain::model::feature_level;
use conclave_domain::model::lease::{LeaseCommand, LeaseId, LeaseState, Step, TokenId};
use conclave_domain::types::time::Clock;
use http::{Method, StatusCode};
use serde_json::{Value, json};

use crate::harness::{Reply, TestServer};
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
pub(super) const WEBSERVICE: &str = "!webservice conjur/authn-jwt/ci";

pub(super) struct Fixture(pub(super) TestServer);

impl Fixture {
    pub(super) async fn new() -> Self {
        Self::at_level(feature_level::NEWEST).await
    }

    /// A cluster that has kept the extension of tokens by their leases.
    pub(super) async fn upgraded() -> Self {
        let fixture = Self::at_level(feature_level::VAULT_SEMANTICS - 1).await;
        fixture.0.upgrade();
        fixture
    }

    pub(super) async fn at_level(level: u32) -> Self {
        let server = TestServer::at_level(level, |settings| {
            settings.vault_token_seconds = 600;
            settings.request_time_max = Duration::from_mins(1);
        });
        server.load_policy("demo", ISSUER).await;
        server.load_policy("demo", POLICY).await;
        Self(server)
    }

    pub(super) async fn send(
        &self,
        method: &Method,
        token: &str,
        path: &str,
        body: String,
    ) -> Reply {
        let headers = [("x-vault-namespace", "demo"), ("x-vault-token", token)];
        self.0.send(method, &format!("/v1/{path}"), &headers, body).await
    }

    pub(super) async fn post(&self, token: &str, path: &str, body: Value) -> Reply {
        self.send(&Method::POST, token, &format!("auth/{path}"), body.to_string()).await
    }

    pub(super) async fn log_in(&self) -> String {
        let body = json!({"role_id": "host/web", "secret_id": self.0.api_key("demo/host/web")});
        client_token(&self.post("", "approle/login", body).await)
    }

    /// Lets the host log in through `authn-jwt/ci`.
    pub(super) async fn with_jwt_service() -> Self {
        Self::new().await.with_jwt().await
    }

    pub(super) async fn with_jwt(self) -> Self {
        assert_eq!(self.update_policy(JWT_VARIABLES.into()).await, 201);
        let public_keys = json!({"type": "jwks", "value": {"keys": [keys()[0].jwk()]}});
        self.0.set_variable("conjur/authn-jwt/ci/public-keys", &public_keys.to_string()).await;
        self.0.set_variable("conjur/authn-jwt/ci/issuer", "https://idp.example").await;
        self.create_webservice().await;
        self
    }

    pub(super) async fn create_webservice(&self) {
        assert_eq!(self.update_policy(format!("- {WEBSERVICE}")).await, 201);
        self.change_privilege("permit").await;
        self.set_enabled(true).await;
    }

    /// `statement` is `permit` or `deny`.
    pub(super) async fn change_privilege(&self, statement: &str) {
        let text = format!(
            "- !{statement} {{role: !host web, privilege: authenticate, resource: {WEBSERVICE}}}"
        );
        assert_eq!(self.update_policy(text).await, 201);
    }

    pub(super) async fn set_enabled(&self, is_enabled: bool) {
        let form = format!("enabled={is_enabled}");
        let reply = self.0.send_as("demo/admin", &Method::PATCH, "/authn-jwt/ci/demo", form).await;
        assert_eq!(reply.status, StatusCode::NO_CONTENT);
    }

    pub(super) async fn log_in_with_jwt(&self) -> String {
        let now = self.0.clock.now().seconds();
        let claims =
            json!({"iss": "https://idp.example", "iat": now, "exp": now + 600, "ns": "prod"});
        let body = json!({"role": "web", "jwt": keys()[0].token(&claims)});
        client_token(&self.post("", "ci/login", body).await)
    }

    pub(super) async fn child(&self, parent: &str, fields: Value) -> String {
        client_token(&self.post(parent, "token/create", fields).await)
    }

    /// `None` if the token is refused.
    pub(super) async fn ttl(&self, token: &str) -> Option<u64> {
        let reply = self.send(&Method::GET, token, "auth/token/lookup-self", String::new()).await;
        (reply.status != StatusCode::FORBIDDEN)
            .then(|| reply.json()["data"]["ttl"].as_u64().unwrap())
    }

    pub(super) async fn renew_after(&self, seconds: u64, token: &str) -> Option<u64> {
        self.0.clock.advance(Duration::from_secs(seconds));
        let reply = self.post(token, "token/renew-self", json!({})).await;
        let ttl = reply.json()["auth"]["lease_duration"].as_u64();
        assert_eq!(self.ttl(token).await, ttl, "{}", reply.text());
        ttl
    }

    pub(super) async fn revoke(&self, token: &str) {
        let reply = self.post(token, "token/revoke-self", json!({})).await;
        assert_eq!(reply.status, StatusCode::NO_CONTENT);
    }

    pub(super) async fn update_policy(&self, text: String) -> StatusCode {
        self.0
            .send_as("demo/admin", &Method::PATCH, "/policies/demo/policy/root", text)
            .await
            .status
    }

    pub(super) async fn undo_last_change(&self) {
        let listed = self.0.send_as("demo/admin", &Method::GET, "/undo/demo", "").await.json();
        let uri = format!("/undo/demo/{}", listed["entries"][0]["index"]);
        let reply = self.0.send_as("demo/admin", &Method::POST, &uri, "").await;
        assert_eq!(reply.status, StatusCode::OK, "{}", reply.text());
    }

    pub(super) async fn set_period(&self, value: &str) -> StatusCode {
        self.annotate(&format!("vault/token-period: '{value}'")).await
    }

    pub(super) async fn annotate(&self, annotations: &str) -> StatusCode {
        self.update_policy(format!("- !host {{id: web, annotations: {{{annotations}}}}}")).await
    }

    /// The new TTL, and whether there was a warning.
    pub(super) async fn renew_by(&self, increment: &str, token: &str) -> (u64, bool) {
        let reply =
            self.post(token, "token/renew-self", json!({ "increment": increment })).await.json();
        let ttl = reply["auth"]["lease_duration"].as_u64();
        assert_eq!(self.ttl(token).await, ttl);
        (ttl.unwrap(), reply["warnings"].is_array())
    }

    pub(super) fn extended_tokens(&self) -> Vec<TokenId> {
        let rows = self.0.state.read(|view| view.state.rows()).into_iter();
        rows.filter_map(|row| {
            let Row::TokenExtension(token, _) = row else { return None };
            Some(token)
        })
        .collect()
    }

    pub(super) fn lease_command(&self, command: LeaseCommand) -> Command {
        Command::Lease { now: self.0.clock.now(), command }
    }

    /// Requests credentials, and activates their lease as the leader would.
    pub(super) async fn lease(&self, token: &str) -> LeaseId {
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

pub(super) fn client_token(reply: &Reply) -> String {
    assert_eq!(reply.status, StatusCode::OK, "{}", reply.text());
    reply.json()["auth"]["client_token"].as_str().unwrap().to_owned()
}
