//! The handler of all routes that the table of operations defines. It authorizes the caller, and passes the request
//! to the node, which carries it out and records a change in the audit trail.

use std::collections::BTreeMap;

use conclave_api_core::error::ApiError;
use conclave_api_core::ports::Refusal;
use conclave_api_core::ports::{OperationCall, RemoteCaller};
use conclave_api_core::request::authorize::require_cluster_read;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::ignored::quoted;
use conclave_api_core::request::response::{ApiResponse, into_wiped_bytes};
use conclave_api_core::settings::Settings;
use conclave_domain::access::rbac::{self, Subject};
use conclave_domain::state::State;
use conclave_operations::socket::Bytes;
use conclave_operations::{Entry, Privilege, Route};
use http::StatusCode;
use serde::de::IgnoredAny;
use zeroize::Zeroizing;

use super::cluster::add_view_event;

/// As on the admin socket.
const BODY_BYTES_MAX: usize = 64 << 10;
/// The exit code of the command line for a temporary error.
const EXIT_UNAVAILABLE: u8 = 8;

pub(crate) async fn serve(
    call: &mut RequestContext,
    entry: &Entry,
) -> Result<ApiResponse, ApiError> {
    let Route { path, privilege } = entry.spec.route.ok_or(ApiError::NOT_FOUND)?;
    if privilege == Privilege::Operate {
        add_request_event(call, entry.audit_operation.unwrap_or("request"), entry);
    } else {
        add_view_event(call, path.trim_start_matches("/cluster/"));
    }
    // Before the barrier, so that a slow client cannot act on a privilege that it has lost meanwhile.
    let body =
        if entry.is_get() { Bytes::default() } else { call.take_body(BODY_BYTES_MAX).await? };
    if privilege == Privilege::Operate {
        // The log does not check this privilege again.
        if !entry.spec.works_without_leader {
            call.write_barrier().await?;
        } else if call.linearizable_barrier().await.is_err() {
            call.check_staleness().map_err(|_| {
                let message = "this node has been without a leader for too long to trust your privileges; run the command on it with --config FILE";
                ApiError::Operation(Refusal { exit: EXIT_UNAVAILABLE, message: message.to_owned() })
            })?;
        }
    }
    let settings = call.services.settings().clone();
    call.with_view(|view, caller| {
        authorize(view.state, caller.as_subject(), privilege, &settings)
    })?;
    let node = call.query.value("node").map(str::to_owned);
    if entry.spec.needs_node && node.is_none() {
        return Err(ApiError::ParameterMissing { name: "node" });
    }
    let body = check_fields(entry, body)?;
    if privilege == Privilege::Operate {
        call.refuse_ignored_protections()?;
        // The node that carries it out writes the record with the operation's own name.
        call.audit_events.clear();
        add_request_event(call, "request", entry);
    }
    operate(call, entry.spec.name, body, node).await
}

/// Passes an operation of an authorized caller to the node.
async fn operate(
    call: &mut RequestContext,
    name: &'static str,
    body: Bytes,
    node: Option<String>,
) -> Result<ApiResponse, ApiError> {
    let (role, may_audit) = call.with_view(|view, caller| {
        Ok((caller.role.clone(), may_audit(view.state, caller.as_subject())))
    })?;
    let (client_ip, request_id) = (call.client_ip.to_string(), call.request_id.clone());
    let caller = RemoteCaller { role, client_ip, request_id, may_audit };
    call.release_view();
    let port = call.services.cluster_port()?;
    let response = port.operate(OperationCall { name, body, node, caller }).await;
    Ok(ApiResponse::json_bytes(into_wiped_bytes(response.map_err(ApiError::Operation)?)))
}

fn add_request_event(call: &mut RequestContext, operation: &'static str, entry: &Entry) {
    let (user, name) = (call.user(), entry.spec.name);
    call.add_audit_event(
        "cluster",
        operation,
        vec![("request".into(), name.to_owned())],
        format!("{user} requested the cluster operation {name}"),
        format!("{user} failed to perform the cluster operation {name}"),
    );
}

fn may_audit(state: &State, subject: Subject<'_>) -> bool {
    rbac::is_allowed(state, subject, "read", &rbac::audit_resource(subject.role.account()))
}

fn authorize(
    state: &State,
    subject: Subject<'_>,
    privilege: Privilege,
    settings: &Settings,
) -> Result<(), ApiError> {
    let account = subject.role.account();
    let may =
        |privilege| rbac::is_allowed(state, subject, privilege, &rbac::cluster_resource(account));
    let (is_permitted, needed) = match privilege {
        Privilege::Read => {
            return require_cluster_read(state, subject, &settings.cluster_accounts).map(drop);
        }
        Privilege::Audit => (
            may("read") && may_audit(state, subject),
            "the read privilege on webservice:conjur/cluster and webservice:conjur/audit",
        ),
        Privilege::Operate => (may("update"), "the update privilege on webservice:conjur/cluster"),
    };
    let text = if !settings.operator_accounts.contains(account) {
        format!(
            "account {account} is not allowed to operate the cluster over HTTPS; add it to \
             api.operator_accounts in the configuration file of each member"
        )
    } else if !is_permitted {
        format!("this operation requires {needed}; declare and permit it in the root policy")
    } else {
        return Ok(());
    };
    Err(ApiError::Plain(StatusCode::FORBIDDEN, text))
}

/// Refuses unknown fields, which the admin socket must ignore.
fn check_fields(entry: &Entry, body: Bytes) -> Result<Bytes, ApiError> {
    if body.trim_ascii().is_empty() {
        return Ok(Zeroizing::new(b"{}".to_vec()));
    }
    #[expect(
        clippy::zero_sized_map_values,
        reason = "a value may be a secret, which must not be copied"
    )]
    let fields: BTreeMap<String, IgnoredAny> = serde_json::from_slice(&body)
        .map_err(|_| ApiError::BadRequest("the request body must be a JSON object".to_owned()))?;
    let known = entry.fields();
    let Some(unknown) = fields.keys().find(|name| !known.contains(name)) else { return Ok(body) };
    let known = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
    Err(ApiError::BadRequest(format!(
        "this operation has no field {}; its fields are: {known}",
        quoted(unknown)
    )))
}
