//! Reports and paces the retries of background work, whose errors must not stop the command.

use std::time::Duration;

use conclave_common::exit::{Exit, Failure};

use crate::terminal::output::print_note;

const PAUSE_FIRST: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// A series of failed attempts.
#[derive(Default)]
pub(super) struct Outage {
    reported: String,
    pause: Duration,
}

impl Outage {
    /// Prints a warning unless the error is unchanged, and returns the pause before the next attempt.
    pub(super) fn report(&mut self, action: &str, failure: &Failure) -> Duration {
        if self.reported != failure.message {
            print_note(format_args!("conclave: warning: cannot {action} (will retry): {failure}"));
            self.reported.clone_from(&failure.message);
        }
        // Rejected requests are repeated less often, because each one is audited.
        let limit = if failure.exit == Exit::Unavailable { PAUSE_FIRST } else { PAUSE_MAX };
        self.pause = (self.pause * 2).clamp(PAUSE_FIRST, limit);
        self.pause
    }
}
