//! Revokes what an earlier policy file gave and the new one does not, because loading a file removes nothing that it
//! omits. The files are compared by meaning, because a reviewer or a formatter may have changed the earlier one.

use std::collections::BTreeSet;

use conclave_domain::model::issuer::DYNAMIC_PREFIX;
use conclave_domain::types::id::{Id, ResourceKind};
use conclave_policy::edit::{Edit, Member, Privileges, access_edits};
use serde_json::json;

use super::inventory::Inventory;
use super::render::escaped;

/// How the IDs of generated groups and hosts begin.
const GENERATED: [&str; 2] = ["vault/", "conjur/authn-"];
/// A file does not name its account.
const ACCOUNT: &str = "import";

/// The error says why a file is not a valid policy.
pub(super) fn statements_of(text: &str) -> Result<Vec<Edit>, String> {
    let root =
        Id::parse(&format!("{ACCOUNT}:policy:root"), None).map_err(|error| error.to_string())?;
    access_edits(&root, text).map_err(|error| match error.location() {
        Some(location) => format!("{error} (line {})", location.line),
        None => error.to_string(),
    })
}

/// A database or AWS mount to which the earlier file gives access, and why it could not be read now.
pub(super) fn unreadable_mount<'a>(
    earlier: &[Edit],
    inventory: &'a Inventory,
) -> Option<(&'a str, &'a str)> {
    inventory.issuing.iter().find_map(|(mount, found)| {
        let (reason, prefix) = (found.as_ref().err()?, format!("{DYNAMIC_PREFIX}{mount}/"));
        let is_in_mount = |edit: &Edit| matches!(edit, Edit::Permit(one) if one.resource.identifier().starts_with(&prefix));
        earlier.iter().any(is_in_mount).then_some((mount.as_str(), reason.as_str()))
    })
}

/// Returns the new file with its revocations, and their number. Those of the earlier file are kept, because it may
/// never have been loaded. The error says why a file is not a valid policy.
pub(super) fn append(text: String, earlier: &str) -> Result<(String, usize), String> {
    let before = revocations_of(earlier)?;
    if before.is_empty() {
        return Ok((text, 0));
    }
    let revocations = &before - &revocations_of(&text)?;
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
fn revocations_of(text: &str) -> Result<BTreeSet<String>, String> {
    let edits = statements_of(text)?;
    let is_generated = |role: &Id| {
        role.account().as_str() == ACCOUNT
            && matches!(role.kind(), ResourceKind::Group | ResourceKind::Host)
            && GENERATED.iter().any(|start| role.identifier().starts_with(start))
    };
    let is_permitted = |id: &Id| {
        matches!(id.kind(), ResourceKind::Folder | ResourceKind::Webservice)
            || (id.kind() == ResourceKind::Variable && id.identifier().starts_with(DYNAMIC_PREFIX))
    };
    let statements = edits.iter().filter_map(|edit| match edit {
        Edit::Permit(one) | Edit::Deny(one) => {
            (is_generated(&one.role) && is_permitted(&one.resource)).then(|| deny(one))
        }
        Edit::Grant(one) | Edit::Revoke(one) => {
            (is_generated(&one.role) && is_generated(&one.member)).then(|| revoke(one))
        }
        Edit::Declare(_) | Edit::Delete(_) => None,
    });
    Ok(statements.collect())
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
