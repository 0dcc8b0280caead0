//! Who may request, approve, see and end temporary access.

use std::time::Duration;

use crate::access::control::can_act_as;
use crate::access::rbac::{Subject, audit_resource, governing_policy, holds, is_allowed};
use crate::model::access_request::{AccessRequest, Approval, TemporaryKey};
use crate::model::annotation;
use crate::model::annotation::value::{APPROVALS_MAX, membership_ttl};
use crate::model::outcome::{Rejection, reason};
use crate::state::State;
use crate::types::id::{ResourceKind, RoleId};

/// The annotation that makes a group available on request.
pub const MAX_TTL_ANNOTATION: &str = annotation::ACCESS_MAX_TTL;

/// The conditions that a group's annotations set.
#[derive(Debug, Clone, Copy)]
pub struct Rules {
    /// The longest membership that can be requested.
    pub max_ttl: Duration,
    /// The number of approvals.
    pub approvals: u8,
}

impl Rules {
    /// Reads them.
    ///
    /// # Errors
    /// When the group is not available on request, or an annotation is invalid.
    pub fn of(state: &State, group: &RoleId) -> Result<Self, Rejection> {
        let text = |name| state.annotation(group, name).map(|found| found.value.trim());
        let is_unknown = |name: &&str| {
            is_rule_annotation(state, group, name)
                && ![MAX_TTL_ANNOTATION, annotation::ACCESS_APPROVALS].contains(name)
        };
        // A misspelled name must not lower the number of approvals.
        if let Some(name) = state.annotations(group).map(|(name, _)| name).find(is_unknown) {
            return Err(Rejection::Invalid(reason::unknown_access_annotation(
                group,
                format_args!("{name:.100}"),
            )));
        }
        let max_ttl = text(MAX_TTL_ANNOTATION).ok_or_else(|| reason::not_requestable(group));
        let max_ttl = max_ttl.and_then(|text| {
            let parsed = membership_ttl(text);
            parsed.ok_or_else(|| reason::invalid_max_ttl(group, format_args!("{text:.100}")))
        });
        let approvals = text(annotation::ACCESS_APPROVALS).map_or(Ok(1), |text| {
            let parsed = text.parse().ok().filter(|count| *count <= APPROVALS_MAX);
            parsed.ok_or_else(|| {
                reason::invalid_approvals(group, format_args!("{text:.100}"), APPROVALS_MAX)
            })
        });
        Ok(Self {
            max_ttl: max_ttl.map_err(Rejection::Invalid)?,
            approvals: approvals.map_err(Rejection::Invalid)?,
        })
    }
}

/// Whether an annotation of a group is meant for its requests, even if its name is misspelled.
pub fn is_rule_annotation(state: &State, group: &RoleId, name: &str) -> bool {
    let resembles_approvals = || {
        let letters = name.chars().filter(char::is_ascii_alphabetic).take(32);
        let letters: String = letters.map(|letter| letter.to_ascii_lowercase()).collect();
        letters == "approvals" || strsim::damerau_levenshtein(&letters, "accessapprovals") <= 2
    };
    name.starts_with(annotation::ACCESS_PREFIX)
        || (state.annotation(group, MAX_TTL_ANNOTATION).is_some() && resembles_approvals())
}

/// Whether a subject is one of those who approve and deny the requests for a group. Its owner is.
pub fn may_decide(state: &State, subject: Subject<'_>, group: &RoleId) -> bool {
    is_allowed(state, subject, "approve", group)
}

/// Whether a subject may withdraw a request, or end its membership.
pub fn may_end(
    state: &State,
    subject: Subject<'_>,
    TemporaryKey { group, member }: &TemporaryKey,
) -> bool {
    subject.role == member
        || may_decide(state, subject, group)
        || governing_policy(state, group)
            .is_some_and(|policy| is_allowed(state, subject, "update", &policy))
}

/// Whether a subject may read a request, including its reason.
pub fn may_see(state: &State, subject: Subject<'_>, request: &AccessRequest) -> bool {
    let key = &request.terms.key;
    may_end(state, subject, key)
        || request.granted_by.as_ref() == Some(subject.role)
        || is_allowed(state, subject, "read", &audit_resource(key.group.account()))
}

impl Approval {
    fn subject(&self) -> Subject<'_> {
        Subject { role: &self.approver, groups: &self.groups }
    }
}

/// Why an approval does not count.
#[derive(Debug, Clone)]
pub enum Objection {
    /// The approver is the requester.
    OwnRequest,
    /// The approver is not a user, or has been disabled, deleted or reset.
    NotCurrentUser,
    /// The approver has no permanent `approve` privilege.
    NoPrivilege,
    /// The first role can act as the second.
    Controls(RoleId, RoleId),
    /// The approver can act as this other approver, or the reverse.
    RelatedTo(RoleId),
}

impl Objection {
    pub(super) fn into_rejection(self, approver: &RoleId, group: &RoleId) -> Rejection {
        Rejection::Invalid(match self {
            Self::OwnRequest => reason::own_request(),
            Self::NotCurrentUser => reason::approver_is_no_user(),
            Self::NoPrivilege => reason::approver_is_temporary(group),
            Self::Controls(one, other) => reason::approver_is_not_independent(one, other),
            Self::RelatedTo(other) => reason::approvers_are_related(approver, other),
        })
    }
}

/// Checks that an approval is that of another person than the requester and the other approvers. Whoever controls a role
/// can log in as it, which gains them nothing if they hold the group anyway.
///
/// `permanent` is `state` without temporary memberships.
pub(super) fn check_approval(
    (state, permanent): (&State, &State),
    request: &AccessRequest,
    approval: &Approval,
    others: &[Approval],
) -> Result<(), Objection> {
    let (TemporaryKey { group, member }, approver) = (&request.terms.key, &approval.approver);
    let requester = Subject { role: member, groups: &request.groups };
    let is_current = state.incarnation(approver) == approval.incarnation
        && state.credential(approver).is_some_and(|credential| !credential.is_disabled());
    let stands_for = |one: Subject<'_>, other: &RoleId| {
        can_act_as(state, one, other) && !holds(permanent, one, group)
    };
    let is_related = |other: &&Approval| {
        stands_for(approval.subject(), &other.approver) || stands_for(other.subject(), approver)
    };
    if approver == member {
        Err(Objection::OwnRequest)
    } else if approver.kind() != ResourceKind::User || !is_current {
        Err(Objection::NotCurrentUser)
    } else if !may_decide(permanent, approval.subject(), group) {
        Err(Objection::NoPrivilege)
    } else if can_act_as(state, requester, approver) {
        Err(Objection::Controls(member.clone(), approver.clone()))
    } else if stands_for(approval.subject(), member) {
        Err(Objection::Controls(approver.clone(), member.clone()))
    } else if let Some(other) = others.iter().find(is_related) {
        Err(Objection::RelatedTo(other.approver.clone()))
    } else {
        Ok(())
    }
}
