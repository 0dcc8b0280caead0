//! Moves the roles that cannot be translated exactly from the file into the report, as policies to start from.
//!
//! Such a draft gives access only through one group of the file, so later imports can revoke it. The group's name has a
//! digest of the role's settings: after a change in Vault, a draft that was loaded for the earlier ones gives nothing.

use std::collections::{BTreeMap, BTreeSet};

use conclave_domain::model::secret_id::ROLE_ID_ANNOTATION;
use conclave_domain::types::digest::{hex, sha256};
use conclave_domain::types::id::{Id, ResourceKind};
use conclave_policy::edit::Declaration;
use serde_json::{Value, json};

use super::document::{
    Credential, Document, Draft, DraftGroup, Extent, Group, Role, Target, annotations,
};
use super::earlier::EarlierFile;
use super::inventory::Inventory;
use super::render;
use super::report::Report;

const GROUP_PREFIX: &str = "vault/manual/";
/// The annotations of a draft's group: the role's path in Vault, the host and role ID of an AppRole, and the path at
/// which clients read a static role.
const SOURCE: &str = "migrate/source";
const HOST: &str = "migrate/host";
const ROLE_ID: &str = "migrate/role-id";
const STATIC_PATH: &str = "migrate/static-path";

/// A static role must be deleted in Vault when Conclave takes over its password, so access to it keeps following the
/// rules for its path.
pub(super) fn deleted_static_roles(
    earlier: &EarlierFile,
    inventory: &Inventory,
) -> Vec<Credential> {
    let mut existing = BTreeSet::new();
    for mount in inventory.issuing.values().flatten() {
        existing.extend(
            mount.static_roles.keys().map(|name| format!("{}/static-roles/{name}", mount.path)),
        );
    }
    let deleted = earlier.records().filter_map(|record| {
        let source = source(record).filter(|source| !existing.contains(*source))?;
        let group = record.id.identifier().to_owned();
        Some(Credential {
            source: source.to_owned(),
            paths: vec![record.annotations.get(STATIC_PATH)?.clone()],
            has_parameters: false,
            variables: Vec::new(),
            fetched: vec![source.to_owned()],
            draft: Some(Draft { reason: String::new(), issuer: None, group, is_static: true }),
        })
    });
    deleted.collect()
}

pub(super) fn separate(earlier: &EarlierFile, document: &mut Document, report: &mut Report) {
    for mut host in document.roles.extract_if(.., |role| role.draft.is_some()) {
        let group = group_of_host(&mut host);
        let reason = host.draft.as_deref().unwrap_or_default();
        report.add_draft(&host.source, reason, render::role_draft(&host));
        document.draft_groups.push(DraftGroup { role: group, members: Vec::new() });
    }
    for credential in document.credentials.extract_if(.., |one| one.draft.is_some()) {
        let Some(draft) = &credential.draft else { continue };
        let mut role = group(&credential.source, draft.group.clone());
        if draft.is_static {
            role.annotations.insert(STATIC_PATH.to_owned(), credential.paths.concat());
        }
        if credential.variables.is_empty() {
            report.deleted_static_roles.push(credential.source.clone());
        } else {
            report.add_draft(
                &credential.source,
                &draft.reason,
                render::credential_draft(&credential, &role.id),
            );
        }
        let members = take_permits(&credential, &mut document.groups);
        document.draft_groups.push(DraftGroup { role, members });
    }
    let before: BTreeMap<&str, &str> =
        earlier.records().filter_map(|one| Some((source(one)?, one.id.identifier()))).collect();
    for DraftGroup { role, .. } in &document.draft_groups {
        let source = &role.annotations[SOURCE];
        if before.get(source.as_str()).is_some_and(|id| *id != role.id) {
            report.changed_drafts.push(source.clone());
        }
    }
}

/// `settings` are those in Vault that determine who can log in, or what the credentials allow.
pub(super) fn group_id(source: &str, settings: &Value) -> String {
    let name = source.rsplit('/').next().unwrap_or_default();
    let name = name.replace(|c: char| !c.is_ascii_alphanumeric(), "-");
    let digest = sha256(json!([source, settings]).to_string().as_bytes());
    format!("{GROUP_PREFIX}{name:.60}-{}", hex(&digest[..8]))
}

pub(super) fn is_group(id: &Id) -> bool {
    id.kind() == ResourceKind::Group && id.identifier().starts_with(GROUP_PREFIX)
}

/// The path in Vault of the role that a draft's group stands for.
pub(super) fn source(record: &Declaration) -> Option<&str> {
    record.annotations.get(SOURCE).map(String::as_str)
}

/// The host and the role ID of the AppRole that a draft's group stands for.
pub(super) fn app_role(record: &Declaration) -> Option<(&str, &str)> {
    Some((record.annotations.get(HOST)?, record.annotations.get(ROLE_ID)?))
}

/// Returns a group that has all of the host's access, and makes the host its member.
fn group_of_host(host: &mut Role) -> Role {
    let id = group_id(&host.source, &json!([host.annotations, host.restricted_to]));
    let mut group = group(&host.source, id);
    if let Some(role_id) = host.annotations.get(ROLE_ID_ANNOTATION) {
        group.annotations.extend(annotations([(HOST, &host.id), (ROLE_ID, role_id)]));
    }
    group.service = host.service.take();
    group.member_of = std::mem::replace(&mut host.member_of, vec![group.id.clone()]);
    group
}

fn group(source: &str, id: String) -> Role {
    Role {
        source: format!("The access that the report's policy for {source} gives"),
        id,
        is_group: true,
        annotations: annotations([(SOURCE, source)]),
        ..Role::default()
    }
}

/// Removes the permits on a credential, and returns the IDs of the groups that had them.
fn take_permits(credential: &Credential, groups: &mut BTreeMap<String, Group>) -> Vec<String> {
    let mut permitted = Vec::new();
    for (id, group) in groups {
        let count = group.permits.len();
        for variable in &credential.fetched {
            group.permits.remove(&Target { path: variable.clone(), extent: Extent::Variable });
        }
        permitted.extend((group.permits.len() < count).then(|| id.clone()));
    }
    permitted
}
