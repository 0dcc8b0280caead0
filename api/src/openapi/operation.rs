//! How a route is described: its parameters, its body and its responses.

use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde_json::{Value, json};

/// The content of a request or response body.
#[derive(Debug, Clone, Copy)]
pub(super) enum BodyType {
    /// No body.
    Empty,
    /// JSON whose schema is derived from a type; see [`json`].
    Typed(DeriveSchema),
    /// The same, in the media type of the v2 API.
    TypedV2(DeriveSchema),
    /// JSON with a schema from [`super::untyped`].
    Json(&'static str),
    /// A JSON list of such values.
    List(&'static str),
    /// JSON with a schema, in the media type of the v2 API.
    V2(&'static str),
    /// A form with the same fields.
    Form(&'static str),
    /// Plain text.
    Text,
    /// Server-sent events.
    Events,
    /// An HTML page.
    Html,
    /// A compact JWT.
    Jwt,
    /// A policy text.
    Yaml,
    /// A stored value, of any media type.
    Bytes,
    /// What another specification says, in its media types.
    Any,
}

type DeriveSchema = fn(&mut SchemaGenerator) -> Schema;

/// A JSON body of this type.
pub(super) fn json<T: JsonSchema>() -> BodyType {
    BodyType::Typed(SchemaGenerator::subschema_for::<T>)
}

/// As [`json`], in the media type of the v2 API.
pub(super) fn v2_json<T: JsonSchema>() -> BodyType {
    BodyType::TypedV2(SchemaGenerator::subschema_for::<T>)
}

impl BodyType {
    pub(super) const fn media_type(self) -> Option<&'static str> {
        Some(match self {
            Self::Empty => return None,
            Self::Typed(_) | Self::Json(_) | Self::List(_) => "application/json",
            Self::Form(_) => "application/x-www-form-urlencoded",
            Self::Text => "text/plain",
            Self::Events => "text/event-stream",
            Self::Html => "text/html",
            Self::Jwt => "application/jwt",
            Self::Yaml => "application/x-yaml",
            Self::Bytes | Self::Any | Self::TypedV2(_) | Self::V2(_) => "*/*",
        })
    }

    pub(super) fn schema(self, generator: &mut SchemaGenerator) -> Value {
        let reference = |name: &str| json!({"$ref": format!("#/components/schemas/{name}")});
        match self {
            Self::Typed(derive) | Self::TypedV2(derive) => derive(generator).to_value(),
            Self::Json(name) | Self::Form(name) | Self::V2(name) => reference(name),
            Self::List(name) => json!({"type": "array", "items": reference(name)}),
            Self::Any => json!({}),
            Self::Empty
            | Self::Text
            | Self::Events
            | Self::Html
            | Self::Jwt
            | Self::Yaml
            | Self::Bytes => {
                json!({"type": "string"})
            }
        }
    }
}

/// The JSON type of a parameter.
#[derive(Debug, Clone, Copy)]
pub(super) enum ParameterType {
    Text,
    Number,
    /// Only its presence matters.
    Flag,
    Texts,
}

impl ParameterType {
    pub(super) fn schema(self) -> Value {
        match self {
            Self::Text | Self::Flag => json!({"type": "string"}),
            Self::Number => json!({"type": "integer", "minimum": 0}),
            Self::Texts => json!({"type": "array", "items": {"type": "string"}}),
        }
    }
}

#[derive(Clone)]
pub(super) struct Parameter {
    pub(super) name: &'static str,
    pub(super) location: &'static str,
    pub(super) kind: ParameterType,
    pub(super) required: bool,
    pub(super) description: &'static str,
}

/// The description of a route, as far as it is not in the table.
#[derive(Clone)]
pub(super) struct Operation {
    pub(super) name: &'static str,
    pub(super) description: &'static str,
    pub(super) parameters: Vec<Parameter>,
    pub(super) body: Vec<(BodyType, &'static str)>,
    pub(super) responses: Vec<(u16, BodyType, &'static str)>,
}

pub(super) fn operation(name: &'static str, about: &'static str) -> Operation {
    Operation {
        name,
        description: about,
        parameters: Vec::new(),
        body: Vec::new(),
        responses: Vec::new(),
    }
}

impl Operation {
    /// An optional query parameter.
    pub(super) fn query(
        mut self,
        name: &'static str,
        of: ParameterType,
        about: &'static str,
    ) -> Self {
        self.parameters.push(Parameter {
            name,
            location: "query",
            kind: of,
            required: false,
            description: about,
        });
        self
    }

    /// A required query parameter.
    pub(super) fn required_query(
        mut self,
        name: &'static str,
        of: ParameterType,
        about: &'static str,
    ) -> Self {
        self.parameters.push(Parameter {
            name,
            location: "query",
            kind: of,
            required: true,
            description: about,
        });
        self
    }

    /// A header that the route reads.
    pub(super) fn header(mut self, name: &'static str, about: &'static str) -> Self {
        let of = ParameterType::Text;
        self.parameters.push(Parameter {
            name,
            location: "header",
            kind: of,
            required: false,
            description: about,
        });
        self
    }

    /// A request body.
    pub(super) fn accepts(mut self, shape: BodyType, about: &'static str) -> Self {
        self.body.push((shape, about));
        self
    }

    /// A response.
    pub(super) fn responds(mut self, status: u16, shape: BodyType, about: &'static str) -> Self {
        self.responses.push((status, shape, about));
        self
    }

    /// Error responses with an error document.
    pub(super) fn errors<const N: usize>(mut self, statuses: [u16; N]) -> Self {
        for status in statuses {
            self.responses.push((status, BodyType::Json("Error"), status_description(status)));
        }
        self
    }

    /// Adds the paging parameters.
    pub(super) fn paginated(self) -> Self {
        self.query("limit", ParameterType::Number, "Most items in the answer: a positive number")
            .query(
                "offset",
                ParameterType::Number,
                "Items left out at the start; 10 follow without a limit",
            )
    }
}

/// The general description of a status.
pub(super) fn status_description(status: u16) -> &'static str {
    match status {
        400 => "The request cannot be read",
        401 => "No credentials, or bad ones",
        403 => "Known to the caller, and not allowed",
        404 => "Not there, or not for the caller to know of",
        405 => "Not for this kind of thing, or not on this node",
        406 => "A value that this form of answer cannot carry",
        408 => "The body did not come in time",
        409 => "There already, or changed by somebody else at the same time",
        413 => "The body is too large",
        414 => "The path and query are too long",
        422 => "A parameter or the body breaks a rule",
        429 => "Too many failed attempts from here; see Retry-After",
        502 => "This node is not ready, or a directory or a cluster of Kubernetes is ill",
        503 => "Not now: sealed, overloaded or without a leader; see X-Conclave-Reason",
        504 => "A directory did not answer in time",
        507 => "Disks are nearly full, so nothing new is taken; the message says whose",
        _ => "",
    }
}
