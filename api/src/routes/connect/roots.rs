//! `GET /v1/connect/ca/roots` and `GET /v1/agent/connect/ca/roots`: the roots that services trust. They
//! are public, and every node answers, even without a leader.

use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_domain::model::pki::records::CaId;
use http::header::{HeaderName, HeaderValue};
use tokio::time::timeout_at;

use super::blocking::{Wait, document, with_freshness, with_index};
use super::caller::{bad_request, connect, failed};
use crate::connect::roots::{RootsDocument, roots_document};

/// The media type of the roots as PEM.
const PEM_CHAIN: HeaderValue = HeaderValue::from_static("application/pem-certificate-chain");

pub(crate) async fn show(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let wants_pem = match call.query.value("pem") {
        None | Some("" | "0" | "f" | "F" | "false" | "FALSE" | "False") => false,
        Some("1" | "t" | "T" | "true" | "TRUE" | "True") => true,
        Some(_) => return Err(bad_request("The 'pem' query parameter must be a boolean value")),
    };
    let found = wait_for_roots(call).await?;
    if !wants_pem {
        let response = with_index(document(call, &found), found.index);
        return Ok(with_freshness(call, response));
    }
    let mut text = String::new();
    for root in &found.roots {
        text.push_str(&root.root_cert);
        text.extend(root.intermediate_certs.iter().flatten().map(String::as_str));
    }
    let response = ApiResponse { content_type: Some(PEM_CHAIN), ..ApiResponse::text(text) };
    Ok(with_index(response, found.index))
}

/// The same as an agent answers it. Every node has the roots in memory.
pub(crate) async fn show_of_agent(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let found = wait_for_roots(call).await?;
    let response = with_index(document(call, &found), found.index);
    let response = with_freshness(call, response);
    Ok(response
        .header(HeaderName::from_static("x-cache"), HeaderValue::from_static("HIT"))
        .header(HeaderName::from_static("age"), HeaderValue::from_static("0")))
}

async fn wait_for_roots(call: &mut RequestContext) -> Result<RootsDocument, ApiError> {
    let (_, ca) = connect(call)?;
    let wait = Wait::from_query(call, None, true)?;
    if call.query.has("consistent") {
        call.linearizable_barrier().await?;
    }
    let mut changes = call.services.ca_changes.subscribe();
    loop {
        let found = read(call, &ca)?;
        let is_over = wait.index == 0 || !call.may_wait() || call.services.ends_waits();
        if wait.is_answered_by(call, found.index) || is_over {
            return Ok(found);
        }
        if !call.begin_waiting()?
            && !matches!(timeout_at(wait.until, changes.changed()).await, Ok(Ok(())))
        {
            return Ok(found);
        }
    }
}

fn read(call: &mut RequestContext, ca: &CaId) -> Result<RootsDocument, ApiError> {
    let now = call.services.clock.now();
    let found = call.with_unauthenticated_view(|view| {
        roots_document(view.state, ca, now).map_err(ApiError::Internal)
    })?;
    found.ok_or_else(|| failed("CA has not finished initializing"))
}
