//! The section `[api]` of the configuration: the HTTPS API and the servers that authenticators call. Environment
//! variables can override it.

use std::fmt;
use std::net::SocketAddr;
use std::path::PathBuf;

use conclave_api::ProxyProtocol;
use conclave_api_core::settings::{
    Clouds, HealthyRoles, Settings, SettingsError, TOKEN_SECONDS_MAX, UserPasswords,
};
use conclave_domain::id::AccountName;
use conclave_storage::seal::Secret;
use ipnet::IpNet;
use zeroize::Zeroizing;

use super::checker::Checker;
use super::environment::{self, ServerEnvironment};
use super::error::{InvalidValue, invalid};
use super::files::check_certificates;
use super::raw::RawApi;
use super::values::{parse_account, parse_address, parse_network};

/// The system limits socket paths to 108 bytes; the socket first has a longer, temporary name.
const SOCKET_BYTES_MAX: usize = 92;
/// The highest value of a configurable limit.
const LIMIT_MAX: usize = 100_000_000;

/// The HTTPS listener.
#[derive(Debug, Clone)]
#[expect(clippy::struct_excessive_bools, reason = "each is a switch of its own")]
pub struct ApiConfig {
    /// TCP address to bind.
    pub listen: SocketAddr,
    /// URL for clients and other nodes.
    pub url: String,
    /// Networks of proxies whose `X-Forwarded-For` is trusted.
    pub trusted_proxies: Vec<IpNet>,
    /// Load balancers that send the client address by PROXY protocol.
    pub proxy_protocol: ProxyProtocol,
    /// Unix socket on which local programs get tokens without credentials; disabled if `None`.
    pub local_socket: Option<PathBuf>,
    /// TCP address that serves the health checks without TLS; disabled if `None`.
    pub health_listen: Option<SocketAddr>,
    /// The roles in which `/health` reports a node as healthy.
    pub health_ok_for: HealthyRoles,
    /// Authenticators that are always enabled, whatever is set through the API.
    pub authenticators: Vec<String>,
    /// The account of hosts that request certificates from `authn-k8s`; by default, the only account with the service.
    pub account: Option<AccountName>,
    /// Whether host factories are enabled.
    pub host_factories_enabled: bool,
    /// Whether dynamic secrets are enabled.
    pub dynamic_secrets_enabled: bool,
    /// Accounts whose policy can permit roles to get seeds for followers.
    pub seed_accounts: Vec<AccountName>,
    /// Accounts whose policy can permit roles to see the cluster.
    pub cluster_accounts: Vec<AccountName>,
    /// Accounts whose policy can permit roles to change the cluster.
    pub operator_accounts: Vec<AccountName>,
    /// The networks to which authenticators may connect; if empty, all except local ones.
    pub outbound_networks: Vec<IpNet>,
    /// The HTTP proxy for these connections.
    pub outbound_proxy: OutboundProxyConfig,
    /// Endpoints of cloud providers.
    pub clouds: CloudsConfig,
    /// Lifetime of a user's access token, in seconds.
    pub user_token_seconds: u32,
    /// Lifetime of a host's access token, in seconds.
    pub host_token_seconds: u32,
    /// Most requests of one client that wait for a change.
    pub waiting_per_client_max: usize,
    /// Most certificates of one role in the inventory of one CA.
    pub certificates_per_host_max: usize,
    /// Longest chain of groups in groups that a change may create.
    pub group_depth_max: usize,
    /// Whether `authn-ldap` may send passwords without TLS, if a service is configured so.
    pub ldap_plain_allowed: bool,
    /// Whether `authn-jwt` accepts tokens without an issuer claim.
    pub jwt_missing_issuer_ignored: bool,
}

/// The HTTP proxy for outgoing connections.
#[derive(Clone)]
pub struct OutboundProxyConfig {
    /// Its URL, including credentials; `None` for no proxy.
    pub url: Option<Zeroizing<String>>,
    /// Comma list of hosts and networks that are reached without the proxy.
    pub no_proxy: String,
    /// PEM file with the root certificates of the proxy.
    pub ca_file: Option<PathBuf>,
    /// Whether the environment names a proxy of an unsupported type, which is ignored.
    pub is_unsupported: bool,
}

impl OutboundProxyConfig {
    /// Its URL without credentials.
    pub fn redacted_url(&self) -> Option<String> {
        let url = self.url.as_deref()?;
        let (scheme, rest) = url.split_once("://").unwrap_or(("", url));
        let address = rest.rsplit_once('@').map_or(rest, |(_login, address)| address);
        Some(format!("{scheme}://{address}"))
    }
}

impl fmt::Debug for OutboundProxyConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ProxyConfig")
            .field("url", &self.redacted_url())
            .field("except", &self.no_proxy)
            .field("ca_file", &self.ca_file)
            .field("is_ignored", &self.is_unsupported)
            .finish()
    }
}

/// Endpoints of the cloud providers for `authn-iam` and `authn-gcp`.
#[derive(Debug, Clone)]
pub struct CloudsConfig {
    /// Replaces the endpoints of the AWS Security Token Service.
    pub sts_uri: Option<String>,
    /// The issuer of Google's identity tokens.
    pub google_uri: String,
    /// PEM file with the root certificates for both; by default those of the system.
    pub ca_file: Option<PathBuf>,
}

/// Validates the section and the environment variables that override it.
pub(super) fn validate_api(
    raw: RawApi,
    environment: ServerEnvironment,
    checker: &mut Checker<'_>,
) -> Option<ApiConfig> {
    let listen = checker.check(parse_address("api.listen", &raw.listen));
    let url = match (raw.url, listen) {
        (Some(url), _) => checker.check(validate_url(&url)),
        (None, Some(listen)) if listen.ip().is_unspecified() => {
            let fix = "api.listen binds all addresses, so set the https:// URL that clients use";
            checker.check(Err(invalid("api.url", "", fix)))
        }
        (None, listen) => listen.map(|listen| format!("https://{listen}")),
    };
    let health_listen = given(raw.health_listen)
        .and_then(|text| checker.check(parse_address("api.health_listen", &text)));
    if let (Some(health), Some(api)) = (health_listen, listen)
        && health == api
        && health.port() != 0
    {
        let fix = "use a different port from api.listen";
        checker.refuse(&invalid("api.health_listen", health, fix));
    }
    let mut networks = |key, texts: &[String]| {
        checker.check_all(texts.iter().map(|text| parse_network(key, text)))
    };
    let trusted_proxies = networks("api.trusted_proxies", &raw.trusted_proxies);
    let balancers = networks("api.proxy_protocol_from", &raw.proxy_protocol_from);
    let outbound_networks = networks("api.outbound_networks", &raw.outbound_networks);
    let reads_files = checker.purpose.reads_files();
    let has_proxy = environment.proxy.is_some()
        || raw.outbound_proxy.as_deref().is_some_and(|url| !url.trim().is_empty());
    let is_proxy_ca_read = has_proxy && reads_files;
    let defaults = Settings::default();
    let mut token_ttl = |key, seconds: Option<u32>| {
        seconds.and_then(|seconds| checker.check(parse_token_ttl(key, &seconds.to_string())))
    };
    let user_token_seconds = token_ttl("api.user_token_ttl_s", raw.user_token_ttl_s);
    let host_token_seconds = token_ttl("api.host_token_ttl_s", raw.host_token_ttl_s);
    let mut api = ApiConfig {
        user_token_seconds: user_token_seconds.unwrap_or(defaults.user_token_seconds),
        host_token_seconds: host_token_seconds.unwrap_or(defaults.host_token_seconds),
        waiting_per_client_max: limit(
            checker,
            "api.waiting_per_client_max",
            raw.waiting_per_client_max,
        )
        .unwrap_or(defaults.waiting_per_client_max),
        certificates_per_host_max: limit(
            checker,
            "api.certificates_per_host_max",
            raw.certificates_per_host_max,
        )
        .unwrap_or(defaults.certificates_per_host_max),
        group_depth_max: limit(checker, "api.group_depth_max", raw.group_depth_max)
            .unwrap_or(defaults.group_depth_max),
        listen: listen.unwrap_or_else(|| SocketAddr::from(([0; 4], 0))),
        url: url.unwrap_or_default(),
        trusted_proxies,
        proxy_protocol: ProxyProtocol {
            from: balancers,
            optional: raw.proxy_protocol_optional.unwrap_or(false),
        },
        local_socket: given(raw.local_socket)
            .and_then(|text| checker.check(resolve_socket_path(checker, &text))),
        health_listen,
        health_ok_for: raw
            .health_ok_for
            .map_or(HealthyRoles::ALL, |roles| parse_health_roles(&roles, checker)),
        authenticators: raw.authenticators,
        account: given(raw.account)
            .and_then(|name| checker.check(parse_account("api.account", &name))),
        host_factories_enabled: raw.host_factories_enabled.unwrap_or(true),
        dynamic_secrets_enabled: raw.dynamic_secrets_enabled.unwrap_or(true),
        cluster_accounts: checker.check_all(
            raw.cluster_accounts.iter().map(|name| parse_account("api.cluster_accounts", name)),
        ),
        operator_accounts: checker.check_all(
            raw.operator_accounts.iter().map(|name| parse_account("api.operator_accounts", name)),
        ),
        seed_accounts: checker.check_all(
            raw.seed_accounts.iter().map(|name| parse_account("api.seed_accounts", name)),
        ),
        outbound_networks,
        outbound_proxy: OutboundProxyConfig {
            url: given(raw.outbound_proxy)
                .map(Zeroizing::new)
                .and_then(|url| checker.check(validate_proxy_url("api.outbound_proxy", &url))),
            no_proxy: raw.outbound_proxy_except.join(","),
            ca_file: given(raw.outbound_proxy_ca_file).and_then(|path| {
                checker.file(
                    "api.outbound_proxy_ca_file",
                    &path,
                    is_proxy_ca_read,
                    check_certificates,
                )
            }),
            is_unsupported: false,
        },
        clouds: CloudsConfig {
            sts_uri: given(raw.sts_uri)
                .and_then(|uri| checker.check(validate_cloud_uri("api.sts_uri", uri))),
            google_uri: given(raw.google_uri)
                .and_then(|uri| checker.check(validate_cloud_uri("api.google_uri", uri)))
                .unwrap_or_else(|| Clouds::default().google_uri),
            ca_file: given(raw.clouds_ca_file)
                .filter(|_| environment.clouds_ca_file.is_none())
                .and_then(|path| {
                    checker.file("api.clouds_ca_file", &path, reads_files, check_certificates)
                }),
        },
        ldap_plain_allowed: raw.ldap_plain_allowed.unwrap_or(false),
        jwt_missing_issuer_ignored: raw.authn_jwt_ignore_missing_issuer_claim.unwrap_or(false),
    };
    if environment.authenticators.is_none() {
        let names = api.authenticators.iter();
        checker.check_all(names.map(|name| validate_authenticator("api.authenticators", name)));
    }
    apply_environment(&mut api, environment, checker);
    listen.map(|_| api)
}

/// Overrides settings with those of the environment.
fn apply_environment(
    api: &mut ApiConfig,
    environment: ServerEnvironment,
    checker: &mut Checker<'_>,
) {
    if let Some(names) = environment.authenticators {
        let names = names.split(',').map(str::trim).filter(|name| !name.is_empty());
        api.authenticators = names.map(str::to_owned).collect();
        for name in &api.authenticators {
            checker.check_variable(validate_authenticator(environment::AUTHENTICATORS, name));
        }
    }
    if let Some(name) = environment.account {
        api.account = checker.check_variable(parse_account(environment::ACCOUNT, &name));
    }
    let lifetimes = [
        (environment::USER_TOKEN_TTL, environment.user_token_ttl, &mut api.user_token_seconds),
        (environment::HOST_TOKEN_TTL, environment.host_token_ttl, &mut api.host_token_seconds),
    ];
    for (name, text, seconds) in lifetimes {
        let parsed = text.and_then(|text| checker.check_variable(parse_token_ttl(name, &text)));
        *seconds = parsed.unwrap_or(*seconds);
    }
    if let Some(uri) = environment.sts_uri {
        api.clouds.sts_uri = checker.check_variable(validate_cloud_uri(environment::STS_URI, uri));
    }
    if let Some(uri) = environment.google_uri {
        api.clouds.google_uri = checker
            .check_variable(validate_cloud_uri(environment::GOOGLE_URI, uri))
            .unwrap_or_default();
    }
    if let Some(path) = environment.clouds_ca_file {
        if checker.purpose.reads_files() {
            checker.check_variable(check_certificates(environment::CLOUDS_CA_FILE, &path));
        }
        api.clouds.ca_file = Some(path);
    }
    let proxy = &mut api.outbound_proxy;
    if let (None, Some(url)) = (&proxy.url, environment.proxy) {
        // The scheme is optional in this variable.
        let is_whole = url.contains("://");
        let url = if is_whole { url } else { Zeroizing::new(format!("http://{}", *url)) };
        // Ignore unsupported proxies: the variable is meant for other programs as well.
        proxy.url = validate_proxy_url("HTTPS_PROXY", &url).ok();
        proxy.is_unsupported = proxy.url.is_none();
    }
    if proxy.no_proxy.is_empty() {
        proxy.no_proxy = environment.no_proxy.unwrap_or_default();
    }
    let switches = [
        (environment::HOST_FACTORIES, environment.host_factories, &mut api.host_factories_enabled),
        (
            environment::DYNAMIC_SECRETS,
            environment.dynamic_secrets,
            &mut api.dynamic_secrets_enabled,
        ),
        (environment::JWT_ISSUER, environment.jwt_issuer, &mut api.jwt_missing_issuer_ignored),
    ];
    for (name, value, switch) in switches {
        let Some(text) = value.as_deref().map(str::trim) else { continue };
        let value = match text.to_ascii_lowercase().parse() {
            Ok(value) => Ok(value),
            Err(_) => Err(invalid(name, text, "specify true or false")),
        };
        *switch = checker.check_variable(value).unwrap_or_default();
    }
    if let Some(seconds) = environment.exec_timeout {
        checker.check_variable(environment::parse_exec_timeout(&seconds));
    }
    for (name, password) in environment.user_passwords {
        let password = Secret::new(password.as_bytes().to_vec());
        let user_passwords = UserPasswords::new(vec![(name, password)]);
        let settings = Settings { user_passwords, ..Settings::default() };
        checker.check_variable(check_setting("CONJUR_PASSWORD_…", "…", &settings));
    }
}

pub(super) fn parse_token_ttl(key: &'static str, text: &str) -> Result<u32, InvalidValue> {
    let seconds =
        text.trim().parse().ok().filter(|seconds| (1..=TOKEN_SECONDS_MAX).contains(seconds));
    seconds.ok_or_else(|| {
        invalid(key, text, format!("specify a number of seconds from 1 to {TOKEN_SECONDS_MAX}"))
    })
}

fn limit(checker: &mut Checker<'_>, key: &'static str, value: Option<usize>) -> Option<usize> {
    let value = value?;
    let fix = || invalid(key, value, format!("specify a number from 1 to {LIMIT_MAX}"));
    checker.check((1..=LIMIT_MAX).contains(&value).then_some(value).ok_or_else(fix))
}

/// A setting for which an empty string means that it is not set.
fn given(text: Option<String>) -> Option<String> {
    text.filter(|text| !text.trim().is_empty())
}

fn validate_url(url: &str) -> Result<String, InvalidValue> {
    let url = url.trim_end_matches('/').to_owned();
    let host = url.strip_prefix("https://").unwrap_or_default();
    if host.is_empty() || host.contains(char::is_whitespace) {
        return Err(invalid("api.url", url, "specify an https:// URL"));
    }
    Ok(url)
}

fn resolve_socket_path(checker: &Checker<'_>, text: &str) -> Result<PathBuf, InvalidValue> {
    let path = checker.resolve_path("api.local_socket", text)?;
    if path.as_os_str().len() >= SOCKET_BYTES_MAX {
        let fix = format!("use a path of less than {SOCKET_BYTES_MAX} bytes");
        return Err(invalid("api.local_socket", path.display(), fix));
    }
    Ok(path)
}

fn parse_health_roles(names: &[String], checker: &mut Checker<'_>) -> HealthyRoles {
    const KEY: &str = "api.health_ok_for";
    let mut roles = HealthyRoles { leader: false, standby: false, follower: false, passive: false };
    for name in names {
        match name.as_str() {
            "leader" => roles.leader = true,
            "standby" => roles.standby = true,
            "follower" => roles.follower = true,
            "passive" => roles.passive = true,
            other => {
                let fix = "specify \"leader\", \"standby\", \"follower\" or \"passive\"";
                checker.refuse(&invalid(KEY, other, fix));
            }
        }
    }
    if names.is_empty() {
        let fix = "specify at least one of \"leader\", \"standby\", \"follower\" and \"passive\"; \
         otherwise load balancers would never use this node";
        checker.refuse(&invalid(KEY, "[]", fix));
    }
    roles
}

/// Validates the URL of a proxy. The error does not contain the value, which may include a password.
fn validate_proxy_url(key: &'static str, url: &str) -> Result<Zeroizing<String>, InvalidValue> {
    let parsed: Result<http::Uri, _> = url.trim().parse();
    let is_http = parsed.is_ok_and(|uri| {
        matches!(uri.scheme_str(), Some("http" | "https")) && uri.host().is_some()
    });
    if is_http {
        return Ok(Zeroizing::new(url.trim().to_owned()));
    }
    let fix = "specify a URL such as http://proxy.example.com:3128; only http:// and https:// are supported";
    Err(invalid(key, "…", fix))
}

fn validate_cloud_uri(key: &'static str, uri: String) -> Result<String, InvalidValue> {
    let host = uri.strip_prefix("https://").unwrap_or_default();
    if host.is_empty() || host.contains(['?', '#', '@']) || host.chars().any(char::is_whitespace) {
        return Err(invalid(key, uri, "specify an HTTPS URL such as \"https://sts.example.com\""));
    }
    let clouds = Clouds { sts_uri: Some(uri.clone()), ..Clouds::default() };
    check_setting(key, &uri, &Settings { clouds, ..Settings::default() })?;
    Ok(uri)
}

fn validate_authenticator(key: &'static str, name: &str) -> Result<(), InvalidValue> {
    let authenticators = vec![name.to_owned()];
    check_setting(key, name, &Settings { authenticators, ..Settings::default() })
}

/// Lets the HTTP API check one setting; the others have their defaults.
fn check_setting(key: &'static str, value: &str, settings: &Settings) -> Result<(), InvalidValue> {
    settings.check().map_err(|error| {
        let fix = match &error {
            SettingsError::Authenticator { reason: why }
            | SettingsError::Clouds { reason: why } => why.clone(),
            SettingsError::TokenLife { .. }
            | SettingsError::Kubernetes { .. }
            | SettingsError::Proxy { .. }
            | SettingsError::Zero { .. }
            | SettingsError::WeakPassword { .. }
            | SettingsError::EffectivePolicy { .. }
            | SettingsError::Staleness { .. } => error.to_string(),
        };
        invalid(key, value, fix)
    })
}
