//! The second checker for consistency levels: tries every order of a few transactions against the
//! level's definition. Like its parent it shares no code with the checkers, not even the table of
//! levels.
//!
//! A level defines which commits are visible to a read, and requires a commit order in which each
//! read returns the last visible write or a later one (R. Biswas and C. Enea, "On the complexity of
//! checking transactional consistency", 2019; A. Cerone and others, "A framework for transactional
//! consistency models with atomic visibility", 2015). Causal memory and PRAM require one such order
//! per client. The search also tries every subset of the transactions of unknown outcome, and every
//! writer of a repeated value.

use std::collections::BTreeSet;

use rustc_hash::FxHashSet;

use super::{BruteForceResult, ParsedOperation, eventual, is_local, parse};
use crate::operation::{
    ClientId, Condition, Consistency, Key, Op, Outcome, Reply, Step, StepReply, Value,
};

/// The maximum number of transactions, so that a set of them fits into one machine word.
const TRANSACTIONS_MAX: usize = 32;

/// The limit on steps tried, about a second of work.
const TRIED_MAX: u64 = 500_000;

/// Judges the contents of a history file at a level, such as `causal` or `eventual=siblings`. Fails like [`super::judge_file`], and also if
/// the level or an operation is not supported.
pub fn judge_file(contents: &str, level: &str) -> Result<BruteForceResult, String> {
    let recorded = parse(contents)?;
    let (level, parameter) =
        level.split_once('=').map_or((level, None), |(name, rest)| (name, Some(rest)));
    if matches!(level, "eventual" | "regular") {
        return eventual::judge(&recorded, level, parameter);
    }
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
    Ok(BruteForceResult { possible, orders_tried: tried, operations: recorded.len() })
}

/// The order that commits must respect.
#[derive(Clone, Copy, PartialEq)]
enum RequiredOrder {
    Free,
    Sessions,
    Real,
}

/// The earlier commits that a read must not miss.
#[derive(Clone, Copy, PartialEq)]
enum Visibility {
    /// None, and it may see later ones and failed ones.
    Uncommitted,
    None,
    /// All, if its transaction writes the key.
    IfUpdated,
    ReadEarlier,
    ReadFrom,
    /// Its causal past: those that precede it through reads and session order.
    Past,
    /// Those that precede it through reads and overwrites.
    Dependencies,
    /// All up to the last one that its transaction read from, overwrites, or must follow.
    Snapshot,
    All,
    /// All, in a separate order for each client. If `is_causal`, that order also respects the reads
    /// of other clients.
    OfClient {
        is_causal: bool,
    },
}

fn definition(level: &str) -> Result<(Visibility, RequiredOrder), String> {
    Ok(match level {
        "strict-serializable" | "linearizable" => (Visibility::All, RequiredOrder::Real),
        "strong-session-serializable" | "sequential" => (Visibility::All, RequiredOrder::Sessions),
        "serializable" | "repeatable-read" => (Visibility::All, RequiredOrder::Free),
        "strong-snapshot-isolation" => (Visibility::Snapshot, RequiredOrder::Real),
        "strong-session-snapshot-isolation" => (Visibility::Snapshot, RequiredOrder::Sessions),
        "snapshot-isolation" => (Visibility::Snapshot, RequiredOrder::Free),
        "parallel-snapshot-isolation" | "consistent-view" => {
            (Visibility::Dependencies, RequiredOrder::Free)
        }
        "causal-convergence" => (Visibility::Past, RequiredOrder::Sessions),
        "causal-memory" => (Visibility::OfClient { is_causal: true }, RequiredOrder::Sessions),
        "pram" => (Visibility::OfClient { is_causal: false }, RequiredOrder::Sessions),
        "strong-session-read-atomic" => (Visibility::ReadFrom, RequiredOrder::Sessions),
        "read-atomic" => (Visibility::ReadFrom, RequiredOrder::Free),
        "strong-session-atomic-view" => (Visibility::ReadEarlier, RequiredOrder::Sessions),
        "monotonic-atomic-view" => (Visibility::ReadEarlier, RequiredOrder::Free),
        "cursor-stability" => (Visibility::IfUpdated, RequiredOrder::Free),
        "strong-read-committed" => (Visibility::None, RequiredOrder::Real),
        "strong-session-read-committed" => (Visibility::None, RequiredOrder::Sessions),
        "read-committed" => (Visibility::None, RequiredOrder::Free),
        "read-uncommitted" => (Visibility::Uncommitted, RequiredOrder::Free),
        _ => return Err(format!("{level} is not a question of an order of the operations")),
    })
}

enum Access<'r> {
    /// `None` deletes.
    Write(Option<Value>),
    Append(Value),
    Read(Option<Value>),
    /// A read of any value but this one.
    ReadOther(Option<Value>),
    List(&'r [Value]),
}

struct Transaction<'r> {
    recorded: &'r ParsedOperation,
    steps: Vec<(&'r Key, Access<'r>)>,
}

impl Transaction<'_> {
    fn has_failed(&self) -> bool {
        !self.recorded.is_certain() && matches!(self.recorded.outcome, Some(Outcome::Fail(_)))
    }

    /// Returns the values that the first `steps` steps wrote or appended to a key.
    fn wrote(&self, key: &Key, steps: usize) -> Vec<Option<Value>> {
        let own = self.steps.iter().take(steps).filter(|(other, _)| *other == key);
        let written = own.filter_map(|(_, access)| match access {
            Access::Write(value) => Some(*value),
            Access::Append(value) => Some(Some(*value)),
            _ => None,
        });
        written.collect()
    }

    fn all_of(&self, key: &Key) -> Vec<Option<Value>> {
        self.wrote(key, usize::MAX)
    }

    fn written_keys(&self) -> impl Iterator<Item = &Key> {
        let writes = self
            .steps
            .iter()
            .filter(|(_, access)| matches!(access, Access::Write(_) | Access::Append(_)));
        writes.map(|(key, _)| *key)
    }

    fn writes(&self, key: &Key) -> bool {
        self.written_keys().any(|other| other == key)
    }

    fn is_before(&self, other: &Transaction<'_>, time: RequiredOrder) -> bool {
        let (one, two) = (self.recorded, other.recorded);
        let is_over = one.is_certain() && one.ended.is_some_and(|ended| ended < two.began);
        is_over
            && (one.client == ClientId::INITIAL
                || time == RequiredOrder::Real
                || time == RequiredOrder::Sessions && one.client == two.client)
    }
}

fn transaction(recorded: &ParsedOperation) -> Result<Transaction<'_>, String> {
    let unknown = || format!("\"{}\" is no read or write of a register or a list", recorded.op);
    let steps = match (&recorded.op, recorded.reply()) {
        (Op::Read { consistency: Consistency::Bounded(_), .. }, _) => {
            return Err("reads that may be old are not judged by other levels".to_string());
        }
        (Op::Write { key, value }, _) => vec![(key, Access::Write(Some(*value)))],
        (Op::Delete { key }, _) => vec![(key, Access::Write(None))],
        (Op::Append { key, value }, _) => vec![(key, Access::Append(*value))],
        (Op::Read { key, .. }, Some(Reply::Read(seen)))
        | (
            Op::CompareAndSet { key, .. },
            Some(Reply::Compared { swapped: false, observed: seen }),
        ) => {
            vec![(key, Access::Read(*seen))]
        }
        (Op::ReadList { key, .. }, Some(Reply::Listed(seen))) => vec![(key, Access::List(seen))],
        (Op::Read { .. } | Op::ReadList { .. }, _) => Vec::new(),
        (Op::CompareAndSet { key, expect, .. }, _) if recorded.is_mismatch() => {
            vec![(key, Access::ReadOther(*expect))]
        }
        (Op::CompareAndSet { key, expect, value }, reply) => {
            let seen =
                if let Some(Reply::Compared { observed, .. }) = reply { observed } else { expect };
            vec![(key, Access::Read(*seen)), (key, Access::Write(Some(*value)))]
        }
        (Op::Transaction(transaction), reply) => {
            let (succeeded, results) = match reply {
                Some(Reply::Transacted { succeeded, results }) => (*succeeded, &results[..]),
                _ => (true, &[][..]),
            };
            let conditions = transaction.conditions.iter().filter(|_| succeeded);
            let mut steps: Vec<_> =
                conditions.map(|Condition(key, held)| (key, Access::Read(*held))).collect();
            for (at, step) in transaction.side(succeeded).iter().enumerate() {
                let access = match (step, results.get(at)) {
                    (Step::Write(_, value), _) => Access::Write(Some(*value)),
                    (Step::Delete(_), _) => Access::Write(None),
                    (Step::Append(_, value), _) => Access::Append(*value),
                    (Step::Increment(..), _) => return Err(unknown()),
                    (_, Some(StepReply::Read(seen))) => Access::Read(*seen),
                    (_, Some(StepReply::Listed(seen))) => Access::List(seen),
                    _ => continue,
                };
                steps.push((step.key(), access));
            }
            steps
        }
        _ => return Err(unknown()),
    };
    Ok(Transaction { recorded, steps })
}

/// A possible source of a read.
#[derive(Clone)]
struct ReadSource<'r> {
    reader: usize,
    step: usize,
    key: &'r Key,
    /// The writer of the value or of the last element; `None` if the key was absent.
    source: Option<usize>,
    /// The bit set of all transactions whose writes the read shows.
    shown: u32,
    /// The elements, if it is a read of a list.
    elements: Vec<Option<Value>>,
}

fn count(tried: &mut u64) -> Result<(), String> {
    *tried += 1;
    if *tried > TRIED_MAX { Err(format!("undecided: more than {TRIED_MAX} steps")) } else { Ok(()) }
}

fn keeps(
    all: &[Transaction<'_>],
    level: (Visibility, RequiredOrder),
    tried: &mut u64,
) -> Result<bool, String> {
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
        let sources: Vec<Vec<ReadSource<'_>>> =
            steps.filter_map(|at| sources(&done, &failed, at, level.0)).collect();
        if sources.iter().all(|sources| !sources.is_empty())
            && choose(&done, &sources, &mut Vec::new(), level, tried)?
        {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns the possible sources of a step, or `None` if it needs no other transaction.
fn sources<'r>(
    done: &[&Transaction<'r>],
    failed: &[&Transaction<'r>],
    (reader, step): (usize, usize),
    visible: Visibility,
) -> Option<Vec<ReadSource<'r>>> {
    let (key, access) = &done[reader].steps[step];
    let own = done[reader].wrote(key, step);
    let others = || (0..done.len()).filter(|other| *other != reader);
    let seen = |source: Option<usize>| {
        let shown = source.map_or(0, |source| 1 << source);
        ReadSource { reader, step, key, source, shown, elements: Vec::new() }
    };
    let fits = |value: &Option<Value>| match access {
        Access::Read(seen) => value == seen,
        Access::ReadOther(other) => value != other,
        _ => false,
    };
    Some(match access {
        Access::Write(_) | Access::Append(_) => return None,
        Access::List(values) => {
            let mut elements: Vec<Option<Value>> = values.iter().copied().map(Some).collect();
            if visible == Visibility::Uncommitted {
                elements.retain(|value| !failed.iter().any(|one| one.all_of(key).contains(value)));
                return Some(vec![ReadSource { elements, ..seen(None) }]);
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
            vec![ReadSource { elements, shown, ..seen(source) }]
        }
        _ if own.last().is_some_and(fits) => return None,
        _ if visible == Visibility::Uncommitted => {
            let wrote = |one: &&Transaction<'_>| one.all_of(key).iter().any(fits);
            if fits(&None) || failed.iter().any(wrote) || wrote(&done[reader]) {
                return None;
            }
            // The source is the transaction that overwrote the reader's last write, if the read
            // shows one.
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

/// Returns whether some choice of one source per read has a legal order.
fn choose<'r>(
    done: &[&Transaction<'r>],
    sources: &[Vec<ReadSource<'r>>],
    reads: &mut Vec<ReadSource<'r>>,
    (visible, time): (Visibility, RequiredOrder),
    tried: &mut u64,
) -> Result<bool, String> {
    if let Some((first, rest)) = sources.split_first() {
        for candidate in first {
            reads.push(candidate.clone());
            if choose(done, rest, reads, (visible, time), tried)? {
                return Ok(true);
            }
            reads.pop();
        }
        return Ok(false);
    }
    let is_of_client = matches!(visible, Visibility::OfClient { .. });
    let clients = done.iter().map(|one| Some(one.recorded.client).filter(|_| is_of_client));
    for client in clients.collect::<BTreeSet<_>>() {
        let mut orders = OrderSearch {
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

struct OrderSearch<'a, 'r> {
    done: &'a [&'a Transaction<'r>],
    reads: &'a [ReadSource<'r>],
    visible: Visibility,
    time: RequiredOrder,
    /// Only the reads of this client must fit.
    client: Option<ClientId>,
    order: Vec<usize>,
    /// The prefixes that have been tried, as [`OrderSearch::state`] summarizes them.
    dead: FxHashSet<Vec<u32>>,
}

impl OrderSearch<'_, '_> {
    fn counts(&self, read: &ReadSource<'_>) -> bool {
        self.client.is_none_or(|client| client == self.done[read.reader].recorded.client)
    }

    /// Returns whether the order so far can be completed. `past` has the predecessors of each
    /// transaction in it.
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

    /// Summarizes what later transactions depend on: the committed set, and the order of the
    /// writers of each key. Snapshots depend on the whole order.
    fn state(&self) -> Vec<u32> {
        let mut before = vec![0; self.done.len()];
        for (at, one) in self.order.iter().enumerate() {
            let matters = |other: &&usize| {
                self.visible == Visibility::Snapshot || self.conflict(*one, **other)
            };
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

    /// Returns whether a transaction can commit next.
    fn fits(&self, next: usize, past: &mut [u32]) -> bool {
        let position = |one: usize| self.order.iter().position(|other| *other == one);
        let own = || self.reads.iter().filter(|read| read.reader == next);
        let follows = |one: usize| self.done[one].is_before(self.done[next], self.time);
        if (0..self.done.len()).any(|one| follows(one) && position(one).is_none()) {
            return false;
        }
        if self.visible == Visibility::Uncommitted {
            return own().all(|read| read.source.and_then(position).is_none());
        }
        let is_swap = matches!(self.done[next].recorded.op, Op::CompareAndSet { .. })
            && self.done[next].written_keys().next().is_some();
        let is_pram = self.visible == Visibility::OfClient { is_causal: false };
        let ordering = own().filter(|read| !is_pram || is_swap || self.counts(read));
        let shown = ordering.fold(0, |all, read| all | read.shown);
        let has = |all: u32, one: usize| all >> one & 1 == 1;
        if (0..self.done.len()).any(|one| has(shown, one) && position(one).is_none()) {
            return false;
        }
        let overwrites = matches!(self.visible, Visibility::Dependencies | Visibility::Snapshot);
        let leads = |one: &usize| {
            has(shown, *one) || follows(*one) || overwrites && self.conflict(next, *one)
        };
        let direct = self.order.iter().copied().filter(leads);
        past[next] = direct.fold(0, |all, one| all | 1 << one | past[one]);
        own().filter(|read| self.counts(read)).all(|read| {
            let since = read.source.and_then(position).map_or(0, |position| position + 1);
            let is_visible = |at: usize, one: usize| match self.visible {
                _ if self.done[one].recorded.client == ClientId::INITIAL => true,
                Visibility::Uncommitted | Visibility::None => false,
                Visibility::IfUpdated => self.done[next].writes(read.key),
                Visibility::ReadEarlier => {
                    own().any(|other| other.step < read.step && has(other.shown, one))
                }
                Visibility::ReadFrom => leads(&one),
                Visibility::Past | Visibility::Dependencies => has(past[next], one),
                Visibility::Snapshot => self.order[at..].iter().any(leads),
                Visibility::All | Visibility::OfClient { .. } => true,
            };
            let mut later = self.order.iter().copied().enumerate().skip(since);
            !later.any(|(at, one)| self.done[one].writes(read.key) && is_visible(at, one))
        })
    }
}
