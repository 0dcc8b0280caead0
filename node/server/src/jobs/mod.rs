//! The background jobs of a node. Each file has one [`conclave_control::Job`], and each job has one row in the tables
//! below. `node/docs/development/add-a-job.md` explains how to add one.

#![deny(clippy::disallowed_types)]

mod access_expiry;
mod addresses;
mod audit_checkpoints;
pub(crate) mod audit_collector;
mod audit_compaction;
mod audit_delivery;
mod audit_groups;
mod audit_marks;
mod audit_output;
mod audit_outputs;
mod audit_repair;
mod audit_retention;
mod audit_shipping;
mod audit_sink;
mod autopilot;
mod backups;
mod certificate_loading;
mod certificate_renewal;
mod cipher;
mod clock;
mod data_directory;
mod diagnosis;
mod disk_space;
mod elections;
mod expiry;
mod exposure;
mod fencing;
mod history_retention;
mod journal_expiry;
mod ldap_sync;
pub(crate) mod leases;
mod level_hold;
mod lost_changes;
mod majority;
mod member_files;
mod membership;
pub mod monitor;
mod recovery_shares;
pub(crate) mod relocation;
mod removed_voters;
mod reseal;
mod retention_file;
mod retention_time;
pub mod rotation;
mod scrub;
mod set_aside;
mod stage_expiry;
mod stored_settings;
mod token_expiry;
mod unseal_check;
mod verification;
mod webhooks;

use std::sync::Arc;

use conclave_control::{Job, Row};
use conclave_pki::CaService;

pub use self::audit_sink::check_output;
pub use self::unseal_check::UNSEAL_CHECK;
use crate::running_node::RunningNode;
use crate::running_node::member::Member;

/// The jobs that need only a [`Member`]. The simulation runs them too.
pub fn member_jobs(member: &Arc<dyn Member>) -> Vec<Row> {
    vec![
        row(member, clock::Clock::new),
        row(member, |_| retention_time::RetentionTime),
        row(member, membership::Membership::new),
        row(member, autopilot::Autopilot::new),
        row(member, member_files::MemberFiles),
        row(member, scrub::Scrub::new),
        row(member, |_| token_expiry::TokenExpiry),
        row(member, |_| access_expiry::AccessExpiry),
        row(member, history_retention::HistoryRetention),
        row(member, journal_expiry::JournalExpiry),
        row(member, |_| audit_compaction::AuditCompaction::default()),
        row(member, |_| audit_repair::AuditRepair::default()),
        row(member, audit_retention::AuditRetention::new),
        row(member, certificate_loading::CertificateLoading::new),
        row(member, certificate_renewal::CertificateRenewal),
        row(member, |_| stage_expiry::StageExpiry::default()),
    ]
}

/// All jobs of a node.
pub fn all_jobs(node: &Arc<RunningNode>, cas: &Arc<CaService>) -> Vec<Row> {
    let cas_for_expiry = cas.clone();
    let mut table = vec![
        row(node, addresses::Addresses::new),
        row(node, audit_checkpoints::AuditCheckpoints::new),
        row(node, audit_collector::AuditCollector::new),
        row(node, audit_groups::AuditGroups),
        row(node, audit_outputs::AuditOutputs::new),
        row(node, audit_shipping::AuditShipping::new),
        row(node, backups::Backups::new),
        row(node, cipher::OpenCipher::new),
        row(node, |_| data_directory::DataDirectory),
        row(node, diagnosis::Diagnosis),
        row(node, disk_space::WatchDiskSpace),
        row(node, elections::Elections::new),
        row(node, move |node| expiry::Expiry::new(node, cas_for_expiry.clone())),
        row(node, exposure::CountExposed),
        row(node, fencing::Fencing::new),
        row(node, ldap_sync::LdapSync::new),
        row(node, leases::Leases::new),
        row(node, leases::Entitlements::new),
        row(node, level_hold::LevelHold),
        row(node, lost_changes::LostChanges),
        row(node, |_| majority::Majority),
        row(node, monitor::Monitor::new),
        row(node, recovery_shares::RecoveryShares::new),
        row(node, relocation::Relocation),
        row(node, removed_voters::RemovedVoters::new),
        row(node, reseal::Reseal::new),
        row(node, retention_file::RetentionFile::new),
        row(node, rotation::Rotation::new),
        row(node, set_aside::SetAside),
        row(node, stored_settings::StoredSettings),
        row(node, unseal_check::UnsealCheck::new),
        row(node, |_| verification::VerifyStorage::default()),
        row(node, webhooks::Webhooks::new),
    ];
    table.extend(member_jobs(&(node.clone() as Arc<dyn Member>)));
    table.extend(conclave_pki::job::jobs(&(node.clone() as Arc<conclave_pki::port::Node>), cas));
    table
}

fn row<N: Send + Sync + ?Sized + 'static, J: Job>(
    node: &Arc<N>,
    create: impl Fn(Arc<N>) -> J + Send + Sync + 'static,
) -> Row {
    let node = node.clone();
    Row::new(move || create(node.clone()))
}
