//! Tries once whether the cluster meets a requirement.
//!
//! A probe must take effect to prove anything: a store that is read-only can still report the mismatch of
//! a compare-and-set. So it first prepares what the operation needs. It writes only new values, and keeps
//! the invariants of the workload, which the user's checks may test afterwards.

use std::collections::{BTreeMap, HashMap};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use parking_lot::{Mutex, MutexGuard};
use splitbrain_reports::record::{ProbeFailure, ProbeScope, StaleProbe, Unserved};
use splitbrain_workloads::history::Origin;
use splitbrain_workloads::operation::{
    Condition, Consistency, Key, NodeId, Op, Outcome, Reply, RequestKey, Step, StepReply,
    Transaction, Value,
};

use super::answers;
use super::connections::Connections;
use super::effect::Effect;
use super::read_back::WrittenKeys;
use super::requirements::{Goal, Requirement, refusal};
use super::retry::Attempt;

/// How long a watch stays open at first, and at most. The time grows, because events may be delayed.
const WATCH_MS_MIN: u32 = 400;
const WATCH_MS_MAX: u32 = 8_000;

/// How many watches of one attempt may return older events.
const WATCHES_MAX: u32 = 20;

/// What the probes of a run share.
pub(super) struct ProbeContext {
    pub next_value: AtomicI64,
    /// The elements by their keys, if the workload is a set. None of them may be added twice.
    pub set: Option<HashMap<Key, Value>>,
    /// The time to live of the workload's locks, if it has any.
    pub ttl_ms: Option<u32>,
    /// Whether a write may rightly lose a conflict with an earlier one that its node had not yet received.
    pub has_conflicts: bool,
    /// Whether the target offers a compare-and-set that expects an absent key.
    pub offers_create: bool,
    pub written: Mutex<WrittenKeys>,
    /// The first answer that a linearizable store cannot give.
    pub stale_read: OnceLock<StaleProbe>,
}

impl ProbeContext {
    pub(super) fn written(&self) -> MutexGuard<'_, WrittenKeys> {
        self.written.lock()
    }
}

/// A client that sends probes.
pub(super) struct Prober<'a> {
    context: &'a ProbeContext,
    connections: Connections,
    /// The connections for watches, during which the others send a write.
    watchers: Option<Connections>,
    /// The revision after the last event that a probe has seen at each node.
    next_revisions: BTreeMap<NodeId, u64>,
    watch_ms: u32,
    /// The values that were written after a watch at a node had ended early. A later one must return any.
    written_between_watches: BTreeMap<NodeId, Vec<Value>>,
}

/// An operation that did not do what the probe needs.
struct Miss {
    op: Op,
    node: NodeId,
    outcome: Outcome,
}

/// Why a watch did not show that a node reports new changes.
enum WatchMiss {
    /// The watch returned older events before the probe could write a new one.
    OlderEvents(Miss),
    Other(Miss),
}

#[async_trait]
impl Attempt<Requirement> for Prober<'_> {
    type Failure = Unserved;

    async fn attempt(&mut self, requirement: &Requirement) -> Result<(), Unserved> {
        match requirement.goal {
            Goal::Served(ProbeScope::Node(node)) => self.probe_any(&[node], requirement).await,
            Goal::Served(_) => {
                let nodes = self.connections.nodes_for(&requirement.example);
                self.probe_any(&nodes, requirement).await
            }
            Goal::SameAnswer { node, reference } => {
                self.compare(node, reference, requirement).await
            }
            Goal::Shows { effect, node, ref write } => {
                self.read_back(effect, node, write, requirement).await
            }
        }
    }
}

impl<'a> Prober<'a> {
    /// Creates a client. It needs `watchers` only to probe watches.
    pub(super) fn new(
        context: &'a ProbeContext,
        connections: Connections,
        watchers: Option<Connections>,
    ) -> Self {
        Prober {
            context,
            connections,
            watchers,
            next_revisions: BTreeMap::new(),
            watch_ms: WATCH_MS_MIN,
            written_between_watches: BTreeMap::new(),
        }
    }

    /// Probes one node after the other, until one serves or gives a refusal that the requirement allows.
    async fn probe_any(
        &mut self,
        nodes: &[NodeId],
        requirement: &Requirement,
    ) -> Result<(), Unserved> {
        // The first node is the leader, whose answer says more than the refusal of a follower.
        let mut first_miss = None;
        for &node in nodes {
            let Err(miss) = self.probe(node, requirement).await else { return Ok(()) };

            // The right answer of another node does not make up for a wrong one.
            if matches!(miss.outcome, Outcome::Ok(Reply::Read(_))) {
                return Err(miss.into_record(requirement));
            }
            if requirement.refusals.allow(&miss.outcome) {
                return Ok(());
            }
            first_miss.get_or_insert(miss);
        }
        Err(first_miss.expect("a cluster has a node").into_record(requirement))
    }

    /// Tries once whether `node` serves an operation like the example of `requirement`, with new values.
    async fn probe(&mut self, node: NodeId, requirement: &Requirement) -> Result<(), Miss> {
        let mut op = requirement.example.clone();
        self.renew_values(&mut op);

        match &op {
            Op::Read { .. } if self.context.set.is_some() => self.probe_element(node, op).await,
            Op::Enqueue { .. } | Op::Dequeue { .. } => self.probe_queue(node, op).await,
            Op::Acquire { .. } | Op::Renew { .. } | Op::Release { .. } => {
                self.probe_lock(node, requirement).await
            }
            Op::Watch { prefix, from, .. } => self.probe_watch(node, prefix, *from).await,
            _ => {
                self.make_effective(node, &mut op, requirement.scope()).await?;
                let is_local = op.is_local();
                match self.send(node, op).await {
                    Ok(_) => Ok(()),
                    // A node that has no replica of the key cannot serve a local read.
                    Err(miss) if is_local && miss.outcome.is_no_replica() => Ok(()),
                    Err(miss) => Err(miss),
                }
            }
        }
    }

    /// Makes sure that `op` will take effect when it is sent, by adapting it to the current data, or by
    /// giving its key a value if it needs one. An operation without effect proves nothing: even a read-only
    /// store can report the mismatch of a compare-and-set.
    ///
    /// `scope` says what is under test: the key of `op`, or only its kind or a node, for which any key will
    /// do.
    async fn make_effective(
        &mut self,
        node: NodeId,
        op: &mut Op,
        scope: ProbeScope,
    ) -> Result<(), Miss> {
        let consistency = Consistency::Linearizable;
        match op {
            Op::CompareAndSet { key, expect, value } => {
                // Without an expected value it creates its key, which is what such a probe is to test.
                let must_create = expect.is_none() && scope != ProbeScope::Key;
                let read = Op::Read { key: key.clone(), consistency };
                match self.prepare(node, read).await? {
                    // The key exists by now, so the probe creates another one.
                    Reply::Read(Some(_)) if must_create => {
                        *key = Key::new(format!("{key}-{value}"));
                    }
                    Reply::Read(None) if !self.context.offers_create => {
                        *expect = Some(self.write_new_value(node, key).await?);
                        // The read-back accepts any greater value, so with a smaller one than that of the
                        // write it would not notice a swap without effect.
                        *value = self.new_value();
                    }
                    Reply::Read(held) => *expect = held,
                    _ => {}
                }
            }
            // Such a write replaces only the values in `seen`, so these must be the current ones.
            Op::WriteSiblings { key, seen, .. } => {
                let read = Op::ReadSiblings { key: key.clone(), consistency };
                if let Reply::Siblings(held) = self.prepare(node, read).await? {
                    *seen = held;
                }
            }
            Op::Delete { key } => self.ensure_value(node, key).await?,
            // A transaction with conditions is a transfer between accounts. The new one expects their
            // current balances, so that its conditions hold, and moves no money.
            Op::Transaction(transfer) if !transfer.conditions.is_empty() => {
                **transfer = self.empty_transfer(node, transfer).await?;
            }
            _ => {}
        }
        Ok(())
    }

    /// Writes a key unless a read shows that it has a value. A needless write could repair it.
    async fn ensure_value(&mut self, node: NodeId, key: &Key) -> Result<(), Miss> {
        let read = self.context.written().read_of(key);
        if let Some(read) = read
            && let Reply::Read(Some(_)) = self.prepare(node, read).await?
        {
            return Ok(());
        }

        self.write_new_value(node, key).await.map(drop)
    }

    /// Prepares a probe by writing a new value to a key, and returns that value.
    async fn write_new_value(&mut self, node: NodeId, key: &Key) -> Result<Value, Miss> {
        let value = self.new_value();
        self.prepare(node, Op::Write { key: key.clone(), value }).await?;
        Ok(value)
    }

    /// Sends a read to two nodes, which must answer alike.
    async fn compare(
        &mut self,
        node: NodeId,
        reference: NodeId,
        requirement: &Requirement,
    ) -> Result<(), Unserved> {
        let read = &requirement.example;
        let unserved = |miss: Miss| miss.into_record(requirement);
        let answer = match self.send(node, read.clone()).await {
            Err(miss) if requirement.refusals.allow(&miss.outcome) => return Ok(()),
            Err(miss) if read.is_local() && miss.outcome.is_no_replica() => return Ok(()),
            other => other.map_err(unserved)?,
        };

        let expected = self.send(reference, read.clone()).await.map_err(unserved)?;
        if answer.has_same_data(&expected, read) {
            return Ok(());
        }

        let difference = answers::describe(&answer, reference, &expected);
        Err(unserved_read(requirement, node, ProbeFailure::Differs(difference)))
    }

    /// Tries once to read back a write of the audit, which the node `acknowledged_by` has served to meet
    /// `write_requirement`. The read is the example of `requirement`. It must show the write's `effect`,
    /// and of a list or a queue also the elements that were there before.
    async fn read_back(
        &mut self,
        effect: Effect,
        acknowledged_by: NodeId,
        write_requirement: &Requirement,
        requirement: &Requirement,
    ) -> Result<(), Unserved> {
        let read = &requirement.example;
        let answered = self.send_first_to(acknowledged_by, read.clone()).await;
        let (node, answer) = answered.map_err(|miss| miss.into_record(requirement))?;

        let lost = self.context.written().lost_element(read.key(), &answer);
        if let Some(element) = lost {
            return Err(unserved_read(requirement, node, ProbeFailure::ElementLost(element.0)));
        }
        if effect.is_shown_by(&answer) {
            return Ok(());
        }

        // Our write may rightly have lost a conflict, or been replaced by a write of unknown outcome that
        // arrived late. Then write again, so that the caller's next attempt can succeed.
        let may_be_replaced = self.context.has_conflicts
            || self.context.written().shows_late_write(read.key(), &answer);
        if may_be_replaced {
            self.attempt(write_requirement).await?;
        }
        Err(unserved_read(requirement, node, ProbeFailure::WriteNotShown))
    }

    /// Returns a transfer of nothing between the accounts of `example`, at their current balances.
    async fn empty_transfer(
        &mut self,
        node: NodeId,
        example: &Transaction,
    ) -> Result<Transaction, Miss> {
        let reads = example.otherwise.clone();
        let reply = self.prepare(node, Op::transaction(reads.clone())).await?;
        let Reply::Transacted { results, .. } = reply else { return Ok(example.clone()) };

        let mut transfer = Transaction { otherwise: reads, ..Transaction::default() };
        for (read, result) in example.otherwise.iter().zip(results) {
            let StepReply::Read(held) = result else { continue };
            transfer.conditions.push(Condition(read.key().clone(), held));
            transfer.then.push(Step::Write(read.key().clone(), held.unwrap_or(Value(0))));
        }

        let receipt = Key::new(format!("{}-{}", example.conditions[0].0, self.new_value()));
        transfer.then.push(Step::Write(receipt, Value(0)));
        Ok(transfer)
    }

    /// Reads an element of a set by its key.
    async fn probe_element(&mut self, node: NodeId, read: Op) -> Result<(), Miss> {
        let element = self.context.set.as_ref().and_then(|set| set.get(read.key())).copied();
        let outcome = self.connections.at(node).call(&read, Origin::Probe).await;
        if outcome == Outcome::Ok(Reply::Read(element)) {
            return Ok(());
        }
        Err(Miss { op: read, node, outcome })
    }

    /// Sends an enqueue or a dequeue, and again if the answer names another position.
    async fn probe_queue(&mut self, node: NodeId, op: Op) -> Result<(), Miss> {
        match self.send(node, op).await {
            Err(Miss { mut op, outcome: Outcome::Ok(Reply::Missed { next }), .. }) => {
                if let Op::Enqueue { at, .. } | Op::Dequeue { at, .. } = &mut op {
                    *at = next;
                }
                self.send(node, op).await.map(drop)
            }
            other => other.map(drop),
        }
    }

    /// Acquires a lock, renews it if that is the requirement, and releases it.
    async fn probe_lock(&mut self, node: NodeId, requirement: &Requirement) -> Result<(), Miss> {
        // The load may have left its locks held, and only the probe of a key must wait for that.
        let lock = match requirement.scope() {
            ProbeScope::Key => requirement.example.key().clone(),
            _ => Key::new(format!("{}-{}", requirement.example.key(), self.new_value())),
        };
        let holder = self.connections.at(node).id();
        let ttl_ms = self.context.ttl_ms.expect("the workload has locks");

        let granted = self.send(node, Op::Acquire { lock: lock.clone(), holder, ttl_ms }).await?;
        let Reply::Granted { token } = granted else { unreachable!("a denial is a miss") };
        if let Op::Renew { .. } = requirement.example {
            self.send(node, Op::Renew { lock: lock.clone(), holder, token }).await?;
        }
        self.send(node, Op::Release { lock, holder, token }).await.map(drop)
    }

    /// Tries once whether `node` notifies an open watch. The load would not notice a store that fails to,
    /// because its next watch finds the change anyway.
    ///
    /// A watch that returns older events tests nothing, so the next one follows at once. In a later attempt
    /// it would again find events: those that the probes of other nodes have caused since.
    async fn probe_watch(&mut self, node: NodeId, prefix: &Key, from: u64) -> Result<(), Miss> {
        let mut watches = 1;
        loop {
            match self.await_new_event(node, prefix, from).await {
                Ok(()) => return Ok(()),
                Err(WatchMiss::OlderEvents(_)) if watches < WATCHES_MAX => watches += 1,
                Err(WatchMiss::OlderEvents(miss) | WatchMiss::Other(miss)) => return Err(miss),
            }
        }
    }

    /// Opens a watch on `prefix`. If it is still open after half of its time, writes a new key there, which
    /// the watch must return. A store need not keep a watch open, though. If it ends sooner and has returned
    /// nothing new, the key is written afterwards, and the watch of a later attempt must return it.
    ///
    /// The first watch at `node` begins at the revision `from`, and a later one where the last has ended.
    async fn await_new_event(
        &mut self,
        node: NodeId,
        prefix: &Key,
        from: u64,
    ) -> Result<(), WatchMiss> {
        let wait_ms = self.watch_ms;
        let from = self.next_revisions.get(&node).copied().unwrap_or(from);
        let op = Op::Watch { prefix: prefix.clone(), from, wait_ms };
        let value = self.new_value();
        let write = Op::Write { key: Key::new(format!("{prefix}{value}")), value };

        let answered = self.watch_during_write(node, &op, wait_ms, &write).await;
        let (outcome, is_written) = answered.map_err(WatchMiss::Other)?;
        let Outcome::Ok(reply @ Reply::Watched(watched)) = &outcome else {
            return Err(WatchMiss::Other(Miss { op, node, outcome }));
        };

        // `continuation` is the watch that begins after the returned events, or after the revisions that
        // the store reports as compacted. It is `None` if the reply did not get beyond `from`.
        let continuation = op.continuation(reply);
        if let Some(Op::Watch { from: next_revision, .. }) = continuation {
            self.next_revisions.insert(node, next_revision);
        }

        let written_earlier = self.written_between_watches.entry(node).or_default();
        let mut shown = watched.events.iter().filter_map(|event| event.value);
        if shown.any(|shown| shown == value || written_earlier.contains(&shown)) {
            return Ok(());
        }

        let miss = Miss { op, node, outcome };
        if is_written {
            // The event may only be late, so the next attempt waits longer.
            self.watch_ms = WATCH_MS_MAX.min(2 * wait_ms);
        } else if continuation.is_some() {
            return Err(WatchMiss::OlderEvents(miss));
        } else {
            self.prepare(node, write).await.map_err(WatchMiss::Other)?;
            self.written_between_watches.entry(node).or_default().push(value);
        }
        Err(WatchMiss::Other(miss))
    }

    /// Opens `watch`, and sends `write` if it is still open after half of its `wait_ms`. Returns the outcome
    /// of the watch, and whether the write was made.
    async fn watch_during_write(
        &mut self,
        node: NodeId,
        watch: &Op,
        wait_ms: u32,
        write: &Op,
    ) -> Result<(Outcome, bool), Miss> {
        let half_of_wait = Duration::from_millis(wait_ms.into()) / 2;

        // The watchers are taken out of `self`, which the write borrows at the same time.
        let mut watchers = self.watchers.take().expect("this client probes watches");
        let (outcome, written) = {
            let mut watching = Box::pin(watchers.at(node).call(watch, Origin::Probe));
            match tokio::time::timeout(half_of_wait, &mut watching).await {
                Ok(outcome) => (outcome, None),
                Err(_) => {
                    let writing = self.prepare(node, write.clone());
                    let (outcome, written) = tokio::join!(watching, writing);
                    (outcome, Some(written))
                }
            }
        };
        self.watchers = Some(watchers);

        let is_written = written.transpose()?.is_some();
        Ok((outcome, is_written))
    }

    /// Sends an operation that only prepares a probe at `node`, and so may go to other nodes too.
    async fn prepare(&mut self, node: NodeId, op: Op) -> Result<Reply, Miss> {
        let (_, reply) = self.send_first_to(node, op).await?;
        Ok(reply)
    }

    /// Sends an operation to `node`, and to the others if it refuses. Returns who served it, and the reply.
    async fn send_first_to(&mut self, node: NodeId, op: Op) -> Result<(NodeId, Reply), Miss> {
        let miss = match self.send(node, op.clone()).await {
            Err(miss) if refusal(&miss.outcome).is_some() => miss,
            other => return Ok((node, other?)),
        };

        for other in self.connections.nodes_for(&op) {
            if other != node
                && let Ok(reply) = self.send(other, op.clone()).await
            {
                return Ok((other, reply));
            }
        }
        Err(miss)
    }

    /// Sends an operation to one node. Anything but a reply that took effect is a miss.
    async fn send(&mut self, node: NodeId, op: Op) -> Result<Reply, Miss> {
        let expected = self.context.written().expected_of(&op);
        self.context.written().begin(&op);
        let outcome = self.connections.at(node).call(&op, Origin::Probe).await;
        self.context.written().record(node, &op, &outcome);

        if let (Some(expected), Outcome::Ok(answer)) = (expected, &outcome)
            && self.context.written().is_stale(&op, expected, answer)
        {
            self.context.stale_read.get_or_init(|| StaleProbe {
                operation: op.to_string(),
                node,
                answer: answers::summarize(answer),
                expected: expected.effect.to_string(),
            });
        }

        match outcome {
            Outcome::Ok(reply) if why_ineffective(&reply).is_none() => Ok(reply),
            outcome => Err(Miss { op, node, outcome }),
        }
    }

    /// Replaces the values that an operation writes with ones that were never written, so that a read can
    /// tell this write from all others.
    fn renew_values(&self, op: &mut Op) {
        match op {
            // An element of a set is never written twice, so it needs a new key too.
            Op::Write { key, value } if self.context.set.is_some() => {
                *value = self.new_value();
                *key = Key::new(format!("{key}-{value}"));
            }
            Op::Write { value, .. }
            | Op::CompareAndSet { value, .. }
            | Op::WriteSiblings { value, .. }
            | Op::WriteGuarded { value, .. }
            | Op::Append { value, .. }
            | Op::Enqueue { value, .. }
            | Op::Send { value, .. } => *value = self.new_value(),
            Op::Transaction(transaction) => {
                for step in &mut transaction.then {
                    if let Step::Append(_, value) = step {
                        *value = self.new_value();
                    }
                }
            }
            // With its old request key, the store would take the operation for a repetition and skip it.
            Op::Once { request, op } => {
                *request = RequestKey(self.new_value().0.unsigned_abs());
                self.renew_values(op);
            }
            _ => {}
        }
    }

    fn new_value(&self) -> Value {
        Value(self.context.next_value.fetch_add(1, Ordering::Relaxed))
    }
}

fn unserved_read(requirement: &Requirement, node: NodeId, failure: ProbeFailure) -> Unserved {
    let operation = requirement.example.to_string();
    Unserved { scope: requirement.scope(), operation, is_write: false, node, failure }
}

/// Describes a valid reply that does not show that the store serves.
fn why_ineffective(reply: &Reply) -> Option<&'static str> {
    match reply {
        Reply::Compared { swapped: false, .. }
        | Reply::Transacted { succeeded: false, .. }
        | Reply::Missed { .. } => Some("a mismatch with what the store had just returned"),
        Reply::Denied { .. } => Some("the lock is still held"),
        Reply::Polled(messages) if messages.is_empty() => Some("no message, although there is one"),
        _ => None,
    }
}

impl Miss {
    fn into_record(self, requirement: &Requirement) -> Unserved {
        Unserved {
            scope: requirement.scope(),
            operation: self.op.to_string(),
            is_write: !self.op.is_read(),
            node: self.node,
            failure: self.classify(requirement),
        }
    }

    /// Says in which way the outcome fails the requirement.
    fn classify(&self, requirement: &Requirement) -> ProbeFailure {
        let reason = match &self.outcome {
            Outcome::Ok(Reply::Read(held)) => return ProbeFailure::NotAtKey(answers::shown(*held)),
            Outcome::Ok(reply) => {
                let why = why_ineffective(reply).unwrap_or("no event for a new change");
                return ProbeFailure::Error(why.to_string());
            }
            Outcome::Info(reason) if self.outcome.as_invalid().is_some() => {
                return ProbeFailure::NotUnderstood(reason.to_string());
            }
            Outcome::Fail(reason) | Outcome::Info(reason) => reason.to_string(),
        };

        let may_refuse = !requirement.refusals.are_excluded();
        if may_refuse && refusal(&self.outcome).is_some() {
            ProbeFailure::NewRefusal(reason)
        } else {
            ProbeFailure::Error(reason)
        }
    }
}
