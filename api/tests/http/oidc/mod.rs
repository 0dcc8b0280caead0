//! `authn-oidc` with ID tokens and with authorization codes. The mock provider exchanges each code
//! once, and only with its verifier.

mod codes;
mod console;
mod first_login;
pub(crate) mod id_tokens;
mod user_info;
mod vault_cli;

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use aws_lc_rs::digest;
use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use http::{Method, StatusCode};
use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use serde_json::{Value, json};

use crate::harness::authenticators::with_changes;
use crate::harness::{NOW, Reply, TestServer};
use crate::mocks::issuer::{MockIssuer, MockResponse, keys};

/// With characters that are encoded in forms and headers.
const SECRET: &str = "s3cret:/+ %é";
const ACCESS_TOKEN: &str = "access-token-of-the-provider";
const REDIRECT: &str = "http://127.0.0.1:8888/callback?x=1";
const POLICY: &str = "
- !user alice
- !user {id: fenced, restricted_to: [10.1.0.0/16]}
- !user unentitled
- !host job
- !policy
  id: conjur/authn-oidc/idp
  body:
  - !webservice
  - !webservice status
  - !variable provider-uri
  - !variable client-id
  - !variable client-secret
  - !variable claim-mapping
  - !variable redirect-uri
  - !variable ca-cert
  - !variable name
  - !variable allowed-redirect-uris
  - !variable provider-scope
  - !variable token-ttl
  - !variable response-type
  - !variable groups-claim
  - !variable userinfo-groups
  - !group groups/ops
  - !group groups/dev
- !policy
  id: conjur/authn-oidc/tokens
  body:
  - !webservice
  - !variable provider-uri
  - !variable id-token-user-property
- !policy {id: conjur/authn-oidc/off, body: [!webservice ]}
- !policy
  id: conjur/authn-oidc/twin
  body:
  - !webservice
  - !variable provider-uri
  - !variable client-id
  - !variable client-secret
  - !variable claim-mapping
  - !variable redirect-uri
  - !variable ca-cert
- !permit
  roles: [!user alice, !user fenced, !user admin, !host job]
  privileges: [read, authenticate]
  resource: !webservice conjur/authn-oidc/idp
";

/// The codes that the provider has issued, each with its PKCE challenge, its redirect URI and the claims of its ID
/// token.
type Codes = Arc<Mutex<HashMap<String, (String, String, Value)>>>;

pub(crate) struct OidcCodeFixture {
    pub(crate) server: TestServer,
    pub(crate) issuer: MockIssuer,
    codes: Codes,
}

/// What a client gets from the list of providers to start a login.
pub(crate) struct LoginState {
    pub(crate) nonce: String,
    pub(crate) verifier: String,
    pub(crate) state: String,
    pub(crate) challenge: String,
}

/// The `sub` claim for a token with these changes: each person has their own.
fn subject(changes: &Value) -> &str {
    changes["preferred_username"].as_str().filter(|name| *name != "alice").unwrap_or("1")
}

fn percent_decoded(text: &str) -> String {
    percent_decode_str(text).decode_utf8().unwrap().into_owned()
}

pub(crate) fn parse_query(text: &str) -> HashMap<String, String> {
    text.split('&')
        .filter_map(|pair| pair.split_once('='))
        .map(|(a, b)| (percent_decoded(a), percent_decoded(b)))
        .collect()
}

impl OidcCodeFixture {
    pub(crate) async fn new() -> Self {
        let issuer = MockIssuer::start().await;
        issuer.publish_keys(&[&keys()[0]]);
        let codes: Codes = Arc::default();
        let server = TestServer::with_outbound_calls(|settings| {
            settings.authenticators =
                ["idp", "tokens", "twin"].map(|name| format!("authn-oidc/{name}")).to_vec();
        })
        .with_secrets(&["good-code", "s3cret", ACCESS_TOKEN]);
        server.load_policy("demo", POLICY).await;
        let fixture = Self { server, issuer, codes };
        fixture.set_provider_metadata(&json!({}));
        fixture.issuer.set_response("/token", token_endpoint_response(&fixture.codes));
        fixture.configure_service("idp").await;
        fixture
    }

    /// Sets the variables that a service needs for logins by code.
    async fn configure_service(&self, service: &str) {
        for (variable, value) in [
            ("provider-uri", self.issuer.url.as_str()),
            ("client-id", "conclave app"),
            ("client-secret", SECRET),
            ("claim-mapping", "preferred_username"),
            ("redirect-uri", REDIRECT),
            ("ca-cert", self.issuer.ca_pem.as_str()),
        ] {
            self.set_variable(service, variable, value).await;
        }
    }

    /// Sets the provider metadata with changes; null removes a field.
    fn set_provider_metadata(&self, changes: &Value) {
        let url = &self.issuer.url;
        let document = json!({
            "issuer": url, "jwks_uri": format!("{url}/keys"),
            "authorization_endpoint": format!("{url}/auth"), "token_endpoint": format!("{url}/token"),
        });
        let document = with_changes(document, changes);
        self.issuer.set_response("/.well-known/openid-configuration", MockResponse::Json(document));
    }

    async fn set_variable(&self, service: &str, variable: &str, value: &str) {
        self.server.set_variable(&format!("conjur/authn-oidc/{service}/{variable}"), value).await;
    }

    async fn providers(&self) -> Vec<Value> {
        let reply = self.server.send(&Method::GET, "/authn-oidc/demo/providers", &[], "").await;
        assert_eq!(reply.status, StatusCode::OK, "{}", reply.text());
        reply.json().as_array().unwrap().clone()
    }

    async fn start_login(&self) -> LoginState {
        let entry = self.providers().await.remove(0);
        let uri = entry["redirect_uri"].as_str().unwrap();
        let query = parse_query(uri.split_once('?').unwrap().1);
        LoginState {
            nonce: entry["nonce"].as_str().unwrap().to_owned(),
            verifier: entry["code_verifier"].as_str().unwrap().to_owned(),
            state: entry["state"].as_str().unwrap().to_owned(),
            challenge: query["code_challenge"].clone(),
        }
    }

    /// A user logs in at the provider, which issues this code; null removes a claim.
    pub(crate) fn log_in_at_provider(&self, code: &str, login: &LoginState, changes: &Value) {
        self.issue_code(code, REDIRECT, login, changes);
    }

    /// The same for a login with this redirect URI.
    fn issue_code(&self, code: &str, redirect_uri: &str, login: &LoginState, changes: &Value) {
        let claims = json!({
            "iss": self.issuer.url, "aud": "conclave app", "sub": subject(changes), "exp": NOW + 300, "iat": NOW,
            "nonce": login.nonce, "preferred_username": "alice",
        });
        let known =
            (login.challenge.clone(), redirect_uri.to_owned(), with_changes(claims, changes));
        self.codes.lock().unwrap().insert(code.to_owned(), known);
    }

    async fn authenticate_with_code(&self, code: &str, nonce: &str, verifier: &str) -> Reply {
        let encode = |text: &str| utf8_percent_encode(text, NON_ALPHANUMERIC).to_string();
        self.get(&format!(
            "/authn-oidc/idp/demo/authenticate?code={}&nonce={}&code_verifier={}",
            encode(code),
            encode(nonce),
            encode(verifier)
        ))
        .await
    }

    /// The same with the `state` that the browser brought back.
    async fn authenticate_with_state(&self, login: &LoginState, state: &str) -> Reply {
        let LoginState { nonce, verifier, .. } = login;
        let path = "/authn-oidc/idp/demo/authenticate?code=good-code";
        self.get(&format!("{path}&nonce={nonce}&code_verifier={verifier}&state={state}")).await
    }

    async fn get(&self, path: &str) -> Reply {
        self.server.send(&Method::GET, path, &[], "").await
    }

    /// Logs in at the provider and authenticates with the code.
    async fn log_in_with_claims(&self, changes: &Value) -> Reply {
        let login = self.start_login().await;
        self.log_in_at_provider("good-code", &login, changes);
        self.authenticate_with_code("good-code", &login.nonce, &login.verifier).await
    }
}

/// A token endpoint that accepts these codes.
fn token_endpoint_response(codes: &Codes) -> MockResponse {
    let known = codes.clone();
    MockResponse::Computed(Arc::new(move |header, body| exchange_code(&known, header, body)))
}

/// Exchanges a code as a provider does.
fn exchange_code(codes: &Codes, header: &str, body: &str) -> (u16, Value) {
    let basic = header.strip_prefix("Basic ").and_then(|text| STANDARD.decode(text).ok());
    let basic = String::from_utf8(basic.unwrap_or_default()).unwrap();
    let client: Vec<String> = basic.split(':').map(percent_decoded).collect();
    if client != ["conclave app", SECRET] {
        return (401, json!({"error": "invalid_client"}));
    }
    let form = parse_query(body);
    let known = codes.lock().unwrap().remove(&form["code"]);
    let Some((challenge, redirect_uri, claims)) = known else {
        return (400, json!({"error": "invalid_grant"}));
    };
    let proof = digest::digest(&digest::SHA256, form["code_verifier"].as_bytes());
    if URL_SAFE_NO_PAD.encode(proof) != challenge
        || form["redirect_uri"] != redirect_uri
        || form["grant_type"] != "authorization_code"
    {
        return (400, json!({"error": "invalid_grant"}));
    }
    let token = keys()[0].token(&claims);
    (200, json!({"access_token": ACCESS_TOKEN, "token_type": "Bearer", "id_token": token}))
}
