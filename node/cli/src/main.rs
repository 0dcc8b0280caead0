//! The client without the server. Everything it does is in `conclave_commands`.

use std::process::ExitCode;

fn main() -> ExitCode {
    conclave_commands::client::main(std::env::args_os().collect())
}
