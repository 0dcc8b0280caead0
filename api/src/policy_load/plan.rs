//! Plans a policy load on one view of the state.

use conclave_domain::budget::{Budget, Exhausted};
use conclave_domain::event::Event;
use conclave_domain::nesting::deepest_new_membership;
use conclave_domain::policy::{
    self, Comparison, ComparisonStep, LoadRequest, Plan, PolicyError, PreparedPolicy,
};
use conclave_domain::state::State;

use crate::error::ApiError;

/// Rows to compare between two checks of the budget.
const ROWS_PER_STEP: usize = 200;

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

/// Plans a load. `prepared` keeps the parsed text for the next call.
pub(crate) fn plan_load(
    state: &State,
    request: &LoadRequest<'_>,
    prepared: &mut Option<PreparedPolicy>,
    group_depth_max: usize,
    budget: Budget<'_>,
) -> Result<Plan, PlanError> {
    let owner = policy::owner_of_target(state, request.policy)?;
    let ready = match prepared.take().filter(|ready| *ready.owner() == owner) {
        Some(ready) => ready,
        None => policy::prepare(request, &owner)?,
    };
    let mut comparison = Comparison::new(state, prepared.insert(ready));
    loop {
        budget.check()?;
        if let ComparisonStep::Done(plan) = comparison.advance(ROWS_PER_STEP)? {
            check_group_depth(state, &plan.changes, group_depth_max).map_err(PlanError::Refused)?;
            return Ok(*plan);
        }
    }
}

/// Refuses changes that nest groups too deeply. Nesting that already exists is never refused.
pub(crate) fn check_group_depth(
    state: &State,
    changes: &[Event],
    depth_max: usize,
) -> Result<(), ApiError> {
    match deepest_new_membership(state, changes) {
        Some((key, depth)) if depth > depth_max => Err(ApiError::Unprocessable(format!(
            "granting {} to {} would nest groups {depth} levels deep, and the limit is {depth_max}; \
             grant the role more directly, or raise api.group_depth_max",
            key.role, key.member
        ))),
        Some(_) | None => Ok(()),
    }
}
