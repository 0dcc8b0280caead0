//! `GET /ui/` is the page, and `/ui/{digest}/…` its files.

use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_core::services::Services;
use http::StatusCode;
use http::header::{
    CACHE_CONTROL, CONTENT_SECURITY_POLICY, HeaderName, HeaderValue, REFERRER_POLICY,
};

use crate::console::files;

/// Nothing but the files of this server runs, and no other site may show the page.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
                      form-action 'none'; base-uri 'none'; frame-ancestors 'none'; \
                      require-trusted-types-for 'script'; trusted-types 'none'; connect-src 'self'";

/// The page of a read-only follower also connects to whichever voter leads.
fn security_policy(services: &Services) -> HeaderValue {
    let urls = match services.settings().voters_url.clone() {
        _ if services.check_takes_writes().is_ok() => Vec::new(),
        Some(url) => vec![url],
        None => services.proposer.voter_urls(),
    };
    let hosts = urls.iter().filter_map(|url| url.strip_prefix("https://")?.split('/').next());
    let mut policy = POLICY.to_owned();
    for host in
        hosts.filter(|host| host.chars().all(|c| c.is_ascii_alphanumeric() || "-.:".contains(c)))
    {
        policy.extend([" https://", host]);
    }
    HeaderValue::try_from(policy).unwrap_or(HeaderValue::from_static(POLICY))
}

pub(crate) async fn page(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let directory = if call.path.ends_with('/') { "." } else { "ui" };
    let mut response = ApiResponse::text(files::index(directory));
    response.content_type = Some(HeaderValue::from_static("text/html; charset=utf-8"));
    let policy = HeaderName::from_static("cross-origin-opener-policy");
    Ok(response
        .header(CONTENT_SECURITY_POLICY, security_policy(&call.services))
        .header(REFERRER_POLICY, HeaderValue::from_static("no-referrer"))
        .header(policy, HeaderValue::from_static("same-origin")))
}

pub(crate) async fn show(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let digest = call.params.name.as_deref().unwrap_or_default();
    let name = call.params.identifier.as_deref().unwrap_or_default();
    let media_type = files::media_type(name).ok_or(ApiError::Empty(StatusCode::NOT_FOUND))?;
    let on_disk =
        call.services.settings().console.files.as_ref().map(|directory| directory.join(name));
    if let Some(path) = on_disk {
        let content = tokio::fs::read(&path).await;
        let content =
            content.map_err(|error| ApiError::Internal(format!("{}: {error}", path.display())))?;
        return Ok(ApiResponse { content_type: Some(media_type), ..ApiResponse::text(content) });
    }
    let content = files::find(name).ok_or(ApiError::Empty(StatusCode::NOT_FOUND))?;
    let response = ApiResponse { content_type: Some(media_type), ..ApiResponse::text(content) };
    if digest != files::digest() {
        // While the cluster is being upgraded, the page may come from another node.
        return Ok(response);
    }
    let kept = HeaderValue::from_static("public, max-age=31536000, immutable");
    Ok(response.header(CACHE_CONTROL, kept))
}
