//! Checks that all nodes hold the same data after the faults are healed.
//!
//! We compare the final local reads of each key or prefix. For example, if n1 and n2 return `x=3`
//! but n3 returns `x=2`, we report that n3 diverged from the majority.
//!
//! The nodes agree on a key that is absent everywhere; [`super::lost_write`] checks whether it
//! should exist. For each key, we only compare the nodes that replicate it.

use std::collections::BTreeMap;

use rustc_hash::FxHashSet;
use splitbrain_history::level::{EVENTUAL, Level, REGULAR};
use splitbrain_history::names::counted;
use splitbrain_history::operation::{Outcome, Reply, Value};
use splitbrain_history::verdict::{Anomaly, AnomalyKind, Judgement, Verdict};
use splitbrain_history::{History, Kind, Operation, OperationId};

use super::final_reads::{
    FinalOutcome, FinalReads, ObjectId, Replicas, UnansweredFinals, result_for,
};
use super::unanswered::UnansweredUpdates;
use crate::listings::CutSets;
use crate::support::diverged::agree;
use crate::support::elements::multiset_difference;
use crate::support::findings::{Candidate, Findings, Rank};
use crate::support::time::{LogicalTime, begin, end};
use crate::support::{explanation, unjudged};

/// This checker's name in judgements.
pub const NAME: &str = "agreement";

/// Returns whether this checker applies. We skip it if the history has final reads but none are
/// local, because not every store can read from a single node. `eventual` always requires it.
pub(crate) fn is_asked(history: &History) -> bool {
    // If the history has no nodes, each client's final read stands in for a node. The strongest
    // level already compares those reads, except for a bank, where it only checks the totals.
    if history.header.nodes == 0 {
        let is_weak = |level: Level| !level.is_strongest() && *level.spec != REGULAR;
        let is_bank = matches!(history.header.kind, Kind::Bank | Kind::SolventBank);
        return is_bank || history.header.consistency.is_some_and(is_weak);
    }

    let mut finals = history.operations.iter().filter(|operation| operation.is_final()).peekable();
    // The local reads may be in the missing part of a truncated history.
    history.header.consistency.is_some_and(|level| *level.spec == EVENTUAL)
        || !history.complete
        || finals.peek().is_none()
        || finals.any(|read| read.op.is_local())
}

/// Compares the nodes' data. If a node was read several times, its last response counts.
///
/// The verdict is `unknown` if no final reads show what the nodes hold, if a node did not respond
/// for some key, if some key has no replica, or if an update may have happened between final reads
/// that differ.
pub fn check(history: &History) -> Judgement {
    if let Some(unknown) = unjudged(NAME, history) {
        return unknown;
    }

    let finals = FinalReads::for_replicas(history);
    if finals.keys.is_empty() {
        // An imported history has no nodes, so its clients stand in for them.
        let why = match history.header.nodes {
            0 => "no read is marked as final, so the final state is unknown",
            _ => {
                "no node was asked for its own data: the history has no final local reads (not every \
                  target offers them)"
            }
        };
        return Judgement::unknown(NAME, why);
    }

    let mut findings = Findings::new();
    let doubt = compare_all(history, &finals, &mut findings);

    // To pass, we need a response from every node (in an imported history, from every client that
    // made a final read). If the responses that we do have diverge, the check fails regardless.
    let incomplete = finals.keys.values().find_map(|key| key.incomplete.as_ref());
    let incomplete = incomplete.map(ToString::to_string);
    let (verdict, summary) = match incomplete.or(doubt).or_else(|| unanswered_client(history)) {
        Some(reason) => (Verdict::Unknown, reason),
        None => (Verdict::Pass, describe_agreement(&finals)),
    };
    findings
        .judge(NAME, verdict, summary, |candidate| explain(history, candidate))
        .with_counts(&[("keys", finals.keys.len() as u64), ("nodes", finals.nodes.len() as u64)])
}

/// Reports divergences for all keys. If we can't tell whether the nodes agree on some key, returns
/// the reason, which only matters if there is no divergence.
fn compare_all(
    history: &History,
    finals: &FinalReads<'_>,
    findings: &mut Findings<OperationId>,
) -> Option<String> {
    // Only an imported history can have an update between the reads that we compare.
    let is_imported = history.header.nodes == 0;
    let updates = if is_imported { last_updates(history) } else { BTreeMap::new() };
    let unanswered = UnansweredUpdates::new(history);
    let cut = CutSets::find(history);

    let mut doubt = None;
    for (object, Replicas { reads, .. }) in &finals.keys {
        // Reads are compared as a whole, so two transactions may differ in some other key.
        if is_imported && reads.iter().any(|read| has_several_steps(read)) {
            if reads
                .iter()
                .any(|read| result_for(read, object.key) != result_for(reads[0], object.key))
            {
                doubt = Some(format!(
                    "the final reads of key {} differ, in transactions with several steps",
                    object.key
                ));
            }
            continue;
        }

        // Equal replicas may return different pages, but each page is longer than a short list.
        if let Some(page) = reads.iter().find(|list| cut.covers(list)) {
            let mut comparable = reads.clone();
            comparable.retain(|list| !cut.covers(list) || agree(page, list));
            report_divergences(&comparable, &unanswered, findings);
            doubt = Some(format!("the lists of {} were cut short", explanation::object_name(page)));
            continue;
        }

        let updated = last_update_of(object, &updates);
        let mut current = reads.clone();
        current.retain(|read| updated.is_none_or(|at| begin(read) > at));
        report_divergences(&current, &unanswered, findings);

        // If a difference was not reported, then either we skipped a read, or an update with no
        // response explains it.
        if !reads.iter().all(|read| agree(reads[0], read)) {
            let why = if current.len() < reads.len() {
                "was updated after a final read began"
            } else {
                "has an update with no response, which may have taken effect between its final \
                 reads"
            };
            doubt = Some(format!("{} {why}", object.key));
        }
    }
    doubt
}

fn has_several_steps(read: &Operation) -> bool {
    matches!(read.reply(), Some(Reply::Transacted { results, .. }) if results.len() > 1)
}

/// Returns the time of each key's last update: when it was acknowledged, or when it was sent if it
/// got no response.
fn last_updates(history: &History) -> BTreeMap<&str, LogicalTime> {
    let mut last: BTreeMap<&str, LogicalTime> = BTreeMap::new();
    for operation in &history.operations {
        let at = match operation.outcome {
            Outcome::Ok(_) => end(operation),
            Outcome::Info(_) => begin(operation),
            Outcome::Fail(_) => continue,
        };
        for key in operation.op.written_keys(&operation.outcome) {
            let latest = last.entry(key.as_str()).or_insert(at);
            *latest = at.max(*latest);
        }
    }
    last
}

/// Returns when a key was last updated. For a set, this is the last update to any element.
fn last_update_of(
    object: &ObjectId<'_>,
    updates: &BTreeMap<&str, LogicalTime>,
) -> Option<LogicalTime> {
    if !object.is_set {
        return updates.get(object.key).copied();
    }

    let elements = updates.range(object.key..).take_while(|(key, _)| key.starts_with(object.key));
    elements.map(|(_, at)| *at).max()
}

/// Reports each final read of one key that differs from the majority. The proof is one of the
/// majority's reads. If updates with no response explain that difference, we use any other read
/// whose difference they don't explain.
fn report_divergences(
    reads: &[&Operation],
    unanswered: &UnansweredUpdates<'_>,
    findings: &mut Findings<OperationId>,
) {
    // On a tie, the lowest node wins.
    let votes = |read: &Operation| reads.iter().filter(|other| agree(read, other)).count();
    let Some(majority) = reads.iter().rev().max_by_key(|read| votes(read)) else { return };

    for other in reads.iter().filter(|other| !agree(majority, other)) {
        let diverges =
            |read: &Operation| !agree(read, other) && !unanswered.can_explain(read, other);
        let mut candidates = [majority].into_iter().chain(reads);
        let Some(proof) = candidates.find(|read| diverges(read)) else { continue };

        let rank = Rank { operations: 2, span: u64::from(proof.id.0.abs_diff(other.id.0)) };
        findings.add(AnomalyKind::Divergence, other.id, rank, proof.id);
    }
}

/// Returns the summary for a pass, which says what we compared.
fn describe_agreement(FinalReads { keys, nodes }: &FinalReads<'_>) -> String {
    let compared = |noun| counted(keys.len() as u64, noun);
    let local_reads =
        |key: &Replicas<'_>| key.reads.iter().filter(|read| read.op.is_local()).count();

    if nodes.is_empty() {
        format!("the final reads of all clients agree; {} compared", compared("key"))
    } else if keys.values().any(|key| local_reads(key) < nodes.len()) {
        format!("the replicas of each key hold the same data; {} compared", compared("key"))
    } else {
        format!(
            "{} nodes hold the same data, compared by {} at each",
            nodes.len(),
            compared("read")
        )
    }
}

/// If an imported history's final reads do not cover every node, returns the reason.
fn unanswered_client(history: &History) -> Option<String> {
    if history.header.nodes > 0 {
        return None;
    }

    let mut unanswered = UnansweredFinals::default();
    for operation in &history.operations {
        let outcome = match operation.outcome {
            Outcome::Ok(_) => FinalOutcome::Answered,
            Outcome::Fail(_) => FinalOutcome::Failed,
            Outcome::Info(_) => FinalOutcome::Unknown,
        };
        let is_final_read = operation.is_final() && operation.op.is_read();
        let read = if is_final_read { Some((Some(operation.op.key()), outcome)) } else { None };
        unanswered.record(operation.client, read);
    }
    unanswered.doubt()
}

/// Explains how a node's final read differs from the majority's read, which is the candidate's
/// proof.
fn explain(history: &History, candidate: &Candidate<OperationId>) -> Anomaly {
    let majority = history.operation(candidate.proof);
    let culprit = history.operation(candidate.culprit);
    let key = explanation::object_name(majority);
    // An imported history (one with no nodes) doesn't say whether any fault was healed.
    let when = if history.header.nodes == 0 { "at the end" } else { "after the heal" };

    let explanation = match (majority.reply(), culprit.reply()) {
        (Some(Reply::Listed(expected)), Some(Reply::Listed(held))) => format!(
            "Of {key} {} {}, {when}, read at {}.",
            node(culprit),
            describe_difference(held, expected, &node(majority)),
            read_time(culprit)
        ),
        (Some(Reply::Read(expected)), Some(Reply::Read(held))) => format!(
            "{} holds {key}={}, but {} holds {key}={}, {when}, read at {} and {}.",
            node(culprit),
            explanation::value(*held),
            node(majority),
            explanation::value(*expected),
            read_time(culprit),
            read_time(majority)
        ),
        (Some(Reply::Siblings(expected)), Some(Reply::Siblings(held))) => format!(
            "{} holds {key}={held}, but {} holds {key}={expected}, {when}, read at {} and {}.",
            node(culprit),
            node(majority),
            read_time(culprit),
            read_time(majority)
        ),
        _ => {
            format!("{} and {} return different results for {key}.", node(majority), node(culprit))
        }
    };
    candidate.anomaly(&key, [majority.id], vec![explanation])
}

/// Describes how the elements that a node `held` differ from the `expected` elements, which node
/// `than` holds.
fn describe_difference(held: &[Value], expected: &[Value], than: &str) -> String {
    // Distinguish elements that are missing from elements that just occur less often.
    let (rarer, missing) = partition_by_presence(multiset_difference(expected, held), held);
    let (more_often, added) = partition_by_presence(multiset_difference(held, expected), expected);

    let parts: Vec<String> = [
        describe_elements("lacks", &missing, &format!("that {than} holds")),
        describe_elements("holds", &added, &format!("that {than} lacks")),
        describe_elements("holds", &more_often, &format!("more often than {than}")),
        describe_elements("holds", &rarer, &format!("fewer times than {than}")),
    ]
    .into_iter()
    .flatten()
    .collect();

    if parts.is_empty() {
        format!("holds the same elements in a different order than {than}")
    } else {
        parts.join(" and ")
    }
}

/// Splits `elements` by whether they are in `held`.
fn partition_by_presence(elements: Vec<Value>, held: &[Value]) -> (Vec<Value>, Vec<Value>) {
    let held: FxHashSet<Value> = held.iter().copied().collect();
    elements.into_iter().partition(|element| held.contains(element))
}

/// Formats, for example, "lacks 3 elements (1, 2, 3) that n1 holds".
fn describe_elements(verb: &str, elements: &[Value], than: &str) -> Option<String> {
    const SHOWN_MAX: usize = 5;
    if elements.is_empty() {
        return None;
    }

    let named: Vec<String> = elements.iter().take(SHOWN_MAX).map(Value::to_string).collect();
    let more = if elements.len() > SHOWN_MAX { ", ..." } else { "" };
    let count = counted(elements.len() as u64, "element");
    Some(format!("{verb} {count} ({}{more}) {than}", named.join(", ")))
}

fn node(operation: &Operation) -> String {
    match operation.node {
        Some(node) if operation.op.is_local() => node.to_string(),
        _ => format!("{}'s final read", operation.client),
    }
}

fn read_time(operation: &Operation) -> String {
    explanation::at(operation.completed.unwrap_or(operation.invoked).at)
}
