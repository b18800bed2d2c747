//! Phrases for anomalies and faults, used both in a result's reason and in the reports.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use splitbrain_history::Micros;
use splitbrain_history::operation::NodeId;
use splitbrain_history::verdict::{AnomalyKind, Judgement};
use splitbrain_record::FaultKind;
use splitbrain_record::{Convergence, FaultRecord, process_name, units};

use crate::measure::main_anomaly::{is_part_of_resurrection, main_anomaly, rank};

/// Formats an anomaly count: `57 lost writes`.
pub fn anomalies(number: u64, kind: AnomalyKind) -> String {
    let (singular, plural) = match kind {
        AnomalyKind::LostWrite => ("lost write", "lost writes"),
        AnomalyKind::StaleRead => ("stale read", "stale reads"),
        AnomalyKind::FlipFlop => ("flip-flop", "flip-flops"),
        AnomalyKind::FutureRead => ("future read", "future reads"),
        AnomalyKind::Phantom => ("phantom value", "phantom values"),
        AnomalyKind::MalformedResponse => ("malformed response", "malformed responses"),
        AnomalyKind::AbortedRead => ("aborted read", "aborted reads"),
        AnomalyKind::LostUpdate => ("lost update", "lost updates"),
        AnomalyKind::ChainOrder => ("chain out of order", "chains out of order"),
        AnomalyKind::CyclicCas => ("cycle of swaps", "cycles of swaps"),
        AnomalyKind::SpuriousMismatch => ("spurious mismatch", "spurious mismatches"),
        AnomalyKind::Duplicate => ("duplicate", "duplicates"),
        AnomalyKind::Resurrected => ("resurrected value", "resurrected values"),
        AnomalyKind::NonLinearizable => ("impossible order", "impossible orders"),
        AnomalyKind::Divergence => ("replica divergence", "replica divergences"),
        AnomalyKind::OutOfOrder => ("element out of order", "elements out of order"),
        AnomalyKind::PollSkip => ("skipped event", "skipped events"),
        AnomalyKind::NonmonotonicPoll => ("non-monotonic poll", "non-monotonic polls"),
        AnomalyKind::InconsistentOffsets => ("inconsistent offset", "inconsistent offsets"),
        AnomalyKind::IncompatibleOrder => ("incompatible order", "incompatible orders"),
        AnomalyKind::WrongTotal => ("wrong total", "wrong totals"),
        AnomalyKind::Overdraft => ("overdraft", "overdrafts"),
        AnomalyKind::TornBatch => {
            ("torn batch (only partly visible)", "torn batches (only partly visible)")
        }
        AnomalyKind::ReadYourWrites => ("own write not seen", "own writes not seen"),
        AnomalyKind::MonotonicReads => ("non-monotonic read", "non-monotonic reads"),
        AnomalyKind::MonotonicWrites => ("write seen out of order", "writes seen out of order"),
        AnomalyKind::G0 => ("dirty write (G0)", "dirty writes (G0)"),
        AnomalyKind::G1a => ("aborted read (G1a)", "aborted reads (G1a)"),
        AnomalyKind::G1b => ("intermediate read (G1b)", "intermediate reads (G1b)"),
        AnomalyKind::G1c => ("circular flow (G1c)", "circular flows (G1c)"),
        AnomalyKind::GSingle => ("read skew (G-single)", "read skews (G-single)"),
        AnomalyKind::GNonadjacent => ("long fork (G-nonadjacent)", "long forks (G-nonadjacent)"),
        AnomalyKind::G2 => ("write skew (G2)", "write skews (G2)"),
        AnomalyKind::G0Process => {
            ("dirty write of a session (G0)", "dirty writes of sessions (G0)")
        }
        AnomalyKind::G1cProcess => {
            ("circular flow of a session (G1c)", "circular flows of sessions (G1c)")
        }
        AnomalyKind::GSingleProcess => {
            ("read skew of a session (G-single)", "read skews of sessions (G-single)")
        }
        AnomalyKind::GNonadjacentProcess => {
            ("long fork of a session (G-nonadjacent)", "long forks of sessions (G-nonadjacent)")
        }
        AnomalyKind::G2Process => ("write skew of a session (G2)", "write skews of sessions (G2)"),
        AnomalyKind::G0RealTime => ("real-time dirty write (G0)", "real-time dirty writes (G0)"),
        AnomalyKind::G1cRealTime => {
            ("real-time circular flow (G1c)", "real-time circular flows (G1c)")
        }
        AnomalyKind::GSingleRealTime => {
            ("real-time read skew (G-single)", "real-time read skews (G-single)")
        }
        AnomalyKind::GNonadjacentRealTime => {
            ("real-time long fork (G-nonadjacent)", "real-time long forks (G-nonadjacent)")
        }
        AnomalyKind::G2RealTime => ("real-time write skew (G2)", "real-time write skews (G2)"),
        AnomalyKind::Internal => {
            ("read that contradicts its transaction", "reads that contradict their transactions")
        }
        AnomalyKind::TwoHolders => ("lock held twice", "locks held twice"),
        AnomalyKind::LockLost => ("lock lost too early", "locks lost too early"),
        AnomalyKind::TokenOrder => ("fencing token out of order", "fencing tokens out of order"),
        AnomalyKind::StaleToken => ("write with a stale token", "writes with a stale token"),
    };
    if number == 1 { format!("1 {singular}") } else { format!("{} {plural}", units::count(number)) }
}

/// Counts the anomalies by kind. Two checkers may find the same anomalies, so we take the maximum
/// over the checkers. If a checker is named after the kind, its count wins. For example, checkers
/// other than `lost-write` also count writes as lost that were read but never acknowledged.
pub fn found(judgements: &[Judgement]) -> BTreeMap<AnomalyKind, u64> {
    let mut found = BTreeMap::new();
    for (kind, number) in judgements.iter().flat_map(|judgement| &judgement.found) {
        let most: &mut u64 = found.entry(*kind).or_default();
        *most = (*most).max(*number);
    }

    for (kind, number) in &mut found {
        let own = judgements.iter().find(|judgement| judgement.checker == kind.name());
        if let Some(own) = own.and_then(|own| own.found.get(kind)).filter(|own| **own > 0) {
            *number = *own;
        }
    }
    found
}

/// Like [`found`], but counts each loss once, and puts the most informative kind first. A read that
/// merely misses a lost write doesn't also count as a stale read.
pub fn distinct(judgements: &[Judgement]) -> Vec<(AnomalyKind, u64)> {
    let lost =
        judgements.iter().filter_map(|judgement| judgement.culprits.get(&AnomalyKind::LostWrite));
    let lost: BTreeSet<_> = lost.flatten().collect();

    // If there are many anomalies, checkers only list some. If the loss explains all the listed
    // stale reads, we have no proof of any others.
    let listed = judgements.iter().flat_map(|judgement| &judgement.anomalies);
    let stale = listed.filter(|anomaly| anomaly.kind == AnomalyKind::StaleRead);
    let (explained, others): (Vec<_>, Vec<_>) =
        stale.partition(|read| read.operations.iter().any(|id| lost.contains(id)));

    let mut counts = found(judgements);
    if !explained.is_empty() {
        counts.insert(AnomalyKind::StaleRead, others.len() as u64);
    }
    for judgement in judgements {
        let deleted = judgement
            .anomalies
            .iter()
            .filter(|anomaly| is_part_of_resurrection(anomaly, judgement));
        counts
            .entry(AnomalyKind::LostWrite)
            .and_modify(|lost| *lost = lost.saturating_sub(deleted.count() as u64));
    }

    let mut counts: Vec<_> = counts.into_iter().filter(|(_, count)| *count > 0).collect();
    let main = main_anomaly(judgements, None).map(|main| main.anomaly.kind);
    counts.sort_by_key(|(kind, count)| (Some(*kind) != main, rank(*kind), Reverse(*count)));
    counts
}

/// Formats a fault for a sentence: `fault 2 (partition of the leader n3)`.
pub fn fault(fault: &FaultRecord) -> String {
    format!("fault {} ({})", fault.id.0, fault_with_victims(fault))
}

/// Formats a fault without its number: `partition of the leader n3`.
pub(crate) fn fault_with_victims(fault: &FaultRecord) -> String {
    let name = fault.kind.noun().to_string();
    match fault.kind {
        FaultKind::Command => "your command".to_string(),
        FaultKind::Membership | FaultKind::Restore => name,
        _ if fault.victims.is_empty() => name,
        FaultKind::Kill
        | FaultKind::Stop
        | FaultKind::Pause
        | FaultKind::Partition
        | FaultKind::Promote
        | FaultKind::Restart
        | FaultKind::Wipe => {
            format!("{name} of {}", victims(fault))
        }
        _ => format!("{name} on {}", victims(fault)),
    }
}

/// Formats a fault's victims: `n2`, `the leader n3`, or `n1, n2 and n3`.
pub fn victims(fault: &FaultRecord) -> String {
    match &fault.victims[..] {
        [only] => victim(fault, *only),
        several => row(&several
            .iter()
            .map(|node| process_name(&fault.sidecars, *node))
            .collect::<Vec<_>>()),
    }
}

/// Formats a time along with the faults around it: `at 3.200 s, during fault 1 (kill of n2)`.
pub(crate) fn when(at: Micros, faults: &[FaultRecord]) -> String {
    format!("at {}, {}", units::moment(at), faults_at(at, faults))
}

/// Names the faults that were active at `at` or, if there were none, the last fault before then.
pub fn faults_at(at: Micros, faults: &[FaultRecord]) -> String {
    let begun = || faults.iter().filter(|fault| fault.began().is_some_and(|began| began <= at));

    let active = begun().filter(|fault| fault.healed.is_none_or(|healed| healed > at));
    let active: Vec<_> = active.map(fault).collect();
    if !active.is_empty() {
        return format!("during {}", row(&active));
    }

    match begun().filter_map(|fault| Some((fault.healed?, fault))).max_by_key(|(healed, _)| *healed)
    {
        Some((healed, last)) => {
            format!("{} after {} was healed", units::duration(at - healed), fault(last))
        }
        None => "before any fault".to_string(),
    }
}

/// Quotes the first few assertion messages, and counts the rest.
pub fn messages(messages: &[String]) -> String {
    const QUOTED_MAX: usize = 10;

    let mut items: Vec<_> =
        messages.iter().take(QUOTED_MAX).map(|message| format!("\"{message}\"")).collect();
    if messages.len() > QUOTED_MAX {
        items.push(format!("{} more", messages.len() - QUOTED_MAX));
    }
    row(&items)
}

/// Formats a fault's victim: `n1`, `the leader n3`, or `the leader n3 of g1`.
fn victim(fault: &FaultRecord, node: NodeId) -> String {
    if !fault.leaders.contains(&node) || fault.sidecars.contains_key(&node) {
        return process_name(&fault.sidecars, node);
    }
    match groups_led(fault, node) {
        Some(groups) => format!("the leader {node} of {groups}"),
        None => format!("the leader {node}"),
    }
}

/// Formats the groups that a victim led: `g1`, `5 groups`, or `g1 and 4 more` if the fault chose `g1`.
pub(crate) fn groups_led(fault: &FaultRecord, victim: NodeId) -> Option<String> {
    let led = fault.led.get(&victim)?;
    Some(match (&led[..], fault.group.filter(|group| led.contains(group))) {
        ([only], _) => only.to_string(),
        (_, Some(chosen)) => format!("{chosen} and {} more", led.len() - 1),
        (_, None) => units::counted(led.len() as u64, "group"),
    })
}

/// Formats the nodes that still had lost writes: `; at the end n1 still had 212 of them`.
pub fn still_held(held: &BTreeMap<NodeId, u64>) -> String {
    let held =
        held.iter().map(|(node, number)| format!("{node} still had {}", units::count(*number)));
    match &held.collect::<Vec<_>>()[..] {
        [] => String::new(),
        held => format!("; at the end {} of them", row(held)),
    }
}

/// Joins items as `a`, `a and b`, or `a, b and c`.
pub fn row(items: &[String]) -> String {
    match items {
        [] => String::new(),
        [only] => only.clone(),
        [most @ .., last] => format!("{} and {last}", most.join(", ")),
    }
}

/// Describes how the nodes converged: `1.20 s`, `not in 30.0 s; the nodes still differed on 3 of 8
/// keys`, or why we don't know.
pub(crate) fn convergence(convergence: Option<&Convergence>, reads_locally: bool) -> String {
    match convergence {
        Some(Convergence::After { at_most, .. }) => units::duration(*at_most),
        Some(Convergence::Never { at_least, differing, of, .. }) => {
            format!("not in {}; {}", units::duration(*at_least), difference(*differing, *of))
        }
        Some(Convergence::Unknown { silent }) => {
            let silent: Vec<String> = silent.iter().map(ToString::to_string).collect();
            format!("{} did not respond", row(&silent))
        }
        None if reads_locally => "not all nodes were compared after the heal".to_string(),
        None => "the target has no local reads".to_string(),
    }
}

/// Describes the last comparison between nodes that did not converge.
pub(crate) fn difference(differing: u64, of: u64) -> String {
    match differing {
        0 => "the nodes' data was still changing".to_string(),
        _ => format!(
            "the nodes still differed on {} of {}",
            units::count(differing),
            units::counted(of, "key")
        ),
    }
}
