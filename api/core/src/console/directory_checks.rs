//! Remembers for each session what the directory last said about its user, for as long as a token lives.

use std::collections::HashMap;
use std::sync::{Mutex, PoisonError};

use conclave_domain::types::id::RoleId;
use conclave_domain::types::time::Timestamp;

use super::session::CHECK_SECONDS;

/// By the id of the session: when the directory had its user, and in which groups.
#[derive(Debug, Default)]
pub struct DirectoryChecks(Mutex<HashMap<String, (Timestamp, Vec<RoleId>)>>);

impl DirectoryChecks {
    /// The groups; `None` if the directory has to be asked.
    pub fn groups(&self, session: &str, now: Timestamp) -> Option<Vec<RoleId>> {
        let checks = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        checks.get(session).filter(|(at, _)| is_recent(*at, now)).map(|(_, groups)| groups.clone())
    }

    /// Remembers the groups that the directory has just reported for a session.
    pub fn record(&self, session: &str, groups: Vec<RoleId>, now: Timestamp) {
        let mut checks = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        checks.retain(|_, (at, _)| is_recent(*at, now));
        checks.insert(session.to_owned(), (now, groups));
    }
}

fn is_recent(at: Timestamp, now: Timestamp) -> bool {
    (now.seconds() - at.seconds()).abs() < CHECK_SECONDS
}
