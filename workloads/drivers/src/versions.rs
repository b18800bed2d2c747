//! Compare-and-set for stores that compare versions instead of values.
//!
//! We read the key, compare its value ourselves, and write on the condition that its version is
//! unchanged. That alone would catch a store that ignores the condition only in a race, so we also
//! send outdated versions on purpose. For example, `r0` was 3 at version 17, and is now 4. Our own
//! read shows that "set `r0` to 5 if it's 3" can't match, but we still send it with version 17,
//! because the store must refuse it.
//!
//! We only send the version that the *expected* value had. If the store accepts that, it claims
//! that the key holds this value, which is just what the history records.

use std::collections::{HashMap, VecDeque};
use std::sync::{Mutex, MutexGuard};

use serde_json::{Value as Json, json};

use crate::OpError;

/// How many versions we keep for each key. Workloads only expect recent values.
const KEPT: usize = 8;

/// A key's value and version, from one response.
#[derive(Clone, Copy, Debug)]
pub struct Versioned<V> {
    /// `None` if the key is absent.
    pub value: Option<i64>,
    /// Grows with each write to the key.
    pub version: V,
}

/// The versions that a driver's clients have read, newest first, for each key that has had a
/// compare-and-set.
#[derive(Default)]
pub struct Versions<V>(Mutex<HashMap<String, VecDeque<Versioned<V>>>>);

impl<V: Copy + Ord> Versions<V> {
    /// Records a read. If the store has used this version for another value, as it may after a
    /// restore, we drop that pair.
    pub fn record(&self, key: &str, read: Versioned<V>) {
        let mut keys = self.lock();
        let Some(known) = keys.get_mut(key) else { return };

        known.retain(|old| old.value != read.value && old.version != read.version);
        known.push_front(read);
        known.truncate(KEPT);
    }

    /// Completes a compare-and-set whose read has found `current`, and returns its response.
    /// `write_if` must write the new value if the key has the given version, and say whether it did.
    pub async fn compare_and_set<F: Future<Output = Result<bool, OpError>>>(
        &self,
        key: &str,
        expect: Option<i64>,
        current: Versioned<V>,
        write_if: impl FnOnce(V) -> F,
    ) -> Result<Json, OpError> {
        self.lock().entry(key.to_string()).or_default();
        self.record(key, current);

        if current.value == expect {
            if !write_if(current.version).await? {
                // The key changed, but may hold the expected value again, so we can't report a
                // mismatch.
                return Err(OpError::Failed("conflict".to_string()));
            }
            return Ok(json!({ "done": true }));
        }

        // If the store refuses the write, our read says what the key held instead.
        let outdated = self.version_of(key, expect).filter(|version| *version < current.version);
        if let Some(version) = outdated
            && write_if(version).await?
        {
            return Ok(json!({ "done": true }));
        }
        Ok(json!({ "done": false, "value": current.value }))
    }

    /// Returns the version with which a read last returned `value`.
    fn version_of(&self, key: &str, value: Option<i64>) -> Option<V> {
        let keys = self.lock();
        keys.get(key)?.iter().find(|read| read.value == value).map(|read| read.version)
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<String, VecDeque<Versioned<V>>>> {
        self.0.lock().expect("nothing panics under it")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs a compare-and-set that expects 3 after each of the reads, which are pairs of a value and
    /// its version. Returns the version that the last one sent, and its outcome.
    async fn expect_3(reads: &[(i64, u32)], accepts: bool) -> (Option<u32>, Result<Json, OpError>) {
        let versions = Versions::default();
        let mut last = None;
        for &(value, version) in reads {
            let mut sent = None;
            let write_if = |version| {
                sent = Some(version);
                async move { Ok(accepts) }
            };
            let current = Versioned { value: Some(value), version };
            let outcome = versions.compare_and_set("r0", Some(3), current, write_if).await;
            last = Some((sent, outcome));
        }
        last.unwrap()
    }

    #[tokio::test]
    async fn an_outdated_version_is_sent_and_the_store_decides() {
        let (sent, refused) = expect_3(&[(3, 17), (4, 18)], false).await;
        assert_eq!(sent, Some(17));
        assert_eq!(refused.unwrap(), json!({ "done": false, "value": 4 }));

        let (_, accepted) = expect_3(&[(3, 17), (4, 18)], true).await;
        assert_eq!(accepted.unwrap(), json!({ "done": true }));
    }

    #[tokio::test]
    async fn a_refusal_of_the_current_version_is_not_a_mismatch() {
        let (sent, outcome) = expect_3(&[(3, 17)], false).await;
        assert_eq!(sent, Some(17));
        assert!(matches!(outcome, Err(OpError::Failed(_))));
    }

    #[tokio::test]
    async fn no_version_is_sent_that_a_correct_store_could_accept_for_another_value() {
        let unread = [(4, 18)].as_slice();
        let rolled_back = &[(3, 17), (2, 16)];
        let reused = &[(3, 17), (5, 17), (6, 18)];
        for reads in [unread, rolled_back, reused] {
            let (sent, outcome) = expect_3(reads, true).await;
            assert_eq!(sent, None, "{reads:?}");
            assert_eq!(outcome.unwrap()["done"], false);
        }
    }
}
