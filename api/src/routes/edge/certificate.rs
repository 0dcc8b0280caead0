//! `POST /edge/{account}/{host}/certificate`: issues a certificate for the names that the operator gave the edge.

use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_domain::model::command::Command;
use conclave_domain::model::edge::EdgeCommand;

/// What a certificate counts as among the writes of an edge.
const COST_BYTES: usize = 1 << 20;

pub(crate) async fn create(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let (host, edge) = super::caller(call)?;
    call.services.edge_limits.charge(&host, COST_BYTES)?;
    let issued = call.services.edge_port()?.certify(&edge.names);
    let (certificate, expires_at) = issued.map_err(ApiError::Unprocessable)?;
    let command = EdgeCommand::Certify { key: edge.key, expires_at };
    super::commit(call, Command::Edge(host, command)).await?;
    Ok(ApiResponse::secret_json(&certificate))
}
