//! The schemas of bodies that have no type: they are streamed, assembled by the server crate, or vary too much.

use serde_json::{Value, json};

/// The schemas by name.
pub(super) fn schemas() -> Value {
    let (text, number) = (json!({"type": "string"}), json!({"type": "integer"}));
    let (any, object) = (json!({}), json!({"type": "object"}));
    let texts = json!({"type": "array", "items": text});
    let items = json!({"type": "object", "properties": {"items": {"type": "array"}}});
    let list_of = |name: &str| json!({"type": "array", "items": {"$ref": format!("#/components/schemas/{name}")}});
    json!({
        "Authenticator": {
            "type": "object",
            "required": ["type", "branch", "name", "enabled"],
            "properties": {
                "type": text, "branch": text, "name": text, "enabled": {"type": "boolean"},
                "owner": any, "data": object, "annotations": object,
            },
        },
        "Authenticators2":
            with_fields(&json!({"authenticators": list_of("Authenticator"), "count": number})),
        "Branches": with_fields(&json!({"branches": list_of("Branch"), "count": number})),
        "ClusterMembers": requiring(&["node", "leader", "term", "members"]),
        "DryRun": {
            "type": "object",
            "required": ["status"],
            "properties": {
                "status": text,
                "created": items,
                "updated": {"type": "object", "properties": {"before": items, "after": items}},
                "deleted": items,
                "impact": {"$ref": "#/components/schemas/LoadImpact"},
                "parent_branch": text,
                "errors": {"type": "array", "items": object},
            },
        },
        "Error": with_fields(&json!({"error": {
            "type": "object",
            "required": ["code", "message"],
            "properties": {
                "code": {"description": "An error code string, or the number 405 on a read-only node"},
                "message": text,
                "target": any,
                "details": any,
                "innererror": object,
            },
        }})),
        "Health": object,
        "Id": {"type": "string", "description": "account:kind:identifier"},
        "Info": with_fields(&json!({"release": text, "version": text, "services": any, "role": text})),
        "Name": text,
        "NewAccount": {"type": "object", "properties": {"id": text}},
        "OpenApi":
            with_fields(&json!({"openapi": text, "info": any, "paths": any, "components": any})),
        "Parameters": object,
        "Seed": with_fields(&json!({
            "version": number, "cluster_id": text, "name": text, "role": text, "token": text,
            "peers": texts, "root_pem": text, "certificate_pem": text, "key_pem": text,
        })),
        "Statement": {
            "type": "object",
            "description": "A policy statement and its fields, such as {\"variable\": {\"id\": \"x\"}}",
        },
        "Token": with_fields(&json!({"protected": text, "payload": text, "signature": text})),
        "VaultAnswer": requiring(&["request_id", "data", "auth", "warnings"]),
        "VaultLeader": requiring(&["ha_enabled"]),
        "VaultStatus": requiring(&["initialized"]),
    })
}

/// An object whose fields are all required.
fn with_fields(fields: &Value) -> Value {
    let required: Vec<&String> =
        fields.as_object().into_iter().flat_map(|all| all.keys()).collect();
    json!({"type": "object", "required": required, "properties": fields})
}

/// An object with at least these fields.
fn requiring(fields: &[&str]) -> Value {
    json!({"type": "object", "required": fields})
}
