//! Which service may call which: exact names win over `*`.

use conclave_api_core::wire::time::whole_seconds;
use conclave_domain::model::pki::records::{Intention, IntentionId};
use conclave_domain::state::State;
use conclave_domain::types::id::AccountName;
use schemars::JsonSchema;
use serde::Serialize;

/// Stands for all services.
pub(crate) const ANY: &str = "*";

/// An intention, in Consul's format.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
#[schemars(rename = "ConnectIntention")]
pub(crate) struct IntentionDocument {
    #[serde(skip_serializing_if = "String::is_empty")]
    description: String,
    #[serde(rename = "SourceNS")]
    source_ns: &'static str,
    source_name: String,
    #[serde(rename = "DestinationNS")]
    destination_ns: &'static str,
    destination_name: String,
    source_type: &'static str,
    action: &'static str,
    precedence: u8,
    created_at: String,
    updated_at: String,
    create_index: u64,
    modify_index: u64,
}

impl IntentionDocument {
    pub(crate) fn new(id: &IntentionId, intention: &Intention) -> Self {
        Self {
            description: intention.description.clone(),
            source_ns: "default",
            source_name: id.source.clone(),
            destination_ns: "default",
            destination_name: id.destination.clone(),
            source_type: "consul",
            action: if intention.allowed { "allow" } else { "deny" },
            precedence: precedence(id),
            created_at: whole_seconds(intention.created_at),
            updated_at: whole_seconds(intention.modified_at),
            create_index: intention.created.0,
            modify_index: intention.modified.0,
        }
    }
}

/// 9 for two names; the destination counts more than the source.
pub(crate) fn precedence(id: &IntentionId) -> u8 {
    match (id.destination == ANY, id.source == ANY) {
        (false, false) => 9,
        (false, true) => 8,
        (true, false) => 6,
        (true, true) => 5,
    }
}

/// All intentions of an account, highest precedence first.
pub(crate) fn list<'a>(
    state: &'a State,
    account: &AccountName,
) -> Vec<(&'a IntentionId, &'a Intention)> {
    let mut all: Vec<_> = state.service_cas().intentions(account).collect();
    all.sort_by_key(|(id, _)| std::cmp::Reverse(precedence(id)));
    all
}

/// The intention that decides a call.
pub(crate) fn find<'a>(
    state: &'a State,
    account: &AccountName,
    source: &str,
    destination: &str,
) -> Option<(IntentionId, &'a Intention)> {
    [(source, destination), (ANY, destination), (source, ANY), (ANY, ANY)].into_iter().find_map(
        |(source, destination)| {
            let id = IntentionId {
                account: account.clone(),
                destination: destination.to_owned(),
                source: source.to_owned(),
            };
            let found = state.service_cas().intention(&id)?;
            Some((id, found))
        },
    )
}

#[cfg(test)]
mod tests {
    use conclave_domain::model::effect::{CaRow, Effect, Row};
    use conclave_domain::model::feature_level::NEWEST;
    use conclave_domain::types::time::{LogIndex, Timestamp};

    use super::*;

    #[test]
    fn exact_intention_wins_over_wildcards_and_the_destination_over_the_source() {
        let account = AccountName::new("acme").unwrap();
        let mut state = State::from_rows(vec![Row::Level(NEWEST)]);
        let mut set = |source: &str, destination: &str, allowed: bool| {
            let id = IntentionId {
                account: account.clone(),
                destination: destination.to_owned(),
                source: source.to_owned(),
            };
            let intention = Intention {
                allowed,
                description: String::new(),
                created_at: Timestamp(0),
                modified_at: Timestamp(0),
                created: LogIndex(1),
                modified: LogIndex(1),
            };
            state.apply(&Effect::put(Row::ServiceCa(CaRow::Intention(id, intention))));
        };
        set("*", "*", false);
        set("web", "*", true);
        set("*", "db", false);
        set("web", "cache", false);
        let allowed = |source: &str, destination: &str| {
            find(&state, &account, source, destination).map(|(_, found)| found.allowed)
        };
        assert_eq!(allowed("web", "api"), Some(true));
        assert_eq!(allowed("web", "db"), Some(false));
        assert_eq!(allowed("web", "cache"), Some(false));
        assert_eq!(allowed("job", "api"), Some(false));
        let listed: Vec<u8> =
            list(&state, &account).into_iter().map(|(id, _)| precedence(id)).collect();
        assert_eq!(listed, [9, 8, 6, 5]);
    }
}
