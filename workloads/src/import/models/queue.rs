//! Imports the queue histories of Jepsen and Knossos.
//!
//! ```text
//! {:process 0, :type :ok, :f :enqueue, :value 3}
//! {:process 1, :type :ok, :f :dequeue, :value 3}
//! {:process 1, :type :ok, :f :drain,   :value [4 5]}
//! ```
//!
//! A drain becomes one dequeue per element, followed by one that finds the queue empty. An
//! indeterminate drain may have removed every element that no other operation is known to have
//! removed.

use rustc_hash::FxHashMap;

use super::{calls, incompatible, no_answer, value_or_nil};
use crate::history::{History, HistoryError, Kind};
use crate::import::Calls;
use crate::import::edn::Edn;
use crate::import::events::{Completion, RawOperation};
use crate::model::Call;
use crate::model::queue::{Input, Order, Output, Queue};
use crate::operation::{Key, Op, Outcome, Reply};

/// Converts the history of a FIFO queue.
pub(super) fn in_order(raw: &[RawOperation<'_>]) -> Result<History, HistoryError> {
    let drains = raw.iter().filter(|op| op.function == "drain");
    let is_open = |op: &&RawOperation<'_>| matches!(op.end, Completion::Info | Completion::Open);
    let unknown = if drains.clone().any(|op| is_open(&op)) { remaining(raw) } else { 0 };
    // After each event, reserve two sequence numbers for each dequeue of each drain.
    let each = 2 * (drains.clone().map(removed).max().unwrap_or(0).max(unknown) as u64 + 1);
    let drains = drains.count() as u64;
    let mut raw = drained(raw, drains * each + 1, each)?;
    raw.sort_by_key(|op| op.began);
    let operations = raw.iter().map(operation).collect::<Result<Vec<_>, _>>()?;
    Ok(super::history_of(Kind::Queue, &raw, operations))
}

/// Treats `:empty` as the result of a dequeue like `nil`, unless it was enqueued as an element.
pub(super) fn empty_as_nil(raw: &mut [RawOperation<'_>]) {
    for word in [Edn::Keyword("empty"), Edn::Text("empty"), Edn::Keyword("exhausted")] {
        if raw.iter().any(|call| call.function == "enqueue" && call.argument == word) {
            continue;
        }
        for call in raw.iter_mut().filter(|call| call.function == "dequeue") {
            if call.end == Completion::Ok(word) {
                call.end = Completion::Ok(Edn::Nil);
            }
        }
    }
}

/// Returns an element of an unordered queue. `1` and `"1"` are different elements.
fn element_of(edn: &Edn<'_>) -> Key {
    Key::new(edn.to_string())
}

/// Returns how many elements a dequeue or drain is known to have removed.
fn removed(raw: &RawOperation<'_>) -> usize {
    match (raw.function, &raw.end) {
        ("drain", Completion::Ok(Edn::Sequence(elements))) => elements.len(),
        ("dequeue", Completion::Ok(taken)) => usize::from(*taken != Edn::Nil),
        _ => 0,
    }
}

/// Returns how many elements no operation is known to have removed.
fn remaining(raw: &[RawOperation<'_>]) -> usize {
    let added =
        raw.iter().filter(|op| op.function == "enqueue" && op.end != Completion::Fail).count();
    added.saturating_sub(raw.iter().map(removed).sum())
}

fn operation(raw: &RawOperation<'_>) -> Result<(Op, Outcome), HistoryError> {
    // Imported operations have no queue position.
    let (queue, at) = (Key::new("queue"), 0);
    let (op, reply) = match (raw.function, &raw.end) {
        ("enqueue", _) => {
            (Op::Enqueue { queue, value: value_or_nil(&raw.argument), at }, Reply::Enqueued)
        }
        ("dequeue", Completion::Ok(taken)) => {
            let taken = (*taken != Edn::Nil).then(|| value_or_nil(taken));
            (Op::Dequeue { queue, at }, Reply::Dequeued(taken))
        }
        ("dequeue", _) => (Op::Dequeue { queue, at }, Reply::Dequeued(None)),
        _ => return Err(no_function(raw)),
    };
    let is_answered = matches!(raw.end, Completion::Ok(_));
    Ok((op, if is_answered { Outcome::Ok(reply) } else { no_answer(raw) }))
}

fn no_function(raw: &RawOperation<'_>) -> HistoryError {
    raw.malformed("a function of a queue: enqueue, dequeue or drain", &raw.argument)
}

/// Converts the history of an unordered queue.
pub(super) fn in_any_order(raw: &[RawOperation<'_>]) -> Result<Calls<Queue>, HistoryError> {
    let operations = raw.len();
    let raw = drained(raw, 1, 0)?;
    let takes = |op: &&RawOperation<'_>| op.function == "dequeue";
    let is_open = |op: &&RawOperation<'_>| matches!(op.end, Completion::Info | Completion::Open);
    let open: Vec<&RawOperation<'_>> = raw.iter().filter(takes).filter(is_open).collect();
    let is_empty = |op: &&RawOperation<'_>| op.end == Completion::Ok(Edn::Nil);
    let empty = EmptyDequeues::of(raw.iter().filter(takes).filter(is_empty));
    let is_added_meanwhile = raw.iter().any(|op| op.function == "enqueue" && empty.overlaps(op));
    let order = match is_added_meanwhile && open.is_empty() {
        true => Order::Any,
        false => Order::AnyNeverEmpty,
    };
    let mut all = calls(Queue { order }, &raw, |raw| call(raw, order))?;
    all.operations = operations;
    if order == Order::AnyNeverEmpty {
        missing(&mut all, &raw, &empty, open)?;
        all.no_pass_reason = is_added_meanwhile.then(|| {
            "the queue was found empty while elements were added, and it is not known what some \
             dequeues took"
                .to_string()
        });
    }
    Ok(all)
}

/// Adds, for each element, a call that finds it absent when the queue was next found empty.
///
/// Elements are checked separately, so indeterminate dequeues must be assigned to elements here.
/// The element with the earliest deadline goes to the earliest dequeue. If this greedy assignment
/// fails, every assignment does.
fn missing(
    all: &mut Calls<Queue>,
    raw: &[RawOperation<'_>],
    empty: &EmptyDequeues<'_>,
    mut open: Vec<&RawOperation<'_>>,
) -> Result<(), HistoryError> {
    let mut added: FxHashMap<Key, (usize, usize)> = FxHashMap::default();
    for call in &all.calls {
        match &call.input {
            Input::Enqueue(element) => added.entry(element.clone()).or_default().0 += 1,
            Input::Dequeue(Some(element)) => added.entry(element.clone()).or_default().1 += 1,
            _ => {}
        }
    }
    let mut remaining = Vec::new();
    let is_added =
        |op: &&RawOperation<'_>| op.function == "enqueue" && matches!(op.end, Completion::Ok(_));
    for op in raw.iter().filter(is_added) {
        let Some(found) = op.ended.and_then(|ended| empty.next_after(ended)) else { continue };
        let element = element_of(&op.argument);
        let (times, taken) = added[&element];
        if taken < times {
            if times > 1 && !open.is_empty() {
                return Err(incompatible(format!(
                    "line {}: {element} was added more than once, and it is not known what the \
                     dequeue of line {} took; expected different elements",
                    op.position.line, open[0].position.line
                )));
            }
            remaining.push((found.ended, element.clone()));
        }
        let (input, output) = (Input::Dequeue(Some(element)), Some(Output::Took(None)));
        let RawOperation { client, began, ended, .. } = *found;
        all.calls.push(Call { client, input, output, began, ended });
    }
    remaining.sort();
    open.sort_by_key(|op| op.began);
    let mut open = open.into_iter().peekable();
    for (until, element) in remaining {
        if let Some(by) = open.next_if(|by| Some(by.began) < until) {
            let input = Input::Dequeue(Some(element));
            let RawOperation { client, began, .. } = *by;
            all.calls.push(Call { client, input, output: None, began, ended: None });
        }
    }
    Ok(())
}

/// The dequeues that found the queue empty, sorted by invocation.
struct EmptyDequeues<'t> {
    found: Vec<&'t RawOperation<'t>>,
    /// For each index, the latest completion up to it.
    latest: Vec<Option<u64>>,
    /// For each index, the dequeue from there on that completed first.
    first: Vec<usize>,
}

impl<'t> EmptyDequeues<'t> {
    fn of(found: impl Iterator<Item = &'t RawOperation<'t>>) -> Self {
        let mut found: Vec<&RawOperation<'_>> = found.collect();
        found.sort_by_key(|op| op.began);
        let mut latest: Vec<Option<u64>> = found.iter().map(|op| op.ended).collect();
        let mut first: Vec<usize> = (0..found.len()).collect();
        for index in 1..found.len() {
            latest[index] = latest[index].max(latest[index - 1]);
        }
        for index in (1..found.len()).rev() {
            if found[first[index]].ended < found[first[index - 1]].ended {
                first[index - 1] = first[index];
            }
        }
        EmptyDequeues { found, latest, first }
    }

    /// Returns whether any of these dequeues was concurrent with a successful operation.
    fn overlaps(&self, raw: &RawOperation<'_>) -> bool {
        let before = self.found.partition_point(|op| Some(op.began) < raw.ended);
        matches!(raw.end, Completion::Ok(_))
            && before > 0
            && self.latest[before - 1] > Some(raw.began)
    }

    /// Returns the first to complete of those invoked after `seq`.
    fn next_after(&self, seq: u64) -> Option<&'t RawOperation<'t>> {
        let after = self.found.partition_point(|op| op.began < seq);
        self.first.get(after).map(|index| self.found[*index])
    }
}

/// Expands drains into dequeues.
///
/// An element cannot be dequeued before its enqueue begins, so each dequeue begins no earlier than
/// that, and no earlier than the previous one. Sequence numbers are multiplied by `spread`, and
/// each drain gets `each` of the new ones, so they stay distinct. If no other event lies within a
/// drain, its dequeues are sequential.
fn drained<'f>(
    raw: &[RawOperation<'f>],
    spread: u64,
    each: u64,
) -> Result<Vec<RawOperation<'f>>, HistoryError> {
    let mut offset = 0;
    let mut added: FxHashMap<Key, u64> = FxHashMap::default();
    for op in raw.iter().filter(|op| op.function == "enqueue") {
        let began = added.entry(element_of(&op.argument)).or_insert(op.began);
        *began = op.began.min(*began);
    }
    let remaining = remaining(raw);
    let mut all = Vec::with_capacity(raw.len());
    for raw in raw {
        let mut raw = *raw;
        raw.began *= spread;
        raw.ended = raw.ended.map(|ended| ended * spread);
        let raw = &raw;
        match (raw.function, &raw.end) {
            ("drain", Completion::Ok(Edn::Nil | Edn::Sequence(_))) => {
                let removed: &[Edn<'_>] = match &raw.end {
                    Completion::Ok(Edn::Sequence(elements)) => elements,
                    _ => &[],
                };
                let is_alone = raw.ended == Some(raw.began + spread);
                let (mut since_all, all_ended) = (raw.began, raw.ended.unwrap_or(raw.began));
                for (taken, at) in removed.iter().chain([&Edn::Nil]).zip(0..) {
                    let since = added.get(&element_of(taken)).map_or(0, |began| began * spread);
                    since_all = since_all.max(since).min(all_ended);
                    let (mut began, mut ended) = (since_all, all_ended);
                    if each > 0 {
                        began += offset + 2 * at + 1;
                        ended = if is_alone { began + 1 } else { ended + offset + 2 * at + 2 };
                    }
                    all.push(RawOperation {
                        function: "dequeue",
                        end: Completion::Ok(*taken),
                        began,
                        ended: Some(ended),
                        ..*raw
                    });
                }
                offset += each;
            }
            ("drain", Completion::Ok(other)) => {
                return Err(raw.malformed("the elements that were drained", other));
            }
            ("drain", Completion::Fail) => {}
            ("drain", Completion::Info | Completion::Open) => {
                for at in 0..remaining {
                    let began = raw.began + if each > 0 { offset + 2 * at as u64 + 1 } else { 0 };
                    all.push(RawOperation { function: "dequeue", began, ..*raw });
                }
                offset += each;
            }
            _ => all.push(*raw),
        }
    }
    Ok(all)
}

fn call(
    raw: &RawOperation<'_>,
    order: Order,
) -> Result<Option<(Input, Option<Output>)>, HistoryError> {
    let is_ok = matches!(raw.end, Completion::Ok(_));
    Ok(match (raw.function, &raw.end) {
        ("enqueue", _) => {
            Some((Input::Enqueue(element_of(&raw.argument)), is_ok.then_some(Output::Done)))
        }
        // `missing` adds one such call for each element.
        ("dequeue", Completion::Ok(Edn::Nil)) if order == Order::AnyNeverEmpty => None,
        ("dequeue", Completion::Ok(taken)) => {
            let taken: Option<Key> = (*taken != Edn::Nil).then(|| element_of(taken));
            Some((Input::Dequeue(taken.clone()), Some(Output::Took(taken))))
        }
        // `missing` decides which element an indeterminate dequeue removed.
        ("dequeue", _) => None,
        _ => return Err(no_function(raw)),
    })
}
