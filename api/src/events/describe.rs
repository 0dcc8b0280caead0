//! The history of the cluster as readable events. It contains no ciphertext, hash or digest of a
//! secret, and no policy text: `conclave policy show` shows that to those who may see it.

use conclave_api_core::wire::time::whole_seconds;
use conclave_domain::model::declare::show::Shown;
use conclave_domain::model::event::Event;
use conclave_operations::results::HistoryEvent;

/// Describes an event without anything secret.
pub fn describe_event(event: &Event) -> HistoryEvent {
    let fields = event.shown_fields().map(|(name, value)| match value {
        Shown::Json(value) => (name.to_owned(), value),
        Shown::Time(at) => (name.to_owned(), whole_seconds(at).into()),
    });
    HistoryEvent { event: event.name().to_owned(), fields: fields.collect() }
}
