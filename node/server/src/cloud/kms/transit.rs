//! The transit secrets engine of Vault and OpenBao.

use std::io;
use std::time::Duration;

use async_trait::async_trait;
use base64::engine::general_purpose::STANDARD;
use conclave_operations::PrivateText;
use conclave_outbound::client::server_call::ServerCall;
use conclave_storage::seal::Secret;
use http::StatusCode;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

use super::request::{
    as_path, decode, encode, exchange, parse, post, read_token, set_header, unexpected,
};
use super::service::{Kms, TokenLease, Wrapped};
use crate::cloud::error::no_response;
use crate::cloud::transport::{Transport, http_error};
use crate::config::{TransitConfig, TransitLogin};

pub(super) struct Transit<'a> {
    pub(super) server: Transport,
    pub(super) config: &'a TransitConfig,
}

#[derive(Deserialize)]
struct Response<T> {
    data: T,
}

#[derive(Serialize, Deserialize)]
struct Plain {
    plaintext: PrivateText,
}

#[derive(Serialize, Deserialize)]
struct Encrypted {
    ciphertext: String,
}

#[derive(Deserialize)]
struct Login {
    auth: Auth,
}

#[derive(Deserialize)]
struct Auth {
    client_token: PrivateText,
}

#[derive(Deserialize)]
struct Renewal {
    auth: RenewedAuth,
    warnings: Option<Vec<String>>,
}

#[derive(Deserialize)]
struct RenewedAuth {
    lease_duration: u64,
}

#[async_trait(?Send)]
impl Kms for Transit<'_> {
    async fn wrap(&self, name: &str, plain: &Secret) -> io::Result<Wrapped> {
        let request = Plain { plaintext: encode(&STANDARD, plain) };
        let Encrypted { ciphertext } = self.use_key("encrypt", name, &request).await?;
        // It has the form `vault:v2:…`.
        let version = ciphertext.split(':').nth(1).ok_or_else(unexpected)?;
        Ok(Wrapped { key: format!("{name}:{version}"), ciphertext })
    }

    async fn unwrap(&self, wrapped: &Wrapped) -> io::Result<Secret> {
        let name = wrapped.key.split(':').next().unwrap_or_default();
        let request = Encrypted { ciphertext: wrapped.ciphertext.clone() };
        let Plain { plaintext } = self.use_key("decrypt", name, &request).await?;
        decode(&STANDARD, plaintext.expose())
    }

    async fn renew_token(&self) -> Option<TokenLease> {
        let TransitLogin::Token(file) = &self.config.login else { return None };
        let (token, empty) = (read_token("token_file", file).ok()?, BTreeMap::<&str, &str>::new());
        let renewal: Renewal = self.send("auth/token/renew-self", &token, &empty).await.ok()?;
        let is_final = renewal.warnings.iter().flatten().any(|text| text.contains("max_ttl"));
        let ttl = Duration::from_secs(renewal.auth.lease_duration);
        (!ttl.is_zero()).then_some(TokenLease { ttl, is_final })
    }
}

impl Transit<'_> {
    async fn use_key<T: DeserializeOwned>(
        &self,
        action: &str,
        name: &str,
        body: &impl Serialize,
    ) -> io::Result<T> {
        let path = format!("{}/{action}/{}", self.config.mount, as_path(name)?);
        let token = self.token().await?;
        let response = self.send::<Response<T>>(&path, &token, body).await;
        // A login leaves no token behind, if it is allowed to revoke it.
        if !matches!(self.config.login, TransitLogin::Token(_)) {
            let empty = BTreeMap::<&str, &str>::new();
            self.send::<IgnoredAny>("auth/token/revoke-self", &token, &empty).await.ok();
        }
        Ok(response?.data)
    }

    async fn token(&self) -> io::Result<PrivateText> {
        let (path, role, proof) = match &self.config.login {
            TransitLogin::Token(file) => return read_token("token_file", file),
            TransitLogin::AppRole { path, role_id, secret_id_file: file } => {
                (path, ("role_id", role_id), ("secret_id", read_token("credentials_file", file)?))
            }
            TransitLogin::Jwt { path, role, token_file: file } => {
                (path, ("role", role), ("jwt", read_token("token_file", file)?))
            }
        };
        let body = BTreeMap::from([(role.0, role.1.as_str()), (proof.0, proof.1.expose())]);
        let call = self.request(&format!("auth/{path}/login"), None, &body)?;
        let login = self.log_in(call).await;
        let failed = |error| io::Error::other(format!("cannot log in at auth/{path}: {error}"));
        Ok(login.map_err(failed)?.auth.client_token)
    }

    async fn log_in(&self, call: ServerCall) -> io::Result<Login> {
        // Rejected JWTs lock nothing, and Vault also rejects them while it cannot reach their issuer.
        if !matches!(self.config.login, TransitLogin::AppRole { .. }) {
            return parse(Box::pin(exchange(&self.server, call)).await?, rejection);
        }
        let response = self.server.client.log_in_to_vault(call).await.map_err(|rejected| {
            io::Error::other(format!(
                "{rejected}; replace the secret ID in credentials_file. To retry the same one now, \
                 run `conclave cluster config reload`, or restart the node if it is sealed"
            ))
        })?;
        parse(response.map_err(|error| no_response(&http_error(&error)))?, rejection)
    }

    async fn send<T: DeserializeOwned>(
        &self,
        path: &str,
        token: &PrivateText,
        body: &impl Serialize,
    ) -> io::Result<T> {
        parse(exchange(&self.server, self.request(path, Some(token), body)?).await?, rejection)
    }

    fn request(
        &self,
        path: &str,
        token: Option<&PrivateText>,
        body: &impl Serialize,
    ) -> io::Result<ServerCall> {
        let mut call = post(&self.server, &format!("/v1/{path}"), body)?;
        set_header(&mut call, "x-vault-request", "true")?;
        if let Some(token) = token {
            set_header(&mut call, "x-vault-token", token.expose())?;
        }
        if let Some(namespace) = &self.config.namespace {
            set_header(&mut call, "x-vault-namespace", namespace)?;
        }
        Ok(call)
    }
}

/// Vault has no error codes, but its messages do not quote credentials or plaintext.
fn rejection(status: StatusCode, body: &str) -> io::Error {
    let document: serde_json::Value = serde_json::from_str(body).unwrap_or_default();
    let message = document["errors"][0].as_str().unwrap_or("no error message");
    let message = message.split_whitespace().collect::<Vec<_>>().join(" ");
    let advice = match status.as_u16() {
        403 => {
            "; check that the credential is valid and not locked out, that its policy allows the request, and that the key exists"
        }
        404 => "; check the mount and the namespace",
        300..400 => "; set the endpoint to the active node or its load balancer",
        _ => "",
    };
    let status = status.as_u16();
    io::Error::other(format!("the request failed with status {status} ({message:.200}){advice}"))
}
