//! The collections that can hold the rows of a table without an index.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::types::persistent::Map;

/// A table with a single row.
pub(crate) type Single<V> = Option<Arc<V>>;

/// A map that is copied as a whole when it changes.
pub(crate) type SmallMap<K, V> = Arc<BTreeMap<K, V>>;

pub(crate) trait Store<K, V> {
    /// Inserts or overwrites a value, or deletes it for `None`.
    fn set(&mut self, key: K, value: Option<&V>);
    fn value(&self, key: &K) -> Option<V>;
    fn entries(&self) -> Vec<(K, V)>;
}

impl<K: Ord + Clone, V: Clone> Store<K, V> for Map<K, V> {
    fn set(&mut self, key: K, value: Option<&V>) {
        match value {
            Some(value) => self.insert(key, value.clone()),
            None => self.remove(&key),
        };
    }

    fn value(&self, key: &K) -> Option<V> {
        self.get(key).cloned()
    }

    fn entries(&self) -> Vec<(K, V)> {
        self.iter().map(|(key, value)| (key.clone(), value.clone())).collect()
    }
}

impl<K: Ord + Clone, V: Clone> Store<K, V> for SmallMap<K, V> {
    fn set(&mut self, key: K, value: Option<&V>) {
        match value {
            Some(value) => Self::make_mut(self).insert(key, value.clone()),
            None => Self::make_mut(self).remove(&key),
        };
    }

    fn value(&self, key: &K) -> Option<V> {
        self.get(key).cloned()
    }

    fn entries(&self) -> Vec<(K, V)> {
        BTreeMap::clone(self).into_iter().collect()
    }
}

/// `V` is `T` or `Box<T>`.
impl<T: Clone, V: Clone + From<T> + Into<Arc<T>>> Store<(), V> for Single<T> {
    fn set(&mut self, (): (), value: Option<&V>) {
        *self = value.cloned().map(Into::into);
    }

    fn value(&self, (): &()) -> Option<V> {
        self.as_deref().cloned().map(V::from)
    }

    fn entries(&self) -> Vec<((), V)> {
        self.iter().map(|value| ((), V::from(T::clone(value)))).collect()
    }
}
