//! Runs the steps of any driver on a few reusable connections, with timeouts.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use conclave_outbound::lockout::{LoginGuard, Verdict};
use futures::future::BoxFuture;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout};
use zeroize::Zeroizing;

use crate::database::{Database, IsCurrent, NewUser, Passwords, RoleReport, UserState};
use crate::driver::{Driver, Request};
use crate::error::{DatabaseError, ErrorKind, REJECTION_WITHOUT_LOCKOUT};

/// How many steps run at a time in one [`Database`]. Each may briefly open a second connection, such as a test login.
pub const CONNECTIONS_MAX: usize = 4;
/// How long a step may take once it is its turn.
const STEP_TIMEOUT: Duration = Duration::from_secs(15);
/// How long a password change may take. Giving up can leave a password that a pooler rejects.
const CHANGE_TIMEOUT: Duration = Duration::from_mins(5);
/// Connections that were idle for longer are not reused, because a firewall may have dropped them silently.
const IDLE_MAX: Duration = Duration::from_secs(90);
/// See [`Database::expedite_logins`].
const EXPEDITED_PAUSE: Duration = Duration::from_secs(30);

pub(crate) struct Pool<D: Driver> {
    driver: Arc<D>,
    password: Zeroizing<String>,
    guard: LoginGuard,
    turns: Semaphore,
    idle: Mutex<Vec<(Instant, D::Connection)>>,
}

impl<D: Driver> Pool<D> {
    pub(crate) fn new(driver: D, password: &str, guard: LoginGuard) -> Self {
        Self {
            driver: Arc::new(driver),
            password: Zeroizing::new(password.to_owned()),
            guard,
            turns: Semaphore::new(CONNECTIONS_MAX),
            idle: Mutex::default(),
        }
    }

    /// The step owns the connection, so one that fails or is cancelled cannot leave a half-read response to the next.
    async fn run<T, R: Request<(T, D::Connection)>>(
        &self,
        step: impl FnOnce(D::Connection) -> R,
    ) -> Result<T, DatabaseError> {
        let _turn = self.turns.acquire().await.map_err(DatabaseError::unavailable)?;
        let attempt = async { step(self.connection().await?).await };
        let (output, connection) = within(STEP_TIMEOUT, attempt).await?;
        self.idle().push((Instant::now(), connection));
        Ok(output)
    }

    async fn connection(&self) -> Result<D::Connection, DatabaseError> {
        while let Some(mut connection) = self.take_idle() {
            if D::ping(&mut connection).await.is_ok() {
                return Ok(connection);
            }
        }
        self.connect_to_primary(&self.password).await
    }

    async fn connect_to_primary(&self, password: &str) -> Result<D::Connection, DatabaseError> {
        let mut connection = self.log_in(password).await?;
        D::ping(&mut connection).await.map(|()| connection)
    }

    async fn log_in(&self, password: &str) -> Result<D::Connection, DatabaseError> {
        let (driver, owned) = (self.driver.clone(), Zeroizing::new(password.to_owned()));
        let login: BoxFuture<'static, _> = Box::pin(async move { driver.log_in(&owned).await });
        let judge = |result: &Result<D::Connection, DatabaseError>| {
            result.as_ref().map_or_else(DatabaseError::verdict, |_| Verdict::Accepted)
        };
        let result = self.guard.attempt(&[password.as_bytes()], login, judge).await;
        result.map_err(|rejected| DatabaseError::rejected(&rejected))?
    }

    fn take_idle(&self) -> Option<D::Connection> {
        let mut idle = self.idle();
        idle.retain(|(since, _)| since.elapsed() < IDLE_MAX);
        idle.pop().map(|(_, connection)| connection)
    }

    fn idle(&self) -> MutexGuard<'_, Vec<(Instant, D::Connection)>> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Logs in with the first password that the server accepts.
    async fn connect_with_any<'a>(
        &self,
        passwords: &[&'a str],
    ) -> Result<(D::Connection, &'a str), DatabaseError> {
        let mut refusal = String::new();
        for &password in passwords {
            match within(STEP_TIMEOUT, self.connect_to_primary(password)).await {
                Err(error) if error.kind() == ErrorKind::Credentials => refusal = error.to_string(),
                Err(error) => return Err(error),
                Ok(connection) => {
                    // The server has reset its count, and another attempt may yet restore a rejected password.
                    self.guard.resume();
                    return Ok((connection, password));
                }
            }
        }
        Err(DatabaseError::new(
            ErrorKind::Credentials,
            format!(
                "the database accepts neither the current password nor the next one: {refusal}; set \
                 the role's password in the database manually, and store the same password in this \
                 variable"
            ),
        ))
    }

    /// Runs in a task of its own, so that it finishes even if the caller is cancelled.
    async fn set_password(
        &self,
        connection: D::Connection,
        current: &str,
        next: &str,
        lock: i64,
    ) -> Result<(), DatabaseError> {
        let (driver, guard) = (self.driver.clone(), self.guard);
        let [current, next] = [current, next].map(|text| Zeroizing::new(text.to_owned()));
        let change = tokio::spawn(async move {
            let change = driver.change_password(connection, &current, &next, lock);
            let result = within(CHANGE_TIMEOUT, change).await;
            // An issuer's password may have been rejected just before it was restored.
            guard.resume();
            result
        });
        change.await.map_err(|_| DatabaseError::refused("the rotator panicked; see the log"))?
    }
}

pub(crate) async fn within<T>(
    limit: Duration,
    request: impl Future<Output = Result<T, DatabaseError>>,
) -> Result<T, DatabaseError> {
    timeout(limit, request).await.map_err(|_| {
        let seconds = limit.as_secs();
        DatabaseError::unavailable(format!("the database timed out after {seconds} seconds"))
    })?
}

impl<D: Driver> Database for Pool<D> {
    fn resume_logins(&self) {
        self.guard.resume();
    }

    fn expedite_logins(&self) {
        self.guard.shorten_pauses(REJECTION_WITHOUT_LOCKOUT, EXPEDITED_PAUSE);
    }

    fn create_user<'a>(
        &'a self,
        user: &'a NewUser<'a>,
    ) -> BoxFuture<'a, Result<(), DatabaseError>> {
        Box::pin(self.run(move |mut connection| async move {
            Ok((self.driver.create_user(&mut connection, user).await?, connection))
        }))
    }

    fn check_role<'a>(
        &'a self,
        role: &'a str,
        user: Option<&'a NewUser<'a>>,
    ) -> BoxFuture<'a, Result<Option<RoleReport>, DatabaseError>> {
        Box::pin(self.run(move |mut connection| async move {
            Ok((self.driver.check_role(&mut connection, role, user).await?, connection))
        }))
    }

    fn lock_user<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<(), DatabaseError>> {
        Box::pin(self.run(move |mut connection| async move {
            Ok((D::lock_user(&mut connection, name).await?, connection))
        }))
    }

    fn suspend_user<'a>(
        &'a self,
        name: &'a str,
    ) -> BoxFuture<'a, Result<UserState, DatabaseError>> {
        Box::pin(self.run(move |mut connection| async move {
            Ok((D::suspend_user(&mut connection, name).await?, connection))
        }))
    }

    fn end_sessions<'a>(
        &'a self,
        name: &'a str,
    ) -> BoxFuture<'a, Result<UserState, DatabaseError>> {
        Box::pin(async move {
            let _turn = self.turns.acquire().await.map_err(DatabaseError::unavailable)?;
            let step = async { D::end_sessions(self.log_in(&self.password).await?, name).await };
            within(STEP_TIMEOUT, step).await
        })
    }

    fn drop_user<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<(), DatabaseError>> {
        Box::pin(self.run(move |mut connection| async move {
            Ok((self.driver.drop_user(&mut connection, name, &self.password).await?, connection))
        }))
    }

    fn list_users<'a>(
        &'a self,
        prefix: &'a str,
    ) -> BoxFuture<'a, Result<Vec<String>, DatabaseError>> {
        Box::pin(self.run(move |mut connection| async move {
            Ok((D::list_users(&mut connection, prefix).await?, connection))
        }))
    }

    fn count_replicas(&self) -> BoxFuture<'_, Result<usize, DatabaseError>> {
        Box::pin(self.run(move |mut connection| async move {
            Ok((D::count_replicas(&mut connection).await?, connection))
        }))
    }

    fn change_password<'a>(
        &'a self,
        passwords: &'a Passwords,
        is_current: IsCurrent<'a>,
    ) -> BoxFuture<'a, Result<&'a str, DatabaseError>> {
        let Passwords { next, kept, abandoned, lock, earlier_locks } = passwords;
        // The likeliest come first, because failed logins can lock the account.
        let mut known = vec![self.password.as_str()];
        known.extend(next.iter().chain(kept).chain(abandoned).map(|password| password.as_str()));
        Box::pin(async move {
            let mut rejection = DatabaseError::refused("there is no new password");
            for password in next {
                let (mut connection, current) = self.connect_with_any(&known).await?;
                for key in earlier_locks.iter().chain([lock]) {
                    within(STEP_TIMEOUT, D::lock_password(&mut connection, *key)).await?;
                }
                if next.iter().chain(kept).any(|one| one.as_str() == current) {
                    // The attempt that set it may have restored the old one before it released the lock.
                    drop(connection);
                    within(STEP_TIMEOUT, self.connect_to_primary(current)).await?;
                    return Ok(current);
                }
                if !is_current().await {
                    return Err(DatabaseError::unavailable(
                        "the variable or the leader changed during the rotation",
                    ));
                }
                match self.set_password(connection, current, password, *lock).await {
                    Ok(()) => return Ok(password.as_str()),
                    Err(error) if error.kind() != ErrorKind::PasswordRejected => return Err(error),
                    Err(error) if current == self.password.as_str() => rejection = error,
                    // The usual remedy is another length, with which `current` could not be derived.
                    Err(error) => {
                        let remedy =
                            "relax the policy, and do not change this variable or its length";
                        rejection = DatabaseError::refused(error.with_password_remedy(remedy));
                    }
                }
            }
            Err(rejection)
        })
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};
    use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

    use conclave_outbound::lockout::AccountKind;
    use futures::future::{FutureExt, try_join_all};
    use tokio::time::sleep;

    use super::*;

    #[derive(Default)]
    struct Fake {
        password: Mutex<String>,
        logins: AtomicUsize,
        login_time: Duration,
        rejection_code: &'static str,
        offered: Mutex<Vec<String>>,
        /// The password that another attempt restores right after the first login.
        restored: Mutex<Option<String>>,
    }

    impl Driver for Fake {
        type Connection = ();

        fn log_in(&self, password: &str) -> impl Request<()> {
            self.logins.fetch_add(1, Relaxed);
            let rejected = DatabaseError::from_server(
                ErrorKind::Credentials,
                self.rejection_code.into(),
                "rejected",
            )
            .failed_login_if(true);
            let mut stored = self.password.lock().unwrap();
            let is_accepted = *stored == password;
            if let Some(old) = self.restored.lock().unwrap().take_if(|_| is_accepted) {
                *stored = old;
            }
            sleep(self.login_time).map(move |()| is_accepted.then_some(()).ok_or(rejected))
        }

        fn ping((): &mut ()) -> impl Request<()> {
            ready(Ok(()))
        }

        fn create_user(&self, (): &mut (), _: &NewUser<'_>) -> impl Request<()> {
            pending()
        }

        fn check_role(
            &self,
            (): &mut (),
            _: &str,
            _: Option<&NewUser<'_>>,
        ) -> impl Request<Option<RoleReport>> {
            pending()
        }

        async fn lock_user((): &mut (), _: &str) -> Result<(), DatabaseError> {
            sleep(STEP_TIMEOUT / 2).await;
            Ok(())
        }

        fn suspend_user((): &mut (), _: &str) -> impl Request<UserState> {
            pending()
        }

        fn end_sessions((): (), _: &str) -> impl Request<UserState> {
            pending()
        }

        fn drop_user(&self, (): &mut (), _: &str, _: &str) -> impl Request<()> {
            pending()
        }

        fn list_users((): &mut (), _: &str) -> impl Request<Vec<String>> {
            pending()
        }

        fn count_replicas((): &mut ()) -> impl Request<usize> {
            pending()
        }

        fn lock_password((): &mut (), _: i64) -> impl Request<()> {
            ready(Ok(()))
        }

        fn change_password(&self, (): (), _: &str, next: &str, _: i64) -> impl Request<()> {
            self.offered.lock().unwrap().push(next.to_owned());
            if next.starts_with("weak") {
                return ready(Err(DatabaseError::new(ErrorKind::PasswordRejected, "rejected")));
            }
            next.clone_into(&mut self.password.lock().unwrap());
            ready(Ok(()))
        }
    }

    #[tokio::test(start_paused = true)]
    async fn steps_take_turns_on_a_few_connections() {
        let pool = Pool::new(Fake::default(), "", new_guard());
        try_join_all((0..20).map(|_| pool.lock_user("app"))).await.unwrap();
        assert_eq!(pool.driver.logins.load(Relaxed), CONNECTIONS_MAX);
    }

    #[tokio::test(start_paused = true)]
    async fn connection_is_not_reused_after_a_timeout() {
        let pool = Pool::new(Fake::default(), "", new_guard());
        assert_eq!(pool.drop_user("app").await.unwrap_err().kind(), ErrorKind::Unavailable);
        pool.lock_user("app").await.unwrap();
        assert_eq!(pool.driver.logins.load(Relaxed), 2);
    }

    #[tokio::test(start_paused = true)]
    async fn open_connection_still_revokes_after_the_password_was_rejected() {
        let pool = pool_of_login_with("current");
        pool.lock_user("app").await.unwrap();
        pool.driver.password.lock().unwrap().clear();
        for _ in 0..3 {
            assert_eq!(pool.end_sessions("app").await.unwrap_err().kind(), ErrorKind::Credentials);
            pool.lock_user("app").await.unwrap();
        }
        assert_eq!(pool.driver.logins.load(Relaxed), 2);
    }

    #[tokio::test(start_paused = true)]
    async fn rejection_counts_after_the_step_has_timed_out() {
        let server = Fake { login_time: STEP_TIMEOUT + Duration::from_secs(1), ..Fake::default() };
        let pool = Pool::new(server, "wrong", new_guard());
        for kind in [ErrorKind::Unavailable, ErrorKind::Credentials] {
            assert_eq!(pool.lock_user("app").await.unwrap_err().kind(), kind);
        }
        assert_eq!(pool.driver.logins.load(Relaxed), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn revocation_waits_for_the_whole_pause_only_if_the_account_can_be_locked() {
        for (rejection_code, is_revoked) in [("28P01", true), ("28000", false), ("1045", false)] {
            let pool =
                Pool::new(Fake { rejection_code, ..Fake::default() }, "repaired", new_guard());
            pool.lock_user("app").await.unwrap_err();
            pool.driver.password.lock().unwrap().push_str("repaired");
            sleep(EXPEDITED_PAUSE).await;
            let withheld = pool.lock_user("app").await.unwrap_err();
            assert!(withheld.to_string().contains("conclave lease sweep"), "{withheld}");
            pool.expedite_logins();
            assert_eq!(pool.lock_user("app").await.is_ok(), is_revoked, "{rejection_code}");
        }
    }

    fn new_guard() -> LoginGuard {
        static ACCOUNTS: AtomicUsize = AtomicUsize::new(0);
        LoginGuard::new(AccountKind::Leader, &[&ACCOUNTS.fetch_add(1, Relaxed).to_string()])
    }

    fn pool_of_login_with(password: &str) -> Pool<Fake> {
        Pool::new(
            Fake { password: Mutex::new(password.to_owned()), ..Fake::default() },
            "current",
            new_guard(),
        )
    }

    fn passwords(next: [&str; 2]) -> Passwords {
        let own = |text: &str| Zeroizing::new(text.to_owned());
        Passwords {
            next: next.map(own).into(),
            kept: vec![own("kept")],
            abandoned: vec![own("abandoned")],
            lock: 0,
            earlier_locks: Vec::new(),
        }
    }

    #[tokio::test]
    async fn password_change_resumes_from_any_interrupted_attempt() {
        let passwords = passwords(["first", "second"]);
        for (before, after) in [
            ("current", Ok("first")),
            ("first", Ok("first")),
            ("second", Ok("second")),
            ("kept", Ok("kept")),
            ("abandoned", Ok("first")),
            ("other", Err(ErrorKind::Credentials)),
        ] {
            let pool = pool_of_login_with(before);
            let changed = pool.change_password(&passwords, &|| Box::pin(ready(true))).await;
            assert_eq!(changed.map_err(|error| error.kind()), after);
            assert_eq!(*pool.driver.password.lock().unwrap(), after.unwrap_or(before));
        }
    }

    #[tokio::test]
    async fn password_that_another_attempt_has_withdrawn_is_not_returned() {
        let (pool, passwords) = (pool_of_login_with("first"), passwords(["first", "second"]));
        *pool.driver.restored.lock().unwrap() = Some("current".to_owned());
        let changed = pool.change_password(&passwords, &|| Box::pin(ready(true))).await;
        assert_eq!(changed.unwrap_err().kind(), ErrorKind::Credentials);
    }

    #[tokio::test]
    async fn rejected_password_is_followed_by_another() {
        for (before, next, after) in [
            ("current", ["weak", "strong"], Ok("strong")),
            ("current", ["weak", "weaker"], Err(ErrorKind::PasswordRejected)),
            ("abandoned", ["weak", "weaker"], Err(ErrorKind::Refused)),
        ] {
            let (pool, passwords) = (pool_of_login_with(before), passwords(next));
            let changed = pool.change_password(&passwords, &|| Box::pin(ready(true))).await;
            assert_eq!(changed.map_err(|error| error.kind()), after);
            assert_eq!(*pool.driver.offered.lock().unwrap(), next);
            assert_eq!(*pool.driver.password.lock().unwrap(), after.unwrap_or(before));
        }
    }
}
