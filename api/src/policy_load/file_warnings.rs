//! Warns when a command or form removes what a policy file declares, because the next load of the file brings it back.

use std::collections::{BTreeMap, HashSet};

use conclave_domain::access::rbac;
use conclave_domain::model::records::{MembershipKey, PermissionKey};
use conclave_domain::state::State;
use conclave_domain::types::id::{ResourceId, ResourceKind};
use conclave_policy::edit::{self, Edit};
use conclave_policy::{LoadMode, LoadRequest};

/// Most bytes of earlier texts that are parsed, so that they cannot delay a revocation.
const PARSED_BYTES_MAX: usize = 1 << 20;
const WARNINGS_MAX: usize = 20;

/// The author of a handwritten removal gets no warning.
pub(crate) fn file_warnings(state: &State, request: &LoadRequest<'_>) -> Vec<String> {
    if request.mode != LoadMode::Update {
        return Vec::new();
    }
    let removals = edit::generated_edits(request.policy, request.text).unwrap_or_default();
    let mut by_policy = BTreeMap::<_, Vec<_>>::new();
    for removal in removals.iter().take(WARNINGS_MAX) {
        if let Some((policy, what)) = removed(state, removal)
            && rbac::is_visible(state, request.actor, &policy)
        {
            by_policy.entry(policy).or_default().push(Removal {
                edit: removal,
                what,
                is_known: false,
            });
        }
    }
    let mut bytes_left = PARSED_BYTES_MAX;
    let all = by_policy.into_iter();
    all.flat_map(|(policy, removals)| search(state, &policy, removals, &mut bytes_left)).collect()
}

struct Removal<'a> {
    edit: &'a Edit,
    what: String,
    /// Whether the command that added it has been found.
    is_known: bool,
}

/// The policy that declared what an edit removes, and its description.
fn removed(state: &State, edit: &Edit) -> Option<(ResourceId, String)> {
    match edit {
        Edit::Deny(permit) => {
            let row = permit.names.iter().cloned().find_map(|privilege| {
                let (resource, role) = (permit.resource.clone(), permit.role.clone());
                state.permission(&PermissionKey { resource, role, privilege })
            });
            Some((row?.policy?, format!("the permit of {} on {}", permit.role, permit.resource)))
        }
        Edit::Revoke(grant) => {
            let (role, member) = (grant.role.clone(), grant.member.clone());
            let what = format!("the membership of {member} in {role}");
            let row = state.membership(&MembershipKey { role, member, ownership: false });
            Some((row?.policy?, what))
        }
        Edit::Delete(id)
            if id.kind() == ResourceKind::Variable
                || id.kind().is_role() && id.kind() != ResourceKind::Policy =>
        {
            Some((state.resource(id)?.policy.clone()?, id.to_string()))
        }
        Edit::Delete(_) | Edit::Declare(_) | Edit::Permit(_) | Edit::Grant(_) => None,
    }
}

fn search(
    state: &State,
    policy: &ResourceId,
    mut pending: Vec<Removal<'_>>,
    bytes_left: &mut usize,
) -> Vec<String> {
    let Some(versions) = state.policy_versions(policy) else { return Vec::new() };
    let (branch, mut warnings) = (policy.identifier(), Vec::new());
    let (mut seen, mut has_skipped) = (HashSet::new(), false);
    for (number, version) in versions.iter().rev() {
        let text = &version.policy_text;
        if pending.is_empty() || !seen.insert(&version.policy_sha256) {
            continue;
        }
        let Some(left) = bytes_left.checked_sub(text.len()) else {
            has_skipped = true;
            continue;
        };
        *bytes_left = left;
        let generated = edit::generated_edits(policy, text);
        let is_file = generated.is_none();
        let statements =
            generated.unwrap_or_else(|| edit::access_edits(policy, text).unwrap_or_default());
        pending.retain_mut(|removal| {
            let is_declared = statements.iter().any(|one| reverts(one, removal.edit));
            removal.is_known |= is_declared;
            if is_declared && is_file {
                warnings.push(format!(
                    "The file that was loaded as version {number} of policy '{branch}' declares {}. \
                     Remove it from that file too, or the next load of the file restores it.",
                    removal.what
                ));
            }
            !(is_declared && is_file)
        });
    }
    let has_lost = versions.keys().next().is_some_and(|oldest| *oldest > 1);
    let unknown = pending.iter().filter(|removal| !removal.is_known && (has_skipped || has_lost));
    warnings.extend(unknown.map(|removal| {
        format!(
            "An earlier file of policy '{branch}' may declare {}. If so, remove it from that file \
             too, or the next load of the file restores it.",
            removal.what
        )
    }));
    warnings
}

fn reverts(statement: &Edit, removal: &Edit) -> bool {
    match (statement, removal) {
        (Edit::Permit(permit), Edit::Deny(denial)) => {
            (&permit.role, &permit.resource) == (&denial.role, &denial.resource)
                && permit.names.iter().any(|name| denial.names.contains(name))
        }
        (Edit::Grant(grant), Edit::Revoke(revocation)) => grant == revocation,
        (Edit::Declare(record), Edit::Delete(id)) => record.id == *id,
        _ => false,
    }
}
