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

use std::cell::OnceCell;

use rustc_hash::{FxHashMap, FxHashSet};

use super::graph::Dependencies;
use crate::checker::search::Budget;
use crate::checker::support::findings::Findings;
use crate::checker::support::rows::Rows;
use crate::checker::support::time::{LogicalTime, begin, end};
use crate::history::{History, Operation, OperationId};
use crate::operation::{ClientId, Condition, Key, Op, Outcome, Reason, Reply, StepReply, Value};
use crate::operation::{Step, Transaction};
use crate::verdict::AnomalyKind;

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
    /// The first longest read of a list, and its reader.
    longest: Option<(Node, &'h [Value])>,
}

impl Object<'_> {
    /// Returns the transaction whose read gives the order of this list.
    pub(super) fn read_by(&self) -> Option<OperationId> {
        self.longest.map(|(by, _)| OperationId(by))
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
    pub(super) done: Vec<Node>,
    pub(super) schedule_index: Vec<u32>,
    pub(super) budget: Budget<'h>,
    /// The dependency graph. Computed on first use, which must follow the schedule.
    pub(super) dependencies: OnceCell<Dependencies>,
    /// (reader, writer, register), sorted: after its own last write of the register, the reader
    /// read a value of the writer.
    pub(super) overwritten: Vec<(Node, Node, u32)>,
    /// Why some reads do not identify their writer. They are left out, so the rest can prove only a
    /// violation.
    pub(super) ambiguity: Option<String>,
    /// Why some answers were left out, so that no pass is possible.
    pub(super) no_pass_reason: Option<String>,
    /// Whether lists were left out, because an element was appended to them twice.
    pub(super) has_repeated_elements: bool,
    /// The number of transactions that succeeded.
    pub(super) answered: u64,
    /// The number of reads in them.
    pub(super) answers: u64,
}

/// The evidence for an anomaly: a cycle, or a single read.
#[derive(Clone, Copy, Debug)]
pub(in crate::checker) enum TxnEvidence {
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
    /// Whether the same transaction wrote the object again; see [`Reader::next_values`].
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
    fn of(entry: &mut OwnSteps, node: Node) -> &mut OwnSteps {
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
struct Reader<'h> {
    index: FxHashMap<&'h str, u32>,
    objects: Vec<Object<'h>>,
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
    overwritten: Vec<(Node, Node, u32)>,
    ambiguity: Option<String>,
    /// Whether two transactions wrote the same value to a register.
    has_repeated: bool,
    /// The lists to which an element was appended twice.
    repeated: FxHashSet<u32>,
    no_pass_reason: Option<String>,
    deleted: Vec<&'h Key>,
}

/// Parses a history into transactions, and returns the anomalies of single reads. Fails if the
/// history has anything but registers and append-only lists.
pub(super) fn read<'h>(
    history: &'h History,
    budget: Budget<'h>,
) -> Result<(Transactions<'h>, Findings<TxnEvidence>), String> {
    let mut reader = Reader::default();
    for operation in &history.operations {
        reader.take(operation)?;
    }
    reader.starts.push(reader.steps.len());
    let mut findings = Findings::new();
    reader.contradictions_of_repeated(&mut findings);
    reader.leave_out_repeated();
    for key in &reader.deleted {
        let Some(object) = reader.index.get(key.as_str()) else { continue };
        let object = &mut reader.objects[*object as usize];
        if object.is_list {
            return Err(format!("{key} is a list that was deleted: undecided"));
        }
        object.is_deleted = true;
        let why = || format!("{key} is a register that was deleted: undecided");
        reader.ambiguity.get_or_insert_with(why);
    }
    reader.find_longest();
    reader.find_effective();
    reader.own.fill(OwnSteps::NONE);
    let writes = reader.number_versions();
    let initial = history.operations.iter().take_while(|op| op.client == ClientId::INITIAL);
    reader.begin_with(initial.count() as Node);
    let mut reads = Vec::new();
    let (mut answered, mut answers) = (0, 0);
    for operation in &history.operations {
        let node = operation.id.0;
        if !reader.is_included[node as usize] {
            continue;
        }
        answered += u64::from(matches!(operation.outcome, Outcome::Ok(_)));
        for at in reader.starts[node as usize]..reader.starts[node as usize + 1] {
            let (object, step) = reader.steps[at];
            let version = match step {
                MicroOp::List(values) => reader.list(operation, at, object, values, &mut findings),
                MicroOp::Read(value) => {
                    reader.register(operation, at, object, value, &mut findings)
                }
                MicroOp::Write(value) => {
                    OwnSteps::of(&mut reader.own[object as usize], node).write(value);
                    continue;
                }
                MicroOp::Append(_) => continue,
            };
            answers += 1;
            reads.extend(version.map(|version| (node, version)));
        }
    }
    reader.own_orders(&writes, &mut findings);
    reader.overwritten.sort_unstable();

    // The largest parts of the reader are freed before the rows are built.
    reader.steps = Vec::new();
    reader.written = Vec::new();

    let has_repeated_elements = !reader.repeated.is_empty();
    let count = history.operations.len();
    let readers = reads.iter().map(|(node, version)| (*version, *node));
    let Reader { objects, versions, is_included, no_pass_reason, overwritten, ambiguity, .. } =
        reader;
    let no_pass_reason = no_pass_reason.or_else(|| history.header.no_pass_reason.clone());
    let transactions = Transactions {
        history,
        reads: Rows::of(count, &reads),
        writes: Rows::of(count, &writes),
        readers: Rows::collect(versions.len(), readers),
        begins: history.operations.iter().map(begin).collect(),
        ends: history.operations.iter().map(end).collect(),
        done: Vec::new(),
        schedule_index: Vec::new(),
        budget,
        dependencies: OnceCell::new(),
        objects,
        versions,
        is_included,
        overwritten,
        ambiguity,
        no_pass_reason,
        has_repeated_elements,
        answered,
        answers,
    };
    Ok((transactions, findings))
}

impl<'h> Reader<'h> {
    /// Records the steps and writes of an operation.
    fn take(&mut self, operation: &'h Operation) -> Result<(), String> {
        let first = self.steps.len();
        self.starts.push(first);
        let is_done = matches!(operation.outcome, Outcome::Ok(_));
        self.is_included.push(false);
        if operation.op.is_local() {
            return Ok(());
        }
        self.steps(&operation.op, &operation.outcome)?;
        let failed = matches!(operation.outcome, Outcome::Fail(_));
        for at in first..self.steps.len() {
            let (object, MicroOp::Append(value) | MicroOp::Write(value)) = self.steps[at] else {
                continue;
            };
            let by = operation.id.0;
            // An earlier write of this transaction to the same object is only an intermediate
            // value.
            let before = OwnSteps::of(&mut self.own[object as usize], by).write(value);
            if let Some(before) = before
                && let Some(writer) = self.written[object as usize].get_mut(&before)
                && writer.by == by
            {
                writer.is_intermediate = true;
                self.next_values.insert((object, before), value);
            }
            let new =
                Writer { by, failed, is_repeated: false, is_intermediate: false, version: None };
            match self.written[object as usize].get_mut(&value) {
                None => {
                    self.written[object as usize].insert(value, new);
                }
                // A read of this value cannot have come from the failed write.
                Some(old) if old.failed => *old = new,
                Some(_) if failed => {}
                Some(_) if self.objects[object as usize].is_list => {
                    // Reads of this list are ambiguous, but other objects are not affected.
                    self.repeated.insert(object);
                    let list = &self.objects[object as usize];
                    let why = format!("{value} was appended to {} twice: undecided", list.key);
                    self.no_pass_reason(why);
                }
                // A transaction that writes an earlier value again installs it after all.
                Some(old) if old.by == by => old.is_intermediate = false,
                Some(old) => (old.is_repeated, self.has_repeated) = (true, true),
            }
        }
        if failed {
            self.steps.truncate(first);
        }
        self.is_included[operation.id.0 as usize] = is_done && self.steps.len() > first;
        Ok(())
    }

    /// Records the steps of an operation. One of unknown outcome is treated as successful.
    fn steps(&mut self, op: &'h Op, outcome: &'h Outcome) -> Result<(), String> {
        let reply = match outcome {
            Outcome::Ok(reply) => Some(reply),
            Outcome::Fail(_) | Outcome::Info(_) => None,
        };
        match (op, reply) {
            (Op::Once { op, .. }, _) => self.steps(op, outcome),
            (Op::Append { key, value }, _) => self.push(key, MicroOp::Append(*value)),
            (Op::ReadList { key, .. }, Some(Reply::Listed(values))) => {
                self.push(key, MicroOp::List(values))
            }
            (Op::Write { key, value }, _) => self.push(key, MicroOp::Write(*value)),
            (Op::Read { key, .. }, Some(Reply::Read(value))) => {
                self.push(key, MicroOp::Read(*value))
            }
            (Op::Read { .. } | Op::ReadList { .. }, _) => Ok(()),
            (Op::CompareAndSet { key, .. }, Some(Reply::Compared { swapped: false, observed })) => {
                self.push(key, MicroOp::Read(*observed))
            }
            (Op::CompareAndSet { key, expect, value }, reply) => {
                let is_silent =
                    matches!(outcome, Outcome::Fail(reason) if &*reason.0 == Reason::MISMATCH);
                if is_silent {
                    self.no_pass_reason(
                        "a compare-and-set failed without saying what it saw".to_string(),
                    );
                }
                let seen = match reply {
                    Some(Reply::Compared { observed, .. }) => observed,
                    _ => expect,
                };
                self.push(key, MicroOp::Read(*seen))?;
                self.push(key, MicroOp::Write(*value))
            }
            (Op::Transaction(transaction), reply) => self.transaction(transaction, reply, outcome),
            (Op::Delete { key }, _) => self.deleted(key, outcome),
            (op, _) => match outcome {
                Outcome::Fail(_) => Ok(()),
                _ => Err(format!("\"{op}\" is neither a read nor a write of a register or a list")),
            },
        }
    }

    fn transaction(
        &mut self,
        transaction: &'h Transaction,
        reply: Option<&'h Reply>,
        outcome: &Outcome,
    ) -> Result<(), String> {
        let (succeeded, results) = match reply {
            Some(Reply::Transacted { succeeded, results }) => (*succeeded, results.as_slice()),
            _ => (true, [].as_slice()),
        };
        if succeeded {
            for Condition(key, value) in &transaction.conditions {
                self.push(key, MicroOp::Read(*value))?;
            }
        } else {
            self.no_pass_reason(
                "a transaction did not say which of its conditions was false".to_string(),
            );
        }
        for (at, step) in transaction.side(succeeded).iter().enumerate() {
            match (step, results.get(at)) {
                (Step::Append(key, value), _) => self.push(key, MicroOp::Append(*value))?,
                (Step::Write(key, value), _) => self.push(key, MicroOp::Write(*value))?,
                (Step::ReadList(key), Some(StepReply::Listed(values))) => {
                    self.push(key, MicroOp::List(values))?;
                }
                (Step::Read(key), Some(StepReply::Read(value))) => {
                    self.push(key, MicroOp::Read(*value))?;
                }
                (Step::Read(_) | Step::ReadList(_), _) => {}
                (Step::Delete(key), _) => self.deleted(key, outcome)?,
                (Step::Increment(..), _) => {
                    if !matches!(outcome, Outcome::Fail(_)) {
                        let why = "is neither a read nor a write of a register or a list";
                        return Err(format!("\"{step}\" {why}"));
                    }
                }
            }
        }
        Ok(())
    }

    /// Records a delete, after which a read of an absent key is ambiguous.
    fn deleted(&mut self, key: &'h Key, outcome: &Outcome) -> Result<(), String> {
        if !matches!(outcome, Outcome::Fail(_)) {
            self.deleted.push(key);
        }
        Ok(())
    }

    fn no_pass_reason(&mut self, why: String) {
        self.no_pass_reason.get_or_insert(why);
    }

    fn push(&mut self, key: &'h Key, step: MicroOp<'h>) -> Result<(), String> {
        let is_list = matches!(step, MicroOp::Append(_) | MicroOp::List(_));
        let object = *self.index.entry(key.as_str()).or_insert_with(|| {
            let object = self.objects.len() as u32;
            self.versions.push(VersionInfo { object, by: NO_TRANSACTION, value: None });
            self.written.push(FxHashMap::default());
            self.own.push(OwnSteps::NONE);
            self.objects.push(Object {
                key,
                order: vec![object],
                known: 1,
                is_incompatible: false,
                has_aborted: false,
                is_list,
                is_deleted: false,
                longest: None,
            });
            object
        });
        if self.objects[object as usize].is_list != is_list {
            return Err(format!("{key} is used as a register and as a list"));
        }
        self.steps.push((object, step));
        Ok(())
    }

    /// Finds internal inconsistencies in the lists with repeated elements.
    fn contradictions_of_repeated(&self, findings: &mut Findings<TxnEvidence>) {
        if self.repeated.is_empty() {
            return;
        }
        for node in 0..self.is_included.len() {
            let own = &self.steps[self.starts[node]..self.starts[node + 1]];
            for (at, (object, step)) in own.iter().enumerate() {
                let MicroOp::List(values) = step else { continue };
                let before = &own[..at];
                let is_first = before.iter().all(|(other, _)| other != object);
                if !is_first
                    && self.repeated.contains(object)
                    && reads::difference(before, *object, values).is_some()
                {
                    let (object, between) = (*object, [None, None]);
                    let proof = TxnEvidence::Internal { object, between, misses_own_write: false };
                    let culprit = OperationId(node as u32);
                    findings.push(reads::found(AnomalyKind::Internal, culprit, 1, proof));
                }
            }
        }
    }

    /// Drops the lists to which an element was appended twice, because their reads are ambiguous.
    fn leave_out_repeated(&mut self) {
        if self.repeated.is_empty() {
            return;
        }
        let steps = std::mem::take(&mut self.steps);
        for node in 0..self.is_included.len() {
            let own = &steps[self.starts[node]..self.starts[node + 1]];
            self.starts[node] = self.steps.len();
            self.steps.extend(own.iter().filter(|(object, _)| !self.repeated.contains(object)));
            self.is_included[node] &= self.steps.len() > self.starts[node];
        }
        *self.starts.last_mut().expect("the end of the last operation") = self.steps.len();
    }

    fn of(&self, node: Node) -> &[(u32, MicroOp<'h>)] {
        &self.steps[self.starts[node as usize]..self.starts[node as usize + 1]]
    }

    fn find_longest(&mut self) {
        for node in 0..self.is_included.len() {
            if !self.is_included[node] {
                continue;
            }
            for (object, step) in &self.steps[self.starts[node]..self.starts[node + 1]] {
                let MicroOp::List(values) = step else { continue };
                let longest = &mut self.objects[*object as usize].longest;
                if longest.is_none_or(|(_, other)| other.len() < values.len()) {
                    *longest = Some((node as Node, values));
                }
            }
        }
    }

    /// Includes the transactions of unknown outcome whose writes were read.
    fn find_effective(&mut self) {
        // Most histories have nothing to find, and looking up every read takes long.
        let is_unknown = |node: usize| !self.is_included[node] && !self.of(node as Node).is_empty();
        if !self.has_repeated && !(0..self.is_included.len()).any(is_unknown) {
            return;
        }
        let mut seen: Vec<(u32, Value)> = Vec::new();
        for (object, longest) in
            self.objects.iter().zip(0..).map(|(object, at)| (at, object.longest))
        {
            let (_, values) = longest.unwrap_or((NO_TRANSACTION, &[]));
            seen.extend(values.iter().map(|value| (object, *value)));
        }
        for node in 0..self.is_included.len() {
            if self.is_included[node] {
                self.saw(node as Node, &mut seen);
            }
        }
        while let Some((object, value)) = seen.pop() {
            let Some(writer) = self.written[object as usize].get(&value) else { continue };
            if writer.is_repeated {
                let key = self.objects[object as usize].key;
                self.ambiguity.get_or_insert_with(|| {
                    format!(
                        "several operations wrote {key}={value}, so it is not known which of them a \
                         read saw"
                    )
                });
                continue;
            }
            let by = writer.by;
            if !writer.failed && !std::mem::replace(&mut self.is_included[by as usize], true) {
                self.saw(by, &mut seen);
            }
        }
    }

    /// Collects the values that a transaction read, except those in the longest read of a list.
    fn saw(&self, node: Node, seen: &mut Vec<(u32, Value)>) {
        for (object, step) in self.of(node) {
            match step {
                MicroOp::Read(Some(value)) => seen.push((*object, *value)),
                MicroOp::List(values) if !self.is_prefix(*object, values) => {
                    seen.extend(values.iter().map(|value| (*object, *value)));
                }
                _ => {}
            }
        }
    }

    /// Returns the elements of a read that did not come from a failed transaction.
    fn committed<'v>(&self, object: u32, values: &'v [Value]) -> impl Iterator<Item = &'v Value> {
        let written = &self.written[object as usize];
        values.iter().filter(|value| !written.get(value).is_some_and(|writer| writer.failed))
    }

    fn is_prefix(&self, object: u32, values: &[Value]) -> bool {
        self.objects[object as usize].longest.is_some_and(|(_, all)| all.starts_with(values))
    }

    /// Assigns a version to each installed value, and returns the writes of each transaction in
    /// step order.
    fn number_versions(&mut self) -> Vec<(Node, Version)> {
        let mut number = |object: &mut Object<'_>, writer: &mut Writer, value: Value| {
            let version = self.versions.len() as Version;
            let at = self.versions[object.order[0] as usize].object;
            self.versions.push(VersionInfo { object: at, by: writer.by, value: Some(value) });
            writer.version = Some(version);
            object.order.push(version);
            version
        };
        for (index, object) in (0..).zip(&mut self.objects) {
            let Some((_, values)) = object.longest else { continue };
            for value in values {
                match self.written[index as usize].get_mut(value) {
                    Some(writer) if !writer.failed && writer.version.is_none() => {
                        number(object, writer, *value);
                    }
                    Some(writer) if writer.failed => {}
                    // The element was never written, or occurs twice.
                    _ => object.is_incompatible = true,
                }
            }
            object.known = object.order.len();
        }
        let mut writes = Vec::new();
        for node in 0..self.is_included.len() {
            if !self.is_included[node] {
                continue;
            }
            let steps = &self.steps[self.starts[node]..self.starts[node + 1]];
            for (at, (object, step)) in steps.iter().enumerate() {
                let (value, is_left) = match step {
                    MicroOp::Append(value) => (*value, true),
                    MicroOp::Write(value) => (*value, false),
                    _ => continue,
                };
                let writer = self.written[*object as usize].get_mut(&value);
                let writer = writer.expect("every write has been taken in");
                let entry = &mut self.objects[*object as usize];
                let by = node as Node;
                let version = if writer.by != by {
                    // Another transaction wrote the same value before.
                    let is_write = |(other, step): &(u32, MicroOp<'_>)| {
                        other == object && matches!(step, MicroOp::Write(_))
                    };
                    let mut own = Writer { by, version: None, ..*writer };
                    (!steps[at + 1..].iter().any(is_write)).then(|| number(entry, &mut own, value))
                } else if writer.version.is_none() && (is_left || !writer.is_intermediate) {
                    Some(number(entry, writer, value))
                } else {
                    writer.version.filter(|_| is_left)
                };
                writes.extend(version.map(|version| (by, version)));
            }
        }
        writes
    }

    /// Orders the writes of the first `count` transactions, the initial state, before all others.
    fn begin_with(&mut self, count: Node) {
        for object in self.objects.iter_mut().filter(|object| !object.is_list) {
            let is_initial = |version: &Version| self.versions[*version as usize].by < count;
            if object.order.get(1).is_some_and(is_initial) {
                object.known = 2;
            }
        }
    }
}
