//! What a request would give its member, and what the member has fetched with it.

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::time::Duration;

use conclave_api_core::audit::StoredRecord;
use conclave_api_core::audit::filter::{AuditFilter, AuditSearch as _};
use conclave_api_core::error::ApiError;
use conclave_api_core::wire::time::milliseconds;
use conclave_domain::access_change::{ALL_PRIVILEGES, AccessChange, Preview};
use conclave_domain::access_request_types::{
    AccessRequest, RequestNumber, TemporaryKey, TemporaryMembership,
};
use conclave_domain::audit::AuditRecord;
use conclave_domain::budget::Budget;
use conclave_domain::effect::{Effect, Row};
use conclave_domain::id::{Id, ResourceKind};
use conclave_domain::rbac::{Subject, is_allowed};
use conclave_domain::state::State;
use conclave_domain::time::Timestamp;
use conclave_storage::audit::Order;
use conclave_storage::{StorageError, View};
use serde_json::Value;

use crate::routes::policies::dry_run::access_document;

/// Most records of the member that one request examines.
const EXAMINED_MAX: usize = 20_000;
/// A read and the start of its membership may have been dated by different nodes.
const CLOCK_SKEW_MAX: Duration = Duration::from_secs(30);
/// The privileges with which a member can keep access after the expiry.
const LASTING: [(ResourceKind, &[&str], &str); 4] = [
    (ResourceKind::Policy, &["create", "update"], "load policy"),
    (ResourceKind::User, &["update"], "rotate the API keys of users"),
    (ResourceKind::Host, &["update"], "rotate the API keys of hosts"),
    (ResourceKind::HostFactory, &["execute"], "create host factory tokens"),
];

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
    if found.is_truncated {
        warnings.push("The group has more privileges than are listed, and some may give access that outlasts the membership.".to_owned());
    }
    Ok(access_document(&found))
}

/// Only the variables of the group are listed, because the reader need not be an auditor.
pub(super) fn fetched(
    view: &View<'_>,
    request: &AccessRequest,
    start: Timestamp,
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
    let unreadable =
        |fault: StorageError| ApiError::Internal(format!("cannot read the audit trail: {fault}"));
    let remaining = chain
        .search(&filter.query(), 0..u64::MAX, Order::NewestFirst, visit)
        .map_err(unreadable)?
        .remaining;
    if !remaining.is_empty() || filter.retention_boundary(chain).map_err(unreadable)?.is_some() {
        warnings.push("The list of fetched secrets may be incomplete, because the audit records are too many or have been deleted.".to_owned());
    }
    let of_group = variables.into_iter().filter(|id| is_allowed(view.state, group, "execute", id));
    Ok(of_group.map(|id| id.to_text()).collect())
}
