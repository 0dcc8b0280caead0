//! Writes the configuration file of a new node, for `cluster init`, `cluster join`, `edge join` and `restore`.

use std::fs::{OpenOptions, Permissions};
use std::io::{ErrorKind, Write as _};
use std::net::IpAddr;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use clap::Args;
use conclave_client::terminal::output::print_note;
use conclave_commands::connection::config_arg::DEFAULT_PATH;
use conclave_common::exit::{Context, Exit, Failure};
use conclave_operations::edge::EdgeSeed;
use conclave_server::config::environment::ServerEnvironment;
use conclave_server::config::{Config, LoadPurpose, validate_node_name};
use serde_json::json;

use super::config_arg::{ConfigArg, LoadConfig as _};

const HEADING: &str = "Creating the configuration file";

/// The configuration file, and the options with which it is created.
#[derive(Debug, Args)]
pub(super) struct NewConfigArgs {
    #[command(flatten)]
    config: ConfigArg,
    /// Create the configuration file for a node with this DNS name or IP address. The file is
    /// /etc/conclave/conclave.toml, unless --config names another.
    #[arg(long, value_name = "HOST", help_heading = HEADING)]
    host: Option<String>,
    /// Name of the node. Defaults to the name in the seed, or to the first label of --host.
    #[arg(long, value_name = "NAME", requires = "host", help_heading = HEADING)]
    node_name: Option<String>,
    /// Data directory. Defaults to /var/lib/conclave, or with --config to a directory beside that file.
    #[arg(long, value_name = "DIR", requires = "host", help_heading = HEADING)]
    data: Option<PathBuf>,
    /// TCP port for clients.
    #[arg(long, value_name = "PORT", default_value_t = 443, requires = "host", help_heading = HEADING)]
    api_port: u16,
    /// UDP port for the other members.
    #[arg(long, value_name = "PORT", default_value_t = 7443, requires = "host", help_heading = HEADING)]
    peer_port: u16,
}

impl NewConfigArgs {
    /// Loads the file, after writing it if `--host` is given. `seed_name` is the name that the node must have.
    pub(super) fn load(&self, seed_name: Option<&str>) -> Result<Config, Failure> {
        let Some(host) = &self.host else {
            if self.config.given().is_none() && !Path::new(DEFAULT_PATH).exists() {
                let text = "no configuration file was specified; pass --config FILE, or create one with --host HOST";
                return Err(Failure::new(Exit::Configuration, text));
            }
            return self.config.load();
        };
        let Self { api_port, peer_port, .. } = *self;
        let name = self.node_name.as_deref().or(seed_name);
        let machine = Machine { host, name, data: self.data.as_deref(), api_port };
        machine.create(&self.config, |listen, in_url| {
            format!(
                "[peer]\nlisten = \"{listen}:{peer_port}\"\nadvertise = \"{in_url}:{peer_port}\"\n"
            )
        })
    }
}

/// The configuration file of an edge, and the options with which it is created.
#[derive(Debug, Args)]
pub(super) struct NewEdgeConfigArgs {
    #[command(flatten)]
    config: ConfigArg,
    /// DNS name or IP address at which clients reach the edge. Defaults to the first name in the seed.
    #[arg(long, value_name = "HOST", help_heading = HEADING)]
    host: Option<String>,
    /// Data directory. Defaults to /var/lib/conclave, or with --config to a directory beside that file.
    #[arg(long, value_name = "DIR", help_heading = HEADING)]
    data: Option<PathBuf>,
    /// TCP port for clients. Defaults to 443.
    #[arg(long, value_name = "PORT", help_heading = HEADING)]
    api_port: Option<u16>,
}

impl NewEdgeConfigArgs {
    /// Loads the file, after writing it if it does not exist.
    pub(super) fn load(&self, seed: &EdgeSeed) -> Result<Config, Failure> {
        let has_options = self.host.is_some() || self.data.is_some() || self.api_port.is_some();
        if !has_options && self.config.given().unwrap_or_else(|| DEFAULT_PATH.into()).exists() {
            return self.config.load();
        }
        let label = seed.host.rsplit([':', '/']).next().unwrap_or_default();
        let name = if validate_node_name(label.to_owned()).is_ok() { label } else { "edge" };
        let machine = Machine {
            host: self.host.as_ref().or(seed.names.first()).map_or("", String::as_str),
            name: Some(name),
            data: self.data.as_deref(),
            api_port: self.api_port.unwrap_or(443),
        };
        machine
            .create(&self.config, |_, _| format!("[edge]\ncluster_urls = {}\n", json!(seed.urls)))
    }
}

/// What the files of members and edges have in common.
struct Machine<'a> {
    host: &'a str,
    name: Option<&'a str>,
    data: Option<&'a Path>,
    api_port: u16,
}

impl Machine<'_> {
    /// `section` gets the host as an address to listen on, and as a part of a URL.
    fn create(
        &self,
        config: &ConfigArg,
        section: impl Fn(&str, &str) -> String,
    ) -> Result<Config, Failure> {
        let path = config.given().unwrap_or_else(|| DEFAULT_PATH.into());
        let text = self.text(&path, section)?;
        let config = Config::parse(&text, &path, ServerEnvironment::read(), LoadPurpose::Command)?;
        write(&path, &text)?;
        Ok(config)
    }

    fn text(&self, path: &Path, section: impl Fn(&str, &str) -> String) -> Result<String, Failure> {
        let Self { host, api_port, .. } = *self;
        let (listen, in_url, label) = match host.parse::<IpAddr>() {
            Ok(IpAddr::V4(_)) => (host.to_owned(), host.to_owned(), None),
            Ok(IpAddr::V6(_)) => (format!("[{host}]"), format!("[{host}]"), None),
            Err(_) if is_dns_name(host) => {
                ("0.0.0.0".to_owned(), host.to_owned(), host.split('.').next())
            }
            Err(_) => {
                let text = format!(
                    "--host {host:?} is not a DNS name or an IP address; omit the scheme and the port"
                );
                return Err(Failure::new(Exit::Usage, text));
            }
        };
        let name = self.name.or(label).ok_or_else(|| {
            Failure::new(Exit::Usage, "--host is an IP address, so also specify --node-name")
        })?;
        let (data, key) = if path == Path::new(DEFAULT_PATH) {
            (PathBuf::from("/var/lib/conclave"), "/etc/conclave/master.key".to_owned())
        } else {
            (format!("{name}-data").into(), format!("{name}-master.key"))
        };
        let data = self.data.map_or(Ok(data), std::path::absolute);
        let data = data.context(Exit::Usage, "--data")?;
        let section = section(&listen, &in_url);
        let url_port = if api_port == 443 { String::new() } else { format!(":{api_port}") };
        // A string in JSON is valid in TOML.
        let (name, data, key) = (json!(name), json!(data.to_string_lossy()), json!(key));
        Ok(format!(
            "# This file describes the machine. `conclave cluster config show` lists the settings of the cluster.\n\n\
             [node]\nname = {name}\ndata = {data}\nmaster_key_file = {key}\n\n\
             {section}\n\
             [api]\nlisten = \"{listen}:{api_port}\"\nurl = \"https://{in_url}{url_port}\"\n"
        ))
    }
}

fn is_dns_name(host: &str) -> bool {
    let is_label = |label: &str| {
        !label.is_empty() && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
    };
    host.split('.').all(is_label)
}

/// An identical file is accepted, so that a command that has failed can be repeated.
fn write(path: &Path, text: &str) -> Result<(), Failure> {
    let mut file = match OpenOptions::new().write(true).create_new(true).open(path) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => {
            if std::fs::read(path).is_ok_and(|found| found == text.as_bytes()) {
                return Ok(());
            }
            let text = format!(
                "{} already exists with other settings; omit the options that create it, such as --host, or delete it",
                path.display()
            );
            return Err(Failure::new(Exit::Configuration, text));
        }
        opened => {
            opened.context(Exit::Configuration, format_args!("cannot create {}", path.display()))?
        }
    };
    // It has no secrets, and the server's user must be able to read it whatever the umask is.
    file.set_permissions(Permissions::from_mode(0o644))
        .and_then(|()| file.write_all(text.as_bytes()))
        .and_then(|()| file.sync_all())
        .context(Exit::Configuration, path.display())?;
    print_note(format_args!("Wrote {}.", path.display()));
    Ok(())
}
