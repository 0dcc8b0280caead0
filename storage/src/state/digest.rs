//! The running digest: a checksum of everything that the log's entries have written. Members that have applied the
//! same entries have the same digest, and a difference persists through all later entries.
//!
//! It is computed for each entry, from the writes that the entry adds to its batch. It therefore does not depend on
//! how entries are batched, or on writes that a member makes by itself, such as compactions and migrations. It is
//! stored in the row of the applied mark, so crashes and snapshots cannot separate it from its index.
//!
//! The function guards against accidents, not attacks. Members of different versions compare its results, so changing
//! it, or any byte that an entry writes, requires a feature level.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::engine::Batch;

/// A member remembers its digest at the last multiple of 1, 8, 64 and so on.
const SAMPLES: usize = 8;
const SAMPLE_STEP_BITS: u32 = 3;

/// The golden ratio as a binary fraction.
const MULTIPLIER: u64 = 0x9e37_79b9_7f4a_7c15;

/// The recent digests of one member.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DigestSamples {
    /// The member has itself applied all entries after this one. The earlier ones may come from another member's
    /// snapshot.
    pub since: u64,
    /// The digests at the applied index and at ever coarser round indexes before it. Two members therefore have an
    /// index in common most of the time, even if one of them always lags.
    pub by_index: BTreeMap<u64, u64>,
}

#[derive(Clone, Copy)]
pub(super) struct RunningDigest {
    /// Pairs of an index and its digest, newest first; `None` below the feature level.
    samples: Option<[(u64, u64); SAMPLES]>,
}

impl RunningDigest {
    /// Continues from a stored digest.
    pub(super) fn resume(index: u64, digest: Option<u64>) -> Self {
        Self { samples: digest.map(|digest| [(index, digest); SAMPLES]) }
    }

    pub(super) fn value(&self) -> Option<u64> {
        self.samples.as_ref().map(|[(_, digest), ..]| *digest)
    }

    /// Adds an entry, given the [`checksum`] of its writes.
    pub(super) fn add(&mut self, index: u64, writes: u64) {
        let sample = (index, mix(mix(self.value().unwrap_or(0), index), writes));
        let coarsest = (index.trailing_zeros() / SAMPLE_STEP_BITS) as usize;
        self.samples.get_or_insert([sample; SAMPLES])[..=coarsest.min(SAMPLES - 1)].fill(sample);
    }

    pub(super) fn samples(&self, since: u64) -> Option<DigestSamples> {
        Some(DigestSamples { since, by_index: self.samples?.into() })
    }
}

/// The checksum of some writes of a batch. It is a sum, so their order does not matter.
pub(super) fn checksum(batch: &Batch, positions: impl Iterator<Item = usize>) -> u64 {
    positions.fold(0, |sum: u64, position| {
        let (kind, key_len, bytes) = batch.get_raw(position);
        let shape = ((bytes.len() as u64) << 32) | ((key_len as u64) << 2) | u64::from(kind);
        sum.wrapping_add(hash(shape, bytes))
    })
}

/// `seed` must determine the length, because the last word overlaps the one before it.
fn hash(seed: u64, bytes: &[u8]) -> u64 {
    let last = match bytes.last_chunk() {
        Some(word) => u64::from_le_bytes(*word),
        None => bytes.iter().fold(0, |word, byte| (word << 8) | u64::from(*byte)),
    };
    let words = bytes.as_chunks().0.iter().map(|word| u64::from_le_bytes(*word));
    mix(words.fold(mix(mix(MULTIPLIER, seed), last), mix), 0)
}

/// For a given word, different states give different results, and the reverse.
fn mix(state: u64, word: u64) -> u64 {
    (state ^ word).wrapping_mul(MULTIPLIER).rotate_left(29)
}
