//! Keeps the names of nodes within the name constraints of the cluster's CA.

use conclave_domain::model::cluster_ca::{CLUSTER_CA, CLUSTER_CERT};
use conclave_domain::model::records::ClusterMember;
use conclave_domain::state::State;
use conclave_domain::types::time::Timestamp;
use conclave_x509::Path;

use super::check::{check_host, parse_chain, path_of_ca};
use super::error::CertificateError;
use super::plan::{hosts, roots_pem};
use super::template::{is_peer_name_of, nested_peer_name, peer_name, peer_name_in};

/// A cluster keeps its peer name, because a node accepts only the name in its own certificate. A new one
/// is chosen when a restore or a recovery has changed the cluster's ID.
pub(super) fn choose_peer_name(
    state: &State,
    cluster_id: &str,
    path: &Path,
) -> Result<String, CertificateError> {
    let standard = peer_name(cluster_id);
    let Some((_, record)) = state.newest_certificate(CLUSTER_CERT) else { return Ok(standard) };
    let Some(present) = peer_name_in(&parse_chain(&record.certificate.chain_pem)?[0]) else {
        return Ok(standard);
    };
    if is_peer_name_of(cluster_id, &present) {
        return Ok(present);
    }
    let nested = nested_peer_name(cluster_id, &present);
    let needs_nesting = check_host(path, &standard).is_err() && check_host(path, &nested).is_ok();
    Ok(if needs_nesting { nested } else { standard })
}

/// Checks that the CA in `state` can issue the certificate for the first node of a new cluster.
///
/// # Errors
/// If the CA does not permit one of the names.
pub fn check_new_cluster(
    state: &State,
    cluster_id: &str,
    hosts: &[String],
    now: Timestamp,
) -> Result<(), CertificateError> {
    let Some((_, ca)) = state.newest_certificate(CLUSTER_CA) else { return Ok(()) };
    // A CA that is not valid is replaced by one without name constraints.
    let Ok(path) = path_of_ca(&roots_pem(state), &ca.certificate.chain_pem, now) else {
        return Ok(());
    };
    let peer_name = choose_peer_name(state, cluster_id, &path)?;
    hosts.iter().chain([&peer_name]).try_for_each(|host| check_host(&path, host))
}

/// Checks that the name constraints of the CA permit the addresses of a new member. Otherwise the certificate
/// that it shares with others could no longer be renewed.
///
/// # Errors
/// [`CertificateError::NameNotPermitted`].
pub fn check_new_member(
    state: &State,
    member: &ClusterMember,
    now: Timestamp,
) -> Result<(), CertificateError> {
    check_hosts(state, &hosts(&member.api_url, &member.peer_address), now)
}

/// Checks that the name constraints of the CA permit these hosts.
pub(crate) fn check_hosts(
    state: &State,
    hosts: &[String],
    now: Timestamp,
) -> Result<(), CertificateError> {
    let ca = state.newest_certificate(CLUSTER_CA);
    let path =
        ca.and_then(|(_, ca)| path_of_ca(&roots_pem(state), &ca.certificate.chain_pem, now).ok());
    let Some(path) = path else { return Ok(()) };
    hosts.iter().try_for_each(|host| check_host(&path, host))
}
