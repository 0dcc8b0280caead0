//! Keeps the nodes of a rehearsal from changing anything outside their cluster.
//!
//! The switch belongs to the process and cannot be turned off, so that no client has to be told about it and no reload
//! can lift it. Each place that opens a connection or a store calls [`ensure_inactive`] first.
//!
//! Connections that only read are exempt. A rehearsal is marked in its cluster ID, so the mark reaches every seed and
//! backup.

use std::sync::atomic::{AtomicBool, Ordering};

static IS_ACTIVE: AtomicBool = AtomicBool::new(false);

/// A rehearsal has refused to use this kind of system.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("this cluster is a rehearsal, so it does not use {0}; use the production cluster instead")]
pub struct Blocked(&'static str);

/// Makes this process a node of a rehearsal until it exits.
pub fn activate() {
    IS_ACTIVE.store(true, Ordering::SeqCst);
}

/// Whether this process is a node of a rehearsal.
pub fn is_active() -> bool {
    IS_ACTIVE.load(Ordering::SeqCst)
}

/// Refuses in a rehearsal. `systems` names what the caller is about to use, such as "databases".
///
/// # Errors
/// In a rehearsal.
pub fn ensure_inactive(systems: &'static str) -> Result<(), Blocked> {
    if is_active() { Err(Blocked(systems)) } else { Ok(()) }
}
