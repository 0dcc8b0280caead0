//! Finds the declaration of an annotation, and what the annotation affects.

use super::declaration::{Bearing, Declaration, Namespace};
use super::syntax::Syntax;
use super::table::NAMESPACES;
use crate::types::id::ResourceKind;

/// The declarations whose names begin with `prefix`.
pub fn declarations(prefix: &str) -> impl Iterator<Item = &'static Declaration> {
    let all = NAMESPACES.iter().flat_map(|namespace| namespace.declarations);
    all.filter(move |row| row.name.starts_with(prefix))
}

/// The declaration that gives an annotation an effect on this kind of record.
pub fn find(kind: ResourceKind, name: &str) -> Option<&'static Declaration> {
    matching(name).find(|row| row.applies_to(kind))
}

/// What an annotation affects on this kind of record. A name that is not declared there has the bearing of its prefix.
pub fn bearing(kind: ResourceKind, name: &str) -> Bearing {
    find(kind, name).map_or_else(|| assumed_bearing(name), |row| row.bearing)
}

/// The valid values of an annotation, if an enrolling host needs its factory's permission for it at a feature level.
pub fn privileged_on_host(name: &str, level: u32) -> Option<Syntax> {
    let is_reserved = |one: &Namespace| one.reserved_on_hosts.is_some_and(|since| since <= level);
    match matching(name).find(|row| row.level <= level && row.applies_to(ResourceKind::Host)) {
        Some(row) => row.bearing.affects_access().then_some(row.syntax),
        None => namespaces(name).any(is_reserved).then_some(Syntax::Text),
    }
}

pub(super) fn matching(name: &str) -> impl Iterator<Item = &'static Declaration> {
    namespaces(name)
        .flat_map(|namespace| namespace.declarations)
        .filter(move |row| row.matches(name))
}

fn namespaces(name: &str) -> impl Iterator<Item = &'static Namespace> {
    NAMESPACES.iter().filter(move |namespace| name.starts_with(namespace.prefix))
}

fn assumed_bearing(name: &str) -> Bearing {
    namespaces(name).next().map_or(Bearing::Neutral, |namespace| namespace.bearing)
}
