//! Session guarantees (D. Terry and others, "Session guarantees for weakly consistent replicated
//! data", 1994).
//!
//! | guarantee | violated when a session |
//! |---|---|
//! | read your writes | reads something older than its own acknowledged write |
//! | monotonic reads | reads something older than it has read before |
//! | monotonic writes | sees a later write of a session, but not an earlier one |
//!
//! No session may read a value that was never written, or not yet.
//!
//! Every key has a single writer, so each read reveals a position in that writer's sequence of
//! writes. The check is one pass with a binary search per read. A local read is compared only with
//! earlier local reads, because the node that answers it need not have the session's own writes.

use std::collections::BTreeMap;

use rustc_hash::FxHashMap;

use super::support::explanation;
use super::support::findings::{Candidate, Findings};
use super::unjudged;
use crate::history::{History, Operation, OperationId, SEQ_MAX};
use crate::names::counted;
use crate::operation::{ClientId, Key, Op, Outcome, Reply, Value};
use crate::verdict::{Anomaly, AnomalyKind, Judgement, Verdict};

pub(super) const NAME: &str = "sessions";

/// Judges all three guarantees. The verdict is `unknown` if two clients wrote one key, a value was
/// written twice, or a client had two operations open at once.
pub fn check(history: &History) -> Judgement {
    if let Some(unknown) = unjudged(NAME, history) {
        return unknown;
    }
    judge(history, None)
}

/// Judges a single guarantee. [`check`] reports a read that breaks several guarantees only once.
pub(super) fn check_one(history: &History, guarantee: AnomalyKind) -> Judgement {
    judge(history, Some(guarantee))
}

/// A position in a writer's sequence of writes that a session has reached, and the operation with
/// which it did.
type Floor = (usize, OperationId);

fn judge(history: &History, only: Option<AnomalyKind>) -> Judgement {
    let name = only.map_or(NAME, AnomalyKind::name);
    let order = match WriteOrder::of(history) {
        Ok(order) => order,
        Err(why) => return Judgement::unknown(name, why),
    };
    let mut findings = Findings::new();
    // By session, writer, and whether the reads are local. A single guarantee needs one floor for
    // each key; all guarantees together need only the highest, which has the key `None`.
    let mut floors: FxHashMap<(ClientId, ClientId, bool), BTreeMap<Option<&Key>, Floor>> =
        FxHashMap::default();
    let (mut reads, mut writes) = (0, 0);
    for operation in history.operations.iter().filter(|operation| is_in_session(operation)) {
        let (id, client, key) = (operation.id, operation.client, operation.op.key());
        let scope = only.and(Some(key));
        match (&operation.op, &operation.outcome) {
            (Op::Write { value, .. }, Outcome::Ok(_)) => {
                writes += 1;
                if only.is_none_or(|only| only == AnomalyKind::ReadYourWrites) {
                    let own = (order.by_value[value].1, id);
                    let floor = floors.entry((client, client, false)).or_default().entry(scope);
                    floor.and_modify(|floor| *floor = own.max(*floor)).or_insert(own);
                }
            }
            (Op::Read { .. }, Outcome::Ok(Reply::Read(value))) => {
                reads += 1;
                let writer = order.writers.get(key).copied();
                let seen = writer.and_then(|writer| order.position(key, writer, *value));
                let Some((writer, seen)) = writer.zip(seen) else {
                    if value.is_some() {
                        push(&mut findings, AnomalyKind::Phantom, id, None);
                    }
                    continue;
                };
                if only.is_none()
                    && let Some(write) = seen.checked_sub(1).map(|last| order.all[&writer][last].1)
                    && history.operation(write).invoked.seq > operation.ended().unwrap_or(SEQ_MAX)
                {
                    let proof = MissedWrite { by: write, seen: write, write, older: None };
                    push(&mut findings, AnomalyKind::FutureRead, id, Some(proof));
                    continue;
                }
                let is_local = only.is_none() && operation.op.is_local();
                let floors = floors.entry((client, writer, is_local)).or_default();
                let other_keys = only == Some(AnomalyKind::MonotonicWrites);
                let binding = floors.iter().filter(|(other, _)| (**other != scope) == other_keys);
                if let Some(floor) = binding.map(|(_, floor)| *floor).max()
                    && let least = order.latest(key, floor.0)
                    && seen < least
                {
                    let kind = only.unwrap_or(match &history.operation(floor.1).op {
                        Op::Write { .. } => AnomalyKind::ReadYourWrites,
                        other if other.key() == key => AnomalyKind::MonotonicReads,
                        _ => AnomalyKind::MonotonicWrites,
                    });
                    push(&mut findings, kind, id, Some(order.missed(writer, floor, least, seen)));
                }
                let is_higher = seen > floors.get(&scope).map_or(0, |floor| floor.0);
                if is_higher && only != Some(AnomalyKind::ReadYourWrites) {
                    floors.insert(scope, (seen, id));
                }
            }
            _ => {}
        }
    }
    let kept =
        only.map_or("saw their session's own writes and never went back", |_| "kept the promise");
    let (verdict, summary) = match reads == 0 || writes == 0 {
        true => {
            let why = "nothing was read or nothing was written, so nothing can be checked";
            (Verdict::Unknown, why.to_string())
        }
        false => (Verdict::Pass, format!("{} {kept}", counted(reads, "read"))),
    };
    let judgement = findings.judge(name, verdict, summary, |candidate| explain(history, candidate));
    judgement.with_counts(&[("reads", reads), ("writes", writes)])
}

/// The final local reads visit every node in turn, so they belong to no session.
fn is_in_session(operation: &Operation) -> bool {
    !(operation.is_final && operation.op.is_local())
}

#[derive(Clone, Copy, Debug)]
struct MissedWrite {
    /// The session's earlier write or read that it contradicts.
    by: OperationId,
    /// The write that `by` made or saw.
    seen: OperationId,
    /// The newest write of the read's key up to `seen`; the read should have returned it.
    write: OperationId,
    /// The write that the read returned instead; `None` if it found the key absent.
    older: Option<OperationId>,
}

fn push(
    findings: &mut Findings<Option<MissedWrite>>,
    kind: AnomalyKind,
    culprit: OperationId,
    proof: Option<MissedWrite>,
) {
    let span = proof.map_or(0, |proof| u64::from(culprit.0.saturating_sub(proof.by.0)));
    findings.add(kind, culprit, (3, span), proof);
}

/// Fails if a session has concurrent operations, because its order is then undefined.
fn expect_sequential(history: &History) -> Result<(), String> {
    let mut ends: FxHashMap<ClientId, Option<u64>> = FxHashMap::default();
    for operation in history.operations.iter().filter(|operation| is_in_session(operation)) {
        let before = ends.insert(operation.client, operation.ended());
        if before.is_some_and(|end| end.is_none_or(|end| end > operation.invoked.seq)) {
            let client = operation.client;
            return Err(format!(
                "{client} has two operations open at the same time, so their order is not known"
            ));
        }
    }
    Ok(())
}

/// The sequence of writes of each session. Positions count from one; zero is the initial state.
struct WriteOrder {
    writers: FxHashMap<Key, ClientId>,
    /// The writer and the position of each value.
    by_value: FxHashMap<Value, (ClientId, usize)>,
    /// The writes of each session, without those that certainly failed.
    all: FxHashMap<ClientId, Vec<(Key, OperationId)>>,
    /// The positions of the writes of each key.
    by_key: FxHashMap<Key, Vec<usize>>,
}

impl WriteOrder {
    fn of(history: &History) -> Result<WriteOrder, String> {
        let mut order = WriteOrder {
            writers: FxHashMap::default(),
            by_value: FxHashMap::default(),
            all: FxHashMap::default(),
            by_key: FxHashMap::default(),
        };
        expect_sequential(history)?;
        for operation in &history.operations {
            let (key, value) = match &operation.op {
                Op::Read { .. } => continue,
                Op::Write { key, value } => (key, *value),
                other => return Err(format!("sessions with \"{other}\" are undecided")),
            };
            if matches!(operation.outcome, Outcome::Fail(_)) {
                continue;
            }
            let client = operation.client;
            if *order.writers.entry(key.clone()).or_insert(client) != client {
                return Err(format!(
                    "two clients wrote {key}, so the order of its values is not known"
                ));
            }
            let all = order.all.entry(client).or_default();
            all.push((key.clone(), operation.id));
            order.by_key.entry(key.clone()).or_default().push(all.len());
            if order.by_value.insert(value, (client, all.len())).is_some() {
                return Err(format!("{value} was written twice: undecided"));
            }
        }
        Ok(order)
    }

    /// Returns the position of a key's value, or `None` if `writer` never wrote it to that key.
    fn position(&self, key: &Key, writer: ClientId, value: Option<Value>) -> Option<usize> {
        let Some(value) = value else { return Some(0) };
        let (by, position) = *self.by_value.get(&value)?;
        let (of, _) = self.all[&writer].get(position - 1)?;
        (by == writer && of == key).then_some(position)
    }

    /// Describes a read that returned position `seen`, although `floor` obliged it to return
    /// `least`.
    fn missed(
        &self,
        writer: ClientId,
        (floor, by): Floor,
        least: usize,
        seen: usize,
    ) -> MissedWrite {
        let at = |position: usize| self.all[&writer][position - 1].1;
        let older = (seen > 0).then(|| at(seen));
        MissedWrite { by, seen: at(floor), write: at(least), older }
    }

    /// Returns the position of the last write of `key` at or before `floor`, or zero.
    fn latest(&self, key: &Key, floor: usize) -> usize {
        let Some(positions) = self.by_key.get(key) else { return 0 };
        let count = positions.partition_point(|position| *position <= floor);
        count.checked_sub(1).map_or(0, |last| positions[last])
    }
}

fn explain(history: &History, candidate: &Candidate<Option<MissedWrite>>) -> Anomaly {
    let read = history.operation(candidate.culprit);
    let key = read.op.key();
    let (operations, sentences) = match candidate.proof {
        None => (
            vec![read.id],
            vec![format!("{}, a value that no client wrote to {key}.", explanation::saw(read))],
        ),
        Some(MissedWrite { by, seen, write, older }) => {
            let [earlier, seen_write, missed] = [by, seen, write].map(|id| history.operation(id));
            let older_write = older.map(|id| history.operation(id));
            let mut operations = vec![read.id, write];
            operations.extend(older);
            let saw = explanation::saw(read);
            let sentences = match candidate.kind {
                AnomalyKind::FutureRead => {
                    vec![format!("{saw}; only then {}.", explanation::later(missed))]
                }
                AnomalyKind::ReadYourWrites => {
                    let older = older_write.map_or_else(String::new, |older| {
                        format!("{}; ", explanation::changed(older))
                    });
                    vec![format!("{older}{}; then {saw}.", explanation::changed(missed))]
                }
                // The session had seen a later write to another key.
                _ if seen != write => {
                    operations.extend([by, seen]);
                    vec![
                        format!(
                            "{}; then {}.",
                            explanation::changed(missed),
                            explanation::later(seen_write)
                        ),
                        format!(
                            "{}, the second of them; then {saw}, without the first.",
                            explanation::operation(earlier)
                        ),
                    ]
                }
                _ => {
                    operations.push(by);
                    let before = explanation::operation(earlier);
                    match older_write {
                        Some(older) => vec![
                            format!(
                                "{}; then {}.",
                                explanation::changed(older),
                                explanation::later(missed)
                            ),
                            format!("{before}; then {saw}, the older of the two."),
                        ],
                        None => vec![
                            format!("{}.", explanation::changed(missed)),
                            format!("{before}; then {saw}, the value from before that write."),
                        ],
                    }
                }
            };
            (operations, sentences)
        }
    };
    candidate.anomaly(key, operations, sentences)
}
