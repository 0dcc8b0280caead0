//! Decides from the state which step is due for a CA.

use std::time::Duration;

use conclave_domain::model::pki::records::{CaGeneration, CaId, GenerationId, GenerationStatus};
use conclave_domain::rules::pki::policy::trust::{
    is_unused_root, retention, retention_state, root_of,
};
use conclave_domain::state::State;
use conclave_domain::types::time::Timestamp;

use super::declared::material::{BY_CLUSTER, BY_OUTSIDE, ca_expiry};
use super::declared::spec::CaSpec;
use super::mesh::config::MeshConfig;
use super::revocation::CRL_LIFETIME;

/// A key that was published but never activated is removed after this time.
const UNUSED_MAX: Duration = Duration::from_mins(1);
/// A CRL is signed again after this time.
const CRL_RENEWAL: Duration = Duration::from_hours(12);

/// A step that is due for a CA.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Step {
    Remove(GenerationId),
    PublishCrl(GenerationId),
    /// Give the CA or root a new key before its certificate expires.
    ReplaceKey,
    /// Record the present value of `ca/keep`.
    RecordRetention,
}

/// The next step for a CA. `mesh` is its configuration if it is the CA of the service mesh. Keys are removed, and roots
/// replaced, by the retention time, which cannot jump.
pub(crate) fn next_step(
    state: &State,
    ca: &CaId,
    mesh: Option<&MeshConfig>,
    now: Timestamp,
    retention_time: Timestamp,
) -> Option<Step> {
    let cas = state.service_cas();
    let is_postdated = cas.active_generation(ca).is_some_and(|(_, active)| {
        active.material.provider == BY_CLUSTER && active.signs_since.is_postdated(now)
    });
    if is_postdated && !ca.is_reserved() && CaSpec::read(state, ca).is_ok() {
        return Some(Step::ReplaceKey);
    }
    for (number, generation) in cas.generations(ca) {
        let id = GenerationId { ca: ca.clone(), number };
        if is_obsolete(state, &id, generation, mesh, now, retention_time) {
            return Some(Step::Remove(id));
        }
        let signed_at = cas.revocation_list(&id).map(|list| list.next_update.before(CRL_LIFETIME));
        let is_due = |at: Timestamp| now > at.after(CRL_RENEWAL) || at.is_postdated(now);
        if has_crl(generation, now) && signed_at.is_none_or(is_due) {
            return Some(Step::PublishCrl(id));
        }
    }
    let (_, active) = cas.active_generation(ca)?;
    let not_after = active.material.not_after;
    let (lifetime, left) = (not_after.since(active.signs_since), not_after.since(now));
    let left = if mesh.is_some() || ca.is_root() { not_after.since(retention_time) } else { left };
    // No certificate may be cut short by the expiry of its CA.
    if let Some(mesh) = mesh {
        let needed = mesh.settings.leaf_ttl.saturating_mul(2);
        let is_expiring = left < needed.max(lifetime / 10) && !left.is_zero() && lifetime > needed;
        return (mesh.has_generated_root() && is_expiring).then_some(Step::ReplaceKey);
    }
    if ca.is_root() {
        let is_changing =
            cas.generations(ca).any(|(_, one)| one.status == GenerationStatus::Published);
        return (left < lifetime / 2 && !is_changing).then_some(Step::ReplaceKey);
    }
    let spec = CaSpec::read(state, ca).ok()?;
    if cas.ca(ca)?.config.provider_state != retention_state(spec.settings.keep) {
        return Some(Step::RecordRetention);
    }
    // A new key helps only if the root lets it live longer.
    let (_, root) = cas.active_generation(&root_of(state, ca)?)?;
    let gain = ca_expiry(&spec, now).min(root.material.not_after).since(not_after);
    (left < spec.life_max.saturating_mul(2) && gain > left / 4).then_some(Step::ReplaceKey)
}

/// Whether the cluster signs CRLs for a generation.
pub(crate) fn has_crl(generation: &CaGeneration, now: Timestamp) -> bool {
    let material = &generation.material;
    !material.key.0.is_empty()
        && generation.status != GenerationStatus::Published
        && now < material.not_after
}

/// The generation of each revoked certificate of a CA that has not expired.
pub(crate) fn revoking_generations<'a>(
    state: &'a State,
    ca: &'a CaId,
    at: Timestamp,
) -> impl Iterator<Item = u32> + 'a {
    let unexpired = state.service_cas().revoked(ca).filter(move |(_, one)| at <= one.not_after);
    unexpired.map(|(_, one)| one.generation)
}

fn is_obsolete(
    state: &State,
    id: &GenerationId,
    generation: &CaGeneration,
    mesh: Option<&MeshConfig>,
    now: Timestamp,
    retention_time: Timestamp,
) -> bool {
    let (cas, ca) = (state.service_cas(), &id.ca);
    match generation.status {
        GenerationStatus::Active => false,
        // A new root waits until all clients trust it.
        GenerationStatus::Published => {
            !ca.is_root() && now > generation.signs_since.after(UNUSED_MAX)
        }
        GenerationStatus::Retired { .. } if ca.is_root() => {
            is_unused_root(state, ca, generation)
                && !revoking_generations(state, ca, retention_time).any(|one| one == id.number)
        }
        GenerationStatus::Retired { since } => {
            let kept_for = match mesh {
                Some(mesh) => mesh.settings.leaf_ttl.saturating_mul(2),
                // Only another organization can certify a replacement for this key.
                None if generation.material.provider == BY_OUTSIDE => retention(state, ca),
                None => Duration::ZERO,
            };
            cas.last_end(id)
                .into_iter()
                .chain([state.end_of_period(since, kept_for)])
                .all(|end| retention_time >= end)
        }
    }
}
