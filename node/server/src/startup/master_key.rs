//! Waits for the master key when a node starts. Usually it is there at once. If a person has to
//! type a passphrase, or the HSM is unavailable, the node answers meanwhile that it is sealed.

use std::future::pending;
use std::time::Duration;

use conclave_common::exit::{Context, Exit, Failure};
use conclave_storage::seal::{MasterKey, Secret};
use conclave_storage::{Datadir, FailPoints};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use super::sealed_server::{PassphraseAttempt, SealedServer};
use crate::admin::socket::LocalUser;
use crate::config::{Config, SecretSource, UnsealConfig, environment};
use crate::data_dir::NodeDir;
use crate::process::systemd;
use crate::unseal::sealing::{MasterKeyError, derive_master_key};

/// How long opening the key may take before the node reports that it is sealed.
const SEALED_AFTER: Duration = Duration::from_secs(10);
/// How often an unavailable HSM is tried again.
const RETRY_EVERY: Duration = Duration::from_secs(1);

/// The master key of the configured node. Does not wait for a person or an HSM.
///
/// # Errors
/// Why it is not available.
pub async fn master_key_now(config: &Config) -> Result<MasterKey, Failure> {
    let master = try_unseal(config, None).await.context(Exit::Failed, "unseal")?;
    Ok(master?)
}

/// The master key of the configured node. While waiting for it, the node answers that it is sealed. Also
/// returns the user who has unsealed it, if any.
pub(crate) async fn wait_for_master_key(
    config: &Config,
) -> Result<(MasterKey, Option<LocalUser>), Failure> {
    let mut running = try_unseal(config, None);
    let Sealed { what, reason, can_retry } = match timeout(SEALED_AFTER, &mut running).await {
        Ok(ended) => match ended.context(Exit::Failed, "unseal")? {
            Ok(master) => return Ok((master, None)),
            Err(error) => stay_sealed(error)?,
        },
        Err(_elapsed) => {
            let text = format!("{} has not responded for {SEALED_AFTER:?}", config.unseal);
            Sealed { what: "its HSM is not responding", reason: text, can_retry: true }
        }
    };
    // Lock the directory, so that no other process uses it meanwhile.
    let datadir = Datadir::open(&config.node.data, FailPoints::new());
    let datadir = datadir.context(Exit::Fault, "data directory")?;
    tracing::warn!(reason, "node.sealed");
    let (ask, attempts) = mpsc::channel(1);
    let server = SealedServer::open(config, what, reason, ask).await?;
    systemd::notify_sealed(what);
    if !can_retry {
        return pending().await;
    }
    let (master, user) =
        wait_for_key(config, &server, attempts, Some(running).filter(|one| !one.is_finished()))
            .await?;
    server.close().await;
    drop(datadir);
    tracing::info!(master_key = master.id(), "node.unsealed");
    Ok((master, user))
}

/// Why a node is sealed: `what` for clients, and `reason` for operators.
struct Sealed {
    what: &'static str,
    reason: String,
    can_retry: bool,
}

/// Fails if the node should exit instead.
fn stay_sealed(error: MasterKeyError) -> Result<Sealed, Failure> {
    match error {
        MasterKeyError::Waiting { public_reason: what, reason } => {
            Ok(Sealed { what, reason, can_retry: true })
        }
        // After an exit, systemd would restart the node until the token is locked.
        MasterKeyError::PinRejected(reason) if environment::is_systemd_service() => {
            let reason = format!("{reason}. Restart the service after you correct the PIN");
            Ok(Sealed { what: "its HSM rejected the login", reason, can_retry: false })
        }
        MasterKeyError::PinRejected(_) | MasterKeyError::Failed(_) => Err(error.into()),
    }
}

async fn wait_for_key(
    config: &Config,
    server: &SealedServer,
    mut attempts: mpsc::Receiver<PassphraseAttempt>,
    mut running: Option<JoinHandle<Result<MasterKey, MasterKeyError>>>,
) -> Result<(MasterKey, Option<LocalUser>), Failure> {
    let is_typed = matches!(config.unseal, UnsealConfig::Passphrase(SecretSource::Prompt));
    loop {
        if let Some(attempt) = running.take() {
            match attempt.await.context(Exit::Failed, "unseal")? {
                Ok(master) => return Ok((master, None)),
                Err(error) => {
                    let Sealed { what, reason, can_retry } = stay_sealed(error)?;
                    server.set_reason(what, reason);
                    if !can_retry {
                        systemd::notify_sealed(what);
                        return pending().await;
                    }
                }
            }
        }
        if !is_typed {
            sleep(RETRY_EVERY).await;
            running = Some(try_unseal(config, None));
            continue;
        }
        // The server holds the sender while it is open.
        let Some(PassphraseAttempt { passphrase, user, reply: answer }) = attempts.recv().await
        else {
            return Err(Failure::new(Exit::Failed, "the unseal listener stopped unexpectedly"));
        };
        let tried = try_unseal(config, Some(passphrase)).await.context(Exit::Failed, "unseal")?;
        let (result, master) = match tried {
            Ok(master) => (Ok(()), Some(master)),
            Err(no_key) => {
                let failure = Failure::new(Exit::Refused, Failure::from(no_key));
                tracing::warn!(error = %failure, uid = user.uid, "node.unseal refused");
                (Err(failure), None)
            }
        };
        // The client may have disconnected; the key is still valid.
        drop(answer.send(result));
        if let Some(master) = master {
            return Ok((master, Some(user)));
        }
    }
}

/// One attempt, on a blocking thread.
fn try_unseal(
    config: &Config,
    typed: Option<Secret>,
) -> JoinHandle<Result<MasterKey, MasterKeyError>> {
    let (unseal, folder) = (config.unseal.clone(), NodeDir::new(&config.node.data));
    tokio::task::spawn_blocking(move || open_master_key(&unseal, &folder, typed.as_ref()))
}

/// Opens the master key of a data directory and checks that it belongs to it. `typed` is a
/// passphrase that a person typed. Slow: do not call it from an async task.
///
/// # Errors
/// [`MasterKeyError`]; for a wrong secret, the text says what to do.
pub fn open_master_key(
    config: &UnsealConfig,
    folder: &NodeDir,
    typed: Option<&Secret>,
) -> Result<MasterKey, MasterKeyError> {
    folder.finish_resealing()?;
    let sealing = folder.seal_config()?;
    let master = derive_master_key(config, &sealing, typed)?.ok_or_else(|| {
        let (configured, found) = (config.method(), sealing.by());
        let text = format!(
            "unseal.by is {configured:?}, but this data directory is sealed by {found:?}: restore the \
             old [unseal] section and start the node, then change it and run conclave keys rewrap"
        );
        Failure::new(Exit::Configuration, text)
    })?;
    folder.check_master_key(&master, config.method())?;
    Ok(master)
}
