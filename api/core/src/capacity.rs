//! Shares the capacity of a node among requests, so that no client can use all of it.
//!
//! Watchers, audit searches and all other scans have separate quotas, so that reading cannot delay a revocation.

use bytes::Bytes;
use http::StatusCode;

use crate::activity::Activity;
use crate::error::ApiError;
use crate::http::limits::CONNECTIONS_MAX;
pub use crate::quota::{Client, Quota, Share};
use crate::settings::Settings;

/// Largest response, in bytes. It is above the largest document of a single resource.
pub const RESPONSE_BYTES_MAX: usize = 256 << 20;
/// Bodies of up to this size are limited by the number of requests alone.
const SMALL_BODY_BYTES: usize = 1 << 20;
/// Most memory in larger bodies that are being received or sent, in units of [`SMALL_BODY_BYTES`].
const LARGE_BODIES_MAX: usize = 512;
/// Fewest scans that run at the same time.
const SCANS_MIN: usize = 4;
/// Most bytes of clients' commands that a node has proposed at a time. The log is first come, first served, so this
/// bounds how long one client's writes delay another's.
const PROPOSED_BYTES_MAX: usize = 2 << 20;
/// Commands and policy texts of up to this size never wait behind larger ones.
pub const SMALL_CHANGE_BYTES: usize = 64 << 10;

/// The kinds of scans. Each has its own places, so that none of them waits for another.
#[derive(Debug, Clone, Copy)]
pub enum Lane {
    /// Lists, searches and the planning of other changes.
    General,
    /// The planning of short policy texts, which include revocations.
    SmallLoads,
    /// The work of requests that wait for changes. One change can wake thousands of them.
    Watchers,
    /// Searches in the audit trail and the history.
    Audit,
}

/// What the requests of one node compete for.
#[derive(Debug)]
pub struct Capacity {
    requests: Quota,
    waiting: Quota,
    large_bodies: Quota,
    scans: Quota,
    small_loads: Quota,
    watcher_scans: Quota,
    audit_scans: Quota,
    small_proposals: Quota,
    large_proposals: Quota,
    requests_max: usize,
    waiting_per_client_max: usize,
    /// Who has recently used the node.
    pub activity: Activity,
}

impl Capacity {
    pub(crate) fn new(settings: &Settings) -> Self {
        let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
        let scans = cores.max(SCANS_MIN);
        let (requests_max, waiting_per_client_max) =
            (settings.requests_in_flight_max, settings.waiting_per_client_max);
        let lane = |places| {
            Quota::new(places, requests_max + CONNECTIONS_MAX).with_client_limit(places / 2)
        };
        Self {
            requests: Quota::new(requests_max, 0),
            waiting: Quota::new(CONNECTIONS_MAX, 0).with_client_limit(waiting_per_client_max),
            large_bodies: Quota::new(LARGE_BODIES_MAX, 0),
            scans: lane(scans),
            small_loads: lane(scans),
            watcher_scans: lane(scans / 2),
            audit_scans: lane(scans / 2),
            small_proposals: Quota::new(PROPOSED_BYTES_MAX, requests_max),
            large_proposals: Quota::new(PROPOSED_BYTES_MAX, requests_max),
            requests_max,
            waiting_per_client_max,
            activity: Activity::default(),
        }
    }

    /// The places for work that grows with the stored data.
    pub fn scans(&self, lane: Lane) -> &Quota {
        match lane {
            Lane::General => &self.scans,
            Lane::SmallLoads => &self.small_loads,
            Lane::Watchers => &self.watcher_scans,
            Lane::Audit => &self.audit_scans,
        }
    }

    /// The quota for a command of this size, and the number of places that it takes.
    pub(crate) fn proposals(&self, bytes: usize) -> (&Quota, usize) {
        let quota =
            if bytes <= SMALL_CHANGE_BYTES { &self.small_proposals } else { &self.large_proposals };
        (quota, bytes.min(PROPOSED_BYTES_MAX / 2))
    }

    /// Admits a request, or refuses it if the node or the client is at its limit.
    pub fn start_request(&self, client: Client) -> Result<Share, ApiError> {
        let permit = self.requests.try_acquire(client, 1);
        permit.map_err(|_full| ApiError::unavailable("too many requests in progress"))
    }

    /// Whether so many requests are in progress that the roles behind one address must be told apart.
    pub fn is_contended(&self) -> bool {
        self.requests.used() > self.requests_max / 8
    }

    pub(crate) fn start_waiting(&self, client: Client) -> Result<Share, ApiError> {
        self.waiting.try_acquire(client, 1).map_err(|_| {
            let text = format!(
                "too many requests are waiting for changes (the limit is {} per client and \
                 {CONNECTIONS_MAX} per node); cancel some requests or use another node",
                self.waiting_per_client_max
            );
            ApiError::Plain(StatusCode::TOO_MANY_REQUESTS, text)
        })
    }

    /// Reserves the memory of a body; `None` if it is too small to count.
    pub(crate) fn reserve_body(
        &self,
        client: impl FnOnce() -> Client,
        bytes: usize,
    ) -> Result<Option<Share>, ApiError> {
        if bytes <= SMALL_BODY_BYTES {
            return Ok(None);
        }
        let units = bytes.div_ceil(SMALL_BODY_BYTES).min(LARGE_BODIES_MAX);
        let permit = self.large_bodies.try_acquire(client(), units);
        permit.map(Some).map_err(|_full| {
            ApiError::unavailable("too many large requests and responses are in progress")
        })
    }

    /// Counts the memory of a response until the client has received it.
    pub(crate) fn hold_response(
        &self,
        client: impl FnOnce() -> Client,
        body: Bytes,
    ) -> Result<Bytes, ApiError> {
        struct Held {
            body: Bytes,
            _permit: Share,
        }
        impl AsRef<[u8]> for Held {
            fn as_ref(&self) -> &[u8] {
                &self.body
            }
        }
        if body.len() > RESPONSE_BYTES_MAX {
            return Err(response_too_large());
        }
        Ok(match self.reserve_body(client, body.len())? {
            Some(permit) => Bytes::from_owner(Held { body, _permit: permit }),
            None => body,
        })
    }
}

pub(crate) fn response_too_large() -> ApiError {
    ApiError::Unprocessable(format!(
        "the response would exceed the limit of {} MiB; request fewer items at a time",
        RESPONSE_BYTES_MAX >> 20
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_response_counts_until_it_is_dropped() {
        let capacity = Capacity::new(&Settings::default());
        let client = || Client::new(None, [1; 4].into());
        let _others = capacity
            .reserve_body(
                || Client::new(None, [2; 4].into()),
                (LARGE_BODIES_MAX - 2) * SMALL_BODY_BYTES,
            )
            .unwrap();
        let body = || Bytes::from(vec![0; SMALL_BODY_BYTES + 1]);
        let held = capacity.hold_response(client, body()).unwrap();
        assert!(matches!(
            capacity.hold_response(client, body()),
            Err(ApiError::Unavailable { .. })
        ));
        assert!(capacity.hold_response(client, Bytes::from_static(b"small")).is_ok());
        drop(held);
        assert!(capacity.hold_response(client, body()).is_ok());
    }
}
