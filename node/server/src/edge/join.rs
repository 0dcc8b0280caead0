//! Sets up the data directory of an edge from its seed.

use std::path::PathBuf;
use std::time::Duration;

use conclave_api_core::edge_hub::port::ClusterFacts;
use conclave_api_core::request::consistency::INDEX_HEADER;
use conclave_api_types::edge::{EdgeCertificate, EdgeJoin};
use conclave_common::exit::{Context, Exit, Failure};
use conclave_domain::types::digest::{hex, sha256};
use conclave_domain::types::id::RoleId;
use conclave_operations::edge::EdgeSeed;
use conclave_raft::NodeKey;
use conclave_storage::seal::{RootKey, Secret};
use conclave_storage::{Datadir, FailPoints};
use serde::Serialize;
use tokio::time::{Instant, sleep};

use super::link::{Link, LinkError, Request, edge_key};
use crate::cluster_ca::CertificateWithKey;
use crate::config::{Config, UnsealConfig};
use crate::data_dir::{NodeDir, NodeFile};
use crate::unseal::sealing::create_master_key;

/// How long the members are tried, which covers an election.
const DEADLINE: Duration = Duration::from_secs(20);
const PAUSE: Duration = Duration::from_millis(200);

/// The result of `edge join`.
#[derive(Debug, Serialize)]
pub struct JoinResult {
    /// The cluster.
    pub cluster_id: String,
    /// The host of the edge.
    pub host: String,
    /// Where its clients reach it.
    pub url: String,
    /// The file with the roots that they must trust.
    pub root_certificate: PathBuf,
}

/// Makes the configured data directory that of the seed's edge. `passphrase` is set if a person typed it.
///
/// # Errors
/// When the seed was used before or has expired, or no member responds.
pub async fn join(
    config: &Config,
    seed: &EdgeSeed,
    passphrase: Option<Secret>,
) -> Result<JoinResult, Failure> {
    if config.unseal == UnsealConfig::Shares {
        let text = "unseal.by is \"shares\", but recovery shares open the whole cluster and must never be \
                    entered on an edge; use another method";
        return Err(Failure::new(Exit::Configuration, text));
    }
    let host: RoleId = seed.host.parse().context(Exit::Configuration, "invalid seed: host")?;
    let (id, roots_pem) = (seed.cluster_id.clone(), seed.root_pem.clone());
    let link = Link::new(config, &host, ClusterFacts { id, roots_pem, ..ClusterFacts::default() })?;
    let folder = NodeDir::new(&config.node.data);
    folder.ensure_not_set_up()?;
    folder.begin_setup()?;
    let _lock = Datadir::open(&config.node.data, FailPoints::new())
        .context(Exit::Fault, "data directory")?;
    let (master, sealing) = create_master_key(config, passphrase).await?;
    let root_key = RootKey::generate().context(Exit::Fault, "root key")?;
    let (_, node_key) = NodeKey::generate().context(Exit::Fault, "node key")?;

    let EdgeCertificate { chain, key, roots } =
        exchange(&link, seed, &edge_key(&root_key)?).await?;
    let certificate = CertificateWithKey { certificate_pem: chain, key_pem: key.0 };
    folder.write_keys((&master, &sealing), node_key, &root_key, &roots, &certificate)?;
    let name = config.node.name.clone();
    folder.write_node(&NodeFile::of_edge(seed.cluster_id.clone(), name, seed.host.clone()))?;
    Ok(JoinResult {
        cluster_id: seed.cluster_id.clone(),
        host: seed.host.clone(),
        url: config.api.url.clone(),
        root_certificate: folder.root_certificate(),
    })
}

/// Registers the key, and obtains the first certificate with it.
async fn exchange(link: &Link, seed: &EdgeSeed, key: &str) -> Result<EdgeCertificate, Failure> {
    let body = serde_json::to_vec(&EdgeJoin { key_digest: hex(&sha256(key.as_bytes())) });
    let body = body.context(Exit::Failed, "join request")?;
    let (deadline, mut index, mut moves) = (Instant::now() + DEADLINE, seed.index, 0);
    loop {
        let url = link.url(moves);
        let attempt = async {
            let join = Request {
                url: url.clone(),
                route: "join",
                key: &seed.token,
                index,
                body: body.clone(),
            };
            match link.open(join).await {
                Ok(joined) => {
                    let applied = joined
                        .headers()
                        .get(INDEX_HEADER)
                        .and_then(|one| one.to_str().ok()?.parse().ok());
                    index = applied.unwrap_or(index);
                }
                // An earlier attempt may have used the token, and lost the response.
                Err(LinkError::Refused) => {}
                Err(error) => return Err(error),
            }
            link.call(Request { url, route: "certificate", key, index, body: Vec::new() }).await
        };
        match attempt.await {
            Ok(certificate) => return Ok(certificate),
            Err(LinkError::Refused) => {
                let text = "the cluster has refused the seed: it has expired or was already used, or its host is \
                            disabled or restricted to other addresses. Create another with `conclave edge add --replace`";
                return Err(Failure::new(Exit::Refused, text));
            }
            Err(error) if Instant::now() >= deadline => {
                let text = format!(
                    "no member admitted this edge: {error}. Check edge.cluster_urls and the network"
                );
                return Err(Failure::new(Exit::Unavailable, text));
            }
            Err(_) => sleep(PAUSE).await,
        }
        moves += 1;
    }
}
