//! The option `--config`, with which commands find their node. Only the server's program can read that file.

use std::fs::File;
use std::path::PathBuf;
use std::sync::OnceLock;

use clap::Args;
use conclave_client::config::settings::is_client_configured;
use conclave_common::environment::path_var;
use conclave_common::exit::{Exit, Failure};

/// The message for a command that has no route.
pub const LOCAL_ONLY: &str = "this command is not available over HTTPS and must be run on a node; pass --config FILE or set CONCLAVE_CONFIG";

/// Where the packages keep the configuration file.
pub const DEFAULT_PATH: &str = "/etc/conclave/conclave.toml";

/// Finds the data directory of the node that an option names.
pub type ConfigReader = fn(&ConfigArg) -> Result<PathBuf, Failure>;

static READER: OnceLock<ConfigReader> = OnceLock::new();

/// Lets commands use admin sockets. Calling it again does nothing.
pub fn install_reader(reader: ConfigReader) {
    READER.get_or_init(|| reader);
}

/// The option `--config`.
#[derive(Debug, Args)]
pub struct ConfigArg {
    /// Path to the node's configuration file. Defaults to the value of CONCLAVE_CONFIG, and then to
    /// /etc/conclave/conclave.toml, unless the command can use HTTPS and the client is configured.
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
}

impl ConfigArg {
    /// The file given by `--config` or `CONCLAVE_CONFIG`.
    pub fn given(&self) -> Option<PathBuf> {
        self.config.clone().or_else(|| path_var("CONCLAVE_CONFIG"))
    }

    /// The file for a command that needs one.
    pub fn given_or_default(&self) -> Option<PathBuf> {
        let is_readable = |path: &PathBuf| READER.get().is_some() && File::open(path).is_ok();
        self.given().or_else(|| Some(PathBuf::from(DEFAULT_PATH)).filter(is_readable))
    }

    /// The file for a command that can also use HTTPS. A configured client may be meant for another cluster.
    pub fn path(&self) -> Option<PathBuf> {
        self.given().or_else(|| self.given_or_default().filter(|_| !is_client_configured()))
    }

    pub(crate) fn data_directory(&self) -> Result<PathBuf, Failure> {
        let read = READER.get().ok_or_else(|| {
            let text = if self.path().is_some() {
                "this client works only over HTTPS; omit --config and unset CONCLAVE_CONFIG, or use the server's \
                 program on a node"
            } else {
                "this command is not available over HTTPS; run it with the server's program on a node"
            };
            Failure::new(Exit::Configuration, text)
        })?;
        read(self)
    }
}
