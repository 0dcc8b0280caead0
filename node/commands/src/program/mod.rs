//! What the client and the server's program do alike around a command: parsing, and reporting errors.

pub(crate) mod completions;
mod help;
mod tree;
mod usage_hints;
pub(crate) mod version;

use std::ffi::OsString;
use std::io::{IsTerminal as _, stderr};
use std::process::ExitCode;

use clap::error::{ContextKind, ContextValue};
use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use conclave_client::terminal::output::{OutputFormat, check_write, print_note};
use conclave_common::exit::{Context, Exit, Failure};
use conclave_common::text::Text;
use tokio::runtime::{Builder, Runtime};

/// The commands that print no result of their own, so that the output format applies only to their errors.
const WITHOUT_RESULT: [&[&str]; 5] =
    [&["run"], &["server"], &["cert", "follow"], &["completions"], &["kubernetes"]];

/// The arguments of `conclave`.
#[derive(Debug, Parser)]
#[command(
    name = "conclave",
    version = version::text(),
    about = "Conclave is a highly available server for secrets, machine identities and certificates.",
    arg_required_else_help = true
)]
pub struct Cli<C: Subcommand> {
    /// Output format. The short form is -o.
    #[arg(long, global = true, value_enum, default_value_t, value_name = "FORMAT")]
    output: OutputFormat,
    /// Same as --output json.
    #[arg(long, global = true, conflicts_with = "output")]
    json: bool,
    /// The command.
    #[command(subcommand)]
    pub command: C,
}

impl<C: Subcommand> Cli<C> {
    /// All commands and options, with their help.
    pub fn definition() -> clap::Command {
        help::with_groups(tree::arrange(Self::command()))
    }

    /// Parses a command line; the first argument is the program's name.
    ///
    /// # Errors
    /// The error of clap, also for `--help` and `--version`.
    pub fn parse_with(
        definition: fn() -> clap::Command,
        mut args: Vec<OsString>,
    ) -> Result<Self, clap::Error> {
        accept_single_hyphens(&mut args);
        let mut matches = definition()
            .try_get_matches_from(&args)
            .map_err(|error| escape_arguments(usage_hints::add(error, &definition(), &args)))?;
        let short_output = tree::short_output(&matches);
        let selected = tree::selected(&matches);
        let without_result = WITHOUT_RESULT.iter().find(|path| selected.starts_with(path));
        if let Some(declared) = tree::declared_spelling(&selected, &args) {
            matches = tree::with_conventions(Self::command()).try_get_matches_from(declared)?;
        }
        let mut cli = Self::from_arg_matches_mut(&mut matches)?;
        cli.output = if cli.json { OutputFormat::Json } else { short_output.unwrap_or(cli.output) };
        // A script may parse standard error as JSON.
        if let Some(path) = without_result
            && cli.output == OutputFormat::Json
            && stderr().is_terminal()
        {
            print_note(format_args!(
                "Note: `conclave {}` has no JSON output. The format applies only to its errors.",
                path.join(" ")
            ));
        }
        Ok(cli)
    }

    /// The chosen output format.
    pub fn output(&self) -> OutputFormat {
        self.output
    }
}

/// Makes aws-lc-rs the crypto provider of the process. Calling it again does nothing.
pub fn install_crypto() {
    if rustls::crypto::aws_lc_rs::default_provider().install_default().is_err() {
        tracing::trace!("a crypto provider is already installed");
    }
}

/// The runtime for a command.
pub fn runtime() -> Result<Runtime, Failure> {
    Builder::new_multi_thread()
        .enable_all()
        .build()
        .context(Exit::Failed, "cannot start worker threads")
}

/// Prints a usage error, the help or the version, and returns the exit code.
pub fn print_usage(error: &clap::Error) -> ExitCode {
    let code = u8::try_from(error.exit_code()).unwrap_or(Exit::Usage as u8);
    match check_write(error.print(), "") {
        Err(failure) if failure.exit == Exit::BrokenPipe => Exit::BrokenPipe.into(),
        Err(_) => {
            print_note("conclave: invalid command line");
            ExitCode::from(code)
        }
        Ok(()) => ExitCode::from(code),
    }
}

/// Escapes the arguments that a usage error repeats.
fn escape_arguments(mut error: clap::Error) -> clap::Error {
    for kind in [ContextKind::InvalidArg, ContextKind::InvalidSubcommand, ContextKind::InvalidValue]
    {
        if let Some(ContextValue::String(argument)) = error.get(kind) {
            error.insert(kind, ContextValue::String(Text::line(argument).to_string()));
        }
    }
    error
}

/// The long options of Consul's commands have one hyphen.
fn accept_single_hyphens(args: &mut [OsString]) {
    let words: Vec<_> = tree::word_positions(args).map_while(|at| args[at].to_str()).collect();
    if !matches!(words[..], ["mesh" | "connect" | "ca", ..] | ["cert", "mesh", ..]) {
        return;
    }
    for argument in args.iter_mut().skip(1) {
        let Some(text) = argument.to_str() else { continue };
        if text.len() > 2 && text.starts_with('-') && !text.starts_with("--") {
            *argument = format!("-{text}").into();
        }
    }
}

/// Writes a failure to standard error in the chosen format, and returns its exit code.
pub fn fail(output: OutputFormat, failure: &Failure) -> ExitCode {
    match output {
        // The reader of the output has gone, which is not worth a message.
        _ if failure.exit == Exit::BrokenPipe => {}
        OutputFormat::Text => print_note(Text::document(&format!("conclave: {failure}"))),
        OutputFormat::Json => print_note(Text::line(serde_json::json!({
            "error": { "exit": failure.exit as u8, "message": failure.message }
        }))),
    }
    let exit: Exit = failure.exit;
    exit.into()
}
