//! Selects elements of a set to read by their keys. A list returns only values, so it does not show
//! whether the store keeps each under its own key.

use std::collections::{BTreeMap, HashMap};

use splitbrain_reports::record::{KeyReads, ProbeScope};
use splitbrain_workloads::history::History;
use splitbrain_workloads::operation::{Key, Op, Reply, Value};

use super::requirements::Requirement;

/// The default of `key-reads`. It keeps the audit of a long run short.
const LIMIT: u32 = 5_000;

/// Returns the value that the load has written to each key of a set.
pub(super) fn by_key(history: &History) -> HashMap<Key, Value> {
    writes(history).map(|(key, value)| (key.clone(), value)).collect()
}

/// Returns reads of the elements of the final lists, that of each replica included. Of a list with more
/// than `limit`, they are evenly spaced.
pub(super) fn requirements(history: &History, limit: Option<u32>) -> (Vec<Requirement>, KeyReads) {
    let mut lists = BTreeMap::new();
    for list in history.operations.iter().filter(|operation| operation.is_final) {
        let Op::List { prefix, consistency } = &list.op else { continue };
        let Some(Reply::Listed(values)) = list.reply() else { continue };
        let scope = match list.node {
            Some(node) if list.op.is_local() => ProbeScope::Node(node),
            _ => ProbeScope::Key,
        };
        lists.insert((scope, prefix), (*consistency, values));
    }

    let limit = limit.unwrap_or(LIMIT);
    let is_complete = lists.values().all(|(_, values)| values.len() <= limit as usize);
    let extent = if is_complete { KeyReads::All } else { KeyReads::Limited(limit) };

    let keys: HashMap<Value, &Key> = writes(history).map(|(key, value)| (value, key)).collect();
    let mut requirements = Vec::new();
    for ((scope, _), (consistency, values)) in lists {
        let count = values.len().min(limit as usize);
        let sample = (0..count).map(|index| &values[index * values.len() / count]);
        for &key in sample.filter_map(|value| keys.get(value)) {
            let read = Op::Read { key: key.clone(), consistency };
            requirements.push(Requirement::without_refusals(scope, read));
        }
    }
    (requirements, extent)
}

fn writes(history: &History) -> impl Iterator<Item = (&Key, Value)> {
    history.operations.iter().filter_map(|operation| match &operation.op {
        Op::Write { key, value } => Some((key, *value)),
        _ => None,
    })
}
