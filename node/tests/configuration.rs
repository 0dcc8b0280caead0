//! Tests of the configuration file and the command line: the sample is valid, errors name the key, the value and a
//! fix, and no input makes a parser panic.

#![expect(clippy::expect_used, reason = "helpers of tests fail loudly")]

#[path = "configuration/backup.rs"]
mod backup;
#[path = "configuration/limits.rs"]
mod limits;
#[path = "configuration/reference.rs"]
mod reference;

use std::ffi::OsString;
use std::net::TcpListener;
use std::path::Path;
use std::process::{Command, Stdio};

use conclave_api_core::settings::Settings;
use conclave_server::config::environment::ServerEnvironment;
use conclave_server::config::{Config, ConfigError, LoadPurpose};
use conclave_server::membership::seed::Seed;
use proptest::prelude::*;

const SAMPLE: &str = include_str!("../deploy/conclave.toml");

fn parse(text: &str) -> Result<Config, ConfigError> {
    parse_with(text, ServerEnvironment::default())
}

fn parse_with(text: &str, environment: ServerEnvironment) -> Result<Config, ConfigError> {
    let path = Path::new("/etc/conclave/conclave.toml");
    Config::parse(text, path, environment, LoadPurpose::Command)
}

fn variable(name: &str, value: &str) -> ServerEnvironment {
    ServerEnvironment::default().with(name, value)
}

/// The sample with one line replaced.
fn sample_with(before: &str, after: &str) -> String {
    assert!(SAMPLE.contains(before), "the sample lacks {before:?}");
    SAMPLE.replacen(before, after, 1)
}

/// The error of the sample with one line replaced.
fn error_with(before: &str, after: &str) -> String {
    parse(&sample_with(before, after)).expect_err("it should be refused").to_string()
}

#[test]
fn sample_parses_and_shows_the_defaults() {
    let sample = parse(SAMPLE).unwrap();
    assert_eq!(sample.node.name, "n1");
    assert_eq!(sample.peer.listen.port(), 7443);
    let spelled_out: String = SAMPLE
        .lines()
        .map(|line| match line.strip_prefix("# ") {
            Some(rest) if rest.split_once(" = ").is_some_and(|(key, _)| is_key(key)) => rest,
            _ => line,
        })
        .fold(String::new(), |text, line| text + line + "\n");
    assert_ne!(spelled_out, SAMPLE);
    let explicit = parse(&spelled_out).unwrap();
    assert_eq!(format!("{explicit:?}"), format!("{sample:?}"), "the sample's comments are stale");
}

fn is_key(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|b| b.is_ascii_lowercase() || b == b'_')
}

#[test]
fn relative_paths_start_at_directory_of_config_file() {
    let config = parse(&sample_with("data = \"/var/lib/conclave\"", "data = \"data\"")).unwrap();
    assert_eq!(config.node.data, Path::new("/etc/conclave/data"));
    let text = sample_with("# files = \"/etc/conclave/connect\"", "files = \"mesh\"");
    assert_eq!(parse(&text).unwrap().connect.files, Path::new("/etc/conclave/mesh"));
}

#[test]
fn configured_proxy_overrides_environment_and_its_password_is_hidden() {
    let proxy = |config: &Config| config.api_settings().unwrap().outbound_proxy.unwrap();
    let environment = || {
        variable("HTTPS_PROXY", "node:s3cret@proxy.example.com:3128")
            .with("NO_PROXY", ".internal,10.0.0.0/8")
    };
    let config = parse_with(SAMPLE, environment()).unwrap();
    let usual = proxy(&config);
    assert_eq!(*usual.url, "http://node:s3cret@proxy.example.com:3128");
    assert_eq!(usual.except, ".internal,10.0.0.0/8");
    let text = format!("{config:?}");
    assert!(text.contains("http://proxy.example.com:3128") && !text.contains("s3cret"), "{text}");

    let line = "# outbound_proxy = \"\"";
    let text = "outbound_proxy = \"https://other.example.com\"\noutbound_proxy_except = [\"idp\"]";
    let set = proxy(&parse_with(&sample_with(line, text), environment()).unwrap());
    assert_eq!(*set.url, "https://other.example.com");
    assert_eq!(set.except, "idp");
    for bad in ["socks5://node:s3cret@proxy", "proxy:3128", "http://"] {
        let text = error_with(line, &format!("outbound_proxy = \"{bad}\""));
        assert!(text.contains("api.outbound_proxy") && text.contains("http://proxy."), "{text}");
        assert!(!text.contains("s3cret"), "{text}");
    }
}

#[test]
fn unknown_keys_are_refused_by_name() {
    let text = error_with("name = \"n1\"", "name = \"n1\"\ncolour = \"red\"");
    assert!(text.contains("colour") && text.contains("conclave.toml"), "{text}");
    let text = error_with("[raft]", "[rafts]");
    assert!(text.contains("rafts"), "{text}");
}

#[test]
fn value_of_wrong_type_is_refused_with_key_line_and_fix() {
    let name = "name = \"n1\"";
    let cases = [
        (name, "name = 5", "node.name = 5", "specify a string in quotes"),
        ("[raft]", "[raft]\nheartbeat_ms = \"50\"", "raft.heartbeat_ms = \"50\"", "integer"),
        ("[raft]", "[raft]\nheartbeat_ms = -5", "raft.heartbeat_ms = -5", "integer"),
        ("[raft]", "[[audit.output]]\nto = 7\n[raft]", "audit.output.to = 7", "in quotes"),
        ("[reads]", "[reads]\nforward_writes = 1", "reads.forward_writes = 1", "true or false"),
    ];
    for (before, after, what, fix) in cases {
        let text = sample_with(before, after);
        let line =
            text.lines().position(|line| what.ends_with(line) && line.contains('=')).unwrap();
        let error = parse(&text).expect_err("it should be refused").to_string();
        assert!(error.contains(what) && error.contains(fix), "{error}");
        assert!(error.contains(&format!("conclave.toml, line {}: ", line + 1)), "{error}");
    }
    for section in ["node", "unseal", "tls"] {
        let error = parse(&format!("{section} = 5\n")).expect_err("it is no section").to_string();
        let expected = format!("line 1: {section} = 5 is not valid: use a [{section}] section");
        assert!(error.contains(&expected) && !error.contains("Raw"), "{error}");
    }
}

#[test]
fn cloud_urls_must_be_https_and_environment_overrides_file() {
    let clouds =
        |text: &str| parse(&sample_with("# sts_uri = \"\"", text)).map(|config| config.api);
    let usual = clouds("").unwrap();
    assert_eq!((usual.sts_uri, usual.clouds_ca_file), (None, None));
    assert_eq!(usual.google_uri, "https://accounts.google.com");
    let text = "sts_uri = \"https://sts.example.com\"\nclouds_ca_file = \"ca.pem\"";
    let set = clouds(text).unwrap();
    assert_eq!(set.sts_uri.as_deref(), Some("https://sts.example.com"));
    assert_eq!(set.clouds_ca_file.as_deref(), Some(Path::new("/etc/conclave/ca.pem")));
    for bad in
        ["http://sts.example.com", "sts.example.com", "https://", "https://a@b", "https://a b"]
    {
        let text = clouds(&format!("sts_uri = \"{bad}\"")).expect_err("it is no URL").to_string();
        assert!(text.contains("api.sts_uri") && text.contains(bad), "{text}");
    }
    let environment = variable("CONCLAVE_STS_URI", "https://other.example.com")
        .with("CONCLAVE_GOOGLE_URI", "https://google.example.com");
    let config = parse_with(&sample_with("# sts_uri = \"\"", text), environment).unwrap();
    assert_eq!(config.api.sts_uri.as_deref(), Some("https://other.example.com"));
    assert_eq!(config.api.google_uri, "https://google.example.com");
    assert_eq!(config.api.clouds_ca_file.as_deref(), Some(Path::new("/etc/conclave/ca.pem")));
    let environment = variable("CONCLAVE_GOOGLE_URI", "x");
    let text = parse_with(SAMPLE, environment).expect_err("it is no URL").to_string();
    assert!(text.contains("CONCLAVE_GOOGLE_URI"), "{text}");
}

#[test]
fn authenticators_from_environment_replace_configured_ones() {
    let environment = |list: &str| variable("CONJUR_AUTHENTICATORS", list);
    let text = sample_with("[api]", "[api]\nauthenticators = [\"authn-gcp\"]");
    assert_eq!(parse(&text).unwrap().api.authenticators, ["authn-gcp"]);
    let list = "authn, authn-jwt/ci,authn-ldap/corp";
    let config = parse_with(&text, environment(list)).unwrap();
    assert_eq!(config.api.authenticators, ["authn", "authn-jwt/ci", "authn-ldap/corp"]);
}

#[test]
fn token_lifetimes_come_from_the_file_or_from_the_variables_of_conjur() {
    let lifetimes = |config: Config| (config.api.user_token_seconds, config.api.host_token_seconds);
    assert_eq!(lifetimes(parse(&sample_with("[api]", "[api]")).unwrap()), (480, 480));
    let text = sample_with("[api]", "[api]\nuser_token_ttl_s = 600\nhost_token_ttl_s = 120");
    assert_eq!(lifetimes(parse(&text).unwrap()), (600, 120));
    let with =
        |seconds: &str| parse_with(&text, variable("CONJUR_HOST_AUTHORIZATION_TOKEN_TTL", seconds));
    assert_eq!(lifetimes(with("3600").unwrap()), (600, 3600));
    for wrong in ["0", "soon", "-5", "99999999"] {
        assert!(with(wrong).is_err(), "{wrong}");
    }
}

#[test]
fn audit_output_with_missing_or_unneeded_keys_is_refused() {
    let output = |text: &str| {
        let output = format!("[[audit.output]]\n{text}\n[policy]");
        parse(&sample_with("[policy]", &output)).map(|config| config.audit_outputs)
    };
    let files = "ca_file = \"a.pem\"\ncertificate_file = \"/n.pem\"\nkey_file = \"n.key\"";
    let syslog = format!("to = \"syslog\"\naddress = \"siem:6514\"\n{files}");
    let shown = format!("{:?}", output(&syslog).unwrap());
    assert!(shown.contains("/etc/conclave/a.pem") && shown.contains("siem:6514"), "{shown}");
    assert!(output(&format!("{syslog}\nframing = \"lines\"")).is_ok());
    assert!(output("to = \"stdout\"").is_ok());
    assert!(output("to = \"file\"\npath = \"x.log\"").is_ok());
    for (text, named) in [
        ("to = \"mail\"", "audit.output.to"),
        ("to = \"file\"", "audit.output.path"),
        ("to = \"stdout\"\npath = \"x\"", "audit.output.to"),
        ("to = \"syslog\"\naddress = \"siem\"", "audit.output.address"),
        ("to = \"syslog\"\naddress = \"siem:1\"", "audit.output.ca_file"),
        (&*format!("{syslog}\nframing = \"udp\""), "audit.output.framing"),
        ("to = \"file\"\npath = \"x\"\nframing = \"lines\"", "audit.output.to"),
        ("to = \"stdout\"\n[[audit.output]]\nto = \"stdout\"", "audit.output"),
    ] {
        let error = output(text).unwrap_err().to_string();
        assert!(error.contains(named), "{text}: {error}");
    }
}

#[test]
fn wrong_values_are_refused_with_key_value_and_fix() {
    let cases = [
        ("name = \"n1\"", "name = \"a b\"", "node.name", "letters"),
        ("listen = \"0.0.0.0:7443\"", "listen = \"somewhere\"", "peer.listen", "port"),
        ("advertise = \"n1.conclave.example.com:7443\"", "", "peer.advertise", "host:port"),
        (
            "# trusted_proxies = []",
            "trusted_proxies = [\"10.0.0.0/99\"]",
            "api.trusted_proxies",
            "10.",
        ),
        ("# durability = \"os\"", "durability = \"maybe\"", "audit.durability", "disk"),
        ("# format = \"text\"", "format = \"xml\"", "log.format", "json"),
        ("# heartbeat_ms = 50", "heartbeat_ms = 190", "raft", "190"),
        ("# election_max_ms = 300", "election_max_ms = 100000000", "raft.election_max_ms", "60000"),
        ("/etc/conclave/master.key", "/var/lib/conclave/m.key", "node.master_key_file", "outside"),
        ("# health_listen = \"\"", "health_listen = \"8444\"", "api.health_listen", "port"),
        (
            "# health_ok_for = [\"leader\", \"standby\", \"follower\", \"passive\"]",
            "health_ok_for = [\"boss\"]",
            "api.health_ok_for",
            "standby",
        ),
        (
            "# health_ok_for = [\"leader\", \"standby\", \"follower\", \"passive\"]",
            "health_ok_for = []",
            "api.health_ok_for",
            "at least one",
        ),
        ("https://n1.conclave", "http://n1.conclave", "api.url", "https"),
    ];
    for (before, after, key, fix) in cases {
        let text = error_with(before, after);
        assert!(text.contains(key) && text.contains(fix), "{before} → {after}: {text}");
    }
}

#[test]
fn config_error_contains_line_number() {
    let number = |text: &str| SAMPLE.lines().position(|line| line == text).unwrap() + 1;
    let text = error_with("name = \"n1\"", "name = \"a b\"");
    assert!(text.contains(&format!("conclave.toml, line {}", number("name = \"n1\""))), "{text}");
    let text = error_with("# format = \"text\"", "format = \"xml\"");
    assert!(
        text.contains(&format!(", line {}: log.format", number("# format = \"text\""))),
        "{text}"
    );
}

/// Runs the program in a directory with this configuration, which it must refuse.
fn refused(folder: &Path, args: &[&str]) -> String {
    let mut command = Command::new(env!("CARGO_BIN_EXE_conclave"));
    command.args(args).args(["--config", "conclave.toml"]).current_dir(folder);
    let output = command.stdin(Stdio::null()).env("CONJUR_ACCOUNT", "a b").output();
    let output = output.expect("the program runs");
    let text = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.status.code(), Some(3), "{args:?}: {text}");
    text
}

#[test]
fn all_errors_are_told_at_once_before_any_port_is_opened() {
    let folder = tempfile::tempdir().unwrap();
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = taken.local_addr().unwrap();
    let text = format!(
        "[node]\nname = \"a b\"\ndata = \"data\"\nmaster_key_file = \"master.key\"\ncolour = \"red\"\n\
         [peer]\nlisten = \"{address}\"\n[api]\nlisten = \"{address}\"\nclouds_ca_file = \"none.pem\"\n\
         [raft]\nheartbeat_ms = \"50\"\n[reads]\nmax_staleness_s = 5\n\
         [history]\nretention_days = 0\n[cluster]\nvoters_min = 0\n"
    );
    std::fs::write(folder.path().join("conclave.toml"), text).unwrap();
    let output = refused(folder.path(), &["server"]);
    for error in [
        "line 2: node.name = \"a b\" is not valid: use 1 to 63 letters",
        "line 5: node.colour is not valid: unknown field `colour`, expected one of",
        "line 10: api.clouds_ca_file = ",
        "line 12: raft.heartbeat_ms = \"50\" is not valid: specify a non-negative integer",
        "line 16: history.retention_days = \"0\" is not valid: specify a number of days",
        "line 18: cluster.voters_min = \"0\" is not valid: a cluster needs at least 1 voter",
        "CONJUR_ACCOUNT = \"a b\" is not valid: specify a valid account name",
    ] {
        assert!(output.contains(error), "{error} is not in: {output}");
    }
    assert!(output.starts_with("conclave: the configuration has 7 errors:\n"), "{output}");
    assert!(!output.contains(&address.port().to_string()), "{output}");
    assert!(!folder.path().join("data").exists());
    assert_eq!(refused(folder.path(), &["config", "check"]), output);
}

#[test]
fn syntax_errors_hide_no_others_and_cause_no_others() {
    let parsed =
        parse("[node\nname = \"a b\"\n[raft]\nheartbeat_ms = 50 ms\n[log]\nlevel = info\n");
    let message = parsed.expect_err("it should be refused").to_string();
    assert!(message.contains("line 1, column 6: unclosed table"), "{message}");
    assert!(
        message.contains(
            "line 4: raft.heartbeat_ms = 50 ms is not valid: specify a non-negative integer"
        ),
        "{message}"
    );
    assert!(
        message.contains("line 6: log.level = info is not valid: specify a string"),
        "{message}"
    );
    assert!(message.starts_with("the configuration has 3 errors"), "{message}");
}

#[test]
fn configuration_of_an_older_version_still_loads() {
    // All keys of the sample of commit c0283c2.
    let old = parse(include_str!("configuration/c0283c2.toml")).unwrap();
    assert_eq!(old.node.name, "n1");
}

#[test]
fn violated_rules_between_keys_name_the_keys() {
    let message = error_with("[raft]", "[raft]\nheartbeat_ms = 100\nelection_max_ms = 160");
    assert!(message.contains("raft.election_min_ms = \"150\" is not valid"), "{message}");
    assert!(message.contains("raft.election_max_ms = \"160\" is not valid"), "{message}");
    let message = error_with("# health_listen = \"\"", "health_listen = \"0.0.0.0:8443\"");
    assert!(message.contains("use a different port from api.listen"), "{message}");
    let message = error_with("# crl_listen = \"\"", "crl_listen = \"0.0.0.0:8443\"");
    assert!(message.contains("api.crl_listen"), "{message}");
}

#[test]
fn sibling_passkey_origins_need_their_parent_domain() {
    let origins = r#"passkey_origins = ["https://a.example.com", "https://b.example.com"]"#;
    let section = |id: &str| format!("\n[console]\n{origins}\npasskey_rp_id = \"{id}\"");
    parse(&sample_with("\n[console]", &section("example.com"))).unwrap();
    for id in ["", "ample.com", "a.example.com", "com", "https://example.com", "example.com:1"] {
        let message = error_with("\n[console]", &section(id));
        assert!(message.contains("console.passkey_rp_id"), "{id}: {message}");
    }
}

/// Parses the sample with a section `[unseal]` instead of `node.master_key_file`.
fn parse_unseal(section: &str) -> Result<Config, ConfigError> {
    let text = sample_with("master_key_file = \"/etc/conclave/master.key\"", "");
    parse(&text.replacen("[peer]", &format!("[unseal]\n{section}\n[peer]"), 1))
}

#[test]
fn unseal_section_with_missing_or_unneeded_keys_is_refused() {
    let hsm = "by = \"pkcs11\"\nmodule = \"/usr/lib/hsm.so\"\ntoken = \"t\"\nfile = \"pin\"";
    for (section, shown) in [
        ("by = \"key\"\nfile = \"m.key\"", "key: file /etc/conclave/m.key"),
        ("by = \"key\"\ncredential = \"m\"", "key: credential m"),
        ("by = \"passphrase\"", "passphrase: typed"),
        ("by = \"passphrase\"\ndescriptor = \"FD\"", "the file descriptor in FD"),
        (hsm, "token \"t\", key \"conclave\", PIN: file /etc/conclave/pin"),
    ] {
        let config = parse_unseal(section).unwrap();
        assert!(config.unseal.to_string().contains(shown), "{section}: {}", config.unseal);
    }
    let transit = "by = 'transit'\nendpoint = 'https://vault'\nkey = 'k'\ntoken_file = 't'";
    parse_unseal(transit).unwrap();
    for (section, key, fix) in [
        ("by = \"magic\"", "unseal.by = \"magic\"", "passphrase"),
        ("by = \"key\"", "unseal.by", "credential"),
        ("by = \"key\"\nfile = \"/var/lib/conclave/k\"", "unseal.file", "outside"),
        ("by = \"key\"\nfile = \"a\"\ncredential = \"b\"", "unseal", "one of"),
        ("by = \"key\"\nfile = \"a\"\ntoken = \"t\"", "unseal.token", "pkcs11"),
        ("by = \"passphrase\"\ncredential = \"../x\"", "unseal.credential", "name"),
        ("by = \"passphrase\"\ndescriptor = \"a b\"", "unseal.descriptor", "variable"),
        ("by = \"pkcs11\"\nmodule = \"/x.so\"\ntoken = \"t\"", "unseal.by", "PIN"),
        (&hsm.replace("/usr/lib/hsm.so", "hsm.so"), "unseal.module", "absolute path"),
        (&hsm.replace("\"t\"", "\"\""), "unseal.token", "label"),
        ("by = \"shares\"\nfile = \"a\"", "unseal.file", "remove"),
        ("by = \"passphrase\"\nregion = \"a\"", "unseal.region", "remove"),
        ("by = 'transit'\nkey = 'k'\ntoken_file = 't'", "unseal.endpoint", "URL"),
        (&transit.replace("https", "http"), "unseal.endpoint", "https://"),
        (&format!("{transit}\nmount = '../sys'"), "unseal.mount", "path"),
        (&format!("{transit}\nrole = 'r'"), "unseal.role", "remove"),
        (&format!("{transit}\ntoken = 'hvs.secret'"), "unseal.token = \"…\"", "remove"),
        (&format!("{transit}\ncredentials = 'jwt'"), "unseal.role", "name"),
        ("by = 'awskms'\nkey = 'alias/k'\ncredentials = 'instance'", "unseal.region", "region"),
        ("by = 'awskms'\nkey = 'arn:aws:kms:eu-west-1:1:key/k'", "unseal.credentials_file", "path"),
        (
            "by = 'azurekeyvault'\nkey = 'k'\nendpoint = 'https://v'",
            "unseal.credentials",
            "instance",
        ),
        ("by = 'gcpckms'\nkey = 'k'\ncredentials = 'instance'", "unseal.key", "keyRings"),
    ] {
        let text = parse_unseal(section).unwrap_err().to_string();
        assert!(text.contains(key) && text.contains(fix), "{section}: {text}");
    }
    let both = SAMPLE.replacen("[peer]", "[unseal]\nby = \"passphrase\"\n[peer]", 1);
    assert!(parse(&both).unwrap_err().to_string().contains("node.master_key_file"));
    let none = error_with("master_key_file = \"/etc/conclave/master.key\"", "");
    assert!(none.contains("node.master_key_file") && none.contains("[unseal]"), "{none}");
}

#[test]
fn defaults_are_those_of_the_api_and_of_raft() {
    let config = parse(SAMPLE).unwrap();
    let api = Settings { node_name: "n1".to_owned(), ..Settings::default() };
    assert_eq!(format!("{:?}", config.api_settings().unwrap()), format!("{api:?}"));
    assert_eq!(
        format!("{:?}", config.raft.raft_config(1)),
        format!("{:?}", conclave_raft::Config::new(1))
    );
}

#[test]
fn reload_separates_applied_changes_from_those_that_need_a_restart() {
    let old = parse(SAMPLE).unwrap();
    for (before, after, key, live) in [
        ("# level = \"info\"", "level = \"debug\"", "log.level", true),
        ("# trusted_proxies = []", "trusted_proxies = [\"10.0.0.7\"]", "api.trusted_proxies", true),
        (
            "# proxy_protocol_from = []",
            "proxy_protocol_from = [\"10.0.0.7\"]",
            "api.proxy_protocol_from",
            true,
        ),
        ("# authenticators = []", "authenticators = [\"authn\"]", "api.authenticators", true),
        ("# max_staleness_s = 300", "max_staleness_s = 60", "reads.max_staleness_s", true),
        ("    \"n3.conclave.example.com\",", "", "tls.names", true),
        ("# load_wait_s = 5", "load_wait_s = 7", "policy.load_wait_s", true),
        ("[policy]", "[[audit.output]]\nto = \"stdout\"\n[policy]", "audit.output", true),
        ("# durability = \"os\"", "durability = \"disk\"", "audit.durability", true),
        ("# format = \"text\"", "format = \"json\"", "log.format", false),
        ("# heartbeat_ms = 50", "heartbeat_ms = 40", "raft.heartbeat_ms", false),
        ("0.0.0.0:8443", "0.0.0.0:9443", "api.listen", false),
        ("# forward_writes = false", "forward_writes = true", "reads.forward_writes", false),
        ("/etc/conclave/master.key", "/etc/conclave/other.key", "unseal", false),
    ] {
        let new = parse(&sample_with(before, after)).unwrap();
        let reloaded = old.diff(&new);
        let (this, other) = if live {
            (&reloaded.applied, &reloaded.needs_restart)
        } else {
            (&reloaded.needs_restart, &reloaded.applied)
        };
        assert!(this.len() == 1 && this[0].key == key && other.is_empty(), "{key}: {reloaded:?}");
        assert_ne!(this[0].from, this[0].to);
        // The merged configuration contains exactly the reported changes.
        let merged = old.with_reloadable_values_of(&new);
        assert_eq!(old.diff(&merged).applied, reloaded.applied);
        assert_eq!(old.diff(&merged).needs_restart, []);
        assert_eq!(merged.diff(&new).applied, []);
        assert_eq!(merged.diff(&new).needs_restart, reloaded.needs_restart);
    }
}

#[test]
fn seeds_of_other_versions_are_refused() {
    let error = Seed::parse("{\"version\": 2}").err().unwrap();
    assert!(error.contains("version 2"), "{error}");
    assert!(Seed::parse("{}").is_err());
    assert!(Seed::parse("").is_err());
}

proptest! {
    #[test]
    fn no_text_makes_the_configuration_panic(text in ".{0,400}") {
        prop_assert!(parse(&text).is_err());
    }

    #[test]
    fn no_value_makes_the_configuration_panic(
        line in 0..SAMPLE.lines().count(),
        value in "[ -~]{0,40}",
    ) {
        let garbled: Vec<String> = SAMPLE
            .lines()
            .enumerate()
            .map(|(number, text)| match text.split_once(" = ") {
                Some((key, _)) if number == line => {
                    format!("{} = {value:?}", key.trim_start_matches("# "))
                }
                _ => text.to_owned(),
            })
            .collect();
        // It may be accepted or refused, but must not panic.
        drop(parse(&garbled.join("\n")));
    }

    #[test]
    fn no_command_line_makes_the_parser_panic(words in prop::collection::vec("[ -~]{0,12}", 0..6)) {
        let args = std::iter::once("conclave".to_owned()).chain(words).map(OsString::from);
        drop(conclave::cli::parse(args));
    }

    #[test]
    fn no_text_makes_a_seed_panic(text in "\\PC{0,200}") {
        drop(Seed::parse(&text));
    }

    #[test]
    fn no_text_makes_a_conjurrc_or_netrc_panic(text in DOTFILE_PATTERN) {
        drop(conclave_client::config::conjurrc::Conjurrc::parse(&text));
        let machines = ["https://h/authn".to_owned()];
        drop(conclave_client::config::netrc::find(&text, &machines));
        let without = conclave_client::config::netrc::remove_entries(&text, &machines);
        prop_assert!(without.len() <= text.len());
    }
}

/// Generates text from typical parts of a `.conjurrc` or `.netrc`.
const DOTFILE_PATTERN: &str =
    "(machine|default|macdef|login|password|https://h/authn|#|\"|\\\\| |\t|\n|:|\\PC){0,80}";

#[test]
fn every_command_has_help() {
    for command in [
        vec![],
        vec!["server"],
        vec!["cluster"],
        vec!["cluster", "init"],
        vec!["cluster", "seed"],
        vec!["account", "create"],
        vec!["dev"],
        vec!["login"],
        vec!["policy", "load"],
        vec!["variable", "set"],
    ] {
        let mut args = vec!["conclave"];
        args.extend(&command);
        args.push("--help");
        let error = conclave::cli::parse(args.into_iter().map(OsString::from)).err().unwrap();
        assert_eq!(error.exit_code(), 0, "{command:?}: {error}");
    }
    let error = conclave::cli::parse(["conclave", "frobnicate"].map(OsString::from).into_iter());
    assert_eq!(error.err().unwrap().exit_code(), 2);
}
