//! Lets the leader check that a member has prepared a KV write on an up-to-date view, which saves the member a barrier.
//!
//! The write depends on the caller's credential, on the mount, and on the names of the path's keys, which it audits.
//! The frequent commands can change only the names, so those are compared. Any other command makes a view outdated.

use std::sync::atomic::Ordering;

use aws_lc_rs::digest::{Context, SHA256};
use conclave_domain::model::command::{self, Command};
use conclave_domain::model::kv::KvCommand;
use conclave_domain::rules::kv;
use conclave_domain::state::State;

use super::StateStore;

/// What a command assumes about the state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Premise {
    /// The last entry that the member had applied when the request began.
    index: u64,
    /// The digest of the names of the path's keys.
    keys: [u8; 32],
    /// Whether an earlier attempt may be in the log.
    pub is_retry: bool,
}

impl Premise {
    /// `None` if the command needs a barrier.
    pub fn of(state: &State, index: u64, command: &Command) -> Option<Self> {
        Some(Self { index, keys: digest_of_keys(state, command)?, is_retry: false })
    }

    /// The premise, followed by its command.
    // index (u64) | keys (32) | is_retry (u8) | command
    pub fn encode_with(self, command: &[u8]) -> Vec<u8> {
        [&self.index.to_be_bytes()[..], &self.keys, &[u8::from(self.is_retry)], command].concat()
    }

    /// The inverse of [`Self::encode_with`].
    pub fn decode(bytes: &[u8]) -> Option<(Self, &[u8])> {
        let (index, rest) = bytes.split_first_chunk()?;
        let (keys, rest) = rest.split_first_chunk()?;
        let (is_retry, command) = rest.split_first()?;
        let (index, is_retry) = (u64::from_be_bytes(*index), *is_retry != 0);
        Some((Self { index, keys: *keys, is_retry }, command))
    }
}

impl StateStore {
    /// Whether the newest version meets the premise of an encoded command.
    pub fn meets(&self, premise: Premise, command: &[u8]) -> bool {
        let Ok(envelope) = command::codec::decode(command) else { return false };
        // In this order, the index covers at least the entries of the version.
        let version = self.current();
        let is_current = self.0.last_structural.load(Ordering::Acquire) <= premise.index;
        let state = &version.state;
        // A command that has been executed only gets its reply again.
        premise.is_retry && state.stored_reply(&envelope.request_id).is_some()
            || is_current && digest_of_keys(state, envelope.unwrapped().1) == Some(premise.keys)
    }
}

fn digest_of_keys(state: &State, command: &Command) -> Option<[u8; 32]> {
    let Command::Kv(KvCommand::Write { path, .. }) = command else { return None };
    let mut context = Context::new(&SHA256);
    for (key, ..) in kv::keys(state, path) {
        context.update(&(key.len() as u64).to_be_bytes());
        context.update(key.as_bytes());
    }
    context.finish().as_ref().try_into().ok()
}
