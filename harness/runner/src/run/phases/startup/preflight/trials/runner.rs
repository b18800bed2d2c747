//! Sends each trial's probes, and retries until they succeed or time runs out.
//!
//! For example, if n1 is a follower and rejects the trial's write, we try n2. If n2 accepts it, we
//! then cycle through the nodes until a read returns the value. If none does within a second, we
//! start over with new keys and wait twice as long.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use splitbrain_history::operation::{NodeId, Op, Outcome, Reply};
use splitbrain_targets::Client;
use splitbrain_targets::client::advice;
use tokio::time::{Instant, sleep};

use super::{Expect, Probe, Scratch, Trial, Usage};

/// The pause before we retry a probe or trial.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// How long the first attempt waits for a write to become visible. The write may also have been
/// lost, so we then make a new attempt that waits twice as long.
const FIRST_PATIENCE: Duration = Duration::from_secs(1);

/// A response that didn't meet its expectation.
#[derive(Debug)]
pub(crate) struct Rejection {
    pub node: NodeId,
    pub op: Op,
    expected: Expect,
    pub outcome: Outcome,
    /// The raw response from the store or driver.
    answer: String,
}

impl Rejection {
    /// Returns whether the store reported an error, instead of a success with the wrong content.
    pub(crate) fn is_error(&self) -> bool {
        Expect::Error.is_met_by(&self.outcome) && !self.outcome.is_unmet_condition()
    }

    /// Returns whether the target or its driver can't send the operation, however often we ask.
    fn is_final(&self) -> bool {
        self.outcome.is_unsupported()
            || matches!(&self.outcome, Outcome::Fail(reason) if reason.code() == advice::MISTAKE)
    }

    /// Returns whether we interpreted the response as an unmet condition.
    pub(crate) fn is_unmet_condition(&self) -> bool {
        self.outcome.is_unmet_condition()
    }

    /// Returns whether the operation read a key that was never written.
    pub(crate) fn is_of_absent_key(&self) -> bool {
        self.expected == Expect::Absent
    }

    /// Describes the rejection in a sentence. `subject` names the node or the driver.
    pub(crate) fn describe(&self, subject: &str) -> String {
        let Rejection { op, expected, outcome, answer, .. } = self;
        let got = match outcome {
            Outcome::Ok(Reply::Read(None)) => "an absent key".to_string(),
            Outcome::Ok(Reply::Read(Some(value))) => format!("the value {value}"),
            Outcome::Ok(reply) => serde_json::to_string(reply).expect("plain data"),
            Outcome::Fail(reason) => format!("a failure ({})", reason.code()),
            Outcome::Info(reason) => format!("an unknown outcome ({})", reason.code()),
        };
        format!("{subject} responded to `{op}` with {answer}; expected {expected}, got {got}")
    }

    /// Returns whether the response contains the expected value, but we read it as an absent key.
    pub(crate) fn has_overlooked_value(&self) -> bool {
        let Expect::Value(value) = &self.expected else { return false };
        self.outcome == Outcome::Ok(Reply::Read(None)) && self.answer.contains(&value.to_string())
    }
}

type Connect<'a> = &'a (dyn Fn(NodeId) -> Box<dyn Client> + Sync);

/// Runs trials against one cluster.
pub(crate) struct Runner<'a> {
    connect: Connect<'a>,
    clients: BTreeMap<NodeId, Box<dyn Client>>,
    /// The nodes for ordinary operations, in the order that we'll try them.
    servers: VecDeque<NodeId>,
    /// The nodes for local reads, in the order that we'll try them.
    replicas: VecDeque<NodeId>,
    scratch: Scratch<'a>,
    /// The first write that met its expectation.
    pub(crate) first_write: Option<Op>,
    /// The local reads that met their expectation, each with the node that responded.
    pub(crate) local_reads: Vec<(NodeId, Op)>,
}

impl<'a> Runner<'a> {
    /// Creates a runner. Neither node list may be empty. Key names are numbered starting at
    /// `first_attempt`.
    pub(crate) fn new(
        connect: Connect<'a>,
        servers: Vec<NodeId>,
        replicas: Vec<NodeId>,
        usage: &'a Usage,
        first_attempt: u32,
    ) -> Runner<'a> {
        Runner {
            connect,
            clients: BTreeMap::new(),
            servers: servers.into(),
            replicas: replicas.into(),
            scratch: Scratch { usage, attempt: first_attempt },
            first_write: None,
            local_reads: Vec::new(),
        }
    }

    /// Repeats a trial with new keys until it succeeds.
    ///
    /// # Errors
    ///
    /// Returns the most informative rejection, once `limit` has passed and we've made one attempt
    /// per node. We need both conditions because a single hanging node can use up all the time.
    pub(crate) async fn run(
        &mut self,
        trial: &Trial,
        limit: Duration,
    ) -> Result<(), Box<Rejection>> {
        let deadline = Instant::now() + limit;
        let mut patience = FIRST_PATIENCE;
        let mut rejections = Vec::new();

        loop {
            let Err(rejection) = self.attempt(trial, patience).await else { return Ok(()) };

            if rejection.is_final() {
                return Err(rejection);
            }

            let remaining = deadline.saturating_duration_since(Instant::now());
            if rejection.op.is_read() {
                patience *= 2;
            }
            patience = patience.min(remaining);
            rejections.push(rejection);

            if remaining.is_zero() && rejections.len() >= self.servers.len() {
                return Err(most_informative(rejections));
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Runs a trial's script once with new keys. If the store returns an error, runs the trial's
    /// fallback.
    async fn attempt(&mut self, trial: &Trial, patience: Duration) -> Result<(), Box<Rejection>> {
        let probes = (trial.script)(&self.scratch);
        self.scratch.attempt += 1;
        let Err(rejection) = self.send_all(probes, patience).await else { return Ok(()) };

        match trial.fallback {
            Some(fallback) if rejection.is_error() => {
                let probes = fallback(&self.scratch);
                self.send_all(probes, Duration::ZERO).await.map_err(|_| rejection)
            }
            _ => Err(rejection),
        }
    }

    /// Sends probes in order. Each read may take `patience` to meet its expectation.
    pub(crate) async fn send_all(
        &mut self,
        probes: Vec<Probe>,
        patience: Duration,
    ) -> Result<(), Box<Rejection>> {
        let mut earlier = Vec::new();
        for (mut op, expected) in probes {
            for outcome in &earlier {
                fill_in(&mut op, outcome);
            }
            earlier.push(self.send_to_any(op, &expected, patience).await?);
        }
        Ok(())
    }

    /// Tries an operation on each node in turn, since only the leader may be able to serve it.
    /// Returns the first outcome that matches `expected`. Any other outcome is a rejection.
    ///
    /// A write goes to each node at most once. A read cycles through the nodes until `patience`
    /// runs out.
    async fn send_to_any(
        &mut self,
        mut op: Op,
        expected: &Expect,
        patience: Duration,
    ) -> Result<Outcome, Box<Rejection>> {
        let deadline = Instant::now() + patience;
        let first_node = self.nodes_for(&op)[0];
        let mut rejections = Vec::new();

        loop {
            for _ in 0..self.nodes_for(&op).len() {
                let rejection = match self.send(&op, expected).await {
                    Ok(outcome) => return Ok(outcome),
                    Err(rejection) => rejection,
                };
                // Move on to the next node. `send` always uses the first node in this list.
                self.nodes_for(&op).rotate_left(1);

                // A write that may have taken effect must not be sent again.
                let has_certainly_failed = matches!(rejection.outcome, Outcome::Fail(_));
                if !op.is_read() && !has_certainly_failed {
                    return Err(rejection);
                }
                // If the expectation accepts any error, this rejection must be a wrong response.
                // Trying the next node would hide it, because a mere refusal there would count as
                // success.
                if expected.accepts_errors() {
                    return Err(rejection);
                }

                // A watch may have asked for revisions that the store no longer has.
                skip_compacted(&mut op, &rejection.outcome);
                rejections.push(rejection);
            }

            if !op.is_read() || Instant::now() >= deadline {
                // The first node served the previous operation, so its response wins a tie. The
                // others may be followers that reject everything.
                rejections.sort_by_key(|rejection| rejection.node == first_node);
                return Err(most_informative(rejections));
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Sends an operation once, to the node whose turn it is.
    async fn send(&mut self, op: &Op, expected: &Expect) -> Result<Outcome, Box<Rejection>> {
        let node = self.nodes_for(op)[0];
        let client = self.clients.entry(node).or_insert_with(|| (self.connect)(node));
        let outcome = client.call(op).await;
        let answer = client.last_answer();

        // The operation may still be in flight, and a client can only have one at a time.
        if matches!(outcome, Outcome::Info(_)) {
            self.clients.remove(&node);
        }

        if !expected.is_met_by(&outcome) {
            let rejection =
                Rejection { node, op: op.clone(), expected: expected.clone(), outcome, answer };
            return Err(Box::new(rejection));
        }

        if op.is_acknowledged_write(&outcome) {
            self.first_write.get_or_insert_with(|| op.clone());
        }
        if op.is_local() {
            self.local_reads.push((node, op.clone()));
        }
        Ok(outcome)
    }

    fn nodes_for(&mut self, op: &Op) -> &mut VecDeque<NodeId> {
        if op.is_local() { &mut self.replicas } else { &mut self.servers }
    }
}

/// Copies the token or siblings from an earlier outcome into an operation that needs them.
fn fill_in(op: &mut Op, earlier: &Outcome) {
    match (op, earlier) {
        (
            Op::Renew { token, .. } | Op::Release { token, .. } | Op::WriteGuarded { token, .. },
            Outcome::Ok(Reply::Granted { token: granted }),
        ) => *token = *granted,
        (Op::WriteSiblings { seen, .. }, Outcome::Ok(Reply::Siblings(read))) => {
            *seen = read.clone()
        }
        _ => {}
    }
}

/// Moves a watch to the oldest revision that the store still has.
fn skip_compacted(op: &mut Op, outcome: &Outcome) {
    if let Op::Watch { from, .. } = op
        && let Outcome::Ok(Reply::Watched(watched)) = outcome
    {
        *from = watched.compacted.unwrap_or(*from);
    }
}

/// Picks the most useful rejection to report. A wrong response beats an error, and any other error
/// beats a refusal, since healthy followers refuse requests too. Ties go to the latest.
fn most_informative(rejections: impl IntoIterator<Item = Box<Rejection>>) -> Box<Rejection> {
    rejections
        .into_iter()
        .max_by_key(|rejection| (!rejection.is_error(), !rejection.outcome.is_refusal()))
        .expect("a node was asked")
}
