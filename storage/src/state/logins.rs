//! Tells the commands that a follower may propose, for the Raft layer, which does not decode commands itself.

use conclave_domain::model::audit::BATCH_BYTES_MAX;
use conclave_domain::model::command::{Command, Envelope, codec};
use conclave_domain::model::pki::acme::command::AcmeCommand;
use conclave_domain::model::pki::command::CaCommand;

const COMMAND_BYTES_MAX: usize = 16 << 10;

/// Whether an encoded command only records a first login, a logout, or what an edge has asked for.
pub fn is_of_login(command: &[u8]) -> bool {
    command.len() <= BATCH_BYTES_MAX + COMMAND_BYTES_MAX
        && codec::decode(command).is_ok_and(|Envelope { body, .. }| {
            let is_small = matches!(&body, Command::Identity(_, one) if one.is_of_login())
                || matches!(&body, Command::Edge(_, one) if one.is_from_edge())
                || is_logout(&body);
            is_small && command.len() <= COMMAND_BYTES_MAX
                || matches!(body, Command::ChainEdgeAudit { .. })
        })
}

fn is_logout(command: &Command) -> bool {
    matches!(command, Command::ServiceCa(CaCommand::Acme(one)) if matches!(**one, AcmeCommand::SpendToken { .. }))
}
