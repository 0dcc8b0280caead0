//! Takes over the terminal for a prompt, and restores it afterward.

use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::AsFd;
use std::time::Duration;

use conclave_common::environment;
use rustix::process::{Signal, getpid, kill_current_process_group, kill_process};
use rustix::termios::{
    InputModes, LocalModes, OptionalActions, SpecialCodeIndex, Termios, tcgetattr, tcgetpgrp,
    tcsetattr,
};

/// In its normal mode, a terminal drops the rest of a line that has reached this length.
pub(crate) const LINE_BYTES_MAX: usize = if cfg!(target_os = "linux") { 4095 } else { 1023 };

const BRACKETED_PASTE_ON: &str = "\x1b[?2004h";
const BRACKETED_PASTE_OFF: &str = "\x1b[?2004l";

/// The terminal of standard input, without echo, line editing or keys that send signals.
pub(super) struct Terminal {
    device: File,
    original: Termios,
    raw: Termios,
    has_escape_sequences: bool,
    shown: String,
}

impl Terminal {
    pub(super) fn open() -> io::Result<Self> {
        // Standard input may be read-only or nonblocking.
        let device = match File::options().read(true).write(true).open("/dev/tty") {
            Ok(device) if is_controlling() => device,
            _ => io::stdin().as_fd().try_clone_to_owned()?.into(),
        };
        let original = tcgetattr(&device)?;
        let mut raw = original.clone();
        raw.local_modes -= LocalModes::ECHO
            | LocalModes::ECHONL
            | LocalModes::ICANON
            | LocalModes::IEXTEN
            | LocalModes::ISIG;
        raw.input_modes -= InputModes::IXON | InputModes::ISTRIP;
        tcsetattr(&device, OptionalActions::Now, &raw)?;
        let has_escape_sequences = environment::text_var("TERM").is_some_and(|name| name != "dumb");
        let mut terminal =
            Self { device, original, raw, has_escape_sequences, shown: String::new() };
        if has_escape_sequences {
            terminal.write(BRACKETED_PASTE_ON)?;
        }
        Ok(terminal)
    }

    /// Whether a paste has filled the line buffer before the prompt appeared.
    pub(super) fn may_have_dropped_input(&self) -> io::Result<bool> {
        Ok(rustix::io::ioctl_fionread(&self.device)? >= LINE_BYTES_MAX as u64)
    }

    /// Returns 0 after the timeout. It uses the terminal's timer, because macOS cannot poll `/dev/tty`.
    pub(super) fn read(
        &mut self,
        buffer: &mut [u8],
        timeout: Option<Duration>,
    ) -> io::Result<usize> {
        let tenths = timeout.unwrap_or_default().as_millis() / 100;
        self.raw.special_codes[SpecialCodeIndex::VMIN] = u8::from(timeout.is_none());
        self.raw.special_codes[SpecialCodeIndex::VTIME] = u8::try_from(tenths).unwrap_or(u8::MAX);
        tcsetattr(&self.device, OptionalActions::Now, &self.raw)?;
        loop {
            match self.device.read(buffer) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                result => return result,
            }
        }
    }

    pub(super) fn write(&mut self, text: &str) -> io::Result<()> {
        self.device.write_all(text.as_bytes())
    }

    /// Replaces the text after the prompt.
    pub(super) fn show(&mut self, text: String) -> io::Result<()> {
        let kept = self.shown.chars().zip(text.chars()).take_while(|(old, new)| old == new).count();
        let mut update = "\x08 \x08".repeat(self.shown.chars().count() - kept);
        update.extend(text.chars().skip(kept));
        self.shown = text;
        self.write(&update)
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        // These fail only if the terminal is gone.
        if self.has_escape_sequences {
            self.write(BRACKETED_PASTE_OFF).ok();
        }
        tcsetattr(&self.device, OptionalActions::Now, &self.original).ok();
        self.write("\n").ok();
    }
}

/// Sends the signal that the terminal would have sent for Ctrl-C, so that a calling script stops too.
pub(super) fn interrupt() {
    if is_controlling() {
        kill_current_process_group(Signal::INT).ok();
    } else {
        kill_process(getpid(), Signal::INT).ok();
    }
}

fn is_controlling() -> bool {
    tcgetpgrp(io::stdin()).is_ok()
}
