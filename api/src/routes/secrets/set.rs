//! `POST /secrets/{account}/{kind}/{id}`: sets a value. It is sealed here, before it leaves this
//! node.

use conclave_api_core::error::ApiError;
use conclave_api_core::ports::Secret;
use conclave_api_core::request::authorize;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_core::request::secret_value::seal_value;
use conclave_domain::model::command::{Actor, Command};
use conclave_domain::model::outcome::{Rejection, reason};
use conclave_domain::model::records::{Availability, Fingerprint, Version};
use conclave_domain::state::State;
use conclave_domain::types::digest::sha256;
use conclave_domain::types::id::{ResourceId, ResourceKind};
use http::StatusCode;
use zeroize::Zeroizing;

use crate::dynamic::variable::is_dynamic;

/// Leaves room for later versions, also in clients that use signed 32-bit numbers.
pub(crate) const IMPORTED_VERSION_MAX: u32 = 1_000_000_000;

pub(crate) async fn create(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let resource = call.id()?;
    let (user, text) = (call.user(), resource.to_text());
    let (did, tried) =
        ([&user, " updated ", &text].concat(), [&user, " tried to update ", &text].concat());
    call.add_audit_event("update", "update", vec![("resource".into(), text)], did, tried);
    let permit = call
        .check_write(|view, caller| {
            authorize::require_privilege(view.state, caller.as_subject(), "update", &resource)
        })
        .await?;
    let mut version = call.number("as_version", 1..=IMPORTED_VERSION_MAX)?.map(Version);
    let expected = call.number("expected_version", 0..=u32::MAX - 1)?;
    if version.is_some() && expected.is_some() {
        return Err(ApiError::InvalidArgument(
            "as_version and expected_version cannot be combined; remove one of them".to_owned(),
        ));
    }
    let bytes_max = call.services.settings().body_bytes_max;
    let mut value = call.take_body(bytes_max).await?;
    // Imports and editors must be able to write the empty values that a folder can have.
    if (version.is_none() && expected.is_none()) || resource.kind() != ResourceKind::Variable {
        check_value(resource.kind(), &value)?;
    }
    if is_dynamic(&call.services.settings(), call.version().view().state, &resource) {
        return Err(ApiError::MethodNotAllowed(
            "Adding a static secret to a dynamic secret variable is not allowed".to_owned(),
        ));
    }
    let cipher = call.services.cipher()?;
    // The digest identifies a retry by its value; it is computed only if the client sent an
    // idempotency key.
    let digest = if call.has_idempotency_key() { sha256(&value) } else { [0; 32] };
    let id = call.command_id(&digest)?;
    let secret = Secret::new(std::mem::take(&mut *value));
    let (sealed, fingerprint) = seal_value(&cipher, permit.resource(), &secret)?;
    let actor = Actor::Role(permit.role().clone());
    if let Some(expected) = expected {
        if !call.is_view_confirmed() {
            call.write_barrier().await?;
        }
        if matches!(call.previous_reply(&id)?, Some(Ok(_))) {
            return Ok(ApiResponse::empty(StatusCode::CREATED));
        }
        let next = version_after(call.version().view().state, &resource, expected, fingerprint);
        version = Some(next.ok_or_else(|| conflict(&resource, expected))?);
    }
    let command = match version {
        Some(version) => Command::ImportSecret { resource, version, value: sealed, fingerprint },
        None => Command::SetSecret { resource, value: sealed, fingerprint },
    };
    let reply = call.propose(id, actor, command).await?;
    if let (Some(expected), Some(version), Err(Rejection::Invalid(cause))) = (expected, version, &reply)
        // Replies at older feature levels have only a text.
        && cause.stored_text() == reason::version_not_greater(version.0, permit.resource()).stored_text()
    {
        return Err(conflict(permit.resource(), expected));
    }
    reply?;
    Ok(ApiResponse::empty(StatusCode::CREATED))
}

/// The version that a conditional write must claim; `None` if the condition fails. The log rejects the claim if another
/// value has taken that number meanwhile, which makes the check atomic.
fn version_after(
    state: &State,
    resource: &ResourceId,
    expected: u32,
    fingerprint: Fingerprint,
) -> Option<Version> {
    let newest = state.secret(resource).and_then(|secret| secret.versions.last_key_value());
    let current = newest.map_or(0, |(version, _)| version.0);
    let is_same = newest.is_some_and(|(_, record)| {
        record.availability() == Availability::Available
            && record.fingerprint.is_same_value(fingerprint)
    });
    match (current.checked_sub(expected)?, is_same) {
        // An unchanged value or a repeated request adds no version.
        (0 | 1, true) => Some(Version(current)),
        (0, false) => Some(Version(current + 1)),
        _ => None,
    }
}

fn conflict(resource: &ResourceId, expected: u32) -> ApiError {
    let text = format!(
        "{resource} is not at the expected version {expected}; review the current value and try again"
    );
    ApiError::Plain(StatusCode::CONFLICT, text)
}

fn check_value(kind: ResourceKind, value: &Zeroizing<Vec<u8>>) -> Result<(), ApiError> {
    if value.iter().all(u8::is_ascii_whitespace) {
        return Err(ApiError::InvalidArgument("'value' may not be empty".to_owned()));
    }
    if kind == ResourceKind::PublicKey && !is_public_key(value) {
        return Err(ApiError::Unprocessable("Invalid public key format".to_owned()));
    }
    Ok(())
}

/// `ssh-rsa AAAA… [comment]`, as OpenSSH writes public keys.
fn is_public_key(value: &[u8]) -> bool {
    let Ok(text) = std::str::from_utf8(value) else { return false };
    let mut words = text.split_ascii_whitespace();
    let algorithm = words.next().unwrap_or_default();
    let key = words.next().unwrap_or_default();
    let known = matches!(algorithm, "ssh-rsa" | "ssh-ed25519") || algorithm.starts_with("ecdsa-");
    let encoded = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'+' | b'/' | b'=');
    known && !key.is_empty() && key.bytes().all(encoded)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_openssh_public_keys_are_accepted() {
        assert!(is_public_key(b"ssh-ed25519 AAAAC3Nz me@home\n"));
        assert!(is_public_key(b"ecdsa-sha2-nistp256 AAAA="));
        assert!(!is_public_key(b"ssh-dss AAAA"));
        assert!(!is_public_key(b"ssh-rsa"));
        assert!(!is_public_key(b"-----BEGIN KEY-----"));
    }
}
