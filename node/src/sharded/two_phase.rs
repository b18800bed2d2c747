//! Cross-shard operations, using two-phase commit with strict two-phase locking. Implements the
//! switches `cross-shard-transactions`, `commit-decision`, `commit-delay`, `cross-shard-reads` and
//! `in-doubt-timeout`.
//!
//! The node that received the request is the coordinator. The first participant holds the decision;
//! as in CockroachDB, we call it the *anchor*. For example, a transfer between accounts in g1 and
//! g2 has g1 as its anchor:
//!
//! 1. **Prepare.** First g1, then g2, locks its keys and returns their values.
//! 2. **Decide.** The coordinator executes the transaction on these values, and appends all the
//!    writes to g1's log. This entry commits the transaction, and the client gets its response.
//! 3. **Commit.** The leader of g1 delivers the remaining writes to g2, which releases its locks.
//!
//! If g2 waits too long, it asks g1 to abort, and g1's log determines whether the abort or the
//! decision came first. So no step depends on a single node, as in Spanner (Corbett et al., 2012).
//! The anchor must prepare first, because it reports an unknown transaction as aborted, and must
//! not commit that transaction later.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::router::BUSY;
use super::task::{RETRY_PAUSE, Reply, Task, unknown};
use crate::request::{Failure, FailureKind, Outcome, Request};
use crate::settings::Bug;
use crate::state::{
    Answer, Command, GroupId, Query, Refusal, Scope, ShardCommand, Transaction, TransactionId,
    Writes,
};
use crate::types::Now;

/// How many times we ask a participant for its locks before aborting the attempt. The anchor
/// releases its locks first, so the next transaction often finds the other participants still
/// locked.
const PREPARE_ROUNDS: usize = 4;

/// The minimum time that readers yield to a refused writer. It is longer than the router's longest
/// pause.
const WRITER_PATIENCE: Duration = Duration::from_millis(150);

pub(super) type Scopes = BTreeMap<GroupId, Scope>;
pub(super) type Entries = BTreeMap<Arc<str>, Arc<str>>;

/// Makes one attempt at a transaction whose keys span several groups.
pub(super) async fn transact(
    task: &Task,
    transaction: &Transaction,
    scopes: Scopes,
    deadline: Now,
) -> Outcome {
    if !task.settings.cross_shard_transactions {
        let message = "the keys of the transaction are in several shards, and \
                       cross-shard-transactions is off; help: give them one hash tag, such as \
                       {user7}, or move them into one group";
        return Outcome::Failed(Failure::definite(FailureKind::Unsupported, message));
    }

    let evaluate = |entries: Entries| transaction.evaluate(&entries);
    if !task.settings.locks_reads && scopes.values().all(|scope| scope.writes.is_empty()) {
        return scatter_gather(task, scopes, Request::Read, evaluate, deadline).await;
    }
    coordinate(task, scopes, evaluate, deadline).await
}

/// Reads the groups without locks. Each is read at a different moment, so the result may contain
/// half a transaction.
pub(super) async fn scatter_gather(
    task: &Task,
    scopes: Scopes,
    read: fn(Query) -> Request,
    evaluate: impl FnOnce(Entries) -> (Answer, Writes),
    deadline: Now,
) -> Outcome {
    let call = |(group, scope)| task.call(group, read(Query::Scope(Box::new(scope))), deadline);
    let mut entries = Entries::new();
    match gather(task, scopes.into_iter().map(call).collect(), &mut entries).await {
        Ok(()) => Outcome::Answered(evaluate(entries).0),
        Err(outcome) => outcome,
    }
}

/// Collects the entries from all calls. If any call returns something else, the first such outcome
/// is the error. The error is definite, because nothing was written yet.
async fn gather(task: &Task, calls: Vec<Reply>, entries: &mut Entries) -> Result<(), Outcome> {
    let mut result = Ok(());
    for call in calls {
        let error = match call.await {
            Outcome::Done { answer: Answer::Entries(found), .. } => {
                entries.extend(found);
                continue;
            }
            Outcome::Failed(failure) => Outcome::Failed(Failure { definite: true, ..failure }),
            refused => refused,
        };

        // We still await the remaining calls, since each one may correct our map.
        if let Some(Answer::Owner(placement)) = error.answer() {
            task.host().map.assign(&placement.range, placement.group);
        }
        result = result.and(Err(error));
    }
    result
}

fn is_busy(outcome: &Outcome) -> bool {
    outcome.answer() == BUSY.answer()
}

/// Makes one attempt at two-phase commit. `scopes` lists the participating groups, each with the
/// keys that it must lock. `evaluate` takes the locked values, and returns the response and the
/// writes.
pub(super) async fn coordinate(
    task: &Task,
    scopes: Scopes,
    evaluate: impl FnOnce(Entries) -> (Answer, Writes),
    deadline: Now,
) -> Outcome {
    task.host().last_transaction.number += 1;
    let id = task.host().last_transaction;
    // The anchor is the participant whose log holds the decision. It must prepare first, because it
    // reports a transaction that it does not know as aborted.
    let anchor = scopes.keys().next().copied().unwrap_or_default();
    let coordinator = Coordinator { task, id, anchor, scopes, deadline };

    let mut entries = Entries::new();
    if let Err(outcome) = coordinator.prepare_anchor(&mut entries).await {
        // After a refusal the anchor holds no locks, but after a failure it may.
        if matches!(outcome, Outcome::Failed(_)) {
            coordinator.abort(anchor);
        }
        return outcome;
    }
    if let Err(outcome) = coordinator.prepare_others(&mut entries).await {
        coordinator.abort_all();
        return outcome;
    }

    let (answer, writes) = evaluate(entries);
    coordinator.decide(answer, writes).await
}

/// What the coordinator knows about one attempt.
struct Coordinator<'a> {
    task: &'a Task,
    id: TransactionId,
    anchor: GroupId,
    /// The participants and their keys. The first one is the anchor.
    scopes: Scopes,
    deadline: Now,
}

impl Coordinator<'_> {
    /// Asks a participant to lock its keys and to return their values.
    fn prepare(&self, group: GroupId) -> Reply {
        let scope = self.scopes[&group].clone();
        let command = Box::new(ShardCommand::Prepare { id: self.id, anchor: self.anchor, scope });
        self.task.call(group, Request::Write(Command::Shard(command).into()), self.deadline)
    }

    /// Locks the anchor's keys, and adds their values to `entries`.
    async fn prepare_anchor(&self, entries: &mut Entries) -> Result<(), Outcome> {
        let calls = self.scopes.keys().take(1).map(|anchor| self.prepare(*anchor)).collect();
        gather(self.task, calls, entries).await
    }

    /// Locks the other participants' keys in parallel, and adds their values to `entries`. Retries
    /// participants that are busy.
    async fn prepare_others(&self, entries: &mut Entries) -> Result<(), Outcome> {
        let mut unprepared: Vec<GroupId> = self.scopes.keys().skip(1).copied().collect();
        for _ in 0..PREPARE_ROUNDS {
            let calls: Vec<_> =
                unprepared.drain(..).map(|group| (group, self.prepare(group))).collect();

            let mut first_error = None;
            for (group, call) in calls {
                match gather(self.task, vec![call], entries).await {
                    Ok(()) => {}
                    Err(outcome) if is_busy(&outcome) => unprepared.push(group),
                    Err(outcome) => first_error = first_error.or(Some(outcome)),
                }
            }
            if let Some(outcome) = first_error {
                return Err(outcome);
            }
        }

        if unprepared.is_empty() { Ok(()) } else { Err(BUSY) }
    }

    /// Commits a prepared transaction's writes, or aborts it. Returns the outcome for the client.
    async fn decide(&self, answer: Answer, writes: Writes) -> Outcome {
        let writes_by_group = self.split_writes(&writes);

        // We decide even read-only transactions, because that proves they held all their locks at
        // once.
        let decision = ShardCommand::Decide { id: self.id, writes: writes_by_group.clone() };
        if decision.validate().is_err() {
            self.abort_all();
            return Outcome::Answered(Answer::Refused(Refusal::TooLarge));
        }

        let committed = if self.task.settings.replicates_decision {
            insist(self.task, self.anchor, decision).await
        } else {
            commit_from_memory(self.task, self.id, writes_by_group).await
        };
        match committed {
            Committed::Yes => Outcome::Answered(answer),
            Committed::No => {
                self.abort_all();
                BUSY
            }
            Committed::Unknown => unknown("a participant no longer knows the transaction"),
        }
    }

    /// Splits the writes by participant. A participant's share may be empty.
    fn split_writes(&self, writes: &Writes) -> BTreeMap<GroupId, Writes> {
        let mut parts = BTreeMap::new();
        for (group, scope) in &self.scopes {
            let part: Writes =
                writes.iter().filter(|(key, _)| scope.writes.contains(key)).cloned().collect();
            parts.insert(*group, part);
        }
        parts
    }

    /// Tells a participant to release its locks, without waiting for the outcome.
    fn abort(&self, group: GroupId) {
        drop(self.task.propose(group, ShardCommand::Abort { id: self.id }));
    }

    fn abort_all(&self) {
        for group in self.scopes.keys() {
            self.abort(*group);
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Committed {
    Yes,
    No,
    Unknown,
}

/// Retries a `Decide` or `Commit` until the group responds.
async fn insist(task: &Task, group: GroupId, command: ShardCommand) -> Committed {
    let mut if_not_prepared = Committed::No;
    loop {
        match task.propose(group, command.clone()).await {
            Outcome::Failed(failure) if failure.definite => {}
            // This attempt may have committed, and the group may forget that before our retry
            // arrives.
            Outcome::Failed(_) => if_not_prepared = Committed::Unknown,
            outcome if outcome.is_written() => return Committed::Yes,
            _ => return if_not_prepared,
        }
        task.sleep(RETRY_PAUSE).await;
    }
}

/// Implements `commit-decision=memory`: commits the participants one by one. If this process
/// crashes partway through, no node knows that the rest must commit.
async fn commit_from_memory(
    task: &Task,
    id: TransactionId,
    writes: BTreeMap<GroupId, Writes>,
) -> Committed {
    let mut all = Committed::Yes;
    for (at, (group, writes)) in writes.into_iter().enumerate() {
        if at > 0 && !writes.is_empty() {
            delay_commit(task).await;
        }
        match insist(task, group, ShardCommand::Commit { id, writes }).await {
            Committed::Yes => {}
            Committed::No if at == 0 => return Committed::No,
            _ => all = Committed::Unknown,
        }
    }
    all
}

async fn delay_commit(task: &Task) {
    if !task.settings.commit_delay.is_zero() {
        task.sleep(task.settings.commit_delay).await;
    }
}

/// Runs on the anchor's leader: delivers a decision to the other participants, then forgets it. The
/// task is restarted for as long as the decision remains in the group's state.
pub(super) async fn deliver(task: Task, anchor: GroupId, id: TransactionId) {
    let decision =
        task.host().groups.shard(anchor).and_then(|shard| shard.decisions().get(&id).cloned());
    let Some(decision) = decision else { return };
    if decision.values().any(|writes| !writes.is_empty()) {
        delay_commit(&task).await;
    }

    let commit = |(group, writes)| task.propose(group, ShardCommand::Commit { id, writes });
    let mut is_delivered = true;
    for call in decision.into_iter().map(commit).collect::<Vec<_>>() {
        // A participant that is no longer prepared must have received the decision earlier.
        is_delivered &= call.await.answer().is_some();
    }

    let is_forgotten =
        is_delivered && task.propose(anchor, ShardCommand::Forget { id }).await.is_written();
    if !is_forgotten {
        task.sleep(RETRY_PAUSE).await;
    }
}

/// Runs on a participant's leader: aborts transactions that stay prepared for `timeout`, unless
/// their anchor has decided to commit.
pub(super) async fn resolve_in_doubt(task: Task, group: GroupId, timeout: Duration) {
    let before = prepared_transactions(&task, group);
    task.sleep(timeout).await;
    let mut in_doubt = prepared_transactions(&task, group);
    in_doubt.retain(|id, _| before.contains_key(id));

    // The anchor aborts first. It refuses if it has decided to commit.
    let skips_anchor = task.settings.groups.bugs.has(Bug::AbortWithoutAsking);
    let mut calls = Vec::new();
    for (id, anchor) in in_doubt {
        let asked = if skips_anchor { group } else { anchor };
        calls.push((id, asked, task.propose(asked, ShardCommand::Abort { id })));
    }

    for (id, asked, call) in calls {
        if call.await.is_written() && asked != group {
            drop(task.propose(group, ShardCommand::Abort { id }));
        }
    }
}

/// A group's prepared transactions according to this node's replica, each with its anchor.
fn prepared_transactions(task: &Task, group: GroupId) -> BTreeMap<TransactionId, GroupId> {
    let host = task.host();
    let Some(shard) = host.groups.shard(group) else { return BTreeMap::new() };
    shard.prepared().iter().map(|(id, prepared)| (*id, prepared.anchor)).collect()
}

/// Runs on a group's leader: stops holding back readers for writers that were refused at or before
/// index `upto` and never retried.
pub(super) async fn expire_waiting_writers(task: Task, group: GroupId, upto: u64) {
    task.sleep(WRITER_PATIENCE).await;

    let still_waits = task.host().groups.shard(group).and_then(|shard| shard.last_waiting_writer());
    if still_waits.is_some() {
        task.propose(group, ShardCommand::ExpireWaiting { upto }).await;
    }
}
