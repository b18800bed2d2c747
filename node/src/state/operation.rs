//! Executes commands on the map.
//!
//! Values are strings. We store integers in decimal and lists as JSON arrays, so a plain get can
//! read both.
//!
//! A transaction works on a draft, which we keep or discard as a whole. For example, if it puts `a`
//! and then increments `b`, whose value is `hello`, the increment is refused and `a` stays
//! unchanged too.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use super::command::{
    Answer, Command, Comparison, Operation, RESULTS_BYTES_MAX, Refusal, Relation, Transaction,
    VALUE_BYTES_MAX,
};
use super::statement::{ApplyContext, Row};
use super::watch::Values;

/// Applies a command to the keys and values. A refused command changes nothing.
pub(super) fn carry_out(
    values: &mut Values,
    command: Command,
    context: &mut ApplyContext<'_>,
) -> Answer {
    match command {
        Command::Noop => Answer::Written,
        Command::Put { key, value } => {
            values.insert(key, value);
            Answer::Written
        }
        Command::CompareAndSet { key, expect, value } => {
            compare_and_set(values, key, expect.as_ref(), value)
        }
        Command::Delete { key } => Answer::Deleted { existed: values.remove(&key).is_some() },
        Command::Increment { key, by } => increment(values, key, by),
        Command::Append { key, value } => append(values, key, &value),
        Command::Transaction(transaction) => {
            transact(values, transaction).unwrap_or_else(Answer::Refused)
        }
        // Each node evaluates a statement such as `set k = now()` with its own clock and random numbers.
        // The result is called a row.
        Command::Statement(statement) => {
            let row = statement.row(context);
            write_row(values, statement.key, row)
        }
        // The leader already evaluated the statement, so all nodes write the same value.
        Command::Row { statement, row } => write_row(values, statement.key, row),
        // `State::carry_out` passes these to other parts of the state.
        Command::Lock(_) | Command::Resource(_) | Command::Configuration(_) | Command::Shard(_) => {
            unreachable!("they have places of their own")
        }
    }
}

fn compare_and_set(
    values: &mut Values,
    key: Arc<str>,
    expect: Option<&Arc<str>>,
    value: Arc<str>,
) -> Answer {
    let observed = values.get(&key).cloned();
    let swapped = observed.as_ref() == expect;
    if swapped {
        values.insert(key, value);
    }
    Answer::Compared { swapped, observed }
}

fn append(values: &mut Values, key: Arc<str>, element: &str) -> Answer {
    match appended(values.get(&key), element) {
        Ok((list, length)) => {
            values.insert(key, list);
            Answer::Appended { length }
        }
        Err(refusal) => Answer::Refused(refusal),
    }
}

fn write_row(values: &mut Values, key: Arc<str>, row: Row) -> Answer {
    match row {
        Row::Nothing => Answer::Value(None),
        Row::Value(value) => {
            values.insert(key, Arc::clone(&value));
            Answer::Value(Some(value))
        }
        Row::Sum(by) => increment(values, key, by),
    }
}

fn increment(values: &mut Values, key: Arc<str>, by: i64) -> Answer {
    match incremented(values.get(&key), by) {
        Ok(sum) => {
            values.insert(key, Arc::clone(&sum));
            Answer::Value(Some(sum))
        }
        Err(refusal) => Answer::Refused(refusal),
    }
}

fn incremented(value: Option<&Arc<str>>, by: i64) -> Result<Arc<str>, Refusal> {
    let number: i64 = match value {
        Some(text) => text.parse().map_err(|_| Refusal::NotANumber)?,
        None => 0,
    };
    let sum = number.checked_add(by).ok_or(Refusal::Overflow)?;
    Ok(Arc::from(sum.to_string()))
}

/// Returns the new list and its length.
fn appended(value: Option<&Arc<str>>, element: &str) -> Result<(Arc<str>, u64), Refusal> {
    let mut list: Vec<Cow<'_, str>> = match value {
        Some(text) => serde_json::from_str(text).map_err(|_| Refusal::NotAList)?,
        None => Vec::new(),
    };
    list.push(Cow::Borrowed(element));

    let text = serde_json::to_string(&list).map_err(|_| Refusal::NotAList)?;
    if text.len() > VALUE_BYTES_MAX {
        return Err(Refusal::TooLarge);
    }
    Ok((Arc::from(text), list.len() as u64))
}

/// Executes the branch that the comparisons select. If any step is refused, nothing changes.
pub(super) fn transact(values: &mut Values, transaction: Transaction) -> Result<Answer, Refusal> {
    let Transaction { compare, success, failure } = transaction;
    let succeeded = compare.iter().all(|comparison| holds(values, comparison));
    let operations = if succeeded { success } else { failure };

    let mut draft = TransactionView { values, changed: BTreeMap::new() };
    let mut results = Vec::new();
    let mut bytes = 0;
    for operation in operations {
        let result = draft.execute(operation)?;
        bytes += result.bytes();
        if bytes > RESULTS_BYTES_MAX {
            return Err(Refusal::TooLarge);
        }
        results.push(result);
    }

    for (key, value) in draft.changed {
        values.set(key, value);
    }
    Ok(Answer::Transacted { succeeded, results })
}

fn holds(values: &Values, comparison: &Comparison) -> bool {
    let held = values.get(&comparison.key);
    let value = comparison.value.as_ref();
    match comparison.op {
        Relation::Equal => held == value,
        Relation::NotEqual => held != value,
        Relation::Less => held < value,
        Relation::Greater => held > value,
    }
}

/// The map, overlaid with a transaction's uncommitted changes.
struct TransactionView<'a> {
    values: &'a Values,
    /// `None` marks a deleted key.
    changed: BTreeMap<Arc<str>, Option<Arc<str>>>,
}

impl TransactionView<'_> {
    fn get(&self, key: &Arc<str>) -> Option<&Arc<str>> {
        match self.changed.get(key) {
            Some(value) => value.as_ref(),
            None => self.values.get(key),
        }
    }

    fn execute(&mut self, operation: Operation) -> Result<Answer, Refusal> {
        Ok(match operation {
            Operation::Get { key } => Answer::Value(self.get(&key).cloned()),
            Operation::Put { key, value } => {
                self.changed.insert(key, Some(value));
                Answer::Written
            }
            Operation::Delete { key } => {
                let existed = self.get(&key).is_some();
                self.changed.insert(key, None);
                Answer::Deleted { existed }
            }
            Operation::Increment { key, by } => {
                let sum = incremented(self.get(&key), by)?;
                self.changed.insert(key, Some(Arc::clone(&sum)));
                Answer::Value(Some(sum))
            }
            Operation::Append { key, value } => {
                let (list, length) = appended(self.get(&key), &value)?;
                self.changed.insert(key, Some(list));
                Answer::Appended { length }
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use rand_xoshiro::Xoshiro256PlusPlus;
    use rand_xoshiro::rand_core::SeedableRng;

    use super::*;

    fn carry_out(values: &mut Values, command: Command) -> Answer {
        let mut rng = Xoshiro256PlusPlus::seed_from_u64(0);
        super::carry_out(values, command, &mut ApplyContext { now: 0, rng: &mut rng })
    }

    fn values(entries: &[(&str, &str)]) -> Values {
        entries.iter().map(|(key, value)| (Arc::from(*key), Arc::from(*value))).collect()
    }

    fn transaction(json: &str) -> Command {
        Command::Transaction(serde_json::from_str(json).expect("a transaction"))
    }

    #[test]
    fn an_increment_starts_at_zero_and_refuses_other_values_and_overflows() {
        let mut map = values(&[("word", "seven"), ("most", "9223372036854775807")]);
        let before = map.clone();
        let add = |map: &mut Values, key: &str, by| {
            carry_out(map, Command::Increment { key: key.into(), by })
        };
        assert_eq!(add(&mut map, "word", 1), Answer::Refused(Refusal::NotANumber));
        assert_eq!(add(&mut map, "most", 1), Answer::Refused(Refusal::Overflow));
        assert_eq!(map, before, "a refused command changes nothing");
        assert_eq!(add(&mut map, "n", 5), Answer::Value(Some("5".into())));
        assert_eq!(add(&mut map, "n", -7), Answer::Value(Some("-2".into())));
        assert_eq!(map.get("n").map(|text| &**text), Some("-2"));
    }

    #[test]
    fn an_append_preserves_elements_and_respects_the_size_limit() {
        let mut map = values(&[("text", "a,b")]);
        let add = |map: &mut Values, key: &str, value: &str| {
            carry_out(map, Command::Append { key: key.into(), value: value.into() })
        };
        assert_eq!(add(&mut map, "text", "c"), Answer::Refused(Refusal::NotAList));
        let elements = ["1", "with \"quotes\" and \\", "", "z\u{fc}rich\n"];
        for (at, element) in elements.iter().enumerate() {
            let length = at as u64 + 1;
            assert_eq!(add(&mut map, "list", element), Answer::Appended { length });
        }
        let list: Vec<String> =
            serde_json::from_str(map.get("list").expect("it is there")).expect("a list");
        assert_eq!(list, elements);
        let long = "x".repeat(VALUE_BYTES_MAX);
        assert_eq!(add(&mut map, "list", &long), Answer::Refused(Refusal::TooLarge));
    }

    #[test]
    fn a_transaction_runs_the_branch_that_its_comparisons_select_and_reads_its_own_writes() {
        let mut map = values(&[("a", "1"), ("b", "2")]);
        let move_on = transaction(
            r#"{"compare": [{"key": "a", "value": "1"}, {"key": "b", "op": ">", "value": "1"},
                            {"key": "c", "value": null}, {"key": "c", "op": "<", "value": ""}],
                "success": [{"increment": {"key": "a", "by": 1}}, {"get": {"key": "a"}},
                            {"delete": {"key": "b"}}, {"append": {"key": "l", "value": "x"}}],
                "failure": [{"get": {"key": "a"}}]}"#,
        );
        let two = || Answer::Value(Some("2".into()));
        let results =
            vec![two(), two(), Answer::Deleted { existed: true }, Answer::Appended { length: 1 }];
        let answer = carry_out(&mut map, move_on.clone());
        assert_eq!(answer, Answer::Transacted { succeeded: true, results });
        assert_eq!(map, values(&[("a", "2"), ("l", "[\"x\"]")]));
        let answer = carry_out(&mut map, move_on);
        assert_eq!(answer, Answer::Transacted { succeeded: false, results: vec![two()] });
    }

    #[test]
    fn a_transaction_with_a_refused_step_changes_nothing() {
        let mut map = values(&[("a", "1"), ("word", "seven")]);
        let before = map.clone();
        let answer = carry_out(
            &mut map,
            transaction(
                r#"{"success": [{"put": {"key": "a", "value": "9"}}, {"delete": {"key": "word"}},
                                {"append": {"key": "a", "value": "x"}}]}"#,
            ),
        );
        assert_eq!(answer, Answer::Refused(Refusal::NotAList));
        assert_eq!(map, before);
    }

    #[test]
    fn a_transaction_with_too_large_results_changes_nothing() {
        let mut map = values(&[("a", &"x".repeat(VALUE_BYTES_MAX))]);
        let get = Operation::Get { key: "a".into() };
        let put = Operation::Put { key: "b".into(), value: "1".into() };
        let mut success = vec![put];
        success.extend(vec![get; 17]);
        let all = Transaction { compare: Vec::new(), success, failure: Vec::new() };
        let answer = carry_out(&mut map, Command::Transaction(all));
        assert_eq!(answer, Answer::Refused(Refusal::TooLarge));
        assert_eq!(map.get("b"), None);
    }
}
