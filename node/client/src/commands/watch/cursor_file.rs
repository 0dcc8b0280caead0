//! The file in which `conclave watch` keeps its position.

use std::path::Path;

use conclave_common::exit::{Context, Exit, Failure};

use crate::config::settings::replace_private_file;
use crate::terminal::input;

/// Returns the saved cursor, or `None` if the file does not exist.
///
/// Any other content is an error: ignoring it would skip changes, and could overwrite an unrelated file.
pub(super) fn read(path: &Path) -> Result<Option<String>, Failure> {
    if !path.try_exists().context(Exit::Configuration, path.display())? {
        return Ok(None);
    }
    let text = input::decode_secret_text(path, &input::read_bytes(path)?)?;
    let cursor = text.trim();
    if !is_cursor(cursor) {
        let message = format!(
            "{} does not contain a cursor of the form TIMELINE.INDEX; specify another file, or \
             delete this file to start without a saved position",
            path.display()
        );
        return Err(Failure::new(Exit::Configuration, message));
    }
    Ok(Some(cursor.to_owned()))
}

pub(super) fn write(path: &Path, cursor: &str) -> Result<(), Failure> {
    replace_private_file(path, format!("{cursor}\n").as_bytes())
}

/// A bare index is not accepted, because it can be the beginning of a truncated cursor.
fn is_cursor(text: &str) -> bool {
    text.split_once('.').is_some_and(|(timeline, index)| {
        !timeline.is_empty()
            && timeline.chars().all(|c| c.is_ascii_alphanumeric() || c == '-')
            && index.parse::<u64>().is_ok()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_missing_file_means_that_no_position_is_saved() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("cursor");
        assert_eq!(read(&path).unwrap(), None);
        for text in ["1f.7", "\u{feff}1f.7\r\n", "\n 1f.7 \n\n"] {
            std::fs::write(&path, text).unwrap();
            assert_eq!(read(&path).unwrap().unwrap(), "1f.7");
        }
        for text in ["", "1", "1f.", ".7", "1f.7\n1f.8\n", "key = 1.7"] {
            std::fs::write(&path, text).unwrap();
            assert_eq!(read(&path).unwrap_err().exit, Exit::Configuration, "{text:?}");
        }
    }
}
