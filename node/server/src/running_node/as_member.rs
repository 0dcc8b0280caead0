//! A real node as a [`Member`].

use std::collections::BTreeMap;
use std::sync::Arc;

use arc_swap::ArcSwapOption;
use conclave_common::exit::{Context, Exit, Failure};
use conclave_storage::seal::Cipher;

use super::RunningNode;
use super::member::{Member, Presented};
use crate::cluster::divergence::Divergence;
use crate::cluster::member_monitor::MemberMonitor;
use crate::cluster::scrubber::Scrubber;
use crate::cluster_ca::inventory::{CertificateReports, LoadedCertificates};
use crate::cluster_ca::tls::{peer_material, server_certificates};
use crate::config::Config;
use crate::data_dir::NodeFile;
use crate::data_dir::disk_space::ClusterDiskSpace;
use crate::keys::KeySet;

impl Member for RunningNode {
    fn identity(&self) -> &NodeFile {
        &self.identity
    }

    fn config(&self) -> Arc<Config> {
        self.config()
    }

    fn cipher(&self) -> Option<Arc<Cipher>> {
        self.core.keys.cipher()
    }

    fn keys(&self) -> Result<KeySet, Failure> {
        self.core.keys.current()
    }

    fn member_monitor(&self) -> &MemberMonitor {
        &self.member_monitor
    }

    fn divergence(&self) -> &Divergence {
        &self.core.peer_service.divergence
    }

    fn scrubber(&self) -> &Scrubber {
        &self.core.peer_service.scrubber
    }

    fn has_pending_hold(&self) -> bool {
        self.core.peer_service.has_pending_hold.load(std::sync::atomic::Ordering::Acquire)
    }

    fn is_draining(&self) -> bool {
        self.app.is_draining()
    }

    fn cluster_disk_space(&self) -> ClusterDiskSpace {
        let (own, members) = (self.app.storage_status(), self.core.raft.members());
        let reported = |id: &u64| Some((*id, self.member_monitor.member(*id)?.status?.disk?));
        let mut members: BTreeMap<_, _> = members.members.keys().filter_map(reported).collect();
        members.insert(self.identity.node_id, own.disk);
        ClusterDiskSpace { writes_refused: own.writes_refused.clone(), members }
    }

    fn certificate_reports(&self) -> &CertificateReports {
        &self.core.certificate_reports
    }

    fn loaded_certificates(&self) -> &ArcSwapOption<LoadedCertificates> {
        &self.loaded_certificates
    }

    fn present(&self, Presented { roots_pem, own, others }: &Presented) -> Result<(), Failure> {
        let peers = peer_material(&self.identity.cluster_id, roots_pem, own)?;
        let clients = server_certificates(own, others)?;
        self.with_master_key(|master| {
            let is_saved = self.dir.root_pem()? == *roots_pem
                && self.dir.cluster_certificate(master)?.certificate_pem == own.certificate_pem;
            if is_saved { Ok(()) } else { self.dir.replace_certificates(master, roots_pem, own) }
        })?;
        self.core.peer_tls.reload(peers).context(Exit::Fault, "TLS between nodes")?;
        self.tls.replace(clients);
        Ok(())
    }

    fn set_invalid_certificate(&self, is_invalid: bool) {
        self.app.set_invalid_certificate(is_invalid);
    }

    fn set_wrong_clock(&self, is_wrong: bool) {
        self.app.set_wrong_clock(is_wrong);
    }
}
