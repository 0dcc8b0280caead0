//! `GET /resources/{account}/{kind}/{id}`: shows one resource or folder.

use std::collections::BTreeMap;

use conclave_api_core::error::ApiError;
use conclave_api_core::request::authorize;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::{ApiResponse, into_wiped_bytes};
use conclave_api_core::request::secret_value::open_host_factory_token;
use conclave_api_core::wire::{documents, json};
use conclave_domain::access::rbac::{self, Subject};
use conclave_domain::state::State;
use conclave_domain::types::id::{ResourceId, ResourceKind};
use conclave_policy::edit::{Edit, enclosing_policies};
use http::StatusCode;
use zeroize::Zeroizing;

pub(crate) async fn show(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let resource = call.id()?;
    let user = call.user();
    let (now, wants_details) = (call.now, call.query.is_true("details"));
    // For a client that asks whether a resource exists, "no" is a result and not a failure.
    if call.header("x-conclave-if-missing") == Some("empty")
        && !call.with_view(|view, caller| {
            Ok(rbac::is_visible(view.state, caller.as_subject(), &resource))
        })?
    {
        let message =
            format!("{user} looked up {resource}, which does not exist or is not visible");
        let subject = vec![("resource".into(), resource.to_string())];
        call.add_audit_event("resource", "get", subject, message.clone(), message);
        return Ok(ApiResponse::empty(StatusCode::NO_CONTENT));
    }
    call.add_audit_event(
        "resource",
        "get",
        vec![("resource".into(), resource.to_string())],
        format!("{user} successfully fetched resource details."),
        format!("{user} failed to fetch resource details"),
    );
    // A browser gets no tokens.
    let cipher = call.services.cipher().ok().filter(|_| !call.is_from_console());
    let body = call.with_view(|view, caller| {
        let state = view.state;
        authorize::require_visible(state, caller.as_subject(), &resource)?;
        if resource.kind() == ResourceKind::Folder {
            let (mut document, subject) =
                (documents::folder(state, &resource), caller.as_subject());
            if wants_details {
                document.privileges = Some(privileges(state, subject, &resource));
                document.policy_privileges = Some(policy_privileges(state, subject, &resource));
            }
            return Ok(Zeroizing::new(json::to_vec(&document)));
        }
        let mut document = documents::resource(state, &resource, now)
            .ok_or_else(|| ApiError::not_found(&resource))?;
        document.add_inherited_permissions(state);
        // A valid token lets anybody enrol hosts, so seeing the factory is not enough to see
        // its tokens.
        let permit = ["update", "execute"].into_iter().find_map(|privilege| {
            rbac::authorize(state, caller.as_subject(), privilege, &resource).ok()
        });
        if let Some((cipher, permit)) = cipher.zip(permit) {
            document.show_tokens(|digest| open_host_factory_token(view, &cipher, &permit, digest));
        }
        if wants_details {
            document.add_details(state, privileges(state, caller.as_subject(), &resource));
            document.policy_privileges =
                Some(policy_privileges(state, caller.as_subject(), &resource));
        }
        Ok(Zeroizing::new(json::to_vec(&document)))
    })?;
    Ok(ApiResponse::json_bytes(into_wiped_bytes(body)))
}

/// Omits policies on which the subject has no privilege, so that their existence stays hidden.
fn policy_privileges(
    state: &State,
    subject: Subject<'_>,
    id: &ResourceId,
) -> BTreeMap<String, Vec<&'static str>> {
    enclosing_policies(&[Edit::Delete(id.clone())])
        .into_iter()
        .chain([rbac::root_policy(id.account())])
        .map(|policy| (policy.to_string(), privileges(state, subject, &policy)))
        .filter(|(_, held)| !held.is_empty())
        .collect()
}

/// The standard privileges that the subject has on a resource.
pub(super) fn privileges(
    state: &State,
    subject: Subject<'_>,
    id: &ResourceId,
) -> Vec<&'static str> {
    let standard = ["read", "execute", "update", "create"].into_iter();
    standard.filter(|privilege| rbac::is_allowed(state, subject, privilege, id)).collect()
}
