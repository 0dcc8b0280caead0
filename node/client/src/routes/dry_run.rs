//! Summarizes the response to a policy dry run.

use std::collections::BTreeMap;

use conclave_common::text::Text;
use conclave_domain::preview::access_change::ALL_PRIVILEGES;
use serde_json::Value;

use crate::args::ids::{label, without_account};

/// Most secrets of one folder that are listed by name if their privileges change in the same way.
const NAMED_SECRETS_MAX: usize = 3;

/// The records that would change, and the roles that would gain or lose privileges.
pub(crate) fn summary(branch: &str, preview: &Value) -> Text {
    let mut text =
        Text::line(format_args!("Dry run for policy '{branch}'. No changes were applied."));
    let records = record_rows(preview);
    let access = with_access_changes(Text::default(), &preview["access"]);
    if !records.is_empty() {
        text = text.then("").then(table(&["ACTION", "RESOURCE", "DETAILS"], records));
    } else if access.is_empty() {
        return text.then("The policy is valid and would not change anything.");
    }
    text.then(access)
}

/// The records that a deletion would remove, as a preview before its confirmation.
pub(crate) fn deletions(preview: &Value) -> Text {
    Text::line("This command makes the following changes:")
        .then(table(&["ACTION", "RESOURCE", "DETAILS"], record_rows(preview)))
}

/// Appends the roles that would gain or lose privileges.
pub(crate) fn with_access_changes(mut text: Text, access: &Value) -> Text {
    let changes = access_rows(items(&access["changes"]));
    if !changes.is_empty() {
        text = text
            .then("")
            .then(table(&["ROLE", "RESOURCE", "PRIVILEGES BEFORE", "PRIVILEGES AFTER"], changes));
    }
    for (key, what) in [("hidden_roles", "roles"), ("hidden_resources", "resources")] {
        if let Some(count @ 1..) = access[key].as_u64() {
            text = text.then(format!("Affected {what} that are not visible to you: {count}"));
        }
    }
    if access["is_truncated"] == true {
        text = text
            .then("The list of privilege changes is truncated, so more secrets may be affected.");
    }
    text
}

/// Groups the changes by role and folder.
fn access_rows(changes: &[Value]) -> Vec<Vec<String>> {
    let mut groups = BTreeMap::<_, Vec<String>>::new();
    for change in changes {
        let resource = change["resource"].as_str().unwrap_or_default();
        let variable = without_account(resource).strip_prefix("variable:");
        let folder = variable.and_then(|id| id.rsplit_once('/')).map(|(folder, _)| folder);
        let [before, after] = ["before", "after"].map(|key| privileges(&change[key]));
        groups
            .entry((id(&change["role"]), folder, before, after))
            .or_default()
            .push(label(resource));
    }
    let mut rows = Vec::new();
    for ((role, folder, before, after), mut resources) in groups {
        if let Some(folder) = folder.filter(|_| resources.len() > NAMED_SECRETS_MAX) {
            resources = vec![format!("{} secrets in {folder}/", resources.len())];
        }
        let row = |resource| vec![role.clone(), resource, before.clone(), after.clone()];
        rows.extend(resources.into_iter().map(row));
    }
    rows
}

/// Why a dry run rejected a policy.
pub(crate) struct DryRunError {
    pub(crate) message: String,
    /// Line and column.
    pub(crate) position: Option<(u64, u64)>,
}

/// The first error in the body of a response.
pub(crate) fn error(body: &[u8]) -> Option<DryRunError> {
    let document: Value = serde_json::from_slice(body).ok()?;
    let error = &document["errors"][0];
    Some(DryRunError {
        message: error["message"].as_str()?.lines().next()?.to_owned(),
        position: error["line"].as_u64().zip(error["column"].as_u64()),
    })
}

/// The records that the load would create.
pub(crate) fn created(preview: &Value) -> &[Value] {
    items(&preview["created"]["items"])
}

/// The records that the load would delete.
pub(crate) fn deleted(preview: &Value) -> &[Value] {
    items(&preview["deleted"]["items"])
}

fn record_rows(preview: &Value) -> Vec<Vec<String>> {
    let row = |action: &str, item: &Value, details: &str| {
        vec![action.to_owned(), id(&item["identifier"]), details.to_owned()]
    };
    let created = created(preview).iter().map(|item| row("create", item, ""));
    let [before, after] = ["before", "after"].map(|key| items(&preview["updated"][key]["items"]));
    let updated =
        before.iter().zip(after).map(|(old, new)| row("update", new, &changed_fields(old, new)));
    let deleted = deleted(preview).iter().map(|item| {
        row("delete", item, if item["type"] == "variable" { "including all values" } else { "" })
    });
    created.chain(updated).chain(deleted).collect()
}

fn changed_fields(old: &Value, new: &Value) -> String {
    let changed = new.as_object().into_iter().flatten().filter(|(key, value)| old[key] != **value);
    let names = changed.map(|(key, _)| if key == "permitted" { "permissions" } else { key });
    names.collect::<Vec<_>>().join(", ")
}

pub(crate) fn table(head: &[&str], mut rows: Vec<Vec<String>>) -> Text {
    rows.insert(0, head.iter().map(ToString::to_string).collect());
    Text::table(&rows)
}

fn privileges(list: &Value) -> String {
    let names: Vec<_> = items(list).iter().filter_map(Value::as_str).collect();
    match names[..] {
        [] => "none".to_owned(),
        [ALL_PRIVILEGES] => "all (owner)".to_owned(),
        _ => names.join(", "),
    }
}

fn id(full: &Value) -> String {
    label(full.as_str().unwrap_or_default())
}

fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn access_is_grouped_by_role_and_folder() {
        let change = |role: &str, resource: &str, after: &str| {
            let (role, resource) = (format!("a:user:{role}"), format!("a:{resource}"));
            json!({ "role": role, "resource": resource, "before": [], "after": [after] })
        };
        let mut changes = vec![change("bob", "folder:dev", "read")];
        changes.extend((0..4).map(|key| change("ann", &format!("variable:prod/{key}"), "read")));
        changes.push(change("ann", "variable:prod/4", "update"));
        let text = summary("root", &json!({ "access": { "changes": changes } })).to_string();
        let words = |line: &str| line.split_whitespace().collect::<Vec<_>>().join(" ");
        assert_eq!(
            text.lines().skip(3).map(words).collect::<Vec<_>>(),
            [
                "user:ann 4 secrets in prod/ none read",
                "user:ann variable:prod/4 none update",
                "user:bob dev/ none read"
            ]
        );
    }
}
