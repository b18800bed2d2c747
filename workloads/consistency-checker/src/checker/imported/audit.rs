//! The final audit of a history that another tool recorded. Whatever the level, a final read shows the
//! state after the load, so it must not lack an acknowledged write.
//!
//! The checkers of a run expect one final read of each key. Here it may be a step of a transaction, and each
//! client may have made its own. So transactions are split into their steps, and each different answer is
//! judged in turn.

use std::collections::{BTreeMap, BTreeSet};

use crate::checker::final_state::agreement;
use crate::checker::search::Budget;
use crate::checker::support::elements::Prefixes;
use crate::checker::support::findings::restore_ids;
use crate::checker::{eventual, registry, run};
use crate::history::level::Level;
use crate::history::{History, Kind, Operation, OperationId, Timestamp};
use crate::operation::{
    ClientId, Consistency, Key, Op, Outcome, Reason, Reply, Step, StepReply, Value,
};
use crate::verdict::{Judgement, Verdict};

/// A history of single operations with final reads.
pub(super) struct Audit {
    history: History,
    /// The operation of the original history that each one is a part of.
    ids: Vec<OperationId>,
}

/// The final read by which each key is judged.
type Selection<'h> = BTreeMap<&'h Key, &'h Operation>;

impl Audit {
    /// Returns `None` if a history has no final reads that can be judged.
    pub(super) fn new(history: &History) -> Option<Audit> {
        if history.header.lacks_real_time || !history.operations.iter().any(|read| read.is_final) {
            return None;
        }

        let kind = match &history.header.kind {
            Kind::Register | Kind::RwRegister => Kind::Register,
            kind @ (Kind::Set | Kind::Append | Kind::CounterWithoutSums) => kind.clone(),
            _ => return None,
        };
        let (operations, ids) = single_operations(history)?;
        Some(Audit { history: history.translated(kind, operations), ids })
    }

    /// Returns the audit without what the final reads may have seen of an update that was open then, and
    /// that failed or was replaced by its own transaction in the `original` history. A read of a set or a
    /// list loses those elements. A read of a register shows nothing else, so it is no longer final, and
    /// neither are its client's earlier reads of that register.
    pub(super) fn without_dirty_reads(&self, original: &History) -> Audit {
        let updates = UpdatesByValue::new(&self.history);
        let intermediate = UpdatesByValue::of_intermediate_writes(original);
        let mut operations = self.history.operations.to_vec();
        let mut dirty_readers: BTreeSet<(&Key, ClientId)> = BTreeSet::new();

        for read in self.history.operations.iter().rev().filter(|read| is_final_read(read)) {
            let operation = &mut operations[read.id.0 as usize];
            let reader = (read.op.key(), read.client);
            let whole = original.operation(self.ids[read.id.0 as usize]);
            let may_be_intermediate = |value: Option<Value>| {
                let writers = intermediate.sources(read, value);
                writers.iter().any(|writer| writer.id != whole.id && is_concurrent(writer, whole))
            };

            if let Outcome::Ok(Reply::Listed(elements)) = &mut operation.outcome {
                elements.retain(|element| !updates.is_dirty_element(read, *element));
            } else if let Some(Reply::Read(value)) = read.reply()
                && (updates.may_be_dirty(read, *value) || may_be_intermediate(*value))
            {
                dirty_readers.insert(reader);
                operation.outcome = Outcome::Info(Reason::new("dirty"));
            }
            operation.is_final = !dirty_readers.contains(&reader);
        }

        // A compare-and-set reads too, and so may have found its expected value in such an update.
        for swap in &self.history.operations {
            if let Op::CompareAndSet { expect, .. } = swap.op
                && may_have_effect(swap)
                && updates.may_be_dirty(swap, expect)
            {
                operations[swap.id.0 as usize] = eventual::excerpt::unconditional(swap);
            }
        }

        let history = self.history.translated(self.history.header.kind.clone(), operations);
        Audit { history, ids: self.ids.clone() }
    }

    /// Returns the judgement of a lost write or a wrong final state, if there is one.
    pub(super) fn find_violation(&self, budget: Budget<'_>) -> Option<Judgement> {
        self.find_loss(budget).or_else(|| self.find_wrong_state())
    }

    /// Returns the judgement of a checker that finds a lost write, if one does. Some keys may have no final
    /// read, so a pass of those checkers is not required.
    pub(super) fn find_loss(&self, budget: Budget<'_>) -> Option<Judgement> {
        self.selections().iter().find_map(|selection| {
            let history = self.with_final_reads(selection);
            let checkers = registry::for_durability(&history.header.kind);
            self.first_failure(checkers.map(|checker| run(checker, &history, budget)))
        })
    }

    /// Returns the judgement of final reads that differ, or that return what was never committed.
    pub(super) fn find_wrong_state(&self) -> Option<Judgement> {
        let mut history = self.with_only_final_answers();
        history.header.consistency = Some(Level::EVENTUAL);

        let values = eventual::check_values(&history);
        self.first_failure([values, agreement::check(&history)].into_iter())
    }

    /// Returns the history in which only the reads of [`Audit::final_answers`] return a value. They are
    /// final unless their key is unsettled.
    fn with_only_final_answers(&self) -> History {
        let answers = self.final_answers();
        let unsettled = self.unsettled_keys(&answers);

        let mut operations = self.history.operations.to_vec();
        for (operation, original) in operations.iter_mut().zip(&self.history.operations) {
            let key = original.op.key();
            let is_answer =
                answers.get(key).into_iter().flatten().any(|read| read.id == original.id);
            operation.is_final = is_answer && !unsettled.contains(key);
            if !is_answer && operation.op.is_read() {
                operation.outcome = Outcome::Info(Reason::new("ignored"));
            }

            // An answered compare-and-set returns a value too, and the level decides which it may see.
            match original.reply() {
                Some(Reply::Compared { swapped: true, .. }) => {
                    *operation = eventual::excerpt::unconditional(operation);
                }
                Some(Reply::Compared { .. }) => {
                    operation.outcome = Outcome::Fail(Reason::new("ignored"));
                }
                _ => {}
            }
        }
        self.history.translated(self.history.header.kind.clone(), operations)
    }

    /// Returns the keys with an update that had not ended when one of their final reads began. It may
    /// take effect between two of them.
    fn unsettled_keys(&self, answers: &BTreeMap<&Key, Vec<&Operation>>) -> BTreeSet<&Key> {
        let prefixes = Prefixes::from_history(&self.history);
        let mut unsettled = BTreeSet::new();
        for update in self.history.operations.iter().filter(|update| may_have_effect(update)) {
            let key = prefixes.read_key(update.op.key());
            let mut reads = answers.get(key).into_iter().flatten();
            if reads.any(|read| !is_before(update, read)) {
                unsettled.insert(key);
            }
        }
        unsettled
    }

    /// Returns a key whose final reads all got no answer.
    pub(super) fn unanswered_key(&self) -> Option<&Key> {
        let answers = self.final_answers();
        let reads = self.history.operations.iter().filter(|read| is_final_read(read));
        reads.map(|read| read.op.key()).find(|key| !answers.contains_key(key))
    }

    fn first_failure(&self, mut judgements: impl Iterator<Item = Judgement>) -> Option<Judgement> {
        let failure = judgements.find(|judgement| judgement.verdict == Verdict::Fail)?;
        let mut failure = restore_ids(failure, &self.ids);
        failure.anomalies.iter_mut().for_each(|anomaly| anomaly.operations.dedup());
        Some(failure)
    }

    /// Returns, for each key, one read for each different answer among the last final reads of all clients.
    /// The latest comes first.
    fn final_answers(&self) -> BTreeMap<&Key, Vec<&Operation>> {
        let mut answers: BTreeMap<&Key, Vec<&Operation>> = BTreeMap::new();
        let mut clients: BTreeSet<(&Key, ClientId)> = BTreeSet::new();

        for read in self.history.operations.iter().rev().filter(|read| is_final_read(read)) {
            if read.reply().is_some() && clients.insert((read.op.key(), read.client)) {
                let kept = answers.entry(read.op.key()).or_default();
                if kept.iter().all(|other| other.outcome != read.outcome) {
                    kept.push(read);
                }
            }
        }
        answers
    }

    /// Distributes the final answers over as few selections as possible.
    fn selections(&self) -> Vec<Selection<'_>> {
        let mut selections: Vec<Selection<'_>> = Vec::new();
        for (key, reads) in self.final_answers() {
            selections.resize(selections.len().max(reads.len()), Selection::new());
            for (selection, read) in selections.iter_mut().zip(reads) {
                selection.insert(key, read);
            }
        }
        selections
    }

    /// Returns the history in which only the reads of `selection`, at most one for each key, are final. The
    /// updates of their keys are rewritten so that the checkers of durability can judge them against
    /// these reads.
    fn with_final_reads(&self, selection: &Selection<'_>) -> History {
        let prefixes = Prefixes::from_history(&self.history);
        let mut operations = self.history.operations.to_vec();

        for (operation, original) in operations.iter_mut().zip(&self.history.operations) {
            // An element of a set has its own key, but is shown by a read of the set's prefix.
            let final_read = selection.get(prefixes.read_key(original.op.key()));
            operation.is_final = final_read.is_some_and(|read| read.id == original.id);
            let Some(final_read) = final_read else { continue };
            if !may_have_effect(original) {
                continue;
            }

            if !is_before(original, final_read) {
                // The update had not ended when the read began, so the read need not show it. With an
                // unknown outcome it cannot count as lost, while the earlier updates still can.
                operation.outcome = Outcome::Info(Reason::new("late"));
            } else if let Op::Write { key, value } = &original.op
                && let Some(Reply::Read(held)) = final_read.reply()
                && *held != Some(*value)
                && self.transaction_saw_same_answer(original, final_read)
            {
                // The write's transaction had read the final value before it wrote, so the write replaced
                // that value, and is lost if it is still there. The checkers cannot see that in a plain
                // write, but they can in a compare-and-set.
                operation.op = Op::CompareAndSet { key: key.clone(), expect: *held, value: *value };
                operation.outcome = Outcome::Ok(Reply::Compared { swapped: true, observed: *held });
            }
        }
        self.history.translated(self.history.header.kind.clone(), operations)
    }

    /// Returns whether an earlier step of a write's transaction got the same answer as `read`.
    fn transaction_saw_same_answer(&self, write: &Operation, read: &Operation) -> bool {
        let whole = |part: &Operation| self.ids[part.id.0 as usize];
        let earlier = self.history.operations[..write.id.0 as usize].iter().rev();
        let mut steps = earlier.take_while(|step| whole(step) == whole(write));
        steps.any(|step| step.op.key() == read.op.key() && step.outcome == read.outcome)
    }
}

/// The updates of a history, by the key whose reads show them and their value. `None` is a delete.
struct UpdatesByValue<'h>(BTreeMap<(&'h Key, Option<Value>), Vec<&'h Operation>>);

impl<'h> UpdatesByValue<'h> {
    fn new(history: &'h History) -> Self {
        let prefixes = Prefixes::from_history(history);
        let mut updates: BTreeMap<_, Vec<&Operation>> = BTreeMap::new();
        for update in &history.operations {
            if let Some(value) = update.op.written_value() {
                let key = prefixes.read_key(update.op.key());
                updates.entry((key, value)).or_default().push(update);
            }
        }
        UpdatesByValue(updates)
    }

    /// Returns the transactions by the values that they wrote to a register and then replaced themselves.
    fn of_intermediate_writes(history: &'h History) -> Self {
        let mut writers: BTreeMap<_, Vec<&Operation>> = BTreeMap::new();
        for operation in &history.operations {
            let Op::Transaction(transaction) = &operation.op else { continue };
            let mut writes = intermediate_writes(&transaction.then);
            writes.extend(intermediate_writes(&transaction.otherwise));
            for write in writes {
                writers.entry(write).or_default().push(operation);
            }
        }
        UpdatesByValue(writers)
    }

    /// Returns the updates that tried to write a value which `read` returned.
    fn sources(&self, read: &'h Operation, value: Option<Value>) -> &[&'h Operation] {
        self.0.get(&(read.op.key(), value)).map(Vec::as_slice).unwrap_or_default()
    }

    /// Returns whether `read` may have got `value` from an update that was open then, and failed later.
    fn may_be_dirty(&self, read: &'h Operation, value: Option<Value>) -> bool {
        let mut sources = self.sources(read, value).iter();
        sources.any(|update| is_concurrent(update, read) && has_failed(update))
    }

    /// Returns whether only a dirty read explains an element of `read`.
    fn is_dirty_element(&self, read: &'h Operation, element: Value) -> bool {
        self.may_be_dirty(read, Some(element))
            && !self.sources(read, Some(element)).iter().any(|add| may_have_effect(add))
    }
}

/// Returns the key and value of each write or delete among `steps` that a later one replaces.
fn intermediate_writes(steps: &[Step]) -> Vec<(&Key, Option<Value>)> {
    let mut last_values = BTreeMap::new();
    let mut writes = Vec::new();
    for step in steps {
        let value = match step {
            Step::Write(_, value) => Some(*value),
            Step::Delete(_) => None,
            _ => continue,
        };
        if let Some(replaced) = last_values.insert(step.key(), value) {
            writes.push((step.key(), replaced));
        }
    }
    writes
}

fn is_final_read(read: &Operation) -> bool {
    read.is_final && read.op.is_read() && !read.op.is_local()
}

fn may_have_effect(update: &Operation) -> bool {
    !update.op.is_read() && !has_failed(update) && !update.outcome.is_unmet_condition()
}

fn has_failed(operation: &Operation) -> bool {
    matches!(operation.outcome, Outcome::Fail(_))
}

fn is_concurrent(first: &Operation, second: &Operation) -> bool {
    !is_before(first, second) && !is_before(second, first)
}

fn is_before(first: &Operation, second: &Operation) -> bool {
    first.ended().is_some_and(|ended| ended < second.invoked.seq)
}

/// Splits each transaction into operations that all span it, and also returns the original of each. Returns
/// `None` for a transaction with steps that no checker of durability knows.
fn single_operations(history: &History) -> Option<(Vec<Operation>, Vec<OperationId>)> {
    let parts: Vec<_> = history.operations.iter().map(split).collect::<Option<_>>()?;
    let width = parts.iter().map(Vec::len).max()?.max(1) as u64;
    let mut operations = Vec::new();
    let mut ids = Vec::new();

    for (whole, parts) in history.operations.iter().zip(parts) {
        for (index, (op, outcome)) in (0..).zip(parts) {
            // Every event needs a sequence number of its own.
            let spread = |stamp: Timestamp| Timestamp { seq: stamp.seq * width + index, ..stamp };
            operations.push(Operation {
                id: OperationId(operations.len() as u32),
                invoked: spread(whole.invoked),
                completed: whole.completed.map(spread),
                op,
                outcome,
                ..*whole
            });
            ids.push(whole.id);
        }
    }
    Some((operations, ids))
}

/// Splits a transaction into single operations, which the checkers of durability can judge. An operation
/// that is no transaction stays as it is. Returns `None` if an increment may have taken effect, which no
/// checker of durability knows.
fn split(operation: &Operation) -> Option<Vec<(Op, Outcome)>> {
    let Op::Transaction(transaction) = &operation.op else {
        return Some(vec![(operation.op.clone(), operation.outcome.clone())]);
    };
    if let Some(Reply::Transacted { succeeded, results }) = operation.reply() {
        return split_branch(operation, transaction.side(*succeeded), results);
    }

    // Without an answer, either branch may have run. A step of both still runs only once.
    let mut parts = split_branch(operation, &transaction.then, &[])?;
    let mut otherwise = split_branch(operation, &transaction.otherwise, &[])?;
    otherwise.retain(|part| !parts.contains(part));
    parts.extend(otherwise);
    Some(parts)
}

/// Splits one branch of a transaction: its appends and the reads that [`split_read`] keeps, followed by its
/// last write or delete of each register. Its earlier writes are omitted, because other transactions must
/// not see them. Those of a failed transaction stay, so that a read of them is known to be dirty.
fn split_branch(
    operation: &Operation,
    steps: &[Step],
    results: &[StepReply],
) -> Option<Vec<(Op, Outcome)>> {
    let mut replaced_writes = Vec::new();
    let mut parts = Vec::new();
    let mut last_writes = BTreeMap::new();
    for (index, step) in steps.iter().enumerate() {
        let key = step.key().clone();
        match step {
            Step::Write(_, value) => {
                let outcome = step_outcome(operation, Reply::Written);
                let write = (Op::Write { key, value: *value }, outcome);
                replaced_writes.extend(last_writes.insert(step.key(), write));
            }
            Step::Delete(_) => {
                let outcome = step_outcome(operation, Reply::Deleted);
                let delete = (Op::Delete { key }, outcome);
                replaced_writes.extend(last_writes.insert(step.key(), delete));
            }
            Step::Append(_, value) => {
                let outcome = step_outcome(operation, Reply::Appended);
                parts.push((Op::Append { key, value: *value }, outcome));
            }
            Step::Increment(..) if has_failed(operation) => {}
            Step::Increment(..) => return None,
            Step::Read(_) | Step::ReadList(_) => {
                let was_written = last_writes.contains_key(step.key());
                parts.extend(split_read(operation, step, results.get(index), was_written));
            }
        }
    }

    if has_failed(operation) {
        parts.extend(replaced_writes);
    }
    parts.extend(last_writes.into_values());
    Some(parts)
}

/// Returns a reading step of a transaction as a single read, or `None` if the audit has no use for
/// it. The audit needs the final reads, and the reads that show which value of a register a transaction
/// found. `was_written` says whether an earlier step wrote or deleted the key.
fn split_read(
    transaction: &Operation,
    step: &Step,
    result: Option<&StepReply>,
    was_written: bool,
) -> Option<(Op, Outcome)> {
    let key = step.key().clone();
    let consistency = Consistency::Linearizable;

    match (step, result) {
        // After the transaction's own write, a read shows only that write, and so is of no use.
        (_, Some(StepReply::Read(value))) if !was_written => {
            Some((Op::Read { key, consistency }, step_outcome(transaction, Reply::Read(*value))))
        }
        (_, Some(StepReply::Listed(values))) if transaction.is_final => {
            let reply = Reply::Listed(values.clone());
            Some((Op::ReadList { key, consistency }, step_outcome(transaction, reply)))
        }
        // Final reads are kept even without an answer, so that the audit can report them as unanswered.
        (Step::Read(_), None) if transaction.is_final => {
            Some((Op::Read { key, consistency }, transaction.outcome.clone()))
        }
        (Step::ReadList(_), None) if transaction.is_final => {
            Some((Op::ReadList { key, consistency }, transaction.outcome.clone()))
        }
        _ => None,
    }
}

/// Returns the outcome of one step: `reply` if its transaction was answered, and else the outcome
/// of the transaction.
fn step_outcome(transaction: &Operation, reply: Reply) -> Outcome {
    match &transaction.outcome {
        Outcome::Ok(_) => Outcome::Ok(reply),
        other => other.clone(),
    }
}
