//! The section `[api]`: the HTTPS API, and the servers that authenticators call.

use std::fmt;
use std::net::SocketAddr;
use std::path::PathBuf;

use conclave_api::ProxyProtocol;
use conclave_api_core::settings::{Clouds, HealthyRoles, Settings, SettingsError, UserPasswords};
use conclave_domain::types::id::AccountName;
use conclave_storage::seal::Secret;
use ipnet::IpNet;
use serde_json::Value;
use zeroize::Zeroizing;

use super::checker::Checker;
use super::declaration::{EMPTY, Scope, section};
use super::environment;
use super::error::invalid;
use super::files::check_certificates;
use super::given::{
    Given, Parsed, Wrong, account, address, flag, network, path, string, token_lifetime, url,
};

/// The system limits socket paths to 108 bytes; the socket first has a longer, temporary name.
const SOCKET_BYTES_MAX: usize = 92;
/// The highest value of a configurable limit.
const LIMIT_MAX: usize = 100_000_000;
const ROLES: [&str; 4] = ["leader", "standby", "follower", "passive"];

section! {
    /// These settings control the HTTPS API and the outbound connections of authenticators.
    ApiConfig = "api", Always {
        /// The IP address and TCP port on which to listen for clients. This setting is required.
        listen: SocketAddr = "listen".sample("0.0.0.0:8443"), address;

        /// The HTTPS URL that clients use to connect to this node. By default it is derived from `api.listen`. It is
        /// required if that is a wildcard address.
        url: String = "url".sample("https://n1.conclave.example.com:8443"),
            |it| Ok(it.if_set(url)?.unwrap_or_default());

        /// The IP addresses or CIDR ranges of load balancers that terminate TLS. The node trusts the `X-Forwarded-For`
        /// header only from these addresses. Loopback addresses are not trusted unless they are listed.
        trusted_proxies: Vec<IpNet> = "trusted_proxies".default(EMPTY).scope(Scope::Fallback).socket_only(),
            |it| it.list(network);

        /// The IP addresses or CIDR ranges of load balancers that pass TLS through and report the client address with
        /// version 2 of the PROXY protocol (`send-proxy-v2` in HAProxy). Connections from these addresses must start
        /// with a PROXY header.
        proxy_protocol_from: Vec<IpNet> = "proxy_protocol_from".default(EMPTY).scope(Scope::Fallback).socket_only(),
            |it| it.list(network);

        /// If true, connections from the addresses in `api.proxy_protocol_from` are also accepted without a PROXY
        /// header. Use this while you reconfigure a load balancer, or if other clients share its address.
        proxy_protocol_optional: bool = "proxy_protocol_optional".default(false).scope(Scope::Fallback).socket_only(), flag;

        /// The path of a Unix socket for local authentication, such as `"/run/conclave/authn-local.sock"`. Any process
        /// that can open the socket can obtain an access token for any role, so it is created with mode 0600. An empty
        /// value disables the socket.
        local_socket: Option<PathBuf> = "local_socket".default(""), |it| it.optional(socket_path);

        /// The address of a plain HTTP listener for load balancers that cannot use TLS for health checks, such as
        /// `"0.0.0.0:8444"`. It serves only `/health`, `/health/live`, `/health/ready` and `/health/leader`. An empty
        /// value disables the listener.
        health_listen: Option<SocketAddr> = "health_listen".default(""), |it| it.optional(address);

        /// The address of a plain HTTP listener for clients that check certificate revocation, such as
        /// `"0.0.0.0:8080"`. It serves only the certificate revocation lists (CRLs) and CA certificates below `/ca`,
        /// and ignores credentials. An empty value disables the listener.
        crl_listen: Option<SocketAddr> = "crl_listen".default(""), |it| it.optional(address);

        /// The cluster roles in which a healthy node returns 200 from `/health`. In any other role it returns 502. Set
        /// this to `["leader"]` to have a load balancer send requests only to the leader.
        health_ok_for: HealthyRoles = "health_ok_for".default(ROLES).scope(Scope::Node).reloadable(), healthy_roles;

        /// The authenticators that are always enabled, such as `"authn-jwt/ci"`. They cannot be disabled through the
        /// API.
        authenticators: Vec<String> = "authenticators"
            .default(EMPTY).scope(Scope::Cluster).variable("CONJUR_AUTHENTICATORS"),
            |it| it.list(authenticator);

        /// The account of the hosts that request client certificates from `authn-k8s`. Set it if several accounts
        /// define the same service.
        account: Option<AccountName> = "account".default("").scope(Scope::Cluster).variable("CONJUR_ACCOUNT"),
            |it| it.optional(account);

        /// Whether hosts can enroll with host factory tokens.
        host_factories_enabled: bool = "host_factories_enabled"
            .default(true).scope(Scope::Cluster).variable("CONJUR_HOST_FACTORIES_ENABLED"),
            flag;

        /// Whether dynamic secrets and their issuers are enabled.
        dynamic_secrets_enabled: bool = "dynamic_secrets_enabled"
            .default(true).scope(Scope::Cluster).variable("CONJUR_FEATURE_DYNAMIC_SECRETS_ENABLED"),
            flag;

        /// The accounts whose roles can request follower seeds over HTTPS. A role also needs the `execute` privilege on
        /// the webservice `conjur/seed-generation`. A follower receives the data of every account, so list only
        /// accounts that you trust with all of it.
        seed_accounts: Vec<AccountName> = "seed_accounts".default(EMPTY).scope(Scope::Cluster).socket_only(),
            |it| it.list(account);

        /// The accounts whose roles can view the cluster's members and certificates over HTTPS and in the web console.
        /// A role also needs the `read` privilege on the webservice `conjur/cluster`. If the list is empty, access is
        /// allowed only while the cluster has a single account.
        cluster_accounts: Vec<AccountName> = "cluster_accounts".default(EMPTY).scope(Scope::Cluster),
            |it| it.list(account);

        /// The accounts whose roles can change the cluster over HTTPS. A role also needs the `update` privilege on the
        /// webservice `conjur/cluster`. Such a role can remove members and shorten the retention of every account's
        /// audit records, so list only accounts that you trust with that.
        operator_accounts: Vec<AccountName> = "operator_accounts".default(EMPTY).scope(Scope::Node).reloadable(),
            |it| it.list(account);

        /// The lifetime of a user's access token, from 1 to 18000 seconds. Rotating an API key does not revoke tokens
        /// that have already been issued.
        user_token_seconds: u32 = "user_token_ttl_s"
            .default(480).scope(Scope::Cluster).variable("CONJUR_USER_AUTHORIZATION_TOKEN_TTL"),
            token_lifetime;

        /// The lifetime of a host's access token, from 1 to 18000 seconds.
        host_token_seconds: u32 = "host_token_ttl_s"
            .default(480).scope(Scope::Cluster).variable("CONJUR_HOST_AUTHORIZATION_TOKEN_TTL"),
            token_lifetime;

        /// The maximum number of blocking queries that one role at one address can have open on this node.
        waiting_per_client_max: usize = "waiting_per_client_max".default(4096).scope(Scope::Node),
            |it| it.within(1..=LIMIT_MAX);

        /// The maximum number of certificates that one role can have in the inventory of one certificate authority
        /// (CA).
        certificates_per_host_max: usize = "certificates_per_host_max".default(250_000).scope(Scope::Cluster),
            |it| it.within(1..=LIMIT_MAX);

        /// The maximum nesting depth of groups and layers. Existing memberships are not affected.
        group_depth_max: usize = "group_depth_max".default(100).scope(Scope::Cluster), |it| it.within(1..=LIMIT_MAX);

        /// The networks to which the node can connect when a policy specifies a server, such as a token issuer or an
        /// LDAP directory. Entries are CIDR ranges, such as `"10.20.0.0/16"`. If the list is empty, all addresses are
        /// allowed except local ones, such as loopback and link-local addresses.
        outbound_networks: Vec<IpNet> = "outbound_networks".default(EMPTY).scope(Scope::Node), |it| it.list(network);

        /// The proxy for the HTTP requests of authenticators, and of an edge to its cluster, such as
        /// `"http://name:password@proxy.example.com:3128"`.
        /// The proxy resolves host names, and is never used to reach the local machine. If the value is empty,
        /// `HTTPS_PROXY` is used.
        outbound_proxy: Option<ProxyUrl> = "outbound_proxy".default("").scope(Scope::Node).mask(mask_proxy),
            |it| it.optional(proxy_url);

        /// The domains, IP addresses and CIDR ranges that bypass the proxy. A domain also matches its subdomains. If
        /// the list is empty, `NO_PROXY` is used.
        outbound_proxy_except: Vec<String> = "outbound_proxy_except".default(EMPTY).scope(Scope::Node),
            |it| it.list(string);

        /// A PEM file with the CA certificates of a proxy that uses HTTPS or inspects TLS traffic.
        outbound_proxy_ca_file: Option<PathBuf> = "outbound_proxy_ca_file".default("").scope(Scope::Node),
            |it| it.optional(path);

        /// A private endpoint of the AWS Security Token Service for `authn-iam` and AWS issuers, such as
        /// `"https://vpce-0123.sts.eu-central-1.vpce.amazonaws.com"`. If the value is empty, the node uses the endpoint
        /// for which the client signed its request, or that of the region in `dynamic/region`.
        sts_uri: Option<String> = "sts_uri".default("").scope(Scope::Node).variable("CONCLAVE_STS_URI"),
            |it| it.optional(cloud_uri);

        /// The issuer of the identity tokens that `authn-gcp` accepts.
        google_uri: String = "google_uri"
            .default(Clouds::default().google_uri).scope(Scope::Node).variable("CONCLAVE_GOOGLE_URI"),
            |it| Ok(it.optional(cloud_uri)?.unwrap_or_else(|| Clouds::default().google_uri));

        /// A PEM file with the CA certificates used to verify the AWS and Google endpoints. If the value is empty, the
        /// system trust store is used.
        clouds_ca_file: Option<PathBuf> = "clouds_ca_file"
            .default("").scope(Scope::Node).variable("CONCLAVE_CLOUDS_CA_FILE"),
            |it| it.optional(certificates_file);

        /// If true, an `authn-ldap` service can set `connect_type` to `plain`, which sends passwords without TLS.
        ldap_plain_allowed: bool = "ldap_plain_allowed".default(false).scope(Scope::Cluster), flag;

        /// If true, `authn-jwt` accepts tokens that have no `iss` claim.
        jwt_missing_issuer_ignored: bool = "authn_jwt_ignore_missing_issuer_claim"
            .default(false).scope(Scope::Cluster).variable("CONJUR_AUTHN_JWT_IGNORE_MISSING_ISSUER_CLAIM"),
            flag;
    }
}

impl ApiConfig {
    /// The load balancers that send the client's address.
    pub fn proxy_protocol(&self) -> ProxyProtocol {
        ProxyProtocol {
            from: self.proxy_protocol_from.clone(),
            optional: self.proxy_protocol_optional,
        }
    }
}

/// The URL of an HTTP proxy, which may include a password.
#[derive(Clone)]
pub struct ProxyUrl(pub Zeroizing<String>);

impl ProxyUrl {
    fn parse(url: &str) -> Option<Self> {
        let parsed: http::Uri = url.trim().parse().ok()?;
        let is_http =
            matches!(parsed.scheme_str(), Some("http" | "https")) && parsed.host().is_some();
        is_http.then(|| Self(url.trim().to_owned().into()))
    }
}

impl fmt::Debug for ProxyUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        without_login(&self.0).fmt(f)
    }
}

fn without_login(url: &str) -> String {
    let Some((start, address)) = url.rsplit_once('@') else { return url.to_owned() };
    format!("{}://{address}", start.split_once("://").map_or("", |(scheme, _)| scheme))
}

fn mask_proxy(value: &Value) -> String {
    format!("{:?}", without_login(value.as_str().unwrap_or_default()))
}

pub(super) fn read_api(checker: &mut Checker<'_>) -> Option<ApiConfig> {
    check_variables(checker);
    let mut api = ApiConfig::read(checker)?;
    if api.url.is_empty() {
        if api.listen.ip().is_unspecified() && !checker.has_error("api.url") {
            let fix = "api.listen binds all addresses, so set the https:// URL that clients use";
            checker.refuse(invalid("api.url", "", fix));
        }
        api.url = format!("https://{}", api.listen);
    }
    if api.health_listen == Some(api.listen) && api.listen.port() != 0 {
        checker.refuse(invalid(
            "api.health_listen",
            api.listen,
            "use a different port from api.listen",
        ));
    }
    let is_taken = |crl: &SocketAddr| {
        crl.port() != 0 && (*crl == api.listen || Some(*crl) == api.health_listen)
    };
    if let Some(taken) = api.crl_listen.filter(is_taken) {
        let fix = "use a different port from api.listen and api.health_listen";
        checker.refuse(invalid("api.crl_listen", taken, fix));
    }
    // Other programs share the proxy variables, so the file overrides them, and an unsupported proxy is ignored.
    let environment = &checker.sources.environment;
    if let (None, Some(url)) = (&api.outbound_proxy, environment.proxy()) {
        let scheme = if url.contains("://") { "" } else { "http://" };
        api.outbound_proxy = ProxyUrl::parse(&Zeroizing::new(format!("{scheme}{url}")));
    }
    if api.outbound_proxy_except.is_empty() {
        api.outbound_proxy_except.extend(environment.no_proxy().map(str::to_owned));
    }
    if let (Some(_), Some(file)) = (&api.outbound_proxy, &api.outbound_proxy_ca_file)
        && checker.purpose.reads_files()
    {
        checker.check(check_certificates("api.outbound_proxy_ca_file", file));
    }
    Some(api)
}

/// Checks the variables that correspond to no setting.
fn check_variables(checker: &mut Checker<'_>) {
    let environment = checker.sources.environment.clone();
    if let Some(seconds) = environment.get(environment::EXEC_TIMEOUT) {
        checker.check(environment::parse_exec_timeout(seconds));
    }
    for (name, password) in environment.user_passwords() {
        let password = Secret::new(password.as_bytes().to_vec());
        let user_passwords = UserPasswords::new(vec![(name.to_owned(), password)]);
        let result = check_with_api(&Settings { user_passwords, ..Settings::default() });
        checker.check(result.map_err(|fix| invalid("CONJUR_PASSWORD_…", "…", fix)));
    }
}

fn socket_path(it: Given<'_>) -> Parsed<PathBuf> {
    let path = path(it)?;
    if path.as_os_str().len() >= SOCKET_BYTES_MAX {
        let fix = format!("use a path of less than {SOCKET_BYTES_MAX} bytes");
        return Err(Wrong { value: Some(path.display().to_string()), fix });
    }
    Ok(path)
}

fn healthy_roles(it: Given<'_>) -> Parsed<HealthyRoles> {
    let named = it.list(|role| role.one_of(&ROLES.map(|name| (name, name))))?;
    if named.is_empty() {
        let fix = "specify at least one of \"leader\", \"standby\", \"follower\" and \"passive\"; \
         otherwise load balancers would never use this node";
        return Err(it.refuse(fix));
    }
    let [leader, standby, follower, passive] = ROLES.map(|role| named.contains(&role));
    Ok(HealthyRoles { leader, standby, follower, passive })
}

fn proxy_url(it: Given<'_>) -> Parsed<ProxyUrl> {
    let fix = "specify a URL such as http://proxy.example.com:3128; only http:// and https:// are supported";
    ProxyUrl::parse(it.text()?)
        .ok_or_else(|| Wrong { value: Some("…".to_owned()), fix: fix.to_owned() })
}

fn cloud_uri(it: Given<'_>) -> Parsed<String> {
    let is_https = |uri: &str| {
        let host = uri.strip_prefix("https://").unwrap_or_default();
        !host.is_empty() && !host.contains(['?', '#', '@']) && !host.contains(char::is_whitespace)
    };
    let uri = it.matching(is_https, "specify an HTTPS URL such as \"https://sts.example.com\"")?;
    let clouds = Clouds { sts_uri: Some(uri.clone()), ..Clouds::default() };
    check_with_api(&Settings { clouds, ..Settings::default() }).map_err(|fix| it.refuse(fix))?;
    Ok(uri)
}

fn certificates_file(it: Given<'_>) -> Parsed<PathBuf> {
    let path = path(it)?;
    if it.purpose.reads_files() {
        check_certificates("", &path)?;
    }
    Ok(path)
}

fn authenticator(it: Given<'_>) -> Parsed<String> {
    let name = string(it)?;
    let settings = Settings { authenticators: vec![name.clone()], ..Settings::default() };
    check_with_api(&settings).map_err(|fix| it.refuse(fix))?;
    Ok(name)
}

/// Lets the HTTP API check one setting; the others have their defaults.
fn check_with_api(settings: &Settings) -> Result<(), String> {
    settings.check().map_err(|error| {
        let (SettingsError::Authenticator { reason } | SettingsError::Clouds { reason }) = error
        else {
            return error.to_string();
        };
        reason
    })
}
