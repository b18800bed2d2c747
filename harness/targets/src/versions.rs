//! Remembers which version each value had, so that a compare-and-set can send an outdated version.
//!
//! For example, `r0` was 3 at version 17, and is now 4. Our own read shows that "set `r0` to 5 if
//! it's 3" can't match, but we still send it with version 17, because the store must refuse it.
//!
//! We only send the version that the *expected* value had. If the store accepts that, it claims
//! that the key holds this value, which is just what the history records. So a version may be a
//! counter or a hash of the content, and our own read may be stale.

use std::collections::{HashMap, VecDeque};

use parking_lot::Mutex;
use serde_json::Value as Json;
use splitbrain_history::operation::{Key, Value};

/// How many versions we keep for each key. Workloads only expect recent values.
const KEPT: usize = 8;

/// A key's value and version, from one response.
#[derive(Clone, Debug)]
pub(crate) struct Versioned {
    /// `None` if the key is absent.
    pub value: Option<Value>,
    pub version: Json,
}

/// The versions that a store's clients have read, newest first, for each key that has had a
/// compare-and-set.
#[derive(Default)]
pub struct Versions(Mutex<HashMap<Key, VecDeque<Versioned>>>);

impl Versions {
    /// Starts to remember a key's versions.
    pub(crate) fn track(&self, key: &Key) {
        self.0.lock().entry(key.clone()).or_default();
    }

    /// Records a read. If the store has used this version for another value, we drop that pair,
    /// because a correct store could accept it.
    pub(crate) fn record(&self, key: &Key, read: Versioned) {
        let mut keys = self.0.lock();
        let Some(known) = keys.get_mut(key) else { return };

        known.retain(|old| old.value != read.value && old.version != read.version);
        known.push_front(read);
        known.truncate(KEPT);
    }

    /// Forgets a deleted key, whose versions may start over.
    pub(crate) fn forget(&self, key: &Key) {
        self.0.lock().remove(key);
    }

    /// Returns the version with which a read last returned `value`.
    pub(crate) fn version_of(&self, key: &Key, value: Option<Value>) -> Option<Json> {
        let keys = self.0.lock();
        let read = keys.get(key)?.iter().find(|read| read.value == value)?;
        Some(read.version.clone())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Returns the versions after reads of one key, each given as a value and its version.
    fn after_reads(key: &Key, reads: &[(i64, u32)]) -> Versions {
        let versions = Versions::default();
        versions.track(key);
        for &(value, version) in reads {
            versions.record(key, Versioned { value: Some(Value(value)), version: json!(version) });
        }
        versions
    }

    #[test]
    fn an_overwritten_value_keeps_its_version_until_the_key_is_deleted() {
        let key = Key::new("r0");
        let versions = after_reads(&key, &[(3, 17), (4, 18), (4, 18)]);
        assert_eq!(versions.version_of(&key, Some(Value(3))), Some(json!(17)));
        assert_eq!(versions.version_of(&key, None), None);

        versions.forget(&key);
        assert_eq!(versions.version_of(&key, Some(Value(3))), None);
    }

    #[test]
    fn a_version_that_was_used_again_is_never_sent_for_its_old_value() {
        let key = Key::new("r0");
        let versions = after_reads(&key, &[(3, 1), (4, 2), (5, 1)]);

        assert_eq!(versions.version_of(&key, Some(Value(3))), None);
        assert_eq!(versions.version_of(&key, Some(Value(4))), Some(json!(2)));
    }
}
