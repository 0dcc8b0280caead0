//! The roles for which a new user has just passed its test login.
//!
//! A login costs PostgreSQL a process, and more CPU time than creating the user. What can make it fail, such as
//! `pg_hba.conf` or a missing `CONNECT` privilege, applies to all users of a role, so one test covers a burst of them.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

const VALID_FOR: Duration = Duration::from_millis(250);

#[derive(Default)]
pub(super) struct TestedRoles(Mutex<HashMap<String, Instant>>);

impl TestedRoles {
    pub(super) fn contains(&self, role: &str) -> bool {
        self.current().contains_key(role)
    }

    pub(super) fn insert(&self, role: &str) {
        self.current().insert(role.to_owned(), Instant::now());
    }

    fn current(&self) -> MutexGuard<'_, HashMap<String, Instant>> {
        let mut roles = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        roles.retain(|_, tested_at| tested_at.elapsed() < VALID_FOR);
        roles
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn test_login_covers_only_its_role_and_expires() {
        let roles = TestedRoles::default();
        roles.insert("reader");
        assert!(roles.contains("reader") && !roles.contains("writer"));
        tokio::time::advance(VALID_FOR).await;
        assert!(!roles.contains("reader"));
    }
}
