//! Decides as Vault does whether a set of rules allows access. If that depends on the caller, the answer is no.

use std::cmp::Ordering;

use super::pattern::Scope;
use super::rules::{Limit, Rule};

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Access {
    Read,
    /// Applies to the directory at a path, not to the secret.
    List,
    Metadata,
    Write,
    Patch,
    Delete,
    /// Deleting, undeleting and destroying selected versions.
    Destroy,
    /// Writing and deleting metadata.
    Manage,
    /// Includes the other changes, and patching metadata.
    Update,
    /// Requires updating too, because Conclave's `create` also adds keys to existing secrets.
    Create,
}

/// An endpoint of a version 2 mount, and capabilities on it.
type Request = (&'static str, &'static [&'static str]);

const VERSION_CHANGES: [Request; 3] =
    [("delete", &["update"]), ("undelete", &["update"]), ("destroy", &["update"])];

impl Access {
    pub(super) const ALL: [Self; 10] = [
        Self::Read,
        Self::List,
        Self::Metadata,
        Self::Write,
        Self::Patch,
        Self::Delete,
        Self::Destroy,
        Self::Manage,
        Self::Update,
        Self::Create,
    ];

    /// What Vault must allow for it. Empty if the mount has no such access; a version 1 mount has no endpoints.
    pub(super) fn requests(self, is_versioned: bool) -> Vec<Request> {
        let first: Request = match self {
            Self::Metadata | Self::Patch | Self::Destroy | Self::Manage if !is_versioned => {
                return Vec::new();
            }
            Self::Read => ("data", &["read"]),
            Self::List => ("metadata", &["list"]),
            Self::Metadata => ("metadata", &["read"]),
            Self::Write => ("data", &["update"]),
            Self::Patch => ("data", &["patch"]),
            Self::Delete => ("data", &["delete"]),
            Self::Destroy => return VERSION_CHANGES.to_vec(),
            Self::Manage => ("metadata", &["create", "update", "delete"]),
            Self::Update if is_versioned => ("data", &["update", "patch", "delete"]),
            Self::Update => ("data", &["update", "delete"]),
            Self::Create => ("data", &["create", "update"]),
        };
        let mut requests = vec![first];
        if is_versioned && self == Self::Update {
            requests.extend(VERSION_CHANGES);
            requests.push(("metadata", &["create", "update", "patch", "delete"]));
        }
        requests
    }

    /// The capabilities on `MOUNT/config` that it includes on the folder of a version 2 mount.
    pub(super) fn on_settings(self) -> Option<&'static [&'static str]> {
        match self {
            Self::Metadata => Some(&["read"]),
            Self::Manage | Self::Update => Some(&["read", "update"]),
            Self::Read
            | Self::List
            | Self::Write
            | Self::Patch
            | Self::Delete
            | Self::Destroy
            | Self::Create => None,
        }
    }

    pub(super) fn is_part_of_update(self) -> bool {
        matches!(self, Self::Write | Self::Patch | Self::Delete | Self::Destroy | Self::Manage)
    }

    pub(super) fn privilege(self) -> &'static str {
        match self {
            Self::Read => "execute",
            Self::List => "list",
            Self::Metadata => "metadata",
            Self::Write => "write",
            Self::Patch => "patch",
            Self::Delete => "delete",
            Self::Destroy => "destroy",
            Self::Manage => "manage",
            Self::Update => "update",
            Self::Create => "create",
        }
    }
}

/// The rules of a token, for one kind of access to one endpoint of a mount.
pub(super) struct Acl<'a> {
    pub(super) certain: Vec<&'a Rule>,
    /// Templates, and rules that only some callers have. They can take access away, but give none.
    pub(super) possible: Vec<&'a Rule>,
    pub(super) access: Access,
    pub(super) capabilities: &'static [&'static str],
    pub(super) is_versioned: bool,
}

impl<'a> Acl<'a> {
    /// The rule that allows every path of the scope.
    pub(super) fn allows(&self, scope: Scope<'_>) -> Option<&'a Rule> {
        let winner = self.allows_with_exceptions(scope)?;
        let rank = |rule: &Rule| rule.pattern.priority().cmp(&winner.pattern.priority());
        let is_overridden = self.certain.iter().any(|rule| {
            rule.pattern.touches(scope) && rank(rule).is_gt() && self.merged(rule).is_none()
        });
        let may_be_overridden = self.possible.iter().any(|rule| {
            let rank = if rule.pattern.is_template { Ordering::Greater } else { rank(rule) };
            rule.pattern.touches(scope)
                && match rank {
                    Ordering::Greater => !self.grants(&[*rule]),
                    Ordering::Equal => self.forbids(rule),
                    Ordering::Less => false,
                }
        });
        (!is_overridden && !may_be_overridden).then_some(winner)
    }

    /// As [`Self::allows`], but ignores rules that apply to only a part of the scope, or only to some callers.
    pub(super) fn allows_with_exceptions(&self, scope: Scope<'_>) -> Option<&'a Rule> {
        let covering = self.certain.iter().copied().filter(|rule| rule.pattern.covers(scope));
        self.merged(covering.max_by_key(|&rule| rule.pattern.priority())?)
    }

    /// Whether any path of the scope could be allowed.
    pub(super) fn may_allow(&self, scope: Scope<'_>) -> bool {
        self.certain.iter().any(|rule| self.mentions(rule) && rule.pattern.touches(scope))
    }

    /// The rule that allows listing a directory, which is given with its final slash.
    pub(super) fn allows_listing(&self, directory: &str) -> Option<&'a Rule> {
        let deciding = self.deciding_forms(directory);
        let is_opposed = |form: &str| {
            let mut possible = self.possible.iter().copied();
            possible.any(|rule| rule.pattern.touches(Scope::Path(form)) && !self.grants(&[rule]))
        };
        let is_certain = forms(directory).into_iter().all(|form| {
            if deciding.contains(&form) {
                self.allows(Scope::Path(form)).is_some()
            } else {
                !is_opposed(form)
            }
        });
        self.allows(Scope::Path(deciding.first().copied()?)).filter(|_| is_certain)
    }

    /// Vault matches a list both with and without the final slash. An exact rule comes first. Which form the other
    /// rules are tried with first depends on the release, so both must be allowed.
    pub(super) fn deciding_forms<'d>(&self, directory: &'d str) -> Vec<&'d str> {
        let is_matched = |form: &str, only_exactly: bool| {
            self.certain.iter().any(|rule| {
                let is_exact = !rule.pattern.is_prefix && !rule.pattern.has_plus();
                rule.pattern.covers(Scope::Path(form)) && (is_exact || !only_exactly)
            })
        };
        match forms(directory).into_iter().find(|form| is_matched(form, true)) {
            Some(form) => vec![form],
            None => forms(directory).into_iter().filter(|form| is_matched(form, false)).collect(),
        }
    }

    /// A rule that gives the access once all rules with this pattern are merged.
    fn merged(&self, rule: &Rule) -> Option<&'a Rule> {
        let same: Vec<&'a Rule> =
            self.certain.iter().copied().filter(|other| other.pattern == rule.pattern).collect();
        same.iter().copied().find(|one| self.mentions(one)).filter(|_| self.grants(&same))
    }

    fn mentions(&self, rule: &Rule) -> bool {
        self.capabilities.iter().any(|capability| rule.has(capability))
    }

    fn grants(&self, rules: &[&Rule]) -> bool {
        let mut needed = self.capabilities.iter();
        needed.all(|capability| rules.iter().any(|rule| rule.has(capability)))
            && !rules.iter().any(|rule| self.forbids(rule))
    }

    fn forbids(&self, rule: &Rule) -> bool {
        let tolerated = match self.access {
            Access::Read if !self.is_versioned => Limit::ReadsOfVersions,
            Access::Read | Access::List | Access::Metadata => Limit::Writes,
            Access::Write
            | Access::Patch
            | Access::Delete
            | Access::Destroy
            | Access::Manage
            | Access::Update
            | Access::Create => Limit::Nothing,
        };
        rule.has("deny")
            || rule.limit > tolerated
            || (rule.filters_lists && self.access == Access::List)
    }
}

fn forms(directory: &str) -> [&str; 2] {
    [directory, directory.strip_suffix('/').unwrap_or(directory)]
}
