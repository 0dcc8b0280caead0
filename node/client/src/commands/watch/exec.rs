//! Runs the `--exec` command of `conclave watch` and `conclave run`.

use std::io;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use conclave_common::exit::{Context, Exit, Failure};
use tokio::io::AsyncWriteExt as _;
use tokio::process::Command;
use tokio::time::sleep;

use crate::terminal::output::print_note;

const PAUSE_FIRST: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_mins(1);

/// Runs `command` with `input` on its standard input, and repeats it until it succeeds.
pub(crate) async fn deliver(command: &str, input: &str) -> Result<(), Failure> {
    let mut pause = PAUSE_FIRST;
    loop {
        let status = run(command, input).await.context(Exit::Configuration, "cannot run sh")?;
        if status.success() {
            return Ok(());
        }
        print_note(format_args!("The --exec command failed ({status}); retrying in {pause:?}."));
        sleep(pause).await;
        pause = (pause * 2).min(PAUSE_MAX);
    }
}

async fn run(command: &str, input: &str) -> io::Result<ExitStatus> {
    let mut child = Command::new("sh").args(["-c", command]).stdin(Stdio::piped()).spawn()?;
    if let Some(mut stdin) = child.stdin.take() {
        // A command is free to exit without reading the message.
        stdin.write_all(input.as_bytes()).await.ok();
    }
    child.wait().await
}
