//! Remembers the load's adds to sets, to tell a torn listing from a wrong one.
//!
//! If the load adds an element between two pages, the listing is not a snapshot, and we discard it. But
//! no such add explains an element that nobody sent, or the lack of one that was acknowledged earlier.

use std::collections::{BTreeMap, HashSet};

use parking_lot::Mutex;
use splitbrain_history::operation::{Key, Op, Outcome, Reply, Value};
use tokio::time::Instant;

/// Each element's add, by its key.
#[derive(Default)]
pub(crate) struct Adds(Mutex<BTreeMap<Key, Add>>);

struct Add {
    element: Value,
    acknowledged: Option<Instant>,
}

impl Adds {
    /// Notes an operation before it is sent, and again once it is `acknowledged`.
    pub(crate) fn note(&self, op: &Op, acknowledged: Option<Instant>) {
        // Only the keys of a set that is listed have a `/`.
        if let Op::Write { key, value } = op
            && key.as_str().contains('/')
        {
            self.0.lock().insert(key.clone(), Add { element: *value, acknowledged });
        }
    }

    /// Returns whether a listing that `began` then is wrong, whenever each of its pages was read.
    pub(crate) fn contradict(&self, op: &Op, outcome: &Outcome, began: Instant) -> bool {
        let (Op::List { prefix, .. }, Outcome::Ok(Reply::Listed(listed))) = (op, outcome) else {
            return outcome.as_invalid().is_some();
        };

        let mut unexplained: HashSet<&Value> = listed.iter().collect();
        let adds = self.0.lock();
        for (_, add) in adds.iter().filter(|(key, _)| key.as_str().starts_with(prefix.as_str())) {
            let is_listed = unexplained.remove(&add.element);
            if !is_listed && add.acknowledged.is_some_and(|acknowledged| acknowledged < began) {
                return true;
            }
        }
        !unexplained.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use splitbrain_history::operation::Consistency;

    use super::*;

    #[test]
    fn only_an_add_that_overlaps_a_listing_may_be_missing_from_it() {
        let before = Instant::now();
        let began = before + Duration::from_secs(1);
        let after = began + Duration::from_secs(1);
        let adds = Adds::default();
        for (element, acknowledged) in [(1, Some(before)), (2, Some(after)), (3, None)] {
            let add = Op::Write { key: Key::new(format!("s/{element}")), value: Value(element) };
            adds.note(&add, acknowledged);
        }

        let list = Op::List { prefix: Key::new("s/"), consistency: Consistency::Linearizable };
        let contradict = |listed: &[i64]| {
            let outcome = Outcome::Ok(Reply::Listed(listed.iter().copied().map(Value).collect()));
            adds.contradict(&list, &outcome, began)
        };
        assert!(!contradict(&[1]) && !contradict(&[1, 3]));
        assert!(contradict(&[2, 3]), "1 was acknowledged before");
        assert!(contradict(&[1, 9]), "nobody added 9");
    }
}
