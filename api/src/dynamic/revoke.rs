//! Revokes one lease, or all leases below a prefix.

use conclave_api_core::credentials::access_token::VerifiedToken;
use conclave_api_core::error::ApiError;
use conclave_api_core::request::consistency::LEASE_WAIT_MAX;
use conclave_api_core::request::context::RequestContext;
use conclave_domain::access::rbac::is_visible;
use conclave_domain::model::issuer::DYNAMIC_PREFIX;
use conclave_domain::model::lease::{Lease, LeaseCommand, LeaseId};
use conclave_domain::rules::lease::{BATCH_MAX, may_forget, may_manage};
use conclave_domain::state::State;
use conclave_domain::types::id::{AccountName, ResourceId, ResourceKind};

use super::{leases, log, variable};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    /// Waits until the users are locked out.
    Wait,
    /// Returns once the revocation is in the log.
    Queue,
    /// Removes the leases, and leaves their users alone.
    Forget,
}

pub(crate) struct Revocation<'a> {
    /// The ID of a lease, or whole segments at the beginning of IDs.
    pub(crate) target: &'a str,
    pub(crate) is_prefix: bool,
    pub(crate) mode: Mode,
}

impl Revocation<'_> {
    /// Returns the number of leases. It is 0 if the caller can see a variable that has no such lease.
    pub(crate) async fn run(&self, call: &mut RequestContext) -> Result<usize, ApiError> {
        let (operation, verbs) = match (self.mode, self.is_prefix) {
            (Mode::Forget, false) => {
                ("forget", ["forcibly deleted lease", "forcibly delete lease"])
            }
            (Mode::Forget, true) => (
                "forget",
                ["forcibly deleted the leases under", "forcibly delete the leases under"],
            ),
            (_, false) => ("revoke", ["revoked lease", "revoke lease"]),
            (_, true) => ("revoke", ["revoked the leases under", "revoke the leases under"]),
        };
        leases::add_audit_event(call, operation, verbs, self.target)?;
        let ids = if self.is_prefix {
            call.scan(|view, caller, _| self.select_by_prefix(view.state, caller)).await?
        } else {
            call.with_view(|view, caller| self.select_by_id(view.state, caller))?
        };
        let command =
            if self.mode == Mode::Forget { LeaseCommand::Forget } else { LeaseCommand::Revoke };
        for batch in ids.chunks(BATCH_MAX) {
            log::commit(call, command(batch.to_vec())).await??;
        }
        if self.mode == Mode::Wait {
            wait_for_lockout(call, &ids).await?;
        }
        Ok(ids.len())
    }

    fn is_permitted(&self, state: &State, caller: &VerifiedToken, lease: &Lease) -> bool {
        let rule = if self.mode == Mode::Forget { may_forget } else { may_manage };
        rule(state, caller.as_subject(), lease)
    }

    fn select_by_id(
        &self,
        state: &State,
        caller: &VerifiedToken,
    ) -> Result<Vec<LeaseId>, ApiError> {
        let malformed = || {
            ApiError::BadRequest(format!(
                "invalid lease ID {:?}; specify an ID of the form MOUNT/creds/NAME/SUFFIX, or revoke by prefix",
                self.target
            ))
        };
        let variable = variable_of(&caller.account, self.target).ok_or_else(malformed)?;
        match leases::find(state, &caller.account, self.target) {
            Some((id, lease)) if self.is_permitted(state, caller, lease) => Ok(vec![id]),
            None if is_visible(state, caller.as_subject(), &variable) => {
                // The ID of AWS credentials ends with an access key ID instead.
                let is_mistyped = variable::has_database_issuer(state, &variable)
                    && LeaseId::parse(self.target).is_none();
                if is_mistyped { Err(malformed()) } else { Ok(Vec::new()) }
            }
            _ => Err(ApiError::FORBIDDEN),
        }
    }

    fn select_by_prefix(
        &self,
        state: &State,
        caller: &VerifiedToken,
    ) -> Result<Vec<LeaseId>, ApiError> {
        if self.target.trim_matches('/').is_empty() {
            return Err(ApiError::BadRequest(
                "the prefix is empty; specify at least the mount".to_owned(),
            ));
        }
        let permitted = |(id, lease)| self.is_permitted(state, caller, lease).then_some(id);
        let ids: Option<Vec<_>> =
            leases::list(state, caller, self.target, None).map(permitted).collect();
        let sees_variable = || {
            state.resources_with_prefix(&caller.account, DYNAMIC_PREFIX).any(|(id, _)| {
                id.kind() == ResourceKind::Variable
                    && leases::below(self.target, &LeaseId::prefix(id)).is_some()
                    && is_visible(state, caller.as_subject(), id)
            })
        };
        ids.filter(|ids| !ids.is_empty() || sees_variable()).ok_or(ApiError::FORBIDDEN)
    }
}

/// The variable that the ID of a lease names, whether the lease exists or not.
fn variable_of(account: &AccountName, id: &str) -> Option<ResourceId> {
    let mut segments = id.rsplitn(4, '/');
    let (suffix, name, action) = (segments.next()?, segments.next()?, segments.next()?);
    let variable = variable::of_role(account, segments.next().unwrap_or_default(), name);
    variable.filter(|_| action == "creds" && !suffix.is_empty())
}

/// The leader removes a lease once its user is locked out. The response reveals nothing, and the change is already
/// committed, so the caller is not verified again.
async fn wait_for_lockout(call: &mut RequestContext, ids: &[LeaseId]) -> Result<(), ApiError> {
    let _place = call.join_waiting_requests().ok();
    let mut pending = ids.iter().peekable();
    let is_done = log::wait_until(call, LEASE_WAIT_MAX, |state| {
        while pending.next_if(|id| state.leases().get(**id).is_none()).is_some() {}
        pending.peek().is_none()
    });
    is_done.await?.then_some(()).ok_or(ApiError::unavailable(
        "the database has not confirmed the revocation yet; the leader will retry until it succeeds",
    ))
}
