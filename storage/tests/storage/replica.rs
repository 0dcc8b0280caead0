//! A state store on a simulated disk that reports what each entry does, and a source of entries for it.

use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use conclave_domain::model::command::{self, Actor, Command, Envelope};
use conclave_domain::model::records::RequestId;
use conclave_domain::types::time::Timestamp;
use conclave_generator::{Generator, Random};
use conclave_storage::disk::sim::SimDisk;
use conclave_storage::engine::{Engine, Profile};
use conclave_storage::keys::Table;
use conclave_storage::{CommittedEntry, Datadir, EntryKind, StateStore};

use crate::fixtures::simulated_datadir;

/// A key of the database with its new value, or with none if it was deleted.
pub(crate) type Write = (Vec<u8>, Option<Vec<u8>>);

pub(crate) struct Replica {
    pub(crate) store: StateStore,
    datadir: Datadir,
    database: Arc<dyn Engine>,
    /// The database at the last call of `writes`, sorted by key.
    seen: Vec<(Vec<u8>, Vec<u8>)>,
}

impl Replica {
    pub(crate) fn new() -> Self {
        let (datadir, _) = simulated_datadir(&SimDisk::new(0));
        let (store, disk) = (StateStore::open(&datadir).unwrap(), datadir.disk());
        let mut paths = disk
            .list_dir(&datadir.state_dir())
            .unwrap()
            .into_iter()
            .map(|name| datadir.state_dir().join(name));
        let generation = paths.find(|path| !disk.list_dir(path).unwrap().is_empty()).unwrap();
        let database = disk.open_engine(&generation, Profile::State).unwrap();
        Self { store, datadir, database, seen: Vec::new() }
    }

    /// Applies the next entries in one batch, and returns their replies.
    pub(crate) fn apply_all(&self, kinds: impl IntoIterator<Item = EntryKind>) -> Vec<Vec<u8>> {
        let first = self.store.applied_index() + 1;
        let entries: Vec<_> = (first..)
            .zip(kinds)
            .map(|(index, kind)| CommittedEntry { index, log_id: Bytes::new(), kind })
            .collect();
        self.store
            .apply(&entries)
            .unwrap_or_else(|error| panic!("in the batch from entry {first}: {error}"))
    }

    pub(crate) fn apply(&self, envelope: &Envelope) -> Vec<u8> {
        self.apply_all([entry_of(envelope)]).remove(0)
    }

    /// Rebuilds the state in memory from the database.
    pub(crate) fn restart(&mut self) {
        self.store.sync().unwrap();
        self.store = StateStore::open(&self.datadir).unwrap();
    }

    /// How the database has changed since the last call, by key. The applied mark is left out.
    pub(crate) fn writes(&mut self) -> Vec<Write> {
        self.store.sync().unwrap();
        let (seen, mut position, mut writes) = (&mut self.seen, 0, Vec::new());
        let mut compare = |key: &[u8], value: &[u8]| {
            while seen.get(position).is_some_and(|(old, _)| old.as_slice() < key) {
                writes.push((seen.remove(position).0, None));
            }
            match seen.get_mut(position) {
                Some((old_key, old)) if old_key == key => {
                    if old != value {
                        *old = value.to_vec();
                        writes.push((key.to_vec(), Some(value.to_vec())));
                    }
                }
                _ => {
                    seen.insert(position, (key.to_vec(), value.to_vec()));
                    writes.push((key.to_vec(), Some(value.to_vec())));
                }
            }
            position += 1;
            Ok(ControlFlow::Continue(()))
        };
        Arc::clone(&self.database)
            .snapshot()
            .scan(&[Table::Mark as u8 + 1], &[u8::MAX], &mut compare)
            .unwrap();
        writes.extend(seen.drain(position..).map(|(key, _)| (key, None)));
        writes
    }
}

pub(crate) fn entry_of(envelope: &Envelope) -> EntryKind {
    EntryKind::Command(command::codec::encode(envelope).into())
}

/// A generator with a clock, which sometimes stands still, steps back or jumps ahead.
pub(crate) struct Client {
    generator: Generator,
    pub(crate) random: Random,
    now: Timestamp,
}

impl Client {
    pub(crate) fn new(seed: u64, generator: Generator) -> Self {
        Self { generator, random: Random::new(!seed), now: Timestamp(1_800_000_000_000) }
    }

    pub(crate) fn next(&mut self, replica: &Replica) -> Envelope {
        self.now.0 += match self.random.below(400) {
            0 => 3 * 86_400_000,
            1..5 => 3_600_000,
            5..9 => -2_500,
            9..17 => 0,
            _ => 1_024,
        };
        replica
            .store
            .read(|view| self.generator.next(view.state, &view.journal(), view.applied, self.now))
            .unwrap()
    }

    pub(crate) fn by_node(&self, body: Command) -> Envelope {
        Envelope {
            request_id: RequestId(self.random.bytes()),
            actor: Actor::Node,
            at: self.now,
            client_ip: String::new(),
            body,
        }
    }
}
