//! The session of a client command: settings, credentials, and a new access token for them.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use conclave_common::clock::monotonic;
use conclave_common::exit::{Exit, Failure};
use reqwest::Method;
use serde::Deserialize;
use zeroize::Zeroizing;

use crate::api::retry::Retry;
use crate::api::{Caller, ClientRequest, ClientResponse, HttpsClient, Token, escape_segment};
use crate::config::authn::{AuthnSettings, AuthnType};
use crate::config::netrc;
use crate::config::settings::Settings;
use crate::environment::ClientEnvironment;
use crate::terminal::input;

/// Age at which a token is renewed at the latest. By default, it expires after eight minutes.
const RENEW_AFTER: Duration = Duration::from_mins(4);

/// The credentials of a login.
enum Credentials {
    /// Login and API key; or an access token, see [`netrc::TOKEN_LOGIN`].
    Login(netrc::NetrcEntry),
    /// An access token.
    Token(Zeroizing<String>),
    /// A file with an access token that another program renews.
    TokenFile(PathBuf),
    /// A token for `authn-jwt`, directly or in a file, and the host that it belongs to.
    Jwt { token: Option<Zeroizing<String>>, file: Option<PathBuf>, host: Option<String> },
}

/// A client of the server that the settings name.
///
/// # Errors
/// When the URL is invalid, or the trusted root certificates cannot be read.
pub(super) fn api(settings: &Settings) -> Result<HttpsClient, Failure> {
    let api = HttpsClient::new(&settings.appliance_url, &settings.account, settings.roots.clone())?;
    Ok(api.with_ca_option("`conclave init -c FILE` or CONJUR_CERT_FILE"))
}

/// A client for requests that need no login.
///
/// # Errors
/// When no server is configured.
pub(super) fn anonymous() -> Result<HttpsClient, Failure> {
    api(&Settings::load(&ClientEnvironment::read())?)
}

/// Login and API key from the environment, otherwise those saved by `login`.
///
/// # Errors
/// When there are none, or only an access token.
pub(super) fn credentials(
    environment: ClientEnvironment,
    settings: &Settings,
) -> Result<netrc::NetrcEntry, Failure> {
    match active_credentials(environment, settings)? {
        Credentials::Login(entry) if entry.login != netrc::TOKEN_LOGIN => Ok(entry),
        Credentials::Login(_)
        | Credentials::Token(_)
        | Credentials::TokenFile(_)
        | Credentials::Jwt { .. } => Err(Failure::new(
            Exit::Unauthenticated,
            "this command requires an API key, but the current login has only a token (for \
             example, from an OpenID provider); run `conclave login` with a login name",
        )),
    }
}

/// The credentials from the environment, otherwise those saved by `login`.
fn active_credentials(
    environment: ClientEnvironment,
    settings: &Settings,
) -> Result<Credentials, Failure> {
    let is_incomplete = environment.login.is_some() != environment.api_key.is_some();
    if let (Some(login), Some(api_key)) = (environment.login, environment.api_key) {
        return Ok(Credentials::Login(netrc::NetrcEntry { login, api_key }));
    }
    if let Some(file) = environment.token_file {
        return Ok(Credentials::TokenFile(file));
    }
    if let Some(token) = environment.token {
        return Ok(Credentials::Token(token));
    }
    if is_incomplete {
        return Err(Failure::new(
            Exit::Configuration,
            "set both CONJUR_AUTHN_LOGIN and CONJUR_AUTHN_API_KEY, or neither",
        ));
    }
    if settings.authn.kind == AuthnType::Jwt
        && (environment.jwt.is_some() || settings.jwt_file.is_some())
    {
        let (file, host) = (settings.jwt_file.clone(), settings.jwt_host.clone());
        return Ok(Credentials::Jwt { token: environment.jwt, file, host });
    }
    let text = netrc::read(settings.netrc_path()?)?;
    let entry = netrc::find(&text, &settings.machines());
    entry.map(Credentials::Login).ok_or_else(|| {
        let mut message =
            format!("not logged in to {}; run `conclave login`", settings.appliance_url);
        if settings.credential_storage.as_deref() == Some("keyring") {
            message.push_str(" (credentials stored in the system keyring are not supported)");
        }
        Failure::new(Exit::Unauthenticated, message)
    })
}

/// Logs in, and returns the client and an access token.
///
/// # Errors
/// When nobody is logged in, or the server refuses the login.
pub(super) async fn session() -> Result<(HttpsClient, Token), Failure> {
    let session = Session::open().await?;
    Ok((session.api, session.token))
}

/// A login for commands that can outlast one access token.
pub(super) struct Session {
    /// The server.
    pub(super) api: HttpsClient,
    /// The token, as it was when it was last renewed.
    pub(super) token: Token,
    authn: AuthnSettings,
    credentials: Credentials,
    renewed: Instant,
}

impl Session {
    /// Logs in with the configured credentials.
    ///
    /// # Errors
    /// When there are none, or the server refuses them.
    pub(super) async fn open() -> Result<Self, Failure> {
        Self::open_with(|_| ()).await
    }

    /// As [`Self::open`], with a client that `configure` has changed.
    pub(super) async fn open_with(configure: fn(&mut HttpsClient)) -> Result<Self, Failure> {
        let environment = ClientEnvironment::read();
        let settings = Settings::load(&environment)?;
        let mut api = api(&settings)?;
        configure(&mut api);
        let credentials = active_credentials(environment, &settings)?;
        let authn = settings.authn;
        let token = fetch_token(&api, &authn, &credentials).await?;
        Ok(Self { api, token, authn, credentials, renewed: monotonic() })
    }

    /// Logs in to another server than the configured one.
    ///
    /// # Errors
    /// When it refuses the login.
    pub(super) async fn open_at(
        api: HttpsClient,
        login: netrc::NetrcEntry,
    ) -> Result<Self, Failure> {
        let (authn, credentials) = (AuthnSettings::default(), Credentials::Login(login));
        let token = fetch_token(&api, &authn, &credentials).await?;
        Ok(Self { api, token, authn, credentials, renewed: monotonic() })
    }

    /// Renews the token if it is old.
    ///
    /// # Errors
    /// When the server refuses the login, or does not answer.
    pub(super) async fn renew(&mut self) -> Result<(), Failure> {
        if monotonic() - self.renewed >= renewal_age(&self.token) {
            self.log_in().await?;
        }
        Ok(())
    }

    /// Replaces the token, whatever its age.
    pub(super) async fn log_in(&mut self) -> Result<(), Failure> {
        self.token = fetch_token(&self.api, &self.authn, &self.credentials).await?;
        self.renewed = monotonic();
        Ok(())
    }
}

/// Half of the token's lifetime, which Conjur's `user_authorization_token_ttl` can shorten.
fn renewal_age(token: &Token) -> Duration {
    #[derive(Deserialize)]
    struct Envelope {
        payload: String,
    }
    #[derive(Deserialize)]
    struct Claims {
        iat: u64,
        exp: u64,
    }
    let lifetime = || {
        let Envelope { payload } = serde_json::from_str(&token.json).ok()?;
        let payload = URL_SAFE_NO_PAD.decode(payload.trim_end_matches('=')).ok()?;
        let Claims { iat, exp } = serde_json::from_slice(&payload).ok()?;
        exp.checked_sub(iat).map(Duration::from_secs)
    };
    lifetime().map_or(RENEW_AFTER, |lifetime| RENEW_AFTER.min(lifetime / 2))
}

/// Requests a new access token, or returns the existing one if the credentials are an access token.
async fn fetch_token(
    api: &HttpsClient,
    authn: &AuthnSettings,
    credentials: &Credentials,
) -> Result<Token, Failure> {
    match credentials {
        Credentials::Login(entry) if entry.login == netrc::TOKEN_LOGIN => {
            parse_token(&entry.api_key)
        }
        Credentials::Login(netrc::NetrcEntry { login, api_key }) => {
            api.authenticate_at(&authn.route(login), login, api_key).await
        }
        Credentials::Token(token) => parse_token(token),
        Credentials::TokenFile(file) => {
            parse_token(&input::decode_secret_text(file, &input::read_bytes(file)?)?)
        }
        Credentials::Jwt { token, file, host } => {
            let read = match (token, file) {
                (None, Some(file)) => {
                    Some(input::decode_secret_text(file, &input::read_bytes(file)?)?)
                }
                _ => None,
            };
            let token = token.as_ref().or(read.as_ref()).map_or("", |token| token.trim());
            let mut path = format!("/authn-jwt/{}/", escape_segment(&authn.service));
            path.push_str(&escape_segment(api.account()));
            if let Some(host) = host {
                path.extend(["/", &escape_segment(host)]);
            }
            path.push_str("/authenticate");
            let request = ClientRequest::new(Method::POST, path).form(&[("jwt", token)]);
            api.request_token(request.retry(Retry::Always)).await
        }
    }
}

/// Parses a saved access token: the server's JSON document, plain or in base64.
fn parse_token(text: &str) -> Result<Token, Failure> {
    let text = text.trim();
    if text.starts_with('{') {
        return Ok(Token { json: Zeroizing::new(text.to_owned()) });
    }
    let json = STANDARD.decode(text.as_bytes()).ok();
    let json = json.and_then(|json| String::from_utf8(json).ok()).ok_or_else(|| {
        let message = "the saved access token is invalid; run `conclave login`";
        Failure::new(Exit::Unauthenticated, message)
    })?;
    Ok(Token { json: Zeroizing::new(json) })
}

/// Sends a request with the current login.
///
/// # Errors
/// When nobody is logged in, or no server answers.
pub(super) async fn send(
    make: impl FnOnce(&HttpsClient) -> Result<ClientRequest, Failure>,
) -> Result<ClientResponse, Failure> {
    let (api, token) = session().await?;
    let ask = make(&api)?;
    api.send(Caller::Token(&token), ask).await
}

/// Reads a document with the current login.
///
/// # Errors
/// As [`send`], and when the server refuses.
pub async fn get(
    make: impl FnOnce(&HttpsClient) -> Result<String, Failure>,
) -> Result<Zeroizing<Vec<u8>>, Failure> {
    send(|api| Ok(ClientRequest::new(Method::GET, make(api)?))).await?.success()
}

#[cfg(test)]
mod tests {
    use base64::engine::general_purpose::URL_SAFE;

    use super::*;

    #[test]
    fn short_lived_token_is_renewed_before_it_expires() {
        for (claims, seconds) in [
            (r#"{"sub":"admin","exp":1060,"iat":1000}"#, 30),
            (r#"{"sub":"admin","exp":19000,"iat":1000}"#, 240),
            (r#"{"sub":"admin","iat":1000}"#, 240),
        ] {
            let payload = URL_SAFE.encode(claims);
            let json = format!(r#"{{"protected":"e30=","payload":"{payload}","signature":""}}"#);
            assert_eq!(renewal_age(&Token { json: json.into() }).as_secs(), seconds, "{claims}");
        }
    }
}
