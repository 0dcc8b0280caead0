//! `POST /enrolled-hosts/{account}/host/{id}`: creates a host that has enrolled on another server.
//!
//! A host factory token cannot do this, because Conjur lets a host choose any ID and annotations, and because the
//! host's layers can differ from those that its factory has now.

use conclave_api_core::credentials::api_keys::{new_api_key, seal_api_key};
use conclave_api_core::error::ApiError;
use conclave_api_core::request::authorize::require_privilege;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_types::field::SecretText;
use conclave_api_types::imports::{EnrolledHost, ImportedHost};
use conclave_domain::access::rbac::root_policy;
use conclave_domain::model::command::{Actor, Command};
use conclave_domain::types::id::{Id, ResourceKind};
use conclave_policy::parse_range;
use http::StatusCode;

const BODY_BYTES_MAX: usize = 1 << 20;

pub(crate) async fn create(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let (host, user) = (call.id()?, call.user());
    // As for a role that a policy load creates, because the caller receives its key.
    call.add_audit_event(
        "policy",
        "add",
        vec![("role".into(), host.to_text())],
        format!("{user} imported the enrolled host {host}"),
        format!("{user} failed to import the enrolled host {host}"),
    );
    let root = root_policy(host.account());
    let permit = call
        .check_write(|view, caller| {
            require_privilege(view.state, caller.as_subject(), "create", &root)
        })
        .await?;
    let EnrolledHost { host_factory, annotations, restricted_to } = read_host(call).await?;
    let factory = Id::new(host.account().clone(), ResourceKind::HostFactory, &host_factory)?;
    let restricted_to = restricted_to
        .iter()
        .map(|range| parse_range(range))
        .collect::<Result<_, _>>()
        .map_err(|error| ApiError::Unprocessable(error.to_string()))?;
    let (cipher, fresh) = (call.services.cipher()?, new_api_key()?);
    let command = Command::ImportHost {
        host: host.clone(),
        factory,
        key: seal_api_key(&cipher, &host, &fresh)?,
        restricted_to,
        annotations: annotations.into_iter().collect(),
    };
    let id = call.command_id(&[0; 32])?;
    call.propose(id, Actor::Role(permit.role().clone()), command).await??;
    let api_key = SecretText(call.created_api_key(&cipher, &id, &host, fresh).await?);
    let created = ImportedHost { id: host.to_string(), api_key };
    Ok(ApiResponse::secret_json(&created).status(StatusCode::CREATED))
}

async fn read_host(call: &mut RequestContext) -> Result<EnrolledHost, ApiError> {
    let body = call.take_body(BODY_BYTES_MAX).await?;
    let host: EnrolledHost = call.parse_json(&body).map_err(|error| {
        ApiError::InvalidArgument(format!("the request body is invalid: {error}"))
    })?;
    match host.annotations.keys().find(|name| name.is_empty() || name.contains('\0')) {
        None => Ok(host),
        Some(name) => Err(ApiError::InvalidArgument(format!(
            "the name of an annotation must not be empty or contain NUL, got {name:?}"
        ))),
    }
}
