//! Checks the `sessions` workload, which reads and writes registers that each have a single writer.
//!
//! | guarantee | violated when a session |
//! |---|---|
//! | read your writes | reads something older than its own acknowledged write |
//! | monotonic reads | reads something older than it has read before |
//! | monotonic writes | sees a session's later write, but not an earlier one |
//!
//! For example, if c1 writes `a=1` and then `b=2`, and c2 reads `b=2` but then finds `a` absent,
//! that violates monotonic writes.
//!
//! The transaction checker finds the violations. With a single writer, we know the order of each
//! register's values, so it finds them all, and this module uses that order to explain them. We
//! also check that no session reads a value that was never written, or not written yet.

use std::borrow::Cow;

use rustc_hash::{FxHashMap, FxHashSet};
use splitbrain_history::level::Guarantee;
use splitbrain_history::names::counted;
use splitbrain_history::operation::{ClientId, Consistency, Key, Op, Outcome, Reply, Value};
use splitbrain_history::verdict::{Anomaly, AnomalyKind, Judgement, Verdict};
use splitbrain_history::{History, Operation, OperationId, SEQ_MAX};

use super::{Analysis, MissedWrite};
use crate::search::Budget;
use crate::support::findings::{Candidate, Findings, Rank};
use crate::support::{Undecidable, explanation, unjudged};

pub(crate) const NAME: &str = "sessions";

/// A read that violates several guarantees is reported under the first.
const GUARANTEES: [Guarantee; 3] =
    [Guarantee::ReadYourWrites, Guarantee::MonotonicReads, Guarantee::MonotonicWrites];

/// Judges all three guarantees. The verdict is `unknown` if two clients wrote one key, a value was
/// written twice, or a client had two operations open at once.
///
/// We only compare a local read with earlier local reads, because the node that serves it may not
/// have the session's own writes.
pub fn check(history: &History, budget: Budget<'_>) -> Judgement {
    if let Some(unknown) = unjudged(NAME, history) {
        return unknown;
    }
    judge(&before_rewrites(history), None, budget)
        .unwrap_or_else(|why| Judgement::unknown(NAME, why))
}

/// Cuts off a run's history where the audit starts rewriting keys, because those keys then have a
/// second writer.
fn before_rewrites(history: &History) -> Cow<'_, History> {
    let mut audit = history.operations.iter().skip_while(|operation| !operation.is_final());
    match audit.find(|operation| !operation.op.is_read()) {
        Some(rewrite) if history.header.nodes > 0 => {
            let earlier = history.operations[..rewrite.id.0 as usize].to_vec();
            Cow::Owned(history.translated(history.header.kind.clone(), earlier))
        }
        _ => Cow::Borrowed(history),
    }
}

/// Judges a single guarantee, which local reads must satisfy too. This does not depend on real
/// time.
pub(crate) fn check_one(history: &History, guarantee: Guarantee, budget: Budget<'_>) -> Judgement {
    let name = AnomalyKind::from(guarantee).name();
    judge(history, Some(guarantee), budget).unwrap_or_else(|why| Judgement::unknown(name, why))
}

/// Checks one session guarantee, or all three if `only` is `None`. The error says why they cannot
/// be checked.
fn judge(
    history: &History,
    only: Option<Guarantee>,
    budget: Budget<'_>,
) -> Result<Judgement, Undecidable> {
    expect_sequential(history)?;
    let writes = writes_by_value(history)?;

    // When we judge all three guarantees, a read must not end before its write begins, and a
    // client's local reads form a separate session, because their node may not have the client's
    // writes. When we judge a single guarantee, real time doesn't matter, and local reads must
    // satisfy it like any others.
    let uses_real_time = only.is_none();
    let are_local_apart = only.is_none();

    let mut findings = Findings::new();
    find_unwritten(history, &writes, uses_real_time, &mut findings);

    // The transaction checker finds the reads that missed a write. We only report each read once,
    // so `as_sessions` hides the reads that we already reported.
    let mut reported: FxHashSet<OperationId> = findings.iter().map(|found| found.culprit).collect();
    let sessions = as_sessions(history, &reported, are_local_apart);
    let analysis = Analysis::parse(&sessions, budget)?;
    let guarantees = if only.is_none() { &GUARANTEES[..] } else { only.as_slice() };
    let mut is_complete = true;
    for guarantee in guarantees {
        let (missed, are_all_judged) = analysis.missed_writes(*guarantee);
        is_complete &= are_all_judged;
        for proof in missed {
            let is_new = reported.insert(proof.reader);
            if is_new {
                report(&mut findings, (*guarantee).into(), proof.reader, Some(proof));
            }
        }
    }

    let (reads, writes) = count_reads_and_writes(history);
    let (verdict, summary) = summarize(only, reads, writes, is_complete);
    let name = only.map_or(NAME, |guarantee| AnomalyKind::from(guarantee).name());
    let judgement = findings.judge(name, verdict, summary, |candidate| explain(history, candidate));
    Ok(judgement.with_counts(&[("reads", reads), ("writes", writes)]))
}

/// Counts the successful reads and the acknowledged writes across all sessions.
fn count_reads_and_writes(history: &History) -> (u64, u64) {
    let answered = history
        .operations
        .iter()
        .filter(|operation| is_in_session(operation) && operation.reply().is_some());
    let reads = answered.clone().filter(|operation| operation.op.is_read()).count() as u64;
    let writes = answered.count() as u64 - reads;
    (reads, writes)
}

/// Returns the verdict and summary to use if there is no anomaly. `is_complete` says whether all
/// reads were judged.
fn summarize(
    only: Option<Guarantee>,
    reads: u64,
    writes: u64,
    is_complete: bool,
) -> (Verdict, String) {
    if reads == 0 || writes == 0 {
        let why = "nothing was read or nothing was written, so nothing can be checked";
        return (Verdict::Unknown, why.to_string());
    }
    if !is_complete {
        return (Verdict::Unknown, "time ran out before all reads were checked".to_string());
    }

    let kept = match only {
        Some(_) => "satisfied the guarantee",
        None => "saw their session's own writes and never went back",
    };
    (Verdict::Pass, format!("{} {kept}", counted(reads, "read")))
}

/// The final local reads visit every node in turn, so they belong to no session.
fn is_in_session(operation: &Operation) -> bool {
    !(operation.is_final() && operation.op.is_local())
}

/// Converts the history for the transaction checker, which ignores local reads. We turn local reads
/// into ordinary reads, in a separate session if `are_local_apart` is set. The `ignored` reads
/// become local.
fn as_sessions(
    history: &History,
    ignored: &FxHashSet<OperationId>,
    are_local_apart: bool,
) -> History {
    let mut sessions: FxHashMap<(ClientId, bool), ClientId> = FxHashMap::default();
    let mut operations = history.operations.to_vec();

    for operation in operations.iter_mut().filter(|operation| is_in_session(operation)) {
        if operation.client != ClientId::INITIAL {
            let next = ClientId(sessions.len() as u32);
            let session = (operation.client, are_local_apart && operation.op.is_local());
            operation.client = *sessions.entry(session).or_insert(next);
        }

        if let Op::Read { consistency, .. } = &mut operation.op {
            let is_ignored = ignored.contains(&operation.id);
            *consistency = if is_ignored { Consistency::Local } else { Consistency::Session };
        }
    }
    history.translated(history.header.kind.clone(), operations)
}

/// Reports reads whose values were never written. If `in_real_time` is set, also reports values
/// that were only written later.
fn find_unwritten(
    history: &History,
    writes: &FxHashMap<(&Key, Value), &Operation>,
    in_real_time: bool,
    findings: &mut Findings<Option<MissedWrite>>,
) {
    for read in history.operations.iter().filter(|operation| is_in_session(operation)) {
        let Some(Reply::Read(Some(value))) = read.reply() else { continue };
        let Some(write) = writes.get(&(read.op.key(), *value)) else {
            report(findings, AnomalyKind::Phantom, read.id, None);
            continue;
        };

        if in_real_time && write.invoked.seq > read.ended().unwrap_or(SEQ_MAX) {
            let write = write.id;
            let proof = MissedWrite { reader: read.id, by: write, seen: write, write, older: None };
            report(findings, AnomalyKind::FutureRead, read.id, Some(proof));
        }
    }
}

fn report(
    findings: &mut Findings<Option<MissedWrite>>,
    kind: AnomalyKind,
    culprit: OperationId,
    proof: Option<MissedWrite>,
) {
    let span = proof.map_or(0, |proof| u64::from(culprit.0.saturating_sub(proof.by.0)));
    findings.add(kind, culprit, Rank { operations: 3, span }, proof);
}

/// Fails if a session has concurrent operations, because its order is then undefined.
fn expect_sequential(history: &History) -> Result<(), Undecidable> {
    let mut ends: FxHashMap<ClientId, Option<u64>> = FxHashMap::default();
    for operation in history.operations.iter().filter(|operation| is_in_session(operation)) {
        let before = ends.insert(operation.client, operation.ended());
        if before.is_some_and(|end| end.is_none_or(|end| end > operation.invoked.seq)) {
            let client = operation.client;
            return Err(Undecidable::ConcurrentClient(client));
        }
    }
    Ok(())
}

/// Returns the writes that did not fail, or the reason why we don't know some key's value order.
fn writes_by_value(history: &History) -> Result<FxHashMap<(&Key, Value), &Operation>, Undecidable> {
    let mut writers: FxHashMap<&Key, ClientId> = FxHashMap::default();
    let mut writes = FxHashMap::default();

    for operation in &history.operations {
        let (key, value) = match (&operation.op, &operation.outcome) {
            (Op::Read { .. }, _) | (Op::Write { .. }, Outcome::Fail(_)) => continue,
            (Op::Write { key, value }, _) => (key, *value),
            (other, _) => return Err(Undecidable::unsupported("session", other)),
        };

        if *writers.entry(key).or_insert(operation.client) != operation.client {
            return Err(Undecidable::TwoWriters(key.clone()));
        }
        if writes.insert((key, value), operation).is_some() {
            return Err(Undecidable::WrittenTwice { key: key.clone(), value });
        }
    }
    Ok(writes)
}

/// Builds the anomaly for an incorrect read. The proof depends on what is wrong:
///
/// - The value was never written: there is no proof.
/// - The value was only written later (`FutureRead`): `proof.write` is that write.
/// - The read missed the write `proof.write`: it returned the write `proof.older` instead, or found
///   the key absent if that is `None`.
fn explain(history: &History, candidate: &Candidate<Option<MissedWrite>>) -> Anomaly {
    let read = history.operation(candidate.culprit);
    let key = read.op.key();
    let saw = explanation::saw(read);
    let Some(proof) = candidate.proof else {
        let sentence = format!("{saw}, a value that no client wrote to {key}.");
        return candidate.anomaly(key, [read.id], vec![sentence]);
    };

    let write = history.operation(proof.write);
    let mut operations = vec![read.id, proof.write];
    operations.extend(proof.older);

    let sentences = match candidate.kind {
        AnomalyKind::FutureRead => {
            vec![format!("{saw}; only then {}.", explanation::later(write))]
        }
        AnomalyKind::ReadYourWrites => {
            let older = match proof.older {
                Some(older) => format!("{}; ", explanation::changed(history.operation(older))),
                None => String::new(),
            };
            vec![format!("{older}{}; then {saw}.", explanation::changed(write))]
        }
        // Monotonic reads or writes: the read contradicts `proof.by`, an earlier operation in its
        // session, which had made or seen the write `proof.seen`.
        _ => {
            operations.extend([proof.by, proof.seen]);
            explain_non_monotonic(history, proof, &saw)
        }
    };
    candidate.anomaly(key, operations, sentences)
}

/// Explains a read that contradicts what its session had seen before. `saw` describes the read.
fn explain_non_monotonic(history: &History, proof: MissedWrite, saw: &str) -> Vec<String> {
    let changed = |id: OperationId| explanation::changed(history.operation(id));
    let later = |id: OperationId| explanation::later(history.operation(id));
    let before = explanation::operation(history.operation(proof.by));

    // The session had seen a later write to another key.
    if proof.seen != proof.write {
        return vec![
            format!("{}; then {}.", changed(proof.write), later(proof.seen)),
            format!("{before}, the second of them; then {saw}, without the first."),
        ];
    }

    match proof.older {
        Some(older) => vec![
            format!("{}; then {}.", changed(older), later(proof.write)),
            format!("{before}; then {saw}, the older of the two."),
        ],
        None => vec![
            format!("{}.", changed(proof.write)),
            format!("{before}; then {saw}, the value from before that write."),
        ],
    }
}
