//! The 32-bit handles by which rows refer to interned ids, and compact sets of them.

use std::num::NonZeroU32;

use crate::types::persistent::InlineMap;

/// Index of a slot.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Handle(NonZeroU32);

impl Handle {
    pub(super) fn from_index(position: usize) -> Self {
        #[expect(clippy::expect_used, reason = "four billion ids do not fit into memory")]
        let number = u32::try_from(position + 1).ok().and_then(NonZeroU32::new).expect("few ids");
        Self(number)
    }

    pub(super) fn index(self) -> usize {
        self.0.get() as usize - 1
    }

    /// Its word and its bit in a [`HandleSet`].
    fn position(self) -> (u32, u64) {
        (self.0.get() / u64::BITS, 1 << (self.0.get() % u64::BITS))
    }
}

/// A persistent set of handles, stored as a sparse bitmap. The ids of one policy have neighboring
/// handles, so most of them share a word.
#[derive(Debug, Default, Clone)]
pub(crate) struct HandleSet {
    /// The words before `last`. None is zero.
    words: InlineMap<u32, u64>,
    /// The highest word so far, and its bits. Handles mostly arrive in ascending order, and then need no search.
    last: (u32, u64),
    len: usize,
}

impl HandleSet {
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The handles in ascending order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = Handle> {
        let words = self.words.iter().map(|(word, bits)| (*word, *bits));
        words.chain([self.last]).flat_map(|(word, mut rest)| {
            std::iter::from_fn(move || {
                let lowest = rest.trailing_zeros();
                rest &= rest.checked_sub(1)?;
                NonZeroU32::new(word * u64::BITS + lowest).map(Handle)
            })
        })
    }

    pub(crate) fn insert(&mut self, handle: Handle) {
        let (word, bit) = handle.position();
        if word > self.last.0 {
            let (before, bits) = std::mem::replace(&mut self.last, (word, 0));
            if bits != 0 {
                self.words.insert(before, bits);
            }
        }
        let bits =
            if word == self.last.0 { &mut self.last.1 } else { self.words.get_or_default(word) };
        self.len += usize::from(*bits & bit == 0);
        *bits |= bit;
    }

    pub(crate) fn remove(&mut self, handle: Handle) {
        let (word, bit) = handle.position();
        if word == self.last.0 {
            self.len -= usize::from(self.last.1 & bit != 0);
            self.last.1 &= !bit;
            return;
        }
        let Some(bits) = self.words.get(&word).filter(|bits| *bits & bit != 0) else { return };
        self.len -= 1;
        match bits & !bit {
            0 => self.words.remove(&word),
            rest => self.words.insert(word, rest),
        };
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig { cases: 64, failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn handle_set_behaves_like_a_sorted_set(
            steps in proptest::collection::vec((0..200_usize, any::<bool>()), 0..600),
        ) {
            let (mut set, mut model) = (HandleSet::default(), BTreeSet::new());
            for (index, is_insert) in steps {
                let handle = Handle::from_index(index);
                if is_insert {
                    set.insert(handle);
                    model.insert(handle);
                } else {
                    set.remove(handle);
                    model.remove(&handle);
                }
                prop_assert_eq!(set.len(), model.len());
            }
            prop_assert!(set.iter().eq(model));
        }
    }
}
