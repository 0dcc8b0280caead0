//! Suggests the IDs of users to a caller who has typed a name from the directory.

use std::collections::BTreeSet;

use conclave_api_core::error::ApiError;
use conclave_domain::access::rbac::{Subject, is_visible};
use conclave_domain::state::State;
use conclave_domain::types::id::{ResourceKind, RoleId};

const SUGGESTIONS_MAX: usize = 5;

/// The error for a role that is missing or hidden. It names only users whom the caller can see.
pub(crate) fn not_found(state: &State, caller: Subject<'_>, role: &RoleId) -> ApiError {
    let error = ApiError::not_found(role);
    if role.kind() != ResourceKind::User {
        return error;
    }
    let (account, name) = (role.account(), role.identifier());
    let prefix = format!("{name}@");
    let without_branch = name.rsplit_once('@').map_or(name, |(short, _)| short);
    let similar: BTreeSet<String> = state
        .resources_with_prefix(account, &prefix)
        .map(|(id, _)| id)
        .chain(state.users_renamed_to(name))
        .chain(state.users_renamed_to(without_branch))
        .filter(|id| id.kind() == ResourceKind::User && id.account() == account)
        .filter(|id| is_visible(state, caller, id))
        .take(SUGGESTIONS_MAX)
        .map(|id| format!("'{}'", id.identifier()))
        .collect();
    if similar.is_empty() {
        return error;
    }
    let names = Vec::from_iter(similar).join(" or ");
    ApiError::RecordMisnamed(format!("{}; did you mean {names}?", error.reason()))
}
