//! Revokes what an earlier policy file gave and the new one does not, because loading a file removes nothing that it
//! omits. The files are compared by meaning, because a reviewer or a formatter may have changed the earlier one.

use std::collections::BTreeSet;

use conclave_domain::model::issuer::DYNAMIC_PREFIX;
use conclave_domain::types::id::{Id, ResourceKind};
use conclave_policy::edit::{Declaration, Edit, Member, Privileges};
use serde_json::json;

use super::drafts;
use super::earlier::{EarlierFile, is_generated};
use super::inventory::Inventory;
use super::render::escaped;

/// A database or AWS mount to which the earlier file gives access, and why it could not be read now.
pub(super) fn unreadable_mount<'a>(
    earlier: &EarlierFile,
    inventory: &'a Inventory,
) -> Option<(&'a str, &'a str)> {
    let permitted = earlier.statements.iter().filter_map(|edit| {
        let Edit::Permit(one) = edit else { return None };
        one.resource.identifier().strip_prefix(DYNAMIC_PREFIX)
    });
    let paths: Vec<&str> = permitted.chain(earlier.records().filter_map(drafts::source)).collect();
    inventory.issuing.iter().find_map(|(mount, found)| {
        let (reason, prefix) = (found.as_ref().err()?, format!("{mount}/"));
        paths
            .iter()
            .any(|path| path.starts_with(&prefix))
            .then_some((mount.as_str(), reason.as_str()))
    })
}

/// Returns the new file with its revocations, and their number. Those of the earlier file are kept, because it may
/// never have been loaded. The error says why a file is not a valid policy.
pub(super) fn append(text: String, earlier: &EarlierFile) -> Result<(String, usize), String> {
    let before = revocations_of(earlier);
    if before.is_empty() {
        return Ok((text, 0));
    }
    let revocations = &before - &revocations_of(&EarlierFile::parse(&text)?);
    let count = revocations.len();
    if count == 0 {
        return Ok((text, 0));
    }
    let statements = text.strip_suffix("[]\n").unwrap_or(&text);
    let lines = escaped(revocations.into_iter().collect());
    Ok((
        format!("{statements}\n# Access that an earlier version of this file gave\n{lines}"),
        count,
    ))
}

/// A statement that removes each access that a file gives or removes, unless an import cannot have given it.
fn revocations_of(file: &EarlierFile) -> BTreeSet<String> {
    let is_permitted = |id: &Id| {
        matches!(id.kind(), ResourceKind::Folder | ResourceKind::Webservice)
            || (id.kind() == ResourceKind::Variable && id.identifier().starts_with(DYNAMIC_PREFIX))
    };
    let statements = file.statements.iter().filter_map(|edit| match edit {
        Edit::Permit(one) | Edit::Deny(one) => {
            (is_generated(&one.role) && is_permitted(&one.resource)).then(|| deny(one))
        }
        Edit::Grant(one) | Edit::Revoke(one) => {
            (is_generated(&one.role) && is_generated(&one.member)).then(|| revoke(one))
        }
        // Otherwise, a draft's host would regain access with later bounds once its role is changed back.
        Edit::Declare(Declaration { id, .. }) | Edit::Delete(id) => (is_generated(id)
            && drafts::is_group(id))
        .then(|| format!("- !delete {{record: {}}}", reference(id))),
    });
    statements.collect()
}

fn deny(permit: &Privileges) -> String {
    let (role, resource) = (reference(&permit.role), reference(&permit.resource));
    format!("- !deny {{role: {role}, privileges: {}, resource: {resource}}}", json!(permit.names))
}

fn revoke(grant: &Member) -> String {
    format!("- !revoke {{role: {}, member: {}}}", reference(&grant.role), reference(&grant.member))
}

fn reference(id: &Id) -> String {
    format!("!{} {}", id.kind().as_str(), json!(id.identifier()))
}
