//! Finds the folders and variables on which a set of rules can have permits.

use std::collections::BTreeSet;

use super::decision::{Access, Acl};
use super::document::{Credential, Extent, Permits, Target, is_valid_id};
use super::inventory::Mount;
use super::pattern::Scope;
use super::rules::Rule;

#[derive(Default)]
pub(super) struct Translation {
    pub(super) permits: Permits,
    /// Where the permits give less than the rules.
    pub(super) differences: BTreeSet<String>,
}

impl Translation {
    fn add(&mut self, id: &str, extent: Extent, access: Access, rules: &[&Rule]) {
        let permit = self.permits.entry(Target { path: id.to_owned(), extent }).or_default();
        permit.access.insert(access);
        permit.origins.extend(rules.iter().map(|rule| (rule.policy.clone(), rule.path.clone())));
    }
}

/// What rules can give access to.
#[derive(Clone, Copy)]
pub(super) struct Resources<'a> {
    pub(super) mounts: &'a [&'a Mount],
    pub(super) credentials: &'a [Credential],
}

/// `possible` are the rules that only some callers have.
pub(super) fn translate(
    resources: Resources<'_>,
    rules: &[Rule],
    possible: &[Rule],
) -> Translation {
    let mut result = Translation::default();
    for credential in resources.credentials {
        add_credential(credential, rules, possible, &mut result);
    }
    for &mount in resources.mounts {
        for access in Access::ALL {
            let at = |prefix: String, capabilities: &'static [&'static str]| {
                Endpoint::new(mount, prefix, (rules, possible), access, capabilities)
            };
            let requests = access.requests(mount.is_versioned).into_iter();
            let endpoints: Vec<Endpoint<'_>> =
                requests.map(|(name, capabilities)| at(mount.prefix(name), capabilities)).collect();
            let settings = access.on_settings().filter(|_| mount.is_versioned);
            let may_cover_mount = settings.is_none_or(|capabilities| {
                at(format!("{}/", mount.name), capabilities).allows_own("config").is_some()
            });
            if !endpoints.is_empty() {
                Walk { mount, access, endpoints, may_cover_mount }.visit("", false, &mut result);
            }
        }
    }
    result
}

/// Each of a role's paths returns the same credentials, so access to one is enough.
fn add_credential(
    credential: &Credential,
    rules: &[Rule],
    possible: &[Rule],
    result: &mut Translation,
) {
    // Constraints on parameters apply to a request that has some, as they do to a write.
    let (access, methods): (Access, &[&'static [&'static str]]) = if credential.has_parameters {
        (Access::Write, &[&["read"], &["update"]])
    } else {
        (Access::Read, &[&["read"]])
    };
    let (mut allowing, mut is_reduced) = (Vec::new(), false);
    for path in &credential.paths {
        let scope = Scope::Path(path);
        for &capabilities in methods {
            let (certain, possible) = split(rules, possible, |rule| rule.pattern.touches(scope));
            let acl = Acl { certain, possible, access, capabilities, is_versioned: false };
            allowing.extend(acl.allows(scope));
            is_reduced |= acl.allows_with_exceptions(scope).is_some();
        }
    }
    if !allowing.is_empty() {
        for id in &credential.fetched {
            result.add(id, Extent::Variable, Access::Read, &allowing);
        }
    } else if is_reduced {
        result.differences.insert(format!(
            "access to {} is left out, because another rule could restrict it for some callers",
            credential.source
        ));
    }
}

/// Of the rules that apply, those that every caller has, and the others, which include all templates.
fn split<'a>(
    rules: &'a [Rule],
    possible: &'a [Rule],
    applies: impl Fn(&Rule) -> bool,
) -> (Vec<&'a Rule>, Vec<&'a Rule>) {
    let (mut uncertain, certain): (Vec<&Rule>, Vec<&Rule>) =
        rules.iter().filter(|rule| applies(rule)).partition(|rule| rule.pattern.is_template);
    uncertain.extend(possible.iter().filter(|rule| applies(rule)));
    (certain, uncertain)
}

/// Whether `wide` gives everything that `narrow` does.
pub(super) fn includes(wide: &[&Permits], narrow: &Permits) -> bool {
    narrow.iter().all(|(target, permit)| {
        permit.access.iter().all(|access| gives(wide, &target.path, target.extent, *access))
    })
}

/// Whether the permits give the access on this extent of a path.
pub(super) fn gives(all: &[&Permits], path: &str, extent: Extent, access: Access) -> bool {
    let on = |path: &str, extent: Extent| {
        let target = Target { path: path.to_owned(), extent };
        all.iter().any(|one| one.get(&target).is_some_and(|found| found.access.contains(&access)))
    };
    if extent == Extent::Variable {
        return on(path, extent);
    }
    let mut parents = path.match_indices('/').map(|(end, _)| &path[..end]);
    on(path, extent)
        || on(path, Extent::Whole)
        || (on(path, Extent::Own) && on(path, Extent::Below))
        || parents.any(|parent| on(parent, Extent::Whole) || on(parent, Extent::Below))
}

/// The path in the mount that a rule spells out before any wildcard. It may have no secrets yet.
pub(super) fn named_path(rule: &Rule, prefix: &str) -> String {
    let mut segments: Vec<&str> = rule.pattern.body.split('/').collect();
    if rule.pattern.is_prefix {
        segments.pop();
    }
    let inside = segments.into_iter().skip(prefix.matches('/').count());
    inside.take_while(|segment| *segment != "+").collect::<Vec<_>>().join("/")
}

/// The rules for one endpoint of a mount. Paths are relative to it, and the empty path is the mount itself.
struct Endpoint<'a> {
    prefix: String,
    acl: Acl<'a>,
    named: BTreeSet<String>,
}

impl<'a> Endpoint<'a> {
    fn new(
        mount: &Mount,
        prefix: String,
        (rules, possible): (&'a [Rule], &'a [Rule]),
        access: Access,
        capabilities: &'static [&'static str],
    ) -> Self {
        let applies = |rule: &Rule| {
            rule.pattern.touches(Scope::Directories(&prefix))
                || rule.pattern.touches(Scope::Path(prefix.trim_end_matches('/')))
        };
        let (certain, uncertain) = split(rules, possible, applies);
        let named = certain.iter().map(|rule| named_path(rule, &prefix)).collect();
        let is_versioned = mount.is_versioned;
        let acl = Acl { certain, possible: uncertain, access, capabilities, is_versioned };
        Self { prefix, acl, named }
    }

    /// The request path with a final slash.
    fn directory(&self, path: &str) -> String {
        format!("{}{path}{}", self.prefix, if path.is_empty() { "" } else { "/" })
    }

    fn below<'d>(&self, directory: &'d str) -> Scope<'d> {
        if self.acl.access == Access::List {
            Scope::Directories(directory)
        } else {
            Scope::Below(directory)
        }
    }

    fn may_allow(&self, path: &str) -> bool {
        let directory = self.directory(path);
        self.acl.may_allow(Scope::Path(directory.trim_end_matches('/')))
            || self.acl.may_allow(self.below(&directory))
    }

    fn allows_own(&self, path: &str) -> Option<&'a Rule> {
        if self.acl.access == Access::List {
            return self.acl.allows_listing(&self.directory(path));
        }
        self.acl.allows(Scope::Path(&format!("{}{path}", self.prefix)))
    }

    fn allows_below(&self, path: &str) -> Option<&'a Rule> {
        self.acl.allows(self.below(&self.directory(path)))
    }

    /// Whether Vault allows the path itself for some callers, or in some releases.
    fn sometimes_allows_own(&self, path: &str) -> bool {
        let directory = self.directory(path);
        let forms = if self.acl.access == Access::List {
            self.acl.deciding_forms(&directory)
        } else {
            vec![directory.trim_end_matches('/')]
        };
        forms.into_iter().any(|form| self.acl.allows_with_exceptions(Scope::Path(form)).is_some())
    }

    fn mostly_allows_below(&self, path: &str) -> bool {
        self.acl.allows_with_exceptions(self.below(&self.directory(path))).is_some()
    }
}

struct Walk<'a> {
    mount: &'a Mount,
    access: Access,
    /// All of them must allow a path.
    endpoints: Vec<Endpoint<'a>>,
    may_cover_mount: bool,
}

impl<'a> Walk<'a> {
    /// `is_reported` says that a folder above was reported as expanded.
    fn visit(&self, path: &str, is_reported: bool, result: &mut Translation) {
        if !self.endpoints.iter().all(|one| one.may_allow(path)) {
            return;
        }
        let (directory, id) = if path.is_empty() {
            (String::new(), self.mount.name.clone())
        } else {
            (format!("{path}/"), format!("{}/{path}", self.mount.name))
        };
        // The ID needs room for a key, or for the suffix of an extent.
        if !is_valid_id(&format!("{id}/key")) {
            result.differences.insert(format!("{id} is left out, because it is not a valid ID"));
            return;
        }
        let below = self.rules(|one| one.allows_below(path));
        // The mount itself can be listed, but is not a secret.
        let has_own = !path.is_empty() || self.access == Access::List;
        let own = if has_own {
            self.rules(|one| one.allows_own(path))
        } else {
            below.clone().filter(|_| self.may_cover_mount)
        };
        if has_own
            && own.is_none()
            && self.endpoints.iter().all(|one| one.sometimes_allows_own(path))
        {
            result.differences.insert(format!(
                "access to {id} is reduced, because another rule could restrict it for some callers \
                 or in some releases of Vault"
            ));
        }
        let is_complete = below.is_some();
        match (own, below) {
            (Some(own), Some(below)) => {
                result.add(&id, Extent::Whole, self.access, &[own, below].concat());
            }
            (Some(own), None) => result.add(&id, Extent::Own, self.access, &own),
            (None, Some(below)) => result.add(&id, Extent::Below, self.access, &below),
            (None, None) => {}
        }
        if is_complete {
            return;
        }
        let is_expanded = self.endpoints.iter().all(|one| one.mostly_allows_below(path));
        if is_expanded && !is_reported {
            result.differences.insert(format!(
                "{id}/ contains paths that are not allowed, so permits cover only the allowed paths \
                 that exist today"
            ));
        }
        for child in self.children(&directory) {
            self.visit(&format!("{directory}{child}"), is_reported || is_expanded, result);
        }
    }

    /// The deciding rule of each endpoint, if all of them have one.
    fn rules(&self, find: impl Fn(&Endpoint<'a>) -> Option<&'a Rule>) -> Option<Vec<&'a Rule>> {
        self.endpoints.iter().map(find).collect()
    }

    /// The names in a directory that exist, or that a rule spells out.
    fn children(&self, directory: &str) -> BTreeSet<&str> {
        let following = self.mount.secrets.range(directory.to_owned()..);
        let existing = following.take_while(|path| path.starts_with(directory));
        existing
            .chain(self.endpoints.iter().flat_map(|one| &one.named))
            .filter_map(|path| path.strip_prefix(directory)?.split('/').next())
            .filter(|name| !name.is_empty())
            .collect()
    }
}
