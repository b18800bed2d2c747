//! A key's mergeable record.
//!
//! [`Record::merge`] is commutative, associative and idempotent, so replicas that received the same
//! records agree, in whatever order the records arrived. The exception is `conflicts=arrival`.
//!
//! Siblings use dotted version vectors (Almeida et al., "Scalable and Accurate Causality Tracking
//! for Eventually Consistent Stores", 2014). For example, if n1 writes `a` while n2 writes `b`,
//! neither has seen the other's write, so a merge keeps both. A client that reads both and writes
//! `c` with that read's context replaces them.

use std::collections::BTreeMap;
use std::sync::Arc;

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use serde::{Deserialize, Serialize};

use super::timestamp::Timestamp;
use crate::codec;
use crate::fnv::fnv1a;
use crate::settings::eventual::{Conflicts, EventualSettings};
use crate::settings::{Bug, Bugs};

/// The largest record that a merge may produce. It must fit into a single log record.
pub(super) const RECORD_BYTES_MAX: usize = 3 << 20;

/// The estimated size per version, or per writer in a vector or counter, not counting the value.
const ITEM_BYTES: usize = 64;

/// Identifies who made a write; see `writer.rs`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct WriterId(#[serde(with = "postcard::fixint::le")] pub(super) u64);

/// Identifies one write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Dot {
    pub(super) writer: WriterId,
    pub(super) counter: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Version {
    pub(super) dot: Dot,
    pub(super) timestamp: Timestamp,
    /// `None` is a tombstone.
    pub(super) value: Option<Arc<str>>,
}

/// The latest write to one key that we have seen from each writer. Seeing a write implies seeing
/// that writer's earlier ones.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct VersionVector(BTreeMap<WriterId, u64>);

/// One writer's share of a counter. When we merge two shares, the share with more additions is
/// newer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Share {
    pub(super) additions: u64,
    pub(super) total: i64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Record {
    /// `conflicts=last-writer-wins`
    Register(Version),
    /// `conflicts=arrival`: each writer's last write, in arrival order. The last to arrive is the
    /// value. We keep the others so that each still reaches every node once, as it would in a
    /// binary log.
    Arrivals(Vec<Version>),
    /// `conflicts=siblings`: the writes in `seen` that no later write has replaced, ordered by dot.
    Siblings { versions: Vec<Version>, seen: VersionVector },
    /// `counters=crdt`
    Counter(BTreeMap<WriterId, Share>),
    /// The highest number that `increment` has generated.
    Sequence(i64),
}

impl Version {
    fn bytes(&self) -> usize {
        ITEM_BYTES + self.value.as_deref().map_or(0, str::len)
    }
}

impl VersionVector {
    pub(super) fn get(&self, writer: WriterId) -> u64 {
        self.0.get(&writer).copied().unwrap_or_default()
    }

    pub(super) fn covers(&self, dot: Dot) -> bool {
        self.get(dot.writer) >= dot.counter
    }

    pub(super) fn add(&mut self, dot: Dot) {
        let counter = self.0.entry(dot.writer).or_default();
        *counter = dot.counter.max(*counter);
    }

    pub(super) fn merge(&mut self, other: &VersionVector) {
        other.0.iter().for_each(|(&writer, &counter)| self.add(Dot { writer, counter }));
    }

    pub(super) fn bytes(&self) -> usize {
        ITEM_BYTES * self.0.len()
    }

    /// Encodes the vector as the opaque context that clients get with a read. It includes the key's
    /// hash, because using the vector on a different key would replace siblings that no client has
    /// read.
    pub(super) fn to_context(&self, key: &str) -> Arc<str> {
        let context = (fnv1a(key.as_bytes()), self);
        BASE64_URL_SAFE_NO_PAD.encode(codec::encode(&context)).into()
    }

    /// The inverse of [`VersionVector::to_context`]. An empty string is the empty vector. Returns
    /// `None` if the text is not a context for this key.
    pub(super) fn from_context(text: &str, key: &str) -> Option<Self> {
        if text.is_empty() {
            return Some(Self::default());
        }

        let bytes = BASE64_URL_SAFE_NO_PAD.decode(text).ok()?;
        let (hash, vector): (u64, Self) = codec::decode(&bytes)?;
        (hash == fnv1a(key.as_bytes())).then_some(vector)
    }
}

impl Record {
    /// Merges `incoming` into a node's `own` record. Where it is cheap to tell that the result
    /// equals an argument, we reuse that argument's memory.
    pub(super) fn merge(own: &Arc<Record>, incoming: &Arc<Record>, bugs: Bugs) -> Arc<Record> {
        let choose = |incoming_wins| Arc::clone(if incoming_wins { incoming } else { own });

        match (&**own, &**incoming) {
            _ if own == incoming => Arc::clone(own),
            (Record::Register(ours), Record::Register(theirs)) => {
                choose((theirs.timestamp, theirs.dot) > (ours.timestamp, ours.dot))
            }
            (Record::Sequence(ours), Record::Sequence(theirs)) => choose(theirs > ours),
            (Record::Arrivals(ours), Record::Arrivals(theirs)) => {
                Arc::new(merge_arrivals(ours, theirs))
            }
            (
                Record::Siblings { versions: ours, seen: we_saw },
                Record::Siblings { versions: theirs, seen: they_saw },
            ) => Arc::new(merge_siblings((ours, we_saw), (theirs, they_saw), bugs)),
            (Record::Counter(ours), Record::Counter(theirs)) => {
                Arc::new(merge_counters(ours, theirs))
            }
            // Clients used the same key for two different types. All nodes must pick the same
            // winner.
            _ => choose(incoming.rank() > own.rank()),
        }
    }

    /// [`Record::merge`] for records that may be absent.
    pub(super) fn merge_optional(
        own: Option<&Arc<Record>>,
        incoming: Option<&Arc<Record>>,
        bugs: Bugs,
    ) -> Option<Arc<Record>> {
        match (own, incoming) {
            (Some(own), Some(incoming)) => Some(Record::merge(own, incoming, bugs)),
            _ => own.or(incoming).cloned(),
        }
    }

    /// When we merge records of different types, the higher rank wins.
    fn rank(&self) -> u8 {
        match self {
            Record::Register(_) => 0,
            Record::Arrivals(_) => 1,
            Record::Siblings { .. } => 2,
            Record::Counter(_) => 3,
            Record::Sequence(_) => 4,
        }
    }

    /// Whether a node with these settings could have written this record.
    pub(super) fn fits(&self, settings: &EventualSettings) -> bool {
        match self {
            Record::Register(_) => settings.conflicts == Conflicts::LastWriterWins,
            Record::Arrivals(_) => settings.conflicts == Conflicts::Arrival,
            Record::Siblings { .. } => settings.conflicts == Conflicts::Siblings,
            Record::Counter(_) | Record::Sequence(_) => true,
        }
    }

    pub(super) fn versions(&self) -> &[Version] {
        match self {
            Record::Register(version) => std::slice::from_ref(version),
            Record::Arrivals(versions) | Record::Siblings { versions, .. } => versions,
            Record::Counter(_) | Record::Sequence(_) => &[],
        }
    }

    /// The value that a plain read returns. Among siblings, a value wins over a tombstone, so a set
    /// of keys behaves as an add-wins set.
    pub(super) fn value(&self) -> Option<Arc<str>> {
        match self {
            Record::Register(_) | Record::Arrivals(_) => self.versions().last()?.value.clone(),
            Record::Siblings { versions, .. } => {
                let rank =
                    |version: &&Version| (version.value.is_some(), version.timestamp, version.dot);
                versions.iter().max_by_key(rank)?.value.clone()
            }
            Record::Counter(shares) => {
                let total: i128 = shares.values().map(|share| i128::from(share.total)).sum();
                Some(total.to_string().into())
            }
            Record::Sequence(highest) => Some(highest.to_string().into()),
        }
    }

    /// Returns all concurrent values, and the context that a write needs to replace them.
    pub(super) fn siblings(&self, key: &str) -> (Vec<Arc<str>>, Arc<str>) {
        match self {
            Record::Siblings { versions, seen } => (
                versions.iter().filter_map(|version| version.value.clone()).collect(),
                seen.to_context(key),
            ),
            _ => (self.value().into_iter().collect(), Arc::default()),
        }
    }

    /// The latest timestamp among the record's versions.
    pub(super) fn timestamp(&self) -> Timestamp {
        self.versions().iter().map(|version| version.timestamp).max().unwrap_or_default()
    }

    /// When the key was deleted, if it was.
    pub(super) fn deleted_at(&self) -> Option<Timestamp> {
        let is_deleted = !self.is_number() && self.value().is_none();
        is_deleted.then(|| self.timestamp())
    }

    /// Whether the record is a counter or a sequence, which a plain write can't replace.
    pub(super) fn is_number(&self) -> bool {
        matches!(self, Record::Counter(_) | Record::Sequence(_))
    }

    /// Estimates the record's memory use. This is also an upper bound on its encoded size.
    pub(super) fn bytes(&self) -> usize {
        let versions: usize = self.versions().iter().map(Version::bytes).sum();
        let rest = match self {
            Record::Siblings { seen, .. } => ITEM_BYTES + seen.bytes(),
            Record::Counter(shares) => ITEM_BYTES * (1 + shares.len()),
            _ => ITEM_BYTES,
        };
        versions + rest
    }
}

/// A version stays if both sides have it, or if the other side has not seen it.
fn merge_siblings(
    (ours, we_saw): (&[Version], &VersionVector),
    (theirs, they_saw): (&[Version], &VersionVector),
    bugs: Bugs,
) -> Record {
    let they_have = |dot| theirs.binary_search_by_key(&dot, |version| version.dot).is_ok();
    let kept = ours.iter().filter(|our| !they_saw.covers(our.dot) || they_have(our.dot));
    let new = theirs.iter().filter(|their| !we_saw.covers(their.dot));

    let mut versions: Vec<Version> = kept.chain(new).cloned().collect();
    versions.sort_by_key(|version| version.dot);
    if bugs.has(Bug::MergeDropsSibling) {
        versions.truncate(2);
    }

    let mut seen = we_saw.clone();
    seen.merge(they_saw);
    Record::Siblings { versions, seen }
}

/// Keeps each writer's newer share.
fn merge_counters(ours: &BTreeMap<WriterId, Share>, theirs: &BTreeMap<WriterId, Share>) -> Record {
    let mut shares = ours.clone();
    for (&writer, &share) in theirs {
        let known = shares.entry(writer).or_insert(share);
        *known = share.max(*known);
    }
    Record::Counter(shares)
}

/// Applies every write that we haven't seen before.
fn merge_arrivals(ours: &[Version], theirs: &[Version]) -> Record {
    let mut versions = ours.to_vec();
    for version in theirs {
        let same_writer = |known: &Version| known.dot.writer == version.dot.writer;
        if !versions.iter().any(|known| same_writer(known) && known.dot >= version.dot) {
            versions.retain(|known| !same_writer(known));
            versions.push(version.clone());
        }
    }
    Record::Arrivals(versions)
}
