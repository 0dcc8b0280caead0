//! `/ldap-sync…`: previews (`execute`), runs (`update`) and lists the runs (`read`) of an LDAP Sync
//! profile; each is a privilege on the profile's webservice. Also tests unsaved profiles.

use std::fmt::Write as _;

use conclave_api_core::error::ApiError;
use conclave_api_core::request::authorize;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_core::wire::json as wire;
use conclave_api_core::wire::time::milliseconds;
use conclave_api_types::ldap_sync::LdapTestRequest;
use conclave_domain::access::rbac;
use conclave_domain::state::State;
use conclave_domain::types::id::ResourceId;
use conclave_outbound::ldap::client::{compact_filter, is_valid_filter};
use http::StatusCode;
use http::header::{ACCEPT, HeaderValue};
use serde_json::json;

use crate::ldap_sync::{self, Rebind, SyncRequest, Trial};

const EVENTS: HeaderValue = HeaderValue::from_static("text/event-stream");
const TEST_BYTES_MAX: usize = 64 * 1024;
const AUDITED_CHARS_MAX: usize = 2048;

fn webservice_in_path(call: &RequestContext) -> Result<ResourceId, ApiError> {
    let name = call.params.name.as_deref().unwrap_or_default();
    ldap_sync::webservice(call.account()?, name).ok_or(ApiError::NOT_FOUND)
}

fn owns(state: &State, subject: rbac::Subject<'_>, webservice: &ResourceId) -> bool {
    state.resource(webservice).is_some_and(|one| rbac::holds(state, subject, &one.owner))
}

fn add_audit_event(call: &mut RequestContext, operation: &'static str, webservice: &ResourceId) {
    let (user, subject) = (call.user(), vec![("resource".into(), webservice.to_string())]);
    let did = format!("{user} previewed the changes for {webservice}");
    let tried = format!("{user} tried to preview the changes for {webservice}");
    call.add_audit_event("ldap-sync", operation, subject, did, tried);
}

/// The records to rebind, which go into the audit record.
fn rebind_parameter(call: &mut RequestContext) -> Result<Rebind, ApiError> {
    let (rebind, shown) = match (call.boolean("rebind")?, call.query.value("rebind_only")) {
        (false, None) => return Ok(Rebind::Nothing),
        (true, None) => (Rebind::All, "all".to_owned()),
        (_, Some(text)) => {
            let id = text.parse().map_err(|_| {
                ApiError::InvalidArgument(format!("'rebind_only' must be a full ID such as acme:user:alice@ldap-sync-corp, got {text:?}"))
            })?;
            (Rebind::Only(id), text.to_owned())
        }
    };
    if let Some(event) = call.audit_events.first_mut() {
        event.subject.push(("rebind".into(), shown));
    }
    Ok(rebind)
}

/// A filter to try, which goes into the audit record.
fn trial_filter(call: &mut RequestContext, name: &'static str) -> Result<Option<String>, ApiError> {
    let Some(filter) = call.query.non_blank(name).map(compact_filter) else { return Ok(None) };
    if let Some(event) = call.audit_events.first_mut() {
        event.subject.push((name.into(), filter.clone()));
    }
    if !is_valid_filter(&filter) {
        return Err(ApiError::InvalidArgument(format!(
            "'{name}' must be an LDAP filter such as (objectClass=posixAccount), got \
             {filter:?}"
        )));
    }
    Ok(Some(filter))
}

/// `GET /ldap-sync/{account}/{profile}[?user_filter=…&group_filter=…&rebind=true]`.
pub(crate) async fn show(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let webservice = webservice_in_path(call)?;
    add_audit_event(call, "show", &webservice);
    let is_owner = call.with_view(|view, caller| {
        let (state, subject) = (view.state, caller.as_subject());
        let _permit = authorize::require_privilege(state, subject, "execute", &webservice)?;
        Ok(owns(state, subject, &webservice))
    })?;
    let trial = Trial {
        users: trial_filter(call, "user_filter")?,
        groups: trial_filter(call, "group_filter")?,
        rebind: rebind_parameter(call)?,
    };
    // A filter can ask about every attribute that the profile's account in the directory may read.
    if !is_owner && (trial.users.is_some() || trial.groups.is_some()) {
        let text = format!("only the owner of {webservice} can override its filters");
        return Err(ApiError::Plain(StatusCode::FORBIDDEN, text));
    }
    let services = call.services.clone();
    let draft = ldap_sync::preview(&services, &webservice, trial, call.deadline).await;
    let draft = draft.map_err(|failure| failure.into_refusal(&webservice))?;
    Ok(ApiResponse::json(&draft.to_draft()))
}

/// `POST /ldap-sync/{account}/{profile}[?force=true&rebind=true&removed_max=N]`.
pub(crate) async fn apply(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let webservice = webservice_in_path(call)?;
    let user = call.user();
    call.audit_events.push(ldap_sync::audit_event(&webservice, &user));
    let _permit = call
        .check_write(|view, caller| {
            authorize::require_privilege(view.state, caller.as_subject(), "update", &webservice)
        })
        .await?;
    let rebind = rebind_parameter(call)?;
    if rebind != Rebind::Nothing {
        // It gives the access of one entry to another.
        if !call.with_view(|view, caller| Ok(owns(view.state, caller.as_subject(), &webservice)))? {
            let text = format!("only the owner of {webservice} can rebind its users and groups");
            return Err(ApiError::Plain(StatusCode::FORBIDDEN, text));
        }
        if call.needs_reauthentication() {
            return Err(ApiError::ReauthenticationRequired);
        }
    }
    let force = call.query.value("force").is_some_and(|value| value.trim() == "true");
    let order = SyncRequest {
        webservice: webservice.clone(),
        force,
        rebind,
        removed_max: call.number("removed_max", 0..=u32::MAX)?,
        by: user,
        request_id: call.request_id.clone(),
        run_event: None,
        client_ip: call.client_ip.to_string(),
        at: call.now,
        deadline: call.deadline,
    };
    call.refuse_ignored_input().await?;
    let services = call.services.clone();
    let found = ldap_sync::fetch_directory(&services, &webservice, call.deadline).await;
    let (run, deeds, result) = ldap_sync::finish_run(&services, &order, found).await;
    ldap_sync::save_run(&services, &order, &run).await;
    call.audit_events.extend(deeds);
    result.map_err(|failure| failure.into_refusal(&webservice))?;
    Ok(ApiResponse::json(&run))
}

/// `POST /ldap-sync/{account}/{profile}/test`, for callers who could declare the profile.
pub(crate) async fn test(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let webservice = webservice_in_path(call)?;
    let (user, subject) = (call.user(), vec![("resource".into(), webservice.to_string())]);
    let did = format!("{user} tested an unsaved configuration for {webservice}");
    let tried = format!("{user} tried to test an unsaved configuration for {webservice}");
    call.add_audit_event("ldap-sync", "test", subject, did, tried);
    let owner = call.with_view(|view, caller| {
        let root = rbac::root_policy(webservice.account());
        let is_allowed = rbac::is_allowed(view.state, caller.as_subject(), "create", &root);
        if is_allowed { Ok(caller.role.clone()) } else { Err(ApiError::FORBIDDEN) }
    })?;
    let body = call.take_body(TEST_BYTES_MAX).await?;
    // The parser's own message could quote a password.
    let request: LdapTestRequest = call.parse_json(&body).map_err(|error| {
        ApiError::Unprocessable(format!(
            "the request body is invalid at line {}, column {}; send a JSON object that matches \
             the LdapTestRequest schema",
            error.line(),
            error.column()
        ))
    })?;
    if let Some(event) = call.audit_events.first_mut() {
        // A URL with credentials is refused, and must not be recorded.
        let servers = ["uri", "host"].into_iter().filter_map(|name| {
            let value = request.settings.get(name).filter(|value| !value.contains('@'))?;
            Some((name, value))
        });
        let login = request.login.as_ref().map(|login| ("login", &login.username));
        for (name, value) in servers.chain(login) {
            event.subject.push((name.into(), value.chars().take(AUDITED_CHARS_MAX).collect()));
        }
    }
    let services = call.services.clone();
    let result = ldap_sync::test_unsaved(&services, &webservice, owner, &request).await;
    Ok(ApiResponse::json(&result.map_err(|failure| failure.into_refusal(&webservice))?))
}

/// `GET /ldap-sync/{account}/{profile}/runs`.
pub(crate) async fn runs(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let webservice = webservice_in_path(call)?;
    let (user, subject) = (call.user(), vec![("resource".into(), webservice.to_string())]);
    let did = format!("{user} listed the runs of {webservice}");
    let tried = format!("{user} tried to list the runs of {webservice}");
    call.add_audit_event("ldap-sync", "list", subject, did, tried);
    let _permit = call.with_view(|view, caller| {
        authorize::require_privilege(view.state, caller.as_subject(), "read", &webservice)
    })?;
    let runs = ldap_sync::past_runs(&call.services, &webservice);
    Ok(ApiResponse::json(&runs.map_err(|failure| failure.into_refusal(&webservice))?))
}

/// `GET /ldap-sync/policy?config_name=PROFILE`, for Conjur's clients: a stream of events, with log
/// messages first and the policy or the error last. The status is 200 either way.
pub(crate) async fn policy(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let accepts = call.header(ACCEPT.as_str()).unwrap_or_default();
    let media =
        |part: &str| part.split(';').next().unwrap_or_default().trim() == "text/event-stream";
    if !accepts.split(',').any(media) {
        return Err(ApiError::Empty(StatusCode::NOT_ACCEPTABLE));
    }
    let name = call.query.value("config_name").unwrap_or_default().to_owned();
    let account = call.caller()?.role.account().clone();
    let unknown = || ApiError::Unprocessable(format!("configuration {name:?} not found"));
    let webservice = ldap_sync::webservice(&account, &name).ok_or_else(unknown)?;
    add_audit_event(call, "show", &webservice);
    let _permit = call.with_view(|view, caller| {
        if !rbac::is_visible(view.state, caller.as_subject(), &webservice) {
            return Err(unknown());
        }
        authorize::require_privilege(view.state, caller.as_subject(), "execute", &webservice)
    })?;
    let services = call.services.clone();
    let mut body = String::new();
    let mut event = |document: &serde_json::Value| {
        let text = wire::to_vec(document);
        // Writing to a string does not fail.
        let _written = write!(body, "data: {}\n\n", String::from_utf8_lossy(&text));
    };
    let log = |severity: &str, message: &str| {
        let timestamp = milliseconds(services.clock.now());
        json!({"timestamp": timestamp, "severity": severity, "message": message})
    };
    event(&log("info", &format!("querying the directory of {webservice}")));
    match ldap_sync::preview(&services, &webservice, Trial::default(), call.deadline).await {
        Ok(draft) => {
            for skipped in draft.skipped() {
                event(&log("warn", &format!("{}: {}", skipped.what, skipped.reason)));
            }
            event(&log("info", &draft.summary()));
            event(&json!({"ok": true, "policy": draft.policy()}));
        }
        Err(failure) => {
            let refusal = failure.into_refusal(&webservice);
            let message = refusal.reason().into_owned();
            event(&log("error", &message));
            event(&json!({"ok": false, "error": {"message": message}}));
        }
    }
    Ok(ApiResponse { content_type: Some(EVENTS), ..ApiResponse::text(body) })
}
