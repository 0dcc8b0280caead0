//! A digest of all events of a simulation, to check that two runs of a seed are identical.

use std::sync::{Arc, Mutex, PoisonError};

/// FNV-1a, 64 bits: fast, and good enough to tell two runs apart.
const OFFSET: u64 = 0xcbf2_9ce4_8422_2325;
const PRIME: u64 = 0x0100_0000_01b3;

/// The digest. Clones share it.
#[derive(Debug, Clone)]
pub struct Trace {
    hash: Arc<Mutex<u64>>,
    has_bytes: bool,
}

impl Default for Trace {
    fn default() -> Self {
        Self { hash: Arc::new(Mutex::new(OFFSET)), has_bytes: true }
    }
}

impl Trace {
    /// A digest that leaves out the contents of messages, for workloads in which they include real keys.
    pub fn without_bytes() -> Self {
        Self { has_bytes: false, ..Self::default() }
    }

    /// Adds one event: its time, name and data.
    pub fn event(&self, at_ms: u64, what: &str, numbers: &[u64], bytes: &[u8]) {
        let mut hash = self.hash.lock().unwrap_or_else(PoisonError::into_inner);
        let mut mix = |byte: u8| *hash = (*hash ^ u64::from(byte)).wrapping_mul(PRIME);
        at_ms.to_le_bytes().into_iter().for_each(&mut mix);
        what.bytes().for_each(&mut mix);
        numbers.iter().flat_map(|number| number.to_le_bytes()).for_each(&mut mix);
        bytes.iter().copied().filter(|_| self.has_bytes).for_each(&mut mix);
    }

    /// The digest so far.
    pub fn hash(&self) -> u64 {
        *self.hash.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
