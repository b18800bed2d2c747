//! Imports increment-only counters of which several are read at once, as in the tests of Elle's
//! core and TiDB.
//!
//! ```text
//! {:process 0, :type :ok, :f :inc,  :value {:x 1}}            the counter's new value
//! {:process 1, :type :ok, :f :read, :value {:x 1, :y 0}}
//! ```
//!
//! Each counter becomes a register, and each increment a transaction that reads one value and
//! writes the next. The values thus reveal the version order.
//!
//! A read may see a value without a matching increment, whose response was lost or not recorded.
//! For each such value, an indeterminate increment by an extra client is added.

use std::collections::{BTreeMap, BTreeSet};

use super::{history_of, initial, no_answer, text_key};
use crate::history::{History, HistoryError, Kind, Operations};
use crate::import::Remark;
use crate::import::edn::Edn;
use crate::import::events::{Completion, RawOperation};
use crate::operation::{
    ClientId, Condition, Key, Op, Outcome, Reason, Reply, Step, StepReply, Transaction, Value,
};

/// The value of each counter in a response; `None` if it is absent.
type Observed = Vec<(Key, Option<i64>)>;

/// The known values of a counter (`None`: absent), and whether an increment in the file produced
/// each.
type Values = BTreeMap<Option<i64>, bool>;

/// Converts reads and increments of counters to transactions on registers.
///
/// Every value that was seen needs a write. So the lowest value of each counter is written initially, and
/// for each other value that no increment of the file returned, an increment of unknown outcome by an extra
/// client is prepended.
pub(super) fn history(
    raw: &[RawOperation<'_>],
    remarks: &mut Vec<Remark>,
) -> Result<History, HistoryError> {
    let observations = observations(raw)?;
    let mut counters = Counters::default();
    let mut operations = Vec::with_capacity(raw.len());
    let mut no_pass_reason = None;
    for (operation, observed) in raw.iter().zip(observations) {
        // An operation that shows no counter becomes an empty transaction without an answer. If that drops
        // an acknowledged increment, the history can still fail, but not pass.
        let has_no_values = observed.is_empty();
        if has_no_values && operation.function == "inc" && operation.is_ok() {
            no_pass_reason =
                Some("an increment does not say what it made of its counter".to_string());
        }

        let (op, reply) = transaction(counters.steps_of(operation, observed)?);
        let outcome = if has_no_values { no_answer(operation) } else { Outcome::Ok(reply) };
        operations.push((op, outcome));
    }

    let (initial_writes, missing_increments) = counters.unexplained();
    let count = missing_increments.len();
    if count > 0 {
        remarks.push(Remark::Clients(format!(
            "{count} more, each for a value to which no increment of the file had counted"
        )));
    }

    let mut history = history_of(Kind::RwRegister, raw, operations);
    history.header.no_pass_reason = no_pass_reason;
    Ok(prepend_unexplained(history, initial_writes, missing_increments))
}

/// The values of all counters that the operations have shown so far.
#[derive(Default)]
struct Counters {
    values: BTreeMap<Key, Values>,
}

impl Counters {
    /// Records the values that a read or an increment returned, and converts them to steps. An increment
    /// to `n` becomes a read of `n - 1` and a write of `n`.
    fn steps_of(
        &mut self,
        raw: &RawOperation<'_>,
        observed: Observed,
    ) -> Result<Vec<(Step, StepReply)>, HistoryError> {
        let mut steps = Vec::new();
        for (key, value) in observed {
            // Maps each known value of the counter to whether an increment has produced it.
            let is_produced = self.values.entry(key.clone()).or_default();
            if raw.function == "read" {
                is_produced.entry(value).or_insert(false);
                steps.push(read(key, value));
                continue;
            }

            // This is an increment, which returned the counter's new value.
            let value =
                value.ok_or_else(|| raw.malformed("what became of the counter", &Edn::Nil))?;
            let before = value.saturating_sub(1);
            is_produced.entry(Some(before)).or_insert(false);
            steps.push(read(key.clone(), Some(before)));

            // The checker tells writes apart by their values. So if an earlier increment had the same
            // result, this one writes a value such as "3 again".
            let was_produced = is_produced.insert(Some(value), true);
            let written = if was_produced == Some(true) {
                Value::intern(&format!("{value} again"))
            } else {
                Value::number(value)
            };
            steps.push((Step::Write(key, written), StepReply::Done));
        }
        Ok(steps)
    }

    /// Explains the values that no increment of the file produced. Returns the writes of the lowest
    /// values, and for each higher one a transaction that replaces the next lower value with it.
    fn unexplained(&self) -> (Vec<Step>, Vec<Transaction>) {
        let mut initial_writes = Vec::new();
        let mut missing = Vec::new();
        for (key, values) in &self.values {
            if let Some((Some(lowest), _)) = values.first_key_value() {
                initial_writes.push(Step::Write(key.clone(), Value::number(*lowest)));
            }

            for (before, (after, is_produced)) in values.keys().zip(values.iter().skip(1)) {
                if !is_produced && let Some(after) = after {
                    let conditions = vec![Condition(key.clone(), before.map(Value::number))];
                    let then = vec![Step::Write(key.clone(), Value::number(*after))];
                    missing.push(Transaction { conditions, then, ..Transaction::default() });
                }
            }
        }
        (initial_writes, missing)
    }
}

/// Prepends the initial writes, and each missing increment as an indeterminate operation of an
/// extra client.
fn prepend_unexplained(
    history: History,
    initial_writes: Vec<Step>,
    missing: Vec<Transaction>,
) -> History {
    let count = missing.len();
    let first_client =
        history.operations.iter().map(|op| op.client.0 + 1).max().unwrap_or_default();

    let mut prepended = vec![initial::writes(initial_writes)];
    for increment in missing {
        let reply = Reply::Transacted { succeeded: true, results: vec![StepReply::Done] };
        prepended.push((Op::Transaction(Box::new(increment)), reply));
    }
    let history = initial::prepend(prepended, history);

    // The increments were prepended as successful operations, after the initial writes.
    let mut all = history.operations.into_vec();
    for (increment, client) in all[1..=count].iter_mut().zip(first_client..) {
        increment.client = ClientId(client);
        increment.completed = None;
        increment.outcome = Outcome::Info(Reason::new("not in the file"));
    }
    History { operations: Operations::in_order(all), ..history }
}

/// Returns what each operation observed. A read of nil found every counter absent.
fn observations(raw: &[RawOperation<'_>]) -> Result<Vec<Observed>, HistoryError> {
    let mut observations = raw.iter().map(seen).collect::<Result<Vec<_>, _>>()?;
    let keys: BTreeSet<Key> = observations.iter().flatten().map(|(key, _)| key.clone()).collect();

    for (operation, observed) in raw.iter().zip(&mut observations) {
        if operation.function == "read" && operation.end == Completion::Ok(Edn::Nil) {
            observed.extend(keys.iter().map(|key| (key.clone(), None)));
        }
    }
    Ok(observations)
}

/// Returns the counter values in a response.
fn seen(raw: &RawOperation<'_>) -> Result<Observed, HistoryError> {
    if !matches!(raw.function, "read" | "inc") {
        return Err(raw.malformed("a function of counters that grow: inc or read", &raw.argument));
    }

    let counters = match &raw.end {
        Completion::Ok(Edn::Map(counters)) => *counters,
        Completion::Ok(other) if raw.function == "read" && *other != Edn::Nil => {
            return Err(raw.malformed("counters such as {:x 1, :y 0} as what was read", other));
        }
        _ => &[],
    };

    let value = |(key, value): &(Edn<'_>, Edn<'_>)| match value {
        Edn::Int(number) => Ok((text_key(key), Some(*number))),
        Edn::Nil => Ok((text_key(key), None)),
        other => Err(raw.malformed("a whole number as what a counter is", other)),
    };
    counters.iter().map(value).collect()
}

fn read(key: Key, value: Option<i64>) -> (Step, StepReply) {
    (Step::Read(key), StepReply::Read(value.map(Value::number)))
}

fn transaction(steps: Vec<(Step, StepReply)>) -> (Op, Reply) {
    let (then, results) = steps.into_iter().unzip();
    (Op::transaction(then), Reply::Transacted { succeeded: true, results })
}
