//! Turns a configured source of credentials into a provider that caches and renews them. No source falls back to
//! another one.
//!
//! The library creates its providers only as part of a client, so each function builds a client that is never used.

use std::io;
use std::path::Path;
use std::sync::Arc;

use async_trait::async_trait;
use conclave_common::environment::text_var;
use conclave_outbound::sigv4;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey, AwsCredential, AwsCredentialProvider};
use object_store::azure::{
    AzureAccessKey, AzureCredential, AzureCredentialProvider, MicrosoftAzureBuilder, split_sas,
};
use object_store::gcp::{GcpCredentialProvider, GoogleCloudStorageBuilder};
use object_store::{CredentialProvider, StaticCredentialProvider};
use zeroize::Zeroizing;

use super::aws_file;
use super::error::describe;
use super::google_instance::GoogleInstance;
use super::transport::Transport;
use crate::config::{AwsSource, AzureSource, GoogleSource};
use crate::secret_file;

const FILE_BYTES_MAX: u64 = 1 << 20;
const UNUSED: &str = "unused";
/// Amazon ECS gives each task a different path, so the configuration cannot contain it.
const TASK_PATH: &str = "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI";

/// `service` is the connection to the service that the credentials are for. Sends no request.
pub(crate) fn aws(source: &AwsSource, service: &Transport) -> io::Result<AwsCredentialProvider> {
    let builder = AmazonS3Builder::new().with_bucket_name(UNUSED).with_retry(service.retry.clone());
    let (endpoint, builder) = match source {
        AwsSource::File(path) => {
            let found = aws_file::parse(&read(path)?).map_err(|error| file_error(path, &error))?;
            return Ok(Arc::new(StaticCredentialProvider::new(AwsCredential {
                key_id: found.key_id.to_string(),
                secret_key: found.secret.to_string(),
                token: found.session_token.as_deref().cloned(),
            })));
        }
        AwsSource::Instance { endpoint } => (endpoint, builder.with_metadata_endpoint(endpoint)),
        AwsSource::WebIdentity { endpoint, token_file, role_arn } => (
            endpoint,
            builder
                .with_config(AmazonS3ConfigKey::StsEndpoint, format!("{endpoint}/"))
                .with_config(AmazonS3ConfigKey::WebIdentityTokenFile, token_file.to_string_lossy())
                .with_config(AmazonS3ConfigKey::RoleArn, role_arn)
                .with_config(AmazonS3ConfigKey::RoleSessionName, "conclave"),
        ),
        AwsSource::Pod { endpoint, token_file } => (
            endpoint,
            builder
                .with_config(
                    AmazonS3ConfigKey::ContainerCredentialsFullUri,
                    format!("{endpoint}/v1/credentials"),
                )
                .with_config(
                    AmazonS3ConfigKey::ContainerAuthorizationTokenFile,
                    token_file.to_string_lossy(),
                ),
        ),
        AwsSource::Task { endpoint } => {
            let path = text_var(TASK_PATH).ok_or_else(|| {
                io::Error::other(format!("{TASK_PATH} is not set; assign a role to the ECS task"))
            })?;
            let key = AmazonS3ConfigKey::ContainerCredentialsRelativeUri;
            (endpoint, builder.with_config(key, path))
        }
    };
    let client = builder.with_http_connector(service.to(endpoint).connector()).build();
    Ok(remote(endpoint, Arc::clone(client.map_err(|error| describe(&error))?.credentials())))
}

/// The provider's current credentials, for signing.
pub(crate) async fn aws_keys(provider: &AwsCredentialProvider) -> io::Result<sigv4::Credentials> {
    let found = provider.get_credential().await.map_err(|error| describe(&error))?;
    Ok(sigv4::Credentials {
        key_id: Zeroizing::new(found.key_id.clone()),
        secret: Zeroizing::new(found.secret_key.clone()),
        session_token: found.token.clone().map(Zeroizing::new),
    })
}

/// As [`aws`].
pub(crate) fn google(
    source: &GoogleSource,
    service: &Transport,
) -> io::Result<GcpCredentialProvider> {
    match source {
        GoogleSource::File(path) => {
            let builder = GoogleCloudStorageBuilder::new()
                .with_bucket_name(UNUSED)
                .with_service_account_key(read(path)?.as_str())
                .with_http_connector(service.connector());
            // The library's error can quote the file.
            let invalid = |_| file_error(path, &"expected the JSON key of a service account");
            Ok(Arc::clone(builder.build().map_err(invalid)?.credentials()))
        }
        GoogleSource::Instance { endpoint } => {
            let provider: GcpCredentialProvider =
                Arc::new(GoogleInstance::new(service.to(endpoint)));
            Ok(remote(endpoint, provider))
        }
    }
}

/// As [`aws`].
pub(crate) fn azure(
    source: &AzureSource,
    service: &Transport,
) -> io::Result<AzureCredentialProvider> {
    let mut builder = MicrosoftAzureBuilder::new()
        .with_account(UNUSED)
        .with_container_name(UNUSED)
        .with_retry(service.retry.clone());
    let endpoint = match source {
        AzureSource::File(path) => {
            let credential = azure_secret(&read(path)?).ok_or_else(|| {
                file_error(path, &"expected an account key or a shared access signature (SAS)")
            })?;
            return Ok(Arc::new(StaticCredentialProvider::new(credential)));
        }
        AzureSource::Instance { endpoint, client_id } => {
            builder = builder
                .with_credential_type("managed_identity")
                .with_msi_endpoint(format!("{endpoint}/metadata/identity/oauth2/token"));
            if let Some(client_id) = client_id {
                builder = builder.with_client_id(client_id);
            }
            endpoint
        }
        AzureSource::WebIdentity { endpoint, token_file, client_id, tenant_id } => {
            builder = builder
                .with_credential_type("workload_identity")
                .with_authority_host(endpoint)
                .with_federated_token_file(token_file.to_string_lossy())
                .with_client_id(client_id)
                .with_tenant_id(tenant_id);
            endpoint
        }
    };
    let client = builder.with_http_connector(service.to(endpoint).connector()).build();
    Ok(remote(endpoint, Arc::clone(client.map_err(|error| describe(&error))?.credentials())))
}

fn azure_secret(text: &str) -> Option<AzureCredential> {
    let text = text.trim_start_matches('\u{feff}').trim();
    if text.contains('&') {
        return split_sas(text).ok().map(AzureCredential::SASToken);
    }
    AzureAccessKey::try_new(text).ok().filter(|_| !text.is_empty()).map(AzureCredential::AccessKey)
}

fn read(path: &Path) -> io::Result<Zeroizing<String>> {
    secret_file::read(path, FILE_BYTES_MAX).map_err(|error| file_error(path, &error))
}

fn file_error(path: &Path, error: &dyn std::fmt::Display) -> io::Error {
    io::Error::other(format!("credentials_file {}: {error}", path.display()))
}

type Provider<T> = Arc<dyn CredentialProvider<Credential = T>>;

fn remote<T: Send + Sync + 'static>(endpoint: &str, provider: Provider<T>) -> Provider<T> {
    Arc::new(Remote { endpoint: endpoint.to_owned(), provider })
}

/// Names the source in errors, which would otherwise appear to come from the service itself.
struct Remote<T> {
    endpoint: String,
    provider: Provider<T>,
}

impl<T> std::fmt::Debug for Remote<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.endpoint)
    }
}

#[async_trait]
impl<T: Send + Sync + 'static> CredentialProvider for Remote<T> {
    type Credential = T;

    async fn get_credential(&self) -> object_store::Result<Arc<T>> {
        self.provider.get_credential().await.map_err(|error| {
            let text =
                format!("cannot obtain credentials from {}: {}", self.endpoint, describe(&error));
            object_store::Error::Generic { store: "credentials", source: text.into() }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn azure_file_contains_a_key_or_a_signature() {
        assert!(matches!(azure_secret("\u{feff}a2V5\r\n"), Some(AzureCredential::AccessKey(_))));
        assert!(matches!(azure_secret("?sv=1&sig=a%2Bb\n"), Some(AzureCredential::SASToken(_))));
        for invalid in ["", "\n", "AccountName=a;AccountKey=a2V5"] {
            assert!(azure_secret(invalid).is_none(), "{invalid}");
        }
    }
}
