//! Allows cross-origin requests that have a referral. Browsers never apply these wildcards to a request with cookies.

use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::referral;
use conclave_api_core::request::response::ApiResponse;
use http::header::{
    ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN,
    ACCESS_CONTROL_EXPOSE_HEADERS, ACCESS_CONTROL_REQUEST_HEADERS,
};
use http::{HeaderMap, HeaderValue, StatusCode};

const ANY: HeaderValue = HeaderValue::from_static("*");

/// Whether a browser asks if it may send a referral.
pub(crate) fn is_preflight(headers: &HeaderMap) -> bool {
    let names = headers.get(ACCESS_CONTROL_REQUEST_HEADERS).and_then(|value| value.to_str().ok());
    names.is_some_and(|names| names.split(',').any(|name| referral::HEADER == name.trim()))
}

pub(crate) async fn preflight(_call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    Ok(ApiResponse::empty(StatusCode::NO_CONTENT)
        .header(ACCESS_CONTROL_ALLOW_ORIGIN, ANY)
        .header(ACCESS_CONTROL_ALLOW_METHODS, ANY)
        .header(ACCESS_CONTROL_ALLOW_HEADERS, ANY))
}

/// Lets the page read a response.
pub(crate) fn expose(headers: &mut HeaderMap) {
    headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, ANY);
    headers.insert(ACCESS_CONTROL_EXPOSE_HEADERS, ANY);
}
