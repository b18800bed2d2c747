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
    call: Call,
    quorum: Quorum,
    phase: Phase,
}

/// What stays the same through all phases.
#[derive(Debug)]
struct Call {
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
    Read { then: Operation, found: Vec<(Place, Option<Arc<Record>>)> },
    Write,
    Store { record: Arc<Record>, answer: Answer },
}

impl Call {
    /// The replica to which a target must deliver what it stores, if it is a fallback.
    fn hints(&self, target: Target) -> NodeSet {
        let delivers = self.quorums.hinted_handoff && target.node != target.replica;
        if delivers { NodeSet::of(target.replica) } else { NodeSet::EMPTY }
    }
}

impl Engine {
    pub(super) fn coordinate(
        &mut self,
        quorums: Leaderless,
        (client, deadline): (RequestId, Now),
        key: Arc<str>,
        operation: Operation,
    ) {
        let (is_write, reads) = match &operation {
            Operation::Read(_) => (false, true),
            // Without a context, a write would not replace the siblings that its writer lacks.
            Operation::Write(Update::Put { context: None, .. })
                if self.settings.conflicts == Conflicts::Siblings =>
            {
                (true, true)
            }
            Operation::Write(_) => (true, quorums.read_before_write),
        };
        let needed = if reads { quorums.r } else { 0 }.max(if is_write { quorums.w } else { 0 });
        let targets = self.placement.targets(&key, self.up, quorums.sloppy_quorum);
        if targets.len() < needed.into() {
            let message = format!(
                "the request needs {needed} of the key's {} replicas, but this node can reach {}",
                quorums.n,
                targets.len()
            );
            return self.refuse(client, FailureKind::NotEnoughReplicas, message);
        }
        let call = Call { client: Some(client), key, deadline, targets, quorums, is_write };
        match operation {
            Operation::Write(update) if !reads => self.start_write(call, update, None),
            then => {
                let round = self.next_round();
                for target in &call.targets {
                    self.send(target.node, Message::Read { round, key: Arc::clone(&call.key) });
                }
                let quorum = Quorum::new(&call.targets, quorums.r.into());
                let phase = Phase::Read { then, found: Vec::new() };
                self.pending.insert(round, Pending { call, quorum, phase });
            }
        }
    }

    fn next_round(&mut self) -> Round {
        self.round += 1;
        self.round
    }

    /// Removes the request of a round if it awaits this node, and counts the answer.
    fn take_answered(&mut self, round: Round, from: Place) -> Option<Pending> {
        let is_awaited =
            self.pending.get_mut(&round)?.quorum.count(from, self.me, self.settings.bugs);
        is_awaited.then(|| self.pending.remove(&round))?
    }

    /// Ends a request if all nodes have answered, and otherwise lets it wait.
    fn wait_or_end(&mut self, round: Round, pending: Pending) {
        if pending.quorum.awaited().is_empty() {
            self.end(pending);
        } else {
            self.pending.insert(round, pending);
        }
    }

    fn answer(&mut self, call: &mut Call, answer: Answer) {
        if let Some(client) = call.client.take() {
            self.reply(client, Outcome::Answered(answer));
        }
    }

    pub(super) fn on_found(&mut self, from: Place, round: Round, record: Option<Arc<Record>>) {
        let Some(mut pending) = self.take_answered(round, from) else { return };
        let Phase::Read { then, found } = &mut pending.phase else { return self.end(pending) };
        found.push((from, record));
        if pending.quorum.is_reached() && pending.call.client.is_some() {
            let (merged, holders) = self.merge_found(found);
            match (&*then, merged) {
                (Operation::Write(update), merged) => {
                    return self.start_write(pending.call, update.clone(), merged);
                }
                (&Operation::Read(view), Some(merged))
                    if pending.call.quorums.read_repair == ReadRepair::Blocking
                        && holders.len() < pending.call.quorums.w.into() =>
                {
                    let answer = view.of(&pending.call.key, Some(&merged));
                    self.counts.read_repairs += 1;
                    return self.start_store(pending.call, merged, holders, answer);
                }
                (&Operation::Read(view), merged) => {
                    let answer = view.of(&pending.call.key, merged.as_deref());
                    self.answer(&mut pending.call, answer);
                }
            }
        }
        self.wait_or_end(round, pending);
    }

    /// The merge of all answers, and the nodes that already hold it.
    fn merge_found(
        &self,
        found: &[(Place, Option<Arc<Record>>)],
    ) -> (Option<Arc<Record>>, NodeSet) {
        let merged = found.iter().fold(None, |merged, (_, record)| {
            Record::merge_optional(merged.as_ref(), record.as_ref(), self.settings.bugs)
        });
        let holders = found.iter().filter(|(_, record)| *record == merged).map(|(node, _)| *node);
        let holders = holders.collect();
        (merged, holders)
    }

    fn start_write(&mut self, call: Call, update: Update, read: Option<Arc<Record>>) {
        let is_register = self.settings.conflicts == Conflicts::LastWriterWins;
        if is_register && matches!(update, Update::Put { .. }) {
            let result = self.write(&call.key, &update, read.as_ref());
            return self.store_written(call, result);
        }
        let own = Target { node: self.me, replica: self.me };
        let writer = if call.targets.contains(&own) { own } else { call.targets[0] };
        let (round, key, hints) = (self.next_round(), Arc::clone(&call.key), call.hints(writer));
        self.send(writer.node, Message::Write { round, key, update, read, hints });
        let quorum = Quorum::new(&[writer], 1);
        self.pending.insert(round, Pending { call, quorum, phase: Phase::Write });
    }

    pub(super) fn on_written(
        &mut self,
        from: Place,
        round: Round,
        result: Result<Arc<Record>, Refusal>,
    ) {
        let phase = self.pending.get(&round).map(|pending| &pending.phase);
        if let (Some(Phase::Store { .. }), Err(refusal)) = (phase, &result) {
            return self.on_store_refused(from, round, *refusal);
        }

        match self.take_answered(round, from) {
            Some(Pending { call, phase: Phase::Write, .. }) => self.store_written(call, result),
            Some(other) => self.end(other),
            None => {}
        }
    }

    /// A write has certainly failed only if every replica has refused it.
    fn on_store_refused(&mut self, from: Place, round: Round, refusal: Refusal) {
        let Some(mut pending) = self.pending.remove(&round) else { return };
        pending.quorum.count_refusal(from);

        if pending.quorum.refusals() == usize::from(pending.call.quorums.n) {
            self.answer(&mut pending.call, Answer::Refused(refusal));
        }
        self.wait_or_end(round, pending);
    }

    fn store_written(&mut self, mut call: Call, result: Result<Arc<Record>, Refusal>) {
        match result {
            Ok(record) => self.start_store(call, record, NodeSet::EMPTY, Answer::Written),
            Err(refusal) => self.answer(&mut call, Answer::Refused(refusal)),
        }
    }

    /// Sends a record to all targets except `holders`, which count towards `w`.
    fn start_store(
        &mut self,
        mut call: Call,
        record: Arc<Record>,
        holders: NodeSet,
        answer: Answer,
    ) {
        let round = self.next_round();
        let covered = call.targets.iter().map(|target| target.replica).collect();
        self.store_hint(&call, &record, self.placement.replicas(&call.key).minus(covered));
        call.targets.retain(|target| !holders.contains(target.node));
        for &target in &call.targets {
            self.send_store(&call, target, Some(round), &record);
        }
        let quorum = Quorum::new(&call.targets, usize::from(call.quorums.w) - holders.len());
        self.wait_or_end(round, Pending { call, quorum, phase: Phase::Store { record, answer } });
    }

    fn send_store(
        &mut self,
        call: &Call,
        target: Target,
        round: Option<Round>,
        record: &Arc<Record>,
    ) {
        let (key, record, hints) = (Arc::clone(&call.key), Arc::clone(record), call.hints(target));
        self.send(target.node, Message::Store { round, key, record, hints });
    }

    /// Keeps a write for replicas that missed it. As in Cassandra, this does not count towards `w`.
    fn store_hint(&mut self, call: &Call, record: &Arc<Record>, missed: NodeSet) {
        let missed = missed.minus(NodeSet::of(self.me));
        if call.is_write && call.quorums.hinted_handoff && !missed.is_empty() {
            self.merge(Arc::clone(&call.key), record, missed, None);
        }
    }

    pub(super) fn on_stored(&mut self, from: Place, round: Round) {
        let Some(mut pending) = self.take_answered(round, from) else { return };
        let Phase::Store { answer, .. } = &pending.phase else { return self.end(pending) };
        if pending.quorum.is_reached() {
            self.answer(&mut pending.call, answer.clone());
        }
        self.wait_or_end(round, pending);
    }

    /// Ends the requests whose deadline has passed, or that wait only for nodes that are down.
    pub(super) fn expire_requests(&mut self) {
        let is_over = |pending: &Pending| {
            let awaited = pending.quorum.awaited();
            pending.call.deadline <= self.now || awaited.minus(self.up) == awaited
        };
        let over = self.pending.iter().filter(|(_, pending)| is_over(pending));
        let over: Vec<Round> = over.map(|(round, _)| *round).collect();
        for round in over {
            let pending = self.pending.remove(&round).expect("it was just found");
            self.end(pending);
        }
    }

    /// Repairs or notes the replicas that are behind, and fails the request if it has no reply yet.
    fn end(&mut self, Pending { call, quorum, phase }: Pending) {
        match &phase {
            Phase::Read { found, .. } if call.quorums.read_repair != ReadRepair::Off => {
                if let (Some(merged), holders) = self.merge_found(found) {
                    let skipped = holders.union(quorum.awaited());
                    for &target in call.targets.iter().filter(|one| !skipped.contains(one.node)) {
                        self.counts.read_repairs += 1;
                        self.send_store(&call, target, None, &merged);
                    }
                }
            }
            Phase::Store { record, .. } => {
                let silent = call.targets.iter().filter(|one| quorum.awaited().contains(one.node));
                self.store_hint(&call, record, silent.map(|target| target.replica).collect());
            }
            Phase::Read { .. } | Phase::Write => {}
        }
        if let Some(client) = call.client {
            // The replicas that have stored a write keep it.
            let definite = !call.is_write || matches!(phase, Phase::Read { .. });
            let failure = Failure::definite(FailureKind::QuorumMissed, "too few replicas answered");
            self.reply(client, Outcome::Failed(Failure { definite, ..failure }));
        }
    }
}
