//! Deletes expired audit records while this node leads, after archiving them if that is configured.
//!
//! The start of the chain is the only durable progress. After an interruption, the next leader archives the remaining
//! records again, so archives can overlap but never leave a hole.

use std::sync::Arc;
use std::time::Duration;

use conclave_common::clock::SystemClock;
use conclave_common::exit::{Context, Exit, Failure};
use conclave_domain::command::Command;
use conclave_domain::site_types::Promotion;
use conclave_domain::time::{Clock, Timestamp};
use conclave_raft::status::NodeState;
use conclave_storage::audit::AuditChain;
use metrics::gauge;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

use crate::audit::archive::{Archive, ArchiveWriter};
use crate::audit::events::{self, ClusterAuditEvent};
use crate::audit::expiry::{self, ARCHIVE_OPERATION, Trim};
use crate::backup_store::{archive_name, store_archive};
use crate::cluster::propose::propose;
use crate::config::StoreConfig;
use crate::process::metrics::AUDIT_RETENTION_FAILING;
use crate::running_node::RunningNode;
use crate::timeline;

/// The range of the pause while nothing is due, and after a failure.
const PAUSE_MIN: Duration = Duration::from_secs(2);
const PAUSE_MAX: Duration = Duration::from_mins(1);
/// Reads wait while a deletion is applied, and catch up during this pause.
const TRIM_PAUSE: Duration = Duration::from_millis(5);
/// How long expired records accumulate before they are deleted. An archive is either full or covers this much time.
const ARCHIVE_DELAY: Duration = Duration::from_hours(1);
const DELETE_DELAY: Duration = Duration::from_mins(1);

/// Runs as long as the node.
pub async fn expire_audit_records(node: Arc<RunningNode>) {
    loop {
        gauge!(AUDIT_RETENTION_FAILING).set(0.0);
        match Retention::current(&node) {
            Some(retention) => retention.enforce(&node).await,
            None => sleep(PAUSE_MIN).await,
        }
    }
}

/// The conditions under which records are selected. If one of them changes, the selection is discarded.
#[derive(PartialEq)]
struct Retention {
    term: u64,
    timeline: Option<Promotion>,
    period: Duration,
    archive_to: Option<StoreConfig>,
}

impl Retention {
    /// `None` if this node must not delete records.
    fn current(node: &RunningNode) -> Option<Self> {
        let config = node.config();
        let period = config.audit.retention?;
        let archive_to =
            if config.audit.archive { Some(config.backup.as_ref()?.store.clone()) } else { None };
        let (status, timeline) = (node.core.raft.status(), timeline::current(&node.core.state));
        let retention = Self { term: status.term, timeline, period, archive_to };
        (status.state == NodeState::Leader).then_some(retention)
    }

    async fn enforce(&self, node: &Arc<RunningNode>) {
        let (mut reloads, mut retry) = (node.watch_config(), Duration::ZERO);
        // Kept after a failure, so that a deletion is retried without another archive.
        let mut trims = Vec::new();
        while Self::current(node).as_ref() == Some(self) {
            let result = self.step(node, &mut trims).await;
            gauge!(AUDIT_RETENTION_FAILING).set(u8::from(result.is_err()));
            retry = if let Err(failure) = &result {
                tracing::warn!(%failure, "audit.retention failed; will retry");
                (retry * 2).clamp(PAUSE_MIN, PAUSE_MAX)
            } else {
                Duration::ZERO
            };
            timeout(result.unwrap_or(retry), reloads.changed()).await.ok();
        }
    }

    /// Deletes a part of the current batch, or prepares the next batch. Returns the pause before the next step.
    async fn step(
        &self,
        node: &Arc<RunningNode>,
        trims: &mut Vec<Trim>,
    ) -> Result<Duration, Failure> {
        let first = node.core.state.read(|view| view.state.audit_head().first);
        if let Some(&Trim { last, hash }) = trims.iter().find(|trim| trim.last >= first) {
            propose(&node.core.raft, Command::TrimAudit { first: last + 1, base: hash }).await?;
            return Ok(TRIM_PAUSE);
        }
        let cutoff = SystemClock.now().before(self.period);
        let delay = if self.archive_to.is_some() { ARCHIVE_DELAY } else { DELETE_DELAY };
        let oldest = read_chain(node, expiry::oldest).await?;
        let until_due = oldest.map_or(PAUSE_MIN, |at| at.after(delay).since(cutoff));
        if !until_due.is_zero() {
            return Ok(until_due.clamp(PAUSE_MIN, PAUSE_MAX));
        }
        *trims = match &self.archive_to {
            Some(store) => archive_batch(node, store, cutoff).await?,
            None => {
                read_chain(node, move |chain| expiry::select_batch(chain, cutoff, None)).await?
            }
        };
        Ok(if trims.is_empty() { PAUSE_MAX } else { Duration::ZERO })
    }
}

/// Returns the records that are now in the store.
async fn archive_batch(
    node: &Arc<RunningNode>,
    store: &StoreConfig,
    cutoff: Timestamp,
) -> Result<Vec<Trim>, Failure> {
    let Some(Batch { trims, name, archive }) =
        blocking(node, move |node| pack(node, cutoff)).await?
    else {
        return Ok(Vec::new());
    };
    let Archive { first, last, bytes } = archive;
    let event = ClusterAuditEvent {
        operation: ARCHIVE_OPERATION,
        subject: vec![("store", store.to_string()), ("archive", name.clone())],
        client_ip: String::new(),
        message: format!("{} archived audit records {first} to {last}", node.identity.name),
        error: None,
    };
    let store = store.clone();
    blocking(node, move |node| store_archive(node, &store, &name, &bytes)).await?;
    events::record(&node.spool, event).await;
    Ok(trims)
}

struct Batch {
    trims: Vec<Trim>,
    name: String,
    archive: Archive,
}

fn pack(node: &RunningNode, cutoff: Timestamp) -> Result<Option<Batch>, Failure> {
    const ACTION: &str = "cannot create an audit archive";
    node.core.state.read(|view| {
        let (chain, cluster) = (view.audit_chain(), &node.identity.cluster_id);
        let keys = node.core.keys.current()?;
        let writer =
            ArchiveWriter::new(cluster, &keys.audit_keys, chain.head.first, &chain.head.base);
        let mut writer = writer.context(Exit::Failed, ACTION)?;
        let trims = expiry::select_batch(chain, cutoff, Some(&mut writer))?;
        let Some(&Trim { last, hash }) = trims.last() else { return Ok(None) };
        let end = keys.audit_key.sign_checkpoint(last, hash, SystemClock.now());
        let archive = writer.finish(&end).context(Exit::Fault, ACTION)?;
        Ok(Some(Batch { trims, name: archive_name(cluster, view.state, &archive), archive }))
    })
}

async fn read_chain<T: Send + 'static>(
    node: &Arc<RunningNode>,
    read: impl FnOnce(AuditChain<'_>) -> Result<T, Failure> + Send + 'static,
) -> Result<T, Failure> {
    blocking(node, |node| node.core.state.read(|view| read(view.audit_chain()))).await
}

async fn blocking<T: Send + 'static>(
    node: &Arc<RunningNode>,
    work: impl FnOnce(&RunningNode) -> Result<T, Failure> + Send + 'static,
) -> Result<T, Failure> {
    let node = node.clone();
    spawn_blocking(move || work(&node)).await.context(Exit::Failed, "audit retention")?
}
