//! Checks the description of the target before the load, by writing, reading and swapping a value
//! and by parsing the status.
//!
//! A mistake in the description makes any store look broken. While all nodes are healthy, it can
//! still be distinguished from a bug of the store.

use std::time::Duration;

use anyhow::bail;
use splitbrain_workloads::operation::{
    Consistency, Key, Op, OpKind, Outcome, Reason, Reply, Value,
};
use tokio::time::Instant;

use super::Run;
use crate::results::secret;
use crate::store::request::Request;
use crate::testbed::Testbed as _;

/// The time limit for all attempts. A cluster that reports no leader may still be electing one.
const BOUND: Duration = Duration::from_secs(10);

/// A key that is never written.
const ABSENT: &str = "preflight-absent";

/// The pause between two attempts.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

impl Run<'_> {
    /// Tries the operations of the workload, if it uses registers or lists. Fails with the last
    /// wrong answer if no node answers correctly.
    pub(super) async fn preflight(&self) -> anyhow::Result<()> {
        let topology = self.cluster.topology();
        if let Some(diagnosis) = self.target.diagnose_status(&topology, false, BOUND).await {
            bail!("{diagnosis}\n  = help: docs/targets.md explains the keys of a description");
        }
        self.try_process_command().await?;
        self.await_owners().await?;
        self.try_pointers().await?;
        let kinds = self.plan.workload.kinds();
        if !kinds.contains(&OpKind::Read) || !kinds.contains(&OpKind::Write) {
            return Ok(());
        }
        let deadline = Instant::now() + BOUND;
        let mut value = 1;
        loop {
            let mut problem = String::new();
            for node in self.target.client_nodes() {
                let mut client = self.clients.direct(node);
                let mut wrong = None;
                for (op, expected) in steps(value, &kinds) {
                    let outcome = client.call(&op).await;
                    // A store may answer a read of an absent key with an error, but not with
                    // something that the checkers would take for a phantom.
                    let is_harmless = op.key().as_str() == ABSENT && outcome.as_invalid().is_none();
                    if !expected.contains(&outcome) && !is_harmless {
                        wrong = Some((op, expected, outcome));
                        break;
                    }
                }
                let Some((op, expected, got)) = wrong else { return Ok(()) };
                let (expected, got) = (describe(&expected[0]), describe(&got));
                let answer = client.last_answer();
                problem = match topology.driver {
                    Some(_) => format!(
                        "the driver answered `{op}` on {node} with {answer}; expected {expected}"
                    ),
                    None => format!(
                        "{node} answered `{op}` with {answer}; expected {expected}, got {got}"
                    ),
                };
                value += 3;
            }
            if let Some(fault) = topology.driver.as_ref().and_then(|driver| driver.fault()) {
                bail!("the driver is broken: {fault}");
            }
            if Instant::now() > deadline {
                let help = match topology.driver {
                    Some(_) => {
                        "every driver must carry out `read` and `write`; see docs/drivers.md"
                    }
                    None => {
                        "docs/targets.md explains `value`, `absent`, `ok`, `fails`, `done` and `refused`"
                    }
                };
                bail!(
                    "the store or its description is wrong, before any fault: {problem}\n  = help: {help}"
                );
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }

    /// Requires that the command `process` finds the nodes, which all serve now. During a fault, a
    /// failure of this command only means that a node is down.
    async fn try_process_command(&self) -> anyhow::Result<()> {
        let Some(line) = &self.target.description().process else { return Ok(()) };
        for node in self.target.client_nodes() {
            if self.cluster.process(node).await.is_none() {
                let (code, output) = self.cluster.run_for(node, line, BOUND).await?;
                bail!(
                    "`process: {line}` printed no ID for {node}, which is running (exit code {code}): {}\n  \
                     = help: docs/targets.md explains the commands of an external cluster",
                    secret::masked(&output)
                );
            }
        }
        Ok(())
    }

    /// Updates a list, siblings or a counter, and reads that back. A pointer that finds nothing means
    /// an empty result, because stores omit empty fields, so a typo in it would look like the loss of
    /// every write. All other wrong answers are left to the checkers.
    async fn try_pointers(&self) -> anyhow::Result<()> {
        let (key, value) = (Key::new("preflight/1"), Value(1));
        let consistency = Consistency::Linearizable;
        let (write, read) = match self.plan.workload.first_reads(Default::default()).first() {
            Some(Op::List { .. }) => {
                (Op::Write { key, value }, Op::List { prefix: Key::new("preflight/"), consistency })
            }
            Some(Op::ReadList { .. }) => {
                let key = Key::new("preflight-list");
                (Op::Append { key: key.clone(), value }, Op::ReadList { key, consistency })
            }
            Some(Op::ReadSiblings { .. }) => {
                let (key, seen) = (Key::new("preflight-siblings"), Box::default());
                let write = Op::WriteSiblings { key: key.clone(), value, seen };
                (write, Op::ReadSiblings { key, consistency })
            }
            _ if self.plan.workload.kinds().contains(&OpKind::Add) => {
                let key = Key::new("preflight-counter");
                (Op::Add { key: key.clone(), by: 1 }, Op::Read { key, consistency })
            }
            _ => return Ok(()),
        };
        // A request without a key would show the element to the workload too.
        let has_key = |op: &Op| {
            let request = self.target.description().http.get(&op.kind());
            let names = request.map(Request::names).unwrap_or_default();
            names.iter().any(|name| name.starts_with("key") || name.starts_with("prefix"))
        };
        let topology = self.cluster.topology();
        // The shipped descriptions are tested, and a driver has no JSON pointers.
        let is_own = self.plan.target.own.is_some() && topology.driver.is_none();
        if !is_own || !has_key(&write) || !has_key(&read) {
            return Ok(());
        }
        for node in self.target.client_nodes() {
            let mut client = self.clients.direct(node);
            if !matches!(client.call(&write).await, Outcome::Ok(_)) {
                continue;
            }
            let deadline = Instant::now() + BOUND;
            while let Some((pointer, what)) = empty_pointer(&client.call_final(&read).await) {
                if Instant::now() > deadline {
                    bail!(
                        "the store or its description is wrong, before any fault: after `{write}`, \
                         {node} answered `{read}` with {}, in which `{pointer}` finds no {what}\n  \
                         = help: docs/targets.md explains `{pointer}`",
                        client.last_answer()
                    );
                }
                tokio::time::sleep(RETRY_PAUSE).await;
            }
            break;
        }
        Ok(())
    }
}

/// Returns the key of a pointer that found nothing in an answer, and what it should have found.
fn empty_pointer(outcome: &Outcome) -> Option<(&'static str, &'static str)> {
    let Outcome::Ok(reply) = outcome else { return None };
    match reply {
        Reply::Listed(values) if values.is_empty() => Some(("values", "element")),
        Reply::Siblings(siblings) if siblings.values.is_empty() => Some(("values", "value")),
        Reply::Siblings(siblings) if siblings.context.is_empty() => Some(("context", "context")),
        Reply::Read(None) => Some(("value", "total")),
        _ => None,
    }
}

/// Returns a sequence of operations for a single client, each with its acceptable outcomes.
fn steps(value: i64, kinds: &[OpKind]) -> Vec<(Op, Vec<Outcome>)> {
    let key = Key::new("preflight");
    let swap = |expect, value| Op::CompareAndSet {
        key: key.clone(),
        expect: Some(Value(expect)),
        value: Value(value),
    };
    let compared = |swapped, observed| {
        Outcome::Ok(Reply::Compared { swapped, observed: Some(Value(observed)) })
    };
    let read = Op::Read { key: key.clone(), consistency: Consistency::Linearizable };
    let held = |value| vec![Outcome::Ok(Reply::Read(Some(Value(value))))];
    let mut steps = vec![
        (Op::Write { key: key.clone(), value: Value(value) }, vec![Outcome::Ok(Reply::Written)]),
        // A second key exposes a request that lacks `{key}`.
        (
            Op::Write { key: Key::new("preflight-2"), value: Value(value + 2) },
            vec![Outcome::Ok(Reply::Written)],
        ),
        (read.clone(), held(value)),
        (
            Op::Read { key: Key::new(ABSENT), consistency: Consistency::Linearizable },
            vec![Outcome::Ok(Reply::Read(None))],
        ),
    ];
    if kinds.contains(&OpKind::CompareAndSet) {
        // Some stores do not return the current value on a mismatch.
        let mismatch = Outcome::Fail(Reason::new(Reason::MISMATCH));
        steps.extend([
            (swap(value + 1, value + 2), vec![compared(false, value), mismatch]),
            (swap(value, value + 1), vec![compared(true, value)]),
            (read.clone(), held(value + 1)),
        ]);
    }
    if kinds.contains(&OpKind::Delete) {
        steps.extend([
            (Op::Delete { key: key.clone() }, vec![Outcome::Ok(Reply::Deleted)]),
            (read, vec![Outcome::Ok(Reply::Read(None))]),
        ]);
    }
    steps
}

fn describe(outcome: &Outcome) -> String {
    match outcome {
        Outcome::Ok(Reply::Written | Reply::Deleted) => "a success".to_string(),
        outcome => serde_json::to_string(outcome).unwrap_or_default(),
    }
}
