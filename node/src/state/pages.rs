//! An ordered map with copy-on-write pages.
//!
//! We take snapshots by cloning the state in the event loop, so a clone must not copy every key. It
//! copies only the list of pages, and we copy a shared page when it is first changed. For example,
//! cloning a million keys copies a few thousand page pointers, and the next put copies one page
//! with at most 256 entries.

use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::fmt;
use std::ops::Bound::{Included, Unbounded};
use std::sync::Arc;

use serde::de::{Deserialize, Deserializer};
use serde::ser::{Serialize, SerializeMap, Serializer};

/// Copying a page of this size takes a few microseconds.
const PAGE_ENTRIES_MAX: usize = 256;

type Page<K, V> = Arc<BTreeMap<K, V>>;

/// The map. `K::default()` must be the lowest key.
#[derive(Clone)]
pub(crate) struct Pages<K, V> {
    /// The pages, indexed by their lower bound. No page is empty.
    pages: BTreeMap<K, Page<K, V>>,
    len: usize,
    bytes: usize,
}

/// The bytes that a key or a value holds on the heap.
pub(crate) trait HeapSize {
    fn heap_size(&self) -> usize {
        0
    }
}

impl HeapSize for u64 {}

impl HeapSize for Arc<str> {
    fn heap_size(&self) -> usize {
        self.len()
    }
}

/// The bytes charged per entry, in addition to its key and value.
const ENTRY_OVERHEAD: usize = 64;

impl<K, V> Default for Pages<K, V> {
    fn default() -> Self {
        Pages { pages: BTreeMap::new(), len: 0, bytes: 0 }
    }
}

impl<K: Ord + Clone + Default + HeapSize, V: Clone + HeapSize> Pages<K, V> {
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// The approximate size in memory.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes + self.len * ENTRY_OVERHEAD
    }

    pub(crate) fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        let (_, page) = self.pages.range::<Q, _>((Unbounded, Included(key))).next_back()?;
        page.get(key)
    }

    /// Sets a key and returns its previous value. A page that grows too large is split in half.
    pub(crate) fn insert(&mut self, key: K, value: V) -> Option<V> {
        let key_bytes = key.heap_size();
        self.bytes += key_bytes + value.heap_size();

        // Pages are indexed by their lower bound, so the key belongs in the last page that starts
        // at or before it.
        let Some((_, page)) = self.pages.range_mut(..=&key).next_back() else {
            // The key is below every page, so it starts a page with the lowest bound.
            self.pages.insert(K::default(), Arc::new(BTreeMap::from([(key, value)])));
            self.len += 1;
            return None;
        };

        // This copies the page if a clone of the map shares it.
        let page = Arc::make_mut(page);
        let before = page.insert(key, value);
        match &before {
            Some(before) => self.bytes -= key_bytes + before.heap_size(),
            None => self.len += 1,
        }

        if page.len() > PAGE_ENTRIES_MAX
            && let Some(middle) = page.keys().nth(PAGE_ENTRIES_MAX / 2).cloned()
        {
            let upper = page.split_off(&middle);
            self.pages.insert(middle, Arc::new(upper));
        }
        before
    }

    pub(crate) fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        // Do not copy a shared page that lacks the key.
        self.get(key)?;

        let (bound, page) = self.pages.range_mut::<Q, _>((Unbounded, Included(key))).next_back()?;
        let page = Arc::make_mut(page);
        let (key, before) = page.remove_entry(key)?;
        self.len -= 1;
        self.bytes -= key.heap_size() + before.heap_size();

        if page.is_empty() {
            let bound = bound.clone();
            self.pages.remove(bound.borrow());
        }
        Some(before)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        self.pages.values().flat_map(|page| page.iter())
    }

    pub(crate) fn iter_from<'a>(&'a self, key: &'a K) -> impl Iterator<Item = (&'a K, &'a V)> {
        let bound = self.pages.range(..=key).next_back().map_or(key, |(bound, _)| bound);
        self.pages.range(bound..).flat_map(move |(_, page)| page.range(key..))
    }

    pub(crate) fn first(&self) -> Option<(&K, &V)> {
        self.pages.first_key_value()?.1.first_key_value()
    }
}

impl<K: Ord + Clone + Default + HeapSize, V: Clone + HeapSize> FromIterator<(K, V)>
    for Pages<K, V>
{
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        let mut pages = Pages::default();
        for (key, value) in entries {
            pages.insert(key, value);
        }
        pages
    }
}

/// Compares the contents, ignoring page boundaries.
impl<K: Ord + Clone + Default + HeapSize, V: Clone + HeapSize + PartialEq> PartialEq
    for Pages<K, V>
{
    fn eq(&self, other: &Self) -> bool {
        self.len == other.len && self.iter().eq(other.iter())
    }
}

impl<K: Ord + Clone + Default + HeapSize, V: Clone + HeapSize + Eq> Eq for Pages<K, V> {}

impl<K: Ord + Clone + Default + HeapSize + fmt::Debug, V: Clone + HeapSize + fmt::Debug> fmt::Debug
    for Pages<K, V>
{
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

/// Serializes like an ordinary map.
impl<K, V> Serialize for Pages<K, V>
where
    K: Ord + Clone + Default + HeapSize + Serialize,
    V: Clone + HeapSize + Serialize,
{
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(Some(self.len))?;
        for (key, value) in self.iter() {
            map.serialize_entry(key, value)?;
        }
        map.end()
    }
}

impl<'de, K, V> Deserialize<'de> for Pages<K, V>
where
    K: Ord + Clone + Default + HeapSize + Deserialize<'de>,
    V: Clone + HeapSize + Deserialize<'de>,
{
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(BTreeMap::deserialize(deserializer)?.into_iter().collect())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    impl HeapSize for u8 {}

    proptest! {
        #[test]
        fn pages_behave_like_a_btree_map(
            steps in prop::collection::vec((0..2000_u64, prop::option::weighted(0.6, 0..9_u8)), 0..4000),
            from in 0..2000_u64,
        ) {
            let (mut pages, mut map) = (Pages::default(), BTreeMap::new());
            for (key, value) in steps {
                match value {
                    Some(value) => prop_assert_eq!(pages.insert(key, value), map.insert(key, value)),
                    None => prop_assert_eq!(pages.remove(&key), map.remove(&key)),
                }
                prop_assert_eq!(pages.get(&key), map.get(&key));
            }
            prop_assert!(pages.iter().eq(map.iter()));
            prop_assert!(pages.iter_from(&from).eq(map.range(from..)));
            prop_assert_eq!((pages.len(), pages.first()), (map.len(), map.first_key_value()));
            prop_assert!(pages.pages.values().all(|page| !page.is_empty()));
            let bytes = postcard::to_allocvec(&pages).expect("it encodes");
            prop_assert_eq!(&bytes, &postcard::to_allocvec(&map).expect("it encodes"));
            prop_assert_eq!(postcard::from_bytes::<Pages<u64, u8>>(&bytes).expect("a map"), pages);
        }
    }

    #[test]
    fn a_clone_shares_every_page_until_one_side_changes_it() {
        let value: Arc<str> = "v".into();
        let mut pages: Pages<u64, Arc<str>> =
            (0..100_000).map(|key| (key, Arc::clone(&value))).collect();
        let alone = Arc::strong_count(&value);
        let clone = pages.clone();
        assert_eq!(Arc::strong_count(&value), alone, "no entry was copied");
        pages.insert(500, "w".into());
        assert!(Arc::strong_count(&value) <= alone + PAGE_ENTRIES_MAX, "one page was copied");
        assert_eq!(clone.get(&500), Some(&value));
        assert!(clone.pages.len() <= 100_000 / (PAGE_ENTRIES_MAX / 2));
    }
}
