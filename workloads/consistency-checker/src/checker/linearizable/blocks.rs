//! Builds blocks: chains of compare-and-sets whose operations are adjacent in every legal order.
//!
//! A block starts with an unconditional write, or with the initial absence, and continues with each
//! compare-and-set from its last version. A compare-and-set must directly follow the value that it
//! expects, so the order within a block is forced:
//!
//! ```text
//! write 1 | reads of 1 | cas 1->2 | reads of 2 | cas 2->3 | reads of 3
//! ```
//!
//! Each part is a *group*. It is a violation if an operation ends before one of an earlier group
//! begins. A block without such a violation goes on to `zones`.

use super::KeySink;
use super::proof::{RegisterViolation, VersionAccess, rank};
use crate::checker::support::bugs::{Bug, is_seeded};
use crate::checker::support::time::{LogicalTime, NEVER};
use crate::checker::support::versions::{ABSENT, Parent, VersionId, Versions};
use crate::verdict::AnomalyKind;

/// A chain of versions whose forced order agrees with real time.
#[derive(Clone, Copy, Debug)]
pub(super) struct Block {
    /// Its first version.
    pub(super) head: VersionId,
    /// The operation that ended first; `None` for the initial version, which is there before
    /// everything.
    pub(super) first_end: (LogicalTime, Option<VersionAccess>),
    /// The operation that began last; `None` if the initial version was never seen.
    pub(super) last_begin: (LogicalTime, Option<VersionAccess>),
}

/// All blocks of a key.
pub(super) struct Blocks {
    pub(super) list: Vec<Block>,
    /// For each version, the first version of its chain, if the chain has one.
    pub(super) head_of: Vec<Option<VersionId>>,
}

/// Returns the blocks of a key. A chain that contradicts itself is reported to `sink` instead.
pub(super) fn blocks(versions: &Versions<'_>, sink: &mut KeySink<'_>) -> Blocks {
    let next = successors(versions, sink);
    let mut head_of = vec![None; versions.versions.len()];
    let mut list = Vec::new();
    for (head, version) in versions.versions.iter().enumerate() {
        if version.effective && version.parent == Parent::None {
            list.extend(walk(versions, head, &next, &mut head_of, sink));
        }
    }
    find_cycles(versions, &head_of, sink);
    Blocks { list, head_of }
}

/// Returns the successor of each version, and reports a second successor as a lost update.
fn successors(versions: &Versions<'_>, sink: &mut KeySink<'_>) -> Vec<Option<VersionId>> {
    let mut next: Vec<Option<VersionId>> = vec![None; versions.versions.len()];
    for (id, version) in versions.versions.iter().enumerate() {
        let Parent::From(parent) = version.parent else { continue };
        if !version.effective {
            continue;
        }
        let Some(first) = next[parent] else {
            next[parent] = Some(id);
            continue;
        };
        // Versions are in order of invocation, so the second is the one that came too late.
        let accesses = [first, id].map(|version| VersionAccess::writer(versions, version));
        let [Some(first), Some(second)] = accesses else { continue };
        let rank = rank(versions, &[first, second]);
        let proof = RegisterViolation::Fork { first, second };
        sink.push(AnomalyKind::LostUpdate, second.operation, rank, proof);
    }
    next
}

/// Walks one chain, and returns its block if its order agrees with real time.
fn walk(
    versions: &Versions<'_>,
    head: VersionId,
    next: &[Option<VersionId>],
    head_of: &mut [Option<VersionId>],
    sink: &mut KeySink<'_>,
) -> Option<Block> {
    let mut block = Block { head, first_end: (NEVER, None), last_begin: (0, None) };
    if head == ABSENT {
        block.first_end = (0, None);
    }
    let mut in_order = true;
    // The operation of all earlier groups that began last.
    let mut latest: (LogicalTime, Option<VersionAccess>) = (0, None);
    let mut at = Some(head);
    while let Some(id) = at.filter(|id| head_of[*id].is_none()) {
        head_of[id] = Some(head);
        let version = &versions.versions[id];
        let writer = VersionAccess::writer(versions, id);
        let reads = version.first_read_end;
        for (end, access) in [
            (version.end, writer),
            (reads.0, reads.1.map(|operation| VersionAccess { operation, version: id })),
        ] {
            let Some(access) = access else { continue };
            if let Some(began) = latest.1.filter(|_| end < latest.0) {
                in_order = false;
                out_of_order(versions, access, began, sink);
            }
            if end < block.first_end.0 {
                block.first_end = (end, Some(access));
            }
            // The group of the writer is before that of its reads.
            let begin = if Some(access) == writer { version.begin } else { continue };
            if begin >= latest.0 {
                latest = (begin, Some(access));
            }
        }
        if let (begin, Some(operation)) = version.last_read_begin
            && begin > latest.0
        {
            latest = (begin, Some(VersionAccess { operation, version: id }));
        }
        at = next[id];
    }
    block.last_begin = latest;
    in_order.then_some(block)
}

/// Reports a violation within a chain: `ended` is in a later group than `began`, but ended before
/// `began` began.
fn out_of_order(
    versions: &Versions<'_>,
    ended: VersionAccess,
    began: VersionAccess,
    sink: &mut KeySink<'_>,
) {
    let began_is_read = versions.written_by(began.operation) != Some(began.version);
    let ended_is_read = versions.written_by(ended.operation) != Some(ended.version);
    let (kind, culprit) = if began_is_read {
        (AnomalyKind::StaleRead, began.operation)
    } else if ended_is_read && ended.version == began.version {
        (AnomalyKind::FutureRead, ended.operation)
    } else {
        (AnomalyKind::ChainOrder, ended.operation)
    };
    if is_seeded(Bug::IgnoresChainOrder) {
        return;
    }
    let proof = RegisterViolation::ChainOrder { ended, began };
    sink.push(kind, culprit, rank(versions, &[ended, began]), proof);
}

/// Reports chains that have no first version because they form a cycle.
fn find_cycles(versions: &Versions<'_>, head_of: &[Option<VersionId>], sink: &mut KeySink<'_>) {
    // For each version, the start of the walk that visited it, or zero.
    let mut visited = vec![0; versions.versions.len()];
    for start in 1..versions.versions.len() {
        let mut at = start;
        loop {
            let version = &versions.versions[at];
            if head_of[at].is_some()
                || !version.effective
                || (visited[at] != 0 && visited[at] != start)
            {
                break;
            }
            if visited[at] == start {
                report_cycle(versions, at, sink);
                break;
            }
            visited[at] = start;
            let Parent::From(parent) = version.parent else { break };
            at = parent;
        }
    }
}

fn report_cycle(versions: &Versions<'_>, version: VersionId, sink: &mut KeySink<'_>) {
    let cycle = versions.ancestry(version);
    // The latest to begin is the one that closed the cycle.
    let last = cycle.iter().max_by_key(|id| versions.versions[**id].begin).copied();
    let Some(access) = last.and_then(|version| VersionAccess::writer(versions, version)) else {
        return;
    };
    // If none of them was answered, an operation that saw one of their values proves that they took
    // effect.
    let is_answered = |id: &VersionId| versions.versions[*id].end != NEVER;
    let witness = cycle.iter().filter(|_| !cycle.iter().any(is_answered)).find_map(|id| {
        let operation = versions.versions[*id].witness?;
        versions.operation(operation).reply()?;
        let version = versions.written_by(operation).unwrap_or(*id);
        Some(VersionAccess { operation, version })
    });
    let proof = RegisterViolation::Cycle { access, witness };
    sink.push(AnomalyKind::CyclicCas, access.operation, rank(versions, &[access]), proof);
}

impl VersionAccess {
    /// Returns the write of a version, or `None` for the initial version.
    pub(super) fn writer(versions: &Versions<'_>, version: VersionId) -> Option<VersionAccess> {
        versions.versions[version].writer.map(|operation| VersionAccess { operation, version })
    }
}
