//! Proves that this node could unseal if it restarted now, and moves its master key to the newest version of its KMS key.

use std::sync::Arc;
use std::time::Duration;

use conclave_common::exit::{Exit, Failure};
use conclave_control::{Control, Job, Next, Scope, Spec};
use conclave_storage::seal::{MasterKey, Secret};

use crate::cloud::kms;
use crate::config::{Config, KmsConfig, SecretSource, UnsealConfig};
use crate::running_node::RunningNode;
use crate::startup::master_key::open_with_method;
use crate::unseal::SealConfig;
use crate::unseal::sealing::MasterKeyError;

pub(super) struct UnsealCheck {
    node: Arc<RunningNode>,
    is_first_round: bool,
    /// A PIN that the HSM has rejected, and why. Trying it again could lock the token.
    rejected: Arc<std::sync::Mutex<Option<(Secret, String)>>>,
}

impl UnsealCheck {
    pub(super) fn new(node: Arc<RunningNode>) -> Self {
        Self { node, is_first_round: true, rejected: Arc::default() }
    }
}

impl Job for UnsealCheck {
    const SPEC: Spec = Spec::new(
        "unseal-check",
        Scope::Member,
        "Do not restart the member. Repair its unseal method, or configure another and run `conclave keys rewrap`.",
    )
    .external()
    .every(Duration::from_hours(1))
    .retry(Duration::from_secs(1), Duration::from_mins(5))
    .problem("unseal-failing");

    async fn round(&mut self, control: &Control) -> Result<Next, Failure> {
        let running = self.node.config();
        let is_slow =
            matches!(running.unseal, UnsealConfig::Passphrase(_) | UnsealConfig::Pkcs11(_));
        if std::mem::take(&mut self.is_first_round) && is_slow {
            return Ok(Next::Idle);
        }
        let (node, rejected) = (self.node.clone(), self.rejected.clone());
        let check = move || {
            let mut rejected = rejected.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
            // A restart would read the file, which may have been edited.
            let written = Config::load(&running.file).ok();
            let method = &written.as_ref().unwrap_or(&running).unseal;
            let (master_id, sealing) =
                node.with_master_key(|master| (master.id(), node.dir.seal_config()));
            let sealing = sealing?;
            let Some(master) = open(method, &sealing, &mut rejected)? else { return Ok(()) };
            if master.id() != master_id {
                let text = format!(
                    "{method} provides master key {}, but the data directory requires {master_id}",
                    master.id()
                );
                return Err(Failure::new(Exit::Configuration, text));
            }
            match method {
                UnsealConfig::Kms(config) if *method == running.unseal => {
                    follow_version(&node, config, &sealing, &master)
                }
                UnsealConfig::Key(_)
                | UnsealConfig::Passphrase(_)
                | UnsealConfig::Pkcs11(_)
                | UnsealConfig::Kms(_)
                | UnsealConfig::Shares => Ok(()),
            }
        };
        control.blocking(check).await.map(|()| Next::Idle)
    }
}

/// `None` if the method fits the data directory, but its secret is available only at a start.
fn open(
    method: &UnsealConfig,
    sealing: &SealConfig,
    rejected: &mut Option<(Secret, String)>,
) -> Result<Option<MasterKey>, Failure> {
    let is_provided =
        matches!(method.source(), Some(SecretSource::Prompt | SecretSource::Descriptor(_)));
    if is_provided && method.method() == sealing.by()
        || *method == UnsealConfig::Shares && sealing.recovery_set().is_some()
    {
        return Ok(None);
    }
    // With another method than that of the directory, nothing is read.
    let pin = if let UnsealConfig::Pkcs11(hsm) = method
        && !is_provided
    {
        Some(hsm.pin.read_secret("PIN")?)
    } else {
        None
    };
    if let Some(((known, reason), pin)) = rejected.as_ref().zip(pin.as_ref())
        && known.matches(pin.expose_secret())
    {
        return Err(Failure::new(Exit::Configuration, reason));
    }
    let opened = open_with_method(method, sealing, pin.as_ref());
    if let Err(MasterKeyError::PinRejected(reason)) = &opened {
        *rejected = pin.map(|pin| (pin, reason.clone()));
    }
    Ok(Some(opened?))
}

/// Afterward, the earlier versions of the KMS key can be disabled.
fn follow_version(
    node: &RunningNode,
    config: &KmsConfig,
    sealing: &SealConfig,
    master: &MasterKey,
) -> Result<(), Failure> {
    let failed = |error| Failure::new(Exit::Unavailable, error);
    let key = master.to_secret();
    let wrapped = kms::wrap(config, &key).map_err(failed)?;
    if sealing.wrapped().is_some_and(|stored| stored.key == wrapped.key) {
        return Ok(());
    }
    if !kms::unwrap(config, &wrapped).map_err(failed)?.matches(key.expose_secret()) {
        let text = format!(
            "{config} returned another key than it was given, so its new version is not used"
        );
        return Err(Failure::new(Exit::Failed, text));
    }
    node.with_master_key(|current| {
        // `keys rewrap` may have run meanwhile.
        if current.id() != master.id() {
            return Ok(());
        }
        let version = wrapped.key.clone();
        node.dir.replace_seal_config(&node.dir.seal_config()?.with_wrapped(config, wrapped))?;
        tracing::info!(key = version, "keys.kms_version");
        Ok(())
    })
}
