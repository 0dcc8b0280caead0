//! The option `--config`, with which commands find the configuration of their node.

use std::path::PathBuf;

use clap::Args;
use conclave_common::exit::{Exit, Failure};
use conclave_server::config::{Config, LoadPurpose, environment};
use conclave_server::operations::reload;

pub(super) const LOCAL_ONLY: &str = "this command is not available over HTTPS and must be run on a node; pass --config FILE or set CONCLAVE_CONFIG";

/// The option `--config`.
#[derive(Debug, Args)]
pub struct ConfigArg {
    /// Path to the node's configuration file. Defaults to the value of CONCLAVE_CONFIG.
    #[arg(long, value_name = "FILE")]
    pub(super) config: Option<PathBuf>,
}

impl ConfigArg {
    /// Loads the configuration file given by `--config` or `CONCLAVE_CONFIG`.
    ///
    /// # Errors
    /// When no file is given, or it is invalid.
    pub fn load(&self) -> Result<Config, Failure> {
        self.load_for(LoadPurpose::Command)
    }

    /// The same, and checks everything that a node needs to start, except its ports.
    ///
    /// # Errors
    /// Everything that is invalid.
    pub fn load_for_start(&self) -> Result<Config, Failure> {
        let config = self.load_for(LoadPurpose::Start)?;
        reload::check_settings(&config)?;
        Ok(config)
    }

    /// The same, and checks everything that can be checked without the node's secrets.
    ///
    /// # Errors
    /// Everything that is invalid.
    pub fn load_for_check(&self) -> Result<Config, Failure> {
        let config = self.load_for(LoadPurpose::Check)?;
        reload::check(&config)?;
        Ok(config)
    }

    pub(super) fn path(&self) -> Option<PathBuf> {
        self.config.clone().or_else(environment::config_file)
    }

    fn load_for(&self, purpose: LoadPurpose) -> Result<Config, Failure> {
        let message = if matches!(purpose, LoadPurpose::Command) {
            LOCAL_ONLY
        } else {
            "no configuration file was specified; pass --config FILE or set CONCLAVE_CONFIG"
        };
        let path = self.path().ok_or_else(|| Failure::new(Exit::Configuration, message))?;
        Config::load_for(&path, purpose).map_err(Failure::from)
    }
}
