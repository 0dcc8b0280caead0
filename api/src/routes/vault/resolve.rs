//! Decides which secrets engine a path below `/v1` belongs to.

use conclave_domain::model::pki::records::CaId;
use conclave_domain::rules::kv::{self, BUILT_IN_MOUNT, MountVersion, RESERVED_MOUNTS};
use conclave_domain::state::State;
use conclave_domain::types::id::AccountName;

/// The segments between a mount and the name of a credential.
pub(crate) const CREDENTIAL_ACTIONS: [&str; 3] = ["creds", "sts", "static-creds"];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Engine {
    Pki,
    Kv(MountVersion),
    /// The path has the form of a database or AWS credential, which need not exist.
    Credentials,
}

/// The mount that a path begins with.
pub(crate) struct Mounted<'a> {
    pub(crate) name: &'a str,
    pub(crate) engine: Engine,
}

/// A CA that exists keeps its routes; then comes the shortest key-value mount, and then credentials.
pub(crate) fn resolve<'a>(
    state: &State,
    account: &AccountName,
    path: &'a str,
) -> Option<Mounted<'a>> {
    let splits = || path.match_indices('/').map(|(at, _)| (&path[..at], &path[at + 1..]));
    if let Some((name, _)) =
        splits().find(|(name, rest)| is_ca_route(rest) && is_ca(state, account, name))
    {
        return Some(Mounted { name, engine: Engine::Pki });
    }
    if first_segment(path) == BUILT_IN_MOUNT {
        return Some(Mounted { name: BUILT_IN_MOUNT, engine: Engine::Kv(MountVersion::V1) });
    }
    if let Some(mount) = kv::mount(state, account, path) {
        return Some(Mounted { name: mount.name, engine: Engine::Kv(mount.version) });
    }
    let (name, rest) = splits().nth_back(1)?;
    let is_credential = CREDENTIAL_ACTIONS.contains(&first_segment(rest)) && !is_system_path(path);
    is_credential.then_some(Mounted { name, engine: Engine::Credentials })
}

/// Whether a path belongs to the server itself, so that no mount can contain it.
pub(crate) fn is_system_path(path: &str) -> bool {
    let first = first_segment(path);
    first != BUILT_IN_MOUNT && RESERVED_MOUNTS.contains(&first)
}

/// Whether a CA has keys, or is declared and still waits for them.
pub(super) fn is_ca(state: &State, account: &AccountName, name: &str) -> bool {
    let ca = CaId { account: account.clone(), name: name.to_owned() };
    state.service_cas().ca(&ca).is_some()
        || ca.resource().is_ok_and(|id| state.resource(&id).is_some())
}

fn is_ca_route(path: &str) -> bool {
    let path = path.strip_prefix("issuer/default/").unwrap_or(path);
    match path.split_once('/') {
        Some(("sign" | "issue" | "cert", name)) => !name.contains('/'),
        _ => matches!(path, "revoke" | "certs" | "ca" | "ca/pem" | "ca_chain" | "crl" | "crl/pem"),
    }
}

fn first_segment(path: &str) -> &str {
    path.split_once('/').map_or(path, |(first, _)| first)
}
