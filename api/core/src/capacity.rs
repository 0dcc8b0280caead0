//! Shares the capacity of a node among requests, so that no client can use all of it.
//!
//! Watchers, audit searches and all other scans have separate quotas, so that reading cannot delay a revocation.

use std::collections::HashMap;
use std::hash::Hash;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use conclave_domain::types::id::{AccountName, RoleId};
use http::StatusCode;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::error::ApiError;
use crate::http::limits::{CONNECTIONS_MAX, client_network};
use crate::settings::Settings;

/// Largest response, in bytes. It is above the largest document of a single resource.
pub const RESPONSE_BYTES_MAX: usize = 256 << 20;
/// Bodies of up to this size are limited by the number of requests alone.
const SMALL_BODY_BYTES: usize = 1 << 20;
/// Most memory in larger bodies that are being received or sent, in units of [`SMALL_BODY_BYTES`].
const LARGE_BODIES_MAX: usize = 512;
/// Fewest scans that run at the same time.
const SCANS_MIN: usize = 4;

/// Whom a limit applies to: a role, or nobody, at one address.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Client(Option<RoleId>, IpAddr);

impl Client {
    /// The client to which a request from this address counts.
    pub fn new(role: Option<&RoleId>, address: IpAddr) -> Self {
        Self(role.cloned(), client_network(address))
    }
}

/// A number of places, of which one key may take only some.
#[derive(Debug)]
pub struct Quota<K> {
    total: Arc<Semaphore>,
    per_key: usize,
    keys: Mutex<KeyTable<K>>,
}

#[derive(Debug)]
struct KeyTable<K> {
    semaphores: HashMap<K, Arc<Semaphore>>,
    /// The size at which unused entries are removed next.
    sweep_at: usize,
}

/// A place in a [`Quota`], which is free again when this is dropped.
#[derive(Debug)]
pub struct Share {
    _of_key: OwnedSemaphorePermit,
    _of_total: OwnedSemaphorePermit,
}

impl<K: Eq + Hash> Quota<K> {
    fn new(total: usize, per_key: usize) -> Self {
        let keys = Mutex::new(KeyTable { semaphores: HashMap::new(), sweep_at: 0 });
        Self { total: Arc::new(Semaphore::new(total)), per_key, keys }
    }

    fn of_key(&self, key: K) -> Arc<Semaphore> {
        let mut keys = self.keys.lock().unwrap_or_else(PoisonError::into_inner);
        if keys.semaphores.len() >= keys.sweep_at {
            // An entry that only this table refers to is unused.
            keys.semaphores.retain(|_, semaphore| Arc::strong_count(semaphore) > 1);
            keys.sweep_at = 2 * keys.semaphores.len() + 16;
        }
        let semaphore = keys.semaphores.entry(key);
        Arc::clone(semaphore.or_insert_with(|| Arc::new(Semaphore::new(self.per_key))))
    }

    /// Waits for a place, in order of arrival.
    pub async fn acquire(&self, key: K) -> Option<Share> {
        let of_key = self.of_key(key).acquire_owned().await.ok()?;
        Some(Share { _of_key: of_key, _of_total: self.total.clone().acquire_owned().await.ok()? })
    }

    fn try_acquire(&self, key: K) -> Option<Share> {
        let of_key = self.of_key(key).try_acquire_owned().ok()?;
        Some(Share { _of_key: of_key, _of_total: self.total.clone().try_acquire_owned().ok()? })
    }
}

/// The kinds of scans. Each has its own places, so that none of them waits for another.
#[derive(Debug, Clone, Copy)]
pub enum Lane {
    /// Lists, searches and the planning of changes, which include revocations.
    General,
    /// The work of requests that wait for changes. One change can wake thousands of them.
    Watchers,
    /// Searches in the audit trail and the history.
    Audit,
}

/// What the requests of one node compete for.
#[derive(Debug)]
pub struct Capacity {
    requests: Arc<Semaphore>,
    waiting: Quota<Client>,
    large_bodies: Arc<Semaphore>,
    scans: Quota<Client>,
    watcher_scans: Quota<Client>,
    audit_scans: Quota<Client>,
    /// One policy load per account: concurrent loads would only make each other plan again.
    pub policy_loads: Quota<AccountName>,
    /// The same for the loads that only remove access, and have stopped waiting for a slow load.
    pub revocations: Quota<AccountName>,
}

impl Capacity {
    pub(crate) fn new(settings: &Settings) -> Self {
        let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
        let scans = cores.max(SCANS_MIN);
        Self {
            requests: Arc::new(Semaphore::new(settings.requests_in_flight_max)),
            waiting: Quota::new(CONNECTIONS_MAX, settings.waiting_per_client_max),
            large_bodies: Arc::new(Semaphore::new(LARGE_BODIES_MAX)),
            scans: Quota::new(scans, scans / 2),
            watcher_scans: Quota::new(scans / 2, scans / 4),
            audit_scans: Quota::new(scans / 2, scans / 4),
            policy_loads: Quota::new(Semaphore::MAX_PERMITS, 1),
            revocations: Quota::new(Semaphore::MAX_PERMITS, 1),
        }
    }

    /// The places for work that grows with the stored data.
    pub fn scans(&self, lane: Lane) -> &Quota<Client> {
        match lane {
            Lane::General => &self.scans,
            Lane::Watchers => &self.watcher_scans,
            Lane::Audit => &self.audit_scans,
        }
    }

    /// Admits a request, or refuses it if the node is at its limit.
    pub fn start_request(&self) -> Result<OwnedSemaphorePermit, ApiError> {
        let permit = self.requests.clone().try_acquire_owned();
        permit.map_err(|_full| ApiError::unavailable("too many requests in progress"))
    }

    pub(crate) fn start_waiting(&self, client: Client) -> Result<Share, ApiError> {
        self.waiting.try_acquire(client).ok_or_else(|| {
            let text = format!(
                "too many requests are waiting for changes (the limit is {} per client and \
                 {CONNECTIONS_MAX} per node); cancel some requests or use another node",
                self.waiting.per_key
            );
            ApiError::Plain(StatusCode::TOO_MANY_REQUESTS, text)
        })
    }

    /// Reserves the memory of a body; `None` if it is too small to count.
    pub(crate) fn reserve_body(
        &self,
        bytes: usize,
    ) -> Result<Option<OwnedSemaphorePermit>, ApiError> {
        if bytes <= SMALL_BODY_BYTES {
            return Ok(None);
        }
        let units = bytes.div_ceil(SMALL_BODY_BYTES).min(LARGE_BODIES_MAX);
        let permit =
            self.large_bodies.clone().try_acquire_many_owned(units.try_into().unwrap_or(0));
        permit.map(Some).map_err(|_full| {
            ApiError::unavailable("too many large requests and responses are in progress")
        })
    }

    /// Counts the memory of a response until the client has received it.
    pub fn hold_response(&self, body: Bytes) -> Result<Bytes, ApiError> {
        struct Held {
            body: Bytes,
            _permit: OwnedSemaphorePermit,
        }
        impl AsRef<[u8]> for Held {
            fn as_ref(&self) -> &[u8] {
                &self.body
            }
        }
        if body.len() > RESPONSE_BYTES_MAX {
            return Err(response_too_large());
        }
        Ok(match self.reserve_body(body.len())? {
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
    use futures::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn second_policy_load_of_an_account_waits_for_the_first() {
        let turns = Capacity::new(&Settings::default()).policy_loads;
        let (one, other) = (AccountName::new("one").unwrap(), AccountName::new("other").unwrap());
        let first = turns.acquire(one.clone()).await.unwrap();
        let mut second = Box::pin(turns.acquire(one));
        assert!((&mut second).now_or_never().is_none());
        assert!(turns.acquire(other).await.is_some());
        drop(first);
        assert!(second.await.is_some());
    }

    #[test]
    fn one_key_cannot_take_all_places() {
        let quota = Quota::new(3, 2);
        let held = [1, 1, 2].map(|key| quota.try_acquire(key).unwrap());
        assert!(quota.try_acquire(3).is_none());
        let [_first, _second, other] = held;
        drop(other);
        assert!(quota.try_acquire(1).is_none());
        assert!(quota.try_acquire(3).is_some());
    }

    #[test]
    fn large_response_counts_until_it_is_dropped() {
        let capacity = Capacity::new(&Settings::default());
        let _others = capacity.reserve_body((LARGE_BODIES_MAX - 2) * SMALL_BODY_BYTES).unwrap();
        let body = || Bytes::from(vec![0; SMALL_BODY_BYTES + 1]);
        let held = capacity.hold_response(body()).unwrap();
        assert!(matches!(capacity.hold_response(body()), Err(ApiError::Unavailable { .. })));
        assert!(capacity.hold_response(Bytes::from_static(b"small")).is_ok());
        drop(held);
        assert!(capacity.hold_response(body()).is_ok());
    }
}
