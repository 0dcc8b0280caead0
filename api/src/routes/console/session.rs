//! `GET /ui/session` says who is logged in, or how one may log in.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::routes::authn::name_mapped_groups;
use conclave_api_core::console::session::{Session, is_from_page};
use conclave_api_core::console::ways::{OIDC, PASSWORD, ways_in};
use conclave_api_core::credentials::access_token::VerifiedToken;
use conclave_api_core::error::ApiError;
use conclave_api_core::request::authorize::require_cluster_read;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::credential::Credential;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_core::settings::Settings;
use conclave_api_types::console::{
    ConsoleFolder, ConsoleLoginMethods, ConsoleSession, ConsoleSessionDetails, LoginMethod,
    VisiblePages,
};
use conclave_authn::Registry;
use conclave_authn::oidc::code_flow::OidcCodeConfig;
use conclave_domain::access::{folder, rbac};
use conclave_domain::model::cluster_ca::ROOT_CA;
use conclave_domain::model::issuer::ISSUERS_POLICY;
use conclave_domain::rules::access_request::{MAX_TTL_ANNOTATION, may_see};
use conclave_domain::rules::folder_write;
use conclave_domain::state::State;
use conclave_domain::types::id::{AccountName, ResourceId, ResourceKind};
use conclave_policy::dynamic::DYNAMIC_PREFIX;

use crate::routes::requests::approvers::count_awaiting;

const FOLDERS_MAX: usize = 100;

/// Refuses requests of other sites.
pub(super) fn require_page(call: &RequestContext) -> Result<(), ApiError> {
    if is_from_page(&call.headers) { Ok(()) } else { Err(ApiError::FORBIDDEN) }
}

/// The account that people log in to: the one of the settings, or the first.
pub(super) fn account(call: &mut RequestContext) -> Result<AccountName, ApiError> {
    if let Some(account) = call.services.settings().console.account.clone() {
        return Ok(account);
    }
    let first = call.with_unauthenticated_view(|view| {
        let mut accounts = view.state.accounts().filter(|(name, _)| !name.is_internal());
        Ok(accounts.next().map(|(name, _)| name.clone()))
    })?;
    first.ok_or(ApiError::unavailable("this cluster has no account yet"))
}

/// The ways in that count for an account.
pub(super) fn ways(
    call: &mut RequestContext,
    logins: &Registry,
    account: &AccountName,
) -> Result<Vec<String>, ApiError> {
    let settings = call.services.settings().console.log_in.clone();
    call.with_unauthenticated_view(|view| {
        let is_enabled = |id: &ResourceId| logins.is_enabled(view.state, id);
        Ok(ways_in(view.state, account, &settings, is_enabled))
    })
}

/// The ways as the page shows them.
fn way_documents(
    call: &mut RequestContext,
    account: &AccountName,
    ways: &[String],
) -> Vec<LoginMethod> {
    let method = |kind: &str, service: Option<&str>| LoginMethod {
        name: None,
        service: service.map(str::to_owned),
        r#type: kind.to_owned(),
    };
    let mut documents = Vec::new();
    for way in ways {
        let (authenticator, service) = way.split_once('/').unwrap_or((way, ""));
        documents.push(match authenticator {
            PASSWORD => method("password", None),
            OIDC => {
                let webservice = conclave_api_core::console::ways::webservice(account, way);
                let config = webservice.and_then(|one| OidcCodeConfig::read(call, &one).ok());
                // Services that only accept ID tokens are no way in for people.
                let Some(config) = config else { continue };
                LoginMethod {
                    name: Some(Some(config.name().to_owned())),
                    ..method("oidc", Some(service))
                }
            }
            _ => method("ldap", Some(service)),
        });
    }
    documents
}

/// Checks that a session is still valid, and returns its user.
pub(super) async fn verify(
    call: &mut RequestContext,
    logins: &Registry,
    session: &Session,
) -> Result<Arc<VerifiedToken>, ApiError> {
    let verdict = logins.verifier.verify(call, &Credential::Session(session.clone())).await;
    let (caller, _) = verdict.map_err(|denied| {
        call.audit_reason = Some(denied.reason);
        denied.refusal
    })?;
    Ok(caller)
}

/// What a page needs to know about a session.
pub(super) async fn document(
    call: &mut RequestContext,
    logins: &Registry,
    session: &Session,
) -> Result<ConsoleSession, ApiError> {
    let caller = verify(call, logins, session).await?;
    // A directory is asked for the groups only once the session exists.
    if let Some(event) = call.audit_events.first_mut().filter(|event| event.operation == "login") {
        name_mapped_groups(event, &caller.groups);
    }
    let ways = ways(call, logins, &caller.account)?;
    let settings = call.services.settings();
    let sees = call.with_unauthenticated_view(|view| Ok(sight(view.state, &caller, &settings)))?;
    let folders = call.with_unauthenticated_view(|view| Ok(folders(view.state, &caller)))?;
    let now = call.now;
    let requests_to_approve = call.with_unauthenticated_view(|view| {
        Ok(count_awaiting(view.state, caller.as_subject(), now))
    })?;
    let wants_details = call.query.has("details");
    let details = call.with_unauthenticated_view(|view| {
        Ok(wants_details.then(|| details(view.state, &caller)))
    })?;
    Ok(ConsoleSession {
        account: caller.account.to_string(),
        login: caller.role.to_login(),
        login_code: None,
        role: session.role.clone(),
        way: session.way.clone(),
        ends_in: session.seconds_left(call.now),
        ways: way_documents(call, &caller.account, &ways),
        sees,
        requests_to_approve,
        folders,
        details,
        takes_writes: call.services.check_takes_writes().is_ok(),
        leader_url: call.services.voters_url(),
    })
}

fn details(state: &State, caller: &VerifiedToken) -> ConsoleSessionDetails {
    let roots = state.certificates().filter(|(key, _)| key.name == ROOT_CA);
    ConsoleSessionDetails {
        ca_certificates: roots.map(|(_, root)| root.certificate.chain_pem.as_str()).collect(),
        groups: groups(state, caller),
    }
}

/// The caller's groups, including those from the identity provider. Owning a group is not membership.
fn groups(state: &State, caller: &VerifiedToken) -> Vec<String> {
    let mut pending = caller.groups.clone();
    pending.push(caller.role.clone());
    let mut roles = BTreeSet::new();
    while let Some(role) = pending.pop() {
        if state.role(&role).is_some() && roles.insert(role.clone()) {
            let grants = state.memberships(&role).into_iter().filter(|(key, _)| !key.ownership);
            pending.extend(grants.map(|(key, _)| key.role));
            pending
                .extend(state.temporary_memberships(&role).into_iter().map(|(key, _)| key.group));
        }
    }
    let groups = roles.iter().filter(|role| role.kind() == ResourceKind::Group);
    groups.map(ToString::to_string).collect()
}

/// An empty folder is in no list of resources, so the console could not find it otherwise.
fn folders(state: &State, caller: &VerifiedToken) -> Vec<ConsoleFolder> {
    let subject = caller.as_subject();
    let has_permit = |id: &&ResourceId| {
        folder::PRIVILEGES
            .iter()
            .any(|name| rbac::folder_permit(state, subject, name, id).is_some())
    };
    // The scopes of a folder share its page.
    let mut seen = std::collections::HashSet::new();
    let permitted = state.folders(&caller.account).filter(has_permit);
    let permitted = permitted.filter(|&id| seen.insert(id.path())).take(FOLDERS_MAX);
    let documents = permitted.map(|id| ConsoleFolder {
        can_create: folder_write::may_create(state, subject, id),
        path: id.path().to_owned(),
    });
    documents.collect()
}

/// Which pages have something for a caller, so that the console offers no others. Their routes check for
/// themselves.
fn sight(state: &State, caller: &VerifiedToken, settings: &Settings) -> VisiblePages {
    let (subject, account) = (caller.as_subject(), &caller.account);
    let services = state.resources_with_prefix(account, "conjur/").map(|(id, _)| id);
    let services: Vec<&ResourceId> = services
        .filter(|id| id.kind() == ResourceKind::Webservice && rbac::is_visible(state, subject, id))
        .collect();
    let may_declare = rbac::is_allowed(state, subject, "create", &rbac::root_policy(account));
    let sees = |is_wanted: fn(&str) -> bool| {
        may_declare || services.iter().any(|id| is_wanted(id.identifier()))
    };
    // An authenticator is also visible to everyone who only logs in with it.
    let operates_authenticator = services.iter().any(|id| {
        let name = id.identifier();
        name.starts_with("conjur/authn-")
            && (name.ends_with("/status") || rbac::is_allowed(state, subject, "update", id))
    });
    let cluster = require_cluster_read(state, subject, &settings.cluster_accounts).is_ok();
    let visible = |kind| rbac::visible_resources(state, subject, Some(account), Some(kind));
    let sees_kind = |kind| may_declare || visible(kind).next().is_some();
    let creates = may_declare
        || visible(ResourceKind::Policy)
            .any(|(id, _)| rbac::is_allowed(state, subject, "create", id));
    let roles = [ResourceKind::Group, ResourceKind::Layer, ResourceKind::User, ResourceKind::Host];
    let sees_below = |prefix| {
        let mut resources = state.resources_with_prefix(account, prefix);
        may_declare || resources.any(|(id, _)| rbac::is_visible(state, subject, id))
    };
    VisiblePages {
        leases: settings.dynamic_secrets_enabled
            && (sees_below(ISSUERS_POLICY) || sees_below(DYNAMIC_PREFIX)),
        creates,
        identities: creates || roles.into_iter().any(sees_kind),
        policies: creates || sees_kind(ResourceKind::Policy),
        audit: rbac::is_allowed(state, subject, "read", &rbac::audit_resource(account)),
        cluster,
        requests: visible(ResourceKind::Group)
            .any(|(id, _)| state.annotation(id, MAX_TTL_ANNOTATION).is_some())
            || state
                .access_requests()
                .of_account(account)
                .iter()
                .any(|(_, request)| may_see(state, subject, request)),
        root_policy: rbac::is_visible(state, subject, &rbac::root_policy(account)),
        certificates: cluster || sees(|id| id.split('/').any(|segment| segment == "ca")),
        authenticators: may_declare || operates_authenticator,
        ldap_sync: sees(|id| id.starts_with("conjur/ldap-sync/")),
    }
}

pub(crate) async fn show(
    call: &mut RequestContext,
    logins: &Registry,
) -> Result<ApiResponse, ApiError> {
    require_page(call)?;
    let cipher = call.services.cipher()?;
    if let Some(session) = Session::read(&cipher, &call.headers, call.now) {
        let found = document(call, logins, &session).await;
        if found != Err(ApiError::UNAUTHENTICATED) {
            return Ok(ApiResponse::json(&found?));
        }
        call.progress.claimed_role = session.role.parse().ok();
        call.progress.tolerated_refusal = found.err();
    }
    let account = account(call)?;
    let ways = ways(call, logins, &account)?;
    let ways = way_documents(call, &account, &ways);
    Ok(ApiResponse::json(&ConsoleLoginMethods {
        account: account.to_string(),
        leader_url: call.services.voters_url(),
        takes_writes: call.services.check_takes_writes().is_ok(),
        ways,
    }))
}
