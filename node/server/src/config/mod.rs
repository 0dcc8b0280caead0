//! The configuration of a node. Each setting is one row of a section ([`declaration`]). Its value comes from the cluster
//! ([`replicated`]), the [`environment`], the file or its default, in this order.
//! `node/docs/development/add-a-setting.md` explains how to add one.

mod api;
mod api_settings;
mod audit;
mod backup;
mod bucket;
mod certificates;
mod checked;
mod checker;
mod cloud_settings;
mod cluster;
mod connect;
mod console;
mod credentials;
mod declaration;
mod drift;
mod edge;
pub mod environment;
mod error;
mod files;
mod given;
mod history;
mod kms;
mod node;
mod policy;
mod reload;
mod replicated;
mod shared;
mod toml_file;
mod unseal;
mod upgrade;

pub use api::{ApiConfig, ProxyUrl};
pub use audit::{
    AuditConfig, AuditDurability, AuditOutput, OutputSection, SyslogConfig, SyslogFraming,
};
pub use backup::{BackupConfig, BackupSection, StoreConfig};
pub use bucket::{BucketConfig, Encryption, Service};
pub use certificates::{AcmeConfig, VaultConfig};
pub use checked::{Config, find_setting, sections, settings};
pub use cluster::{ClusterConfig, RaftConfig, ReadsConfig, TlsConfig};
pub use conclave_operations::settings::{ConfigChange, ReloadResult};
pub use connect::ConnectConfig;
pub use console::ConsoleConfig;
pub use credentials::{AwsSource, AzureSource, GoogleSource};
pub use declaration::{Presence, Scope, Section, Setting};
pub(crate) use drift::{Drift, drift};
pub use edge::EdgeConfig;
pub use error::{ConfigError, InvalidValue};
pub use files::LoadPurpose;
pub use history::HistoryConfig;
pub use kms::{KmsConfig, KmsService, TransitConfig, TransitLogin};
pub use node::{LogConfig, LogFormat, NodeConfig, PeerConfig, validate_node_name};
pub use policy::PolicyConfig;
pub use reload::is_reloadable;
pub use replicated::{MemberFile, SettingsFile};
pub use shared::SettingDifference;
pub(crate) use shared::SharedSettings;
pub use unseal::{Pkcs11Config, SecretSource, UnsealConfig, UnsealSection};
pub use upgrade::{UpgradeNote, upgrade_notes};
