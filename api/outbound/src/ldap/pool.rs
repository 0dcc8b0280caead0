//! Pool of idle LDAP connections, since opening one (TCP, StartTLS, TLS) takes longer than a query.
//!
//! Searches and password checks use separate connections. So a login costs the directory one
//! password check, and not a second one for the search user.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

use crate::ldap::connection::{LdapConnection, LdapServer};

/// Concurrent requests per service, and idle connections per server and user. With a smaller pool,
/// most requests would open a new connection.
pub const REQUESTS_MAX: usize = 64;
/// Limit of pool keys. Beyond it, connections are not kept.
const POOL_KEYS_MAX: usize = 512;
/// How long a connection may be idle: less than the usual timeouts of servers and firewalls.
const IDLE_MAX: Duration = Duration::from_secs(30);
/// How long a connection may be reused. Then the server's certificate and the search user's login
/// are checked again.
const LIFE_MAX: Duration = Duration::from_mins(10);

/// A connection that was idle for less than this is reused without a check.
const UNCHECKED_IDLE_MAX: Duration = Duration::from_secs(1);

/// Requests with the same key can share connections.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) struct PoolKey {
    pub(crate) server: LdapServer,
    /// The CA certificates that the server's certificate is checked with.
    pub(crate) authorities: Option<String>,
    /// The search user's name and the SHA-256 digest of its password.
    pub(crate) search_user: Option<(String, [u8; 32])>,
}

/// Who the connection is logged in as.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum BoundAs {
    /// The search user, or nobody (anonymous). No password was checked on this connection.
    SearchUser,
    /// The user whose password was checked last.
    AnyUser,
}

struct IdleConnection {
    session: LdapConnection,
    idle_since: Instant,
}

/// The idle connections.
#[derive(Default)]
pub struct ConnectionPool {
    idle: Mutex<HashMap<(PoolKey, BoundAs), Vec<IdleConnection>>>,
}

impl ConnectionPool {
    /// The connection that was used last, if it is still open, and whether that was so recent that
    /// it needs no check.
    pub(crate) fn take(&self, key: &PoolKey, bound_as: BoundAs) -> Option<(LdapConnection, bool)> {
        let now = Instant::now();
        let mut idle = self.lock_idle();
        prune(&mut idle, now);
        let IdleConnection { session, idle_since: since } =
            idle.get_mut(&(key.clone(), bound_as))?.pop()?;
        Some((session, now - since < UNCHECKED_IDLE_MAX))
    }

    /// Returns a connection to the pool. It must have no request in progress.
    pub(crate) fn put(&self, key: PoolKey, bound_as: BoundAs, session: LdapConnection) {
        let now = Instant::now();
        let mut idle = self.lock_idle();
        prune(&mut idle, now);
        let key = (key, bound_as);
        if idle.len() >= POOL_KEYS_MAX && !idle.contains_key(&key) {
            return;
        }
        let here = idle.entry(key).or_default();
        if here.len() < REQUESTS_MAX {
            here.push(IdleConnection { session, idle_since: now });
        }
    }

    /// Closes all idle connections of a key.
    pub(crate) fn remove_all(&self, key: &PoolKey) {
        self.lock_idle().retain(|(of, _), _| of != key);
    }

    fn lock_idle(&self) -> MutexGuard<'_, HashMap<(PoolKey, BoundAs), Vec<IdleConnection>>> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Closes connections that are too old, idle for too long, or closed by the server.
fn prune(idle: &mut HashMap<(PoolKey, BoundAs), Vec<IdleConnection>>, now: Instant) {
    idle.retain(|_, here| {
        here.retain_mut(|one| {
            let (idle, life) = (now - one.idle_since, now - one.session.opened_at);
            idle < IDLE_MAX && life < LIFE_MAX && !one.session.is_closed()
        });
        !here.is_empty()
    });
}
