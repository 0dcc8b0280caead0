//! Output of commands: text by default, JSON with `--output json`. Results go to standard output,
//! everything else goes to standard error. All of it is [`Text`], except secret values and files.

use std::fs::File;
use std::io::{self, IsTerminal as _, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt;

use conclave_api_types::ids::TypedId;
use conclave_common::exit::{Context, Exit, Failure};
use conclave_common::text::Text;
pub use conclave_common::text::shell_word;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use zeroize::Zeroizing;

use crate::environment;

/// Prefix of the error when writing to standard output fails.
const CANNOT_WRITE: &str = "cannot write to standard output";

/// The output format of results.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, clap::ValueEnum)]
pub enum OutputFormat {
    /// Human-readable text.
    #[default]
    #[value(alias = "table")]
    Text,
    /// JSON.
    Json,
}

impl OutputFormat {
    /// Prints a result: `text`, or `value` as JSON.
    ///
    /// # Errors
    /// When standard output is closed.
    pub fn show<T: Into<Text>>(
        self,
        value: &impl Serialize,
        text: impl FnOnce() -> T,
    ) -> Result<(), Failure> {
        match self {
            Self::Text => print(text()),
            Self::Json => {
                let json = serde_json::to_string_pretty(value)
                    .context(Exit::Failed, "cannot write JSON")?;
                print(Text::document(&json))
            }
        }
    }
}

/// Writes text to standard output; writes nothing if it is empty.
///
/// # Errors
/// When standard output is closed.
pub fn print(text: impl Into<Text>) -> Result<(), Failure> {
    let text = text.into();
    if text.is_empty() {
        Ok(())
    } else {
        print_verbatim_line(Zeroizing::new(text.to_string()).as_bytes())
    }
}

/// Writes a document that a server has sent, such as JSON, YAML or PEM, to standard output.
///
/// # Errors
/// When standard output is closed.
pub fn print_document(document: &[u8]) -> Result<(), Failure> {
    print(Text::document(&String::from_utf8_lossy(document)))
}

/// Writes a secret and a newline to standard output, without escaping or copying it; writes nothing if it is empty.
///
/// # Errors
/// When standard output is closed.
pub fn print_verbatim_line(bytes: &[u8]) -> Result<(), Failure> {
    if bytes.is_empty() {
        return Ok(());
    }
    let mut out = io::stdout().lock();
    let end: &[u8] = if bytes.ends_with(b"\n") { b"" } else { b"\n" };
    let written = out.write_all(bytes).and_then(|()| out.write_all(end));
    check_write(written.and_then(|()| out.flush()), CANNOT_WRITE)
}

/// Fails if standard output goes to systemd's journal, where everybody who reads it would see `what`.
///
/// # Errors
/// When it does; the message says how to run the command instead.
pub fn refuse_journal(what: &str) -> Result<(), Failure> {
    let Some(journal) = environment::journal_stream() else { return Ok(()) };
    let out = io::stdout().as_fd().try_clone_to_owned().and_then(|out| File::from(out).metadata());
    if out.is_ok_and(|out| format!("{}:{}", out.dev(), out.ino()) == journal) {
        let text = format!(
            "refusing to write {what} to the systemd journal; run this command in a terminal \
             (runuser -u conclave -- conclave …), or with systemd-run --pty or --pipe"
        );
        return Err(Failure::new(Exit::Usage, text));
    }
    Ok(())
}

/// Writes bytes unchanged to standard output.
///
/// # Errors
/// When standard output is closed.
pub fn print_bytes(bytes: &[u8]) -> Result<(), Failure> {
    let mut out = io::stdout().lock();
    check_write(out.write_all(bytes).and_then(|()| out.flush()), CANNOT_WRITE)
}

/// Checks the result of writing output; `what` is the context of errors.
///
/// # Errors
/// [`Exit::BrokenPipe`] when the reader has closed the pipe, otherwise [`Exit::Failed`].
pub fn check_write(written: io::Result<()>, what: &str) -> Result<(), Failure> {
    match written {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => {
            Err(Failure::new(Exit::BrokenPipe, "the output pipe was closed"))
        }
        written => written.context(Exit::Failed, what),
    }
}

/// Writes a message to standard error, and ignores errors.
pub fn print_note(text: impl Into<Text>) {
    drop(writeln!(io::stderr().lock(), "{}", text.into()));
}

/// Prints a JSON document from the server: formatted by `text`, or as it is with `--output json`.
///
/// # Errors
/// When it is not valid JSON, or standard output is closed.
pub fn show_document<T: Into<Text>>(
    bytes: &[u8],
    output: OutputFormat,
    text: impl FnOnce(&Value) -> T,
) -> Result<(), Failure> {
    let document: Value =
        serde_json::from_slice(bytes).context(Exit::Failed, "invalid response from the server")?;
    output.show(&document, || text(&document))
}

/// As [`show_document`], for a document with a type. JSON output keeps the fields that this version does not know.
///
/// # Errors
/// When the document does not have this type, or standard output is closed.
pub fn show_typed<D: DeserializeOwned, T: Into<Text>>(
    document: &Value,
    output: OutputFormat,
    text: impl FnOnce(D) -> T,
) -> Result<(), Failure> {
    let typed =
        D::deserialize(document).context(Exit::Failed, "invalid response from the server")?;
    output.show(document, || text(typed))
}

/// Adds a line to a failure that explains it or says what to do next.
pub(crate) fn with_hint(failure: &Failure, hint: impl Into<Text>) -> Failure {
    Failure::with_text(failure.exit, &Text::document(&failure.message).then(hint))
}

/// Formats a document as indented JSON.
pub fn pretty_json(document: &Value) -> Text {
    Text::document(&format!("{document:#}"))
}

/// Formats a JSON array of full IDs as sorted [`id_lines`].
pub fn sorted_lines(document: &Value) -> Text {
    let mut lines: Vec<&str> =
        document.as_array().into_iter().flatten().filter_map(Value::as_str).collect();
    lines.sort_unstable();
    id_lines(&lines)
}

/// Formats full IDs: one on each line for scripts, and as a table on a terminal.
pub(crate) fn id_lines(ids: &[&str]) -> Text {
    if ids.is_empty() || !io::stdout().is_terminal() {
        return Text::lines(ids);
    }
    let account = |id| TypedId::split(id).account;
    let has_accounts = ids.iter().any(|id| account(id) != account(ids[0]));
    let rows = std::iter::once(&"ACCOUNT:KIND:ID")
        .chain(ids)
        .map(|id| id.splitn(3, ':').skip(usize::from(!has_accounts)).map(str::to_owned).collect());
    Text::table(&rows.collect::<Vec<_>>())
}
