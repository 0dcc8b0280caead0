//! Commits commands of the node itself, of its local operator, and of joining nodes. Commands of
//! clients come from the HTTP API.

use std::time::Duration;

use conclave_api_core::outage::Outage;
use conclave_common::clock::SystemClock;
use conclave_common::exit::{Context, Exit, Failure};
use conclave_domain::command::{Actor, Command, Envelope, codec};
use conclave_domain::feature_level;
use conclave_domain::outcome::{self, Outcome, Rejection};
use conclave_domain::records::RequestId;
use conclave_domain::time::Clock;
use conclave_raft::{ProposalGroup, ProposeError, RaftHandle};
use conclave_storage::StateStore;
use tokio::time::{Instant, sleep};

/// How long a command of the node itself is tried.
const PROPOSE_DEADLINE: Duration = Duration::from_secs(10);
/// Pause before such a command is proposed again.
const PROPOSE_PAUSE: Duration = Duration::from_millis(50);

/// Commits a command of the node itself or of its local operator. It is retried with the same
/// request id while there is no leader or the outcome is unknown. Callers must check that the
/// cluster has the feature level that the command needs ([`feature_level::required_level`]).
///
/// # Errors
/// When the command is rejected, or no leader can be reached in time.
pub async fn propose(raft: &RaftHandle, body: Command) -> Result<Outcome, Failure> {
    propose_from(raft, String::new(), body).await
}

/// As [`propose`], on behalf of a client at an address.
///
/// # Errors
/// As [`propose`].
pub async fn propose_from(
    raft: &RaftHandle,
    client_ip: String,
    body: Command,
) -> Result<Outcome, Failure> {
    let envelope = envelope(Actor::Node, client_ip, body)?;
    let committed = propose_until_committed(raft, &envelope, None).await;
    committed.map(|(_, outcome)| outcome).map_err(Failure::from)
}

/// As [`propose`], on behalf of another actor, if the cluster's feature level allows the command.
///
/// # Errors
/// [`ProposalFailure`].
pub async fn propose_as(
    raft: &RaftHandle,
    state: &StateStore,
    actor: Actor,
    client_ip: String,
    body: Command,
) -> Result<Outcome, ProposalFailure> {
    propose_at(raft, state, actor, client_ip, body).await.map(|(_, outcome)| outcome)
}

/// As [`propose_as`]; also returns the log index of the command.
///
/// # Errors
/// [`ProposalFailure`].
pub async fn propose_at(
    raft: &RaftHandle,
    state: &StateStore,
    actor: Actor,
    client_ip: String,
    body: Command,
) -> Result<(u64, Outcome), ProposalFailure> {
    let envelope = envelope(actor, client_ip, body)?;
    let (needed, present) =
        (feature_level::required_level(&envelope), state.read(|view| view.state.feature_level()));
    if needed > present {
        let text = format!(
            "this operation requires feature level {needed}, but the cluster is at level \
             {present} until all its members run a version that supports it: see `conclave \
             cluster status`"
        );
        return Err(Failure::new(Exit::Unavailable, text).into());
    }
    propose_until_committed(raft, &envelope, None).await
}

/// Why a command was not committed.
#[derive(Debug)]
pub enum ProposalFailure {
    /// The state machine rejected it.
    Rejected(Rejection),
    /// It failed, or its outcome is unknown.
    Failed(Failure),
}

impl From<Failure> for ProposalFailure {
    fn from(failure: Failure) -> Self {
        Self::Failed(failure)
    }
}

impl From<ProposalFailure> for Failure {
    fn from(failure: ProposalFailure) -> Self {
        match failure {
            ProposalFailure::Rejected(rejection) => Self::new(Exit::Refused, rejection),
            ProposalFailure::Failed(failure) => failure,
        }
    }
}

pub(crate) fn envelope(
    actor: Actor,
    client_ip: String,
    body: Command,
) -> Result<Envelope, Failure> {
    let mut id = [0; 16];
    aws_lc_rs::rand::fill(&mut id).context(Exit::Fault, "randomness")?;
    let (request_id, at) = (RequestId(id), SystemClock.now());
    Ok(Envelope { request_id, actor, at, client_ip, body })
}

pub(super) async fn propose_until_committed(
    raft: &RaftHandle,
    envelope: &Envelope,
    group: Option<&ProposalGroup>,
) -> Result<(u64, Outcome), ProposalFailure> {
    let bytes = codec::encode(envelope);
    let deadline = Instant::now() + PROPOSE_DEADLINE;
    let mut is_in_doubt = false;
    let timeline = || (raft.timeline_report().timeline.id, raft.timeline_phase().is_fenced());
    let prepared_in = timeline();
    loop {
        // The command may be encrypted with a data key that a new timeline does not have.
        if timeline() != prepared_in {
            return Err(Failure::new(Exit::Unavailable, ProposeError::Unknown).into());
        }
        let error = match raft.propose_with(bytes.clone(), group).await {
            Ok(committed) => {
                let reply = outcome::codec::decode(&committed.reply)
                    .context(Exit::Fault, "cannot decode the result of the command")?;
                let outcome =
                    reply.map_err(|stored| ProposalFailure::Rejected(stored.reworded()))?;
                return Ok((committed.index, outcome));
            }
            // Its text says that the command was not applied, which an earlier attempt may have been.
            Err(ProposeError::WritesSuspended) if is_in_doubt => ProposeError::Unknown,
            Err(error) => error,
        };
        is_in_doubt |= error == ProposeError::Unknown;
        let again = matches!(
            error,
            ProposeError::NoLeader { .. } | ProposeError::Unknown | ProposeError::Overloaded { .. }
        );
        if error == ProposeError::Forbidden {
            return Err(Failure::new(Exit::Refused, error).into());
        }
        if !again || Instant::now() >= deadline {
            let outage = Outage::of(raft).map(|outage| outage.reason().to_owned());
            let reason = outage.unwrap_or_else(|| error.to_string());
            return Err(Failure::new(Exit::Unavailable, reason).into());
        }
        sleep(PROPOSE_PAUSE).await;
    }
}
