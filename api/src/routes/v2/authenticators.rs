//! `/authenticators/{account}…`: creates, shows, enables and deletes authenticators as single
//! documents.
//!
//! The document contains the value of a variable only if the caller may fetch it (`execute`).

use std::collections::{BTreeMap, BTreeSet};

use conclave_api_core::error::ApiError;
use conclave_api_core::ports::{Cipher, Secret, View};
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_core::request::secret_value::{open_value, seal_value};
use conclave_api_core::wire::collation::collation_key;
use conclave_api_core::wire::json::{SecretJson, zeroize_strings};
use conclave_authn::Registry;
use conclave_domain::access::rbac::{self, Subject};
use conclave_domain::model::event::Event;
use conclave_domain::model::records::{Annotation, PermissionKey, Version};
use conclave_domain::state::State;
use conclave_domain::types::id::{AccountName, Id, ResourceId, ResourceKind, RoleId};
use http::StatusCode;
use serde::Serialize;
use serde_json::{Map, Value, json};
use zeroize::Zeroizing;

use super::authenticator_data::AuthenticatorType;
use super::branches::{annotations, check_owner};
use super::{
    PlannedChange, has_only_characters, invalid_parameter, names, parse_owner, parse_page,
    plan_and_commit, read_json_object, reject_unknown_names, require_fields, secret_response,
    start_audited, string_field, unexpected, unprocessable,
};

const NAME_BYTES_MAX: usize = 60;
/// Kinds of roles that can own an authenticator.
const OWNERS: &[ResourceKind] = &[ResourceKind::User, ResourceKind::Host, ResourceKind::Group];
/// The name of the authenticator of a type that has only one.
const SINGLETON_NAME: &str = "default";

/// An authenticator, identified by its webservice.
struct Authenticator<'a> {
    kind: &'static AuthenticatorType,
    name: &'a str,
    webservice: &'a ResourceId,
}

impl<'a> Authenticator<'a> {
    fn of(webservice: &'a ResourceId) -> Option<Self> {
        let rest = webservice.identifier().strip_prefix("conjur/")?;
        let (authenticator, name) = match rest.split_once('/') {
            Some((authenticator, name)) => (authenticator, Some(name)),
            None => (rest, None),
        };
        let kind = AuthenticatorType::of_authenticator(authenticator)?;
        let name = match name {
            None if kind.is_singleton() => SINGLETON_NAME,
            Some(name) if !kind.is_singleton() && !name.contains('/') => name,
            Some(_) | None => return None,
        };
        Some(Self { kind, name, webservice })
    }
}

/// The webservice and the policy of an authenticator.
fn webservice_and_policy(
    account: &AccountName,
    kind: &AuthenticatorType,
    name: &str,
) -> Option<(ResourceId, ResourceId)> {
    let branch = format!("conjur/{}", kind.authenticator);
    let own = if kind.is_singleton() { branch.clone() } else { format!("{branch}/{name}") };
    let id = |kind, identifier: &str| Id::new(account.clone(), kind, identifier).ok();
    Some((id(ResourceKind::Webservice, &own)?, id(ResourceKind::Policy, &own)?))
}

/// A page of authenticators, and their total number.
#[derive(Serialize)]
struct AuthenticatorList {
    authenticators: Vec<SecretJson>,
    count: usize,
}

pub(crate) async fn list(
    call: &mut RequestContext,
    authenticators: &Registry,
) -> Result<ApiResponse, ApiError> {
    start_audited(call, "authenticators", "list", "listed", "authenticators")?;
    let query = call.query.clone();
    reject_unknown_names(
        query.iter().map(|(name, _)| name),
        &["limit", "offset", "type"],
        unexpected,
    )?;
    let (offset, limit) = parse_page(call)?;
    let kind = match query.non_blank("type") {
        Some(name) => Some(parse_type(name)?),
        None => None,
    };
    let account = call.account()?.clone();
    let cipher = call.services.cipher()?;
    let (documents, count) = call.with_view(|view, caller| {
        let webservices = view.state.resources(Some(&account), Some(ResourceKind::Webservice));
        let mut found: Vec<Authenticator<'_>> = webservices
            .filter_map(|(id, _)| Authenticator::of(id))
            .filter(|one| kind.is_none_or(|kind| kind.name == one.kind.name))
            .filter(|one| rbac::is_visible(view.state, caller.as_subject(), one.webservice))
            .collect();
        found.sort_by_cached_key(|one| collation_key(one.webservice.identifier()));
        let page = found.iter().skip(offset).take(limit);
        let is_enabled = |id: &ResourceId| authenticators.is_enabled(view.state, id);
        let documents: Result<Vec<_>, ApiError> = page
            .map(|one| {
                document(view, &cipher, caller.as_subject(), one, is_enabled(one.webservice))
            })
            .collect();
        Ok((documents?, found.len()))
    })?;
    Ok(secret_response(StatusCode::OK, &AuthenticatorList { authenticators: documents, count }))
}

pub(crate) async fn show(
    call: &mut RequestContext,
    authenticators: &Registry,
) -> Result<ApiResponse, ApiError> {
    start_audited(call, "authenticators", "get", "retrieved", "authenticator")?;
    let named = NamedAuthenticator::from_path(call)?;
    let document = visible_document(call, authenticators, &named)?;
    Ok(secret_response(StatusCode::OK, &document))
}

pub(crate) async fn update(
    call: &mut RequestContext,
    authenticators: &Registry,
) -> Result<ApiResponse, ApiError> {
    start_audited(call, "authenticators", "enable", "updated", "authenticator")?;
    let named = NamedAuthenticator::from_path(call)?;
    let (object, digest) = read_json_object(call, invalid_body).await?;
    let enabled = match object.get("enabled") {
        None => return Err(unprocessable("Missing required parameter: enabled")),
        Some(Value::Bool(enabled)) => *enabled,
        Some(_) => return Err(unprocessable("The enabled parameter must be of type=boolean")),
    };
    reject_unknown_names(names(&object), &["enabled"], unexpected)?;
    plan_and_commit(call, &named.account, &digest, |view, caller| {
        let state = view.state;
        named.require(state, caller.as_subject(), "update", &named.webservice)?;
        let before = state.authenticator_config(&named.webservice);
        let is_same = before.is_some_and(|before| before.enabled == enabled);
        let webservice = named.webservice.clone();
        let toggled = (!is_same).then_some(Event::AuthenticatorToggled { webservice, enabled });
        Ok(PlannedChange::new("update", &named.webservice, toggled.into_iter().collect()))
    })
    .await?;
    let document = visible_document(call, authenticators, &named)?;
    Ok(secret_response(StatusCode::OK, &document))
}

pub(crate) async fn delete(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    start_audited(call, "authenticators", "delete", "deleted", "authenticator")?;
    let named = NamedAuthenticator::from_path(call)?;
    let prefix = format!("{}/", named.policy.identifier());
    plan_and_commit(call, &named.account, &[0; 32], |view, caller| {
        let state = view.state;
        named.require(state, caller.as_subject(), "delete", &named.policy)?;
        let mut removed: BTreeSet<&ResourceId> =
            state.resources_with_prefix(&named.account, &prefix).map(|(id, _)| id).collect();
        removed.insert(&named.webservice);
        // A type with only one authenticator uses the branch as its policy, which stays.
        if !named.kind.is_singleton() {
            removed.insert(&named.policy);
        }
        let changes = removed.into_iter().map(|id| Event::ResourceRemoved { resource: id.clone() });
        Ok(PlannedChange::new("delete", &named.policy, changes.collect()))
    })
    .await?;
    Ok(ApiResponse::empty(StatusCode::NO_CONTENT))
}

pub(crate) async fn create(
    call: &mut RequestContext,
    authenticators: &Registry,
) -> Result<ApiResponse, ApiError> {
    start_audited(call, "authenticators", "create", "created", "authenticator")?;
    let account = call.account()?.clone();
    let (mut object, digest) = read_json_object(call, invalid_body).await?;
    let request = CreateAuthenticatorRequest::parse(&object, &account);
    object.values_mut().for_each(zeroize_strings);
    let request = request?;
    if let Some(event) = call.audit_events.first_mut() {
        // Not the whole body, since its data contains secrets.
        for text in [&mut event.success_message, &mut event.failure_message] {
            let one = format!("authenticator {} {} with", request.kind.name, request.name);
            *text = text.replacen("authenticator with", &one, 1);
        }
    }
    let cipher = call.services.cipher()?;
    plan_and_commit(call, &account, &digest, |view, caller| {
        let state = view.state;
        if state.resource(&request.branch).is_none()
            || !rbac::is_visible(state, caller.as_subject(), &request.branch)
        {
            return Err(ApiError::V2(
                StatusCode::NOT_FOUND,
                format!("{} not found in account {account}", request.branch),
            ));
        }
        if !rbac::is_allowed(state, caller.as_subject(), "create", &request.branch) {
            return Err(ApiError::FORBIDDEN);
        }
        if state.resource(&request.named.webservice).is_some() {
            let exists = "The authenticator already exists.".to_owned();
            return Err(ApiError::V2(StatusCode::CONFLICT, exists));
        }
        check_owner(state, caller.as_subject(), request.owner.as_ref())?;
        Ok(PlannedChange::new("create", &request.branch, request.changes(state, &cipher)?))
    })
    .await?;
    let document = visible_document(call, authenticators, &request.named)?;
    Ok(secret_response(StatusCode::CREATED, &document))
}

/// The body can contain secrets, so it is not quoted.
fn invalid_body(rest: &[u8]) -> String {
    if rest.is_empty() { "Request body is empty" } else { "Request JSON is malformed" }.to_owned()
}

fn parse_type(name: &str) -> Result<&'static AuthenticatorType, ApiError> {
    AuthenticatorType::by_name(name)
        .ok_or_else(|| unprocessable(format!("'authn-{name}' authenticators are not supported.")))
}

/// The authenticator in the path.
struct NamedAuthenticator {
    account: AccountName,
    kind: &'static AuthenticatorType,
    name: String,
    webservice: ResourceId,
    policy: ResourceId,
}

impl NamedAuthenticator {
    fn from_path(call: &RequestContext) -> Result<Self, ApiError> {
        let account = call.account()?.clone();
        let kind = call.params.r#type.as_deref().unwrap_or_default();
        let name = call.params.name.clone().unwrap_or_default();
        let none = || authenticator_not_found(&account, &name);
        let kind = AuthenticatorType::by_name(kind).ok_or_else(none)?;
        if kind.is_singleton() != (name == SINGLETON_NAME) || name.contains('/') {
            return Err(none());
        }
        let (webservice, policy) = webservice_and_policy(&account, kind, &name).ok_or_else(none)?;
        Ok(Self { kind, webservice, policy, account: account.clone(), name: name.clone() })
    }

    fn missing(&self) -> ApiError {
        authenticator_not_found(&self.account, &self.name)
    }

    /// Requires a privilege: 404 if the caller may not see the authenticator, 403 otherwise.
    fn require(
        &self,
        state: &State,
        caller: Subject<'_>,
        privilege: &str,
        resource: &ResourceId,
    ) -> Result<(), ApiError> {
        if rbac::is_allowed(state, caller, privilege, resource)
            && state.resource(&self.webservice).is_some()
        {
            Ok(())
        } else if rbac::is_visible(state, caller, &self.webservice) {
            Err(ApiError::FORBIDDEN)
        } else {
            Err(self.missing())
        }
    }
}

fn authenticator_not_found(account: &AccountName, name: &str) -> ApiError {
    ApiError::V2(
        StatusCode::NOT_FOUND,
        format!("Authenticator: {name} not found in account '{account}'"),
    )
}

/// The document of an authenticator, if the caller may see it.
fn visible_document(
    call: &mut RequestContext,
    authenticators: &Registry,
    named: &NamedAuthenticator,
) -> Result<SecretJson, ApiError> {
    let cipher = call.services.cipher()?;
    call.with_view(|view, caller| {
        let visible = rbac::is_visible(view.state, caller.as_subject(), &named.webservice);
        let one = Authenticator::of(&named.webservice).filter(|_| visible);
        let one = one.ok_or_else(|| named.missing())?;
        let enabled = authenticators.is_enabled(view.state, one.webservice);
        document(view, &cipher, caller.as_subject(), &one, enabled)
    })
}

fn document(
    view: &View<'_>,
    cipher: &Cipher,
    caller: Subject<'_>,
    one: &Authenticator<'_>,
    enabled: bool,
) -> Result<SecretJson, ApiError> {
    let state = view.state;
    let id = one.webservice;
    let owner = state.resource(id).map(|record| &record.owner);
    let mut document = Map::new();
    document.insert("type".to_owned(), json!(one.kind.name));
    document.insert("branch".to_owned(), json!(format!("conjur/{}", one.kind.authenticator)));
    document.insert("name".to_owned(), json!(one.name));
    document.insert("enabled".to_owned(), json!(enabled));
    if let Some(owner) = owner {
        let owner = json!({"id": owner.identifier(), "kind": owner.kind().as_str()});
        document.insert("owner".to_owned(), owner);
    }
    if one.kind.takes_data() {
        let mut variables = BTreeMap::new();
        for name in one.kind.variables() {
            let variable = format!("{}/{name}", id.identifier());
            let Ok(variable) = Id::new(id.account().clone(), ResourceKind::Variable, &variable)
            else {
                continue;
            };
            if let Ok(permit) = rbac::authorize(state, caller, "execute", &variable) {
                variables.insert(name, value(view, cipher, &permit)?);
            }
        }
        document.insert("data".to_owned(), one.kind.data_of(&variables));
    }
    let annotations: BTreeMap<&str, &str> =
        state.annotations(id).map(|(name, one)| (name, one.value.as_str())).collect();
    if !annotations.is_empty() {
        document.insert("annotations".to_owned(), json!(annotations));
    }
    Ok(SecretJson(Value::Object(document)))
}

/// The current value of a variable; empty if it has none.
fn value(
    view: &View<'_>,
    cipher: &Cipher,
    permit: &rbac::Permit,
) -> Result<Zeroizing<String>, ApiError> {
    let Some(opened) = open_value(view, cipher, permit, None)? else {
        return Ok(Zeroizing::default());
    };
    Ok(Zeroizing::new(String::from_utf8_lossy(opened.expose_secret()).into_owned()))
}

/// A parsed request to create an authenticator.
struct CreateAuthenticatorRequest {
    kind: &'static AuthenticatorType,
    name: String,
    named: NamedAuthenticator,
    branch: ResourceId,
    enabled: bool,
    owner: Option<RoleId>,
    annotations: BTreeMap<String, String>,
    variables: BTreeMap<String, Zeroizing<String>>,
}

impl CreateAuthenticatorRequest {
    fn parse(object: &Map<String, Value>, account: &AccountName) -> Result<Self, ApiError> {
        let kind = match string_field(object, "type")? {
            Some(kind) if !kind.is_empty() => parse_type(kind)?,
            Some(_) | None => return Err(unprocessable("Authenticator type is required")),
        };
        reject_unknown_names(
            names(object),
            &["type", "name", "enabled", "owner", "data", "annotations"],
            unexpected,
        )?;
        let name = if kind.is_singleton() {
            match string_field(object, "name")? {
                None | Some(SINGLETON_NAME) => SINGLETON_NAME.to_owned(),
                Some(_) => return Err(invalid_parameter("name", "it must be default")),
            }
        } else {
            require_fields(object, &["name"])?;
            string_field(object, "name")?.unwrap_or_default().to_owned()
        };
        if !has_only_characters(&name, NAME_BYTES_MAX, "._:-") {
            return Err(invalid_parameter("name", "it is too long or has invalid characters"));
        }
        let enabled = match object.get("enabled") {
            None | Some(Value::Null) => true,
            Some(Value::Bool(enabled)) => *enabled,
            Some(_) => return Err(unprocessable("The enabled parameter must be of type=boolean")),
        };
        let variables = match object.get("data") {
            None | Some(Value::Null) if !kind.takes_data() => BTreeMap::new(),
            None | Some(Value::Null) => kind.to_variables(&Map::new())?,
            Some(_) if !kind.takes_data() => return Err(unprocessable(unexpected("data"))),
            Some(Value::Object(data)) => kind.to_variables(data)?,
            Some(_) => return Err(invalid_parameter("data", "it must be an object")),
        };
        let too_long = || invalid_parameter("name", "the key is too long");
        let (webservice, policy) =
            webservice_and_policy(account, kind, &name).ok_or_else(too_long)?;
        let branch = format!("conjur/{}", kind.authenticator);
        let branch =
            Id::new(account.clone(), ResourceKind::Policy, &branch).map_err(|_| too_long())?;
        let named = NamedAuthenticator {
            account: account.clone(),
            kind,
            name: name.clone(),
            webservice,
            policy,
        };
        Ok(Self {
            kind,
            name,
            named,
            branch,
            enabled,
            owner: parse_owner(object, account, OWNERS)?,
            annotations: annotations(object)?,
            variables,
        })
    }

    /// The events that create the authenticator, all declared by the branch.
    fn changes(&self, state: &State, cipher: &Cipher) -> Result<Vec<Event>, ApiError> {
        let declared = || Some(self.branch.clone());
        let mut changes = Vec::new();
        let owner = self.owner.as_ref().unwrap_or(&self.branch);
        let mut add = |resource: &ResourceId, owner: &RoleId| {
            if resource.kind().is_role() {
                changes.push(Event::RoleAdded { role: resource.clone(), policy: declared() });
            }
            changes.push(Event::ResourceAdded {
                resource: resource.clone(),
                owner: owner.clone(),
                policy: declared(),
            });
        };
        let below = |kind, name: &str| {
            let identifier = format!("{}/{name}", self.named.policy.identifier());
            Id::new(self.named.account.clone(), kind, &identifier)
                .map_err(|_too_long| invalid_parameter("name", "the key is too long"))
        };
        if state.resource(&self.named.policy).is_none() {
            add(&self.named.policy, owner);
        }
        let policy = &self.named.policy;
        let webservice = &self.named.webservice;
        let (operators, apps) =
            (below(ResourceKind::Group, "operators")?, below(ResourceKind::Group, "apps")?);
        let status = below(ResourceKind::Webservice, "status")?;
        // The authenticator's owner is the owner of its webservice.
        add(webservice, self.owner.as_ref().unwrap_or(policy));
        for resource in [&operators, &apps, &status] {
            add(resource, policy);
        }
        let mut values = Vec::new();
        for (name, value) in &self.variables {
            let variable = below(ResourceKind::Variable, name)?;
            add(&variable, policy);
            let secret = Secret::new(value.as_bytes().to_vec());
            let (sealed, fingerprint) = seal_value(cipher, &variable, &secret)?;
            values.push(Event::SecretVersionAdded {
                fingerprint,
                resource: variable,
                // Placeholder: the log assigns the next version.
                version: Version(1),
                value: Some(sealed),
            });
        }
        let permitted = [
            (webservice, &operators, "read"),
            (webservice, &apps, "read"),
            (webservice, &apps, "authenticate"),
            (&status, &operators, "read"),
        ];
        changes.extend(permitted.map(|(resource, role, privilege)| Event::PermissionAdded {
            key: PermissionKey {
                resource: resource.clone(),
                role: role.clone(),
                privilege: privilege.to_owned(),
            },
            policy: declared(),
        }));
        changes.extend(self.annotations.iter().map(|(name, value)| Event::AnnotationSet {
            resource: webservice.clone(),
            name: name.clone(),
            annotation: Annotation { value: value.clone(), policy: declared() },
        }));
        changes.extend(values);
        let webservice = webservice.clone();
        changes.push(Event::AuthenticatorToggled { webservice, enabled: self.enabled });
        Ok(changes)
    }
}
