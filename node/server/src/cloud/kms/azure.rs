//! Azure Key Vault and Managed HSM. The credential providers of `object_store` request tokens only for storage, so this
//! client obtains its own.

use std::io;

use async_trait::async_trait;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use conclave_operations::PrivateText;
use conclave_outbound::client::server_call::ServerCall;
use conclave_outbound::sigv4::encode as escape;
use conclave_storage::seal::Secret;
use http::Method;
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use super::request::{
    as_path, decode, encode, post, read_token, send, set_bearer, set_header, unexpected,
};
use super::service::{Kms, Wrapped};
use crate::cloud::transport::Transport;
use crate::config::AzureSource;

const PUBLIC_RESOURCE: &str = "https://vault.azure.net";
const ASSERTION_TYPE: &str = "urn:ietf:params:oauth:client-assertion-type:jwt-bearer";

pub(super) struct Azure<'a> {
    pub(super) server: Transport,
    pub(super) endpoint: &'a str,
    pub(super) credentials: &'a AzureSource,
}

#[derive(Serialize)]
struct Request<'a> {
    alg: &'a str,
    value: &'a str,
}

#[derive(Deserialize)]
struct Response {
    /// The URL of the key's version.
    kid: String,
    value: PrivateText,
}

#[derive(Deserialize)]
struct Token {
    access_token: PrivateText,
}

#[async_trait(?Send)]
impl Kms for Azure<'_> {
    async fn wrap(&self, name: &str, plain: &Secret) -> io::Result<Wrapped> {
        let plain = encode(&URL_SAFE_NO_PAD, plain);
        let Response { kid, value } = self.call(name, "wrapkey", plain.expose()).await?;
        // Without the host, so that a key that was restored into another vault still works.
        let (_, version) = kid.split_once("/keys/").ok_or_else(unexpected)?;
        Ok(Wrapped { key: version.to_owned(), ciphertext: value.expose().to_owned() })
    }

    async fn unwrap(&self, wrapped: &Wrapped) -> io::Result<Secret> {
        let response = self.call(&wrapped.key, "unwrapkey", &wrapped.ciphertext).await?;
        decode(&URL_SAFE_NO_PAD, response.value.expose().trim_end_matches('='))
    }
}

impl Azure<'_> {
    async fn call(&self, key: &str, action: &str, value: &str) -> io::Result<Response> {
        let resource = format!("/keys/{}/{action}?api-version=7.4", as_path(key)?);
        let mut call = post(&self.server, &resource, &Request { alg: "RSA-OAEP-256", value })?;
        set_bearer(&mut call, self.token().await?.expose())?;
        send(&self.server, call).await
    }

    async fn token(&self) -> io::Result<PrivateText> {
        let resource = resource_of(self.endpoint);
        let (endpoint, issuer, call) = match self.credentials {
            AzureSource::Instance { endpoint, client_id } => {
                let issuer = self.server.to(endpoint);
                let call = managed_identity(&issuer, &resource, client_id.as_deref())?;
                (endpoint, issuer, call)
            }
            AzureSource::WebIdentity { endpoint, token_file, client_id, tenant_id } => {
                let (issuer, assertion) =
                    (self.server.to(endpoint), read_token("token_file", token_file)?);
                let call =
                    workload_identity(&issuer, &resource, (tenant_id, client_id), &assertion)?;
                (endpoint, issuer, call)
            }
            AzureSource::File(_) => {
                return Err(io::Error::other("Key Vault accepts no account key"));
            }
        };
        let failed =
            |error| io::Error::other(format!("cannot obtain credentials from {endpoint}: {error}"));
        Ok(send::<Token>(&issuer, call).await.map_err(failed)?.access_token)
    }
}

fn managed_identity(
    issuer: &Transport,
    resource: &str,
    client_id: Option<&str>,
) -> io::Result<ServerCall> {
    let client = client_id.map_or_default(|id| format!("&client_id={id}"));
    let url = format!(
        "/metadata/identity/oauth2/token?api-version=2018-02-01&resource={}{client}",
        escape(resource)
    );
    let mut call = issuer.request(Method::GET, &url, Bytes::new());
    set_header(&mut call, "metadata", "true")?;
    Ok(call)
}

fn workload_identity(
    issuer: &Transport,
    resource: &str,
    (tenant_id, client_id): (&str, &str),
    assertion: &PrivateText,
) -> io::Result<ServerCall> {
    let fields = format!(
        "grant_type=client_credentials&client_id={client_id}&scope={}&client_assertion_type={}&client_assertion=",
        escape(&format!("{resource}/.default")),
        escape(ASSERTION_TYPE)
    );
    let form = Zeroizing::new(
        [fields.as_bytes(), Zeroizing::new(escape(assertion.expose())).as_bytes()].concat(),
    );
    let mut call = issuer.request(
        Method::POST,
        &format!("/{tenant_id}/oauth2/v2.0/token"),
        Bytes::from_owner(form),
    );
    set_header(&mut call, "content-type", "application/x-www-form-urlencoded")?;
    Ok(call)
}

/// The audience of tokens for a vault. It differs for a Managed HSM and in the national clouds.
fn resource_of(endpoint: &str) -> String {
    let domain = endpoint.split_once('.').and_then(|(_, domain)| domain.split(':').next());
    let is_azure =
        |domain: &&str| domain.starts_with("vault.") || domain.starts_with("managedhsm.");
    domain
        .filter(is_azure)
        .map_or_else(|| PUBLIC_RESOURCE.to_owned(), |domain| format!("https://{domain}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn audience_follows_the_domain_of_the_vault() {
        for (endpoint, resource) in [
            ("https://a.vault.azure.net:443", PUBLIC_RESOURCE),
            ("https://a.managedhsm.azure.net", "https://managedhsm.azure.net"),
            ("https://a.vault.usgovcloudapi.net", "https://vault.usgovcloudapi.net"),
            ("http://127.0.0.1:8080", PUBLIC_RESOURCE),
        ] {
            assert_eq!(resource_of(endpoint), resource);
        }
    }
}
