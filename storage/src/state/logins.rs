//! Tells the commands that a follower may propose, for the Raft layer, which does not decode commands itself.

use conclave_domain::model::command::{Command, codec};
use conclave_domain::model::pki::acme::command::AcmeCommand;
use conclave_domain::model::pki::command::CaCommand;

const COMMAND_BYTES_MAX: usize = 16 << 10;

/// Whether an encoded command only records a first login or a logout.
pub fn is_of_login(command: &[u8]) -> bool {
    command.len() <= COMMAND_BYTES_MAX
        && codec::decode(command).is_ok_and(|envelope| {
            matches!(&envelope.body, Command::Identity(_, one) if one.is_of_login())
                || is_logout(&envelope.body)
        })
}

fn is_logout(command: &Command) -> bool {
    matches!(command, Command::ServiceCa(CaCommand::Acme(one)) if matches!(**one, AcmeCommand::SpendToken { .. }))
}
