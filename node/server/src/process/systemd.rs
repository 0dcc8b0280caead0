//! Tells systemd the state of the server (`Type=notify`). Does nothing outside a unit.

use std::path::{Path, absolute};

use conclave_common::environment::path_var;
use conclave_common::text::shell_word;
use sd_notify::NotifyState;

const UNIT_CONFIG: &str = "/etc/conclave/conclave.toml";
const UNIT_FILES: [&str; 2] =
    ["/usr/lib/systemd/system/conclave.service", "/etc/systemd/system/conclave.service"];

/// The command that starts the node with this configuration file, and not another node of this machine.
pub fn start_command(config: &Path) -> String {
    let is_default = |path: &Path| absolute(path).is_ok_and(|path| path == Path::new(UNIT_CONFIG));
    if is_default(config) && UNIT_FILES.iter().any(|unit| Path::new(unit).exists()) {
        "systemctl enable --now conclave".to_owned()
    } else if is_default(config) && path_var("CONCLAVE_CONFIG").is_none_or(|path| is_default(&path))
    {
        "conclave server".to_owned()
    } else {
        format!("conclave server --config {}", shell_word(&config.to_string_lossy()))
    }
}

/// The ports are open. There may be no leader: after an outage, the start of the first voter must not wait for others.
pub(crate) fn notify_running() {
    notify(&[NotifyState::Ready, NotifyState::Status("Running")]);
}

/// A sealed node counts as started, or booting would wait for a person.
pub(crate) fn notify_sealed(reason: &str) {
    notify(&[NotifyState::Ready, NotifyState::Status(&format!("Sealed: {reason}"))]);
}

/// A repair can take longer than systemd waits for a start.
pub(crate) fn notify_repairing() {
    notify(&[NotifyState::Ready, NotifyState::Status("Repairing damaged data")]);
}

pub(crate) fn notify_stopping() {
    notify(&[NotifyState::Stopping, NotifyState::Status("Stopping")]);
}

fn notify(states: &[NotifyState<'_>]) {
    if let Err(error) = sd_notify::notify(states) {
        tracing::warn!(%error, "systemd.notify failed");
    }
}
