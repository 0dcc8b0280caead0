//! `POST /ui/session` logs in with a password, at a directory, or by an OpenID provider. The browser gets a
//! session, and no key or token. With `reauthenticate`, the same checks yield a proof for the current session. With
//! `code_challenge`, they also yield the code for a session key, which a stolen cookie alone therefore cannot get.
//!
//! If the user needs a second factor, or sets `enroll`, the response is a prompt, which the next request answers.

use conclave_api_core::authenticator_names::{DEFAULT, LDAP};
use conclave_api_core::console::reauthentication;
use conclave_api_core::console::session::{Session, read_cookie, set_cookie, signed};
use conclave_api_core::console::session_key::{self, Challenge};
use conclave_api_core::console::ticket::Step;
use conclave_api_core::console::ways::{OIDC, PASSWORD, webservice};
use conclave_api_core::credentials::api_keys::matches_digest;
use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_core::wire::base64;
use conclave_api_core::wire::query::Query;
use conclave_api_types::console::{
    ConsoleFactorPrompt, ConsoleReauthentication, ConsoleRedirect, ConsoleSession,
};
use conclave_api_types::mfa::FactorAnswer;
use conclave_authn::mfa::ContinuesWithTicket;
use conclave_authn::oidc::code_flow::{ConsoleRedirectUri, EarliestAuthTime, OidcCodeConfig};
use conclave_authn::{Attempt, Registry, explain_directory_error, explain_provider_error};
use conclave_domain::types::id::{ResourceId, RoleId};
use http::header::{AUTHORIZATION, HeaderValue, SET_COOKIE};
use http::{HeaderMap, StatusCode};
use serde::Deserialize;
use serde_json::{Value, json};
use zeroize::Zeroizing;

use super::session::{account, document, require_page, verify, ways};
use crate::routes::authn::authenticate::authenticate_attempt;
use crate::routes::authn::login::log_in;
use crate::routes::authn::{new_session, second_factor};

const BODY_BYTES_MAX: usize = 64 << 10;
/// Browsers drop larger cookies without a word.
const COOKIE_BYTES_MAX: usize = 4096;
/// The cookie that connects a browser that comes back from a provider with its own request.
const PROVIDER_COOKIE: &str = "provider";
const PROVIDER_SECONDS: i64 = 600;
/// The URL of the console, which only the page knows if there is a proxy. It is not in the body, because nodes of
/// release 0.1.0 reject unknown fields.
const CONSOLE_URL_HEADER: &str = "x-conclave-console-url";

/// What a page sends: a password, the service of a provider to go to, or what the provider has sent.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Body {
    login: String,
    password: String,
    service: Option<String>,
    start: Option<String>,
    code: Option<String>,
    state: Option<String>,
    reauthenticate: bool,
    code_challenge: Option<String>,
    second_factor: Option<FactorAnswer>,
    enroll: bool,
}

pub(crate) async fn create(
    call: &mut RequestContext,
    logins: &Registry,
) -> Result<ApiResponse, ApiError> {
    require_page(call)?;
    let body = call.take_body(BODY_BYTES_MAX).await?;
    let mut body: Body = serde_json::from_slice(&body)
        .map_err(|_no_json| ApiError::Empty(StatusCode::BAD_REQUEST))?;
    let password = Zeroizing::new(std::mem::take(&mut body.password));
    let challenge = body.code_challenge.as_deref().map(|text| {
        Challenge::parse(text).filter(|_| body.start.is_none()).ok_or_else(|| {
            let text = "'code_challenge' must be a SHA-256 digest in URL-safe base64, and requires a password or a code";
            ApiError::Unprocessable(text.to_owned())
        })
    });
    let challenge = challenge.transpose()?;
    let account = account(call)?;
    call.params.account = Some(account.clone());
    let mut session =
        if body.reauthenticate { Some(current_session(call, logins).await?) } else { None };
    // A session can only be confirmed by its own method, which may be stronger than the others.
    let ways = match &session {
        Some(session) => vec![session.way.clone()],
        None => ways(call, logins, &account)?,
    };
    let require = |way: &str| {
        let is_open = ways.iter().any(|known| known == way);
        let text = "this login method is not enabled; reload the page";
        if is_open { Ok(()) } else { Err(ApiError::Unprocessable(text.to_owned())) }
    };
    if let Some(service) = body.start {
        let way = format!("{OIDC}/{service}");
        require(&way)?;
        return send_to_provider(call, logins, &way, body.reauthenticate).await;
    }
    let mut session_id = None;
    let (role, way) = if let Some(answer) = &body.second_factor {
        let (ticket, user) = second_factor::read_ticket(call, answer)?;
        require(&ticket.session.way)?;
        second_factor::complete(call, logins, (&ticket, &user), answer).await?;
        body.enroll = ticket.step == Step::PresentToEnroll;
        // An enrollment can end the current session.
        session.take_if(|_| ticket.step == Step::Enroll);
        // A logout then also ends the ticket, so that the answer cannot be repeated.
        session_id = Some(ticket.session.id);
        (user, ticket.session.way)
    } else if let Some(code) = body.code {
        let way = read_provider_cookie(call, &code, body.state.as_deref())?;
        require(&way)?;
        let service = way.split_once('/').map(|(_, service)| service.to_owned());
        let authenticator = OIDC.to_owned();
        let attempt = Attempt { authenticator, service, account: Some(account), login: None };
        if body.reauthenticate {
            let earliest = call.now.seconds() - reauthentication::TTL_SECONDS;
            call.extensions.insert(EarliestAuthTime(earliest));
        }
        // Only with this method, codes are accepted.
        let method = std::mem::replace(&mut call.method, http::Method::GET);
        let role = authenticate_attempt(call, logins, &attempt).await;
        call.method = method;
        (role.map_err(explain_provider_error)?, way)
    } else {
        let (authenticator, way) = match &body.service {
            Some(service) => (LDAP, format!("{LDAP}/{service}")),
            None => (DEFAULT, PASSWORD.to_owned()),
        };
        require(&way)?;
        call.params.authenticator = Some(authenticator.to_owned());
        call.params.service = body.service;
        set_credentials(&mut call.headers, &body.login, &password)?;
        call.extensions.insert(ContinuesWithTicket);
        let role = log_in(call, logins).await.map_err(explain_directory_error)?;
        if authenticator == LDAP {
            refuse_api_key(call, &role, &password)?;
        }
        (role, way)
    };
    if let Some(session) = session.as_ref().filter(|session| session.role != role.to_text()) {
        call.audit_reason = Some(format!("the session belongs to {}", session.role).into());
        return Err(ApiError::UNAUTHENTICATED);
    }
    if body.enroll || second_factor::is_awaited(call) {
        let (second_factor, cookie) = second_factor::prompt(call, &role, &way, body.enroll)?;
        let mut response = ApiResponse::secret_json(&ConsoleFactorPrompt { second_factor });
        response.headers.extend(cookie.map(|cookie| (SET_COOKIE, cookie)));
        return Ok(response);
    }
    let login_code = challenge.map(|challenge| {
        let (session, cipher) = (new_session(call, &role, &way)?, call.services.cipher()?);
        Ok::<_, ApiError>(session_key::issue_code(&cipher, session, challenge, call.now))
    });
    let login_code = login_code.transpose()?;
    if let Some(session) = session {
        return issue_proof(call, &session, login_code);
    }
    let mut session = new_session(call, &role, &way)?;
    session.id = session_id.unwrap_or(session.id);
    begin(call, logins, &session, login_code).await
}

async fn current_session(
    call: &mut RequestContext,
    logins: &Registry,
) -> Result<Session, ApiError> {
    let cipher = call.services.cipher()?;
    let session =
        Session::read(&cipher, &call.headers, call.now).ok_or(ApiError::UNAUTHENTICATED)?;
    verify(call, logins, &session).await?;
    Ok(session)
}

fn issue_proof(
    call: &RequestContext,
    session: &Session,
    login_code: Option<String>,
) -> Result<ApiResponse, ApiError> {
    let cipher = call.services.cipher()?;
    Ok(ApiResponse::secret_json(&ConsoleReauthentication {
        expires_in: reauthentication::TTL_SECONDS,
        login_code,
        proof: reauthentication::issue(&cipher, session, call.now).into(),
    }))
}

/// For Conjur's clients `authn-ldap` takes API keys, too, which would bypass the directory here.
fn refuse_api_key(
    call: &mut RequestContext,
    role: &RoleId,
    password: &str,
) -> Result<(), ApiError> {
    let digest = call.with_unauthenticated_view(|view| {
        Ok(view.state.credential(role).map(|one| one.api_key_digest))
    })?;
    if digest.is_some_and(|digest| matches_digest(password.as_bytes(), &digest)) {
        call.audit_reason = Some("the console requires the LDAP password, not an API key".into());
        return Err(ApiError::UNAUTHENTICATED);
    }
    Ok(())
}

/// As the header by which other clients log in.
fn set_credentials(headers: &mut HeaderMap, login: &str, password: &str) -> Result<(), ApiError> {
    let text = Zeroizing::new(format!("{login}:{password}"));
    let text = Zeroizing::new(format!("Basic {}", base64::encode(text.as_bytes())));
    let mut value = HeaderValue::from_str(&text).map_err(|_invalid| ApiError::UNAUTHENTICATED)?;
    value.set_sensitive(true);
    headers.insert(AUTHORIZATION, value);
    Ok(())
}

async fn begin(
    call: &mut RequestContext,
    logins: &Registry,
    session: &Session,
    login_code: Option<String>,
) -> Result<ApiResponse, ApiError> {
    let (cipher, now, count) = (call.services.cipher()?, call.now, call.token_groups.len());
    let document = document(call, logins, session).await?;
    let mut response = ApiResponse::json(&ConsoleSession { login_code, ..document });
    let cookie = session.cookie(&cipher, now).filter(|cookie| cookie.len() <= COOKIE_BYTES_MAX);
    let cookie = cookie.ok_or_else(|| {
        ApiError::Unprocessable(format!(
            "{count} groups do not fit into a cookie; configure the provider to send fewer groups"
        ))
    })?;
    response.headers.push((SET_COOKIE, cookie));
    Ok(response)
}

async fn send_to_provider(
    call: &mut RequestContext,
    logins: &Registry,
    way: &str,
    is_reauthentication: bool,
) -> Result<ApiResponse, ApiError> {
    let webservice: ResourceId = webservice(call.account()?, way).ok_or(ApiError::NOT_FOUND)?;
    let away = || {
        ApiError::unavailable(
            "the identity provider is unreachable; check the authenticator's status",
        )
    };
    let mut config = OidcCodeConfig::read(call, &webservice).map_err(|_denied| away())?;
    if let Some(url) = call.headers.get(CONSOLE_URL_HEADER) {
        config
            .select_console_url(&String::from_utf8_lossy(url.as_bytes()))
            .map_err(|denied| ApiError::Unprocessable(denied.reason.into_owned()))?;
    }
    let cipher = call.services.cipher()?;
    let flow = &logins.oidc_code_flow;
    let found = flow.provider_login(&webservice, &config, &cipher, call.now).await?;
    let found = found.ok_or_else(away)?;
    let kept = json!({ "way": way, "nonce": found.nonce, "code_verifier": found.code_verifier,
        "state": found.state, "redirect_uri": config.redirect_uri() });
    let cookie = signed(&cipher, PROVIDER_COOKIE, &kept);
    let prompt = if is_reauthentication { "&prompt=login&max_age=0" } else { "" };
    let mut response = ApiResponse::json(&ConsoleRedirect { url: found.redirect_uri + prompt });
    let cookie = set_cookie(&cipher, PROVIDER_COOKIE, &cookie, PROVIDER_SECONDS);
    response.headers.extend(cookie.map(|cookie| (SET_COOKIE, cookie)));
    Ok(response)
}

/// Completes what the provider has sent with what the browser has kept; returns the way.
fn read_provider_cookie(
    call: &mut RequestContext,
    code: &str,
    state: Option<&str>,
) -> Result<String, ApiError> {
    let cipher = call.services.cipher()?;
    let kept = read_cookie(&cipher, PROVIDER_COOKIE, &call.headers);
    let kept = kept.ok_or(ApiError::UNAUTHENTICATED)?;
    let text = |name: &str| kept[name].as_str().map_or_default(str::to_owned);
    if state != kept.get("state").and_then(Value::as_str) {
        return Err(ApiError::UNAUTHENTICATED);
    }
    let fields = ["nonce", "code_verifier", "state"].map(|name| (name.to_owned(), text(name)));
    let fields = fields.into_iter().chain([("code".to_owned(), code.to_owned())]);
    call.query = Query::from_pairs(fields.collect());
    if let Some(uri) = kept["redirect_uri"].as_str() {
        call.extensions.insert(ConsoleRedirectUri(uri.to_owned()));
    }
    Ok(text("way"))
}
