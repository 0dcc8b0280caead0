//! Loads the configuration file that `--config` names.

pub use conclave_commands::connection::config_arg::ConfigArg;
use conclave_commands::connection::config_arg::LOCAL_ONLY;
use conclave_common::exit::{Exit, Failure};
use conclave_server::config::{Config, LoadPurpose};
use conclave_server::operations::reload;
use conclave_server::runtime::is_restart;

/// What the server's program can do with a [`ConfigArg`].
pub trait LoadConfig {
    /// Loads the configuration file given by `--config` or `CONCLAVE_CONFIG`.
    ///
    /// # Errors
    /// When no file is given, or it is invalid.
    fn load(&self) -> Result<Config, Failure>;

    /// The same, and checks everything that a node needs to start, except its ports.
    ///
    /// # Errors
    /// Everything that is invalid.
    fn load_for_start(&self) -> Result<Config, Failure>;

    /// The same, and checks everything that can be checked without the node's secrets.
    ///
    /// # Errors
    /// Everything that is invalid.
    fn load_for_check(&self) -> Result<Config, Failure>;
}

impl LoadConfig for ConfigArg {
    fn load(&self) -> Result<Config, Failure> {
        load_for(self, LoadPurpose::Command)
    }

    fn load_for_start(&self) -> Result<Config, Failure> {
        let config =
            load_for(self, if is_restart() { LoadPurpose::Restart } else { LoadPurpose::Start })?;
        reload::check_settings(&config)?;
        Ok(config)
    }

    fn load_for_check(&self) -> Result<Config, Failure> {
        let config = load_for(self, LoadPurpose::Check)?;
        reload::check(&config)?;
        Ok(config)
    }
}

fn load_for(argument: &ConfigArg, purpose: LoadPurpose) -> Result<Config, Failure> {
    let message = if matches!(purpose, LoadPurpose::Command) {
        LOCAL_ONLY
    } else {
        "no configuration file was specified; pass --config FILE or set CONCLAVE_CONFIG"
    };
    let path =
        argument.given_or_default().ok_or_else(|| Failure::new(Exit::Configuration, message))?;
    Config::load_for(&path, purpose).map_err(Failure::from)
}
