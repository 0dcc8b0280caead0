//! Accounts for each acknowledged write at the end of a run.

use std::collections::BTreeMap;
use std::sync::PoisonError;

use conclave_raft::INDEX_GAP;

use super::cluster::{Cluster, Founded, Site, values};
use super::invariants::{FENCE, LOSS, SUCCESSION};
use crate::sim::client::Acknowledged;

pub(super) fn check(cluster: &Cluster, has_converged: bool) {
    let writes = cluster.simulation.acknowledged.borrow();
    let mut versions = BTreeMap::new();
    for write in writes.iter() {
        if let Some(other) = versions.insert((write.timeline, &write.secret, write.version), write)
        {
            cluster.findings.report(LOSS, format!("{write:?} has the version of {other:?}"));
        }
    }
    for (id, later) in cluster.timelines.borrow().iter() {
        cluster.findings.count("timelines founded", true);
        let first = writes.iter().find(|write| write.timeline == *id);
        for write in writes.iter().filter(|write| write.timeline.number < id.number) {
            check_inherited(cluster, write, later);
            if let Some(first) = first {
                check_lease(cluster, write, first);
            }
        }
    }
    // In a conflict, both sides keep their data.
    if has_converged {
        check_kept_or_listed(cluster, &writes);
    }
}

fn check_inherited(cluster: &Cluster, write: &Acknowledged, later: &Founded) {
    let (Some(inherited), id) = (&later.inherited, later.timeline.id) else { return };
    let (timelines, number) = (cluster.timelines.borrow(), write.timeline.number);
    let mut since =
        timelines.values().filter(|other| (number..=id.number).contains(&other.timeline.id.number));
    let is_own = (number > 0 || later.site == Site::A)
        && since.all(|other| other.site == later.site)
        && !cluster.switched.borrow().contains(&write.timeline);
    // An index identifies its timeline unless both sites have used the same number.
    let is_printed = timelines.keys().filter(|other| other.number == number).count() <= 1
        && cluster
            .printed
            .borrow()
            .get(&id)
            .is_some_and(|index| index / INDEX_GAP == number && write.index <= *index);
    for (applies, invariant, situation) in [
        (is_own, SUCCESSION, "writes that a repeated promotion must keep"),
        (is_printed, LOSS, "writes up to the printed index"),
    ] {
        cluster.findings.count(situation, applies);
        if applies && !inherited.contains(&write.value) {
            cluster.findings.report(invariant, format!("timeline {} lacks {write:?}", id.number));
        }
    }
}

/// `first` is the first write of a later timeline.
fn check_lease(cluster: &Cluster, write: &Acknowledged, first: &Acknowledged) {
    let is_late = write.at_ms > first.at_ms;
    cluster.findings.count("writes under a lease before a promotion", write.is_leased);
    cluster.findings.count("writes of a second writer without a lease", is_late);
    if is_late && write.is_leased {
        cluster.findings.report(FENCE, format!("{write:?} was acknowledged after {first:?}"));
    }
}

fn check_kept_or_listed(cluster: &Cluster, writes: &[Acknowledged]) {
    let Some(node) = cluster.node(0) else { return };
    let kept = values(&node.state, &cluster.variables);
    let lists = cluster.lost.lock().unwrap_or_else(PoisonError::into_inner);
    for write in writes.iter().filter(|write| !kept.contains(&write.value)) {
        cluster.findings.count("lost writes", true);
        if !lists.iter().any(|list| write.index > list.common && list.values.contains(&write.value))
        {
            cluster.findings.report(LOSS, format!("{write:?} is neither kept nor listed as lost"));
        }
    }
}
