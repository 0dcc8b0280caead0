//! Ends the sessions of a user, also on managed servers that do not grant `CONNECTION_ADMIN`.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::connection::Login;
use super::error::{KILL_DENIED, NO_SUCH_CONNECTION, NO_USABLE_PROCEDURE, malformed};
use super::quoting::literal;
use crate::error::{DatabaseError, ErrorKind};

/// What Amazon RDS and Azure offer instead of the privilege.
const KILL_PROCEDURES: [&str; 2] = ["mysql.rds_kill", "mysql.az_kill"];
/// Well below the timeout of a step, so that one slow rollback is not taken for an outage of the server.
const EXIT_TIMEOUT: Duration = Duration::from_secs(3);
const FIRST_PAUSE: Duration = Duration::from_millis(2);

/// Succeeds only once the server lists no session of the user. `KILL` merely asks a session to end.
pub(super) async fn end_sessions(login: &mut Login, name: &str) -> Result<(), DatabaseError> {
    let (start, mut pause) = (Instant::now(), FIRST_PAUSE);
    let mut ids = session_ids(login, name).await?;
    while !ids.is_empty() {
        for id in ids {
            if let Err(error) = kill(login, id).await
                && error.code() != Some(NO_SUCH_CONNECTION)
            {
                return Err(error);
            }
        }
        sleep(pause).await;
        pause *= 2;
        ids = session_ids(login, name).await?;
        if !ids.is_empty() && start.elapsed() > EXIT_TIMEOUT {
            return Err(DatabaseError::refused(
                "the user still has sessions after they were terminated; the server may be rolling \
                 back a transaction",
            ));
        }
    }
    Ok(())
}

/// While a session runs a stored routine, the process list shows it under the routine's definer. The Performance Schema
/// keeps the user that logged in, but it is optional and needs another privilege.
async fn session_ids(login: &mut Login, name: &str) -> Result<BTreeSet<u64>, DatabaseError> {
    let name = literal(name);
    let listed = format!("SELECT id FROM information_schema.processlist WHERE user = {}", *name);
    let threads = format!(
        "SELECT processlist_id FROM performance_schema.threads \
         WHERE processlist_id IS NOT NULL AND processlist_user = {}",
        *name
    );
    let mut ids = login.query(&listed).await?;
    match login.query(&threads).await {
        Err(error) if error.code().is_some() && error.kind() == ErrorKind::Refused => {}
        result => ids.extend(result?),
    }
    ids.iter().map(|id| id.parse::<u64>().map_err(|_| malformed())).collect()
}

async fn kill(login: &mut Login, id: u64) -> Result<(), DatabaseError> {
    let denied = match login.query(&format!("KILL CONNECTION {id}")).await {
        Err(error) if error.code() == Some(KILL_DENIED) => error,
        result => return result.map(drop),
    };
    for procedure in KILL_PROCEDURES {
        match login.call(procedure, id).await {
            Err(error) if error.code().is_some_and(|code| NO_USABLE_PROCEDURE.contains(&code)) => {}
            result => return result,
        }
    }
    let procedures = KILL_PROCEDURES.join(" or ");
    let hint = format!("grant the issuer's login CONNECTION_ADMIN, or EXECUTE on {procedures}");
    Err(denied.with_hint(KILL_DENIED, &hint))
}
