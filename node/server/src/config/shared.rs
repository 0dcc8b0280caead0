//! The settings that members normally have in common, and how those of a joining node differ.

use std::collections::BTreeMap;

use conclave_operations::settings::Source;
use serde::{Deserialize, Serialize};

use super::audit::AuditOutput;
use super::checked::{Config, find_setting, settings};
use super::cluster::default_tls;
use super::declaration::{Scope, Setting, to_toml};

/// Printable values by dotted key; none is secret.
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
    /// Omits what the cluster has stored, which will apply to the other node too.
    pub(crate) fn of(config: &Config) -> Self {
        let shared = settings().filter(|setting| {
            setting.scope != Scope::Machine
                && !setting.key.starts_with("backup.")
                && config.source_of(setting.key) != Source::Stored
        });
        let outputs = sorted(config.audit_outputs.iter().map(|output| match output {
            AuditOutput::Stdout => "stdout".to_owned(),
            AuditOutput::File(_) => "file".to_owned(),
            AuditOutput::Syslog(syslog) => format!("syslog {}", syslog.address),
        }));
        let values = shared.map(|setting| (setting.key.to_owned(), portable(config, setting)));
        Self(values.chain([("audit.output".to_owned(), outputs)]).collect())
    }

    /// Skips keys that only one side has, because the two can run different versions.
    pub(crate) fn differences(self, mut cluster: Self, can_lead: bool) -> Vec<SettingDifference> {
        self.0
            .into_iter()
            .filter(|(key, _)| {
                can_lead || find_setting(key).is_none_or(|setting| setting.scope != Scope::Leader)
            })
            .filter_map(|(key, local)| {
                let cluster = cluster.0.remove(&key).filter(|value| *value != local)?;
                Some(SettingDifference { key, local, cluster })
            })
            .collect()
    }
}

/// A value without what normally differs between machines: paths of files, and the node's own host names.
fn portable(config: &Config, setting: &Setting) -> String {
    let value = config.value_of(setting.key);
    if setting.key == "tls.names" {
        let own = default_tls(&config.peer.advertise, &config.api.url).names;
        sorted(config.tls.names.iter().filter(|name| !own.contains(name)).cloned())
    } else if setting.key.ends_with("_file") {
        if value == "" { "not set" } else { "set" }.to_owned()
    } else {
        setting.show(value)
    }
}

fn sorted(values: impl Iterator<Item = String>) -> String {
    let mut values: Vec<_> = values.collect();
    values.sort();
    to_toml(&values.into())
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
