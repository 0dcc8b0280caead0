//! Proposes one log entry until its outcome is known.

use std::time::Duration;

use conclave_domain::model::command::{self, Envelope};
use conclave_domain::model::outcome::{self, Reply};
use conclave_domain::stage::{self, TooLarge};
use conclave_domain::types::time::{Clock, Timestamp};
use conclave_storage::{Premise, StateStore};
use tokio::time::{Instant, sleep_until, timeout, timeout_at};

use crate::capacity::{Capacity, Client, Quota, Share};
use crate::leaderless::Leaderless;
use crate::outage::Outage;
use crate::ports::{ProposeError, Proposer};
use crate::timeline::promotion;

/// First pause before proposing again, unless a new leader is known earlier. Doubles each time.
const PAUSE_FIRST: Duration = Duration::from_millis(10);
/// Longest such pause.
const PAUSE_MAX: Duration = Duration::from_millis(250);

/// Who waits for a command.
#[derive(Clone, Copy)]
pub enum Sender<'a> {
    /// A client, which can use another node if this one is overloaded or out of service.
    Client {
        /// Whether it has disconnected. A command that no leader has received is then dropped, because the client may
        /// already have sent a later write to another node, which this one would overwrite.
        has_left: &'a (dyn Fn() -> bool + Sync),
        /// Whether its credential has been revoked. The log checks only privileges, and a command may wait long.
        is_revoked: &'a (dyn Fn() -> bool + Sync),
        /// Dates each attempt. A request may have waited for its body, its turn or a leader, and the history must not
        /// show a revocation before the reads that it did not yet prevent.
        clock: &'a dyn Clock,
        /// The bytes that may be proposed at a time, and whose share of them the command takes.
        quota: (&'a Capacity, &'a Client),
        /// What the leader must check, if the request has deferred its barrier.
        premise: Option<Premise>,
    },
    /// The node itself or its operator, whose commands may be what ends an outage.
    Node,
}

impl Sender<'_> {
    /// Fails if a command that is not in the log yet must no longer be proposed.
    pub(super) fn check_present(self) -> Result<(), CommitError> {
        match self {
            Self::Client { has_left, .. } if has_left() => Err(CommitError::Abandoned),
            Self::Client { is_revoked, .. } if is_revoked() => Err(CommitError::Revoked),
            Self::Client { .. } | Self::Node => Ok(()),
        }
    }

    /// Encodes a command once it is the sender's turn.
    async fn admit(
        self,
        envelope: &Envelope,
        deadline: Instant,
    ) -> Result<(Vec<u8>, Option<Share>), CommitError> {
        let encode = || command::codec::encode_at(envelope, self.time_of(envelope));
        let Self::Client { quota: (capacity, client), .. } = self else {
            return Ok((encode(), None));
        };
        let bytes = encode();
        let (quota, size) = capacity.proposals(bytes.len());
        let client = match quota.try_acquire(client.clone(), size) {
            Ok(share) => return Ok((bytes, Some(share))),
            Err(client) => client,
        };
        drop(bytes);
        let share = wait_for_turn(quota, client, size, deadline).await?;
        self.check_present()?;
        Ok((encode(), Some(share)))
    }

    /// The time with which a command is proposed now.
    pub(super) fn time_of(self, envelope: &Envelope) -> Timestamp {
        if let Self::Client { clock, .. } = self { clock.now() } else { envelope.at }
    }
}

/// Leaves a third of the time for the commit. In a long queue, every turn would otherwise come just before its deadline.
/// The command would then have an unknown outcome, and free its share while the log still works on it.
async fn wait_for_turn(
    quota: &Quota,
    client: Client,
    size: usize,
    deadline: Instant,
) -> Result<Share, ProposeError> {
    let wait_max = deadline.saturating_duration_since(Instant::now()) * 2 / 3;
    let share = timeout(wait_max, quota.acquire_many(client, size)).await;
    share.ok().flatten().ok_or(ProposeError::Overloaded)
}

/// Why a command has no reply.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CommitError {
    /// Some members could not decide the command.
    #[error(
        "this operation requires feature level {needed}, but the cluster is at level {present}; \
         upgrade all members, and if the level is held, run `conclave cluster feature-level \
         release`; `conclave cluster status` shows what prevents the increase"
    )]
    FeatureLevel {
        /// The level of the command.
        needed: u32,
        /// The level of the cluster.
        present: u32,
    },
    /// This node must not use its state.
    #[error("{}", .0.reason())]
    OutOfService(Outage),
    /// This node's site has lost its leader. The command was not applied.
    #[error("{}", .0.reason())]
    Leaderless(Leaderless),
    /// See [`Sender::Client`].
    #[error("the client disconnected before the write was proposed")]
    Abandoned,
    /// See [`Sender::Client`].
    #[error("the credential was revoked before the write was proposed")]
    Revoked,
    /// The leader has not confirmed the premise.
    #[error("the write was prepared on an outdated view; retry the request")]
    Outdated {
        /// Whether an earlier attempt may be in the log.
        is_in_doubt: bool,
    },
    /// The command cannot be staged.
    #[error(transparent)]
    TooLarge(#[from] TooLarge),
    /// A staged command was not applied, for a reason that passes.
    #[error("{0}")]
    Interrupted(String),
    /// The last attempt has failed.
    #[error(transparent)]
    Propose(#[from] ProposeError),
    /// The command was applied.
    #[error("cannot decode the result of the write: {0}")]
    UnreadableReply(String),
}

/// Returns the log index of the entry and its reply.
///
/// While no leader is known, the leader defers it, or the outcome is unknown, the command is proposed again with the same request ID, to
/// which the log replies as it did the first time. The next attempt starts as soon as a new leader is known, so that a
/// leadership transfer adds little delay.
///
/// `is_in_doubt` says whether an attempt may be in the log. A deferred commit of a stage fails at once, even then.
pub(super) async fn commit_entry(
    proposer: &dyn Proposer,
    state: &StateStore,
    envelope: &Envelope,
    sender: Sender<'_>,
    deadline: Instant,
    is_in_doubt: &mut bool,
) -> Result<(u64, Reply), CommitError> {
    let prepared_after = state.read(|view| promotion(view.state));
    let (mut pause, mut share) = (PAUSE_FIRST, None);
    let premise = if let Sender::Client { premise, .. } = sender { premise } else { None };
    loop {
        if let Some(outage) = proposer.outage()
            && (outage == Outage::Fenced || matches!(sender, Sender::Client { .. }))
        {
            return Err(CommitError::OutOfService(outage));
        }
        let leaderless = match sender {
            Sender::Client { .. } => Leaderless::of(proposer, state),
            Sender::Node => Leaderless::without_contact(proposer, state),
        };
        if let Some(leaderless) = leaderless {
            return Err(CommitError::Leaderless(leaderless));
        }
        let bytes = if share.is_some() {
            command::codec::encode_at(envelope, sender.time_of(envelope))
        } else {
            let bytes;
            (bytes, share) = sender.admit(envelope, deadline).await?;
            bytes
        };
        // The command may rely on a credential or an encryption key that a new timeline does not have.
        if state.read(|view| promotion(view.state)) != prepared_after {
            return Err(ProposeError::OutcomeUnknown.into());
        }
        let leadership = proposer.leadership();
        let proposal = match premise {
            Some(mut premise) => {
                premise.is_retry = *is_in_doubt;
                proposer.propose_if(bytes, premise)
            }
            None => proposer.propose(bytes),
        };
        let error = match timeout_at(deadline, proposal).await {
            Ok(Ok(committed)) => {
                let reply = outcome::codec::decode(&committed.reply)
                    .map_err(|error| CommitError::UnreadableReply(error.to_string()))?;
                return Ok((committed.index, reply));
            }
            Ok(Err(error)) => error,
            Err(_elapsed) => ProposeError::OutcomeUnknown,
        };
        if error == ProposeError::Deferred {
            if premise.is_some() {
                return Err(CommitError::Outdated { is_in_doubt: *is_in_doubt });
            }
            if stage::committed_by(envelope).is_some() {
                return Err(error.into());
            }
            // Others can use its share meanwhile.
            share = None;
        }
        *is_in_doubt |= error == ProposeError::OutcomeUnknown;
        // Only a later attempt can tell what became of one that is in doubt.
        let is_worth_waiting = *is_in_doubt && error == ProposeError::WritesSuspended;
        let next = Instant::now() + pause;
        if !(is_temporary(&error, sender) || is_worth_waiting) || next >= deadline {
            return Err(error.into());
        }
        tokio::select! {
            biased;
            () = proposer.wait_for_new_leadership(leadership) => pause = PAUSE_FIRST,
            () = sleep_until(next) => pause = (pause * 2).min(PAUSE_MAX),
        }
        // If the command may be in the log, the audit record must say whether it is.
        if !*is_in_doubt {
            sender.check_present()?;
        }
    }
}

fn is_temporary(error: &ProposeError, sender: Sender<'_>) -> bool {
    match error {
        ProposeError::NoLeader | ProposeError::OutcomeUnknown | ProposeError::Deferred => true,
        // Clients can reach a new voter shortly before it is promoted.
        ProposeError::NotAVoter => matches!(sender, Sender::Client { .. }),
        ProposeError::Overloaded => matches!(sender, Sender::Node),
        ProposeError::DiskFull
        | ProposeError::WritesSuspended
        | ProposeError::TooLarge
        | ProposeError::Unreadable(_)
        | ProposeError::Stopped => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The result for a write with 30 seconds left, whose turn comes after `seconds`.
    async fn turn_after(seconds: u64) -> Result<(), ProposeError> {
        let (quota, client) = (Quota::new(1, 1), Client::new(None, [1; 4].into()));
        let earlier = quota.try_acquire(client.clone(), 1).unwrap();
        let release = async {
            tokio::time::sleep(Duration::from_secs(seconds)).await;
            drop(earlier);
        };
        let turn = wait_for_turn(&quota, client, 1, Instant::now() + Duration::from_secs(30));
        tokio::join!(turn, release).0.map(drop)
    }

    #[tokio::test(start_paused = true)]
    async fn write_is_refused_if_its_turn_would_leave_no_time_for_the_commit() {
        assert_eq!(turn_after(19).await, Ok(()));
        assert_eq!(turn_after(29).await, Err(ProposeError::Overloaded));
    }
}
