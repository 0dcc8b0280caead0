//! Waits for the master key when a node starts. Usually it is there at once. Otherwise the node reports that it is
//! sealed, retries its method, and meanwhile accepts a passphrase or recovery shares.
//!
//! A sealed node takes no part in Raft. Otherwise its identity would have to be readable from a stolen disk.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use conclave_common::exit::{Context, Exit, Failure};
use conclave_operations::results::ShareProgress;
use conclave_storage::seal::{MasterKey, Secret};
use conclave_storage::{Datadir, FailPoints};
use tokio::sync::mpsc;
use tokio::task::{JoinHandle, block_in_place};
use tokio::time::{Instant, sleep_until, timeout};

use super::master_key::{open_master_key, open_with_shares};
use super::sealed_server::{Attempt, Input, SealedServer};
use crate::admin::socket::LocalUser;
use crate::config::{Config, SecretSource, UnsealConfig, environment};
use crate::data_dir::NodeDir;
use crate::process::systemd;
use crate::unseal::ShareCollection;
use crate::unseal::sealing::MasterKeyError;

/// How long opening the key may take before the node reports that it is sealed.
const SEALED_AFTER: Duration = Duration::from_secs(10);
/// The pause after the first failure of a method. It doubles with each further one.
const PAUSE_FIRST: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(16);
/// How long accepted shares are kept after the latest one.
const SHARES_KEPT: Duration = Duration::from_mins(10);

/// The person who has unsealed a node, or who has entered the last share.
pub(crate) struct UnsealedBy {
    pub(crate) user: LocalUser,
    pub(crate) used_shares: bool,
}

type Opening = JoinHandle<Result<MasterKey, MasterKeyError>>;

/// The master key of the configured node. While waiting for it, the node answers that it is sealed.
pub(crate) async fn wait_for_master_key(
    config: &Config,
) -> Result<(MasterKey, Option<UnsealedBy>), Failure> {
    let mut waiting = Waiting::new(config);
    let first = match waiting.read_descriptor() {
        Ok(()) => {
            let mut opening = waiting.open(waiting.secret.clone());
            match timeout(SEALED_AFTER, &mut opening).await {
                Ok(ended) => match ended.context(Exit::Failed, "unseal")? {
                    Ok(master) => return Ok((master, None)),
                    Err(error) => waiting.stay_sealed(error)?,
                },
                Err(_elapsed) => {
                    waiting.opening = Some(opening);
                    let reason =
                        format!("{} has not responded for {SEALED_AFTER:?}", config.unseal);
                    Sealed { what: "its HSM or KMS is not responding", reason }
                }
            }
        }
        Err(failure) => {
            let sealed = waiting.stay_sealed(failure.into())?;
            waiting.retry_at = None;
            sealed
        }
    };
    // Lock the directory, so that no other process uses it meanwhile.
    let datadir = Datadir::open(&config.node.data, FailPoints::new());
    let datadir = datadir.context(Exit::Fault, "data directory")?;
    tracing::warn!(reason = first.reason, "node.sealed");
    let (ask, attempts) = mpsc::channel(1);
    let server = SealedServer::open(config, first.what, first.reason, ask).await?;
    systemd::notify_sealed(first.what);
    let (master, by) = waiting.run(&server, attempts).await?;
    server.close().await;
    drop(datadir);
    tracing::info!(master_key = master.id(), "node.unsealed");
    Ok((master, by))
}

/// Why a node is sealed: `what` for clients, and `reason` for operators.
struct Sealed {
    what: &'static str,
    reason: String,
}

struct Waiting<'a> {
    method: &'a UnsealConfig,
    folder: NodeDir,
    /// The secret, if it can be read only once.
    secret: Option<Arc<Secret>>,
    opening: Option<Opening>,
    retry_at: Option<Instant>,
    pause: Duration,
    /// The accepted shares, and when they are discarded.
    shares: Option<(ShareCollection, Instant)>,
}

impl<'a> Waiting<'a> {
    fn new(config: &'a Config) -> Self {
        Self {
            method: &config.unseal,
            folder: NodeDir::new(&config.node.data),
            secret: None,
            opening: None,
            retry_at: None,
            pause: PAUSE_FIRST,
            shares: None,
        }
    }

    /// Reading closes the descriptor, and another file may get its number.
    fn read_descriptor(&mut self) -> Result<(), Failure> {
        if let Some(source @ SecretSource::Descriptor(_)) = self.method.source() {
            self.secret = Some(Arc::new(block_in_place(|| source.read_secret("unseal secret"))?));
        }
        Ok(())
    }

    /// One attempt, on a blocking thread.
    fn open(&self, secret: Option<Arc<Secret>>) -> Opening {
        let (method, folder) = (self.method.clone(), self.folder.clone());
        tokio::task::spawn_blocking(move || open_master_key(&method, &folder, secret.as_deref()))
    }

    /// Schedules the next attempt, if one can help. Fails if the node should exit instead.
    fn stay_sealed(&mut self, error: MasterKeyError) -> Result<Sealed, Failure> {
        let set = self.folder.recovery_set().ok();
        let needs_person = self.method.is_typed() || *self.method == UnsealConfig::Shares;
        let (what, mut reason, may_retry) = match error {
            MasterKeyError::Waiting { public_reason, reason } => (public_reason, reason, true),
            // After an exit, systemd would restart the node until the token is locked.
            MasterKeyError::PinRejected(reason)
                if set.is_some() || environment::is_systemd_service() =>
            {
                let reason = format!("{reason}. Restart the service after you correct the PIN");
                ("its HSM rejected the login", reason, false)
            }
            MasterKeyError::Failed(failure) if set.is_some() => {
                ("its master key is unavailable", failure.message, true)
            }
            MasterKeyError::PinRejected(_) | MasterKeyError::Failed(_) => return Err(error.into()),
        };
        if let Some(set) = set {
            let (threshold, id) = (set.threshold, set.id());
            reason = format!(
                "{reason}. {threshold} recovery shares of the set {id} can unseal it with conclave cluster unseal --share"
            );
        }
        self.retry_at = (may_retry && !needs_person).then(|| Instant::now() + self.pause);
        self.pause = PAUSE_MAX.min(self.pause * 2);
        Ok(Sealed { what, reason })
    }

    async fn run(
        mut self,
        server: &SealedServer,
        mut attempts: mpsc::Receiver<Attempt>,
    ) -> Result<(MasterKey, Option<UnsealedBy>), Failure> {
        loop {
            let discard_at = self.shares.as_ref().map(|(_, at)| *at);
            tokio::select! {
                ended = if_any(self.opening.as_mut()) => {
                    self.opening = None;
                    let error = match ended.context(Exit::Failed, "unseal")? {
                        Ok(master) => return Ok((master, None)),
                        Err(error) => error,
                    };
                    let Sealed { what, reason } = self.stay_sealed(error)?;
                    server.set_reason(what, reason);
                    systemd::notify_sealed(what);
                }
                () = if_any(self.retry_at.map(sleep_until)) => {
                    (self.retry_at, self.opening) = (None, Some(self.open(self.secret.clone())));
                }
                () = if_any(discard_at.map(sleep_until)) => {
                    self.shares = None;
                    tracing::warn!("node.unseal: discarded the recovery shares, because too few were entered in time");
                }
                attempt = attempts.recv() => {
                    // The server holds the sender while it is open.
                    let stopped = || Failure::new(Exit::Failed, "the unseal listener stopped unexpectedly");
                    if let Some((master, by)) = self.answer(attempt.ok_or_else(stopped)?).await {
                        return Ok((master, Some(by)));
                    }
                }
            }
        }
    }

    async fn answer(&mut self, attempt: Attempt) -> Option<(MasterKey, UnsealedBy)> {
        let Attempt { input, user, reply } = attempt;
        let used_shares = matches!(input, Input::Share(_));
        let outcome = match input {
            Input::Passphrase(passphrase) => self.try_passphrase(passphrase).await,
            Input::Share(share) => block_in_place(|| self.add_share(share.expose())),
        };
        let (progress, master) = match outcome {
            Ok((progress, master)) => (Ok(progress), master),
            Err(failure) => {
                tracing::warn!(error = %failure, uid = user.uid, "node.unseal refused");
                (Err(Failure::new(Exit::Refused, failure)), None)
            }
        };
        // The client may have disconnected; the key is still valid.
        drop(reply.send(progress));
        master.map(|master| (master, UnsealedBy { user, used_shares }))
    }

    async fn try_passphrase(
        &self,
        passphrase: Secret,
    ) -> Result<(ShareProgress, Option<MasterKey>), Failure> {
        if !self.method.is_typed() {
            let text = format!("this node takes no passphrase; its method is {}", self.method);
            return Err(Failure::new(Exit::Refused, text));
        }
        let master =
            self.open(Some(Arc::new(passphrase))).await.context(Exit::Failed, "unseal")??;
        Ok((ShareProgress::default(), Some(master)))
    }

    fn add_share(&mut self, text: &str) -> Result<(ShareProgress, Option<MasterKey>), Failure> {
        let discard_at = Instant::now() + SHARES_KEPT;
        let (shares, kept_until) = match &mut self.shares {
            Some(begun) => begun,
            None => {
                self.shares.insert((ShareCollection::new(self.folder.recovery_set()?), discard_at))
            }
        };
        let number = shares.add(text).map_err(|error| Failure::new(Exit::Refused, error))?;
        *kept_until = discard_at;
        let progress = ShareProgress { accepted: shares.numbers(), missing: shares.missing() };
        tracing::info!(
            number,
            missing = progress.missing,
            "node.unseal: accepted a recovery share"
        );
        if progress.missing > 0 {
            return Ok((progress, None));
        }
        let key = shares.key();
        self.shares = None;
        Ok((progress, Some(open_with_shares(&self.folder, &key?)?)))
    }
}

async fn if_any<F: Future>(future: Option<F>) -> F::Output {
    match future {
        Some(future) => future.await,
        None => pending().await,
    }
}
