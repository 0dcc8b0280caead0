//! Proves that this node could unseal if it restarted now, and moves its master key to the newest version of its KMS key.
//!
//! Each KMS call logs in again, so this hourly check takes the same path as a restart, and no credential expires
//! unnoticed.

use std::sync::Arc;
use std::time::Duration;

use conclave_common::exit::{Exit, Failure};
use conclave_control::{Control, Job, Next, Scope, Spec};
use conclave_storage::seal::MasterKey;
use tokio::time::{Instant, sleep_until};

use crate::cloud::kms;
use crate::config::{Config, KmsConfig, SecretSource, UnsealConfig};
use crate::running_node::RunningNode;
use crate::startup::master_key::open_with_method;
use crate::unseal::{SealConfig, has_safe_login};

/// The name of the job.
pub const UNSEAL_CHECK: &str = "unseal-check";

const RENEWAL_PAUSE_MIN: Duration = Duration::from_secs(1);
const EXPIRY_WARNING: Duration = Duration::from_hours(7 * 24);

pub(super) struct UnsealCheck {
    check: Arc<Check>,
    is_first_round: bool,
    /// When the token of a transit engine must be renewed again.
    renew_at: Option<Instant>,
}

struct Check {
    node: Arc<RunningNode>,
    /// The ID of the master key with which the node has started.
    started_with: String,
}

impl UnsealCheck {
    pub(super) fn new(node: Arc<RunningNode>) -> Self {
        let check = Check { started_with: node.master_key().id(), node };
        Self { check: Arc::new(check), is_first_round: true, renew_at: None }
    }
}

impl Job for UnsealCheck {
    const SPEC: Spec = Spec::new(
        UNSEAL_CHECK,
        Scope::Member,
        "Do not restart the member. Repair its unseal method, or configure another and run `conclave cluster keys rewrap`.",
    )
    .external()
    .every(Duration::from_hours(1))
    .retry(Duration::from_secs(1), Duration::from_mins(5))
    .of_member()
    .problem("unseal-failing");

    async fn round(&mut self, control: &Control) -> Result<Next, Failure> {
        let method = &self.check.node.config().unseal;
        self.renew_at = None;
        let mut lease = None;
        if let UnsealConfig::Kms(config) = method.clone() {
            lease = control.blocking(move || Ok(kms::renew_token(&config))).await?;
            self.renew_at =
                lease.map(|lease| Instant::now() + (lease.ttl / 3).max(RENEWAL_PAUSE_MIN));
        }
        // A start would otherwise repeat its slowest step.
        let is_slow = matches!(method, UnsealConfig::Passphrase(_) | UnsealConfig::Pkcs11(_));
        if !(std::mem::take(&mut self.is_first_round) && is_slow) {
            let check = self.check.clone();
            control.blocking(move || check.run()).await?;
        }
        Ok(lease.filter(|it| it.is_final && it.ttl < EXPIRY_WARNING).map_or(Next::Idle, |lease| {
            Next::Degraded(format!(
                "The token with which member {} unseals has reached its maximum TTL, and expires in {} minutes. \
                 Replace it with a periodic token.",
                self.check.node.identity.name,
                lease.ttl.as_secs() / 60
            ))
        }))
    }

    async fn event(&mut self, _: &Control) {
        match self.renew_at {
            Some(at) => sleep_until(at).await,
            None => std::future::pending().await,
        }
    }
}

impl Check {
    fn run(&self) -> Result<(), Failure> {
        let (node, running) = (&self.node, self.node.config());
        // A restart would read the file, which may have been edited. Its errors can name accounts.
        let written = running.file.exists().then(|| Config::load(&running.file)).transpose();
        let written = written.map_err(|_| {
            Failure::new(
                Exit::Configuration,
                "its configuration file is invalid; see `conclave cluster config check`",
            )
        })?;
        let method = &written.as_ref().unwrap_or(&running).unseal;
        let (master_id, sealing) =
            node.with_master_key(|master| (master.id(), node.dir.seal_config()));
        let sealing = sealing?;
        if self.needs_start(method, &sealing, &master_id) {
            return Ok(());
        }
        if let UnsealConfig::Pkcs11(hsm) = method
            && method.method() == sealing.by()
            && !has_safe_login(hsm)?
        {
            return hsm.pin.read_secret("PIN").map(drop);
        }
        let master = open_with_method(method, &sealing, None)?;
        if master.id() != master_id {
            let text = format!(
                "{method} provides master key {}, but the data directory requires {master_id}",
                master.id()
            );
            return Err(Failure::new(Exit::Configuration, text));
        }
        // Moving to another key takes a restart or `keys rewrap`.
        if let (UnsealConfig::Kms(config), UnsealConfig::Kms(active)) = (method, &running.unseal)
            && config.key == active.key
        {
            follow_version(node, config, &sealing, &master)?;
        }
        Ok(())
    }

    /// Whether the method fits the data directory, but its secret is provided only at a start.
    fn needs_start(&self, method: &UnsealConfig, sealing: &SealConfig, master_id: &str) -> bool {
        let is_provided = match method.source() {
            Some(SecretSource::Prompt | SecretSource::Descriptor(_)) => true,
            // The service keeps the credentials with which it was started.
            Some(SecretSource::Credential(_)) => master_id != self.started_with,
            Some(SecretSource::File(_)) | None => false,
        };
        is_provided && method.method() == sealing.by()
            || *method == UnsealConfig::Shares && sealing.recovery_set().is_some()
    }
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
