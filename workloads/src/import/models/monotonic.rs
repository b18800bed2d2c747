//! Counters that only grow, of which several are read at once, as the tests of Elle's core and of TiDB have
//! them:
//!
//! ```text
//! {:process 0, :type :ok, :f :inc,  :value {:x 1}}            what it made of the counter
//! {:process 1, :type :ok, :f :read, :value {:x 1, :y 0}}
//! ```
//!
//! Each counter is a register, and an increment a transaction that reads one value and writes the next. So the
//! values say in which order they were there.
//!
//! Clients see values of which the file has no increment: its answer was lost, or nobody recorded it. Another
//! client is supposed to have counted up to each of them, at any time.
//!
//! Called by [`super`] alone.

use std::collections::BTreeMap;

use rustc_hash::FxHashSet;

use super::{history_of, initial, no_answer, text_key};
use crate::history::Kind;
use crate::history::{History, HistoryError, Operations};
use crate::import::Remark;
use crate::import::edn::Edn;
use crate::import::events::{End, Told};
use crate::operation::{
    ClientId, Condition, Key, Op, Outcome, Reason, Reply, Step, StepReply, Transaction, Value,
};

/// The values that a counter is known to have had, and whether an increment of the file made each. `None` is that
/// of one that is not there.
type Values = BTreeMap<Option<i64>, bool>;

/// A history of counters.
pub(super) fn history(
    told: &[Told<'_>],
    remarks: &mut Vec<Remark>,
) -> Result<History, HistoryError> {
    let mut counters: BTreeMap<Key, Values> = BTreeMap::new();
    let mut made: FxHashSet<(Key, i64)> = FxHashSet::default();
    let mut operations = Vec::with_capacity(told.len());
    let mut doubt = None;
    let all = told.iter().map(seen).collect::<Result<Vec<_>, _>>()?;
    let absent: BTreeMap<Key, Option<i64>> =
        all.iter().flatten().map(|(key, _)| (key.clone(), None)).collect();
    for (it, mut seen) in told.iter().zip(all) {
        if it.function == "read" && it.end == End::Ok(Edn::Nil) {
            seen.extend(absent.clone());
        }
        let mut steps = Vec::new();
        for (key, value) in seen {
            let values = counters.entry(key.clone()).or_default();
            if it.function == "read" {
                values.entry(value).or_insert(false);
                steps.push(read(key, value));
                continue;
            }
            let value = value.ok_or_else(|| it.wrong("what became of the counter", &Edn::Nil))?;
            let before = value.saturating_sub(1);
            values.entry(Some(before)).or_insert(false);
            values.insert(Some(value), true);
            steps.push(read(key.clone(), Some(before)));
            // Two that made the same of a counter are not one.
            let left = match made.insert((key.clone(), value)) {
                true => Value::number(value),
                false => Value::word(&format!("{value} again")),
            };
            steps.push((Step::Write(key, left), StepReply::Done));
        }
        if it.function == "inc" && matches!(it.end, End::Ok(_)) && steps.is_empty() {
            doubt = Some("an increment does not say what it made of its counter".to_string());
        }
        let is_silent = steps.is_empty();
        let (op, done) = transaction(steps);
        operations.push((op, if is_silent { no_answer(it) } else { Outcome::Ok(done) }));
    }
    let (mut first, mut others) = (Vec::new(), Vec::new());
    for (key, values) in &counters {
        if let Some((Some(value), _)) = values.first_key_value() {
            first.push((Step::Write(key.clone(), Value::number(*value)), StepReply::Done));
        }
        for ((before, _), (after, is_made)) in values.iter().zip(values.iter().skip(1)) {
            if let (Some(after), false) = (after, is_made) {
                let value = |it: i64| Value::number(it);
                let conditions = vec![Condition(key.clone(), before.map(value))];
                let then = vec![Step::Write(key.clone(), value(*after))];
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
    let mut history = history_of(Kind::RwRegister, told, operations);
    history.header.no_pass_reason = doubt;
    let clients = history.operations.iter().map(|it| it.client.0 + 1).max().unwrap_or_default();
    let done = || Reply::Transacted { succeeded: true, results: vec![StepReply::Done] };
    let others = others.into_iter().map(|it| (Op::Transaction(Box::new(it)), done()));
    let history = initial::behind([transaction(first)].into_iter().chain(others), history);
    let mut all = history.operations.into_vec();
    for (other, client) in all[1..=count].iter_mut().zip(clients..) {
        other.client = ClientId(client);
        other.completed = None;
        other.outcome = Outcome::Info(Reason::new("not in the file"));
    }
    Ok(History { operations: Operations::in_order(all), ..history })
}

/// What an answer says of counters.
fn seen(told: &Told<'_>) -> Result<Vec<(Key, Option<i64>)>, HistoryError> {
    if !matches!(told.function, "read" | "inc") {
        return Err(told.wrong("a function of counters that grow: inc or read", &told.asked));
    }
    let counters = match &told.end {
        End::Ok(Edn::Map(counters)) => *counters,
        End::Ok(other) if told.function == "read" && *other != Edn::Nil => {
            return Err(told.wrong("counters such as {:x 1, :y 0} as what was read", other));
        }
        _ => &[],
    };
    let value = |(key, value): &(Edn<'_>, Edn<'_>)| match value {
        Edn::Int(number) => Ok((text_key(key), Some(*number))),
        Edn::Nil => Ok((text_key(key), None)),
        other => Err(told.wrong("a whole number as what a counter is", other)),
    };
    counters.iter().map(value).collect()
}

fn read(key: Key, value: Option<i64>) -> (Step, StepReply) {
    (Step::Read(key), StepReply::Read(value.map(Value::number)))
}

fn transaction(steps: Vec<(Step, StepReply)>) -> (Op, Reply) {
    let (then, results) = steps.into_iter().unzip();
    let transaction = Transaction { then, ..Transaction::default() };
    (Op::Transaction(Box::new(transaction)), Reply::Transacted { succeeded: true, results })
}
