//! `/v1/{mount}/creds/{name}` and `sts`: new credentials. `static-creds`: those of a user whose password is rotated.

use std::collections::BTreeMap;
use std::time::Duration;

use conclave_api_core::error::ApiError;
use conclave_api_core::ports::Secret;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_core::request::secret_value::open_value;
use conclave_api_core::wire::time::milliseconds;
use conclave_domain::access::rbac::{self, Denial};
use conclave_domain::model::annotation;
use conclave_domain::model::kv::KvPath;
use conclave_domain::rules::kv;
use conclave_domain::state::{ROTATOR_ANNOTATION, State};
use conclave_domain::types::duration;
use conclave_domain::types::id::{ResourceId, ResourceKind};
use conclave_domain::types::time::Timestamp;
use http::StatusCode;
use serde::Serialize;

use super::body::{Fields, Frame, note_wrapping, parse_duration, refused};
use super::coverage::may_report_missing;
use crate::dynamic::{self, Issued, variable};
use crate::routes::secrets::get::add_audit_event;

pub(crate) async fn issue(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let unknown = unknown_role(call);
    let id = variable::in_vault_path(call).ok_or_else(|| unknown.clone())?;
    add_audit_event(call, &id, None);
    check_coverage(call, &id)?;
    let fields = Fields::take(call).await?;
    if call.boolean("list")? {
        return Err(ApiError::MethodNotAllowed(
            "credentials cannot be listed; read this path instead".to_owned(),
        ));
    }
    let (services, is_sts) = (call.services.clone(), call.route.name.starts_with("vault.sts"));
    let is_post_to_creds = call.route.name == "vault.credentials_post";
    let is_database = call.with_view(|view, caller| {
        let is_database = variable::has_database_issuer(view.state, &id);
        let exists = rbac::is_visible(view.state, caller.as_subject(), &id)
            && variable::is_dynamic(&services.settings(), view.state, &id)
            && !(is_sts && is_database);
        exists.then_some(is_database).ok_or(unknown)
    })?;
    if is_database && is_post_to_creds {
        return Err(ApiError::MethodNotAllowed(
            "database credentials cannot be written; read this path instead".to_owned(),
        ));
    }
    // A database user has no such field, so there it stays unread and is refused.
    let ttl = if is_database { None } else { requested_ttl(call, &fields)? };
    let issued = match ttl {
        Some(ttl) => dynamic::issue_aws(call, &id, ttl).await.map(Some),
        None => dynamic::issue_one(call, &id).await,
    };
    match issued {
        Ok(Some(issued)) => Ok(respond(call, &issued)),
        Ok(None) => Ok(ApiResponse::empty(StatusCode::NO_CONTENT)),
        Err(ApiError::IssuerRefused(text)) => Err(ApiError::Plain(StatusCode::BAD_GATEWAY, text)),
        Err(error) => Err(error),
    }
}

/// The shorter of the TTLs in the body and in the query.
fn requested_ttl(call: &RequestContext, fields: &Fields) -> Result<Option<Duration>, ApiError> {
    let in_query =
        call.query.non_blank("ttl").map_or(Ok(None), |text| parse_duration("ttl", text))?;
    Ok(in_query.into_iter().chain(fields.duration("ttl")?).min())
}

fn respond(call: &RequestContext, issued: &Issued) -> ApiResponse {
    match issued {
        Issued::Database(user) => {
            let (lease_id, lease_duration) = (&user.lease_id, user.ttl.into());
            let frame = Frame {
                lease_id,
                lease_duration,
                renewable: true,
                mount_type: "database",
                auth: None,
            };
            frame.around(call, &user.fields())
        }
        Issued::Aws(session) => {
            let data = BTreeMap::from([
                ("access_key", session.access_key_id.as_str()),
                ("secret_key", session.secret_access_key.as_str()),
                ("security_token", session.token.as_str()),
                ("session_token", session.token.as_str()),
            ]);
            // No lease exists, but clients expect an ID. Revoking it succeeds and has no effect.
            let [mount, name] = mount_and_name(call);
            let lease_id = &format!("{mount}/creds/{name}/{}", session.access_key_id);
            Frame {
                lease_id,
                lease_duration: session.ttl.into(),
                mount_type: "aws",
                ..Frame::default()
            }
            .around(call, &data)
        }
    }
}

#[derive(Serialize)]
struct StaticCredentials<'a> {
    username: &'a str,
    password: &'a str,
    #[serde(flatten)]
    schedule: Schedule,
}

/// Tells an agent when to read again.
#[derive(Serialize)]
struct Schedule {
    last_vault_rotation: String,
    rotation_period: u64,
    ttl: u64,
}

impl Schedule {
    /// `None` unless the variable is rotated and has a value.
    fn of(state: &State, password: &ResourceId, now: Timestamp) -> Option<Self> {
        state.annotation(password, ROTATOR_ANNOTATION)?;
        let (_, current) = state.secret(password)?.versions.last_key_value()?;
        Some(Self {
            last_vault_rotation: milliseconds(current.created_at),
            rotation_period: duration::parse(
                &state.annotation(password, annotation::ROTATION_TTL)?.value,
            )?
            .as_secs(),
            ttl: current.expires_at.map_or(0, |due| due.since(now).as_secs()).max(1),
        })
    }
}

pub(crate) async fn show_static(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let (account, path) = (call.account()?.clone(), mount_and_name(call).join("/"));
    let id_of =
        |key| ResourceId::new(account.clone(), ResourceKind::Variable, &format!("{path}/{key}"));
    let (username_id, password_id) = (id_of("username")?, id_of("password")?);
    add_audit_event(call, &username_id, None);
    add_audit_event(call, &password_id, None);
    check_coverage(call, &password_id)?;
    note_wrapping(call);
    call.refuse_ignored_protections()?;
    let (cipher, now, unknown) = (call.services.cipher()?, call.now, unknown_role(call));
    // Both come from one view, because a rotation can swap the user too.
    let (username, password, schedule) = call.with_view(|view, caller| {
        let open = |id| match rbac::authorize(view.state, caller.as_subject(), "execute", id) {
            Ok(permit) => open_value(view, &cipher, &permit, None)?.ok_or_else(|| unknown.clone()),
            Err(Denial::NotFound) => Err(unknown.clone()),
            Err(Denial::Forbidden) => Err(ApiError::FORBIDDEN),
        };
        Ok((open(&username_id)?, open(&password_id)?, Schedule::of(view.state, &password_id, now)))
    })?;
    let schedule = schedule.ok_or_else(|| {
        refused(format!(
            "{path}/password is not rotated; add the annotations rotation/rotator and rotation/ttl"
        ))
    })?;
    let data = StaticCredentials {
        username: text_of(&username)?,
        password: text_of(&password)?,
        schedule,
    };
    Ok(Frame { mount_type: "database", ..Frame::default() }.around(call, &data))
}

fn text_of(value: &Secret) -> Result<&str, ApiError> {
    str::from_utf8(value.expose_secret())
        .map_err(|_| refused("the username or password is not valid UTF-8"))
}

fn mount_and_name(call: &RequestContext) -> [&str; 2] {
    [&call.params.issuer, &call.params.name].map(|part| part.as_deref().unwrap_or_default())
}

/// A caller who has lost access must not be told that the role is unknown.
fn check_coverage(call: &mut RequestContext, id: &ResourceId) -> Result<(), ApiError> {
    let is_covered = may_report_missing(call, |state, caller| {
        rbac::is_visible(state, caller, id)
            || state.resource(id).is_none()
                && KvPath::of(id)
                    .is_some_and(|(path, _)| kv::is_covered(state, caller, "execute", &path))
    });
    if is_covered? { Ok(()) } else { Err(ApiError::FORBIDDEN) }
}

fn unknown_role(call: &RequestContext) -> ApiError {
    refused(format!("unknown role: {}", mount_and_name(call)[1]))
}
