//! Limits on what clients can use: connections, headers, bodies, time, and failed logins. Limits
//! that operators can change are in [`crate::settings`].

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::net::{IpAddr, Ipv6Addr};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use axum::body::Body;
use conclave_domain::types::time::Timestamp;
use http::HeaderMap;
use http::header::EXPECT;
use http_body_util::BodyExt;
use zeroize::Zeroizing;

use crate::error::ApiError;

/// Most open connections, if there are enough [descriptors](super::descriptors); more wait in the listener's backlog.
pub const CONNECTIONS_MAX: usize = 16_384;
/// Most connections that wait to be accepted. Linux lowers it to `net.core.somaxconn`.
pub const BACKLOG_MAX: u32 = 16_384;
/// Most open streams of one HTTP/2 connection.
pub const STREAMS_MAX: u32 = 256;
/// Most bytes in a request's headers.
pub const HEADER_BYTES_MAX: usize = 64 << 10;
/// Most bytes in path and query: enough for a batch of 1,000 ids. The HTTP library's own limit is a
/// little higher, and it refuses longer ones without an explanation.
pub const URI_BYTES_MAX: usize = 60_000;
/// Time for a TLS handshake.
pub const HANDSHAKE_TIME_MAX: Duration = Duration::from_secs(10);
/// Time for the header of a request; also how long an HTTP/1.1 connection may idle.
pub const HEADER_TIME_MAX: Duration = Duration::from_secs(75);
/// Time for running requests to finish when the listener stops.
pub const DRAIN_TIME_MAX: Duration = Duration::from_secs(30);
/// Most bytes of an unused body to read before responding.
const DISCARDED_BYTES_MAX: usize = 32 << 20;
/// Longest time to read an unused body.
const DISCARD_TIME_MAX: Duration = Duration::from_secs(1);

/// Reads and drops an unused body, within limits. If a client is still sending when the response
/// arrives, the connection or stream is reset, and the client may never see the response.
pub async fn discard_body(mut body: Body, headers: &HeaderMap) {
    // A client that sent `Expect: 100-continue` has not sent the body.
    if http_body::Body::is_end_stream(&body) || headers.contains_key(EXPECT) {
        return;
    }
    let reading = async {
        let mut total = 0;
        while let Some(Ok(frame)) = body.frame().await {
            total += frame.data_ref().map_or(0, bytes::Bytes::len);
            if total > DISCARDED_BYTES_MAX {
                break;
            }
        }
    };
    let _read_or_given_up = tokio::time::timeout(DISCARD_TIME_MAX, reading).await;
}

/// Reads a whole body into memory that is zeroized on drop, within limits.
pub async fn read_body(
    body: Body,
    bytes_max: usize,
    time_max: Duration,
) -> Result<Zeroizing<Vec<u8>>, ApiError> {
    let reading = async {
        let mut body = body;
        let announced = http_body::Body::size_hint(&body).lower();
        if announced > bytes_max as u64 {
            return Err(ApiError::BodyTooLarge { bytes_max });
        }
        // Allocate once, so that no partly filled buffer with a secret is left behind.
        let capacity = usize::try_from(announced).unwrap_or(0).max(256);
        let mut bytes = Zeroizing::new(Vec::with_capacity(capacity));
        while let Some(frame) = body.frame().await {
            let frame = frame.map_err(|_broken| ApiError::Empty(http::StatusCode::BAD_REQUEST))?;
            let Ok(data) = frame.into_data() else { continue };
            let needed = bytes.len() + data.len();
            if needed > bytes_max {
                return Err(ApiError::BodyTooLarge { bytes_max });
            }
            if needed > bytes.capacity() {
                let mut grown = Zeroizing::new(Vec::with_capacity(needed.max(bytes.len() * 2)));
                grown.extend_from_slice(&bytes);
                bytes = grown;
            }
            bytes.extend_from_slice(&data);
        }
        Ok(bytes)
    };
    match tokio::time::timeout(time_max, reading).await {
        Ok(read) => read,
        Err(_elapsed) => Err(ApiError::Empty(http::StatusCode::REQUEST_TIMEOUT)),
    }
}

/// Counts failed logins by client and role, to slow down guessing without locking out other
/// clients. A client is an IPv4 address or an IPv6 /64, since hosts get a whole /64.
pub struct FailureLimiter {
    shards: Vec<Mutex<HashMap<u64, Window>>>,
    hasher: RandomState,
    failures_max: u32,
    window_ms: i64,
}

#[derive(Clone, Copy)]
struct Window {
    started: Timestamp,
    failures: u32,
}

/// An address may fail this many times as often, over all roles, as with one role.
const ADDRESS_FACTOR: u32 = 10;
/// Stands for all roles; no role has this name.
const ANY_ROLE: &str = "";

/// Most entries in one shard; beyond that expired windows are removed, then those of clients that
/// may still try, then all.
const PAIRS_MAX: usize = 4096;

impl FailureLimiter {
    pub(crate) fn new(failures_max: u32, window: Duration) -> Self {
        Self {
            shards: (0..16).map(|_| Mutex::default()).collect(),
            hasher: RandomState::new(),
            failures_max,
            window_ms: i64::try_from(window.as_millis()).unwrap_or(i64::MAX),
        }
    }

    /// How long this address must wait, if it has failed too often with this role or over all
    /// roles.
    pub fn retry_after(&self, from: IpAddr, role: &str, now: Timestamp) -> Option<Duration> {
        let of_pair = self.retry_after_at(self.shard_and_key(from, role), self.failures_max, now);
        let most_of_address = self.failures_max.saturating_mul(ADDRESS_FACTOR);
        of_pair.max(self.retry_after_at(self.shard_and_key(from, ANY_ROLE), most_of_address, now))
    }

    fn retry_after_at(
        &self,
        (shard, key): (&Mutex<HashMap<u64, Window>>, u64),
        most: u32,
        now: Timestamp,
    ) -> Option<Duration> {
        let shard = shard.lock().unwrap_or_else(PoisonError::into_inner);
        let window = shard.get(&key)?;
        let left = self.window_ms - now.0.saturating_sub(window.started.0);
        let is_blocked = window.failures >= most && left > 0;
        is_blocked.then(|| Duration::from_millis(left.unsigned_abs()))
    }

    /// Counts one failure.
    pub fn record_failure(&self, from: IpAddr, role: &str, now: Timestamp) {
        self.record_failure_at(self.shard_and_key(from, role), now);
        self.record_failure_at(self.shard_and_key(from, ANY_ROLE), now);
    }

    fn record_failure_at(&self, (shard, key): (&Mutex<HashMap<u64, Window>>, u64), now: Timestamp) {
        let mut shard = shard.lock().unwrap_or_else(PoisonError::into_inner);
        if shard.len() >= PAIRS_MAX && !shard.contains_key(&key) {
            shard.retain(|_, window| now.0.saturating_sub(window.started.0) <= self.window_ms);
            if shard.len() >= PAIRS_MAX {
                shard.retain(|_, window| window.failures >= self.failures_max);
            }
            if shard.len() >= PAIRS_MAX {
                shard.clear();
            }
        }
        let window = shard.entry(key).or_insert(Window { started: now, failures: 0 });
        if now.0.saturating_sub(window.started.0) > self.window_ms {
            *window = Window { started: now, failures: 0 };
        }
        window.failures = window.failures.saturating_add(1);
    }

    fn shard_and_key(&self, from: IpAddr, role: &str) -> (&Mutex<HashMap<u64, Window>>, u64) {
        let key = self.hasher.hash_one((client_network(from), role));
        let shard = usize::try_from(key >> 60).unwrap_or(0);
        (&self.shards[shard % self.shards.len()], key)
    }
}

/// The address that limits apply to: of an IPv6 address only the /64.
pub(crate) fn client_network(from: IpAddr) -> IpAddr {
    match from.to_canonical() {
        IpAddr::V4(address) => address.into(),
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_logins_are_counted_for_an_ipv4_address_or_an_ipv6_64() {
        let now = Timestamp(0);
        for (from, counted_too, not_counted) in [
            ("2001:db8:1:2::1", "2001:db8:1:2:ffff::7", "2001:db8:1:3::1"),
            ("192.0.2.1", "::ffff:192.0.2.1", "192.0.2.2"),
            ("::ffff:192.0.2.1", "192.0.2.1", "::ffff:192.0.2.2"),
        ] {
            let limiter = FailureLimiter::new(3, Duration::from_mins(1));
            for _ in 0..3 {
                limiter.record_failure(from.parse().unwrap(), "alice", now);
            }
            let waits = |address: &str| {
                limiter.retry_after(address.parse().unwrap(), "alice", now).is_some()
            };
            assert!(waits(from) && waits(counted_too), "{from}");
            assert!(!waits(not_counted), "{not_counted}");
        }
    }

    #[test]
    fn blocked_client_stays_blocked_while_others_fail() {
        let limiter = FailureLimiter::new(3, Duration::from_mins(1));
        let (blocked, now) = (IpAddr::from([192, 0, 2, 1]), Timestamp(0));
        for _ in 0..3 {
            limiter.record_failure(blocked, "alice", now);
        }
        for number in 0..100_000_u32 {
            limiter.record_failure(IpAddr::V4(number.into()), "alice", now);
        }
        assert!(limiter.retry_after(blocked, "alice", now).is_some());
    }
}
