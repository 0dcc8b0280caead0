//! Orders, authorizations and challenges as documents.

use conclave_api_core::request::response::ApiResponse;
use conclave_api_core::wire::time::whole_seconds;
use conclave_domain::model::pki::acme::records::{
    AcmeAuthorization, AcmeIdentifier, AcmeOrder, AuthorizationStatus, OrderStatus,
};
use conclave_domain::rules::pki::policy::profile::ChallengeType;
use conclave_domain::types::time::Timestamp;
use http::StatusCode;
use http::header::{HeaderName, HeaderValue, LINK, LOCATION};
use serde_json::{Value, json};

use crate::acme::urls::Directory;

const JSON: HeaderValue = HeaderValue::from_static("application/json");

pub(super) fn document(value: &Value) -> ApiResponse {
    ApiResponse { content_type: Some(JSON), ..ApiResponse::json(value) }
}

pub(super) fn with_header(response: ApiResponse, name: HeaderName, value: &str) -> ApiResponse {
    match HeaderValue::from_str(value) {
        Ok(value) => response.header(name, value),
        Err(_) => response,
    }
}

fn identifier(one: &AcmeIdentifier, is_bare: bool) -> Value {
    let value = if is_bare { one.value.trim_start_matches("*.") } else { &one.value };
    json!({ "type": if one.is_address { "ip" } else { "dns" }, "value": value })
}

pub(super) fn order_url(directory: &Directory, id: &str) -> String {
    directory.url(&format!("order/{id}"))
}

pub(super) fn order(
    directory: &Directory,
    id: &str,
    order: &AcmeOrder,
    replaces: Option<String>,
    now: Timestamp,
) -> Value {
    let status = order.status(now);
    let authorization = |place: usize| directory.url(&format!("authorization/{id}/{place}"));
    let mut document = json!({
        "status": match status {
            OrderStatus::Pending => "pending",
            OrderStatus::Ready => "ready",
            OrderStatus::Valid => "valid",
            OrderStatus::Invalid => "invalid",
        },
        "expires": whole_seconds(order.expires_at),
        "identifiers": order.identifiers.iter().map(|one| identifier(one, false)).collect::<Vec<_>>(),
        "authorizations": (0..order.authorizations.len()).map(authorization).collect::<Vec<_>>(),
        "finalize": directory.url(&format!("order/{id}/finalize")),
    });
    if let Some(not_after) = order.not_after {
        document["notAfter"] = whole_seconds(not_after).into();
    }
    if let Some(replaces) = replaces {
        document["replaces"] = replaces.into();
    }
    if status == OrderStatus::Valid {
        document["certificate"] = directory.url(&format!("certificate/{id}")).into();
    }
    let error = order.authorizations.iter().find_map(|one| one.error.as_ref());
    if let Some(error) = error {
        document["error"] = json!({
            "type": format!("urn:ietf:params:acme:error:{}", error.kind),
            "detail": error.detail,
        });
    }
    document
}

/// An order with its URL.
pub(super) fn order_response(
    directory: &Directory,
    id: &str,
    document_of_order: &Value,
    status: StatusCode,
) -> ApiResponse {
    with_header(document(document_of_order).status(status), LOCATION, &order_url(directory, id))
}

/// The challenges that a client may choose from, or the one that counted.
pub(super) fn offered(
    authorization: &AcmeAuthorization,
    identifier: &AcmeIdentifier,
    challenges: &[ChallengeType],
) -> Vec<ChallengeType> {
    match (authorization.challenge, authorization.status) {
        (Some(used), _) => vec![used],
        // Policy has granted the name. Clients expect a challenge that was passed.
        (None, AuthorizationStatus::Valid) if identifier.value.starts_with("*.") => {
            vec![ChallengeType::Dns01]
        }
        (None, AuthorizationStatus::Valid) => vec![ChallengeType::Http01],
        (None, _) => challenges.to_vec(),
    }
}

pub(super) fn authorization(
    directory: &Directory,
    (id, place): (&str, usize),
    order: &AcmeOrder,
    challenges: &[ChallengeType],
    now: Timestamp,
) -> Value {
    let (authorization, name) = (&order.authorizations[place], &order.identifiers[place]);
    let is_over = now >= order.expires_at;
    let status = match authorization.status {
        AuthorizationStatus::Pending if is_over => "invalid",
        AuthorizationStatus::Pending => "pending",
        AuthorizationStatus::Valid => "valid",
        AuthorizationStatus::Invalid => "invalid",
        AuthorizationStatus::Deactivated => "deactivated",
    };
    let offered = offered(authorization, name, challenges).into_iter();
    let mut document = json!({
        "identifier": identifier(name, true),
        "status": status,
        "expires": whole_seconds(order.expires_at),
        "challenges": offered
            .map(|kind| challenge(directory, (id, place), authorization, kind))
            .collect::<Vec<_>>(),
    });
    if name.value.starts_with("*.") {
        document["wildcard"] = true.into();
    }
    document
}

pub(super) fn challenge(
    directory: &Directory,
    (id, place): (&str, usize),
    authorization: &AcmeAuthorization,
    kind: ChallengeType,
) -> Value {
    let status = match authorization.status {
        AuthorizationStatus::Valid => "valid",
        AuthorizationStatus::Invalid => "invalid",
        AuthorizationStatus::Pending | AuthorizationStatus::Deactivated => "pending",
    };
    let mut document = json!({
        "type": kind.name(),
        "url": directory.url(&format!("challenge/{id}/{place}/{}", kind.name())),
        "status": status,
        "token": authorization.token,
    });
    if authorization.status == AuthorizationStatus::Valid {
        document["validated"] = whole_seconds(authorization.changed_at).into();
    }
    if let Some(error) = &authorization.error {
        document["error"] = json!({
            "type": format!("urn:ietf:params:acme:error:{}", error.kind),
            "detail": error.detail,
        });
    }
    document
}

/// Adds the link to what a resource belongs to.
pub(super) fn with_up(response: ApiResponse, url: &str) -> ApiResponse {
    with_header(response, LINK, &format!("<{url}>;rel=\"up\""))
}
