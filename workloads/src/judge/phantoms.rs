//! Finds a response that no updates of the history can produce, in any order.
//!
//! Counters, queues, sets with removals and string maps have no checkers for weaker consistency levels, but such
//! a response refutes those levels too. Each function returns the index of the first one, in linear time.

use std::collections::BTreeSet;

use rustc_hash::{FxHashMap, FxHashSet};

use crate::checker::counter::subset_sums::SubsetSums;
use crate::import::Calls;
use crate::model::{counter, key_value, queue, set};

/// Finds a read of a sum that no subset of the additions gives.
pub(super) fn in_counter(Calls { model, calls, .. }: &Calls<counter::Counter>) -> Option<usize> {
    let mut amounts = FxHashMap::<_, Vec<i64>>::default();
    for call in calls {
        let amounts = amounts.entry(&call.input.key).or_default();
        if let counter::Action::Add(amount) = call.input.action {
            amounts.push(amount);
        }
    }

    let sums: FxHashMap<_, _> =
        amounts.iter().map(|(key, all)| (*key, SubsetSums::from_amounts(all))).collect();
    calls.iter().position(|call| {
        let Some(counter::Output::Sum(sum)) = call.output else { return false };
        sums[&call.input.key].contains(i128::from(sum) - i128::from(model.initial)) == Some(false)
    })
}

/// Finds a read of a string that was not put and does not end with an appended one.
pub(super) fn in_strings(Calls { model, calls, .. }: &Calls<key_value::KeyValue>) -> Option<usize> {
    let mut put = FxHashSet::default();
    let mut appended = FxHashSet::default();
    for call in calls {
        match &call.input.action {
            key_value::Action::Put(text) => drop(put.insert((&call.input.key, &**text))),
            key_value::Action::Append(text) => drop(appended.insert((&call.input.key, &**text))),
            key_value::Action::Get => {}
        }
    }

    // Only the suffixes with the length of an appended string need to be looked up.
    let lengths: BTreeSet<usize> = appended.iter().map(|(_, text)| text.len()).collect();
    calls.iter().position(|call| {
        let Some(key_value::Output::Got(text)) = &call.output else { return false };
        let key = &call.input.key;
        let mut suffixes = lengths.range(..=text.len()).filter_map(|n| text.get(text.len() - n..));
        *text != model.initial
            && !put.contains(&(key, &**text))
            && !suffixes.any(|suffix| appended.contains(&(key, suffix)))
    })
}

/// Finds a read with an element that was never added.
pub(super) fn in_set(Calls { calls, .. }: &Calls<set::Set>) -> Option<usize> {
    let additions = calls.iter().filter_map(|call| match call.input.action {
        set::Action::Add(element) => Some((&call.input.key, element)),
        _ => None,
    });
    let added: FxHashSet<_> = additions.collect();

    calls.iter().position(|call| {
        matches!(&call.output, Some(set::Output::Held(elements))
            if elements.iter().any(|element| !added.contains(&(&call.input.key, *element))))
    })
}

/// Finds a dequeue of an element that was never enqueued.
pub(super) fn in_queue(Calls { calls, .. }: &Calls<queue::Queue>) -> Option<usize> {
    let enqueues = calls.iter().filter_map(|call| match &call.input {
        queue::Input::Enqueue(element) => Some(element),
        _ => None,
    });
    let enqueued: FxHashSet<_> = enqueues.collect();

    calls.iter().position(|call| {
        matches!(&call.output, Some(queue::Output::Took(Some(element))) if !enqueued.contains(element))
    })
}
