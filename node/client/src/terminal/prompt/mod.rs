//! Prompts on a terminal. A prompt consumes all of a paste, because the shell would run whatever is left.

mod entry;
mod terminal;

use std::io;

use conclave_common::exit::{Context, Exit, Failure};
use conclave_common::text::Text;
use zeroize::Zeroizing;

use entry::Entry;
pub(crate) use terminal::LINE_BYTES_MAX;
use terminal::Terminal;

/// Whether a prompt shows what is entered.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Echo {
    On,
    Off,
}

/// Reads one line. Several lines cannot be read exactly, because terminals convert the line endings of a paste.
pub(crate) fn line(prompt: &str, echo: Echo, remedy: &str) -> Result<Zeroizing<String>, Failure> {
    let text = lines(prompt, echo, remedy)?;
    if text.contains('\n') {
        return Err(refusal("has more than one line", remedy));
    }
    Ok(text)
}

/// Reads a typed line, or all lines of a paste, without the line breaks at the end.
pub(crate) fn lines(prompt: &str, echo: Echo, remedy: &str) -> Result<Zeroizing<String>, Failure> {
    let entry = read(prompt, echo).context(Exit::Usage, "cannot prompt for input")?;
    if entry.is_interrupted() {
        terminal::interrupt();
        return Err(Failure::new(Exit::Usage, "the prompt was interrupted"));
    }
    let text = entry.text().map_err(|problem| refusal(problem, remedy))?;
    Ok(Zeroizing::new(text.to_owned()))
}

fn refusal(problem: &str, remedy: &str) -> Failure {
    Failure::new(Exit::Usage, format!("the input {problem} and was discarded; {remedy}"))
}

fn read(prompt: &str, echo: Echo) -> io::Result<Entry> {
    let mut terminal = Terminal::open()?;
    let mut entry = Entry::new(terminal.may_have_dropped_input()?);
    terminal.write(&Text::line(prompt).to_string())?;
    let mut chunk = Zeroizing::new([0; 4096]);
    loop {
        let timeout = entry.final_pause();
        match terminal.read(&mut *chunk, timeout)? {
            0 if timeout.is_some() => return Ok(entry),
            0 => return Err(io::ErrorKind::UnexpectedEof.into()),
            count => entry.extend(&chunk[..count]),
        }
        if echo == Echo::On {
            terminal.show(entry.first_line())?;
        }
    }
}
