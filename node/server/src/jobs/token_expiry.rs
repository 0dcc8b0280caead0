//! Deletes expired host factory tokens. They are refused even before that.

use std::time::Duration;

use conclave_common::exit::Failure;
use conclave_control::{Change, Control, Job, Next, Scope, Spec};
use conclave_domain::model::command::Command;
use conclave_domain::state::State;
use conclave_domain::types::time::Timestamp;

pub(super) struct TokenExpiry;

impl Job for TokenExpiry {
    const SPEC: Spec = Spec::new(
        "token-retention",
        Scope::WritingLeader,
        "Fix the cause. Until then, expired host factory tokens are refused but not deleted.",
    )
    .every(Duration::from_mins(1));

    async fn round(&mut self, control: &Control) -> Result<Next, Failure> {
        let now = control.clock().retention().await?.now;
        if let Some(command) = control.state().read(|view| due_command(view.state, now)) {
            control.commit(Change::from(command).at(now)).await?;
        }
        Ok(Next::Idle)
    }
}

/// The command to propose, if anything has expired.
fn due_command(state: &State, now: Timestamp) -> Option<Command> {
    let some = state.expired_host_factory_tokens(now).next().is_some();
    some.then_some(Command::SweepHostFactoryTokens)
}

#[cfg(test)]
mod tests {
    use conclave_domain::apply::apply_in_memory;
    use conclave_domain::journal::MemoryArchive;
    use conclave_domain::model::command::{Actor, Envelope};
    use conclave_domain::model::effect::{Effect, Row};
    use conclave_domain::model::feature_level::NEWEST;
    use conclave_domain::model::records::{Digest, HostFactoryToken, RequestId, Sealed};
    use conclave_domain::types::time::LogIndex;

    use super::*;

    #[test]
    fn sweep_is_proposed_only_for_expired_tokens_and_removes_them() {
        let mut state = State::from_rows(vec![Row::Level(NEWEST)]);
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
        apply_in_memory(&mut state, &mut MemoryArchive::default(), LogIndex(1), &envelope)
            .reply
            .unwrap();
        assert!(state.host_factory_token(&Digest([1; 32])).is_none());
        assert!(state.host_factory_token(&Digest([2; 32])).is_some());
        assert_eq!(due_command(&state, Timestamp(199)), None);
        assert!(due_command(&state, Timestamp(200)).is_some());
    }
}
