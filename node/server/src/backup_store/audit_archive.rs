//! Stores audit archives. They have a subdirectory of their own, so that listing backups does not get slower as they
//! accumulate.

use std::io::{self, Read};

use aws_lc_rs::digest::{SHA256, digest};
use conclave_common::exit::Failure;
use conclave_domain::state::State;
use conclave_domain::types::digest::hex;

use super::catalog::Catalog;
use super::directory::ensure_store_space;
use super::name::{prefix, timeline_in};
use super::store::Store;
use crate::audit::archive::Archive;
use crate::config::{NodeConfig, StoreConfig};

/// `audit/CLUSTER-TIMELINE-FIRST-LAST-DIGEST.jsonl.zst`, for an archive of records from `state`. Because of the digest,
/// no archive can replace a different one, even if two nodes write at the same time.
pub(crate) fn archive_name(cluster: &str, state: &State, archive: &Archive) -> String {
    let Archive { first, last, bytes } = archive;
    let (prefix, timeline) = (prefix(cluster), timeline_in(cluster, state));
    let digest = hex(digest(&SHA256, bytes).as_ref());
    format!("audit/{prefix}{timeline}-{first:015}-{last:015}-{digest:.16}.jsonl.zst")
}

/// Uploads an archive and reads it back. Blocks.
pub(crate) fn store_archive(
    node: &NodeConfig,
    config: &StoreConfig,
    name: &str,
    bytes: &[u8],
) -> Result<(), Failure> {
    let (catalog, length) = (Catalog::open(config)?, bytes.len() as u64);
    ensure_store_space(config, length, node)
        .and_then(|()| catalog.store.put(name, length, &mut &*bytes))
        .map_err(|error| catalog.failure("write an audit archive to", &error))?;
    compare(&*catalog.store, name, bytes).map_err(|error| {
        catalog.store.delete(name).ok();
        catalog.failure("verify an audit archive in", &error)
    })
}

fn compare(store: &dyn Store, name: &str, expected: &[u8]) -> io::Result<()> {
    let mut stored = Vec::with_capacity(expected.len());
    store.get(name)?.take(expected.len() as u64 + 1).read_to_end(&mut stored)?;
    if stored != expected {
        return Err(io::Error::other(format!("{name} differs from what was written")));
    }
    Ok(())
}
