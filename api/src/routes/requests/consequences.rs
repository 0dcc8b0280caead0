//! What a request would give its member, and what the member has fetched with it.

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::time::Duration;

use conclave_api_core::audit::StoredRecord;
use conclave_api_core::audit::filter::{AuditFilter, AuditSearch as _};
use conclave_api_core::error::ApiError;
use conclave_api_core::wire::time::{milliseconds, whole_seconds};
use conclave_domain::access::rbac::{Subject, audit_resource, is_allowed, is_visible};
use conclave_domain::model::access_request::{
    AccessRequest, RequestNumber, TemporaryKey, TemporaryMembership,
};
use conclave_domain::model::audit::AuditRecord;
use conclave_domain::model::effect::{Effect, Row, RowKey};
use conclave_domain::preview::access_change::{ALL_PRIVILEGES, AccessChange, Preview};
use conclave_domain::rules::access_request::{Objection, reviewed};
use conclave_domain::state::State;
use conclave_domain::types::budget::Budget;
use conclave_domain::types::id::{Id, ResourceKind};
use conclave_domain::types::time::Timestamp;
use conclave_storage::audit::Order;
use conclave_storage::{StorageError, View};
use serde_json::Value;

use crate::routes::policies::dry_run::access_document;

/// Most records of the member that one request examines.
const EXAMINED_MAX: usize = 20_000;
/// A read and the start of its membership may have been dated by different nodes.
const CLOCK_SKEW_MAX: Duration = Duration::from_secs(30);
/// The members take a moment to add their records to the audit trail.
const AUDIT_DELAY: Duration = Duration::from_secs(10);
/// The privileges with which a member can keep access after the expiry.
const LASTING: [(ResourceKind, &[&str], &str); 4] = [
    (ResourceKind::Policy, &["create", "update"], "load policy"),
    (ResourceKind::User, &["update"], "rotate the API keys of users"),
    (ResourceKind::Host, &["update"], "rotate the API keys of hosts"),
    (ResourceKind::HostFactory, &["execute"], "create host factory tokens"),
];

/// A pending request as the next approval would find it.
pub(super) fn review(
    state: &State,
    request: &AccessRequest,
    warnings: &mut Vec<String>,
) -> AccessRequest {
    if let Some(current) = state.access_requests().membership(&request.terms.key) {
        let end = whole_seconds(current.expires_at);
        warnings.push(format!(
            "This request would replace the request {}, which lasts until {end}.",
            current.request
        ));
    }
    let (current, void) = reviewed(state, request).unwrap_or_else(|refusal| {
        warnings.push(format!("This request cannot be approved: {refusal}."));
        (request.clone(), Vec::new())
    });
    warnings.extend(void.into_iter().map(explain_objection));
    current
}

pub(super) fn explain_objection((approver, objection): (Id, Objection)) -> String {
    let cause = match objection {
        Objection::OwnRequest => "that user is the requester".to_owned(),
        Objection::NotCurrentUser => {
            "that user has since been disabled, deleted or reset".to_owned()
        }
        Objection::NoPrivilege => "that user has lost the permanent approve privilege".to_owned(),
        Objection::Controls(one, other) => format!("{one} can log in as {other}"),
        Objection::RelatedTo(other) => format!("that user can log in as {other}, or the reverse"),
    };
    void_approval(&approver, &cause)
}

pub(super) fn void_approval(approver: &Id, cause: &str) -> String {
    format!("The approval by {approver} no longer counts, because {cause}.")
}

/// It is computed as the member will see it, because an approver may have no privileges of the group.
pub(super) fn gains(
    state: &State,
    request: &AccessRequest,
    warnings: &mut Vec<String>,
    budget: Budget<'_>,
) -> Result<Value, ApiError> {
    let key = &request.terms.key;
    let row = TemporaryMembership {
        request: RequestNumber([0; 6]),
        expires_at: Timestamp(i64::MAX),
        reason: String::new(),
        approvers: Vec::new(),
    };
    // An extension gains nothing over the membership that it replaces.
    let mut before = state.clone();
    let added = Effect::put(Row::TemporaryMembership(key.clone(), Box::new(row)));
    before.apply(&Effect::Delete(added.key()));
    let member = Subject { role: &key.member, groups: &request.groups };
    let mut found =
        Preview::of_effects(&before, &[added], budget)?.access_changes(member, budget)?;
    if found.hidden_roles > 0 || found.changes.iter().any(|change| change.role != key.member) {
        warnings.push("Roles that own the member would gain this access too, and their reads will not be listed.".to_owned());
    }
    found.changes.retain(|change| change.role == key.member);
    found.hidden_roles = 0;
    for (kind, privileges, action) in LASTING {
        let gives = |change: &AccessChange| {
            let is_lasting =
                |name: &String| name == ALL_PRIVILEGES || privileges.contains(&name.as_str());
            change.resource.kind() == kind
                && change.after.difference(&change.before).any(is_lasting)
        };
        if found.changes.iter().any(gives) {
            warnings.push(format!(
                "The member could {action}, and thereby keep access after the membership expires."
            ));
        }
    }
    let configures = |change: &AccessChange| {
        let is_harmless = |name: &String| ["read", "authenticate"].contains(&name.as_str());
        change.resource.path().split('/').next() == Some("conjur")
            && !change.after.difference(&change.before).all(is_harmless)
    };
    if found.changes.iter().any(configures) {
        warnings.push("The member could operate or configure Conclave, and those changes outlast the membership.".to_owned());
    }
    if found.is_truncated {
        warnings.push("The group has more privileges than are listed, and some may give access that outlasts the membership.".to_owned());
    }
    Ok(access_document(&found))
}

/// The viewer need not be an auditor, so a variable is named only if the group can read it, or the viewer can see it.
pub(super) fn fetched(
    view: &View<'_>,
    viewer: Subject<'_>,
    request: &AccessRequest,
    (start, now): (Timestamp, Timestamp),
    warnings: &mut Vec<String>,
    budget: Budget<'_>,
) -> Result<Vec<String>, ApiError> {
    let (TemporaryKey { group, member }, chain) = (&request.terms.key, view.audit_chain());
    let end = request.closure.as_ref().map_or(request.deadline(), |closure| closure.at);
    let filter = AuditFilter {
        user: Some(member.to_text()),
        msgid: Some("fetch".to_owned()),
        result: Some("success".to_owned()),
        since: Some(milliseconds(start.before(CLOCK_SKEW_MAX))),
        until: Some(milliseconds(end.after(CLOCK_SKEW_MAX))),
        ..AuditFilter::default()
    };
    let (mut variables, mut examined) = (BTreeSet::new(), 0);
    let visit = |_, record: AuditRecord| {
        let stored = StoredRecord::from_text(&record.text);
        let stored =
            stored.filter(|one| one.user == filter.user && filter.matches_content(&[], one));
        let named =
            stored.into_iter().flat_map(|one| one.subject).filter(|(name, _)| name == "resource");
        variables.extend(named.filter_map(|(_, id)| id.parse::<Id>().ok()));
        examined += 1;
        if examined == EXAMINED_MAX || budget.check().is_err() {
            ControlFlow::Break(())
        } else {
            ControlFlow::Continue(())
        }
    };
    let unreadable = |fault: StorageError| ApiError::unreadable_chain(&fault);
    let remaining = chain
        .search(&filter.query(), 0..u64::MAX, Order::NewestFirst, visit)
        .map_err(unreadable)?
        .remaining;
    if !remaining.is_empty() || filter.retention_boundary(chain).map_err(unreadable)?.is_some() {
        warnings.push("The list of fetched secrets may be incomplete, because the audit records are too many or have been deleted.".to_owned());
    }
    if now < end.after(AUDIT_DELAY) {
        warnings.push("The reads of the last few seconds may not be listed yet.".to_owned());
    }
    let state = view.state;
    let mut permanent = state.clone();
    permanent.apply(&Effect::Delete(RowKey::TemporaryMembership(request.terms.key.clone())));
    // The group may have lost its permit since, or the variable may have been deleted.
    let is_own = |id: &Id| {
        is_allowed(&permanent, Subject { role: member, groups: &request.groups }, "execute", id)
    };
    let is_of_group = |id: &Id| is_allowed(state, group, "execute", id);
    let sees_all = viewer.role == member
        || is_allowed(state, viewer, "read", &audit_resource(group.account()));
    let (named, hidden): (Vec<_>, Vec<_>) = variables
        .into_iter()
        .filter(|id| is_of_group(id) || !is_own(id))
        .partition(|id| sees_all || is_of_group(id) || is_visible(state, viewer, id));
    if !hidden.is_empty() {
        warnings.push(format!("The member has also fetched secrets that the group cannot read now ({}); an auditor can list them.", hidden.len()));
    }
    Ok(named.iter().map(Id::to_text).collect())
}
