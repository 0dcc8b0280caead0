//! The kinds of credentials: which routes take each, how a client gets it, and how it is sent.

use std::sync::Arc;

use axum::body::Body;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use conclave_api::router::{Auth, Route, is_offered_to_console};
use conclave_domain::model::derived::{self, Source};
use http::{Method, StatusCode};
use serde_json::json;

use super::fixture::{FACTORY_TOKEN, Fixture, HOME};
use crate::cert::params_with_uri_sans;
use crate::harness::acme::AcmeClient;
use crate::harness::console::{PAGE, cookie, login_for_code, redemption};
use crate::harness::pki::{CertificateChain, create_ca, issue_certificate};
use crate::harness::totp::App;
use crate::harness::{NOW, Reply, basic_header, token_header};
use crate::mocks::issuer::keys;
use crate::requests::request_of;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    AccessToken,
    Session,
    LoginCode,
    SessionKey,
    Invitation,
    Ticket,
    VaultToken,
    KeyToken,
    Basic,
    ApiKey,
    SecretId,
    AcmeAccount,
    HostFactoryToken,
    Jwt,
    Oidc,
    Certificate,
}

const PASSWORD: &str = "Correct-Horse-9-Battery";
const SECRET_ID: &str = "the-only-secret-id-of-the-host";
const BASIC_ONLY: [&str; 4] =
    ["authn.login", "authn.password", "authn.login_service", "authn.login_ldap_users"];

impl Kind {
    /// Whether a route accepts this kind.
    pub(super) fn fits(self, route: &Route) -> bool {
        let takes_caller = matches!(route.auth, Auth::Optional | Auth::Token);
        let is_of = |protocols: &[&str]| takes_caller && protocols.contains(&route.protocol_name());
        let is = |names: &[&str]| names.contains(&route.name);
        match self {
            Self::AccessToken => {
                is_of(&["conjur", "conjur-v2", "consul", "vault"]) && !is(&BASIC_ONLY)
            }
            Self::Session => is_offered_to_console(route) || is(&["console.session"]),
            Self::LoginCode => is(&["session_keys.create"]),
            Self::SessionKey => is(&["authn.authenticate"]),
            Self::Invitation => is(&["invitations.accept", "console.accept_invitation"]),
            Self::Ticket => is(&["enrollments.finish"]),
            Self::VaultToken | Self::KeyToken => is_of(&["consul", "vault"]),
            Self::Basic => is(&[
                "authn.login",
                "authn.password",
                "authn.rotate",
                "authn.key_age",
                "enrollments.begin",
            ]),
            Self::ApiKey => {
                is(&["authn.authenticate", "vault.login", "vault.login_password", "console.log_in"])
            }
            Self::SecretId => is(&["vault.login"]),
            Self::AcmeAccount => is_of(&["acme"]),
            Self::HostFactoryToken => is(&["host_factories.enrol"]),
            Self::Jwt => is(&[
                "authn.authenticate_jwt",
                "authn.authenticate_service",
                "authn.authenticate_gcp",
            ]),
            Self::Oidc => is(&["authn.authenticate_oidc", "authn.authenticate_oidc_code"]),
            Self::Certificate => is(&["authn.authenticate_cert"]),
        }
    }

    /// The role that the credential proves.
    pub(super) fn role(self) -> &'static str {
        match self {
            Self::Session
            | Self::LoginCode
            | Self::SessionKey
            | Self::Invitation
            | Self::Ticket
            | Self::Basic
            | Self::ApiKey
            | Self::Oidc => "demo:user:alice",
            Self::HostFactoryToken => "demo:host_factory:hf",
            Self::AccessToken
            | Self::VaultToken
            | Self::KeyToken
            | Self::SecretId
            | Self::AcmeAccount
            | Self::Jwt
            | Self::Certificate => "demo:host:app",
        }
    }

    pub(super) fn is_signed_token(self) -> bool {
        matches!(self, Self::AccessToken | Self::VaultToken)
    }

    /// Whether the cluster has signed it for one incarnation of its role.
    pub(super) fn is_of_one_incarnation(self) -> bool {
        self.is_signed_token()
            || matches!(
                self,
                Self::Session
                    | Self::LoginCode
                    | Self::SessionKey
                    | Self::Invitation
                    | Self::Ticket
            )
    }

    /// Whether somebody else has issued it.
    pub(super) fn is_external(self) -> bool {
        matches!(self, Self::Jwt | Self::Oidc | Self::Certificate)
    }

    pub(super) fn expires(self) -> bool {
        !matches!(self, Self::KeyToken | Self::Basic | Self::ApiKey | Self::AcmeAccount)
    }

    pub(super) fn is_revocable(self) -> bool {
        matches!(
            self,
            Self::Session
                | Self::LoginCode
                | Self::SessionKey
                | Self::VaultToken
                | Self::SecretId
                | Self::AcmeAccount
                | Self::HostFactoryToken
        )
    }

    pub(super) fn depends_on_api_key(self) -> bool {
        let derived = match self {
            Self::AccessToken => derived::Kind::AccessToken,
            Self::Session => derived::Kind::ConsoleSession,
            Self::LoginCode | Self::SessionKey => derived::Kind::SessionKey,
            Self::Invitation => derived::Kind::Invitation,
            Self::Ticket => derived::Kind::LoginTicket,
            Self::VaultToken => derived::Kind::VaultToken,
            Self::SecretId => derived::Kind::SecretId,
            Self::AcmeAccount => derived::Kind::AssignedAcmeAccount,
            Self::HostFactoryToken => derived::Kind::HostFactoryToken,
            Self::KeyToken | Self::Basic | Self::ApiKey => return true,
            Self::Jwt | Self::Oidc | Self::Certificate => return false,
        };
        derived.ends_with(Source::ApiKey)
    }
}

/// A credential in a client's hands.
pub(super) struct Presented {
    kind: Kind,
    /// A token, a cookie or a key; empty if the client sends nothing.
    secret: String,
    acme: Option<AcmeClient>,
    app: Option<App>,
    chain: CertificateChain,
    /// The query with which a browser comes back from an OpenID Connect provider.
    code_query: String,
    /// The client's address.
    pub(super) from: &'static str,
}

/// A request before it is sent.
struct Draft {
    uri: String,
    headers: Vec<(&'static str, String)>,
    body: String,
}

impl Presented {
    /// Gets a credential as a role of an account.
    pub(super) async fn obtain(fixture: &Fixture<'_>, kind: Kind, account: &str) -> Self {
        let (secret, code_query) = Default::default();
        let mut found =
            Self { kind, secret, acme: None, app: None, chain: vec![], code_query, from: HOME };
        let key_of = |login: &str| fixture.server.api_key(&format!("{account}/{login}"));
        found.secret = match kind {
            Kind::AccessToken => fixture.access_token(account).await,
            Kind::Session => {
                let body = json!({ "login": "alice", "password": key_of("alice") }).to_string();
                cookie(&fixture.send(HOME, &Method::POST, "/ui/session", &PAGE, body).await)
            }
            Kind::LoginCode => fixture.login_code(account).await,
            Kind::SessionKey => fixture.redeem(account, &fixture.login_code(account).await).await,
            Kind::Ticket => {
                found.app.insert(fixture.begin_enrollment(account).await).ticket.clone()
            }
            Kind::Invitation => {
                let uri = "/invitations/demo/alice";
                let reply = fixture.server.send_as("demo/admin", &Method::POST, uri, "").await;
                reply.json()["invitation"].as_str().unwrap().to_owned()
            }
            Kind::VaultToken => {
                let body = json!({ "role_id": "host/app", "secret_id": key_of("host/app") });
                let (uri, headers) = ("/v1/auth/approle/login", [("x-vault-namespace", account)]);
                let reply =
                    fixture.send(HOME, &Method::POST, uri, &headers, body.to_string()).await;
                reply.json()["auth"]["client_token"].as_str().unwrap().to_owned()
            }
            Kind::KeyToken => key_of("host/app"),
            Kind::Basic | Kind::ApiKey => key_of("alice"),
            Kind::SecretId => {
                let (admin, uri) =
                    (format!("{account}/admin"), format!("/secret-ids/{account}/host/app"));
                let body = json!({ "secret_ids": [SECRET_ID], "ttl": 3600 }).to_string();
                let reply = fixture.server.send_as(&admin, &Method::POST, &uri, body).await;
                assert_eq!(reply.status, StatusCode::OK, "{}", reply.text());
                SECRET_ID.to_owned()
            }
            Kind::AcmeAccount => {
                found.acme = Some(AcmeClient::register(&fixture.server, account).await);
                String::new()
            }
            Kind::HostFactoryToken => FACTORY_TOKEN.to_owned(),
            Kind::Jwt | Kind::Oidc => {
                let uri = "/authn-oidc/demo/providers";
                let provider =
                    fixture.send(HOME, &Method::GET, uri, &[], "").await.json()[0].take();
                let [nonce, verifier] =
                    ["nonce", "code_verifier"].map(|name| provider[name].as_str().unwrap());
                found.code_query = format!("code=x&nonce={nonce}&code_verifier={verifier}");
                let token = keys()[0].token(&json!({
                    "iss": fixture.issuer.url, "aud": "conjur/demo/host/app", "sub": "1",
                    "iat": NOW, "exp": NOW + 300, "nonce": nonce, "host": "app", "user": "alice",
                    "email_verified": true, "google": {"compute_engine": {"project_id": "acme"}},
                }));
                if kind == Kind::Oidc {
                    fixture.bind_user(&token, &found.code_query).await;
                }
                token
            }
            Kind::Certificate => {
                let mut params = params_with_uri_sans(&["spiffe://acme.example/app"]);
                params.not_after = rcgen::date_time_ymd(2023, 11, 16);
                found.chain = issue_certificate(&fixture.client_ca, &params);
                String::new()
            }
        };
        found
    }

    /// Leaves the credential out of all requests.
    pub(super) fn withhold(&mut self) {
        self.secret.clear();
        self.chain.clear();
        if let Some(client) = &mut self.acme {
            *client = AcmeClient::unregistered();
        }
    }

    /// Replaces the credential with one that looks right.
    pub(super) fn forge(&mut self) {
        if let Some(client) = &mut self.acme {
            client.replace_key();
        } else if self.kind == Kind::Certificate {
            let params = params_with_uri_sans(&["spiffe://acme.example/app"]);
            self.chain = issue_certificate(&create_ca("Acme"), &params);
        } else {
            // In signed tokens and cookies, this is within the signature.
            let at = self.secret.len().saturating_sub(20);
            let other = if self.secret[at..].starts_with('a') { "b" } else { "a" };
            self.secret.replace_range(at..=at, other);
        }
    }

    /// Gives the credential back.
    pub(super) async fn revoke(&self, fixture: &Fixture<'_>) {
        let reply = match self.kind {
            Kind::Session => {
                let headers = [PAGE[0], PAGE[1], ("cookie", &self.secret)];
                fixture.send(HOME, &Method::DELETE, "/ui/session", &headers, "").await
            }
            Kind::LoginCode => fixture.log_out(&fixture.redeem("demo", &self.secret).await).await,
            Kind::SessionKey => fixture.log_out(&self.secret).await,
            Kind::VaultToken => {
                let (uri, token) = ("/v1/auth/token/revoke-self", ("x-vault-token", &*self.secret));
                fixture.send(HOME, &Method::POST, uri, &[token], "").await
            }
            Kind::SecretId => {
                let uri = "/secret-ids/demo/host/app";
                let listed =
                    fixture.server.send_as("demo/admin", &Method::GET, uri, "").await.json();
                let uri = format!("{uri}?accessor={}", listed[0]["accessor"].as_str().unwrap());
                fixture.server.send_as("demo/admin", &Method::DELETE, &uri, "").await
            }
            Kind::AcmeAccount => self.acme.as_ref().unwrap().deactivate(&fixture.server).await,
            Kind::HostFactoryToken => {
                let uri = format!("/host_factory_tokens/{FACTORY_TOKEN}");
                fixture.server.send_as("demo/admin", &Method::DELETE, &uri, "").await
            }
            Kind::AccessToken
            | Kind::Invitation
            | Kind::Ticket
            | Kind::KeyToken
            | Kind::Basic
            | Kind::ApiKey
            | Kind::Jwt
            | Kind::Oidc
            | Kind::Certificate => panic!("{:?} cannot be revoked", self.kind),
        };
        assert!(reply.status.is_success(), "{}", reply.text());
    }

    /// Sends the route's example request with this credential.
    pub(super) async fn send(&self, fixture: &Fixture<'_>, route: &Route) -> Reply {
        let (uri, body) = request_of(route.name);
        if let Some(client) = &self.acme {
            return client.send_example(&fixture.server, self.from, route.name, uri).await;
        }
        let accept = ("accept", "application/x.secretsmgr.v2beta+json".to_owned());
        let headers = if route.protocol_name() == "conjur-v2" { vec![accept] } else { vec![] };
        let mut draft = Draft { uri: uri.to_owned(), headers, body: body.unwrap_or("").to_owned() };
        self.add_to(&mut draft, fixture, route);
        // A client without a credential does not send its header.
        let is_sent = |name: &str| !self.secret.is_empty() || !is_credential_header(name);
        let headers = draft.headers.iter().filter(|(name, _)| is_sent(name));
        let headers: Vec<_> = headers.map(|(name, value)| (*name, value.as_str())).collect();
        let (chain, body) = (Arc::from(self.chain.clone()), Body::from(draft.body));
        let server = &fixture.server;
        server.send_unlisted(self.from, chain, &route.method, &draft.uri, &headers, body).await
    }

    fn add_to(&self, draft: &mut Draft, fixture: &Fixture<'_>, route: &Route) {
        let secret = &self.secret;
        let token_header_name =
            if route.protocol_name() == "vault" { "x-vault-token" } else { "x-consul-token" };
        let is_conjur = route.protocol_name().starts_with("conjur");
        if matches!(self.kind, Kind::Session) || route.name.starts_with("console.") {
            draft.headers.extend(PAGE.map(|(name, value)| (name, value.to_owned())));
        }
        match self.kind {
            Kind::AccessToken if is_conjur => {
                draft.headers.push(("authorization", format!("Token token=\"{secret}\"")));
            }
            Kind::AccessToken | Kind::VaultToken => {
                draft.headers.push((token_header_name, secret.clone()));
            }
            Kind::KeyToken => {
                let encoded = URL_SAFE_NO_PAD.encode(format!("host/app:{secret}"));
                draft.headers.push((token_header_name, format!("key.{encoded}")));
            }
            Kind::Session => {
                if route.name != "console.session" {
                    draft.uri.insert_str(0, "/ui/api");
                }
                draft.headers.push(("cookie", secret.clone()));
            }
            Kind::Basic => {
                // A role may only use its own password for its own key.
                draft.uri = draft.uri.replace("user:bob", "user:alice");
                if route.name != "enrollments.begin" {
                    PASSWORD.clone_into(&mut draft.body);
                }
                draft.headers.push(("authorization", basic_header("alice", secret)));
            }
            Kind::HostFactoryToken => {
                draft.headers.push(("authorization", format!("Token token=\"{secret}\"")));
            }
            Kind::SecretId => {
                draft.body = json!({ "role_id": "host/app", "secret_id": secret }).to_string();
            }
            Kind::Ticket => {
                let code = self.app.as_ref().unwrap().code(&fixture.server);
                draft.body = json!({ "ticket": secret, "totp": code }).to_string();
            }
            Kind::LoginCode => draft.body = redemption(secret),
            Kind::Invitation => {
                draft.body = json!({ "invitation": secret, "password": PASSWORD }).to_string();
            }
            Kind::ApiKey | Kind::SessionKey | Kind::Jwt | Kind::Oidc => {
                self.add_to_login(draft, fixture, route);
            }
            Kind::Certificate | Kind::AcmeAccount => {}
        }
    }

    fn add_to_login(&self, draft: &mut Draft, fixture: &Fixture<'_>, route: &Route) {
        let secret = &self.secret;
        draft.body = match route.name {
            "authn.authenticate" => secret.clone(),
            "vault.login" => json!({ "role_id": "alice", "secret_id": secret }).to_string(),
            "vault.login_password" => json!({ "password": secret }).to_string(),
            "console.log_in" => json!({ "login": "alice", "password": secret }).to_string(),
            "authn.authenticate_oidc" => format!("id_token={secret}"),
            "authn.authenticate_oidc_code" => {
                fixture.exchange_codes_for(secret);
                String::new()
            }
            _ => format!("jwt={secret}"),
        };
        if self.kind.is_external() {
            draft.headers.push(("content-type", "application/x-www-form-urlencoded".to_owned()));
        }
        draft.uri = match route.name {
            "authn.authenticate" => "/authn/demo/alice/authenticate".to_owned(),
            "authn.authenticate_service" => "/authn-jwt/named/demo/host%2Fapp/authenticate".into(),
            "authn.authenticate_oidc" => "/authn-oidc/tokens/demo/authenticate".to_owned(),
            "authn.authenticate_oidc_code" => {
                format!("/authn-oidc/idp/demo/authenticate?{}", self.code_query)
            }
            _ => return,
        };
    }
}

fn is_credential_header(name: &str) -> bool {
    matches!(name, "authorization" | "cookie" | "x-vault-token" | "x-consul-token")
}

impl Fixture<'_> {
    async fn login_code(&self, account: &str) -> String {
        let body = login_for_code("alice", &self.server.api_key(&format!("{account}/alice")));
        let reply = self.send(HOME, &Method::POST, "/ui/session", &PAGE, body.to_string()).await;
        reply.json()["login_code"].as_str().unwrap().to_owned()
    }

    async fn redeem(&self, account: &str, code: &str) -> String {
        let uri = format!("/authn/{account}/session_key");
        let reply = self.send(HOME, &Method::POST, &uri, &[], redemption(code)).await;
        reply.json()["session_key"].as_str().unwrap().to_owned()
    }

    async fn begin_enrollment(&self, account: &str) -> App {
        let send = async |method, route: &str, password: &str, body: &'static str| {
            let header = ("authorization", &*basic_header("alice", password));
            self.send(HOME, &method, &format!("/authn/{account}/{route}"), &[header], body).await
        };
        send(Method::PUT, "password", &self.server.api_key(&format!("{account}/alice")), PASSWORD)
            .await;
        App::of(&send(Method::POST, "enrollment", PASSWORD, "").await.json())
    }

    async fn log_out(&self, session_key: &str) -> Reply {
        let header = ("authorization", &*basic_header("alice", session_key));
        self.send(HOME, &Method::DELETE, "/authn/demo/session_key", &[header], "").await
    }

    /// An access token of the host `app`, in base64.
    pub(super) async fn access_token(&self, account: &str) -> String {
        let uri = format!("/authn/{account}/host%2Fapp/authenticate");
        let key = self.server.api_key(&format!("{account}/host/app"));
        let reply = self.send(HOME, &Method::POST, &uri, &[], key).await;
        assert_eq!(reply.status, StatusCode::OK);
        token_header(&reply.body).split('"').nth(1).unwrap().to_owned()
    }
}
