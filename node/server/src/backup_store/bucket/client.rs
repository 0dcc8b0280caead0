//! Builds the client of a configured service.

use std::io;
use std::sync::Arc;

use object_store::ObjectStore;
use object_store::aws::{AmazonS3, AmazonS3Builder};
use object_store::azure::MicrosoftAzureBuilder;
use object_store::client::HttpClient;
use object_store::gcp::GoogleCloudStorageBuilder;

use super::azure_signer::AzureSigner;
use super::listings::{Listings, Protocol};
use super::s3_signer::S3Signer;
use crate::cloud::credentials;
use crate::cloud::error::describe;
use crate::cloud::transport::{Connector, RETRY, Transport};
use crate::config::{BucketConfig, Encryption, Service};

pub(super) fn build(config: &BucketConfig) -> io::Result<(Arc<dyn ObjectStore>, Listings)> {
    let ca_pem = config.ca_file.as_ref().map(|path| {
        std::fs::read_to_string(path).map_err(|error| {
            io::Error::other(format!("backup.ca_file {}: {error}", path.display()))
        })
    });
    let transport = Transport::new(&config.endpoint, ca_pem.transpose()?);
    let (bucket, failed) = (config.bucket.clone(), |error: object_store::Error| describe(&error));
    let url = format!("{}/{bucket}", config.endpoint);
    match &config.service {
        Service::S3 { region, credentials: source, encryption } => {
            let credentials = credentials::aws(source, &transport)?;
            let builder = AmazonS3Builder::new().with_credentials(Arc::clone(&credentials));
            let client =
                HttpClient::new(S3Signer { transport, credentials, region: region.clone() });
            let builder = builder
                .with_endpoint(&config.endpoint)
                .with_bucket_name(&bucket)
                .with_skip_signature(true)
                // Not all services have it.
                .with_disable_bulk_delete(true)
                .with_retry(RETRY)
                .with_http_connector(Connector(client.clone()));
            let store = Arc::new(build_s3(builder, encryption.as_ref()).map_err(failed)?);
            let protocol = Protocol::S3 { uploads: store.clone() };
            Ok((store, Listings { protocol, url, client, token: None }))
        }
        Service::Google { credentials: source } => {
            let token = credentials::google(source, &transport)?;
            let builder = GoogleCloudStorageBuilder::new()
                .with_base_url(&config.endpoint)
                .with_bucket_name(&bucket)
                .with_credentials(Arc::clone(&token))
                .with_disable_bulk_delete(true)
                .with_retry(RETRY)
                .with_http_connector(transport.connector());
            let store = Arc::new(builder.build().map_err(failed)?);
            let (client, token) = (transport.connector().0, Some(token));
            let protocol = Protocol::S3 { uploads: store.clone() };
            Ok((store, Listings { protocol, url, client, token }))
        }
        Service::Azure { account, credentials: source } => {
            let credentials = credentials::azure(source, &transport)?;
            let builder = MicrosoftAzureBuilder::new()
                .with_endpoint(config.endpoint.clone())
                .with_account(account)
                .with_container_name(bucket)
                .with_credentials(Arc::clone(&credentials))
                .with_retry(RETRY)
                .with_http_connector(transport.connector());
            let store = Arc::new(builder.build().map_err(failed)?);
            let client =
                HttpClient::new(AzureSigner { transport, credentials, account: account.clone() });
            Ok((store, Listings { protocol: Protocol::Azure, url, client, token: None }))
        }
    }
}

fn build_s3(
    builder: AmazonS3Builder,
    encryption: Option<&Encryption>,
) -> object_store::Result<AmazonS3> {
    let key = "aws_server_side_encryption".parse()?;
    match encryption {
        None => builder.build(),
        Some(Encryption::S3) => builder.with_config(key, "AES256").build(),
        Some(Encryption::Kms(None)) => builder.with_config(key, "aws:kms").build(),
        Some(Encryption::Kms(Some(id))) => builder.with_sse_kms_encryption(id).build(),
    }
}
