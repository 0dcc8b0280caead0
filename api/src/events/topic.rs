//! Matches plain writes to the watchers that they may concern, so that other watchers cost nothing.

use std::collections::HashSet;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher, Hash};

use conclave_domain::access::rbac::{self, Subject};
use conclave_domain::edge::Part;
use conclave_domain::state::State;
use conclave_domain::types::id::{ResourceId, ResourceKind};

use super::batch::Batch;
use super::entry::{VALUE_WRITTEN, written_variable};
use super::filter::{Filter, prefixes};
use super::scan::is_auditor;

/// A watcher that would need more topics is woken by every write in its account.
const TOPICS_MAX: usize = 256;

/// The hash of an account, a prefix, a variable or a role. A collision only causes a needless scan.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Topic(u64);

impl Topic {
    /// Every batch has this topic.
    pub(super) const ANY: Self = Self(0);

    fn new(key: impl Hash) -> Self {
        Self(BuildHasherDefault::<DefaultHasher>::default().hash_one(key))
    }
}

/// Each plain write that the watcher receives has one of these topics, until the watcher's access changes.
pub(super) fn of_watcher(state: &State, subject: Subject<'_>, filter: &Filter) -> Vec<Topic> {
    let account = subject.role.account();
    let topics = if !filter.selects_type(VALUE_WRITTEN) {
        Vec::new()
    } else if !filter.selects_all_resources() {
        let prefix = filter.prefix.as_deref().map(|prefix| Topic::new((account, prefix)));
        let named = filter.resources.iter().map(|id| {
            let is_folder = id.kind() == ResourceKind::Folder;
            if is_folder { Topic::new((account, id.path())) } else { Topic::new(id) }
        });
        named.chain(prefix).collect()
    } else if is_auditor(state, subject) {
        vec![Topic::new(account)]
    } else {
        let roles = subject.groups.iter().chain([subject.role]);
        roles.flat_map(|role| rbac::held_roles(state, role)).map(Topic::new).collect()
    };
    if topics.len() > TOPICS_MAX { vec![Topic::new(account)] } else { topics }
}

/// Each plain write to a variable of a part has one of these topics, until the part changes.
pub(super) fn of_edge(state: &State, part: &Part) -> Vec<Topic> {
    let roles = rbac::held_roles(state, &part.edge).into_iter().map(Topic::new);
    let topics: Vec<_> = roles.chain(part.settings.iter().map(Topic::new)).collect();
    if topics.len() > TOPICS_MAX { vec![Topic::new(part.edge.account())] } else { topics }
}

/// Each plain write to one of the variables has one of these topics.
pub(super) fn of_variables(variables: &[&ResourceId]) -> Vec<Topic> {
    variables.iter().map(Topic::new).collect()
}

/// `None` if the batch has anything but plain writes, and so may concern everyone.
pub(super) fn of_batch(state: &State, batch: &Batch) -> Option<HashSet<Topic>> {
    let events = batch.entries.iter().flat_map(|entry| &entry.history.events);
    let variables: HashSet<&ResourceId> = events.map(written_variable).collect::<Option<_>>()?;
    let mut topics = HashSet::from([Topic::ANY]);
    let folders: HashSet<_> = variables.iter().flat_map(|id| state.folders_over(id)).collect();
    let inherited = folders.iter().flat_map(|folder| state.permissions(folder));
    topics.extend(inherited.map(|(key, _)| Topic::new(&key.role)));
    for id in variables {
        topics.extend([
            Topic::new(id.account()),
            Topic::new(id),
            Topic::new(&state.resource(id)?.owner),
        ]);
        topics.extend(prefixes(id).map(|prefix| Topic::new((id.account(), prefix))));
        topics.extend(state.permissions(id).iter().map(|(key, _)| Topic::new(&key.role)));
    }
    Some(topics)
}
