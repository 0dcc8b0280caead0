//! `conclave completions`: completion scripts for shells, generated from the commands.

use clap::{Args, Command, ValueEnum};
use conclave_client::terminal::output::print_bytes;
use conclave_common::exit::Failure;

use super::{tree, version};

pub(crate) const EXAMPLES: &str = "\
The Conclave packages install these scripts. To enable completion manually in the current shell, run:
  source <(conclave completions bash)
  source <(conclave completions zsh)      # run compinit first
  conclave completions fish | source";

/// Arguments of `completions`.
#[derive(Debug, Args)]
pub struct CompletionsArgs {
    /// Shell to generate the script for.
    #[arg(value_enum)]
    shell: Shell,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Shell {
    Bash,
    Zsh,
    Fish,
}

pub(crate) fn print(args: &CompletionsArgs, definition: &Command) -> Result<(), Failure> {
    let shell = match args.shell {
        Shell::Bash => clap_complete::Shell::Bash,
        Shell::Zsh => clap_complete::Shell::Zsh,
        Shell::Fish => clap_complete::Shell::Fish,
    };
    // The generator would offer hidden commands too.
    let mut command = Command::new("conclave")
        .version(version::text())
        .args(definition.get_arguments().cloned())
        .subcommands(tree::visible(definition).into_iter().cloned());
    // Not directly to standard output: the generator panics if a write fails.
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut command, "conclave", &mut script);
    print_bytes(&script)
}
