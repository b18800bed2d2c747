//! Imports Jepsen's and Knossos's queue histories.
//!
//! ```text
//! {:process 0, :type :ok, :f :enqueue, :value 3}
//! {:process 1, :type :ok, :f :dequeue, :value 3}
//! {:process 1, :type :ok, :f :drain,   :value [4 5]}
//! ```
//!
//! We expand a drain into single dequeues. The drain above becomes a dequeue of 4, a dequeue of 5,
//! and a dequeue that finds the queue empty. An indeterminate drain may have removed any element
//! that is otherwise unaccounted for.

use consistency_checker::search::model::queue::{Input, Order, Output, Queue};
use consistency_checker::search::model::{Call, Calls};
use rustc_hash::FxHashMap;
use splitbrain_history::operation::{Key, Op, Outcome, Reply};
use splitbrain_history::{History, HistoryError, Kind};

use super::{ModelCall, calls, outcome, value_or_nil};
use crate::edn::Edn;
use crate::events::{Completion, RawOperation};

/// Converts a FIFO queue's history.
pub(super) fn in_order(raw: &[RawOperation<'_>]) -> Result<History, HistoryError> {
    let drains: Vec<&RawOperation<'_>> = raw.iter().filter(|op| op.function == "drain").collect();
    let mut longest_drain = drains.iter().copied().map(removed).max().unwrap_or(0);
    if drains.iter().any(|drain| drain.is_indeterminate()) {
        longest_drain = longest_drain.max(remaining(raw));
    }

    // After each event, reserve two sequence numbers per dequeue for every drain.
    let per_drain = 2 * (longest_drain as u64 + 1);
    let spread = drains.len() as u64 * per_drain + 1;
    let mut expanded = expand_drains(raw, spread, per_drain)?;
    expanded.sort_by_key(|op| op.began);

    let operations = expanded.iter().map(operation).collect::<Result<Vec<_>, _>>()?;
    Ok(super::history_of(Kind::Queue, &expanded, operations))
}

/// Treats a dequeue's `:empty` result or error as `nil`, unless `:empty` was itself enqueued as an
/// element.
pub(super) fn empty_as_nil(raw: &mut [RawOperation<'_>]) {
    for word in [Edn::Keyword("empty"), Edn::Text("empty"), Edn::Keyword("exhausted")] {
        if raw.iter().any(|call| call.function == "enqueue" && call.argument == word) {
            continue;
        }
        for call in raw.iter_mut().filter(|call| call.function == "dequeue") {
            let is_error =
                call.error_value == word || call.error.is_some_and(|error| word.is_named(error));
            if call.end == Completion::Ok(word) || call.end == Completion::Fail && is_error {
                call.end = Completion::Ok(Edn::Nil);
            }
        }
    }
}

/// Converts an element for the unordered queue model. `1` and `"1"` are different elements.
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

/// Returns how many enqueued elements are unaccounted for, i.e. not known to have been removed.
fn remaining(raw: &[RawOperation<'_>]) -> usize {
    let added =
        raw.iter().filter(|op| op.function == "enqueue" && op.end != Completion::Fail).count();
    added.saturating_sub(raw.iter().map(removed).sum())
}

fn operation(raw: &RawOperation<'_>) -> Result<(Op, Outcome), HistoryError> {
    let queue = Key::new("queue");
    // Imported operations have no queue position.
    let at = 0;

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
    Ok((op, outcome(raw, reply)))
}

fn no_function(raw: &RawOperation<'_>) -> HistoryError {
    raw.malformed("a queue function: enqueue, dequeue or drain", &raw.argument)
}

/// Converts an unordered queue's history to calls for the linearizability search. There are two
/// modes:
///
/// - `Order::AnyNeverEmpty` checks each element separately. It can miss a violation if a dequeue
///   found the queue empty during an enqueue.
/// - `Order::Any` searches the whole queue, so we use it in that case. However, it can't handle
///   indeterminate dequeues. If a history has both, we check it element by element, and it can't
///   pass.
pub(super) fn in_any_order(raw: &[RawOperation<'_>]) -> Result<Calls<Queue>, HistoryError> {
    // Replace each drain with dequeues. Their relative order doesn't matter, so we need no new
    // sequence numbers.
    let spread = 1;
    let per_drain = 0;
    let expanded = expand_drains(raw, spread, per_drain)?;

    let dequeues = || expanded.iter().filter(|op| op.function == "dequeue");
    let indeterminate: Vec<&RawOperation<'_>> =
        dequeues().filter(|op| op.is_indeterminate()).collect();
    let empty = EmptyDequeues::new(dequeues().filter(|op| op.end == Completion::Ok(Edn::Nil)));

    let is_empty_during_enqueue =
        expanded.iter().any(|op| op.function == "enqueue" && empty.overlaps(op));
    let order = if is_empty_during_enqueue && indeterminate.is_empty() {
        Order::Any
    } else {
        Order::AnyNeverEmpty
    };
    let mut history = calls(Queue { order }, &expanded, |raw| call(raw, order))?;
    // Report the file's own operation count, in which a drain counts once.
    history.operations = raw.len();
    if order == Order::Any {
        return Ok(history);
    }

    // Empty and indeterminate dequeues name no element, so they have no calls yet. An empty dequeue
    // becomes one call for each element that must be gone by then. Indeterminate dequeues are
    // assigned the elements that vanished without any dequeue returning them.
    let missing = add_absences(&mut history, &expanded, &empty, &indeterminate)?;
    assign_indeterminate_dequeues(&mut history, missing, indeterminate);
    if is_empty_during_enqueue {
        let reason = "the queue was found empty while elements were added, and it is not known what some \
                      dequeues took";
        history.no_pass_reason = Some(reason.to_string());
    }
    Ok(history)
}

/// How often an element was enqueued, and how often it is known to have been dequeued.
#[derive(Clone, Copy, Default)]
struct ElementCounts {
    enqueued: usize,
    dequeued: usize,
}

fn count_elements(history: &Calls<Queue>) -> FxHashMap<Key, ElementCounts> {
    let mut counts: FxHashMap<Key, ElementCounts> = FxHashMap::default();
    for call in &history.calls {
        match &call.input {
            Input::Enqueue(element) => counts.entry(element.clone()).or_default().enqueued += 1,
            Input::Dequeue(Some(element)) => {
                counts.entry(element.clone()).or_default().dequeued += 1
            }
            _ => {}
        }
    }
    counts
}

/// An element that was gone when the queue was found empty, although no dequeue returned it.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct MissingElement {
    /// When the dequeue that found the queue empty completed.
    deadline: Option<u64>,
    element: Key,
}

/// Expresses "the queue was empty" in terms of single elements. If a dequeue found the queue empty
/// after x was successfully enqueued, x must have left the queue. So for each such enqueue, we add
/// a call to `history` that finds x absent, timed like the next `empty` dequeue.
///
/// Returns the elements that must be gone but were dequeued less often than they were enqueued.
/// Only a dequeue in `indeterminate` can have removed them, and the caller assigns one to each.
/// Fails if there are indeterminate dequeues and one of these elements was enqueued more than once,
/// because we then don't know how many copies to remove.
fn add_absences(
    history: &mut Calls<Queue>,
    raw: &[RawOperation<'_>],
    empty: &EmptyDequeues<'_>,
    indeterminate: &[&RawOperation<'_>],
) -> Result<Vec<MissingElement>, HistoryError> {
    let counts = count_elements(history);
    let mut missing = Vec::new();
    for enqueue in raw.iter().filter(|op| op.function == "enqueue" && op.is_ok()) {
        let Some(found_empty) = enqueue.ended.and_then(|ended| empty.next_after(ended)) else {
            continue;
        };
        let element = element_of(&enqueue.argument);

        let ElementCounts { enqueued, dequeued } = counts[&element];
        if dequeued < enqueued {
            if enqueued > 1
                && let Some(dequeue) = indeterminate.first()
            {
                return Err(HistoryError::incompatible(format!(
                    "line {}: {element} was added more than once, and it is not known what the \
                     dequeue of line {} took; expected different elements",
                    enqueue.position.line, dequeue.position.line
                )));
            }
            missing.push(MissingElement { deadline: found_empty.ended, element: element.clone() });
        }

        // A dequeue that looks only at this element, and finds nothing.
        let input = Input::Dequeue(Some(element));
        let RawOperation { client, began, ended, .. } = *found_empty;
        history.calls.push(Call { client, input, output: Some(Output::Took(None)), began, ended });
    }
    Ok(missing)
}

/// Adds a call for each indeterminate dequeue that is needed to remove a missing element.
///
/// Elements are checked separately, so indeterminate dequeues must be assigned to elements here.
/// The element with the earliest deadline goes to the earliest dequeue. If this greedy assignment
/// fails, every assignment does.
fn assign_indeterminate_dequeues(
    history: &mut Calls<Queue>,
    mut missing: Vec<MissingElement>,
    mut dequeues: Vec<&RawOperation<'_>>,
) {
    missing.sort();
    dequeues.sort_by_key(|op| op.began);

    let mut unassigned = dequeues.into_iter().peekable();
    for MissingElement { deadline, element } in missing {
        if let Some(dequeue) = unassigned.next_if(|dequeue| Some(dequeue.began) < deadline) {
            let input = Input::Dequeue(Some(element));
            let RawOperation { client, began, .. } = *dequeue;
            history.calls.push(Call { client, input, output: None, began, ended: None });
        }
    }
}

/// The dequeues that found the queue empty, sorted by invocation.
struct EmptyDequeues<'t> {
    found: Vec<&'t RawOperation<'t>>,
    /// `latest[i]` is the latest completion in `found[..=i]`.
    latest: Vec<Option<u64>>,
    /// `first[i]` is the index in `found` of whichever dequeue in `found[i..]` completed first.
    first: Vec<usize>,
}

impl<'t> EmptyDequeues<'t> {
    fn new(found: impl Iterator<Item = &'t RawOperation<'t>>) -> Self {
        let mut found: Vec<&RawOperation<'_>> = found.collect();
        found.sort_by_key(|op| op.began);

        let mut latest: Vec<Option<u64>> = found.iter().map(|op| op.ended).collect();
        for index in 1..found.len() {
            latest[index] = latest[index].max(latest[index - 1]);
        }

        let mut first: Vec<usize> = (0..found.len()).collect();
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
        raw.is_ok() && before > 0 && self.latest[before - 1] > Some(raw.began)
    }

    /// Among the dequeues invoked after `seq`, returns the first to complete.
    fn next_after(&self, seq: u64) -> Option<&'t RawOperation<'t>> {
        let after = self.found.partition_point(|op| op.began < seq);
        self.first.get(after).map(|index| self.found[*index])
    }
}

/// Replaces each drain, which removes all elements at once, with single dequeues.
///
/// The new events need sequence numbers between the existing ones, so we multiply all numbers by
/// `spread`: with 10, events 1 and 2 become 10 and 20. In each gap, we reserve `per_drain` numbers
/// for each drain. If `per_drain` is 0, the dequeues reuse the existing events' numbers.
fn expand_drains<'f>(
    raw: &[RawOperation<'f>],
    spread: u64,
    per_drain: u64,
) -> Result<Vec<RawOperation<'f>>, HistoryError> {
    let remaining_count = remaining(raw);
    let mut expander =
        DrainExpander { spread, per_drain, offset: 0, first_enqueues: first_enqueues(raw) };

    let mut expanded = Vec::with_capacity(raw.len());
    for operation in raw {
        let operation = operation.spread(spread);
        match (operation.function, operation.end) {
            ("drain", Completion::Ok(elements @ (Edn::Nil | Edn::Sequence(_)))) => {
                expanded.extend(expander.expand_answered(&operation, elements.items()));
            }
            ("drain", Completion::Ok(other)) => {
                return Err(operation.malformed("the elements that were drained", &other));
            }
            ("drain", Completion::Fail) => {}
            ("drain", Completion::Info | Completion::Open) => {
                // This drain may have removed any element that is otherwise unaccounted for.
                expanded.extend(expander.expand_indeterminate(&operation, remaining_count));
            }
            _ => expanded.push(operation),
        }
    }
    Ok(expanded)
}

/// Returns when each element's first enqueue began.
fn first_enqueues(raw: &[RawOperation<'_>]) -> FxHashMap<Key, u64> {
    let mut first: FxHashMap<Key, u64> = FxHashMap::default();
    for enqueue in raw.iter().filter(|op| op.function == "enqueue") {
        let began = first.entry(element_of(&enqueue.argument)).or_insert(enqueue.began);
        *began = enqueue.began.min(*began);
    }
    first
}

/// Assigns sequence numbers to each drain's dequeues; see [`expand_drains`].
struct DrainExpander {
    spread: u64,
    per_drain: u64,
    /// How many numbers in each gap are taken by earlier drains.
    offset: u64,
    /// When each element's first enqueue began, before the numbers were spread.
    first_enqueues: FxHashMap<Key, u64>,
}

impl DrainExpander {
    /// Replaces a drain that returned `elements` with one dequeue per element, plus a final dequeue
    /// that finds the queue empty.
    ///
    /// The file's sequence numbers, including `drain`'s, were already multiplied by `spread`, which
    /// leaves a gap after each event. In every gap, each dequeue owns two numbers starting at
    /// `place_in_gap`: one to begin and one to end.
    fn expand_answered<'f>(
        &mut self,
        drain: &RawOperation<'f>,
        elements: &[Edn<'f>],
    ) -> Vec<RawOperation<'f>> {
        let completes_at_once = drain.ended == Some(drain.began + self.spread);
        let drain_ended = drain.ended.unwrap_or(drain.began);

        let mut dequeues = Vec::with_capacity(elements.len() + 1);
        let mut earliest = drain.began;
        for (index, taken) in elements.iter().copied().chain([Edn::Nil]).enumerate() {
            // Within the drain, a dequeue begins no earlier than the previous one, and no earlier
            // than its element's first enqueue. Otherwise, the final dequeue could find the queue
            // empty too early, and a drain that returns 2 but misses the older element 1 would
            // pass.
            let first_enqueue = self.first_enqueues.get(&element_of(&taken)).copied().unwrap_or(0);
            earliest = earliest.max(first_enqueue * self.spread).min(drain_ended);

            let began = earliest + self.place_in_gap(index);
            let ended = if self.per_drain == 0 {
                // For an unordered queue, the dequeues' order doesn't matter, so there are no gaps.
                drain_ended
            } else if completes_at_once {
                // No event lies between the drain's invocation and its completion, so the dequeues can run
                // one after another.
                began + 1
            } else {
                // Other events occur during the drain, and may precede any of its dequeues. So we
                // let every dequeue last until the drain ends, and the checker gets their order
                // from their shared client.
                drain_ended + self.place_in_gap(index) + 1
            };

            let end = Completion::Ok(taken);
            dequeues.push(RawOperation {
                function: "dequeue",
                end,
                began,
                ended: Some(ended),
                ..*drain
            });
        }

        self.offset += self.per_drain;
        dequeues
    }

    /// Returns `count` indeterminate dequeues.
    fn expand_indeterminate<'f>(
        &mut self,
        drain: &RawOperation<'f>,
        count: usize,
    ) -> Vec<RawOperation<'f>> {
        let mut dequeues = Vec::with_capacity(count);
        for index in 0..count {
            let began = drain.began + self.place_in_gap(index);
            dequeues.push(RawOperation { function: "dequeue", began, ..*drain });
        }

        self.offset += self.per_drain;
        dequeues
    }

    /// Returns the offset within a gap at which the current drain's dequeue number `index` begins.
    fn place_in_gap(&self, index: usize) -> u64 {
        if self.per_drain == 0 { 0 } else { self.offset + 2 * index as u64 + 1 }
    }
}

fn call(raw: &RawOperation<'_>, order: Order) -> Result<ModelCall<Queue>, HistoryError> {
    Ok(match (raw.function, &raw.end) {
        ("enqueue", _) => {
            Some((Input::Enqueue(element_of(&raw.argument)), raw.is_ok().then_some(Output::Done)))
        }
        // `add_absences` adds one such call for each element.
        ("dequeue", Completion::Ok(Edn::Nil)) if order == Order::AnyNeverEmpty => None,
        ("dequeue", Completion::Ok(taken)) => {
            let taken: Option<Key> = (*taken != Edn::Nil).then(|| element_of(taken));
            Some((Input::Dequeue(taken.clone()), Some(Output::Took(taken))))
        }
        // `assign_indeterminate_dequeues` decides which element an indeterminate dequeue removed.
        ("dequeue", _) => None,
        _ => return Err(no_function(raw)),
    })
}
