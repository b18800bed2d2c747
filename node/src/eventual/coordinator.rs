//! The coordinator of leaderless requests: `r`, `w`, `read-repair` and `read-before-write`.
//!
//! A request has up to three phases, each a round of messages:
//!
//! 1. *Read* from `r` replicas: every read, and a write that must know what it replaces.
//! 2. *Write* at one replica: siblings and counters need a writer that holds the key.
//! 3. *Store* on `w` replicas: every write, and a read with `read-repair=blocking`.
//!
//! If reads and writes both have the first and the last phase, this is the multi-writer form of ABD
//! (Attiya, Bar-Noy and Dolev, 1995; Lynch and Shvartsman, 1997). No message is sent twice.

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

/// A request that waits for answers. It stays after its reply, for read repair and hints.
#[derive(Debug)]
pub(super) struct Pending {
    request: CoordinatedRequest,
    quorum: Quorum,
    phase: Phase,
}

/// What stays the same through all phases.
#[derive(Debug)]
struct CoordinatedRequest {
    /// `None` after the reply.
    client: Option<RequestId>,
    key: Arc<str>,
    deadline: Now,
    targets: Vec<Target>,
    quorums: Leaderless,
    is_write: bool,
}

#[derive(Debug)]
enum Phase {
    /// `found` holds the record of each node that has answered.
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
    /// Whether its deadline has passed, or none of the nodes that it awaits is up.
    fn is_over(&self, now: Now, up: NodeSet) -> bool {
        let awaited = self.quorum.awaited();
        self.request.deadline <= now || awaited.minus(up) == awaited
    }
}

impl CoordinatedRequest {
    /// The replica to which a target must deliver what it stores, if it is a fallback.
    fn hints(&self, target: Target) -> NodeSet {
        let delivers = self.quorums.hinted_handoff && target.node != target.replica;
        if delivers { NodeSet::single(target.replica) } else { NodeSet::EMPTY }
    }
}

impl Engine {
    /// Starts the first phase of a request, or refuses it if too few nodes are up. A write can have a
    /// read phase too: with `read-before-write`, or to find the siblings that it replaces.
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
            // Without a context, a write would not replace the siblings that its writer lacks.
            Operation::Write(Update::Put { context: None, .. })
                if self.settings.conflicts == Conflicts::Siblings =>
            {
                true
            }
            Operation::Write(_) => quorums.read_before_write,
        }
    }

    /// Asks all targets for their record. `then` follows when `r` of them have answered.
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

    /// Removes the request of a round if it awaits this node, and counts the answer.
    fn take_answered(&mut self, round: Round, from: Place) -> Option<Pending> {
        let pending = self.pending.get_mut(&round)?;
        let is_awaited = pending.quorum.count(from, self.me, self.settings.bugs);
        if is_awaited { self.pending.remove(&round) } else { None }
    }

    /// Ends a request if all nodes have answered, and otherwise lets it wait.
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

    /// Handles a node's answer in the read phase of the request `round`: its record of the key. The answer
    /// that completes the quorum ends that phase. Then a read is answered from the merged records, and a
    /// write begins on top of them.
    pub(super) fn on_found(&mut self, from: Place, round: Round, record: Option<Arc<Record>>) {
        // This removes the request from `self.pending`; `wait_or_end` puts it back if necessary.
        let Some(mut pending) = self.take_answered(round, from) else { return };
        // Each phase has its own round, so only a faulty peer sends this answer in another phase.
        let Phase::Read { then, found } = &mut pending.phase else { return self.end(pending) };
        found.push((from, record));

        // Answers after the reply serve only for read repair.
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

        // With blocking repair, a read returns a record only when `w` nodes hold it. If fewer do, it is
        // stored at the others first.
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

    /// The merge of all answers, and the nodes that already hold it.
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

    /// Turns an update into a record: here for a plain value with last-writer-wins, and otherwise
    /// at one of the targets, if possible this node. `read` is the result of the read phase.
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

    /// A write has certainly failed only if every replica has refused it.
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

    /// Keeps a write for replicas that missed it. As in Cassandra, this does not count towards `w`.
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

    /// Ends the requests whose deadline has passed, or that wait only for nodes that are down.
    pub(super) fn expire_requests(&mut self) {
        let over = self.pending.iter().filter(|(_, pending)| pending.is_over(self.now, self.up));
        let rounds: Vec<Round> = over.map(|(round, _)| *round).collect();
        for round in rounds {
            let pending = self.pending.remove(&round).expect("it was just found");
            self.end(pending);
        }
    }

    /// Repairs or notes the replicas that are behind, and fails the request if it has no reply yet.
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
            // The replicas that have stored a write keep it.
            let definite = !request.is_write || matches!(phase, Phase::Read { .. });
            let failure = Failure::definite(FailureKind::QuorumMissed, "too few replicas answered");
            self.reply(client, Outcome::Failed(Failure { definite, ..failure }));
        }
    }

    /// Read repair: sends the merge of all answers to the targets that have answered with another
    /// record.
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
