//! Witnesses: verified linearizations that justify a pass, as written by `splitbrain check
//! --witness`.
//!
//! A checker proposes the order, and [`replay`] verifies it independently. A witness proves
//! linearizability, but nothing about lost writes or replicas. The file is JSON lines: a header,
//! then the operations of each key in linearization order.
//!
//! ```text
//! {"witness":1,"model":"register","operations":3,"placed":2,"orders":1}
//! {"of":"r1","operation":0,"client":1,"began":0,"ended":1,"did":"write r1=5","outcome":{"ok":"written"}}
//! {"of":"r1","operation":2,"client":2,"began":4,"ended":5,"did":"read r1","outcome":{"ok":{"read":5}}}
//! ```
//!
//! `operation` is the index in invocation order; in an imported history, among the checked
//! operations. `began` and `ended` are sequence numbers. An indeterminate operation has no `ended`.

use std::io::{self, Write};

use rustc_hash::FxHashMap;
use serde::Serialize;
use serde_with::skip_serializing_none;

use super::calls::show;
use crate::checker::recheck::replay;
use crate::checker::search::{self, Budget, Decision};
use crate::checker::{linearizable, rw_register};
use crate::history::{History, Kind, OperationId};
use crate::import::{ModelName, ParsedHistory};
use crate::model::{CallOf, Model};
use crate::operation::Outcome;

/// The version of the file format that this build writes.
pub const FORMAT_VERSION: u32 = 1;

/// A linearization that [`replay`] has verified.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Witness {
    model: String,
    operations: usize,
    orders: usize,
    placed: Vec<Entry>,
}

/// The reason why a history has no witness.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NoWitness {
    /// No linearization exists, or none was found.
    #[error("{0}")]
    NoOrder(String),
    /// The replay rejected the checker's linearization, so one of the two has a bug.
    #[error(
        "the order that the checkers found does not explain the history, which is a bug in \
         Splitbrain: {0}"
    )]
    Refused(String),
}

/// One operation of a witness.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
struct Entry {
    /// The key, or `all`.
    of: String,
    operation: usize,
    client: u32,
    began: u64,
    ended: Option<u64>,
    did: String,
    /// `None` for the calls of a model, where `did` includes the response.
    outcome: Option<Outcome>,
}

#[derive(Serialize)]
struct Header<'a> {
    witness: u32,
    model: &'a str,
    operations: usize,
    placed: usize,
    orders: usize,
}

impl Witness {
    /// Finds a linearization, which is one order of the operations for each key or partition, and verifies
    /// it by a replay. A failing history has none, nor has one whose model asks for no such order.
    pub fn find(parsed: &ParsedHistory, budget: Budget<'_>) -> Result<Witness, NoWitness> {
        // The number of orders, and the operations in them, one order after the other.
        let (orders, placed) = match parsed {
            // Its transactions span several registers, so they are ordered as calls on all of them.
            ParsedHistory::Operations(history) if history.header.kind == Kind::RwRegister => {
                let calls = rw_register::calls(history).map_err(NoWitness::NoOrder)?;
                let calls: Vec<_> = calls.into_iter().map(|(_, call)| call).collect();
                linearize_calls(&rw_register::model(), &calls, budget)?
            }
            // This model allows stale reads, so a history can pass without a linearization.
            ParsedHistory::Operations(_) if parsed.model() == ModelName::InsertionOrder => {
                return Err(without_order(parsed));
            }
            ParsedHistory::Operations(history) => linearize_history(history, budget)?,
            ParsedHistory::KeyValue(history) => {
                linearize_calls(&history.model, &history.calls, budget)?
            }
            ParsedHistory::Mutex(history) => {
                linearize_calls(&history.model, &history.calls, budget)?
            }
            ParsedHistory::Set(history) => linearize_calls(&history.model, &history.calls, budget)?,
            ParsedHistory::Counter(history) => {
                linearize_calls(&history.model, &history.calls, budget)?
            }
            ParsedHistory::UnorderedQueue(history) => {
                linearize_calls(&history.model, &history.calls, budget)?
            }
            ParsedHistory::Log(_) | ParsedHistory::Jobs(_) | ParsedHistory::Watch(_) => {
                return Err(without_order(parsed));
            }
        };

        let model = match parsed {
            ParsedHistory::Operations(history) => history.header.kind.to_string(),
            other => other.model().name().to_string(),
        };
        Ok(Witness { model, operations: parsed.operations(), orders, placed })
    }

    /// Returns the number of operations in the witness. Failed and unobserved operations are
    /// omitted.
    pub fn placed(&self) -> usize {
        self.placed.len()
    }

    /// Returns the number of linearizations: one per key, or one in total.
    pub fn orders(&self) -> usize {
        self.orders
    }

    /// Writes the witness file.
    pub fn write(&self, mut out: impl Write) -> io::Result<()> {
        let header = Header {
            witness: FORMAT_VERSION,
            model: &self.model,
            operations: self.operations,
            placed: self.placed.len(),
            orders: self.orders,
        };
        serde_json::to_writer(&mut out, &header)?;
        out.write_all(b"\n")?;
        for placed in &self.placed {
            serde_json::to_writer(&mut out, placed)?;
            out.write_all(b"\n")?;
        }
        out.flush()
    }
}

fn without_order(parsed: &ParsedHistory) -> NoWitness {
    let model = parsed.model().name();
    NoWitness::NoOrder(format!(
        "the model {model} asks for promises, not for one order of all operations"
    ))
}

/// Finds a linearization, and verifies it by a replay. It has one order for a set, or one for each
/// register. Returns the number of orders, and an entry for each operation in them, one order after the
/// other. A truncated history has none.
fn linearize_history(
    history: &History,
    budget: Budget<'_>,
) -> Result<(usize, Vec<Entry>), NoWitness> {
    if !history.complete {
        return Err(NoWitness::NoOrder("the history is cut off".to_string()));
    }

    let (names, orders): (Vec<String>, Vec<Vec<OperationId>>) = if history.header.kind == Kind::Set
    {
        let order = linearizable::witness_set(history).map_err(NoWitness::NoOrder)?;
        (vec!["all".to_string()], vec![order])
    } else {
        let by_key =
            linearizable::witness_registers(history, budget).map_err(NoWitness::NoOrder)?;
        by_key.into_iter().map(|(key, order)| (key.to_string(), order)).unzip()
    };
    replay::replay(history, &orders).map_err(NoWitness::Refused)?;

    let mut placed = Vec::with_capacity(history.operations.len());
    for (name, order) in names.iter().zip(&orders) {
        for id in order {
            let operation = history.operation(*id);
            placed.push(Entry {
                of: name.clone(),
                operation: id.0 as usize,
                client: operation.client.0,
                began: operation.invoked.seq,
                ended: operation.ended(),
                did: operation.op.to_string(),
                outcome: Some(operation.outcome.clone()),
            });
        }
    }
    Ok((orders.len(), placed))
}

/// Finds a linearization of each partition of the calls, such as those on one key, and verifies it by a
/// replay. Returns the number of these orders, and an entry for each call in them, one order after the
/// other.
fn linearize_calls<M: Model>(
    model: &M,
    calls: &[CallOf<M>],
    budget: Budget<'_>,
) -> Result<(usize, Vec<Entry>), NoWitness> {
    let orders = search::witness(model, calls, budget).map_err(|decision| {
        NoWitness::NoOrder(match *decision {
            Decision::Undecided(overrun) => overrun.why,
            _ => "no order of the operations explains every answer".to_string(),
        })
    })?;

    let parts = search::parts(model, calls);
    let mut placed = Vec::with_capacity(calls.len());
    for (part, order) in parts.iter().zip(&orders) {
        replay_partition(model, calls, part, order)?;
        for index in order {
            let call = &calls[*index];
            let key = model.partition(&call.input);
            placed.push(Entry {
                of: key.map_or_else(|| "all".to_string(), ToString::to_string),
                operation: *index,
                client: call.client.0,
                began: call.began,
                ended: call.ended,
                did: show(model, call),
                outcome: None,
            });
        }
    }
    Ok((orders.len(), placed))
}

/// Verifies the order of one partition. `part` and `order` hold indices into `calls`.
fn replay_partition<M: Model>(
    model: &M,
    calls: &[CallOf<M>],
    part: &[usize],
    order: &[usize],
) -> Result<(), NoWitness> {
    // The replay takes the calls of one partition, numbered from 0.
    let alone: Vec<_> = part.iter().map(|index| calls[*index].clone()).collect();
    let position: FxHashMap<usize, usize> =
        part.iter().enumerate().map(|(position, index)| (*index, position)).collect();

    // A call from another partition gets an invalid index, which the replay rejects.
    let renumbered: Vec<usize> =
        order.iter().map(|index| position.get(index).copied().unwrap_or(usize::MAX)).collect();
    replay::replay_calls(model, &alone, &renumbered).map_err(NoWitness::Refused)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::import::{ReadOptions, open};
    use crate::testing::history;

    fn written(parsed: &ParsedHistory) -> String {
        let witness = Witness::find(parsed, Budget::default()).unwrap();
        let mut bytes = Vec::new();
        witness.write(&mut bytes).unwrap();
        String::from_utf8(bytes).unwrap()
    }

    #[test]
    fn a_register_witness_is_written_key_by_key() {
        let history = history(
            "register",
            "
            c1 n1 10-40 write r1=1
            c2 n2 15-20 read r1=absent
            c3 n1 30-? write r2=5
            c2 n2 50-60 cas r1 1>2
            c4 n2 70-80 read r2=5
            ",
        );
        insta::assert_snapshot!(written(&ParsedHistory::Operations(history)), @r#"
    {"witness":1,"model":"register","operations":5,"placed":5,"orders":2}
    {"of":"r1","operation":1,"client":2,"began":1,"ended":2,"did":"read r1","outcome":{"ok":{"read":null}}}
    {"of":"r1","operation":0,"client":1,"began":0,"ended":4,"did":"write r1=1","outcome":{"ok":"written"}}
    {"of":"r1","operation":3,"client":2,"began":5,"ended":6,"did":"cas r1 1->2","outcome":{"ok":{"compared":{"swapped":true,"observed":1}}}}
    {"of":"r2","operation":2,"client":3,"began":3,"did":"write r2=5","outcome":{"info":"open"}}
    {"of":"r2","operation":4,"client":4,"began":7,"ended":8,"did":"read r2","outcome":{"ok":{"read":5}}}
    "#);
    }

    #[test]
    fn a_model_witness_is_written_partition_by_partition() {
        let text = r#"{:process 0, :type :invoke, :f :append, :key "0", :value "a"}
            {:process 1, :type :invoke, :f :put, :key "1", :value "b"}
            {:process 0, :type :ok, :f :append, :key "0", :value "a"}
            {:process 1, :type :ok, :f :put, :key "1", :value "b"}
            {:process 0, :type :invoke, :f :get, :key "0", :value nil}
            {:process 0, :type :ok, :f :get, :key "0", :value "a"}"#;
        let (parsed, _) = open(&mut text.as_bytes(), &ReadOptions::default()).unwrap();
        insta::assert_snapshot!(written(&parsed), @r#"
    {"witness":1,"model":"key-value","operations":3,"placed":3,"orders":2}
    {"of":"0","operation":0,"client":0,"began":1,"ended":3,"did":"append 0 \"a\": ok"}
    {"of":"0","operation":2,"client":0,"began":5,"ended":6,"did":"get 0: \"a\""}
    {"of":"1","operation":1,"client":1,"began":2,"ended":4,"did":"put 1 \"b\": ok"}
    "#);
    }

    #[test]
    fn failing_truncated_and_unsupported_histories_have_no_witness() {
        let mut stale = history(
            "register",
            "
            c1 n1 10-20 write r1=1
            c2 n2 30-40 read r1=absent
            ",
        );
        let why = |history: &History| {
            let parsed = ParsedHistory::Operations(history.clone());
            Witness::find(&parsed, Budget::default()).unwrap_err().to_string()
        };
        assert_eq!(
            why(&stale),
            "there is no order of the operations on r1 that explains every answer"
        );
        stale.complete = false;
        assert_eq!(why(&stale), "the history is cut off");
        let counter = history("counter", "c1 n1 10-20 add n=1");
        assert!(why(&counter).contains("add 1 to n"), "{}", why(&counter));
    }
}
