//! `/v1/connect/intentions`: which service may call which.

use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_domain::model::command::{Actor, Command};
use conclave_domain::model::pki::command::{CaCommand, IntentionChange};
use conclave_domain::model::pki::records::IntentionId;
use http::{Method, StatusCode};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::blocking::{document, with_index};
use super::caller::{add_event, bad_request, connect, plain, require};
use crate::connect::intentions::{self, ANY, IntentionDocument};

const BODY_BYTES_MAX: usize = 16 << 10;
/// Longest name of a service.
const NAME_BYTES_MAX: usize = 255;
/// The names of the rights in errors.
const READ: &str = "intention:read";
const WRITE: &str = "intention:write";

#[derive(Deserialize, Default, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
#[schemars(rename = "ConnectIntentionRequest")]
pub(crate) struct IntentionRequest {
    action: String,
    description: String,
}

/// A query parameter that must be there.
fn required(call: &RequestContext, name: &str) -> Result<String, ApiError> {
    let value = call.query.non_blank(name).map(str::to_owned);
    value.ok_or_else(|| bad_request(format!("required query parameter '{name}' not set")))
}

/// The service in a parameter, of which only the namespace `default` is known.
fn service(call: &RequestContext, name: &str) -> Result<String, ApiError> {
    let value = required(call, name)?;
    Ok(value.strip_prefix("default/").map_or(value.clone(), str::to_owned))
}

fn authorize(
    call: &mut RequestContext,
    privilege: &str,
    name: &str,
) -> Result<
    (conclave_api_core::settings::ConnectSettings, conclave_api_core::pki::port::CaCaller),
    ApiError,
> {
    let (settings, ca) = connect(call)?;
    let is_write = privilege == "update";
    let operation = if is_write { "change-intention" } else { "read-intentions" };
    let did = if is_write { "changed the intention" } else { "read the intentions for" };
    add_event(call, operation, name, did);
    let consul_name = if is_write { WRITE } else { READ };
    let caller = require(call, privilege, consul_name, &ca, None)?;
    Ok((settings, caller))
}

/// All intentions.
pub(crate) async fn list(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let (settings, _) = authorize(call, "read", "all services")?;
    let (all, index) = call.with_unauthenticated_view(|view| {
        let all = intentions::list(view.state, &settings.account);
        let all: Vec<_> = all.iter().map(|(id, one)| IntentionDocument::new(id, one)).collect();
        Ok((all, view.applied.0))
    })?;
    Ok(with_index(document(call, &all), index))
}

/// One intention: reads, sets or deletes it.
pub(crate) async fn exact(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let (source, destination) = (service(call, "source")?, service(call, "destination")?);
    let is_read = call.method != Method::PUT && call.method != Method::DELETE;
    let name = format!("{source} => {destination}");
    let (settings, caller) = authorize(call, if is_read { "read" } else { "update" }, &name)?;
    let id = IntentionId { account: settings.account, destination, source };
    if is_read {
        let found = call.with_unauthenticated_view(|view| {
            let found = view.state.service_cas().intention(&id);
            Ok(found.map(|found| (IntentionDocument::new(&id, found), found.modified.0)))
        })?;
        let (found, index) = found
            .ok_or_else(|| plain(StatusCode::NOT_FOUND, format!("Intention not found: {name}")))?;
        return Ok(with_index(document(call, &found), index));
    }
    if let Some(name) =
        [&id.source, &id.destination].into_iter().find(|name| name.len() > NAME_BYTES_MAX)
    {
        return Err(bad_request(format!(
            "the service name is {} bytes long; shorten it to at most {NAME_BYTES_MAX} bytes",
            name.len()
        )));
    }
    let change = if call.method == Method::DELETE { None } else { Some(read_change(call).await?) };
    let command = Command::ServiceCa(CaCommand::ChangeIntention { id, change });
    let request_id = call.command_id(&[0; 32])?;
    call.propose(request_id, Actor::Role(caller.role), command).await??;
    Ok(document(call, &true))
}

async fn read_change(call: &mut RequestContext) -> Result<IntentionChange, ApiError> {
    let body = call.take_body(BODY_BYTES_MAX).await?;
    let sent: IntentionRequest = call
        .parse_json(&body)
        .map_err(|error| bad_request(format!("Request decode failed: {error}")))?;
    let allowed = match sent.action.as_str() {
        "allow" => true,
        "deny" => false,
        other => {
            return Err(bad_request(format!(
                "Action must be \"allow\" or \"deny\", got {other:?}"
            )));
        }
    };
    Ok(IntentionChange { allowed, description: sent.description })
}

/// The intentions that apply to a service, as source or destination.
pub(crate) async fn matching(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let by = required(call, "by")?;
    if by != "source" && by != "destination" {
        return Err(bad_request("'by' parameter must be one of 'source' or 'destination'"));
    }
    let name = service(call, "name")?;
    let (settings, _) = authorize(call, "read", &name)?;
    let found = call.with_unauthenticated_view(|view| {
        let all = intentions::list(view.state, &settings.account);
        let applies = |id: &IntentionId| {
            let side = if by == "source" { &id.source } else { &id.destination };
            *side == name || side == ANY
        };
        let found = all.iter().filter(|(id, _)| applies(id));
        Ok(found.map(|(id, one)| IntentionDocument::new(id, one)).collect::<Vec<_>>())
    })?;
    Ok(document(call, &std::collections::BTreeMap::from([(name, found)])))
}

/// Whether one service may call another.
pub(crate) async fn check(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let (source, destination) = (service(call, "source")?, service(call, "destination")?);
    let (settings, _) = authorize(call, "read", &destination)?;
    let allowed = call.with_unauthenticated_view(|view| {
        let found = intentions::find(view.state, &settings.account, &source, &destination);
        Ok(found.map(|(_, found)| found.allowed))
    })?;
    let allowed = allowed.unwrap_or(settings.allows_by_default);
    Ok(document(call, &Allowed { allowed }))
}

/// Whether one service may call another.
#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
#[schemars(rename = "ConnectAllowed")]
pub(crate) struct Allowed {
    allowed: bool,
}
