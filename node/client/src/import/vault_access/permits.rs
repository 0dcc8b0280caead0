//! Finds the folders and keys on which a set of rules can have permits.

use std::collections::BTreeSet;

use super::decision::{Access, Acl, MANAGING_ENDPOINTS};
use super::document::{Permits, Target, is_valid_id};
use super::inventory::Mount;
use super::pattern::Scope;
use super::rules::Rule;

#[derive(Default)]
pub(super) struct Translation {
    pub(super) permits: Permits,
    /// Where the permits give less than the rules.
    pub(super) differences: BTreeSet<String>,
}

/// `possible` are the rules that only some callers have.
pub(super) fn translate(mounts: &[&Mount], rules: &[&Rule], possible: &[&Rule]) -> Translation {
    let mut result = Translation::default();
    for &mount in mounts {
        for access in Access::ALL {
            let at = |prefix: String, capabilities: &'static [&'static str]| {
                Walk::new(mount, prefix, (rules, possible), access, capabilities)
            };
            let mut walk = at(mount.data_prefix(), access.capabilities());
            if access == Access::Update && mount.is_versioned {
                for (endpoint, capabilities) in MANAGING_ENDPOINTS {
                    walk.others.push(at(format!("{}/{endpoint}/", mount.name), capabilities));
                }
                // On the mount itself, `update` and `create` together allow changing its settings.
                let settings = at(format!("{}/", mount.name), &["update"]);
                walk.may_cover_mount = settings.allows("config").is_some();
            }
            walk.visit("", false, &mut result);
        }
    }
    result
}

/// Whether `wide` gives everything that `narrow` does.
pub(super) fn includes(wide: &[&Permits], narrow: &Permits) -> bool {
    narrow.iter().all(|(target, permit)| {
        let (Target::Folder(id) | Target::Variable(id)) = target;
        let above: Vec<Target> = parents(id).map(|path| Target::Folder(path.to_owned())).collect();
        permit.access.iter().all(|access| {
            above.iter().chain([target]).any(|place| {
                wide.iter().any(|one| one.get(place).is_some_and(|p| p.access.contains(access)))
            })
        })
    })
}

/// Whether the permits give the access on a folder that contains everything below `directory`, which ends with a slash.
pub(super) fn covers(permits: &Permits, directory: &str, access: Access) -> bool {
    parents(directory).any(|path| {
        permits
            .get(&Target::Folder(path.to_owned()))
            .is_some_and(|one| one.access.contains(&access))
    })
}

fn parents(path: &str) -> impl Iterator<Item = &str> {
    path.match_indices('/').map(|(end, _)| &path[..end])
}

/// The path in the mount that a rule spells out before any wildcard. It may have no secrets yet.
fn named_path(rule: &Rule, prefix: &str) -> String {
    let mut segments: Vec<&str> = rule.pattern.body.split('/').collect();
    if rule.pattern.is_prefix {
        segments.pop();
    }
    let inside = segments.into_iter().skip(prefix.matches('/').count());
    inside.take_while(|segment| *segment != "+").collect::<Vec<_>>().join("/")
}

struct Walk<'a> {
    mount: &'a Mount,
    prefix: String,
    acl: Acl<'a>,
    named: BTreeSet<String>,
    /// The other endpoints that must allow a path too.
    others: Vec<Self>,
    may_cover_mount: bool,
}

impl<'a> Walk<'a> {
    fn new(
        mount: &'a Mount,
        prefix: String,
        (rules, possible): (&[&'a Rule], &[&'a Rule]),
        access: Access,
        capabilities: &'static [&'static str],
    ) -> Self {
        let applies = |rule: &&Rule| rule.pattern.touches(Scope::Below(&prefix));
        let (mut uncertain, certain): (Vec<&Rule>, Vec<&Rule>) =
            rules.iter().copied().filter(applies).partition(|rule| rule.pattern.is_template);
        uncertain.extend(possible.iter().copied().filter(applies));
        let named = certain.iter().map(|rule| named_path(rule, &prefix)).collect();
        let is_versioned = mount.is_versioned;
        let acl = Acl { certain, possible: uncertain, access, capabilities, is_versioned };
        Self { mount, prefix, acl, named, others: Vec::new(), may_cover_mount: true }
    }

    fn at_all_endpoints(&self, holds: impl Fn(&Self) -> bool) -> bool {
        holds(self) && self.others.iter().all(holds)
    }

    /// The empty path is the mount itself. `is_reported` says that a folder above was reported as expanded.
    fn visit(&self, path: &str, is_reported: bool, result: &mut Translation) {
        let (directory, id) = if path.is_empty() {
            (String::new(), self.mount.name.clone())
        } else {
            (format!("{path}/"), format!("{}/{path}", self.mount.name))
        };
        if !self.at_all_endpoints(|one| {
            one.acl.may_allow(Scope::Path(&one.request(path)))
                || one.acl.may_allow(Scope::Below(&one.request(&directory)))
        }) {
            return;
        }
        if !is_valid_id(&id) {
            result.differences.insert(format!("{id} is left out, because it is not a valid ID"));
            return;
        }
        if let Some(rule) = self.folder_rule(path, &directory)
            && self.others.iter().all(|one| one.folder_rule(path, &directory).is_some())
            && (self.may_cover_mount || !path.is_empty())
        {
            self.add(Target::Folder(id), rule, result);
            return;
        }
        let is_expanded = self.at_all_endpoints(|one| {
            one.acl.allows_with_exceptions(Scope::Below(&one.request(&directory))).is_some()
        });
        if is_expanded && !is_reported {
            result.differences.insert(format!(
                "{id}/ contains paths that are not allowed, so permits cover only the allowed paths \
                 that exist today"
            ));
        }
        if !path.is_empty() {
            self.add_keys(path, &id, result);
        }
        let named = self.named.iter().chain(self.others.iter().flat_map(|one| &one.named));
        let known = self.secrets_below(&directory).chain(named.map(String::as_str));
        let children: BTreeSet<&str> = known
            .filter_map(|other| other.strip_prefix(directory.as_str())?.split('/').next())
            .filter(|name| !name.is_empty())
            .collect();
        for child in children {
            self.visit(&format!("{directory}{child}"), is_reported || is_expanded, result);
        }
    }

    /// The rule that justifies a permit on the whole folder.
    fn folder_rule(&self, path: &str, directory: &str) -> Option<&'a Rule> {
        let Mount { secrets, unlisted, .. } = self.mount;
        // The key `b/c` of the secret `a` is a variable in the folder `a/b`.
        let has_foreign_key = parents(path).any(|parent| {
            let start = &directory[parent.len() + 1..];
            let mut keys = secrets.get(parent).into_iter().flatten().flatten();
            keys.any(|key| key.starts_with(start)) && self.allows(parent).is_none()
        });
        if has_foreign_key {
            return None;
        }
        let below = self.request(directory);
        let exists = secrets.contains_key(path);
        if let Some(rule) = self.acl.allows(Scope::Below(&below)) {
            let is_sensitive = exists
                || unlisted.iter().any(|hidden| path.starts_with(hidden.as_str()))
                || self.acl.excludes(&self.request(path));
            let is_safe = path.is_empty() || !is_sensitive || self.allows(path).is_some();
            return is_safe.then_some(rule);
        }
        let rule = self.allows(path).filter(|_| !path.is_empty())?;
        let overlaps = |hidden: &String| {
            hidden.starts_with(directory) || directory.starts_with(hidden.as_str())
        };
        let is_safe = (exists || (!rule.pattern.is_prefix && self.named.contains(path)))
            && !unlisted.iter().any(overlaps)
            && !self.acl.restricts(Scope::Below(&below))
            && self.secrets_below(directory).all(|secret| self.allows(secret).is_some());
        is_safe.then_some(rule)
    }

    fn add_keys(&self, path: &str, id: &str, result: &mut Translation) {
        let keys = self.mount.secrets.get(path);
        if (keys.is_none() && !self.named.contains(path))
            || !self.at_all_endpoints(|one| {
                one.acl.allows_with_exceptions(Scope::Path(&one.request(path))).is_some()
            })
        {
            return;
        }
        let is_allowed = self.at_all_endpoints(|one| one.allows(path).is_some());
        let Some(rule) = self.allows(path).filter(|_| is_allowed) else {
            result.differences.insert(format!(
                "access to {id} is reduced, because a template or another policy could restrict it"
            ));
            return;
        };
        if keys.is_none() {
            if !rule.pattern.is_prefix {
                result.differences.insert(format!(
                    "{id} is left out, because it does not exist and a folder permit would cover other secrets"
                ));
            }
            return;
        }
        result.differences.insert(format!(
            "a folder permit on {id} would cover other secrets, so permits cover only its current keys"
        ));
        if self.acl.access == Access::Create {
            return;
        }
        for key in keys.into_iter().flatten().flatten() {
            let variable = format!("{id}/{key}");
            if is_valid_id(&variable) && !key.contains('/') {
                self.add(Target::Variable(variable), rule, result);
            } else {
                result.differences.insert(format!("key {key} of {id} has an invalid name"));
            }
        }
    }

    fn add(&self, target: Target, rule: &Rule, result: &mut Translation) {
        let permit = result.permits.entry(target).or_default();
        permit.access.insert(self.acl.access);
        permit.origins.insert((rule.policy.clone(), rule.path.clone()));
    }

    fn allows(&self, path: &str) -> Option<&'a Rule> {
        self.acl.allows(Scope::Path(&self.request(path)))
    }

    fn request(&self, path: &str) -> String {
        format!("{}{path}", self.prefix)
    }

    fn secrets_below<'s>(&'s self, directory: &'s str) -> impl Iterator<Item = &'s str> {
        let following = self.mount.secrets.range(directory.to_owned()..);
        following.map(|(path, _)| path.as_str()).take_while(move |path| path.starts_with(directory))
    }
}
