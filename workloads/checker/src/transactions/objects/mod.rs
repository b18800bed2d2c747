//! Parses a history into the versions that each transaction read and wrote (A. Adya, "Weak
//! Consistency", 1999).
//!
//! A register has a version for each value that a transaction installed, and a list has one for
//! each element. Values are unique, so a read identifies its writer:
//!
//! ```text
//!   T1 appended 7 to x, T2 appended 3, T3 read x=[7 3]      versions of x: [] 7 3     T3 read "3"
//!   T1 wrote y=1, T2 wrote y=2, T3 read y=1                 versions of y: absent {1 2}
//! ```
//!
//! The longest read of a list gives its version order. The version order of a register is not
//! recorded: [`super::schedule`] guesses it and [`super::orders`] searches for it.
//!
//! Parsing also finds the anomalies that need no order: reads of values that were never written,
//! aborted and intermediate reads, and internal inconsistencies.

mod reads;
mod steps;
mod versions;

use std::cell::OnceCell;

use rustc_hash::{FxHashMap, FxHashSet};
use splitbrain_history::operation::{ClientId, Key, Value};
use splitbrain_history::{History, OperationId};

use super::graph::Dependencies;
use crate::search::Budget;
use crate::support::findings::Findings;
use crate::support::rows::Rows;
use crate::support::time::{LogicalTime, begin, end};

/// A transaction: the index of its operation.
pub(super) type Node = u32;

/// The index of a version among those of all objects.
pub(super) type Version = u32;

/// The writer of an object's initial version.
pub(super) const NO_TRANSACTION: Node = Node::MAX;

/// A version and its writer.
#[derive(Clone, Copy, Debug)]
pub(super) struct VersionInfo {
    /// Index of the object.
    pub(super) object: u32,
    pub(super) by: Node,
    /// The value of the register, or the last element of the list.
    pub(super) value: Option<Value>,
}

/// A version, and a transaction that read it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct VersionRead {
    pub(super) version: Version,
    pub(super) reader: Node,
}

/// After its own last write of the register `object`, `reader` read a value of `writer`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Overwrite {
    pub(super) reader: Node,
    pub(super) writer: Node,
    pub(super) object: u32,
}

/// A register or a list.
#[derive(Clone)]
pub(super) struct Object<'h> {
    pub(super) key: &'h Key,
    /// Its versions: those of known order, and then the others as the schedule wrote them.
    pub(super) order: Vec<Version>,
    /// The length of the prefix of `order` that is certain.
    pub(super) known: usize,
    /// Whether its reads have incompatible orders. It then gives no dependencies.
    pub(super) is_incompatible: bool,
    /// Whether a read contains elements of failed transactions, which are not versions.
    pub(super) has_aborted: bool,
    pub(super) is_list: bool,
    /// Whether it was deleted. A read of an absent key then identifies no version.
    is_deleted: bool,
    longest: Option<LongestRead<'h>>,
}

/// The first of the longest reads of a list.
#[derive(Clone, Copy)]
struct LongestRead<'h> {
    reader: Node,
    values: &'h [Value],
}

impl Object<'_> {
    /// Returns the transaction whose read gives the order of this list.
    pub(super) fn read_by(&self) -> Option<OperationId> {
        self.longest.map(|longest| OperationId(longest.reader))
    }

    /// Whether a read has elements that are not in `order` at that position.
    pub(super) fn has_invalid_read(&self) -> bool {
        self.is_incompatible || self.has_aborted
    }
}

/// The committed transactions of a history, including those of unknown outcome whose writes were
/// read.
pub(super) struct Transactions<'h> {
    pub(super) history: &'h History,
    pub(super) objects: Vec<Object<'h>>,
    pub(super) versions: Vec<VersionInfo>,
    /// The versions that each transaction read from other transactions.
    pub(super) reads: Rows<Version>,
    pub(super) writes: Rows<Version>,
    /// The readers of each version.
    pub(super) readers: Rows<Node>,
    /// Whether an operation is one of the transactions.
    pub(super) is_included: Vec<bool>,
    pub(super) begins: Vec<LogicalTime>,
    pub(super) ends: Vec<LogicalTime>,
    /// The trial schedule of [`super::schedule`], and the index of each transaction in it.
    pub(super) schedule: Vec<Node>,
    pub(super) schedule_index: Vec<u32>,
    pub(super) budget: Budget<'h>,
    /// The dependency graph. Computed on first use, which must follow the schedule.
    pub(super) dependencies: OnceCell<Dependencies>,
    /// The writes that their own transaction saw overwritten, sorted.
    pub(super) overwritten: Vec<Overwrite>,
    /// Why some reads do not identify their writer. They are left out, so the rest can prove only a
    /// violation.
    pub(super) ambiguity: Option<String>,
    /// Why some answers were left out, so that no pass is possible.
    pub(super) no_pass_reason: Option<String>,
    /// Whether objects were left out, because their reads are ambiguous.
    pub(super) has_left_out_objects: bool,
    /// The number of transactions that succeeded.
    pub(super) answered: u64,
    /// The number of reads in them.
    pub(super) answered_reads: u64,
}

impl<'h> Transactions<'h> {
    /// Returns the transactions, ordered by invocation.
    pub(super) fn nodes(&self) -> impl Iterator<Item = Node> {
        (0..self.is_included.len() as Node).filter(|node| self.is_included[*node as usize])
    }

    pub(super) fn client(&self, node: Node) -> ClientId {
        self.history.operations[node as usize].client
    }

    #[inline]
    pub(super) fn writer(&self, version: Version) -> Node {
        self.versions[version as usize].by
    }

    /// Returns the index in `objects` of a version's object.
    #[inline]
    pub(super) fn object_index(&self, version: Version) -> u32 {
        self.versions[version as usize].object
    }

    pub(super) fn object_of(&self, version: Version) -> &Object<'h> {
        &self.objects[self.object_index(version) as usize]
    }

    /// Whether a version belongs to a list.
    pub(super) fn is_list(&self, version: Version) -> bool {
        self.object_of(version).is_list
    }

    /// Returns the first version of an object that a transaction wrote.
    pub(super) fn first_write(&self, node: Node, object: u32) -> Option<Version> {
        let mut writes = self.writes.get(node).iter().copied();
        writes.find(|version| self.object_index(*version) == object)
    }

    /// Returns the readers of a version, and then its writer, which may be [`NO_TRANSACTION`].
    pub(super) fn readers_and_writer(&self, version: Version) -> impl Iterator<Item = Node> {
        self.readers.get(version).iter().copied().chain([self.writer(version)])
    }
}

/// The evidence for an anomaly: a cycle, or a single read.
#[derive(Clone, Copy, Debug)]
pub(crate) enum TxnEvidence {
    /// Index of the cycle.
    Cycle(usize),
    /// A read of a value that was never written.
    Phantom { object: u32, value: Value },
    /// A list that holds an element twice.
    Twice { object: u32, value: Value, by: OperationId },
    /// Two reads of a list, neither of which is a prefix of the other.
    Forked { object: u32, other: OperationId, values: [Value; 2] },
    /// A read of a failed transaction's write (G1a).
    Aborted { object: u32, value: Value, by: OperationId },
    /// A read of a value that its writer later replaced in the same transaction (G1b).
    Intermediate { object: u32, value: Value, then: Value, by: OperationId },
    /// A read that contradicts the earlier steps of its own transaction.
    Internal { object: u32, between: [Option<OperationId>; 2], misses_own_write: bool },
    /// Two elements that one transaction appended, read in the opposite order.
    Swapped { object: u32, values: [Value; 2], by: OperationId, read: OperationId },
    /// A read of a value that its own transaction wrote only later.
    Ahead { object: u32, value: Value },
}

/// One read or write within a transaction.
#[derive(Clone, Copy)]
enum MicroOp<'h> {
    Append(Value),
    List(&'h [Value]),
    Write(Value),
    Read(Option<Value>),
}

/// The transaction that wrote a value.
struct Writer {
    by: Node,
    failed: bool,
    /// Whether another transaction wrote the same value.
    is_repeated: bool,
    /// Whether the same transaction wrote the object again; see [`Parser::next_values`].
    is_intermediate: bool,
    version: Option<Version>,
}

/// The effect of the current transaction's steps on one object. It is kept up to date because a
/// transaction can have a million steps.
#[derive(Clone, Copy)]
struct OwnSteps {
    node: Node,
    /// The value that the transaction last read or wrote.
    held: Option<Option<Value>>,
    wrote: Option<Value>,
}

impl OwnSteps {
    const NONE: OwnSteps = OwnSteps { node: NO_TRANSACTION, held: None, wrote: None };

    /// Returns the entry of an object, reset if it belongs to another transaction.
    fn for_node(entry: &mut OwnSteps, node: Node) -> &mut OwnSteps {
        if entry.node != node {
            *entry = OwnSteps { node, ..OwnSteps::NONE };
        }
        entry
    }

    /// Records a write, and returns the one before it.
    fn write(&mut self, value: Value) -> Option<Value> {
        self.held = Some(Some(value));
        self.wrote.replace(value)
    }
}

/// The state while a history is parsed.
#[derive(Default)]
struct Parser<'h> {
    /// The index in `objects` of each key.
    index: FxHashMap<&'h str, u32>,
    objects: Vec<Object<'h>>,
    /// The steps of all operations, each with the index of its object.
    steps: Vec<(u32, MicroOp<'h>)>,
    /// The index in `steps` at which each operation begins.
    starts: Vec<usize>,
    /// For each object, the writer of each value.
    written: Vec<FxHashMap<Value, Writer>>,
    /// For an object and an intermediate value, the next value that its transaction wrote there. Few writes
    /// have one, so it is not a field of each.
    next_values: FxHashMap<(u32, Value), Value>,
    versions: Vec<VersionInfo>,
    is_included: Vec<bool>,
    /// The effect of the current transaction on each object, indexed by object.
    own: Vec<OwnSteps>,
    overwritten: Vec<Overwrite>,
    ambiguity: Option<String>,
    /// Whether two transactions wrote the same value to a register.
    has_repeated: bool,
    /// The objects whose reads are ambiguous: lists to which an element was appended twice, and those that
    /// a transaction may have written without saying which of its branches ran.
    left_out: FxHashSet<u32>,
    no_pass_reason: Option<String>,
    deleted: Vec<&'h Key>,
    answered: u64,
    answered_reads: u64,
}

/// Parses a history into transactions, and returns the anomalies of single reads. Fails if the
/// history has anything but registers and append-only lists.
pub(super) fn parse<'h>(
    history: &'h History,
    budget: Budget<'h>,
) -> Result<(Transactions<'h>, Findings<TxnEvidence>), String> {
    let mut parser = Parser::default();
    for operation in &history.operations {
        parser.record_operation(operation)?;
    }
    // One more entry marks where the steps of the last operation end.
    parser.starts.push(parser.steps.len());

    // Set aside the objects whose reads cannot identify a version.
    let mut findings = Findings::new();
    parser.check_left_out_lists(&mut findings);
    parser.drop_left_out_steps();
    parser.mark_deleted()?;

    // Decide which transactions took effect, and give their writes versions.
    parser.find_longest_reads();
    parser.include_observed_writers();
    let writes = parser.number_versions();
    parser.order_initial_writes_first(count_initial(history));

    let reads = parser.check_reads(history, &mut findings);
    parser.check_append_orders(&writes, &mut findings);

    Ok((parser.finish(history, budget, &reads, &writes), findings))
}

/// Returns the number of operations that set the initial state. They come first in a history.
pub(super) fn count_initial(history: &History) -> Node {
    history.operations.iter().take_while(|op| op.client == ClientId::INITIAL).count() as Node
}

impl<'h> Parser<'h> {
    fn steps_of(&self, node: Node) -> &[(u32, MicroOp<'h>)] {
        &self.steps[self.starts[node as usize]..self.starts[node as usize + 1]]
    }

    /// Builds the transactions, given the versions that each read and wrote.
    fn finish(
        mut self,
        history: &'h History,
        budget: Budget<'h>,
        reads: &[(Node, Version)],
        writes: &[(Node, Version)],
    ) -> Transactions<'h> {
        self.overwritten.sort_unstable();

        // The largest parts of the parser are freed before the rows are built.
        drop(self.steps);
        drop(self.written);

        let count = history.operations.len();
        let readers = reads.iter().map(|(node, version)| (*version, *node));
        Transactions {
            history,
            reads: Rows::from_pairs(count, reads),
            writes: Rows::from_pairs(count, writes),
            readers: Rows::collect(self.versions.len(), readers),
            begins: history.operations.iter().map(begin).collect(),
            ends: history.operations.iter().map(end).collect(),
            schedule: Vec::new(),
            schedule_index: Vec::new(),
            budget,
            dependencies: OnceCell::new(),
            objects: self.objects,
            versions: self.versions,
            is_included: self.is_included,
            overwritten: self.overwritten,
            ambiguity: self.ambiguity,
            no_pass_reason: self.no_pass_reason.or_else(|| history.header.no_pass_reason.clone()),
            has_left_out_objects: !self.left_out.is_empty(),
            answered: self.answered,
            answered_reads: self.answered_reads,
        }
    }
}
