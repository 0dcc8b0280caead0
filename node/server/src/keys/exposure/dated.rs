//! Finds exposed API keys and values by the time at which they were set. There can be too many to store a mark
//! for each, so only those that a wrong clock has dated in the future get one.

use conclave_domain::access::rbac::admin_role;
use conclave_domain::model::keys::{Compromise, Mark};
use conclave_domain::model::records::{SecretVersion, Version};
use conclave_domain::rules::lease;
use conclave_domain::state::State;
use conclave_domain::types::id::{ResourceId, ResourceKind};
use conclave_domain::types::time::Timestamp;
use conclave_storage::StorageError;
use conclave_storage::state::View;

use super::item::Item;
use crate::admin::exposure::Kind;
use crate::keys::key_set::KeySet;

/// The marks of the API keys, values and leases that exist, but have a date after `now`.
pub(super) fn marks_after(state: &State, now: Timestamp) -> Vec<Mark> {
    let mut marks = Vec::new();
    for (id, _) in state.resources(None, None) {
        marks.extend(state.credential(id).filter(|key| key.rotated_at > now).map(Mark::of_api_key));
        let versions = state.secret(id).into_iter().flat_map(|secret| secret.versions.iter());
        let later = versions.filter(|(_, record)| record.created_at > now);
        marks
            .extend(later.map(|(version, record)| Mark::of_value(id, *version, record.created_at)));
    }
    let leases = state.leases().all().filter(|(_, lease)| lease.issued_at > now);
    marks.extend(leases.map(|(_, lease)| lease::exposure_mark(lease)));
    marks
}

pub(super) fn api_keys(state: &State, compromise: &Compromise) -> impl Iterator<Item = Item> {
    let kinds = [(ResourceKind::User, Kind::UserApiKey), (ResourceKind::Host, Kind::HostApiKey)];
    kinds.into_iter().flat_map(move |(roles, kind)| {
        state.resources(None, Some(roles)).filter_map(move |(role, _)| {
            state
                .credential(role)
                .filter(|credential| compromise.has_exposed_api_key(credential))?;
            let kind = if *role == admin_role(role.account()) { Kind::Admin } else { kind };
            Some(Item::new(kind, Some(role.account()), role.identifier()))
        })
    })
}

/// Visits the variables whose current value equals a retained version from before the compromise.
pub(super) fn variables(
    view: &View<'_>,
    keys: &KeySet,
    compromise: &Compromise,
    mut visit: impl FnMut(Item),
) -> Result<(), StorageError> {
    let cipher = keys.cipher();
    let retired: Vec<_> = keys.retired_ciphers(Timestamp(i64::MIN)).collect();
    for (id, _) in view.state.resources(None, Some(ResourceKind::Variable)) {
        let Some(secret) = view.state.secret(id) else { continue };
        let Some((version, current)) = secret.versions.last_key_value() else { continue };
        let is_known = |version: &Version, record: &SecretVersion| {
            compromise
                .has_exposed(record.created_at, || Mark::of_value(id, *version, record.created_at))
        };
        let known = || secret.versions.iter().filter(|(version, old)| is_known(version, old));
        let mut is_exposed = is_known(version, current);
        if !is_exposed
            && known().next().is_some()
            && let Some(sealed) = view.stored_value(id, *version)?
        {
            // Old versions have the fingerprints of old root keys, unless they have moved since. Computing those saves
            // reading each version.
            let value = cipher.open(id, &sealed)?;
            let mut fingerprints = retired
                .iter()
                .map(|cipher| cipher.fingerprint(id, &value))
                .chain([cipher.fingerprint(id, &value)]);
            is_exposed = fingerprints
                .any(|same| known().any(|(_, old)| old.fingerprint.is_same_value(same)));
        }
        if is_exposed && let Some(item) = item_of(view.state, id) {
            visit(item);
        }
    }
    Ok(())
}

/// Returns `None` for the public parts of a declared certificate.
fn item_of(state: &State, variable: &ResourceId) -> Option<Item> {
    let account = variable.account();
    let is_declared = |policy| {
        ResourceId::new(account.clone(), ResourceKind::Policy, policy).is_ok_and(|policy| {
            state.service_cas().declaration(&policy).is_some_and(|found| found.current.is_some())
        })
    };
    match variable.identifier().rsplit_once('/') {
        Some((policy, "tls.crt" | "ca.crt")) if is_declared(policy) => None,
        Some((policy, "tls.key")) if is_declared(policy) => {
            Some(Item::new(Kind::DeclaredCertificate, Some(account), policy))
        }
        _ => Some(Item::new(Kind::Variable, Some(account), variable.identifier())),
    }
}
