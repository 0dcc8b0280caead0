//! Ends the sessions of a revoked user on the servers in an issuer's variable `replica-urls`.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use tokio::time::{Instant, sleep};

use crate::database::{Database, UserState};
use crate::error::DatabaseError;
use crate::pool::within;

const REPLICAS_MAX: usize = 16;
/// How long one attempt waits for the lock to be replicated.
const LAG_MAX: Duration = Duration::from_secs(3);
const FIRST_PAUSE: Duration = Duration::from_millis(50);
/// Includes the wait for a connection, so that the queue of a silent replica cannot delay the retries on the others.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(10);

/// The replicas of one issuer. An invalid entry fails like an unreachable one, and does not affect the others.
pub struct Replicas(pub(crate) Vec<Result<Arc<dyn Database>, DatabaseError>>);

impl Replicas {
    /// Calls [`Database::expedite_logins`] for each.
    pub fn expedite_logins(&self) {
        for server in self.0.iter().flatten() {
            server.expedite_logins();
        }
    }

    /// Calls [`Database::resume_logins`] for each.
    pub fn resume_logins(&self) {
        for server in self.0.iter().flatten() {
            server.resume_logins();
        }
    }

    /// The number of entries that lead to a replica, and not to the primary under one of its names.
    pub async fn count(&self) -> usize {
        let mut steps = Vec::new();
        for server in self.0.iter().flatten() {
            steps.push(server.count_replicas());
        }
        let results = join_all(steps).await;
        results.into_iter().filter(|result| *result == Err(DatabaseError::replica())).count()
    }

    /// Succeeds once the user has no session on any replica, and cannot open one. `on_primary` is the result of
    /// [`Database::suspend_user`].
    pub async fn end_sessions(
        &self,
        name: &str,
        on_primary: UserState,
    ) -> Result<(), DatabaseError> {
        let mut attempts = Vec::new();
        for replica in &self.0 {
            attempts.push(within(ATTEMPT_TIMEOUT, async move {
                let replica = replica.as_ref().map_err(DatabaseError::clone)?;
                end_once_locked(replica.as_ref(), name, on_primary).await
            }));
        }
        for (index, result) in join_all(attempts).await.into_iter().enumerate() {
            result
                .map_err(|error| error.in_step(&format!("entry {} of replica-urls", index + 1)))?;
        }
        Ok(())
    }
}

/// The entries of the variable.
pub(crate) fn split(urls: &str) -> Result<Vec<&str>, DatabaseError> {
    let entries: Vec<_> = urls.split_whitespace().collect();
    if entries.len() > REPLICAS_MAX || entries.iter().copied().any(has_several_servers) {
        return Err(DatabaseError::settings(format_args!(
            "invalid variable replica-urls: list at most {REPLICAS_MAX} URLs, separated by spaces \
             or line breaks and without commas or other separators"
        )));
    }
    Ok(entries)
}

/// Only the first would be visited, because the others would be read as fallbacks or as part of the database's name.
fn has_several_servers(entry: &str) -> bool {
    let address = entry.split_once("://").map_or(entry, |(_, address)| address);
    entry.contains([',', ';', '|']) || address.matches('/').count() > 1
}

async fn end_once_locked(
    replica: &dyn Database,
    name: &str,
    on_primary: UserState,
) -> Result<(), DatabaseError> {
    let (start, mut pause) = (Instant::now(), FIRST_PAUSE);
    loop {
        // A user that only the replica lacks is still to be created there, and could then log in.
        let state = replica.end_sessions(name).await?;
        if state == UserState::Locked || state == on_primary {
            return Ok(());
        }
        if start.elapsed() > LAG_MAX {
            return Err(DatabaseError::refused(
                "the lock has not been replicated yet; check the replication, or remove the entry",
            ));
        }
        sleep(pause).await;
        pause *= 2;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::ErrorKind;

    #[test]
    fn list_is_bounded_and_has_one_server_in_each_entry() {
        assert_eq!(split(" a/shop\r\nb:1/shop ").unwrap(), ["a/shop", "b:1/shop"]);
        assert_eq!(split("mysql://a/shop?sslmode=disable").unwrap().len(), 1);
        let list =
            |count| (0..count).map(|one: usize| one.to_string()).collect::<Vec<_>>().join(" ");
        assert_eq!(split(&list(REPLICAS_MAX)).unwrap().len(), REPLICAS_MAX);
        for urls in ["a,b/shop", "a/shop;b", "a/shop+b/shop", &list(REPLICAS_MAX + 1)] {
            assert_eq!(split(urls).unwrap_err().kind(), ErrorKind::Settings);
        }
    }
}
