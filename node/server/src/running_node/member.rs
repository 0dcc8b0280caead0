//! The part of a node that needs no sockets, files or HTTP API, so that a simulated node can provide it too.

use std::sync::Arc;

use arc_swap::ArcSwapOption;
use conclave_common::exit::Failure;
use conclave_storage::seal::Cipher;

use crate::cluster::divergence::Divergence;
use crate::cluster::member_monitor::MemberMonitor;
use crate::cluster::scrubber::Scrubber;
use crate::cluster_ca::CertificateWithKey;
use crate::cluster_ca::inventory::{CertificateReports, LoadedCertificates};
use crate::config::Config;
use crate::data_dir::NodeFile;
use crate::data_dir::disk_space::ClusterDiskSpace;
use crate::keys::KeySet;

/// The certificates that a node trusts and presents.
pub struct Presented {
    /// The trusted roots.
    pub roots_pem: String,
    /// Its own certificate.
    pub own: CertificateWithKey,
    /// Those for other server names.
    pub others: Vec<(Vec<String>, CertificateWithKey)>,
}

/// What the jobs in [`crate::jobs::member_jobs`] work with, besides the control plane.
pub trait Member: Send + Sync + 'static {
    /// The name and ID of the node and its cluster.
    fn identity(&self) -> &NodeFile;

    /// Its current configuration.
    fn config(&self) -> Arc<Config>;

    /// The cipher; `None` while the node is sealed.
    fn cipher(&self) -> Option<Arc<Cipher>>;

    /// All of the cluster's keys.
    fn keys(&self) -> Result<KeySet, Failure>;

    /// The health of the other members while this node leads.
    fn member_monitor(&self) -> &MemberMonitor;

    /// The members whose state differs.
    fn divergence(&self) -> &Divergence;

    /// The scrubs that have been requested.
    fn scrubber(&self) -> &Scrubber;

    /// Whether the operator has taken the node out of service.
    fn is_draining(&self) -> bool;

    /// Whether the operator has held the feature level on this node, and the log does not have that yet.
    fn has_pending_hold(&self) -> bool {
        false
    }

    /// The disk space of all members, as far as this node knows it.
    fn cluster_disk_space(&self) -> ClusterDiskSpace;

    /// What members have reported about their certificates.
    fn certificate_reports(&self) -> &CertificateReports;

    /// The certificates that the node has loaded from the state.
    fn loaded_certificates(&self) -> &ArcSwapOption<LoadedCertificates>;

    /// Saves certificates, and uses them for new connections. Blocks.
    fn present(&self, certificates: &Presented) -> Result<(), Failure>;

    /// Makes the node unready while clients would reject its certificate.
    fn set_invalid_certificate(&self, is_invalid: bool);

    /// Makes the node unready while its clock makes logins fail.
    fn set_wrong_clock(&self, is_wrong: bool);
}
