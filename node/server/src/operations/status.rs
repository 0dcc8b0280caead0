//! The status of a node and its cluster, as `conclave cluster status` shows it.

use super::call::{Call, Outcome, Perform};
use super::{authenticator_advice, vault_advice};
use std::time::Duration;

use conclave_api_core::outage::Outage;
use conclave_control::Scope;
use conclave_operations::{GetClusterHistory, GetStatus};
use conclave_raft::node::status::{NodeState, NodeStatus};

use super::certificates::read_inventory;
use super::change::NO_KEYRING;
use super::health;
use crate::admin::health::{Health, Problem, Severity};
use crate::admin::protocol;
use crate::cluster::host_health::DISK_HANGING;
use crate::cluster::job_status;
use crate::cluster::monitor::{Observation, Observations};
use crate::edge_status;
use crate::jobs::leases::issuer_statuses;
use crate::jobs::monitor::{CALL_TIMEOUT, survey};
use crate::jobs::relocation::MOVE_FAILING;
use crate::running_node::RunningNode;
use crate::running_node::member::Member as _;
use crate::running_node::settings::SettingsView;

const CLIENTS_SHOWN: usize = 10;

impl Perform for GetStatus {
    async fn perform(self, call: &mut Call<'_>) -> Outcome<Self> {
        let mut status = status(call.node).await;
        if let Some(account) = call.only_account() {
            let prefix = format!("{account}:");
            status.rotations.retain(|rotation| rotation.resource.starts_with(&prefix));
            // Files and CAs of other accounts are left out as well.
            status.expiring.retain(|one| one.name.starts_with(&prefix));
            status.edges.retain(|edge| edge.summary.host.starts_with(&prefix));
            status.issuers.retain(|issuer| issuer.account == account.as_str());
        }
        if let Some(health) = &mut status.health {
            let account = call.only_account();
            health.advice.extend(
                call.node
                    .core
                    .state
                    .read(|view| authenticator_advice::unreviewed(view.state, account)),
            );
            health.advice.extend(vault_advice::earlier_behavior(&call.node.app.settings()));
        }
        status.clients = busiest_clients(call);
        Ok(status)
    }
}

fn busiest_clients(call: &Call<'_>) -> Vec<protocol::ClientActivity> {
    let app = &call.node.app;
    let visible =
        app.capacity.activity.clients(app.clock.now()).into_iter().filter(|(client, _)| {
            call.only_account().is_none_or(|account| {
                client.role.as_ref().is_some_and(|role| role.account() == account)
            })
        });
    let shown = visible.take(CLIENTS_SHOWN).map(|(client, counts)| protocol::ClientActivity {
        role: client.role.map(|role| role.to_text()),
        address: client.address.to_string(),
        requests: counts.requests,
        refused: counts.refused,
    });
    shown.collect()
}

impl Perform for GetClusterHistory {
    async fn perform(self, call: &mut Call<'_>) -> Outcome<Self> {
        Ok(call.node.cluster_monitor.history())
    }
}

pub(super) async fn status(node: &RunningNode) -> protocol::AdminStatus {
    let raft = node.core.raft.status();
    let (observations, inventory, issuers, edges) = tokio::join!(
        survey(node, &raft),
        read_inventory(node, CALL_TIMEOUT),
        issuer_statuses(node, None, CALL_TIMEOUT),
        edge_status::statuses(node)
    );
    let (control, name) = (&node.core.control, &node.identity.name);
    let mut status = describe(node, raft, &observations);
    status.edges = edges;
    status.jobs = job_status::statuses(control, name, |scope| scope == Scope::Member);
    let mut problems = health::problems(node, &status, &observations, inventory);
    for observation in observations.into_values() {
        status.jobs.extend(observation.jobs);
        for problem in observation.problems {
            // Some jobs have a more specific report, and without a leader most of them fail. A failed move or a
            // hanging disk can be why there is none.
            let is_reported = |one: &Problem| {
                *one == problem
                    || one.code == "backup-failing"
                        && (&one.code, &one.member) == (&problem.code, &problem.member)
            };
            let is_relevant = status.leader.is_some()
                || problem.severity == Severity::Critical
                || [MOVE_FAILING, DISK_HANGING].contains(&&*problem.code);
            if is_relevant && !problems.iter().any(is_reported) {
                problems.push(problem);
            }
        }
    }
    status.jobs.sort_by(|one, other| one.name.cmp(&other.name));
    status.issuers = issuers.unwrap_or_default();
    protocol::AdminStatus {
        health: Some(Health {
            advice: super::advice::advice(node, &status),
            ..Health::of(problems)
        }),
        ..status
    }
}

fn describe(
    node: &RunningNode,
    status: NodeStatus,
    observations: &Observations,
) -> protocol::AdminStatus {
    let protocols = node.core.raft.protocol_versions();
    let counters = node.core.log.counters();
    let leads = status.state == NodeState::Leader;
    let mut disks = if leads {
        node.cluster_disk_space().members
    } else {
        node.core.peer_service.cluster_disk_space().members
    };
    disks.insert(status.node_id, node.app.storage_status().disk);
    let sites = node.core.state.sites();
    let state = match Outage::of(&node.core.raft) {
        Some(Outage::Removed) => "removed",
        Some(Outage::Fenced | Outage::Retired) => "fenced",
        Some(Outage::Checking) | None => status.state.as_str(),
    };
    let settings = SettingsView::of(node, &node.core.control).applied_to(node.config());
    let millis = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    protocol::AdminStatus {
        cluster_id: node.identity.cluster_id.clone(),
        rehearsal: node.identity.is_rehearsal(),
        node_id: status.node_id,
        name: node.identity.name.clone(),
        part: state.to_owned(),
        term: status.term,
        leader: status.reachable_leader(),
        last_log: status.last_log.unwrap_or(0),
        committed: status.committed.unwrap_or(0),
        applied: status.applied.unwrap_or(0),
        snapshot: status.snapshot.unwrap_or(0),
        age_ms: status.staleness.map(millis),
        sealed: node.core.keys.cipher().is_none(),
        sealed_reason: node.core.keys.cipher().is_none().then(|| NO_KEYRING.to_owned()),
        log_fsyncs: counters.syncs,
        log_bytes_written: counters.bytes,
        pid: std::process::id(),
        api_url: node.config().api.url.clone(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        rotations: node.rotations.status(),
        issuers: Vec::new(),
        draining: node.app.is_draining(),
        level: node.core.state.read(|view| view.state.feature_level()),
        level_max: node.config().cluster.level_max,
        writes_refused: node.app.storage_status().writes_refused.clone(),
        remove_dead_after_s: settings.cluster.remove_dead_after.map(|after| after.as_secs()),
        active_site: sites.as_ref().map(|sites| sites.active.clone()),
        jobs: Vec::new(),
        expiring: node.expiring.load().to_vec(),
        retention_lag_s: node.core.control.clock().retention_lag().map(|lag| lag.as_secs()),
        health: None,
        members: status
            .members
            .into_iter()
            .map(|member| (observations.get(&member.id), member))
            .map(|(observed, member)| protocol::MemberStatus {
                disk: disks.get(&member.id).copied(),
                backup: observed.and_then(|observed| observed.backup.clone()),
                reachable: observed.map(Observation::is_reachable),
                seen: observed.and_then(|observed| member_report(node, member.id, observed)),
                protocol: protocols.get(&member.id).copied(),
                id: member.id,
                name: member.info.name,
                role: crate::membership::role::from_raft(member.info.role),
                site: sites.as_ref().and_then(|sites| sites.voters.get(&member.id).cloned()),
                votes: member.voter,
                // After a promotion, a member whose position is unknown would seem a billion entries behind.
                lag: if leads && sites.is_none() {
                    member.lag
                } else {
                    observed.and_then(|one| one.lag_entries)
                },
                peer_address: member.info.peer_address,
                api_url: member.info.api_url,
            })
            .collect(),
        clients: Vec::new(),
        edges: Vec::new(),
    }
}

fn member_report(
    node: &RunningNode,
    member: u64,
    observed: &Observation,
) -> Option<protocol::MemberReport> {
    let version = observed.version.clone().or_else(|| node.cluster_monitor.version_of(member));
    Some(protocol::MemberReport {
        version: version.unwrap_or_default(),
        level: observed.level,
        obstacle: observed.unhealthy_reason.clone(),
        silent_ms: observed.report_age_ms.or(observed.silent_ms.map(u64::from))?,
    })
}
