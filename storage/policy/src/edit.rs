//! Generates the policy text for common changes, such as creating a variable or granting access.

use std::collections::BTreeMap;

use conclave_domain::model::annotation;
use conclave_domain::model::command::LoadMode;
use conclave_domain::model::records::{MembershipKey, PermissionKey, allows_no_address};
use conclave_domain::types::id::{Id, ResourceId, ResourceKind, RoleId};

pub use super::effective::relative_path;
use super::effective::write_scalar;
use super::error::PolicyError;
use super::parse;
use super::resolve::{Deletion, DesiredState, resolve};
use super::yaml::YamlTree;

/// Longer texts are taken for policy files without being parsed.
const GENERATED_BYTES_MAX: usize = 64 << 10;

/// One statement of a generated policy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Edit {
    /// Declares a record. A host requests an API key.
    Declare(Declaration),
    /// Deletes a record, with everything that it owns.
    Delete(Id),
    /// Gives a role privileges on a resource.
    Permit(Privileges),
    /// Removes privileges that the same policy declared.
    Deny(Privileges),
    /// Adds a member to a role.
    Grant(Member),
    /// Removes a membership that the same policy declared.
    Revoke(Member),
}

/// A record to declare.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Declaration {
    /// The ID of the record.
    pub id: Id,
    /// Its annotations.
    pub annotations: BTreeMap<String, String>,
    /// The statements inside it, if it is a policy.
    pub body: Vec<Edit>,
}

/// The privileges of a role on a resource.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Privileges {
    /// The role, which may be in any policy.
    pub role: RoleId,
    /// The names of the privileges.
    pub names: Vec<String>,
    /// The resource.
    pub resource: ResourceId,
}

/// A member of a role.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    /// The role, usually a group or a layer.
    pub role: RoleId,
    /// The member, which may be in any policy.
    pub member: RoleId,
}

/// Why no policy text can be generated.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum EditError {
    /// The policy (second) cannot change the record (first).
    #[error("{0} is outside the policy {1}; specify a branch that contains it")]
    OutsidePolicy(Id, ResourceId),
    /// The statement would be rejected, or would apply to another record.
    #[error(
        "the change to {0} cannot be expressed in policy; remove '..' segments from the IDs and \
         annotations, and leading, trailing or repeated slashes from the IDs"
    )]
    Inexpressible(Id),
    /// A folder is used as a record or role.
    #[error("{}/ is a folder, which can only be the resource of a permit", .0.identifier())]
    Folder(Id),
    /// No policy can remove the privilege.
    #[error("cannot revoke the {0} privilege because it was not granted by a policy")]
    NotFromPolicy(String),
}

/// The text that applies `edits` when it is loaded into `policy`.
///
/// # Errors
/// When a statement cannot be written so that it refers to exactly the given records.
pub fn render(policy: &ResourceId, edits: &[Edit]) -> Result<String, EditError> {
    edits.iter().map(|edit| edit.statement(policy)).collect()
}

/// The text that sets annotations of an existing record when it updates `policy`. It repeats the record's owner, which
/// the update would otherwise reset.
///
/// # Errors
/// As [`render`], and when there are no annotations.
pub fn render_annotations(
    policy: &ResourceId,
    id: &ResourceId,
    owner: &RoleId,
    annotations: &[(&str, &str)],
) -> Result<String, EditError> {
    if annotations.is_empty() {
        return Err(EditError::Inexpressible(id.clone()));
    }
    let annotations =
        annotations.iter().map(|&(name, value)| (name.to_owned(), value.to_owned())).collect();
    let edit = Edit::Declare(Declaration { id: id.clone(), annotations, body: Vec::new() });
    Ok(format!("{}  owner: {}\n", edit.statement(policy)?, absolute(owner, policy)))
}

/// The declarations, permits, grants, denials and revocations of a text for `policy`, one for each record, privilege or
/// membership.
///
/// # Errors
/// When the text is not a valid policy.
pub fn access_edits(policy: &ResourceId, text: &str) -> Result<Vec<Edit>, PolicyError> {
    let mut edits = all_edits(policy, text)?;
    edits.retain(|edit| !matches!(edit, Edit::Delete(_)));
    Ok(edits)
}

/// The roles that a text disables with `restricted_to`.
///
/// # Errors
/// When the text is not a valid policy.
pub fn disabled_roles(policy: &ResourceId, text: &str) -> Result<Vec<RoleId>, PolicyError> {
    let records = desired_state(policy, text)?.records.into_iter();
    Ok(records.filter(|one| allows_no_address(&one.restricted_to)).map(|one| one.id).collect())
}

fn desired_state(policy: &ResourceId, text: &str) -> Result<DesiredState, PolicyError> {
    let tree = YamlTree::read(text)?;
    resolve(parse::statements(&tree)?, policy, policy, tree.has_aliases())
}

/// The edits of a text that a command or form has generated; `None` for a policy file.
///
/// Loads do not record their source, so this recognizes the style of [`render`].
pub fn generated_edits(policy: &ResourceId, text: &str) -> Option<Vec<Edit>> {
    if text.len() > GENERATED_BYTES_MAX {
        return None;
    }
    let mut edits = all_edits(policy, text).ok()?;
    edits.dedup_by(|next, first| match (next, first) {
        (Edit::Permit(next), Edit::Permit(first)) | (Edit::Deny(next), Edit::Deny(first))
            if (&next.role, &next.resource) == (&first.role, &first.resource) =>
        {
            first.names.append(&mut next.names);
            true
        }
        _ => false,
    });
    if edits.iter().filter(|edit| matches!(edit, Edit::Declare(_))).count() > 1 {
        return None;
    }
    // The order of the statements is lost.
    let sorted = |text: &str| {
        let mut bytes = text.as_bytes().to_vec();
        bytes.sort_unstable();
        bytes
    };
    (sorted(&render(policy, &edits).ok()?) == sorted(text)).then_some(edits)
}

/// As [`access_edits`], and also the deletions of records.
///
/// # Errors
/// When the text is not a valid policy.
pub fn all_edits(policy: &ResourceId, text: &str) -> Result<Vec<Edit>, PolicyError> {
    let desired = desired_state(policy, text)?;
    let privileges = |key: PermissionKey| Privileges {
        role: key.role,
        names: vec![key.privilege],
        resource: key.resource,
    };
    let member = |key: MembershipKey| Member { role: key.role, member: key.member };
    let records = desired.records.into_iter().map(|record| {
        let annotations = record.annotations.into_iter().collect();
        Edit::Declare(Declaration { id: record.id, annotations, body: Vec::new() })
    });
    let permits = desired.permits.into_iter().map(|row| Edit::Permit(privileges(row.key)));
    let grants = desired.grants.into_iter().map(|row| Edit::Grant(member(row.key)));
    let removals = desired.deletions.into_iter().map(|deletion| match deletion {
        Deletion::Record(id) => Edit::Delete(id),
        Deletion::Membership(key) => Edit::Revoke(member(key)),
        Deletion::Permission(key) => Edit::Deny(privileges(key)),
    });
    Ok(records.chain(permits).chain(grants).chain(removals).collect())
}

/// The least privileged mode that applies `edits`.
pub fn load_mode(edits: &[Edit]) -> LoadMode {
    let deletes = edits.iter().any(|edit| match edit {
        Edit::Declare(record) => load_mode(&record.body) == LoadMode::Update,
        Edit::Delete(_) | Edit::Deny(_) | Edit::Revoke(_) => true,
        Edit::Permit(_) | Edit::Grant(_) => false,
    });
    if deletes { LoadMode::Update } else { LoadMode::Append }
}

/// The policies other than root that would contain the targets of all `edits`, innermost first. They may not exist.
pub fn enclosing_policies(edits: &[Edit]) -> Vec<ResourceId> {
    let Some(first) = edits.first().map(Edit::target) else { return Vec::new() };
    let contains = |branch: &str, id: &Id| {
        // By convention, these records may have the ID of their policy. So may its own folder.
        let may_be_unnamed = matches!(
            id.kind(),
            ResourceKind::Folder
                | ResourceKind::Group
                | ResourceKind::Layer
                | ResourceKind::Webservice
        );
        let path = relative_path(id.kind(), id.identifier(), branch);
        path.is_some_and(|path| may_be_unnamed || !path.is_empty())
    };
    let path = first.path();
    let branches = if first.kind() == ResourceKind::User {
        path.rsplit_once('@').map_or_default(|(_, suffix)| branches_named(suffix))
    } else {
        let above = path.rmatch_indices('/').map(|(end, _)| &path[..end]);
        std::iter::once(path).chain(above).map(str::to_owned).collect()
    };
    branches
        .into_iter()
        .filter(|branch| edits.iter().all(|edit| contains(branch, edit.target())))
        .filter_map(|branch| Id::new(first.account().clone(), ResourceKind::Policy, &branch).ok())
        .collect()
}

/// The branches whose users have this suffix, in which a hyphen can stand for a slash. Only the first few vary.
fn branches_named(suffix: &str) -> Vec<String> {
    let mut parts = suffix.splitn(5, '-');
    let first = Vec::from_iter(parts.next().map(str::to_owned));
    parts.fold(first, |starts, part| {
        starts
            .iter()
            .flat_map(|start| ['/', '-'].map(|joint| format!("{start}{joint}{part}")))
            .collect()
    })
}

/// One `!deny` for each policy in `granted`, which lists privileges with the policy that granted them. Any other
/// policy would accept the statement and ignore it.
///
/// # Errors
/// When a privilege was not granted by a policy.
pub fn denials(
    unwanted: &Privileges,
    granted: impl Iterator<Item = (String, Option<ResourceId>)>,
) -> Result<Vec<(ResourceId, Edit)>, EditError> {
    let mut by_policy: BTreeMap<ResourceId, Vec<String>> = BTreeMap::new();
    for (privilege, policy) in granted {
        let policy = policy.ok_or_else(|| EditError::NotFromPolicy(privilege.clone()))?;
        by_policy.entry(policy).or_default().push(privilege);
    }
    let deny = |names| Edit::Deny(Privileges { names, ..unwanted.clone() });
    Ok(by_policy.into_iter().map(|(policy, names)| (policy, deny(names))).collect())
}

impl Edit {
    /// Declares a record without annotations.
    pub fn declare(id: Id) -> Self {
        Self::Declare(Declaration { id, annotations: BTreeMap::new(), body: Vec::new() })
    }

    /// The record that is changed, which must be inside the policy.
    pub fn target(&self) -> &Id {
        self.ids().0
    }

    /// The target, and the role that gains or loses something.
    fn ids(&self) -> (&Id, Option<&RoleId>) {
        match self {
            Self::Declare(Declaration { id, .. }) | Self::Delete(id) => (id, None),
            Self::Permit(edit) | Self::Deny(edit) => (&edit.resource, Some(&edit.role)),
            Self::Grant(edit) | Self::Revoke(edit) => (&edit.role, Some(&edit.member)),
        }
    }

    fn statement(&self, policy: &ResourceId) -> Result<String, EditError> {
        let (id, role) = self.ids();
        let record = (!matches!(self, Self::Permit(_) | Self::Deny(_))).then_some(id);
        let mut records = record.into_iter().chain(role);
        if let Some(folder) = records.find(|id| id.kind() == ResourceKind::Folder) {
            return Err(EditError::Folder(folder.clone()));
        }
        let path = relative_path(id.kind(), id.identifier(), policy.identifier())
            .filter(|_| id.account() == policy.account())
            .ok_or_else(|| EditError::OutsidePolicy(id.clone(), policy.clone()))?;
        let path = scalar(&path);
        let target = format!("{} {path}", tag(id));
        let privileges = |verb: &str, edit: &Privileges| {
            let role = absolute(&edit.role, policy);
            let names = edit.names.iter().map(|name| scalar(name)).collect::<Vec<_>>().join(", ");
            format!("- !{verb}\n  role: {role}\n  privileges: [{names}]\n  resource: {target}\n")
        };
        let member = |verb: &str, edit: &Member| {
            format!("- !{verb}\n  role: {target}\n  member: {}\n", absolute(&edit.member, policy))
        };
        let mut text = match self {
            Self::Declare(record) => record.header(&path),
            Self::Delete(_) => format!("- !delete\n  record: {target}\n"),
            Self::Permit(edit) => privileges("permit", edit),
            Self::Deny(edit) => privileges("deny", edit),
            Self::Grant(edit) => member("grant", edit),
            Self::Revoke(edit) => member("revoke", edit),
        };
        if !self.is_meaning_of(&text, policy) {
            return Err(EditError::Inexpressible(id.clone()));
        }
        if let Self::Declare(Declaration { body, .. }) = self
            && !body.is_empty()
        {
            text.push_str("  body:\n");
            text.extend(render(id, body)?.lines().flat_map(|line| ["    ", line, "\n"]));
        }
        Ok(text)
    }

    /// Quoting is not enough, because a load normalizes paths: `/a/../b` refers to the role `b`.
    fn is_meaning_of(&self, text: &str, policy: &ResourceId) -> bool {
        let desired = YamlTree::read(text)
            .and_then(|tree| parse::statements(&tree))
            .and_then(|statements| resolve(statements, policy, policy, false));
        let Ok(desired) = desired else { return false };
        if let Self::Declare(wanted) = self
            && let Some(found) = desired.record(&wanted.id)
            && found.annotations.iter().any(|(name, value)| {
                wanted.annotations.get(name).is_some_and(|wanted| wanted != value)
            })
        {
            return false;
        }
        let records = desired.records.iter().map(|record| (&record.id, None));
        let permits = desired.permits.iter().map(|row| (&row.key.resource, Some(&row.key.role)));
        let grants = desired.grants.iter().map(|row| (&row.key.role, Some(&row.key.member)));
        let deletions = desired.deletions.iter().map(|deletion| match deletion {
            Deletion::Record(id) => (id, None),
            Deletion::Membership(key) => (&key.role, Some(&key.member)),
            Deletion::Permission(key) => (&key.resource, Some(&key.role)),
        });
        let mut rows = records.chain(permits).chain(grants).chain(deletions).peekable();
        rows.peek().is_some() && rows.all(|ids| ids == self.ids())
    }
}

impl Declaration {
    /// The statement without its body.
    fn header(&self, path: &str) -> String {
        let mut annotations = self.annotations.clone();
        if self.id.kind() == ResourceKind::Host {
            annotations.entry(annotation::AUTHN_API_KEY.into()).or_insert_with(|| "true".into());
        }
        let tag = tag(&self.id);
        if annotations.is_empty() && self.body.is_empty() {
            return format!("- {tag} {path}\n");
        }
        let mut text = format!("- {tag}\n  id: {path}\n");
        if !annotations.is_empty() {
            text.push_str("  annotations:\n");
        }
        for (name, value) in annotations {
            let value = if value == "true" { value } else { scalar(&value) };
            text.extend(["    ", &scalar(&name), ": ", &value, "\n"]);
        }
        text
    }
}

fn absolute(role: &RoleId, policy: &ResourceId) -> String {
    let (tag, path) = (tag(role), scalar(&format!("/{}", role.identifier())));
    if role.account() == policy.account() {
        format!("{tag} {path}")
    } else {
        format!("{tag} {{account: {}, id: {path}}}", scalar(role.account().as_str()))
    }
}

fn tag(id: &Id) -> String {
    format!("!{}", id.kind().as_str().replace('_', "-"))
}

fn scalar(word: &str) -> String {
    let mut text = String::new();
    write_scalar(&mut text, word);
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(text: &str) -> Id {
        format!("acme:{text}").parse().unwrap()
    }

    fn permit(role: Id, resource: &str) -> [Edit; 1] {
        [Edit::Permit(Privileges { role, names: vec!["read".into()], resource: id(resource) })]
    }

    #[test]
    fn hostile_ids_and_privileges_round_trip_through_the_parser() {
        let words = [
            "x\n- !user evil",
            "\"], role: !user evil",
            "a: b #c",
            "*alias",
            "&anchor",
            "!tag",
            "null",
            "~",
            "yes",
            "0x10",
            "1e3",
            "2026-01-01",
            " x ",
            "\\",
            "'",
            "---",
            "{a, b}",
            "\r\t\u{1b}\u{85}\u{2028}\u{feff}",
            "ü😀",
            "acme:variable:x",
        ];
        for (branch, prefix) in [("policy:root", ""), ("policy:a/b", "a/b/")] {
            for word in words {
                let [host, group, variable] =
                    ["host", "group", "variable"].map(|kind| id(&format!("{kind}:{prefix}{word}")));
                let privileges = Privileges {
                    role: host.clone(),
                    names: vec![word.into()],
                    resource: variable.clone(),
                };
                let member = Member { role: group.clone(), member: host.clone() };
                let edits = [
                    Edit::declare(host.clone()),
                    Edit::declare(variable.clone()),
                    Edit::Permit(privileges.clone()),
                    Edit::Deny(privileges),
                    Edit::Grant(member.clone()),
                    Edit::Revoke(member),
                ];
                let text = render(&id(branch), &edits).unwrap();
                let statements = parse::statements(&YamlTree::read(&text).unwrap()).unwrap();
                assert_eq!(statements.len(), edits.len(), "{text}");
                let desired = resolve(statements, &id(branch), &id("user:admin"), false).unwrap();
                assert!(desired.record(&host).unwrap().requests_api_key());
                let (permit, grant) = (&desired.permits[0].key, &desired.grants[0].key);
                assert_eq!(
                    (&permit.role, &*permit.privilege, &permit.resource),
                    (&host, word, &variable)
                );
                assert_eq!((&grant.role, &grant.member), (&group, &host));
            }
        }
    }

    #[test]
    fn annotations_and_bodies_are_loaded_as_given_or_rejected() {
        let policy = |value: &str| {
            let annotations = [("a: *b".to_owned(), value.to_owned())].into();
            let body = ["webservice:app", "variable:app/x\n- y"].map(id).map(Edit::declare).into();
            let declaration = Declaration { id: id("policy:app"), annotations, body };
            render(&id("policy:root"), &[Edit::Declare(declaration)])
        };
        for value in ["true", "007", "(&(uid=*)(!(a=b)))", "x\n  owner: !user evil"] {
            let text = policy(value).unwrap();
            let statements = parse::statements(&YamlTree::read(&text).unwrap()).unwrap();
            let desired =
                resolve(statements, &id("policy:root"), &id("user:admin"), false).unwrap();
            assert_eq!(desired.records.len(), 3, "{text}");
            assert_eq!(desired.record(&id("policy:app")).unwrap().annotation("a: *b"), Some(value));
            assert_eq!(desired.record(&id("variable:app/x\n- y")).unwrap().owner, id("policy:app"));
        }
        assert_eq!(policy("a/../b"), Err(EditError::Inexpressible(id("policy:app"))));
    }

    #[test]
    fn ids_that_would_refer_to_another_record_are_rejected() {
        for (role, resource) in [
            ("host:a/../b", "variable:app/x"),
            ("host:b/", "variable:app/x"),
            ("host:b", "variable:app/../x"),
            ("host:b", "variable:app/"),
            ("host:b", "variable:app//x"),
        ] {
            let result = render(&id("policy:app"), &permit(id(role), resource));
            assert_eq!(result, Err(EditError::Inexpressible(id(resource))));
        }
        let outside = render(&id("policy:app"), &permit(id("host:b"), "variable:apple/x"));
        assert!(matches!(outside, Err(EditError::OutsidePolicy(..))));
    }

    #[test]
    fn folder_belongs_into_the_policy_of_its_own_path_and_is_never_a_record() {
        let edits = permit(id("host:web"), "folder:shop/prod");
        assert_eq!(enclosing_policies(&edits), ["policy:shop/prod", "policy:shop"].map(id));
        for (branch, path) in [("root", "shop/prod"), ("shop", "prod"), ("shop/prod", "\"\"")] {
            let text = render(&id(&format!("policy:{branch}")), &edits).unwrap();
            assert!(text.ends_with(&format!("resource: !folder {path}\n")), "{text}");
        }
        assert!(matches!(render(&id("policy:sho"), &edits), Err(EditError::OutsidePolicy(..))));
        let folder = id("folder:shop");
        let [as_role] = permit(folder.clone(), "variable:x");
        for edit in [Edit::declare(folder.clone()), Edit::Delete(folder.clone()), as_role] {
            assert_eq!(render(&id("policy:root"), &[edit]), Err(EditError::Folder(folder.clone())));
        }
    }

    #[test]
    fn users_unnamed_records_and_roles_of_other_accounts_are_supported() {
        for resource in ["user:alice@app", "layer:app", "host_factory:app/factory"] {
            render(&id("policy:app"), &permit("other:user:bob@x".parse().unwrap(), resource))
                .unwrap();
        }
    }
}
