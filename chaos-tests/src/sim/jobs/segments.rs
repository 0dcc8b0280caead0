//! Damages the files of audit segments, and checks that no member returns wrong records, and that none are lost.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::ops::ControlFlow;

use conclave_domain::model::records::Digest;
use conclave_storage::{StateStore, StorageError};

use super::cluster::Cluster;
use crate::rng::Rng;

pub(super) const AUDIT_CHAIN: &str = "J4 no audit record is lost or omitted";

#[derive(Default)]
pub(super) struct KnownRecords {
    /// Of the records that any member has returned.
    hashes: RefCell<BTreeMap<u64, Digest>>,
    /// The first record that no member has deleted. Before it, a crash can bring back records without their files.
    first: Cell<u64>,
    /// The members that had all records and were not damaged since, with the number of their snapshot installations.
    complete: RefCell<BTreeMap<u64, u64>>,
}

impl KnownRecords {
    /// Reads the chain of each member. It must be called before each crash.
    pub(super) fn check(&self, cluster: &Cluster) {
        for process in cluster.processes() {
            let first = process.control.state().read(|view| view.state.audit_head().first);
            self.first.set(self.first.get().max(first));
        }
        let mut lacking: BTreeMap<u64, usize> = BTreeMap::new();
        for process in cluster.processes() {
            let (id, state) = (process.control.node_id(), process.control.state());
            let installations = state.fail_points().hits("snapshot.install.before");
            match self.read(state) {
                Ok(missing) if missing.is_empty() => {
                    self.complete.borrow_mut().insert(id, installations);
                }
                Ok(missing) => {
                    cluster.findings.count("reads of missing segments", true);
                    if self.complete.borrow().get(&id) == Some(&installations) {
                        let detail = format!("node {id} has lost record {}", missing[0]);
                        cluster.findings.report(AUDIT_CHAIN, detail);
                    }
                    for number in missing {
                        *lacking.entry(number).or_default() += 1;
                    }
                }
                Err(detail) => cluster.findings.report(AUDIT_CHAIN, detail),
            }
        }
        let members = cluster.installations.len();
        if let Some((number, _)) = lacking.into_iter().find(|(_, count)| *count == members) {
            cluster.findings.report(AUDIT_CHAIN, format!("no member has record {number}"));
        }
    }

    /// Returns the records that the member reports as missing.
    fn read(&self, state: &StateStore) -> Result<Vec<u64>, String> {
        let (version, mut known, mut missing) =
            (state.current(), self.hashes.borrow_mut(), Vec::new());
        let view = version.view();
        let chain = view.audit_chain();
        let mut next = self.first.get().max(chain.head.first);
        loop {
            let result = chain.for_each(next, |number, record| {
                if number != next || *known.entry(number).or_insert(record.hash) != record.hash {
                    return ControlFlow::Break(());
                }
                next += 1;
                ControlFlow::Continue(())
            });
            match result {
                Ok(()) if next > chain.head.last => return Ok(missing),
                Ok(()) => return Err(format!("record {next} was omitted or altered")),
                Err(StorageError::AuditRecordsMissing { last, .. }) => {
                    missing.extend(next..=last);
                    next = last + 1;
                }
                Err(error) => return Err(error.to_string()),
            }
        }
    }
}

/// Deletes or truncates one member's file of a segment that all members have.
pub(super) fn damage(cluster: &Cluster, known: &KnownRecords, rng: &mut Rng) -> Option<()> {
    let (ids, all): (Vec<_>, Vec<_>) = cluster
        .processes()
        .map(|process| (process.control.node_id(), process.control.state().clone()))
        .unzip();
    if all.len() < cluster.installations.len().max(2) {
        return None;
    }
    let newest = |state: &StateStore| {
        state.read(|view| {
            let chain = view.audit_chain();
            let segment = chain.sealed_segment(chain.sealed_end().ok()? - 1).ok()?;
            (chain.verify_sealed().ok()? == 0).then_some(segment)
        })
    };
    let segment = newest(&all[0])?;
    all.iter().all(|state| newest(state) == Some(segment)).then_some(())?;
    let victim = rng.index(all.len());
    known.complete.borrow_mut().remove(&ids[victim]);
    let datadir = all[victim].datadir();
    let (disk, groups) = (datadir.disk(), datadir.segments_dir());
    let group = groups.join(disk.list_dir(&groups).ok()?.first()?);
    let names = disk.list_dir(&group).ok()?;
    let name = names.iter().find(|name| name.starts_with(&format!("{:020}", segment.last)))?;
    cluster.findings.count("damaged segments", true);
    if rng.chance(500) {
        disk.remove(&group.join(name)).ok()
    } else {
        // Unless it is synced, the simulated disk can apply this change to the replacement of the file.
        let file = disk.open_file(&group.join(name)).ok()??;
        file.set_len(rng.below(1_000)).and_then(|()| file.sync()).ok()
    }
}
