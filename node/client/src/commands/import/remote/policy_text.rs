//! Writes records and relations as statements of a policy, each on one line.

use serde_json::json;

use super::contents::{LocalId, Record, Relation};

const KINDS: [&str; 9] = [
    "folder",
    "user",
    "host",
    "group",
    "layer",
    "policy",
    "host_factory",
    "variable",
    "webservice",
];

/// `None` if its policy cannot declare it.
pub(super) fn declaration(id: &LocalId, record: &Record) -> Option<String> {
    let mut fields = vec![
        format!("id: {}", json!(relative_path(id, &record.policy)?)),
        format!("owner: {}", absolute(&record.owner)),
    ];
    if !record.annotations.is_empty() {
        fields.push(format!("annotations: {}", json!(record.annotations)));
    }
    if !record.restricted_to.is_empty() {
        fields.push(format!("restricted_to: {}", json!(record.restricted_to)));
    }
    if !record.public_keys.is_empty() {
        fields.push(format!("public_keys: {}", json!(record.public_keys)));
    }
    if id.kind == "host_factory" {
        // Layers of other policies follow as grants.
        let layers: Vec<_> =
            record.layers.iter().filter_map(|layer| relative(layer, &record.policy)).collect();
        if layers.is_empty() {
            return None;
        }
        fields.push(format!("layers: [{}]", layers.join(", ")));
    }
    Some(format!("- {} {{{}}}\n", tag(id), fields.join(", ")))
}

/// `None` if this policy cannot declare it.
pub(super) fn statement(relation: &Relation, policy: &LocalId) -> Option<String> {
    let [given, receiver] = relation.ids();
    let (given, receiver) = (relative(given, policy)?, absolute(receiver));
    Some(match relation {
        Relation::Grant { is_admin, .. } => {
            format!(
                "- !grant {{role: {given}, member: !member {{role: {receiver}, admin: {is_admin}}}}}\n"
            )
        }
        Relation::Permit { privilege, .. } => {
            let privilege = json!(privilege);
            format!("- !permit {{resource: {given}, role: {receiver}, privilege: {privilege}}}\n")
        }
    })
}

/// Whether a policy would read this text as a relative path.
pub(super) fn has_parent_segment(text: &str) -> bool {
    text.split('/').any(|segment| segment == "..")
}

fn tag(id: &LocalId) -> String {
    format!("!{}", id.kind.replace('_', "-"))
}

fn absolute(id: &LocalId) -> String {
    format!("{} {}", tag(id), json!(format!("/{}", id.identifier)))
}

fn relative(id: &LocalId, policy: &LocalId) -> Option<String> {
    Some(format!("{} {}", tag(id), json!(relative_path(id, policy)?)))
}

fn relative_path(id: &LocalId, policy: &LocalId) -> Option<String> {
    let (identifier, branch) = (id.identifier.as_str(), policy.identifier.as_str());
    if !KINDS.contains(&id.kind.as_str()) || has_parent_segment(identifier) {
        return None;
    }
    conclave_policy::edit::relative_path(id.kind.parse().ok()?, identifier, branch)
}
