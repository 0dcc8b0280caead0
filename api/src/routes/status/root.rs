//! `GET /`: shows the version, as HTML or JSON, or redirects a browser to the console. Clients poll `OPTIONS /` to
//! see whether the server is alive.

use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_types::status::Version;
use http::StatusCode;
use http::header::{ACCEPT, ALLOW, HeaderValue, LOCATION};

/// The version of Conjur's API that this server implements.
const API_VERSION: &str = "5.3.1";

pub(crate) async fn show(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let version = &call.services.settings().version;
    if prefers_json(call.header(ACCEPT.as_str()).unwrap_or_default()) {
        return Ok(ApiResponse::json(&Version { version: version.clone() }));
    }
    let has_console = call.services.settings().console.enabled;
    // `Accept` does not identify a browser: Java's HTTP client also asks for HTML.
    if has_console && call.header("sec-fetch-dest") == Some("document") {
        // Relative, because a proxy may have removed a path prefix.
        let console = HeaderValue::from_static("ui/");
        return Ok(ApiResponse::empty(StatusCode::FOUND).header(LOCATION, console));
    }
    let console =
        if has_console { "<p><a href=\"/ui/\">Open the web console</a></p>\n" } else { "" };
    let page = format!(
        "<!DOCTYPE html>\n<html lang=\"en\">\n<head><meta charset=\"utf-8\"><title>Conclave Status\
         </title></head>\n<body>\n<h1>Status</h1>\n<p>Your Conclave server is running!</p>\n<dl>\n\
         <dt>Details:</dt>\n<dd>Version {version}</dd>\n<dd>API Version {API_VERSION}</dd>\n</dl>\n\
         {console}</body>\n</html>\n"
    );
    let mut answer = ApiResponse::text(page);
    answer.content_type = Some(HeaderValue::from_static("text/html; charset=utf-8"));
    Ok(answer)
}

pub(crate) async fn options(_call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let allowed = HeaderValue::from_static("GET, HEAD, OPTIONS");
    Ok(ApiResponse::empty(StatusCode::OK).header(ALLOW, allowed))
}

/// Whether the `Accept` header prefers JSON.
fn prefers_json(accept: &str) -> bool {
    let mut best: Option<(f32, bool)> = None;
    for item in accept.split(',') {
        let mut parts = item.split(';').map(str::trim);
        let name = parts.next().unwrap_or_default();
        if name.is_empty() {
            continue;
        }
        let weight = parts.find_map(|part| part.strip_prefix("q=")?.parse().ok()).unwrap_or(1.0);
        if best.is_none_or(|(known, _)| weight > known) {
            best = Some((weight, name.eq_ignore_ascii_case("application/json")));
        }
    }
    best.is_some_and(|(weight, is_json)| weight > 0.0 && is_json)
}

#[cfg(test)]
mod tests {
    use super::prefers_json;

    #[test]
    fn json_is_sent_only_when_accept_ranks_it_first() {
        assert!(prefers_json("application/json, text/html"));
        assert!(prefers_json("text/html;q=0.5, application/json"));
        assert!(!prefers_json("text/html, application/json"));
        assert!(!prefers_json("*/*"));
        assert!(!prefers_json(""));
    }
}
