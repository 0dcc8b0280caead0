//! Keeps this node's lists up to date, and provides them to other members.

use std::fs::File;
use std::io::{Read, Seek, SeekFrom};
use std::sync::{Arc, Weak};

use conclave_common::exit::{Context, Exit, Failure};
use conclave_raft::timeline::Phase;
use conclave_raft::{PeerIdentity, Service, ServiceError};
use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use tokio::runtime::Handle;
use tokio::task::spawn_blocking;

use super::files::LostDir;
use super::save::save;
use crate::cluster::peer_service::SERVICE_LOST;
use crate::running_node::RunningNode;

/// A list can be larger than a message, so it is read in parts.
pub(super) const PART_BYTES: usize = 4 << 20;
const STOPPING: &str = "the node is shutting down";

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) enum Call {
    /// Updates the lists. The response has their sizes, as JSON.
    Update,
    /// The response is a part of the list at this position.
    Read { list: usize, offset: usize },
}

/// Saves lost changes and responds to other members from now on. A node cannot join a new timeline without this.
pub(crate) fn install(node: &Arc<RunningNode>) {
    node.core.peer_service.serve(SERVICE_LOST, Arc::new(LostService(Arc::downgrade(node))));
    let (weak, runtime) = (Arc::downgrade(node), Handle::current());
    node.core.raft.on_lost_entries(Arc::new(move |lost| {
        // Raft's own threads must not wait for the disk.
        let saving = weak.upgrade().map(|node| runtime.spawn(save(node, lost)));
        Box::pin(async move {
            let saved = saving.ok_or(STOPPING)?.await.map_err(|error| error.to_string())?;
            saved.map_err(|failure| failure.message)
        })
    }));
}

/// Removes the changes that the current timeline also has from the lists.
pub(crate) async fn update(node: &RunningNode) -> Result<(), Failure> {
    respond(node, Call::Update).await.map(drop)
}

pub(super) async fn respond(node: &RunningNode, call: Call) -> Result<Vec<u8>, Failure> {
    if node.core.raft.timeline_phase() != Phase::Current {
        return Err(Failure::new(Exit::Unavailable, "the node has not rejoined the cluster yet"));
    }
    let (dir, state) = (LostDir::new(&node.config().node), node.core.state.clone());
    let response = spawn_blocking(move || match call {
        Call::Update => {
            serde_json::to_vec(&dir.remove_kept(&state)?).context(Exit::Failed, "cannot write JSON")
        }
        Call::Read { list, offset } => read_part(&dir, list, offset),
    });
    response.await.context(Exit::Failed, "cannot read the lost changes")?
}

/// The part is empty if the list has been deleted.
fn read_part(dir: &LostDir, list: usize, offset: usize) -> Result<Vec<u8>, Failure> {
    let mut part = Vec::new();
    if let Some(path) = dir.lists()?.get(list) {
        let read = File::open(path).and_then(|mut file| {
            file.seek(SeekFrom::Start(offset as u64))?;
            file.take(PART_BYTES as u64).read_to_end(&mut part)
        });
        read.context(Exit::Failed, path.display())?;
    }
    Ok(part)
}

struct LostService(Weak<RunningNode>);

impl Service for LostService {
    fn call(
        &self,
        _from: PeerIdentity,
        _kind: u8,
        body: Vec<u8>,
    ) -> BoxFuture<'_, Result<Vec<u8>, ServiceError>> {
        Box::pin(async move {
            let node = self.0.upgrade().ok_or_else(|| ServiceError(STOPPING.to_owned()))?;
            let call =
                serde_json::from_slice(&body).map_err(|error| ServiceError(error.to_string()))?;
            respond(&node, call).await.map_err(|failure| ServiceError(failure.message))
        })
    }
}
