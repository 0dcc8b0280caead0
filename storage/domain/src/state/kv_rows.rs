//! Finds changes to KV paths and mounts.

use std::ptr::from_ref;

use crate::model::kv::{KvHistory, KvLifecycle, KvPath, KvSettings};
use crate::types::id::ResourceId;
use crate::types::persistent::Map;

/// The rows of paths and mounts at one moment. The history has no events for them, so a reader finds changes by comparing.
#[derive(Debug, Clone, Default)]
pub struct KvRows {
    pub(super) changes: u64,
    pub(super) histories: Map<KvPath, KvHistory>,
    pub(super) lifecycles: Map<KvPath, KvLifecycle>,
    pub(super) configs: Map<ResourceId, KvSettings>,
}

impl KvRows {
    /// Whether all mounts have the same settings in both.
    pub fn has_same_mounts(&self, other: &Self) -> bool {
        self.configs.iter().eq(other.configs.iter())
    }

    /// Whether the rows of a path have been written between the two.
    pub fn differs(&self, other: &Self, path: &KvPath) -> bool {
        self.histories.get(path).map(from_ref) != other.histories.get(path).map(from_ref)
            || self.lifecycles.get(path).map(from_ref) != other.lifecycles.get(path).map(from_ref)
    }
}
