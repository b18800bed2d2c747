//! Selects elements of a set to read by their keys. A list returns only values, so it does not show
//! whether the store keeps each under its own key.

use std::collections::{BTreeMap, HashMap};

use splitbrain_reports::record::ProbeScope;
use splitbrain_workloads::history::History;
use splitbrain_workloads::operation::{Key, Op, Reply, Value};

use super::requirements::Requirement;

/// The number of elements of each final list that are read again.
const SAMPLE: usize = 50;

/// Returns the value that the load has written to each key of a set.
pub(super) fn by_key(history: &History) -> HashMap<Key, Value> {
    writes(history).map(|(key, value)| (key.clone(), value)).collect()
}

/// Returns reads of evenly spaced elements of the final lists, that of each replica included.
pub(super) fn requirements(history: &History) -> Vec<Requirement> {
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

    let keys: HashMap<Value, &Key> = writes(history).map(|(key, value)| (value, key)).collect();
    let mut requirements = Vec::new();
    for ((scope, _), (consistency, values)) in lists {
        let sample = values.iter().step_by(values.len().div_ceil(SAMPLE).max(1));
        for &key in sample.filter_map(|value| keys.get(value)) {
            let read = Op::Read { key: key.clone(), consistency };
            requirements.push(Requirement::without_refusals(scope, read));
        }
    }
    requirements
}

fn writes(history: &History) -> impl Iterator<Item = (&Key, Value)> {
    history.operations.iter().filter_map(|operation| match &operation.op {
        Op::Write { key, value } => Some((key, *value)),
        _ => None,
    })
}
