//! The second checker for consistency levels. It tries every order of a few transactions against
//! the level's definition. Like its parent module, it shares no code with the checkers, not even
//! the level table.
//!
//! A level defines which commits are visible to a read, and requires a commit order in which each
//! read returns the last visible write or a later one (R. Biswas and C. Enea, "On the complexity of
//! checking transactional consistency", 2019; A. Cerone and others, "A framework for transactional
//! consistency models with atomic visibility", 2015).
//!
//! For example, suppose T1 writes x and y, and T2 reads T1's x but finds y absent. Under read
//! atomic, T1 is visible to both of T2's reads, so no order works. Read committed allows it.
//!
//! For transactions with unknown outcomes, we also try every subset and both branches. For a
//! repeated value, we try every writer.

use rustc_hash::FxHashSet;
use splitbrain_history::operation::{
    ClientId, Condition, Consistency, Key, Op, Reply, Step, StepReply, Value,
};

use super::{BruteForceResult, NoOpinion, ParsedOperation, eventual, is_local, parse};

/// The most transactions we accept, so that a transaction set fits in one machine word.
const TRANSACTIONS_MAX: usize = 32;

/// The most steps we try. This is about a second of work.
const TRIED_MAX: u64 = 500_000;

/// Judges a history file's contents at a level, such as `causal` or `eventual=siblings`. Fails like
/// [`super::judge_file`], and also if the level or an operation is not supported.
pub fn judge_file(contents: &str, level: &str) -> Result<BruteForceResult, NoOpinion> {
    let recorded = parse(contents)?;
    let (level, parameter) =
        level.split_once('=').map_or((level, None), |(name, rest)| (name, Some(rest)));
    if matches!(level, "eventual" | "regular") {
        let header = contents.lines().next().unwrap_or_default();
        return eventual::judge(header, &recorded, level, parameter);
    }

    let mut all = Vec::new();
    for operation in recorded.iter().filter(|operation| !is_local(&operation.op)) {
        all.push(to_transaction(operation)?);
        all.extend(to_other_branch(operation)?);
    }
    if all.len() > TRANSACTIONS_MAX {
        let count = all.len();
        return Err(NoOpinion::TooManyOperations { limit: TRANSACTIONS_MAX, count });
    }

    let mut tried = 0;
    let possible = keeps(&all, definition(level)?, &mut tried)?;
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
    /// No commits, and the read may even see later or failed transactions.
    Uncommitted,
    None,
    /// All earlier commits, if the read's transaction also writes the key.
    IfUpdated,
    /// The commits that an earlier read in the same transaction saw.
    ReadEarlier,
    /// The transaction's direct predecessors, such as the commits that it reads from.
    ReadFrom,
    /// The transaction's causal past: the commits that precede it through reads and session order.
    Past,
    /// The commits that precede the transaction through reads and overwrites.
    Dependencies,
    /// All commits up to the last one that the transaction read from, overwrites, or must follow.
    Snapshot,
    All,
}

/// What a level requires.
#[derive(Clone, Copy)]
struct Definition {
    visible: Visibility,
    required: RequiredOrder,
}

/// Returns which commits a read must see at the named level, and which order the commits must
/// respect. Fails if we don't know the level.
fn definition(level: &str) -> Result<Definition, NoOpinion> {
    let (visible, required) = match level {
        "strict-serializable" | "linearizable" => (Visibility::All, RequiredOrder::Real),
        "strong-session-serializable" | "sequential" => (Visibility::All, RequiredOrder::Sessions),
        // These two differ only in predicate reads, which the operations here do not have.
        "serializable" | "repeatable-read" => (Visibility::All, RequiredOrder::Free),
        "strong-snapshot-isolation" => (Visibility::Snapshot, RequiredOrder::Real),
        "strong-session-snapshot-isolation" => (Visibility::Snapshot, RequiredOrder::Sessions),
        "snapshot-isolation" => (Visibility::Snapshot, RequiredOrder::Free),
        "parallel-snapshot-isolation" | "consistent-view" => {
            (Visibility::Dependencies, RequiredOrder::Free)
        }
        "causal" => (Visibility::Past, RequiredOrder::Sessions),
        "strong-session-read-atomic" => (Visibility::ReadFrom, RequiredOrder::Sessions),
        "read-atomic" => (Visibility::ReadFrom, RequiredOrder::Free),
        "strong-session-atomic-view" => (Visibility::ReadEarlier, RequiredOrder::Sessions),
        "monotonic-atomic-view" => (Visibility::ReadEarlier, RequiredOrder::Free),
        "cursor-stability" => (Visibility::IfUpdated, RequiredOrder::Free),
        "strong-read-committed" => (Visibility::None, RequiredOrder::Real),
        "strong-session-read-committed" => (Visibility::None, RequiredOrder::Sessions),
        "read-committed" => (Visibility::None, RequiredOrder::Free),
        "read-uncommitted" => (Visibility::Uncommitted, RequiredOrder::Free),
        _ => return Err(NoOpinion::UnsupportedLevel(level.to_string())),
    };
    Ok(Definition { visible, required })
}

enum Access<'r> {
    /// A write; `None` is a delete.
    Write(Option<Value>),
    Append(Value),
    Read(Option<Value>),
    /// A read that returned anything except this value.
    ReadOther(Option<Value>),
    List(&'r [Value]),
}

impl Access<'_> {
    /// Returns whether this is a register read that could have seen `value`.
    fn can_see(&self, value: Option<Value>) -> bool {
        match self {
            Access::Read(seen) => value == *seen,
            Access::ReadOther(other) => value != *other,
            _ => false,
        }
    }
}

struct Transaction<'r> {
    recorded: &'r ParsedOperation,
    steps: Vec<(&'r Key, Access<'r>)>,
}

impl Transaction<'_> {
    /// Returns the values that the first `steps` steps wrote or appended to a key.
    fn values_written_before(&self, key: &Key, steps: usize) -> Vec<Option<Value>> {
        let own = self.steps.iter().take(steps).filter(|(other, _)| *other == key);
        let written = own.filter_map(|(_, access)| match access {
            Access::Write(value) => Some(*value),
            Access::Append(value) => Some(Some(*value)),
            _ => None,
        });
        written.collect()
    }

    fn values_written(&self, key: &Key) -> Vec<Option<Value>> {
        self.values_written_before(key, usize::MAX)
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

    /// Returns whether the required order puts this transaction before `other`. The initial state
    /// comes first at every level.
    fn is_before(&self, other: &Transaction<'_>, required: RequiredOrder) -> bool {
        let first = self.recorded;
        let second = other.recorded;
        let is_over = first.is_certain() && first.ended.is_some_and(|ended| ended < second.began);
        is_over
            && (first.client == ClientId::INITIAL
                || required == RequiredOrder::Real
                || required == RequiredOrder::Sessions && first.client == second.client)
    }
}

fn unsupported(op: &Op) -> NoOpinion {
    NoOpinion::UnsupportedOperation {
        op: op.to_string(),
        expected: "a read or write of a register or a list",
    }
}

/// Breaks an operation into steps. Fails unless it operates on registers and lists.
fn to_transaction(recorded: &ParsedOperation) -> Result<Transaction<'_>, NoOpinion> {
    let steps = match (&recorded.op, recorded.reply()) {
        (Op::Read { consistency: Consistency::Bounded(_), .. }, _) => {
            return Err(NoOpinion::StaleReads);
        }
        (Op::Write { key, value }, _) => vec![(key, Access::Write(Some(*value)))],
        (Op::Delete { key }, _) => vec![(key, Access::Write(None))],
        (Op::Append { key, value }, _) => vec![(key, Access::Append(*value))],
        (Op::Read { key, .. }, Some(Reply::Read(seen))) => vec![(key, Access::Read(*seen))],
        (Op::ReadList { key, .. }, Some(Reply::Listed(seen))) => vec![(key, Access::List(seen))],
        (Op::Read { .. } | Op::ReadList { .. }, _) => Vec::new(),
        (Op::CompareAndSet { key, .. }, Some(Reply::Compared { swapped: false, observed })) => {
            vec![(key, Access::Read(*observed))]
        }
        (Op::CompareAndSet { key, expect, .. }, _) if recorded.is_mismatch() => {
            vec![(key, Access::ReadOther(*expect))]
        }
        // The compare-and-set succeeded, or got no reply. In the latter case, these are its steps
        // if it took effect.
        (Op::CompareAndSet { key, expect, value }, reply) => {
            let seen =
                if let Some(Reply::Compared { observed, .. }) = reply { observed } else { expect };
            vec![(key, Access::Read(*seen)), (key, Access::Write(Some(*value)))]
        }
        (Op::Transaction(transaction), reply) => {
            let steps = match reply {
                Some(Reply::Transacted { succeeded, results }) => {
                    steps_of_branch(transaction, *succeeded, results)
                }
                // `to_other_branch` handles the case where the conditions did not hold.
                _ => steps_of_branch(transaction, true, &[]),
            };
            steps.ok_or_else(|| unsupported(&recorded.op))?
        }
        _ => return Err(unsupported(&recorded.op)),
    };
    Ok(Transaction { recorded, steps })
}

/// Returns what a transaction with no reply would have done if a condition was false. Returns
/// `None` if that branch writes nothing, or if this is any other kind of operation.
fn to_other_branch(recorded: &ParsedOperation) -> Result<Option<Transaction<'_>>, NoOpinion> {
    let (Op::Transaction(transaction), None) = (&recorded.op, recorded.reply()) else {
        return Ok(None);
    };

    let succeeded = false;
    let steps = steps_of_branch(transaction, succeeded, &[]);
    let steps = steps.ok_or_else(|| unsupported(&recorded.op))?;
    Ok(if steps.is_empty() { None } else { Some(Transaction { recorded, steps }) })
}

/// Returns the conditions as reads if they held (`succeeded`), followed by that branch's steps.
/// Returns `None` if any step is an increment. Reads without a result are left out.
fn steps_of_branch<'r>(
    transaction: &'r splitbrain_history::operation::Transaction,
    succeeded: bool,
    results: &'r [StepReply],
) -> Option<Vec<(&'r Key, Access<'r>)>> {
    let mut steps = Vec::new();
    if succeeded {
        for Condition(key, held) in &transaction.conditions {
            steps.push((key, Access::Read(*held)));
        }
    }

    for (index, step) in transaction.side(succeeded).iter().enumerate() {
        let access = match (step, results.get(index)) {
            (Step::Write(_, value), _) => Access::Write(Some(*value)),
            (Step::Delete(_), _) => Access::Write(None),
            (Step::Append(_, value), _) => Access::Append(*value),
            (Step::Increment(..), _) => return None,
            (_, Some(StepReply::Read(seen))) => Access::Read(*seen),
            (_, Some(StepReply::Listed(seen))) => Access::List(seen),
            _ => continue,
        };
        steps.push((step.key(), access));
    }
    Some(steps)
}

/// A set of committed transactions, with one bit for each index.
type BitSet = u32;

fn contains(set: BitSet, index: usize) -> bool {
    set >> index & 1 == 1
}

fn is_subset(set: BitSet, of: BitSet) -> bool {
    set & !of == 0
}

fn bit_set(indices: impl IntoIterator<Item = usize>) -> BitSet {
    indices.into_iter().fold(0, |set, index| set | 1 << index)
}

/// A possible source of a read.
#[derive(Clone)]
struct ReadSource<'r> {
    reader: usize,
    step: usize,
    key: &'r Key,
    /// The transaction that wrote the value or the last list element; `None` if the key was absent.
    /// Under read uncommitted, we only record a writer that overwrote the reader's own last write.
    source: Option<usize>,
    /// All transactions whose writes the read shows.
    shown: BitSet,
    /// The elements, if this is a list read.
    elements: Vec<Option<Value>>,
}

/// Counts one search step, and fails at the limit.
fn count_step(tried: &mut u64) -> Result<(), NoOpinion> {
    *tried += 1;
    if *tried > TRIED_MAX {
        Err(NoOpinion::OverLimit { limit: TRIED_MAX, what: "steps" })
    } else {
        Ok(())
    }
}

/// Returns whether the level holds for some choice of which transactions with unknown outcomes
/// committed.
fn keeps(all: &[Transaction<'_>], level: Definition, tried: &mut u64) -> Result<bool, NoOpinion> {
    let (failed, rest): (Vec<_>, Vec<_>) =
        all.iter().partition(|transaction| transaction.recorded.has_failed());
    let (certain, unknown): (Vec<_>, Vec<_>) =
        rest.into_iter().partition(|transaction| transaction.recorded.is_certain());

    for subset in 0..1_u64 << unknown.len() {
        count_step(tried)?;
        let mut committed = certain.clone();
        for (index, transaction) in unknown.iter().copied().enumerate() {
            if subset >> index & 1 == 1 {
                committed.push(transaction);
            }
        }
        // A transaction's two branches are adjacent here, and only one of them can have run.
        if committed.windows(2).any(|pair| std::ptr::eq(pair[0].recorded, pair[1].recorded)) {
            continue;
        }

        let execution = Execution { committed: &committed, failed: &failed, level };
        let sources = execution.sources_of_all_reads();
        if sources.iter().all(|sources| !sources.is_empty())
            && execution.choose_sources(&sources, &mut Vec::new(), tried)?
        {
            return Ok(true);
        }
    }
    Ok(false)
}

/// One choice of which transactions committed. From here on, a transaction is an index into
/// `committed`.
struct Execution<'a, 'r> {
    committed: &'a [&'a Transaction<'r>],
    failed: &'a [&'a Transaction<'r>],
    level: Definition,
}

impl<'r> Execution<'_, 'r> {
    /// Returns the possible sources of each read that needs one.
    fn sources_of_all_reads(&self) -> Vec<Vec<ReadSource<'r>>> {
        let mut sources = Vec::new();
        for (reader, transaction) in self.committed.iter().enumerate() {
            sources
                .extend((0..transaction.steps.len()).filter_map(|step| self.sources(reader, step)));
        }
        sources
    }

    /// Returns a step's possible sources, or `None` if it doesn't depend on another transaction.
    fn sources(&self, reader: usize, step: usize) -> Option<Vec<ReadSource<'r>>> {
        let (key, access) = &self.committed[reader].steps[step];
        let read = ReadSource { reader, step, key, source: None, shown: 0, elements: Vec::new() };

        match access {
            Access::Write(_) | Access::Append(_) => None,
            Access::List(values) => {
                Some(self.source_of_list(read, values).into_iter().collect::<Vec<_>>())
            }
            Access::Read(_) | Access::ReadOther(_) => {
                let sources = self.sources_of_register(&read, access)?;
                let with_source = |source: Option<usize>| ReadSource {
                    source,
                    shown: bit_set(source),
                    ..read.clone()
                };
                Some(sources.into_iter().map(with_source).collect())
            }
        }
    }

    /// Returns the committed transactions other than the reader.
    fn others(&self, reader: usize) -> impl Iterator<Item = usize> {
        (0..self.committed.len()).filter(move |other| *other != reader)
    }

    /// For a list read that returned `values`, fills in the elements that an order must explain,
    /// the other transactions that appended them (`shown`), and the last such transaction
    /// (`source`). Read uncommitted only needs the elements. Returns `None` if no order can explain
    /// the read.
    fn source_of_list(&self, read: ReadSource<'r>, values: &[Value]) -> Option<ReadSource<'r>> {
        let key = read.key;
        let mut elements: Vec<Option<Value>> = values.iter().copied().map(Some).collect();
        if self.level.visible == Visibility::Uncommitted {
            // This level allows a read to see failed appends, so no order has to explain them.
            elements.retain(|element| !self.is_written_by_failed(key, *element));
            return Some(ReadSource { elements, ..read });
        }

        // The read must end with its transaction's own appends, and others must have appended the rest.
        let own = self.committed[read.reader].values_written_before(key, read.step);
        if !elements.ends_with(&own) {
            return None;
        }
        let last_foreign = elements.iter().rposition(|element| !own.contains(element));
        let foreign = &elements[..last_foreign.map_or(0, |index| index + 1)];

        let mut writers = Vec::new();
        for element in foreign {
            let has_appended =
                |other: &usize| self.committed[*other].values_written(key).contains(element);
            let writer = self.others(read.reader).find(has_appended)?;
            writers.push(writer);
        }

        // The read must show the last writer's last append, or else it saw an intermediate state.
        let last_writer = writers.last().copied();
        if let Some(writer) = last_writer
            && self.committed[writer].values_written(key).last() != foreign.last()
        {
            return None;
        }
        Some(ReadSource { source: last_writer, shown: bit_set(writers), elements, ..read })
    }

    fn is_written_by_failed(&self, key: &Key, value: Option<Value>) -> bool {
        self.failed.iter().any(|failed| failed.values_written(key).contains(&value))
    }

    /// Returns the possible sources of a register read: the committed transactions that its result
    /// could have come from. The search tries each of them.
    ///
    /// - A `None` entry stands for the initial state, in which the register is absent.
    /// - An empty list means that nothing explains the read.
    /// - No list means that the read needs no source, for example because it returned its own
    ///   write.
    ///
    /// Read uncommitted has different rules; see [`Execution::sources_of_uncommitted`].
    fn sources_of_register(
        &self,
        read: &ReadSource<'_>,
        access: &Access<'_>,
    ) -> Option<Vec<Option<usize>>> {
        let matches_last_write =
            |values: &[Option<Value>]| values.last().is_some_and(|last| access.can_see(*last));

        let own = self.committed[read.reader].values_written_before(read.key, read.step);
        if matches_last_write(&own) {
            return None;
        }
        if self.level.visible == Visibility::Uncommitted {
            return self.sources_of_uncommitted(read, access, &own);
        }
        // The read missed its own transaction's last write, which no source can explain.
        if !own.is_empty() {
            return Some(Vec::new());
        }

        let mut sources: Vec<Option<usize>> = self
            .others(read.reader)
            .filter(|other| matches_last_write(&self.committed[*other].values_written(read.key)))
            .map(Some)
            .collect();
        if access.can_see(None) {
            sources.push(None);
        }
        Some(sources)
    }

    /// Like [`Execution::sources_of_register`], for when a read may see any write. `own` holds the
    /// values that the reader wrote earlier.
    fn sources_of_uncommitted(
        &self,
        read: &ReadSource<'_>,
        access: &Access<'_>,
        own: &[Option<Value>],
    ) -> Option<Vec<Option<usize>>> {
        let reader = self.committed[read.reader];
        let explains = |writer: &Transaction<'_>| {
            writer.values_written(read.key).into_iter().any(|value| access.can_see(value))
        };
        if access.can_see(None) || self.failed.iter().copied().any(explains) || explains(reader) {
            return None;
        }

        // The source is the transaction that overwrote the reader's last write, if the read
        // shows one.
        let is_after_last_write = !own.is_empty() && reader.values_written(read.key) == own;
        let writers = self.others(read.reader).filter(|other| explains(self.committed[*other]));
        Some(writers.map(|writer| if is_after_last_write { Some(writer) } else { None }).collect())
    }

    /// Returns whether we can pick one of `sources` per read so that a legal order exists. `chosen`
    /// holds the picks for the earlier reads.
    fn choose_sources(
        &self,
        sources: &[Vec<ReadSource<'r>>],
        chosen: &mut Vec<ReadSource<'r>>,
        tried: &mut u64,
    ) -> Result<bool, NoOpinion> {
        let Some((first, rest)) = sources.split_first() else {
            return self.has_order(chosen, tried);
        };

        for candidate in first {
            chosen.push(candidate.clone());
            if self.choose_sources(rest, chosen, tried)? {
                return Ok(true);
            }
            chosen.pop();
        }
        Ok(false)
    }

    /// Returns whether these reads have a legal order.
    fn has_order(&self, reads: &[ReadSource<'r>], tried: &mut u64) -> Result<bool, NoOpinion> {
        let mut search = OrderSearch {
            committed: self.committed,
            reads,
            level: self.level,
            order: Vec::new(),
            past: vec![0; self.committed.len()],
            visited: FxHashSet::default(),
        };
        search.extend(tried)
    }
}

/// A depth-first search for a commit order, once every read has its source.
struct OrderSearch<'a, 'r> {
    committed: &'a [&'a Transaction<'r>],
    reads: &'a [ReadSource<'r>],
    level: Definition,
    order: Vec<usize>,
    /// For each transaction in `order`, the transactions that it depends on, directly or
    /// indirectly.
    past: Vec<BitSet>,
    /// The prefixes that we already tried, as summarized by [`OrderSearch::summarize`].
    visited: FxHashSet<Vec<BitSet>>,
}

/// The transactions that the next transaction in an order depends on.
#[derive(Clone, Copy)]
struct Predecessors {
    direct: BitSet,
    transitive: BitSet,
}

impl Predecessors {
    const NONE: Predecessors = Predecessors { direct: 0, transitive: 0 };
}

impl<'r> OrderSearch<'_, 'r> {
    fn reads_of(&self, reader: usize) -> impl Iterator<Item = &ReadSource<'r>> {
        self.reads.iter().filter(move |read| read.reader == reader)
    }

    /// Returns where a read's source is in the order, if it has a source and that source is already
    /// ordered.
    fn position_of_source(&self, read: &ReadSource<'_>) -> Option<usize> {
        self.order.iter().position(|transaction| Some(*transaction) == read.source)
    }

    /// Returns whether the commit order so far can be completed legally, by trying each remaining
    /// transaction next. `tried` counts the attempts; reaching the limit is an error.
    fn extend(&mut self, tried: &mut u64) -> Result<bool, NoOpinion> {
        let is_complete = self.order.len() == self.committed.len();
        if !self.list_reads_match_order(is_complete) {
            return Ok(false);
        }
        if is_complete {
            return Ok(true);
        }

        // Orders with the same summary can be completed in the same ways. If we visited this
        // summary before, it failed, because a success ends the search.
        let is_new = self.visited.insert(self.summarize());
        if !is_new {
            return Ok(false);
        }

        for next in 0..self.committed.len() {
            if self.order.contains(&next) {
                continue;
            }
            count_step(tried)?;
            let Some(predecessors) = self.check_next(next) else { continue };

            self.past[next] = predecessors.transitive;
            self.order.push(next);
            if self.extend(tried)? {
                return Ok(true);
            }
            self.order.pop();
        }
        Ok(false)
    }

    /// Returns whether each list read is a prefix of what the order appends, or can still become
    /// one.
    fn list_reads_match_order(&self, is_complete: bool) -> bool {
        let mut lists = self.reads.iter().filter(|read| !read.elements.is_empty());
        lists.all(|read| {
            let writers = self.order.iter().map(|writer| self.committed[*writer]);
            let appended: Vec<Option<Value>> =
                writers.flat_map(|writer| writer.values_written(read.key)).collect();
            appended.starts_with(&read.elements)
                || !is_complete && read.elements.starts_with(&appended)
        })
    }

    /// Summarizes what later transactions depend on: the committed set, and each key's write order.
    /// Snapshots depend on the whole order.
    fn summarize(&self) -> Vec<BitSet> {
        let is_snapshot = self.level.visible == Visibility::Snapshot;
        let mut summary = vec![0; self.committed.len()];
        for (position, transaction) in self.order.iter().copied().enumerate() {
            let earlier = self.order[..position].iter().copied();
            let relevant =
                earlier.filter(|other| is_snapshot || self.write_same_key(transaction, *other));
            summary[transaction] = bit_set(relevant.chain([transaction]));
        }
        summary
    }

    fn write_same_key(&self, left: usize, right: usize) -> bool {
        self.committed[left].written_keys().any(|key| self.committed[right].writes(key))
    }

    /// Checks whether the level lets the transaction `next` commit right after the order so far.
    /// Returns the transactions that it would depend on, or `None` if it cannot commit there.
    fn check_next(&self, next: usize) -> Option<Predecessors> {
        let ordered = bit_set(self.order.iter().copied());
        let required = self.required_before(next);
        if !is_subset(required, ordered) {
            return None;
        }

        // Read uncommitted lets a read see any write, so only the write order matters.
        if self.level.visible == Visibility::Uncommitted {
            let is_too_late = self.is_overwriter_in_order(next);
            return if is_too_late { None } else { Some(Predecessors::NONE) };
        }

        // A transaction commits after the transactions that it read from.
        let read_from = self.read_from(next);
        if !is_subset(read_from, ordered) {
            return None;
        }

        let direct = required | read_from | self.overwritten_by(next);
        let predecessors = Predecessors { direct, transitive: self.with_their_past(direct) };

        // No read may miss a write that the level makes visible to it.
        let is_stale = self.reads_of(next).any(|read| self.misses_write(read, predecessors));
        if is_stale { None } else { Some(predecessors) }
    }

    /// Returns the transactions that must precede `next` regardless of what it read: the initial
    /// state's transactions and, if the level requires it, earlier transactions in its session or
    /// in real time.
    fn required_before(&self, next: usize) -> BitSet {
        bit_set((0..self.committed.len()).filter(|other| {
            self.committed[*other].is_before(self.committed[next], self.level.required)
        }))
    }

    /// Under read uncommitted, returns whether a transaction that overwrote one of `reader`'s
    /// writes is already in the order, although it must commit after `reader`. For example, if
    /// `reader` wrote x=1 and then read x=2, the transaction that wrote 2 overwrote it. At this
    /// level, these are the only writers that we record as read sources.
    fn is_overwriter_in_order(&self, reader: usize) -> bool {
        self.reads_of(reader).any(|read| self.position_of_source(read).is_some())
    }

    /// Returns these ordered transactions, plus everything that they depend on, directly or
    /// indirectly.
    fn with_their_past(&self, transactions: BitSet) -> BitSet {
        let members = self.order.iter().filter(|other| contains(transactions, **other));
        members.fold(transactions, |set, member| set | self.past[*member])
    }

    /// Returns the writers that must precede a transaction because it read from them.
    fn read_from(&self, reader: usize) -> BitSet {
        self.reads_of(reader).fold(0, |set, read| set | read.shown)
    }

    /// Returns the transactions in the order that `next` overwrites, at the levels that make them visible.
    fn overwritten_by(&self, next: usize) -> BitSet {
        if !matches!(self.level.visible, Visibility::Dependencies | Visibility::Snapshot) {
            return 0;
        }
        bit_set(self.order.iter().copied().filter(|other| self.write_same_key(next, *other)))
    }

    /// Returns whether a write that is visible to a read comes after the read's source in the order.
    fn misses_write(&self, read: &ReadSource<'_>, predecessors: Predecessors) -> bool {
        let after_source = self.position_of_source(read).map_or(0, |position| position + 1);
        (after_source..self.order.len()).any(|position| {
            self.committed[self.order[position]].writes(read.key)
                && self.is_visible(position, read, predecessors)
        })
    }

    /// Returns whether the level requires `read` to see the transaction at `position` in the order.
    /// The read belongs to the transaction that commits next, whose direct `predecessors` are the
    /// transactions that it read from or must follow, and at some levels the transactions that it
    /// overwrites.
    fn is_visible(
        &self,
        position: usize,
        read: &ReadSource<'_>,
        predecessors: Predecessors,
    ) -> bool {
        let writer = self.order[position];
        // Initial values are visible at every level.
        if self.committed[writer].recorded.client == ClientId::INITIAL {
            return true;
        }

        match self.level.visible {
            Visibility::Uncommitted | Visibility::None => false,
            // Cursor stability: a transaction that also writes the key must have read the key's
            // latest write.
            Visibility::IfUpdated => self.committed[read.reader].writes(read.key),
            // An earlier read in the same transaction saw one of `writer`'s writes.
            Visibility::ReadEarlier => self
                .reads_of(read.reader)
                .any(|earlier| earlier.step < read.step && contains(earlier.shown, writer)),
            Visibility::ReadFrom => contains(predecessors.direct, writer),
            Visibility::Past | Visibility::Dependencies => {
                contains(predecessors.transitive, writer)
            }
            Visibility::Snapshot => {
                // The snapshot has all commits up to the last direct predecessor.
                self.order[position..].iter().any(|later| contains(predecessors.direct, *later))
            }
            Visibility::All => true,
        }
    }
}
