//! The section `[connect]` of the configuration: the CA and the intentions of a service mesh.

use std::path::PathBuf;

use conclave_api_core::settings::ConnectSettings;
use conclave_domain::id::AccountName;
use conclave_pki::mesh::settings::{BUILT_IN, VAULT, initial_settings};
use serde_json::{Map, Value};

use super::checker::Checker;
use super::environment;
use super::error::invalid;
use super::raw::RawConnect;
use super::values::{name_of, parse_account, parse_name};

/// The datacenter of clusters that do not name one.
const DATACENTER: &str = "dc1";
const FILES: &str = "/etc/conclave/connect";
/// Whether services may call each other without an intention.
const POLICIES: [(&str, bool); 2] = [("deny", false), ("allow", true)];

const PROVIDERS: [(&str, &str); 2] = [(BUILT_IN, BUILT_IN), (VAULT, VAULT)];

/// The service mesh.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConnectConfig {
    /// The account whose policy gives rights on the mesh's CA; without it there is no mesh.
    pub account: Option<AccountName>,
    /// The datacenter in the ids of services.
    pub datacenter: String,
    /// The first part of the trust domain, which counts when the CA is created; by default a random one.
    pub cluster_id: Option<String>,
    /// Whether services may call each other without an intention.
    pub allows_by_default: bool,
    /// The directory of files that the CA's settings may name.
    pub files: PathBuf,
    /// The provider with which the CA is created.
    pub ca_provider: &'static str,
    /// The settings with which the CA is created.
    pub ca_config: CaConfig,
}

/// Settings of the mesh's CA, as in Consul. They may contain secrets.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct CaConfig(pub(crate) Map<String, Value>);

impl CaConfig {
    /// The names of the settings, without their values.
    pub(super) fn names(&self) -> String {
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

    /// The name of its default policy.
    pub(super) fn default_policy(&self) -> &'static str {
        name_of(&self.allows_by_default, &POLICIES)
    }
}

/// Validates the section. An account in the environment overrides it.
pub(super) fn validate_connect(
    raw: RawConnect,
    environment_account: Option<String>,
    checker: &mut Checker<'_>,
) -> ConnectConfig {
    let given = |text: Option<String>| text.filter(|text| !text.trim().is_empty());
    let account = match environment_account {
        Some(name) => checker.check_variable(parse_account(environment::CONNECT_ACCOUNT, &name)),
        None => given(raw.account)
            .and_then(|name| checker.check(parse_account("connect.account", &name))),
    };
    if raw.enabled == Some(true) && account.is_none() {
        let fix = "also set connect.account to the account whose policy controls the mesh";
        checker.refuse(&invalid("connect.enabled", true, fix));
    }
    let account = account.filter(|_| raw.enabled != Some(false));
    let ca_provider = parse_name("connect.ca_provider", raw.ca_provider.as_deref(), &PROVIDERS);
    let ca_provider = checker.check(ca_provider).unwrap_or(BUILT_IN);
    let ca_config = CaConfig(raw.ca_config);
    if let Err(error) = initial_settings(ca_provider, ca_config.0.clone()) {
        checker.refuse(&invalid("connect.ca_config", ca_config.names(), error.to_string()));
    }
    let datacenter = given(raw.datacenter).unwrap_or_else(|| DATACENTER.to_owned());
    let is_name = |text: &str| {
        text.len() <= 63
            && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_'))
    };
    if !is_name(&datacenter) {
        let fix = "use letters, digits, - and _, such as \"dc1\"";
        checker.refuse(&invalid("connect.datacenter", &datacenter, fix));
    }
    let cluster_id = given(raw.cluster_id).map(|id| id.to_ascii_lowercase());
    if let Some(id) = cluster_id.as_ref().filter(|id| !is_uuid(id)) {
        let fix = "specify a UUID, such as \"36cb52cd-4058-f811-0432-6798a240c5d3\"";
        checker.refuse(&invalid("connect.cluster_id", id, fix));
    }
    let policy = parse_name("connect.default_policy", raw.default_policy.as_deref(), &POLICIES);
    let files = raw.files.filter(|path| !path.as_os_str().is_empty());
    let files = files.unwrap_or_else(|| FILES.into());
    let files = checker.resolve_path("connect.files", &files.to_string_lossy());
    ConnectConfig {
        account,
        datacenter,
        cluster_id,
        allows_by_default: checker.check(policy).unwrap_or_default(),
        files: checker.check(files).unwrap_or_default(),
        ca_provider,
        ca_config,
    }
}

fn is_uuid(text: &str) -> bool {
    let lengths: Vec<usize> = text.split('-').map(str::len).collect();
    lengths == [8, 4, 4, 4, 12] && text.bytes().all(|b| b == b'-' || b.is_ascii_hexdigit())
}
