//! `GET /{authn}[/{service}]/{account}/bindings`: whom an authenticator has bound, and who controls it.

use std::collections::BTreeSet;

use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_types::identities::{
    AuthenticatorBindings, AuthenticatorReview, ExceptionRemedy, RoleBinding, RoleExcerpt,
    UpgradeException,
};
use conclave_domain::access::governance::{configures, delegates};
use conclave_domain::access::rbac::{Subject, is_visible};
use conclave_domain::rules::identity_upgrade::{
    has_unconfirmed_trust, unconfirmed_admissions, unreviewed_exceptions,
};
use conclave_domain::state::State;
use conclave_domain::types::id::{ResourceId, RoleId};
use conclave_policy::edit::render_annotations;

use super::authenticator::named;

const LIMIT: u32 = 100;
const LIMIT_MAX: u32 = 1000;

pub(crate) async fn show(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let webservice = named(call, "list", ("listed the bindings", "list the bindings"))?;
    let limit = call.number("limit", 1..=LIMIT_MAX)?.unwrap_or(LIMIT) as usize;
    let offset = call.number("offset", 0..=u32::MAX)?.unwrap_or(0) as usize;
    call.with_budget(|view, caller, budget| {
        let (state, viewer) = (view.state, caller.as_subject());
        let mut visible = Vec::new();
        for (role, binding) in state.bindings_at(&webservice) {
            budget.check()?;
            visible.extend(is_visible(state, viewer, role).then_some((role, binding)));
        }
        let review = review(state, viewer, &webservice, offset);
        if review.is_none() && visible.is_empty() {
            return Err(ApiError::not_found(&webservice));
        }
        let page = visible.iter().skip(offset).take(limit).map(|(role, binding)| RoleBinding {
            role: role.to_text(),
            id: binding.id.clone(),
            created_at_login: binding.is_creator,
        });
        Ok(ApiResponse::json(&AuthenticatorBindings {
            bindings: page.collect(),
            count: visible.len(),
            review,
        }))
    })
}

fn review(
    state: &State,
    viewer: Subject<'_>,
    webservice: &ResourceId,
    offset: usize,
) -> Option<AuthenticatorReview> {
    let record = state.resource(webservice)?;
    if !is_visible(state, viewer, webservice) && !configures(state, viewer, webservice) {
        return None;
    }
    let unreviewed = unreviewed_exceptions(state, webservice);
    let exceptions = unreviewed.iter().filter_map(|&(name, recommended)| {
        Some(UpgradeException {
            annotation: name.to_owned(),
            value: state.annotation(webservice, name)?.value.clone(),
            recommended: recommended.to_owned(),
        })
    });
    // Any other policy would ignore the annotations, even the one that has the webservice's name.
    let remedy = record.policy.as_ref().and_then(|branch| {
        let policy = render_annotations(branch, webservice, &record.owner, &unreviewed).ok()?;
        Some(ExceptionRemedy { branch: branch.identifier().to_owned(), policy })
    });
    Some(AuthenticatorReview {
        delegates: excerpt(state, viewer, &delegates(state, webservice)),
        unconfirmed_admissions: excerpt(state, viewer, &unconfirmed_admissions(state, webservice)),
        unconfirmed_trust: has_unconfirmed_trust(state, webservice),
        held: excerpt(
            state,
            viewer,
            &state.roles_held_at(webservice).skip(offset).cloned().collect(),
        ),
        exceptions: exceptions.collect(),
        remedy,
    })
}

fn excerpt(state: &State, viewer: Subject<'_>, all: &BTreeSet<RoleId>) -> RoleExcerpt {
    let visible = all.iter().filter(|role| *role == viewer.role || is_visible(state, viewer, role));
    let roles: Vec<_> = visible.take(LIMIT_MAX as usize).map(RoleId::to_text).collect();
    RoleExcerpt { omitted: all.len() - roles.len(), roles }
}
