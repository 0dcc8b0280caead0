//! The arguments of `conclave run`, and the manifest that they select.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use clap::Args;
use conclave_api_types::file_writer::Format;
use conclave_common::exit::{Exit, Failure};
use rustix::process::Signal;

use super::entry::is_word_character;
use super::manifest::{Manifest, ManifestParser};
use super::rendered::ENV_FILE_PLACEHOLDER;
use super::{format, signals};
use crate::terminal::output::print_note;

const DEFAULT_FILE: &str = "secrets.yml";

/// Arguments of `run`.
#[derive(Debug, Args)]
pub struct RunArgs {
    /// File that lists the secrets, in Summon's format. Defaults to secrets.yml unless --from is specified.
    #[arg(short, long)]
    file: Option<PathBuf>,
    /// Section of the file to use, such as production.
    #[arg(short, long, value_name = "SECTION")]
    environment: Option<String>,
    /// Replace $NAME with VALUE in the file's entries. Can be repeated.
    #[arg(short = 'D', long, value_name = "NAME=VALUE", value_parser = parse_definition)]
    define: Vec<(String, String)>,
    /// Set an environment variable for each secret directly in this folder. Can be repeated, and later folders
    /// override earlier ones.
    #[arg(long, value_name = "PATH", value_parser = parse_path, requires = "command")]
    pub(super) from: Vec<String>,
    /// With --from, use the names of the secrets as they are, instead of converting them to uppercase.
    #[arg(long, requires = "from")]
    pub(super) keep_case: bool,
    /// With --from, replace environment variables that are already set, instead of skipping those secrets.
    #[arg(long = "override", requires = "from")]
    pub(super) overrides: bool,
    /// Format of the file that replaces @SUMMONENVFILE in the command: docker, dotenv, shell, json, yaml or
    /// properties. Defaults to Summon's format.
    #[arg(long, value_name = "FORMAT", value_parser = format::parse)]
    env_file_format: Option<Format>,
    /// Update the files and restart the command when a secret changes.
    #[arg(long)]
    pub(super) watch: bool,
    /// If only files have changed, send this signal, such as HUP, instead of restarting the command.
    #[arg(long, value_name = "SIGNAL", value_parser = signals::parse, requires_all = ["watch", "command"])]
    pub(super) reload: Option<Signal>,
    /// If only files have changed, run this shell command instead of restarting the command.
    #[arg(long, value_name = "COMMAND", requires = "watch", conflicts_with = "reload")]
    pub(super) exec: Option<String>,
    /// Command to run, and its arguments. If omitted, the files in summon.files are written and kept.
    #[arg(trailing_var_arg = true, value_name = "CMD")]
    pub(super) command: Vec<OsString>,
}

impl RunArgs {
    pub(super) fn manifest(&self) -> Result<Manifest, Failure> {
        let Some(path) = self.path()? else { return Ok(Manifest::default()) };
        let parser =
            ManifestParser { section: self.environment.as_deref(), definitions: &self.define };
        let mut manifest = parser.read(path)?;
        if !self.command.is_empty() {
            return Ok(manifest);
        }
        if manifest.files.is_empty() {
            let message = format!(
                "{} has no summon.files to write; specify a command after --",
                path.display()
            );
            return Err(Failure::new(Exit::Usage, message));
        }
        if !std::mem::take(&mut manifest.environment).is_empty() {
            print_note(
                "conclave: warning: ignoring the environment variables, because no command was specified",
            );
        }
        if manifest.entries().any(|entry| entry.is_file) {
            return Err(Failure::new(
                Exit::Usage,
                "!file requires a command; specify one after --, or use a template",
            ));
        }
        Ok(manifest)
    }

    /// `None` if the command does not use `@SUMMONENVFILE`.
    pub(super) fn env_file_format(&self) -> Result<Option<Format>, Failure> {
        let mut arguments = self.command.iter().filter_map(|argument| argument.to_str());
        if arguments.any(|argument| argument.contains(ENV_FILE_PLACEHOLDER)) {
            return Ok(Some(self.env_file_format.unwrap_or(Format::SummonEnvFile)));
        }
        if self.env_file_format.is_none() {
            return Ok(None);
        }
        let message = format!(
            "--env-file-format has no effect; write {ENV_FILE_PLACEHOLDER} in the command where it \
             takes the path of the file"
        );
        Err(Failure::new(Exit::Usage, message))
    }

    fn path(&self) -> Result<Option<&Path>, Failure> {
        match &self.file {
            Some(path) => Ok(Some(path)),
            None if self.from.is_empty() && Path::new(DEFAULT_FILE).exists() => {
                Ok(Some(Path::new(DEFAULT_FILE)))
            }
            None if self.from.is_empty() => Err(Failure::new(
                Exit::Configuration,
                format!(
                    "{DEFAULT_FILE} does not exist; create it, or specify -f FILE or --from PATH"
                ),
            )),
            None if self.environment.is_none() && self.define.is_empty() => Ok(None),
            None => Err(Failure::new(
                Exit::Usage,
                "-e and -D do not apply to --from; specify a file with -f",
            )),
        }
    }
}

fn parse_definition(text: &str) -> Result<(String, String), &'static str> {
    match text.split_once('=') {
        Some((name, value)) if !name.is_empty() && name.chars().all(is_word_character) => {
            Ok((name.to_owned(), value.to_owned()))
        }
        _ => Err("specify NAME=VALUE, where NAME consists of letters, digits and underscores"),
    }
}

fn parse_path(text: &str) -> Result<String, &'static str> {
    let path = text.trim_matches('/');
    if path.split('/').any(|segment| matches!(segment, "" | "." | "..")) {
        return Err("specify a path such as app/db");
    }
    Ok(path.to_owned())
}
