//! The trait that every background job implements.

use std::time::Duration;

use conclave_common::exit::Failure;

use crate::control::Control;
use crate::spec::Spec;

/// Work that a node does by itself.
///
/// The supervisor creates a value when the job's scope begins, and drops it, possibly in the middle of a round, when
/// the scope ends. A job therefore keeps nothing that it cannot derive from the state again.
pub trait Job: Send + 'static {
    /// Its name, scope and triggers.
    const SPEC: Spec;

    /// Does what is due. After an error, the round is repeated with a backoff. Accounts can read the error's text, so
    /// it must name nothing in an account.
    fn round(&mut self, control: &Control) -> impl Future<Output = Result<Next, Failure>> + Send;

    /// A further trigger, for which the supervisor waits while the job is idle. It is cancelled by the others.
    fn event(&mut self, _control: &Control) -> impl Future<Output = ()> + Send {
        std::future::pending()
    }

    /// Lowers the longest pause after a failure, if that depends on the configuration.
    fn longest_pause(&self) -> Duration {
        Duration::MAX
    }
}

/// What follows a round.
#[derive(Debug)]
pub enum Next {
    /// The job waits for a trigger.
    Idle,
    /// As [`Next::Idle`], but a part of its work fails or has stopped, and is reported at once with this sentence.
    Degraded(String),
    /// The next round starts after this pause, regardless of the job's own triggers.
    After(Duration),
    /// The job has nothing more to do.
    Done,
    /// The node must not continue.
    StopNode(Failure),
}
