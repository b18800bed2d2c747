//! Exports a register history as Jepsen's EDN: one map per event, with `[key value]` pairs as in
//! Jepsen's `independent`.
//!
//! ```text
//! {:index 0, :time 1520000, :process 3, :type :invoke, :f :write, :value ["r3" 7], :node "n1"}
//! {:index 1, :time 1900000, :process 3, :type :ok, :f :write, :value ["r3" 7]}
//! ```
//!
//! The format expresses less than a [`History`], and the export must not change the meaning:
//!
//! - A read of `nil` means "unknown" there, so absence is encoded as an unused number, preferably
//!   0. A checker must be given it as the initial value ([`ExportSummary::initial`]). A delete
//!   writes it.
//! - A rejected compare-and-set with an observed value becomes a read of that value.
//! - One without an observed value becomes a plain failure, and is counted
//!   ([`ExportSummary::weakened`]).
//! - Local reads need not be linearizable, so they are omitted and counted.
//! - Contradictory operations and other data types are errors.

use std::collections::BTreeSet;
use std::io::{self, Write};

use bumpalo::Bump;

use super::edn::Edn;
use crate::history::{History, Operation, Timestamp};
use crate::operation::{Op, Outcome, Reason, Reply, Value};

/// The result of an export.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ExportSummary {
    /// The number of operations written.
    pub operations: usize,
    /// The number that encodes absence, which is the initial value of every register.
    pub initial: Value,
    /// The number of rejected compare-and-sets that were exported as plain failures.
    pub weakened: usize,
    /// The number of omitted local reads.
    pub omitted: usize,
}

/// The reason why a history cannot be exported.
#[derive(Debug, thiserror::Error)]
pub enum ExportError {
    /// The format cannot express an operation.
    #[error(
        "operation {index}, \"{op}\", {why}; expected reads, writes, compare-and-sets and deletes \
         of registers"
    )]
    Unsupported {
        /// The operation's index in invocation order, from 0.
        index: u32,
        /// The request.
        op: String,
        /// The reason.
        why: &'static str,
    },
    /// The history is truncated, but the export would look complete.
    #[error("the history is cut off, and the exported file could not show it")]
    CutOff,
    /// Writing failed.
    #[error("cannot write the history: {0}")]
    Io(#[from] io::Error),
}

/// Exports a history of registers as Jepsen's EDN, one event per line. Returns how many operations were
/// written, and what the format could not keep. A truncated history or an unsupported operation is detected
/// before the first byte is written.
pub fn write(history: &History, mut out: impl Write) -> Result<ExportSummary, ExportError> {
    if !history.complete {
        return Err(ExportError::CutOff);
    }

    // A read of nil would mean "unknown", so an unused number stands for an absent register.
    let initial = unused_value(history);
    let mut summary = ExportSummary { operations: 0, initial, weakened: 0, omitted: 0 };
    let mut events = Vec::new();
    for operation in &history.operations {
        // A local read may be stale, which a checker of linearizability would report.
        if operation.op.is_local() {
            summary.omitted += 1;
            continue;
        }

        // The result is not needed yet, only the error for an unsupported operation.
        translate(operation, initial, &Bump::new())?;
        summary.operations += 1;
        if is_mismatch_without_value(operation) {
            // This compare-and-set becomes a plain `:fail`, which does not say that the value differed.
            summary.weakened += 1;
        }

        events.push(ExportedEvent { operation, stamp: operation.invoked, is_invocation: true });
        if let Some(stamp) = operation.completed {
            events.push(ExportedEvent { operation, stamp, is_invocation: false });
        }
    }
    // If both events of an operation have the same sequence number, the invocation comes first.
    events
        .sort_unstable_by_key(|event| (event.stamp.seq, event.operation.id, !event.is_invocation));

    let mut arena = Bump::new();
    for (index, event) in events.iter().enumerate() {
        arena.reset();
        event.write(index, initial, &arena, &mut out)?;
    }
    out.flush()?;
    Ok(summary)
}

/// The invocation or the completion of an operation.
struct ExportedEvent<'h> {
    operation: &'h Operation,
    stamp: Timestamp,
    is_invocation: bool,
}

impl ExportedEvent<'_> {
    /// Writes the event as one line of EDN. `index` is its place in the file, and `initial` is the number
    /// that stands for an absent register.
    fn write(
        &self,
        index: usize,
        initial: Value,
        arena: &Bump,
        out: &mut impl Write,
    ) -> Result<(), ExportError> {
        let operation = self.operation;
        let JepsenOperation { function, argument, answer } = translate(operation, initial, arena)?;
        let (kind, value) = match &operation.outcome {
            _ if self.is_invocation => ("invoke", argument),
            Outcome::Ok(_) => ("ok", answer),
            Outcome::Fail(_) => ("fail", argument),
            Outcome::Info(_) => ("info", argument),
        };

        let keyed = [Edn::Text(operation.op.key().as_str()), value];
        let mut fields = vec![
            ("index", Edn::Int(saturating_i64(index as u64))),
            // Jepsen's times are in nanoseconds, ours in microseconds.
            ("time", Edn::Int(saturating_i64(self.stamp.at.0).saturating_mul(1000))),
            ("process", Edn::Int(i64::from(operation.client.0))),
            ("type", Edn::Keyword(kind)),
            ("f", Edn::Keyword(function)),
            ("value", Edn::Sequence(&keyed)),
        ];

        if operation.is_final {
            fields.push(("final?", Edn::Bool(true)));
        }
        if self.is_invocation {
            if let Some(node) = operation.node {
                fields.push(("node", Edn::Text(arena.alloc_str(&node.to_string()))));
            }
        } else if let Outcome::Fail(reason) | Outcome::Info(reason) = &operation.outcome {
            fields.push(("error", Edn::Text(&reason.0)));
        }

        let entries: Vec<_> =
            fields.into_iter().map(|(name, value)| (Edn::Keyword(name), value)).collect();
        writeln!(out, "{}", Edn::Map(&entries))?;
        Ok(())
    }
}

/// Returns the greatest number up to 0 that the history does not use.
fn unused_value(history: &History) -> Value {
    let mut used = BTreeSet::new();
    for operation in &history.operations {
        match &operation.op {
            Op::Write { value, .. } => used.extend([*value]),
            Op::CompareAndSet { expect, value, .. } => {
                used.extend([Some(*value), *expect].into_iter().flatten())
            }
            _ => {}
        }
        let reply = operation.reply();
        if let Some(Reply::Read(seen) | Reply::Compared { observed: seen, .. }) = reply {
            used.extend(*seen);
        }
    }

    let free = (i64::MIN..=0).rev().map(Value).find(|value| !used.contains(value));
    free.expect("a history has fewer operations than there are numbers")
}

fn is_mismatch_without_value(operation: &Operation) -> bool {
    matches!(&operation.op, Op::CompareAndSet { .. })
        && matches!(&operation.outcome, Outcome::Fail(reason) if &*reason.0 == Reason::MISMATCH)
}

/// An operation in Jepsen's terms, without its key.
struct JepsenOperation<'a> {
    function: &'static str,
    /// The value of the invocation.
    argument: Edn<'a>,
    /// The value of an `:ok` completion.
    answer: Edn<'a>,
}

impl<'a> JepsenOperation<'a> {
    fn read(answer: Edn<'a>) -> Self {
        JepsenOperation { function: "read", argument: Edn::Nil, answer }
    }

    /// Returns an update, whose completion repeats its argument.
    fn update(function: &'static str, argument: Edn<'a>) -> Self {
        JepsenOperation { function, argument, answer: argument }
    }
}

/// Translates an operation, with `initial` for an absent value. Fails if the format cannot express
/// the operation.
fn translate<'a>(
    operation: &Operation,
    initial: Value,
    arena: &'a Bump,
) -> Result<JepsenOperation<'a>, ExportError> {
    let unsupported =
        |why| ExportError::Unsupported { index: operation.id.0, op: operation.op.to_string(), why };
    let form = |value: Option<Value>| value_form(value.unwrap_or(initial), arena);

    Ok(match (&operation.op, operation.reply()) {
        (Op::Read { .. }, Some(Reply::Read(seen))) => JepsenOperation::read(form(*seen)),
        // A read without an answer. In this format, nil means "unknown".
        (Op::Read { .. }, _) => JepsenOperation::read(Edn::Nil),
        (Op::Write { value, .. }, _) => JepsenOperation::update("write", form(Some(*value))),
        (Op::Delete { .. }, _) => JepsenOperation::update("write", form(None)),
        (Op::CompareAndSet { expect, value, .. }, reply) => match reply {
            // The reply contradicts itself: it swapped although it saw another value than the expected one,
            // or did not although it saw that value.
            Some(Reply::Compared { swapped, observed }) if *swapped != (observed == expect) => {
                let why = "was refused because of the value that it saw, which EDN cannot express";
                return Err(unsupported(why));
            }
            // A refused compare-and-set has changed nothing, but it has read the value.
            Some(Reply::Compared { swapped: false, observed }) => {
                JepsenOperation::read(form(*observed))
            }
            // It swapped, or it has no reply because it failed or its outcome is unknown.
            _ => {
                let values = [form(*expect), form(Some(*value))];
                JepsenOperation::update("cas", Edn::Sequence(arena.alloc(values)))
            }
        },
        _ => return Err(unsupported("is not an operation on a single register")),
    })
}

/// Returns a value as a number, or as its original text if it was imported as something else.
fn value_form(value: Value, arena: &Bump) -> Edn<'_> {
    value.as_interned().map_or(Edn::Int(value.0), |word| Edn::Symbol(arena.alloc_str(&word)))
}

fn saturating_i64(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checker::linearizable::check_registers;
    use crate::checker::search::Budget;
    use crate::import::ParsedHistory;
    use crate::import::{Format, ReadOptions, open};
    use crate::seed::Seed;
    use crate::testing::{self, Model};

    fn exported(history: &History) -> Result<(String, ExportSummary), String> {
        let mut bytes = Vec::new();
        let exported = write(history, &mut bytes).map_err(|error| error.to_string())?;
        Ok((String::from_utf8(bytes).unwrap(), exported))
    }

    fn read(text: &str, exported: ExportSummary) -> ParsedHistory {
        let initial = Some(exported.initial.to_string());
        let options = ReadOptions { initial, ..ReadOptions::default() };
        let (parsed, format) = open(&mut text.as_bytes(), &options).unwrap();
        assert_eq!(format, Format::JepsenEdn);
        parsed
    }

    #[test]
    fn events_are_exported_in_order() {
        let history = testing::history(
            "register",
            "
            c1 n1 10-40 write r1=0
            c2 n2 15-20 read r1=absent
            c3 n1 30-? write r2=5
            c4 n1 31-35 write r2=6 fail
            c2 n2 50-60 cas r1 0>2
            c4 n2 70-80 cas r1 1>3 saw 2
            c4 n2 90-91 delete r1
            c4 n2 95-96 final local read r1=2
            ",
        );
        let (text, summary) = exported(&history).unwrap();
        assert_eq!(
            summary,
            ExportSummary { operations: 7, initial: Value(-1), weakened: 0, omitted: 1 }
        );
        insta::assert_snapshot!(text, @r#"
    {:index 0, :time 10000000, :process 1, :type :invoke, :f :write, :value ["r1" 0], :node "n1"}
    {:index 1, :time 15000000, :process 2, :type :invoke, :f :read, :value ["r1" nil], :node "n2"}
    {:index 2, :time 20000000, :process 2, :type :ok, :f :read, :value ["r1" -1]}
    {:index 3, :time 30000000, :process 3, :type :invoke, :f :write, :value ["r2" 5], :node "n1"}
    {:index 4, :time 31000000, :process 4, :type :invoke, :f :write, :value ["r2" 6], :node "n1"}
    {:index 5, :time 35000000, :process 4, :type :fail, :f :write, :value ["r2" 6], :error "no-leader"}
    {:index 6, :time 40000000, :process 1, :type :ok, :f :write, :value ["r1" 0]}
    {:index 7, :time 50000000, :process 2, :type :invoke, :f :cas, :value ["r1" [0 2]], :node "n2"}
    {:index 8, :time 60000000, :process 2, :type :ok, :f :cas, :value ["r1" [0 2]]}
    {:index 9, :time 70000000, :process 4, :type :invoke, :f :read, :value ["r1" nil], :node "n2"}
    {:index 10, :time 80000000, :process 4, :type :ok, :f :read, :value ["r1" 2]}
    {:index 11, :time 90000000, :process 4, :type :invoke, :f :write, :value ["r1" -1], :node "n2"}
    {:index 12, :time 91000000, :process 4, :type :ok, :f :write, :value ["r1" -1]}
    "#);
    }

    #[test]
    fn inexpressible_histories_are_rejected() {
        let why = |line: &str| exported(&testing::history("register", line)).unwrap_err();
        insta::assert_snapshot!([
            why("c1 n1 10-20 cas r1 1>2 over 3"),
            why("c1 n1 10-20 cas r1 1>2 saw 1"),
            why("c1 n1 10-20 list r 1,2"),
            why("c1 n1 10-20 append r1=1"),
        ].join("\n"), @r#"
    operation 0, "cas r1 1->2", was refused because of the value that it saw, which EDN cannot express; expected reads, writes, compare-and-sets and deletes of registers
    operation 0, "cas r1 1->2", was refused because of the value that it saw, which EDN cannot express; expected reads, writes, compare-and-sets and deletes of registers
    operation 0, "list r*", is not an operation on a single register; expected reads, writes, compare-and-sets and deletes of registers
    operation 0, "append 1 to r1", is not an operation on a single register; expected reads, writes, compare-and-sets and deletes of registers
    "#);
        let mut cut = testing::history("register", "c1 n1 10-20 write r1=1");
        cut.complete = false;
        assert!(exported(&cut).unwrap_err().contains("cut off"));
    }

    #[test]
    fn an_exported_history_gets_the_same_verdict() {
        let mut stream = Seed(20_261_121).stream("export");
        let (mut impossible, mut cases) = (0, 0);
        for case in 0..4000 {
            let model = match case % 2 {
                0 => Model::Registers { keys: 2 },
                _ => Model::Repeats { keys: 2 },
            };
            let history = testing::random(&mut stream, model);
            // Skip contradictory histories, and those that the export weakens.
            let Ok((text, summary)) = exported(&history) else { continue };
            if summary.weakened > 0 {
                continue;
            }
            let before = check_registers(&history, Budget::default());
            let after = crate::judge::assess(&read(&text, summary)).verdict;
            // A history without any response is undecided after the import.
            let [before, after] = [
                before.verdict != crate::verdict::Verdict::Fail,
                after != crate::verdict::Verdict::Fail,
            ];
            assert_eq!(before, after, "{text}{}", testing::file(&history));
            (impossible, cases) = (impossible + usize::from(!before), cases + 1);
        }
        assert!(
            cases > 2000 && impossible > 500 && impossible < cases - 500,
            "{impossible}/{cases}"
        );
    }
}
