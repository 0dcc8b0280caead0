//! `GET /resources/{account}/{kind}/{id}`: shows one resource.

use conclave_api_core::error::ApiError;
use conclave_api_core::request::authorize;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::{ApiResponse, into_wiped_bytes};
use conclave_api_core::request::secret_value::open_host_factory_token;
use conclave_api_core::wire::{documents, json};
use conclave_domain::rbac;
use zeroize::Zeroizing;

pub(crate) async fn show(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let resource = call.id()?;
    let user = call.user();
    call.add_audit_event(
        "resource",
        "get",
        vec![("resource".into(), resource.to_string())],
        format!("{user} successfully fetched resource details."),
        format!("{user} failed to fetch resource details"),
    );
    // A browser gets no tokens.
    let cipher = call.services.cipher().ok().filter(|_| !call.is_from_console());
    let (now, wants_details) = (call.now, call.query.is_true("details"));
    let body = call.with_view(|view, caller| {
        let state = view.state;
        authorize::require_visible(state, caller.as_subject(), &resource)?;
        let mut document = documents::resource(state, &resource, now)
            .ok_or_else(|| ApiError::not_found(&resource))?;
        // A valid token lets anybody enrol hosts, so seeing the factory is not enough to see
        // its tokens.
        let is_entitled =
            |privilege| rbac::is_allowed(state, caller.as_subject(), privilege, &resource);
        let permit = ["update", "execute"].into_iter().find_map(|privilege| {
            rbac::authorize(state, caller.as_subject(), privilege, &resource).ok()
        });
        if let Some((cipher, permit)) = cipher.zip(permit) {
            document.show_tokens(|digest| open_host_factory_token(view, &cipher, &permit, digest));
        }
        if wants_details {
            let privileges = ["read", "execute", "update", "create"].into_iter();
            document.add_details(state, privileges.filter(|name| is_entitled(*name)).collect());
        }
        Ok(Zeroizing::new(json::to_vec(&document)))
    })?;
    Ok(ApiResponse::json_bytes(into_wiped_bytes(body)))
}
