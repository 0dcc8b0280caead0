//! Deletes expired audit records, after archiving them if that is configured.
//!
//! The start of the chain is the only durable progress. After an interruption, the next leader archives the remaining
//! records again, so archives can overlap. Only lost records leave a hole.

use std::sync::Arc;
use std::time::Duration;

use conclave_common::exit::{Context, Exit, Failure};
use conclave_control::{Control, Job, Next, Scope, Spec};
use conclave_domain::model::command::Command;
use conclave_domain::model::retention_time::Cutoff;
use conclave_domain::types::digest::hex;

use crate::audit::archive::{Archive, ArchiveWriter};
use crate::audit::events::{self, ClusterAuditEvent};
use crate::audit::expiry::{self, ARCHIVE_OPERATION, Trim};
use crate::backup_store::{archive_name, store_archive};
use crate::config::{Config, StoreConfig};
use crate::process::job_metrics::AUDIT_RETENTION_JOB;
use crate::running_node::member::Member;
use crate::running_node::settings::{UNTIL_REPORTED, retention_config};

/// How soon the chain is checked again if none of its records can be deleted yet.
const UNTIL_CHECKPOINT: Duration = Duration::from_secs(2);
/// Reads wait while a deletion is applied, and catch up during this pause.
const TRIM_PAUSE: Duration = Duration::from_millis(5);
/// How long expired records accumulate before they are deleted. An archive is either full or covers this much time.
const ARCHIVE_DELAY: Duration = Duration::from_hours(1);
const DELETE_DELAY: Duration = Duration::from_mins(1);

pub(super) struct AuditRetention {
    node: Arc<dyn Member>,
    /// The period and the store for which `trims` were selected.
    settings: Option<(Duration, Option<StoreConfig>)>,
    /// Kept after a failure, so that a deletion is retried without another archive.
    trims: Vec<Trim>,
}

impl AuditRetention {
    pub(super) fn new(node: Arc<dyn Member>) -> Self {
        Self { node, settings: None, trims: Vec::new() }
    }
}

/// The period and the store for archives; `None` if all records are kept.
fn period_and_store(config: &Config) -> Result<Option<(Duration, Option<StoreConfig>)>, Failure> {
    let Some(period) = config.audit.retention else { return Ok(None) };
    let store =
        config.backup.as_ref().filter(|_| config.audit.archive).map(|backup| backup.store.clone());
    if config.audit.archive && store.is_none() {
        let text = "audit.archive is true, but the leader has no backup store; set backup.to";
        return Err(Failure::new(Exit::Configuration, text));
    }
    Ok(Some((period, store)))
}

impl Job for AuditRetention {
    const SPEC: Spec = Spec::new(
        AUDIT_RETENTION_JOB,
        Scope::WritingLeader,
        "Check that the leader can write to the backup store. Until then, the audit trail grows.",
    )
    .external()
    .every(Duration::from_mins(1))
    .retry(Duration::from_secs(2), Duration::from_mins(1))
    .logs_as("audit.retention failed");

    /// Deletes a part of the current batch, or prepares the next batch.
    async fn round(&mut self, control: &Control) -> Result<Next, Failure> {
        let Some(config) = retention_config(&*self.node, control, "audit")? else {
            return Ok(Next::After(UNTIL_REPORTED));
        };
        let settings = period_and_store(&config)?;
        if settings != self.settings {
            (self.settings, self.trims) = (settings.clone(), Vec::new());
        }
        let Some((period, store)) = settings else { return Ok(Next::Idle) };
        let first = control.state().read(|view| view.state.audit_head().first);
        if let Some(&Trim { last, hash }) = self.trims.iter().find(|trim| trim.last >= first) {
            control.commit(Command::TrimAudit { first: last + 1, base: hash }).await?;
            return Ok(Next::After(TRIM_PAUSE));
        }
        let state = control.state().clone();
        let is_archived = store.is_some();
        let find = move || state.read(|view| expiry::unavailable(view.audit_chain(), is_archived));
        if let Some((trim, latest)) = control.blocking(find).await? {
            let cutoff = control.clock().retention().await?.cutoff(period);
            if !cutoff.covers_record(trim.last, Some(latest)) {
                return Ok(Next::Idle);
            }
            if is_archived {
                events::record(control, skip_event(first, trim)).await;
            }
            self.trims = vec![trim];
            return Ok(Next::After(Duration::ZERO));
        }
        let state = control.state().clone();
        let oldest =
            control.blocking(move || state.read(|view| expiry::oldest(view.audit_chain())));
        let Some((number, at)) = oldest.await? else { return Ok(Next::After(UNTIL_CHECKPOINT)) };
        let time = control.clock().retention().await?;
        let delay = if store.is_some() { ARCHIVE_DELAY } else { DELETE_DELAY };
        if !time.cutoff(period + delay).covers_record(number, Some(at)) {
            return Ok(Next::Idle);
        }
        let (state, cutoff) = (control.state().clone(), time.cutoff(period));
        self.trims = if let Some(store) = store {
            archive_batch(&self.node, control, store, cutoff).await?
        } else {
            let select =
                move || state.read(|view| expiry::select_batch(view.audit_chain(), cutoff, None));
            control.blocking(select).await?
        };
        Ok(if self.trims.is_empty() { Next::Idle } else { Next::After(Duration::ZERO) })
    }
}

/// Explains a hole in the archives, which would otherwise look as if somebody had deleted one.
fn skip_event(first: u64, Trim { last, hash }: Trim) -> ClusterAuditEvent {
    ClusterAuditEvent {
        operation: "skip-audit",
        subject: vec![
            ("first", first.to_string()),
            ("last", last.to_string()),
            ("hash", hex(&hash.0)),
        ],
        client_ip: String::new(),
        message: format!("audit records {first} to {last} are lost, and expire without an archive"),
        error: None,
    }
}

/// Returns the records that are now in the store.
async fn archive_batch(
    node: &Arc<dyn Member>,
    control: &Control,
    store: StoreConfig,
    cutoff: Cutoff,
) -> Result<Vec<Trim>, Failure> {
    let (packer, handle) = (node.clone(), control.clone());
    let Some(Batch { trims, name, archive }) =
        control.blocking(move || pack(&*packer, &handle, cutoff)).await?
    else {
        return Ok(Vec::new());
    };
    let Archive { first, last, bytes } = archive;
    let event = ClusterAuditEvent {
        operation: ARCHIVE_OPERATION,
        subject: vec![("store", store.to_string()), ("archive", name.clone())],
        client_ip: String::new(),
        message: format!("{} archived audit records {first} to {last}", node.identity().name),
        error: None,
    };
    let config = node.config();
    control.blocking(move || store_archive(&config.node, &store, &name, &bytes)).await?;
    events::record(control, event).await;
    Ok(trims)
}

struct Batch {
    trims: Vec<Trim>,
    name: String,
    archive: Archive,
}

fn pack(node: &dyn Member, control: &Control, cutoff: Cutoff) -> Result<Option<Batch>, Failure> {
    const ACTION: &str = "cannot create an audit archive";
    control.state().read(|view| {
        let (chain, cluster) = (view.audit_chain(), &node.identity().cluster_id);
        let keys = node.keys()?;
        let writer =
            ArchiveWriter::new(cluster, &keys.audit_keys, chain.head.first, &chain.head.base);
        let mut writer = writer.context(Exit::Failed, ACTION)?;
        let trims = expiry::select_batch(chain, cutoff, Some(&mut writer))?;
        let Some(&Trim { last, hash }) = trims.last() else { return Ok(None) };
        let end = keys.audit_key.sign_checkpoint(last, hash, control.now());
        let archive = writer.finish(&end).context(Exit::Fault, ACTION)?;
        Ok(Some(Batch { trims, name: archive_name(cluster, view.state, &archive), archive }))
    })
}
