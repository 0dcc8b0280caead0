//! Provides the keys that belong to the newest state. They are checked on every use, so a node stops using a
//! key at the moment when it applies the rotation.

use std::sync::{Arc, Weak};

use arc_swap::ArcSwapOption;
use conclave_api_core::ports::CipherSource;
use conclave_api_core::timeline::promotion;
use conclave_common::exit::{Context, Exit, Failure};
use conclave_domain::model::site::Promotion;
use conclave_domain::state::State;
use conclave_raft::NodeKey;
use conclave_storage::seal::{Cipher, Keyring, RootKey};
use conclave_storage::{StateStore, StorageError};

use super::key_set::KeySet;

/// The cluster's keys on one node.
pub struct KeyProvider {
    this: Weak<Self>,
    state: StateStore,
    initial_root: Arc<RootKey>,
    node_key: NodeKey,
    /// With its timeline, because the next one reuses the generations that it has lost.
    cipher: ArcSwapOption<(Option<Promotion>, Arc<Cipher>)>,
}

impl KeyProvider {
    /// Takes the two keys in the node's data directory.
    pub fn new(state: StateStore, initial_root: RootKey, node_key: NodeKey) -> Arc<Self> {
        let (initial_root, cipher) = (Arc::new(initial_root), ArcSwapOption::empty());
        Arc::new_cyclic(|this| Self { this: this.clone(), state, initial_root, node_key, cipher })
    }

    /// Decrypts the current keys.
    ///
    /// # Errors
    /// While a new node has not yet replicated the keyring that belongs to its root key.
    pub fn current(&self) -> Result<KeySet, Failure> {
        self.state
            .read(|view| self.open(view.state))
            .context(Exit::Unavailable, "this node is sealed")
    }

    /// The current cipher, which is cached; `None` whenever [`Self::current`] fails.
    pub fn cipher(&self) -> Option<Arc<Cipher>> {
        self.state.read(|view| {
            // A new root key always comes with a new generation.
            let generation = view.state.keyring()?.generation;
            if let Some((opened_in, cipher)) = self.cipher.load().as_deref()
                && cipher.generation() >= generation
                && *opened_in == promotion(view.state)
            {
                return Some(cipher.clone());
            }
            self.replace_cipher(view.state)
        })
    }

    fn replace_cipher(&self, state: &State) -> Option<Arc<Cipher>> {
        let this = self.this.clone();
        let newest = move || -> Option<Keyring> { Some(this.upgrade()?.current().ok()?.keyring) };
        let cipher =
            Arc::new(self.open(state).ok()?.cipher().with_keyring_source(Box::new(newest)));
        self.cipher.store(Some(Arc::new((promotion(state), cipher.clone()))));
        tracing::info!(generation = cipher.generation(), "vault.open");
        Some(cipher)
    }

    fn open(&self, state: &State) -> Result<KeySet, StorageError> {
        KeySet::open(state, &self.initial_root, &self.node_key)
    }
}

impl CipherSource for KeyProvider {
    fn cipher(&self) -> Option<Arc<Cipher>> {
        self.cipher()
    }
}
