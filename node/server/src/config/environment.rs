//! The environment variables of the server and of the operator's commands.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use conclave_common::environment::{path_var, text_var};
use zeroize::Zeroizing;

use super::error::{InvalidValue, invalid};

/// The directories of programs, as in `PATH`.
pub fn program_path() -> OsString {
    std::env::var_os("PATH").unwrap_or_default()
}

/// Whether systemd runs this process as a service.
pub fn is_systemd_service() -> bool {
    path_var("NOTIFY_SOCKET").is_some()
}

/// The directory of credentials that systemd has created for this process.
pub fn credentials_dir() -> Option<PathBuf> {
    path_var("CREDENTIALS_DIRECTORY")
}

/// The number of an open file descriptor, from a variable that the configuration names.
pub fn descriptor_number(variable: &str) -> Option<String> {
    text_var(variable)
}

/// Defaults for `authn-ldap` services with incomplete settings in their policy.
pub struct LdapEnvironment {
    /// `LDAP_URI`.
    pub uri: Option<String>,
    /// `LDAP_BASE`.
    pub base: Option<String>,
    /// `LDAP_BINDDN`.
    pub bind_dn: Option<String>,
    /// `LDAP_BINDPW`.
    pub bind_password: Option<Zeroizing<String>>,
    /// `LDAP_FILTER`.
    pub filter: Option<String>,
}

impl LdapEnvironment {
    /// Reads the variables.
    pub fn read() -> Self {
        Self {
            uri: text_var("LDAP_URI"),
            base: text_var("LDAP_BASE"),
            bind_dn: text_var("LDAP_BINDDN"),
            bind_password: text_var("LDAP_BINDPW").map(Zeroizing::new),
            filter: text_var("LDAP_FILTER"),
        }
    }
}

/// The variables that Kubernetes sets in its pods, and Conjur's settings for Kubernetes.
pub struct KubernetesEnvironment {
    /// URL of the Kubernetes API, from `KUBERNETES_SERVICE_HOST` and `KUBERNETES_SERVICE_PORT`.
    pub api_url: Option<String>,
    /// [`EXEC_TIMEOUT`], in seconds.
    pub exec_timeout: Option<String>,
}

/// Time limit for a command in a pod, in seconds.
pub const EXEC_TIMEOUT: &str = "KUBE_EXEC_COMMAND_TIMEOUT";

/// Parses the value of [`EXEC_TIMEOUT`].
///
/// # Errors
/// How to fix it.
pub fn parse_exec_timeout(seconds: &str) -> Result<Duration, InvalidValue> {
    match seconds.parse() {
        Ok(seconds @ 1..=60) => Ok(Duration::from_secs(seconds)),
        _ => Err(invalid(EXEC_TIMEOUT, seconds, "specify a number of seconds from 1 to 60")),
    }
}

impl KubernetesEnvironment {
    /// Reads the variables.
    pub fn read() -> Self {
        let host = text_var("KUBERNETES_SERVICE_HOST");
        let port = text_var("KUBERNETES_SERVICE_PORT");
        Self {
            api_url: host.map(|host| kubernetes_url(&host, port.as_deref())),
            exec_timeout: text_var(EXEC_TIMEOUT),
        }
    }
}

/// The URL of the Kubernetes API.
fn kubernetes_url(host: &str, port: Option<&str>) -> String {
    let port = port.unwrap_or("443");
    let is_v6 = host.parse::<std::net::Ipv6Addr>().is_ok();
    if is_v6 { format!("https://[{host}]:{port}") } else { format!("https://{host}:{port}") }
}

/// Overrides `connect.account`.
pub const CONNECT_ACCOUNT: &str = "CONCLAVE_CONNECT_ACCOUNT";

/// The variables that affect a configuration; most have the names that Conjur uses.
#[derive(Clone, Default)]
pub struct ServerEnvironment(BTreeMap<String, Zeroizing<String>>);

impl ServerEnvironment {
    /// Reads the variables of this process.
    pub fn read() -> Self {
        let variables = std::env::vars_os().filter_map(|(name, value)| {
            let (name, value) =
                (name.into_string().ok()?, Zeroizing::new(value.into_string().ok()?));
            let is_used =
                ["CONJUR_", "CONCLAVE_", EXEC_TIMEOUT].iter().any(|start| name.starts_with(start))
                    || name.to_ascii_uppercase().ends_with("_PROXY");
            (is_used && !value.is_empty()).then_some((name, value))
        });
        Self(variables.collect())
    }

    /// Adds a variable.
    #[must_use]
    pub fn with(mut self, name: &str, value: &str) -> Self {
        self.0.insert(name.to_owned(), value.to_owned().into());
        self
    }

    /// The value of a variable, unless it is empty.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(|value| value.as_str())
    }

    pub(super) fn proxy(&self) -> Option<&str> {
        self.get("HTTPS_PROXY").or_else(|| self.get("https_proxy"))
    }

    pub(super) fn no_proxy(&self) -> Option<&str> {
        self.get("NO_PROXY").or_else(|| self.get("no_proxy"))
    }

    /// Initial passwords for new users: the user names after `CONJUR_PASSWORD_`, and the values.
    pub fn user_passwords(&self) -> impl Iterator<Item = (&str, &str)> {
        let all = self.0.iter().filter_map(|(name, value)| {
            Some((name.strip_prefix("CONJUR_PASSWORD_")?, value.as_str()))
        });
        all.filter(|(name, _)| !name.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kubernetes_url_brackets_ipv6_addresses_and_defaults_to_port_443() {
        assert_eq!(kubernetes_url("10.96.0.1", Some("443")), "https://10.96.0.1:443");
        assert_eq!(kubernetes_url("fd00::1", Some("6443")), "https://[fd00::1]:6443");
        assert_eq!(kubernetes_url("api.example", None), "https://api.example:443");
    }
}
