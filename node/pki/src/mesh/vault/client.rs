//! Requests to a Vault, and the token for them.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use conclave_api_core::pki::port::CaError;
use conclave_api_core::services::Services;
use conclave_outbound::client::server_call::ServerCall;
use conclave_outbound::client::{OutboundClient, OutboundError};
use http::Method;
use http::header::{HeaderMap, HeaderName, HeaderValue};
use serde_json::{Map, Value, json};
use tokio::time::Instant;
use zeroize::Zeroizing;

use super::files::SettingsFiles;
use super::login::AuthMethod;
use crate::error::failed;
use crate::mesh::settings::{flag, secret, text};

/// A token is renewed with this share of its life left.
const RENEWAL_SHARE: u32 = 3;

/// A token is renewed this long before that is due: more than the time between two looks at it.
const RENEWED_AHEAD: Duration = Duration::from_secs(12);

/// A token from a login, or the configured one.
struct Token {
    text: Zeroizing<String>,
    renew_at: Option<Instant>,
}

fn unreachable_vault(error: &OutboundError) -> CaError {
    CaError::Unavailable(format!("Vault is unavailable: {error}"))
}

/// How to reach a Vault.
pub(super) struct VaultClient {
    address: String,
    namespace: String,
    ca_pem: Option<String>,
    client_certificate: Option<(String, Zeroizing<String>)>,
    server_name: Option<String>,
    auth: Option<AuthMethod>,
    token: Mutex<Option<Token>>,
}

impl VaultClient {
    pub(super) fn new(
        settings: &Map<String, Value>,
        files: &SettingsFiles,
    ) -> Result<Self, CaError> {
        let refuse = |why: &str| Err(failed(format!("error configuring provider: {why}")));
        let token = secret(settings, "Token");
        let auth = settings.get("AuthMethod").and_then(Value::as_object);
        let auth = auth.map(|auth| AuthMethod::parse(auth, files.clone())).transpose()?;
        match (&token, &auth) {
            (None, None) => {
                return refuse("must provide a Vault token or configure a Vault auth method");
            }
            (Some(_), Some(_)) => {
                return refuse(
                    "only one of Vault token or Vault auth method can be provided, but not both",
                );
            }
            _ => {}
        }
        if flag(settings, "TLSSkipVerify") {
            return refuse("TLSSkipVerify is not supported; set CAFile to Vault's CA certificate");
        }
        if !text(settings, "CAPath").is_empty() {
            return refuse("CAPath is not supported; set CAFile to Vault's CA certificate");
        }
        let read = |name: &str| {
            let value = text(settings, name);
            if value.is_empty() || value.starts_with("-----BEGIN") {
                return Ok((!value.is_empty()).then_some(value));
            }
            files.read(name, &value).map(|text| Some(text.as_str().to_owned()))
        };
        let client_certificate = match (read("CertFile")?, read("KeyFile")?) {
            (Some(certificate), Some(key)) => Some((certificate, Zeroizing::new(key))),
            (None, None) => None,
            _ => return refuse("CertFile and KeyFile must be set together"),
        };
        let address = text(settings, "Address").trim_end_matches('/').to_owned();
        if address.is_empty() {
            return refuse("must provide the Address of the Vault server");
        }
        let server_name = Some(text(settings, "TLSServerName")).filter(|name| !name.is_empty());
        Ok(Self {
            address,
            namespace: text(settings, "Namespace"),
            ca_pem: read("CAFile")?,
            client_certificate,
            server_name,
            auth,
            token: Mutex::new(token.map(|text| Token { text, renew_at: None })),
        })
    }

    async fn send(
        &self,
        outbound: &OutboundClient,
        method: Method,
        namespace: &str,
        path: &str,
        token: Option<&str>,
        body: Option<&Value>,
    ) -> Result<(u16, Bytes), CaError> {
        let call = self.request(method, namespace, path, token, body);
        outbound.call_server(call).await.map_err(|error| unreachable_vault(&error))
    }

    fn request(
        &self,
        method: Method,
        namespace: &str,
        path: &str,
        token: Option<&str>,
        body: Option<&Value>,
    ) -> ServerCall {
        let mut headers = HeaderMap::new();
        let mut add = |name: &'static str, value: &str| {
            if let Ok(mut value) = HeaderValue::from_bytes(value.as_bytes()) {
                value.set_sensitive(name == "x-vault-token");
                headers.insert(HeaderName::from_static(name), value);
            }
        };
        if let Some(token) = token {
            add("x-vault-token", token);
        }
        if !namespace.is_empty() {
            add("x-vault-namespace", namespace);
        }
        ServerCall {
            method,
            url: format!("{}/v1/{path}", self.address),
            headers,
            body: body.map_or_default(|body| Bytes::from(body.to_string())),
            ca_pem: self.ca_pem.clone(),
            client_certificate: self.client_certificate.clone(),
            server_name: self.server_name.clone(),
        }
    }

    /// The token; logs in if there is none.
    async fn token(&self, services: &Services) -> Result<Zeroizing<String>, CaError> {
        let known = {
            let token = self.token.lock().unwrap_or_else(PoisonError::into_inner);
            token.as_ref().map(|token| token.text.clone())
        };
        if let Some(known) = known {
            return Ok(known);
        }
        let Some(auth) = &self.auth else { return Err(failed("the Vault token was revoked")) };
        let answer = self.log_in(&services.outbound, auth).await?;
        let text = answer["auth"]["client_token"].as_str();
        let text = text.ok_or_else(|| failed("the Vault login returned no token"))?;
        let text = Zeroizing::new(text.to_owned());
        let life = answer["auth"]["lease_duration"].as_u64().filter(|life| *life > 0);
        self.store(&text, life.map(|life| (life, life)));
        Ok(text)
    }

    async fn log_in(
        &self,
        outbound: &Arc<OutboundClient>,
        auth: &AuthMethod,
    ) -> Result<Value, CaError> {
        let (path, body) = auth.request()?;
        let call = self.request(Method::PUT, &self.namespace, &path, None, Some(&body));
        let response = if auth.can_lock() {
            let response = outbound.log_in_to_vault(call).await.map_err(|rejected| {
                failed(format!(
                    "{rejected}; correct AuthMethod, or run `conclave cluster config reload` to retry now"
                ))
            })?;
            response.map(|(status, body)| (status.as_u16(), body))
        } else {
            Box::pin(outbound.call_server(call)).await
        };
        let (status, answer) = response.map_err(|error| unreachable_vault(&error))?;
        parse(status, &answer, "the login")
    }

    /// `life` has the seconds that are left, and those of its whole life.
    fn store(&self, text: &Zeroizing<String>, life: Option<(u64, u64)>) {
        let renew_at = life.map(|(left, whole)| {
            let early = Duration::from_secs(whole) / RENEWAL_SHARE;
            Instant::now() + Duration::from_secs(left).saturating_sub(early)
        });
        let mut token = self.token.lock().unwrap_or_else(PoisonError::into_inner);
        *token = Some(Token { text: text.clone(), renew_at });
    }

    fn forget_token(&self) {
        *self.token.lock().unwrap_or_else(PoisonError::into_inner) = None;
    }

    async fn call(
        &self,
        services: &Services,
        method: Method,
        namespace: &str,
        path: &str,
        body: Option<&Value>,
    ) -> Result<(u16, Bytes), CaError> {
        let token = self.token(services).await?;
        let answer = self
            .send(&services.outbound, method.clone(), namespace, path, Some(&token), body)
            .await?;
        if answer.0 != 403 || self.auth.is_none() {
            return Ok(answer);
        }
        // The token may have been revoked or have ended.
        self.forget_token();
        let token = self.token(services).await?;
        self.send(&services.outbound, method, namespace, path, Some(&token), body).await
    }

    /// Writes; returns `data` of the response.
    pub(super) async fn write(
        &self,
        services: &Services,
        namespace: &str,
        path: &str,
        body: &Value,
    ) -> Result<Value, CaError> {
        let (status, answer) =
            self.call(services, Method::PUT, namespace, path, Some(body)).await?;
        Ok(parse(status, &answer, path)?["data"].take())
    }

    /// Reads; returns `data` of the response.
    pub(super) async fn read(
        &self,
        services: &Services,
        namespace: &str,
        path: &str,
    ) -> Result<Value, CaError> {
        let (status, answer) = self.call(services, Method::GET, namespace, path, None).await?;
        Ok(parse(status, &answer, path)?["data"].take())
    }

    /// The names below a path; none if there is no such path.
    pub(super) async fn list(
        &self,
        services: &Services,
        namespace: &str,
        path: &str,
    ) -> Result<Vec<String>, CaError> {
        let url = format!("{path}?list=true");
        let (status, answer) = self.call(services, Method::GET, namespace, &url, None).await?;
        if status == 404 {
            return Ok(Vec::new());
        }
        let keys = parse(status, &answer, path)?["data"]["keys"].take();
        Ok(serde_json::from_value(keys).unwrap_or_default())
    }

    pub(super) async fn delete(
        &self,
        services: &Services,
        namespace: &str,
        path: &str,
    ) -> Result<(), CaError> {
        let (status, answer) = self.call(services, Method::DELETE, namespace, path, None).await?;
        parse(status, &answer, path).map(drop)
    }

    /// Reads certificates: `None` if there is no such engine, empty if it has none.
    pub(super) async fn read_pem(
        &self,
        services: &Services,
        namespace: &str,
        path: &str,
    ) -> Result<Option<String>, CaError> {
        let (status, answer) = self.call(services, Method::GET, namespace, path, None).await?;
        match status {
            404 => Ok(None),
            200..=299 => Ok(Some(String::from_utf8_lossy(&answer).into_owned())),
            _ => parse(status, &answer, path).map(|_| None),
        }
    }

    /// Finds out whether the token is good, and until when.
    pub(super) async fn check_token(&self, services: &Services) -> Result<(), CaError> {
        let path = "auth/token/lookup-self";
        let (status, answer) =
            self.call(services, Method::GET, &self.namespace, path, None).await?;
        let found = parse(status, &answer, path)?;
        let found = &found["data"];
        let left = found["ttl"].as_u64().filter(|left| *left > 0);
        if found["renewable"].as_bool() == Some(true) {
            let token = self.token(services).await?;
            let whole = found["creation_ttl"].as_u64().unwrap_or_default();
            self.store(&token, left.map(|left| (left, whole.max(left))));
        }
        Ok(())
    }

    /// Renews the token when that is due. A login can be repeated when it cannot be renewed.
    pub(super) async fn renew_token(&self, services: &Services) -> Result<(), CaError> {
        self.check_token(services).await?;
        let due = {
            let token = self.token.lock().unwrap_or_else(PoisonError::into_inner);
            token.as_ref().and_then(|token| token.renew_at)
        };
        if due.is_none_or(|due| Instant::now() + RENEWED_AHEAD < due) {
            return Ok(());
        }
        let path = "auth/token/renew-self";
        let body = json!({});
        let (status, answer) =
            self.call(services, Method::PUT, &self.namespace, path, Some(&body)).await?;
        match parse(status, &answer, path) {
            // What is left of the token's life is looked up again before the next renewal.
            Ok(_renewed) => Ok(()),
            Err(_ended) if self.auth.is_some() => {
                self.forget_token();
                self.token(services).await.map(drop)
            }
            Err(error) => Err(error),
        }
    }
}

/// The JSON of a successful response, or the Vault's own words.
fn parse(status: u16, body: &[u8], path: &str) -> Result<Value, CaError> {
    let document: Value = serde_json::from_slice(body).unwrap_or_default();
    if (200..300).contains(&status) {
        return Ok(document);
    }
    let errors = document["errors"].as_array().into_iter().flatten();
    let errors: Vec<&str> = errors.filter_map(Value::as_str).collect();
    let text = format!("Vault returned {status} for {path}: {}", errors.join("; "));
    // Sealed, or without a leader: it may recover.
    let is_temporary = matches!(status, 429 | 472 | 473 | 500..);
    Err(if is_temporary { CaError::Unavailable(text) } else { CaError::Failed(text) })
}

#[cfg(test)]
mod tests {
    use conclave_toolbox::outages::{FAULTS, FailingServer, Fault, Protocol};

    use super::*;

    #[tokio::test]
    async fn outage_of_a_vault_is_temporary() {
        let loopback = vec!["127.0.0.0/8".parse().unwrap()];
        let outbound = OutboundClient::new(loopback, Duration::from_secs(15), None);
        for fault in FAULTS {
            let server = FailingServer::start(Protocol::Https, fault).unwrap();
            let address = format!("https://127.0.0.1:{}", server.port);
            let settings = json!({"Address": address, "Token": "t", "CAFile": server.certificate});
            let files = SettingsFiles("unused".into());
            let client = VaultClient::new(settings.as_object().unwrap(), &files).unwrap();
            if fault == Fault::Silent {
                tokio::time::pause();
            }
            let sent = client.send(&outbound, Method::GET, "", "pki/ca", None, None).await;
            let error = sent.and_then(|(status, body)| parse(status, &body, "pki/ca")).unwrap_err();
            let reason = match fault {
                Fault::Status(status) => format!("returned {status}"),
                Fault::WrongName => "not valid for name".to_owned(),
                Fault::Expired => "expired".to_owned(),
                Fault::Closed => "Connection refused".to_owned(),
                Fault::Silent => {
                    tokio::time::resume();
                    "no response within".to_owned()
                }
            };
            assert!(matches!(error, CaError::Unavailable(_)), "{fault:?}: {error}");
            assert!(error.to_string().contains(&reason), "{fault:?}: {error}");
        }
    }
}
