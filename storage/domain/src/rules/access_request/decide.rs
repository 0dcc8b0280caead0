//! Decides the commands about requests.

use std::time::Duration;

use super::rules::{Objection, Rules, check_approval, may_decide, may_end, may_see};
use crate::access::rbac::{Subject, governing_policy, is_allowed, is_visible};
use crate::model::access_request::{
    AccessCommand, AccessEvent, AccessRequest, Approval, Cause, Closure, Confirmation, RequestKey,
    TemporaryKey, Terms,
};
use crate::model::event::Event;
use crate::model::outcome::{Rejection, reason};
use crate::model::records::Revision;
use crate::rules::context::{Decision, DecisionContext, done};
use crate::state::State;
use crate::types::duration::describe;
use crate::types::id::{ResourceId, ResourceKind, RoleId};
use crate::types::time::{LogIndex, Timestamp};

const REASON_BYTES_MAX: usize = 1000;
const PENDING_PER_ROLE_MAX: usize = 10;
const TTL_MAX: Duration = Duration::from_hours(366 * 24);

/// The open requests whose time is up, and those that a clock that was ahead has dated in the future.
pub fn due(state: &State, now: Timestamp) -> impl Iterator<Item = (&RequestKey, &AccessRequest)> {
    state.access_requests().open().filter(move |(_, request)| is_due(request, now))
}

fn is_due(request: &AccessRequest, now: Timestamp) -> bool {
    request.deadline() <= now || request.started_at.unwrap_or(request.created_at).is_postdated(now)
}

/// The part of the decision that a node makes before it proposes a command, so that a role without privileges cannot
/// fill the log.
///
/// # Errors
/// When the actor lacks a privilege, or cannot see the group.
pub fn authorize(
    state: &State,
    actor: Subject<'_>,
    command: &AccessCommand,
    now: Timestamp,
) -> Result<(), Rejection> {
    match decide(state, Some(actor), command, (LogIndex(0), now)) {
        Err(refusal @ (Rejection::NotFound { .. } | Rejection::Forbidden { .. })) => Err(refusal),
        Ok(_) | Err(_) => Ok(()),
    }
}

impl DecisionContext<'_> {
    pub(crate) fn change_access(&self, command: &AccessCommand) -> Decision {
        decide(self.state, self.caller(), command, (self.index, self.at)).map(done)
    }
}

fn decide(
    state: &State,
    actor: Option<Subject<'_>>,
    command: &AccessCommand,
    (index, now): (LogIndex, Timestamp),
) -> Result<Vec<Event>, Rejection> {
    let event = |key: &RequestKey, request| {
        let request = AccessRequest { changed_in: index, ..request };
        Event::Access(Box::new(AccessEvent { key: key.clone(), request }))
    };
    let (key, request) = match (command, actor) {
        (AccessCommand::Expire(keys), None) => {
            let expire = |key| {
                let request = state
                    .access_requests()
                    .get(key)
                    .filter(|one| one.closure.is_none() && is_due(one, now))?;
                let closure =
                    Closure { cause: Cause::Expired, by: None, at: request.deadline().min(now) };
                Some(event(key, AccessRequest { closure: Some(closure), ..request.clone() }))
            };
            return Ok(keys.iter().filter_map(expire).collect());
        }
        (AccessCommand::Expire(_), Some(actor)) => {
            return Err(Rejection::Invalid(reason::operator_only(actor.role, "expire requests")));
        }
        (_, None) => return Err(Rejection::Unauthenticated),
        (AccessCommand::Request(key, terms), Some(actor)) => {
            (key, create(state, actor, key, terms, now)?)
        }
        (AccessCommand::Grant(key, terms), Some(actor)) => {
            (key, grant(state, actor, key, terms, now)?)
        }
        (AccessCommand::Approve(key), Some(actor)) => {
            (key, approve(state, actor, find(state, actor, key)?, now)?)
        }
        (AccessCommand::ApproveConfirmed(key, confirmation), Some(actor)) => {
            (key, approve_confirmed(state, actor, find(state, actor, key)?, confirmation, now)?)
        }
        (AccessCommand::Deny(key), Some(actor)) => (key, deny(state, actor, key, "", now)?),
        (AccessCommand::DenyWithReason(key, why), Some(actor)) => {
            (key, deny(state, actor, key, why, now)?)
        }
        (AccessCommand::End(key), Some(actor)) => {
            let request = find(state, actor, key)?;
            if !may_end(state, actor, &request.terms.key) {
                return Err(forbidden(actor.role, "approve", &request.terms.key.group));
            }
            // One that is only overdue is closed too, because this node's clock may be ahead.
            if request.closure.is_some() {
                return Ok(Vec::new());
            }
            (key, closed(request, Cause::Ended, actor.role, now))
        }
    };
    Ok(vec![event(key, request)])
}

fn forbidden(role: &RoleId, privilege: &str, resource: &ResourceId) -> Rejection {
    Rejection::Forbidden {
        role: role.clone(),
        privilege: privilege.to_owned(),
        resource: resource.clone(),
    }
}

fn find<'a>(
    state: &'a State,
    actor: Subject<'_>,
    key: &RequestKey,
) -> Result<&'a AccessRequest, Rejection> {
    let found = state.access_requests().get(key).filter(|request| may_see(state, actor, request));
    found.ok_or_else(|| Rejection::Invalid(reason::no_such_request(key.number)))
}

fn closed(request: &AccessRequest, cause: Cause, by: &RoleId, at: Timestamp) -> AccessRequest {
    AccessRequest { closure: Some(Closure { cause, by: Some(by.clone()), at }), ..request.clone() }
}

/// A pending request with these terms, if they are well-formed.
fn new(
    state: &State,
    actor: Subject<'_>,
    key: &RequestKey,
    terms: &Terms,
    now: Timestamp,
) -> Result<AccessRequest, Rejection> {
    let TemporaryKey { group, member } = &terms.key;
    if group.kind() != ResourceKind::Group
        || *group.account() != key.account
        || !is_visible(state, actor, group)
    {
        return Err(Rejection::NotFound { resource: group.clone() });
    }
    let can_log_in = state.credential(member).is_some_and(|credential| !credential.is_disabled());
    let refusal = if !can_log_in || *member.account() != key.account {
        reason::invalid_temporary_member(member)
    } else if terms.ttl_seconds == 0 || u64::from(terms.ttl_seconds) > TTL_MAX.as_secs() {
        reason::invalid_access_ttl(terms.ttl_seconds, describe(TTL_MAX))
    } else if terms.reason.len() > REASON_BYTES_MAX {
        reason::reason_too_long(terms.reason.len(), REASON_BYTES_MAX)
    } else if state.access_requests().get(key).is_some() {
        return Err(Rejection::Exists { what: "request".to_owned(), id: key.number.to_string() });
    } else {
        return Ok(AccessRequest {
            terms: terms.clone(),
            groups: Vec::new(),
            granted_by: None,
            created_at: now,
            approvals_required: 0,
            approvals: Vec::new(),
            started_at: None,
            closure: None,
            changed_in: LogIndex(0),
        });
    };
    Err(Rejection::Invalid(refusal))
}

fn create(
    state: &State,
    actor: Subject<'_>,
    key: &RequestKey,
    terms: &Terms,
    now: Timestamp,
) -> Result<AccessRequest, Rejection> {
    if *actor.role != terms.key.member {
        return Err(Rejection::Unauthenticated);
    }
    let group = &terms.key.group;
    if is_visible(state, actor, group) && !is_allowed(state, actor, "request", group) {
        return Err(forbidden(actor.role, "request", group));
    }
    let request =
        AccessRequest { groups: actor.groups.to_vec(), ..new(state, actor, key, terms, now)? };
    let rules = check_request(&state.without_temporary_memberships(), &request)?;
    if terms.reason.trim().is_empty() {
        return Err(Rejection::Invalid(reason::reason_missing()));
    }
    let own = state.access_requests().of_role(actor.role);
    if own.filter(|(_, one)| one.is_pending(now)).count() >= PENDING_PER_ROLE_MAX
        && rules.approvals > 0
    {
        return Err(Rejection::Invalid(reason::too_many_pending_requests(PENDING_PER_ROLE_MAX)));
    }
    Ok(started_if_approved(request, rules, now))
}

/// A temporary member cannot request, or a group that may request itself would never expire.
fn check_request(permanent: &State, request: &AccessRequest) -> Result<Rules, Rejection> {
    let Terms { key: TemporaryKey { group, member }, ttl_seconds, .. } = &request.terms;
    if !is_allowed(permanent, Subject { role: member, groups: &request.groups }, "request", group) {
        return Err(forbidden(member, "request", group));
    }
    let (rules, ttl) = (Rules::of(permanent, group)?, Duration::from_secs((*ttl_seconds).into()));
    if ttl > rules.max_ttl {
        return Err(Rejection::Invalid(reason::access_ttl_too_long(
            describe(ttl),
            group,
            describe(rules.max_ttl),
        )));
    }
    Ok(rules)
}

fn started_if_approved(request: AccessRequest, rules: Rules, now: Timestamp) -> AccessRequest {
    let started_at = (request.approvals.len() >= rules.approvals.into()).then_some(now);
    AccessRequest { approvals_required: rules.approvals, started_at, ..request }
}

/// It requires what a permanent membership does.
fn grant(
    state: &State,
    actor: Subject<'_>,
    key: &RequestKey,
    terms: &Terms,
    now: Timestamp,
) -> Result<AccessRequest, Rejection> {
    let group = &terms.key.group;
    let policy = governing_policy(state, group).filter(|_| is_visible(state, actor, group));
    let policy = policy.ok_or_else(|| Rejection::NotFound { resource: group.clone() })?;
    if !is_allowed(state, actor, "create", &policy) {
        return Err(forbidden(actor.role, "create", &policy));
    }
    let request = new(state, actor, key, terms, now)?;
    Ok(AccessRequest { granted_by: Some(actor.role.clone()), started_at: Some(now), ..request })
}

fn check_decidable(
    state: &State,
    actor: Subject<'_>,
    request: &AccessRequest,
    now: Timestamp,
) -> Result<(), Rejection> {
    let group = &request.terms.key.group;
    if !may_decide(state, actor, group) {
        return Err(forbidden(actor.role, "approve", group));
    }
    if request.is_pending(now) {
        Ok(())
    } else {
        Err(Rejection::Invalid(reason::request_not_pending(request.status(now))))
    }
}

fn deny(
    state: &State,
    actor: Subject<'_>,
    key: &RequestKey,
    why: &str,
    now: Timestamp,
) -> Result<AccessRequest, Rejection> {
    let request = find(state, actor, key)?;
    check_decidable(state, actor, request, now)?;
    if why.len() > REASON_BYTES_MAX {
        return Err(Rejection::Invalid(reason::reason_too_long(why.len(), REASON_BYTES_MAX)));
    }
    Ok(closed(request, Cause::Denied, actor.role, now))
}

fn check_approvable(
    state: &State,
    actor: Subject<'_>,
    request: &AccessRequest,
    now: Timestamp,
) -> Result<(), Rejection> {
    if *actor.role == request.terms.key.member {
        return Err(Rejection::Invalid(reason::own_request()));
    }
    check_decidable(state, actor, request, now)
}

fn approve_confirmed(
    state: &State,
    actor: Subject<'_>,
    request: &AccessRequest,
    confirmation: &Confirmation,
    now: Timestamp,
) -> Result<AccessRequest, Rejection> {
    check_approvable(state, actor, request, now)?;
    if confirmation.based_on != request.changed_in {
        // This reply is not stored, so the node can ask again and repeat the command with the same request ID.
        return Err(Rejection::Stale {
            planned: Revision(confirmation.based_on.0),
            current: Revision(request.changed_in.0),
        });
    }
    let groups = confirmation
        .remaining(actor.role, actor.groups)
        .ok_or_else(|| Rejection::Invalid(reason::approver_has_left(actor.role)))?;
    let narrowed = confirmation
        .narrow(request)
        .ok_or_else(|| Rejection::Invalid(reason::requester_has_left(&request.terms.key.member)))?;
    approve(state, Subject { role: actor.role, groups: &groups }, &narrowed, now)
}

/// Checks everything again, so that an approval counts only while its approver could still give it.
fn approve(
    state: &State,
    actor: Subject<'_>,
    request: &AccessRequest,
    now: Timestamp,
) -> Result<AccessRequest, Rejection> {
    check_approvable(state, actor, request, now)?;
    let states = (state, &state.without_temporary_memberships());
    let rules = check_request(states.1, request).map_err(|rejection| {
        let Rejection::Forbidden { role, .. } = rejection else { return rejection };
        Rejection::Invalid(reason::requester_not_permitted(role))
    })?;
    let earlier = request.approvals.iter().filter(|earlier| earlier.approver != *actor.role);
    let (mut approvals, _) = sort_out(states, request, earlier);
    let (approver, groups) = (actor.role.clone(), actor.groups.to_vec());
    let approval =
        Approval { incarnation: state.incarnation(&approver), approver, groups, at: now };
    check_approval(states, request, &approval, &approvals)
        .map_err(|objection| objection.into_rejection(actor.role, &request.terms.key.group))?;
    approvals.push(approval);
    Ok(started_if_approved(AccessRequest { approvals, ..request.clone() }, rules, now))
}

/// The approvals that still count, and the approvers of the others.
fn sort_out<'a>(
    states: (&State, &State),
    request: &AccessRequest,
    earlier: impl Iterator<Item = &'a Approval>,
) -> (Vec<Approval>, Vec<(RoleId, Objection)>) {
    let (mut approvals, mut void) = (Vec::new(), Vec::new());
    for one in earlier {
        match check_approval(states, request, one, &approvals) {
            Ok(()) => approvals.push(one.clone()),
            Err(objection) => void.push((one.approver.clone(), objection)),
        }
    }
    (approvals, void)
}

/// A pending request with the approvals that still count, and the number that its group now requires. The list
/// has the approvers who no longer count.
///
/// # Errors
/// Why it can no longer be approved.
pub fn reviewed(
    state: &State,
    request: &AccessRequest,
) -> Result<(AccessRequest, Vec<(RoleId, Objection)>), Rejection> {
    let states = (state, &state.without_temporary_memberships());
    let approvals_required = check_request(states.1, request)?.approvals;
    let (approvals, void) = sort_out(states, request, request.approvals.iter());
    Ok((AccessRequest { approvals_required, approvals, ..request.clone() }, void))
}

/// Whether a user's approval of a request would be accepted, and would add to those that it has.
pub fn awaits(state: &State, user: Subject<'_>, request: &AccessRequest, now: Timestamp) -> bool {
    let has_approved =
        |approvals: &[Approval]| approvals.iter().any(|one| one.approver == *user.role);
    approve(state, user, request, now).is_ok()
        && (!has_approved(&request.approvals)
            || reviewed(state, request).is_ok_and(|(current, _)| !has_approved(&current.approvals)))
}
