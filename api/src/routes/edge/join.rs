//! `POST /edge/{account}/{host}/join`: exchanges the token of a seed for a key that only the machine knows.

use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_types::edge::EdgeJoin;
use conclave_domain::model::command::Command;
use conclave_domain::model::edge::EdgeCommand;
use conclave_domain::model::records::Digest;
use conclave_domain::types::digest::unhex;
use http::StatusCode;

const BODY_BYTES_MAX: usize = 1024;

pub(crate) async fn create(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let EdgeJoin { key_digest } = super::take_json(call, BODY_BYTES_MAX).await?;
    let key = unhex(&key_digest).map(Digest).ok_or_else(|| ApiError::InvalidField {
        field: "key_digest",
        message: "must be 64 hexadecimal digits".to_owned(),
    })?;
    let (host, edge) = super::caller(call)?;
    super::commit(call, Command::Edge(host, EdgeCommand::Join { token: edge.key, key })).await?;
    Ok(ApiResponse::empty(StatusCode::NO_CONTENT))
}
