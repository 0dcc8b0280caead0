//! The features, each with the file that has its scripts.

pub(crate) mod accounts;
mod acme;
mod audit;
pub(crate) mod cases;
mod certificates;
mod cluster_ca;
mod credentials;
mod edges;
mod folders;
mod host_factories;
mod identities;
mod journal;
mod keys;
mod kv;
mod leases;
mod members;
mod moves;
mod pki;
pub(crate) mod policy;
mod retention;
mod secret_ids;
mod secrets;
mod settings;
mod sites;
pub(crate) mod stages;
mod temporary_access;
mod upgrades;
mod users;

use crate::script::Workload;

/// A group of related commands. Its scripts may also load policy and undo loads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[expect(missing_docs, reason = "the file of each feature describes it")]
pub enum Feature {
    Policy,
    Secrets,
    Credentials,
    HostFactories,
    Kv,
    Folders,
    Moves,
    Leases,
    Users,
    Identities,
    TemporaryAccess,
    SecretIds,
    Journal,
    Stages,
    Pki,
    Certificates,
    Acme,
    Accounts,
    Audit,
    Edges,
    Members,
    Sites,
    Settings,
    ClusterCa,
    Keys,
    Retention,
    Upgrades,
}

impl Feature {
    /// The features that change only the generator's account.
    pub const OF_ACCOUNT: [Self; 17] = [
        Self::Policy,
        Self::Secrets,
        Self::Credentials,
        Self::HostFactories,
        Self::Kv,
        Self::Folders,
        Self::Moves,
        Self::Leases,
        Self::Users,
        Self::Identities,
        Self::TemporaryAccess,
        Self::SecretIds,
        Self::Journal,
        Self::Stages,
        Self::Pki,
        Self::Certificates,
        Self::Acme,
    ];

    const OF_CLUSTER: [Self; 10] = [
        Self::Accounts,
        Self::Audit,
        Self::Edges,
        Self::Members,
        Self::Sites,
        Self::Settings,
        Self::ClusterCa,
        Self::Keys,
        Self::Retention,
        Self::Upgrades,
    ];

    /// Every feature.
    pub fn all() -> Vec<Self> {
        [&Self::OF_ACCOUNT[..], &Self::OF_CLUSTER].concat()
    }

    /// The lowest feature level at which its scripts run.
    pub fn level(self) -> u32 {
        self.workload().level
    }

    pub(crate) fn workload(self) -> &'static Workload {
        match self {
            Self::Policy => &policy::WORKLOAD,
            Self::Secrets => &secrets::WORKLOAD,
            Self::Credentials => &credentials::WORKLOAD,
            Self::HostFactories => &host_factories::WORKLOAD,
            Self::Kv => &kv::WORKLOAD,
            Self::Folders => &folders::WORKLOAD,
            Self::Moves => &moves::WORKLOAD,
            Self::Leases => &leases::WORKLOAD,
            Self::Users => &users::WORKLOAD,
            Self::Identities => &identities::WORKLOAD,
            Self::TemporaryAccess => &temporary_access::WORKLOAD,
            Self::SecretIds => &secret_ids::WORKLOAD,
            Self::Journal => &journal::WORKLOAD,
            Self::Stages => &stages::WORKLOAD,
            Self::Pki => &pki::WORKLOAD,
            Self::Certificates => &certificates::WORKLOAD,
            Self::Acme => &acme::WORKLOAD,
            Self::Accounts => &accounts::WORKLOAD,
            Self::Audit => &audit::WORKLOAD,
            Self::Edges => &edges::WORKLOAD,
            Self::Members => &members::WORKLOAD,
            Self::Sites => &sites::WORKLOAD,
            Self::Settings => &settings::WORKLOAD,
            Self::ClusterCa => &cluster_ca::WORKLOAD,
            Self::Keys => &keys::WORKLOAD,
            Self::Retention => &retention::WORKLOAD,
            Self::Upgrades => &upgrades::WORKLOAD,
        }
    }
}
