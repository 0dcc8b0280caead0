//! The rules of an ACL policy.

use std::collections::BTreeSet;

use super::hcl::{self, Node};
use super::pattern::Pattern;

/// The requests that a rule allows only under conditions that Conclave cannot check. Each includes those before it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Limit {
    Nothing,
    Writes,
    ReadsOfVersions,
    Everything,
}

#[derive(Clone)]
pub(super) struct Rule {
    pub(super) policy: String,
    /// As written.
    pub(super) path: String,
    pub(super) pattern: Pattern,
    pub(super) capabilities: BTreeSet<String>,
    pub(super) limit: Limit,
    /// The attributes that cause the limit.
    pub(super) conditions: Vec<String>,
    /// Whether a list shows only the entries that the caller can use.
    pub(super) filters_lists: bool,
}

impl Rule {
    pub(super) fn has(&self, capability: &str) -> bool {
        self.capabilities.contains(capability)
    }
}

pub(super) fn parse(policy: &str, text: &str) -> Result<Vec<Rule>, String> {
    let document = hcl::parse(text)?;
    let mut rules = Vec::new();
    for (name, paths) in document.members().unwrap_or_default() {
        if name == "name" {
            continue;
        }
        let paths = paths.members().filter(|_| name == "path");
        for (path, body) in paths.ok_or_else(|| format!("unsupported block {name}"))? {
            let rule = parse_rule(policy, path, body);
            rules.push(rule.ok_or_else(|| format!("invalid or repeated attribute in {path}"))?);
        }
    }
    Ok(rules)
}

fn parse_rule(policy: &str, path: &str, body: &Node) -> Option<Rule> {
    let mut rule = Rule {
        policy: policy.to_owned(),
        path: path.to_owned(),
        pattern: Pattern::new(path),
        capabilities: BTreeSet::new(),
        limit: Limit::Nothing,
        conditions: Vec::new(),
        filters_lists: false,
    };
    let mut seen = BTreeSet::new();
    for (name, value) in body.members()? {
        let capabilities = match name.as_str() {
            "capabilities" => value.texts()?,
            "policy" => match value.texts()?.as_slice() {
                ["deny"] => vec!["deny"],
                ["read"] => vec!["read", "list"],
                ["write" | "sudo"] => vec!["create", "read", "update", "delete", "list"],
                _ => return None,
            },
            "list_scan_response_keys_filter_path" => {
                rule.filters_lists = true;
                rule.conditions.push(name.clone());
                continue;
            }
            _ => {
                let limit = limit_of(name, value)?;
                if limit != Limit::Nothing {
                    rule.limit = rule.limit.max(limit);
                    rule.conditions.push(name.clone());
                }
                continue;
            }
        };
        if !seen.insert(name) {
            return None;
        }
        rule.capabilities.extend(capabilities.into_iter().map(str::to_owned));
    }
    Some(rule)
}

fn limit_of(attribute: &str, value: &Node) -> Option<Limit> {
    let is_version = |name: &str| name == "*" || name.eq_ignore_ascii_case("version");
    Some(match attribute {
        "comment" | "pagination_limit" | "subscribe_event_types" => Limit::Nothing,
        _ if value.members().is_some_and(|members| members.is_empty()) => Limit::Nothing,
        "denied_parameters" if !value.members()?.iter().any(|(name, _)| is_version(name)) => {
            Limit::Writes
        }
        "allowed_parameters" | "denied_parameters" => Limit::ReadsOfVersions,
        _ => Limit::Everything,
    })
}
