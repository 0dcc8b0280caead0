//! Manages users and passwords in PostgreSQL, MySQL and MariaDB, for leases and for rotation. [`open`] returns a
//! [`Database`], which has every step that they need. This crate must not know about the state, Raft or requests.

mod database;
mod driver;
mod error;
mod mysql;
mod pool;
mod postgresql;
mod replicas;
mod tls;

use std::sync::Arc;

use conclave_domain::rules::lease::Engine;
use conclave_outbound::lockout::{AccountKind, LoginGuard};
use conclave_outbound::rehearsal;

pub use self::database::{
    Database, IsCurrent, NewUser, Passwords, RoleReport, Settings, UserState,
};
pub use self::error::{DatabaseError, ErrorKind};
pub use self::pool::CONNECTIONS_MAX;
use self::pool::Pool;
pub use self::replicas::Replicas;

/// Checks the settings, but does not connect yet. Keep the result until the settings change, because it reuses its
/// connections.
pub async fn open(
    engine: Engine,
    settings: &Settings<'_>,
) -> Result<Arc<dyn Database>, DatabaseError> {
    open_as(AccountKind::Leader, engine, settings).await
}

async fn open_as(
    kind: AccountKind,
    engine: Engine,
    settings: &Settings<'_>,
) -> Result<Arc<dyn Database>, DatabaseError> {
    rehearsal::ensure_inactive("databases")
        .map_err(|blocked| DatabaseError::new(ErrorKind::Refused, blocked))?;
    let password = settings.password;
    let guard = LoginGuard::new(kind, &[settings.url.trim(), settings.username.trim()]);
    Ok(match engine {
        Engine::PostgreSql => {
            Arc::new(Pool::new(postgresql::PostgreSql::new(settings).await?, password, guard))
        }
        Engine::MySql => Arc::new(Pool::new(mysql::MySql::new(settings).await?, password, guard)),
    })
}

/// Like [`open`], for settings whose `url` is the value of the variable `replica-urls`.
pub async fn open_replicas(
    engine: Engine,
    settings: &Settings<'_>,
) -> Result<Replicas, DatabaseError> {
    let (urls, mut servers) = (replicas::split(settings.url)?, Vec::new());
    for (position, &url) in urls.iter().enumerate() {
        servers.push(if urls[..position].contains(&url) {
            Err(DatabaseError::settings("it repeats an earlier entry; list each server once"))
        } else {
            open_as(AccountKind::Replica, engine, &Settings { url, ..*settings }).await
        });
    }
    Ok(Replicas(servers))
}

#[cfg(test)]
mod tests {
    use conclave_toolbox::outages::{FAULTS, FailingServer, Fault, Protocol};

    use super::*;

    #[tokio::test]
    async fn outage_of_a_database_is_temporary() {
        for (engine, protocol, code) in [
            (Engine::PostgreSql, Protocol::PostgreSql, "57P03"),
            (Engine::MySql, Protocol::MySql, "1040"),
        ] {
            for fault in FAULTS {
                let server = FailingServer::start(protocol, fault).unwrap();
                let url = format!("127.0.0.1:{}/shop", server.port);
                let ca_cert = Some(server.certificate.as_str());
                let settings =
                    Settings { url: &url, username: "user", password: "secret", ca_cert };
                let database = open(engine, &settings).await.unwrap();
                if fault == Fault::Silent {
                    tokio::time::pause();
                }
                let error = database.list_users("lease").await.unwrap_err();
                let reason = match fault {
                    Fault::Status(_) => code,
                    Fault::WrongName => "does not match the host",
                    Fault::Expired => "has expired",
                    Fault::Closed => "Connection refused",
                    Fault::Silent => {
                        tokio::time::resume();
                        "timed out"
                    }
                };
                assert_eq!(error.kind(), ErrorKind::Unavailable, "{protocol:?} {fault:?}: {error}");
                assert!(error.to_string().contains(reason), "{protocol:?} {fault:?}: {error}");
            }
        }
    }
}
