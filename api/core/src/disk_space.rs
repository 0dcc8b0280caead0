//! Free disk space, and whether the cluster accepts writes, as reported by the node.

pub use conclave_api_types::operator::DiskSpace;

/// The state of storage, which the node updates regularly.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct StorageStatus {
    /// This node's disk.
    pub disk: DiskSpace,
    /// Why the cluster refuses client writes; `None` when it accepts them.
    pub writes_refused: Option<String>,
}
