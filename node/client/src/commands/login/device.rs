//! Login at an OpenID provider with a device code (RFC 8628), for terminals without a browser. The user enters the
//! code in any browser, while this program polls the provider for an ID token, which it sends to the server.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use conclave_common::clock::monotonic;
use conclave_common::exit::{Exit, Failure};
use reqwest::StatusCode;
use serde::Deserialize;
use zeroize::Zeroizing;

use crate::api::retry::Retry;
use crate::api::{Caller, ClientRequest, HttpsClient, Token, escape_segment};
use crate::terminal::input;

/// The grant type of token requests.
const DEVICE_GRANT: &str = "urn:ietf:params:oauth:grant-type:device_code";
/// Default polling interval, and what `slow_down` adds to it.
const INTERVAL: Duration = Duration::from_secs(5);
/// Upper limits for the provider's polling interval and for the lifetime of its codes.
const INTERVAL_MAX: Duration = Duration::from_mins(1);
const CODE_LIFETIME_MAX: Duration = Duration::from_hours(1);

/// Arguments of `login` at an OpenID provider.
#[derive(Debug, Args)]
pub(crate) struct OidcArgs {
    /// Log in through this authn-oidc service, using a local browser. Add --provider and --client-id to use the
    /// device authorization flow instead. The login is valid until the access token expires.
    #[arg(long, value_name = "SERVICE", conflicts_with_all = ["login", "password_file"])]
    oidc: Option<String>,
    /// Issuer URL of the provider (device flow only).
    #[arg(long, value_name = "URL", requires_all = ["oidc", "client_id"])]
    provider: Option<String>,
    /// ID of an OAuth client that is allowed to use the device flow.
    #[arg(long, value_name = "ID", requires_all = ["oidc", "provider"])]
    client_id: Option<String>,
    /// File containing the client secret (`-` for standard input), if the provider requires one (device flow only).
    #[arg(long, value_name = "FILE", requires = "provider")]
    client_secret_file: Option<PathBuf>,
    /// Scopes to request (device flow only).
    #[arg(long, default_value = "openid profile email", requires = "provider")]
    scope: String,
    /// PEM file with the provider's CA certificates (device flow only). Defaults to the system trust store.
    #[arg(long, value_name = "FILE", requires = "provider")]
    provider_ca: Option<PathBuf>,
}

/// A login at a provider.
pub(crate) enum ProviderLogin {
    /// With a browser on this machine, for this service.
    Browser(String),
    /// With a device code.
    Device(DeviceLogin),
}

/// The settings of a login with a device code.
pub(crate) struct DeviceLogin {
    service: String,
    provider: String,
    client_id: String,
    client_secret_file: Option<PathBuf>,
    scope: String,
    provider_ca: Option<PathBuf>,
}

impl OidcArgs {
    /// The requested login, if there is one.
    pub(crate) fn login(self) -> Option<ProviderLogin> {
        let service = self.oidc?;
        Some(match (self.provider, self.client_id) {
            (Some(provider), Some(client_id)) => ProviderLogin::Device(DeviceLogin {
                service,
                provider: provider.trim_end_matches('/').to_owned(),
                client_id,
                client_secret_file: self.client_secret_file,
                scope: self.scope,
                provider_ca: self.provider_ca,
            }),
            _ => ProviderLogin::Browser(service),
        })
    }
}

/// The fields of the provider's metadata that are used here.
#[derive(Deserialize)]
struct DiscoveryDocument {
    issuer: String,
    token_endpoint: String,
    device_authorization_endpoint: Option<String>,
}

/// The response to a device authorization request.
#[derive(Deserialize)]
struct DeviceAuthorization {
    device_code: String,
    user_code: String,
    /// Google uses the name `verification_url` of an earlier draft.
    #[serde(alias = "verification_url")]
    verification_uri: String,
    verification_uri_complete: Option<String>,
    expires_in: u64,
    interval: Option<u64>,
}

/// The response to a token request.
#[derive(Deserialize)]
struct TokenResponse {
    id_token: Option<String>,
    error: Option<String>,
    error_description: Option<String>,
}

/// What to do after a token response.
#[derive(Debug, PartialEq, Eq)]
enum PollResult {
    /// Poll again after this pause.
    Wait(Duration),
    /// The user has logged in; this is the ID token.
    IdToken(Zeroizing<String>),
}

/// Logs in; `say` prints a line for the user.
///
/// # Errors
/// When the provider has no device grant, the user does not confirm in time, or the server refuses the login.
pub(crate) async fn log_in(
    api: &HttpsClient,
    login: &DeviceLogin,
    say: impl Fn(&str),
) -> Result<Token, Failure> {
    let provider = HttpsClient::new(&login.provider, api.account(), login.provider_ca.as_deref())?
        .with_ca_option("--provider-ca");
    let path = "/.well-known/openid-configuration";
    let found =
        provider.send(Caller::Anonymous, ClientRequest::new(reqwest::Method::GET, path)).await?;
    let configuration: DiscoveryDocument = parse_json("metadata document", &found.success()?)?;
    if configuration.issuer.trim_end_matches('/') != login.provider {
        return Err(Failure::new(
            Exit::Configuration,
            format!(
                "the issuer URL of this provider is {:?}; pass that as --provider",
                configuration.issuer
            ),
        ));
    }
    let device = configuration.device_authorization_endpoint.ok_or_else(|| {
        Failure::new(
            Exit::Configuration,
            format!(
                "{} does not support logins with a device code: it has no \
                 device_authorization_endpoint",
                login.provider
            ),
        )
    })?;
    let (device, token) = (
        endpoint(&device, login, api.account())?,
        endpoint(&configuration.token_endpoint, login, api.account())?,
    );
    let secret = match login.client_secret_file.as_deref() {
        Some(file) => Some(input::read_secret_line(Some(file), "Client secret: ")?),
        None => None,
    };
    let secret = secret.as_ref().map(|secret| ("client_secret", secret.as_str()));
    let mut fields = vec![("client_id", login.client_id.as_str()), ("scope", &login.scope)];
    fields.extend(secret);
    let begun = device
        .send(Caller::Anonymous, ClientRequest::new(reqwest::Method::POST, "").form(&fields))
        .await?;
    let mut begun: DeviceAuthorization = parse_json("device code", &begun.success()?)?;
    for line in login_instructions(&begun)? {
        say(&line);
    }
    let device_code = Zeroizing::new(std::mem::take(&mut begun.device_code));
    let ended = monotonic() + Duration::from_secs(begun.expires_in).min(CODE_LIFETIME_MAX);
    let mut pause = begun.interval.map_or(INTERVAL, Duration::from_secs).min(INTERVAL_MAX);
    let mut fields = vec![
        ("grant_type", DEVICE_GRANT),
        ("device_code", device_code.as_str()),
        ("client_id", &login.client_id),
    ];
    fields.extend(secret);
    loop {
        tokio::time::sleep(pause).await;
        if monotonic() >= ended {
            return Err(code_expired());
        }
        let ask = ClientRequest::new(reqwest::Method::POST, "").form(&fields);
        match token.send(Caller::Anonymous, ask).await {
            // RFC 8628, section 3.5: poll less often after a timeout.
            Err(failure) if failure.exit == Exit::Unavailable => {
                pause = (pause * 2).min(INTERVAL_MAX);
            }
            Err(failure) => return Err(failure),
            Ok(answer)
                if answer.status.is_server_error()
                    || answer.status == StatusCode::TOO_MANY_REQUESTS =>
            {
                pause = (pause * 2).min(INTERVAL_MAX);
            }
            Ok(answer) => match handle_token_response(answer.status, &answer.body, pause)? {
                PollResult::Wait(longer) => pause = longer,
                PollResult::IdToken(id_token) => {
                    return exchange_id_token(api, &login.service, &id_token).await;
                }
            },
        }
    }
}

/// A client for an endpoint of the provider.
fn endpoint(url: &str, login: &DeviceLogin, account: &str) -> Result<HttpsClient, Failure> {
    if !url.starts_with("https://") {
        return Err(Failure::new(
            Exit::Configuration,
            format!("the provider's metadata contains {url:?}, which is not an https:// URL"),
        ));
    }
    HttpsClient::with_exact_url(url, account, login.provider_ca.as_deref())
}

fn parse_json<'a, T: Deserialize<'a>>(what: &str, body: &'a [u8]) -> Result<T, Failure> {
    // The text can contain a secret, so report only the position of the error.
    serde_json::from_slice(body).map_err(|error| {
        Failure::new(
            Exit::Failed,
            format!(
                "the provider sent an invalid {what} (line {}, column {})",
                error.line(),
                error.column()
            ),
        )
    })
}

/// The instructions for the user. They are printed on a terminal, so control characters are refused.
fn login_instructions(begun: &DeviceAuthorization) -> Result<Vec<String>, Failure> {
    let is_plain = |text: &str| text.bytes().all(|byte| byte.is_ascii_graphic() || byte == b' ');
    let is_address = |text: &str| text.starts_with("https://") && is_plain(text);
    let complete = begun.verification_uri_complete.as_deref();
    if !is_address(&begun.verification_uri)
        || !is_plain(&begun.user_code)
        || !complete.is_none_or(is_address)
    {
        let message = "the provider sent a code or URL with invalid characters";
        return Err(Failure::new(Exit::Failed, message));
    }
    let mut lines =
        vec![format!("Open {} and enter the code {}", begun.verification_uri, begun.user_code)];
    lines.extend(complete.map(|address| format!("or open {address}")));
    Ok(lines)
}

fn code_expired() -> Failure {
    Failure::new(Exit::Unauthenticated, "the code was not confirmed in time; log in again")
}

/// Interprets a token response; `pause` is the current polling interval.
fn handle_token_response(
    status: StatusCode,
    body: &[u8],
    pause: Duration,
) -> Result<PollResult, Failure> {
    let response: TokenResponse = parse_json("token response", body)?;
    if status.is_success() {
        return response.id_token.map(|token| PollResult::IdToken(token.into())).ok_or_else(|| {
            let message = "the provider sent no ID token; --scope must include openid";
            Failure::new(Exit::Failed, message)
        });
    }
    match response.error.as_deref() {
        Some("authorization_pending") => Ok(PollResult::Wait(pause)),
        Some("slow_down") => Ok(PollResult::Wait((pause + INTERVAL).min(INTERVAL_MAX))),
        Some("expired_token") => Err(code_expired()),
        Some("access_denied") => {
            Err(Failure::new(Exit::Unauthenticated, "the login was denied in the browser"))
        }
        error => {
            // Quoted, because the provider's message can contain control characters.
            let description = response.error_description.as_deref().or(error).unwrap_or_default();
            Err(Failure::new(
                Exit::Refused,
                format!("{status}: the provider refused the login: {description:?}"),
            ))
        }
    }
}

/// Exchanges the provider's ID token for an access token of the server.
async fn exchange_id_token(
    api: &HttpsClient,
    service: &str,
    id_token: &str,
) -> Result<Token, Failure> {
    let (service, account) = (escape_segment(service), escape_segment(api.account()));
    let path = format!("/authn-oidc/{service}/{account}/authenticate");
    let ask = ClientRequest::new(reqwest::Method::POST, path)
        .form(&[("id_token", id_token)])
        .retry(Retry::Always);
    api.request_token(ask).await
}

#[cfg(test)]
mod tests {
    use super::*;

    fn handle(status: u16, body: &str) -> Result<PollResult, Failure> {
        handle_token_response(StatusCode::from_u16(status).unwrap(), body.as_bytes(), INTERVAL)
    }

    #[test]
    fn token_responses_map_to_wait_token_or_failure() {
        let wait = |seconds| PollResult::Wait(Duration::from_secs(seconds));
        let pending = handle(400, r#"{"error": "authorization_pending"}"#).unwrap();
        assert_eq!(pending, wait(5));
        assert_eq!(handle(400, r#"{"error": "slow_down"}"#).unwrap(), wait(10));
        let slower = handle_token_response(
            StatusCode::BAD_REQUEST,
            br#"{"error": "slow_down"}"#,
            INTERVAL_MAX,
        );
        assert_eq!(slower.unwrap(), wait(60));
        let token = handle(200, r#"{"id_token": "a.b.c", "access_token": "x"}"#).unwrap();
        assert_eq!(token, PollResult::IdToken("a.b.c".to_owned().into()));
        for (status, body, exit, expected) in [
            (400, r#"{"error": "expired_token"}"#, Exit::Unauthenticated, "in time"),
            (400, r#"{"error": "access_denied"}"#, Exit::Unauthenticated, "denied in the browser"),
            (401, r#"{"error": "invalid_client"}"#, Exit::Refused, "invalid_client"),
            (400, "{}", Exit::Refused, "400"),
            (200, r#"{"access_token": "x"}"#, Exit::Failed, "--scope"),
            (200, "secret", Exit::Failed, "invalid token response"),
        ] {
            let failure = handle(status, body).unwrap_err();
            assert_eq!(failure.exit, exit, "{body}");
            assert!(failure.message.contains(expected), "{body}: {failure}");
            assert!(!failure.message.contains("secret"), "{failure}");
        }
    }

    #[test]
    fn verification_url_of_google_is_accepted() {
        // As developers.google.com/identity/protocols/oauth2/limited-input-device shows it.
        let body = br#"{"device_code": "4/4-GMMhmHCXhWEzkobqIHGG_EnNYYsAkukHspeYUk9E8",
            "user_code": "GQVQ-JKEC", "verification_url": "https://www.google.com/device",
            "expires_in": 1800, "interval": 5}"#;
        let begun: DeviceAuthorization = parse_json("device code", body).unwrap();
        assert_eq!(begun.verification_uri, "https://www.google.com/device");
    }

    #[test]
    fn instructions_with_control_characters_are_refused() {
        let begun = |code: &str, address: &str| DeviceAuthorization {
            device_code: String::new(),
            user_code: code.to_owned(),
            verification_uri: address.to_owned(),
            verification_uri_complete: Some("https://a/?c".to_owned()),
            expires_in: 1,
            interval: None,
        };
        let lines = login_instructions(&begun("ABCD-EFGH", "https://idp/device")).unwrap();
        assert_eq!(lines[0], "Open https://idp/device and enter the code ABCD-EFGH");
        assert_eq!(lines[1], "or open https://a/?c");
        for (code, address) in [
            ("A\u{1b}[2J", "https://idp"),
            ("A", "http://idp"),
            ("A", "https://i\ndp"),
            ("é", "https://idp"),
        ] {
            assert!(login_instructions(&begun(code, address)).is_err(), "{code:?} {address:?}");
        }
    }
}
