//! The `put` and `get` commands. We use one client per node, and record its operations.

use super::command::Reply;
use crate::run::shared::clients::Worker;
use crate::run::shared::workload::Workload;

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use splitbrain_history::operation::{self, Consistency, Key, NodeId, Op, Outcome, Value};
use splitbrain_history::{Micros, Origin};
use splitbrain_workloads::WorkloadSpec;

/// Histories only hold numbers, so we map the user's words to numbers, starting with this one.
const FIRST_WORD: i64 = 1_000_001;

/// The clients that send the user's reads and writes.
pub(super) struct Operations<'a> {
    workload: &'a Workload<'a>,
    clients: BTreeMap<NodeId, Worker>,
    /// The words written so far, ordered by their assigned numbers.
    words: Vec<String>,
}

impl<'a> Operations<'a> {
    pub(super) fn new(workload: &'a Workload<'a>) -> Self {
        Operations { workload, clients: BTreeMap::new(), words: Vec::new() }
    }

    pub(super) async fn put(
        &mut self,
        node: NodeId,
        key: Key,
        text: &str,
    ) -> anyhow::Result<Reply> {
        if let Some(why) = self.refusal(node) {
            return Ok(Err(why));
        }

        let number = text.parse().ok().filter(|number| (0..FIRST_WORD).contains(number));
        let value = number.unwrap_or_else(|| self.number_of(text));
        let outcome = self.call(node, &Op::Write { key, value: Value(value) }).await?;

        let note = match number {
            Some(_) => String::new(),
            None => format!(" ({text} is stored as {value})"),
        };
        Ok(Ok(self.describe(&outcome) + &note))
    }

    pub(super) async fn get(
        &mut self,
        node: NodeId,
        key: Key,
        consistency: Consistency,
    ) -> anyhow::Result<Reply> {
        if let Some(why) = self.refusal(node) {
            return Ok(Err(why));
        }

        let read = Op::Read { key, consistency };
        if !read.is_local() {
            let outcome = self.call(node, &read).await?;
            return Ok(Ok(self.describe_read(&outcome)));
        }
        if !self.workload.target.reads_locally() {
            return Ok(Err("this store has no local reads".to_string()));
        }

        // A local read guarantees nothing, so it is recorded as a probe, which no checker judges.
        let outcome = self.workload.clients.direct(node).call(&read).await;
        Ok(Ok(self.describe_read(&outcome)))
    }

    /// Returns why `put` and `get` can't be sent to `node`, or `None` if they can.
    fn refusal(&self, node: NodeId) -> Option<String> {
        if !matches!(self.workload.plan.workload, WorkloadSpec::Register(_)) {
            return Some("this store has no registers; use its own client".to_string());
        }

        let nodes = self.workload.cluster.client_nodes();
        if nodes.contains(&node) {
            return None;
        }
        let names: Vec<String> = nodes.iter().map(NodeId::to_string).collect();
        Some(format!("expected one of {}, got {node}", names.join(", ")))
    }

    /// Returns the number that represents a word, assigning the next free number to a new word.
    fn number_of(&mut self, word: &str) -> i64 {
        let known = self.words.iter().position(|known| known == word);
        let index = known.unwrap_or_else(|| {
            self.words.push(word.to_string());
            self.words.len() - 1
        });
        FIRST_WORD + index as i64
    }

    async fn call(&mut self, node: NodeId, op: &Op) -> anyhow::Result<Outcome> {
        let client = match self.clients.entry(node) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => entry.insert(self.workload.clients.worker(node).await?),
        };
        Ok(client.call(op, Origin::Load(Micros(0))).await)
    }

    fn describe_read(&self, outcome: &Outcome) -> String {
        match outcome {
            Outcome::Ok(_) => self.describe(outcome),
            Outcome::Fail(reason) | Outcome::Info(reason) => format!("failed: {reason}"),
        }
    }

    fn describe(&self, outcome: &Outcome) -> String {
        match outcome {
            Outcome::Ok(operation::Reply::Written) => "ok".to_string(),
            Outcome::Ok(operation::Reply::Read(None)) => "absent".to_string(),
            Outcome::Ok(operation::Reply::Read(Some(Value(number)))) => {
                let index = usize::try_from(number.saturating_sub(FIRST_WORD)).ok();
                let word = index.and_then(|index| self.words.get(index));
                word.cloned().unwrap_or_else(|| number.to_string())
            }
            Outcome::Ok(other) => format!("a non-numeric response: {other:?}"),
            Outcome::Fail(reason) => format!("failed, and had no effect: {reason}"),
            Outcome::Info(reason) => format!("unknown whether it took effect: {reason}"),
        }
    }
}
