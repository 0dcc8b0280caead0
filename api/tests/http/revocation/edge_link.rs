//! An edge's copy, which follows a server's history as the route `sync` does, without the network.

use std::sync::{Arc, OnceLock};

use conclave_api::events::add_cascaded_removals;
use conclave_api_core::edge::profile::Profile;
use conclave_api_core::edge::replica::Replica;
use conclave_api_core::edge::tracker::{Inputs, Tracker};
use conclave_api_core::edge::wire::{Frame, Inventory, ROWS_MAX};
use conclave_api_core::edge_hub::port::ClusterFacts;
use conclave_api_core::error::ApiError;
use conclave_api_core::ports::{Cipher, StateStore};
use conclave_domain::journal::Archive as _;
use conclave_domain::model::declare::log::Revokes;
use conclave_domain::model::effect::{Effect, Row};
use conclave_domain::types::id::Id;
use conclave_domain::types::time::LogIndex;
use conclave_storage::seal::{Keyring, RootKey};

use super::world::id;
use crate::harness::{TestServer, empty_store};

pub(super) fn edge_host() -> Id {
    id("host:edge")
}

/// What happens on the way to the edge after a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Delivery {
    Complete,
    /// At most one new row arrives before the next step.
    Slow,
    /// The connection breaks after that row.
    Broken,
    /// The edge restarts after that row, and forgets what it has not committed.
    Restart,
}

pub(super) struct Link {
    pub(super) store: StateStore,
    pub(super) cipher: Arc<Cipher>,
    /// The seeded bug: the member overlooks the next entry that revokes anything.
    pub(super) misses_revocation: bool,
    pub(super) rows_max: usize,
    pub(super) tracker: Tracker,
    replica: Replica,
    position: u64,
}

impl Link {
    /// The edge must not have been granted anything yet.
    pub(super) fn new(server: &TestServer) -> Self {
        // All edges resume from one first copy, because its RSA key is slow to generate.
        static FIRST: OnceLock<(Arc<Cipher>, Vec<Row>)> = OnceLock::new();
        let (cipher, rows) = FIRST.get_or_init(|| {
            let cipher = Cipher::new(&RootKey::generate().unwrap(), &Keyring::generate().unwrap());
            let mut link = Self::open(empty_store(), Arc::new(cipher));
            link.deliver(server, Delivery::Complete).unwrap();
            let mut rows = link.store.read(|view| view.state.rows());
            rows.sort_by_key(Row::key);
            (link.cipher, rows)
        });
        let store = empty_store();
        store.write_copy(0, &Vec::from_iter(rows.iter().cloned().map(Effect::put))).unwrap();
        Self::open(store, Arc::clone(cipher))
    }

    fn open(store: StateStore, cipher: Arc<Cipher>) -> Self {
        let replica = Replica::open(edge_host(), store.clone(), Arc::clone(&cipher)).unwrap();
        let tracker = connect(&replica);
        let (misses_revocation, rows_max) = (false, ROWS_MAX);
        Self { store, cipher, misses_revocation, rows_max, tracker, replica, position: 0 }
    }

    fn reopened(&self) -> Replica {
        Replica::open(edge_host(), self.store.clone(), Arc::clone(&self.cipher)).unwrap()
    }

    /// Returns whether the edge is in sync.
    pub(super) fn deliver(&mut self, server: &TestServer, how: Delivery) -> Result<bool, ApiError> {
        let is_in_sync =
            self.send(server, if how == Delivery::Complete { usize::MAX } else { 1 })?;
        if matches!(how, Delivery::Complete | Delivery::Slow) {
            return Ok(is_in_sync);
        }
        if how == Delivery::Restart {
            self.replica = self.reopened();
        }
        self.tracker = connect(&self.replica);
        self.send(server, usize::MAX)
    }

    /// Whether the stored rows are those that a new edge would receive.
    pub(super) fn equals_fresh_copy(&self, server: &TestServer) -> Result<bool, ApiError> {
        let mut fresh = Tracker::new(edge_host(), [].into());
        refresh(&mut fresh, server, self.rows_max)?;
        Ok(self.reopened().rows() == fresh.rows() && self.replica.rows() == fresh.rows())
    }

    fn send(&mut self, server: &TestServer, bytes_max: usize) -> Result<bool, ApiError> {
        self.observe(server);
        refresh(&mut self.tracker, server, self.rows_max)?;
        let cipher = server.cipher.load_full().unwrap();
        let mut frames =
            server.state.read(|view| self.tracker.next_frames(view, &cipher, bytes_max))?;
        let is_complete = self.tracker.is_complete();
        frames.extend(is_complete.then_some(Frame::Commit { index: self.position, synced_ms: 0 }));
        let stream: Vec<u8> =
            frames.iter().flat_map(|one| one.encode().unwrap().to_vec()).collect();
        let mut rest = stream.as_slice();
        while let Some((frame, length)) = Frame::decode(rest).unwrap() {
            self.replica.apply(frame).unwrap();
            rest = &rest[length..];
        }
        assert!(rest.is_empty());
        Ok(is_complete)
    }

    /// The tracker must get its events from the same source as on a member, or the model would hide what that lacks.
    pub(super) fn observe(&mut self, server: &TestServer) {
        let version = server.state.current();
        for mut entry in server.state.history(self.position + 1, usize::MAX).unwrap() {
            let delta = version.view().journal().delta(LogIndex(entry.index)).unwrap();
            add_cascaded_removals(&mut entry, &delta);
            let revokes = entry.events.iter().any(|event| event.revokes() == Revokes::Yes);
            if revokes && std::mem::take(&mut self.misses_revocation) {
                continue;
            }
            for event in &entry.events {
                self.tracker.observe(version.view().state, event);
            }
        }
        self.position = server.state.applied_index();
    }
}

fn connect(replica: &Replica) -> Tracker {
    let request = Inventory::Rows(replica.rows()).encode();
    let Ok(Inventory::Rows(rows)) = Inventory::decode(&request) else {
        panic!("the inventory does not survive its encoding")
    };
    Tracker::new(edge_host(), rows)
}

fn refresh(tracker: &mut Tracker, server: &TestServer, rows_max: usize) -> Result<(), ApiError> {
    let (cipher, settings) = (server.cipher.load_full().unwrap(), server.app.settings());
    server.state.read(|view| {
        let profile = Profile::new(view.state, &edge_host(), &settings, ClusterFacts::default());
        let inputs = Inputs { cipher: &cipher, settings: &settings, profile: &profile, rows_max };
        tracker.refresh(view.state, inputs)
    })
}
