//! A server with one role for each kind of credential, and the events that can befall a credential.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use conclave_api_core::credentials::api_keys::seal_api_key;
use conclave_api_core::settings::ConnectSettings;
use conclave_domain::model::command::{Actor, Command, Proof};
use conclave_domain::types::id::{AccountName, Id};
use conclave_domain::types::time::Timestamp;
use http::Method;
use serde_json::json;

use super::credentials::{Kind, Presented};
use crate::all_routes::EmptyCluster;
use crate::harness::pki::{TestCa, create_ca};
use crate::harness::{NOW, Reply, TestServer};
use crate::mocks::issuer::{MockIssuer, MockResponse, keys};

/// The value of the variable `x`.
pub(super) const CANARY: &str = "canary-4711";
pub(super) const FACTORY_TOKEN: &str = "the-only-token-of-the-host-factory";
/// An address within the roles' `restricted_to`.
pub(super) const HOME: &str = "10.1.0.1";
const ELSEWHERE: &str = "192.0.2.7";
const SERVICES: [&str; 6] = [
    "authn-jwt/ci",
    "authn-jwt/named",
    "authn-gcp",
    "authn-oidc/tokens",
    "authn-oidc/idp",
    "authn-cert/ci",
];

const CALLERS: &str = "
- !user {id: alice, restricted_to: [10.1.0.0/16]}
- !host
  id: app
  restricted_to: [10.1.0.0/16]
  annotations:
    authn-jwt/ci/sub: '1'
    authn-jwt/named/sub: '1'
    authn-gcp/project-id: acme
    authn-cert/ci/common-name: web
- !group callers
- !grant {role: !group callers, members: [!user alice, !host app]}
- !permit {role: !group callers, privilege: execute, resources: [!folder data/dynamic/aws, !folder database]}
- !layer l
- !host-factory {id: hf, layers: !layer l}
";
const RESOURCES: &str = "
- &all
  - !variable x
  - !variable data/dynamic/database/app
  - !policy {id: secret, annotations: {kv/version: '2'}}
  - !variable secret/app/a
  - !variable secret/new/a
  - !user bob
  - !host worker
  - !group g
  - !webservice conjur/audit
  - !webservice conjur/cluster
  - !webservice conjur/connect/ca
  - !webservice conjur/internal/ca
  - !webservice conjur/internal/ca/web
  - !webservice conjur/authn-jwt/ci
  - !webservice conjur/authn-jwt/named
  - !webservice conjur/authn-gcp
  - !webservice conjur/authn-oidc/tokens
  - !webservice conjur/authn-oidc/idp
  - !webservice conjur/authn-cert/ci
- !permit
  role: !group callers
  privileges: [read, execute, update, authenticate, issue, sign]
  resources: *all
";

/// What has happened to a credential before it is used.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Case {
    Valid,
    Missing,
    Forged,
    Expired,
    Revoked,
    /// The role's API key was rotated.
    Rotated,
    /// The same, but this node learns of it only at the request's read barrier.
    RotatedAtBarrier,
    Disabled,
    /// The role was disabled for a moment.
    EnabledAgain,
    /// The role has joined the group whose users need a second factor.
    NeedsFactor,
    Deleted,
    /// The role was deleted and declared again.
    Recreated,
    /// It belongs to the role with the same name in another account.
    OtherAccount,
    WrongAddress,
    /// The node is beyond its staleness limit, but the tokens from its last logins are still valid.
    StaleFollower,
    /// Those tokens have expired too.
    IsolatedFollower,
}

impl Case {
    pub(super) const ALL: [Self; 16] = [
        Self::Valid,
        Self::Missing,
        Self::Forged,
        Self::Expired,
        Self::Revoked,
        Self::Rotated,
        Self::RotatedAtBarrier,
        Self::Disabled,
        Self::EnabledAgain,
        Self::NeedsFactor,
        Self::Deleted,
        Self::Recreated,
        Self::OtherAccount,
        Self::WrongAddress,
        Self::StaleFollower,
        Self::IsolatedFollower,
    ];
}

pub(super) struct Fixture<'a> {
    pub(super) server: TestServer,
    pub(super) issuer: &'a MockIssuer,
    pub(super) client_ca: TestCa,
}

impl<'a> Fixture<'a> {
    /// A new server, and a credential in this state.
    pub(super) async fn prepare(
        issuer: &'a MockIssuer,
        kind: Kind,
        case: Case,
    ) -> (Self, Presented) {
        let account = if case == Case::OtherAccount { "other" } else { "demo" };
        let is_from_console = matches!(kind, Kind::Session | Kind::LoginCode | Kind::SessionKey);
        let fixture = Self::new(issuer, if is_from_console { account } else { "demo" }).await;
        if case == Case::OtherAccount {
            fixture.server.load_policy(account, &[CALLERS, RESOURCES].concat()).await;
        }
        if kind.is_external() {
            fixture.configure_authenticators().await;
        }
        let mut presented = Presented::obtain(&fixture, kind, account).await;
        fixture.bring_about(case, &mut presented).await;
        (fixture, presented)
    }

    pub(super) async fn new(issuer: &'a MockIssuer, console_account: &str) -> Self {
        let demo = AccountName::new("demo").unwrap();
        let server = TestServer::with_outbound_calls(|settings| {
            settings.dynamic_secrets_enabled = true;
            settings.authenticators = SERVICES.map(str::to_owned).into();
            settings.clouds.google_uri.clone_from(&issuer.url);
            settings.clouds.authorities = Some(issuer.ca_pem.clone());
            settings.seed_accounts = vec![demo.clone()];
            settings.cluster_accounts = vec![demo.clone()];
            settings.operator_accounts = vec![demo.clone()];
            settings.vault_account = Some(demo.clone());
            settings.console.account = AccountName::new(console_account).ok();
            settings.console.log_in = vec!["password".to_owned()];
            let (account, datacenter) = (demo.clone(), "dc1".to_owned());
            settings.connect =
                Some(ConnectSettings { account, datacenter, allows_by_default: false });
        });
        server.app.set_cluster_port(Arc::new(EmptyCluster));
        server.load_policy("demo", &[CALLERS, RESOURCES].concat()).await;
        server.set_variable("x", CANARY).await;
        server.set_variable("secret/app/a", CANARY).await;
        let factory: Id = "demo:host_factory:hf".parse().unwrap();
        let token = seal_api_key(&server.cipher.load_full().unwrap(), &factory, FACTORY_TOKEN);
        let create = Command::CreateHostFactoryTokens {
            factory,
            tokens: vec![token.unwrap()],
            cidr: vec!["10.1.0.0/16".parse().unwrap()],
            expires_at: Timestamp((NOW + 3600) * 1000),
            uses: None,
        };
        server.propose(Actor::Node, create);
        Self { server, issuer, client_ca: create_ca("Acme") }
    }

    async fn configure_authenticators(&self) {
        self.issuer.publish_keys(&[&keys()[0]]);
        let (url, ca) = (self.issuer.url.as_str(), self.issuer.ca_pem.as_str());
        let metadata = json!({
            "issuer": url, "jwks_uri": format!("{url}/keys"),
            "authorization_endpoint": format!("{url}/auth"), "token_endpoint": format!("{url}/token"),
        });
        self.issuer.set_response("/.well-known/openid-configuration", MockResponse::Json(metadata));
        let client_ca = self.client_ca.pem();
        let mut values = vec![
            ("authn-jwt/ci", "token-app-property", "host"),
            ("authn-oidc/tokens", "id-token-user-property", "user"),
            ("authn-oidc/idp", "client-id", "conjur/demo/host/app"),
            ("authn-oidc/idp", "client-secret", "secret"),
            ("authn-oidc/idp", "claim-mapping", "user"),
            ("authn-oidc/idp", "redirect-uri", "http://127.0.0.1/callback"),
            ("authn-cert/ci", "ca-cert", &client_ca),
            ("authn-cert/ci", "trust-domain", "acme.example"),
        ];
        for service in ["authn-jwt/ci", "authn-jwt/named", "authn-oidc/tokens", "authn-oidc/idp"] {
            values.extend([(service, "provider-uri", url), (service, "ca-cert", ca)]);
        }
        for (service, name, value) in values {
            let id = format!("conjur/{service}/{name}");
            self.server.load_policy("demo", &format!("- !variable {id}\n")).await;
            self.server.set_variable(&id, value).await;
        }
    }

    /// Makes the provider answer any authorization code with this ID token.
    pub(super) fn exchange_codes_for(&self, id_token: &str) {
        let answer = json!({ "access_token": "x", "token_type": "Bearer", "id_token": id_token });
        self.issuer.set_response("/token", MockResponse::Json(answer));
    }

    /// A first login writes the user's binding even if it is refused, so that a new name cannot escape the refusal.
    pub(super) async fn bind_user(&self, id_token: &str, code_query: &str) {
        self.exchange_codes_for(id_token);
        let by_code = format!("/authn-oidc/idp/demo/authenticate?{code_query}");
        assert_eq!(self.send(HOME, &Method::GET, &by_code, &[], "").await.status, 200);
        let (uri, body) = ("/authn-oidc/tokens/demo/authenticate", format!("id_token={id_token}"));
        assert_eq!(self.send(HOME, &Method::POST, uri, &[], body).await.status, 200);
    }

    async fn bring_about(&self, case: Case, presented: &mut Presented) {
        let delete = "- !delete {record: !user alice}\n- !delete {record: !host app}\n\
                      - !delete {record: !host-factory hf}\n";
        match case {
            Case::Valid | Case::OtherAccount => {}
            Case::Missing => presented.withhold(),
            Case::Forged => presented.forge(),
            Case::Expired => self.server.clock.advance(Duration::from_hours(72)),
            Case::Revoked => presented.revoke(self).await,
            Case::Rotated => self.rotations().into_iter().for_each(|command| {
                self.server.consensus.commit(command);
            }),
            Case::RotatedAtBarrier => {
                *self.server.consensus.commit_at_barrier.lock().unwrap() = self.rotations();
            }
            Case::Disabled | Case::EnabledAgain => {
                self.update_policy(&CALLERS.replace("10.1.0.0/16", "0.0.0.0/32")).await;
                if case == Case::EnabledAgain {
                    self.update_policy(CALLERS).await;
                }
            }
            Case::NeedsFactor => {
                let grant = "- !grant {role: !group conjur/mfa/required, member: !group callers}";
                self.update_policy(&format!("- !group conjur/mfa/required\n{grant}")).await;
            }
            Case::Deleted => self.update_policy(delete).await,
            Case::Recreated => {
                self.update_policy(delete).await;
                self.server.clock.advance(Duration::from_millis(1));
                self.update_policy(CALLERS).await;
            }
            Case::WrongAddress => presented.from = ELSEWHERE,
            Case::StaleFollower | Case::IsolatedFollower => {
                self.server.become_follower_without_leader();
                let seconds = 300 + 480 + u64::from(case == Case::IsolatedFollower);
                *self.server.consensus.age.lock().unwrap() = Some(Duration::from_secs(seconds));
            }
        }
    }

    /// Commands that rotate the API keys of both callers.
    fn rotations(&self) -> Vec<Vec<u8>> {
        let cipher = self.server.cipher.load_full().unwrap();
        let commands = ["demo:user:alice", "demo:host:app"].map(|role| {
            let role: Id = role.parse().unwrap();
            let key = seal_api_key(&cipher, &role, "another-key").unwrap();
            let command = Command::RotateApiKey { role, key, proof: Proof::Token };
            self.server.envelope(Actor::Role("demo:user:admin".parse().unwrap()), command)
        });
        commands.into()
    }

    async fn update_policy(&self, text: &str) {
        let uri = "/policies/demo/policy/root";
        let reply = self.server.send_as("demo/admin", &Method::PATCH, uri, text.to_owned()).await;
        assert!(reply.status.is_success(), "{}", reply.text());
    }

    pub(super) async fn send(
        &self,
        from: &str,
        method: &Method,
        uri: &str,
        headers: &[(&str, &str)],
        body: impl Into<Body>,
    ) -> Reply {
        self.server.send_unlisted(from, Arc::default(), method, uri, headers, body).await
    }
}
