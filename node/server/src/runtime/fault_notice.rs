//! Tells the voters why this node stops or hangs, so that the status of the cluster names the cause.

use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use conclave_raft::transport::notice_call;
use conclave_raft::transport::service::SERVICE_FAULT;
use conclave_raft::{Identity, KnownMember, NodeRole, Peer, Tls};
use conclave_storage::seal::MasterKey;
use futures::future::join_all;
use tokio::time::timeout;

use crate::cluster::diagnosis::NOTICE_CHARS_MAX;
use crate::config::Config;
use crate::data_dir::NodeDir;
use crate::membership::members::KnownMemberRecord;
use crate::running_node::RunningNode;
use crate::startup::peer_credentials::peer_credentials;

/// How long a voter that is down may delay the exit.
const DELAY_MAX: Duration = Duration::from_millis(1500);

pub(super) struct FaultNotice {
    tls: Tls,
    me: Identity,
    voters: Vec<KnownMember>,
}

impl FaultNotice {
    /// It reads nothing from the disk, which may be what has failed.
    pub(super) fn of_running(node: &RunningNode) -> Option<Self> {
        let list = node.core.raft.members();
        let voters =
            list.members.values().filter(|one| one.info.role == NodeRole::Voter).cloned().collect();
        Some(Self { tls: node.core.peer_tls.clone(), me: node.core.raft.identity()?, voters })
    }

    /// For a node that could not start.
    pub(super) fn of_files(config: &Config, master: &MasterKey) -> Option<Self> {
        let folder = NodeDir::new(&config.node.data);
        let node = folder.read_node(&config.node.name).ok()?;
        let (tls, me) = peer_credentials(&folder, &node, master).ok()?;
        let voters = folder.voters(&node).iter().filter_map(KnownMemberRecord::to_known).collect();
        Some(Self { tls, me, voters })
    }

    /// Sends it from a thread of its own, because all others may be waiting for the disk.
    pub(super) fn send_in_background(
        self,
        config: Arc<Config>,
        reason: &'static str,
    ) -> Option<JoinHandle<()>> {
        let send = move || {
            if let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_all().build()
            {
                runtime.block_on(self.send(&config, reason));
            }
        };
        std::thread::Builder::new().name("fault-notice".to_owned()).spawn(send).ok()
    }

    pub(super) async fn send(&self, config: &Config, reason: &str) {
        let reason: String = reason.chars().take(NOTICE_CHARS_MAX).collect();
        let calls = self.voters.iter().filter(|one| one.id != self.me.node_id).map(|voter| async {
            let joiner =
                Identity { node_id: 0, disk_state: bytes::Bytes::new(), ..self.me.clone() };
            let to = Peer { id: voter.id, address: voter.info.peer_address.clone() };
            let (from, key) = (config.peer.listen.ip(), Some(voter.info.node_key));
            let body = || reason.clone().into_bytes();
            notice_call(&self.tls, joiner, from, &to, key, SERVICE_FAULT, body).await
        });
        // The reason is also in the log.
        drop(timeout(DELAY_MAX, join_all(calls)).await);
    }
}
