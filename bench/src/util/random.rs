//! Pseudorandom numbers that are the same in every run.

/// The number at a position of the SplitMix64 sequence that starts from `seed`.
pub(crate) fn number_at(seed: u64, position: usize) -> u64 {
    let state = seed.wrapping_add((position as u64 + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15));
    let mut mixed = (state ^ (state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}

/// The same number, reduced to an index of a list of `length` items.
#[expect(clippy::cast_possible_truncation, reason = "any part of the number is random")]
pub(crate) fn index_at(seed: u64, position: usize, length: usize) -> usize {
    number_at(seed, position) as usize % length
}
