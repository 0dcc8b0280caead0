//! `POST /{authn}[/{service}]/{account}/rebind`, `unbind` and `confirm`.

use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_types::identities::{BindingSelection, ChangedBindings};
use conclave_domain::model::command::{Actor, Command};
use conclave_domain::model::identity::IdentityCommand;
use conclave_domain::rules::identity::release;
use conclave_domain::types::id::{Id, ResourceId, RoleId};

use super::authenticator::named;

const BODY_BYTES_MAX: usize = 16 << 10;

pub(crate) async fn rebind(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let webservice = named(call, "rebind", ("reset the bindings", "reset the bindings"))?;
    let only = selected_role(call).await?;
    commit(call, webservice, IdentityCommand::Rebind(only)).await
}

pub(crate) async fn unbind(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let webservice = named(call, "unbind", ("removed the bindings", "remove the bindings"))?;
    let only = selected_role(call).await?;
    commit(call, webservice, IdentityCommand::Unbind(only)).await
}

pub(crate) async fn confirm(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let webservice = named(call, "confirm", ("lifted the holds", "lift the holds"))?;
    let only = selected_role(call).await?;
    commit(call, webservice, IdentityCommand::Confirm(only)).await
}

/// `None` stands for all roles. It also completes the audit event.
async fn selected_role(call: &mut RequestContext) -> Result<Option<RoleId>, ApiError> {
    let invalid = |cause: &str| {
        ApiError::Unprocessable(format!(
            "the request body is invalid: {cause}; send a JSON object with either 'role', such as user:alice, or 'all' set to true"
        ))
    };
    let body = call.take_body(BODY_BYTES_MAX).await?;
    let BindingSelection { role, all } =
        call.parse_json(&body).map_err(|error| invalid(&error.to_string()))?;
    let only = match (role, all) {
        (Some(role), false) => Some(Id::parse(&role, Some(call.account()?))?),
        (None, true) => None,
        (Some(_), true) => return Err(invalid("it has both 'role' and 'all'")),
        (None, false) => return Err(invalid("it selects no role")),
    };
    if let Some(event) = call.audit_events.first_mut() {
        let role = only.as_ref().map(RoleId::to_text);
        for message in [&mut event.success_message, &mut event.failure_message] {
            message.extend([" for ", role.as_deref().unwrap_or("all roles")]);
        }
        event.subject.extend(role.map(|role| ("role".into(), role)));
    }
    Ok(only)
}

async fn commit(
    call: &mut RequestContext,
    webservice: ResourceId,
    command: IdentityCommand,
) -> Result<ApiResponse, ApiError> {
    // The log's reply has no count, so it must come from a current view.
    call.write_barrier().await?;
    let id = call.command_id(&[0; 32])?;
    if let Some(reply) = call.previous_reply(&id)? {
        reply?;
        return Ok(ApiResponse::json(&ChangedBindings { changed: 0 }));
    }
    let (actor, changed) = call
        .scan(|view, caller, _| {
            let state = view.state;
            let events = release(state, caller.as_subject(), &webservice, &command)?;
            if state.resource(&webservice).is_none()
                && state.bindings_at(&webservice).next().is_none()
            {
                return Err(ApiError::not_found(&webservice));
            }
            Ok((caller.role.clone(), events.len()))
        })
        .await?;
    call.propose(id, Actor::Role(actor), Command::Identity(webservice, command)).await??;
    Ok(ApiResponse::json(&ChangedBindings { changed }))
}
