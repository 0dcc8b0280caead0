//! Whoever configures an authenticator can log in as every role that it admits. A change is therefore rejected if it
//! gives a delegate a role that its actor does not govern, or declares trust that is not the actor's to declare.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use crate::access::admission::{self, AUTHENTICATE, authenticator_type};
use crate::access::governance::{
    configures, delegates, governs, governs_account, outsider, policies_of,
};
use crate::access::rbac::{Subject, is_allowed, is_visible, root_policy};
use crate::model::annotation::{
    AUTHN_ADMIT_OWNERS, AUTHN_REQUIRE_CONSENT, MFA_TRUSTED, OIDC_CREATE_USERS_IN, SYNC_PROFILE,
};
use crate::model::event::Event;
use crate::model::feature_level::IDENTITIES;
use crate::model::outcome::{Rejection, reason};
use crate::rules::identity::branch_for_users;
use crate::rules::mfa::REQUIRED_GROUP;
use crate::state::State;
use crate::types::id::{AccountName, Id, ResourceId, ResourceKind, RoleId};

/// Checks the events by which an actor has changed `before` into `after`.
///
/// # Errors
/// When somebody else would have to make the change.
pub fn check(
    before: &State,
    after: &State,
    actor: Subject<'_>,
    events: &[Event],
) -> Result<(), Rejection> {
    if before.feature_level() < IDENTITIES {
        return Ok(());
    }
    let own = Some(actor.role.account()).filter(|account| governs_account(before, actor, account));
    for event in events {
        if let Event::AnnotationSet { resource, name, .. } = event
            && authenticator_type(resource).is_some()
            && own != Some(resource.account())
        {
            check_annotation(before, after, actor, resource, name)?;
        }
    }
    // Someone who requests a group does not learn what it leads to.
    let is_request = events
        .iter()
        .any(|event| matches!(event, Event::Access(one) if one.request.closure.is_none()));
    for (webservice, roles) in new_admissions(before, after, events, own) {
        let delegates = all_delegates(before, after, webservice);
        let is_delegate = configures(before, actor, webservice)
            || delegates.iter().any(|one| governs(before, one.into(), actor.role));
        let is_waived = after
            .annotation(webservice, AUTHN_REQUIRE_CONSENT)
            .is_some_and(|one| one.value == "false");
        let has_consent = |role: &RoleId| {
            role == actor.role && !is_request
                || governs(before, actor, role)
                || is_waived && (!is_delegate || is_of_machines(before, role)) && !governs_account(before, role.into(), role.account())
                // A delegate's own grant would outlast the revocation of the one that had consent.
                || !is_delegate && admission::is_granted(before, role, webservice)
        };
        if let Some(role) = roles
            .into_iter()
            .find(|role| outsider(after, &delegates, role).is_some() && !has_consent(role))
        {
            let name = if is_visible(before, actor, role) {
                role.to_string()
            } else {
                format!("a {}", role.kind())
            };
            return Err(Rejection::Invalid(reason::admission_without_consent(name, webservice)));
        }
    }
    Ok(())
}

/// For each delegated authenticator outside `exempt`, the existing roles to which the events give a new path to
/// `authenticate`.
pub fn new_admissions<'a>(
    before: &State,
    after: &'a State,
    events: &'a [Event],
    exempt: Option<&AccountName>,
) -> BTreeMap<&'a ResourceId, BTreeSet<&'a RoleId>> {
    let mut by_target = BTreeMap::<_, Vec<_>>::new();
    for (target, member) in events.iter().filter_map(grant_of) {
        // An existing role reaches a new one only by another of these grants.
        if exempt != Some(target.account()) && before.role(member).is_some() {
            by_target.entry(target).or_default().extend(after.find(member));
        }
    }
    let mut by_permitted = HashMap::<_, Vec<_>>::new();
    for (account, _) in after.accounts().take_while(|_| !by_target.is_empty()) {
        for webservice in admission::authenticators(after, account) {
            for role in admission::permitted(after, webservice).chain(after.find(webservice)) {
                by_permitted.entry(role).or_default().push(webservice);
            }
        }
    }
    let mut by_service = BTreeMap::<_, Vec<_>>::new();
    for (target, members) in by_target {
        for webservice in admission::granted_roles(after, target)
            .iter()
            .filter_map(|role| by_permitted.get(role))
            .flatten()
        {
            by_service.entry(*webservice).or_default().extend_from_slice(&members);
        }
    }
    let delegated = by_service
        .into_iter()
        .filter(|(webservice, _)| !all_delegates(before, after, webservice).is_empty());
    let admissions = delegated.map(|(webservice, members)| {
        let mut roles = admission::with_members(after, members);
        roles.retain(|role| before.role(role).is_some());
        (webservice, roles)
    });
    admissions.collect()
}

/// A delegate can give up its privileges in the change that admits a role.
fn all_delegates(before: &State, after: &State, webservice: &ResourceId) -> BTreeSet<RoleId> {
    &delegates(before, webservice) | &delegates(after, webservice)
}

fn is_of_machines(state: &State, role: &RoleId) -> bool {
    role.kind() != ResourceKind::User && state.annotation(role, SYNC_PROFILE).is_none()
}

/// The role or authenticator that an event grants, and the role that gets it.
#[expect(clippy::wildcard_enum_match_arm, reason = "no other event grants anything")]
pub fn grant_of(event: &Event) -> Option<(&Id, &RoleId)> {
    match event {
        Event::MembershipAdded { key, .. } if !key.ownership => Some((&key.role, &key.member)),
        Event::PermissionAdded { key, .. } if key.privilege == AUTHENTICATE => {
            authenticator_type(&key.resource).map(|_| (&key.resource, &key.role))
        }
        Event::Access(one) if one.request.started_at.is_some() && one.request.closure.is_none() => {
            Some((&one.request.terms.key.group, &one.request.terms.key.member))
        }
        _ => None,
    }
}

/// The policies in which the requirement of a second factor can be lifted.
pub(super) fn mfa_policies(state: &State, account: &AccountName) -> BTreeSet<ResourceId> {
    policies_of(state, &Id::well_known(account.clone(), ResourceKind::Group, REQUIRED_GROUP))
}

fn check_annotation(
    before: &State,
    after: &State,
    actor: Subject<'_>,
    webservice: &ResourceId,
    name: &str,
) -> Result<(), Rejection> {
    let [old, new] = [before, after]
        .map(|state| state.annotation(webservice, name).map_or("", |one| &one.value));
    let is_unreviewed = before.annotation(webservice, name).is_some_and(|one| one.policy.is_none());
    let root = root_policy(webservice.account());
    let (policies, shown) = match name {
        AUTHN_REQUIRE_CONSENT | AUTHN_ADMIT_OWNERS if is_unreviewed => {
            (BTreeSet::from([root]), "root")
        }
        _ if old == new => return Ok(()),
        MFA_TRUSTED if new == "true" => (mfa_policies(before, webservice.account()), "conjur/mfa"),
        AUTHN_REQUIRE_CONSENT if new == "false" => (BTreeSet::from([root]), "root"),
        AUTHN_ADMIT_OWNERS
            if !new.lines().collect::<BTreeSet<_>>().is_subset(&old.lines().collect()) =>
        {
            (BTreeSet::from([root]), "root")
        }
        OIDC_CREATE_USERS_IN => match branch_for_users(after, webservice) {
            Some(branch) => (policies_of(before, &branch), new.trim()),
            None => return Ok(()),
        },
        _ => return Ok(()),
    };
    if policies.iter().any(|policy| is_allowed(before, actor, "update", policy)) {
        return Ok(());
    }
    Err(Rejection::Invalid(reason::annotation_without_consent(
        name,
        webservice,
        format_args!("{shown:.100}"),
    )))
}
