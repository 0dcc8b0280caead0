//! `GET /access/{account}/{kind}/{id}?privilege=P`: the roles that have a privilege, each with the chain of
//! grants that gives it. With `at`, those that had it then.

use conclave_api_core::error::ApiError;
use conclave_api_core::page_cache::Cacheable;
use conclave_api_core::request::authorize;
use conclave_api_core::request::budget::write_array;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_core::wire::json;
use conclave_api_core::wire::time::whole_seconds;
use conclave_api_types::access::{GrantStep, RoleAccess, TemporaryGrant};
use conclave_domain::access::rbac::{self, Subject};
use conclave_domain::access::{Access, Grant, GrantKind};
use conclave_domain::model::records::Credential;
use conclave_domain::state::State;
use conclave_domain::types::id::{ResourceId, RoleId};
use conclave_domain::types::time::{LogIndex, Timestamp};

use super::past::{describe, for_auditor, moment};
use crate::footprint;
use crate::past::{Moment, Past, PastError};

const LIMIT: u32 = 100;
const LIMIT_MAX: u32 = 1000;
/// Most steps of a chain that are shown.
const CHAIN_MAX: usize = 128;

/// Everything on which past access depends.
#[derive(Clone, PartialEq)]
struct Question {
    resource: ResourceId,
    privilege: String,
    index: LogIndex,
    time: Option<Timestamp>,
}

struct PastAccess {
    question: Question,
    access: Access,
}

impl PastAccess {
    fn compute(past: &Past<'_>, question: Question) -> Result<Self, PastError> {
        let Question { resource, privilege, index, time } = &question;
        let state = past.state_for(*index, resource)?;
        // A membership may have expired long before a leader could record that.
        let unexpired = time.and_then(|time| state.without_expired_memberships(time));
        let access = Access::of(unexpired.as_ref().unwrap_or(&state), privilege, resource);
        Ok(Self { question, access })
    }
}

impl Cacheable for PastAccess {
    fn records(&self) -> usize {
        self.access.roles().len()
    }

    fn bytes(&self) -> usize {
        let grants = self.access.roles().filter_map(|role| self.access.chain(role).next());
        let ids =
            grants.flat_map(|grant| [&grant.role, &grant.target].into_iter().chain(&grant.policy));
        ids.map(footprint::of_id).sum()
    }

    fn replaces(&self, earlier: &Self) -> bool {
        self.question == earlier.question
    }
}

pub(crate) async fn show(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let (resource, user) = (call.id()?, call.user());
    let privilege = call.query.non_blank("privilege").unwrap_or("execute").to_owned();
    let (at, now) = (moment(call, "at")?, call.now);
    let when = at.map_or_default(|at| format!(" as of {}", describe(at)));
    call.add_audit_event(
        "resource",
        "access",
        vec![("resource".into(), resource.to_string()), ("privilege".into(), privilege.clone())],
        format!("{user} listed the roles and grants that allow {privilege} on {resource}{when}"),
        format!(
            "{user} failed to list the roles and grants that allow {privilege} on {resource}{when}"
        ),
    );
    let limit = call.number("limit", 1..=LIMIT_MAX)?.unwrap_or(LIMIT) as usize;
    let offset = call.number("offset", 0..=u32::MAX)?.unwrap_or(0) as usize;
    let cache = call.services.page_cache.clone();
    let body = call.with_budget(|view, caller, budget| {
        let (state, viewer) = (view.state, caller.as_subject());
        let (found, current);
        let (access, index) = if let Some(at) = at {
            let past = for_auditor(view, viewer, resource.account(), budget)?;
            let index = past.resolve(at, now)?;
            let question = Question {
                resource: resource.clone(),
                privilege: privilege.clone(),
                index: past.within_account(index),
                time: if let Moment::Time(time) = at { Some(time) } else { None },
            };
            found = cache.find_or_compute(
                state,
                |one: &PastAccess| one.question == question,
                || PastAccess::compute(&past, question.clone()),
            )?;
            if offset + limit < found.records() {
                cache.keep(state, &found);
            }
            (&found.access, Some(index))
        } else {
            authorize::require_visible(state, viewer, &resource)?;
            current = Access::of(state, &privilege, &resource);
            (&current, None)
        };
        let is_audited =
            |grant: &Grant| at.is_some() && grant.target.account() == resource.account();
        let is_shown = |grant: &Grant| is_audited(grant) || is_visible(state, viewer, grant);
        let mut body = format!("{{\"count\":{},\"privilege\":", access.roles().len()).into_bytes();
        json::write(&mut body, &privilege);
        if let Some(index) = index {
            body.extend_from_slice(b",\"index\":");
            json::write(&mut body, &index.0);
        }
        body.extend_from_slice(b",\"roles\":");
        let page = access.roles().skip(offset).take(limit);
        let is_disabled = |role: &RoleId| {
            at.is_none()
                && state.credential(role).is_some_and(Credential::is_disabled)
                && rbac::is_visible(state, viewer, role)
        };
        let documents = page.map(|role| RoleAccess {
            is_disabled: is_disabled(role),
            ..document(access, role, is_shown, at.is_some())
        });
        write_array(&mut body, documents, budget)?;
        body.push(b'}');
        Ok(body)
    })?;
    Ok(ApiResponse::json_bytes(body))
}

/// A chain ends before a membership that `/roles` would not show to the viewer either, unless it is one of
/// the viewer's own. The resource itself lists its permits, including those of its folders.
fn is_visible(state: &State, viewer: Subject<'_>, grant: &Grant) -> bool {
    grant.kind == GrantKind::Permit
        || rbac::holds(state, viewer, &grant.role)
        || [&grant.role, &grant.target].into_iter().any(|id| rbac::is_visible(state, viewer, id))
}

fn document(
    access: &Access,
    role: &RoleId,
    is_shown: impl Fn(&Grant) -> bool,
    is_for_auditor: bool,
) -> RoleAccess {
    let shown = access.chain(role).take(CHAIN_MAX).take_while(|grant| is_shown(grant));
    let chain = shown.map(|grant| GrantStep {
        grant: grant.kind.as_str().to_owned(),
        of: grant.target.to_string(),
        policy: grant.policy.as_ref().map(ToString::to_string),
        temporary: grant.temporary.as_ref().map(|row| TemporaryGrant {
            request: row.request.to_string(),
            expires_at: whole_seconds(row.expires_at),
            approvers: row
                .approvers
                .iter()
                .filter(|_| is_for_auditor)
                .map(ToString::to_string)
                .collect(),
            reason: is_for_auditor.then(|| row.reason.clone()),
        }),
    });
    let chain: Vec<GrantStep> = chain.collect();
    let is_whole = access.chain(role).nth(chain.len()).is_none();
    let is_truncated = !is_whole && chain.len() == CHAIN_MAX;
    RoleAccess {
        role: role.to_string(),
        chain,
        is_partly_hidden: !is_whole && !is_truncated,
        is_truncated,
        is_disabled: false,
        has_other_chains: is_whole && access.has_other_chains(role),
    }
}
