//! What each transaction read and wrote, as versions of objects (A. Adya, "Weak Consistency", 1999).
//!
//! A register has a version for each value that a transaction left in it, a list one for each element.
//! Values are unique, so whoever read one names its writer:
//!
//! ```text
//!   T1 appended 7 to x, T2 appended 3, T3 read x=[7 3]      versions of x: [] 7 3     T3 read "3"
//!   T1 wrote y=1, T2 wrote y=2, T3 read y=1                 versions of y: absent {1 2}
//! ```
//!
//! The longest read of a list has its versions in their order. The order of a register's versions
//! is not written anywhere: [`super::schedule`] guesses it and [`super::orders`] finds out.
//!
//! On the way it finds what single reads show, whatever the order: values from nowhere, of failed
//! and of unfinished transactions, and answers that contradict the transaction's own steps.

mod reads;

use std::cell::OnceCell;

use rustc_hash::{FxHashMap, FxHashSet};

use super::graph::Dependencies;
use crate::checker::support::findings::Findings;
use crate::checker::support::rows::Rows;
use crate::checker::support::time::{LogicalTime, begin, end};
use crate::history::{History, Operation, OperationId};
use crate::operation::{ClientId, Condition, Key, Op, Outcome, Reason, Reply, StepReply, Value};
use crate::operation::{Step as Asked, Transaction};
use crate::verdict::AnomalyKind;

/// A transaction: the index of its operation.
pub(super) type Node = u32;

/// Index of a version of any object. The first ones are what the objects held at first.
pub(super) type Version = u32;

/// The writer of what was there at first.
pub(super) const NO_TRANSACTION: Node = Node::MAX;

/// A version and its writer.
#[derive(Clone, Copy, Debug)]
pub(super) struct Written {
    /// Index of the object.
    pub(super) object: u32,
    pub(super) by: Node,
    /// What the register held, or the last element of the list.
    pub(super) value: Option<Value>,
}

/// A register or a list.
#[derive(Clone)]
pub(super) struct Object<'h> {
    pub(super) key: &'h Key,
    /// Its versions, in the order that is taken for theirs.
    pub(super) order: Vec<Version>,
    /// So many of them are known to stand in this order, and before all others.
    pub(super) known: usize,
    /// Whether its reads have no order in common, so that it says nothing of what came before what.
    pub(super) is_torn: bool,
    /// Whether a read of it has elements of failed transactions. They are no versions.
    pub(super) has_aborted: bool,
    pub(super) is_list: bool,
    /// Whether it was deleted, so that a read which finds it absent names no version.
    is_deleted: bool,
    /// The longest read of a list, of several the first, and who read it.
    longest: Option<(Node, &'h [Value])>,
}

impl Object<'_> {
    /// Who read the order of a list.
    pub(super) fn read_by(&self) -> Option<OperationId> {
        self.longest.map(|(by, _)| OperationId(by))
    }
}

/// The transactions of a history: those that were done, and those of unknown outcome of which
/// somebody saw something.
pub(super) struct Transactions<'h> {
    pub(super) history: &'h History,
    pub(super) objects: Vec<Object<'h>>,
    pub(super) versions: Vec<Written>,
    /// What each transaction read that was not its own.
    pub(super) reads: Rows<Version>,
    pub(super) writes: Rows<Version>,
    /// Who read each version.
    pub(super) readers: Rows<Node>,
    /// Whether an operation is one of the transactions.
    pub(super) takes_part: Vec<bool>,
    pub(super) begins: Vec<LogicalTime>,
    pub(super) ends: Vec<LogicalTime>,
    /// The order in which [`super::schedule`] did them, and when it did each.
    pub(super) done: Vec<Node>,
    pub(super) done_at: Vec<u32>,
    /// Objects whose versions may stand in another order than that.
    pub(super) turned: Vec<u32>,
    /// How many dependencies begin to lead back over each place of that order, or cease to, once somebody has
    /// asked.
    pub(super) back: OnceCell<Vec<i32>>,
    /// What further searches for orders of the versions may cost.
    pub(super) nodes_left: usize,
    /// Whether a level may stay undecided without any search.
    pub(super) is_hurried: bool,
    /// Who may be part of a cycle, once somebody has asked, and until the order of versions changes.
    pub(super) dependencies: OnceCell<Dependencies>,
    /// A transaction, another one and a register: after its last write of the register, the first one
    /// read a value of the second. Sorted.
    pub(super) overwritten: Vec<(Node, Node, u32)>,
    /// Why some reads name no writer. They are left out, so only a violation can be proven from the rest.
    pub(super) ambiguity: Option<String>,
    /// Why some answers were left out, so that no order is a proof.
    pub(super) doubt: Option<String>,
    /// How many were answered.
    pub(super) answered: u64,
    /// How many answers say what an object held.
    pub(super) answers: u64,
}

/// What single reads show.
#[derive(Clone, Copy, Debug)]
pub(in crate::checker) enum Proof {
    /// Index of the cycle.
    Cycle(usize),
    /// A read of what nobody wrote.
    Phantom { object: u32, value: Value },
    /// A list that holds an element twice.
    Twice { object: u32, value: Value, by: OperationId },
    /// Two reads of a list that go on differently.
    Forked { object: u32, other: OperationId, values: [Value; 2] },
    /// A read of what failed.
    Aborted { object: u32, value: Value, by: OperationId },
    /// A read of what its writer had not finished.
    Intermediate { object: u32, value: Value, then: Value, by: OperationId },
    /// A read that contradicts what its own transaction saw or did before.
    Internal { object: u32, between: [Option<OperationId>; 2], misses_own_write: bool },
    /// Two elements of one transaction, against the order of its steps.
    Swapped { object: u32, values: [Value; 2], by: OperationId, read: OperationId },
    /// A read of what its own transaction wrote only after it.
    Ahead { object: u32, value: Value },
}

/// One step of a transaction, as far as it is known to have been done.
#[derive(Clone, Copy)]
enum Step<'h> {
    Append(Value),
    List(&'h [Value]),
    Write(Value),
    Read(Option<Value>),
}

/// Who wrote a value.
struct Writer {
    by: Node,
    failed: bool,
    /// Whether another one wrote the same value.
    is_repeated: bool,
    /// What the same transaction wrote next to the same object.
    then: Option<Value>,
    version: Option<Version>,
}

/// What the steps so far of one transaction did to one object. A transaction can have a million steps, so
/// they are not searched.
#[derive(Clone, Copy)]
struct OwnSteps {
    node: Node,
    /// What it last read or wrote.
    held: Option<Option<Value>>,
    wrote: Option<Value>,
}

impl OwnSteps {
    const NONE: OwnSteps = OwnSteps { node: NO_TRANSACTION, held: None, wrote: None };

    /// The entry of an object, emptied if it is of another transaction.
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

/// What is known while a history is read.
#[derive(Default)]
struct Reader<'h> {
    index: FxHashMap<&'h str, u32>,
    objects: Vec<Object<'h>>,
    steps: Vec<(u32, Step<'h>)>,
    /// Where the steps of each operation begin.
    starts: Vec<usize>,
    /// Of each object, by value: those of one object are used together.
    written: Vec<FxHashMap<Value, Writer>>,
    versions: Vec<Written>,
    takes_part: Vec<bool>,
    /// By object.
    own: Vec<OwnSteps>,
    overwritten: Vec<(Node, Node, u32)>,
    ambiguity: Option<String>,
    /// Whether two transactions wrote the same value to a register.
    has_repeated: bool,
    /// The lists to which an element was appended twice.
    repeated: FxHashSet<u32>,
    doubt: Option<String>,
    deleted: Vec<&'h Key>,
}

/// Reads a history. The findings are of single reads.
///
/// # Errors
///
/// Why the history is not one of registers and of lists that only grow.
pub(super) fn read(history: &History) -> Result<(Transactions<'_>, Findings<Proof>), String> {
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
    let initial = history.operations.iter().take_while(|it| it.client == ClientId::INITIAL);
    reader.begin_with(initial.count() as Node);
    let mut reads = Vec::new();
    let (mut answered, mut answers) = (0, 0);
    for operation in &history.operations {
        let node = operation.id.0;
        if !reader.takes_part[node as usize] {
            continue;
        }
        answered += u64::from(matches!(operation.outcome, Outcome::Ok(_)));
        for at in reader.starts[node as usize]..reader.starts[node as usize + 1] {
            let (object, step) = reader.steps[at];
            let version = match step {
                Step::List(values) => reader.list(operation, at, object, values, &mut findings),
                Step::Read(value) => reader.register(operation, at, object, value, &mut findings),
                Step::Write(value) => {
                    OwnSteps::of(&mut reader.own[object as usize], node).write(value);
                    continue;
                }
                Step::Append(_) => continue,
            };
            answers += 1;
            reads.extend(version.map(|version| (node, version)));
        }
    }
    reader.own_orders(&writes, &mut findings);
    reader.overwritten.sort_unstable();
    let count = history.operations.len();
    let readers = reads.iter().map(|(node, version)| (*version, *node));
    let Reader { objects, versions, takes_part, doubt, overwritten, ambiguity, .. } = reader;
    let doubt = doubt.or_else(|| history.header.no_pass_reason.clone());
    let transactions = Transactions {
        history,
        reads: Rows::of(count, &reads),
        writes: Rows::of(count, &writes),
        readers: Rows::collect(versions.len(), readers),
        begins: history.operations.iter().map(begin).collect(),
        ends: history.operations.iter().map(end).collect(),
        done: Vec::new(),
        done_at: Vec::new(),
        turned: Vec::new(),
        back: OnceCell::new(),
        nodes_left: super::orders::NODES_IN_ALL,
        is_hurried: false,
        dependencies: OnceCell::new(),
        objects,
        versions,
        takes_part,
        overwritten,
        ambiguity,
        doubt,
        answered,
        answers,
    };
    Ok((transactions, findings))
}

impl<'h> Reader<'h> {
    /// Takes in the steps of an operation and what it wrote.
    fn take(&mut self, operation: &'h Operation) -> Result<(), String> {
        let first = self.steps.len();
        self.starts.push(first);
        let is_done = matches!(operation.outcome, Outcome::Ok(_));
        self.takes_part.push(false);
        if operation.op.is_local() {
            return Ok(());
        }
        self.steps(&operation.op, &operation.outcome)?;
        let failed = matches!(operation.outcome, Outcome::Fail(_));
        for at in first..self.steps.len() {
            let (object, Step::Append(value) | Step::Write(value)) = self.steps[at] else {
                continue;
            };
            let by = operation.id.0;
            // What the transaction wrote before it to the same object was never left there.
            let before = OwnSteps::of(&mut self.own[object as usize], by).write(value);
            if let Some(before) = before
                && let Some(writer) = self.written[object as usize].get_mut(&before)
                && writer.by == by
            {
                writer.then = Some(value);
            }
            let new = Writer { by, failed, is_repeated: false, then: None, version: None };
            match self.written[object as usize].get_mut(&value) {
                None => {
                    self.written[object as usize].insert(value, new);
                }
                // A failed write left nothing that another one could be taken for.
                Some(old) if old.failed => *old = new,
                Some(_) if failed => {}
                Some(_) if self.objects[object as usize].is_list => {
                    // Nobody knows which of them a read saw, but of other objects that says nothing.
                    self.repeated.insert(object);
                    let it = &self.objects[object as usize];
                    let why = format!("{value} was appended to {} twice: undecided", it.key);
                    self.doubt(why);
                }
                // What one transaction wrote twice is left there after all.
                Some(old) if old.by == by => old.then = None,
                Some(old) => (old.is_repeated, self.has_repeated) = (true, true),
            }
        }
        if failed {
            self.steps.truncate(first);
        }
        self.takes_part[operation.id.0 as usize] = is_done && self.steps.len() > first;
        Ok(())
    }

    /// The steps of an operation that was done, or of one that may have been as if it was.
    fn steps(&mut self, op: &'h Op, outcome: &'h Outcome) -> Result<(), String> {
        let reply = match outcome {
            Outcome::Ok(reply) => Some(reply),
            Outcome::Fail(_) | Outcome::Info(_) => None,
        };
        match (op, reply) {
            (Op::Once { op, .. }, _) => self.steps(op, outcome),
            (Op::Append { key, value }, _) => self.push(key, Step::Append(*value)),
            (Op::ReadList { key, .. }, Some(Reply::Listed(values))) => {
                self.push(key, Step::List(values))
            }
            (Op::Write { key, value }, _) => self.push(key, Step::Write(*value)),
            (Op::Read { key, .. }, Some(Reply::Read(value))) => self.push(key, Step::Read(*value)),
            (Op::Read { .. } | Op::ReadList { .. }, _) => Ok(()),
            (Op::CompareAndSet { key, .. }, Some(Reply::Compared { swapped: false, observed })) => {
                self.push(key, Step::Read(*observed))
            }
            (Op::CompareAndSet { key, expect, value }, reply) => {
                let is_silent =
                    matches!(outcome, Outcome::Fail(reason) if &*reason.0 == Reason::MISMATCH);
                if is_silent {
                    self.doubt("a compare-and-set failed without saying what it saw".to_string());
                }
                let seen = match reply {
                    Some(Reply::Compared { observed, .. }) => observed,
                    _ => expect,
                };
                self.push(key, Step::Read(*seen))?;
                self.push(key, Step::Write(*value))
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
                self.push(key, Step::Read(*value))?;
            }
        } else {
            self.doubt("a transaction did not say which of its conditions was false".to_string());
        }
        for (at, step) in transaction.side(succeeded).iter().enumerate() {
            match (step, results.get(at)) {
                (Asked::Append(key, value), _) => self.push(key, Step::Append(*value))?,
                (Asked::Write(key, value), _) => self.push(key, Step::Write(*value))?,
                (Asked::ReadList(key), Some(StepReply::Listed(values))) => {
                    self.push(key, Step::List(values))?;
                }
                (Asked::Read(key), Some(StepReply::Read(value))) => {
                    self.push(key, Step::Read(*value))?;
                }
                (Asked::Read(_) | Asked::ReadList(_), _) => {}
                (Asked::Delete(key), _) => self.deleted(key, outcome)?,
                (Asked::Increment(..), _) => {
                    if !matches!(outcome, Outcome::Fail(_)) {
                        let why = "is neither a read nor a write of a register or a list";
                        return Err(format!("\"{step}\" {why}"));
                    }
                }
            }
        }
        Ok(())
    }

    /// Whoever finds a key absent that was deleted does not say since when.
    fn deleted(&mut self, key: &'h Key, outcome: &Outcome) -> Result<(), String> {
        if !matches!(outcome, Outcome::Fail(_)) {
            self.deleted.push(key);
        }
        Ok(())
    }

    fn doubt(&mut self, why: String) {
        self.doubt.get_or_insert(why);
    }

    fn push(&mut self, key: &'h Key, step: Step<'h>) -> Result<(), String> {
        let is_list = matches!(step, Step::Append(_) | Step::List(_));
        let object = *self.index.entry(key.as_str()).or_insert_with(|| {
            let object = self.objects.len() as u32;
            self.versions.push(Written { object, by: NO_TRANSACTION, value: None });
            self.written.push(FxHashMap::default());
            self.own.push(OwnSteps::NONE);
            self.objects.push(Object {
                key,
                order: vec![object],
                known: 1,
                is_torn: false,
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

    /// Finds reads of them that contradict their own transaction, whoever appended what.
    fn contradictions_of_repeated(&self, findings: &mut Findings<Proof>) {
        if self.repeated.is_empty() {
            return;
        }
        for node in 0..self.takes_part.len() {
            let own = &self.steps[self.starts[node]..self.starts[node + 1]];
            for (at, (object, step)) in own.iter().enumerate() {
                let Step::List(values) = step else { continue };
                let before = &own[..at];
                let is_first = before.iter().all(|(other, _)| other != object);
                if !is_first
                    && self.repeated.contains(object)
                    && reads::difference(before, *object, values).is_some()
                {
                    let (object, between) = (*object, [None, None]);
                    let proof = Proof::Internal { object, between, misses_own_write: false };
                    let culprit = OperationId(node as u32);
                    findings.push(reads::found(AnomalyKind::Internal, culprit, 1, proof));
                }
            }
        }
    }

    /// Forgets the lists to which an element was appended twice: nobody knows which of them a read saw.
    fn leave_out_repeated(&mut self) {
        if self.repeated.is_empty() {
            return;
        }
        let steps = std::mem::take(&mut self.steps);
        for node in 0..self.takes_part.len() {
            let own = &steps[self.starts[node]..self.starts[node + 1]];
            self.starts[node] = self.steps.len();
            self.steps.extend(own.iter().filter(|(object, _)| !self.repeated.contains(object)));
            self.takes_part[node] &= self.steps.len() > self.starts[node];
        }
        *self.starts.last_mut().expect("the end of the last operation") = self.steps.len();
    }

    fn of(&self, node: Node) -> &[(u32, Step<'h>)] {
        &self.steps[self.starts[node as usize]..self.starts[node as usize + 1]]
    }

    fn find_longest(&mut self) {
        for node in 0..self.takes_part.len() {
            if !self.takes_part[node] {
                continue;
            }
            for (object, step) in &self.steps[self.starts[node]..self.starts[node + 1]] {
                let Step::List(values) = step else { continue };
                let longest = &mut self.objects[*object as usize].longest;
                if longest.is_none_or(|(_, other)| other.len() < values.len()) {
                    *longest = Some((node as Node, values));
                }
            }
        }
    }

    /// Lets those of unknown outcome take part of which somebody saw something.
    fn find_effective(&mut self) {
        // Most histories have nothing to find, and looking up every read takes long.
        let is_unknown = |node: usize| !self.takes_part[node] && !self.of(node as Node).is_empty();
        if !self.has_repeated && !(0..self.takes_part.len()).any(is_unknown) {
            return;
        }
        let mut seen: Vec<(u32, Value)> = Vec::new();
        for (object, longest) in self.objects.iter().zip(0..).map(|(it, at)| (at, it.longest)) {
            let (_, values) = longest.unwrap_or((NO_TRANSACTION, &[]));
            seen.extend(values.iter().map(|value| (object, *value)));
        }
        for node in 0..self.takes_part.len() {
            if self.takes_part[node] {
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
            if !writer.failed && !std::mem::replace(&mut self.takes_part[by as usize], true) {
                self.saw(by, &mut seen);
            }
        }
    }

    /// What a transaction saw that is not in the longest read of a list.
    fn saw(&self, node: Node, seen: &mut Vec<(u32, Value)>) {
        for (object, step) in self.of(node) {
            match step {
                Step::Read(Some(value)) => seen.push((*object, *value)),
                Step::List(values) if !self.is_prefix(*object, values) => {
                    seen.extend(values.iter().map(|value| (*object, *value)));
                }
                _ => {}
            }
        }
    }

    /// The elements of a read that did not come from a failed transaction.
    fn committed<'v>(&self, object: u32, values: &'v [Value]) -> impl Iterator<Item = &'v Value> {
        let written = &self.written[object as usize];
        values.iter().filter(|value| !written.get(value).is_some_and(|it| it.failed))
    }

    fn is_prefix(&self, object: u32, values: &[Value]) -> bool {
        self.objects[object as usize].longest.is_some_and(|(_, all)| all.starts_with(values))
    }

    /// Gives each value that was left somewhere a version, and says who wrote which, by their steps.
    fn number_versions(&mut self) -> Vec<(Node, Version)> {
        let mut number = |object: &mut Object<'_>, writer: &mut Writer, value: Value| {
            let version = self.versions.len() as Version;
            let at = self.versions[object.order[0] as usize].object;
            self.versions.push(Written { object: at, by: writer.by, value: Some(value) });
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
                    // From nowhere or there twice.
                    _ => object.is_torn = true,
                }
            }
            object.known = object.order.len();
        }
        let mut writes = Vec::new();
        for node in 0..self.takes_part.len() {
            if !self.takes_part[node] {
                continue;
            }
            let steps = &self.steps[self.starts[node]..self.starts[node + 1]];
            for (at, (object, step)) in steps.iter().enumerate() {
                let (value, is_left) = match step {
                    Step::Append(value) => (*value, true),
                    Step::Write(value) => (*value, false),
                    _ => continue,
                };
                let writer = self.written[*object as usize].get_mut(&value);
                let writer = writer.expect("every write has been taken in");
                let it = &mut self.objects[*object as usize];
                let by = node as Node;
                let version = if writer.by != by {
                    // Another transaction wrote the same value before.
                    let is_write = |(other, step): &(u32, Step<'_>)| {
                        other == object && matches!(step, Step::Write(_))
                    };
                    let mut own = Writer { by, version: None, ..*writer };
                    (!steps[at + 1..].iter().any(is_write)).then(|| number(it, &mut own, value))
                } else if writer.version.is_none() && (is_left || writer.then.is_none()) {
                    Some(number(it, writer, value))
                } else {
                    writer.version.filter(|_| is_left)
                };
                writes.extend(version.map(|it| (by, it)));
            }
        }
        writes
    }

    /// Puts what the first transactions wrote to registers before what all others wrote.
    fn begin_with(&mut self, count: Node) {
        for object in self.objects.iter_mut().filter(|object| !object.is_list) {
            let is_of_it = |version: &Version| self.versions[*version as usize].by < count;
            if object.order.get(1).is_some_and(is_of_it) {
                object.known = 2;
            }
        }
    }
}
