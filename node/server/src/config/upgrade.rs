//! Settings whose default or meaning has changed between versions, for `config check`. Each is also in
//! `CHANGELOG.md`.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use conclave_domain::model::feature_level;
use conclave_operations::settings::Source;
use serde::Serialize;

use super::checked::Config;
use super::environment::LdapEnvironment;

/// The version of a change, and a feature level that no earlier version reaches.
type Since = (&'static str, u32);
const IN_0_1_0: Since = ("0.1.0", feature_level::RETENTION_TIME);
const IN_THIS_VERSION: Since = (env!("CARGO_PKG_VERSION"), feature_level::NEWEST);

const LOOPBACK: [IpAddr; 2] = [IpAddr::V4(Ipv4Addr::LOCALHOST), IpAddr::V6(Ipv6Addr::LOCALHOST)];

/// A change that affects a configuration.
#[derive(Debug, Serialize)]
pub struct UpgradeNote {
    /// The version that made the change.
    since: &'static str,
    /// The dotted key, or an environment variable.
    key: &'static str,
    /// What happens now, and what to do.
    message: String,
    /// A cluster that has reached this feature level has already been through the change.
    #[serde(skip)]
    pub outdated_at_level: u32,
}

impl fmt::Display for UpgradeNote {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "changed in {}: {}: {}", self.since, self.key, self.message)
    }
}

/// The changes that affect a valid configuration and the environment of this process.
pub fn upgrade_notes(config: &Config) -> Vec<UpgradeNote> {
    let is_unset = |key| config.source_of(key) == Source::Default;
    let ldap = LdapEnvironment::read();
    let is_trusted = |ip: &IpAddr| config.api.trusted_proxies.iter().any(|net| net.contains(ip));
    let changes = [
        (
            IN_0_1_0,
            "node.disk_reserve_mb",
            is_unset("node.disk_reserve_mb"),
            format!(
                "not set, so writes are rejected with less than {} MB free (at most a tenth of \
                 the disk); set it to change the limit",
                config.node.disk_reserve >> 20
            ),
        ),
        (
            IN_0_1_0,
            "api.trusted_proxies",
            !LOOPBACK.iter().any(is_trusted),
            "127.0.0.1 and ::1 are not listed, so their X-Forwarded-For is ignored; add them only \
             if a load balancer on this machine terminates TLS"
                .to_owned(),
        ),
        (
            IN_0_1_0,
            "api.outbound_proxy",
            config.api.outbound_proxy.is_some()
                && config.value_of("api.outbound_proxy").as_str() == Some(""),
            "not set, so authenticators use HTTPS_PROXY; to override this, set it or NO_PROXY"
                .to_owned(),
        ),
        (
            IN_THIS_VERSION,
            "cluster.feature_level_max",
            is_unset("cluster.feature_level_max"),
            format!(
                "not set, so unless the feature level is held, this version raises it to {} and \
                 older versions no longer start; to allow a downgrade, run `conclave cluster \
                 feature-level hold`, or set it to the level shown by `cluster status`",
                feature_level::NEWEST
            ),
        ),
        (
            IN_0_1_0,
            "console.enabled",
            is_unset("console.enabled"),
            "not set, so this node serves a web console at /ui/; set it explicitly to enable or \
             disable the console"
                .to_owned(),
        ),
        (
            IN_0_1_0,
            "history.retention_days",
            is_unset("history.retention_days"),
            format!(
                "not set, so history older than {} days is deleted; set it to keep more",
                config.history.retention.as_secs() / 86_400
            ),
        ),
        (
            IN_0_1_0,
            "history.entries_max",
            is_unset("history.entries_max"),
            format!(
                "not set, so only the newest {} changes are kept; set it to keep more",
                config.history.entries_max
            ),
        ),
        (
            IN_0_1_0,
            "history.undo_days",
            is_unset("history.undo_days"),
            format!(
                "not set, so deleted secret values and credentials can be restored for {} days; \
                 set it to 0 to disable undo",
                config.history.undo_days
            ),
        ),
        (
            IN_0_1_0,
            "LDAP_BINDPW",
            ldap.bind_password.is_some(),
            "not used for authn-ldap services whose policy specifies a server; set their \
             bind-password"
                .to_owned(),
        ),
    ];
    let affecting = changes.into_iter().filter(|(_, _, applies, _)| *applies);
    let notes = affecting.map(|((since, outdated_at_level), key, _, message)| UpgradeNote {
        since,
        key,
        message,
        outdated_at_level,
    });
    notes.collect()
}
