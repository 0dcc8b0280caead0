//! Who can approve a request, and which requests wait for a user.

use conclave_api_types::requests::PossibleApprovers;
use conclave_domain::access::rbac::{Subject, permitted_roles};
use conclave_domain::model::access_request::AccessRequest;
use conclave_domain::rules::access_request::{awaits, may_decide};
use conclave_domain::state::State;
use conclave_domain::types::id::{ResourceKind, RoleId};
use conclave_domain::types::time::Timestamp;

const LISTED_MAX: usize = 10;
const EXAMINED_MAX: usize = 50;

/// The number of requests that a user can approve, and has not approved yet.
pub(crate) fn count_awaiting(state: &State, user: Subject<'_>, now: Timestamp) -> usize {
    let open = state.access_requests().open();
    open.filter(|(key, request)| {
        key.account == *user.role.account()
            && request.is_pending(now)
            && may_decide(state, user, &request.terms.key.group)
            && awaits(state, user, request, now)
    })
    .count()
}

/// Groups are listed too, because the members of a mapped group are known only when they log in.
pub(super) fn possible(
    state: &State,
    request: &AccessRequest,
    now: Timestamp,
) -> Option<PossibleApprovers> {
    if !request.is_pending(now) {
        return None;
    }
    let group = &request.terms.key.group;
    let roles = permitted_roles(state, "approve", group);
    let of_kind = |kind| {
        roles.iter().filter(move |role| role.kind() == kind && role.account() == group.account())
    };
    let mut candidates = of_kind(ResourceKind::User);
    let users = candidates
        .by_ref()
        .take(EXAMINED_MAX)
        .filter(|role| awaits(state, Subject { role, groups: &[] }, request, now));
    let users = users.take(LISTED_MAX).map(RoleId::to_text).collect();
    let mut groups = of_kind(ResourceKind::Group);
    Some(PossibleApprovers {
        users,
        groups: groups.by_ref().take(LISTED_MAX).map(RoleId::to_text).collect(),
        has_more: candidates.next().is_some() || groups.next().is_some(),
    })
}
