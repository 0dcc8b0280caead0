//! The section `[backup]`: where and how often scheduled backups are written, and how many are kept.
//!
//! The key and the credentials are read for each backup and not checked here, so that a node starts without them.

use std::fmt;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::time::Duration;

use conclave_outbound::client::server_call::parse_server_url;

use super::checker::Checker;
use super::declaration::{Keeps, Scope, section};
use super::error::{InvalidValue, invalid};
use super::files::check_certificates;
use super::given::{Given, Parsed, path, string_if_set, wrong_type};

const DEFAULT_REGION: &str = "us-east-1";
/// From three seconds to a year.
const MINUTES: RangeInclusive<f64> = 0.05..=525_600.0;
/// Keeps date arithmetic within range.
const KEEP_DAYS_MAX: u32 = 36_500;
const STORE_FIX: &str = "specify a directory, or a URL such as \"s3://bucket/prefix\"";

section! {
    /// These settings schedule encrypted backups. Without this section, the node creates no scheduled backups.
    BackupSection = "backup", Optional {
        /// The backup store: an existing directory outside `node.data`, or a URL of the form `"s3://bucket/prefix"`.
        /// The prefix is optional. This setting is required in this section.
        to: Option<String> = "to".example("/var/backups/conclave").reloadable(), string_if_set;

        /// The file that contains the backup key, which `conclave backup key` generates. The file is read for each
        /// backup. This setting is required in this section.
        key_file: Option<String> = "key_file".example("/etc/conclave/backup.key").reloadable(), string_if_set;

        /// The number of minutes between backups, from 0.05 to 525600.
        every: Duration = "every_minutes".default(60).scope(Scope::Store), interval;

        /// The number of most recent backups to retain. The minimum is 1.
        keep: usize = "keep".default(24).scope(Scope::Store).keeps(Keeps::Highest),
            |it| it.at_least(1, "specify at least 1");

        /// The number of days for which the last backup of each day (UTC) is also retained. The maximum is 36500. A
        /// value of 0 disables daily retention.
        keep_days: u32 = "keep_days".default(30).scope(Scope::Store).keeps(Keeps::Highest),
            |it| it.within(0..=KEEP_DAYS_MAX);

        /// The HTTPS URL of the S3-compatible service, without a path. Plain HTTP is accepted for a service on the same
        /// machine. The default is the Amazon S3 endpoint for `backup.region`. This setting is allowed only for an S3
        /// store.
        endpoint: Option<String> = "endpoint".example("https://s3.example.com:9000").reloadable(), string_if_set;

        /// The region of the bucket. The default is `"us-east-1"`. This setting is allowed only for an S3 store.
        region: Option<String> = "region".example("eu-west-1").reloadable(), string_if_set;

        /// A file in the AWS shared credentials format, which is read for each backup. It is required for an S3 store,
        /// and not allowed for a directory.
        credentials_file: Option<String> = "credentials_file".example("/etc/conclave/backup-credentials").reloadable(),
            string_if_set;

        /// A PEM file with the CA certificates used to verify the endpoint. By default, the system's CA certificates
        /// are used. This setting is allowed only for an S3 store.
        ca_file: Option<String> = "ca_file".example("s3-ca.pem").reloadable(), string_if_set;
    }
}

/// Scheduled backups.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BackupConfig {
    /// Where they are written.
    pub store: StoreConfig,
    /// The file with the key that encrypts them.
    pub key_file: PathBuf,
    /// The time between two backups.
    pub every: Duration,
    /// How many of the newest are kept; at least one.
    pub keep: usize,
    /// For how many days the newest of each day is kept.
    pub keep_days: u32,
}

/// A place that holds backups.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StoreConfig {
    /// A local or mounted directory.
    Directory(PathBuf),
    /// A bucket of an S3-compatible service.
    S3(S3Config),
}

/// A bucket, and how to reach it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct S3Config {
    /// The name of the bucket.
    pub bucket: String,
    /// The start of all object keys. It is empty or ends with a slash.
    pub prefix: String,
    /// The scheme, host and optional port of the service, without a final slash.
    pub endpoint: String,
    /// The region in signatures.
    pub region: String,
    /// A file in the shared credentials format of AWS.
    pub credentials_file: PathBuf,
    /// The CA certificates that verify the endpoint.
    pub ca_file: Option<PathBuf>,
}

impl StoreConfig {
    /// Equal for all stores that may be the same one. Members can mount one directory at different paths.
    pub(super) fn identity(&self) -> String {
        match self {
            Self::Directory(_) => "directory".to_owned(),
            Self::S3(_) => self.to_string(),
        }
    }

    /// Parses the value of `--from`. A bucket is reached with the settings of the configured store.
    ///
    /// # Errors
    /// What is wrong, and how to fix it.
    pub fn from_argument(text: &str, configured: Option<&Self>) -> Result<Self, String> {
        match (parse_bucket("--from", text).map_err(|error| error.to_string())?, configured) {
            (None, _) => Ok(Self::Directory(text.into())),
            (Some((bucket, prefix)), Some(Self::S3(service))) => {
                Ok(Self::S3(S3Config { bucket, prefix, ..service.clone() }))
            }
            (Some(_), _) => Err(format!(
                "no S3 credentials are configured for {text:?}; add a [backup] section for this \
                 store to the configuration file"
            )),
        }
    }
}

impl fmt::Display for StoreConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Directory(path) => path.display().fmt(f),
            Self::S3(S3Config { bucket, prefix, .. }) => {
                f.write_str(format!("s3://{bucket}/{prefix}").trim_end_matches('/'))
            }
        }
    }
}

/// An empty section schedules no backups.
pub(super) fn read_backup(data: Option<&Path>, checker: &mut Checker<'_>) -> Option<BackupConfig> {
    let raw = BackupSection::read(checker).filter(|_| checker.has_section("backup"))?;
    let store = validate_store(&raw, data, checker);
    let fix = "specify the path of a key file generated by `conclave backup key`";
    let key_file = required_file("backup.key_file", raw.key_file.as_deref(), fix, checker);
    let BackupSection { every, keep, keep_days, .. } = raw;
    Some(BackupConfig { store: store?, key_file: key_file?, every, keep, keep_days })
}

fn validate_store(
    raw: &BackupSection,
    data: Option<&Path>,
    checker: &mut Checker<'_>,
) -> Option<StoreConfig> {
    let to = raw.to.as_deref().unwrap_or_default();
    if let Some((bucket, prefix)) = checker.check(parse_bucket("backup.to", to))? {
        return validate_s3(raw, bucket, prefix, checker).map(StoreConfig::S3);
    }
    for (key, value) in [
        ("backup.endpoint", &raw.endpoint),
        ("backup.region", &raw.region),
        ("backup.credentials_file", &raw.credentials_file),
        ("backup.ca_file", &raw.ca_file),
    ] {
        if let Some(value) = value {
            let fix = "remove this setting, or set backup.to to an s3:// URL";
            checker.refuse(invalid(key, without_credentials(value), fix));
        }
    }
    let directory = checker.parse("backup.to", to, path)?;
    if data.is_some_and(|data| directory.starts_with(data)) {
        let fix = "use a directory outside node.data, so that the backups are not lost with the \
                   data directory";
        checker.refuse(invalid("backup.to", to, fix));
    }
    Some(StoreConfig::Directory(directory))
}

fn validate_s3(
    raw: &BackupSection,
    bucket: String,
    prefix: String,
    checker: &mut Checker<'_>,
) -> Option<S3Config> {
    let region = raw.region.as_deref().unwrap_or(DEFAULT_REGION).to_owned();
    if !is_name(&region) {
        checker.refuse(invalid("backup.region", &region, "specify a region such as \"eu-west-1\""));
    }
    let endpoint = match &raw.endpoint {
        Some(url) => checker.check(parse_endpoint(url)),
        None if region.starts_with("cn-") => Some(format!("https://s3.{region}.amazonaws.com.cn")),
        None => Some(format!("https://s3.{region}.amazonaws.com")),
    };
    let is_read = checker.purpose.reads_output_files();
    let ca_file = raw
        .ca_file
        .as_ref()
        .and_then(|text| checker.file("backup.ca_file", text, is_read, check_certificates));
    let fix = "specify the path of an AWS shared credentials file";
    let credentials_file =
        required_file("backup.credentials_file", raw.credentials_file.as_deref(), fix, checker)?;
    Some(S3Config { bucket, prefix, endpoint: endpoint?, region, credentials_file, ca_file })
}

fn required_file(
    key: &'static str,
    text: Option<&str>,
    fix: &str,
    checker: &mut Checker<'_>,
) -> Option<PathBuf> {
    let text = checker.check(text.ok_or_else(|| invalid(key, "", fix)))?;
    checker.parse(key, text, path)
}

fn interval(it: Given<'_>) -> Parsed<Duration> {
    let minutes = it.value.as_f64().ok_or_else(|| wrong_type("specify a number"))?;
    if MINUTES.contains(&minutes) {
        return Ok(Duration::from_secs_f64(minutes * 60.0));
    }
    Err(it.refuse(format!("specify a number from {} to {}", MINUTES.start(), MINUTES.end())))
}

/// The bucket and prefix of a store, or `None` for a directory.
fn parse_bucket(key: &'static str, text: &str) -> Result<Option<(String, String)>, InvalidValue> {
    if !text.is_empty() && !text.contains(":/") {
        return Ok(None);
    }
    let path = text.strip_prefix("s3://").unwrap_or_default().trim_end_matches('/');
    // Servers and proxies normalize such segments, which invalidates the signature.
    let is_normal = path.split('/').all(|segment| !matches!(segment, "" | "." | ".."));
    format!("{path}/")
        .split_once('/')
        .filter(|(bucket, prefix)| {
            is_normal && is_name(bucket) && !prefix.contains(char::is_control)
        })
        .map(|(bucket, prefix)| Some((bucket.to_owned(), prefix.to_owned())))
        .ok_or_else(|| invalid(key, without_credentials(text), STORE_FIX))
}

fn parse_endpoint(url: &str) -> Result<String, InvalidValue> {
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
    Err(invalid("backup.endpoint", without_credentials(url), fix))
}

fn is_name(text: &str) -> bool {
    !text.is_empty()
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte))
}

/// Other tools accept an access key in the URL, and an error must not print it.
fn without_credentials(url: &str) -> String {
    url.rsplit_once('@').map_or_else(|| url.to_owned(), |(_, rest)| format!("…@{rest}"))
}
