//! Decides as Vault does whether a set of rules allows access. If that depends on the caller, the answer is no.

use std::cmp::Ordering;

use super::pattern::Scope;
use super::rules::{Limit, Rule};

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Access {
    Read,
    Write,
    Delete,
    /// Includes writing and deleting, and in a version 2 mount the [`MANAGING_ENDPOINTS`].
    Update,
    /// Includes updating, because Conclave's `create` also adds keys to existing secrets.
    Create,
}

/// The endpoints besides `data` that Conclave's `update` opens, with the capabilities that Vault requires for them.
pub(super) const MANAGING_ENDPOINTS: [(&str, &[&str]); 4] = [
    ("delete", &["update"]),
    ("undelete", &["update"]),
    ("destroy", &["update"]),
    ("metadata", &["create", "update", "delete"]),
];

impl Access {
    pub(super) const ALL: [Self; 5] =
        [Self::Read, Self::Write, Self::Delete, Self::Update, Self::Create];

    /// Those that it requires on the data.
    pub(super) fn capabilities(self) -> &'static [&'static str] {
        match self {
            Self::Read => &["read"],
            Self::Write => &["update"],
            Self::Delete => &["delete"],
            Self::Update => &["update", "delete"],
            Self::Create => &["create", "update"],
        }
    }

    pub(super) fn privileges(self) -> &'static str {
        match self {
            Self::Read => "read, execute",
            Self::Write => "write",
            Self::Delete => "delete",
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

    /// Whether a rule denies or limits a path of the scope, or singles one out without allowing it.
    pub(super) fn restricts(&self, scope: Scope<'_>) -> bool {
        self.rules().filter(|rule| rule.pattern.touches(scope)).any(|rule| {
            let is_allowed = self.grants(&[rule]) || self.merged(rule).is_some();
            self.forbids(rule) || !(is_allowed || rule.pattern.covers(scope))
        })
    }

    /// Whether a rule that ends at this path denies or limits it.
    pub(super) fn excludes(&self, path: &str) -> bool {
        self.rules().any(|rule| {
            !rule.pattern.is_prefix && rule.pattern.covers(Scope::Path(path)) && self.forbids(rule)
        })
    }

    fn rules(&self) -> impl Iterator<Item = &'a Rule> {
        self.certain.iter().chain(&self.possible).copied()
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
            Access::Read if self.is_versioned => Limit::Writes,
            Access::Read => Limit::ReadsOfVersions,
            Access::Write | Access::Delete | Access::Update | Access::Create => Limit::Nothing,
        };
        rule.has("deny") || rule.limit > tolerated
    }
}
