//! Ends the sessions of a user, also on managed servers that do not grant `CONNECTION_ADMIN`.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::connection::Login;
use super::error::{KILL_DENIED, NO_SUCH_CONNECTION, NO_USABLE_PROCEDURE, TABLE_DENIED, malformed};
use super::quoting::literal;
use crate::error::{DatabaseError, ErrorKind};

/// What Amazon RDS and Azure offer instead of the privilege.
const KILL_PROCEDURES: [&str; 2] = ["mysql.rds_kill", "mysql.az_kill"];
/// Well below the timeout of a step, so that one slow rollback is not taken for an outage of the server.
const EXIT_TIMEOUT: Duration = Duration::from_secs(3);
const FIRST_PAUSE: Duration = Duration::from_millis(2);
/// Short, because other revocations wait for the connection.
const IDENTIFY_TIMEOUT: Duration = Duration::from_millis(500);
/// The tables of the Performance Schema that keep the user that logged in, with the prefix of their columns. The first
/// needs a grant, and only MySQL offers the second without one.
const LOGIN_TABLES: [(&str, &str); 2] = [("threads", "processlist_"), ("processlist", "")];
/// While a session runs a stored routine or a trigger, the process list shows the definer's account instead of its own
/// user and address. A definer with the host `%` may have been dropped since.
const MAY_BE_IN_ROUTINE: &str = "\
    command IN ('Query', 'Execute', 'Bulk_execute', 'Fetch') AND id <> CONNECTION_ID() \
    AND (LEFT(host, 1) IN ('%', ':', '') OR EXISTS ( \
        SELECT 1 FROM mysql.user AS account \
        WHERE CAST(account.user AS BINARY) = CAST(listed.user AS BINARY) \
            AND LOCATE(CAST(CONCAT(LOWER(account.host), ':') AS BINARY), \
                CAST(CONCAT(LOWER(listed.host), ':') AS BINARY)) = 1))";

/// Connection IDs.
#[derive(Default)]
struct Sessions {
    own: BTreeSet<u64>,
    /// They may be the user's, and may be anybody else's.
    unidentified: BTreeSet<u64>,
}

/// Like [`end_sessions`], but also waits until each unidentified session has shown its user. The user must be locked.
pub(super) async fn end_all_sessions(login: &mut Login, name: &str) -> Result<(), DatabaseError> {
    let mut unidentified = end_sessions(login, name).await?;
    let (start, mut pause) = (Instant::now(), FIRST_PAUSE);
    while !unidentified.is_empty() {
        if start.elapsed() > IDENTIFY_TIMEOUT {
            return Err(DatabaseError::refused(
                "a session that may be running a stored routine for the user cannot be identified; \
                 enable the Performance Schema, and grant the issuer's login SELECT on \
                 performance_schema.threads",
            ));
        }
        sleep(pause).await;
        pause *= 2;
        let remaining = end_sessions(login, name).await?;
        unidentified.retain(|id| remaining.contains(id));
    }
    Ok(())
}

/// Succeeds only once the server lists no session of the user, because `KILL` merely asks a session to end. Returns the
/// sessions that it could not identify.
pub(super) async fn end_sessions(
    login: &mut Login,
    name: &str,
) -> Result<BTreeSet<u64>, DatabaseError> {
    let (start, mut pause) = (Instant::now(), FIRST_PAUSE);
    let mut sessions = list(login, name).await?;
    while !sessions.own.is_empty() {
        for id in sessions.own {
            if let Err(error) = kill(login, id).await
                && error.code() != Some(NO_SUCH_CONNECTION)
            {
                return Err(error);
            }
        }
        sleep(pause).await;
        pause *= 2;
        sessions = list(login, name).await?;
        if !sessions.own.is_empty() && start.elapsed() > EXIT_TIMEOUT {
            return Err(DatabaseError::refused(
                "the user still has sessions after they were terminated; the server may be rolling \
                 back a transaction",
            ));
        }
    }
    Ok(sessions.unidentified)
}

async fn list(login: &mut Login, name: &str) -> Result<Sessions, DatabaseError> {
    let name = literal(name);
    let name = name.as_str();
    let own = format!(
        "SELECT CONCAT(id, ' ', user = {name}) FROM information_schema.processlist AS listed \
         WHERE user = {name}"
    );
    // One statement, so that a session cannot escape both conditions by entering or leaving a routine.
    let listed = match login.query(&format!("{own} OR ({MAY_BE_IN_ROUTINE})")).await {
        // Every sweep reports that `mysql.user` cannot be read. That must not keep the other sessions open.
        Err(error) if error.code() == Some(TABLE_DENIED) => login.query(&own).await?,
        result => result?,
    };
    let mut sessions = Sessions::default();
    for row in listed {
        match parse(&row)? {
            (id, true) => sessions.own.insert(id),
            (id, false) => sessions.unidentified.insert(id),
        };
    }
    for (table, prefix) in LOGIN_TABLES {
        let logins = format!(
            "SELECT CONCAT({prefix}id, ' ', {prefix}user = {name}) FROM performance_schema.{table} \
             WHERE {prefix}id IS NOT NULL AND {prefix}user IS NOT NULL \
                 AND ({prefix}user = {name} OR {prefix}command <> 'Sleep')"
        );
        let rows = match login.query(&logins).await {
            Err(error) if error.code().is_some() && error.kind() == ErrorKind::Refused => continue,
            result => result?,
        };
        for row in rows {
            let (id, is_own) = parse(&row)?;
            sessions.unidentified.remove(&id);
            if is_own {
                sessions.own.insert(id);
            }
        }
        break;
    }
    Ok(sessions)
}

/// A connection ID, and whether the session is the user's.
fn parse(row: &str) -> Result<(u64, bool), DatabaseError> {
    let (id, is_own) = row.split_once(' ').ok_or_else(malformed)?;
    Ok((id.parse().map_err(|_| malformed())?, is_own == "1"))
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
