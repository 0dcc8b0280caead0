//! Progress of a long command on standard error: one updated line on a terminal, otherwise a new line
//! from time to time.

use std::io::{IsTerminal, Write};
use std::time::{Duration, Instant};

use conclave_common::clock::monotonic;
use conclave_common::text::Text;

/// How often the line on a terminal is updated.
const TERMINAL_INTERVAL: Duration = Duration::from_millis(100);
/// How often a new line is written if standard error is not a terminal.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// Counts towards a total.
pub struct Progress {
    label: &'static str,
    total: u64,
    done: u64,
    /// Totals are shown in this unit.
    unit: u64,
    on_terminal: bool,
    last_shown: Instant,
}

impl Progress {
    /// Starts at zero.
    pub(crate) fn new(label: &'static str, total: usize) -> Self {
        let on_terminal = std::io::stderr().is_terminal();
        let total = total as u64;
        Self { label, total, done: 0, unit: 1, on_terminal, last_shown: monotonic() }
    }

    /// Counts bytes, but shows mebibytes. The total is set later.
    pub fn in_mebibytes(label: &'static str) -> Self {
        Self { unit: 1 << 20, ..Self::new(label, 0) }
    }

    /// Adds to the count of bytes, of which there are `total`.
    pub fn advance_bytes(&mut self, total: u64, by: usize) {
        self.total = total;
        self.advance(by);
    }

    /// Adds to the count, and shows it if the last update was long ago.
    pub(crate) fn advance(&mut self, by: usize) {
        self.done += by as u64;
        let every = if self.on_terminal { TERMINAL_INTERVAL } else { LOG_INTERVAL };
        if monotonic() - self.last_shown >= every {
            self.last_shown = monotonic();
            self.show();
        }
    }

    /// Ends the line, so that what follows starts a new one.
    pub fn finish(&mut self) {
        if self.on_terminal && self.done >= self.unit {
            self.show();
            drop(std::io::stderr().lock().write_all(b"\n"));
        }
    }

    fn show(&self) {
        let (done, total) = (self.done / self.unit, (self.total / self.unit).max(1));
        let text = format!("{} {done} of {total} ({} %)", self.label, done * 100 / total);
        let mut err = std::io::stderr().lock();
        // Errors on standard error are ignored.
        drop(if self.on_terminal {
            write!(err, "\r{text}\x1b[K")
        } else {
            writeln!(err, "{text}")
        });
        drop(err.flush());
    }
}

/// Shows on a terminal how long a request has been running, for work that the server does in one step.
pub async fn while_waiting<T>(label: &str, work: impl Future<Output = T>) -> T {
    if !std::io::stderr().is_terminal() {
        return work.await;
    }
    let (mut work, mut seconds) = (std::pin::pin!(work), 0_u64);
    let label = Text::line(label);
    loop {
        if let Ok(result) = tokio::time::timeout(Duration::from_secs(1), &mut work).await {
            if seconds > 0 {
                drop(write!(std::io::stderr(), "\r\x1b[K"));
            }
            return result;
        }
        seconds += 1;
        drop(write!(std::io::stderr(), "\r{label} ({seconds} s)\x1b[K"));
    }
}
