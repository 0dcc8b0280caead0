//! The writes that follow from a change of a request, and from the end of one of its roles.

use std::collections::BTreeMap;

use crate::model::access_request::{
    AccessEvent, AccessRequest, Cause, Closure, RequestKey, TemporaryMembership,
};
use crate::model::effect::{Effect, Row, RowKey};
use crate::model::event::Event;
use crate::state::State;
use crate::types::time::{LogIndex, Timestamp};

/// How many closed requests are kept for each member.
const CLOSED_KEPT: usize = 50;

fn put(key: RequestKey, request: AccessRequest) -> Effect {
    Effect::put(Row::AccessRequest(key, Box::new(request)))
}

fn delete(state: &State, key: &RequestKey) -> Vec<Effect> {
    let reason = state.denial_reason(key).map(|_| RowKey::DenialReason(key.clone()));
    [RowKey::AccessRequest(key.clone())].into_iter().chain(reason).map(Effect::Delete).collect()
}

pub(crate) fn effects_of_event(
    state: &State,
    AccessEvent { key, request }: &AccessEvent,
) -> Vec<Effect> {
    let (requests, membership) = (state.access_requests(), &request.terms.key);
    let current = requests.membership(membership).map(|row| row.request);
    let mut effects = vec![put(key.clone(), request.clone())];
    match (&request.closure, request.started_at.zip(request.expires_at())) {
        (Some(_), _) if current == Some(key.number) => {
            effects.push(Effect::Delete(RowKey::TemporaryMembership(membership.clone())));
        }
        (None, Some((now, expires_at))) => {
            let previous = current.map(|number| RequestKey { number, ..key.clone() });
            effects.extend(previous.and_then(|previous| {
                let old = requests.get(&previous)?;
                let closure = old.closure_at(now).or(Some(Closure {
                    cause: Cause::Replaced,
                    by: None,
                    at: now,
                }));
                Some(put(
                    previous,
                    AccessRequest { closure, changed_in: request.changed_in, ..old.clone() },
                ))
            }));
            let approvers = request.approvals.iter().map(|approval| &approval.approver);
            let row = TemporaryMembership {
                request: key.number,
                expires_at,
                reason: request.terms.reason.clone(),
                approvers: approvers.chain(&request.granted_by).cloned().collect(),
            };
            effects.push(Effect::put(Row::TemporaryMembership(membership.clone(), Box::new(row))));
        }
        (Some(_), _) | (None, None) => {}
    }
    let mut closed: Vec<_> =
        requests.of_role(&membership.member).filter(|(_, one)| one.closure.is_some()).collect();
    closed.sort_by_key(|(_, one)| one.changed_in);
    let oldest = closed.iter().take(closed.len().saturating_sub(CLOSED_KEPT));
    effects.extend(oldest.flat_map(|(key, _)| delete(state, key)));
    effects
}

/// What an entry means for requests, which `state` already contains: the events that close those of disabled members,
/// and the writes that remove those of deleted roles. A later role of the same name therefore inherits none.
pub(crate) fn consequences(
    state: &State,
    (index, at): (LogIndex, Timestamp),
    effects: &[Effect],
) -> (Vec<Event>, Vec<Effect>) {
    let (mut events, mut deleted) = (Vec::new(), BTreeMap::new());
    for effect in effects {
        if let Effect::Delete(RowKey::Role(role)) = effect {
            deleted.extend(state.access_requests_of(role));
        } else if let Effect::Put(row) = effect
            && let Row::Credential(role, credential) = &**row
            && credential.is_disabled()
        {
            let open = state.access_requests_of(role).filter(|(_, one)| one.closure.is_none());
            events.extend(open.map(|(key, request)| {
                let closure = Some(Closure { cause: Cause::Ended, by: None, at });
                let request = AccessRequest { closure, changed_in: index, ..request.clone() };
                Event::Access(Box::new(AccessEvent { key: key.clone(), request }))
            }));
        }
    }
    let mut removals = Vec::new();
    for (key, request) in deleted {
        removals.extend(delete(state, key));
        if state
            .access_requests()
            .membership(&request.terms.key)
            .is_some_and(|row| row.request == key.number)
        {
            removals.push(Effect::Delete(RowKey::TemporaryMembership(request.terms.key.clone())));
        }
    }
    (events, removals)
}
