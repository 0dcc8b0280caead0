//! Reports when a command that waits for changes is connected to a node that no longer receives them.

use crate::terminal::output::print_note;

/// Longer than an election takes.
const STALE_MS_MAX: u64 = 5_000;

/// Whether a node that reports this time since it was last in sync is probably cut off from its leader.
pub(crate) fn is_out_of_sync(stale_ms: u64) -> bool {
    stale_ms > STALE_MS_MAX
}

/// Prints one message when the server falls out of sync, and one when it recovers.
#[derive(Default)]
pub(crate) struct SyncStatus {
    pub(crate) is_out_of_sync: bool,
}

impl SyncStatus {
    pub(crate) fn observe(&mut self, url: &str, stale_ms: u64) {
        match (self.is_out_of_sync, is_out_of_sync(stale_ms)) {
            (false, true) => print_note(format_args!(
                "conclave: warning: the node at {url} has been out of sync with the leader for {} \
                 seconds, so changes may be delayed; reconnecting until a node is in sync",
                stale_ms / 1000
            )),
            (true, false) => {
                print_note(format_args!("conclave: the node at {url} is in sync with the leader"));
            }
            _ => return,
        }
        self.is_out_of_sync = !self.is_out_of_sync;
    }
}
