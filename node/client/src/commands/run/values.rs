//! The most recent values from the server.

use std::collections::BTreeMap;

use super::entry::{Entry, Source};
use crate::routes::batch::Secret;

#[derive(Default)]
pub(super) struct Values {
    /// Static variables, by ID.
    pub(super) variables: BTreeMap<String, Secret>,
    /// Dynamic variables, by ID.
    pub(super) credentials: BTreeMap<String, Credential>,
    /// The keys of `--from`, by the name of their environment variable.
    pub(super) keys: BTreeMap<String, Secret>,
}

pub(super) struct Credential {
    /// AWS credentials have no lease.
    pub(super) lease: Option<String>,
    pub(super) document: Secret,
    pub(super) fields: BTreeMap<String, Secret>,
}

impl Values {
    pub(super) fn resolve(&self, entry: &Entry) -> Result<Secret, String> {
        let value = match &entry.source {
            Source::Literal(text) => text.as_bytes(),
            Source::Variable { id, field } => self.variable(id, field.as_deref())?,
        };
        Ok(if value.is_empty() { entry.default.as_bytes() } else { value }.to_vec().into())
    }

    fn variable(&self, id: &str, field: Option<&str>) -> Result<&Secret, String> {
        match (self.credentials.get(id), field) {
            (None, None) => self.variables.get(id).ok_or_else(|| format!("{id} has no value")),
            (None, Some(field)) => Err(format!("{id} is not a dynamic secret; remove #{field}")),
            (Some(credential), None) => Ok(&credential.document),
            (Some(Credential { fields, .. }), Some(field)) => fields.get(field).ok_or_else(|| {
                let names = fields.keys().cloned().collect::<Vec<_>>().join(", ");
                format!("{id} has no field {field:?}; use one of: {names}")
            }),
        }
    }

    pub(super) fn leases(&self) -> Vec<String> {
        self.credentials.values().filter_map(|credential| credential.lease.clone()).collect()
    }
}
