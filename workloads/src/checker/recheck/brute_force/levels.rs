//! The second checker for levels of consistency: tries every order of a few transactions against the
//! definition of the level. Like its parent it shares no code with the checkers, not even the table of
//! levels.
//!
//! A level asks for an order of the commits in which each read returns the last visible write or a later
//! one, and says what is visible (R. Biswas and C. Enea, "On the complexity of checking transactional
//! consistency", 2019; A. Cerone and others, "A framework for transactional consistency models with atomic
//! visibility", 2015). Causal memory and PRAM ask for one such order for each client. Also tried are every
//! choice of the transactions of unknown outcome, and every writer of a value that was written twice.

use std::collections::BTreeSet;

use rustc_hash::FxHashSet;

use super::{BruteForce, Recorded, is_local, parse};
use crate::operation::{
    ClientId, Condition, Consistency, Key, Op, Outcome, Reply, Step, StepReply, Value,
};

/// A set of transactions is one machine word.
const TRANSACTIONS_MAX: usize = 32;

/// More steps of orders than this are not tried: about a second.
const TRIED_MAX: u64 = 500_000;

/// Judges the text of a history file by a level; errors as [`super::judge_file`], or that the level or an
/// operation is not known here.
pub fn judge_file(text: &str, level: &str) -> Result<BruteForce, String> {
    let recorded = parse(text)?;
    let ordered = recorded.iter().filter(|recorded| !is_local(&recorded.op));
    let all = ordered.map(transaction).collect::<Result<Vec<_>, _>>()?;
    if all.len() > TRANSACTIONS_MAX {
        let count = all.len();
        return Err(format!(
            "undecided: expected at most {TRANSACTIONS_MAX} operations, got {count}"
        ));
    }
    let mut tried = 0;
    let mut holds = |level: &str| keeps(&all, definition(level)?, &mut tried);
    let possible = match level {
        "causal" => holds("causal-convergence")? || holds("causal-memory")?,
        _ => holds(level)?,
    };
    Ok(BruteForce { possible, orders_tried: tried, operations: recorded.len() })
}

/// What the order of commits keeps.
#[derive(Clone, Copy, PartialEq)]
enum Time {
    Free,
    Sessions,
    Real,
}

/// Which of the earlier commits a read must not miss.
#[derive(Clone, Copy, PartialEq)]
enum Visible {
    /// None, and it may see later ones and failed ones.
    Uncommitted,
    None,
    /// All, if its transaction writes the key.
    IfUpdated,
    ReadEarlier,
    ReadFrom,
    /// Those that lead to it by reads and sessions.
    Past,
    /// Those that lead to it by reads and overwrites.
    Dependencies,
    /// All up to the last one that it read from, overwrites or follows in time.
    Snapshot,
    All,
    /// All, in an order of its client, which keeps what other clients read or not.
    OfClient {
        is_causal: bool,
    },
}

fn definition(level: &str) -> Result<(Visible, Time), String> {
    Ok(match level {
        "strict-serializable" | "linearizable" => (Visible::All, Time::Real),
        "strong-session-serializable" | "sequential" => (Visible::All, Time::Sessions),
        "serializable" | "repeatable-read" => (Visible::All, Time::Free),
        "strong-snapshot-isolation" => (Visible::Snapshot, Time::Real),
        "strong-session-snapshot-isolation" => (Visible::Snapshot, Time::Sessions),
        "snapshot-isolation" => (Visible::Snapshot, Time::Free),
        "parallel-snapshot-isolation" | "consistent-view" => (Visible::Dependencies, Time::Free),
        "causal-convergence" => (Visible::Past, Time::Sessions),
        "causal-memory" => (Visible::OfClient { is_causal: true }, Time::Sessions),
        "pram" => (Visible::OfClient { is_causal: false }, Time::Sessions),
        "strong-session-read-atomic" => (Visible::ReadFrom, Time::Sessions),
        "read-atomic" => (Visible::ReadFrom, Time::Free),
        "strong-session-atomic-view" => (Visible::ReadEarlier, Time::Sessions),
        "monotonic-atomic-view" => (Visible::ReadEarlier, Time::Free),
        "cursor-stability" => (Visible::IfUpdated, Time::Free),
        "read-committed" => (Visible::None, Time::Free),
        "read-uncommitted" => (Visible::Uncommitted, Time::Free),
        _ => return Err(format!("{level} is not a question of an order of the operations")),
    })
}

enum Did<'r> {
    /// `None` deletes.
    Write(Option<Value>),
    Append(Value),
    Read(Option<Value>),
    /// It saw any other value than this.
    ReadOther(Option<Value>),
    List(&'r [Value]),
}

struct Transaction<'r> {
    recorded: &'r Recorded,
    steps: Vec<(&'r Key, Did<'r>)>,
}

impl Transaction<'_> {
    fn has_failed(&self) -> bool {
        !self.recorded.is_certain() && matches!(self.recorded.outcome, Some(Outcome::Fail(_)))
    }

    /// What its first `steps` steps wrote or appended to a key.
    fn wrote(&self, key: &Key, steps: usize) -> Vec<Option<Value>> {
        let own = self.steps.iter().take(steps).filter(|(other, _)| *other == key);
        let written = own.filter_map(|(_, did)| match did {
            Did::Write(value) => Some(*value),
            Did::Append(value) => Some(Some(*value)),
            _ => None,
        });
        written.collect()
    }

    fn all_of(&self, key: &Key) -> Vec<Option<Value>> {
        self.wrote(key, usize::MAX)
    }

    fn written_keys(&self) -> impl Iterator<Item = &Key> {
        let writes =
            self.steps.iter().filter(|(_, did)| matches!(did, Did::Write(_) | Did::Append(_)));
        writes.map(|(key, _)| *key)
    }

    fn writes(&self, key: &Key) -> bool {
        self.written_keys().any(|other| other == key)
    }

    fn is_before(&self, other: &Transaction<'_>, time: Time) -> bool {
        let (one, two) = (self.recorded, other.recorded);
        let is_over = one.is_certain() && one.ended.is_some_and(|ended| ended < two.began);
        is_over
            && (one.client == ClientId::INITIAL
                || time == Time::Real
                || time == Time::Sessions && one.client == two.client)
    }
}

fn transaction(recorded: &Recorded) -> Result<Transaction<'_>, String> {
    let unknown = || format!("\"{}\" is no read or write of a register or a list", recorded.op);
    let steps = match (&recorded.op, recorded.reply()) {
        (Op::Read { consistency: Consistency::Bounded(_), .. }, _) => {
            return Err("reads that may be old are not judged by other levels".to_string());
        }
        (Op::Write { key, value }, _) => vec![(key, Did::Write(Some(*value)))],
        (Op::Delete { key }, _) => vec![(key, Did::Write(None))],
        (Op::Append { key, value }, _) => vec![(key, Did::Append(*value))],
        (Op::Read { key, .. }, Some(Reply::Read(seen)))
        | (
            Op::CompareAndSet { key, .. },
            Some(Reply::Compared { swapped: false, observed: seen }),
        ) => {
            vec![(key, Did::Read(*seen))]
        }
        (Op::ReadList { key, .. }, Some(Reply::Listed(seen))) => vec![(key, Did::List(seen))],
        (Op::Read { .. } | Op::ReadList { .. }, _) => Vec::new(),
        (Op::CompareAndSet { key, expect, .. }, _) if recorded.is_mismatch() => {
            vec![(key, Did::ReadOther(*expect))]
        }
        (Op::CompareAndSet { key, expect, value }, reply) => {
            let seen =
                if let Some(Reply::Compared { observed, .. }) = reply { observed } else { expect };
            vec![(key, Did::Read(*seen)), (key, Did::Write(Some(*value)))]
        }
        (Op::Transaction(transaction), reply) => {
            let (succeeded, results) = match reply {
                Some(Reply::Transacted { succeeded, results }) => (*succeeded, &results[..]),
                _ => (true, &[][..]),
            };
            let conditions = transaction.conditions.iter().filter(|_| succeeded);
            let mut steps: Vec<_> =
                conditions.map(|Condition(key, held)| (key, Did::Read(*held))).collect();
            for (at, step) in transaction.side(succeeded).iter().enumerate() {
                let did = match (step, results.get(at)) {
                    (Step::Write(_, value), _) => Did::Write(Some(*value)),
                    (Step::Delete(_), _) => Did::Write(None),
                    (Step::Append(_, value), _) => Did::Append(*value),
                    (Step::Increment(..), _) => return Err(unknown()),
                    (_, Some(StepReply::Read(seen))) => Did::Read(*seen),
                    (_, Some(StepReply::Listed(seen))) => Did::List(seen),
                    _ => continue,
                };
                steps.push((step.key(), did));
            }
            steps
        }
        _ => return Err(unknown()),
    };
    Ok(Transaction { recorded, steps })
}

/// One way to explain a read.
#[derive(Clone)]
struct Seen<'r> {
    reader: usize,
    step: usize,
    key: &'r Key,
    /// Who wrote the value or the last element; `None` if the key was absent.
    source: Option<usize>,
    /// All whose writes it shows, as bits.
    shown: u32,
    /// Of a list.
    elements: Vec<Option<Value>>,
}

fn count(tried: &mut u64) -> Result<(), String> {
    *tried += 1;
    if *tried > TRIED_MAX { Err(format!("undecided: more than {TRIED_MAX} steps")) } else { Ok(()) }
}

fn keeps(all: &[Transaction<'_>], level: (Visible, Time), tried: &mut u64) -> Result<bool, String> {
    let (failed, rest): (Vec<_>, Vec<_>) = all.iter().partition(|one| one.has_failed());
    let (certain, unknown): (Vec<_>, Vec<_>) =
        rest.into_iter().partition(|one| one.recorded.is_certain());
    for chosen in 0..1_u64 << unknown.len() {
        count(tried)?;
        let chosen = unknown.iter().enumerate().filter(|(at, _)| chosen >> at & 1 == 1);
        let done: Vec<&Transaction<'_>> =
            certain.iter().chain(chosen.map(|(_, one)| one)).copied().collect();
        let steps = (0..done.len())
            .flat_map(|reader| (0..done[reader].steps.len()).map(move |step| (reader, step)));
        let ways: Vec<Vec<Seen<'_>>> =
            steps.filter_map(|at| ways(&done, &failed, at, level.0)).collect();
        if ways.iter().all(|ways| !ways.is_empty())
            && choose(&done, &ways, &mut Vec::new(), level, tried)?
        {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The ways to explain a step; `None` if it needs no other transaction.
fn ways<'r>(
    done: &[&Transaction<'r>],
    failed: &[&Transaction<'r>],
    (reader, step): (usize, usize),
    visible: Visible,
) -> Option<Vec<Seen<'r>>> {
    let (key, did) = &done[reader].steps[step];
    let own = done[reader].wrote(key, step);
    let others = || (0..done.len()).filter(|other| *other != reader);
    let seen = |source: Option<usize>| {
        let shown = source.map_or(0, |source| 1 << source);
        Seen { reader, step, key, source, shown, elements: Vec::new() }
    };
    let fits = |value: &Option<Value>| match did {
        Did::Read(seen) => value == seen,
        Did::ReadOther(other) => value != other,
        _ => false,
    };
    Some(match did {
        Did::Write(_) | Did::Append(_) => return None,
        Did::List(values) => {
            let mut elements: Vec<Option<Value>> = values.iter().copied().map(Some).collect();
            if visible == Visible::Uncommitted {
                elements.retain(|value| !failed.iter().any(|one| one.all_of(key).contains(value)));
                return Some(vec![Seen { elements, ..seen(None) }]);
            }
            let count =
                elements.iter().rposition(|value| !own.contains(value)).map_or(0, |at| at + 1);
            let writer = |value| others().find(|other| done[*other].all_of(key).contains(value));
            let writers: Option<Vec<usize>> = elements[..count].iter().map(writer).collect();
            let Some(writers) = writers.filter(|_| elements.ends_with(&own)) else {
                return Some(Vec::new());
            };
            let source = writers.last().copied();
            if source
                .is_some_and(|source| done[source].all_of(key).last() != Some(&elements[count - 1]))
            {
                return Some(Vec::new());
            }
            let shown = writers.iter().fold(0, |shown, writer| shown | 1 << writer);
            vec![Seen { elements, shown, ..seen(source) }]
        }
        _ if own.last().is_some_and(fits) => return None,
        _ if visible == Visible::Uncommitted => {
            let wrote = |one: &&Transaction<'_>| one.all_of(key).iter().any(fits);
            if fits(&None) || failed.iter().any(wrote) || wrote(&done[reader]) {
                return None;
            }
            // The source is who overwrote the last write of the reader, if the read shows that.
            let is_behind_own = !own.is_empty() && own == done[reader].all_of(key);
            let writers = others().filter(|other| wrote(&done[*other]));
            writers.map(|writer| seen(is_behind_own.then_some(writer))).collect()
        }
        _ if !own.is_empty() => Vec::new(),
        _ => {
            let writers =
                others().filter(|other| done[*other].all_of(key).last().is_some_and(fits));
            writers.map(Some).chain(fits(&None).then_some(None)).map(seen).collect()
        }
    })
}

/// Whether some choice of one way for each read has an order.
fn choose<'r>(
    done: &[&Transaction<'r>],
    ways: &[Vec<Seen<'r>>],
    reads: &mut Vec<Seen<'r>>,
    (visible, time): (Visible, Time),
    tried: &mut u64,
) -> Result<bool, String> {
    if let Some((first, rest)) = ways.split_first() {
        for way in first {
            reads.push(way.clone());
            if choose(done, rest, reads, (visible, time), tried)? {
                return Ok(true);
            }
            reads.pop();
        }
        return Ok(false);
    }
    let is_of_client = matches!(visible, Visible::OfClient { .. });
    let clients = done.iter().map(|one| Some(one.recorded.client).filter(|_| is_of_client));
    for client in clients.collect::<BTreeSet<_>>() {
        let mut orders = Orders {
            done,
            reads,
            visible,
            time,
            client,
            order: Vec::new(),
            dead: FxHashSet::default(),
        };
        if !orders.extend(&mut vec![0; done.len()], tried)? {
            return Ok(false);
        }
    }
    Ok(true)
}

struct Orders<'a, 'r> {
    done: &'a [&'a Transaction<'r>],
    reads: &'a [Seen<'r>],
    visible: Visible,
    time: Time,
    /// Only the reads of this client must fit.
    client: Option<ClientId>,
    order: Vec<usize>,
    /// Beginnings of orders that lead nowhere, see [`Orders::state`].
    dead: FxHashSet<Vec<u32>>,
}

impl Orders<'_, '_> {
    fn counts(&self, read: &Seen<'_>) -> bool {
        self.client.is_none_or(|client| client == self.done[read.reader].recorded.client)
    }

    /// Whether the order so far can be extended to all. `past` has, for each transaction in it, those that
    /// lead to it.
    fn extend(&mut self, past: &mut Vec<u32>, tried: &mut u64) -> Result<bool, String> {
        let is_whole = self.order.len() == self.done.len();
        let mut lists =
            self.reads.iter().filter(|read| !read.elements.is_empty() && self.counts(read));
        let lists_fit = lists.all(|read| {
            let appended = self.order.iter().flat_map(|one| self.done[*one].all_of(read.key));
            let appended: Vec<Option<Value>> = appended.collect();
            appended.starts_with(&read.elements)
                || !is_whole && read.elements.starts_with(&appended)
        });
        if !lists_fit || is_whole || !self.dead.insert(self.state()) {
            return Ok(lists_fit && is_whole);
        }
        for next in 0..self.done.len() {
            if self.order.contains(&next) {
                continue;
            }
            count(tried)?;
            if self.fits(next, past) {
                self.order.push(next);
                if self.extend(past, tried)? {
                    return Ok(true);
                }
                self.order.pop();
            }
        }
        Ok(false)
    }

    /// All that later transactions depend on: who is in the order, and which writer of each key comes
    /// before which. A snapshot depends on the whole order.
    fn state(&self) -> Vec<u32> {
        let mut before = vec![0; self.done.len()];
        for (at, one) in self.order.iter().enumerate() {
            let matters =
                |other: &&usize| self.visible == Visible::Snapshot || self.conflict(*one, **other);
            before[*one] = self.order[..at]
                .iter()
                .filter(matters)
                .fold(1 << one, |all, other| all | 1 << other);
        }
        before
    }

    fn conflict(&self, one: usize, other: usize) -> bool {
        self.done[one].written_keys().any(|key| self.done[other].writes(key))
    }

    /// Whether a transaction can commit next.
    fn fits(&self, next: usize, past: &mut [u32]) -> bool {
        let place = |one: usize| self.order.iter().position(|other| *other == one);
        let own = || self.reads.iter().filter(|read| read.reader == next);
        let follows = |one: usize| self.done[one].is_before(self.done[next], self.time);
        if (0..self.done.len()).any(|one| follows(one) && place(one).is_none()) {
            return false;
        }
        if self.visible == Visible::Uncommitted {
            return own().all(|read| read.source.and_then(place).is_none());
        }
        let is_swap = matches!(self.done[next].recorded.op, Op::CompareAndSet { .. })
            && self.done[next].written_keys().next().is_some();
        let is_pram = self.visible == Visible::OfClient { is_causal: false };
        let ordering = own().filter(|read| !is_pram || is_swap || self.counts(read));
        let shown = ordering.fold(0, |all, read| all | read.shown);
        let has = |all: u32, one: usize| all >> one & 1 == 1;
        if (0..self.done.len()).any(|one| has(shown, one) && place(one).is_none()) {
            return false;
        }
        let overwrites = matches!(self.visible, Visible::Dependencies | Visible::Snapshot);
        let leads = |one: &usize| {
            has(shown, *one) || follows(*one) || overwrites && self.conflict(next, *one)
        };
        let direct = self.order.iter().copied().filter(leads);
        past[next] = direct.fold(0, |all, one| all | 1 << one | past[one]);
        own().filter(|read| self.counts(read)).all(|read| {
            let since = read.source.and_then(place).map_or(0, |place| place + 1);
            let is_visible = |at: usize, one: usize| match self.visible {
                _ if self.done[one].recorded.client == ClientId::INITIAL => true,
                Visible::Uncommitted | Visible::None => false,
                Visible::IfUpdated => self.done[next].writes(read.key),
                Visible::ReadEarlier => {
                    own().any(|other| other.step < read.step && has(other.shown, one))
                }
                Visible::ReadFrom => leads(&one),
                Visible::Past | Visible::Dependencies => has(past[next], one),
                Visible::Snapshot => self.order[at..].iter().any(leads),
                Visible::All | Visible::OfClient { .. } => true,
            };
            let mut later = self.order.iter().copied().enumerate().skip(since);
            !later.any(|(at, one)| self.done[one].writes(read.key) && is_visible(at, one))
        })
    }
}
