//! One of every command and event of edges.

use conclave_domain::model::audit::{AuditTexts, FIRST_EDGE_SOURCE};
use conclave_domain::model::command::Command;
use conclave_domain::model::edge::{Edge, EdgeCommand, EdgePhase};
use conclave_domain::model::event::Event;
use conclave_domain::model::records::Digest;
use conclave_domain::types::time::Timestamp;

use super::{api_key, id};

const HOST: &str = "host:branch";

pub(super) fn commands() -> impl Iterator<Item = Command> {
    let (token, key, expires_at) = (Digest([3; 32]), Digest([4; 32]), Timestamp(1_700_000_600_000));
    let names = vec!["branch.example".into(), "10.0.0.1".into()];
    let commands = [
        EdgeCommand::Add { names, token, expires_at, api_key: api_key(2), replaces: true },
        EdgeCommand::Join { token, key },
        EdgeCommand::Certify { key, expires_at },
        EdgeCommand::Revoke,
        EdgeCommand::Remove,
    ];
    let texts = AuditTexts::uncompressed(&["{\"seq\":258}", "{\"seq\":259}"]);
    let batch = Command::ChainEdgeAudit { host: id(HOST), key, first: 258, lost: 2, texts };
    commands.map(|command| Command::Edge(id(HOST), command)).into_iter().chain([batch])
}

pub(super) fn event() -> Event {
    let edge = Edge {
        names: vec!["branch.example".into()],
        key: Digest([4; 32]),
        phase: EdgePhase::Revoked(Timestamp(5)),
        added_at: Timestamp(6),
        audit_source: FIRST_EDGE_SOURCE,
        certificate_expires_at: Some(Timestamp(7)),
    };
    Event::EdgeChanged { host: id(HOST), edge: Some(Box::new(edge)) }
}
