//! The settings that members normally have in common, and how those of two nodes differ.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::audit::AuditOutput;
use super::checked::{Config, default_tls};
use super::reload::{keys, list};

/// Sections and keys that describe one machine. All others are compared, including future ones.
const LOCAL: [&str; 11] = [
    "node",
    "unseal",
    "peer",
    "log",
    "backup",
    "api.listen",
    "api.url",
    "api.local_socket",
    "api.health_listen",
    "cluster.leads",
    // Its default depends on the version.
    "cluster.feature_level_max",
];
/// Sections and keys that only a leader applies.
const LEADER_ONLY: [&str; 5] =
    ["tls", "cluster", "history", "audit.retention_days", "audit.archive"];

/// Printable values by dotted key. They are those that a reload reports, so none is secret.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct SharedSettings(BTreeMap<String, String>);

/// A setting in which a joining node differs from the voter that admitted it.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SettingDifference {
    /// The dotted key.
    pub key: String,
    /// The value on the joining node.
    pub local: String,
    /// The value on the voter.
    pub cluster: String,
}

impl SharedSettings {
    pub(crate) fn of(config: &Config) -> Self {
        let shared = keys(config).into_iter().filter(|key| !is_among(key.name, &LOCAL));
        let values = shared.map(|key| (key.name.to_owned(), portable(config, key.name, key.value)));
        Self(values.collect())
    }

    /// Skips keys that only one side has, because the two can run different versions.
    pub(crate) fn differences(self, mut cluster: Self, can_lead: bool) -> Vec<SettingDifference> {
        self.0
            .into_iter()
            .filter(|(key, _)| can_lead || !is_among(key, &LEADER_ONLY))
            .filter_map(|(key, local)| {
                let cluster = cluster.0.remove(&key).filter(|value| *value != local)?;
                Some(SettingDifference { key, local, cluster })
            })
            .collect()
    }
}

fn is_among(key: &str, names: &[&str]) -> bool {
    names.contains(&key) || key.split_once('.').is_some_and(|(section, _)| names.contains(&section))
}

/// A value without what normally differs between machines: paths of files, and the node's own host names.
fn portable(config: &Config, key: &str, value: String) -> String {
    match key {
        "tls.names" => {
            let own = default_tls(&config.peer.advertise, &config.api.url).names;
            sorted(config.tls.names.iter().filter(|name| !own.contains(name)).cloned())
        }
        "audit.output" => sorted(config.audit.outputs.iter().map(|output| match output {
            AuditOutput::Stdout => "stdout".to_owned(),
            AuditOutput::File(_) => "file".to_owned(),
            AuditOutput::Syslog(syslog) => format!("syslog {}", syslog.address),
        })),
        _ if matches!(key.rsplit(['.', '_']).next(), Some("file" | "files")) => {
            if value == "\"\"" { "not set" } else { "set" }.to_owned()
        }
        _ => value,
    }
}

fn sorted(values: impl Iterator<Item = String>) -> String {
    let mut values: Vec<_> = values.collect();
    values.sort();
    list(&values)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `more` continues the section `[api]`.
    fn settings(name: &str, more: &str) -> SharedSettings {
        let dir = tempfile::tempdir().unwrap();
        let text = format!(
            "[node]\nname = '{name}'\ndata = 'data'\nmaster_key_file = 'key'\n\
             [peer]\nlisten = '127.0.0.1:1'\nadvertise = '{name}.test:1'\n\
             [api]\nlisten = '127.0.0.1:2'\nurl = 'https://{name}.test:2'\n{more}"
        );
        let path = dir.path().join("conclave.toml");
        std::fs::write(&path, text).unwrap();
        SharedSettings::of(&Config::load(&path).unwrap())
    }

    #[test]
    fn own_names_and_paths_are_not_differences() {
        let more = "clouds_ca_file = 'ca.pem'\n[[audit.output]]\nto = 'file'\npath = 'audit.log'";
        assert_eq!(settings("a", more).differences(settings("b", more), true), []);
    }

    #[test]
    fn followers_skip_what_only_a_leader_applies() {
        let differing = |can_lead| {
            let cluster = settings("b", "clouds_ca_file = 'ca.pem'\n[tls]\nnames = ['lb.test']");
            let found = settings("a", "").differences(cluster, can_lead);
            found.into_iter().map(|difference| difference.key).collect::<Vec<_>>()
        };
        assert_eq!(differing(true), ["api.clouds_ca_file", "tls.names"]);
        assert_eq!(differing(false), ["api.clouds_ca_file"]);
    }

    #[test]
    fn keys_of_other_versions_are_skipped() {
        let cluster = serde_json::from_str(r#"{"future.key": "1"}"#).unwrap();
        assert_eq!(settings("a", "").differences(cluster, true), []);
    }

    #[test]
    fn proxy_password_is_not_sent() {
        let shared = settings("a", "outbound_proxy = 'http://user:hunter2@proxy.test:3128'");
        let sent = serde_json::to_string(&shared).unwrap();
        assert!(sent.contains("proxy.test") && !sent.contains("hunter2"), "{sent}");
    }
}
