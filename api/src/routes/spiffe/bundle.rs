//! `GET /spiffe/{account}/{ca}/bundle`: the roots and keys of a trust domain as a JWK set. A new root or
//! key is there before it signs.

use conclave_api_core::error::ApiError;
use conclave_api_core::pki::rules::ca_settings;
use conclave_api_core::pki::token_key_id;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_core::wire::base64;
use conclave_api_types::certificates::TrustBundle;
use conclave_domain::rules::pki::policy::profile::REFRESH_HINT;
use conclave_domain::rules::pki::policy::trust::{trust_sequence, trusted_roots};
use conclave_x509::PublicKeyParts;
use conclave_x509::file::stored_certificates;
use http::header::HeaderValue;
use serde_json::{Value, json};

use crate::routes::ca::ca_in_path;
use crate::routes::ca::lists::active_material;

/// A root with its key.
fn of_root(pem: &str) -> Option<Value> {
    let root = stored_certificates(pem).into_iter().next()?;
    let mut key = json!(root.public_key.parts()?.to_jwk());
    key["use"] = "x509-svid".into();
    key["x5c"] = json!([base64::encode(root.der())]);
    Some(key)
}

pub(crate) async fn show(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let ca = ca_in_path(call)?;
    // Says whether the CA is unknown, or has no key yet.
    active_material(call, &ca)?;
    let now = call.now;
    let found = call.with_unauthenticated_view(|view| {
        let cas = view.state.service_cas();
        let sequence = trust_sequence(view.state, &ca, now).ok_or(ApiError::NOT_FOUND)?;
        let mut keys: Vec<Value> =
            trusted_roots(view.state, &ca, now).iter().filter_map(|root| of_root(root)).collect();
        keys.extend(cas.jwt_keys(&ca).map(|(_, key)| {
            // The first byte marks an uncompressed point.
            let (x, y) = key.public_key[1..].split_at(key.public_key.len() / 2);
            let mut shown = json!(PublicKeyParts::Ec { curve: "P-256", x, y }.to_jwk());
            shown["use"] = "jwt-svid".into();
            shown["kid"] = token_key_id(&key.public_key).into();
            shown
        }));
        let hint = ca_settings(view.state, &ca).map_or(REFRESH_HINT, |one| one.refresh_hint);
        Ok(TrustBundle { keys, spiffe_sequence: sequence, spiffe_refresh_hint: hint.as_secs() })
    })?;
    let mut response = ApiResponse::json(&found);
    response.content_type = Some(HeaderValue::from_static("application/json"));
    Ok(response)
}
