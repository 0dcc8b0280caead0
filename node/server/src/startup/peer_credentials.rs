//! What a node needs in order to call its peers, from its own files and without its state.

use conclave_common::exit::{Context, Exit, Failure};
use conclave_domain::types::digest::unhex;
use conclave_raft::{Identity, Tls};
use conclave_storage::seal::MasterKey;

use crate::cluster_ca::tls::peer_material;
use crate::data_dir::{NodeDir, NodeFile};

pub(crate) fn peer_credentials(
    folder: &NodeDir,
    node: &NodeFile,
    master: &MasterKey,
) -> Result<(Tls, Identity), Failure> {
    let key = folder.node_key(master)?;
    let cluster = unhex(&node.cluster_id)
        .ok_or_else(|| Failure::new(Exit::Fault, "node.json: cluster_id is not 32 hex digits"))?;
    let material =
        peer_material(&node.cluster_id, &folder.root_pem()?, &folder.cluster_certificate(master)?)?;
    let tls = Tls::new(material).context(Exit::Fault, "TLS between nodes")?;
    Ok((tls, Identity { cluster, node_id: node.node_id, key, disk_state: bytes::Bytes::new() }))
}
