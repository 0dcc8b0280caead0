//! Records what a login has learned about a role's entry. A follower may propose these commands.

use std::time::Duration;

use conclave_api_core::credentials::random::unique_id;
use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_domain::model::command::{Actor, Command, Envelope};
use conclave_domain::model::feature_level::IDENTITIES;
use conclave_domain::model::identity::IdentityCommand;
use conclave_domain::model::outcome::{Rejection, Reply};
use conclave_domain::model::records::RequestId;
use conclave_domain::rules::holds;
use conclave_domain::state::State;
use conclave_domain::types::id::{ResourceId, RoleId};
use tokio::time::Instant;

use crate::attempt::Denied;

/// How long a login waits for the log, and how recently its node must have heard from a leader to try.
const WAIT_MAX: Duration = Duration::from_secs(3);

pub(crate) const NO_LEADER: &str = "a first login needs the leader, which this node cannot reach";

/// An extension of the requests that could not record a binding.
#[derive(Clone, Copy)]
pub(crate) struct Postponed;

/// Binds a role to an entry. Without a leader the login proceeds by name, and a later one binds the role.
///
/// The request keeps its view, because what it returns must depend on the credential that it has checked.
pub(crate) async fn bind(
    call: &mut RequestContext,
    webservice: &ResourceId,
    role: &RoleId,
    id: Option<String>,
) -> Result<(), Denied> {
    let version = call.version();
    let state = version.view().state;
    // A role that is held back is bound without its ID, so that the deletion of the entry does not make it a local user.
    let verdict = id.as_deref().map_or(Ok(()), |id| check_hold(state, webservice, role, Some(id)));
    let id = id.filter(|_| verdict.is_ok());
    let is_known =
        state.binding(role, webservice).is_some_and(|known| known.id.is_some() || id.is_none());
    let Some(record) =
        state.resource(role).filter(|_| !is_known && state.feature_level() >= IDENTITIES)
    else {
        return verdict;
    };
    let command = IdentityCommand::Bind { role: role.clone(), created_at: record.created_at, id };
    match propose(call, webservice, command).await {
        Ok(Ok(_)) => {}
        Ok(Err(rejection)) => return Err(refusal(role, &rejection)),
        Err(error) => {
            tracing::warn!(?role, reason = %error.reason(), "authn.binding_postponed");
            call.extensions.insert(Postponed);
        }
    }
    verdict
}

/// Refuses a role that a restore has held back. The log does so too, but a login can proceed without it.
pub(crate) fn check_hold(
    state: &State,
    webservice: &ResourceId,
    role: &RoleId,
    id: Option<&str>,
) -> Result<(), Denied> {
    holds::check(state, webservice, role, id).map_err(|rejection| refusal(role, &rejection))
}

fn refusal(role: &RoleId, rejection: &Rejection) -> Denied {
    Denied::new(format!("CONJ00002E Invalid credentials: {rejection}")).for_role(role)
}

/// Commits a command, and waits until this node has applied it.
pub(crate) async fn propose(
    call: &mut RequestContext,
    webservice: &ResourceId,
    command: IdentityCommand,
) -> Result<Reply, ApiError> {
    let services = call.services.clone();
    if !call.is_view_confirmed() && services.proposer.staleness().is_none_or(|age| age > WAIT_MAX) {
        return Err(ApiError::unavailable(NO_LEADER));
    }
    let envelope = Envelope {
        request_id: RequestId(unique_id()?),
        actor: Actor::Node,
        at: call.now,
        client_ip: call.client_ip.to_string(),
        body: Command::Identity(webservice.clone(), command),
    };
    let (index, reply) = services.propose(&envelope, Instant::now() + WAIT_MAX).await?;
    if reply.is_ok() {
        services.proposer.wait_applied(index, WAIT_MAX).await?;
    }
    Ok(reply)
}
