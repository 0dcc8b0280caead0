//! The `conclave-cli` binary. Everything it does is in the library.

use std::process::ExitCode;

fn main() -> ExitCode {
    conclave_cli::client::main(std::env::args_os().collect())
}
