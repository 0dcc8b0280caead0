//! The properties that each annotation and each prefix must declare.

use super::syntax::Syntax;
use crate::types::id::ResourceKind;

const SERVICE: &str = "SERVICE/";
const OPTIONAL_SERVICE: &str = "[SERVICE/]";

/// The annotations whose names share a prefix.
#[derive(Debug)]
pub struct Namespace {
    /// How the names begin.
    pub prefix: &'static str,
    /// The heading in the manual.
    pub title: &'static str,
    /// What a load does with the names that no row declares.
    pub unknown: Unknown,
    /// What those names are assumed to affect, because a later release may declare them.
    pub bearing: Bearing,
    /// The feature level from which an enrolling host needs its factory's permission for those names.
    pub reserved_on_hosts: Option<u32>,
    /// The rows. The first one that matches applies.
    pub declarations: &'static [Declaration],
}

/// Whether a load warns about a name that is not declared.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unknown {
    /// Always.
    Warn,
    /// Unless it has this value, which turns it off. A policy update cannot remove an annotation.
    WarnUnless(&'static str),
    /// Only if it resembles a declared name, because other tools use the prefix too.
    WarnIfSimilar,
}

/// What a change of an annotation can affect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Bearing {
    /// Nobody gains or loses anything.
    Neutral,
    /// What a role can obtain, or for how long.
    Access,
    /// Access, by deciding who can prove to be a role, or for how long.
    Login,
}

impl Bearing {
    /// Whether a change can give access or take it away.
    pub fn affects_access(self) -> bool {
        self != Self::Neutral
    }
}

/// The records on which an annotation has an effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Place {
    /// Their kinds.
    pub kinds: &'static [ResourceKind],
    /// One such record, as messages call it.
    pub noun: &'static str,
}

impl Place {
    /// The webservice of a CA.
    pub const CA: Self = Self::new(&[ResourceKind::Webservice], "a CA's webservice");
    /// The webservice of a CA's profile.
    pub const PROFILE: Self = Self::new(&[ResourceKind::Webservice], "a CA profile's webservice");

    pub(super) const fn new(kinds: &'static [ResourceKind], noun: &'static str) -> Self {
        Self { kinds, noun }
    }
}

/// One annotation.
#[derive(Debug)]
pub struct Declaration {
    /// Its name or pattern. `SERVICE/` stands for one segment, which is optional if it is in brackets. A final `CLAIM`
    /// or `NAME` stands for any text.
    pub name: &'static str,
    /// Where it has an effect.
    pub place: Place,
    /// Its valid values.
    pub syntax: Syntax,
    /// What it affects.
    pub bearing: Bearing,
    /// The feature level from which the log knows this row.
    pub level: u32,
    /// One sentence for the manual.
    pub description: &'static str,
}

impl Declaration {
    /// Whether it has an effect on this kind of record.
    pub fn applies_to(&self, kind: ResourceKind) -> bool {
        self.place.kinds.contains(&kind)
    }

    /// Whether it declares this name.
    pub fn matches(&self, name: &str) -> bool {
        if [Place::CA, Place::PROFILE].contains(&self.place) {
            return super::value::is_same_ca_name(self.name, name);
        }
        let (prefix, service, short) = self.parts();
        let Some(rest) = name.strip_prefix(prefix) else { return false };
        let is_short = |text: &str| {
            let open = short.strip_suffix("CLAIM").or_else(|| short.strip_suffix("NAME"));
            open.map_or(text == short, |start| text.len() > start.len() && text.starts_with(start))
        };
        let is_for_service =
            || rest.split_once('/').is_some_and(|(id, rest)| !id.is_empty() && is_short(rest));
        match service {
            SERVICE => is_for_service(),
            OPTIONAL_SERVICE => is_short(rest) || is_for_service(),
            _ => is_short(rest),
        }
    }

    /// Whether it matches every name with its prefix, and so says nothing about other kinds of records.
    pub fn is_catch_all(&self) -> bool {
        short_name(self.name) == "NAME"
    }

    /// The name as it is written for one service, or for all.
    pub(super) fn spelled_for(&self, service: Option<&str>) -> String {
        match (self.parts(), service) {
            ((prefix, SERVICE | OPTIONAL_SERVICE, short), Some(id)) => {
                format!("{prefix}{id}/{short}")
            }
            _ => self.name.replace(OPTIONAL_SERVICE, ""),
        }
    }

    /// The prefix, the placeholder for a service, and the rest.
    fn parts(&self) -> (&'static str, &'static str, &'static str) {
        let (prefix, rest) = self.name.split_at(end_of_first_segment(self.name));
        let (service, short) = rest.split_at(rest.len() - short_name(self.name).len());
        (prefix, service, short)
    }
}

/// A declared name without its prefix and its service, for features that read all annotations with their prefix.
pub const fn short_name(declared: &str) -> &str {
    let rest = declared.split_at(end_of_first_segment(declared)).1;
    let service = match rest.as_bytes() {
        [b'[', ..] => OPTIONAL_SERVICE,
        [b'S', ..] => SERVICE,
        _ => "",
    };
    rest.split_at(service.len()).1
}

/// The position after the first slash, or 0.
const fn end_of_first_segment(name: &str) -> usize {
    let mut at = 0;
    while at < name.len() {
        if name.as_bytes()[at] == b'/' {
            return at + 1;
        }
        at += 1;
    }
    0
}
