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
//! A list's longest read gives its version order. A register's version order is not recorded, so
//! [`super::schedule`] guesses it and [`super::orders`] searches for it.
//!
//! Parsing also finds the anomalies that need no order: reads that return values that were never
//! written, aborted and intermediate reads, and internal inconsistencies.

mod reads;
mod steps;
mod versions;

use std::cell::OnceCell;

use rustc_hash::{FxHashMap, FxHashSet};
use splitbrain_history::operation::{ClientId, Key, Value};
use splitbrain_history::{History, OperationId};

use super::graph::Dependencies;
use crate::search::Budget;
use crate::support::Undecidable;
use crate::support::findings::Findings;
use crate::support::rows::Rows;
use crate::support::time::{LogicalTime, begin, end};

/// A transaction, identified by its operation's index.
pub(super) type Node = u32;

/// A version's index among all objects' versions.
pub(super) type Version = u32;

/// Stands in for the writer of an initial version, which no transaction wrote.
pub(super) const NO_TRANSACTION: Node = Node::MAX;

/// A version and its writer.
#[derive(Clone, Copy, Debug)]
pub(super) struct VersionInfo {
    /// The object's index.
    pub(super) object: u32,
    pub(super) by: Node,
    /// The register's value, or the list's last element.
    pub(super) value: Option<Value>,
}

/// A version, and a transaction that read it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct VersionRead {
    pub(super) version: Version,
    pub(super) reader: Node,
}

/// Records that `reader` read a value from `writer` after its own last write to the register
/// `object`.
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
    /// The object's versions: first those with a known order, then the rest in the order the
    /// schedule wrote them.
    pub(super) order: Vec<Version>,
    /// How many versions at the start of `order` are certain.
    pub(super) known: usize,
    /// Whether the object's reads have incompatible orders. If so, it yields no dependencies.
    pub(super) is_incompatible: bool,
    /// Whether a read contains elements from failed transactions, which are not versions.
    pub(super) has_aborted: bool,
    pub(super) is_list: bool,
    /// Whether the object was deleted. If so, a read that finds it absent identifies no version.
    is_deleted: bool,
    longest: Option<LongestRead<'h>>,
}

/// A list's longest read, or the first one if there is a tie.
#[derive(Clone, Copy)]
struct LongestRead<'h> {
    reader: Node,
    values: &'h [Value],
}

impl Object<'_> {
    /// Returns the transaction whose read gives this list's order.
    pub(super) fn read_by(&self) -> Option<OperationId> {
        self.longest.map(|longest| OperationId(longest.reader))
    }

    /// Whether a read has elements that are not in `order` at that position.
    pub(super) fn has_invalid_read(&self) -> bool {
        self.is_incompatible || self.has_aborted
    }
}

/// A history's committed transactions, including transactions with unknown outcomes whose writes
/// were read.
pub(super) struct Transactions<'h> {
    pub(super) history: &'h History,
    pub(super) objects: Vec<Object<'h>>,
    pub(super) versions: Vec<VersionInfo>,
    /// The versions that each transaction read from other transactions.
    pub(super) reads: Rows<Version>,
    pub(super) writes: Rows<Version>,
    /// Each version's readers.
    pub(super) readers: Rows<Node>,
    /// For each operation, whether we include it as a transaction.
    pub(super) is_included: Vec<bool>,
    pub(super) begins: Vec<LogicalTime>,
    pub(super) ends: Vec<LogicalTime>,
    /// The trial schedule from [`super::schedule`]. `schedule_index` holds each transaction's index
    /// in it.
    pub(super) schedule: Vec<Node>,
    pub(super) schedule_index: Vec<u32>,
    pub(super) budget: Budget<'h>,
    /// The dependency graph. It is computed on first use, which must come after scheduling.
    pub(super) dependencies: OnceCell<Dependencies>,
    /// The writes that their own transaction saw overwritten, sorted.
    pub(super) overwritten: Vec<Overwrite>,
    /// Why some reads do not identify their writer. We leave those reads out, so the rest can only
    /// prove a violation.
    pub(super) ambiguity: Option<String>,
    /// Why we left out some responses, which rules out a pass.
    pub(super) no_pass_reason: Option<String>,
    /// Whether we left out any objects because their reads are ambiguous.
    pub(super) has_left_out_objects: bool,
    /// The number of transactions that succeeded.
    pub(super) answered: u64,
    /// The number of reads in the transactions that succeeded.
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

    /// Returns the first version that a transaction wrote to an object.
    pub(super) fn first_write(&self, node: Node, object: u32) -> Option<Version> {
        let mut writes = self.writes.get(node).iter().copied();
        writes.find(|version| self.object_index(*version) == object)
    }

    /// Returns a version's readers, followed by its writer, which may be [`NO_TRANSACTION`].
    pub(super) fn readers_and_writer(&self, version: Version) -> impl Iterator<Item = Node> {
        self.readers.get(version).iter().copied().chain([self.writer(version)])
    }
}

/// The evidence for an anomaly: a cycle, or a single read.
#[derive(Clone, Copy, Debug)]
pub(crate) enum TxnEvidence {
    /// The cycle's index.
    Cycle(usize),
    /// A read returned a value that was never written.
    Phantom { object: u32, value: Value },
    /// A list that holds an element twice.
    Twice { object: u32, value: Value, by: OperationId },
    /// Two reads of one list, where neither is a prefix of the other.
    Forked { object: u32, other: OperationId, values: [Value; 2] },
    /// A read saw a failed transaction's write (G1a).
    Aborted { object: u32, value: Value, by: OperationId },
    /// A read saw a value that its writer later replaced in the same transaction (G1b).
    Intermediate { object: u32, value: Value, then: Value, by: OperationId },
    /// A read contradicts earlier steps in its own transaction.
    Internal { object: u32, between: [Option<OperationId>; 2], misses_own_write: bool },
    /// Two elements that one transaction appended, read in the opposite order.
    Swapped { object: u32, values: [Value; 2], by: OperationId, read: OperationId },
    /// A read saw a value that its own transaction only wrote later.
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

/// What the current transaction's steps did to one object. We update this as we go, because a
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

    /// Returns an object's entry, resetting it first if it belongs to another transaction.
    fn for_node(entry: &mut OwnSteps, node: Node) -> &mut OwnSteps {
        if entry.node != node {
            *entry = OwnSteps { node, ..OwnSteps::NONE };
        }
        entry
    }

    /// Records a write, and returns the previous write.
    fn write(&mut self, value: Value) -> Option<Value> {
        self.held = Some(Some(value));
        self.wrote.replace(value)
    }
}

/// The state that we need while parsing a history.
#[derive(Default)]
struct Parser<'h> {
    /// Each key's index in `objects`.
    index: FxHashMap<&'h str, u32>,
    objects: Vec<Object<'h>>,
    /// All operations' steps, each with its object's index.
    steps: Vec<(u32, MicroOp<'h>)>,
    /// The index in `steps` at which each operation begins.
    starts: Vec<usize>,
    /// For each object, who wrote each value.
    written: Vec<FxHashMap<Value, Writer>>,
    /// For an object and an intermediate value, the next value that the same transaction wrote
    /// there. Few writes have one, so we don't store it with every write.
    next_values: FxHashMap<(u32, Value), Value>,
    versions: Vec<VersionInfo>,
    is_included: Vec<bool>,
    /// What the current transaction did to each object, indexed by object.
    own: Vec<OwnSteps>,
    overwritten: Vec<Overwrite>,
    ambiguity: Option<String>,
    /// Whether two transactions wrote the same value to a register.
    has_repeated: bool,
    /// The objects whose reads are ambiguous: lists that had the same element appended twice, and
    /// objects that a transaction may have written without saying which branch it ran.
    left_out: FxHashSet<u32>,
    no_pass_reason: Option<String>,
    deleted: Vec<&'h Key>,
    answered: u64,
    answered_reads: u64,
}

/// Parses a history into transactions, and returns the single-read anomalies. Fails if the history
/// has anything other than registers and append-only lists.
pub(super) fn parse<'h>(
    history: &'h History,
    budget: Budget<'h>,
) -> Result<(Transactions<'h>, Findings<TxnEvidence>), Undecidable> {
    let mut parser = Parser::default();
    for operation in &history.operations {
        parser.record_operation(operation)?;
    }
    // An extra entry marks where the last operation's steps end.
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

        // Free the parser's largest parts before building the rows.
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
