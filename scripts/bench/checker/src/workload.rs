//! Generates histories for the workloads that have no total order, `siblings` and `counter: { sums:
//! false }`, by simulating a correct store. There are 20 concurrent clients, and 1 % of their
//! operations get no response.

use std::collections::{BTreeSet, HashMap};

use anyhow::bail;
use rand::RngExt;
use splitbrain_history::{Header, History, Micros, Operation, OperationId, Operations, Origin, Timestamp};
use splitbrain_history::operation::{ClientId, Consistency, Key, NodeId, Op, Outcome, Reason, Reply, Siblings, Value};
use splitbrain_history::seed::Seed;
use splitbrain_workloads::{WorkloadSpec, written_keys};

const CLIENTS: u32 = 20;

#[derive(Default)]
struct Store {
    siblings: HashMap<Key, BTreeSet<Value>>,
    totals: HashMap<Key, i64>,
}

impl Store {
    fn execute(&mut self, op: &Op) -> anyhow::Result<Reply> {
        Ok(match op {
            Op::Read { key, .. } => Reply::Read(self.totals.get(key).copied().map(Value)),
            Op::Add { key, by } => {
                *self.totals.entry(key.clone()).or_default() += by;
                Reply::Written
            }
            Op::ReadSiblings { key, .. } => {
                let values = self.siblings.get(key).cloned().unwrap_or_default();
                Reply::Siblings(Box::new(Siblings { values, context: "n1:1".to_string() }))
            }
            Op::WriteSiblings { key, value, seen } => {
                let values = self.siblings.entry(key.clone()).or_default();
                values.retain(|old| !seen.values.contains(old));
                values.insert(*value);
                Reply::Written
            }
            other => bail!("this store cannot {other}"),
        })
    }
}

/// Returns a history of `count` operations, followed by the final reads.
pub fn history(spec: &WorkloadSpec, count: usize) -> anyhow::Result<History> {
    let (mut generator, mut random) = (spec.generator(Seed(1)), Seed(1).stream("store"));
    let (mut store, mut operations) = (Store::default(), Vec::new());
    let mut stamps = (0..).map(|seq| Timestamp { seq, at: Micros(seq) });
    let mut now = || stamps.next().expect("the range has no end");
    let invoke = |client, node, op, is_final, invoked| {
        let (id, node, origin) = (OperationId(0), Some(NodeId(node)), Origin::final_if(is_final));
        let outcome = Outcome::Info(Reason::new("timeout"));
        Operation { id, client, node, via: None, op, origin, invoked, completed: None, outcome }
    };
    let mut clients: Vec<(ClientId, Option<Operation>)> =
        (0..CLIENTS).map(|client| (ClientId(client), None)).collect();
    while operations.len() < count {
        let (client, open) = &mut clients[random.random_range(0..CLIENTS) as usize];
        let Some(mut operation) = open.take() else {
            *open = generator.next(*client).map(|op| invoke(*client, 1, op, false, now()));
            continue;
        };
        let reply = store.execute(&operation.op)?;
        operation.completed = Some(now());
        match random.random_ratio(1, 100) {
            true => client.0 += CLIENTS,
            false => operation.outcome = Outcome::Ok(reply),
        }
        generator.completed(operation.client, &operation.op, &operation.outcome);
        operations.push(operation);
    }
    let written = written_keys(&operations);
    for node in 1..=3 {
        for op in spec.final_reads(&written, Consistency::Local) {
            let outcome = Outcome::Ok(store.execute(&op)?);
            let read = invoke(ClientId(u32::MAX - 1), node, op, true, now());
            operations.push(Operation { completed: Some(now()), outcome, ..read });
        }
    }
    let operations = Operations::new(operations)?;
    Ok(History { header: Header::new(spec.kind(), 3), operations, complete: true })
}
