//! Keeps commands out of the log that would make the members prepare a staged change again.
//!
//! Without it, a client that keeps writing into a large branch would force the members to execute the deletion of that
//! branch at its commit, while all other requests wait. Only the leader knows the reservation, and no result depends on it.

use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use conclave_storage::{Interference, StateStore};
use tokio::sync::{OwnedMutexGuard, watch};

use crate::engine::runtime::run_blocking;
use crate::error::ProposeError;

#[derive(Clone, Copy)]
struct Reservation {
    stage: [u8; 16],
    /// The most urgent commands that it defers.
    defers: Interference,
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
        let Some(Reservation { stage, defers }) = *admission.0.borrow() else {
            return Ok(admission);
        };
        let (state, command) = (state.clone(), command.clone());
        match run_blocking(move || state.interference(stage, &command)).await {
            Ok(Ok(Some(interference))) if interference <= defers => Err(ProposeError::Deferred),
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
    /// Defers conflicting commands up to this urgency, and waits for the proposals that were admitted before.
    pub(crate) async fn reserve(&self, defers: Interference) {
        self.reservations.replace(Some(Reservation { stage: self.stage, defers })).closed().await;
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        self.reservations.replace(None);
    }
}
