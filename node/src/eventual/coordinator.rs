//! Coordinates leaderless requests. Implements the switches `r`, `w`, `read-repair` and
//! `read-before-write`.
//!
//! A request has up to three phases, each one round of messages:
//!
//! 1. *Read* from `r` replicas. Every read does this, as does a write that must know what it
//!    replaces.
//! 2. *Write* at one replica. Siblings and counters need a writer that holds the key.
//! 3. *Store* on `w` replicas. Every write does this, as does a read with `read-repair=blocking`.
//!
//! For example, with `n=3` and `r=w=2`, a read asks all three replicas. If n1 returns a new value
//! and n2 an old one, the client gets the new value. With blocking repair, we first store that
//! value on a second replica, so that no later read can miss it.
//!
//! When both reads and writes run the first and last phase, this is multi-writer ABD (Attiya,
//! Bar-Noy and Dolev, 1995; Lynch and Shvartsman, 1997). We never resend a message.

use std::sync::Arc;

use super::Engine;
use super::message::{Message, Round};
use super::placement::{NodeSet, Place, Target};
use super::quorum::Quorum;
use super::record::Record;
use super::requests::Operation;
use super::writer::Update;
use crate::request::{Failure, FailureKind, Outcome, RequestId};
use crate::settings::eventual::{Conflicts, Leaderless, ReadRepair};
use crate::state::{Answer, Refusal};
use crate::types::Now;

/// A request that is waiting for replicas to respond. We keep it after replying to the client, for
/// read repair and hints.
#[derive(Debug)]
pub(super) struct Pending {
    request: CoordinatedRequest,
    quorum: Quorum,
    phase: Phase,
}

/// The parts of a request that stay the same through all phases.
#[derive(Debug)]
struct CoordinatedRequest {
    /// The client to reply to; `None` once we have replied.
    client: Option<RequestId>,
    key: Arc<str>,
    deadline: Now,
    targets: Vec<Target>,
    quorums: Leaderless,
    is_write: bool,
}

#[derive(Debug)]
enum Phase {
    /// `found` holds the record from each node that has responded.
    Read {
        then: Operation,
        found: Vec<(Place, Option<Arc<Record>>)>,
    },
    Write,
    /// The client gets `answer` when enough nodes have stored the record.
    Store {
        record: Arc<Record>,
        answer: Answer,
    },
}

impl Pending {
    /// Whether the deadline has passed, or every node we are waiting for is down.
    fn is_over(&self, now: Now, up: NodeSet) -> bool {
        let awaited = self.quorum.awaited();
        self.request.deadline <= now || awaited.minus(up) == awaited
    }
}

impl CoordinatedRequest {
    /// If `target` is a fallback, returns the replica that it must later hand the record to.
    fn hints(&self, target: Target) -> NodeSet {
        let delivers = self.quorums.hinted_handoff && target.node != target.replica;
        if delivers { NodeSet::single(target.replica) } else { NodeSet::EMPTY }
    }
}

impl Engine {
    /// Starts a request's first phase, or refuses the request if too few nodes are up. A write can
    /// have a read phase too: with `read-before-write`, or to find the siblings that it replaces.
    pub(super) fn coordinate(
        &mut self,
        quorums: Leaderless,
        client: RequestId,
        deadline: Now,
        key: Arc<str>,
        operation: Operation,
    ) {
        let is_write = matches!(operation, Operation::Write(_));
        let reads = self.needs_read_phase(quorums, &operation);
        let read_quorum = if reads { quorums.r } else { 0 };
        let write_quorum = if is_write { quorums.w } else { 0 };
        let needed = read_quorum.max(write_quorum);

        let targets = self.placement.targets(&key, self.up, quorums.sloppy_quorum);
        if targets.len() < needed.into() {
            let message = format!(
                "the request needs {needed} of the key's {} replicas, but this node can reach {}",
                quorums.n,
                targets.len()
            );
            return self.refuse(client, FailureKind::NotEnoughReplicas, message);
        }

        let request =
            CoordinatedRequest { client: Some(client), key, deadline, targets, quorums, is_write };
        match operation {
            Operation::Write(update) if !reads => self.start_write(request, update, None),
            operation => self.start_read(request, operation),
        }
    }

    fn needs_read_phase(&self, quorums: Leaderless, operation: &Operation) -> bool {
        match operation {
            Operation::Read(_) => true,
            // Without a context, the write would replace only the siblings that its writer happens
            // to hold, so we read first.
            Operation::Write(Update::Put { context: None, .. })
                if self.settings.conflicts == Conflicts::Siblings =>
            {
                true
            }
            Operation::Write(_) => quorums.read_before_write,
        }
    }

    /// Asks all targets for their record. The operation `then` continues once `r` targets respond.
    fn start_read(&mut self, request: CoordinatedRequest, then: Operation) {
        let round = self.next_round();
        for target in &request.targets {
            self.send(target.node, Message::Read { round, key: Arc::clone(&request.key) });
        }

        let quorum = Quorum::new(&request.targets, request.quorums.r.into());
        let phase = Phase::Read { then, found: Vec::new() };
        self.pending.insert(round, Pending { request, quorum, phase });
    }

    fn next_round(&mut self) -> Round {
        self.round += 1;
        self.round
    }

    /// If the request for `round` is waiting for node `from`, counts the response and takes the
    /// request out of `self.pending`.
    fn take_answered(&mut self, round: Round, from: Place) -> Option<Pending> {
        let pending = self.pending.get_mut(&round)?;
        let is_awaited = pending.quorum.count(from, self.me, self.settings.bugs);
        if is_awaited { self.pending.remove(&round) } else { None }
    }

    /// Ends a request if all nodes have responded, or puts it back to keep waiting.
    fn wait_or_end(&mut self, round: Round, pending: Pending) {
        if pending.quorum.awaited().is_empty() {
            self.end(pending);
        } else {
            self.pending.insert(round, pending);
        }
    }

    fn answer(&mut self, request: &mut CoordinatedRequest, answer: Answer) {
        if let Some(client) = request.client.take() {
            self.reply(client, Outcome::Answered(answer));
        }
    }

    /// Handles a read-phase response: one node's record for the key. Once a quorum has responded,
    /// we merge their records. A read then returns the merged value, and a write builds on it.
    pub(super) fn on_found(&mut self, from: Place, round: Round, record: Option<Arc<Record>>) {
        // This removes the request from `self.pending`; `wait_or_end` puts it back if necessary.
        let Some(mut pending) = self.take_answered(round, from) else { return };
        // Each phase has its own round, so only a faulty peer would send this response in another
        // phase.
        let Phase::Read { then, found } = &mut pending.phase else { return self.end(pending) };
        found.push((from, record));

        // Responses that arrive after we replied to the client are only used for read repair.
        let is_replied = pending.request.client.is_none();
        if is_replied || !pending.quorum.is_reached() {
            return self.wait_or_end(round, pending);
        }

        let (merged, holders) = self.merge_found(found);
        let answer = match &*then {
            Operation::Read(view) => view.answer(&pending.request.key, merged.as_deref()),
            Operation::Write(update) => {
                return self.start_write(pending.request, update.clone(), merged);
            }
        };

        // With blocking repair, a read returns a record only once `w` nodes hold it. If fewer do,
        // we first store it on the other nodes.
        let quorums = pending.request.quorums;
        if quorums.read_repair == ReadRepair::Blocking
            && holders.len() < usize::from(quorums.w)
            && let Some(merged) = merged
        {
            self.counts.read_repairs += 1;
            return self.start_store(pending.request, merged, holders, answer);
        }

        self.answer(&mut pending.request, answer);
        self.wait_or_end(round, pending);
    }

    /// Merges all responses. Also returns the nodes that already hold the merged record.
    fn merge_found(
        &self,
        found: &[(Place, Option<Arc<Record>>)],
    ) -> (Option<Arc<Record>>, NodeSet) {
        let mut merged: Option<Arc<Record>> = None;
        for (_, record) in found {
            merged = Record::merge_optional(merged.as_ref(), record.as_ref(), self.settings.bugs);
        }

        let up_to_date = found.iter().filter(|(_, record)| *record == merged);
        let holders: NodeSet = up_to_date.map(|(node, _)| *node).collect();
        (merged, holders)
    }

    /// Turns an update into a record. For a plain last-writer-wins value, we do that right here.
    /// Otherwise one target acts as the writer, preferably this node. `read` is the read phase's
    /// result.
    fn start_write(
        &mut self,
        request: CoordinatedRequest,
        update: Update,
        read: Option<Arc<Record>>,
    ) {
        let is_register = self.settings.conflicts == Conflicts::LastWriterWins;
        if is_register && matches!(update, Update::Put { .. }) {
            let result = self.write(&request.key, &update, read.as_ref());
            return self.store_written(request, result);
        }

        let own = Target { node: self.me, replica: self.me };
        let writer = if request.targets.contains(&own) { own } else { request.targets[0] };
        let round = self.next_round();
        let key = Arc::clone(&request.key);
        let hints = request.hints(writer);
        self.send(writer.node, Message::Write { round, key, update, read, hints });

        let quorum = Quorum::new(&[writer], 1);
        self.pending.insert(round, Pending { request, quorum, phase: Phase::Write });
    }

    pub(super) fn on_written(
        &mut self,
        from: Place,
        round: Round,
        result: Result<Arc<Record>, Refusal>,
    ) {
        let phase = self.pending.get(&round).map(|pending| &pending.phase);
        if matches!(phase, Some(Phase::Store { .. }))
            && let Err(refusal) = result
        {
            return self.on_store_refused(from, round, refusal);
        }

        match self.take_answered(round, from) {
            Some(Pending { request, phase: Phase::Write, .. }) => {
                self.store_written(request, result)
            }
            Some(other) => self.end(other),
            None => {}
        }
    }

    /// Counts a replica's refusal. A write has definitely failed only if every replica refused it.
    fn on_store_refused(&mut self, from: Place, round: Round, refusal: Refusal) {
        let Some(mut pending) = self.pending.remove(&round) else { return };
        pending.quorum.count_refusal(from);

        if pending.quorum.refusals() == usize::from(pending.request.quorums.n) {
            self.answer(&mut pending.request, Answer::Refused(refusal));
        }
        self.wait_or_end(round, pending);
    }

    fn store_written(
        &mut self,
        mut request: CoordinatedRequest,
        result: Result<Arc<Record>, Refusal>,
    ) {
        match result {
            Ok(record) => self.start_store(request, record, NodeSet::EMPTY, Answer::Written),
            Err(refusal) => self.answer(&mut request, Answer::Refused(refusal)),
        }
    }

    /// Sends a record to all targets except `holders`, which count towards `w`.
    fn start_store(
        &mut self,
        mut request: CoordinatedRequest,
        record: Arc<Record>,
        holders: NodeSet,
        answer: Answer,
    ) {
        let round = self.next_round();

        // A replica that is down and has no fallback misses the write.
        let covered = request.targets.iter().map(|target| target.replica).collect();
        let missed = self.placement.replicas(&request.key).minus(covered);
        self.store_hint(&request, &record, missed);

        request.targets.retain(|target| !holders.contains(target.node));
        for &target in &request.targets {
            self.send_store(&request, target, Some(round), &record);
        }

        let needed = usize::from(request.quorums.w) - holders.len();
        let quorum = Quorum::new(&request.targets, needed);
        let phase = Phase::Store { record, answer };
        self.wait_or_end(round, Pending { request, quorum, phase });
    }

    fn send_store(
        &mut self,
        request: &CoordinatedRequest,
        target: Target,
        round: Option<Round>,
        record: &Arc<Record>,
    ) {
        let key = Arc::clone(&request.key);
        let record = Arc::clone(record);
        let hints = request.hints(target);
        self.send(target.node, Message::Store { round, key, record, hints });
    }

    /// Keeps a write as a hint for the replicas that missed it. As in Cassandra, a hint doesn't
    /// count towards `w`.
    fn store_hint(&mut self, request: &CoordinatedRequest, record: &Arc<Record>, missed: NodeSet) {
        let missed = missed.minus(NodeSet::single(self.me));
        if request.is_write && request.quorums.hinted_handoff && !missed.is_empty() {
            self.merge(Arc::clone(&request.key), record, missed, None);
        }
    }

    pub(super) fn on_stored(&mut self, from: Place, round: Round) {
        let Some(mut pending) = self.take_answered(round, from) else { return };
        let Phase::Store { answer, .. } = &pending.phase else { return self.end(pending) };
        if pending.quorum.is_reached() {
            self.answer(&mut pending.request, answer.clone());
        }
        self.wait_or_end(round, pending);
    }

    /// Ends requests that are past their deadline, or that are only waiting for nodes that are
    /// down.
    pub(super) fn expire_requests(&mut self) {
        let over = self.pending.iter().filter(|(_, pending)| pending.is_over(self.now, self.up));
        let rounds: Vec<Round> = over.map(|(round, _)| *round).collect();
        for round in rounds {
            let pending = self.pending.remove(&round).expect("it was just found");
            self.end(pending);
        }
    }

    /// Ends a request: repairs stale replicas or stores hints for them, and fails the request if
    /// the client has no reply yet.
    fn end(&mut self, Pending { request, quorum, phase }: Pending) {
        match &phase {
            Phase::Read { found, .. } if request.quorums.read_repair != ReadRepair::Off => {
                self.repair_stale_replicas(&request, found, quorum.awaited());
            }
            Phase::Store { record, .. } => {
                let awaited = quorum.awaited();
                let silent = request.targets.iter().filter(|target| awaited.contains(target.node));
                self.store_hint(&request, record, silent.map(|target| target.replica).collect());
            }
            Phase::Read { .. } | Phase::Write => {}
        }

        if let Some(client) = request.client {
            // Replicas that already stored the write keep it, so a failed write may still take
            // effect.
            let definite = !request.is_write || matches!(phase, Phase::Read { .. });
            let failure = Failure::definite(FailureKind::QuorumMissed, "too few replicas answered");
            self.reply(client, Outcome::Failed(Failure { definite, ..failure }));
        }
    }

    /// Read repair: sends the merged record to every target that responded with a different one.
    fn repair_stale_replicas(
        &mut self,
        request: &CoordinatedRequest,
        found: &[(Place, Option<Arc<Record>>)],
        silent: NodeSet,
    ) {
        let (Some(merged), holders) = self.merge_found(found) else { return };
        let skipped = holders.union(silent);

        for &target in &request.targets {
            if !skipped.contains(target.node) {
                self.counts.read_repairs += 1;
                self.send_store(request, target, None, &merged);
            }
        }
    }
}
