//! Decides when to add a variable that no policy declares.
//!
//! A write cannot choose the owner or the permits of a new variable: the nearest policy owns it, and in a KV mount the
//! groups `readers` and `writers` of that policy receive permits. The write must therefore happen between two loads at
//! which the target yields the source's owner, and no permit that the source lacks.

use std::collections::{BTreeMap, BTreeSet};

use conclave_domain::rules::kv::{MountVersion, RESERVED_MOUNTS, convention};
use conclave_domain::state::KV_ANNOTATION;

use super::contents::{Contents, LocalId, Relation, directories};

pub(super) struct Timeline<'a> {
    pub(super) source: &'a Contents,
    pub(super) target: &'a Contents,
    /// For each record of the source, the number of loads after which it exists.
    pub(super) loaded: &'a BTreeMap<LocalId, usize>,
    /// The numbers of loads after which a write is possible.
    pub(super) stages: &'a BTreeSet<usize>,
}

impl Timeline<'_> {
    /// The last suitable stage, with the permits that the variable receives there.
    pub(super) fn place(&self, id: &LocalId, owner: &LocalId) -> Option<(usize, Vec<Relation>)> {
        directories(&id.identifier).next()?;
        self.stages.iter().rev().find_map(|&stage| {
            let policy = directories(&id.identifier)
                .map(|path| LocalId::new("policy", path))
                .find(|policy| self.exists(policy, stage))
                .filter(|policy| *policy != LocalId::root());
            let permits: Vec<_> =
                policy.iter().flat_map(|policy| self.permits(id, policy, stage)).collect();
            let is_same = policy.unwrap_or_else(LocalId::admin) == *owner
                && permits.iter().all(|permit| self.source.undeclared_permits.contains(permit));
            is_same.then_some((stage, permits))
        })
    }

    fn permits(&self, variable: &LocalId, policy: &LocalId, stage: usize) -> Vec<Relation> {
        let mut permits = Vec::new();
        for name in ["readers", "writers"] {
            let group = LocalId::new("group", &format!("{}/{name}", policy.identifier));
            if self.exists(&group, stage)
                && self.is_mounted(variable, stage)
                && let Some((_, privileges)) = convention::parse(&group.identifier)
            {
                permits.extend(privileges.iter().map(|&privilege| Relation::Permit {
                    resource: variable.clone(),
                    role: group.clone(),
                    privilege: privilege.to_owned(),
                }));
            }
        }
        permits
    }

    fn is_mounted(&self, variable: &LocalId, stage: usize) -> bool {
        let is_mount = |contents: &Contents, policy: &LocalId| {
            let record = contents.records.get(policy);
            let version = record.and_then(|record| record.annotations.get(KV_ANNOTATION));
            version.is_some_and(|version| MountVersion::parse(version).is_some())
        };
        let paths = || directories(&variable.identifier);
        !paths().last().is_some_and(|top| RESERVED_MOUNTS.contains(&top))
            && paths().map(|path| LocalId::new("policy", path)).any(|policy| {
                is_mount(self.target, &policy)
                    || (self.is_loaded(&policy, stage) && is_mount(self.source, &policy))
            })
    }

    fn exists(&self, id: &LocalId, stage: usize) -> bool {
        self.target.records.contains_key(id) || self.is_loaded(id, stage)
    }

    fn is_loaded(&self, id: &LocalId, stage: usize) -> bool {
        self.loaded.get(id).is_some_and(|loads| *loads <= stage)
    }
}
