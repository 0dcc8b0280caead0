//! Finds the problems behind the verdict of `cluster status`. Those that only the leader can know come from
//! `jobs::monitor::leader_problems`. Several accounts may read the texts, so they name nothing in an account.

use std::time::Duration;

use conclave_api_core::outage::Outage;
use conclave_common::clock::format_time;
use conclave_common::exit::Failure;
use conclave_domain::state::State;
use conclave_domain::types::time::Timestamp;

use crate::admin::cluster_history::ClusterHistory;
use crate::admin::health::Problem;
use crate::admin::protocol::{
    AdminStatus, BackupStatus, ClusterCertificates, MemberReport, MemberStatus,
};
use crate::cluster::divergence::{LOG_CONFLICT, MEMBER_DIVERGED};
use crate::cluster::host_health::DISK_HANGS;
use crate::cluster::monitor::{Observations, stale_member};
use crate::cluster::site_health;
use crate::cluster_ca::plan;
use crate::edge_status;
use crate::running_node::RunningNode;

/// Well above the entries that are in flight on a busy cluster.
const LAG_MAX: u64 = 10_000;
/// A member that has died is not mistaken for one that still reports.
const STALE_REPORT_MS_MAX: u64 = 2_500;
/// A rolling restart of five voters can cause this many elections.
const ELECTIONS_MAX: usize = 5;
const ELECTION_WINDOW_MINUTES: u64 = 15;

pub(super) fn problems(
    node: &RunningNode,
    status: &AdminStatus,
    observations: &Observations,
    inventory: Result<ClusterCertificates, Failure>,
) -> Vec<Problem> {
    // Everything else that a removed node knows is outdated.
    if Outage::of(&node.core.raft) == Some(Outage::Removed) {
        return vec![Problem::critical(
            "removed",
            "This node has been removed from the cluster.",
            "Stop the node. To use it again, move its data directory aside and join with a new seed.",
        ).on_member(&node.identity.name)];
    }
    let mut problems = Vec::from_iter(site_health::conflict(&node.core.raft));
    if let Some(problem) = site_health::phase_problem(node.core.raft.timeline_phase()) {
        problems.push(problem.on_member(&node.identity.name));
        return problems;
    }
    problems.extend(status.sealed_reason.as_deref().map(Problem::sealed));
    problems.extend(leadership(status));
    problems.extend(status.writes_refused.as_deref().map(writes_refused));
    let divergence = node.core.peer_service.divergence.problems();
    // A diverged member is also unreachable, but starting it would not help.
    let others = status.members.iter().filter(|one| {
        !divergence.iter().any(|it| {
            [MEMBER_DIVERGED, LOG_CONFLICT].contains(&&*it.code)
                && it.member.as_ref() == Some(&one.name)
        })
    });
    problems.extend(others.filter_map(|one| {
        let diagnosis = observations.get(&one.id).and_then(|observed| observed.diagnosis.clone());
        diagnosis
            .map(|problem| problem.on_member(&one.name))
            .or_else(|| member(one, status.leader.is_some()))
    }));
    problems.extend(divergence);
    // The last report of an unreachable member may be outdated.
    let reachable = status.members.iter().filter(|one| one.reachable == Some(true));
    problems.extend(
        reachable.filter_map(|one| Some(backups(&one.name, one.backup.as_ref()?))).flatten(),
    );
    problems.extend(frequent_elections(&node.cluster_monitor.history(), node.core.control.now()));
    problems.extend(invalid_ca(node));
    problems.extend(certificates_and_clocks(inventory));
    problems.extend(node.core.state.read(|view| issuance(view.state)));
    problems.extend(node.core.state.read(|view| key_rotation(view.state)));
    problems.extend(clock_behind(node));
    problems.extend(retention_lag(node, status));
    problems.extend(manual_renewal(status));
    problems.extend(edge_status::problems(&status.edges));
    problems
}

fn invalid_ca(node: &RunningNode) -> Option<Problem> {
    let now = node.core.control.now();
    node.core.state.read(|view| plan::needs_new_root(view.state, now)).then(|| {
        Problem::critical(
            "ca-invalid",
            "The cluster's CA has expired or is not yet valid, so clients cannot connect.",
            "If the clocks are right, run `conclave cluster cert rotate-ca --activate` and give \
             clients the new root certificate. Start all members first: after five minutes, those \
             that are down may have to join again with a new seed.",
        )
    })
}

/// Such a node cannot connect to the others, so the problems that follow from it would hide the cause.
fn clock_behind(node: &RunningNode) -> Option<Problem> {
    let (clock, name) = (node.core.control.clock(), &node.identity.name);
    let reached = format_time(clock.time_ahead_of_local_clock()?);
    let message = format!(
        "The clock of member {name} shows {}, but the cluster has already reached {reached}.",
        format_time(clock.local_time())
    );
    let remedy = "Correct the clock before you act on any other problem. If all clocks are right, \
                  run `conclave cluster confirm-time DATE` with today's date.";
    Some(Problem::critical("clock-behind", message, remedy).on_member(name))
}

fn retention_lag(node: &RunningNode, status: &AdminStatus) -> Option<Problem> {
    let hours = status.retention_lag_s? / 3600;
    node.core.control.clock().is_retention_lagging().then(|| {
        Problem::warning(
            "retention-lagging",
            format!(
                "The retention time is {} days and {} hours behind the clocks, so expired data is \
                 deleted that much later.",
                hours / 24,
                hours % 24
            ),
            "If the clocks are wrong, correct them. If they are right, run \
             `conclave cluster confirm-time DATE` with today's date. If the cluster was switched \
             off for that long, add `--after-downtime` to permanently delete what has expired since.",
        )
    })
}

fn manual_renewal(status: &AdminStatus) -> Option<Problem> {
    let first = status.expiring.iter().map(|one| &one.expires_at).min()?;
    Some(Problem::warning(
        "manual-renewal",
        format!("A certificate that Conclave cannot renew has the expiry date {first}."),
        "Replace each certificate that `conclave cluster status --config FILE` lists as `expires`.",
    ))
}

fn leadership(status: &AdminStatus) -> Option<Problem> {
    if status.leader.is_none() {
        let has_passive_site =
            status.members.iter().any(|one| one.site.is_some() && one.site != status.active_site);
        let command = if has_passive_site { "site promote" } else { "cluster recover" };
        return Some(Problem::critical(
            "no-leader",
            "The cluster has no leader, or this node cannot reach it.",
            &format!(
                "Start and unseal a majority of the voters, and check the network. If the other \
                 members have a leader, check that they still list this node as a member. If the \
                 majority is permanently lost, see `conclave {command} --help`."
            ),
        ));
    }
    status.members.iter().any(|member| member.reachable.is_none()).then(|| {
        Problem::warning(
            "members-unknown",
            "The leader did not report the state of every member.",
            "Try again, or run `conclave cluster status` on the leader.",
        )
    })
}

fn frequent_elections(history: &ClusterHistory, now: Timestamp) -> Option<Problem> {
    let since = format_time(now.before(Duration::from_mins(ELECTION_WINDOW_MINUTES)));
    let count = history.elections.iter().filter(|election| election.at >= since).count();
    (count > ELECTIONS_MAX).then(|| {
        Problem::warning(
            "frequent-elections",
            format!(
                "{count} leader elections occurred in the last {ELECTION_WINDOW_MINUTES} minutes."
            ),
            "Check the voters for restarts, CPU overload, slow disks and packet loss. Run \
             `conclave cluster history` to list the elections.",
        )
    })
}

fn writes_refused(reason: &str) -> Problem {
    Problem::critical(
        "writes-refused",
        format!("The cluster is rejecting writes: {reason}."),
        "Free up or add disk space on the affected members.",
    )
}

/// The most important problem of a member. Without a leader no voter is ready, which is reported only once.
fn member(member: &MemberStatus, has_leader: bool) -> Option<Problem> {
    let obstacle = member.seen.as_ref().and_then(|report| report.obstacle.as_ref());
    let is_reporting =
        |report: &MemberReport| report.level > 0 && report.silent_ms < STALE_REPORT_MS_MAX;
    if !member.reachable? && member.seen.as_ref().is_some_and(is_reporting) {
        return Some(stale_member(&member.name));
    }
    let (code, condition, remedy) = if !member.reachable? {
        (
            "member-unreachable",
            "unreachable".to_owned(),
            "Check that its machine is running and connected to the network. Run `conclave cluster \
             remove` only if it will never return, because a removed node cannot rejoin or report \
             the changes that a promotion has lost.",
        )
    } else if let Some(reason) = obstacle.filter(|reason| has_leader && *reason != DISK_HANGS) {
        (
            "member-not-ready",
            format!("not ready: {reason}"),
            "Check the node's log. If the node is drained, run `conclave cluster drain --undo` on it.",
        )
    } else if member.disk.is_some_and(|disk| disk.is_low) {
        ("disk-low", "low on disk space".to_owned(), "Free up or add disk space on the node.")
    } else {
        let lag = member.lag.filter(|lag| *lag > LAG_MAX)?;
        (
            "member-lagging",
            format!("{lag} log entries behind the leader"),
            "If the lag does not decrease, check the node's disk and network connection.",
        )
    };
    let message = format!("Member {} is {condition}.", member.name);
    Some(Problem::warning(code, message, remedy).on_member(&member.name))
}

fn backups(member: &str, status: &BackupStatus) -> Vec<Problem> {
    let failing = status.error.as_ref().map(|error| {
        Problem::warning(
            "backup-failing",
            format!("Scheduled backups are failing on member {member}: {error}."),
            "Fix the cause, and then run `conclave backup create --store` on that member.",
        )
    });
    let overdue = status.is_overdue.then(|| {
        Problem::warning(
            "backup-overdue",
            format!(
                "Member {member} has found no verified backup for more than two backup intervals."
            ),
            "Run `conclave backup create --store` on that member, and check its log.",
        )
    });
    let other = status.warning.as_ref().map(|warning| {
        Problem::warning(
            "backup-warning",
            format!("Member {member} reports a problem with stored backups: {warning}."),
            "Check that all members use the same backup key, that the store allows deletion, and \
             that the member has enough disk space.",
        )
    });
    [failing, overdue, other].into_iter().flatten().map(|one| one.on_member(member)).collect()
}

fn certificates_and_clocks(inventory: Result<ClusterCertificates, Failure>) -> Vec<Problem> {
    let warning = |message| {
        Problem::warning("certificate", message, "Run `conclave cluster cert list` for details.")
    };
    let ClusterCertificates { certificates, clocks } = match inventory {
        Ok(inventory) => inventory,
        Err(failure) => return vec![warning(format!("The certificate check failed: {failure}."))],
    };
    let certificates = certificates.iter().filter_map(|certificate| {
        let condition = match certificate.state.as_str() {
            "Expired" => "has expired",
            "Expiring" => "is due for renewal",
            "Failed" => "is in the Failed state",
            _ => return None,
        };
        Some(warning(format!("Certificate {} {condition}.", certificate.name)))
    });
    let clocks = clocks.iter().map(|clock| {
        let seconds = clock.seconds_ahead.unsigned_abs();
        Problem::warning(
            "clock-offset",
            format!("The clock of member {} is off by {seconds} seconds.", clock.node),
            "Check time synchronization on the node.",
        )
        .on_member(&clock.node)
    });
    certificates.chain(clocks).collect()
}

fn issuance(state: &State) -> Option<Problem> {
    state.service_cas().declarations().any(|(_, one)| one.failure.is_some()).then(|| {
        Problem::warning(
            "issuance-failing",
            "At least one policy-managed certificate cannot be issued.",
            "Run `conclave cert issued --state Failed` to see the affected certificates.",
        )
    })
}

fn key_rotation(state: &State) -> Option<Problem> {
    state.compromise()?.completed_at.is_none().then(|| {
        Problem::warning(
            "key-rotation-unfinished",
            "The key rotation started by `conclave cluster keys rotate-all` has not finished.",
            "Run `conclave cluster keys status` on the leader to see the remaining steps.",
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admin::cluster_history::Election;

    #[test]
    fn six_elections_are_a_warning_until_the_first_leaves_the_window() {
        let minute = |count| Timestamp(0).after(Duration::from_mins(60 + count));
        let mut history = ClusterHistory::default();
        for term in 0..6 {
            assert_eq!(frequent_elections(&history, minute(term)), None);
            let at = format_time(minute(term));
            history.add_election(Election { at, term, leader: "n1".to_owned() });
        }
        assert_eq!(frequent_elections(&history, minute(15)).unwrap().code, "frequent-elections");
        assert_eq!(frequent_elections(&history, minute(16)), None);
    }

    #[test]
    fn each_backup_condition_has_its_own_code() {
        let codes = |status| -> Vec<_> {
            backups("n1", &status).into_iter().map(|problem| problem.code).collect()
        };
        let (healthy, denied) = (BackupStatus::default, || Some("access denied".to_owned()));
        assert!(codes(healthy()).is_empty());
        assert_eq!(codes(BackupStatus { error: denied(), ..healthy() }), ["backup-failing"]);
        assert_eq!(codes(BackupStatus { is_overdue: true, ..healthy() }), ["backup-overdue"]);
        assert_eq!(codes(BackupStatus { warning: denied(), ..healthy() }), ["backup-warning"]);
    }
}
