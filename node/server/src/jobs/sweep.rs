//! Deletes expired host factory tokens and old history. The leader proposes it from time to time,
//! and only if there is something to delete. Expired tokens are refused even before they are
//! deleted.

use std::sync::Arc;
use std::time::Duration;

use conclave_common::clock::SystemClock;
use conclave_common::exit::{Context, Exit, Failure};
use conclave_domain::command::Command;
use conclave_domain::feature_level;
use conclave_domain::state::State;
use conclave_domain::time::{Clock, Timestamp};
use conclave_raft::status::NodeState;
use tokio::time::{Instant, sleep};

use crate::cluster::propose::propose;
use crate::config::HistoryConfig;
use crate::running_node::RunningNode;

/// How often the leader checks for expired tokens.
const EVERY: Duration = Duration::from_mins(1);
/// How often it checks the history, which takes a second for a million entries.
const HISTORY_EVERY: Duration = Duration::from_mins(30);

/// Runs as long as the node.
pub async fn sweep(node: Arc<RunningNode>) {
    let mut history_at = Instant::now();
    loop {
        sleep(EVERY).await;
        if node.core.raft.status().state != NodeState::Leader {
            continue;
        }
        let now = SystemClock.now();
        let due = node.core.state.read(|view| due_command(view.state, now));
        if let Some(command) = due
            && let Err(error) = propose(&node.core.raft, command).await
        {
            tracing::debug!(%error, "sweep.tokens failed; will retry");
        }
        if Instant::now() >= history_at {
            match forget_history(&node).await {
                Ok(()) => history_at = Instant::now() + HISTORY_EVERY,
                Err(error) => {
                    tracing::debug!(%error, "sweep.history failed; will retry");
                }
            }
        }
    }
}

/// Deletes history that is older or longer than configured, on all members.
async fn forget_history(node: &RunningNode) -> Result<(), Failure> {
    if node.core.state.read(|view| view.state.feature_level()) < feature_level::HISTORY_RETENTION {
        return Ok(());
    }
    let HistoryConfig { retention, entries_max, .. } = node.config().history.clone();
    let retention = i64::try_from(retention.as_millis()).unwrap_or(i64::MAX);
    let at = Timestamp(SystemClock.now().0.saturating_sub(retention));
    let state = node.core.state.clone();
    let found = tokio::task::spawn_blocking(move || state.oldest_history_to_keep(at, entries_max));
    let found = found.await.context(Exit::Failed, "history")?.context(Exit::Fault, "history")?;
    if let Some(before) = found {
        propose(&node.core.raft, Command::ForgetHistory { before }).await?;
        tracing::info!(before, "history.forgotten");
    }
    Ok(())
}

/// The command to propose, if anything has expired.
fn due_command(state: &State, now: Timestamp) -> Option<Command> {
    let some = state.expired_host_factory_tokens(now).next().is_some();
    some.then_some(Command::SweepHostFactoryTokens)
}

#[cfg(test)]
mod tests {
    use conclave_domain::command::{Actor, Envelope};
    use conclave_domain::effect::{Effect, Row};
    use conclave_domain::evolve::execute;
    use conclave_domain::records::{Digest, HostFactoryToken, RequestId, Sealed};
    use conclave_domain::time::LogIndex;

    use super::*;

    #[test]
    fn sweep_is_proposed_only_for_expired_tokens_and_removes_them() {
        let mut state = State::new();
        for (number, expires_at) in [(1, 100), (2, 200)] {
            let token = HostFactoryToken {
                factory: "demo:host_factory:hf".parse().unwrap(),
                sealed: Sealed(Vec::new()),
                cidr: Vec::new(),
                expires_at: Timestamp(expires_at),
                uses_left: None,
            };
            state.apply(&Effect::put(Row::HostFactoryToken(Digest([number; 32]), token)));
        }
        assert_eq!(due_command(&state, Timestamp(99)), None);
        let command = due_command(&state, Timestamp(100)).unwrap();
        let envelope = Envelope {
            request_id: RequestId([1; 16]),
            actor: Actor::Node,
            at: Timestamp(100),
            client_ip: String::new(),
            body: command,
        };
        execute(&mut state, LogIndex(1), &envelope).reply.unwrap();
        assert!(state.host_factory_token(&Digest([1; 32])).is_none());
        assert!(state.host_factory_token(&Digest([2; 32])).is_some());
        assert_eq!(due_command(&state, Timestamp(199)), None);
        assert!(due_command(&state, Timestamp(200)).is_some());
    }
}
