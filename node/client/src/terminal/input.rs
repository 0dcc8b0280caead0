//! Reads input of commands (lines, passwords and values) from a prompt, a file or standard input. Secrets are not
//! echoed, and need not be arguments, which other users can see in the process list.

use std::io::{IsTerminal, Read};
use std::path::Path;

use conclave_common::exit::{Context, Exit, Failure};
use conclave_domain::types::text::{self, EncodingError};
use zeroize::Zeroizing;

use super::prompt::{self, Echo, LINE_BYTES_MAX};

/// Maximum size of input from a file or standard input.
const INPUT_BYTES_MAX: u64 = 16 << 20;
const SECRET_REMEDY: &str = "enter it again, or pipe it to standard input";

/// Reads a file, or standard input for `-`.
///
/// # Errors
/// When it cannot be read, or is too long.
pub(crate) fn read_bytes(path: &Path) -> Result<Zeroizing<Vec<u8>>, Failure> {
    read_within_limit(path)?.ok_or_else(|| {
        let text = format!("{} exceeds the limit of {INPUT_BYTES_MAX} bytes", name(path));
        Failure::new(Exit::Usage, text)
    })
}

/// As [`read_bytes`], but returns `None` if the input is too long.
pub(crate) fn read_within_limit(path: &Path) -> Result<Option<Zeroizing<Vec<u8>>>, Failure> {
    let is_stdin = path == Path::new("-");
    let what = name(path);
    let mut bytes = Zeroizing::new(Vec::new());
    let mut read = |source: &mut dyn Read| source.take(INPUT_BYTES_MAX + 1).read_to_end(&mut bytes);
    let is_terminal = if is_stdin {
        read(&mut std::io::stdin()).map(|_| std::io::stdin().is_terminal())
    } else {
        std::fs::File::open(path).and_then(|mut file| read(&mut file).map(|_| file.is_terminal()))
    };
    if is_terminal.context(Exit::Configuration, &what)?
        && bytes.split(|byte| *byte == b'\n').any(|line| line.len() >= LINE_BYTES_MAX)
    {
        let text = format!(
            "{what} is a terminal, which truncates lines at {LINE_BYTES_MAX} bytes; use a file or a pipe"
        );
        return Err(Failure::new(Exit::Usage, text));
    }
    Ok((bytes.len() as u64 <= INPUT_BYTES_MAX).then_some(bytes))
}

/// The name of an input file in messages.
pub fn name(path: &Path) -> String {
    if path == Path::new("-") { "standard input".to_owned() } else { path.display().to_string() }
}

/// Decodes the contents of a text file, which may be UTF-8 or UTF-16.
///
/// # Errors
/// When it is not text; the message has the line and quotes what precedes the invalid byte.
pub(crate) fn decode_text(path: &Path, bytes: &[u8]) -> Result<Zeroizing<String>, Failure> {
    decode(path, bytes, |odd| odd.message(bytes))
}

/// As [`decode_text`], but errors do not quote the file, because it contains secrets.
///
/// # Errors
/// When it is not text; the message has the line.
pub(crate) fn decode_secret_text(path: &Path, bytes: &[u8]) -> Result<Zeroizing<String>, Failure> {
    decode(path, bytes, |_| EncodingError::GENERIC_MESSAGE.to_owned())
}

fn decode(
    path: &Path,
    bytes: &[u8],
    describe: impl FnOnce(EncodingError) -> String,
) -> Result<Zeroizing<String>, Failure> {
    text::decode(bytes).map(|text| Zeroizing::new(text.into_owned())).map_err(|odd| {
        let location = format!("{}:{}", path.display(), odd.location.line);
        Failure::new(Exit::Configuration, format!("{location}: {}", describe(odd)))
    })
}

/// Reads a line that is not secret: from a prompt on a terminal, otherwise from standard input.
///
/// # Errors
/// When there is no input.
pub fn read_line(prompt: &str) -> Result<String, Failure> {
    let mut text = Zeroizing::new(String::new());
    if std::io::stdin().is_terminal() {
        text = prompt::line(prompt, Echo::On, "enter a single line of text")?;
    } else {
        std::io::stdin().read_line(&mut text).context(Exit::Usage, "standard input")?;
    }
    match text.trim() {
        "" => Err(Failure::new(
            Exit::Usage,
            format!("no input was provided for the prompt {prompt:?}"),
        )),
        line => Ok(line.to_owned()),
    }
}

/// Reads a password, key or token: the first line of the file (`-` for standard input) if there is one, otherwise
/// from a prompt without echo on a terminal, otherwise the first line of standard input.
///
/// # Errors
/// When there is no input.
pub fn read_secret_line(file: Option<&Path>, prompt: &str) -> Result<Zeroizing<String>, Failure> {
    match file {
        Some(file) => first_line(&read_bytes(file)?),
        None if std::io::stdin().is_terminal() => prompt_secret(prompt),
        None => first_line(&read_bytes(Path::new("-"))?),
    }
}

/// Requires `--yes`, or the same answer from the terminal.
///
/// # Errors
/// When neither is given.
pub fn confirm_yes(yes: bool) -> Result<(), Failure> {
    if yes || std::io::stdin().is_terminal() && read_line("To continue, type yes: ")? == "yes" {
        return Ok(());
    }
    Err(Failure::new(Exit::Usage, "nothing was changed; to continue without a prompt, pass --yes"))
}

/// Whether someone can see a question and answer it.
pub(crate) fn is_interactive() -> bool {
    std::io::stdin().is_terminal() && std::io::stderr().is_terminal()
}

/// Reads a text that contains secrets from a file (`-` for standard input), or else from a prompt without echo,
/// where several lines can be pasted.
///
/// # Errors
/// When it cannot be read, or is not text.
pub fn read_secret_text(file: Option<&Path>, prompt: &str) -> Result<Zeroizing<String>, Failure> {
    if file.is_none() && std::io::stdin().is_terminal() {
        return not_empty(prompt::lines(prompt, Echo::Off, SECRET_REMEDY)?);
    }
    let path = file.unwrap_or(Path::new("-"));
    decode_secret_text(path, &read_bytes(path)?)
}

/// As [`read_secret_line`], but a prompt asks twice, because a typing error would lock the user out.
///
/// # Errors
/// When there is no input, or the two differ.
pub fn read_new_secret_line(
    file: Option<&Path>,
    prompt: &str,
) -> Result<Zeroizing<String>, Failure> {
    if file.is_some() || !std::io::stdin().is_terminal() {
        return read_secret_line(file, prompt);
    }
    let first = prompt_secret(prompt)?;
    let second = prompt_secret("Enter it again: ")?;
    if *first != *second {
        return Err(Failure::new(Exit::Usage, "the entries do not match; try again"));
    }
    Ok(first)
}

/// Reads a value: unchanged from the file or standard input, or as one line from a prompt without echo.
///
/// # Errors
/// When there is no input.
pub(crate) fn read_value(file: Option<&Path>, prompt: &str) -> Result<Zeroizing<Vec<u8>>, Failure> {
    match file {
        Some(file) => read_bytes(file),
        None if std::io::stdin().is_terminal() => {
            let remedy = "to store it exactly, use --file FILE or pipe it to standard input";
            let line = not_empty(prompt::line(prompt, Echo::Off, remedy)?)?;
            Ok(Zeroizing::new(line.as_bytes().to_vec()))
        }
        None => read_bytes(Path::new("-")),
    }
}

fn prompt_secret(prompt: &str) -> Result<Zeroizing<String>, Failure> {
    not_empty(prompt::line(prompt, Echo::Off, SECRET_REMEDY)?)
}

fn not_empty(text: Zeroizing<String>) -> Result<Zeroizing<String>, Failure> {
    if text.is_empty() {
        return Err(Failure::new(Exit::Usage, "the input is empty"));
    }
    Ok(text)
}

/// The first line of a password file, without the newline that editors add.
fn first_line(bytes: &[u8]) -> Result<Zeroizing<String>, Failure> {
    let text = text::decode(bytes)
        .map(|text| Zeroizing::new(text.into_owned()))
        .map_err(|_| Failure::new(Exit::Usage, "the input is not valid UTF-8"))?;
    not_empty(Zeroizing::new(text.lines().next().unwrap_or_default().to_owned()))
}
