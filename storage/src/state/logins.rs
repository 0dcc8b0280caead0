//! Tells the commands that a follower may propose, for the Raft layer, which does not decode commands itself.

use conclave_domain::model::command::{Command, codec};

const COMMAND_BYTES_MAX: usize = 16 << 10;

/// Whether an encoded command only records a first login.
pub fn is_of_login(command: &[u8]) -> bool {
    command.len() <= COMMAND_BYTES_MAX
        && codec::decode(command).is_ok_and(
            |envelope| matches!(&envelope.body, Command::Identity(_, one) if one.is_of_login()),
        )
}
