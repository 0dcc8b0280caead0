//! Names the reason why a member does not respond. In this order, it uses this node's own attempts to connect, the
//! member's notice of why it has stopped, and the probes of [`crate::jobs`].

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use conclave_raft::transport::LinkFailure;
use conclave_raft::{NodeInfo, RaftHandle};
use tokio::time::Instant;

use super::api_probe::ApiProbe;
use super::divergence::LOG_CONFLICT;
use super::host_health::{DISK_HANGS, DISK_HANGS_AFTER, disk_hanging};
use crate::admin::health::Problem;

/// Asks a member whether it can reach another. Body: that member's ID (u64, big-endian). Response: one byte, 1 if it can.
pub(crate) const SERVICE_REACH: u8 = 26;

/// How a node that cannot serve yet begins its reason.
pub(crate) const SEALED: &str = "this node is sealed";
pub(crate) const REPAIRING: &str = "this node is repairing its data";

pub(crate) const NOTICE_CHARS_MAX: usize = 2000;
/// How long a notice holds even if its member responds, so that a node that keeps restarting never looks healthy.
const NOTICE_KEPT_MIN: Duration = Duration::from_secs(10);

/// What probing a member has found.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Finding {
    /// The member with this name can reach it.
    ReachedBy(String),
    Api(ApiProbe),
}

/// By member ID.
#[derive(Default)]
pub(crate) struct Diagnoses {
    notices: Mutex<BTreeMap<u64, (String, Instant)>>,
    /// With the time since when there has been any.
    findings: Mutex<BTreeMap<u64, (Finding, Instant)>>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Diagnoses {
    pub(crate) fn record_notice(&self, member: u64, body: &[u8]) {
        let reason = String::from_utf8_lossy(body).chars().take(NOTICE_CHARS_MAX).collect();
        lock(&self.notices).insert(member, (reason, Instant::now()));
    }

    /// Forgets the notices of members that run again, or have been removed.
    pub(crate) fn retain_notices(&self, is_down: impl Fn(u64) -> bool) {
        lock(&self.notices).retain(|id, (_, at)| is_down(*id) || at.elapsed() < NOTICE_KEPT_MIN);
    }

    pub(crate) fn set_findings(&self, findings: BTreeMap<u64, Finding>) {
        let mut known = lock(&self.findings);
        let since = |id| known.get(&id).map_or_else(Instant::now, |(_, since)| *since);
        *known = findings.into_iter().map(|(id, finding)| (id, (finding, since(id)))).collect();
    }

    /// The fault for which a member has just stopped, although it responds again.
    pub(crate) fn recent_fault(&self, id: u64, name: &str) -> Option<Problem> {
        let (reason, at) = lock(&self.notices).get(&id).cloned()?;
        (reason != DISK_HANGS && at.elapsed() < NOTICE_KEPT_MIN)
            .then(|| stopped(name, &reason).on_member(name))
    }

    /// `None` if nothing more is known than that the member does not respond.
    pub(crate) fn explain(&self, raft: &RaftHandle, id: u64) -> Option<Problem> {
        let list = raft.members();
        let (member, me) = (&list.members.get(&id)?.info, list.members.get(&raft.node_id())?);
        let (finding, mut notice) =
            (lock(&self.findings).get(&id).cloned(), lock(&self.notices).get(&id).cloned());
        if let Some((_, at)) = notice.take_if(|(reason, _)| reason == DISK_HANGS)
            && at.elapsed() < NOTICE_KEPT_MIN
        {
            return Some(disk_hanging(&member.name).on_member(&member.name));
        }
        // A process that responds has been started after its notice.
        notice.take_if(|_| {
            finding.as_ref().is_some_and(|(one, _)| *one != Finding::Api(ApiProbe::Refused))
        });
        let problem = raft
            .link_failure(id)
            .and_then(|failure| of_link(&me.info.name, member, failure))
            .or_else(|| notice.map(|(reason, _)| stopped(&member.name, &reason)))
            .or_else(|| {
                let (finding, since) = finding?;
                let problem = of_finding(&me.info.name, member, finding);
                // A disk that has just begun to hang has the same symptoms.
                (problem.code != "peer-port-blocked" || since.elapsed() > DISK_HANGS_AFTER)
                    .then_some(problem)
            })?;
        Some(problem.on_member(&member.name))
    }
}

/// The leader may reach a member that cannot reach the leader.
pub(super) fn link_to_leader(raft: &RaftHandle, name: &str) -> Option<Problem> {
    let leader = raft.leader()?;
    let failure = raft.link_failure(leader)?;
    Some(of_link(name, &raft.members().members.get(&leader)?.info, failure)?.on_member(name))
}

/// The log has forked, and no majority shows which branch continues.
pub(super) fn open_conflict(raft: &RaftHandle, name: &str) -> Option<Problem> {
    let other = raft.members().members.get(&raft.conflicting_member()?)?.info.name.clone();
    let problem = Problem::critical(
        LOG_CONFLICT,
        format!(
            "Members {name} and {other} have each acknowledged changes that the other lacks, and \
             {name} has no majority. A voter was probably started from an old copy of its disk."
        ),
        "Keep all data directories. Start the voters that are down, including the one with the old \
         disk. If that is not possible, run `conclave cluster recover` on the member whose data you \
         want to keep.",
    );
    Some(problem.on_member(name))
}

/// The problem of the node `from` that cannot connect to a member.
fn of_link(from: &str, to: &NodeInfo, failure: LinkFailure) -> Option<Problem> {
    let name = &to.name;
    Some(match failure {
        LinkFailure::NoResponse => return None,
        LinkFailure::Dns(reason) => Problem::warning(
            "dns-failing",
            format!("Member {from} cannot resolve the address of member {name}: {reason}."),
            &format!(
                "Check the DNS resolver of {from}, and the DNS record of {}.",
                to.peer_address
            ),
        ),
        LinkFailure::OldDisk(_) => Problem::warning(
            "member-old-disk",
            format!(
                "Member {name} is refused because its data directory is an older copy, or that of \
                 another node."
            ),
            "Start the node with its current data directory. If that is lost, move this one aside, \
             and replace the member with `conclave cluster seed --replace`.",
        ),
        LinkFailure::Handshake(reason) => Problem::warning(
            "connection-refused",
            format!("The connection from member {from} to member {name} is refused: {reason}."),
            "Check the logs, versions and clocks of both nodes, and that the address still belongs \
             to that member.",
        ),
    })
}

fn stopped(name: &str, reason: &str) -> Problem {
    Problem::warning(
        "member-stopped",
        format!("Member {name} has stopped because of a fault: {}.", reason.trim_end_matches('.')),
        "Follow the instructions in this message. The node's log has the details.",
    )
}

fn of_finding(me: &str, member: &NodeInfo, finding: Finding) -> Problem {
    let NodeInfo { name, peer_address, api_url, .. } = member;
    let (code, condition, remedy) = match finding {
        Finding::ReachedBy(other) => (
            "link-down",
            format!("running and reachable from {other}, but not from {me}"),
            "Check the routes and firewalls between the two machines, in both directions.",
        ),
        Finding::Api(ApiProbe::Refused) => (
            "member-down",
            format!("not running: its machine refuses connections to {api_url}"),
            "Start the node. If it exits again, check its log.",
        ),
        Finding::Api(ApiProbe::Silent) => (
            "member-unresponsive",
            "not responding, although its machine accepts connections".to_owned(),
            "If the node is not just starting, check whether its process is suspended, and check \
             the machine's memory and disk.",
        ),
        Finding::Api(ApiProbe::Responds(Some(reason))) if reason.starts_with(SEALED) => (
            "member-sealed",
            format!("sealed{}", &reason[SEALED.len()..]),
            "Run `conclave cluster status` on that node for details. If it uses a passphrase, run \
             `conclave cluster unseal` there.",
        ),
        Finding::Api(ApiProbe::Responds(Some(reason))) if reason.starts_with(REPAIRING) => (
            "member-repairing",
            "repairing damaged data".to_owned(),
            "Keep the other voters running until the repair has finished, and check the node's disk.",
        ),
        Finding::Api(ApiProbe::Responds(Some(reason))) if reason == DISK_HANGS => {
            return disk_hanging(name);
        }
        Finding::Api(ApiProbe::Responds(_)) => (
            "peer-port-blocked",
            format!("responding over HTTPS, but not at its peer address {peer_address}"),
            "Allow UDP to the peer port in all firewalls and security groups, in both directions, \
             and check peer.listen and peer.advertise.",
        ),
    };
    Problem::warning(code, format!("Member {name} is {condition}."), remedy)
}
