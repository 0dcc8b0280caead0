//! Tracks which fields of a request nobody has read.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use serde_json::Value;

/// Stands for a whole body. No field has this name.
const BODY: &str = "";

/// The names of the fields that a request has sent and its handler has not read. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct UnreadFields(Arc<Mutex<BTreeSet<String>>>);

impl UnreadFields {
    fn names(&self) -> MutexGuard<'_, BTreeSet<String>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds a field that the request has sent.
    pub fn add(&self, name: &str) {
        if name != BODY {
            self.names().insert(name.to_owned());
        }
    }

    /// Adds a field of a JSON object, unless it asks for nothing: Go clients send every field of a type,
    /// with zero values for those that are not set.
    pub fn add_json(&self, name: &str, value: &Value) {
        let is_zero = match value {
            Value::Null => true,
            Value::Bool(flag) => !flag,
            Value::Number(number) => number.as_u64() == Some(0),
            Value::String(text) => text.is_empty() || text == "0001-01-01T00:00:00Z",
            Value::Array(items) => items.is_empty(),
            Value::Object(fields) => fields.is_empty(),
        };
        if !is_zero {
            self.add(name);
        }
    }

    /// Records that the request has a body of which nothing is read.
    pub fn add_body(&self) {
        self.names().insert(BODY.to_owned());
    }

    /// Records that the handler has read a field.
    pub fn mark_read(&self, name: &str) {
        self.names().remove(name);
    }

    /// Returns to an earlier result of [`Self::to_vec`].
    pub(crate) fn restore(&self, names: Vec<Option<String>>) {
        *self.names() = names.into_iter().map(Option::unwrap_or_default).collect();
    }

    /// The unread fields, sorted; `None` stands for the whole body.
    pub(crate) fn to_vec(&self) -> Vec<Option<String>> {
        self.names().iter().map(|name| (name != BODY).then(|| name.clone())).collect()
    }
}
