//! `/request-webhooks/{account}`: the webhooks that announce the requests for groups. The leader sends their messages.

use conclave_api_core::audit::AuditEvent;
use conclave_api_core::credentials::seal_labels::webhook_label;
use conclave_api_core::credentials::webhook_secrets::{SigningKey, WebhookSecrets};
use conclave_api_core::error::ApiError;
use conclave_api_core::ports::Secret;
use conclave_api_core::rehearsal;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_core::wire::json::to_zeroizing_vec;
use conclave_api_core::wire::time::whole_seconds;
use conclave_api_types::webhooks::{NewWebhook, WebhookDocument, WebhookFailure, WebhookList};
use conclave_domain::model::access_request::RequestNumber;
use conclave_domain::model::command::{Actor, Command};
use conclave_domain::model::records::RequestId;
use conclave_domain::model::webhook::{Deliveries, Format, Receiver, Webhook, WebhookCommand};
use conclave_domain::rules::webhook::authorize;
use conclave_domain::types::id::{Id, ResourceKind, RoleId};
use conclave_outbound::client::parse_ca_certs;
use conclave_outbound::client::server_call::parse_server_url;
use http::StatusCode;

const BODY_BYTES_MAX: usize = 32 << 10;
const CONSOLE_URL_BYTES_MAX: usize = 255;
const TEAMS_DOMAINS: [&str; 3] = [".logic.azure.com", ".powerplatform.com", ".webhook.office.com"];

pub(crate) async fn list(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let (account, user) = (call.account()?.clone(), call.user());
    let (did, tried) =
        (format!("{user} listed webhooks"), format!("{user} failed to list webhooks"));
    call.add_audit_event("request", "list-webhooks", Vec::new(), did, tried);
    if account != call.caller()?.account {
        return Err(ApiError::NOT_FOUND);
    }
    call.with_view(|view, caller| {
        let managed = view.state.webhooks().filter(|(group, ..)| {
            *group.account() == account && authorize(view.state, caller.as_subject(), group).is_ok()
        });
        Ok(ApiResponse::json(&WebhookList { webhooks: managed.map(describe).collect() }))
    })
}

pub(crate) async fn set(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let group = managed_group(call, "set-webhook", "set", "set").await?;
    let body = call.take_body(BODY_BYTES_MAX).await?;
    // The parser's own message can quote a secret.
    let new: NewWebhook = call.parse_json(&body).map_err(|_| {
        invalid(
            "the request body is invalid; send a JSON object with the strings 'url', 'signing_key' and \
             'console_url', and optionally 'ca_cert' and a 'format' of text, teams or json",
        )
    })?;
    let format = check_receiver(&new)?;
    let console_url = check_console_url(&new.console_url)?;
    let secrets = to_zeroizing_vec(&WebhookSecrets { url: new.url, signing_key: new.signing_key });
    let secrets = call
        .services
        .cipher()?
        .seal_labelled(&webhook_label(&group), &Secret::new(secrets.to_vec()))
        .map_err(|fault| ApiError::Internal(format!("cannot encrypt a webhook: {fault}")))?;
    let receiver = Receiver { secrets, format, ca_cert: new.ca_cert, console_url };
    let id = call.command_id(&[0; 32])?;
    commit(call, id, &group, WebhookCommand::Set(Box::new(receiver))).await?;
    respond(call, &group)
}

pub(crate) async fn test(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let group = managed_group(call, "test-webhook", "tested", "test").await?;
    rehearsal::ensure_inactive("webhooks")?;
    let id = call.command_id(&[0; 32])?;
    let number = RequestNumber(std::array::from_fn(|at| id.0[at]));
    commit(call, id, &group, WebhookCommand::Test(number)).await?;
    Ok(respond(call, &group)?.status(StatusCode::ACCEPTED))
}

pub(crate) async fn delete(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let group = managed_group(call, "delete-webhook", "deleted", "delete").await?;
    let id = call.command_id(&[0; 32])?;
    commit(call, id, &group, WebhookCommand::Delete).await?;
    Ok(ApiResponse::empty(StatusCode::NO_CONTENT))
}

/// The group in the path, if the caller manages its webhook. It also adds the audit event.
async fn managed_group(
    call: &mut RequestContext,
    operation: &'static str,
    did: &str,
    tried: &str,
) -> Result<RoleId, ApiError> {
    let (account, user) = (call.account()?.clone(), call.user());
    let identifier = call.params.identifier.as_deref().unwrap_or_default();
    let group = Id::new(account, ResourceKind::Group, identifier)?;
    call.audit_events.push(AuditEvent {
        message_id: "request",
        operation: operation.into(),
        user: Some(user.clone()),
        subject: vec![("role".into(), group.to_text())],
        is_notice: true,
        success_message: format!("{user} {did} the webhook of {group}"),
        failure_message: format!("{user} failed to {tried} the webhook of {group}"),
        ..AuditEvent::default()
    });
    call.check_write(|view, caller| Ok(authorize(view.state, caller.as_subject(), &group)?))
        .await?;
    Ok(group)
}

async fn commit(
    call: &mut RequestContext,
    id: RequestId,
    group: &RoleId,
    command: WebhookCommand,
) -> Result<(), ApiError> {
    let actor = Actor::Role(call.caller()?.role.clone());
    call.propose(id, actor, Command::Webhook(group.clone(), command)).await??;
    call.wait_for_index(call.log_index).await
}

fn respond(call: &mut RequestContext, group: &RoleId) -> Result<ApiResponse, ApiError> {
    let version = call.version();
    let state = version.view().state;
    let (webhook, deliveries) =
        state.webhook(group).zip(state.webhook_deliveries(group)).ok_or_else(|| {
            ApiError::AlreadyApplied(format!(
                "the change was applied, but the webhook of {group} no longer exists"
            ))
        })?;
    Ok(ApiResponse::json(&describe((group, webhook, deliveries))))
}

fn invalid(text: impl Into<String>) -> ApiError {
    ApiError::InvalidArgument(text.into())
}

/// Returns the format. No error contains a part of a secret.
fn check_receiver(new: &NewWebhook) -> Result<Format, ApiError> {
    let target = parse_server_url(&new.url.0)
        .map_err(|error| invalid(format!("'url' is invalid: {error}")))?;
    if SigningKey::parse(&new.signing_key.0).is_none() {
        return Err(invalid(
            "'signing_key' is invalid; specify whsec_, followed by 24 to 64 random bytes in Base64",
        ));
    }
    if let Some(Err(error)) = new.ca_cert.as_deref().map(parse_ca_certs) {
        return Err(invalid(format!("{error}; specify the receiver's CA certificates as PEM")));
    }
    let host = target.host.to_ascii_lowercase();
    let path = target.path().split('?').next().unwrap_or_default();
    if host == "discord.com" && !path.ends_with("/slack") {
        return Err(invalid("'url' is a Discord webhook; append /slack to its path"));
    }
    let is_teams = TEAMS_DOMAINS.iter().any(|domain| host.ends_with(domain));
    Ok(new.format.map_or(if is_teams { Format::Teams } else { Format::Text }, Format::from))
}

/// It appears unquoted in messages, so it must not contain markup.
fn check_console_url(url: &str) -> Result<String, ApiError> {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~:/%[]".contains(&byte);
    if url.len() > CONSOLE_URL_BYTES_MAX
        || !url.bytes().all(is_plain)
        || parse_server_url(url).is_err()
    {
        return Err(invalid(format!(
            "'console_url' is invalid: \"{url:.100}\"; specify a URL without a query, such as \
             https://conclave.example.com/ui/"
        )));
    }
    Ok(format!("{}/", url.trim_end_matches('/')))
}

fn describe((group, webhook, deliveries): (&RoleId, &Webhook, &Deliveries)) -> WebhookDocument {
    let tests = deliveries.pending.iter().filter(|message| message.is_test()).count();
    WebhookDocument {
        group: group.to_text(),
        format: webhook.receiver.format.into(),
        console_url: webhook.receiver.console_url.clone(),
        created_by: webhook.created_by.to_text(),
        created_at: whole_seconds(webhook.created_at),
        delivered_at: deliveries.delivered_at.map(whole_seconds),
        pending: deliveries.pending.len() - tests,
        is_testing: tests > 0,
        discarded: deliveries.discarded,
        failure: deliveries.outage.as_ref().map(|outage| WebhookFailure {
            since: whole_seconds(outage.since),
            attempts: outage.attempts,
            error: outage.error.clone(),
        }),
    }
}
