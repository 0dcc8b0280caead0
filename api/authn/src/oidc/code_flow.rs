//! `authn-oidc` with the authorization code flow (OpenID Connect Core, with PKCE, RFC 7636): users
//! log in at their provider, which sends their browser back with a code. The code is exchanged here
//! for an ID token.
//!
//! The list of providers gives each client its own nonce, verifier and state, see
//! [`super::login_state`]. None of them is stored, so any node can finish a login that another one
//! began.

use std::sync::Arc;

use aws_lc_rs::digest;
use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use bytes::Bytes;
use conclave_api_core::error::ApiError;
use conclave_api_core::ports::Cipher;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::into_wiped_bytes;
use conclave_api_core::settings::TOKEN_SECONDS_MAX;
use conclave_api_types::authn::Provider;
use conclave_domain::access::rbac;
use conclave_domain::types::duration;
use conclave_domain::types::id::{ResourceId, ResourceKind, RoleId};
use conclave_domain::types::time::Timestamp;
use conclave_outbound::client::{OutboundClient, OutboundError, Target};
use http::header::{AUTHORIZATION, CONTENT_TYPE, HeaderValue};
use http::{HeaderMap, StatusCode};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use tokio::sync::Semaphore;
use zeroize::Zeroizing;

use super::login_state::{LoginState, constant_time_eq};
use super::person::Person;
use super::provider_response::{RESPONSE_BYTES_MAX, provider_failure};
use super::user_info::{self, Missing};
use crate::attempt::{Attempt, Denied, role_from_login};
use crate::claim_rules::ClaimPath;
use crate::groups;
use crate::jwt_verification::{Claims, ExpectedClaims, ExpectedIssuer};
use crate::key_cache::{KeyCache, KeySource, ProviderMetadata};
use crate::variables::Variables;

pub(super) const NAME: &str = "authn-oidc";
const VARIABLES: [&str; 13] = [
    "provider-uri",
    "ca-cert",
    "client-id",
    "client-secret",
    "claim-mapping",
    "redirect-uri",
    "allowed-redirect-uris",
    "response-type",
    "provider-scope",
    "name",
    "token-ttl",
    "groups-claim",
    "userinfo-groups",
];
const EXCHANGE_FAILED: &str = "CONJ00133E The code cannot be exchanged";
/// Longest code, verifier or nonce that is read, in bytes.
const FIELD_BYTES_MAX: usize = 4 << 10;
/// An invalid code, for the status check.
const TEST_CODE: &str = "conclave-status-check";
/// Concurrent exchanges; further ones get a 503.
const EXCHANGES_MAX: usize = 64;
/// Default lifetime of user tokens, in seconds.
const TOKEN_SECONDS: u32 = 3600;
/// Characters that are not percent-encoded in URLs (RFC 3986, unreserved).
const PERCENT_ENCODED: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// The role that the login claim of a token names.
pub(super) fn role_from_login_claim(
    login_claim: &ClaimPath,
    claims: &Claims,
    attempt: &Attempt,
) -> Result<RoleId, Denied> {
    let login = login_claim.find(claims).and_then(|value| value.as_str());
    let login = login.map(str::trim).filter(|login| !login.is_empty());
    let login = login
        .ok_or(Denied::new("CONJ00013E The token is missing the claim that identifies the user"))?;
    let account = attempt.account()?;
    let role = role_from_login(account, login)?;
    if role == rbac::admin_role(account) {
        let reason = "CONJ00017E Admin user is not allowed to authenticate with OIDC";
        return Err(Denied::new(reason).for_role(&role));
    }
    Ok(role)
}

/// As [`role_from_login_claim`], for a person at a browser, who may be able to choose the value of the claim.
fn user_from_login_claim(
    login_claim: &ClaimPath,
    claims: &Claims,
    attempt: &Attempt,
) -> Result<RoleId, Denied> {
    let role = role_from_login_claim(login_claim, claims, attempt)?;
    if role.kind() != ResourceKind::User {
        return Err(Denied::new(format!(
            "CONJ00007E '{role}' is not a user; only users can log in with an authorization code"
        )));
    }
    Ok(role)
}

/// A request extension: the redirect URI with which the console began the login.
#[derive(Debug, Clone)]
pub struct ConsoleRedirectUri(pub String);

/// A request extension: the earliest `auth_time` to accept, in seconds. Not all providers send that claim.
#[derive(Debug, Clone, Copy)]
pub struct EarliestAuthTime(pub i64);

/// A request extension: the code comes from a Vault client, with `state` and `client_nonce`.
#[derive(Debug, Clone, Copy)]
pub struct VaultCallback;

/// Exchanges authorization codes for ID tokens.
pub struct OidcCodeFlow {
    key_cache: Arc<KeyCache>,
    outbound: Arc<OutboundClient>,
    permits: Semaphore,
}

/// The configuration of a service, from its variables.
pub struct OidcCodeConfig {
    pub(super) source: KeySource,
    client_id: String,
    client_secret: Zeroizing<String>,
    login_claim: ClaimPath,
    redirect_uri: String,
    /// Other redirect URIs that a client may select.
    allowed_redirect_uris: Vec<String>,
    scope: String,
    name: String,
    token_seconds: u32,
    /// The claim with the user's groups.
    groups_claim: Option<ClaimPath>,
    /// Whether that claim may come from `UserInfo`. Not by default, because an upgrade must give nobody new access.
    user_info_groups: Option<bool>,
}

impl OidcCodeConfig {
    /// What people call the provider.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The URL to which the provider sends the browser back.
    pub fn redirect_uri(&self) -> &str {
        &self.redirect_uri
    }

    /// Selects the URL of the console, if the service allows it. Otherwise `redirect-uri` may be another name of
    /// the same console, unless it is for the command line.
    pub fn select_console_url(&mut self, url: &str) -> Result<(), Denied> {
        match self.select_redirect_uri(url) {
            Err(denied) if without_loopback_port(&self.redirect_uri).is_some() => Err(denied),
            Ok(()) | Err(_) => Ok(()),
        }
    }

    /// Selects the redirect URI that a client asks for, if the service allows it.
    pub fn select_redirect_uri(&mut self, uri: &str) -> Result<(), Denied> {
        let portless = without_loopback_port(uri);
        let is_same = |known: &String| {
            known == uri || portless.is_some() && without_loopback_port(known) == portless
        };
        if !is_same(&self.redirect_uri) && !self.allowed_redirect_uris.iter().any(is_same) {
            return Err(Denied::new(format!(
                "redirect_uri {uri:?} is not allowed; add it to the authenticator's variable \
                 allowed-redirect-uris"
            )));
        }
        uri.clone_into(&mut self.redirect_uri);
        Ok(())
    }

    /// Reads the configuration of a service from its variables.
    pub fn read(call: &mut RequestContext, webservice: &ResourceId) -> Result<Self, Denied> {
        let variables = Variables::read(call, webservice, &VARIABLES)?;
        let invalid = |name: &str, reason: &str| {
            Denied::new(format!("CONJ00011E The provider cannot be used: '{name}' {reason}"))
        };
        let text = |name: &str| variables.required(name).map(|text| text.trim().to_owned());
        let mapping = ClaimPath::parse(&text("claim-mapping")?);
        if variables.non_empty("response-type").is_some_and(|text| text.trim() != "code") {
            return Err(invalid("response-type", "must be 'code'"));
        }
        let redirect_uri = text("redirect-uri")?;
        // Only browsers use it; a loopback address without TLS is for command line clients.
        if !redirect_uri.parse::<http::Uri>().is_ok_and(|uri| uri.scheme().is_some()) {
            return Err(invalid("redirect-uri", "is not a valid URL"));
        }
        let allowed = variables.non_empty("allowed-redirect-uris").unwrap_or_default();
        let allowed = allowed.split(',').map(str::trim).filter(|uri| !uri.is_empty());
        let allowed_redirect_uris = allowed.map(str::to_owned).collect();
        let further = variables.non_empty("provider-scope").unwrap_or_default();
        let mut scope = "openid email profile".to_owned();
        for word in further.split([' ', ',']).filter(|word| !word.is_empty()) {
            scope.push(' ');
            scope.push_str(word);
        }
        let token_seconds = match variables.non_empty("token-ttl").map(str::trim) {
            None => TOKEN_SECONDS,
            Some(text) => duration::parse(text)
                .and_then(|life| u32::try_from(life.as_secs()).ok())
                .filter(|seconds| (1..=TOKEN_SECONDS_MAX).contains(seconds))
                .ok_or_else(|| {
                    invalid("token-ttl", "must be a duration of at most PT5H, such as PT60M")
                })?,
        };
        let user_info_groups = variables.non_empty("userinfo-groups").map(str::trim).map(|text| {
            text.parse().map_err(|_| {
                invalid("userinfo-groups", &format!("must be true or false, got {text:?}"))
            })
        });
        let name = variables.non_empty("name").unwrap_or(service_id(webservice));
        Ok(Self {
            source: KeySource::oidc_provider(&variables)?,
            client_id: text("client-id")?,
            client_secret: Zeroizing::new(variables.required("client-secret")?.trim().to_owned()),
            login_claim: mapping
                .ok_or_else(|| invalid("claim-mapping", "is not a valid claim name"))?,
            redirect_uri,
            allowed_redirect_uris,
            scope,
            name: name.trim().to_owned(),
            token_seconds,
            groups_claim: groups::groups_claim(&variables)?,
            user_info_groups: user_info_groups.transpose()?,
        })
    }
}

fn service_id(webservice: &ResourceId) -> &str {
    webservice.identifier().rsplit('/').next().unwrap_or_default()
}

/// What precedes and follows the port of a loopback URL. Clients listen on any free port (RFC 8252, 7.3).
fn without_loopback_port(uri: &str) -> Option<(&str, &str)> {
    ["http://localhost", "http://127.0.0.1", "http://[::1]"].into_iter().find_map(|origin| {
        let rest = uri.strip_prefix(origin)?;
        let (port, path) = rest.split_at(rest.find('/')?);
        let is_port = port.strip_prefix(':').is_some_and(|port| port.parse::<u16>().is_ok());
        (port.is_empty() || is_port).then_some((origin, path))
    })
}

/// What a client sends to finish a login.
struct Callback {
    code: Zeroizing<String>,
    verifier: Zeroizing<String>,
    login_state: LoginState,
}

impl Callback {
    /// Reads the query, and selects the redirect URI with which the login began.
    fn read(
        call: &RequestContext,
        webservice: &ResourceId,
        service: &mut OidcCodeConfig,
    ) -> Result<Self, Denied> {
        let field = |name: &str| {
            let value = call.query.non_blank(name).filter(|text| text.len() <= FIELD_BYTES_MAX);
            value.map(|text| Zeroizing::new(text.to_owned())).ok_or_else(|| {
                let reason = format!("CONJ00009E Field '{name}' is missing or empty in the query");
                Denied::with_refusal(ApiError::Empty(StatusCode::BAD_REQUEST), reason)
            })
        };
        let (code, cipher) = (field("code")?, call.services.cipher()?);
        if call.extensions.get::<VaultCallback>().is_some() {
            let state = field("state")?;
            let client_nonce = call.query.value("client_nonce").unwrap_or_default().trim();
            let (login_state, uri) =
                LoginState::from_vault_state(&cipher, webservice, &state, client_nonce, call.now)?;
            service.select_redirect_uri(&uri)?;
            return Ok(Self { code, verifier: login_state.verifier.clone(), login_state });
        }
        if let Some(ConsoleRedirectUri(uri)) = call.extensions.get::<ConsoleRedirectUri>() {
            service.select_redirect_uri(uri)?;
        }
        let (nonce, verifier) = (field("nonce")?, field("code_verifier")?);
        let login_state = LoginState::from_nonce(&cipher, webservice, &nonce, call.now)?;
        // Conjur's clients do not send the state back. If it is sent, it must match.
        if call
            .query
            .value("state")
            .is_some_and(|state| !constant_time_eq(&login_state.state, state))
        {
            return Err(Denied::new(
                "CONJ00130E The state parameter does not match the login request",
            ));
        }
        Ok(Self { code, verifier, login_state })
    }
}

/// What a provider returns for a code.
struct Tokens {
    id: Zeroizing<String>,
    /// Empty if the provider returned none.
    access: Zeroizing<String>,
}

fn exchange_error(why: &dyn std::fmt::Display) -> Denied {
    Denied::new(format!("{EXCHANGE_FAILED}: {why}"))
}

/// Whether the provider refuses the client, not the code.
fn is_client_rejected(failure: &OutboundError) -> bool {
    if let OutboundError::OAuth(_, error) = failure {
        return matches!(error.as_str(), "invalid_client" | "unauthorized_client");
    }
    *failure == OutboundError::Status(StatusCode::UNAUTHORIZED)
}

/// Whether the code is wrong, used or expired, or the provider does not know the client (RFC 6749, 5.2).
fn is_request_rejected(failure: &OutboundError) -> bool {
    let (OutboundError::Status(status) | OutboundError::OAuth(status, _)) = failure else {
        return false;
    };
    status.is_client_error() && failure.outage().is_none()
}

fn has_claim(claims: &Claims, claim: &ClaimPath) -> bool {
    claim.find(claims).is_some_and(|value| !value.is_null())
}

impl OidcCodeFlow {
    pub(crate) fn new(keys: Arc<KeyCache>, outbound: Arc<OutboundClient>) -> Self {
        Self { key_cache: keys, outbound, permits: Semaphore::new(EXCHANGES_MAX) }
    }

    /// Verifies a code and returns the role that it belongs to.
    pub(crate) async fn authenticate(
        &self,
        call: &mut RequestContext,
        attempt: &Attempt,
    ) -> Result<RoleId, Denied> {
        let webservice = attempt.webservice()?;
        let mut service = OidcCodeConfig::read(call, &webservice)?;
        let Callback { code, verifier, login_state } =
            Callback::read(call, &webservice, &mut service)?;
        let endpoints = self.key_cache.provider_metadata(&webservice, &service.source).await?;
        let tokens = self.exchange_code(&service, &endpoints, &code, &verifier).await?;
        let expected = ExpectedClaims {
            issuer: ExpectedIssuer::Named(&endpoints.issuer),
            issuer_required: true,
            audience: Some(&service.client_id),
            now: call.now,
        };
        let claims = self
            .key_cache
            .verify_token(&webservice, &service.source, &tokens.id, &expected)
            .await?;
        check_authorized_party(&service.client_id, &claims)?;
        if claims.get("nonce").and_then(Value::as_str) != Some(login_state.nonce.as_str()) {
            return Err(Denied::new(
                "CONJ00130E The token's nonce does not match the login request",
            ));
        }
        // The provider has compared it with the code challenge already, if it supports PKCE.
        if !constant_time_eq(&login_state.verifier, &verifier) {
            let refusal = ApiError::Empty(StatusCode::BAD_REQUEST);
            return Err(Denied::with_refusal(
                refusal,
                "CONJ00133E The code cannot be exchanged: the code verifier does not match the \
                 login request",
            ));
        }
        if let Some(EarliestAuthTime(earliest)) = call.extensions.get()
            && claims.get("auth_time").and_then(Value::as_i64).is_some_and(|at| at < *earliest)
        {
            return Err(Denied::new("the identity provider did not authenticate the user again"));
        }
        let groups_claim = service.groups_claim.as_ref();
        let lacks_groups = groups_claim.is_some_and(|claim| !has_claim(&claims, claim));
        if lacks_groups && service.user_info_groups.is_none() {
            let reason =
                "the ID token has no groups; set the variable userinfo-groups to true or false";
            tracing::warn!(service = %webservice, reason, "authn.groups_unavailable");
        }
        let needs_groups = lacks_groups && service.user_info_groups == Some(true);
        let needs_login = !has_claim(&claims, &service.login_claim);
        let missing =
            needs_login.then_some(Missing::Login).or(needs_groups.then_some(Missing::Groups));
        let user_info = self.user_info(&service, &endpoints, &tokens, &claims, missing).await?;
        let source = |is_needed: bool| if is_needed { &user_info } else { &claims };
        let role = user_from_login_claim(&service.login_claim, source(needs_login), attempt)?;
        groups::set_groups_from_claim(call, &webservice, groups_claim, source(needs_groups))?;
        call.token_lifetime_seconds = Some(service.token_seconds);
        Person::find(call, &webservice, role, &claims)?.log_in(call, &webservice).await
    }

    /// The claims from the `UserInfo` endpoint; none if the ID token is complete or there is no such endpoint.
    async fn user_info(
        &self,
        service: &OidcCodeConfig,
        endpoints: &ProviderMetadata,
        tokens: &Tokens,
        claims: &Claims,
        missing: Option<Missing>,
    ) -> Result<Claims, Denied> {
        let Some(missing) = missing.filter(|_| !endpoints.userinfo_endpoint.is_empty()) else {
            return Ok(Claims::new());
        };
        let _permit = self.permits.try_acquire().map_err(|_| Denied::overloaded("providers"))?;
        let authorities = service.source.authorities.as_deref();
        user_info::fetch(&self.outbound, endpoints, authorities, &tokens.access, claims, missing)
            .await
    }

    /// Sends the provider an invalid code: it checks the client before it checks the code.
    pub(crate) async fn check_client(
        &self,
        webservice: &ResourceId,
        service: &OidcCodeConfig,
    ) -> Result<(), Denied> {
        let endpoints = self.key_cache.provider_metadata(webservice, &service.source).await?;
        match self.request_token(service, &endpoints, TEST_CODE, TEST_CODE).await? {
            Err(error) if is_client_rejected(&error) || error.outage().is_some() => {
                Err(exchange_error(&error))
            }
            // An error about the code says nothing about the service.
            Ok(_) | Err(OutboundError::OAuth(..) | OutboundError::Status(_)) => Ok(()),
            Err(error) => Err(exchange_error(&error)),
        }
    }

    async fn exchange_code(
        &self,
        service: &OidcCodeConfig,
        endpoints: &ProviderMetadata,
        code: &str,
        verifier: &str,
    ) -> Result<Tokens, Denied> {
        let answer =
            self.request_token(service, endpoints, code, verifier).await?.map_err(|error| {
                if is_request_rejected(&error) {
                    let refusal = ApiError::Empty(StatusCode::BAD_REQUEST);
                    return Denied { refusal, ..exchange_error(&error) };
                }
                provider_failure(EXCHANGE_FAILED, &error)
            })?;
        let invalid = |why| provider_failure(EXCHANGE_FAILED, &OutboundError::InvalidResponse(why));
        let mut answer: Value = serde_json::from_slice(&answer)
            .map_err(|_| invalid("the response is not valid JSON"))?;
        let mut take = |name: &str| match answer.get_mut(name).map(Value::take) {
            Some(Value::String(token)) => Some(Zeroizing::new(token)),
            _ => None,
        };
        let access = take("access_token").unwrap_or_default();
        let id = take("id_token").ok_or_else(|| invalid("the response has no ID token"))?;
        Ok(Tokens { id, access })
    }

    /// The provider's response to a code; the outer error is an internal one.
    async fn request_token(
        &self,
        service: &OidcCodeConfig,
        endpoints: &ProviderMetadata,
        code: &str,
        verifier: &str,
    ) -> Result<Result<Bytes, OutboundError>, Denied> {
        let target =
            Target::parse(&endpoints.token_endpoint).map_err(|error| exchange_error(&error))?;
        let encode = |text: &str| utf8_percent_encode(text, PERCENT_ENCODED).to_string();
        let form = Zeroizing::new(
            format!(
                "grant_type=authorization_code&code={}&redirect_uri={}&code_verifier={}",
                encode(code),
                encode(&service.redirect_uri),
                encode(verifier),
            )
            .into_bytes(),
        );
        // Each is form-encoded before they are joined (RFC 6749, 2.3.1).
        let pair = Zeroizing::new(format!(
            "{}:{}",
            encode(&service.client_id),
            encode(&service.client_secret)
        ));
        let basic = Zeroizing::new(format!("Basic {}", STANDARD.encode(pair.as_bytes())));
        let mut basic = HeaderValue::try_from(basic.as_str()).map_err(|_| {
            exchange_error(&"client-id or client-secret is not valid in an HTTP header")
        })?;
        basic.set_sensitive(true);
        let mut headers = HeaderMap::new();
        headers.insert(AUTHORIZATION, basic);
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/x-www-form-urlencoded"));
        let _permit = self.permits.try_acquire().map_err(|_| Denied::overloaded("providers"))?;
        let authorities = service.source.authorities.as_deref();
        let (form, most) = (Some(into_wiped_bytes(form)), RESPONSE_BYTES_MAX);
        Ok(self.outbound.request(&target, headers, form, authorities, most).await)
    }

    /// What a client needs to send a user to the provider; `None` if the provider cannot be used.
    pub async fn provider_login(
        &self,
        webservice: &ResourceId,
        service: &OidcCodeConfig,
        cipher: &Cipher,
        now: Timestamp,
    ) -> Result<Option<Provider>, ApiError> {
        let login = LoginState::new(cipher, webservice, now)?;
        let uri = self.authorization_url(webservice, service, &login).await;
        Ok(uri.map(|redirect_uri| Provider {
            service_id: service_id(webservice).to_owned(),
            r#type: NAME.to_owned(),
            name: service.name.clone(),
            nonce: login.nonce.as_str().to_owned(),
            code_verifier: login.verifier.as_str().to_owned(),
            state: Some(login.state.as_str().to_owned()),
            redirect_uri,
        }))
    }

    /// Where a Vault client sends a user; `None` if the provider cannot be used.
    pub async fn vault_login_url(
        &self,
        webservice: &ResourceId,
        service: &OidcCodeConfig,
        client_nonce: &str,
        cipher: &Cipher,
        now: Timestamp,
    ) -> Result<Option<String>, ApiError> {
        let login = LoginState::new(cipher, webservice, now)?;
        let login = login.for_vault_client(cipher, &service.redirect_uri, client_nonce);
        Ok(self.authorization_url(webservice, service, &login).await)
    }

    async fn authorization_url(
        &self,
        webservice: &ResourceId,
        service: &OidcCodeConfig,
        login: &LoginState,
    ) -> Option<String> {
        let endpoints = self.key_cache.provider_metadata(webservice, &service.source).await.ok()?;
        if Target::parse(&endpoints.authorization_endpoint).is_err()
            || endpoints.authorization_endpoint.contains('#')
        {
            return None;
        }
        let challenge = digest::digest(&digest::SHA256, login.verifier.as_bytes());
        let challenge = URL_SAFE_NO_PAD.encode(challenge);
        let mut uri = endpoints.authorization_endpoint.clone();
        let mut before = if uri.contains('?') { '&' } else { '?' };
        for (name, value) in [
            ("client_id", service.client_id.as_str()),
            ("response_type", "code"),
            ("scope", &service.scope),
            ("nonce", &login.nonce),
            ("state", &login.state),
            ("code_challenge", &challenge),
            ("code_challenge_method", "S256"),
            ("redirect_uri", &service.redirect_uri),
        ] {
            uri.push(before);
            before = '&';
            uri.push_str(name);
            uri.push('=');
            uri.extend(utf8_percent_encode(value, PERCENT_ENCODED));
        }
        Some(uri)
    }
}

/// Checks that a token was issued to this client (OpenID Connect Core, 3.1.3.7).
fn check_authorized_party(client_id: &str, claims: &Claims) -> Result<(), Denied> {
    let refused = || Denied::new("CONJ00035E The token was issued to a different client");
    let has_several = claims.get("aud").and_then(Value::as_array).is_some_and(|all| all.len() > 1);
    match claims.get("azp") {
        Some(Value::String(party)) if party == client_id => Ok(()),
        None if !has_several => Ok(()),
        _ => Err(refused()),
    }
}
