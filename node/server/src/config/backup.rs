//! The section `[backup]`: where and how often scheduled backups are written, and how many are kept.
//!
//! The key and the credentials are read for each backup and not checked here, so that a node starts without them.

use std::fmt;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::bucket::{BucketConfig, BucketUrl, read_bucket};
use super::checker::Checker;
use super::cloud_settings::CloudSettings;
use super::declaration::{Keeps, Scope, section};
use super::error::invalid;
use super::given::{Given, Parsed, path, string_if_set, wrong_type};

/// From three seconds to a year.
const MINUTES: RangeInclusive<f64> = 0.05..=525_600.0;
/// Keeps date arithmetic within range.
const KEEP_DAYS_MAX: u32 = 36_500;

section! {
    /// These settings schedule encrypted backups. If the cluster has stored `backup.to`, every voter uses that store. A
    /// member whose file sets `backup.to` takes all settings of the store from its file instead.
    BackupSection = "backup", Optional {
        /// The backup store: an existing directory outside `node.data`, or a URL of the form `"s3://bucket/prefix"`,
        /// `"gs://bucket/prefix"` or `"az://container/prefix"`. The prefix is optional. Without this setting,
        /// no scheduled backups are created.
        to: Option<String> = "to".example("/var/backups/conclave").scope(Scope::Fallback).socket_only(),
            string_if_set;

        /// The file that contains the backup key, which `conclave backup key` generates. The file is read for each
        /// backup. By default, the cluster uses a key of its own, and must have recovery shares, which open the backups.
        key_file: Option<String> = "key_file".example("/etc/conclave/backup.key").reloadable(), string_if_set;

        /// The number of minutes between backups, from 0.05 to 525600.
        every: Duration = "every_minutes".default(60).scope(Scope::Store), interval;

        /// The number of most recent backups to retain. The minimum is 1. If several backups were created in one
        /// interval, the last backup of each of this many intervals is also retained.
        keep: usize = "keep".default(24).scope(Scope::Store).keeps(Keeps::Highest),
            |it| it.at_least(1, "specify at least 1");

        /// The number of days for which the last backup of each day (UTC) is also retained. The maximum is 36500. A
        /// value of 0 disables daily retention.
        keep_days: u32 = "keep_days".default(30).scope(Scope::Store).keeps(Keeps::Highest),
            |it| it.within(0..=KEEP_DAYS_MAX);

        /// The HTTPS URL of the storage service, without a path. Plain HTTP is accepted for a service on the same
        /// machine. The default is the public endpoint of Amazon S3 for `backup.region`, of Google Cloud Storage, or of
        /// Azure Blob Storage for `backup.account`. This setting is not allowed for a directory.
        endpoint: Option<String> = "endpoint".example("https://s3.example.com:9000").scope(Scope::Fallback).socket_only(),
            string_if_set;

        /// The region of the bucket. The default is `"us-east-1"`. This setting is allowed only for an S3 store.
        region: Option<String> = "region".example("eu-west-1").scope(Scope::Fallback).socket_only(),
            string_if_set;

        /// The name of the Azure storage account. This setting is required for an Azure store.
        account: Option<String> = "account".example("examplebackups").scope(Scope::Fallback).socket_only(),
            string_if_set;

        /// The only source of credentials for the storage service: `"file"` (the default), `"instance"` for the
        /// identity of the machine, `"web-identity"` (S3 and Azure), `"ecs-task"` (S3) or `"eks-pod"` (S3).
        credentials: Option<String> = "credentials".example("instance").scope(Scope::Fallback).socket_only(),
            string_if_set;

        /// The file that contains the credentials, which is read for each backup: an AWS shared credentials file, the
        /// JSON key of a Google service account, or an Azure account key or shared access signature. It is required if
        /// the source of credentials is `"file"`, and not allowed for a directory.
        credentials_file: Option<String> = "credentials_file".example("/etc/conclave/backup-credentials").scope(Scope::Fallback).socket_only(),
            string_if_set;

        /// The URL, without a path, of the metadata or token service that issues the credentials. The default is the
        /// cloud provider's standard address for `backup.credentials`.
        credentials_endpoint: Option<String> = "credentials_endpoint".example("https://sts.example.com").scope(Scope::Fallback).socket_only(),
            string_if_set;

        /// The file that contains the token of the workload. It is required for the sources `"web-identity"` and
        /// `"eks-pod"`.
        token_file: Option<String> = "token_file".example("/etc/conclave/backup-token").scope(Scope::Fallback).socket_only(),
            string_if_set;

        /// The AWS role to assume. It is required for an S3 store with the source `"web-identity"`.
        role_arn: Option<String> = "role_arn".example("arn:aws:iam::123456789012:role/backup").scope(Scope::Fallback).socket_only(),
            string_if_set;

        /// The client ID of the Azure identity. It is required for the source `"web-identity"`. With `"instance"`, it
        /// selects a user-assigned managed identity.
        client_id: Option<String> = "client_id".example("00001111-aaaa-2222-bbbb-3333cccc4444").scope(Scope::Fallback).socket_only(),
            string_if_set;

        /// The ID of the Microsoft Entra tenant. It is required for an Azure store with the source `"web-identity"`.
        tenant_id: Option<String> = "tenant_id".example("aaaabbbb-0000-cccc-1111-dddd2222eeee").scope(Scope::Fallback).socket_only(),
            string_if_set;

        /// The server-side encryption that uploads request, for a bucket policy that requires it: `"AES256"` or
        /// `"aws:kms"`. By default, the bucket's own setting applies. This setting is allowed only for an S3 store.
        encryption: Option<String> = "encryption".example("aws:kms").scope(Scope::Fallback).socket_only(),
            string_if_set;

        /// The ID or ARN of the KMS key, if `backup.encryption` is `"aws:kms"`. The default is the AWS managed key.
        kms_key_id: Option<String> = "kms_key_id".example("alias/backup").scope(Scope::Fallback).socket_only(),
            string_if_set;

        /// A PEM file with the CA certificates used to verify the endpoint. By default, the system's CA certificates
        /// are used. This setting is not allowed for a directory.
        ca_file: Option<String> = "ca_file".example("s3-ca.pem").scope(Scope::Fallback).socket_only(),
            string_if_set;
    }
}

/// Scheduled backups.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BackupConfig {
    /// Where they are written.
    pub store: StoreConfig,
    /// The file with the key that encrypts them; `None` for the cluster's own key.
    pub key_file: Option<PathBuf>,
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
    /// A bucket of an object storage service.
    Bucket(BucketConfig),
}

impl StoreConfig {
    /// Equal for all stores that may be the same one. Members can mount one directory at different paths.
    pub(super) fn identity(&self) -> String {
        match self {
            Self::Directory(_) => "directory".to_owned(),
            Self::Bucket(_) => self.to_string(),
        }
    }

    /// Parses the value of `--from`. A bucket is reached with the settings of the configured store.
    ///
    /// # Errors
    /// What is wrong, and how to fix it.
    pub fn from_argument(text: &str, configured: Option<&Self>) -> Result<Self, String> {
        let url = BucketUrl::parse("--from", text).map_err(|error| error.to_string())?;
        let Some(BucketUrl { scheme, bucket, prefix }) = url else {
            return Ok(Self::Directory(text.into()));
        };
        match configured {
            Some(Self::Bucket(known)) if known.service.scheme() == scheme => {
                Ok(Self::Bucket(BucketConfig { bucket, prefix, ..known.clone() }))
            }
            Some(_) | None => Err(format!(
                "no credentials are configured for {text:?}; add a [backup] section for this \
                 store to the configuration file"
            )),
        }
    }
}

impl fmt::Display for StoreConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Directory(path) => path.display().fmt(f),
            Self::Bucket(bucket) => bucket.fmt(f),
        }
    }
}

/// An empty section schedules no backups.
pub(super) fn read_backup(data: Option<&Path>, checker: &mut Checker<'_>) -> Option<BackupConfig> {
    let raw = BackupSection::read(checker).filter(|_| checker.needs_backup_store())?;
    let store = validate_store(&raw, data, checker);
    let key_file = match &raw.key_file {
        Some(text) => checker.parse("backup.key_file", text, path).map(Some),
        None => Some(None),
    };
    let BackupSection { every, keep, keep_days, .. } = raw;
    Some(BackupConfig { store: store?, key_file: key_file?, every, keep, keep_days })
}

fn validate_store(
    raw: &BackupSection,
    data: Option<&Path>,
    checker: &mut Checker<'_>,
) -> Option<StoreConfig> {
    let to = raw.to.as_deref().unwrap_or_default();
    let url = checker.check(BucketUrl::parse("backup.to", to))?;
    let given = [
        ("backup.endpoint", &raw.endpoint),
        ("backup.region", &raw.region),
        ("backup.account", &raw.account),
        ("backup.credentials", &raw.credentials),
        ("backup.credentials_file", &raw.credentials_file),
        ("backup.credentials_endpoint", &raw.credentials_endpoint),
        ("backup.token_file", &raw.token_file),
        ("backup.role_arn", &raw.role_arn),
        ("backup.client_id", &raw.client_id),
        ("backup.tenant_id", &raw.tenant_id),
        ("backup.encryption", &raw.encryption),
        ("backup.kms_key_id", &raw.kms_key_id),
        ("backup.ca_file", &raw.ca_file),
    ];
    let settings = CloudSettings::new(&given, checker);
    if let Some(url) = url {
        return read_bucket(settings, url).map(StoreConfig::Bucket);
    }
    settings.refuse_unused("remove this setting, or set backup.to to the URL of a bucket");
    let directory = checker.parse("backup.to", to, path)?;
    if data.is_some_and(|data| directory.starts_with(data)) {
        let fix = "use a directory outside node.data, so that the backups are not lost with the \
                   data directory";
        checker.refuse(invalid("backup.to", to, fix));
    }
    Some(StoreConfig::Directory(directory))
}

fn interval(it: Given<'_>) -> Parsed<Duration> {
    let minutes = it.value.as_f64().ok_or_else(|| wrong_type("specify a number"))?;
    if MINUTES.contains(&minutes) {
        return Ok(Duration::from_secs_f64(minutes * 60.0));
    }
    Err(it.refuse(format!("specify a number from {} to {}", MINUTES.start(), MINUTES.end())))
}
