//! Finds the tools that `.ci/install-tools` provides for tests, drills and benchmarks, and simulates failing servers.
//! This crate installs nothing and knows nothing about Conclave.

pub mod outages;
pub mod postgres;
pub mod relay;

use std::ffi::OsString;
use std::path::PathBuf;
use std::{env, fmt};

// These are dependencies only for their features.
use regex_syntax as _;
use rustix as _;

const DEFAULT_DIRECTORY: &str = "/opt/conclave-tools";

/// A tool that is not installed.
pub struct MissingTool(String);

impl fmt::Display for MissingTool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} is missing: run .ci/install-tools", self.0)
    }
}

/// Shows the remedy also when a test unwraps the error.
impl fmt::Debug for MissingTool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl std::error::Error for MissingTool {}

fn directory() -> PathBuf {
    let configured = env::var_os("CONCLAVE_TOOLS").filter(|path| !path.is_empty());
    configured.map_or_else(|| DEFAULT_DIRECTORY.into(), PathBuf::from)
}

fn program_directories() -> Vec<PathBuf> {
    let mut directories = vec![directory().join("bin")];
    directories.extend(env::split_paths(&env::var_os("PATH").unwrap_or_default()));
    directories.extend(["/usr/sbin", "/sbin"].map(PathBuf::from));
    directories
}

/// The `PATH` for child processes that run tools.
pub fn search_path() -> OsString {
    env::join_paths(program_directories()).unwrap_or_default()
}

/// The path of a program in the tools directory or on `PATH`.
pub fn program(name: &str) -> Result<PathBuf, MissingTool> {
    let mut paths = program_directories().into_iter().map(|directory| directory.join(name));
    paths.find(|path| path.is_file()).ok_or_else(|| MissingTool(format!("the program {name}")))
}

/// The absolute path of a file or directory, which may be given relative to the tools directory.
pub fn installed(path: &str) -> Result<PathBuf, MissingTool> {
    let path = directory().join(path);
    if path.exists() { Ok(path) } else { Err(MissingTool(path.display().to_string())) }
}

/// The directory with the modules of OpenLDAP.
pub fn slapd_modules() -> Result<PathBuf, MissingTool> {
    installed("servers/usr/lib/ldap")
}

/// The first lines of a `slapd.conf`, which load the common schemas and the database backend.
pub fn slapd_preamble() -> Result<String, MissingTool> {
    let schemas = installed("servers/etc/ldap/schema")?;
    let includes = ["core", "cosine", "nis", "inetorgperson"]
        .map(|schema| format!("include {}/{schema}.schema\n", schemas.display()));
    let modules = slapd_modules()?;
    Ok(format!("{}modulepath {}\nmoduleload back_mdb\n", includes.concat(), modules.display()))
}
