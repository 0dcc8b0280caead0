//! Pseudorandom choices that depend only on a seed.

use std::cell::Cell;

use conclave_domain::types::digest::hex;

/// SplitMix64. Its methods take `&self`, so that calls can be nested.
pub struct Random(Cell<u64>);

impl Random {
    /// The start of a seed's sequence.
    pub fn new(seed: u64) -> Self {
        Self(Cell::new(seed))
    }

    fn draw(&self) -> u64 {
        let state = self.0.get().wrapping_add(0x9e37_79b9_7f4a_7c15);
        self.0.set(state);
        let mixed = (state ^ (state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    /// A number below the bound, or 0 if the bound is 0.
    pub fn below(&self, bound: usize) -> usize {
        usize::try_from(self.draw() % bound.max(1) as u64).unwrap_or_default()
    }

    /// True once in so many calls, on average.
    pub fn one_in(&self, calls: usize) -> bool {
        self.below(calls) == 0
    }

    /// One of some fixed choices.
    pub fn one_of<T, const N: usize>(&self, choices: [T; N]) -> T {
        Vec::from(choices).swap_remove(self.below(N))
    }

    /// One of the items, if there are any.
    pub fn pick<T>(&self, items: impl IntoIterator<Item = T>) -> Option<T> {
        let items = Vec::from_iter(items);
        let position = self.below(items.len());
        items.into_iter().nth(position)
    }

    /// Unique bytes. They repeat after the first six, so that recorded logs compress well.
    pub fn bytes<const N: usize>(&self) -> [u8; N] {
        let bytes = self.draw().to_le_bytes();
        std::array::from_fn(|position| bytes[position % 6])
    }

    /// A unique word.
    pub fn word(&self) -> String {
        hex(&self.bytes::<5>())
    }
}
