//! `GET /secrets?variable_ids=…`: returns many values in one document.
//!
//! Ids are separated by commas. A comma that is part of an id must be escaped, those between ids
//! must not.
//!
//! Permissions are checked first: if one of the existing ids is forbidden, the response is 403,
//! even if the caller may not see it. Clients rely on this.
//!
//! A batch of static variables has an `ETag`. With `If-None-Match` and `wait`, the request waits until it changes.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use conclave_api_core::error::ApiError;
use conclave_api_core::ports::{Cipher, Secret, View};
use conclave_api_core::request::budget::off_runtime;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::{ApiResponse, into_wiped_bytes};
use conclave_api_core::request::secret_value::open_value;
use conclave_api_core::wire::{base64, json};
use conclave_domain::access::rbac::{self, Permit, Subject};
use conclave_domain::state::State;
use conclave_domain::types::digest::{hex, sha256};
use conclave_domain::types::id::{ResourceId, ResourceKind};
use http::StatusCode;
use http::header::{
    ACCEPT_ENCODING, CONTENT_ENCODING, ETAG, HeaderName, HeaderValue, IF_NONE_MATCH,
};
use serde::{Serialize, Serializer};
use tokio::time::Instant;
use zeroize::Zeroizing;

use crate::dynamic::issue_all;
use crate::dynamic::variable::is_dynamic;
use crate::events::reader::Hub;

/// Most ids in one request.
const IDS_MAX: usize = 1000;
/// Most bytes of all values in one request, and most of them that are read without a scan.
const VALUE_BYTES_MAX: usize = 32 << 20;
const SMALL_BYTES_MAX: usize = 1 << 20;
/// Most dynamic secrets in one request, since each would be issued for it.
const DYNAMIC_MAX: usize = 10;
const WAIT_SECONDS_MAX: u32 = 25;
/// Without it, a client that waits could not distinguish unchanged secrets from an isolated follower.
const STALENESS_HEADER: HeaderName = HeaderName::from_static("x-conclave-stale-ms");
/// How the audit record of a response without values ends.
pub(crate) const UNCHANGED_MESSAGE: &str = "checked secrets for changes";

pub(crate) async fn show(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let batch = Batch::parse(call)?;
    let user = call.user();
    for text in &batch.requested {
        let (did, tried) =
            (format!("{user} fetched {text}"), format!("{user} tried to fetch {text}"));
        call.add_audit_event("fetch", "fetch", vec![("resource".into(), text.clone())], did, tried);
    }
    let wait = call.number("wait", 0..=WAIT_SECONDS_MAX)?.unwrap_or(0);
    let settings = call.services.settings();
    let (permits, dynamic, tag) = call.with_view(|view, caller| {
        let permits = batch.authorize(view.state, caller.as_subject())?;
        let dynamic = batch.variables().filter(|id| is_dynamic(&settings, view.state, id));
        Ok((permits, dynamic.cloned().collect::<Vec<_>>(), batch.entity_tag(view.state)))
    })?;
    drop(settings);
    check_dynamic(dynamic.len(), wait)?;
    let response = match &tag {
        Some(tag) if client_has(call, tag) => {
            if wait > 0 && call.may_wait() {
                Box::pin(wait_for_change(call, &batch, tag, wait)).await?;
            }
            not_modified(call)
        }
        Some(_) | None => fetch(call, &batch, &permits, &dynamic).await?,
    };
    let stale_ms = if call.is_view_confirmed() { 0 } else { call.services.stale_ms() };
    let response = response.header(STALENESS_HEADER, HeaderValue::from(stale_ms));
    Ok(match tag {
        Some(tag) => response.header(ETAG, tag),
        None => response,
    })
}

fn check_dynamic(count: usize, wait: u32) -> Result<(), ApiError> {
    let text = if count > DYNAMIC_MAX {
        format!("A request cannot contain more than {DYNAMIC_MAX} dynamic secrets")
    } else if count > 0 && wait > 0 {
        "The parameter 'wait' cannot be used with dynamic secrets; request them separately"
            .to_owned()
    } else {
        return Ok(());
    };
    Err(ApiError::Unprocessable(text))
}

/// The comparison is weak, since a proxy that compresses responses adds `W/` to their tags.
fn client_has(call: &RequestContext, tag: &HeaderValue) -> bool {
    let known = call.header(IF_NONE_MATCH.as_str()).unwrap_or_default().split(',');
    known
        .map(|known| known.trim().trim_start_matches("W/"))
        .any(|known| known == "*" || known == tag)
}

/// The pipeline then verifies the caller again and repeats the handler, which decides the response.
async fn wait_for_change(
    call: &mut RequestContext,
    batch: &Batch,
    tag: &HeaderValue,
    seconds: u32,
) -> Result<(), ApiError> {
    let hub = call.extensions.remove::<Arc<Hub>>();
    let hub = hub.ok_or_else(|| ApiError::Internal("the request has no event hub".into()))?;
    let deadline = Instant::now() + Duration::from_secs(seconds.into());
    call.begin_waiting()?;
    call.audit_events.clear();
    while Instant::now() < deadline && !call.services.ends_waits() {
        let unchanged = call.with_view(|view, caller| {
            batch.authorize(view.state, caller.as_subject())?;
            Ok((batch.entity_tag(view.state).as_ref() == Some(tag)).then_some(view.applied))
        });
        let Ok(Some(index)) = unchanged else { break };
        hub.wait_for_variables(&call.services, batch.variables().collect(), index, deadline).await;
    }
    Ok(())
}

fn not_modified(call: &mut RequestContext) -> ApiResponse {
    let user = call.user();
    let (did, tried) = (
        format!("{user} {UNCHANGED_MESSAGE}"),
        format!("{user} failed to check secrets for changes"),
    );
    call.audit_events.clear();
    call.add_audit_event("audit", "watch", Vec::new(), did, tried);
    ApiResponse::empty(StatusCode::NOT_MODIFIED)
}

/// Reads the static values first, so that nothing is issued for a request that one of them would fail.
async fn fetch(
    call: &mut RequestContext,
    batch: &Batch,
    permits: &[Permit],
    dynamic: &[ResourceId],
) -> Result<ApiResponse, ApiError> {
    let cipher = call.services.cipher()?;
    let read = |view: &View<'_>, bytes_max| batch.read(view, &cipher, permits, dynamic, bytes_max);
    // Sizes are unknown until the values are read, so a large batch is read again as a scan.
    let mut document = call.with_view(|view, _| read(view, SMALL_BYTES_MAX))?;
    let is_large = document.is_none();
    if is_large && !dynamic.is_empty() {
        return Err(ApiError::InvalidArgument(format!(
            "a request with dynamic secrets can contain at most {} MiB of static values; request them separately",
            SMALL_BYTES_MAX >> 20
        )));
    }
    // The turn also limits how many large documents are in memory.
    let _turn = if is_large { Some(call.scan_turn().await?) } else { None };
    if is_large {
        document = off_runtime(|| call.with_view(|view, _| read(view, VALUE_BYTES_MAX)))?;
    }
    let mut document = document.ok_or_else(|| {
        ApiError::InvalidArgument(format!(
            "the values of variable_ids exceed the limit of {} MiB; split them over several requests",
            VALUE_BYTES_MAX >> 20
        ))
    })?;
    let Some(issued) = issue_all(call, dynamic).await? else {
        // The request has waited, so the pipeline discards this response.
        return Ok(ApiResponse::empty(StatusCode::ACCEPTED));
    };
    for ((_, text), issued) in document.0.iter_mut().filter(|(_, text)| text.is_none()).zip(issued)
    {
        *text = Some(batch.text_of(&issued.to_value())?);
    }
    let serialize = || into_wiped_bytes(json::to_zeroizing_vec(&document));
    let response =
        ApiResponse::json_bytes(if is_large { off_runtime(serialize) } else { serialize() });
    Ok(if batch.as_base64 {
        response.header(CONTENT_ENCODING, HeaderValue::from_static("base64"))
    } else {
        response
    })
}

struct Batch {
    requested: Vec<String>,
    /// For each requested text, the variable that it names.
    ids: Vec<Option<ResourceId>>,
    as_base64: bool,
}

impl Batch {
    fn parse(call: &RequestContext) -> Result<Self, ApiError> {
        let requested = requested_ids(call)?;
        let is_variable = |id: &ResourceId| id.kind() == ResourceKind::Variable;
        let ids = requested.iter().map(|text| text.parse().ok().filter(is_variable)).collect();
        let as_base64 = call
            .header(ACCEPT_ENCODING.as_str())
            .is_some_and(|value| value.trim().eq_ignore_ascii_case("base64"));
        Ok(Self { requested, ids, as_base64 })
    }

    fn variables(&self) -> impl Iterator<Item = &ResourceId> {
        self.ids.iter().flatten()
    }

    /// A permit for each requested text.
    fn authorize(&self, state: &State, caller: Subject<'_>) -> Result<Vec<Permit>, ApiError> {
        let permits = self.ids.iter().map(|id| {
            let id = id.as_ref().filter(|id| state.resource(id).is_some());
            id.map(|id| rbac::authorize(state, caller, "execute", id)).transpose()
        });
        let permits: Vec<_> = permits.collect::<Result<_, _>>().map_err(|_| ApiError::FORBIDDEN)?;
        self.requested
            .iter()
            .zip(permits)
            .map(|(text, permit)| permit.ok_or_else(|| missing(text)))
            .collect()
    }

    /// A digest of the current versions, which reveals nothing about the values; `None` if a variable has no value.
    fn entity_tag(&self, state: &State) -> Option<HeaderValue> {
        let mut versions = vec![u8::from(self.as_base64)];
        for id in self.variables() {
            let current = state.secret(id)?.versions.last_key_value();
            let (version, record) = current.filter(|(_, record)| record.has_value())?;
            versions.extend(id.identifier().as_bytes());
            versions.extend(version.0.to_be_bytes());
            // A number is used again if the variable is recreated or a backup is restored.
            versions.extend(record.created_at.0.to_be_bytes());
        }
        format!("\"{}\"", hex(&sha256(&versions)[..16])).try_into().ok()
    }

    /// The static values; `None` if they have more than `bytes_max` bytes together.
    fn read(
        &self,
        view: &View<'_>,
        cipher: &Cipher,
        permits: &[Permit],
        dynamic: &[ResourceId],
        bytes_max: usize,
    ) -> Result<Option<Document<'_>>, ApiError> {
        let (mut values, mut bytes) = (Vec::with_capacity(permits.len()), 0);
        for (text, permit) in self.requested.iter().zip(permits) {
            let value = open_value(view, cipher, permit, None)?;
            if value.is_none() && !dynamic.contains(permit.resource()) {
                return Err(missing(text));
            }
            bytes += value.as_ref().map_or(0, |value| value.expose_secret().len());
            if bytes > bytes_max {
                return Ok(None);
            }
            values.push((text, value));
        }
        let texts = values
            .into_iter()
            .map(|(id, value)| Ok((id, value.map(|value| self.text_of(&value)).transpose()?)));
        Ok(Some(Document(texts.collect::<Result<_, ApiError>>()?)))
    }

    fn text_of(&self, value: &Secret) -> Result<Zeroizing<String>, ApiError> {
        let bytes = value.expose_secret();
        if !self.as_base64 {
            let text = std::str::from_utf8(bytes).map_err(|_not_text| ApiError::NotUtf8)?;
            return Ok(Zeroizing::new(text.to_owned()));
        }
        let mut encoded = Zeroizing::new(String::with_capacity(bytes.len() * 2 + 8));
        base64::encode_mime(bytes, &mut encoded);
        Ok(encoded)
    }
}

fn missing(id: &str) -> ApiError {
    ApiError::SecretMissing { id: id.to_owned() }
}

/// The values by id, in the order of the request. That of a dynamic variable is `None` until it is issued.
struct Document<'a>(Vec<(&'a String, Option<Zeroizing<String>>)>);

impl Serialize for Document<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter().map(|(id, text)| (id, text.as_deref())))
    }
}

/// The requested ids, without duplicates.
fn requested_ids(call: &RequestContext) -> Result<Vec<String>, ApiError> {
    let refused = || ApiError::InvalidArgument("variable_ids".to_owned());
    let mut items = call.query.items("variable_ids");
    while items.pop_if(|item| item.is_empty()).is_some() {}
    if items.is_empty() {
        return Err(refused());
    }
    let mut seen = HashSet::new();
    let mut ids = Vec::new();
    for id in items {
        if id.trim().is_empty() {
            return Err(refused());
        }
        if seen.insert(id.clone()) {
            ids.push(id);
        }
    }
    if ids.len() > IDS_MAX {
        return Err(ApiError::InvalidArgument(format!(
            "variable_ids contains {} IDs, but the limit is {IDS_MAX}; split them over \
             several requests",
            ids.len()
        )));
    }
    Ok(ids)
}
