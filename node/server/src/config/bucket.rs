//! The settings of a backup store in an object storage service. Each of them is either used or refused.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;

use conclave_outbound::client::server_call::parse_server_url;

use super::checker::Checker;
use super::credentials::{AwsSource, AzureSource, GoogleSource};
use super::error::{InvalidValue, invalid};
use super::files::check_certificates;
use super::given::path;

const DEFAULT_REGION: &str = "us-east-1";
/// All three clouds use this address.
const METADATA: &str = "http://169.254.169.254";
const ECS_AGENT: &str = "http://169.254.170.2";
const EKS_AGENT: &str = "http://169.254.170.23";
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

/// The settings that were given, and have not been used yet.
pub(super) struct BucketSettings<'a, 'c> {
    pub(super) unused: BTreeMap<&'static str, String>,
    pub(super) checker: &'a mut Checker<'c>,
}

impl BucketSettings<'_, '_> {
    pub(super) fn read(mut self, url: BucketUrl) -> Option<BucketConfig> {
        let BucketUrl { scheme, bucket, prefix } = url;
        let source = self.take("backup.credentials").unwrap_or_else(|| "file".to_owned());
        let is_read = self.checker.purpose.reads_output_files();
        let ca_file = self.take("backup.ca_file").and_then(|text| {
            self.checker.file("backup.ca_file", &text, is_read, check_certificates)
        });
        let (service, endpoint) = match scheme.as_str() {
            "s3" => self.s3(&source),
            "gs" => self.google(&source),
            _ => self.azure(&source),
        }?;
        self.refuse_unused(&format!(
            "remove this setting, which does not apply to a {scheme}:// store with \
             backup.credentials = {source:?}"
        ));
        Some(BucketConfig { service, bucket, prefix, endpoint, ca_file })
    }

    pub(super) fn refuse_unused(self, fix: &str) {
        for (key, value) in self.unused {
            self.checker.refuse(invalid(key, without_credentials(&value), fix));
        }
    }

    fn s3(&mut self, source: &str) -> Option<(Service, String)> {
        let region = self.name("backup.region", "specify a region such as \"eu-west-1\"");
        let region = region.unwrap_or_else(|| DEFAULT_REGION.to_owned());
        let domain = if region.starts_with("cn-") { "amazonaws.com.cn" } else { "amazonaws.com" };
        let endpoint = self.endpoint("backup.endpoint", &format!("https://s3.{region}.{domain}"));
        let encryption = self.encryption();
        let credentials = match source {
            "file" => AwsSource::File(self.credentials_file("an AWS shared credentials file")?),
            "instance" => AwsSource::Instance { endpoint: self.source_endpoint(METADATA) },
            "web-identity" => AwsSource::WebIdentity {
                endpoint: self.source_endpoint(&format!("https://sts.{region}.{domain}")),
                token_file: self.token_file()?,
                role_arn: self.required("backup.role_arn", "specify the ARN of the role")?,
            },
            "ecs-task" => AwsSource::Task { endpoint: self.source_endpoint(ECS_AGENT) },
            "eks-pod" => AwsSource::Pod {
                endpoint: self.source_endpoint(EKS_AGENT),
                token_file: self.token_file()?,
            },
            _ => {
                let known = r#""file", "instance", "web-identity", "ecs-task" or "eks-pod""#;
                return self.unknown_source(source, known);
            }
        };
        Some((Service::S3 { region, credentials, encryption }, endpoint))
    }

    fn google(&mut self, source: &str) -> Option<(Service, String)> {
        let endpoint = self.endpoint("backup.endpoint", "https://storage.googleapis.com");
        let credentials = match source {
            "file" => GoogleSource::File(self.credentials_file("a service account's JSON key")?),
            "instance" => GoogleSource::Instance { endpoint: self.source_endpoint(METADATA) },
            _ => return self.unknown_source(source, r#""file" or "instance""#),
        };
        Some((Service::Google { credentials }, endpoint))
    }

    fn azure(&mut self, source: &str) -> Option<(Service, String)> {
        let account = self.required_name("backup.account", "specify the storage account's name")?;
        // Emulators have the account in the path.
        let in_path = format!("/{account}");
        let suffix = self.unused.get_mut("backup.endpoint").and_then(|url| {
            let origin = url.trim_end_matches('/').strip_suffix(&in_path)?;
            *url = origin.contains("://").then(|| origin.to_owned())?;
            Some(in_path.as_str())
        });
        let default = format!("https://{account}.blob.core.windows.net");
        let endpoint = self.endpoint("backup.endpoint", &default) + suffix.unwrap_or_default();
        let client_fix = "specify the client ID of the identity";
        let credentials = match source {
            "file" => {
                AzureSource::File(self.credentials_file("a file with an account key or SAS")?)
            }
            "instance" => AzureSource::Instance {
                endpoint: self.source_endpoint(METADATA),
                client_id: self.name("backup.client_id", client_fix),
            },
            "web-identity" => AzureSource::WebIdentity {
                endpoint: self.source_endpoint("https://login.microsoftonline.com"),
                token_file: self.token_file()?,
                client_id: self.required_name("backup.client_id", client_fix)?,
                tenant_id: self.required_name("backup.tenant_id", "specify the tenant's ID")?,
            },
            _ => return self.unknown_source(source, r#""file", "instance" or "web-identity""#),
        };
        Some((Service::Azure { account, credentials }, endpoint))
    }

    fn encryption(&mut self) -> Option<Encryption> {
        let (method, key) = (self.take("backup.encryption"), self.take("backup.kms_key_id"));
        if let Some(key) = key.as_ref().filter(|_| method.as_deref() != Some("aws:kms")) {
            let fix = "remove this setting, or set backup.encryption to \"aws:kms\"";
            self.checker.refuse(invalid("backup.kms_key_id", key, fix));
        }
        match method.as_deref()? {
            "AES256" => Some(Encryption::S3),
            "aws:kms" => Some(Encryption::Kms(key)),
            other => {
                let fix = "specify \"AES256\" or \"aws:kms\"";
                self.checker.check(Err(invalid("backup.encryption", other, fix)))
            }
        }
    }

    fn unknown_source<T>(&mut self, source: &str, known: &str) -> Option<T> {
        // A user may mistake this setting for the place of the credentials themselves.
        let is_word = source.len() < 16 && is_name(source);
        let shown = if is_word { source } else { "…" };
        let fix = format!("specify {known} for this type of store");
        self.checker.check(Err(invalid("backup.credentials", shown, fix)))
    }

    fn take(&mut self, key: &str) -> Option<String> {
        self.unused.remove(key)
    }

    fn required(&mut self, key: &'static str, fix: &str) -> Option<String> {
        let text = self.take(key).filter(|text| !text.is_empty());
        self.checker.check(text.ok_or_else(|| invalid(key, "", fix)))
    }

    /// A value that becomes part of a URL.
    fn name(&mut self, key: &'static str, fix: &str) -> Option<String> {
        let text = self.take(key)?;
        self.checker.check(if is_name(&text) { Ok(text) } else { Err(invalid(key, &text, fix)) })
    }

    fn required_name(&mut self, key: &'static str, fix: &str) -> Option<String> {
        self.unused.entry(key).or_default();
        self.name(key, fix)
    }

    fn file(&mut self, key: &'static str, what: &str) -> Option<PathBuf> {
        let text = self.required(key, &format!("specify the path of {what}"))?;
        self.checker.parse(key, &text, path)
    }

    fn credentials_file(&mut self, what: &str) -> Option<PathBuf> {
        self.file("backup.credentials_file", &format!("{what}, or set backup.credentials"))
    }

    fn token_file(&mut self) -> Option<PathBuf> {
        self.file("backup.token_file", "the file that contains the token")
    }

    fn source_endpoint(&mut self, default: &str) -> String {
        self.endpoint("backup.credentials_endpoint", default)
    }

    /// Empty if the URL is refused.
    fn endpoint(&mut self, key: &'static str, default: &str) -> String {
        let Some(url) = self.take(key) else { return default.to_owned() };
        self.checker.check(parse_endpoint(key, &url)).unwrap_or_default()
    }
}

fn parse_endpoint(key: &'static str, url: &str) -> Result<String, InvalidValue> {
    let origin = url.trim_end_matches('/');
    let is_origin = origin.parse::<http::Uri>().is_ok_and(|uri| {
        let host = uri.host().unwrap_or_default();
        let port = uri.port().map(|port| format!(":{port}")).unwrap_or_default();
        origin == format!("{}://{host}{port}", uri.scheme_str().unwrap_or_default())
    });
    if is_origin && parse_server_url(origin).is_ok() {
        return Ok(origin.to_owned());
    }
    let fix = "specify an https:// URL without a path or credentials, such as \
               \"https://s3.example.com:9000\"";
    Err(invalid(key, without_credentials(url), fix))
}

fn is_name(text: &str) -> bool {
    !text.is_empty()
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte))
}

/// Other tools accept an access key or a signature in the URL, and an error must not print it.
fn without_credentials(url: &str) -> String {
    let url = url.rsplit_once('@').map_or_else(|| url.to_owned(), |(_, rest)| format!("…@{rest}"));
    url.split_once('?').map_or_else(|| url.clone(), |(start, _)| format!("{start}?…"))
}
