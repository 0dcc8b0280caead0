//! `/ca/{account}/{ca}…`: what Conjur's clients ask of a CA, its revocation lists and chain, and its
//! keys.

pub(crate) mod authorities;
pub(crate) mod keys;
pub(crate) mod lists;
pub(crate) mod sign;

use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_domain::model::pki::records::CaId;

/// The CA in the path.
pub(super) fn ca_in_path(call: &RequestContext) -> Result<CaId, ApiError> {
    let name = call.params.issuer.clone().ok_or(ApiError::NOT_FOUND)?;
    Ok(CaId { account: call.account()?.clone(), name })
}
