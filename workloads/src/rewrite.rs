//! Chooses the rewrites for the final audit, which check that the workload's retired keys are still
//! writable.
//!
//! For example, suppose that a crash leaves `r3` locked by a transaction that never finishes. We
//! retire `r3` at the fault, so the load never writes it again and doesn't notice. Writing it once
//! more at the end does.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use splitbrain_history::operation::{
    ClientId, Condition, Key, NodeId, Op, Outcome, Reason, Reply, Step, StepReply, Token,
    Transaction, Value,
};
use splitbrain_history::{History, Kind, Micros, Operation, Origin};

use crate::request_keys::Sender;

/// The first value that rewrites use. No generator gets this high.
pub const FIRST_VALUE: i64 = 1_000_000_000;

/// The latest attempt to write a key.
#[derive(Clone, Debug)]
pub struct LastWrite {
    /// The request.
    pub op: Op,
    /// The request's outcome.
    pub outcome: Outcome,
    /// The node that the load sent the request to.
    pub node: NodeId,
    origin: Origin,
    key: Key,
    kind: Kind,
}

/// Returns whether a rewrite with this outcome is finished, or needs another attempt. A stale token
/// counts as finished, because only a lock holder could do better.
pub fn is_done(outcome: &Outcome) -> bool {
    match outcome {
        Outcome::Ok(reply) => *reply == Reply::StaleToken || !outcome.is_unmet_condition(),
        Outcome::Fail(_) | Outcome::Info(_) => false,
    }
}

/// Returns what a rewrite of `key` proves to be writable: the key itself, or its set's prefix.
pub fn subject<'k>(kind: &Kind, key: &'k Key) -> &'k str {
    match kind {
        Kind::Set => key.as_str().trim_end_matches(|c: char| c.is_ascii_digit()),
        _ => key.as_str(),
    }
}

/// Chooses up to `count` keys that the `faults` are most likely to have left locked.
///
/// We skip every second key that was last written during a fault. That write may exist only in
/// memory, and a rewrite would hide this from the final restart.
pub fn choose(history: &History, faults: &[Range<Micros>], count: usize) -> Vec<LastWrite> {
    let mut chosen = Vec::new();
    let mut during_faults = 0;
    for (key, write) in by_suspicion(history, faults) {
        if is_done(&write.outcome) && faults.iter().any(|fault| fault.contains(&write.invoked.at)) {
            during_faults += 1;
            if during_faults % 2 == 1 {
                continue;
            }
        }
        chosen.extend(LastWrite::new(history, key, write));
        if chosen.len() == count {
            break;
        }
    }

    use_compare_and_set(history, &mut chosen);
    chosen
}

/// Keeps all the `chosen` keys that may still be locked, but only the first `count` of the others.
///
/// A key that has accepted a rewrite has shown that no fault left it locked. Only the final restart
/// has happened to it since, and with no write in flight, that hits every key alike.
///
/// If each key `is_written_once`, an acknowledged write also counts. The workload needs no second
/// write to that key, and the rewrite would keep the restart from verifying the first.
pub fn thin_out(chosen: &mut Vec<LastWrite>, count: usize, is_written_once: bool) {
    let mut writable = 0;
    chosen.retain(|last| {
        let is_writable =
            is_done(&last.outcome) && (is_written_once || last.origin == Origin::Rewrite);
        writable += usize::from(is_writable);
        !is_writable || writable <= count
    });
}

/// Turns every second register rewrite into a compare-and-set, if the load had any. Few retired
/// keys end with a compare-and-set, and a blind write could repair a key that would have rejected
/// one.
fn use_compare_and_set(history: &History, chosen: &mut [LastWrite]) {
    let is_swap = |operation: &&Operation| {
        matches!(operation.reply(), Some(Reply::Compared { swapped: true, .. }))
    };
    let Some(swap) = history.operations.iter().find(is_swap) else { return };

    for last in chosen.iter_mut().skip(1).step_by(2) {
        if let (&Op::Write { value, .. }, Outcome::Ok(_)) = (&last.op, &last.outcome) {
            last.op = Op::CompareAndSet { key: last.key.clone(), expect: None, value };
            last.outcome = swap.outcome.clone();
        }
    }
}

/// Returns the keys with their last writes, most suspicious first. We interleave several lists: the
/// keys whose last write failed and, for each fault, the keys written around its start and around
/// its end.
fn by_suspicion<'h>(
    history: &'h History,
    faults: &[Range<Micros>],
) -> Vec<(&'h Key, &'h Operation)> {
    let mut writes: Vec<_> = last_writes(history).into_iter().collect();
    writes.sort_by_key(|(_, write)| Reverse(write.id));

    let mut turns = BTreeMap::new();
    let mut add_list = |interval: usize, keys: Vec<&'h Key>| {
        for (index, key) in keys.into_iter().enumerate() {
            let turn = turns.entry(key).or_insert(usize::MAX);
            *turn = (index * interval).min(*turn);
        }
    };
    let failed = writes.iter().filter(|(_, write)| !is_done(&write.outcome));
    add_list(2, failed.map(|(key, _)| *key).collect());
    for fault in faults {
        // Most faults do their damage when they start, so that list gets twice as many turns.
        add_list(1, keys_around(history, fault.start));
        add_list(2, keys_around(history, fault.end));
    }

    writes.sort_by_key(|(key, _)| turns.get(key).copied().unwrap_or(usize::MAX));
    writes
}

/// Returns the keys written around the last acknowledged write before `time`, nearest first. If a
/// fault stopped the store, that write marks the moment when it stopped.
fn keys_around(history: &History, time: Micros) -> Vec<&Key> {
    const DISTANCE_MAX: usize = 1_000;

    let all = &history.operations;
    let earlier = &all[..all.partition_point(|operation| operation.invoked.at < time)];
    let last = earlier
        .iter()
        .rposition(|write| write.op.is_acknowledged_write(&write.outcome))
        .unwrap_or(0);

    let mut nearby: Vec<_> =
        (last.saturating_sub(DISTANCE_MAX)..all.len().min(last + DISTANCE_MAX)).collect();
    nearby.sort_by_key(|index| index.abs_diff(last));
    let writes = nearby.into_iter().map(|index| &all[index]).filter(|write| !write.op.is_read());
    writes.flat_map(keys_under_test).collect()
}

/// Returns each key's last write. If some node rejected the last write that it received for a key,
/// we prefer that write.
fn last_writes(history: &History) -> BTreeMap<&Key, &Operation> {
    // Ignore a kind of write on any node that never acknowledged one, since the node may not
    // support it.
    let writes = || history.operations.iter().filter(|write| !write.op.is_read());
    let acknowledged = writes().filter(|write| is_done(&write.outcome));
    let supported: BTreeSet<_> = acknowledged.map(|write| (write.node, write.op.kind())).collect();

    let mut last = BTreeMap::new();
    let mut seen = BTreeSet::new();
    for write in writes().rev().filter(|write| supported.contains(&(write.node, write.op.kind()))) {
        for key in keys_under_test(write) {
            let chosen = last.entry(key).or_insert(write);
            let is_last_at_node = seen.insert((key, write.node));
            let is_refused =
                is_last_at_node && write.outcome.is_refusal() && is_done(&chosen.outcome);
            // Only the highest fencing token can still write.
            if token(write) > token(chosen) || (is_refused && token(write) == token(chosen)) {
                *chosen = write;
            }
        }
    }
    last
}

fn token(write: &Operation) -> Option<Token> {
    if let Op::WriteGuarded { token, .. } = write.op { Some(token) } else { None }
}

/// Returns the keys that a write changed or may have left locked.
fn keys_under_test(write: &Operation) -> Vec<&Key> {
    let outcome = &write.outcome;
    let is_unsent = matches!(outcome, Outcome::Fail(_)) && !outcome.is_refusal();
    if is_unsent || outcome.is_unmet_condition() || outcome.is_no_replica() {
        return Vec::new();
    }

    match &write.op {
        // The acquire already covers this lock.
        Op::Renew { .. } | Op::Release { .. } => Vec::new(),
        Op::Transaction(writes) if writes.conditions.is_empty() => writes
            .then
            .iter()
            .filter(|step| matches!(step, Step::Append(..) | Step::Write(..)))
            .map(Step::key)
            .collect(),
        // A sharded store may refuse a transfer between two shards by design.
        Op::Transaction(_) if outcome.is_refusal() => Vec::new(),
        op => vec![op.key()],
    }
}

impl LastWrite {
    /// Creates a placeholder for a history without any writes. `op` is an example write from the
    /// workload.
    pub fn unsent(kind: &Kind, op: Op, node: NodeId) -> LastWrite {
        let outcome = Outcome::Fail(Reason::new(Reason::NOT_SENT));
        LastWrite {
            key: op.key().clone(),
            op,
            outcome,
            node,
            origin: Origin::LOAD,
            kind: kind.clone(),
        }
    }

    /// Returns `None` if we must not write the key again, because its job may only be done once.
    fn new(history: &History, key: &Key, write: &Operation) -> Option<LastWrite> {
        let kind = &history.header.kind;
        let Operation { mut op, outcome, node, origin, .. } = write.clone();
        let is_done_job = *kind == Kind::Jobs && outcome == Outcome::Ok(Reply::Appended);
        if is_done_job {
            return None;
        }

        // A store may reject a write that hasn't seen its key's current version.
        if let Op::WriteSiblings { seen, .. } = &mut op
            && let Some(Reply::Siblings(current)) = last_final_reply(history, key)
        {
            seen.clone_from(current);
        }
        Some(LastWrite { op, outcome, node: node?, origin, key: key.clone(), kind: kind.clone() })
    }

    /// Returns a write to the same key that should succeed, and is of the same kind if possible.
    /// `value` must be new.
    pub fn successor(&self, client: ClientId, value: Value) -> Option<Op> {
        // Each set element is added only once, so every attempt adds a new one.
        if self.kind == Kind::Set {
            let key = Key::new(format!("{}{:010}", subject(&self.kind, &self.key), value.0));
            return Some(Op::Write { key, value });
        }

        let key = self.key.clone();
        let reply = if let Outcome::Ok(reply) = &self.outcome { Some(reply) } else { None };
        let was_refused = self.outcome.is_refusal() && !self.outcome.is_unmet_condition();

        Some(match (&self.op, reply) {
            (
                &Op::CompareAndSet { value: held, .. },
                Some(Reply::Compared { swapped: true, .. }),
            )
            | (Op::CompareAndSet { .. }, Some(&Reply::Compared { observed: Some(held), .. })) => {
                Op::CompareAndSet { key, expect: Some(held), value }
            }
            (&Op::CompareAndSet { expect, .. }, _) if was_refused => {
                Op::CompareAndSet { key, expect, value }
            }
            // Not for `watch`, where a watcher couldn't tell two deletes of one key apart.
            (Op::Delete { .. }, _) if was_refused && self.kind != Kind::Watch => Op::Delete { key },
            (Op::Write { .. } | Op::CompareAndSet { .. } | Op::Delete { .. }, _) => {
                Op::Write { key, value }
            }

            (Op::Increment { .. } | Op::Add { .. }, _) => self.op.clone(),
            (Op::WriteSiblings { seen, .. }, _) => {
                Op::WriteSiblings { key, value, seen: seen.clone() }
            }
            (Op::Append { .. }, _) => Op::Append { key, value },
            (Op::Send { .. }, _) => Op::Send { log: key, value },

            (Op::Enqueue { .. }, Some(&Reply::Missed { next })) => {
                Op::Enqueue { queue: key, value, at: next }
            }
            (&Op::Enqueue { at, .. } | &Op::Dequeue { at, .. }, _) => {
                Op::Enqueue { queue: key, value, at: at + u32::from(reply.is_some()) }
            }

            (&Op::Acquire { ttl_ms, .. }, _) => Op::Acquire { lock: key, holder: client, ttl_ms },
            (&Op::WriteGuarded { token, .. }, _) => {
                Op::WriteGuarded { resource: key, value, token }
            }

            (Op::Once { .. }, _) if self.kind == Kind::Jobs => self.op.clone(),
            (Op::Once { .. }, _) => {
                let request = Sender::RetriesAudit.key(u32::try_from(value.0).ok()?);
                Op::Once { request, op: Box::new(Op::Append { key, value }) }
            }

            (Op::Transaction(_), _) if self.kind == Kind::Batch => {
                Op::transaction(vec![Step::Write(key, value)])
            }
            (Op::Transaction(appends), _) if appends.conditions.is_empty() => {
                Op::transaction(vec![Step::Append(key, value)])
            }
            (Op::Transaction(transfer), _) => empty_transfer(transfer, reply, value)?,
            _ => return None,
        })
    }
}

fn last_final_reply<'h>(history: &'h History, key: &Key) -> Option<&'h Reply> {
    let reads = history.operations.iter().rev().take_while(|read| read.is_final());
    reads.filter(|read| read.op.key() == key).find_map(Operation::reply)
}

/// Returns a zero-amount transfer between the accounts in `last`. If the expected balances don't
/// match, it reads the current ones.
fn empty_transfer(last: &Transaction, reply: Option<&Reply>, number: Value) -> Option<Op> {
    let mut conditions = last.conditions.clone();
    if let Some(Reply::Transacted { succeeded: false, results }) = reply {
        for (Condition(_, balance), result) in conditions.iter_mut().zip(results) {
            if let StepReply::Read(held) = result {
                *balance = *held;
            }
        }
    }

    let mut then = Vec::new();
    for Condition(account, balance) in &conditions {
        then.push(Step::Write(account.clone(), (*balance)?));
    }
    let receipt = Key::new(format!("{}-{number}", conditions[0].0));
    then.push(Step::Write(receipt, Value(0)));
    Some(Op::Transaction(Box::new(Transaction {
        conditions,
        then,
        otherwise: last.otherwise.clone(),
    })))
}

#[cfg(test)]
mod tests {
    use splitbrain_history::{Header, Timestamp, jsonl};

    use super::*;

    /// Returns a history with an acknowledged write to the key `rT` at each time T.
    fn writes_at(times: &[u64]) -> History {
        let mut writer = jsonl::Writer::new(Vec::new(), Header::new("register", 1)).unwrap();
        for (index, &time) in (0_u64..).zip(times) {
            let stamp = |step: u64| Timestamp { seq: 2 * index + step, at: Micros(time) };
            let op = Op::Write { key: Key::new(format!("r{time}")), value: Value(time as i64) };
            writer
                .invoke(stamp(0), ClientId(0), Some(NodeId(1)), Origin::Load(Micros(0)), &op)
                .unwrap();
            writer
                .complete_at(stamp(1), ClientId(0), None, None, &Outcome::Ok(Reply::Written))
                .unwrap();
        }
        jsonl::read(&writer.finish().unwrap()[..]).unwrap()
    }

    #[test]
    fn keys_near_a_fault_are_chosen_but_half_of_those_within_it_are_spared() {
        let history = writes_at(&[10, 99, 102, 103, 104, 105, 500]);
        let fault = Micros(100)..Micros(200);

        let chosen = choose(&history, &[fault], 4);

        let keys: Vec<&str> = chosen.iter().map(|write| write.key.as_str()).collect();
        assert_eq!(keys, ["r99", "r10", "r104", "r103"]);
    }

    #[test]
    fn thinning_keeps_every_key_that_may_be_locked() {
        let mut chosen = choose(&writes_at(&[1, 2, 3, 4, 5]), &[], 5);
        for last in &mut chosen[..4] {
            last.origin = Origin::Rewrite;
        }
        chosen[2].outcome = Outcome::Info(Reason::new("timeout"));

        let thinned = |is_written_once| {
            let mut chosen = chosen.clone();
            thin_out(&mut chosen, 1, is_written_once);
            chosen.iter().map(|last| last.key.to_string()).collect::<Vec<_>>()
        };

        assert_eq!(thinned(false), ["r5", "r3", "r1"]);
        assert_eq!(thinned(true), ["r5", "r3"]);
    }
}
