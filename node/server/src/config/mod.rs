//! The configuration of a node: a TOML file, parsed into plain types ([`raw`]) and then validated ([`checked`]).
//! [`checker`] collects all errors. `reload` determines which changes need a restart. [`environment`] reads the server's
//! environment variables.

mod api;
mod audit;
mod backup;
mod certificates;
mod checked;
mod checker;
mod connect;
mod console;
pub mod environment;
mod error;
mod files;
mod raw;
mod reload;
mod shared;
mod unseal;
mod upgrade;
mod values;

pub use api::{ApiConfig, CloudsConfig, OutboundProxyConfig};
pub use audit::{AuditConfig, AuditDurability, AuditOutput, SyslogConfig, SyslogFraming};
pub use backup::{BackupConfig, S3Config, StoreConfig};
pub use certificates::CertificatesConfig;
pub use checked::{
    ClusterConfig, Config, HistoryConfig, LogConfig, LogFormat, NodeConfig, PeerConfig,
    PolicyConfig, RaftConfig, ReadsConfig, TlsConfig, validate_node_name,
};
pub use conclave_operations::settings::{ConfigChange, ReloadResult};
pub use connect::ConnectConfig;
pub use error::{ConfigError, InvalidValue};
pub use files::LoadPurpose;
pub use reload::is_reloadable;
pub use shared::SettingDifference;
pub(crate) use shared::SharedSettings;
pub use unseal::{Pkcs11Config, SecretSource, UnsealConfig};
pub use upgrade::{UpgradeNote, upgrade_notes};
