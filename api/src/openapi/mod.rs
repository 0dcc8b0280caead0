//! Generates the OpenAPI document from the table of routes and the descriptions here.
//!
//! Paths, methods, kinds, selectors, authentication and common responses come from the table. The files in
//! this directory add what a route is for, its parameters, its body and its own responses. Schemas are
//! derived from the types of the bodies. Routes with the same path and method become one operation, since
//! OpenAPI cannot distinguish them by query. One test fails until a new route is described, and another
//! compares `node/docs/openapi.json` with the generated document.

mod certificates;
mod cluster;
mod conjur;
mod connect;
mod console;
mod edge;
mod folders;
mod identities;
mod imports;
mod kv;
mod leases;
mod operation;
mod requests;
mod secret_ids;
mod undo;
mod untyped;
mod users;

use schemars::Schema;
use schemars::transform::RecursiveTransform;
use std::collections::BTreeMap;
use std::sync::OnceLock;

use bytes::Bytes;
use conclave_api_types::v2::Error2;
use http::{Method, StatusCode};
use schemars::SchemaGenerator;
use schemars::generate::SchemaSettings;
use serde_json::{Map, Value, json};

use crate::router::{Access, Auth, ROUTES, Route, find_route};
use operation::{BodyType, Operation, status_description, v2_json};

/// All routes, in the order of the table.
fn operations() -> Vec<Operation> {
    [
        conjur::operations(),
        connect::operations(),
        certificates::operations(),
        folders::operations(),
        identities::operations(),
        imports::operations(),
        kv::operations(),
        leases::operations(),
        requests::operations(),
        secret_ids::operations(),
        undo::operations(),
        users::operations(),
        console::operations(),
        cluster::operations(),
        edge::operations(),
    ]
    .concat()
}

/// Derives schemas. A field with a default is optional in a request, but always present in a response.
struct Generators {
    requests: SchemaGenerator,
    responses: SchemaGenerator,
}

impl Generators {
    fn new() -> Self {
        Self {
            requests: settings().for_deserialize().into_generator(),
            responses: settings().for_serialize().into_generator(),
        }
    }

    /// All named schemas.
    fn into_schemas(mut self) -> Map<String, Value> {
        let mut all = self.requests.take_definitions(true);
        all.extend(self.responses.take_definitions(true));
        if let Value::Object(untyped) = untyped::schemas() {
            all.extend(untyped);
        }
        all
    }
}

/// The responses that every route has, before its handler runs.
fn common_responses(route: &Route, has_body: bool) -> Vec<(u16, BodyType, &'static str)> {
    let mut answers: Vec<_> = [400, 404, 414, 503]
        .map(|status| (status, BodyType::Empty, status_description(status)))
        .into();
    answers.push((414, BodyType::Json("Error"), status_description(414)));
    let is_conjur = route.protocol_name().starts_with("conjur");
    if is_conjur || route.protocol_name() == "console" {
        // Too many parameters, an unsupported one that looks like a protection, or too large a response.
        let refusal = if route.protocol_name() == "conjur-v2" {
            v2_json::<Error2>()
        } else {
            BodyType::Json("Error")
        };
        answers.extend([400, 503].map(|status| (status, refusal, status_description(status))));
        if route.access == Access::Scan {
            answers.push((422, refusal, status_description(422)));
        }
    }
    if is_conjur && route.auth != Auth::Open {
        // An invalid token, or one that is restricted to other addresses.
        answers
            .extend([401, 403].map(|status| (status, BodyType::Text, status_description(status))));
        answers.push((403, BodyType::Empty, status_description(403)));
    }
    let refusal = if route.protocol_name() == "conjur-v2" {
        v2_json::<Error2>()
    } else {
        BodyType::Json("Error")
    };
    if route.access == Access::Write {
        answers.extend([405, 413, 507].map(|status| (status, refusal, status_description(status))));
    }
    if has_body {
        answers.extend(
            [(408, BodyType::Empty), (413, refusal)]
                .map(|(status, body)| (status, body, status_description(status))),
        );
    }
    answers
}

/// The document as a value.
pub fn document() -> Value {
    let (operations, mut generators) = (operations(), Generators::new());
    let mut paths: BTreeMap<String, BTreeMap<String, Map<String, Value>>> = BTreeMap::new();
    for route in ROUTES.iter() {
        let Some(operation) = operations.iter().find(|known| known.name == route.name) else {
            continue;
        };
        let method = route.method.as_str().to_ascii_lowercase();
        let entry =
            paths.entry(path_template(route.pattern)).or_default().entry(method).or_default();
        add_operation(entry, route, operation, &mut generators);
    }
    json!({
        "openapi": "3.0.3",
        "info": {
            "title": "Conclave",
            "version": env!("CARGO_PKG_VERSION"),
            "description": "The Conclave API manages secrets, roles, policies and certificates. Every path \
             is also available under /api, and GET endpoints also accept HEAD. Error \
             responses that are not JSON have an empty body, or a plain text body for \
             access token errors.",
            "license": {"name": "See the LICENSE file in the distribution"},
        },
        "paths": paths,
        "components": {
            "securitySchemes": {
                "token": {
                    "type": "apiKey",
                    "in": "header",
                    "name": "Authorization",
                    "description": "Token token=\"<base64 of the access token's JSON>\"",
                },
                "bearer": {"type": "http", "scheme": "bearer", "bearerFormat": "JWT"},
                "basic": {"type": "http", "scheme": "basic"},
                "edge": {
                    "type": "http",
                    "scheme": "bearer",
                    "description": "The key of an edge, or the token of its seed when it joins",
                },
            },
            "schemas": generators.into_schemas(),
        },
    })
}

/// The document as it is served and committed.
pub fn json_text() -> Bytes {
    static TEXT: OnceLock<Bytes> = OnceLock::new();
    TEXT.get_or_init(|| {
        let mut text = format!("{:#}", document());
        text.push('\n');
        text.into()
    })
    .clone()
}

/// Routes without a description, and descriptions without a route; empty when all is well.
pub fn undescribed_routes() -> Vec<&'static str> {
    let described: Vec<_> = operations().iter().map(|operation| operation.name).collect();
    let routed: Vec<_> = ROUTES.iter().map(|route| route.name).collect();
    let missing = routed.iter().filter(|name| !described.contains(name));
    missing.chain(described.iter().filter(|name| !routed.contains(name))).copied().collect()
}

/// Describes why a response does not match the document; `None` when it does, when there is no such
/// route, or when the route has no description yet.
pub fn undocumented_response(
    method: &Method,
    path: &str,
    query: &str,
    status: StatusCode,
    media: Option<&str>,
) -> Option<String> {
    static DOCUMENT: OnceLock<Value> = OnceLock::new();
    let route = find_route(method, path, query)?;
    let document = DOCUMENT.get_or_init(document);
    let key = route.method.as_str().to_ascii_lowercase();
    let operation = &document["paths"][path_template(route.pattern)][key];
    if operation.is_null() {
        return None;
    }
    // A path that only normalises to an open one needs a token: see `Protocol::auth_at`.
    if status == StatusCode::UNAUTHORIZED && route.auth == Auth::Open && path != route.pattern {
        return None;
    }
    let answer = &operation["responses"][status.as_str()];
    if answer.is_null() {
        return Some(format!("{route:?} answers {status}, which is not documented"));
    }
    let media = media?.split(';').next()?.trim();
    let content = &answer["content"];
    let known = !content[media].is_null() || !content["*/*"].is_null();
    (!known).then(|| format!("{route:?} answers {status} with {media}, which is not documented"))
}

/// `/secrets/:account/:kind/*id` as `/secrets/{account}/{kind}/{identifier}`.
fn path_template(pattern: &str) -> String {
    let parts = pattern.split('/').map(|part| match placeholder(part) {
        Some(name) => format!("{{{name}}}"),
        None => part.to_owned(),
    });
    parts.collect::<Vec<_>>().join("/")
}

/// The name of a placeholder in a pattern.
fn placeholder(part: &str) -> Option<&str> {
    match part {
        ":authn" => Some("authenticator"),
        "*id" => Some("identifier"),
        _ => part.strip_prefix(':').or_else(|| part.strip_prefix('*')),
    }
}

/// Adds a route to the operation of its path and method.
fn add_operation(
    entry: &mut Map<String, Value>,
    route: &Route,
    operation: &Operation,
    generators: &mut Generators,
) {
    // The route without a selector names the operation; it comes last.
    entry.insert("operationId".to_owned(), operation.name.into());
    let summary = match entry.get("summary").and_then(Value::as_str) {
        Some(before) => format!("{}; {before}", operation.description),
        None => operation.description.to_owned(),
    };
    entry.insert("summary".to_owned(), summary.into());
    let tag = operation.name.split('.').next().unwrap_or_default();
    entry.insert("tags".to_owned(), json!([tag]));
    let security = match route.auth {
        Auth::Open => json!([]),
        // The credential is the request's signature, or the session's cookie.
        _ if matches!(route.protocol_name(), "acme" | "console") => json!([]),
        _ if route.protocol_name() == "edge" => json!([{"edge": []}]),
        Auth::Login | Auth::Optional => json!([{}, {"token": []}, {"bearer": []}, {"basic": []}]),
        Auth::Token => json!([{"token": []}, {"bearer": []}]),
    };
    entry.insert("security".to_owned(), security);
    add_parameters(entry, route, operation);
    if !operation.body.is_empty() {
        let mut content = Map::new();
        for (shape, _) in &operation.body {
            if let Some(media) = shape.media_type() {
                content.insert(
                    media.to_owned(),
                    json!({"schema": shape.schema(&mut generators.requests)}),
                );
            }
        }
        let about: Vec<_> = operation.body.iter().map(|(_, about)| *about).collect();
        let body = json!({"description": about.join(", or "), "content": content});
        entry.insert("requestBody".to_owned(), body);
    }
    let answers = entry.entry("responses").or_insert_with(|| json!({}));
    let has_body = !operation.body.is_empty();
    for (status, shape, about) in
        operation.responses.iter().copied().chain(common_responses(route, has_body))
    {
        add_response(answers, status, shape, about, &mut generators.responses);
    }
}

fn add_parameters(entry: &mut Map<String, Value>, route: &Route, operation: &Operation) {
    let mut parameters = match entry.remove("parameters") {
        Some(Value::Array(parameters)) => parameters,
        _ => Vec::new(),
    };
    let mut push = |parameter: Value| {
        let is_same =
            |known: &Value| known["name"] == parameter["name"] && known["in"] == parameter["in"];
        if !parameters.iter().any(is_same) {
            parameters.push(parameter);
        }
    };
    for name in route.pattern.split('/').filter_map(placeholder) {
        let kinds: Vec<&str> = route.kinds.iter().map(|kind| kind.as_str()).collect();
        let schema = match name {
            "kind" if !kinds.is_empty() => json!({"type": "string", "enum": kinds}),
            "authenticator" => json!({"type": "string", "pattern": "^authn(-[a-z0-9]+)?$"}),
            "account" => json!({"type": "string", "pattern": "^[^ :/]+$"}),
            _ => json!({"type": "string", "minLength": 1}),
        };
        push(json!({"name": name, "in": "path", "required": true, "schema": schema}));
    }
    for parameter in &operation.parameters {
        push(json!({
            "name": parameter.name,
            "in": parameter.location,
            "required": parameter.required,
            "schema": parameter.kind.schema(),
            "description": parameter.description,
        }));
    }
    entry.insert("parameters".to_owned(), Value::Array(parameters));
}

/// Adds a response, and merges it with others of the same status.
fn add_response(
    answers: &mut Value,
    status: u16,
    shape: BodyType,
    about: &str,
    generator: &mut SchemaGenerator,
) {
    let answer = &mut answers[status.to_string()];
    if answer.is_null() {
        *answer = json!({"description": about});
    } else if !answer["description"].as_str().is_some_and(|known| known.contains(about)) {
        let known = answer["description"].as_str().unwrap_or_default();
        answer["description"] = format!("{known}; {about}").into();
    }
    let Some(media) = shape.media_type() else { return };
    let schema = &mut answer["content"][media]["schema"];
    let body_schema = shape.schema(generator);
    if schema.is_null() {
        *schema = body_schema;
    } else if let Some(Value::Array(known)) = schema.get_mut("anyOf") {
        if !known.contains(&body_schema) {
            known.push(body_schema);
        }
    } else if *schema != body_schema {
        *schema = json!({"anyOf": [schema.clone(), body_schema]});
    }
}

/// Omits `default: null`, because an absent field has no value.
fn settings() -> SchemaSettings {
    SchemaSettings::openapi3().with_transform(RecursiveTransform(|schema: &mut Schema| {
        if schema.get("default").is_some_and(Value::is_null) {
            schema.remove("default");
        }
    }))
}
