//! The types of events in the change history, so that a filter for any other type can be refused.

use std::sync::LazyLock;

use conclave_domain::model::event::Event;

/// In alphabetical order.
pub static EVENT_TYPES: LazyLock<Vec<&str>> = LazyLock::new(Event::names_in_history);
