//! Decides whether the fate of a write is one that the product allows.

use tokio::time::Instant;

use super::traffic::{Record, Route};

/// The writes that a promotion may lose.
#[derive(Debug, Clone, Copy)]
pub(super) struct LossWindow {
    /// No entry up to this index may be lost.
    pub(super) kept_index: u64,
    /// When the passive site lost contact with the active one.
    pub(super) opened: Instant,
    /// From then on, the old timeline may acknowledge nothing.
    pub(super) closed: Instant,
}

/// What became of a write.
#[derive(Debug, Clone, Copy)]
pub(super) struct Fate {
    pub(super) is_kept: bool,
    /// Its index in `site lost`.
    pub(super) listed_at: Option<u64>,
}

/// What is wrong with the fate of a write. Without a promotion, there is no window.
pub(super) fn objection(
    write: &Record,
    fate: Fate,
    window: Option<LossWindow>,
) -> Option<&'static str> {
    let is_acknowledged = write.failure.is_none();
    let Some(index) = fate.listed_at else {
        return (is_acknowledged && !fate.is_kept)
            .then_some("was acknowledged, but is neither kept nor listed as lost");
    };
    if fate.is_kept {
        return Some("is listed as lost, but was kept");
    }
    let Some(LossWindow { kept_index, opened, closed }) = window else {
        return Some("was lost without a promotion");
    };
    if !is_acknowledged {
        None
    } else if index <= kept_index {
        Some("was lost, although `site promote` reported its index as kept")
    } else if write.done >= closed {
        Some("was acknowledged in the old timeline after that had to stop")
    } else if write.route == Route::NewSite && write.sent >= opened {
        Some("was acknowledged by the promoted site, but was lost")
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::drill::sites::traffic::Call;

    #[test]
    fn acknowledged_write_is_kept_or_listed_and_within_the_window() {
        let opened = Instant::now();
        let closed = opened + Duration::from_secs(1);
        let window = Some(LossWindow { kept_index: 10, opened, closed });
        let write = Record {
            route: Route::OldSite,
            call: Call::Write(0),
            sent: opened,
            done: opened,
            status: None,
            failure: None,
        };
        let failed = Record { failure: Some(String::new()), ..write.clone() };
        let late = Record { done: closed, ..write.clone() };
        let at_new_site = Record { route: Route::NewSite, ..write.clone() };
        for (write, is_kept, listed_at, window, is_allowed) in [
            (&write, true, None, None, true),
            (&write, false, Some(11), window, true),
            (&failed, false, None, None, true),
            (&failed, false, Some(11), window, true),
            (&write, false, None, window, false),
            (&write, false, Some(10), window, false),
            (&write, false, Some(11), None, false),
            (&failed, true, Some(11), window, false),
            (&late, false, Some(11), window, false),
            (&at_new_site, false, Some(11), window, false),
        ] {
            let fate = Fate { is_kept, listed_at };
            assert_eq!(objection(write, fate, window).is_none(), is_allowed, "{write:?} {fate:?}");
        }
    }
}
