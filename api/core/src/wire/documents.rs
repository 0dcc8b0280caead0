//! JSON documents of resources and roles. The key `policy` is missing, never null, if there is no
//! policy; keys of one kind only appear only on documents of that kind.

use std::collections::BTreeMap;
use std::sync::Arc;

use conclave_domain::access::rbac::{self, Subject};
use conclave_domain::model::access_request::{TemporaryKey, TemporaryMembership};
use conclave_domain::model::records::{
    Digest, HostFactoryToken, Membership, MembershipKey, Permission, PermissionKey, PolicyVersion,
};
use conclave_domain::rules::host_factory;
use conclave_domain::state::State;
use conclave_domain::types::id::{Id, ResourceId, ResourceKind, RoleId};
use conclave_domain::types::time::Timestamp;
use schemars::JsonSchema;
use serde::Serialize;
use serde::ser::Serializer;

use super::time;
use crate::ports::Secret;

/// Serializes an id as text.
fn text<S: Serializer>(id: &Id, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(id)
}

/// Serializes an optional id as text.
#[expect(clippy::ref_option, reason = "serde calls it with a reference to the field")]
fn text_if<S: Serializer>(id: &Option<Id>, serializer: S) -> Result<S::Ok, S::Error> {
    match id {
        Some(id) => serializer.collect_str(id),
        None => serializer.serialize_none(),
    }
}

/// Ids as texts.
pub fn ids(ids: &[Id]) -> Vec<String> {
    ids.iter().map(Id::to_string).collect()
}

/// A resource. The available fields depend on its kind.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "Resource")]
pub struct ResourceDocument {
    created_at: String,
    #[serde(serialize_with = "text")]
    #[schemars(with = "String")]
    pub(crate) id: ResourceId,
    #[serde(serialize_with = "text")]
    #[schemars(with = "String")]
    owner: RoleId,
    #[serde(serialize_with = "text_if", skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>")]
    policy: Option<ResourceId>,
    permissions: Vec<PermissionDocument>,
    /// The permissions on the folders above a variable, nearest first. Omitted if there are none. A list has them only
    /// with `inherited=true`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    inherited_permissions: Vec<FolderPermissionDocument>,
    annotations: Vec<AnnotationDocument>,
    #[serde(skip_serializing_if = "Option::is_none")]
    secrets: Option<Vec<SecretDocument>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    policy_versions: Option<Vec<PolicyVersionDocument>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    tokens: Option<Vec<TokenDocument>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    layers: Option<Vec<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    restricted_to: Option<Vec<String>>,
    /// Present and true if the user or host is disabled, whether by an administrator, a policy or LDAP Sync.
    #[serde(skip_serializing_if = "Option::is_none")]
    disabled: Option<bool>,
    /// Present and true if an administrator has disabled it, so that no policy or sync can enable it.
    #[serde(skip_serializing_if = "Option::is_none")]
    disabled_by_administrator: Option<bool>,
    /// The caller's privileges on the resource. Returned only with `details=true`.
    #[serde(skip_serializing_if = "Option::is_none")]
    privileges: Option<Vec<&'static str>>,
    /// The caller's privileges on the policies that contain the resource, by policy ID. Returned for a single
    /// resource with `details=true`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub policy_privileges: Option<BTreeMap<String, Vec<&'static str>>>,
}

#[derive(Serialize, JsonSchema)]
#[schemars(rename = "Permission")]
struct PermissionDocument {
    privilege: String,
    #[serde(serialize_with = "text")]
    #[schemars(with = "String")]
    role: RoleId,
    #[serde(serialize_with = "text_if", skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>")]
    policy: Option<ResourceId>,
}

impl From<(PermissionKey, Permission)> for PermissionDocument {
    fn from((key, row): (PermissionKey, Permission)) -> Self {
        Self { privilege: key.privilege, role: key.role, policy: row.policy }
    }
}

/// A permission that applies to every variable below a folder.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "FolderPermission")]
struct FolderPermissionDocument {
    #[serde(flatten)]
    permission: PermissionDocument,
    /// The ID of the folder.
    #[serde(serialize_with = "text")]
    #[schemars(with = "String")]
    folder: ResourceId,
}

impl From<(PermissionKey, Permission)> for FolderPermissionDocument {
    fn from(row: (PermissionKey, Permission)) -> Self {
        Self { folder: row.0.resource.clone(), permission: row.into() }
    }
}

/// A folder in the form of a resource. It has no owner, and its annotations are always empty.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "FolderResource")]
pub struct FolderDocument {
    #[serde(serialize_with = "text")]
    #[schemars(with = "String")]
    id: ResourceId,
    permissions: Vec<PermissionDocument>,
    /// The permissions on the folders above this one, nearest first. Omitted if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    inherited_permissions: Vec<FolderPermissionDocument>,
    annotations: Vec<AnnotationDocument>,
    /// The caller's privileges on the folder. Returned only with `details=true`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub privileges: Option<Vec<&'static str>>,
    /// The caller's privileges on the policies at or above the folder's path, by policy ID. Returned only with
    /// `details=true`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub policy_privileges: Option<BTreeMap<String, Vec<&'static str>>>,
}

/// The document of a folder, which may be empty.
pub fn folder(state: &State, id: &ResourceId) -> FolderDocument {
    FolderDocument {
        id: id.clone(),
        permissions: permissions(state, id),
        inherited_permissions: inherited_permissions(state, id),
        annotations: Vec::new(),
        privileges: None,
        policy_privileges: None,
    }
}

fn permissions(state: &State, id: &ResourceId) -> Vec<PermissionDocument> {
    state.permissions(id).into_iter().map(Into::into).collect()
}

fn inherited_permissions(state: &State, id: &ResourceId) -> Vec<FolderPermissionDocument> {
    state.inherited_permissions(id).into_iter().map(Into::into).collect()
}

#[derive(Serialize, JsonSchema)]
#[schemars(rename = "Annotation")]
struct AnnotationDocument {
    name: String,
    value: String,
    #[serde(serialize_with = "text_if", skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>")]
    policy: Option<ResourceId>,
}

#[derive(Serialize, JsonSchema)]
#[schemars(rename = "SecretVersion")]
struct SecretDocument {
    version: u32,
    expires_at: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    created_at: Option<String>,
    /// Present and true if the value has been destroyed.
    #[serde(skip_serializing_if = "Option::is_none")]
    destroyed: Option<bool>,
    /// With `details=true`, present and true if the version was deleted through Vault's API and has no readable value.
    #[serde(skip_serializing_if = "Option::is_none")]
    deleted: Option<bool>,
}

/// A host factory token. The token value is returned only to callers who can create or revoke
/// tokens.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "ListedToken")]
struct TokenDocument {
    expiration: String,
    cidr: Vec<String>,
    #[serde(serialize_with = "secret_text", skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>")]
    token: Option<Secret>,
    /// The number of remaining uses. Present only if the token has a use limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    uses_left: Option<u32>,
    #[serde(skip)]
    digest: Digest,
}

#[expect(clippy::ref_option, reason = "serde calls it with a reference to the field")]
fn secret_text<S: Serializer>(secret: &Option<Secret>, serializer: S) -> Result<S::Ok, S::Error> {
    let bytes = secret.as_ref().map_or_default(Secret::expose_secret);
    serializer.serialize_str(std::str::from_utf8(bytes).unwrap_or_default())
}

fn policy_text<S: Serializer>(
    version: &Arc<PolicyVersion>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&version.policy_text)
}

#[derive(Serialize, JsonSchema)]
#[schemars(rename = "PolicyVersion")]
struct PolicyVersionDocument {
    version: u32,
    created_at: String,
    #[serde(serialize_with = "policy_text")]
    #[schemars(with = "String")]
    policy_text: Arc<PolicyVersion>,
    policy_sha256: String,
    finished_at: String,
    client_ip: String,
    #[serde(serialize_with = "text")]
    #[schemars(with = "String")]
    id: ResourceId,
    #[serde(serialize_with = "text")]
    #[schemars(with = "String")]
    role: RoleId,
}

/// The document of a resource; `None` when it does not exist.
///
/// Tokens that have expired at `at` are omitted.
pub fn resource(state: &State, id: &ResourceId, at: Timestamp) -> Option<ResourceDocument> {
    let record = state.resource(id)?;
    let annotations = state.annotations(id).map(|(name, annotation)| AnnotationDocument {
        name: name.to_owned(),
        value: annotation.value.clone(),
        policy: annotation.policy.clone(),
    });
    Some(ResourceDocument {
        created_at: time::with_offset(record.created_at),
        id: id.clone(),
        owner: record.owner.clone(),
        policy: record.policy.clone(),
        permissions: permissions(state, id),
        inherited_permissions: Vec::new(),
        annotations: annotations.collect(),
        secrets: (id.kind() == ResourceKind::Variable).then(|| secrets(state, id)),
        policy_versions: (id.kind() == ResourceKind::Policy).then(|| policy_versions(state, id)),
        tokens: (id.kind() == ResourceKind::HostFactory).then(|| tokens(state, id, at)),
        layers: (id.kind() == ResourceKind::HostFactory)
            .then(|| ids(&host_factory::layers(state, id))),
        restricted_to: id.kind().has_credentials().then(|| restricted_to(state, id)),
        disabled: state.credential(id).and_then(|one| one.is_disabled().then_some(true)),
        disabled_by_administrator: state
            .credential(id)
            .is_some_and(|one| one.disabled)
            .then_some(true),
        privileges: None,
        policy_privileges: None,
    })
}

fn secrets(state: &State, id: &ResourceId) -> Vec<SecretDocument> {
    let versions = state.secret(id).into_iter().flat_map(|secret| secret.versions.iter());
    versions
        .map(|(version, record)| SecretDocument {
            version: version.0,
            expires_at: record.expires_at.map(time::with_offset),
            created_at: None,
            destroyed: record.is_destroyed().then_some(true),
            deleted: None,
        })
        .collect()
}

fn policy_versions(state: &State, id: &ResourceId) -> Vec<PolicyVersionDocument> {
    let document = |(version, record): (&u32, &Arc<PolicyVersion>)| PolicyVersionDocument {
        version: *version,
        created_at: time::with_offset(record.created_at),
        policy_text: Arc::clone(record),
        policy_sha256: record.policy_sha256.clone(),
        finished_at: time::with_offset(record.finished_at),
        client_ip: record.client_ip.clone(),
        id: id.clone(),
        role: record.role.clone(),
    };
    state.policy_versions(id).into_iter().flatten().map(document).collect()
}

/// The tokens of a host factory, by expiry.
fn tokens(state: &State, id: &ResourceId, at: Timestamp) -> Vec<TokenDocument> {
    let live = state.host_factory_tokens(id).filter(|(_, token)| token.expires_at > at);
    let mut live: Vec<_> = live.collect();
    live.sort_by_key(|(digest, token)| (token.expires_at, **digest));
    let document = |(digest, token): (&Digest, &HostFactoryToken)| TokenDocument {
        expiration: time::whole_seconds(token.expires_at),
        cidr: token.cidr.iter().map(ToString::to_string).collect(),
        token: None,
        uses_left: token.uses_left,
        digest: *digest,
    };
    live.into_iter().map(document).collect()
}

impl ResourceDocument {
    /// Adds what Conjur's documents lack: the time and state of each version, and the caller's privileges.
    pub fn add_details(&mut self, state: &State, privileges: Vec<&'static str>) {
        let versions = state.secret(&self.id).into_iter().flat_map(|secret| secret.versions.iter());
        for (document, (_, record)) in self.secrets.iter_mut().flatten().zip(versions) {
            document.created_at = Some(time::with_offset(record.created_at));
            document.deleted = (!record.is_readable() && !record.is_destroyed()).then_some(true);
        }
        self.privileges = Some(privileges);
    }

    /// Adds the permissions on the folders above. They are optional, because a list repeats them for every variable.
    pub fn add_inherited_permissions(&mut self, state: &State) {
        self.inherited_permissions = inherited_permissions(state, &self.id);
    }

    /// Adds the tokens themselves, for callers who may create or revoke them.
    pub fn show_tokens(&mut self, open: impl Fn(&Digest) -> Option<Secret>) {
        for token in self.tokens.iter_mut().flatten() {
            token.token = open(&token.digest);
        }
    }
}

fn restricted_to(state: &State, id: &ResourceId) -> Vec<String> {
    let ranges = state.credential(id).into_iter().flat_map(|credential| &credential.restricted_to);
    ranges.map(ToString::to_string).collect()
}

/// A role membership.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "Membership")]
pub struct MembershipDocument {
    admin_option: bool,
    ownership: bool,
    #[serde(serialize_with = "text")]
    #[schemars(with = "String")]
    role: RoleId,
    #[serde(serialize_with = "text")]
    #[schemars(with = "String")]
    member: RoleId,
    #[serde(serialize_with = "text_if", skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>")]
    policy: Option<ResourceId>,
    /// When a temporary membership expires.
    #[serde(skip_serializing_if = "Option::is_none")]
    expires_at: Option<String>,
    /// The ID of the request of a temporary membership.
    #[serde(skip_serializing_if = "Option::is_none")]
    request: Option<String>,
}

impl MembershipDocument {
    /// The role that is granted.
    pub fn role(&self) -> &RoleId {
        &self.role
    }

    /// The member.
    pub fn member(&self) -> &RoleId {
        &self.member
    }
}

impl From<(TemporaryKey, &TemporaryMembership)> for MembershipDocument {
    fn from((key, membership): (TemporaryKey, &TemporaryMembership)) -> Self {
        Self {
            admin_option: false,
            ownership: false,
            role: key.group,
            member: key.member,
            policy: None,
            expires_at: Some(time::whole_seconds(membership.expires_at)),
            request: Some(membership.request.to_string()),
        }
    }
}

impl From<(MembershipKey, Membership)> for MembershipDocument {
    fn from((key, membership): (MembershipKey, Membership)) -> Self {
        Self {
            admin_option: membership.admin_option,
            ownership: key.ownership,
            role: key.role,
            member: key.member,
            policy: membership.policy,
            expires_at: None,
            request: None,
        }
    }
}

/// A role and its members.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "Role")]
pub struct RoleDocument {
    created_at: String,
    #[serde(serialize_with = "text")]
    #[schemars(with = "String")]
    id: RoleId,
    #[serde(serialize_with = "text_if", skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>")]
    policy: Option<ResourceId>,
    members: Vec<MembershipDocument>,
    /// The role's direct permissions on folders, as far as those are visible to the caller. Omitted if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    folder_permissions: Vec<FolderPermissionDocument>,
}

/// The document of a role; `None` when it does not exist.
pub fn role(state: &State, viewer: Subject<'_>, id: &RoleId) -> Option<RoleDocument> {
    let record = state.role(id)?;
    let on_folders = state.permissions_of_role_on(id, Some(ResourceKind::Folder)).into_iter();
    let on_folders = on_folders.filter(|(key, _)| rbac::is_visible(state, viewer, &key.resource));
    // The time of the role changes with its incarnation.
    let created_at = state.resource(id).map_or(record.created_at, |resource| resource.created_at);
    Some(RoleDocument {
        created_at: time::with_offset(created_at),
        id: id.clone(),
        policy: record.policy.clone(),
        members: members(state, id),
        folder_permissions: on_folders.map(Into::into).collect(),
    })
}

/// The direct members of a role, in order, with the temporary ones last. The state has no row for a role that owns itself, such
/// as the administrator of an account created by the operator, but it is still its own member.
pub fn members(state: &State, id: &RoleId) -> Vec<MembershipDocument> {
    let mut rows = state.members(id);
    if state.resource(id).is_some_and(|record| record.owner == *id) {
        let key = MembershipKey { role: id.clone(), member: id.clone(), ownership: true };
        let at = rows.partition_point(|(before, _)| before.member < key.member);
        rows.insert(at, (key, Membership { admin_option: true, policy: None }));
    }
    let temporary = state.temporary_memberships(id).into_iter().filter(|(key, _)| key.group == *id);
    rows.into_iter().map(Into::into).chain(temporary.map(Into::into)).collect()
}

/// The roles of which a role is a direct member, in order, with the temporary memberships last.
pub fn memberships(state: &State, id: &RoleId) -> Vec<MembershipDocument> {
    let temporary =
        state.temporary_memberships(id).into_iter().filter(|(key, _)| key.member == *id);
    state.memberships(id).into_iter().map(Into::into).chain(temporary.map(Into::into)).collect()
}

/// One record in a dry run. Responses have the fields in alphabetical order.
#[derive(Serialize)]
pub struct DryRunDocument {
    annotations: std::collections::BTreeMap<String, String>,
    id: String,
    identifier: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    members: Option<Vec<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    memberships: Option<Vec<String>>,
    owner: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    permissions: Option<IdsByPrivilege>,
    #[serde(skip_serializing_if = "Option::is_none")]
    permitted: Option<IdsByPrivilege>,
    #[serde(skip_serializing_if = "Option::is_none")]
    policy: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    restricted_to: Option<Vec<String>>,
    r#type: &'static str,
}

/// Sorted ids by privilege.
type IdsByPrivilege = std::collections::BTreeMap<String, std::collections::BTreeSet<String>>;

/// A record in a dry run that the caller may not see.
#[derive(Serialize)]
pub struct RedactedDocument {
    identifier: String,
    r#type: &'static str,
}

/// A record in a dry run.
#[derive(Serialize)]
#[serde(untagged)]
pub enum DryRunItem {
    /// The caller may see it.
    Visible(Box<DryRunDocument>),
    /// The caller may not see it.
    Redacted(RedactedDocument),
}

/// The dry run's item for a record; `sees` tells which ids the caller may see.
pub fn dry_run_item(
    state: &State,
    id: &ResourceId,
    is_visible: &dyn Fn(&ResourceId) -> bool,
) -> Option<DryRunItem> {
    let record = state.resource(id)?;
    let kind = id.kind().as_str();
    let hidden = |id: &Id| format!("{}:{}:[REDACTED]", id.account(), id.kind());
    let name = |id: &Id| if is_visible(id) { id.to_string() } else { hidden(id) };
    if !is_visible(id) {
        return Some(DryRunItem::Redacted(RedactedDocument {
            identifier: hidden(id),
            r#type: kind,
        }));
    }
    let is_role = id.kind().is_role();
    let names = |ids: Vec<RoleId>| {
        let mut names: Vec<String> = ids.iter().map(name).collect();
        names.sort_unstable();
        names.dedup();
        names
    };
    let mut grouped = IdsByPrivilege::new();
    if is_role {
        for (key, _) in state.permissions_of_role(id) {
            grouped.entry(key.privilege).or_default().insert(name(&key.resource));
        }
    } else {
        for (key, _) in state.permissions(id) {
            grouped.entry(key.privilege).or_default().insert(name(&key.role));
        }
    }
    let (permissions, permitted) =
        if is_role { (Some(grouped), None) } else { (None, Some(grouped)) };
    let members = || {
        names(
            members(state, id)
                .into_iter()
                .filter(|row| row.request.is_none())
                .map(|row| row.member)
                .collect(),
        )
    };
    let memberships =
        || names(state.memberships(id).into_iter().map(|(key, _)| key.role).collect());
    Some(DryRunItem::Visible(Box::new(DryRunDocument {
        identifier: id.to_string(),
        id: id.identifier().to_owned(),
        r#type: kind,
        owner: name(&record.owner),
        policy: record.policy.as_ref().map(name),
        permissions,
        permitted,
        annotations: state
            .annotations(id)
            .map(|(name, annotation)| (name.to_owned(), annotation.value.clone()))
            .collect(),
        members: is_role.then(members),
        memberships: is_role.then(memberships),
        restricted_to: is_role.then(|| restricted_to(state, id)),
    })))
}
