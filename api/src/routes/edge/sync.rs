//! `POST /edge/{account}/{host}/sync`: streams the changes that turn the edge's copy into its part.

use std::sync::Arc;

use conclave_api_core::edge::wire::{Inventory, REQUEST_BYTES_MAX};
use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use http::StatusCode;
use http::header::{HeaderName, HeaderValue};

use crate::events::edge_feed::EdgeFeed;
use crate::events::reader::Hub;

pub(crate) async fn create(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let body = call.take_body(REQUEST_BYTES_MAX).await?;
    let inventory = Inventory::decode(&body);
    let inventory = inventory.map_err(|error| ApiError::BadRequest(error.to_string()))?;
    let hub = call.extensions.remove::<Arc<Hub>>();
    let hub = hub.ok_or_else(|| ApiError::Internal("the request has no event hub".into()))?;
    let Some(feed) = EdgeFeed::open(call, &hub, inventory).await? else {
        // Not a failure: the edge now names each of its rows.
        return Ok(ApiResponse::empty(StatusCode::RESET_CONTENT));
    };
    call.extensions.insert(feed);
    let mut response = ApiResponse::empty(StatusCode::OK)
        .header(HeaderName::from_static("x-accel-buffering"), HeaderValue::from_static("no"));
    response.content_type = Some(HeaderValue::from_static("application/octet-stream"));
    Ok(response)
}
