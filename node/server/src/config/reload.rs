//! Compares configurations for a reload: which keys can change at run time, and which need a restart. All keys are
//! listed here with their printable value; none of them is secret.

use std::time::Duration;

use conclave_operations::settings::{ConfigChange, ReloadResult};

use super::api::ApiConfig;
use super::audit::{AuditConfig, AuditOutput, DURABILITY_NAMES, SyslogFraming};
use super::backup::{BackupConfig, StoreConfig};
use super::checked::{ClusterConfig, Config, FORMAT_NAMES, LogConfig, ReadsConfig};
use super::values::name_of;

impl Config {
    /// The differences between this active configuration and a new one.
    pub fn diff(&self, new: &Self) -> ReloadResult {
        let mut reloaded = ReloadResult::default();
        for (old, new) in keys(self).into_iter().zip(keys(new)) {
            if old.value == new.value {
                continue;
            }
            let change = ConfigChange { key: old.name.to_owned(), from: old.value, to: new.value };
            let changes =
                if old.is_reloadable { &mut reloaded.applied } else { &mut reloaded.needs_restart };
            changes.push(change);
        }
        reloaded
    }

    /// This configuration with the new values of all keys that can change at run time.
    #[must_use]
    pub fn with_reloadable_values_of(&self, new: &Self) -> Self {
        Self {
            file: self.file.clone(),
            node: self.node.clone(),
            unseal: self.unseal.clone(),
            peer: self.peer.clone(),
            api: ApiConfig {
                listen: self.api.listen,
                url: self.api.url.clone(),
                local_socket: self.api.local_socket.clone(),
                health_listen: self.api.health_listen,
                outbound_networks: self.api.outbound_networks.clone(),
                outbound_proxy: self.api.outbound_proxy.clone(),
                clouds: self.api.clouds.clone(),
                waiting_per_client_max: self.api.waiting_per_client_max,
                ..new.api.clone()
            },
            tls: new.tls.clone(),
            cluster: ClusterConfig { level_max: self.cluster.level_max, ..new.cluster.clone() },
            raft: self.raft.clone(),
            reads: ReadsConfig { forward_writes: self.reads.forward_writes, ..new.reads.clone() },
            audit: AuditConfig { durability: self.audit.durability, ..new.audit.clone() },
            history: new.history.clone(),
            backup: new.backup.clone(),
            policy: new.policy.clone(),
            connect: new.connect.clone(),
            certificates: new.certificates.clone(),
            console: new.console.clone(),
            log: LogConfig { format: self.log.format, level: new.log.level.clone() },
        }
    }
}

/// A key with its printable value.
pub(super) struct ConfigKey {
    pub(super) name: &'static str,
    pub(super) value: String,
    is_reloadable: bool,
}

/// Whether a reload applies the key with this dotted name; `None` if there is no such key.
pub fn is_reloadable(config: &Config, name: &str) -> Option<bool> {
    keys(config).iter().find(|key| key.name == name).map(|key| key.is_reloadable)
}

pub(super) fn keys(config: &Config) -> Vec<ConfigKey> {
    let Config {
        file: _,
        node,
        unseal,
        peer,
        api,
        tls,
        cluster,
        raft,
        reads,
        audit,
        history,
        backup,
        policy,
        connect,
        certificates,
        console,
        log,
    } = config;
    let live = |name, value: String| ConfigKey { name, value, is_reloadable: true };
    let fixed = |name, value: String| ConfigKey { name, value, is_reloadable: false };
    let mut keys = vec![
        fixed("node.name", text(&node.name)),
        fixed("node.data", text(node.data.display())),
        fixed("node.disk_reserve_mb", (node.disk_reserve >> 20).to_string()),
        // The method, not the secret. `conclave keys rewrap` changes it.
        fixed("unseal", text(unseal)),
        fixed("peer.listen", text(peer.listen)),
        fixed("peer.advertise", text(&peer.advertise)),
        fixed("api.listen", text(api.listen)),
        fixed("api.url", text(&api.url)),
        live("api.trusted_proxies", list(&api.trusted_proxies)),
        live("api.proxy_protocol_from", list(&api.proxy_protocol.from)),
        live("api.proxy_protocol_optional", api.proxy_protocol.optional.to_string()),
        fixed("api.local_socket", optional(api.local_socket.as_ref().map(|path| path.display()))),
        fixed("api.health_listen", optional(api.health_listen)),
        live("api.health_ok_for", health_roles_text(api)),
        live("api.authenticators", list(&api.authenticators)),
        live("api.account", optional(api.account.as_ref())),
        live("api.host_factories_enabled", api.host_factories_enabled.to_string()),
        live("api.dynamic_secrets_enabled", api.dynamic_secrets_enabled.to_string()),
        live("api.seed_accounts", list(&api.seed_accounts)),
        live("api.cluster_accounts", list(&api.cluster_accounts)),
        live("api.operator_accounts", list(&api.operator_accounts)),
        fixed("api.outbound_networks", list(&api.outbound_networks)),
        fixed("api.outbound_proxy", optional(api.outbound_proxy.redacted_url())),
        fixed("api.outbound_proxy_except", text(&api.outbound_proxy.no_proxy)),
        fixed(
            "api.outbound_proxy_ca_file",
            optional(api.outbound_proxy.ca_file.as_ref().map(|path| path.display())),
        ),
        fixed("api.sts_uri", optional(api.clouds.sts_uri.as_ref())),
        fixed("api.google_uri", text(&api.clouds.google_uri)),
        fixed(
            "api.clouds_ca_file",
            optional(api.clouds.ca_file.as_ref().map(|path| path.display())),
        ),
        live("api.user_token_ttl_s", api.user_token_seconds.to_string()),
        live("api.host_token_ttl_s", api.host_token_seconds.to_string()),
        fixed("api.waiting_per_client_max", api.waiting_per_client_max.to_string()),
        live("api.certificates_per_host_max", api.certificates_per_host_max.to_string()),
        live("api.group_depth_max", api.group_depth_max.to_string()),
        live("api.ldap_plain_allowed", api.ldap_plain_allowed.to_string()),
        live(
            "api.authn_jwt_ignore_missing_issuer_claim",
            api.jwt_missing_issuer_ignored.to_string(),
        ),
        live("tls.names", list(&tls.names)),
        live("cluster.remove_dead_after_s", seconds(cluster.remove_dead_after)),
        live("cluster.voters_min", cluster.voters_min.to_string()),
        live("cluster.leads", cluster.leads.to_string()),
        fixed("cluster.feature_level_max", cluster.level_max.to_string()),
        fixed("raft.heartbeat_ms", millis(raft.heartbeat)),
        fixed("raft.election_min_ms", millis(raft.election_min)),
        fixed("raft.election_max_ms", millis(raft.election_max)),
        fixed("raft.snapshot_every", raft.snapshot_every.to_string()),
        fixed("raft.snapshot_every_mib", raft.snapshot_every_mib.to_string()),
        live("reads.max_staleness_s", reads.max_staleness.as_secs().to_string()),
        live("reads.unhealthy_after_s", seconds(reads.unhealthy_after)),
        fixed("reads.forward_writes", reads.forward_writes.to_string()),
        fixed("audit.durability", text(name_of(&audit.durability, &DURABILITY_NAMES))),
        live("audit.retention_days", days(audit.retention)),
        live("audit.archive", audit.archive.to_string()),
        live("audit.output", list(&audit.outputs.iter().map(output).collect::<Vec<_>>())),
        live("history.retention_days", days(Some(history.retention))),
        live("history.entries_max", history.entries_max.to_string()),
        live("history.undo_days", history.undo_days.to_string()),
        live("policy.users_in_root_only", policy.rules.users_in_root_only.to_string()),
        live(
            "policy.authn_api_key_default",
            (!policy.rules.hosts_need_api_key_annotation).to_string(),
        ),
        live("policy.ignored_changes_header", policy.ignored_changes_header.to_string()),
        live("policy.load_wait_s", policy.load_wait.as_secs().to_string()),
        live("policy.effective_depth_max", policy.effective_max.depth.to_string()),
        live("policy.effective_rows_max", policy.effective_max.rows.to_string()),
        live("connect.account", optional(connect.account.as_ref())),
        live("connect.datacenter", text(&connect.datacenter)),
        live("connect.cluster_id", optional(connect.cluster_id.as_ref())),
        live("connect.default_policy", text(connect.default_policy())),
        live("connect.files", connect.files.display().to_string()),
        live("connect.enabled", connect.account.is_some().to_string()),
        live("connect.ca_provider", text(connect.ca_provider)),
        live("connect.ca_config", connect.ca_config.names()),
        live("vault.account", optional(certificates.vault_account.as_ref())),
        live("vault.token_ttl", certificates.vault_token_seconds.to_string()),
        live("acme.dns_server", optional(certificates.dns_server)),
        live("console.enabled", console.enabled.to_string()),
        live("console.account", optional(console.account.as_ref())),
        live("console.log_in", list(&console.log_in)),
        live("console.files", optional(console.files.as_ref().map(|path| path.display()))),
        fixed("log.format", text(name_of(&log.format, &FORMAT_NAMES))),
        live("log.level", text(&log.level)),
    ];
    keys.extend(backup_values(backup.as_ref()).map(|(name, value)| live(name, value)));
    keys
}

fn backup_values(backup: Option<&BackupConfig>) -> [(&'static str, String); 9] {
    let s3 = backup.and_then(|backup| match &backup.store {
        StoreConfig::S3(s3) => Some(s3),
        StoreConfig::Directory(_) => None,
    });
    [
        ("backup.to", optional(backup.map(|backup| &backup.store))),
        ("backup.key_file", optional(backup.map(|backup| backup.key_file.display()))),
        ("backup.every_minutes", number(backup.map(|backup| backup.every.as_secs_f64() / 60.0))),
        ("backup.keep", number(backup.map(|backup| backup.keep))),
        ("backup.keep_days", number(backup.map(|backup| backup.keep_days))),
        ("backup.endpoint", optional(s3.map(|s3| &s3.endpoint))),
        ("backup.region", optional(s3.map(|s3| &s3.region))),
        ("backup.credentials_file", optional(s3.map(|s3| s3.credentials_file.display()))),
        ("backup.ca_file", optional(s3.and_then(|s3| Some(s3.ca_file.as_ref()?.display())))),
    ]
}

fn number(value: Option<impl std::fmt::Display>) -> String {
    value.map_or_else(|| "none".to_owned(), |value| value.to_string())
}

fn text(value: impl std::fmt::Display) -> String {
    format!("{:?}", value.to_string())
}

pub(super) fn list<T: std::fmt::Display>(values: &[T]) -> String {
    let quoted: Vec<String> = values.iter().map(text).collect();
    format!("[{}]", quoted.join(", "))
}

fn optional(value: Option<impl std::fmt::Display>) -> String {
    value.map_or_else(|| text(""), text)
}

fn millis(duration: Duration) -> String {
    duration.as_millis().to_string()
}

/// Seconds; `None` is 0.
fn seconds(duration: Option<Duration>) -> String {
    duration.map_or(0, |duration| duration.as_secs()).to_string()
}

fn days(retention: Option<Duration>) -> String {
    number(retention.map(|life| life.as_secs() / 86_400))
}

fn health_roles_text(api: &ApiConfig) -> String {
    let roles = api.health_ok_for;
    let parts = [
        ("leader", roles.leader),
        ("standby", roles.standby),
        ("follower", roles.follower),
        ("passive", roles.passive),
    ];
    let named: Vec<&str> = parts.iter().filter(|(_, is)| *is).map(|(name, _)| *name).collect();
    list(&named)
}

/// Formats an audit output with all its files.
fn output(output: &AuditOutput) -> String {
    match output {
        AuditOutput::Stdout => "stdout".to_owned(),
        AuditOutput::File(path) => format!("file {}", path.display()),
        AuditOutput::Syslog(syslog) => format!(
            "syslog {} in {} (ca {}, certificate {}, key {})",
            syslog.address,
            if syslog.framing == SyslogFraming::Lines { "lines" } else { "counted octets" },
            syslog.ca_file.display(),
            syslog.certificate_file.display(),
            syslog.key_file.display()
        ),
    }
}
