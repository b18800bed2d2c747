//! The key-value map, together with the recent changes that we serve watches from.
//!
//! A change's revision is its log index. Snapshots don't store the changes. For example, a node
//! that restarts from a snapshot at entry 500 can serve a watch from revision 501, but reports
//! revision 400 as compacted.

use std::collections::VecDeque;
use std::ops::Deref;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::command::Answer;
use super::pages::Pages;

/// How much change history a node keeps: about 14,000 small changes. Taking a snapshot copies the
/// list in the event loop, and a forwarded response must fit into one frame.
const HISTORY_BYTES_MAX: usize = 1 << 20;

/// The bytes charged per change, in addition to its key and value.
const EVENT_OVERHEAD: usize = 64;

/// One change to a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Event {
    pub(crate) revision: u64,
    pub(crate) key: Arc<str>,
    /// `None` if the key was deleted.
    pub(crate) value: Option<Arc<str>>,
}

impl Event {
    pub(super) fn bytes(&self) -> usize {
        EVENT_OVERHEAD + self.key.len() + self.value.as_ref().map_or(0, |value| value.len())
    }
}

/// The keys and their values. Only the map is stored and compared.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Values {
    map: Pages<Arc<str>, Arc<str>>,
    #[serde(skip)]
    history: History,
}

#[derive(Clone, Debug, Default)]
struct History {
    events: VecDeque<Event>,
    bytes: usize,
    /// The revision for the entry that we are applying.
    revision: u64,
    /// The first revision from which `events` is complete; `None` until an entry is applied.
    oldest: Option<u64>,
}

impl Values {
    /// Sets the revision for the changes that follow.
    pub(super) fn begin_revision(&mut self, revision: u64) {
        self.history.revision = revision;
        self.history.oldest.get_or_insert(revision);
    }

    pub(super) fn insert(&mut self, key: Arc<str>, value: Arc<str>) -> Option<Arc<str>> {
        self.history.record(Arc::clone(&key), Some(Arc::clone(&value)));
        self.map.insert(key, value)
    }

    /// Deleting an absent key is not a change.
    pub(super) fn remove(&mut self, key: &Arc<str>) -> Option<Arc<str>> {
        let before = self.map.remove(key)?;
        self.history.record(Arc::clone(key), None);
        Some(before)
    }

    /// Writes a value, or deletes the key if it is `None`.
    pub(super) fn set(&mut self, key: Arc<str>, value: Option<Arc<str>>) {
        match value {
            Some(value) => self.insert(key, value),
            None => self.remove(&key),
        };
    }

    /// The entries whose keys have a prefix, in key order.
    pub(super) fn with_prefix<'a>(
        &'a self,
        prefix: &'a Arc<str>,
    ) -> impl Iterator<Item = (&'a Arc<str>, &'a Arc<str>)> {
        self.map.iter_from(prefix).take_while(move |(key, _)| key.starts_with(&**prefix))
    }

    /// Returns the retained changes to keys with a prefix, starting at revision `from`.
    pub(super) fn changes(&self, prefix: &str, from: u64, applied: u64) -> Answer {
        let History { events, oldest, .. } = &self.history;
        let start = events.partition_point(|event| event.revision < from);
        let matching = events.range(start..).filter(|event| event.key.starts_with(prefix));
        Answer::Changes {
            events: matching.cloned().collect(),
            oldest: oldest.unwrap_or(applied + 1),
        }
    }
}

impl History {
    fn record(&mut self, key: Arc<str>, value: Option<Arc<str>>) {
        let event = Event { revision: self.revision, key, value };
        self.bytes += event.bytes();
        self.events.push_back(event);

        while self.bytes > HISTORY_BYTES_MAX
            && let Some(dropped) = self.events.pop_front()
        {
            self.bytes -= dropped.bytes();
            self.oldest = Some(dropped.revision + 1);
        }
    }
}

impl Deref for Values {
    type Target = Pages<Arc<str>, Arc<str>>;

    fn deref(&self) -> &Self::Target {
        &self.map
    }
}

impl PartialEq for Values {
    fn eq(&self, other: &Self) -> bool {
        self.map == other.map
    }
}

impl Eq for Values {}

#[cfg(test)]
impl FromIterator<(Arc<str>, Arc<str>)> for Values {
    fn from_iter<I: IntoIterator<Item = (Arc<str>, Arc<str>)>>(entries: I) -> Self {
        Values { map: entries.into_iter().collect(), history: History::default() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::{Command, Query, State, VALUE_BYTES_MAX};

    fn put(state: &mut State, key: &str, value: &str) {
        let command = Command::Put { key: key.into(), value: value.into() };
        state.apply(state.applied() + 1, command.into());
    }

    /// Returns the revisions that changed keys under `w/`, and the oldest complete revision.
    fn revisions(state: &State, from: u64) -> (Vec<u64>, u64) {
        match state.read(&Query::Changes { prefix: "w/".into(), from }) {
            Some(Answer::Changes { events, oldest }) => {
                (events.iter().map(|event| event.revision).collect(), oldest)
            }
            other => panic!("expected changes, got {other:?}"),
        }
    }

    #[test]
    fn only_real_changes_with_the_prefix_are_returned() {
        let mut state = State::default();
        put(&mut state, "w/a", "1");
        put(&mut state, "x", "2");
        state.apply(3, Command::Delete { key: "w/a".into() }.into());
        state.apply(4, Command::Delete { key: "w/a".into() }.into());
        assert_eq!(revisions(&state, 1), (vec![1, 3], 1));
        assert_eq!(revisions(&state, 2), (vec![3], 1));
    }

    #[test]
    fn old_changes_and_those_before_a_snapshot_are_compacted() {
        let mut state = State::default();
        (0..20).for_each(|_| put(&mut state, "w/a", &"v".repeat(VALUE_BYTES_MAX)));
        assert_eq!(revisions(&state, 1), ((6..=20).collect(), 6));
        let mut restored: State = postcard::from_bytes(&crate::codec::encode(&state)).unwrap();
        assert_eq!(revisions(&restored, 1), (vec![], 21));
        put(&mut restored, "w/a", "1");
        assert_eq!(revisions(&restored, 1), (vec![21], 21));
    }
}
