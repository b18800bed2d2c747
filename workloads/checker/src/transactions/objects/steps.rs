//! Breaks operations into reads and writes on single objects, and records who wrote each value. For
//! example, a successful `cas x 1->2` becomes two steps: read `x=1`, and write `x=2`.

use rustc_hash::FxHashMap;
use splitbrain_history::Operation;
use splitbrain_history::operation::{
    Condition, Key, Op, Outcome, Reason, Reply, Step, StepReply, Transaction, Value,
};

use super::{MicroOp, NO_TRANSACTION, Node, Object, OwnSteps, Parser, VersionInfo, Writer};
use crate::support::Undecidable;

impl<'h> Parser<'h> {
    /// Records an operation's steps, and that it wrote its values. We include it as a transaction
    /// if it was acknowledged and has steps. If its outcome is unknown, we include it later if a
    /// read saw its writes.
    pub(super) fn record_operation(&mut self, operation: &'h Operation) -> Result<(), Undecidable> {
        let node = operation.id.0;
        let first = self.steps.len();
        self.starts.push(first);
        self.is_included.push(false);
        if operation.op.is_local() {
            return Ok(());
        }

        self.record_steps(&operation.op, &operation.outcome)?;

        // Record the writer even if the write failed, so that we can recognize reading its value as
        // an aborted read. We only drop its steps.
        let failed = matches!(operation.outcome, Outcome::Fail(_));
        for index in first..self.steps.len() {
            if let (object, MicroOp::Append(value) | MicroOp::Write(value)) = self.steps[index] {
                self.mark_previous_write_intermediate(object, value, node);
                self.record_writer(object, value, node, failed);
            }
        }
        if failed {
            self.steps.truncate(first);
        }

        let is_acknowledged = matches!(operation.outcome, Outcome::Ok(_));
        self.is_included[node as usize] = is_acknowledged && self.steps.len() > first;
        Ok(())
    }

    /// Notes that `by` writes `value`, which makes its earlier write to the same object an
    /// intermediate value.
    fn mark_previous_write_intermediate(&mut self, object: u32, value: Value, by: Node) {
        let previous = OwnSteps::for_node(&mut self.own[object as usize], by).write(value);
        if let Some(previous) = previous
            && let Some(writer) = self.written[object as usize].get_mut(&previous)
            && writer.by == by
        {
            writer.is_intermediate = true;
            self.next_values.insert((object, previous), value);
        }
    }

    /// Records `by` as a value's writer, or notes that the value has several writers.
    fn record_writer(&mut self, object: u32, value: Value, by: Node, failed: bool) {
        let new = Writer { by, failed, is_repeated: false, is_intermediate: false, version: None };
        match self.written[object as usize].get_mut(&value) {
            None => {
                self.written[object as usize].insert(value, new);
            }
            // A read can't have gotten this value from the failed write.
            Some(old) if old.failed => *old = new,
            Some(_) if failed => {}
            Some(_) if self.objects[object as usize].is_list => {
                // Reads on this list are ambiguous, but other objects are not affected.
                self.left_out.insert(object);
                let list = &self.objects[object as usize];
                let why = format!("{value} was appended to {} twice: undecided", list.key);
                self.rule_out_pass(why);
            }
            // If a transaction writes one of its earlier values again, it installs that value after
            // all.
            Some(old) if old.by == by => old.is_intermediate = false,
            Some(old) => {
                old.is_repeated = true;
                self.has_repeated = true;
            }
        }
    }

    /// Records an operation's steps. If its outcome is unknown, we treat it as successful.
    fn record_steps(&mut self, op: &'h Op, outcome: &'h Outcome) -> Result<(), Undecidable> {
        let reply = match outcome {
            Outcome::Ok(reply) => Some(reply),
            Outcome::Fail(_) | Outcome::Info(_) => None,
        };

        match (op, reply) {
            (Op::Once { op, .. }, _) => self.record_steps(op, outcome),
            (Op::Append { key, value }, _) => self.push(key, MicroOp::Append(*value)),
            (Op::ReadList { key, .. }, Some(Reply::Listed(values))) => {
                self.push(key, MicroOp::List(values))
            }
            (Op::Write { key, value }, _) => self.push(key, MicroOp::Write(*value)),
            (Op::Read { key, .. }, Some(Reply::Read(value))) => {
                self.push(key, MicroOp::Read(*value))
            }
            // A read with no response tells us nothing.
            (Op::Read { .. } | Op::ReadList { .. }, _) => Ok(()),
            (Op::CompareAndSet { key, expect, value }, _) => {
                self.record_compare_and_set(key, *expect, *value, outcome)
            }
            (Op::Transaction(transaction), reply) => {
                self.record_transaction(transaction, reply, outcome)
            }
            (Op::Delete { key }, _) => {
                self.record_delete(key, outcome);
                Ok(())
            }
            // An unsupported operation doesn't matter if it certainly had no effect.
            _ if matches!(outcome, Outcome::Fail(_)) => Ok(()),
            _ => Err(Undecidable::UnsupportedStep(op.to_string())),
        }
    }

    /// Records a compare-and-set as a read and, unless its reply says that it did not swap, a write.
    fn record_compare_and_set(
        &mut self,
        key: &'h Key,
        expect: Option<Value>,
        value: Value,
        outcome: &Outcome,
    ) -> Result<(), Undecidable> {
        if matches!(outcome, Outcome::Fail(reason) if &*reason.0 == Reason::MISMATCH) {
            self.rule_out_pass("a compare-and-set failed without saying what it saw".to_string());
        }

        let (seen, swapped) = match outcome {
            Outcome::Ok(Reply::Compared { swapped, observed }) => (*observed, *swapped),
            _ => (expect, true),
        };
        self.push(key, MicroOp::Read(seen))?;
        if swapped {
            self.push(key, MicroOp::Write(value))?;
        }
        Ok(())
    }

    /// Records the conditions that held, as reads, followed by the steps that may have run.
    fn record_transaction(
        &mut self,
        transaction: &'h Transaction,
        reply: Option<&'h Reply>,
        outcome: &Outcome,
    ) -> Result<(), Undecidable> {
        // We only include a transaction with an unknown outcome if a read saw one of its writes.
        // That shows that its conditions held, unless its other branch writes too.
        let is_write = |step: &Step| !matches!(step, Step::Read(_) | Step::ReadList(_));
        let is_branch_unknown =
            matches!(outcome, Outcome::Info(_)) && transaction.otherwise.iter().any(is_write);
        let first = self.steps.len();

        // Without a reply, we don't know what it read.
        let (succeeded, results) = match reply {
            Some(Reply::Transacted { succeeded, results }) => (*succeeded, results.as_slice()),
            _ => (true, [].as_slice()),
        };

        if succeeded {
            for Condition(key, value) in &transaction.conditions {
                self.push(key, MicroOp::Read(*value))?;
            }
        } else {
            self.rule_out_pass(
                "a transaction did not say which of its conditions was false".to_string(),
            );
        }

        for (index, step) in transaction.possible_steps(reply).enumerate() {
            match (step, results.get(index)) {
                (Step::Append(key, value), _) => self.push(key, MicroOp::Append(*value))?,
                (Step::Write(key, value), _) => self.push(key, MicroOp::Write(*value))?,
                (Step::ReadList(key), Some(StepReply::Listed(values))) => {
                    self.push(key, MicroOp::List(values))?;
                }
                (Step::Read(key), Some(StepReply::Read(value))) => {
                    self.push(key, MicroOp::Read(*value))?;
                }
                (Step::Read(_) | Step::ReadList(_), _) => {}
                (Step::Delete(key), _) => self.record_delete(key, outcome),
                (Step::Increment(..), _) if matches!(outcome, Outcome::Fail(_)) => {}
                (Step::Increment(..), _) => {
                    return Err(Undecidable::UnsupportedStep(step.to_string()));
                }
            }
        }

        if is_branch_unknown {
            self.leave_out_written_objects(first);
            let why = "a transaction of unknown outcome also writes if a condition is false";
            self.rule_out_pass(why.to_string());
        }
        Ok(())
    }

    /// Notes that we can't judge the objects written by the steps from index `first` on.
    fn leave_out_written_objects(&mut self, first: usize) {
        for (object, step) in &self.steps[first..] {
            if matches!(step, MicroOp::Append(_) | MicroOp::Write(_)) {
                self.left_out.insert(*object);
            }
        }
    }

    /// Records a delete. After that, a read that finds the key absent is ambiguous.
    fn record_delete(&mut self, key: &'h Key, outcome: &Outcome) {
        if !matches!(outcome, Outcome::Fail(_)) {
            self.deleted.push(key);
        }
    }

    /// Notes that the history cannot pass. The first reason is kept.
    fn rule_out_pass(&mut self, why: String) {
        self.no_pass_reason.get_or_insert(why);
    }

    /// Appends a step. The first step on a key decides whether it is a register or a list.
    fn push(&mut self, key: &'h Key, step: MicroOp<'h>) -> Result<(), Undecidable> {
        let is_list = matches!(step, MicroOp::Append(_) | MicroOp::List(_));
        let object = match self.index.get(key.as_str()).copied() {
            Some(object) => object,
            None => self.add_object(key, is_list),
        };
        if self.objects[object as usize].is_list != is_list {
            return Err(Undecidable::RegisterAndList(key.clone()));
        }

        self.steps.push((object, step));
        Ok(())
    }

    /// Adds an object and returns its index, which is also the index of its initial version.
    fn add_object(&mut self, key: &'h Key, is_list: bool) -> u32 {
        let object = self.objects.len() as u32;
        self.index.insert(key.as_str(), object);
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
    }

    /// Drops all steps on the objects that we left out. This cannot create a violation among the
    /// other objects.
    pub(super) fn drop_left_out_steps(&mut self) {
        if self.left_out.is_empty() {
            return;
        }

        let steps = std::mem::take(&mut self.steps);
        for node in 0..self.is_included.len() {
            let own = &steps[self.starts[node]..self.starts[node + 1]];
            self.starts[node] = self.steps.len();
            self.steps.extend(own.iter().filter(|(object, _)| !self.left_out.contains(object)));
            self.is_included[node] &= self.steps.len() > self.starts[node];
        }
        *self.starts.last_mut().expect("the end of the last operation") = self.steps.len();
    }

    /// Marks the registers that were deleted. Fails if a list was deleted.
    pub(super) fn mark_deleted(&mut self) -> Result<(), Undecidable> {
        for key in &self.deleted {
            let Some(index) = self.index.get(key.as_str()) else { continue };
            let object = &mut self.objects[*index as usize];
            if object.is_list {
                return Err(Undecidable::DeletedList(Key::clone(key)));
            }

            object.is_deleted = true;
            let why = || format!("{key} is a register that was deleted: undecided");
            self.ambiguity.get_or_insert_with(why);
        }
        Ok(())
    }
}
