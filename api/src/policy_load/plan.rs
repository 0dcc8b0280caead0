//! Plans a policy load on one view of the state, and applies its rules to an undo.

use std::collections::BTreeSet;

use conclave_api_core::commit::CommitError;
use conclave_api_core::error::ApiError;
use conclave_api_core::ports::COMMAND_BYTES_MAX;
use conclave_api_core::settings::Settings;
use conclave_domain::access::rbac::Subject;
use conclave_domain::journal::{RowChange, undo};
use conclave_domain::model::event::{self, Event};
use conclave_domain::model::feature_level;
use conclave_domain::model::pki::records::CaId;
use conclave_domain::preview::access_change::Preview;
use conclave_domain::preview::nesting::nested_beyond;
use conclave_domain::rules::consent;
use conclave_domain::rules::pki::policy::review;
use conclave_domain::stage::CHANGE_BYTES_MAX;
use conclave_domain::state::State;
use conclave_domain::types::budget::{Budget, Exhausted};
use conclave_domain::types::id::AccountName;
use conclave_policy::{
    self, Comparison, ComparisonStep, InvalidRecord, LoadRequest, Plan, PolicyError,
    PreparedPolicy, Review,
};

use super::access_warnings::access_warnings;
use super::admissions;
use super::secret_warnings::secret_warnings;

/// Rows to compare between two checks of the budget.
const ROWS_PER_STEP: usize = 200;
/// The least that a sealed API key and its digest add to a command, besides the ID of the role.
const CREDENTIAL_BYTES: usize = 112;

/// Why a load cannot be planned.
#[derive(Debug)]
pub(crate) enum PlanError {
    /// The text cannot be loaded.
    Policy(PolicyError),
    /// It exceeds a limit.
    Refused(ApiError),
}

impl From<PolicyError> for PlanError {
    fn from(error: PolicyError) -> Self {
        Self::Policy(error)
    }
}

impl From<Exhausted> for PlanError {
    fn from(error: Exhausted) -> Self {
        Self::Refused(error.into())
    }
}

/// Plans a load. `prepared` keeps the parsed text for the next call. To commit the plan, pass a
/// [recording](State::recording), and set the precondition.
pub(crate) fn plan_load(
    state: &State,
    request: &LoadRequest<'_>,
    prepared: &mut Option<PreparedPolicy>,
    group_depth_max: usize,
    budget: Budget<'_>,
) -> Result<Plan, PlanError> {
    let owner = conclave_policy::owner_of_target(state, request.policy)?;
    let ready = match prepared.take().filter(|ready| *ready.owner() == owner) {
        Some(ready) => ready,
        None => conclave_policy::prepare(request, &owner)?,
    };
    let mut comparison = Comparison::new(state, prepared.insert(ready));
    loop {
        budget.check()?;
        if let ComparisonStep::Done(mut plan) = comparison.advance(ROWS_PER_STEP)? {
            check_level(state, &plan.changes).map_err(PlanError::Refused)?;
            check_size(state, &plan, request.text).map_err(PlanError::Refused)?;
            check_group_depth(state, &plan.changes, group_depth_max).map_err(PlanError::Refused)?;
            let warnings = plan.review(state, request.policy, |state, changes| {
                let after = |before: &State| Ok(Preview::of(before, changes, budget)?.after);
                review_certificates(state, request.policy.account(), changes, after, budget)
            })?;
            plan.warnings.extend(warnings);
            let state = &state.unrecorded();
            plan.warnings.extend(review_admissions(state, request, &plan.changes, budget)?);
            plan.warnings.extend(secret_warnings(state, &plan.changes, budget)?);
            plan.warnings.extend(access_warnings(
                state,
                request.policy.account(),
                &plan.changes,
                budget,
            )?);
            return Ok(*plan);
        }
    }
}

/// Refuses an undo whose result a load could not produce.
pub(crate) fn review_undo(
    state: &State,
    actor: Subject<'_>,
    plan: &undo::Plan,
    settings: &Settings,
    budget: Budget<'_>,
) -> Result<(), PlanError> {
    let changes: Vec<_> = plan.changes.iter().filter_map(RowChange::to_event).collect();
    check_group_depth(state, &changes, settings.group_depth_max).map_err(PlanError::Refused)?;
    let after = Preview::of_effects(state, &plan.effects, budget)?.after;
    consent::check(state, &after, actor, &changes).map_err(|no| PlanError::Refused(no.into()))?;
    Review::new(state, actor, &changes).check_undo(&after, settings.rules_for_policies())?;
    review_certificates(state, &plan.summary.account, &changes, |_| Ok(after), budget).map(drop)
}

/// The log checks for consent too, but a dry run never reaches it.
fn review_admissions(
    state: &State,
    request: &LoadRequest<'_>,
    changes: &[Event],
    budget: Budget<'_>,
) -> Result<Vec<String>, PlanError> {
    let account = request.policy.account();
    if !admissions::are_affected(state, account, changes) {
        return Ok(Vec::new());
    }
    let after = Preview::of(state, changes, budget)?.after;
    consent::check(state, &after, request.actor, changes)
        .map_err(|no| PlanError::Refused(no.into()))?;
    Ok(admissions::warnings(state, &after, request.actor, account, changes))
}

/// Refuses a folder permit while a member cannot decode it. A dry run must report this, too.
fn check_level(state: &State, changes: &[Event]) -> Result<(), ApiError> {
    let levels = changes.iter().filter_map(|change| {
        let Event::PermissionAdded { key, .. } = change else { return None };
        Some(feature_level::of_permit_on(&key.resource))
    });
    let (needed, present) = (levels.max().unwrap_or(0), state.feature_level());
    if present >= needed {
        return Ok(());
    }
    let refusal = CommitError::FeatureLevel { needed, present };
    Err(ApiError::unavailable(format!("cannot grant access to a folder: {refusal}")))
}

/// Refuses a load that is too large to be staged. The estimate is a close lower bound; the commit has the exact check.
fn check_size(state: &State, plan: &Plan, text: &str) -> Result<(), ApiError> {
    let is_staged = state.feature_level() >= feature_level::STAGED_CHANGES;
    // The events lose their version byte, and in a stage each gets a length of four bytes.
    let (limit, framing) = if is_staged { (CHANGE_BYTES_MAX, 4) } else { (COMMAND_BYTES_MAX, 0) };
    let changes = plan.changes.iter().map(|one| event::codec::encode(one).len() - 1 + framing);
    let credentials =
        plan.credentials.iter().map(|(role, _)| CREDENTIAL_BYTES + role.identifier().len());
    let public_keys = plan.public_keys.iter().map(|(_, value)| value.len());
    let bytes = text.len() + changes.chain(credentials).chain(public_keys).sum::<usize>();
    if bytes <= limit {
        return Ok(());
    }
    Err(ApiError::Unprocessable(format!(
        "the policy and its {} changes require {} MiB, and the limit for one load is {} MiB{}; \
         split the policy into several smaller loads",
        plan.changes.len(),
        bytes.div_ceil(1 << 20),
        limit >> 20,
        if is_staged { "" } else { " until all members have been upgraded" },
    )))
}

/// Refuses changes that add a mistake to the annotations of certificates, and returns the warnings about CAs.
fn review_certificates(
    before: &State,
    account: &AccountName,
    changes: &[Event],
    after: impl FnOnce(&State) -> Result<State, Exhausted>,
    budget: Budget<'_>,
) -> Result<Vec<String>, PlanError> {
    let has_cas = before.service_cas().cas_in(account).any(|(ca, _)| !ca.is_reserved());
    let (mut annotated, mut affects_cas) = (BTreeSet::new(), false);
    let mut signing = BTreeSet::new();
    for change in changes {
        if let Event::AnnotationSet { resource, name, .. }
        | Event::AnnotationRemoved { resource, name } = change
        {
            annotated.extend(review::is_reviewed(name).then_some(resource));
        } else if let Event::ResourceAdded { resource, .. } = change {
            affects_cas |= CaId::of_webservice(resource).is_some();
        } else if let Event::PermissionAdded { key, .. } = change {
            if key.privilege == "sign" {
                signing.extend(CaId::of_webservice(&key.resource).filter(|ca| !ca.is_reserved()));
            }
        } else {
            // Removing a role also removes what it owns.
            affects_cas |= has_cas
                && matches!(change, Event::ResourceRemoved { .. } | Event::RoleRemoved { .. });
        }
    }
    if annotated.is_empty() && signing.is_empty() && !affects_cas {
        return Ok(Vec::new());
    }
    let unrecorded = before.unrecorded();
    let after = after(if annotated.is_empty() { &unrecorded } else { before })?;
    for resource in annotated {
        budget.check()?;
        let stored = review::mistakes(before, resource);
        if let Some(new) =
            review::mistakes(&after, resource).into_iter().find(|one| !stored.contains(one))
        {
            let object = InvalidRecord::CertificateAnnotation(new);
            return Err(PolicyError::Invalid { object, location: None }.into());
        }
    }
    let after = after.unrecorded();
    let mut warnings = review::warnings(&unrecorded, &after, account);
    warnings.extend(signing.iter().filter_map(|ca| review::sign_permit_warning(&after, ca)));
    Ok(warnings)
}

/// Refuses changes that nest groups too deeply. Nesting that already exists is never refused.
pub(crate) fn check_group_depth(
    state: &State,
    changes: &[Event],
    depth_max: usize,
) -> Result<(), ApiError> {
    match nested_beyond(state, changes, depth_max) {
        Some((key, depth)) => Err(ApiError::Unprocessable(format!(
            "granting {} to {} would nest groups {depth} levels deep, and the limit is \
             {depth_max}; reduce the nesting or increase api.group_depth_max",
            key.role, key.member
        ))),
        None => Ok(()),
    }
}
