//! Keeps an edge from going back in time, and so from undoing a revocation. The nodes of a cluster that a restore has
//! replaced may still run, and a follower that is cut off still accepts a revoked edge.

use std::collections::BTreeSet;
use std::path::Path;

use conclave_common::exit::{Context, Exit, Failure};
use serde::{Deserialize, Serialize};

use crate::data_dir::replace_file;

const FILE: &str = "edge-progress.json";

/// Timelines are named as in the header `X-Conclave-Cluster`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Progress {
    timeline: Option<String>,
    left: BTreeSet<String>,
    /// The log index at which the edge was refused, until it is accepted again.
    refused_at: Option<u64>,
}

impl Progress {
    pub(super) fn load(data: &Path) -> Result<Self, Failure> {
        let path = data.join(FILE);
        match std::fs::read(&path) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(Self::default()),
            read => serde_json::from_slice(&read.context(Exit::Fault, path.display())?)
                .context(Exit::Fault, format_args!("{} is damaged; delete it", path.display())),
        }
    }

    pub(super) fn save(&self, data: &Path) -> Result<(), Failure> {
        replace_file(&data.join(FILE), &serde_json::to_vec(self).context(Exit::Fault, FILE)?)
    }

    pub(super) fn has_left(&self, timeline: &str) -> bool {
        self.left.contains(timeline)
    }

    /// Notes that the edge has a copy from a timeline.
    pub(super) fn enter(&mut self, timeline: &str) {
        if !self.has_left(timeline) && self.timeline.as_deref() != Some(timeline) {
            self.left.extend(self.timeline.replace(timeline.to_owned()));
            self.refused_at = None;
        }
    }

    pub(super) fn note_refusal(&mut self, timeline: &str, index: u64) {
        self.enter(timeline);
        self.refused_at.get_or_insert(index);
    }

    pub(super) const fn note_acceptance(&mut self) {
        self.refused_at = None;
    }

    /// The timeline and index that a member must have reached, if the edge was refused.
    pub(super) fn refusal(&self) -> Option<(String, u64)> {
        self.timeline.clone().zip(self.refused_at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replaced_timeline_and_refusal_are_remembered_across_a_restart() {
        let data = tempfile::tempdir().unwrap();
        let mut progress = Progress::load(data.path()).unwrap();
        progress.enter("old");
        progress.note_refusal("new", 7);
        progress.save(data.path()).unwrap();
        let mut progress = Progress::load(data.path()).unwrap();
        progress.enter("old");
        assert!(progress.has_left("old") && !progress.has_left("new"));
        assert_eq!(progress.refusal(), Some(("new".to_owned(), 7)));
        progress.note_acceptance();
        assert_eq!(progress.refusal(), None);
    }
}
