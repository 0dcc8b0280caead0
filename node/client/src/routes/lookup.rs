//! Looks up the metadata that commands need to plan a change, verify it, or explain a failure.

use conclave_common::exit::{Exit, Failure};
use conclave_domain::types::id::{Id, ResourceKind};
use reqwest::{Method, StatusCode};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use zeroize::Zeroizing;

use crate::api::{Caller, ClientRequest, escape_segment, parse_response};
use crate::args::ids::{self, FullId};
use crate::session::Session;
use crate::terminal::output::{shell_word, with_hint};

/// The metadata of a resource.
#[derive(Deserialize)]
pub(crate) struct Resource {
    /// The policy that declared it.
    pub(crate) policy: Option<Id>,
    pub(crate) permissions: Vec<Permission>,
    #[serde(default)]
    secrets: Vec<SecretVersion>,
    /// The caller's own privileges.
    #[serde(default)]
    pub(crate) privileges: Vec<String>,
}

/// A privilege that was granted directly to a role.
#[derive(Deserialize)]
pub(crate) struct Permission {
    pub(crate) privilege: String,
    pub(crate) role: Id,
    /// The policy that declared it.
    pub(crate) policy: Option<Id>,
}

#[derive(Deserialize)]
pub(crate) struct SecretVersion {
    pub(crate) version: u32,
    pub(crate) created_at: Option<String>,
    #[serde(default)]
    pub(crate) destroyed: bool,
    /// Whether it was deleted through Vault's API.
    #[serde(default)]
    pub(crate) deleted: bool,
}

impl Resource {
    /// The oldest and the current version of a variable that has a value.
    pub(crate) fn versions(&self) -> Option<(u32, u32)> {
        let versions = self.secrets.iter().map(|secret| secret.version);
        versions.clone().min().zip(versions.max())
    }
}

/// `None` if the resource does not exist or is not visible.
pub(crate) async fn resource(session: &Session, id: &Id) -> Result<Option<Resource>, Failure> {
    details(session, id).await
}

/// As [`resource`], for a caller that needs other fields.
pub(crate) async fn details<T: DeserializeOwned>(
    session: &Session,
    id: &Id,
) -> Result<Option<T>, Failure> {
    find(session, optional(Method::GET, &FullId::from(id)).query("details", "true")).await
}

/// Whether the resource exists and is visible.
pub(crate) async fn is_visible(session: &Session, id: &Id) -> Result<bool, Failure> {
    exists(session, &FullId::from(id)).await
}

/// As [`is_visible`], for an ID that may be invalid.
pub(crate) async fn exists(session: &Session, id: &FullId) -> Result<bool, Failure> {
    let request = optional(Method::HEAD, id);
    let response = session.api.send(Caller::Token(&session.token), request).await?;
    if is_missing(response.status) { Ok(false) } else { response.success().map(|_| true) }
}

/// Whether the variable is visible and has a value.
pub(crate) async fn has_value(session: &Session, id: &Id) -> Result<bool, Failure> {
    Ok(resource(session, id).await?.is_some_and(|variable| variable.versions().is_some()))
}

/// The first variable at any depth in a folder that is visible to `role`, or else to the caller.
pub(crate) async fn first_variable(
    session: &Session,
    folder: &Id,
    role: Option<&Id>,
) -> Result<Option<Id>, Failure> {
    #[derive(Deserialize)]
    struct Listed {
        id: Id,
    }
    let path = format!("/resources/{}/variable", escape_segment(folder.account().as_str()));
    let request = ClientRequest::new(Method::GET, path)
        .query("under", folder.path())
        .query("limit", "1")
        .query_opt("acting_as", role);
    let listed: Option<Vec<Listed>> = find(session, request).await?;
    Ok(listed.into_iter().flatten().next().map(|variable| variable.id))
}

/// A request for a resource that is not audited as a failure if the resource is missing.
fn optional(method: Method, id: &FullId) -> ClientRequest {
    ClientRequest::new(method, format!("/resources/{}", id.path()))
        .header("x-conclave-if-missing", "empty")
}

/// Release 0.1.0 responds to an [`optional`] request with 404.
fn is_missing(status: StatusCode) -> bool {
    matches!(status, StatusCode::NO_CONTENT | StatusCode::NOT_FOUND)
}

/// Resolves the ID of an existing record. Text that looks like a full ID is taken literally if only the literal
/// record exists.
pub(crate) async fn resolve(
    session: &Session,
    kind: ResourceKind,
    text: &str,
) -> Result<Id, Failure> {
    let literal = ids::literal(session.api.account(), kind, text)?;
    let Ok(full) = ids::of_kind(session.api.account(), kind, text) else { return Ok(literal) };
    let is_literal = full == literal
        || (!is_visible(session, &full).await? && is_visible(session, &literal).await?);
    Ok(if is_literal { literal } else { full })
}

/// The name of a host that may be given by its login, `host/NAME`. If a host has that very name, it is meant.
pub(crate) async fn host_name(text: &str) -> Result<&str, Failure> {
    let Some(name) = text.strip_prefix("host/") else { return Ok(text) };
    let session = Session::open().await?;
    let literal = ids::literal(session.api.account(), ResourceKind::Host, text)?;
    Ok(if is_visible(&session, &literal).await? { text } else { name })
}

/// Resolves a role. A name without a kind stands for the one visible user, application, group or layer that has it.
pub(crate) async fn role(session: &Session, text: &str) -> Result<Id, Failure> {
    use ResourceKind::{Group, Host, Layer, User};
    let account = session.api.account();
    let failure = match ids::role(account, None, text) {
        Err(failure) if !text.contains(':') => failure,
        result => return result,
    };
    let mut found = Vec::new();
    for kind in [User, Host, Group, Layer] {
        let Ok(id) = ids::literal(account, kind, text) else { return Err(failure) };
        if is_visible(session, &id).await? {
            found.push(id);
        }
    }
    let message = match found.as_slice() {
        [id] => return Ok(id.clone()),
        [] => format!(
            "no user, application or group named {text:?} is visible to you; check the name with \
             `conclave user list`, `conclave app list` or `conclave group list`, or specify KIND:ID \
             for a role that you cannot see"
        ),
        several => {
            let names: Vec<_> = several.iter().map(|id| shell_word(&ids::short(id))).collect();
            format!("{text:?} is the name of several roles; specify {}", names.join(" or "))
        }
    };
    Err(Failure::new(Exit::Usage, message))
}

/// Fetches a value. The server has one error for a missing variable, value and version, so this adds which it is.
pub(crate) async fn value(
    session: &Session,
    id: &Id,
    version: Option<u32>,
) -> Result<Zeroizing<Vec<u8>>, Failure> {
    let failure = match session.api.secret(&session.token, id.identifier(), version).await {
        Err(failure) if failure.exit == Exit::NotFound => failure,
        Err(failure) if failure.exit == Exit::Forbidden => {
            return Err(with_hint(
                &failure,
                format!("Fetching the value requires the execute privilege on {id}."),
            ));
        }
        result => return result,
    };
    let Ok(variable) = resource(session, id).await else { return Err(failure) };
    let mut versions = variable.iter().flat_map(|variable| &variable.secrets);
    let requested = versions.rfind(|one| version.is_none_or(|version| version == one.version));
    if let Some(SecretVersion { version, destroyed: true, .. }) = requested {
        return Err(with_hint(&failure, format!("Version {version} was destroyed.")));
    }
    // The server lists a deleted version, but withholds its value.
    if let Some(SecretVersion { version, .. }) = requested {
        let hint = format!(
            "Version {version} exists, but its value has been deleted or its key removed. If `vault kv \
             metadata get` shows the secret's version as deleted but not destroyed, you can restore \
             it with `vault kv undelete`."
        );
        return Err(with_hint(&failure, hint));
    }
    let hint = match (variable.as_ref().map(Resource::versions), version) {
        (None, _) if id.identifier().starts_with('/') => {
            "Specify the ID without the leading slash.".to_owned()
        }
        (None, _) => "The secret does not exist, or you have no privileges on it. Check the ID \
                      with `conclave secret list`."
            .to_owned(),
        (Some(None), _) => format!(
            "The secret exists but has no value. Set one with `conclave secret set {}`. \
             If it was deleted and declared again, use `conclave undo` instead to restore its values.",
            shell_word(id.identifier())
        ),
        (Some(Some((oldest, current))), Some(version)) => {
            let message = format!(
                "Version {version} of {id} is not available. The oldest version is {oldest}, and \
                 the current version is {current}."
            );
            return Err(Failure::new(Exit::NotFound, message));
        }
        (Some(Some(_)), None) => return Err(failure),
    };
    Err(with_hint(&failure, hint))
}

/// The document that a request returns; `None` if the resource is missing.
pub(crate) async fn find<T: DeserializeOwned>(
    session: &Session,
    request: ClientRequest,
) -> Result<Option<T>, Failure> {
    let response = session.api.send(Caller::Token(&session.token), request).await?;
    if is_missing(response.status) {
        return Ok(None);
    }
    parse_response(&response.success()?).map(Some)
}

/// The path of a record below a route such as `roles`.
pub(crate) fn path(route: &str, id: &Id) -> String {
    format!("/{route}/{}", FullId::from(id).path())
}

/// The server does not reveal whether a record is missing or hidden.
pub(crate) fn not_found(id: &Id) -> Failure {
    let (problem, kind) = if id.kind() == ResourceKind::Folder {
        (format!("the folder {} is not visible to you", ids::short(id)), ResourceKind::Variable)
    } else {
        (format!("{id} does not exist, or you have no privileges on it"), id.kind())
    };
    let list = if kind == ResourceKind::Variable {
        "secret list".to_owned()
    } else {
        format!("list -k {kind}")
    };
    Failure::new(Exit::NotFound, format!("{problem}; check the ID with `conclave {list}`"))
}
