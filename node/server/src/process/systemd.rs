//! Tells systemd the state of the server (`Type=notify`). Does nothing outside a unit.

use sd_notify::NotifyState;

/// The ports are open. There may be no leader: after an outage, the start of the first voter must not wait for others.
pub(crate) fn notify_running() {
    notify(&[NotifyState::Ready, NotifyState::Status("Running")]);
}

/// A sealed node counts as started, or booting would wait for a person.
pub(crate) fn notify_sealed(reason: &str) {
    notify(&[NotifyState::Ready, NotifyState::Status(&format!("Sealed: {reason}"))]);
}

pub(crate) fn notify_stopping() {
    notify(&[NotifyState::Stopping, NotifyState::Status("Stopping")]);
}

fn notify(states: &[NotifyState<'_>]) {
    if let Err(error) = sd_notify::notify(states) {
        tracing::warn!(%error, "systemd.notify failed");
    }
}
