//! The health problems that only a cluster with sites can have.

use std::time::Duration;

use conclave_domain::model::site::Sites;
use conclave_raft::RaftHandle;
use conclave_raft::sites::Stray;
use conclave_raft::timeline::Phase;

use super::monitor::{Observation, Observations};
use crate::admin::health::Problem;

/// A healthy passive site is behind by little more than a round trip.
const STALENESS_MAX: Duration = Duration::from_secs(10);
/// A switch normally takes a few seconds.
const SWITCH_MAX: Duration = Duration::from_secs(30);

/// Why this node takes no part in a timeline. Everything else that it knows may then be outdated.
pub(crate) fn phase_problem(phase: Phase) -> Option<Problem> {
    Some(match phase {
        Phase::Current => return None,
        Phase::Promised | Phase::Founding => Problem::critical(
            "promotion-unfinished",
            "This node is waiting for a site promotion to finish.",
            "Run `conclave cluster site status`. If the promotion was interrupted, start all voters of this \
             site and run `conclave cluster site promote` again.",
        ),
        Phase::Replaced | Phase::Rejoining => Problem::critical(
            "fenced",
            "This node is fenced until it has received the data of the promoted site.",
            "The node rejoins automatically. If it does not, check its log, its free disk space and \
             its connection to the active site.",
        ),
        Phase::Retired => Problem::critical(
            "cluster-replaced",
            "This node is fenced because a recovery has replaced its cluster.",
            "Stop the node, move its data directory aside, and join the new cluster with a seed. If \
             the recovery was a mistake, see `conclave cluster unfence --help`.",
        ),
    })
}

pub(crate) fn conflict(raft: &RaftHandle) -> Option<Problem> {
    raft.timeline_conflict().map(|_| {
        Problem::critical(
            "site-conflict",
            "Both sites were promoted independently, so writes are suspended.",
            "Run `conclave cluster site status` at both sites, and decide which one to keep. Back up the \
             other site, and then stop and replace its nodes.",
        )
    })
}

/// The text is the same on every member that sees the node, so that it is reported once.
pub(crate) fn stray(Stray { id, name, address, is_fenced }: Stray) -> Problem {
    let at = address.map_or_default(|address| format!(" at {address}"));
    let node = if name.is_empty() { "A node".to_owned() } else { format!("Node {name}") };
    let condition = if is_fenced {
        "It is fenced, and cannot rejoin because it is not a member."
    } else {
        "It is not fenced, and may be serving outdated secrets and accepting writes."
    };
    Problem::critical(
        "old-timeline-node",
        format!(
            "{node} (ID {id}){at} is still running with the data of another timeline. {condition}"
        ),
        "Stop that node, and remove it from your load balancers. To use the machine again, move its \
         data directory aside and join with a new seed.",
    )
}

/// The problems that the leader reports to all members.
pub(crate) fn leader_problems(
    raft: &RaftHandle,
    sites: &Sites,
    observations: &Observations,
) -> Vec<Problem> {
    let is_reachable = |voter| observations.get(&voter).is_some_and(Observation::is_reachable);
    let problems = [
        conflict(raft).or_else(|| raft.are_writes_suspended().then(lease_expired)),
        raft.passive_site_staleness().and_then(|age| passive_site(sites, age, is_reachable)),
        raft.site_switch_age().and_then(|age| stuck_switch(&sites.active, age)),
    ];
    problems.into_iter().flatten().collect()
}

fn lease_expired() -> Problem {
    Problem::critical(
        "writes-suspended",
        "Writes are suspended because the site lease has expired.",
        "Restore the connection to the passive site. If that site is down and will not be promoted, \
         run `conclave cluster site lease 0`.",
    )
}

fn passive_site(
    sites: &Sites,
    staleness: Duration,
    is_reachable: impl Fn(u64) -> bool,
) -> Option<Problem> {
    let site = sites.names().into_iter().find(|site| *site != sites.active)?;
    if !sites.has_majority(site, is_reachable) {
        return Some(Problem::warning(
            "passive-site-down",
            format!("The leader cannot reach a majority of the voters of passive site {site}."),
            "Start and unseal the site's nodes, and check the network between the sites.",
        ));
    }
    (staleness > STALENESS_MAX).then(|| {
        Problem::warning(
            "passive-site-behind",
            format!("Passive site {site} is at least {} seconds behind.", staleness.as_secs()),
            "Run `conclave cluster site status`. If the site does not catch up, check its disks and the \
             network between the sites.",
        )
    })
}

fn stuck_switch(site: &str, age: Duration) -> Option<Problem> {
    (age > SWITCH_MAX).then(|| {
        Problem::warning(
            "site-switch-stuck",
            format!("The switch to site {site} has not finished after {} seconds.", age.as_secs()),
            "Start the voters of that site. To cancel the switch, run `conclave cluster site switch` with \
             the name of the previous site.",
        )
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn passive_site_is_down_without_a_majority_and_otherwise_behind_if_stale() {
        let sites = Sites {
            active: "a".to_owned(),
            voters: (1..).zip(["a", "b", "b", "b"].map(str::to_owned)).collect(),
            seeds: BTreeMap::new(),
            lease_s: 0,
            is_lease_suspended: false,
            promotion: None,
        };
        let check = |staleness, last_up| passive_site(&sites, staleness, |voter| voter <= last_up);
        assert_eq!(check(STALENESS_MAX, 3), None);
        assert_eq!(check(STALENESS_MAX * 2, 3).unwrap().code, "passive-site-behind");
        assert_eq!(check(STALENESS_MAX * 2, 2).unwrap().code, "passive-site-down");
    }

    #[test]
    fn switch_is_a_problem_only_after_its_time_limit() {
        assert_eq!(stuck_switch("b", SWITCH_MAX), None);
        assert_eq!(stuck_switch("b", SWITCH_MAX * 2).unwrap().code, "site-switch-stuck");
    }
}
