//! The entries that a node is about to lose to a new timeline.

use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;

use super::lineage::TimelineId;

/// The part of this node's data that the new timeline may lack. The state does not change while it is being saved.
#[derive(Debug, Clone)]
pub struct LostEntries {
    /// The new timeline.
    pub timeline: TimelineId,
    /// Both timelines have every committed entry up to this index. The new one may also have some later entries.
    pub common: u64,
    /// The last entry in this node's state. Entries up to it were committed.
    pub applied: u64,
    /// The last entry that is no longer in the log.
    pub purged: u64,
    /// The commands in the log after `common` and up to `applied`, with their indexes.
    pub committed: Vec<(u64, Bytes)>,
    /// The later commands in the log, with their indexes. It is not known whether they were committed.
    pub undecided: Vec<(u64, Bytes)>,
}

/// Saves lost entries durably. It is called again after an error or a restart; until it succeeds, the node is fenced.
pub type SaveLostEntries =
    Arc<dyn Fn(LostEntries) -> BoxFuture<'static, Result<(), String>> + Send + Sync>;
