//! The text form of events, which `conclave watch` and `conclave history` share.

use conclave_common::text::Text;
use serde_json::{Map, Value};

use super::parser::Message;

/// An indented line with the type of an event and its fields.
pub fn event_line(event: &str, fields: &Map<String, Value>) -> String {
    let mut text = format!("    {event}");
    for (name, value) in fields.iter().filter(|(name, _)| *name != "event") {
        text.extend(["  ", name, " ", &plain(value)]);
    }
    text
}

pub(crate) fn describe(Message { event, data, .. }: &Message) -> Text {
    let mut heading = data["index"].to_string();
    if event != "change" {
        return Text::line(format_args!("{heading} {event}"));
    }
    for (separator, field) in [(" ", "at"), (" ", "role"), (" at ", "client_ip")] {
        if let Some(value) = data[field].as_str().filter(|value| !value.is_empty()) {
            heading.extend([separator, value]);
        }
    }
    if data["truncated"] == true {
        return Text::lines([heading, format!("    {} events (too many to list)", data["count"])]);
    }
    let events = data["events"].as_array().into_iter().flatten();
    let lines = events.filter_map(|one| Some(event_line(one["event"].as_str()?, one.as_object()?)));
    Text::line(heading).then(Text::lines(lines))
}

fn plain(value: &Value) -> String {
    match value.as_array() {
        Some(values) => values.iter().map(plain).collect::<Vec<_>>().join(", "),
        None => value.as_str().map_or_else(|| value.to_string(), str::to_owned),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn changes_are_escaped_and_truncation_is_shown() {
        let text = |data| describe(&Message { event: "change".into(), id: None, data }).to_string();
        let events = json!([{"event": "annotation-set", "name": "a\nb"}]);
        assert_eq!(
            text(json!({"index": 7, "at": "T", "events": events})),
            "7 T\n    annotation-set  name a\\nb"
        );
        assert_eq!(
            text(json!({"index": 7, "at": "T", "count": 5000, "truncated": true})),
            "7 T\n    5000 events (too many to list)"
        );
    }
}
