//! Tests of the section `[backup]`.

use std::path::Path;
use std::time::Duration;

use conclave_server::config::environment::ServerEnvironment;
use conclave_server::config::{
    AwsSource, BackupConfig, BucketConfig, Config, ConfigError, LoadPurpose, Service, StoreConfig,
};

const NODE: &str = "[node]\nname = 'n1'\ndata = 'data'\nmaster_key_file = 'master.key'\n\
                    [peer]\nlisten = '127.0.0.1:7443'\n[api]\nlisten = '127.0.0.1:8443'\n";
const DIRECTORY: &str = "to = 'backups'\nkey_file = 'backup.key'";
const S3: &str = "to = 's3://bucket/a'\nkey_file = 'backup.key'\ncredentials_file = 'credentials'";

/// Loads the section as a starting node does. None of the files exists.
fn parse(section: &str) -> Result<Config, ConfigError> {
    let text = format!("{NODE}[backup]\n{section}\n");
    let path = Path::new("/nonexistent/conclave.toml");
    Config::parse(&text, path, ServerEnvironment::default(), LoadPurpose::Start)
}

fn backup(section: &str) -> BackupConfig {
    parse(section).expect("it is valid").backup.expect("it schedules backups")
}

fn s3(section: &str) -> BucketConfig {
    let StoreConfig::Bucket(s3) = backup(section).store else { panic!("not a bucket: {section}") };
    s3
}

#[test]
fn store_and_key_are_sufficient() {
    assert_eq!(parse("").unwrap().backup, None);
    let expected = BackupConfig {
        store: StoreConfig::Directory("/nonexistent/backups".into()),
        key_file: Some("/nonexistent/backup.key".into()),
        every: Duration::from_hours(1),
        keep: 24,
        keep_days: 30,
    };
    assert_eq!(backup(DIRECTORY), expected);
    for (minutes, seconds) in [("0.05", 3), ("15", 900)] {
        let every = backup(&format!("{DIRECTORY}\nevery_minutes = {minutes}")).every;
        assert_eq!(every, Duration::from_secs(seconds));
    }
}

#[test]
fn endpoint_and_prefix_are_normalized() {
    for (line, endpoint) in [
        ("ca_file = 'missing.pem'", "https://s3.us-east-1.amazonaws.com"),
        ("region = 'eu-west-1'", "https://s3.eu-west-1.amazonaws.com"),
        ("region = 'cn-north-1'", "https://s3.cn-north-1.amazonaws.com.cn"),
        ("endpoint = 'http://[::1]:9000/'", "http://[::1]:9000"),
    ] {
        assert_eq!(s3(&format!("{S3}\n{line}")).endpoint, endpoint);
    }
    for (path, prefix) in [("", ""), ("/", ""), ("/a", "a/"), ("/a/b c/", "a/b c/")] {
        let store = s3(&S3.replace("/a", path));
        assert_eq!((&*store.bucket, &*store.prefix), ("bucket", prefix));
    }
}

#[test]
fn each_cloud_has_default_endpoints() {
    let bucket = |to, settings| s3(&format!("{}\n{settings}", DIRECTORY.replace("backups", to)));
    let azure = "credentials = 'instance'\naccount = 'a'";
    let emulator = format!("{azure}\nendpoint = 'http://127.0.0.1:10000/a/'");
    for (to, settings, endpoint) in [
        ("gs://b/c", "credentials = 'instance'", "https://storage.googleapis.com"),
        ("az://b/c", azure, "https://a.blob.core.windows.net"),
        ("az://b", emulator.as_str(), "http://127.0.0.1:10000/a"),
    ] {
        let store = bucket(to, settings);
        assert_eq!((&*store.to_string(), &*store.endpoint), (to, endpoint));
    }
    let role =
        "credentials = 'web-identity'\ntoken_file = 't'\nrole_arn = 'r'\nregion = 'cn-north-1'";
    let Service::S3 { credentials, .. } = bucket("s3://b", role).service else { panic!("not S3") };
    let expected = AwsSource::WebIdentity {
        endpoint: "https://sts.cn-north-1.amazonaws.com.cn".to_owned(),
        token_file: "/nonexistent/t".into(),
        role_arn: "r".to_owned(),
    };
    assert_eq!(credentials, expected);
}

#[test]
fn wrong_settings_are_refused_by_key_without_printing_credentials() {
    let assert_refused = |section: &str, key: &str| {
        let error = parse(section).expect_err(section).to_string();
        assert!(
            error.contains(&format!("backup.{key} = ")) && !error.contains("s3cret"),
            "{error}"
        );
    };
    assert_refused("region = 'eu-west-1'", "to");
    assert_refused("to = 'backups'\nkey_file = ''", "key_file");
    assert_refused("to = 's3://bucket'", "credentials_file");
    for to in [
        "",
        "data/b",
        "ftp://b",
        "az://b?sig=s3cret",
        "s3:/b",
        "s3://",
        "s3://b/../c",
        "s3://id:s3cret@b",
    ] {
        assert_refused(&DIRECTORY.replace("backups", to), "to");
    }
    assert_refused(&format!("{S3}\ncredentials = 'instance'"), "credentials_file");
    for (to, settings, key) in [
        ("s3://b", "credentials = 'web-identity'", "token_file"),
        ("s3://b", "credentials = 'web-identity'\ntoken_file = 't'", "role_arn"),
        (
            "s3://b",
            "credentials = 'instance'\ncredentials_endpoint = 'http://h'",
            "credentials_endpoint",
        ),
        ("gs://b", "credentials = 'web-identity'", "credentials"),
        ("gs://b", "credentials = 'instance'\nregion = 'eu'", "region"),
        ("az://b", "credentials = 'instance'", "account"),
    ] {
        assert_refused(&format!("{}\n{settings}", DIRECTORY.replace("backups", to)), key);
    }
    for key in ["endpoint", "region", "credentials", "credentials_file", "ca_file"] {
        assert_refused(&format!("{DIRECTORY}\n{key} = 'x'"), key);
    }
    for (key, values) in [
        ("every_minutes", &["0", "0.04", "-1", "nan", "inf", "'60'"][..]),
        ("keep", &["0", "-1"]),
        ("keep_days", &["36501"]),
        ("credentials", &["''", "'environment'", "'id:s3cret'"]),
        ("encryption", &["'yes'"]),
        ("kms_key_id", &["'alias/backup'"]),
        ("account", &["'azure'"]),
        ("role_arn", &["'arn:role'"]),
        ("credentials_endpoint", &["'https://h'"]),
        ("region", &["''", "'a/b'"]),
        ("endpoint", &["'h'", "'http://h'", "'ftp://h'"]),
        ("endpoint", &["'https://h/b'", "'https://h:99999'", "'https://id:s3cret@h'"]),
    ] {
        for value in values {
            assert_refused(&format!("{S3}\n{key} = {value}"), key);
        }
    }
}

#[test]
fn reload_adds_changes_and_removes_the_section() {
    for (old, new) in [("", DIRECTORY), (DIRECTORY, S3), (S3, "")] {
        let (old, new) = (parse(old).unwrap(), parse(new).unwrap());
        assert_eq!(old.diff(&new).applied[0].key, "backup.to");
        assert_eq!(old.diff(&new).needs_restart, []);
        assert_eq!(old.with_reloadable_values_of(&new).backup, new.backup);
    }
}

#[test]
fn bucket_on_the_command_line_uses_the_configured_service() {
    let configured = backup(S3).store;
    let from = |text: &str| StoreConfig::from_argument(text, Some(&configured)).unwrap();
    assert_eq!(from("s3://other/b"), backup(&S3.replace("bucket/a", "other/b")).store);
    assert_eq!(from(&configured.to_string()), configured);
    assert_eq!(from("copies"), StoreConfig::Directory("copies".into()));
    assert!(StoreConfig::from_argument("gs://other", Some(&configured)).is_err());
    assert!(StoreConfig::from_argument("s3://other", None).unwrap_err().contains("[backup]"));
}

#[test]
fn key_and_schedule_can_be_configured_for_a_store_that_the_cluster_has_stored() {
    assert_eq!(parse("key_file = 'backup.key'\nkeep = 5\n").unwrap().backup, None);
}
