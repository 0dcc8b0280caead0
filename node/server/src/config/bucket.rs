//! The settings of a backup store in an object storage service.

use std::fmt;
use std::path::PathBuf;

use super::cloud_settings::{CloudSettings, aws_endpoint, is_name, without_credentials};
use super::credentials::{AwsSource, AzureSource, GoogleSource};
use super::error::{InvalidValue, invalid};

const DEFAULT_REGION: &str = "us-east-1";
const STORE_FIX: &str = "specify a directory, or a URL such as \"s3://bucket/prefix\", \
                         \"gs://bucket/prefix\" or \"az://container/prefix\"";

/// A bucket, and how to reach it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BucketConfig {
    /// The service that hosts it.
    pub service: Service,
    /// The name of the bucket or container.
    pub bucket: String,
    /// The start of all object keys. It is empty or ends with a slash.
    pub prefix: String,
    /// The URL of the service, without a final slash.
    pub endpoint: String,
    /// The CA certificates that verify the endpoint.
    pub ca_file: Option<PathBuf>,
}

/// An object storage service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Service {
    /// Amazon S3 or a compatible service.
    S3 {
        /// The region in signatures.
        region: String,
        /// The source of credentials.
        credentials: AwsSource,
        /// The server-side encryption that uploads request.
        encryption: Option<Encryption>,
    },
    /// Google Cloud Storage.
    Google {
        /// The source of credentials.
        credentials: GoogleSource,
    },
    /// Azure Blob Storage.
    Azure {
        /// The storage account.
        account: String,
        /// The source of credentials.
        credentials: AzureSource,
    },
}

/// Server-side encryption in S3.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Encryption {
    /// With keys that S3 manages.
    S3,
    /// With a given or the default KMS key.
    Kms(Option<String>),
}

impl Service {
    pub(super) fn scheme(&self) -> &'static str {
        match self {
            Self::S3 { .. } => "s3",
            Self::Google { .. } => "gs",
            Self::Azure { .. } => "az",
        }
    }
}

impl fmt::Display for BucketConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let url = format!("{}://{}/{}", self.service.scheme(), self.bucket, self.prefix);
        f.write_str(url.trim_end_matches('/'))
    }
}

/// The parts of `SCHEME://BUCKET/PREFIX`.
pub(super) struct BucketUrl {
    pub(super) scheme: String,
    pub(super) bucket: String,
    pub(super) prefix: String,
}

impl BucketUrl {
    /// `None` for a directory.
    pub(super) fn parse(key: &'static str, text: &str) -> Result<Option<Self>, InvalidValue> {
        if !text.is_empty() && !text.contains(":/") {
            return Ok(None);
        }
        let (scheme, path) = text.split_once("://").unwrap_or_default();
        let path = path.trim_end_matches('/');
        // Servers and proxies normalize such segments, which invalidates the signature.
        let is_normal = path.split('/').all(|segment| !matches!(segment, "" | "." | ".."));
        let is_known = matches!(scheme, "s3" | "gs" | "az");
        format!("{path}/")
            .split_once('/')
            .filter(|(bucket, prefix)| {
                is_known && is_normal && is_name(bucket) && !prefix.contains(char::is_control)
            })
            .map(|(bucket, prefix)| {
                let [scheme, bucket, prefix] = [scheme, bucket, prefix].map(str::to_owned);
                Some(Self { scheme, bucket, prefix })
            })
            .ok_or_else(|| invalid(key, without_credentials(text), STORE_FIX))
    }
}

pub(super) fn read_bucket(
    mut settings: CloudSettings<'_, '_>,
    url: BucketUrl,
) -> Option<BucketConfig> {
    let BucketUrl { scheme, bucket, prefix } = url;
    let source = settings.take("credentials").unwrap_or_else(|| "file".to_owned());
    let ca_file = settings.ca_file();
    let (service, endpoint) = match scheme.as_str() {
        "s3" => s3(&mut settings, &source),
        "gs" => google(&mut settings, &source),
        _ => azure(&mut settings, &source),
    }?;
    settings.refuse_unused(&format!(
        "remove this setting, which does not apply to a {scheme}:// store with \
         backup.credentials = {source:?}"
    ));
    Some(BucketConfig { service, bucket, prefix, endpoint, ca_file })
}

fn s3(settings: &mut CloudSettings<'_, '_>, source: &str) -> Option<(Service, String)> {
    let region = settings.name("region", "specify a region such as \"eu-west-1\"");
    let region = region.unwrap_or_else(|| DEFAULT_REGION.to_owned());
    let endpoint = settings.endpoint("endpoint", &aws_endpoint("s3", &region));
    let encryption = encryption(settings);
    let credentials = settings.aws_source(source, &region)?;
    Some((Service::S3 { region, credentials, encryption }, endpoint))
}

fn google(settings: &mut CloudSettings<'_, '_>, source: &str) -> Option<(Service, String)> {
    let endpoint = settings.endpoint("endpoint", "https://storage.googleapis.com");
    let credentials = match source {
        "file" => GoogleSource::File(settings.credentials_file("a service account's JSON key")?),
        _ => settings.google_identity(source, r#""file" or "instance""#)?,
    };
    Some((Service::Google { credentials }, endpoint))
}

fn azure(settings: &mut CloudSettings<'_, '_>, source: &str) -> Option<(Service, String)> {
    let account = settings.required_name("account", "specify the storage account's name")?;
    // Emulators have the account in the path.
    let in_path = format!("/{account}");
    let suffix = settings.value_mut("endpoint").and_then(Option::as_mut).and_then(|url| {
        let origin = url.trim_end_matches('/').strip_suffix(&in_path)?;
        *url = origin.contains("://").then(|| origin.to_owned())?;
        Some(in_path.as_str())
    });
    let default = format!("https://{account}.blob.core.windows.net");
    let endpoint = settings.endpoint("endpoint", &default) + suffix.unwrap_or_default();
    let credentials = match source {
        "file" => {
            AzureSource::File(settings.credentials_file("a file with an account key or SAS")?)
        }
        _ => settings.azure_identity(source, r#""file", "instance" or "web-identity""#)?,
    };
    Some((Service::Azure { account, credentials }, endpoint))
}

fn encryption(settings: &mut CloudSettings<'_, '_>) -> Option<Encryption> {
    let (method, key) = (settings.take("encryption"), settings.take("kms_key_id"));
    if let Some(key) = key.as_ref().filter(|_| method.as_deref() != Some("aws:kms")) {
        let fix = "remove this setting, or set backup.encryption to \"aws:kms\"";
        settings.checker.refuse(invalid("backup.kms_key_id", key, fix));
    }
    match method.as_deref()? {
        "AES256" => Some(Encryption::S3),
        "aws:kms" => Some(Encryption::Kms(key)),
        other => settings.refuse("encryption", other, "specify \"AES256\" or \"aws:kms\""),
    }
}
