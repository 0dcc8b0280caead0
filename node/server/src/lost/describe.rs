//! Describes a lost change without anything secret, and recognizes revocations.

use conclave_api::events::describe_event;
use conclave_common::clock::format_time;
use conclave_domain::command::{Command, Envelope};
use conclave_domain::digest::hex;
use conclave_domain::event::Event;
use conclave_domain::kv_types::KvCommand;
use conclave_domain::lease_types::LeaseCommand;
use conclave_domain::login_revocation::AUTHENTICATOR_PREFIX;
use conclave_domain::model::declare::log::Revokes;
use conclave_storage::HistoryEntry;

use crate::admin::lost::LostChange;
use crate::admin::protocol::{HistoryEvent, HistoryItem};

const LEASE_REVOKED: &str = "lease-revoked";

/// Describes an entry that has been committed.
pub(super) fn from_history(timeline: u64, entry: HistoryEntry) -> LostChange {
    let events = entry.events.iter().filter(|event| !event.is_excluded_from_history());
    LostChange {
        timeline,
        is_committed: true,
        is_revocation: entry.events.iter().any(is_revocation),
        entry: HistoryItem {
            index: entry.index,
            at: format_time(entry.at),
            role: entry.role.map(|role| role.to_string()),
            client_ip: entry.client_ip,
            request_id: hex(&entry.request_id.0),
            events: events.map(describe_event).collect(),
        },
    }
}

/// Describes an accepted command by `events`, and by those of its effects that the history never has.
pub(super) fn from_command(
    timeline: u64,
    index: u64,
    envelope: &Envelope,
    events: Vec<Event>,
) -> LostChange {
    let role = envelope.subject().map(|subject| subject.role.clone());
    let (at, request_id, client_ip) =
        (envelope.at, envelope.request_id, envelope.client_ip.clone());
    let mut change =
        from_history(timeline, HistoryEntry { index, at, role, request_id, client_ip, events });
    change.entry.events.extend(outside_history(envelope.unwrapped().1));
    change.is_revocation |= change.entry.events.iter().any(|event| event.event == LEASE_REVOKED);
    change
}

/// Renewals are omitted, because a new timeline extends all leases.
#[expect(clippy::wildcard_enum_match_arm, reason = "the history has the other commands")]
fn outside_history(command: &Command) -> Vec<HistoryEvent> {
    let event = |name: &str, field: &str, value: String| HistoryEvent {
        event: name.to_owned(),
        fields: [(field.to_owned(), value.into())].into_iter().collect(),
    };
    match command {
        Command::Lease { command: LeaseCommand::Create { id, variable, .. }, .. } => {
            vec![event("lease-created", "lease", id.to_text(variable))]
        }
        Command::Lease {
            command: LeaseCommand::Revoke(ids) | LeaseCommand::Forget(ids), ..
        } => ids.iter().map(|id| event(LEASE_REVOKED, "lease", hex(&id.0))).collect(),
        Command::Kv(
            KvCommand::SetMetadata(path, _)
            | KvCommand::ChangeMetadata { path, .. }
            | KvCommand::Configure(path, _),
        ) => {
            vec![event("kv-metadata-set", "path", path.0.to_string())]
        }
        _ => Vec::new(),
    }
}

fn is_revocation(event: &Event) -> bool {
    match event.revokes() {
        Revokes::Yes => true,
        Revokes::No => false,
        Revokes::ByAnnotation(name) => affects_access(name),
    }
}

fn affects_access(annotation: &str) -> bool {
    annotation.starts_with(AUTHENTICATOR_PREFIX)
}
