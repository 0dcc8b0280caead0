//! Substitutes the placeholders of a policy whose values are the same for every login of a role.

use std::collections::BTreeMap;

use serde_json::Value;

use super::bounds::{self, Claims};
use super::inventory::{Method, text};
use super::pattern::Pattern;
use super::rules::Rule;

/// By placeholder, without its braces.
pub(super) type Values = BTreeMap<String, String>;

/// `claims` are the role's bounds.
pub(super) fn values(method: &Method, name: &str, role: &Value, claims: &Claims) -> Values {
    let single = |claim: &str| match claims.get(claim).map(Vec::as_slice) {
        Some([Value::String(value)]) => Some(value.clone()),
        _ => None,
    };
    let metadata = |key: &str| format!("metadata.{key}");
    let mut found: Vec<(String, Option<String>)> = Vec::new();
    match method.kind.as_str() {
        "approle" => found.extend([
            ("name".to_owned(), Some(text(role, "role_id").to_owned())),
            (metadata("role_name"), Some(name.to_owned())),
        ]),
        "kubernetes" => {
            // A selector admits further namespaces in Vault, but not here.
            found.push((metadata("service_account_namespace"), single(bounds::NAMESPACE)));
            found.push((metadata("service_account_name"), single(bounds::SERVICE_ACCOUNT)));
        }
        "jwt" | "oidc" => {
            found.push(("name".to_owned(), single(&bounds::user_claim(role))));
            found.push((metadata("role"), Some(name.to_owned())));
            for (claim, key) in role["claim_mappings"].as_object().into_iter().flatten() {
                let value = single(&bounds::pointer(claim));
                found.extend(key.as_str().map(|key| (metadata(key), value)));
            }
        }
        _ => {}
    }
    let alias = format!("identity.entity.aliases.{}", method.accessor);
    // A key with several sources has no certain value.
    let is_unique = |key: &str| found.iter().filter(|(other, _)| other == key).count() == 1;
    let known = found.iter().filter(|(key, _)| is_unique(key)).filter_map(|(key, value)| {
        Some((format!("{alias}.{key}"), value.clone().filter(|value| is_plain(value))?))
    });
    known.collect()
}

/// Whether a value with a slash or a wildcard is substituted or refused depends on the server and its settings.
fn is_plain(value: &str) -> bool {
    !value.is_empty() && !value.contains(['/', '*', '+', '{', '}'])
}

/// A rule with any other placeholder remains a template.
pub(super) fn substitute(rule: &Rule, values: &Values) -> Rule {
    let (mut path, mut rest) = (String::new(), rule.path.as_str());
    while let Some((before, after)) = rest.split_once("{{")
        && let Some((name, following)) = after.split_once("}}")
        && let Some(value) = values.get(name.trim())
    {
        path.extend([before, value.as_str()]);
        rest = following;
    }
    Rule { pattern: Pattern::new(&(path + rest)), ..rule.clone() }
}
