//! `GET /spiffe/{account}/{ca}/bundle`: the roots and keys of a trust domain as a JWK set. A new root or
//! key is there before it signs.

use conclave_domain::service_ca::profile::REFRESH_HINT;
use conclave_domain::service_ca::trust::{root_of, trusted_roots};
use http::header::HeaderValue;
use serde_json::{Value, json};
use x509_parser::pem::Pem;
use x509_parser::public_key::PublicKey;

use crate::certificates::rules::ca_settings;
use crate::certificates::token_key_id;
use crate::error::ApiError;
use crate::request::context::RequestContext;
use crate::request::response::ApiResponse;
use crate::routes::ca::ca_in_path;
use crate::routes::ca::lists::active_material;
use crate::wire::base64;

fn of_point(curve: &str, point: &[u8]) -> Value {
    let (x, y) = point[1..].split_at((point.len() - 1) / 2);
    json!({ "kty": "EC", "crv": curve, "x": base64::encode_url(x), "y": base64::encode_url(y) })
}

/// A root with its key.
fn of_root(text: &str) -> Option<Value> {
    let pem = Pem::iter_from_buffer(text.as_bytes()).next()?.ok()?;
    let certificate = pem.parse_x509().ok()?;
    let number = |bytes: &[u8]| {
        let start = bytes.iter().position(|byte| *byte != 0).unwrap_or(0);
        base64::encode_url(&bytes[start..])
    };
    let mut key = match certificate.public_key().parsed().ok()? {
        PublicKey::EC(point) => {
            let curve = match point.key_size() {
                256 => "P-256",
                384 => "P-384",
                _ => "P-521",
            };
            of_point(curve, point.data())
        }
        PublicKey::RSA(key) => {
            json!({ "kty": "RSA", "n": number(key.modulus), "e": number(key.exponent) })
        }
        PublicKey::DSA(_)
        | PublicKey::GostR3410(_)
        | PublicKey::GostR3410_2012(_)
        | PublicKey::Unknown(_) => return None,
    };
    key["use"] = "x509-svid".into();
    key["x5c"] = json!([base64::encode(&pem.contents)]);
    Some(key)
}

pub(crate) async fn show(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let ca = ca_in_path(call)?;
    // Says whether the CA is unknown, or has no key yet.
    active_material(call, &ca)?;
    let found = call.with_unauthenticated_view(|view| {
        let cas = view.state.service_cas();
        let record = cas.ca(&ca).ok_or(ApiError::NOT_FOUND)?;
        let root = cas.ca(&root_of(&ca)).map_or(0, |root| root.generations_modified.0);
        let sequence = record.generations_modified.0.max(root);
        let mut keys: Vec<Value> =
            trusted_roots(view.state, &ca).iter().filter_map(|root| of_root(root)).collect();
        keys.extend(cas.jwt_keys(&ca).map(|(_, key)| {
            let mut shown = of_point("P-256", &key.public_key);
            shown["use"] = "jwt-svid".into();
            shown["kid"] = token_key_id(&key.public_key).into();
            shown
        }));
        let hint = ca_settings(view.state, &ca).map_or(REFRESH_HINT, |one| one.refresh_hint);
        Ok(json!({ "keys": keys, "spiffe_sequence": sequence, "spiffe_refresh_hint": hint.as_secs() }))
    })?;
    let mut response = ApiResponse::json(&found);
    response.content_type = Some(HeaderValue::from_static("application/json"));
    Ok(response)
}
