//! Builds blocks: compare-and-set chains whose operations are adjacent in every legal order.
//!
//! A block starts with an unconditional write, or with the initial absence, and continues with each
//! compare-and-set from its last version. A compare-and-set must directly follow the value that it
//! expects, so the order within a block is forced:
//!
//! ```text
//! write 1 | reads of 1 | cas 1->2 | reads of 2 | cas 2->3 | reads of 3
//! ```
//!
//! Each part is a *group*. If an operation ends before an operation in an earlier group begins, we
//! have a violation. For example, if `cas 1->2` ends and a read that begins later returns 1, that
//! read is stale. Blocks without violations go on to `zones`.

use splitbrain_history::OperationId;
use splitbrain_history::verdict::AnomalyKind;

use super::KeySink;
use super::proof::{RegisterViolation, VersionAccess, rank};
use crate::support::time::{LogicalTime, NEVER};
use crate::support::versions::{ABSENT, Parent, VersionId, Versions};

/// A chain of versions whose forced order agrees with real time.
#[derive(Clone, Copy, Debug)]
pub(super) struct Block {
    /// The block's first version.
    pub(super) head: VersionId,
    /// The block's earliest completion; zero for the initial version, which precedes everything.
    pub(super) first_end: LogicalTime,
    /// The operation that ended first; `None` for the initial version.
    pub(super) first_ended: Option<VersionAccess>,
    /// The block's latest invocation; zero if the initial version was never seen.
    pub(super) last_begin: LogicalTime,
    /// The operation that began last.
    last_began: Option<VersionAccess>,
}

impl Block {
    /// Returns a block without operations.
    fn new(head: VersionId) -> Block {
        let first_end = if head == ABSENT { 0 } else { NEVER };
        Block { head, first_end, first_ended: None, last_begin: 0, last_began: None }
    }

    /// Returns whether the block has a forward zone; see `zones`.
    pub(super) fn is_forward(&self) -> bool {
        self.first_end < self.last_begin
    }

    /// Appends a version's two groups: its write, then its reads. Returns whether they agree with
    /// real time, and reports a violation if they don't.
    fn append(&mut self, versions: &Versions<'_>, id: VersionId, sink: &mut KeySink<'_>) -> bool {
        let version = &versions.versions[id];
        let access = |operation| VersionAccess { operation, version: id };
        let mut is_in_order = true;

        if let Some(writer) = version.writer {
            is_in_order &= self.add_completion(versions, version.end, access(writer), sink);
            if version.begin >= self.last_begin {
                self.last_begin = version.begin;
                self.last_began = Some(access(writer));
            }
        }

        // Among the reads, only the first completion and the last invocation matter.
        if let (end, Some(read)) = version.first_read_end {
            is_in_order &= self.add_completion(versions, end, access(read), sink);
        }
        if let (begin, Some(read)) = version.last_read_begin
            && begin > self.last_begin
        {
            self.last_begin = begin;
            self.last_began = Some(access(read));
        }
        is_in_order
    }

    /// Adds the next group's first completion. If it precedes an invocation in an earlier group,
    /// reports the violation and returns false.
    fn add_completion(
        &mut self,
        versions: &Versions<'_>,
        end: LogicalTime,
        access: VersionAccess,
        sink: &mut KeySink<'_>,
    ) -> bool {
        if end < self.first_end {
            self.first_end = end;
            self.first_ended = Some(access);
        }

        if let Some(began) = self.last_began
            && end < self.last_begin
        {
            report_out_of_order(versions, access, began, sink);
            return false;
        }
        true
    }
}

/// All the blocks of one key.
pub(super) struct Blocks {
    pub(super) list: Vec<Block>,
    /// For each version, the first version in its chain, if the chain has one.
    pub(super) head_of: Vec<Option<VersionId>>,
    /// For each version, the next version in its chain.
    #[cfg_attr(not(test), expect(dead_code, reason = "only the tests construct a linearization"))]
    pub(super) next: Vec<Option<VersionId>>,
}

/// Returns a key's blocks. A chain that contradicts itself is reported to `sink` instead.
pub(super) fn build(versions: &Versions<'_>, sink: &mut KeySink<'_>) -> Blocks {
    let next = successors(versions, sink);

    let mut head_of = vec![None; versions.versions.len()];
    let mut list = Vec::new();
    for (head, version) in versions.versions.iter().enumerate() {
        if version.effective && version.parent == Parent::None {
            list.extend(walk_chain(versions, head, &next, &mut head_of, sink));
        }
    }

    find_cycles(versions, &head_of, sink);
    Blocks { list, head_of, next }
}

/// Returns each version's successor. If a version has a second successor, reports a lost update.
fn successors(versions: &Versions<'_>, sink: &mut KeySink<'_>) -> Vec<Option<VersionId>> {
    let mut next: Vec<Option<VersionId>> = vec![None; versions.versions.len()];
    for (id, version) in versions.versions.iter().enumerate() {
        let Parent::From(parent) = version.parent else { continue };
        if !version.effective {
            continue;
        }

        match next[parent] {
            None => next[parent] = Some(id),
            // Versions are in invocation order, so the second one came too late.
            Some(first) => report_fork(versions, first, id, sink),
        }
    }
    next
}

/// Reports two compare-and-sets that replaced the same version, and blames the second.
fn report_fork(
    versions: &Versions<'_>,
    first: VersionId,
    second: VersionId,
    sink: &mut KeySink<'_>,
) {
    let Some(first) = VersionAccess::writer(versions, first) else { return };
    let Some(second) = VersionAccess::writer(versions, second) else { return };

    let proof = RegisterViolation::Fork { first, second };
    sink.push(AnomalyKind::LostUpdate, second.operation, rank(versions, &[first, second]), proof);
}

/// Walks one chain, and returns its block if its order agrees with real time.
fn walk_chain(
    versions: &Versions<'_>,
    head: VersionId,
    next: &[Option<VersionId>],
    head_of: &mut [Option<VersionId>],
    sink: &mut KeySink<'_>,
) -> Option<Block> {
    let mut block = Block::new(head);
    let mut is_in_order = true;

    let mut current = Some(head);
    while let Some(version) = current
        && head_of[version].is_none()
    {
        head_of[version] = Some(head);
        is_in_order &= block.append(versions, version, sink);
        current = next[version];
    }

    is_in_order.then_some(block)
}

/// Reports a violation within a chain: the operation `ended` is in a later group than the operation
/// `began`, but completed before `began` was invoked.
fn report_out_of_order(
    versions: &Versions<'_>,
    ended: VersionAccess,
    began: VersionAccess,
    sink: &mut KeySink<'_>,
) {
    let (kind, culprit) = if !began.is_write(versions) {
        (AnomalyKind::StaleRead, began.operation)
    } else if !ended.is_write(versions) && ended.version == began.version {
        (AnomalyKind::FutureRead, ended.operation)
    } else {
        (AnomalyKind::ChainOrder, ended.operation)
    };

    let proof = RegisterViolation::ChainOrder { ended, began };
    sink.push(kind, culprit, rank(versions, &[ended, began]), proof);
}

/// Reports chains that have no first version because they form a cycle.
fn find_cycles(versions: &Versions<'_>, head_of: &[Option<VersionId>], sink: &mut KeySink<'_>) {
    // For each version, where the walk that visited it started; zero if it is unvisited.
    let mut visited_by = vec![0; versions.versions.len()];

    for start in 1..versions.versions.len() {
        // Follow the parents until the walk reaches a chain, an earlier walk, or itself.
        let mut current = start;
        while head_of[current].is_none() && versions.versions[current].effective {
            if visited_by[current] == start {
                report_cycle(versions, current, sink);
            }
            if visited_by[current] != 0 {
                break;
            }

            visited_by[current] = start;
            let Parent::From(parent) = versions.versions[current].parent else { break };
            current = parent;
        }
    }
}

fn report_cycle(versions: &Versions<'_>, version: VersionId, sink: &mut KeySink<'_>) {
    let cycle = versions.ancestry(version);
    // The compare-and-set that began last closed the cycle.
    let last = cycle.iter().max_by_key(|id| versions.versions[**id].begin).copied();
    let Some(access) = last.and_then(|version| VersionAccess::writer(versions, version)) else {
        return;
    };

    // If no compare-and-set in the cycle got a response, an operation that saw one of their values
    // proves that they took effect.
    let is_answered = cycle.iter().any(|id| versions.versions[*id].end != NEVER);
    let witness = if is_answered {
        None
    } else {
        cycle.iter().find_map(|id| answered_witness(versions, *id))
    };

    let proof = RegisterViolation::Cycle { access, witness };
    sink.push(AnomalyKind::CyclicCas, access.operation, rank(versions, &[access]), proof);
}

/// Returns the access that proves that a write with no response took effect, as long as that access
/// got a response itself.
fn answered_witness(versions: &Versions<'_>, seen: VersionId) -> Option<VersionAccess> {
    let is_answered = |id: &OperationId| versions.operation(*id).reply().is_some();
    let operation = versions.versions[seen].witness.filter(is_answered)?;
    let version = versions.written_by(operation).unwrap_or(seen);
    Some(VersionAccess { operation, version })
}
