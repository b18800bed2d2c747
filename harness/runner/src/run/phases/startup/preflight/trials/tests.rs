//! Tests that the table covers every workload, and that the runner tells target mistakes from store
//! bugs.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use serde_json::json;
use splitbrain_history::operation::stream::Message;
use splitbrain_history::operation::{ClientId, Key, NodeId, Op, Outcome, Reason, Reply, Value};
use splitbrain_history::seed::Seed;
use splitbrain_targets::Client;
use splitbrain_workloads::{WORKLOADS, WorkloadSpec};
use tokio::time::Instant;

use super::{Runner, Scratch, TRIALS, Usage};

fn workload(name: &str) -> WorkloadSpec {
    serde_json::from_value(json!({ name: {} })).unwrap()
}

fn tried(workload: &WorkloadSpec) -> Vec<Op> {
    let usage = Usage::for_workload(workload, Seed(1), true);
    let needed = TRIALS.iter().filter(|trial| (trial.is_needed)(&usage));
    let probes = needed.flat_map(|trial| (trial.script)(&Scratch { usage: &usage, attempt: 1 }));
    probes.map(|(op, _)| op).collect()
}

#[test]
fn every_kind_of_operation_is_tried_on_keys_that_the_workload_cannot_see() {
    for (name, _) in WORKLOADS {
        let workload = workload(name);
        let tried = tried(&workload);
        for kind in workload.kinds() {
            assert!(tried.iter().any(|op| op.kind() == kind), "{name} has no trial of {kind}");
        }

        let mut generator = workload.generator(Seed(1));
        for own in (0..100).filter_map(|client| generator.next(ClientId(client))) {
            let is_visible = |op: &Op| op.key().as_str().starts_with(own.key().as_str());
            assert!(!tried.iter().any(is_visible), "{name}: {own}");
        }
    }
}

#[test]
fn keys_have_the_punctuation_of_the_workload() {
    let has_slash = |op: &Op| op.key().as_str().contains('/');

    assert!(tried(&workload("set")).iter().all(has_slash));
    assert!(!tried(&workload("register")).iter().any(has_slash));
    assert!(!tried(&workload("set").adapted(&[])).iter().any(has_slash));
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Quirk {
    DelayedVisibility,
    LosesFirstMessage,
    AppliesTwice,
    FixedLogs,
    ReadOnly,
    ShowsNothing,
}

/// A fake log store in which only n2 serves requests.
struct Logs {
    node: NodeId,
    quirk: Quirk,
    sent: Arc<Mutex<Vec<(Key, Value, Instant)>>>,
}

#[async_trait]
impl Client for Logs {
    async fn call(&mut self, op: &Op) -> Outcome {
        if self.node != NodeId(2) {
            return Outcome::Fail(Reason::new("not-leader"));
        }
        if self.quirk == Quirk::FixedLogs && op.key().as_str().starts_with("preflight") {
            return Outcome::Fail(Reason::new("no-such-log"));
        }

        let mut sent = self.sent.lock().unwrap();
        if let Op::Send { log, value } = op {
            if self.quirk == Quirk::ReadOnly {
                return Outcome::Info(Reason::new("read-only"));
            }
            sent.push((log.clone(), *value, Instant::now()));
            return Outcome::Ok(Reply::Sent { offset: 0 });
        }

        let Some((_, value, at)) = sent.iter().find(|(log, ..)| log == op.key()) else {
            return Outcome::Ok(Reply::Polled(Vec::new()));
        };
        let copies = match self.quirk {
            Quirk::DelayedVisibility if at.elapsed() < Duration::from_millis(1_200) => 0,
            Quirk::LosesFirstMessage if sent.len() == 1 => 0,
            Quirk::ShowsNothing => 0,
            Quirk::AppliesTwice => 2,
            _ => 1,
        };
        Outcome::Ok(Reply::Polled(vec![Message { offset: 0, value: *value }; copies]))
    }
}

async fn try_logs(quirk: Quirk, limit: Duration) -> Result<(), String> {
    let usage = Usage::for_workload(&workload("log"), Seed(1), false);
    let trial = TRIALS.iter().find(|trial| (trial.is_needed)(&usage)).unwrap();
    let sent = Arc::new(Mutex::default());
    let connect = |node| Box::new(Logs { node, quirk, sent: sent.clone() }) as Box<dyn Client>;
    let nodes: Vec<NodeId> = NodeId::first(3).collect();

    let mut runner = Runner::new(&connect, nodes.clone(), nodes, &usage, 1);
    let result = runner.run(trial, limit).await;
    result.map_err(|rejection| rejection.describe(&rejection.node.to_string()))
}

#[tokio::test]
async fn bugs_and_unusual_stores_are_left_to_the_checkers() {
    use Quirk::*;
    for quirk in [DelayedVisibility, LosesFirstMessage, AppliesTwice, FixedLogs] {
        assert_eq!(try_logs(quirk, Duration::from_secs(60)).await, Ok(()), "{quirk:?}");
    }
}

#[tokio::test]
async fn a_store_that_never_works_is_rejected_with_the_answer_of_its_leader() {
    for (quirk, expected) in [(Quirk::ReadOnly, "read-only"), (Quirk::ShowsNothing, "the value")] {
        let error = try_logs(quirk, Duration::ZERO).await.unwrap_err();
        assert!(error.starts_with("n2 responded") && error.contains(expected), "{error}");
    }
}
