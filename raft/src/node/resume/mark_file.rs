//! Saves a follower's mark, and decides whether the mark of the previous run allows it to serve.

use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use conclave_storage::datadir::marker::open_count;
use conclave_storage::{Datadir, LogStore, StateStore, StorageError};

use super::host::Host;
use super::mark::{Mark, Origin};
use super::suspension::Suspensions;
use crate::adapter::convert;
use crate::adapter::replay::{damaged, saved_commit_index};
use crate::node::staleness::Staleness;
use crate::transport::members::MemberList;

const FILE: &str = "last-sync";
const BYTES_MAX: usize = 1024;

/// Why a mark cannot be used or saved.
#[derive(Debug, thiserror::Error)]
pub(crate) enum MarkError {
    #[error("the {FILE} file does not exist")]
    Missing,
    #[error("the {FILE} file is corrupt")]
    Corrupt,
    #[error("the {FILE} file was restored from a copy, or the previous run did not update it")]
    OtherOrigin,
    #[error("the system clock was set back, or the data directory was moved to another machine")]
    Clock,
    #[error("the log is missing entries that this node may have served")]
    Behind,
    #[error("this node is no longer a follower in the cluster")]
    NotAFollower,
    #[error("the staleness of {} seconds exceeds reads.max_staleness_s", .0.as_secs())]
    TooStale(Duration),
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error(transparent)]
    Host(#[from] std::io::Error),
}

/// The file in which a follower keeps its mark. All methods block on the disk.
pub struct MarkFile {
    datadir: Datadir,
    host: Arc<dyn Host>,
    run: u64,
    staleness_max: Duration,
    /// The mark of the previous run, advanced to the start of this one.
    inherited: Option<Mark>,
    /// Also held during a write, so that none can undo a revocation.
    is_revoked: Mutex<bool>,
}

impl MarkFile {
    /// Takes over the mark of the previous run. Call it right after opening the log: a run that ends in between
    /// invalidates the mark.
    pub fn open(
        datadir: &Datadir,
        log: &LogStore,
        host: Arc<dyn Host>,
        staleness_max: Duration,
    ) -> Self {
        let mut file = Self {
            datadir: datadir.clone(),
            host,
            run: open_count(log.generation()),
            staleness_max,
            inherited: None,
            is_revoked: Mutex::new(false),
        };
        file.inherited = file.take_over().inspect_err(log_refusal).ok();
        file
    }

    fn take_over(&self) -> Result<Mark, MarkError> {
        let bytes = self.datadir.disk().read_file(&self.path(), BYTES_MAX)?;
        let (mark, origin) =
            Mark::decode(&bytes.ok_or(MarkError::Missing)?).ok_or(MarkError::Corrupt)?;
        // A run in between may have been an earlier release, which does not sync the commit index.
        if origin != (Origin { run: self.run - 1, file_id: self.host.file_id(&self.path())? }) {
            return Err(MarkError::OtherOrigin);
        }
        let mark = self.advance(&mark)?;
        self.write(&mark)?;
        Ok(mark)
    }

    /// The staleness with which the follower resumes, once its log is replayed; `None` if it must wait for a leader.
    pub(crate) fn resume(&self, node: u64, log: &LogStore, state: &StateStore) -> Option<Duration> {
        let checked = self.check(self.inherited.as_ref()?, node, log, state);
        let staleness = checked.inspect_err(log_refusal).ok()?;
        tracing::info!(staleness_s = staleness.as_secs(), "follower.resumed");
        Some(staleness)
    }

    fn check(
        &self,
        mark: &Mark,
        node: u64,
        log: &LogStore,
        state: &StateStore,
    ) -> Result<Duration, MarkError> {
        let required = mark.applied.max(saved_commit_index(log)?);
        let applied = state.applied().filter(|applied| applied.index >= required);
        let members =
            convert::decode_stored_membership(&applied.ok_or(MarkError::Behind)?.membership);
        let list = MemberList::from_engine(&members.map_err(|error| damaged(&error))?);
        if list.members.get(&node).is_none_or(|member| member.voter) {
            return Err(MarkError::NotAFollower);
        }
        let staleness = self.advance(mark)?.staleness;
        if staleness > self.staleness_max {
            return Err(MarkError::TooStale(staleness));
        }
        Ok(staleness)
    }

    /// Saves the current staleness, if it is known.
    pub(crate) fn save(
        &self,
        staleness: &Staleness,
        suspensions: &Suspensions,
        state: &StateStore,
    ) -> Result<(), MarkError> {
        if let Some(mark) = &self.inherited {
            // The wall clock may have been behind after a boot, and been corrected since.
            staleness.raise_inherited(self.advance(mark)?.staleness);
        }
        // In this order, a delay between the readings errs on the safe side.
        let at = suspensions.check(&*self.host)?;
        let age = staleness.age_by(|start| suspensions.longest_time_since(start));
        let Some(staleness) = age else { return Ok(()) };
        self.write(&Mark { applied: state.applied_index(), staleness, at })
    }

    /// Deletes the mark, and saves no other in this run.
    pub(crate) fn revoke(&self) -> Result<(), StorageError> {
        let mut is_revoked = self.is_revoked.lock().unwrap_or_else(PoisonError::into_inner);
        if std::mem::replace(&mut *is_revoked, true) {
            return Ok(());
        }
        self.datadir.disk().remove(&self.path())?;
        self.datadir.disk().sync_dir(self.datadir.root())
    }

    fn advance(&self, mark: &Mark) -> Result<Mark, MarkError> {
        mark.advanced_to(self.host.now()?).ok_or(MarkError::Clock)
    }

    /// Each mark gets a new file, so that an older mark that is copied over it has the wrong file ID.
    fn write(&self, mark: &Mark) -> Result<(), MarkError> {
        let is_revoked = self.is_revoked.lock().unwrap_or_else(PoisonError::into_inner);
        if *is_revoked {
            return Ok(());
        }
        let (disk, scratch) = (self.datadir.disk(), self.path().with_extension("tmp"));
        disk.remove(&scratch)?;
        drop(disk.open_or_create_file(&scratch)?);
        let origin = Origin { run: self.run, file_id: self.host.file_id(&scratch)? };
        disk.write_new(&scratch, &mark.encode(&origin))?;
        disk.rename(&scratch, &self.path())?;
        Ok(disk.sync_dir(self.datadir.root())?)
    }

    fn path(&self) -> PathBuf {
        self.datadir.root().join(FILE)
    }
}

fn log_refusal(reason: &MarkError) {
    tracing::info!(%reason, "follower.waiting_for_leader");
}
