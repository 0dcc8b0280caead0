//! Keeps a stored credential that a server has rejected from being sent until that server locks the account.
//!
//! Rejections belong to the process, because several clients can share an account, and most are created for one request.

use std::collections::BTreeMap;
use std::fmt;
use std::future::pending;
use std::pin::{Pin, pin};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use conclave_domain::types::digest::sha256;
use tokio::runtime::Handle;
use tokio::time::{Instant, timeout};

/// By default, Active Directory forgets failed logins after 30 minutes, and Vault after 15.
const PAUSE: Duration = Duration::from_mins(35);
const PAUSE_GROWTH: u32 = 4;
/// For this long after a successful login, further ones need not wait for each other.
const ACCEPTED_FOR: Duration = Duration::from_secs(1);
/// How long a login continues after its caller has stopped waiting. Some servers delay their rejections.
pub const LATE_VERDICT_TIMEOUT: Duration = Duration::from_mins(1);
/// How long a login without a response delays the next one, unless [`LoginGuard::with_turn`] says otherwise.
const TURN: Duration = Duration::from_secs(20);
/// Beyond this number, the credential that was used longest ago is forgotten.
const CREDENTIALS_MAX: usize = 4096;

type Digest = [u8; 32];

/// By the digests of the account and of the credential.
static CREDENTIALS: Mutex<BTreeMap<(Digest, Digest), Entry>> = Mutex::new(BTreeMap::new());

struct Entry {
    kind: AccountKind,
    used_at: Instant,
    credential: Arc<Credential>,
}

/// Determines how long a rejected credential is withheld.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AccountKind {
    /// Every node logs in. The pause grows, so that their failures leave gaps in which the server resets its count.
    Shared,
    /// Only the leader logs in.
    Leader,
    /// The first pauses are short, because a new password may not have been replicated yet.
    Replica,
    /// An HSM never forgets a failure, so neither time nor a reload ends the pause.
    Hsm,
}

impl AccountKind {
    fn pause_after(self, previous: Option<Duration>) -> Duration {
        let (first, longest) = match self {
            Self::Shared => (PAUSE, PAUSE * PAUSE_GROWTH),
            Self::Leader => (PAUSE, PAUSE),
            Self::Replica => (Duration::from_secs(5), PAUSE),
            Self::Hsm => (Duration::MAX, Duration::MAX),
        };
        previous.map_or(first, |pause| pause.saturating_mul(PAUSE_GROWTH)).min(longest)
    }
}

/// What the result of a login says about its credential.
pub enum Verdict {
    /// The server has accepted it.
    Accepted,
    /// The server has counted a failed login.
    Rejected {
        /// The server's error code.
        code: String,
        /// The error, which must not contain the credential.
        reason: String,
    },
    /// Nothing, as in an outage.
    Unknown,
}

impl Verdict {
    /// A rejection with the server's error code.
    pub fn rejected(code: impl fmt::Display, reason: impl fmt::Display) -> Self {
        Self::Rejected { code: code.to_string(), reason: reason.to_string() }
    }

    /// Judges the response to a login with a password or secret ID at Vault or OpenBao.
    ///
    /// 403 is not a rejection. It is the response for an account that is already locked, whatever the credential, and
    /// does not prolong the lock.
    pub(crate) fn of_vault_login(status: u16, body: &[u8]) -> Self {
        if (200..300).contains(&status) {
            return Self::Accepted;
        }
        let document: serde_json::Value = serde_json::from_slice(body).unwrap_or_default();
        let Some(message) = document["errors"][0].as_str() else { return Self::Unknown };
        let message = message.split_whitespace().collect::<Vec<_>>().join(" ");
        let is_rejection = match status {
            // Vault also returns 400 if it cannot reach its own directory.
            400 | 401 => {
                !["connect", "timeout", "deadline"].iter().any(|one| message.contains(one))
            }
            500 => message.starts_with("invalid "),
            _ => false,
        };
        if !is_rejection {
            return Self::Unknown;
        }
        Self::rejected(status, format!("Vault returned {status} for the login: {message:.200}"))
    }
}

/// The server has rejected the credential, in this attempt or in an earlier one.
#[derive(Debug, Clone)]
pub struct Rejected {
    /// The server's error code.
    pub code: String,
    reason: String,
    at: Instant,
    pause: Duration,
}

impl fmt::Display for Rejected {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}. To avoid a lockout, this credential is not sent again", self.reason)?;
        if self.pause == Duration::MAX {
            return Ok(());
        }
        match self.pause.saturating_sub(self.at.elapsed()).as_secs() {
            seconds @ ..120 => write!(f, " for {} seconds", seconds.max(2)),
            seconds => write!(f, " for {} minutes", seconds.div_ceil(60)),
        }
    }
}

/// Guards the logins to one account at one server.
#[derive(Clone, Copy)]
pub struct LoginGuard {
    kind: AccountKind,
    account: Digest,
    turn: Duration,
}

impl LoginGuard {
    /// `account` identifies the server and the user. Guards for the same account share their rejections.
    pub fn new(kind: AccountKind, account: &[&str]) -> Self {
        Self { kind, account: digest(account), turn: TURN }
    }

    /// Limits how long a login delays the next one, for a connection that may be dead although its server is not.
    pub(crate) fn with_turn(self, turn: Duration) -> Self {
        Self { turn, ..self }
    }

    /// Runs `login` unless its credential is being withheld. Concurrent logins wait for the verdict on the first.
    ///
    /// The server counts a failure even if nobody waits for it, so a login that has begun outlives this future. `login`
    /// must therefore own its connection, and the caller's timeout belongs around this call.
    pub async fn attempt<T: Send + 'static>(
        &self,
        credential: &[&[u8]],
        login: impl Future<Output = T> + Send + 'static,
        judge: fn(&T) -> Verdict,
    ) -> Result<T, Rejected> {
        let (guard, credential) = (*self, self.find(credential));
        let turn = credential.turn.clone().lock_owned().await;
        credential.check()?;
        let turn = (!credential.was_just_accepted()).then_some(turn);
        let login = Box::pin(async move {
            let mut judged = pin!(async move {
                let result = login.await;
                credential.record(guard.kind, judge(&result)).map(|()| result)
            });
            if let Ok(result) = timeout(guard.turn, &mut judged).await {
                return result;
            }
            drop(turn);
            judged.await
        });
        StartedLogin { login, is_finished: false }.finish().await
    }

    /// Like [`Self::attempt`], for a caller that excludes concurrent logins itself.
    pub fn attempt_blocking<T>(
        &self,
        credential: &[&[u8]],
        login: impl FnOnce() -> T,
        judge: impl FnOnce(&T) -> Verdict,
    ) -> Result<T, Rejected> {
        let credential = self.find(credential);
        credential.check()?;
        let result = login();
        credential.record(self.kind, judge(&result)).map(|()| result)
    }

    /// Allows another attempt with each credential of this account.
    pub fn resume(&self) {
        lock(&CREDENTIALS).retain(|(account, _), _| *account != self.account);
    }

    /// Limits the current pauses of this account that follow a rejection with `code`.
    pub fn shorten_pauses(&self, code: &str, limit: Duration) {
        let own = (self.account, [0; 32])..=(self.account, [u8::MAX; 32]);
        for (_, entry) in lock(&CREDENTIALS).range(own) {
            if let Some(Err(rejected)) = &mut *lock(&entry.credential.last)
                && rejected.code == code
            {
                rejected.pause = rejected.pause.min(limit);
            }
        }
    }

    /// Allows another attempt with every credential except the PINs of HSMs.
    pub fn resume_all() {
        lock(&CREDENTIALS).retain(|_, entry| entry.kind == AccountKind::Hsm);
    }

    fn find(&self, credential: &[&[u8]]) -> Arc<Credential> {
        let (key, used_at) = ((self.account, digest(credential)), Instant::now());
        let mut all = lock(&CREDENTIALS);
        if all.len() >= CREDENTIALS_MAX && !all.contains_key(&key) {
            let oldest =
                all.iter().min_by_key(|(_, one)| (one.kind == AccountKind::Hsm, one.used_at));
            if let Some(oldest) = oldest.map(|(key, _)| *key) {
                all.remove(&oldest);
            }
        }
        let new = || Entry { kind: self.kind, used_at, credential: Arc::default() };
        let entry = all.entry(key).or_insert_with(new);
        entry.used_at = used_at;
        entry.credential.clone()
    }
}

/// Continues in a task of its own if it is dropped early.
struct StartedLogin<T: Send + 'static> {
    login: Pin<Box<dyn Future<Output = T> + Send>>,
    is_finished: bool,
}

impl<T: Send + 'static> StartedLogin<T> {
    async fn finish(&mut self) -> T {
        let result = self.login.as_mut().await;
        self.is_finished = true;
        result
    }
}

impl<T: Send + 'static> Drop for StartedLogin<T> {
    fn drop(&mut self) {
        if !self.is_finished
            && !std::thread::panicking()
            && let Ok(runtime) = Handle::try_current()
        {
            let login = std::mem::replace(&mut self.login, Box::pin(pending()));
            runtime.spawn(async move { timeout(LATE_VERDICT_TIMEOUT, login).await });
        }
    }
}

#[derive(Default)]
struct Credential {
    turn: Arc<tokio::sync::Mutex<()>>,
    /// When it was last accepted, or why it was rejected.
    last: Mutex<Option<Result<Instant, Rejected>>>,
}

impl Credential {
    fn check(&self) -> Result<(), Rejected> {
        match &*lock(&self.last) {
            Some(Err(rejected)) if rejected.at.elapsed() < rejected.pause => Err(rejected.clone()),
            _ => Ok(()),
        }
    }

    fn was_just_accepted(&self) -> bool {
        matches!(&*lock(&self.last), Some(Ok(at)) if at.elapsed() < ACCEPTED_FOR)
    }

    fn record(&self, kind: AccountKind, verdict: Verdict) -> Result<(), Rejected> {
        let (mut last, at) = (lock(&self.last), Instant::now());
        match verdict {
            Verdict::Accepted => *last = Some(Ok(at)),
            Verdict::Unknown => {}
            Verdict::Rejected { code, reason } => {
                let pause = match &*last {
                    // The two logins were concurrent.
                    Some(Err(earlier)) if earlier.at.elapsed() < earlier.pause => earlier.pause,
                    Some(Err(earlier)) => kind.pause_after(Some(earlier.pause)),
                    _ => kind.pause_after(None),
                };
                let rejected = Rejected { code, reason, at, pause };
                *last = Some(Err(rejected.clone()));
                return Err(rejected);
            }
        }
        Ok(())
    }
}

fn digest(parts: &[impl AsRef<[u8]>]) -> Digest {
    sha256(&parts.iter().flat_map(|part| sha256(part.as_ref())).collect::<Vec<_>>())
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use tokio::time::{advance, sleep};

    use super::*;

    const LOGIN_TIME: Duration = Duration::from_millis(100);

    async fn is_sent(guard: LoginGuard, password: &'static str) -> bool {
        let (sender, mut sent) = tokio::sync::oneshot::channel();
        let login = async move {
            sender.send(()).unwrap();
            sleep(LOGIN_TIME).await;
            password
        };
        let judge = |password: &&'static str| match *password {
            "right" => Verdict::Accepted,
            "outage" => Verdict::Unknown,
            _ => Verdict::rejected(1, "rejected"),
        };
        guard.attempt(&[password.as_bytes()], login, judge).await.ok();
        sent.try_recv().is_ok()
    }

    #[tokio::test(start_paused = true)]
    async fn rejection_counts_after_the_caller_has_left() {
        let guard = LoginGuard::new(AccountKind::Shared, &["late"]);
        timeout(LOGIN_TIME / 2, is_sent(guard, "wrong")).await.unwrap_err();
        assert!(!is_sent(guard, "wrong").await);

        guard.resume();
        let brief = guard.with_turn(LOGIN_TIME / 4);
        timeout(LOGIN_TIME / 2, is_sent(brief, "wrong")).await.unwrap_err();
        sleep(LOGIN_TIME).await;
        assert!(!is_sent(guard, "wrong").await);
    }

    #[tokio::test(start_paused = true)]
    async fn login_without_a_response_delays_the_next_only_by_its_turn() {
        let guard = LoginGuard::new(AccountKind::Shared, &["silent"]);
        for (first, turn) in [(guard, TURN), (guard.with_turn(LOGIN_TIME), LOGIN_TIME)] {
            let (start, credential) = (Instant::now(), [b"right".as_slice()]);
            let silent = first.attempt(&credential, pending::<()>(), |()| Verdict::Unknown);
            timeout(LOGIN_TIME, silent).await.unwrap_err();
            assert!(is_sent(guard, "right").await);
            assert_eq!(start.elapsed(), turn + LOGIN_TIME);
            guard.resume();
        }
    }

    #[tokio::test(start_paused = true)]
    async fn concurrent_logins_wait_for_the_first_verdict() {
        let guard = LoginGuard::new(AccountKind::Shared, &["concurrent"]);
        for (password, sent, rounds) in [("wrong", 1, 1), ("right", 3, 2), ("outage", 3, 3)] {
            let (start, login) = (Instant::now(), || is_sent(guard, password));
            let results = <[bool; 3]>::from(tokio::join!(login(), login(), login()));
            assert_eq!(results.iter().filter(|one| **one).count(), sent, "{password}");
            assert_eq!(start.elapsed(), LOGIN_TIME * rounds, "{password}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn rejected_credential_is_sent_once_after_each_pause() {
        for (kind, pauses) in [
            (AccountKind::Shared, [2100, 8400, 8400]),
            (AccountKind::Leader, [2100, 2100, 2100]),
            (AccountKind::Replica, [5, 20, 80]),
        ] {
            let guard = LoginGuard::new(kind, &["pauses", &format!("{kind:?}")]);
            assert!(is_sent(guard, "wrong").await);
            for seconds in pauses {
                advance(Duration::from_secs(seconds - 1)).await;
                assert!(!is_sent(guard, "wrong").await, "{kind:?}");
                advance(Duration::from_secs(1)).await;
                assert!(is_sent(guard, "wrong").await, "{kind:?}");
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn rejected_pin_is_sent_again_only_on_request() {
        let guard = LoginGuard::new(AccountKind::Hsm, &["pin"]);
        assert!(is_sent(guard, "wrong").await);
        advance(PAUSE * 1000).await;
        assert!(!is_sent(guard, "wrong").await);
        guard.resume();
        assert!(is_sent(guard, "wrong").await);
    }

    #[test]
    fn outage_or_lock_at_vault_is_not_a_rejection() {
        for (status, body, expected) in [
            (400, r#"{"errors": ["invalid role or secret ID"]}"#, true),
            (500, r#"{"errors": ["invalid username or password"]}"#, true),
            (400, r#"{"errors": ["error connecting to host"]}"#, false),
            (400, "<h1>Bad Request</h1>", false),
            (403, r#"{"errors": ["permission denied"]}"#, false),
            (503, r#"{"errors": ["Vault is sealed"]}"#, false),
        ] {
            let verdict = Verdict::of_vault_login(status, body.as_bytes());
            assert_eq!(matches!(verdict, Verdict::Rejected { .. }), expected, "{body}");
        }
    }
}
