//! The warnings of a load about authenticators: who will be able to log in as whom, and who no longer at all.

use std::collections::BTreeSet;

use conclave_api_core::authenticator_names::LDAP;
use conclave_domain::access::admission::{authenticator_type, authenticators, grantees};
use conclave_domain::access::control::controllers;
use conclave_domain::access::governance::{delegates, governs, outsider};
use conclave_domain::access::rbac::{Subject, is_visible};
use conclave_domain::model::declare::log::Scope;
use conclave_domain::model::event::Event;
use conclave_domain::rules::consent::{grant_of, new_admissions};
use conclave_domain::state::State;
use conclave_domain::types::id::{AccountName, ResourceId, RoleId};

const WARNINGS_MAX: usize = 10;
const NAMES_MAX: usize = 5;

/// Whether changes can admit a role to a delegated authenticator, or delegate one.
pub(super) fn are_affected(state: &State, account: &AccountName, changes: &[Event]) -> bool {
    let is_of_authenticator = |change: &Event| matches!(change.scope(), Scope::Resource(id) if id.path() == "conjur" || id.path().starts_with("conjur/authn-"));
    changes.iter().any(is_of_authenticator)
        || changes.iter().filter_map(grant_of).any(|(_, member)| state.role(member).is_some())
            && authenticators(state, account).any(|one| !delegates(state, one).is_empty())
}

pub(super) fn warnings(
    before: &State,
    after: &State,
    actor: Subject<'_>,
    account: &AccountName,
    changes: &[Event],
) -> Vec<String> {
    let mut admitted = new_admissions(before, after, changes, None);
    let warnings = authenticators(after, account).filter_map(|webservice| {
        let current = delegates(after, webservice);
        let added = &current - &delegates(before, webservice);
        if added.is_empty() {
            warning(after, actor, webservice, &current, admitted.remove(webservice)?)
        } else {
            warning(after, actor, webservice, &added, grantees(after, webservice))
        }
    });
    let deleted = authenticators(before, account).filter(|one| after.resource(one).is_none());
    warnings
        .chain(deleted.filter_map(|one| lockout_warning(after, one)))
        .take(WARNINGS_MAX)
        .collect()
}

fn warning(
    state: &State,
    actor: Subject<'_>,
    webservice: &ResourceId,
    delegates: &BTreeSet<RoleId>,
    mut roles: BTreeSet<&RoleId>,
) -> Option<String> {
    roles.retain(|role| {
        role.kind().has_credentials()
            && is_visible(state, actor, role)
            && outsider(state, delegates, role).is_some()
    });
    let delegate = outsider(state, delegates, roles.first()?)?;
    let who = if is_visible(state, actor, delegate) {
        delegate.to_string()
    } else {
        "another role".to_owned()
    };
    let mut others = controllers(state, webservice);
    others.retain(|one| {
        one != delegate
            && is_visible(state, actor, one)
            && roles
                .iter()
                .take(NAMES_MAX)
                .any(|role| *role != one && !governs(state, one.into(), role))
    });
    let also = if others.is_empty() {
        String::new()
    } else {
        format!("; so will {}", excerpt(others.iter()))
    };
    Some(format!(
        "{who} can configure {webservice}, and will therefore be able to log in as {}{also}",
        excerpt(roles.into_iter())
    ))
}

fn excerpt<'a>(mut roles: impl ExactSizeIterator<Item = &'a RoleId>) -> String {
    let mut names: Vec<_> = roles.by_ref().take(NAMES_MAX).map(ToString::to_string).collect();
    names.extend((roles.len() > 0).then(|| format!("and {} more", roles.len())));
    names.join(", ")
}

fn lockout_warning(state: &State, deleted: &ResourceId) -> Option<String> {
    let has_users = || state.bindings_at(deleted).any(|(role, _)| role.kind().has_credentials());
    (authenticator_type(deleted) == Some(LDAP) && has_users()).then(|| {
        format!("deleting {deleted} stops the API keys and local passwords of its users; to keep them, run `conclave authenticator unbind`")
    })
}
