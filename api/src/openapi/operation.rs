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
            // The schema of a stream describes each of its events.
            Self::Events => {
                let text = json!({"type": "string"});
                json!({"type": "object", "properties": {"event": text, "id": text, "data": text}})
            }
            Self::Empty | Self::Text | Self::Html | Self::Jwt | Self::Yaml | Self::Bytes => {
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
        self.query(
            "limit",
            ParameterType::Number,
            "The maximum number of items to return. Must be positive",
        )
        .query(
            "offset",
            ParameterType::Number,
            "The number of items to skip. If set, `limit` defaults to 10",
        )
    }
}

/// The general description of a status.
pub(super) fn status_description(status: u16) -> &'static str {
    match status {
        400 => "The request is malformed",
        401 => "Credentials are missing or invalid",
        403 => "The caller does not have the required privilege",
        404 => "The resource does not exist or is not visible to the caller",
        405 => "The operation is not supported for this resource or on this node",
        406 => "The value cannot be represented in the requested format",
        408 => "The server timed out waiting for the request body",
        409 => "The resource already exists or was modified concurrently",
        410 => "The requested history is no longer retained",
        413 => "The request body is too large",
        414 => "The path and query are too long",
        422 => "A parameter or the request body failed validation",
        429 => "Too many failed attempts from this address; see the Retry-After header",
        502 => {
            "This node is not ready, or a request to an upstream service such as LDAP or \
         Kubernetes failed"
        }
        503 => {
            "The node is sealed, fenced or overloaded, the cluster has no leader, or writes are \
         suspended; see the X-Conclave-Reason header"
        }
        504 => "A request to an upstream service such as LDAP timed out",
        507 => {
            "The write was rejected because disk space is low; the message identifies the \
         affected nodes"
        }
        _ => "",
    }
}
