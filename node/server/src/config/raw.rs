//! The configuration file as plain TOML types. Unknown keys are refused; [`super::checked`] validates the values, also
//! of required keys that are missing, which are empty here.

use std::path::PathBuf;

use serde::Deserialize;

/// The whole file.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct RawConfig {
    pub(super) node: RawNode,
    pub(super) unseal: Option<RawUnseal>,
    pub(super) peer: RawPeer,
    pub(super) api: RawApi,
    pub(super) tls: RawTls,
    pub(super) cluster: RawCluster,
    pub(super) raft: RawRaft,
    pub(super) reads: RawReads,
    pub(super) audit: RawAudit,
    pub(super) history: RawHistory,
    pub(super) backup: RawBackup,
    pub(super) policy: RawPolicy,
    pub(super) connect: RawConnect,
    pub(super) vault: RawVault,
    pub(super) acme: RawAcme,
    pub(super) console: RawConsole,
    pub(super) log: RawLog,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct RawNode {
    pub(super) name: String,
    pub(super) data: String,
    pub(super) master_key_file: Option<String>,
    pub(super) disk_reserve_mb: Option<u64>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct RawUnseal {
    pub(super) by: String,
    pub(super) file: Option<String>,
    pub(super) credential: Option<String>,
    pub(super) descriptor: Option<String>,
    pub(super) module: Option<String>,
    pub(super) token: Option<String>,
    pub(super) key: Option<String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct RawPeer {
    pub(super) listen: String,
    pub(super) advertise: Option<String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct RawApi {
    pub(super) listen: String,
    pub(super) url: Option<String>,
    pub(super) trusted_proxies: Vec<String>,
    pub(super) proxy_protocol_from: Vec<String>,
    pub(super) proxy_protocol_optional: Option<bool>,
    pub(super) local_socket: Option<String>,
    pub(super) health_listen: Option<String>,
    pub(super) health_ok_for: Option<Vec<String>>,
    pub(super) authenticators: Vec<String>,
    pub(super) account: Option<String>,
    pub(super) host_factories_enabled: Option<bool>,
    pub(super) dynamic_secrets_enabled: Option<bool>,
    pub(super) seed_accounts: Vec<String>,
    pub(super) cluster_accounts: Vec<String>,
    pub(super) operator_accounts: Vec<String>,
    pub(super) outbound_networks: Vec<String>,
    pub(super) outbound_proxy: Option<String>,
    pub(super) outbound_proxy_except: Vec<String>,
    pub(super) outbound_proxy_ca_file: Option<String>,
    pub(super) sts_uri: Option<String>,
    pub(super) google_uri: Option<String>,
    pub(super) clouds_ca_file: Option<String>,
    pub(super) user_token_ttl_s: Option<u32>,
    pub(super) host_token_ttl_s: Option<u32>,
    pub(super) waiting_per_client_max: Option<usize>,
    pub(super) certificates_per_host_max: Option<usize>,
    pub(super) group_depth_max: Option<usize>,
    pub(super) ldap_plain_allowed: Option<bool>,
    pub(super) authn_jwt_ignore_missing_issuer_claim: Option<bool>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct RawTls {
    pub(super) names: Vec<String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct RawCluster {
    pub(super) remove_dead_after_s: Option<u64>,
    pub(super) voters_min: Option<usize>,
    pub(super) leads: Option<bool>,
    pub(super) feature_level_max: Option<u32>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct RawRaft {
    pub(super) heartbeat_ms: Option<u64>,
    pub(super) election_min_ms: Option<u64>,
    pub(super) election_max_ms: Option<u64>,
    pub(super) snapshot_every: Option<u64>,
    pub(super) snapshot_every_mib: Option<u64>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct RawReads {
    pub(super) max_staleness_s: Option<u64>,
    pub(super) unhealthy_after_s: Option<u64>,
    pub(super) forward_writes: Option<bool>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct RawAudit {
    pub(super) durability: Option<String>,
    pub(super) retention_days: Option<u32>,
    pub(super) archive: Option<bool>,
    pub(super) output: Vec<RawOutput>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct RawHistory {
    pub(super) retention_days: Option<u32>,
    pub(super) entries_max: Option<usize>,
    pub(super) undo_days: Option<u32>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct RawOutput {
    pub(super) to: String,
    pub(super) path: Option<String>,
    pub(super) address: Option<String>,
    pub(super) ca_file: Option<String>,
    pub(super) certificate_file: Option<String>,
    pub(super) key_file: Option<String>,
    pub(super) framing: Option<String>,
}

#[derive(Debug, Default, PartialEq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct RawBackup {
    pub(super) to: Option<String>,
    pub(super) key_file: Option<String>,
    pub(super) every_minutes: Option<f64>,
    pub(super) keep: Option<usize>,
    pub(super) keep_days: Option<u32>,
    pub(super) endpoint: Option<String>,
    pub(super) region: Option<String>,
    pub(super) credentials_file: Option<String>,
    pub(super) ca_file: Option<String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct RawPolicy {
    pub(super) users_in_root_only: Option<bool>,
    pub(super) authn_api_key_default: Option<bool>,
    pub(super) ignored_changes_header: Option<bool>,
    pub(super) load_wait_s: Option<u64>,
    pub(super) effective_depth_max: Option<usize>,
    pub(super) effective_rows_max: Option<usize>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct RawConnect {
    pub(super) enabled: Option<bool>,
    pub(super) ca_provider: Option<String>,
    pub(super) ca_config: serde_json::Map<String, serde_json::Value>,
    pub(super) account: Option<String>,
    pub(super) datacenter: Option<String>,
    pub(super) cluster_id: Option<String>,
    pub(super) default_policy: Option<String>,
    pub(super) files: Option<PathBuf>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct RawVault {
    pub(super) token_ttl: Option<u32>,
    pub(super) account: Option<String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct RawAcme {
    pub(super) dns_server: Option<String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct RawConsole {
    pub(super) enabled: Option<bool>,
    pub(super) account: Option<String>,
    pub(super) log_in: Option<Vec<String>>,
    pub(super) files: Option<PathBuf>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct RawLog {
    pub(super) format: Option<String>,
    pub(super) level: Option<String>,
}
