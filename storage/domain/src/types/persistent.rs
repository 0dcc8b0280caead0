//! Persistent collections: a clone takes constant time and shares its memory with the original, and a
//! change copies only the path to the changed element.
//!
//! The maps and sets adapt `immutable_chunkmap` to the method names of the standard library.

use std::borrow::Borrow;
use std::hash::{BuildHasher, Hash, RandomState};
use std::ops::{Index, IndexMut, RangeBounds};

use hashbrown::HashTable;
use triomphe::Arc;

/// Elements in one node of a tree. Larger nodes need less memory, and more of them is copied per change.
const CHUNK: usize = 16;
/// Children of one node of a [`Vector`].
const FANOUT: usize = 64;
/// A [`HashIndex`] has this many groups of this many shards, so that a change copies one shard.
const SHARDS: usize = 32;

/// A sorted map of values that are cheap to copy.
#[derive(Debug, Clone)]
pub(crate) struct InlineMap<K: Ord + Clone, V: Clone>(immutable_chunkmap::map::Map<K, V, CHUNK>);

impl<K: Ord + Clone, V: Clone> Default for InlineMap<K, V> {
    fn default() -> Self {
        Self(immutable_chunkmap::map::Map::new())
    }
}

impl<K: Ord + Clone, V: Clone> InlineMap<K, V> {
    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub(crate) fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        self.0.get(key)
    }

    pub(crate) fn get_key_value<Q: Ord + ?Sized>(&self, key: &Q) -> Option<(&K, &V)>
    where
        K: Borrow<Q>,
    {
        self.0.get_full(key)
    }

    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = (&K, &V)> {
        self.0.into_iter()
    }

    pub(crate) fn range<'a, Q: Ord + ?Sized + 'a>(
        &'a self,
        range: impl RangeBounds<Q> + 'a,
    ) -> impl DoubleEndedIterator<Item = (&'a K, &'a V)>
    where
        K: Borrow<Q>,
    {
        self.0.range(range)
    }

    pub(crate) fn insert(&mut self, key: K, value: V) -> Option<V> {
        self.0.insert_cow(key, value)
    }

    /// Much faster than single insertions if the keys are sorted, and fills the nodes.
    pub(crate) fn insert_all(&mut self, entries: impl IntoIterator<Item = (K, V)>) {
        self.0 = self.0.insert_many(entries);
    }

    pub(crate) fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        self.0.get_mut_cow(key)
    }

    pub(crate) fn get_or_default(&mut self, key: K) -> &mut V
    where
        V: Default,
    {
        self.0.get_or_default_cow(key)
    }

    pub(crate) fn remove(&mut self, key: &K) -> Option<V> {
        // Removing copies the path even if the key is missing.
        self.0.get(key)?;
        self.0.remove_cow(key)
    }
}

/// A sorted map of records. Each record is shared, so that a change never copies its neighbors.
#[derive(Debug, Clone)]
pub(crate) struct Map<K: Ord + Clone, V>(InlineMap<K, Arc<V>>);

impl<K: Ord + Clone, V> Default for Map<K, V> {
    fn default() -> Self {
        Self(InlineMap::default())
    }
}

impl<K: Ord + Clone, V> Map<K, V> {
    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn contains_key(&self, key: &K) -> bool {
        self.0.get(key).is_some()
    }

    pub(crate) fn get(&self, key: &K) -> Option<&V> {
        self.0.get(key).map(|value| &**value)
    }

    pub(crate) fn get_key_value(&self, key: &K) -> Option<(&K, &V)> {
        self.0.get_key_value(key).map(|(key, value)| (key, &**value))
    }

    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = (&K, &V)> {
        self.0.iter().map(|(key, value)| (key, &**value))
    }

    pub(crate) fn range<'a>(
        &'a self,
        range: impl RangeBounds<K> + 'a,
    ) -> impl DoubleEndedIterator<Item = (&'a K, &'a V)> {
        self.0.range(range).map(|(key, value)| (key, &**value))
    }

    pub(crate) fn insert(&mut self, key: K, value: V) -> Option<Arc<V>> {
        self.0.insert(key, Arc::new(value))
    }

    pub(crate) fn get_mut(&mut self, key: &K) -> Option<&mut V>
    where
        V: Clone,
    {
        self.0.get_mut(key).map(Arc::make_mut)
    }

    pub(crate) fn get_or_default(&mut self, key: K) -> &mut V
    where
        V: Clone + Default,
    {
        Arc::make_mut(self.0.get_or_default(key))
    }

    pub(crate) fn remove(&mut self, key: &K) -> Option<Arc<V>> {
        self.0.remove(key)
    }
}

/// A sorted set.
#[derive(Debug, Clone)]
pub(crate) struct Set<K: Ord + Clone>(InlineMap<K, ()>);

impl<K: Ord + Clone> Default for Set<K> {
    fn default() -> Self {
        Self(InlineMap::default())
    }
}

impl<K: Ord + Clone> Set<K> {
    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn contains(&self, key: &K) -> bool {
        self.0.get(key).is_some()
    }

    pub(crate) fn first(&self) -> Option<&K> {
        self.iter().next()
    }

    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = &K> {
        self.0.iter().map(|(key, ())| key)
    }

    pub(crate) fn range<'a>(
        &'a self,
        range: impl RangeBounds<K> + 'a,
    ) -> impl DoubleEndedIterator<Item = &'a K> {
        self.0.range(range).map(|(key, ())| key)
    }

    pub(crate) fn insert(&mut self, key: K) {
        self.0.insert(key, ());
    }

    /// Returns whether the key was present.
    pub(crate) fn remove(&mut self, key: &K) -> bool {
        self.0.remove(key).is_some()
    }
}

/// A vector that only grows. Indexing follows three pointers, where a sorted map would search.
#[derive(Debug, Clone)]
pub(crate) struct Vector<T> {
    branches: Vec<Arc<Vec<Arc<Vec<T>>>>>,
    len: usize,
}

impl<T> Default for Vector<T> {
    fn default() -> Self {
        Self { branches: Vec::new(), len: 0 }
    }
}

impl<T: Clone> Vector<T> {
    pub(crate) fn push(&mut self, value: T) {
        if self.len.is_multiple_of(FANOUT * FANOUT) {
            self.branches.push(Arc::default());
        }
        let branch = Arc::make_mut(&mut self.branches[self.len / (FANOUT * FANOUT)]);
        if self.len.is_multiple_of(FANOUT) {
            branch.push(Arc::default());
        }
        Arc::make_mut(&mut branch[self.len / FANOUT % FANOUT]).push(value);
        self.len += 1;
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &T> {
        self.branches.iter().flat_map(|branch| branch.iter()).flat_map(|leaf| leaf.iter())
    }
}

impl<T> Index<usize> for Vector<T> {
    type Output = T;

    fn index(&self, at: usize) -> &T {
        &self.branches[at / (FANOUT * FANOUT)][at / FANOUT % FANOUT][at % FANOUT]
    }
}

impl<T: Clone> IndexMut<usize> for Vector<T> {
    fn index_mut(&mut self, at: usize) -> &mut T {
        let branch = Arc::make_mut(&mut self.branches[at / (FANOUT * FANOUT)]);
        &mut Arc::make_mut(&mut branch[at / FANOUT % FANOUT])[at % FANOUT]
    }
}

/// Half of the hash of a key. A [`HashIndex`] stores it, so that it can grow without reading the keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct KeyHash(u32);

impl KeyHash {
    /// A shard uses the lowest and the highest bits.
    fn widened(self) -> u64 {
        u64::from(self.0) << 32 | u64::from(self.0)
    }

    /// Group and shard, from the middle bits.
    fn position(self) -> (usize, usize) {
        let middle = (self.0 >> 15) as usize;
        (middle / SHARDS % SHARDS, middle % SHARDS)
    }
}

type Shard<T> = HashTable<(KeyHash, T)>;
type Shared<T> = Arc<[T; SHARDS]>;

/// Finds small references to records by the hash of their key. It does not store the keys, because a smaller
/// table stays in the CPU cache, and the record is read next anyway.
#[derive(Debug, Clone)]
pub(crate) struct HashIndex<T> {
    groups: Shared<Shared<Arc<Shard<T>>>>,
    hasher: RandomState,
}

impl<T> Default for HashIndex<T> {
    fn default() -> Self {
        let shard = Arc::<Shard<T>>::default();
        let group = Arc::new(std::array::from_fn(|_| Arc::clone(&shard)));
        let groups = Arc::new(std::array::from_fn(|_| Arc::clone(&group)));
        Self { groups, hasher: RandomState::new() }
    }
}

impl<T: Copy + Eq> HashIndex<T> {
    pub(crate) fn hash(&self, key: &impl Hash) -> KeyHash {
        KeyHash((self.hasher.hash_one(key) >> 32) as u32)
    }

    /// The values with this hash. The caller compares the keys.
    pub(crate) fn candidates(&self, hash: KeyHash) -> impl Iterator<Item = T> {
        let (group, shard) = hash.position();
        let entries = self.groups[group][shard].iter_hash(hash.widened());
        entries.filter(move |(other, _)| *other == hash).map(|(_, value)| *value)
    }

    pub(crate) fn insert(&mut self, hash: KeyHash, value: T) {
        let shard = self.shard_mut(hash);
        shard.insert_unique(hash.widened(), (hash, value), |(hash, _)| hash.widened());
    }

    pub(crate) fn remove(&mut self, hash: KeyHash, value: T) {
        let found =
            self.shard_mut(hash).find_entry(hash.widened(), |entry| *entry == (hash, value));
        if let Ok(entry) = found {
            entry.remove();
        }
    }

    /// Inserts a value, and removes obsolete ones if its shard would otherwise grow. Removing each of them
    /// separately would copy another shard.
    pub(crate) fn insert_and_prune(
        &mut self,
        hash: KeyHash,
        value: T,
        is_obsolete: impl Fn(T) -> bool,
    ) {
        let shard = self.shard_mut(hash);
        if shard.len() == shard.capacity() {
            let kept: Vec<_> = shard.drain().filter(|(_, value)| !is_obsolete(*value)).collect();
            for (hash, value) in kept {
                shard.insert_unique(hash.widened(), (hash, value), |(hash, _)| hash.widened());
            }
        }
        self.insert(hash, value);
    }

    fn shard_mut(&mut self, hash: KeyHash) -> &mut Shard<T> {
        let (group, shard) = hash.position();
        Arc::make_mut(&mut Arc::make_mut(&mut Arc::make_mut(&mut self.groups)[group])[shard])
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::cmp::Ordering;
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig { cases: 64, failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn every_clone_of_a_map_keeps_the_contents_of_its_time(
            steps in proptest::collection::vec((0..400_u16, 0..4_u8), 0..1500),
            from in 0..400_u16,
        ) {
            let (mut map, mut model) = (InlineMap::default(), BTreeMap::new());
            let mut clones = Vec::new();
            for (at, (key, action)) in steps.into_iter().enumerate() {
                match action {
                    0 => prop_assert_eq!(map.remove(&key), model.remove(&key)),
                    1 => {
                        *map.get_or_default(key) += 1;
                        *model.entry(key).or_default() += 1;
                    }
                    _ => prop_assert_eq!(map.insert(key, at), model.insert(key, at)),
                }
                if at % 50 == 0 {
                    clones.push((map.clone(), model.clone()));
                }
            }
            for (map, model) in clones {
                prop_assert_eq!(map.len(), model.len());
                prop_assert!(map.iter().eq(model.iter()));
                prop_assert!(map.range(from..).eq(model.range(from..)));
                prop_assert!(map.range(..=from).rev().eq(model.range(..=from).rev()));
            }
        }
    }

    thread_local! {
        static COMPARISONS: Cell<u32> = const { Cell::new(0) };
    }

    #[derive(Clone, PartialEq, Eq)]
    struct Counted(u32);

    impl Ord for Counted {
        fn cmp(&self, other: &Self) -> Ordering {
            COMPARISONS.set(COMPARISONS.get() + 1);
            self.0.cmp(&other.0)
        }
    }

    impl PartialOrd for Counted {
        fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
            Some(self.cmp(other))
        }
    }

    #[test]
    fn range_lookup_takes_a_logarithmic_number_of_comparisons() {
        for len in [1_000_u32, 50_000] {
            let mut set = Set::default();
            (0..len).for_each(|key| set.insert(Counted(key)));
            for at in (0..len - 3).step_by(97) {
                let lookups: [&dyn Fn() -> bool; 4] = [
                    &|| set.range(Counted(at)..).next() == Some(&Counted(at)),
                    &|| set.range(..=Counted(at)).next_back() == Some(&Counted(at)),
                    &|| set.range(Counted(at)..Counted(at + 3)).count() == 3,
                    &|| set.range(Counted(at)..Counted(at + 3)).rev().count() == 3,
                ];
                for lookup in lookups {
                    COMPARISONS.set(0);
                    assert!(lookup());
                    let count = COMPARISONS.get();
                    assert!(count <= 8 * len.ilog2(), "{count} comparisons for key {at} of {len}");
                }
            }
        }
    }

    #[test]
    fn pruned_index_keeps_current_values_and_stays_small() {
        const KEPT: u32 = 20_000;
        let mut index = HashIndex::default();
        for value in 0..10 * KEPT {
            index.insert_and_prune(index.hash(&value), value, |one| one + KEPT <= value);
        }
        let is_found = |value: &u32| index.candidates(index.hash(value)).any(|one| one == *value);
        assert!((9 * KEPT..10 * KEPT).all(|value| is_found(&value)));
        assert!((0..9 * KEPT).filter(is_found).count() < 3 * KEPT as usize);
    }

    #[test]
    fn changing_a_vector_does_not_change_its_clone() {
        let mut vector = Vector::default();
        (0..10_000).for_each(|value| vector.push(value));
        let clone = vector.clone();
        vector[4097] = 0;
        vector.push(1);
        assert!(clone.iter().copied().eq(0..10_000));
        assert_eq!((vector[4096], vector[4097], vector[10_000]), (4096, 0, 1));
    }
}
