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

use std::collections::BTreeMap;

use rustc_hash::FxHashSet;

use super::{history_of, initial, no_answer, text_key};
use crate::history::{History, HistoryError, Kind, Operations};
use crate::import::Remark;
use crate::import::edn::Edn;
use crate::import::events::{Completion, RawOperation};
use crate::operation::{
    ClientId, Condition, Key, Op, Outcome, Reason, Reply, Step, StepReply, Transaction, Value,
};

/// The known values of a counter (`None`: absent), and whether an increment in the file produced
/// each.
type Values = BTreeMap<Option<i64>, bool>;

pub(super) fn history(
    raw: &[RawOperation<'_>],
    remarks: &mut Vec<Remark>,
) -> Result<History, HistoryError> {
    let mut counters: BTreeMap<Key, Values> = BTreeMap::new();
    let mut made: FxHashSet<(Key, i64)> = FxHashSet::default();
    let mut operations = Vec::with_capacity(raw.len());
    let mut no_pass_reason = None;
    let all = raw.iter().map(seen).collect::<Result<Vec<_>, _>>()?;
    let absent: BTreeMap<Key, Option<i64>> =
        all.iter().flatten().map(|(key, _)| (key.clone(), None)).collect();
    for (operation, mut seen) in raw.iter().zip(all) {
        if operation.function == "read" && operation.end == Completion::Ok(Edn::Nil) {
            seen.extend(absent.clone());
        }
        let mut steps = Vec::new();
        for (key, value) in seen {
            let values = counters.entry(key.clone()).or_default();
            if operation.function == "read" {
                values.entry(value).or_insert(false);
                steps.push(read(key, value));
                continue;
            }
            let value = value
                .ok_or_else(|| operation.malformed("what became of the counter", &Edn::Nil))?;
            let before = value.saturating_sub(1);
            values.entry(Some(before)).or_insert(false);
            values.insert(Some(value), true);
            steps.push(read(key.clone(), Some(before)));
            // Two increments with the same result must remain distinct versions.
            let left = match made.insert((key.clone(), value)) {
                true => Value::number(value),
                false => Value::intern(&format!("{value} again")),
            };
            steps.push((Step::Write(key, left), StepReply::Done));
        }
        if operation.function == "inc"
            && matches!(operation.end, Completion::Ok(_))
            && steps.is_empty()
        {
            no_pass_reason =
                Some("an increment does not say what it made of its counter".to_string());
        }
        let is_silent = steps.is_empty();
        let (op, done) = transaction(steps);
        operations.push((op, if is_silent { no_answer(operation) } else { Outcome::Ok(done) }));
    }
    let (mut first, mut others) = (Vec::new(), Vec::new());
    for (key, values) in &counters {
        if let Some((Some(value), _)) = values.first_key_value() {
            first.push(Step::Write(key.clone(), Value::number(*value)));
        }
        for ((before, _), (after, is_made)) in values.iter().zip(values.iter().skip(1)) {
            if let (Some(after), false) = (after, is_made) {
                let conditions = vec![Condition(key.clone(), before.map(Value::number))];
                let then = vec![Step::Write(key.clone(), Value::number(*after))];
                others.push(Transaction { conditions, then, ..Transaction::default() });
            }
        }
    }
    let count = others.len();
    if count > 0 {
        remarks.push(Remark::Clients(format!(
            "{count} more, each for a value to which no increment of the file had counted"
        )));
    }
    let mut history = history_of(Kind::RwRegister, raw, operations);
    history.header.no_pass_reason = no_pass_reason;
    let clients = history.operations.iter().map(|op| op.client.0 + 1).max().unwrap_or_default();
    let done = || Reply::Transacted { succeeded: true, results: vec![StepReply::Done] };
    let others =
        others.into_iter().map(|transaction| (Op::Transaction(Box::new(transaction)), done()));
    let history = initial::prepend([initial::writes(first)].into_iter().chain(others), history);
    let mut all = history.operations.into_vec();
    for (other, client) in all[1..=count].iter_mut().zip(clients..) {
        other.client = ClientId(client);
        other.completed = None;
        other.outcome = Outcome::Info(Reason::new("not in the file"));
    }
    Ok(History { operations: Operations::in_order(all), ..history })
}

/// Returns the counter values in a response.
fn seen(raw: &RawOperation<'_>) -> Result<Vec<(Key, Option<i64>)>, HistoryError> {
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
