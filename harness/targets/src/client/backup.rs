//! Serves a workload's final reads from a restored backup, instead of from the live store.

use std::collections::BTreeMap;

use splitbrain_history::operation::{Key, Op, Reply, Value};

/// Serves a read from the restored copy. Returns `None` if a copy can't serve this kind of read.
pub fn answer(copy: &BTreeMap<Key, Value>, read: &Op) -> Option<Reply> {
    match read {
        Op::Read { key, .. } => Some(Reply::Read(copy.get(key).copied())),
        Op::List { prefix, .. } => {
            let listed = copy.iter().filter(|(key, _)| key.as_str().starts_with(prefix.as_str()));
            Some(Reply::Listed(listed.map(|(_, value)| *value).collect()))
        }
        _ => None,
    }
}

/// Returns whether a restored copy can serve all these final reads.
pub fn can_answer(reads: &[Op]) -> bool {
    reads.iter().all(|read| answer(&BTreeMap::new(), read).is_some())
}

#[cfg(test)]
mod tests {
    use splitbrain_history::operation::Consistency;

    use super::*;

    #[test]
    fn a_copy_answers_reads_of_keys_and_of_prefixes() {
        let pairs = [("r0", 7), ("s/1", 1), ("s/2", 2)];
        let copy = pairs.map(|(key, value)| (Key::new(key), Value(value))).into();
        let consistency = Consistency::Linearizable;
        let read = |key| Op::Read { key: Key::new(key), consistency };
        assert_eq!(answer(&copy, &read("r0")), Some(Reply::Read(Some(Value(7)))));
        assert_eq!(answer(&copy, &read("r1")), Some(Reply::Read(None)));
        let all = Op::List { prefix: Key::new("s/"), consistency };
        assert_eq!(answer(&copy, &all), Some(Reply::Listed(vec![Value(1), Value(2)])));
        assert!(!can_answer(&[Op::ReadList { key: Key::new("l0"), consistency }]));
    }
}
