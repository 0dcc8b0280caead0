//! The CAs that policy declares, their roots, and how long their keys are kept.

use std::collections::BTreeSet;
use std::time::Duration;

use super::profile::{CaSettings, KEPT};
use crate::access::rbac::root_policy;
use crate::model::pki::records::{CaGeneration, CaId, GenerationId, GenerationStatus};
use crate::state::State;
use crate::types::id::{AccountName, ResourceId};
use crate::types::time::Timestamp;

/// The failure that is recorded for a CA when the leader finds that no policy declares it. Its start is the
/// start of the CA's retention.
pub const UNDECLARED: &str = "no policy declares this CA";

/// The CAs that the policies of an account declare.
pub fn declared_cas<'a>(
    state: &'a State,
    account: &'a AccountName,
) -> impl Iterator<Item = CaId> + 'a {
    let candidates = state.resources_with_prefix(account, "conjur/");
    candidates.filter_map(|(id, _)| CaId::of_webservice(id)).filter(|ca| !ca.is_reserved())
}

/// The root policy, if a CA's webservice has been deleted. Whoever may update that policy could declare the CA
/// again, and therefore sees it and may revoke its certificates.
pub fn guardian_of_removed(state: &State, ca: &CaId) -> Option<ResourceId> {
    state.resource(&ca.resource().ok()?).is_none().then(|| root_policy(&ca.account))
}

/// The root that signs a CA; `None` if the CA is not declared, or is signed outside the cluster.
pub fn root_of(state: &State, ca: &CaId) -> Option<CaId> {
    let settings = CaSettings::read(state, ca)?.ok().filter(CaSettings::is_signed_by_cluster)?;
    Some(if settings.has_own_root { ca.own_root() } else { ca.shared_root() })
}

/// The roots that the clients of a CA trust, as PEM. They include a root that does not sign yet, and earlier
/// roots for as long as certificates under them are valid.
pub fn trusted_roots(state: &State, ca: &CaId, now: Timestamp) -> Vec<String> {
    let cas = state.service_cas();
    let root = root_of(state, ca);
    let own = cas.generations(ca).filter(|(number, generation)| {
        let last_end = || cas.last_end(&GenerationId { ca: ca.clone(), number: *number });
        !matches!(generation.status, GenerationStatus::Retired { .. })
            || last_end().is_some_and(|end| now < end) && !is_unused_root(state, ca, generation)
    });
    let above = root.iter().flat_map(|root| {
        cas.generations(root).filter(move |(_, one)| !is_unused_root(state, root, one))
    });
    let all = above.chain(own);
    let mut seen = BTreeSet::new();
    all.map(|(_, one)| one.material.root_pem.clone())
        .filter(|root| seen.insert(root.clone()))
        .collect()
}

/// A number that grows with each change of [`trusted_roots`]; `None` if the CA has no keys.
pub fn trust_sequence(state: &State, ca: &CaId, now: Timestamp) -> Option<u64> {
    let (cas, root) = (state.service_cas(), root_of(state, ca));
    let of_root = root.as_ref().and_then(|root| cas.ca(root)).map(|one| one.generations_modified.0);
    let modified = cas.ca(ca)?.generations_modified.0.max(of_root.unwrap_or_default());
    // A retired root is withdrawn before its generation is removed.
    let trusted = trusted_roots(state, ca, now);
    let generations = root.iter().chain([ca]).flat_map(|one| cas.generations(one));
    let withdrawn = generations.filter(|(_, one)| !trusted.contains(&one.material.root_pem));
    Some(modified + withdrawn.count() as u64)
}

/// Whether a generation is a retired root below which no CA has a key. It may be kept for its CRL, but is not trusted.
pub fn is_unused_root(state: &State, ca: &CaId, generation: &CaGeneration) -> bool {
    let cas = state.service_cas();
    let mut others = cas.cas_in(&ca.account).filter(|(other, _)| *other != ca);
    let is_below = |one: &CaGeneration| one.material.root_pem == generation.material.root_pem;
    ca.is_root()
        && matches!(generation.status, GenerationStatus::Retired { .. })
        && !others.any(|(other, _)| cas.generations(other).any(|(_, one)| is_below(one)))
}

/// The `provider_state` of a declared CA. It records `ca/keep`, which is needed when the annotation is gone.
pub fn retention_state(keep: Duration) -> String {
    if keep == KEPT { String::new() } else { format!("{{\"keep_s\":{}}}", keep.as_secs()) }
}

/// The value of `ca/keep` that was last recorded for a CA.
pub fn retention(state: &State, ca: &CaId) -> Duration {
    let recorded = state.service_cas().ca(ca).map_or("", |ca| &ca.config.provider_state);
    let seconds =
        recorded.strip_prefix("{\"keep_s\":").and_then(|rest| rest.strip_suffix('}')?.parse().ok());
    seconds.map_or(KEPT, Duration::from_secs)
}

/// When the keys of a CA that is no longer declared are deleted; `None` for any other CA.
pub fn deletion_time(state: &State, ca: &CaId) -> Option<Timestamp> {
    let cas = state.service_cas();
    let failure = cas.ca(ca)?.failure.as_ref().filter(|failure| failure.reason == UNDECLARED)?;
    if CaSettings::read(state, ca).is_some() {
        return None;
    }
    let last_ends = cas
        .generations(ca)
        .filter_map(|(number, _)| cas.last_end(&GenerationId { ca: ca.clone(), number }));
    Some(last_ends.fold(state.end_of_period(failure.since, retention(state, ca)), Timestamp::max))
}
