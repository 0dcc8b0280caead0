//! The section `[connect]`: the CA and the intentions of a service mesh.

use std::path::PathBuf;

use conclave_api_core::settings::ConnectSettings;
use conclave_domain::types::id::AccountName;
use conclave_pki::mesh::settings::{BUILT_IN, VAULT, initial_settings};
use serde_json::{Map, Value};

use super::checker::Checker;
use super::declaration::{Scope, section};
use super::environment::CONNECT_ACCOUNT;
use super::error::invalid;
use super::given::{Given, Parsed, account, flag, path, wrong_type};

const DATACENTER: &str = "dc1";
const FILES: &str = "/etc/conclave/connect";

section! {
    /// These settings configure the service mesh CA, which implements the Consul Connect API under `/v1`.
    ConnectConfig = "connect", Always {
        /// The account whose policy controls the service mesh. Setting an account enables the mesh.
        account: Option<AccountName> = "account"
            .default("").scope(Scope::Cluster).socket_only().variable(CONNECT_ACCOUNT),
            |it| it.optional(account);

        /// The datacenter name in the SPIFFE IDs of services.
        datacenter: String = "datacenter".default(DATACENTER).scope(Scope::Cluster),
            |it| Ok(it.optional(datacenter)?.unwrap_or_else(|| DATACENTER.to_owned()));

        /// The UUID that forms the first label of the trust domain. It is used only when the CA is created. If the
        /// value is empty, a random UUID is generated.
        cluster_id: Option<String> = "cluster_id".default("").scope(Scope::Cluster), |it| it.optional(cluster_id);

        /// The action for connections between services that match no intention: `"deny"` or `"allow"`.
        allows_by_default: bool = "default_policy".default("deny").scope(Scope::Cluster),
            |it| it.one_of(&[("deny", false), ("allow", true)]);

        /// The directory that contains the files referenced by the CA configuration, such as `CAFile` and
        /// `secret_id_file_path` for the Vault provider. Files outside it are rejected, so that CA administrators
        /// cannot read arbitrary files on the node.
        files: PathBuf = "files".default(FILES).reloadable(),
            |it| Ok(it.optional(path)?.unwrap_or_else(|| FILES.into()));

        /// Whether the service mesh is enabled. By default, it is enabled if `connect.account` is set.
        enabled: Option<bool> = "enabled".example(false).scope(Scope::Cluster), |it| it.if_set(flag);

        /// The provider with which the CA is created: `"consul"` for the built-in provider, or `"vault"`. This setting
        /// has no effect on an existing CA.
        ca_provider: &'static str = "ca_provider".default(BUILT_IN).scope(Scope::Node).reloadable(),
            |it| it.one_of(&[(BUILT_IN, BUILT_IN), (VAULT, VAULT)]);

        /// The provider options with which the CA is created, in the format of Consul's agent configuration. To change
        /// an existing CA, run `conclave cert mesh set-config`.
        ca_config: CaConfig = "ca_config".default(Map::new()).scope(Scope::Node).reloadable().mask(mask_ca_config),
            ca_config;
    }
}

/// Settings of the mesh's CA, as in Consul. They may contain secrets.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct CaConfig(pub(crate) Map<String, Value>);

impl CaConfig {
    /// The names of the settings, without their values.
    fn names(&self) -> String {
        self.0.keys().map(String::as_str).collect::<Vec<_>>().join(", ")
    }
}

impl std::fmt::Debug for CaConfig {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "CaConfig({})", self.names())
    }
}

impl ConnectConfig {
    /// The settings of the HTTP API.
    pub(crate) fn settings(&self) -> Option<ConnectSettings> {
        Some(ConnectSettings {
            account: self.account.clone()?,
            datacenter: self.datacenter.clone(),
            allows_by_default: self.allows_by_default,
        })
    }
}

pub(super) fn read_connect(checker: &mut Checker<'_>) -> Option<ConnectConfig> {
    let mut connect = ConnectConfig::read(checker)?;
    if connect.enabled == Some(true) && connect.account.is_none() {
        let fix = "also set connect.account to the account whose policy controls the mesh";
        checker.refuse(invalid("connect.enabled", true, fix));
    }
    connect.account.take_if(|_| connect.enabled == Some(false));
    if let Err(error) = initial_settings(connect.ca_provider, connect.ca_config.0.clone()) {
        checker.refuse(invalid("connect.ca_config", connect.ca_config.names(), error.to_string()));
    }
    Some(connect)
}

fn ca_config(it: Given<'_>) -> Parsed<CaConfig> {
    it.value.as_object().cloned().map(CaConfig).ok_or_else(|| wrong_type("specify a table: { … }"))
}

fn mask_ca_config(value: &Value) -> String {
    let names = value.as_object().into_iter().flat_map(Map::keys).map(|name| format!("{name} = …"));
    format!("{{{}}}", names.collect::<Vec<_>>().join(", "))
}

fn datacenter(it: Given<'_>) -> Parsed<String> {
    let is_name = |text: &str| {
        text.len() <= 63
            && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_'))
    };
    it.matching(is_name, "use letters, digits, - and _, such as \"dc1\"")
}

fn cluster_id(it: Given<'_>) -> Parsed<String> {
    let fix = "specify a UUID, such as \"36cb52cd-4058-f811-0432-6798a240c5d3\"";
    Ok(it.matching(is_uuid, fix)?.to_ascii_lowercase())
}

fn is_uuid(text: &str) -> bool {
    let lengths: Vec<usize> = text.split('-').map(str::len).collect();
    lengths == [8, 4, 4, 4, 12] && text.bytes().all(|b| b == b'-' || b.is_ascii_hexdigit())
}
