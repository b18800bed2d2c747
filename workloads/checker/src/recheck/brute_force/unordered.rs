//! The second checker for data types that have no single order: siblings, and counters without
//! sums.
//!
//! For siblings, we try every subset of the writes with unknown outcomes. For counters, we count
//! adds. For example, if three adds were sent and two were acknowledged, the final total must be 2
//! or 3.

use std::collections::{BTreeMap, BTreeSet};

use splitbrain_history::operation::{Op, Outcome, Reply, Value};

use super::{BruteForceResult, NoOpinion, OPERATIONS_MAX, ParsedOperation, is_local};

/// The most writes with unknown outcomes that we accept, since we try every subset.
const UNKNOWN_MAX: usize = 16;

/// Judges the operations on one key with siblings (concurrent values that the store keeps
/// together), or on one counter without sums (its adds do not return the total). `header` is the
/// history file's first line, and `is_part` means that the operations are an excerpt from a longer
/// history.
///
/// Returns `None` if the general search must judge them instead: either they come from another
/// workload, or they are just several final reads, as in a divergence proof.
pub(super) fn judge(
    header: &str,
    operations: &[ParsedOperation],
    is_part: bool,
) -> Option<Result<BruteForceResult, NoOpinion>> {
    let header: serde_json::Value = serde_json::from_str(header).ok()?;
    if operations.len() > 1 && operations.iter().all(|operation| operation.is_final) {
        return None;
    }

    // A failed operation had no effect, and a read with no response tells us nothing.
    let (mut reads, updates): (Vec<_>, Vec<_>) = operations
        .iter()
        .filter(|operation| !matches!(operation.outcome, Some(Outcome::Fail(_))))
        .partition(|operation| operation.op.is_read());
    reads.retain(|read| read.reply().is_some());

    let judged = match header["workload"].as_str()? {
        "siblings" => judge_siblings(&updates, &reads, is_part),
        "counter-without-sums" => judge_counter(&updates, &reads, header["consistency"].as_str()),
        _ => return None,
    };
    if operations.iter().any(|operation| operation.op.key() != operations[0].op.key()) {
        return Some(Err(NoOpinion::SeveralKeys));
    }

    Some(judged.map(|possible| BruteForceResult {
        possible,
        orders_tried: 0,
        operations: operations.len(),
    }))
}

/// Returns each node's last final local read. If there are none, returns the last final read.
fn final_state<'o>(reads: &[&'o ParsedOperation]) -> Vec<&'o ParsedOperation> {
    let finals = reads.iter().copied().filter(|read| read.is_final);
    let local = finals.clone().filter(|read| is_local(&read.op));
    let by_node: BTreeMap<_, _> = local.map(|read| (read.node, read)).collect();
    if by_node.is_empty() {
        finals.rev().take(1).collect()
    } else {
        by_node.into_values().collect()
    }
}

/// A write to a key with siblings that did not fail.
struct SiblingWrite<'o> {
    operation: &'o ParsedOperation,
    value: Value,
    /// The values that the write had seen, and therefore replaces.
    seen: &'o BTreeSet<Value>,
    /// If the write's outcome is unknown, its index among the writes with unknown outcomes.
    unknown_index: Option<usize>,
}

impl SiblingWrite<'_> {
    /// Returns whether this write took effect, assuming that the bit set `subset` says which writes
    /// with unknown outcomes did.
    fn took_effect(&self, subset: u32) -> bool {
        self.unknown_index.is_none_or(|index| subset & (1 << index) != 0)
    }
}

/// Tries every subset of the writes with unknown outcomes. A write that took effect must remain if
/// and only if no other write that took effect had seen it.
fn judge_siblings(
    updates: &[&ParsedOperation],
    reads: &[&ParsedOperation],
    is_part: bool,
) -> Result<bool, NoOpinion> {
    let writes = sibling_writes(updates)?;

    for read in reads {
        for value in values_read(read) {
            if !writes.iter().any(|write| write.value == value && !read.precedes(write.operation)) {
                return Ok(false);
            }
        }
    }

    let unknown_count = writes.iter().filter(|write| write.unknown_index.is_some()).count();
    if unknown_count > UNKNOWN_MAX {
        return Err(NoOpinion::OverLimit {
            limit: UNKNOWN_MAX as u64,
            what: "writes of unknown outcome",
        });
    }

    let finals: Vec<BTreeSet<Value>> = final_state(reads).into_iter().map(values_read).collect();
    let explains = |subset: u32| explains_final_state(&writes, subset, &finals, is_part);
    Ok(finals.is_empty() || (0..1 << unknown_count).any(explains))
}

fn sibling_writes<'o>(updates: &[&'o ParsedOperation]) -> Result<Vec<SiblingWrite<'o>>, NoOpinion> {
    let mut writes = Vec::new();
    let mut unknown_count = 0;
    for operation in updates.iter().copied() {
        let op = &operation.op;
        let Op::WriteSiblings { value, seen, .. } = op else {
            return Err(NoOpinion::UnsupportedOperation {
                op: op.to_string(),
                expected: "an operation on siblings",
            });
        };

        let mut write =
            SiblingWrite { operation, value: *value, seen: &seen.values, unknown_index: None };
        if operation.reply().is_none() {
            write.unknown_index = Some(unknown_count);
            unknown_count += 1;
        }
        writes.push(write);
    }
    Ok(writes)
}

fn values_read(read: &ParsedOperation) -> BTreeSet<Value> {
    match read.reply() {
        Some(Reply::Siblings(siblings)) => siblings.values.clone(),
        _ => BTreeSet::new(),
    }
}

/// Returns whether the final reads fit the writes, assuming that `subset` says which writes with
/// unknown outcomes took effect.
fn explains_final_state(
    writes: &[SiblingWrite<'_>],
    subset: u32,
    finals: &[BTreeSet<Value>],
    is_part: bool,
) -> bool {
    writes.iter().enumerate().all(|(index, write)| {
        let took_effect = write.took_effect(subset);
        let is_seen = writes
            .iter()
            .any(|other| other.took_effect(subset) && other.seen.contains(&write.value));

        // A write that was seen must have taken effect.
        if is_seen && !took_effect {
            return false;
        }
        if is_seen || !took_effect {
            return !finals.iter().all(|held| held.contains(&write.value));
        }

        // The write must remain, unless an omitted write may have seen it.
        let may_be_seen = is_part && index > 0 && write.unknown_index.is_none();
        may_be_seen || finals.iter().any(|held| held.contains(&write.value))
    })
}

/// Returns whether the totals that the reads saw are possible at `level`, by counting the adds
/// before each read and between each pair of reads. `adds` must hold all the counter's adds, and
/// each must add 1.
fn judge_counter(
    adds: &[&ParsedOperation],
    reads: &[&ParsedOperation],
    level: Option<&str>,
) -> Result<bool, NoOpinion> {
    if reads.len() > OPERATIONS_MAX
        || adds.iter().any(|add| !matches!(add.op, Op::Add { by: 1, .. }))
    {
        return Err(NoOpinion::UnsupportedCounter(OPERATIONS_MAX));
    }

    // Eventual: no read counts more adds than were sent before it ended, and the final state
    // includes all acknowledged adds. If each node has a final read, we use the highest total,
    // since an add isn't lost if one node has it.
    let counts_only_sent = reads.iter().all(|read| {
        let sent = count(adds, |add| !read.precedes(add));
        (0..=sent).contains(&total(read))
    });
    let acknowledged = count(adds, |add| add.reply().is_some());
    let final_total = final_state(reads).into_iter().map(total).max();
    let is_eventual = counts_only_sent && final_total.is_none_or(|total| total >= acknowledged);

    // Regular: a read counts the adds that were acknowledged before it began. Linearizable: any two reads
    // differ by the adds between them. Local reads are exempt, because they may be stale at every level.
    let nonlocal = || reads.iter().filter(|read| !is_local(&read.op));
    let is_regular = nonlocal().all(|read| total(read) >= count(adds, |add| add.precedes(read)));
    let is_linearizable = nonlocal().all(|from| nonlocal().all(|to| growth_fits(adds, from, to)));

    // A level may name a conflict rule, as in `eventual=siblings`, but that doesn't affect
    // counters.
    Ok(match level.and_then(|level| level.split('=').next()) {
        Some("eventual") => is_eventual,
        Some("regular") => is_eventual && is_regular,
        _ => is_eventual && is_regular && is_linearizable,
    })
}

/// Returns whether the counter's growth between two reads is possible: at most the adds that can be
/// between them, and at least the adds that must be.
fn growth_fits(adds: &[&ParsedOperation], from: &ParsedOperation, to: &ParsedOperation) -> bool {
    let growth = total(to) - total(from);
    let most = count(adds, |add| !add.precedes(from) && !to.precedes(add));
    let least = count(adds, |add| from.precedes(add) && add.precedes(to));
    growth <= most && (!from.precedes(to) || growth >= least)
}

/// Returns the value that a counter read saw.
fn total(read: &ParsedOperation) -> i128 {
    match read.reply() {
        Some(Reply::Read(Some(total))) => i128::from(total.0),
        _ => 0,
    }
}

fn count(adds: &[&ParsedOperation], is_counted: impl Fn(&ParsedOperation) -> bool) -> i128 {
    adds.iter().filter(|add| is_counted(add)).count() as i128
}
