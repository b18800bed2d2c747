//! The shard map: which group owns which range of positions.
//!
//! A key's *position* is either the key itself or its hash, so range and hash partitioning differ
//! in only one function. For example, with range partitioning and one split at `m`, g1 owns `apple`
//! and g2 owns `pear`. With hash partitioning and a split at `8000`, a key that hashes to slot
//! `9f3c` belongs to g2.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::str::FromStr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use strum::{EnumIter, IntoStaticStr};

use crate::fnv::fnv1a;
use crate::types::InvalidValue;

/// A replication group. Group 0 is displayed as `g1`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct GroupId(pub(crate) u8);

impl GroupId {
    pub(crate) fn index(self) -> usize {
        self.0.into()
    }
}

impl fmt::Display for GroupId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "g{}", self.index() + 1)
    }
}

impl FromStr for GroupId {
    type Err = InvalidValue;

    fn from_str(text: &str) -> Result<Self, InvalidValue> {
        let number = text.strip_prefix('g').and_then(|digits| digits.parse::<u8>().ok());
        let group = number.and_then(|number| number.checked_sub(1)).map(GroupId);
        group.ok_or_else(|| InvalidValue::new("a group such as \"g1\"", text))
    }
}

/// How a key gets its position in the shard map.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, EnumIter, IntoStaticStr)]
#[strum(serialize_all = "kebab-case")]
pub enum Partitioning {
    /// One of 65,536 hash slots, written `0000` to `ffff` (Redis Cluster).
    Hash,
    /// The key itself (CockroachDB, HBase).
    Range,
}

impl Partitioning {
    /// Returns a key's position. As in Redis Cluster, if the key has a hash tag, such as
    /// `{user7}/name`, we hash only the tag.
    pub(crate) fn position(self, key: &str) -> Cow<'_, str> {
        if self == Partitioning::Range {
            return Cow::Borrowed(key);
        }

        let hashed = hash_tag(key).unwrap_or(key);
        // The last byte barely changes FNV's high bits, so we mix them (Fibonacci hashing).
        let slot = fnv1a(hashed.as_bytes()).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 48;

        let digit = |shift: u32| char::from(b"0123456789abcdef"[(slot >> shift) as usize & 15]);
        Cow::Owned([12, 8, 4, 0].into_iter().map(digit).collect())
    }

    /// The positions that a key with this prefix can have.
    pub(crate) fn positions_of_prefix(self, prefix: &str) -> Range {
        let start: Arc<str> = match self {
            Partitioning::Range => prefix.into(),
            Partitioning::Hash if hash_tag(prefix).is_some() => self.position(prefix).into(),
            Partitioning::Hash => Arc::default(),
        };
        Range { end: end_of_prefix(&start), start }
    }

    /// Whether a range can start or end here.
    pub(crate) fn is_bound(self, bound: &str) -> bool {
        let is_digit = |byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
        self == Partitioning::Range || (matches!(bound.len(), 0 | 4) && bound.bytes().all(is_digit))
    }
}

fn hash_tag(key: &str) -> Option<&str> {
    let (_, rest) = key.split_once('{')?;
    let (tag, _) = rest.split_once('}')?;
    (!tag.is_empty()).then_some(tag)
}

/// The smallest string that is greater than all strings with this prefix, if there is one.
fn end_of_prefix(prefix: &str) -> Option<Arc<str>> {
    let mut end = prefix.to_string();
    while let Some(last) = end.pop() {
        if let Some(next) = (last..=char::MAX).nth(1) {
            end.push(next);
            return Some(end.into());
        }
    }
    None
}

/// The positions from `start` up to but excluding `end`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Range {
    pub(crate) start: Arc<str>,
    /// The exclusive end; `None` means unbounded.
    pub(crate) end: Option<Arc<str>>,
}

impl Range {
    pub(crate) fn contains(&self, position: &str) -> bool {
        *self.start <= *position && self.ends_after(position)
    }

    pub(crate) fn ends_after(&self, position: &str) -> bool {
        self.end.as_deref().is_none_or(|end| position < end)
    }

    pub(super) fn overlaps(&self, other: &Range) -> bool {
        self.ends_after(&other.start) && other.ends_after(&self.start)
    }

    /// The positions that are in both ranges, if there are any.
    pub(crate) fn intersection(&self, other: &Range) -> Option<Range> {
        let start = Arc::clone((&self.start).max(&other.start));
        let end = self.end.iter().chain(&other.end).min().cloned();

        let common = Range { start, end };
        common.ends_after(&common.start).then_some(common)
    }
}

impl fmt::Display for Range {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.end {
            Some(end) => write!(f, "the range from {:?} to {end:?}", self.start),
            None => write!(f, "the range from {:?} to the end", self.start),
        }
    }
}

/// A range and its owner.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Placement {
    pub(crate) range: Range,
    pub(crate) group: GroupId,
}

/// Maps each range's start to its owner. Adjacent ranges always have different owners.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ShardMap(BTreeMap<Arc<str>, GroupId>);

impl ShardMap {
    /// Splits the positions at the ascending `splits`, and assigns the ranges to the groups
    /// round-robin.
    pub(crate) fn new(splits: &[String], groups: u8) -> Self {
        let starts = [""].into_iter().chain(splits.iter().map(String::as_str)).map(Arc::from);
        let mut map = ShardMap(starts.zip((0..groups).map(GroupId).cycle()).collect());
        map.merge_neighbors();
        map
    }

    fn start_of(&self, position: &str) -> Option<(&Arc<str>, &GroupId)> {
        self.0.range::<str, _>((Unbounded, Included(position))).next_back()
    }

    pub(crate) fn owner(&self, position: &str) -> GroupId {
        self.start_of(position).map_or(GroupId(0), |(_, group)| *group)
    }

    /// The range that contains a position.
    pub(crate) fn placement(&self, position: &str) -> Placement {
        let start = self.start_of(position).map(|(start, _)| Arc::clone(start)).unwrap_or_default();
        let next = self.0.range::<str, _>((Excluded(position), Unbounded)).next();
        let range = Range { start, end: next.map(|(start, _)| Arc::clone(start)) };
        Placement { range, group: self.owner(position) }
    }

    pub(crate) fn placements(&self) -> impl Iterator<Item = Placement> {
        self.0.keys().map(|start| self.placement(start))
    }

    pub(crate) fn assign(&mut self, range: &Range, group: GroupId) {
        if !range.ends_after(&range.start) {
            return;
        }

        // The positions after the range keep their owner.
        if let Some(end) = &range.end {
            self.0.insert(Arc::clone(end), self.owner(end));
        }

        self.0.retain(|start, _| !range.contains(start));
        self.0.insert(Arc::clone(&range.start), group);
        self.merge_neighbors();
    }

    /// Merges adjacent ranges that have the same owner.
    fn merge_neighbors(&mut self) {
        let mut previous = None;
        self.0.retain(|_, group| previous.replace(*group) != Some(*group));
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn an_assignment_changes_exactly_the_positions_of_its_range(
            moves in prop::collection::vec((0..9_usize, 0..10_usize, 0..3_u8), 0..20),
        ) {
            let position = |at: usize| Arc::<str>::from(at.to_string());
            let mut map = ShardMap::new(&["3".into(), "6".into()], 2);
            let mut owners = [0, 0, 0, 1, 1, 1, 0, 0, 0];
            for (start, end, group) in moves {
                let range = Range { start: position(start), end: (end < 9).then(|| position(end)) };
                map.assign(&range, GroupId(group));
                (start..end).for_each(|at| owners[at] = group);
                for (at, owner) in owners.into_iter().enumerate() {
                    let Placement { range, group } = map.placement(&position(at));
                    prop_assert_eq!(group, GroupId(owner));
                    prop_assert!(range.contains(&position(at)));
                    prop_assert!(range.end.is_none_or(|end| map.owner(&end) != group));
                }
            }
        }
    }

    proptest! {
        #[test]
        fn every_key_has_one_of_the_positions_of_its_prefixes(
            prefix in prop::collection::vec(prop::sample::select(LETTERS), 0..5),
            rest in prop::collection::vec(prop::sample::select(LETTERS), 0..4),
        ) {
            let key: String = prefix.iter().chain(&rest).collect();
            let prefix: String = prefix.into_iter().collect();
            for partitioning in [Partitioning::Hash, Partitioning::Range] {
                let positions = partitioning.positions_of_prefix(&prefix);
                prop_assert!(positions.contains(&partitioning.position(&key)));
            }
        }
    }

    const LETTERS: &[char] = &['a', '{', '}', '\u{d7ff}', char::MAX];

    #[test]
    fn similar_keys_spread_over_the_slots_unless_they_share_a_hash_tag() {
        let slot = |key: &str| Partitioning::Hash.position(key).into_owned();
        let map = ShardMap::new(&["4000".into(), "8000".into(), "c000".into()], 4);
        let mut counts = [0; 4];
        (0..1000).for_each(|key| counts[map.owner(&slot(&format!("k{key}"))).index()] += 1);
        assert!(counts.iter().all(|count| (200..300).contains(count)), "{counts:?}");
        assert_eq!(slot("{user7}/name"), slot("cart/{user7}"));
        assert_ne!(slot("{}/name"), slot("{}/cart"));
    }
}
