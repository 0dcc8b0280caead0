//! Returns the keys of a path that the caller may fetch, all from one view.

use conclave_api_core::error::ApiError;
use conclave_api_core::ports::{Secret, View};
use conclave_api_core::request::budget::off_runtime;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::ignored::quoted;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_core::request::secret_value::open_value;
use conclave_domain::access::rbac::{self, Denial};
use conclave_domain::model::records::Version;
use conclave_domain::rules::kv;
use conclave_domain::types::id::ResourceId;
use http::StatusCode;
use serde::{Serialize, Serializer};
use serde_json::value::RawValue;
use serde_json::{Map, Value, json};

use super::change::add_path_event;
use super::json::subkeys;
use super::target::{Endpoint, Target, response, response_with_lease};
use super::versions::{SeenPath, VersionMetadata, VersionState};
use crate::routes::folders::reader::READ_KEYS_MAX;
use crate::routes::secrets::get::add_audit_event;
use crate::routes::vault::body::{refused, to_duration};

/// Most bytes of all values in one response.
const VALUE_BYTES_MAX: usize = 32 << 20;
/// A path with more bytes is read as a scan.
const SMALL_BYTES_MAX: usize = 1 << 20;
/// Most omitted keys that are named. Warnings are also sent as headers.
const NAMED_MAX: usize = 16;
/// Some clients cannot parse a response with a greater `lease_duration`.
const LEASE_SECONDS_MAX: u64 = (1 << 31) - 1;

const FORBIDDEN: &str = "you do not have the execute privilege on it";
const NOT_TEXT: &str = "its value is not valid UTF-8";
const DESTROYED: &str = "its value has been destroyed";

pub(super) async fn show(
    call: &mut RequestContext,
    target: &Target,
) -> Result<ApiResponse, ApiError> {
    if target.is_small(call)?
        && let Some(response) = respond(call, target, SMALL_BYTES_MAX)?
    {
        return Ok(response);
    }
    let _turn = call.scan_turn().await?;
    off_runtime(|| respond(call, target, VALUE_BYTES_MAX))?.ok_or_else(|| {
        refused(format!(
            "the path has more than {READ_KEYS_MAX} keys or {} MiB of values; split it over several paths",
            VALUE_BYTES_MAX >> 20
        ))
    })
}

/// `None` if the path is too large.
fn respond(
    call: &mut RequestContext,
    target: &Target,
    bytes_max: usize,
) -> Result<Option<ApiResponse>, ApiError> {
    let (snapshot, caller) = (call.version(), call.caller()?.clone());
    let view = snapshot.view();
    let seen = SeenPath { state: view.state, caller: caller.as_subject(), path: target.path()? };
    if target.endpoint == Endpoint::Unversioned {
        let keys = kv::keys(seen.state, seen.path).map(|(key, id, version, _)| (key, id, version));
        let Some(values) = Values::open(call, &view, seen, keys, bytes_max)? else {
            return Ok(None);
        };
        let values = values.report(call, false)?.ok_or(ApiError::NOT_FOUND)?;
        let seconds = if target.deletes_like_vault { values.lease_seconds() } else { None };
        return Ok(Some(response_with_lease(call, &values, seconds.unwrap_or(0))));
    }
    let requested = call.number("version", 0..=u32::MAX)?.filter(|number| *number > 0);
    let history = seen.history_for("execute")?;
    let version =
        history.versions.iter().rfind(|one| requested.is_none_or(|number| one.number == number));
    let version = version.ok_or(ApiError::NOT_FOUND)?;
    let depth = (target.endpoint == Endpoint::Subkeys).then(|| call.number("depth", 0..=u32::MAX));
    let depth =
        depth.transpose()?.map(|depth| depth.filter(|depth| *depth > 0).unwrap_or(u32::MAX));
    let data = if seen.is_empty_secret(version.number) {
        let what = format!("the empty version {}", version.number);
        add_path_event(call, ("fetch", "fetch"), ("fetched", "fetch"), (&what, seen.path));
        Some(Values::default())
    } else if seen.is_live(version.number) {
        let keys = kv::keys_at(seen.state, seen.path, &history, version.number);
        let Some(values) = Values::open(call, &view, seen, keys, bytes_max)? else {
            return Ok(None);
        };
        values.report(call, requested.is_some())?
    } else {
        None
    };
    if requested.is_some() && seen.sees_all_keys() {
        let deleted = kv::deleted_keys_at(seen.state, seen.path, &history, version.number);
        for key in deleted.into_iter().take(NAMED_MAX) {
            call.warn(format!("the key {} was omitted because it has been deleted", quoted(key)));
        }
    }
    let (status, state) = if data.is_some() {
        (StatusCode::OK, VersionState::readable(version.created_at))
    } else {
        if seen.is_live(version.number) {
            seen.variables().next().ok_or(ApiError::NOT_FOUND)?;
        }
        call.progress.tolerated_refusal = Some(ApiError::NOT_FOUND);
        (StatusCode::NOT_FOUND, seen.state_of(&history, version))
    };
    let metadata =
        VersionMetadata { version: version.number, state, custom_metadata: seen.custom_metadata() };
    let found = match depth {
        Some(depth) => {
            let subkeys = data.map(|values| values.subkeys(depth));
            response(call, &json!({ "subkeys": subkeys, "metadata": metadata }))
        }
        None => response(call, &Versioned { data, metadata }),
    };
    Ok(Some(found.status(status)))
}

#[derive(Serialize)]
struct Versioned<'a> {
    data: Option<Values<'a>>,
    metadata: VersionMetadata,
}

/// The visible keys of a path.
#[derive(Default)]
struct Values<'a> {
    opened: Vec<Opened<'a>>,
    /// Keys with their variables, and the reasons.
    omitted: Vec<(&'a str, &'a ResourceId, &'static str)>,
    is_any_allowed: bool,
}

struct Opened<'a> {
    key: &'a str,
    id: &'a ResourceId,
    version: Version,
    /// Valid UTF-8.
    value: Secret,
    is_json: bool,
}

impl<'a> Values<'a> {
    fn open(
        call: &RequestContext,
        view: &View<'_>,
        seen: SeenPath<'_>,
        keys: impl Iterator<Item = (&'a str, &'a ResourceId, Version)>,
        bytes_max: usize,
    ) -> Result<Option<Self>, ApiError> {
        let (cipher, mut values, mut bytes) = (call.services.cipher()?, Self::default(), 0);
        for (key, id, version) in keys {
            let permit = rbac::authorize(seen.state, seen.caller, "execute", id);
            match (permit, seen.record(id, version)) {
                (Err(Denial::NotFound), _) => {}
                (_, None) => values.omitted.push((key, id, DESTROYED)),
                (Err(Denial::Forbidden), _) => values.omitted.push((key, id, FORBIDDEN)),
                (Ok(permit), Some(record)) => {
                    let value = open_value(view, &cipher, &permit, Some(version))?;
                    let value = value.ok_or_else(|| {
                        ApiError::Internal(format!("the value of {id} is missing"))
                    })?;
                    bytes += value.expose_secret().len();
                    if bytes > bytes_max || values.opened.len() == READ_KEYS_MAX {
                        return Ok(None);
                    }
                    values.is_any_allowed = true;
                    if str::from_utf8(value.expose_secret()).is_ok() {
                        values.opened.push(Opened {
                            key,
                            id,
                            version,
                            value,
                            is_json: record.is_json(),
                        });
                    } else {
                        values.omitted.push((key, id, NOT_TEXT));
                    }
                }
            }
        }
        Ok(Some(values))
    }

    /// The duration in the key `ttl` or, without that key, in `lease`.
    fn lease_seconds(&self) -> Option<u64> {
        let find = |key: &str| self.opened.iter().find(|opened| opened.key == key);
        let opened = find("ttl").or_else(|| find("lease"))?;
        let seconds = to_duration(str::from_utf8(opened.value.expose_secret()).ok()?)?.as_secs();
        (seconds <= LEASE_SECONDS_MAX).then_some(seconds)
    }

    fn subkeys(&self, depth: u32) -> Map<String, Value> {
        let below = |opened: &Opened<'_>| {
            let text = str::from_utf8(opened.value.expose_secret()).ok();
            text.filter(|_| opened.is_json).map_or(Value::Null, |text| subkeys(text, depth - 1))
        };
        self.opened.iter().map(|opened| (opened.key.to_owned(), below(opened))).collect()
    }

    /// Adds the audit events and warnings; `None` if the caller sees no value.
    fn report(
        self,
        call: &mut RequestContext,
        names_version: bool,
    ) -> Result<Option<Self>, ApiError> {
        if !self.is_any_allowed {
            let mut outcome = Ok(None);
            for (_, id, _) in
                self.omitted.iter().filter(|(.., reason)| *reason == FORBIDDEN).take(NAMED_MAX)
            {
                add_audit_event(call, id, None);
                outcome = Err(ApiError::FORBIDDEN);
            }
            return outcome;
        }
        for Opened { id, version, .. } in &self.opened {
            add_audit_event(call, id, names_version.then(|| version.0.to_string()).as_deref());
        }
        for (key, _, reason) in self.omitted.iter().take(NAMED_MAX) {
            call.warn(format!("the key {} was omitted because {reason}", quoted(key)));
        }
        if self.omitted.len() > NAMED_MAX {
            call.warn(format!("{} keys were omitted in total", self.omitted.len()));
        }
        Ok(Some(self))
    }
}

impl Serialize for Values<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.opened.iter().map(|opened| (opened.key, opened)))
    }
}

impl Serialize for Opened<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let text = str::from_utf8(self.value.expose_secret()).map_err(serde::ser::Error::custom)?;
        match self.is_json.then(|| serde_json::from_str::<&RawValue>(text)) {
            Some(Ok(json)) => json.serialize(serializer),
            _ => serializer.serialize_str(text),
        }
    }
}
