//! The settings of the HTTP API, with their defaults and one check over all of them.

use std::fmt;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use conclave_domain::types::id::{AccountName, ResourceKind, RoleId};
use conclave_policy::PolicyRules;
use conclave_policy::effective::RenderLimits;
use ipnet::IpNet;
use zeroize::Zeroizing;

use crate::authenticator_names::validate_name;
use crate::credentials::passwords::is_strong_password;
pub use conclave_outbound::client::proxy::OutboundProxy;
use conclave_outbound::client::target::{Target, parse_ca_certs};

use crate::ports::{RaftRole, Secret};

/// Settings of the HTTP API. Durations and sizes are inclusive limits.
#[derive(Debug, Clone)]
#[expect(clippy::struct_excessive_bools, reason = "each is a switch of its own")]
pub struct Settings {
    /// Version that `/` and `/info` report; clients parse it as semver and enable features by it.
    pub version: String,
    /// Name of this node, for `/info`.
    pub node_name: String,
    /// The host of this node, if it is an edge.
    pub edge: Option<RoleId>,
    /// Authenticators that are always enabled, as `authn-x/service`. The default `authn` is always
    /// enabled, also when this is empty.
    pub authenticators: Vec<String>,
    /// Proxies whose `X-Forwarded-For` is trusted.
    pub trusted_proxies: Vec<IpNet>,
    /// Lifetime of a user's access token, in seconds; at most five hours.
    pub user_token_seconds: u32,
    /// Lifetime of a host's access token, in seconds; at most five hours.
    pub host_token_seconds: u32,
    /// Most resources in one list response; 0 means no limit.
    pub resource_list_limit_max: usize,
    /// A follower whose state is older than this refuses to authenticate; so does a voter that is
    /// asked for its local view.
    pub staleness_max: Duration,
    /// A follower whose state is older than this reports itself as degraded.
    pub staleness_degraded: Duration,
    /// A follower whose state is older than this responds to `/health` with 502, so that load
    /// balancers avoid it, though it would still serve. Without it, only `staleness_max` counts.
    pub staleness_unhealthy: Option<Duration>,
    /// Longest time for a request, from its header to its response.
    pub request_time_max: Duration,
    /// Longest time to receive a request's body.
    pub body_time_max: Duration,
    /// Longest wait for the index that a client sent in `X-Conclave-Index`.
    pub index_wait_max: Duration,
    /// Largest body of a request, in bytes.
    pub body_bytes_max: usize,
    /// Largest policy text, in bytes.
    pub policy_bytes_max: usize,
    /// Most requests in progress; more get 503.
    pub requests_in_flight_max: usize,
    /// Most requests of one client that wait for a change; more get 429.
    pub waiting_per_client_max: usize,
    /// Most certificates of one role in the inventory of one CA; more get 429.
    pub certificates_per_host_max: usize,
    /// Longest chain of groups in groups that a change may create.
    pub group_depth_max: usize,
    /// Number of token-signing threads.
    pub signing_parallel_max: usize,
    /// Most logins waiting for a signature; more get 503.
    pub signing_queue_max: usize,
    /// Most password hashes computed at the same time.
    pub hashing_parallel_max: usize,
    /// Most password checks waiting; more get 503.
    pub hashing_queue_max: usize,
    /// Failed logins of one role from one address within `failure_window`, after which that pair
    /// gets 429 until the window ends. Other addresses are not affected.
    pub failures_max: u32,
    /// The window of `failures_max`.
    pub failure_window: Duration,
    /// The only networks in which authenticators may call servers that policies name, such as token
    /// issuers and LDAP directories. When empty: all except loopback, link-local and similar ones.
    pub outbound_networks: Vec<IpNet>,
    /// Longest time for a call to such a server.
    pub outbound_time_max: Duration,
    /// The HTTP proxy for these calls, if any.
    pub outbound_proxy: Option<OutboundProxy>,
    /// Whether `authn-jwt` accepts tokens without an issuer.
    pub jwt_missing_issuer_ignored: bool,
    /// The cloud endpoints that `authn-iam` and `authn-gcp` call.
    pub clouds: Clouds,
    /// Defaults of `authn-ldap` for what a policy does not set.
    pub ldap: LdapDefaults,
    /// Settings of `authn-k8s` for the cluster that this node runs in.
    pub kubernetes: Kubernetes,
    /// Whether hosts can enrol with host factory tokens; if not, those routes return 404.
    pub host_factories_enabled: bool,
    /// Whether issuers of dynamic secrets are supported; if not, their routes return 404.
    pub dynamic_secrets_enabled: bool,
    /// Accounts whose policies may allow roles to get seeds for followers. A follower has the data
    /// of all accounts, so without any account here the route returns 404.
    pub seed_accounts: Vec<AccountName>,
    /// Accounts whose policies may allow roles to see members and certificates of the cluster. If empty: the
    /// only account, as long as there is one.
    pub cluster_accounts: Vec<AccountName>,
    /// Accounts whose policy can permit roles to change the cluster.
    pub operator_accounts: Vec<AccountName>,
    /// Whether `/metrics` is enabled.
    pub metrics: bool,
    /// Roles on which `/health` can be 200; on others it is 502, so that load balancers find the
    /// leader, or any voter, with a single check.
    pub health_ok_for: HealthyRoles,
    /// Whether a follower forwards writes to the leader instead of refusing them.
    pub forward_writes: bool,
    /// The URL at which clients reach the voters, if it is not the leader's own.
    pub voters_url: Option<String>,
    /// Restrictions on policies.
    pub policy_rules: PolicyRules,
    /// How long a policy load is planned again after conflicts before it gets 409.
    pub policy_wait_max: Duration,
    /// Whether the response to an appended policy lists the changes that the append ignored.
    pub ignored_changes_header: bool,
    /// Most of an effective policy that is shown.
    pub effective_policy_max: RenderLimits,
    /// Initial passwords of new users.
    pub user_passwords: UserPasswords,
    /// The service mesh; without it its routes answer that it is off.
    pub connect: Option<ConnectSettings>,
    /// The account of requests to Vault's API that name no namespace.
    pub vault_account: Option<AccountName>,
    /// The TTL of a Vault token, unless its role has one.
    pub vault_token_seconds: u32,
    /// The maximum TTL of a host's Vault tokens, unless the host has one.
    pub vault_host_token_seconds_max: u32,
    /// Whether Vault's API reports a path that the caller cannot see as missing.
    pub vault_hides_forbidden_paths: bool,
    /// Whether a Vault token is extended only while it has a lease, unless its role has a maximum TTL.
    pub vault_renewal_needs_lease: bool,
    /// The web console.
    pub console: ConsoleSettings,
    /// The DNS server that ACME's proofs are looked up with; by default those of the system.
    pub dns_server: Option<SocketAddr>,
}

/// Settings of the web console.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsoleSettings {
    /// Whether this node serves it.
    pub enabled: bool,
    /// The account that people log in to; by default the first.
    pub account: Option<AccountName>,
    /// The ways in: `password`, or authenticator services such as `authn-ldap/corp`. By default, they follow
    /// from the services that are enabled.
    pub log_in: Vec<String>,
    /// The origins at which passkeys work.
    pub passkey_origins: Vec<String>,
    /// The relying party ID; by default the host of the first origin.
    pub passkey_rp_id: Option<String>,
    /// A directory whose files are served in place of the embedded ones, for work on the console.
    pub files: Option<PathBuf>,
}

impl Default for ConsoleSettings {
    fn default() -> Self {
        Self {
            enabled: true,
            account: None,
            log_in: Vec::new(),
            passkey_origins: Vec::new(),
            passkey_rp_id: None,
            files: None,
        }
    }
}

impl ConsoleSettings {
    /// The domain that passkeys belong to, if they are enabled.
    pub fn relying_party(&self) -> Option<&str> {
        let first = self.passkey_origins.first()?;
        self.passkey_rp_id.as_deref().or_else(|| origin_host(first))
    }

    /// The domain of the passkeys that were enrolled before another relying party ID was set.
    pub fn former_relying_party(&self) -> Option<&str> {
        origin_host(self.passkey_origins.first()?)
            .filter(|host| Some(*host) != self.relying_party())
    }
}

/// The DNS name in an HTTPS origin, if that is written as browsers write it.
pub fn origin_host(origin: &str) -> Option<&str> {
    let authority = origin.strip_prefix("https://")?;
    let (host, port) =
        authority.split_once(':').map_or((authority, None), |(host, port)| (host, Some(port)));
    let is_port =
        |text: &str| text.parse::<u16>().is_ok_and(|port| port != 443 && port.to_string() == text);
    let is_label = |label: &str| {
        !label.is_empty()
            && label.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'))
    };
    let is_name = host.split('.').all(is_label) && host.parse::<std::net::IpAddr>().is_err();
    (is_name && port.is_none_or(is_port)).then_some(host)
}

/// Settings of the service mesh.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConnectSettings {
    /// The account whose policy gives rights on its CA.
    pub account: AccountName,
    /// The datacenter in the SPIFFE ids of services.
    pub datacenter: String,
    /// Whether services may call each other without an intention.
    pub allows_by_default: bool,
}

/// Cloud endpoints; the public ones by default.
#[derive(Debug, Clone)]
pub struct Clouds {
    /// Called instead of every endpoint of Amazon's Security Token Service. By default the endpoint
    /// that the client has signed for. Requests keep that endpoint's name.
    pub sts_uri: Option<String>,
    /// The issuer of Google's identity tokens.
    pub google_uri: String,
    /// CA certificates (PEM) for both; by default those of the system.
    pub authorities: Option<String>,
}

impl Default for Clouds {
    fn default() -> Self {
        let google_uri = "https://accounts.google.com".to_owned();
        Self { sts_uri: None, google_uri, authorities: None }
    }
}

impl Clouds {
    /// What is wrong with them; `None` when they are valid.
    fn validate(&self) -> Option<String> {
        let uris = [("sts_uri", self.sts_uri.as_deref()), ("google_uri", Some(&*self.google_uri))];
        for (name, uri) in uris {
            if let Some(Err(error)) = uri.map(Target::parse) {
                return Some(format!("{name} = {:?}: {error}", uri.unwrap_or_default()));
            }
        }
        let error = parse_ca_certs(self.authorities.as_deref()?).err()?;
        Some(format!("authorities: {error}"))
    }
}

/// The directory for `authn-ldap` services whose policy does not set everything.
#[derive(Clone, Default)]
pub struct LdapDefaults {
    /// Servers, as `ldap://` or `ldaps://` URLs separated by spaces.
    pub uri: Option<String>,
    /// The base DN of the user entries.
    pub base: Option<String>,
    /// The DN to bind with for searches.
    pub bind_dn: Option<String>,
    /// The password of that DN.
    pub bind_password: Option<Arc<Secret>>,
    /// The filter, with one `%s` for the login.
    pub filter: Option<String>,
    /// Whether a service may send passwords without TLS.
    pub plain_allowed: bool,
}

/// Omits the password.
impl fmt::Debug for LdapDefaults {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LdapFallback")
            .field("uri", &self.uri)
            .field("base", &self.base)
            .field("bind_dn", &self.bind_dn)
            .field("filter", &self.filter)
            .field("plain_allowed", &self.plain_allowed)
            .finish_non_exhaustive()
    }
}

/// The Kubernetes cluster that this node runs in, if any.
#[derive(Debug, Clone)]
pub struct Kubernetes {
    /// The account of hosts that request certificates, since the requests do not name one. Without
    /// it, the only account that has the service.
    pub account: Option<AccountName>,
    /// URL of this cluster's API; by default the one in the service's variables.
    pub api_url: Option<String>,
    /// The directory with this node's service account token and the cluster's CA certificate.
    pub service_account: PathBuf,
    /// Longest time for a command in a pod.
    pub exec_time_max: Duration,
}

impl Default for Kubernetes {
    fn default() -> Self {
        Self {
            account: None,
            api_url: None,
            service_account: "/var/run/secrets/kubernetes.io/serviceaccount".into(),
            exec_time_max: Duration::from_secs(5),
        }
    }
}

impl Kubernetes {
    /// What is wrong with it; `None` when it is valid.
    fn validate(&self) -> Option<String> {
        let url = self.api_url.as_deref()?;
        let error = Target::parse(url).err()?;
        Some(format!("api_url = {url:?}: {error}"))
    }
}

/// The cluster roles on which `/health` can be 200.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "one for each role")]
pub struct HealthyRoles {
    /// On the leader.
    pub leader: bool,
    /// On voters that do not lead.
    pub standby: bool,
    /// On followers.
    pub follower: bool,
    /// On the voters of the passive site.
    pub passive: bool,
}

impl HealthyRoles {
    /// All roles.
    pub const ALL: Self = Self { leader: true, standby: true, follower: true, passive: true };

    /// Whether nodes of this role are included.
    pub const fn contains(self, part: RaftRole) -> bool {
        match part {
            RaftRole::Leader => self.leader,
            RaftRole::Standby | RaftRole::Candidate => self.standby,
            RaftRole::Follower => self.follower,
            RaftRole::Passive => self.passive,
            // Such a node is never ready, which is reported first.
            RaftRole::Joining | RaftRole::Stopped => true,
        }
    }
}

/// Passwords for users that do not exist yet, by their name in environment variables: the
/// identifier in upper case, with `_` for everything that is not a letter or digit.
#[derive(Clone, Default)]
pub struct UserPasswords(Arc<Vec<(String, Secret)>>);

impl UserPasswords {
    /// From pairs of name and password.
    pub fn new(passwords: Vec<(String, Secret)>) -> Self {
        Self(Arc::new(passwords))
    }

    /// The password set for a user; `None` for other roles.
    pub fn password_for(&self, role: &RoleId) -> Option<Zeroizing<Vec<u8>>> {
        if self.0.is_empty() || role.kind() != ResourceKind::User {
            return None;
        }
        let upper = role.identifier().to_uppercase();
        let name: String =
            upper.chars().map(|c| if c.is_ascii_alphanumeric() { c } else { '_' }).collect();
        let (_, password) = self.0.iter().find(|(known, _)| *known == name)?;
        Some(Zeroizing::new(password.expose_secret().to_vec()))
    }
}

/// Shows names only.
impl fmt::Debug for UserPasswords {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.0.iter().map(|(name, _)| name)).finish()
    }
}

/// The Conjur release whose API this server implements.
pub const CONJUR_VERSION: &str = "1.24.0";
/// Longest lifetime of an access token, in seconds.
pub const TOKEN_SECONDS_MAX: u32 = 5 * 3600;

impl Default for Settings {
    fn default() -> Self {
        let cores = std::thread::available_parallelism().map_or(2, std::num::NonZero::get);
        Self {
            version: format!("{CONJUR_VERSION}-{}", env!("CARGO_PKG_VERSION")),
            node_name: String::new(),
            edge: None,
            authenticators: Vec::new(),
            trusted_proxies: Vec::new(),
            user_token_seconds: 480,
            host_token_seconds: 480,
            resource_list_limit_max: 1000,
            staleness_max: Duration::from_mins(5),
            staleness_degraded: Duration::from_secs(3),
            staleness_unhealthy: None,
            request_time_max: Duration::from_secs(30),
            body_time_max: Duration::from_secs(10),
            index_wait_max: Duration::from_secs(5),
            body_bytes_max: 1 << 20,
            policy_bytes_max: 16 << 20,
            requests_in_flight_max: 4096,
            waiting_per_client_max: 4096,
            certificates_per_host_max: 250_000,
            group_depth_max: 100,
            signing_parallel_max: cores,
            signing_queue_max: 2048,
            hashing_parallel_max: (cores / 2).max(1),
            hashing_queue_max: 64,
            failures_max: 50,
            failure_window: Duration::from_secs(10),
            outbound_networks: Vec::new(),
            outbound_time_max: Duration::from_secs(5),
            outbound_proxy: None,
            jwt_missing_issuer_ignored: false,
            clouds: Clouds::default(),
            ldap: LdapDefaults::default(),
            kubernetes: Kubernetes::default(),
            host_factories_enabled: true,
            dynamic_secrets_enabled: true,
            seed_accounts: Vec::new(),
            cluster_accounts: Vec::new(),
            operator_accounts: Vec::new(),
            metrics: true,
            health_ok_for: HealthyRoles::ALL,
            forward_writes: false,
            voters_url: None,
            policy_rules: PolicyRules::default(),
            policy_wait_max: Duration::from_secs(5),
            ignored_changes_header: false,
            effective_policy_max: RenderLimits::default(),
            user_passwords: UserPasswords::default(),
            connect: None,
            vault_account: None,
            vault_token_seconds: 3600,
            vault_host_token_seconds_max: 32 * 86_400,
            vault_hides_forbidden_paths: false,
            vault_renewal_needs_lease: false,
            console: ConsoleSettings::default(),
            dns_server: None,
        }
    }
}

/// What is wrong with the settings.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SettingsError {
    /// The token lifetime is too long.
    #[error("the token lifetime of {given} s exceeds the limit of {TOKEN_SECONDS_MAX} s")]
    TokenLife {
        /// The requested value.
        given: u32,
    },
    /// The authenticator name is invalid.
    #[error("authenticators: {reason}")]
    Authenticator {
        /// What is wrong with the name.
        reason: String,
    },
    /// A cloud endpoint is invalid.
    #[error("clouds: {reason}")]
    Clouds {
        /// What is wrong.
        reason: String,
    },
    /// The Kubernetes settings are invalid.
    #[error("Kubernetes: {reason}")]
    Kubernetes {
        /// What is wrong.
        reason: String,
    },
    /// The outbound proxy is invalid.
    #[error("outbound_proxy: {reason}")]
    Proxy {
        /// What is wrong.
        reason: String,
    },
    /// A limit that must be positive is zero.
    #[error("{name} must be positive")]
    Zero {
        /// Which.
        name: &'static str,
    },
    /// An initial password is too weak.
    #[error("the password set for {name} does not meet the complexity requirements")]
    WeakPassword {
        /// Whose.
        name: String,
    },
    /// The limit for showing effective policies is too high.
    #[error("the limit of {given} for effective policies exceeds the maximum of {allowed}")]
    EffectivePolicy {
        /// The requested value.
        given: usize,
        /// The maximum.
        allowed: usize,
    },
    /// Followers would refuse logins before they report themselves as degraded.
    #[error("staleness_degraded ({degraded:?}) must not exceed staleness_max ({max:?})")]
    Staleness {
        /// When followers are degraded.
        degraded: Duration,
        /// When followers refuse logins.
        max: Duration,
    },
}

impl Settings {
    /// The rules for policy loads, with what follows from other settings.
    pub fn rules_for_policies(&self) -> PolicyRules {
        PolicyRules { dynamic_secrets: self.dynamic_secrets_enabled, ..self.policy_rules }
    }

    /// Checks all settings.
    ///
    /// # Errors
    /// The first invalid setting, with its value.
    pub fn check(&self) -> Result<(), SettingsError> {
        for given in [self.user_token_seconds, self.host_token_seconds] {
            if given > TOKEN_SECONDS_MAX {
                return Err(SettingsError::TokenLife { given });
            }
        }
        if let Some(reason) = self.authenticators.iter().find_map(|name| validate_name(name)) {
            return Err(SettingsError::Authenticator { reason });
        }
        if let Some(reason) = self.clouds.validate() {
            return Err(SettingsError::Clouds { reason });
        }
        if let Some(reason) = self.outbound_proxy.as_ref().and_then(OutboundProxy::validate) {
            return Err(SettingsError::Proxy { reason });
        }
        if let Some(reason) = self.kubernetes.validate() {
            return Err(SettingsError::Kubernetes { reason });
        }
        let positive = [
            ("requests_in_flight_max", self.requests_in_flight_max),
            ("signing_parallel_max", self.signing_parallel_max),
            ("hashing_parallel_max", self.hashing_parallel_max),
            ("body_bytes_max", self.body_bytes_max),
            ("policy_bytes_max", self.policy_bytes_max),
        ];
        for (name, value) in positive {
            if value == 0 {
                return Err(SettingsError::Zero { name });
            }
        }
        for (name, password) in self.user_passwords.0.iter() {
            let is_strong =
                std::str::from_utf8(password.expose_secret()).is_ok_and(is_strong_password);
            if !is_strong {
                return Err(SettingsError::WeakPassword { name: name.clone() });
            }
        }
        let (limits, most) = (self.effective_policy_max, RenderLimits::default());
        for (given, allowed) in [(limits.depth, most.depth), (limits.rows, most.rows)] {
            if given > allowed {
                return Err(SettingsError::EffectivePolicy { given, allowed });
            }
        }
        if self.staleness_degraded > self.staleness_max {
            return Err(SettingsError::Staleness {
                degraded: self.staleness_degraded,
                max: self.staleness_max,
            });
        }
        Ok(())
    }
}
