//! `GET /ca/{account}/{ca}/crl[/{generation}]`, `…/crls` and `…/chain`: what everybody may know of a CA.
//! Followers serve it with all voters gone.

use conclave_api_core::error::ApiError;
use conclave_api_core::pki::chain::Chain;
use conclave_api_core::pki::{crls, rules};
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_domain::model::pki::records::{CaId, GenerationId, SigningMaterial};
use http::header::HeaderValue;

use super::ca_in_path;

/// Why there is nothing to show: policy declares no such CA, or the leader has not made its key yet.
fn nothing(call: &mut RequestContext, ca: &CaId) -> ApiError {
    let declared =
        call.with_unauthenticated_view(|view| Ok(rules::ca_settings(view.state, ca).is_ok()));
    match declared {
        Ok(true) => ApiError::unavailable(format!("the CA {ca} has no certificate yet")),
        Ok(false) => ApiError::NOT_FOUND,
        Err(error) => error,
    }
}

/// The revocation list of a generation, or of the active one.
pub(crate) fn find_list(
    call: &mut RequestContext,
    ca: &CaId,
    number: Option<u32>,
) -> Result<Vec<u8>, ApiError> {
    let found = call.with_unauthenticated_view(|view| {
        let cas = view.state.service_cas();
        let number = number.or_else(|| cas.active_generation(ca).map(|(number, _)| number));
        let id = number.map(|number| GenerationId { ca: ca.clone(), number });
        let is_unknown = id.as_ref().is_some_and(|id| cas.generation(id).is_none());
        if is_unknown && cas.active_generation(ca).is_some() {
            return Err(ApiError::NOT_FOUND);
        }
        Ok(id.and_then(|id| cas.revocation_list(&id).map(|list| list.der.clone())))
    })?;
    found.ok_or_else(|| nothing(call, ca))
}

/// What the CA signs with.
pub(crate) fn active_material(
    call: &mut RequestContext,
    ca: &CaId,
) -> Result<SigningMaterial, ApiError> {
    let found = call.with_unauthenticated_view(|view| {
        let active = view.state.service_cas().active_generation(ca);
        Ok(active.map(|(_, one)| one.material.clone()))
    })?;
    found.ok_or_else(|| nothing(call, ca))
}

pub(crate) async fn show_list(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let ca = ca_in_path(call)?;
    let number = call.params.name.as_deref().map(str::parse).transpose();
    let list = find_list(call, &ca, number.map_err(|_no_number| ApiError::NOT_FOUND)?)?;
    Ok(with_type(list, "application/pkix-crl"))
}

pub(crate) async fn show_lists_of_chain(
    call: &mut RequestContext,
) -> Result<ApiResponse, ApiError> {
    let (ca, now) = (ca_in_path(call)?, call.now);
    active_material(call, &ca)?;
    let lists = call.with_unauthenticated_view(|view| crls::pem_of_chain(view.state, &ca, now))?;
    Ok(with_type(lists.into_bytes(), "application/x-pem-file"))
}

pub(crate) async fn show_chain(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let ca = ca_in_path(call)?;
    let material = active_material(call, &ca)?;
    let chain = conclave_x509::to_pem(&Chain::new(&material, call.now).with_root);
    Ok(with_type(chain.into_bytes(), "application/pem-certificate-chain"))
}

/// A body of another type than text.
pub(crate) fn with_type(body: Vec<u8>, media_type: &'static str) -> ApiResponse {
    let content_type = Some(HeaderValue::from_static(media_type));
    ApiResponse { content_type, ..ApiResponse::text(body) }
}
