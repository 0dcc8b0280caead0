//! The advice of `cluster status`: what a cluster still lacks for production, and risks that its operator may have accepted.

use std::sync::atomic::Ordering;

use conclave_admin::level_hold::LIMIT_ADVICE;
use conclave_api::ldap_sync::has_held_ldap_records;
use conclave_domain::model::feature_level::NEWEST;
use conclave_domain::rules::lease::DatabaseIssuer;
use conclave_domain::state::State;

use crate::admin::health::Advice;
use crate::admin::protocol::{AdminStatus, MemberStatus};
use crate::cluster_ca::plan::hosts;
use crate::running_node::RunningNode;

/// Whether it applies, and its code, message and remedy.
type Row = (bool, &'static str, &'static str, &'static str);

pub(super) fn advice(node: &RunningNode, status: &AdminStatus) -> Vec<Advice> {
    let for_production = production(node, status).into_iter().filter(|_| !status.rehearsal);
    let rows = for_production.chain(risks(node, status)).filter(|(applies, ..)| *applies);
    rows.map(|(_, code, message, remedy)| Advice {
        code: code.to_owned(),
        message: message.to_owned(),
        remedy: remedy.to_owned(),
    })
    .collect()
}

fn production(node: &RunningNode, status: &AdminStatus) -> [Row; 6] {
    let config = node.config();
    // An unreachable member may be the one that makes the backups.
    let has_no_backups = |one: &MemberStatus| one.reachable == Some(true) && one.backup.is_none();
    let is_of_member = |name: &String| {
        status.members.iter().any(|one| hosts(&one.api_url, &one.peer_address).contains(name))
    };
    let voters = status.members.iter().filter(|one| one.votes).count();
    // The files of the voters decide the leader's settings, so a follower cannot judge them.
    let is_voter = status.members.iter().any(|one| one.id == status.node_id && one.votes);
    [
        (
            voters == 1,
            "single-voter",
            "The cluster has one voter, so it stops if that voter fails.",
            "Add two voters with `conclave cluster seed` and `conclave cluster join`.",
        ),
        (
            node.core.state.read(|view| view.state.recovery_set().is_none()),
            "no-recovery-shares",
            "The cluster has no recovery shares, so a restore depends on a key that you have saved.",
            "Run `conclave cluster keys recovery create --out DIR` on a voter.",
        ),
        (
            config.backup.is_none() && status.members.iter().all(has_no_backups),
            "no-backups",
            "No member creates scheduled backups.",
            "Run `conclave cluster config set backup.to STORE` on a voter, unless another tool creates them.",
        ),
        (
            is_voter && voters > 1 && config.tls.names.iter().all(is_of_member),
            "no-cluster-name",
            "The cluster certificate has no name for a load balancer, so each client depends on one voter.",
            "Run `conclave cluster config set tls.names NAME`, and configure the load balancer with `conclave cluster haproxy`.",
        ),
        (
            is_voter && config.audit.collector.is_none() && config.audit_outputs.is_empty(),
            "no-audit-collector",
            "The audit trail is not sent to any system outside the cluster.",
            "Run `conclave cluster config set audit.collector HOST:PORT` on a voter.",
        ),
        (
            is_voter && config.audit.retention.is_none(),
            "no-audit-retention",
            "Audit records are kept forever, so the disks and the backups keep growing.",
            "Run `conclave cluster config set audit.retention_days DAYS`.",
        ),
    ]
}

fn risks(node: &RunningNode, status: &AdminStatus) -> [Row; 7] {
    [
        (
            status.rehearsal,
            "rehearsal",
            "This cluster is a rehearsal. It does not use databases, Vault, AWS issuers, backup \
             stores or audit outputs.",
            "Keep production clients away from it, and delete its data when you are done.",
        ),
        (
            status.members.iter().filter(|one| one.votes).count() == 2,
            "no-failure-tolerance",
            "The cluster has two voters, so it stops accepting writes if either one fails.",
            "Add a third voter.",
        ),
        (
            node.config().cluster.holds_level
                || node.core.peer_service.has_pending_hold.load(Ordering::Acquire),
            "feature-level-held",
            "The feature level is held, so the features of a newer version stay disabled.",
            "Run `conclave cluster feature-level release` once you no longer need to roll back.",
        ),
        (
            status.level.max(status.level_max) < NEWEST,
            LIMIT_ADVICE,
            "This member's file limits the feature level, so the features of this version stay disabled.",
            "Remove cluster.feature_level_max from each member's file and restart it, once you no longer need to \
             roll back.",
        ),
        (
            status.issuers.iter().any(|one| !one.risks.is_empty()),
            "issuer-risk",
            "The holder of a database lease may be able to keep access after its revocation.",
            "Run `conclave cluster status` with --config to see the risks of each issuer.",
        ),
        (
            node.core.state.read(|view| has_undecided_issuer(view.state)),
            "stored-code-undecided",
            "A database issuer grants its roles even if they can store code, which outlives a lease.",
            "Set the annotation issuer/allow-stored-code on each issuer: false refuses such roles, and true \
             accepts the risk.",
        ),
        (
            has_held_ldap_records(&node.app),
            "ldap-sync-held",
            "LDAP Sync has held back users or groups that need an administrator's decision.",
            "Run `conclave user ldap-sync show PROFILE`, and follow its notes.",
        ),
    ]
}

fn has_undecided_issuer(state: &State) -> bool {
    let mut issuers = state.accounts().flat_map(|(account, _)| DatabaseIssuer::all(state, account));
    issuers.any(|(_, issuer)| issuer.allows_stored_code.is_none())
}
