//! What an operation declares about itself.

use std::time::Duration;

use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// A request of an operator. Its fields travel as JSON between versions, so only add fields with defaults.
pub trait Operation: Serialize + DeserializeOwned + JsonSchema + Send + Sync + 'static {
    /// What it returns.
    type Response: Serialize + DeserializeOwned + JsonSchema + Send;

    /// Its name, privilege and deadline.
    const SPEC: Spec;

    /// Its audit record; `None` if it changes nothing.
    fn describe(&self) -> Option<Description>;
}

/// Does something with an operation that is known only by its name; see [`crate::visit`].
pub trait Visitor<O: Operation> {
    /// The result, which is the same for all operations.
    type Output;

    /// Called with the operation as `O`.
    fn visit(self) -> Self::Output;
}

/// What a role needs to call an operation over HTTPS.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Privilege {
    /// `read` on `conjur/cluster`, in an account that may view the cluster.
    Read,
    /// `read` on `conjur/cluster` and on `conjur/audit`, in an account that may operate the cluster.
    Audit,
    /// `update` on `conjur/cluster`, in an account that may operate the cluster.
    Operate,
}

/// Where an operation is available over HTTPS.
#[derive(Debug, Clone, Copy)]
pub struct Route {
    /// The path.
    pub path: &'static str,
    /// What the caller needs.
    pub privilege: Privilege,
}

/// The properties of an operation.
#[derive(Debug, Clone, Copy)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent properties")]
pub struct Spec {
    /// Its name on the admin socket.
    pub name: &'static str,
    /// The name of its response there, by which binaries of 0.1.0 recognize it.
    pub answer: &'static str,
    /// `None` if it is available only on the admin socket.
    pub route: Option<Route>,
    /// How long a client waits for the response.
    pub deadline: Duration,
    /// Whether its caller may be checked against a state that no leader has confirmed.
    pub works_without_leader: bool,
    /// Whether a request over HTTPS must name its node, because a load balancer would choose any.
    pub needs_node: bool,
    /// Whether a client may send it again after a lost response, although it changes something.
    pub is_repeatable: bool,
    /// Whether its work grows with the stored data.
    pub is_scan: bool,
}

impl Spec {
    pub(crate) const fn new(name: &'static str) -> Self {
        Self {
            name,
            answer: "done",
            route: None,
            deadline: Duration::from_mins(1),
            works_without_leader: false,
            needs_node: false,
            is_repeatable: false,
            is_scan: false,
        }
    }

    pub(crate) const fn answer(self, answer: &'static str) -> Self {
        Self { answer, ..self }
    }

    pub(crate) const fn https(self, privilege: Privilege, path: &'static str) -> Self {
        Self { route: Some(Route { path, privilege }), ..self }
    }

    pub(crate) const fn deadline(self, deadline: Duration) -> Self {
        Self { deadline, ..self }
    }

    pub(crate) const fn without_leader(self) -> Self {
        Self { works_without_leader: true, ..self }
    }

    pub(crate) const fn on_named_node(self) -> Self {
        Self { needs_node: true, ..self }
    }

    pub(crate) const fn repeatable(self) -> Self {
        Self { is_repeatable: true, ..self }
    }

    pub(crate) const fn scan(self) -> Self {
        Self { is_scan: true, ..self }
    }
}

/// An operation without its type, as a row of [`crate::TABLE`].
#[derive(Debug, Clone, Copy)]
pub struct Entry {
    /// Its properties.
    pub spec: Spec,
    /// What it does, in one sentence.
    pub summary: &'static str,
    /// The operation in its audit record; `None` if it changes nothing.
    pub audit_operation: Option<&'static str>,
    /// Whether its request has any field.
    pub has_fields: bool,
    /// The schema of its request.
    pub request: fn(&mut SchemaGenerator) -> Schema,
    /// The schema of its response.
    pub response: fn(&mut SchemaGenerator) -> Schema,
}

impl Entry {
    /// Whether its route is a GET and not a POST.
    pub fn is_get(&self) -> bool {
        !self.has_fields && self.spec.route.is_some_and(|route| route.privilege == Privilege::Read)
    }

    /// The names of the fields of its request.
    pub fn fields(&self) -> Vec<String> {
        let schema = (self.request)(&mut SchemaGenerator::default());
        let properties = schema.get("properties").and_then(|all| all.as_object());
        properties.into_iter().flat_map(|all| all.keys().cloned()).collect()
    }
}

/// What an audit record says about an operation. The node adds the caller and the outcome.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Description {
    /// What was done, in one word.
    pub operation: &'static str,
    /// The sentence that follows the caller, such as `removed n2`.
    pub action: String,
    /// What it was done to: names and values.
    pub subject: Vec<(&'static str, String)>,
}

impl Description {
    pub(crate) fn new(action: impl Into<String>) -> Self {
        Self { operation: "", action: action.into(), subject: Vec::new() }
    }

    /// Adds a subject, unless its value is empty.
    #[must_use]
    pub fn with(mut self, name: &'static str, value: impl Into<String>) -> Self {
        self.subject.extend(Some((name, value.into())).filter(|(_, value)| !value.is_empty()));
        self
    }
}
