//! Keeps commands out of the log that would make the members prepare a staged change again.
//!
//! Without it, a client that keeps writing into a large branch would force the members to execute the deletion of that
//! branch at its commit, while all other requests wait. For the same reason, the commit itself is admitted only while the
//! change is prepared. Only the leader knows the reservation, and no result depends on it.

use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use conclave_storage::{Interference, StateStore};
use tokio::sync::{OwnedMutexGuard, watch};
use tokio::time::Instant;

use crate::engine::runtime::run_blocking;
use crate::error::ProposeError;

#[derive(Clone, Copy)]
struct Reservation {
    stage: [u8; 16],
    /// Until then it defers all conflicting commands, and afterward only additions.
    exclusive_until: Option<Instant>,
}

/// Admits proposals, and lets one stage at a time reserve the rows that it reads.
#[derive(Default)]
pub(crate) struct Reservations {
    turn: Arc<tokio::sync::Mutex<()>>,
    /// Its receivers are the proposals that were admitted under this value.
    current: Mutex<watch::Sender<Option<Reservation>>>,
}

/// Held by a proposal until it has been applied.
pub(crate) struct Admission(watch::Receiver<Option<Reservation>>);

/// Held by the prepared change that is committed next. Dropping it ends the reservation.
pub(crate) struct Turn {
    reservations: Arc<Reservations>,
    stage: [u8; 16],
    _guard: OwnedMutexGuard<()>,
}

impl Reservations {
    pub(crate) async fn admit(
        &self,
        state: &StateStore,
        command: &Bytes,
    ) -> Result<Admission, ProposeError> {
        let admission =
            Admission(self.current.lock().unwrap_or_else(PoisonError::into_inner).subscribe());
        if let Some(stage) = state.stage_committed_by(command) {
            let state = state.clone();
            let may_commit = run_blocking(move || state.may_commit(stage)).await;
            return may_commit.unwrap_or(false).then_some(admission).ok_or(ProposeError::Deferred);
        }
        let Some(Reservation { stage, exclusive_until }) = *admission.0.borrow() else {
            return Ok(admission);
        };
        let is_exclusive = exclusive_until.is_some_and(|until| Instant::now() < until);
        let (state, command) = (state.clone(), command.clone());
        match run_blocking(move || state.interference(stage, &command)).await {
            Ok(Ok(Some(Interference::Addition))) => Err(ProposeError::Deferred),
            Ok(Ok(Some(Interference::Modification))) if is_exclusive => Err(ProposeError::Deferred),
            // Applying the command reports any error of the storage.
            _ => Ok(admission),
        }
    }

    pub(crate) async fn take_turn(self: &Arc<Self>, stage: [u8; 16]) -> Turn {
        Turn {
            reservations: Arc::clone(self),
            stage,
            _guard: Arc::clone(&self.turn).lock_owned().await,
        }
    }

    fn replace(&self, reservation: Option<Reservation>) -> watch::Sender<Option<Reservation>> {
        let mut current = self.current.lock().unwrap_or_else(PoisonError::into_inner);
        std::mem::replace(&mut current, watch::Sender::new(reservation))
    }
}

impl Turn {
    /// Defers conflicting additions, and all conflicting commands until the given time. Waits for the proposals that were
    /// admitted before.
    pub(crate) async fn reserve(&self, exclusive_until: Option<Instant>) {
        self.reservations
            .replace(Some(Reservation { stage: self.stage, exclusive_until }))
            .closed()
            .await;
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        self.reservations.replace(None);
    }
}

#[cfg(test)]
mod tests;
