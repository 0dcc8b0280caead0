//! `/edge…`: what an edge asks of a member.

pub(crate) mod certificate;
pub(crate) mod join;
pub(crate) mod record;
pub(crate) mod report;
pub(crate) mod sync;

use conclave_api_core::credentials::random::unique_id;
use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_domain::model::command::{Actor, Command};
use conclave_domain::model::edge::Edge;
use conclave_domain::model::outcome::Outcome;
use conclave_domain::model::records::RequestId;
use conclave_domain::types::id::RoleId;
use serde::de::DeserializeOwned;

/// The caller, with its row in the view in which its key was verified.
fn caller(call: &mut RequestContext) -> Result<(RoleId, Edge), ApiError> {
    call.with_view(|view, caller| {
        let edge = view.state.edge(&caller.role).ok_or(ApiError::UNAUTHENTICATED)?;
        Ok((caller.role.clone(), edge.clone()))
    })
}

async fn take_json<T: DeserializeOwned>(
    call: &mut RequestContext,
    bytes_max: usize,
) -> Result<T, ApiError> {
    let body = call.take_body(bytes_max).await?;
    call.parse_json(&body).map_err(|error| ApiError::BadRequest(format!("invalid JSON: {error}")))
}

/// The node is the actor, because the log checks the edge's key, not the privileges of its host.
async fn commit(call: &mut RequestContext, command: Command) -> Result<Outcome, ApiError> {
    Ok(call.propose(RequestId(unique_id()?), Actor::Node, command).await??)
}
