//! Blocking queries: a client sends the index that it knows, and gets the answer once there is a newer
//! one, or after a time. And how answers are written.

use std::time::Duration;

use conclave_api_core::credentials::random::fill_random;
use conclave_api_core::error::ApiError;
use conclave_api_core::ports::RaftRole;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::{ApiResponse, into_wiped_bytes};
use conclave_api_core::wire::json;
use conclave_domain::types::duration;
use http::header::{HeaderName, HeaderValue};
use serde::Serialize;
use serde_json::ser::PrettyFormatter;
use tokio::time::Instant;
use zeroize::Zeroizing;

use super::caller::bad_request;

/// How long to wait if the client does not say.
const WAIT_DEFAULT: Duration = Duration::from_mins(5);
/// Longest wait.
const WAIT_MAX: Duration = Duration::from_mins(10);
/// Jitter extends a wait by at most this fraction of it.
const JITTER_DIVISOR: u32 = 16;

/// What a client waits for.
#[derive(Debug, Clone, Copy)]
pub(super) struct Wait {
    /// The index that it knows; 0 for an answer at once.
    pub(super) index: u64,
    pub(super) until: Instant,
}

impl Wait {
    /// From the parameters `index` and `wait`. Waits of roots are a little longer, each by another
    /// time, so that clients do not all come back at once.
    pub(super) fn from_query(
        call: &RequestContext,
        wait_default: Option<Duration>,
        has_jitter: bool,
    ) -> Result<Self, ApiError> {
        let (is_stale, is_consistent) = (call.query.has("stale"), call.query.has("consistent"));
        if is_stale && is_consistent {
            let text = "Cannot specify ?stale with ?consistent, conflicting semantics.";
            return Err(bad_request(text));
        }
        let index = call.query.non_blank("index").map_or(Ok(0), str::parse);
        let index = index.map_err(|_| bad_request("Invalid index"))?;
        let wait = match call.query.non_blank("wait") {
            None => wait_default.unwrap_or(WAIT_DEFAULT),
            Some(text) => {
                duration::parse_go(text).ok_or_else(|| bad_request("Invalid wait time"))?
            }
        };
        let wait = wait.min(WAIT_MAX);
        let jitter = if has_jitter {
            wait / JITTER_DIVISOR * u32::from(random_byte()) / 255
        } else {
            Duration::ZERO
        };
        Ok(Self { index, until: Instant::now() + wait + jitter })
    }

    /// Whether a resource with this index differs from what the client has. Its index can also be lower: the
    /// client's is then from before a restore, unless this node has not applied that entry yet.
    pub(super) fn is_answered_by(&self, call: &RequestContext, index: u64) -> bool {
        let applied = || {
            call.progress
                .version
                .as_ref()
                .map_or_else(|| call.services.state.applied_index(), |one| one.view().applied.0)
        };
        index > self.index || index < self.index && self.index <= applied()
    }
}

/// A random number for jitter. 0 if the system has no randomness, which does no harm.
pub(super) fn random_byte() -> u8 {
    let mut byte = [0];
    fill_random(&mut byte).map_or(0, |()| byte[0])
}

/// Writes a document as Consul does: compact, or indented with `?pretty`. It may have secrets.
pub(super) fn document(call: &RequestContext, value: &impl Serialize) -> ApiResponse {
    let compact = json::to_zeroizing_vec(value);
    let bytes = if call.query.has("pretty") { indented(value, compact.len()) } else { compact };
    let mut response = ApiResponse::json_bytes(into_wiped_bytes(bytes));
    response.content_type = Some(HeaderValue::from_static("application/json"));
    with_policy_header(call, response)
}

fn indented(value: &impl Serialize, compact_length: usize) -> Zeroizing<Vec<u8>> {
    // Large enough from the start, so that it never grows and leaves a copy of a secret behind.
    let mut bytes = Zeroizing::new(Vec::with_capacity(compact_length * 4 + 1024));
    let formatter = PrettyFormatter::with_indent(b"    ");
    let mut writer = serde_json::Serializer::with_formatter(&mut *bytes, formatter);
    // Writing plain data to memory cannot fail.
    let _written = value.serialize(&mut writer);
    bytes.push(b'\n');
    bytes
}

pub(super) fn with_policy_header(call: &RequestContext, response: ApiResponse) -> ApiResponse {
    let allows = call.services.settings().connect.as_ref().is_some_and(|one| one.allows_by_default);
    let policy = HeaderValue::from_static(if allows { "allow" } else { "deny" });
    response.header(HeaderName::from_static("x-consul-default-acl-policy"), policy)
}

/// Adds the index that the answer belongs to.
pub(super) fn with_index(response: ApiResponse, index: u64) -> ApiResponse {
    let index = HeaderValue::from(index.max(1));
    response.header(HeaderName::from_static("x-consul-index"), index)
}

/// Adds how fresh the answer is.
pub(super) fn with_freshness(call: &RequestContext, response: ApiResponse) -> ApiResponse {
    let proposer = &call.services.proposer;
    let has_leader = !matches!(proposer.role(), RaftRole::Candidate | RaftRole::Joining)
        && proposer.staleness().is_some_and(|age| age < Duration::from_secs(3));
    let contact = proposer.staleness().unwrap_or_default().as_millis();
    let known = HeaderValue::from_static(if has_leader { "true" } else { "false" });
    let contact = HeaderValue::from(u64::try_from(contact).unwrap_or(u64::MAX));
    let backend = HeaderValue::from_static("blocking-query");
    response
        .header(HeaderName::from_static("x-consul-knownleader"), known)
        .header(HeaderName::from_static("x-consul-lastcontact"), contact)
        .header(HeaderName::from_static("x-consul-query-backend"), backend)
}
