//! Turns a policy document into a command, as the HTTP API does.

use conclave_domain::model::command::{Command, LoadMode};
use conclave_domain::model::records::NewApiKey;
use conclave_domain::state::State;
use conclave_domain::types::digest::{hex, sha256};
use conclave_domain::types::id::{Id, ResourceKind, RoleId};
use conclave_policy::{LoadRequest, PolicyRules, plan};

/// A request to load a policy.
pub(super) struct Load {
    pub(super) policy: &'static str,
    pub(super) mode: LoadMode,
    pub(super) text: String,
}

impl Load {
    pub(super) fn plan(
        self,
        state: &State,
        actor: &RoleId,
        mut key: impl FnMut() -> NewApiKey,
    ) -> Result<Command, String> {
        let Self { policy, mode, text } = self;
        let policy = Id::new(actor.account().clone(), ResourceKind::Policy, policy)
            .map_err(|error| error.to_string())?;
        let rules = PolicyRules::default();
        let request =
            LoadRequest { policy: &policy, mode, text: &text, actor: actor.into(), rules };
        let plan = plan(state, &request).map_err(|error| error.to_string())?;
        Ok(Command::LoadPolicy {
            policy,
            mode,
            text_sha256: hex(&sha256(text.as_bytes())),
            text,
            based_on: plan.based_on.clone(),
            changes: plan.into_changes(|_| key()),
        })
    }
}
