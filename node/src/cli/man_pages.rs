//! `conclave man-pages`: man pages, generated from the help texts and the sample configuration.

use std::path::{Path, PathBuf};
use std::{fs, io};

use clap::{Args, Command};
use clap_mangen::Man;
use clap_mangen::roff::{Roff, roman};
use conclave_client::terminal::output::OutputFormat;
use conclave_common::exit::{Context, Exit, Failure};
use serde_json::json;

const SAMPLE: &str = include_str!("../../deploy/conclave.toml");
const SOURCE: &str = concat!("conclave-", env!("CARGO_PKG_VERSION"));

/// Arguments of `man-pages`.
#[derive(Debug, Args)]
pub struct ManPagesArgs {
    /// Directory in which to create man1 and man5, such as /usr/local/share/man.
    #[arg(value_name = "DIR")]
    directory: PathBuf,
}

pub(super) fn write(
    args: &ManPagesArgs,
    command: Command,
    output: OutputFormat,
) -> Result<(), Failure> {
    let mut command = command.disable_help_subcommand(true);
    command.build();
    let shown = args.directory.display();
    write_command_pages(&command, &args.directory.join("man1"))
        .and_then(|()| write_configuration_page(&args.directory.join("man5")))
        .context(Exit::Configuration, format_args!("{shown} must be a writable directory"))?;
    output
        .show(&json!({ "directory": shown.to_string() }), || format!("Wrote man pages to {shown}"))
}

fn write_command_pages(command: &Command, directory: &Path) -> io::Result<()> {
    let man = Man::new(command.clone()).source(SOURCE);
    let mut page = Vec::new();
    man.render(&mut page)?;
    // The text after the options has examples, whose lines must not be joined.
    let page = String::from_utf8_lossy(&page).replace(".SH EXTRA\n", ".SH NOTES\n.nf\n");
    fs::create_dir_all(directory)?;
    fs::write(directory.join(man.get_filename()), page)?;
    command
        .get_subcommands()
        .filter(|inner| !inner.is_hide_set())
        .try_for_each(|inner| write_command_pages(inner, directory))
}

fn write_configuration_page(directory: &Path) -> io::Result<()> {
    let page = Roff::new()
        .control("TH", ["conclave.toml", "5", " ", SOURCE])
        .control("SH", ["NAME"])
        .text([roman("conclave.toml - Conclave node configuration file")])
        .control("SH", ["SETTINGS"])
        .control("nf", [])
        .text([roman(SAMPLE)])
        .control("SH", ["SEE ALSO"])
        .text([roman("conclave-server(1), conclave-cluster-config-check(1)")])
        .render();
    fs::create_dir_all(directory)?;
    fs::write(directory.join("conclave.toml.5"), page)
}
