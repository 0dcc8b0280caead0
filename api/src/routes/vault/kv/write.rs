//! Replaces, patches and removes the keys of a path, each time in one log entry.

use std::collections::BTreeMap;

use conclave_api_core::error::ApiError;
use conclave_api_core::ports::{Cipher, Secret, View};
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::ignored::quoted;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_core::request::secret_value::{open_value, seal_value};
use conclave_domain::access::rbac;
use conclave_domain::model::kv::{KvCommand, KvPath};
use conclave_domain::model::outcome::{Outcome, Rejection, reason};
use conclave_domain::model::records::{NewValue, RequestId};
use conclave_domain::rules::kv::{self, convention};
use conclave_domain::types::digest::sha256;
use http::StatusCode;
use serde_json::value::RawValue;
use tokio::time::Instant;

use super::change::{
    add_event, authorize, has_lifecycle, ignore, propose, request_id, require_merge_patch,
    take_json,
};
use super::json::{Object, Stored, is_null, is_object, object};
use super::target::response;
use super::versions::{SeenPath, VersionMetadata, VersionState};
use crate::routes::secrets::set::IMPORTED_VERSION_MAX;
use crate::routes::vault::body::refused;

pub(super) async fn replace(
    call: &mut RequestContext,
    path: &KvPath,
) -> Result<ApiResponse, ApiError> {
    let body = take_json(call).await?;
    let (data, check_and_set) = parse_versioned(call, &body)?;
    let as_version = call.number("as_version", 1..=IMPORTED_VERSION_MAX)?;
    let write = Write { check_and_set, as_version, ..Write::replacing(call, path, &data)? };
    let written = write.commit(call, request_id(call)?).await?;
    Ok(response(call, &written.ok_or(Rejection::VersionMismatch)?))
}

pub(super) async fn replace_unversioned(
    call: &mut RequestContext,
    path: &KvPath,
) -> Result<ApiResponse, ApiError> {
    let body = take_json(call).await?;
    let data = object(&body, "the request body")?;
    if data.is_empty() {
        return Err(refused("no data provided"));
    }
    Write::replacing(call, path, &data)?.commit(call, request_id(call)?).await?;
    Ok(ApiResponse::empty(StatusCode::NO_CONTENT))
}

pub(super) async fn delete(
    call: &mut RequestContext,
    path: &KvPath,
) -> Result<ApiResponse, ApiError> {
    // Deleting a path that does not exist must not create its first version.
    if authorize(call, path, |seen| seen.history().is_ok()).await? {
        let write = Write { is_deletion: has_lifecycle(call), ..Write::new(path, true) };
        write.commit(call, request_id(call)?).await?;
    }
    Ok(ApiResponse::empty(StatusCode::NO_CONTENT))
}

pub(super) async fn patch(
    call: &mut RequestContext,
    path: &KvPath,
) -> Result<ApiResponse, ApiError> {
    require_merge_patch(call)?;
    let body = take_json(call).await?;
    let (data, requested) = parse_versioned(call, &body)?;
    let (cipher, bytes_max) = (call.services.cipher()?, call.services.settings().body_bytes_max);
    let mut id = request_id(call)?;
    while Instant::now() < call.deadline {
        let write = call.scan(|view, caller, _| {
            let seen = SeenPath { state: view.state, caller: caller.as_subject(), path };
            if let Some(deleted) = check_patch(seen, requested)? {
                return Ok(Err(deleted));
            }
            Write::patching(view, &cipher, seen, &data, bytes_max).map(Ok)
        });
        let mut write = match write.await? {
            Ok(write) => write,
            Err(deleted) => {
                call.progress.tolerated_refusal = Some(ApiError::NOT_FOUND);
                return Ok(response(call, &deleted).status(StatusCode::NOT_FOUND));
            }
        };
        // A version that was yet to come when the values were merged must not match.
        if requested.zip(write.check_and_set).is_some_and(|(requested, merged)| requested > merged)
        {
            return Err(Rejection::VersionMismatch.into());
        }
        write.check_and_set = requested.or(write.check_and_set);
        match write.commit(call, id).await? {
            Some(written) => return Ok(response(call, &written)),
            None if requested.is_some() => return Err(Rejection::VersionMismatch.into()),
            None => call.audit_events.clear(),
        }
        // Another write came first. The next ID is derived, so that an idempotency key covers every attempt.
        let digest = sha256(&id.0);
        id.0.copy_from_slice(&digest[..16]);
        call.write_barrier().await?;
    }
    Err(ApiError::unavailable("the path is being modified concurrently; retry the request"))
}

/// Refuses a patch in Vault's order. Returns the metadata of the current version if that is deleted or destroyed.
fn check_patch(
    seen: SeenPath<'_>,
    requested: Option<u32>,
) -> Result<Option<VersionMetadata>, ApiError> {
    let history = seen.history()?;
    if kv::has_narrow_privileges(seen.state, seen.path)
        && !kv::may_patch(seen.state, seen.caller, seen.path)
    {
        return Err(ApiError::FORBIDDEN);
    }
    let current = history.current_version();
    // The log cannot tell the client's check from the one that protects a merge.
    if requested.is_none() && kv::requires_check_and_set(seen.state, seen.path) {
        return Err(Rejection::Invalid(reason::check_and_set_required()).into());
    }
    if seen.keys().next().is_some() || seen.is_empty_secret(current) {
        return Ok(None);
    }
    if requested.is_some_and(|number| number != current)
        && kv::deletes_like_vault(seen.state, seen.path)
    {
        return Err(Rejection::VersionMismatch.into());
    }
    let deleted = history.versions.last().filter(|_| !seen.is_live(current));
    Ok(Some(seen.metadata_of(&history, deleted.ok_or(ApiError::NOT_FOUND)?)))
}

/// The fields `data` and `options.cas`.
fn parse_versioned<'a>(
    call: &RequestContext,
    body: &'a str,
) -> Result<(Object<'a>, Option<u32>), ApiError> {
    let take = |from: &mut Object<'a>, name: &str| {
        from.remove(name).filter(|value| !is_null(value)).map(RawValue::get)
    };
    let mut fields = object(body, "the request body")?;
    let data =
        object(take(&mut fields, "data").ok_or_else(|| refused("no data provided"))?, "data")?;
    let mut options = object(take(&mut fields, "options").unwrap_or("{}"), "options")?;
    let check_and_set = take(&mut options, "cas").map(|text| {
        let text = text.trim_matches('"');
        // As in Vault, a number that no version can have is a mismatch.
        text.parse::<i64>().map(|number| number.try_into().unwrap_or(u32::MAX)).map_err(
            |_not_a_number| {
                refused(format!("options.cas must be a version number, got {}", quoted(text)))
            },
        )
    });
    ignore(call, &fields);
    ignore(call, &options);
    Ok((data, check_and_set.transpose()?))
}

/// The fields of [`KvCommand::Write`].
struct Write {
    path: KvPath,
    values: BTreeMap<String, Option<NewValue>>,
    replace: bool,
    check_and_set: Option<u32>,
    as_version: Option<u32>,
    /// Whether it is sent as [`KvCommand::Delete`], so that it does not leave an empty secret.
    is_deletion: bool,
}

impl Write {
    fn new(path: &KvPath, replace: bool) -> Self {
        let (path, values) = (path.clone(), BTreeMap::new());
        Self { path, values, replace, check_and_set: None, as_version: None, is_deletion: false }
    }

    fn replacing(
        call: &RequestContext,
        path: &KvPath,
        data: &Object<'_>,
    ) -> Result<Self, ApiError> {
        let (mut write, cipher) = (Self::new(path, true), call.services.cipher()?);
        for (key, value) in data {
            write.set(&cipher, key, &stored(key, value)?)?;
        }
        Ok(write)
    }

    /// The log cannot read values, so objects are merged here, on condition that the path does not change.
    fn patching(
        view: &View<'_>,
        cipher: &Cipher,
        seen: SeenPath<'_>,
        data: &Object<'_>,
        bytes_max: usize,
    ) -> Result<Self, ApiError> {
        let current = seen.history()?.current_version();
        let (mut write, mut bytes) = (Self::new(seen.path, false), 0);
        for (key, value) in data {
            if is_null(value) {
                write.values.insert(key.clone(), None);
            } else if is_object(value.get()) {
                let before = open_json(view, cipher, seen, key)?;
                let before = before
                    .as_ref()
                    .and_then(|one| str::from_utf8(one.expose_secret()).ok())
                    .unwrap_or_default();
                let merged = Stored::merged(before, value)?;
                bytes += before.len().max(merged.bytes.expose_secret().len());
                if bytes > bytes_max {
                    return Err(refused(format!(
                        "the patched objects exceed the limit of {bytes_max} bytes; patch fewer or smaller values"
                    )));
                }
                write.set(cipher, key, &merged)?;
                write.check_and_set = Some(current);
            } else {
                write.set(cipher, key, &stored(key, value)?)?;
            }
        }
        Ok(write)
    }

    fn set(&mut self, cipher: &Cipher, key: &str, value: &Stored) -> Result<(), ApiError> {
        let (sealed, fingerprint) = seal_value(cipher, &self.path.variable(key)?, &value.bytes)?;
        let fingerprint = if value.is_json { fingerprint.for_json() } else { fingerprint };
        self.values.insert(key.to_owned(), Some(NewValue { sealed, fingerprint }));
        Ok(())
    }

    /// `None` if no version was added, which for a write means that the path does not have the expected one.
    async fn commit(
        self,
        call: &mut RequestContext,
        id: RequestId,
    ) -> Result<Option<VersionMetadata>, ApiError> {
        let Self { path, values, replace, check_and_set, as_version, is_deletion } = self;
        let (removed, custom_metadata, warnings) = authorize(call, &path, |seen| {
            let removed =
                seen.keys().filter(|(key, _)| values.get(*key).map_or(replace, Option::is_none));
            let removed: Vec<_> = removed.map(|(_, id)| id.clone()).collect();
            let adds_variable = values.iter().any(|(key, value)| {
                value.is_some()
                    && path.variable(key).is_ok_and(|id| seen.state.resource(&id).is_none())
            });
            let warnings = if adds_variable {
                convention::write_warnings(seen.state, &path, &removed)
            } else {
                Vec::new()
            };
            (removed, seen.custom_metadata(), warnings)
        })
        .await?;
        for (key, _) in values.iter().filter(|(_, value)| value.is_some()) {
            add_event(call, "update", ("updated", "update"), &path.variable(key)?);
        }
        for variable in &removed {
            add_event(call, "update", ("removed the value of", "remove the value of"), variable);
        }
        let command = if is_deletion {
            KvCommand::Delete(path)
        } else {
            KvCommand::Write { path, values, replace, check_and_set, as_version }
        };
        match propose(call, id, command).await? {
            Ok(Outcome::SecretSet { version, .. }) => {
                for warning in warnings {
                    call.warn(warning);
                }
                let state = VersionState::readable(call.now);
                Ok(Some(VersionMetadata { version: version.0, state, custom_metadata }))
            }
            // The mount has just begun to delete like Vault.
            Ok(_) if is_deletion => Ok(None),
            Ok(_) => Err(ApiError::Internal("a key-value write returned no version".to_owned())),
            Err(Rejection::VersionMismatch) => Ok(None),
            Err(rejection) => Err(rejection.into()),
        }
    }
}

fn stored(key: &str, value: &RawValue) -> Result<Stored, ApiError> {
    Stored::new(value).ok_or_else(|| {
        refused(format!(
            "the value of the key {} is not valid Unicode; encode binary data in base64",
            quoted(key)
        ))
    })
}

/// The current value of a key, unless it is a string.
fn open_json(
    view: &View<'_>,
    cipher: &Cipher,
    seen: SeenPath<'_>,
    key: &str,
) -> Result<Option<Secret>, ApiError> {
    let id = seen.path.variable(key)?;
    let newest = seen.state.secret(&id).and_then(|secret| secret.versions.last_key_value());
    if !newest.is_some_and(|(_, record)| record.is_json()) {
        return Ok(None);
    }
    let permit = rbac::authorize(seen.state, seen.caller, "execute", &id);
    open_value(view, cipher, &permit.map_err(|_denial| ApiError::FORBIDDEN)?, None)
}
