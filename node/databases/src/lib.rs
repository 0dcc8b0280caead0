//! Manages users and passwords in PostgreSQL, MySQL and MariaDB, for leases and for rotation. [`open`] returns a
//! [`Database`], which has every step that they need. This crate must not know about the state, Raft or requests.

mod database;
mod driver;
mod error;
mod mysql;
mod pool;
mod postgresql;
mod tls;

use std::sync::Arc;

use conclave_domain::lease::Engine;
use conclave_outbound::rehearsal;

pub use self::database::{Database, NewUser, Passwords, Settings};
pub use self::error::{DatabaseError, ErrorKind};
pub use self::pool::CONNECTIONS_MAX;
use self::pool::Pool;

/// Checks the settings, but does not connect yet. Keep the result until the settings change, because it reuses its
/// connections.
pub async fn open(
    engine: Engine,
    settings: &Settings<'_>,
) -> Result<Arc<dyn Database>, DatabaseError> {
    rehearsal::ensure_inactive("databases")
        .map_err(|blocked| DatabaseError::new(ErrorKind::Refused, blocked))?;
    let password = settings.password;
    Ok(match engine {
        Engine::PostgreSql => {
            Arc::new(Pool::new(postgresql::PostgreSql::new(settings).await?, password))
        }
        Engine::MySql => Arc::new(Pool::new(mysql::MySql::new(settings).await?, password)),
    })
}
