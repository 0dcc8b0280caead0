//! Turns statements into the desired rows: makes ids absolute, adds default owners, flattens nested
//! policies and sorts records so that owners come first. Does not use the state.

use std::collections::hash_map::Entry;
use std::collections::{HashMap, HashSet};

use conclave_domain::access::folder;
use conclave_domain::access::rbac::admin_role;
use conclave_domain::model::records::{MembershipKey, PermissionKey};
use conclave_domain::types::id::{AccountName, Id, ResourceId, ResourceKind, RoleId};
use conclave_domain::types::text::SourceLocation;
use ipnet::IpNet;

use super::error::{ParseRejection, PolicyError, ResolveRejection};
use super::limits;
use super::load::API_KEY_ANNOTATION;
use super::statement::{GrantMember, RecordStatement, Reference, Statement};
use super::yaml::{YamlNodeId, reject};

/// A record that the text declares.
#[derive(Debug)]
pub(super) struct DesiredRecord {
    /// Its id.
    pub(super) id: Id,
    /// Where it is declared.
    pub(super) location: SourceLocation,
    /// Its owner.
    pub(super) owner: RoleId,
    /// Where the owner is given, or else the location of the record.
    pub(super) owner_location: SourceLocation,
    /// Annotations by name.
    pub(super) annotations: Vec<(String, String)>,
    /// Whether the annotation `dynamic/ttl` is an integer rather than a string.
    pub(super) ttl_is_number: bool,
    /// Addresses from which the role may authenticate.
    pub(super) restricted_to: Vec<IpNet>,
    /// The value of a public key.
    pub(super) value: Option<String>,
    /// Layers of a host factory, all of which must exist.
    layers: Vec<(RoleId, SourceLocation)>,
    /// Whether a host factory has any layers.
    pub(super) has_layers: bool,
    /// Whether it is declared in a policy other than root.
    pub(super) is_nested: bool,
}

impl DesiredRecord {
    /// Whether it sets `restricted_to` of the built-in `admin`, which owns itself.
    pub(super) fn restricts_admin(&self) -> bool {
        !self.restricted_to.is_empty()
            && self.owner == self.id
            && self.id == admin_role(self.id.account())
    }

    /// Whether it may own itself, as a policy can in Conjur, and not merely has the ID of its default owner.
    fn owns_itself(&self) -> bool {
        self.restricts_admin()
            || (self.id.kind() == ResourceKind::Policy
                && self.owner == self.id
                && self.owner_location != self.location)
    }

    /// The value of an annotation.
    pub(super) fn annotation(&self, name: &str) -> Option<&str> {
        self.annotations.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
    }

    /// Whether the record has the annotation `authn/api-key: true`.
    pub(super) fn requests_api_key(&self) -> bool {
        self.annotation(API_KEY_ANNOTATION) == Some("true")
    }
}

/// A membership that the text declares.
#[derive(Debug)]
pub(super) struct DesiredGrant {
    /// The row.
    pub(super) key: MembershipKey,
    /// Its admin option.
    pub(super) admin_option: bool,
    /// Where the role is named.
    pub(super) role_location: SourceLocation,
    /// Where the member is named.
    pub(super) member_location: SourceLocation,
}

/// A permission that the text declares.
#[derive(Debug)]
pub(super) struct DesiredPermit {
    /// The row.
    pub(super) key: PermissionKey,
    /// Where the resource is named.
    pub(super) resource_location: SourceLocation,
    /// Where the role is named.
    pub(super) role_location: SourceLocation,
}

/// A deletion in the text.
#[derive(Debug)]
pub(super) enum Deletion {
    /// A record, with everything that depends on it.
    Record(Id),
    /// One membership.
    Membership(MembershipKey),
    /// One permission.
    Permission(PermissionKey),
}

/// Everything that the text declares and deletes.
#[derive(Debug, Default)]
pub(super) struct DesiredState {
    /// Records, owners first.
    pub(super) records: Vec<DesiredRecord>,
    /// Index in `records`, by id.
    pub(super) by_id: HashMap<Id, usize>,
    /// Memberships, each once.
    pub(super) grants: Vec<DesiredGrant>,
    /// Permissions, each once.
    pub(super) permits: Vec<DesiredPermit>,
    /// Those of the permissions that are on folders.
    pub(super) folder_permits: HashSet<PermissionKey>,
    /// Deletions in the order of the text.
    pub(super) deletions: Vec<Deletion>,
}

impl DesiredState {
    /// The declaration of a record.
    pub(super) fn record(&self, id: &Id) -> Option<&DesiredRecord> {
        self.by_id.get(id).map(|&index| &self.records[index])
    }
}

/// Resolves the statements of a text loaded into `policy`, whose owner is `owner`.
pub(super) fn resolve(
    statements: Vec<Statement>,
    policy: &ResourceId,
    owner: &RoleId,
    shared_nodes: bool,
) -> Result<DesiredState, PolicyError> {
    let mut resolver = Resolver {
        account: policy.account(),
        desired: DesiredState::default(),
        declared_at: HashMap::new(),
        resolved_nodes: shared_nodes.then(HashMap::new),
        grants: HashMap::new(),
        permits: HashMap::new(),
        row_count: 0,
        byte_count: 0,
    };
    let scope = if policy.identifier() == "root" {
        Scope { namespace: None, owner: owner.clone() }
    } else {
        Scope { namespace: Some(policy.identifier().to_owned()), owner: policy.clone() }
    };
    resolver.statements(statements, &scope)?;
    let mut desired = resolver.desired;
    sort_by_dependency(&mut desired)?;
    Ok(desired)
}

/// The enclosing policy of a statement.
struct Scope {
    /// Its path; `None` at the top level of the root policy.
    namespace: Option<String>,
    /// The default owner.
    owner: RoleId,
}

/// Where a reference may point to.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ReferenceScope {
    /// Below the enclosing policy; never absolute. For records that the policy changes.
    InsidePolicy,
    /// Anywhere, with an absolute or relative id. For roles that get permissions.
    Anywhere,
}

struct Resolver<'a> {
    account: &'a AccountName,
    desired: DesiredState,
    /// The node that declared each record, to distinguish an alias from a duplicate.
    declared_at: HashMap<Id, YamlNodeId>,
    /// Resolved ids by node, so that an alias means the same as its anchor. `None` if the text has
    /// no aliases.
    resolved_nodes: Option<HashMap<YamlNodeId, (Id, ReferenceScope)>>,
    grants: HashMap<MembershipKey, usize>,
    permits: HashMap<PermissionKey, usize>,
    row_count: usize,
    byte_count: usize,
}

impl Resolver<'_> {
    fn count(&mut self, location: SourceLocation) -> Result<(), PolicyError> {
        self.count_all(1, location)
    }

    /// Counts rows before they are created, so that a short text that multiplies lists is rejected
    /// early.
    fn count_all(&mut self, rows: usize, location: SourceLocation) -> Result<(), PolicyError> {
        self.row_count = self.row_count.saturating_add(rows);
        if self.row_count > limits::ROWS_MAX {
            return Err(reject(ParseRejection::TooManyRows, location));
        }
        Ok(())
    }

    /// Counts texts that are copied into an id or a row.
    fn count_bytes(&mut self, texts: &[&str], location: SourceLocation) -> Result<(), PolicyError> {
        self.byte_count += texts.iter().map(|text| text.len()).sum::<usize>();
        if self.byte_count > limits::RESOLVED_BYTES_MAX {
            return Err(reject(ParseRejection::RowsTooLarge, location));
        }
        Ok(())
    }

    fn membership_key(
        &mut self,
        role: &RoleId,
        member: &RoleId,
        location: SourceLocation,
    ) -> Result<MembershipKey, PolicyError> {
        self.count_bytes(&[role.identifier(), member.identifier()], location)?;
        Ok(MembershipKey { role: role.clone(), member: member.clone(), ownership: false })
    }

    fn permission_key(
        &mut self,
        resource: &ResourceId,
        role: &RoleId,
        privilege: &str,
        location: SourceLocation,
    ) -> Result<PermissionKey, PolicyError> {
        self.count_bytes(&[resource.identifier(), role.identifier(), privilege], location)?;
        let (resource, role) = (resource.clone(), role.clone());
        Ok(PermissionKey { resource, role, privilege: privilege.to_owned() })
    }

    /// Counts the rows of a product of lists; the last list gives the location.
    fn count_product(
        &mut self,
        lengths: &[usize],
        last: &[(Id, SourceLocation)],
    ) -> Result<(), PolicyError> {
        let Some((_, location)) = last.first() else { return Ok(()) };
        let rows = lengths.iter().fold(last.len(), |rows, length| rows.saturating_mul(*length));
        self.count_all(rows, *location)
    }

    fn statements(&mut self, statements: Vec<Statement>, scope: &Scope) -> Result<(), PolicyError> {
        for statement in statements {
            match statement {
                Statement::Record(record) => self.record(*record, scope)?,
                Statement::Grant { roles, members } => self.grant(&roles, &members, scope)?,
                Statement::Permit { roles, privileges, resources } => {
                    self.permit(&roles, &privileges, &resources, scope)?;
                }
                Statement::Revoke { roles, members } => {
                    let members = self.ids(&members, scope, ReferenceScope::Anywhere)?;
                    let roles = self.ids(&roles, scope, ReferenceScope::InsidePolicy)?;
                    self.count_product(&[members.len()], &roles)?;
                    for (role, location) in roles {
                        for (member, _) in &members {
                            let key = self.membership_key(&role, member, location)?;
                            self.desired.deletions.push(Deletion::Membership(key));
                        }
                    }
                }
                Statement::Deny { roles, privileges, resources } => {
                    let roles = self.ids(&roles, scope, ReferenceScope::Anywhere)?;
                    let resources = self.ids(&resources, scope, ReferenceScope::InsidePolicy)?;
                    self.count_product(&[privileges.len(), roles.len()], &resources)?;
                    for (resource, location) in resources {
                        for privilege in &privileges {
                            for (role, _) in &roles {
                                let key =
                                    self.permission_key(&resource, role, privilege, location)?;
                                self.desired.deletions.push(Deletion::Permission(key));
                            }
                        }
                    }
                }
                Statement::Delete { record } => {
                    let id = self.id(&record, scope, ReferenceScope::InsidePolicy)?;
                    self.count(record.location)?;
                    self.desired.deletions.push(Deletion::Record(id));
                }
                Statement::BareScalar(text) => {
                    let rejection = ResolveRejection::NotARecord(text);
                    return Err(PolicyError::Resolve { rejection, location: None });
                }
            }
        }
        Ok(())
    }

    fn record(&mut self, record: RecordStatement, scope: &Scope) -> Result<(), PolicyError> {
        let location = record.name.location;
        let id = self.id(&record.name, scope, ReferenceScope::InsidePolicy)?;
        let path = if id.kind() == ResourceKind::User {
            Self::path(&record.name, scope, ReferenceScope::InsidePolicy)?
        } else {
            id.identifier().to_owned()
        };
        match self.declared_at.entry(id.clone()) {
            Entry::Occupied(first)
                if *first.get() == record.name.node && self.resolved_nodes.is_some() =>
            {
                // An alias of a declaration that is already resolved.
                return Ok(());
            }
            Entry::Occupied(_) => {
                let rejection = ResolveRejection::Duplicate(describe(&id));
                return Err(PolicyError::Resolve { rejection, location: Some(location) });
            }
            Entry::Vacant(vacant) => {
                vacant.insert(record.name.node);
            }
        }
        let (owner, owner_location) = match &record.owner {
            Some(name) => (self.id(name, scope, ReferenceScope::Anywhere)?, name.location),
            None => (scope.owner.clone(), location),
        };
        let mut annotations = record.annotations;
        for (_, value) in &mut annotations {
            if value.split('/').any(|segment| segment == "..") {
                self.count_bytes(&[&path], location)?;
                *value = normalize_path(&format!("{path}/{value}"), location)?;
            }
        }
        let layers = self.layers(&record.layers, scope)?;
        self.count_all(layers.len(), location)?;
        for (layer, layer_location) in &layers {
            let key = self.membership_key(layer, &id, *layer_location)?;
            self.add_grant(key, false, *layer_location, location);
        }
        self.add_record(DesiredRecord {
            id: id.clone(),
            location,
            owner: owner.clone(),
            owner_location,
            annotations,
            ttl_is_number: record.ttl_is_number,
            restricted_to: record.restricted_to,
            value: None,
            has_layers: !layers.is_empty(),
            layers,
            is_nested: scope.namespace.is_some(),
        })?;
        for (name, key) in record.public_keys {
            let identifier = format!("user/{}/{name}", id.identifier());
            self.count_bytes(&[&identifier], location)?;
            let id = self.new_id(ResourceKind::PublicKey, &identifier, location)?;
            if self.desired.by_id.contains_key(&id) {
                let rejection = ResolveRejection::Duplicate(describe(&id));
                return Err(PolicyError::Resolve { rejection, location: Some(location) });
            }
            self.add_record(DesiredRecord {
                id,
                location,
                owner: owner.clone(),
                owner_location,
                annotations: Vec::new(),
                ttl_is_number: false,
                restricted_to: Vec::new(),
                value: Some(key),
                layers: Vec::new(),
                has_layers: false,
                is_nested: scope.namespace.is_some(),
            })?;
        }
        if !record.body.is_empty() {
            let inner = Scope { namespace: Some(path), owner: id };
            self.statements(record.body, &inner)?;
        }
        Ok(())
    }

    /// The layers of a host factory. As in Conjur, a path with `..` is looked up as it is written, and never found.
    fn layers(
        &mut self,
        names: &[Reference],
        scope: &Scope,
    ) -> Result<Vec<(Id, SourceLocation)>, PolicyError> {
        match self.ids(names, scope, ReferenceScope::InsidePolicy) {
            Err(PolicyError::Resolve {
                rejection: ResolveRejection::InvalidRelative(path),
                location: Some(location),
            }) => {
                let id = self.new_id(ResourceKind::Layer, &path, location)?;
                Err(PolicyError::NotFound { id, location: Some(location) })
            }
            layers => layers,
        }
    }

    fn add_record(&mut self, record: DesiredRecord) -> Result<(), PolicyError> {
        self.count(record.location)?;
        self.desired.by_id.insert(record.id.clone(), self.desired.records.len());
        self.desired.records.push(record);
        Ok(())
    }

    fn grant(
        &mut self,
        roles: &[Reference],
        members: &[GrantMember],
        scope: &Scope,
    ) -> Result<(), PolicyError> {
        let roles = self.ids(roles, scope, ReferenceScope::InsidePolicy)?;
        self.count_product(&[members.len()], &roles)?;
        for member in members {
            let member_id = self.id(&member.role, scope, ReferenceScope::Anywhere)?;
            for (role, role_location) in &roles {
                let key = self.membership_key(role, &member_id, *role_location)?;
                self.add_grant(key, member.admin, *role_location, member.role.location);
            }
        }
        Ok(())
    }

    fn add_grant(
        &mut self,
        key: MembershipKey,
        admin_option: bool,
        role_location: SourceLocation,
        member_location: SourceLocation,
    ) {
        if let Entry::Vacant(vacant) = self.grants.entry(key.clone()) {
            vacant.insert(self.desired.grants.len());
            self.desired.grants.push(DesiredGrant {
                key,
                admin_option,
                role_location,
                member_location,
            });
        }
    }

    fn permit(
        &mut self,
        roles: &[Reference],
        privileges: &[String],
        resources: &[Reference],
        scope: &Scope,
    ) -> Result<(), PolicyError> {
        let roles = self.ids(roles, scope, ReferenceScope::Anywhere)?;
        let resources = self.ids(resources, scope, ReferenceScope::InsidePolicy)?;
        self.count_product(&[privileges.len(), roles.len()], &resources)?;
        for (resource, resource_location) in resources {
            for privilege in privileges {
                for (role, role_location) in &roles {
                    let key = self.permission_key(&resource, role, privilege, resource_location)?;
                    if let Entry::Vacant(vacant) = self.permits.entry(key.clone()) {
                        vacant.insert(self.desired.permits.len());
                        if resource.kind() == ResourceKind::Folder {
                            self.desired.folder_permits.insert(key.clone());
                        }
                        let role_location = *role_location;
                        self.desired.permits.push(DesiredPermit {
                            key,
                            resource_location,
                            role_location,
                        });
                    }
                }
            }
        }
        Ok(())
    }

    fn ids(
        &mut self,
        names: &[Reference],
        scope: &Scope,
        reach: ReferenceScope,
    ) -> Result<Vec<(Id, SourceLocation)>, PolicyError> {
        names.iter().map(|name| Ok((self.id(name, scope, reach)?, name.location))).collect()
    }

    /// The full id of a name.
    fn id(
        &mut self,
        name: &Reference,
        scope: &Scope,
        reach: ReferenceScope,
    ) -> Result<Id, PolicyError> {
        // An alias must not bring an id from outside the policy to a place where it is not allowed.
        match self.resolved_nodes.as_ref().and_then(|nodes| nodes.get(&name.node)) {
            Some((id, resolved_reach))
                if reach == ReferenceScope::Anywhere
                    || *resolved_reach == ReferenceScope::InsidePolicy =>
            {
                return Ok(id.clone());
            }
            Some(_) | None => {}
        }
        let path = Self::path(name, scope, reach)?;
        self.count_bytes(&[&path], name.location)?;
        let account = match &name.account {
            None => self.account.clone(),
            Some(text) if text == self.account.as_str() => self.account.clone(),
            Some(text) => {
                let thing = || format!("{} '{path}'", kind_label(name.kind));
                // A policy can change only its own account, but give permissions to roles of
                // others.
                let account = match reach {
                    ReferenceScope::Anywhere => AccountName::new(text).ok(),
                    ReferenceScope::InsidePolicy => None,
                };
                account.ok_or_else(|| PolicyError::Resolve {
                    rejection: ResolveRejection::IllegalAccount {
                        account: text.clone(),
                        thing: thing(),
                    },
                    location: Some(name.location),
                })?
            }
        };
        let identifier = if name.kind == ResourceKind::User {
            user_login(&path)
        } else if name.kind == ResourceKind::PublicKey {
            public_key_identifier(&path)
        } else {
            path.clone()
        };
        let id = if name.kind == ResourceKind::Folder {
            folder::parse(&account, &identifier).map_err(ResolveRejection::InvalidFolder)
        } else {
            Id::new(account, name.kind, &identifier).map_err(|error| ResolveRejection::InvalidId {
                thing: format!("{} '{}'", kind_label(name.kind), truncated(&identifier)),
                reason: error.to_string(),
            })
        };
        let location = Some(name.location);
        let id = id.map_err(|rejection| PolicyError::Resolve { rejection, location })?;
        if let Some(nodes) = &mut self.resolved_nodes {
            nodes.insert(name.node, (id.clone(), reach));
        }
        Ok(id)
    }

    fn new_id(
        &self,
        kind: ResourceKind,
        identifier: &str,
        location: SourceLocation,
    ) -> Result<Id, PolicyError> {
        Id::new(self.account.clone(), kind, identifier).map_err(|error| PolicyError::Resolve {
            rejection: ResolveRejection::InvalidId {
                thing: format!("{} '{}'", kind_label(kind), truncated(identifier)),
                reason: error.to_string(),
            },
            location: Some(location),
        })
    }

    /// The absolute path of a reference, without a leading `/`. For users this is not yet the
    /// login.
    fn path(name: &Reference, scope: &Scope, reach: ReferenceScope) -> Result<String, PolicyError> {
        let refuse = |rejection| PolicyError::Resolve { rejection, location: Some(name.location) };
        // A folder whose name is a space must not turn into the folder of the whole policy.
        let is_folder = name.kind == ResourceKind::Folder;
        let written = if is_folder { name.id.as_str() } else { name.id.trim() };
        let path = if written.is_empty() {
            match &scope.namespace {
                Some(namespace) => namespace.clone(),
                None if is_folder => return Err(refuse(ResolveRejection::FolderOfAccount)),
                None => return Err(refuse(ResolveRejection::BlankId(name.kind.as_str()))),
            }
        } else if name.id.starts_with('/') {
            if reach == ReferenceScope::InsidePolicy {
                return Err(refuse(ResolveRejection::IllegalAbsolute(name.id.clone())));
            }
            name.id.clone()
        } else {
            match &scope.namespace {
                Some(namespace) => format!("{namespace}/{}", name.id),
                None => name.id.clone(),
            }
        };
        match reach {
            ReferenceScope::Anywhere => normalize_path(&path, name.location),
            ReferenceScope::InsidePolicy if path.split('/').any(|segment| segment == "..") => {
                Err(refuse(ResolveRejection::InvalidRelative(path)))
            }
            ReferenceScope::InsidePolicy => Ok(path),
        }
    }
}

/// Strips a leading `/` and resolves each `..`.
fn normalize_path(path: &str, location: SourceLocation) -> Result<String, PolicyError> {
    let path = path.strip_prefix('/').unwrap_or(path);
    let invalid = || PolicyError::Resolve {
        rejection: ResolveRejection::InvalidRelative(path.to_owned()),
        location: Some(location),
    };
    let mut segments = Vec::new();
    for segment in path.trim_end_matches('/').split('/') {
        if segment == ".." {
            segments.pop().ok_or_else(invalid)?;
        } else {
            segments.push(segment);
        }
    }
    if segments.is_empty() || segments == [""] { Err(invalid()) } else { Ok(segments.join("/")) }
}

/// Converts a user's path to a login: `a/b/alice` becomes `alice@a-b`.
fn user_login(path: &str) -> String {
    match path.trim_end_matches('/').rsplit_once('/') {
        None => path.to_owned(),
        Some((policy, name)) => format!("{name}@{}", policy.replace('/', "-")),
    }
}

/// Converts the path of a user's public key: `a/b/user/alice/laptop` becomes
/// `user/alice@a-b/laptop`.
fn public_key_identifier(path: &str) -> String {
    let parts: Vec<&str> = path.rsplitn(4, '/').collect();
    if let [name, login, "user", policy] = parts[..] {
        format!("user/{}/{name}", user_login(&format!("{policy}/{login}")))
    } else {
        path.to_owned()
    }
}

fn truncated(text: &str) -> String {
    text.chars().take(60).flat_map(char::escape_debug).collect()
}

fn kind_label(kind: ResourceKind) -> String {
    kind.as_str().replace('_', " ")
}

/// An id for error messages: `user 'alice'`.
fn describe(id: &Id) -> String {
    format!("{} '{}'", kind_label(id.kind()), id.identifier())
}

/// Sorts records topologically, so that owners and layers come first. Otherwise keeps their order.
fn sort_by_dependency(desired: &mut DesiredState) -> Result<(), PolicyError> {
    #[derive(Clone, Copy, PartialEq, Eq)]
    enum VisitState {
        Unvisited,
        InProgress,
        Done,
    }
    let records = &desired.records;
    let mut marks = vec![VisitState::Unvisited; records.len()];
    let mut order = Vec::with_capacity(records.len());
    // The current path, with the number of followed references for each record. Not recursive,
    // because a chain of owners can be as long as the text.
    let mut path: Vec<(usize, usize)> = Vec::new();
    for start in 0..records.len() {
        if marks[start] == VisitState::Unvisited {
            marks[start] = VisitState::InProgress;
            path.push((start, 0));
        }
        while let Some((index, followed)) = path.last_mut() {
            let record = &records[*index];
            let reference = match *followed {
                0 if record.owns_itself() => {
                    *followed += 1;
                    continue;
                }
                0 => Some(&record.owner),
                n => record.layers.get(n - 1).map(|(layer, _)| layer),
            };
            let Some(reference) = reference else {
                marks[*index] = VisitState::Done;
                order.push(*index);
                path.pop();
                continue;
            };
            *followed += 1;
            let Some(&next) = desired.by_id.get(reference) else { continue };
            match marks[next] {
                VisitState::Done => {}
                VisitState::Unvisited => {
                    marks[next] = VisitState::InProgress;
                    path.push((next, 0));
                }
                VisitState::InProgress => {
                    let (a, b) = (describe(&record.id), describe(reference));
                    return Err(PolicyError::Resolve {
                        rejection: ResolveRejection::Cycle(a, b),
                        location: Some(record.location),
                    });
                }
            }
        }
    }
    let mut slots: Vec<Option<DesiredRecord>> =
        std::mem::take(&mut desired.records).into_iter().map(Some).collect();
    desired.records = order.iter().filter_map(|&index| slots[index].take()).collect();
    for (index, record) in desired.records.iter().enumerate() {
        if let Some(slot) = desired.by_id.get_mut(&record.id) {
            *slot = index;
        }
    }
    Ok(())
}
