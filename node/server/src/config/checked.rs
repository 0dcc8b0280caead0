//! The configuration of a node, and the table of its sections. All rules are checked before the node opens any port.

use std::borrow::Cow;
use std::io;
use std::path::{Path, PathBuf};

use conclave_domain::types::text;
use conclave_operations::settings::Source;
use serde_json::Value;

use super::api::{ApiConfig, read_api};
use super::audit::{AuditConfig, AuditOutput, OutputSection, read_audit, read_outputs};
use super::backup::{BackupConfig, BackupSection, read_backup};
use super::certificates::{AcmeConfig, VaultConfig};
use super::checker::{Checker, Problem, Sources};
use super::cluster::{ClusterConfig, RaftConfig, ReadsConfig, TlsConfig, default_tls, read_raft};
use super::connect::{ConnectConfig, read_connect};
use super::console::{ConsoleConfig, read_console};
use super::declaration::{Section, Setting};
use super::edge::{EdgeConfig, read_edge};
use super::environment::ServerEnvironment;
use super::error::ConfigError;
use super::files::LoadPurpose;
use super::history::{HistoryConfig, read_history};
use super::node::{LogConfig, NodeConfig, PeerConfig, read_peer};
use super::policy::PolicyConfig;
use super::toml_file::TomlFile;
use super::unseal::{UnsealConfig, UnsealSection, read_unseal};

/// All sections, in the order of the reference.
pub fn sections() -> [&'static Section; 19] {
    [
        NodeConfig::section(),
        UnsealSection::section(),
        PeerConfig::section(),
        ApiConfig::section(),
        TlsConfig::section(),
        ClusterConfig::section(),
        RaftConfig::section(),
        ReadsConfig::section(),
        EdgeConfig::section(),
        AuditConfig::section(),
        OutputSection::section(),
        HistoryConfig::section(),
        BackupSection::section(),
        PolicyConfig::section(),
        ConnectConfig::section(),
        VaultConfig::section(),
        AcmeConfig::section(),
        ConsoleConfig::section(),
        LogConfig::section(),
    ]
}

/// All settings, in the order of the reference.
pub fn settings() -> impl Iterator<Item = &'static Setting> {
    sections().into_iter().flat_map(|section| &section.settings)
}

/// The setting with this dotted key.
pub fn find_setting(key: &str) -> Option<&'static Setting> {
    settings().find(|setting| setting.key == key)
}

/// The whole configuration of one node.
#[derive(Debug, Clone)]
pub struct Config {
    /// The configuration file.
    pub file: PathBuf,
    /// This node.
    pub node: NodeConfig,
    /// How this node gets its master key.
    pub unseal: UnsealConfig,
    /// The connection to other nodes.
    pub peer: PeerConfig,
    /// The HTTPS API.
    pub api: ApiConfig,
    /// The names in certificates.
    pub tls: TlsConfig,
    /// Automatic changes of members by the leader.
    pub cluster: ClusterConfig,
    /// Raft timing and snapshots.
    pub raft: RaftConfig,
    /// Reads on followers.
    pub reads: ReadsConfig,
    /// Set if this node is an edge.
    pub edge: Option<EdgeConfig>,
    /// Audit records.
    pub audit: AuditConfig,
    /// Destinations of copies of this node's audit records.
    pub audit_outputs: Vec<AuditOutput>,
    /// Retention of the change history.
    pub history: HistoryConfig,
    /// Scheduled backups, if this node creates any.
    pub backup: Option<BackupConfig>,
    /// Rules and limits for policies.
    pub policy: PolicyConfig,
    /// The service mesh.
    pub connect: ConnectConfig,
    /// The web console.
    pub console: ConsoleConfig,
    /// The Vault-compatible API.
    pub vault: VaultConfig,
    /// The ACME server.
    pub acme: AcmeConfig,
    /// Logging.
    pub log: LogConfig,
    pub(super) sources: Sources,
}

impl Config {
    /// Loads and validates a configuration file. Relative paths in it start at the directory of the file.
    ///
    /// # Errors
    /// Everything that is invalid, and how to fix it.
    pub fn load(path: &Path) -> Result<Self, ConfigError> {
        Self::load_for(path, LoadPurpose::Command)
    }

    /// As [`Config::load`], and also checks the files that the configuration names, if the purpose needs them.
    ///
    /// # Errors
    /// Everything that is invalid, and how to fix it.
    pub fn load_for(path: &Path, purpose: LoadPurpose) -> Result<Self, ConfigError> {
        let text = read_text(path, "pass --config FILE or set CONCLAVE_CONFIG")?;
        Self::parse(&text, path, ServerEnvironment::read(), purpose)
    }

    /// Parses and validates a configuration text, with the settings of the environment; `path` is used for messages
    /// and relative paths.
    ///
    /// # Errors
    /// Everything that is invalid, and how to fix it.
    pub fn parse(
        text: &str,
        path: &Path,
        environment: ServerEnvironment,
        purpose: LoadPurpose,
    ) -> Result<Self, ConfigError> {
        let (toml, file) = TomlFile::parse(text, path, &sections());
        let sources = Sources { environment, file, ..Sources::default() };
        let (config, problems) = Self::build(sources, path, purpose);
        toml.finish(problems)?;
        config.ok_or_else(|| ConfigError(vec![format!("{} is incomplete", path.display())]))
    }

    /// Uses the first valid value of each setting. The result is `None` only if a required one has none.
    pub(super) fn build(
        sources: Sources,
        path: &Path,
        purpose: LoadPurpose,
    ) -> (Option<Self>, Vec<Problem>) {
        let mut checker = Checker::new(sources, path, purpose);
        (Self::read(path, &mut checker), checker.problems)
    }

    fn read(path: &Path, checker: &mut Checker<'_>) -> Option<Self> {
        let node = NodeConfig::read(checker);
        let unseal = read_unseal(node.as_ref(), checker);
        let backup = read_backup(node.as_ref().map(|node| &*node.data), checker);
        let is_edge = checker.has_section("edge");
        let edge = if is_edge { read_edge(checker).map(Some) } else { Some(None) };
        let peer = if is_edge { Some(PeerConfig::unused()) } else { read_peer(checker) };
        let (api, tls) = (read_api(checker), TlsConfig::read(checker));
        let (cluster, raft) = (ClusterConfig::read(checker), read_raft(checker));
        let (reads, history) = (ReadsConfig::read(checker), read_history(checker));
        let (audit, audit_outputs) = (read_audit(checker), read_outputs(checker));
        let (policy, connect) = (PolicyConfig::read(checker), read_connect(checker));
        let (vault, acme) = (VaultConfig::read(checker), AcmeConfig::read(checker));
        let (console, log) = (read_console(checker), LogConfig::read(checker));
        let (peer, api, tls) = (peer?, api?, tls?);
        Some(Self {
            file: path.to_owned(),
            node: node?,
            unseal: unseal?,
            tls: if tls.names.is_empty() { default_tls(&peer.advertise, &api.url) } else { tls },
            peer,
            api,
            cluster: cluster?,
            raft: raft?,
            reads: reads?,
            edge: edge?,
            audit: audit?,
            audit_outputs,
            history: history?,
            backup,
            policy: policy?,
            connect: connect?,
            console: console?,
            vault: vault?,
            acme: acme?,
            log: log?,
            sources: std::mem::take(&mut checker.sources),
        })
    }

    /// The value of a setting as it was given.
    pub(crate) fn value_of(&self, key: &str) -> &Value {
        self.sources.effective.get(key).map_or(&Value::Null, |(value, _)| value)
    }

    /// Where the value of a setting comes from.
    pub fn source_of(&self, key: &str) -> Source {
        let is_whole = key == "unseal" || key == "audit.output" && !self.audit_outputs.is_empty();
        let otherwise = if is_whole { Source::File } else { Source::Default };
        self.sources.effective.get(key).map_or(otherwise, |(_, source)| *source)
    }
}

pub(super) fn read_text(path: &Path, fix: &str) -> Result<String, ConfigError> {
    let read = std::fs::read(path).and_then(|bytes| {
        text::decode(&bytes).map(Cow::into_owned).map_err(|odd| {
            let reason = format!("line {}: {}", odd.location.line, odd.message(&bytes));
            io::Error::new(io::ErrorKind::InvalidData, reason)
        })
    });
    read.map_err(|error| {
        ConfigError(vec![format!("cannot read {}: {error}; {fix}", path.display())])
    })
}
