//! The environment variables of the server and of the operator's commands.

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use conclave_common::environment::{path_var, text_var};
use zeroize::Zeroizing;

use super::error::{InvalidValue, invalid};

/// The configuration file that `CONCLAVE_CONFIG` names.
pub fn config_file() -> Option<PathBuf> {
    path_var("CONCLAVE_CONFIG")
}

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

/// Prefix of variables with the initial password of a user.
const USER_PASSWORD: &str = "CONJUR_PASSWORD_";

/// Initial passwords for new users: the user names after `CONJUR_PASSWORD_`, and the values.
pub fn user_passwords() -> Vec<(String, Zeroizing<String>)> {
    let all = std::env::vars_os();
    all.filter_map(|(name, value)| {
        let name = name.into_string().ok()?.strip_prefix(USER_PASSWORD)?.to_owned();
        let value = Zeroizing::new(value.into_string().ok()?);
        (!name.is_empty() && !value.is_empty()).then_some((name, value))
    })
    .collect()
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
            api_url: host.zip(port).map(|(host, port)| kubernetes_url(&host, &port)),
            exec_timeout: text_var(EXEC_TIMEOUT),
        }
    }
}

/// The URL of the Kubernetes API.
fn kubernetes_url(host: &str, port: &str) -> String {
    let is_v6 = host.parse::<std::net::Ipv6Addr>().is_ok();
    if is_v6 { format!("https://[{host}]:{port}") } else { format!("https://{host}:{port}") }
}

/// Overrides `api.authenticators`, as a comma list.
pub const AUTHENTICATORS: &str = "CONJUR_AUTHENTICATORS";
/// Overrides `api.account`.
pub const ACCOUNT: &str = "CONJUR_ACCOUNT";
/// Overrides `connect.account`.
pub const CONNECT_ACCOUNT: &str = "CONCLAVE_CONNECT_ACCOUNT";
/// Overrides `acme.dns_server`.
pub const ACME_DNS_SERVER: &str = "CONCLAVE_ACME_DNS_SERVER";
/// Overrides `api.host_factories_enabled`.
pub const HOST_FACTORIES: &str = "CONJUR_HOST_FACTORIES_ENABLED";
/// Overrides `api.dynamic_secrets_enabled`.
pub const DYNAMIC_SECRETS: &str = "CONJUR_FEATURE_DYNAMIC_SECRETS_ENABLED";
/// Overrides `api.authn_jwt_ignore_missing_issuer_claim`.
pub const JWT_ISSUER: &str = "CONJUR_AUTHN_JWT_IGNORE_MISSING_ISSUER_CLAIM";
/// Overrides `api.user_token_ttl_s`.
pub const USER_TOKEN_TTL: &str = "CONJUR_USER_AUTHORIZATION_TOKEN_TTL";
/// Overrides `api.host_token_ttl_s`.
pub const HOST_TOKEN_TTL: &str = "CONJUR_HOST_AUTHORIZATION_TOKEN_TTL";
/// Overrides `api.sts_uri`.
pub const STS_URI: &str = "CONCLAVE_STS_URI";
/// Overrides `api.google_uri`.
pub const GOOGLE_URI: &str = "CONCLAVE_GOOGLE_URI";
/// Overrides `api.clouds_ca_file`.
pub const CLOUDS_CA_FILE: &str = "CONCLAVE_CLOUDS_CA_FILE";

/// The environment variables of the server; most have the names that Conjur uses. They override the configuration
/// file, except for the proxy variables, which other programs share.
#[derive(Default)]
pub struct ServerEnvironment {
    /// [`AUTHENTICATORS`].
    pub authenticators: Option<String>,
    /// [`ACCOUNT`].
    pub account: Option<String>,
    /// [`HOST_FACTORIES`].
    pub host_factories: Option<String>,
    /// [`DYNAMIC_SECRETS`].
    pub dynamic_secrets: Option<String>,
    /// [`JWT_ISSUER`].
    pub jwt_issuer: Option<String>,
    /// [`USER_TOKEN_TTL`].
    pub user_token_ttl: Option<String>,
    /// [`HOST_TOKEN_TTL`].
    pub host_token_ttl: Option<String>,
    /// [`STS_URI`].
    pub sts_uri: Option<String>,
    /// [`GOOGLE_URI`].
    pub google_uri: Option<String>,
    /// [`CLOUDS_CA_FILE`].
    pub clouds_ca_file: Option<PathBuf>,
    /// `HTTPS_PROXY` or `https_proxy`.
    pub proxy: Option<Zeroizing<String>>,
    /// `NO_PROXY` or `no_proxy`.
    pub no_proxy: Option<String>,
    /// [`CONNECT_ACCOUNT`].
    pub connect_account: Option<String>,
    /// [`ACME_DNS_SERVER`].
    pub acme_dns_server: Option<String>,
    /// [`EXEC_TIMEOUT`].
    pub exec_timeout: Option<String>,
    /// As from [`user_passwords`].
    pub user_passwords: Vec<(String, Zeroizing<String>)>,
}

impl ServerEnvironment {
    /// Reads the variables.
    pub fn read() -> Self {
        Self {
            authenticators: text_var(AUTHENTICATORS),
            account: text_var(ACCOUNT),
            host_factories: text_var(HOST_FACTORIES),
            dynamic_secrets: text_var(DYNAMIC_SECRETS),
            jwt_issuer: text_var(JWT_ISSUER),
            user_token_ttl: text_var(USER_TOKEN_TTL),
            host_token_ttl: text_var(HOST_TOKEN_TTL),
            sts_uri: text_var(STS_URI),
            google_uri: text_var(GOOGLE_URI),
            clouds_ca_file: path_var(CLOUDS_CA_FILE),
            proxy: text_var("HTTPS_PROXY").or_else(|| text_var("https_proxy")).map(Zeroizing::new),
            no_proxy: text_var("NO_PROXY").or_else(|| text_var("no_proxy")),
            connect_account: text_var(CONNECT_ACCOUNT),
            acme_dns_server: text_var(ACME_DNS_SERVER),
            exec_timeout: text_var(EXEC_TIMEOUT),
            user_passwords: user_passwords(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kubernetes_url_brackets_ipv6_addresses() {
        assert_eq!(kubernetes_url("10.96.0.1", "443"), "https://10.96.0.1:443");
        assert_eq!(kubernetes_url("fd00::1", "6443"), "https://[fd00::1]:6443");
        assert_eq!(kubernetes_url("api.example", "443"), "https://api.example:443");
    }
}
