//! Interprets the bytes that a terminal sends to a prompt: text, editing keys, and the markers around a paste.

use std::time::Duration;

use zeroize::Zeroizing;

/// Allocated at once, because a growing buffer leaves copies that are not wiped.
const BYTES_MAX: usize = 1 << 20;
const ECHOED_BYTES_MAX: usize = 512;

/// Without bracketed paste, only a pause distinguishes Enter from a line break in a paste.
const PAUSE_AFTER_LINE: Duration = Duration::from_millis(200);
const PAUSE_AFTER_PASTE: Duration = Duration::from_secs(1);

const PASTE_START: &[u8] = b"\x1b[200~";
const PASTE_END: &[u8] = b"\x1b[201~";
const CTRL_C: u8 = 0x03;
const CTRL_D: u8 = 0x04;
const BACKSPACE: u8 = 0x08;
const CTRL_U: u8 = 0x15;
const CTRL_W: u8 = 0x17;
const ESCAPE: u8 = 0x1b;
const DELETE: u8 = 0x7f;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    Editing,
    Entered,
    Interrupted,
}

/// What has been entered at a prompt.
pub(super) struct Entry {
    bytes: Zeroizing<Vec<u8>>,
    stage: Stage,
    is_in_paste: bool,
    is_truncated: bool,
}

impl Entry {
    pub(super) fn new(is_truncated: bool) -> Self {
        let bytes = Zeroizing::new(Vec::with_capacity(BYTES_MAX + PASTE_END.len() + 1));
        Self { bytes, stage: Stage::Editing, is_in_paste: false, is_truncated }
    }

    pub(super) fn extend(&mut self, bytes: &[u8]) {
        for &byte in bytes {
            let is_editing = self.stage == Stage::Editing;
            match byte {
                // Also in a paste, whose end marker may never arrive.
                CTRL_C => self.stage = Stage::Interrupted,
                b'\r' | b'\n' => {
                    self.stage = self.stage.max(Stage::Entered);
                    self.push(b'\n');
                }
                _ if self.is_in_paste => self.push(byte),
                // Linux delivers a Ctrl-D that preceded the prompt as a zero.
                CTRL_D | 0 if self.bytes.is_empty() || !is_editing => {
                    self.stage = self.stage.max(Stage::Entered);
                }
                BACKSPACE | DELETE if is_editing => {
                    while self.bytes.pop().is_some_and(|byte| byte & 0xc0 == 0x80) {}
                }
                CTRL_U if is_editing => self.bytes.clear(),
                CTRL_W if is_editing => {
                    let space =
                        self.bytes.trim_ascii_end().iter().rposition(u8::is_ascii_whitespace);
                    self.bytes.truncate(space.map_or(0, |at| at + 1));
                }
                _ => self.push(byte),
            }
        }
    }

    fn push(&mut self, byte: u8) {
        if self.bytes.len() > BYTES_MAX + PASTE_END.len() {
            self.is_truncated = true;
            // The last bytes may be the beginning of a marker.
            self.bytes.drain(..BYTES_MAX);
        }
        self.bytes.push(byte);
        let marker = if self.is_in_paste { PASTE_END } else { PASTE_START };
        let sequence = match self.bytes[..] {
            _ if self.bytes.ends_with(marker) => {
                self.is_in_paste = !self.is_in_paste;
                marker.len()
            }
            // The keys that move the cursor have no effect.
            [.., ESCAPE, b'[' | b'O', b'A'..=b'D' | b'F' | b'H'] if !self.is_in_paste => 3,
            [.., ESCAPE, b'[', b'1'..=b'8', b'~'] if !self.is_in_paste => 4,
            _ => 0,
        };
        let length = self.bytes.len() - sequence;
        self.bytes.truncate(length);
    }

    /// The time without input after which the entry is complete; `None` if more input must follow.
    pub(super) fn final_pause(&self) -> Option<Duration> {
        if self.stage == Stage::Editing || self.stage == Stage::Entered && self.is_in_paste {
            return None;
        }
        let text = self.bytes.trim_ascii_end();
        let opens_document = text.starts_with(b"-----BEGIN ") || matches!(text, b"{" | b"[");
        let is_paste = opens_document || self.is_in_paste || text.contains(&b'\n');
        Some(if is_paste { PAUSE_AFTER_PASTE } else { PAUSE_AFTER_LINE })
    }

    pub(super) fn is_interrupted(&self) -> bool {
        self.stage == Stage::Interrupted
    }

    /// The text to echo.
    pub(super) fn first_line(&self) -> String {
        let start = &self.bytes[..self.bytes.len().min(ECHOED_BYTES_MAX)];
        let line = start.split(|byte| *byte == b'\n').next().unwrap_or_default();
        String::from_utf8_lossy(line).replace(char::is_control, "?")
    }

    /// The text, or what is wrong with it.
    pub(super) fn text(&self) -> Result<&str, &'static str> {
        if self.is_truncated {
            return Err("is too long for the terminal");
        }
        let text = std::str::from_utf8(&self.bytes).map_err(|_| "is not valid UTF-8")?;
        if text.contains(|c: char| c.is_control() && !matches!(c, '\t' | '\n')) {
            return Err("contains a control character");
        }
        Ok(text.trim_end_matches('\n'))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(bytes: &[u8]) -> Entry {
        let mut entry = Entry::new(false);
        entry.extend(bytes);
        entry
    }

    #[test]
    fn editing_keys_apply_only_to_typed_text() {
        for typed in ["a bé\x7f\r", "x\x15a b\r\n", "a x \x17b\n\x04", "a\x1b[D \x1b[3~b\r"] {
            assert_eq!(entry(typed.as_bytes()).text(), Ok("a b"), "{typed:?}");
        }
        for pasted in [&b"a\x7f"[..], b"a\x15", b"a\x1b[D", b"\x04", b"\xff"] {
            assert!(entry(&[PASTE_START, pasted, PASTE_END, b"\r"].concat()).text().is_err());
        }
    }

    #[test]
    fn bracketed_paste_is_awaited_until_its_end_or_an_interrupt() {
        for end in [PASTE_END, &[CTRL_C]] {
            let mut entry = entry(b"\x1b[200~a\rb\r");
            assert_eq!(entry.final_pause(), None);
            entry.extend(end);
            assert!(entry.final_pause().is_some());
        }
    }

    #[test]
    fn end_marker_is_found_across_an_overflow() {
        let entry = entry(&[PASTE_START, &vec![b'a'; BYTES_MAX + 3], PASTE_END, b"\r"].concat());
        assert!(entry.final_pause().is_some() && entry.text().is_err());
    }
}
