//! Queues, as the tests around Jepsen and Knossos write them:
//!
//! ```text
//! {:process 0, :type :ok, :f :enqueue, :value 3}
//! {:process 1, :type :ok, :f :dequeue, :value 3}
//! {:process 1, :type :ok, :f :drain,   :value [4 5]}
//! ```
//!
//! A drain is as many dequeues as it took elements, one after the other, and one more that found nothing.
//! One that was not answered can have taken every element that nobody else is known to have taken.
//! Called by [`super`] alone.

use rustc_hash::FxHashMap;

use super::{calls, no_answer, unfit, whole_value};
use crate::history::Kind;
use crate::history::{History, HistoryError};
use crate::import::Calls;
use crate::import::edn::Edn;
use crate::import::events::{End, Told};
use crate::model::Call;
use crate::model::queue::{Input, Order, Output, Queue};
use crate::operation::{Key, Op, Outcome, Reply};

/// A history of a queue that is first in, first out.
pub(super) fn in_order(told: &[Told<'_>]) -> Result<History, HistoryError> {
    let drains = told.iter().filter(|it| it.function == "drain");
    let is_open = |it: &&Told<'_>| matches!(it.end, End::Info | End::Open);
    let unknown = if drains.clone().any(|it| is_open(&it)) { untaken(told) } else { 0 };
    // Behind each event, two places for each element of each drain and for finding nothing.
    let each = 2 * (drains.clone().map(took).max().unwrap_or(0).max(unknown) as u64 + 1);
    let drains = drains.count() as u64;
    let mut told = drained(told, drains * each + 1, each)?;
    told.sort_by_key(|it| it.began);
    let operations = told.iter().map(operation).collect::<Result<Vec<_>, _>>()?;
    Ok(super::history_of(Kind::Queue, &told, operations))
}

/// Reads `:empty` as the answer to a dequeue like `nil`, unless it is an element that was enqueued.
pub(super) fn empty_as_nil(told: &mut [Told<'_>]) {
    for word in [Edn::Keyword("empty"), Edn::Text("empty"), Edn::Keyword("exhausted")] {
        if told.iter().any(|call| call.function == "enqueue" && call.asked == word) {
            continue;
        }
        for call in told.iter_mut().filter(|call| call.function == "dequeue") {
            if call.end == End::Ok(word) {
                call.end = End::Ok(Edn::Nil);
            }
        }
    }
}

/// An element of a queue in any order. `1` and `"1"` are different ones.
fn element_of(edn: &Edn<'_>) -> Key {
    Key::new(edn.to_string())
}

/// How many elements a dequeue or a drain is known to have taken.
fn took(told: &Told<'_>) -> usize {
    match (told.function, &told.end) {
        ("drain", End::Ok(Edn::Sequence(elements))) => elements.len(),
        ("dequeue", End::Ok(taken)) => usize::from(*taken != Edn::Nil),
        _ => 0,
    }
}

/// How many elements nobody is known to have taken.
fn untaken(told: &[Told<'_>]) -> usize {
    let added = told.iter().filter(|it| it.function == "enqueue" && it.end != End::Fail).count();
    added.saturating_sub(told.iter().map(took).sum())
}

fn operation(told: &Told<'_>) -> Result<(Op, Outcome), HistoryError> {
    // Other tools do not say at which place.
    let (queue, at) = (Key::new("queue"), 0);
    let (op, reply) = match (told.function, &told.end) {
        ("enqueue", _) => {
            (Op::Enqueue { queue, value: whole_value(&told.asked), at }, Reply::Enqueued)
        }
        ("dequeue", End::Ok(taken)) => {
            let taken = (*taken != Edn::Nil).then(|| whole_value(taken));
            (Op::Dequeue { queue, at }, Reply::Dequeued(taken))
        }
        ("dequeue", _) => (Op::Dequeue { queue, at }, Reply::Dequeued(None)),
        _ => return Err(no_function(told)),
    };
    let is_answered = matches!(told.end, End::Ok(_));
    Ok((op, if is_answered { Outcome::Ok(reply) } else { no_answer(told) }))
}

fn no_function(told: &Told<'_>) -> HistoryError {
    told.wrong("a function of a queue: enqueue, dequeue or drain", &told.asked)
}

/// A history of a queue in any order.
pub(super) fn in_any_order(told: &[Told<'_>]) -> Result<Calls<Queue>, HistoryError> {
    let operations = told.len();
    let told = drained(told, 1, 0)?;
    let takes = |it: &&Told<'_>| it.function == "dequeue";
    let is_open = |it: &&Told<'_>| matches!(it.end, End::Info | End::Open);
    let open: Vec<&Told<'_>> = told.iter().filter(takes).filter(is_open).collect();
    let is_empty = |it: &&Told<'_>| it.end == End::Ok(Edn::Nil);
    let empty = Empty::of(told.iter().filter(takes).filter(is_empty));
    let is_added_meanwhile = told.iter().any(|it| it.function == "enqueue" && empty.overlaps(it));
    let order = match is_added_meanwhile && open.is_empty() {
        true => Order::Any,
        false => Order::AnyNeverEmpty,
    };
    let mut all = calls(Queue { order }, &told, |told| call(told, order))?;
    all.operations = operations;
    if order == Order::AnyNeverEmpty {
        missing(&mut all, &told, &empty, open)?;
        all.no_pass_reason = is_added_meanwhile.then(|| {
            "the queue was found empty while elements were added, and it is not known what some \
             dequeues took"
                .to_string()
        });
    }
    Ok(all)
}

/// Says of each element that it was not there when the queue was next found empty. Elements are judged
/// one by one, so what a dequeue of unknown outcome took is chosen here: the element that must have been
/// taken first by the dequeue that began first. If that explains too little, nothing does.
fn missing(
    all: &mut Calls<Queue>,
    told: &[Told<'_>],
    empty: &Empty<'_>,
    mut open: Vec<&Told<'_>>,
) -> Result<(), HistoryError> {
    let mut added: FxHashMap<Key, (usize, usize)> = FxHashMap::default();
    for call in &all.calls {
        match &call.input {
            Input::Enqueue(element) => added.entry(element.clone()).or_default().0 += 1,
            Input::Dequeue(Some(element)) => added.entry(element.clone()).or_default().1 += 1,
            _ => {}
        }
    }
    let mut untaken = Vec::new();
    let is_added = |it: &&Told<'_>| it.function == "enqueue" && matches!(it.end, End::Ok(_));
    for it in told.iter().filter(is_added) {
        let Some(found) = it.ended.and_then(|ended| empty.next_after(ended)) else { continue };
        let element = element_of(&it.asked);
        let (times, taken) = added[&element];
        if taken < times {
            if times > 1 && !open.is_empty() {
                return Err(unfit(format!(
                    "line {}: {element} was added more than once, and it is not known what the \
                     dequeue of line {} took; expected different elements",
                    it.place.line, open[0].place.line
                )));
            }
            untaken.push((found.ended, element.clone()));
        }
        let (input, output) = (Input::Dequeue(Some(element)), Some(Output::Took(None)));
        let Told { client, began, ended, .. } = *found;
        all.calls.push(Call { client, input, output, began, ended });
    }
    untaken.sort();
    open.sort_by_key(|it| it.began);
    let mut open = open.into_iter().peekable();
    for (until, element) in untaken {
        if let Some(by) = open.next_if(|by| Some(by.began) < until) {
            let input = Input::Dequeue(Some(element));
            let Told { client, began, .. } = *by;
            all.calls.push(Call { client, input, output: None, began, ended: None });
        }
    }
    Ok(())
}

/// The dequeues that found nothing, by their beginning.
struct Empty<'t> {
    found: Vec<&'t Told<'t>>,
    /// For each the latest end up to it.
    latest: Vec<Option<u64>>,
    /// For each the index of the one that ended first from it on.
    first: Vec<usize>,
}

impl<'t> Empty<'t> {
    fn of(found: impl Iterator<Item = &'t Told<'t>>) -> Self {
        let mut found: Vec<&Told<'_>> = found.collect();
        found.sort_by_key(|it| it.began);
        let mut latest: Vec<Option<u64>> = found.iter().map(|it| it.ended).collect();
        let mut first: Vec<usize> = (0..found.len()).collect();
        for index in 1..found.len() {
            latest[index] = latest[index].max(latest[index - 1]);
        }
        for index in (1..found.len()).rev() {
            if found[first[index]].ended < found[first[index - 1]].ended {
                first[index - 1] = first[index];
            }
        }
        Empty { found, latest, first }
    }

    /// Whether one was open while an operation was that was answered.
    fn overlaps(&self, told: &Told<'_>) -> bool {
        let before = self.found.partition_point(|it| Some(it.began) < told.ended);
        matches!(told.end, End::Ok(_)) && before > 0 && self.latest[before - 1] > Some(told.began)
    }

    /// Of those that began after a place, the one that ended first.
    fn next_after(&self, place: u64) -> Option<&'t Told<'t>> {
        let after = self.found.partition_point(|it| it.began < place);
        self.first.get(after).map(|index| self.found[*index])
    }
}

/// Drains as dequeues.
///
/// Each begins no earlier than those before it can have ended: an element cannot be taken before it is added.
/// Each event has `spread` places, of which each drain has `each`: no two events share one then. Where nothing
/// else happened meanwhile, the dequeues come one after the other in time.
fn drained<'f>(told: &[Told<'f>], spread: u64, each: u64) -> Result<Vec<Told<'f>>, HistoryError> {
    let mut place = 0;
    let mut added: FxHashMap<Key, u64> = FxHashMap::default();
    for it in told.iter().filter(|it| it.function == "enqueue") {
        let began = added.entry(element_of(&it.asked)).or_insert(it.began);
        *began = it.began.min(*began);
    }
    let untaken = untaken(told);
    let mut all = Vec::with_capacity(told.len());
    for told in told {
        let mut told = *told;
        told.began *= spread;
        told.ended = told.ended.map(|ended| ended * spread);
        let told = &told;
        match (told.function, &told.end) {
            ("drain", End::Ok(Edn::Nil | Edn::Sequence(_))) => {
                let took: &[Edn<'_>] = match &told.end {
                    End::Ok(Edn::Sequence(elements)) => elements,
                    _ => &[],
                };
                let is_alone = told.ended == Some(told.began + spread);
                let (mut since_all, all_ended) = (told.began, told.ended.unwrap_or(told.began));
                for (taken, at) in took.iter().chain([&Edn::Nil]).zip(0..) {
                    let since = added.get(&element_of(taken)).map_or(0, |began| began * spread);
                    since_all = since_all.max(since).min(all_ended);
                    let (mut began, mut ended) = (since_all, all_ended);
                    if each > 0 {
                        began += place + 2 * at + 1;
                        ended = if is_alone { began + 1 } else { ended + place + 2 * at + 2 };
                    }
                    all.push(Told {
                        function: "dequeue",
                        end: End::Ok(*taken),
                        began,
                        ended: Some(ended),
                        ..*told
                    });
                }
                place += each;
            }
            ("drain", End::Ok(other)) => {
                return Err(told.wrong("the elements that were drained", other));
            }
            ("drain", End::Fail) => {}
            ("drain", End::Info | End::Open) => {
                for at in 0..untaken {
                    let began = told.began + if each > 0 { place + 2 * at as u64 + 1 } else { 0 };
                    all.push(Told { function: "dequeue", began, ..*told });
                }
                place += each;
            }
            _ => all.push(*told),
        }
    }
    Ok(all)
}

fn call(told: &Told<'_>, order: Order) -> Result<Option<(Input, Option<Output>)>, HistoryError> {
    let is_ok = matches!(told.end, End::Ok(_));
    Ok(match (told.function, &told.end) {
        ("enqueue", _) => {
            Some((Input::Enqueue(element_of(&told.asked)), is_ok.then_some(Output::Done)))
        }
        // Said of each element that was there before.
        ("dequeue", End::Ok(Edn::Nil)) if order == Order::AnyNeverEmpty => None,
        ("dequeue", End::Ok(taken)) => {
            let taken: Option<Key> = (*taken != Edn::Nil).then(|| element_of(taken));
            Some((Input::Dequeue(taken.clone()), Some(Output::Took(taken))))
        }
        // What it took explains nothing, see the model.
        ("dequeue", _) => None,
        _ => return Err(no_function(told)),
    })
}
