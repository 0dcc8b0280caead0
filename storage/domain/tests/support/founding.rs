//! The state from which every fixture of the domain and the policy language starts.

use conclave_domain::apply::apply_in_memory;
use conclave_domain::journal::MemoryArchive;
use conclave_domain::model::command::{Actor, Command, Envelope};
use conclave_domain::model::records::RequestId;
use conclave_domain::state::State;
use conclave_domain::types::time::{LogIndex, Timestamp};

/// The state of a cluster that was created at this feature level. Its archive is empty, and the next index is 1.
pub(crate) fn state_at_level(level: u32) -> State {
    let envelope = Envelope {
        request_id: RequestId(*b"founding-request"),
        actor: Actor::Node,
        at: Timestamp(0),
        client_ip: String::new(),
        body: Command::RaiseLevel { level },
    };
    let mut state = State::new();
    apply_in_memory(&mut state, &mut MemoryArchive::default(), LogIndex(0), &envelope);
    assert_eq!(state.feature_level(), level);
    state
}
