//! The warnings of a load about temporary access, second factors and disabled roles.

use std::collections::BTreeSet;

use conclave_domain::model::annotation;
use conclave_domain::model::event::Event;
use conclave_domain::model::records::{NO_ADDRESS, allows_no_address};
use conclave_domain::preview::access_change::Preview;
use conclave_domain::rules::access_request::{Rules, is_rule_annotation};
use conclave_domain::rules::mfa;
use conclave_domain::state::State;
use conclave_domain::types::budget::{Budget, Exhausted};
use conclave_domain::types::id::{AccountName, ResourceKind};

const GROUPS_MAX: usize = 10;
const ROLES_MAX: usize = 20;

pub(super) fn access_warnings(
    state: &State,
    account: &AccountName,
    changes: &[Event],
    budget: Budget<'_>,
) -> Result<Vec<String>, Exhausted> {
    let (mut annotated, mut warnings) = (BTreeSet::new(), Vec::new());
    // The planner warns about these groups. It sees only the text, and one annotation at a time.
    let mut reported = BTreeSet::new();
    let open: BTreeSet<_> =
        state.access_requests().open().map(|(_, request)| &request.terms.key.group).collect();
    for change in changes {
        if let Event::AnnotationSet { resource, name, annotation: row } = change
            && resource.kind() == ResourceKind::Group
            && is_rule_annotation(state, resource, name)
        {
            annotated.insert(resource);
            reported.extend(annotation::check(resource.kind(), name, &row.value).map(|_| resource));
        } else if let Event::RoleRemoved { role } = change
            && warnings.len() < GROUPS_MAX
        {
            let lost = [
                open.contains(role).then_some("requests and temporary memberships"),
                state.webhook(role).map(|_| "webhook"),
            ];
            warnings.extend(lost.into_iter().flatten().map(|what| {
                format!("deleting {role} also deletes its {what}, which no undo restores")
            }));
        }
    }
    if !annotated.is_empty() {
        let after = Preview::of(state, changes, budget)?.after;
        let mistakes =
            annotated.difference(&reported).filter_map(|group| Rules::of(&after, group).err());
        warnings.extend(mistakes.take(GROUPS_MAX).map(|mistake| {
format!("{mistake}. To remove an annotation, load the policy without it with `conclave policy replace`.")
}));
    }
    warnings.extend(second_factor_warning(state, account, changes));
    warnings.extend(enabling_warning(state, changes));
    Ok(warnings)
}

/// An update that merely omits `restricted_to` has this effect.
fn enabling_warning(state: &State, changes: &[Event]) -> Option<String> {
    let mut enabled = changes.iter().filter_map(|change| {
        let Event::RestrictionChanged { role, restricted_to } = change else { return None };
        let was_disabled = allows_no_address(&state.credential(role)?.restricted_to);
        (was_disabled && !allows_no_address(restricted_to)).then_some(role)
    });
    let mut names: Vec<String> =
        enabled.by_ref().take(ROLES_MAX).map(ToString::to_string).collect();
    let others = enabled.count();
    names.extend((others > 0).then(|| format!("and {others} more")));
    (!names.is_empty()).then(|| {
        format!(
            "this load removes the restriction that disables {}; to keep a role disabled, declare it with `restricted_to: {NO_ADDRESS}`",
            names.join(", ")
        )
    })
}

fn second_factor_warning(
    state: &State,
    account: &AccountName,
    changes: &[Event],
) -> Option<String> {
    let group = mfa::required_group(state, account)?;
    let lifts = |change: &Event| {
        matches!(change, Event::RoleRemoved { role } if *role == group)
            || matches!(change, Event::MembershipRemoved { key } if key.role == group && !key.ownership)
    };
    changes.iter().any(lifts).then(|| {
        format!(
            "this load removes {} or some of its members; those who have not enrolled a second factor can then log in without one",
            mfa::REQUIRED_GROUP
        )
    })
}
