//! The directory and new nonces, and the headers that every answer has.

use axum::body::Body;
use conclave_api_core::acme::problem::problem;
use conclave_api_core::error::ApiError;
use conclave_api_core::pki::rules;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use http::header::{CACHE_CONTROL, HeaderName, HeaderValue, LINK};
use http::{Method, Response, StatusCode};
use serde_json::json;

use crate::acme::nonce;
use crate::acme::urls::Directory;

const REPLAY_NONCE: HeaderName = HeaderName::from_static("replay-nonce");

pub(crate) async fn show(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let directory = Directory::of(call)?;
    let webservice = directory.ca.profile_resource(&directory.profile);
    let webservice = webservice.map_err(|_too_long| ApiError::NOT_FOUND)?;
    call.with_unauthenticated_view(|view| {
        let is_there = rules::ca_settings(view.state, &directory.ca).is_ok()
            && view.state.resource(&webservice).is_some();
        if is_there { Ok(()) } else { Err(ApiError::NOT_FOUND) }
    })?;
    let document = json!({
        "newNonce": directory.url("new-nonce"),
        "newAccount": directory.url("new-account"),
        "newOrder": directory.url("new-order"),
        "revokeCert": directory.url("revoke-cert"),
        "keyChange": directory.url("key-change"),
        "renewalInfo": directory.url("renewal-info"),
        "meta": { "externalAccountRequired": true },
    });
    let mut response = ApiResponse::json(&document);
    response.content_type = Some(HeaderValue::from_static("application/json"));
    Ok(response)
}

/// The nonce is in the header that [`add_headers`] sets.
pub(crate) async fn nonce(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let is_head = call.method == Method::HEAD;
    Ok(ApiResponse::empty(if is_head { StatusCode::OK } else { StatusCode::NO_CONTENT }))
}

/// The response to an unknown path, or to a method that the path does not have (RFC 8555, section 6.3).
pub(crate) async fn fallback(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    if call.params.other_methods.is_empty() {
        return Err(ApiError::NOT_FOUND);
    }
    let text = format!("this resource accepts only {}", call.params.other_methods.join(" and "));
    Err(problem(405, "malformed", text))
}

/// Adds a new nonce, and the link to the directory.
pub(crate) fn add_headers(call: &RequestContext, response: &mut Response<Body>) {
    let is_directory = call.route.name == "acme.directory";
    let headers = response.headers_mut();
    if is_directory {
        return;
    }
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    if let Ok(directory) = Directory::of(call) {
        let link = format!("<{}>;rel=\"index\"", directory.url("directory"));
        if let Ok(link) = HeaderValue::from_str(&link) {
            headers.append(LINK, link);
        }
    }
    let needs_nonce = call.method == Method::POST || call.route.name == "acme.nonce";
    let created = call.services.cipher().and_then(|cipher| nonce::create(&cipher, call.now));
    if let Ok(created) = created
        && needs_nonce
        && let Ok(created) = HeaderValue::from_str(&created)
    {
        headers.insert(REPLAY_NONCE, created);
    }
}
