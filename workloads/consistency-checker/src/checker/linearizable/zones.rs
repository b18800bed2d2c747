//! Finds pairs of blocks that must each precede the other, by comparing their zones.
//!
//! Let `f` be the first completion in a block and `s` the last invocation. If `f < s`, the block
//! certainly occupies the whole time from `f` to `s` (a forward zone). Otherwise all its operations
//! overlap, and it can take effect at one instant between `s` and `f` (a backward zone).
//!
//! ```text
//! forward:    |--w--|f=========s|--r--|      backward:   |-----w----f|
//!                                                             |s---r----|
//! ```
//!
//! Block A must precede block B if an operation of A ended before one of B began: `f(A) < s(B)`.
//! The only remaining violation is a pair of blocks that must each precede the other: two
//! overlapping forward zones, or a backward zone inside a forward one.

use super::KeySink;
use super::blocks::{Block, Blocks};
use super::proof::{RegisterViolation, VersionAccess, observed_version, rank};
use crate::checker::support::bugs::{Bug, is_seeded};
use crate::checker::support::rows::Rows;
use crate::checker::support::time::{LogicalTime, NEVER, begin, end};
use crate::checker::support::versions::Versions;
use crate::history::OperationId;
use crate::verdict::AnomalyKind;

/// Reports every block that conflicts with another one. Takes O(n log n) time for n operations.
pub(super) fn find_conflicts(versions: &Versions<'_>, blocks: &Blocks, sink: &mut KeySink<'_>) {
    let mut forward: Vec<&Block> = blocks.list.iter().filter(|block| is_forward(block)).collect();
    forward.sort_unstable_by_key(|block| block.first_end.0);
    // For each prefix, the forward zone that reaches furthest.
    let mut furthest: Vec<usize> = Vec::with_capacity(forward.len());
    for (index, block) in forward.iter().enumerate() {
        let before = furthest.last().copied().unwrap_or(index);
        let further = block.last_begin.0 >= forward[before].last_begin.0;
        furthest.push(if further { index } else { before });
    }
    // Computed only if there is a conflict.
    let mut members: Option<BlockMembers> = None;
    for block in &blocks.list {
        if is_seeded(Bug::OneSidedZones) && !is_forward(block) {
            continue;
        }
        let limit = if is_forward(block) { block.first_end.0 } else { block.last_begin.0 };
        let earlier = forward.partition_point(|other| other.first_end.0 < limit);
        let Some(last) = earlier.checked_sub(1) else { continue };
        // The zone that reaches furthest decides, but the one that began last may give a smaller
        // proof.
        for index in [furthest[last], last] {
            if forward[index].last_begin.0 > block.first_end.0 {
                let members = members.get_or_insert_with(|| BlockMembers::of(versions, blocks));
                report(versions, members, forward[index], block, sink);
            }
        }
    }
}

pub(super) fn is_forward(block: &Block) -> bool {
    block.first_end.0 < block.last_begin.0
}

/// Reports the conflict of two blocks at the first moment at which it shows, so that the culprit is
/// the first wrong read.
fn report(
    versions: &Versions<'_>,
    members: &BlockMembers,
    one: &Block,
    other: &Block,
    sink: &mut KeySink<'_>,
) {
    let conflicts = [(one, other), (other, one)];
    let conflicts = conflicts.into_iter().filter_map(|(old, new)| Conflict::of(members, old, new));
    let Some(conflict) = conflicts.min_by_key(|conflict| conflict.again.begin) else { return };
    let Conflict { old, new, new_began, new_seen, again } = conflict;
    let new_began = new_began.access;
    let is_write = versions.written_by(new_began.operation) == Some(new_began.version);
    let kind = match !is_write && alternate(members.of_block(old), members.of_block(new)) {
        true => AnomalyKind::FlipFlop,
        false => AnomalyKind::StaleRead,
    };
    let old_seen = old.first_end.1;
    let again = again.access;
    let proof = RegisterViolation::ValueCameBack { old_seen, again, new_began, new_seen };
    let accesses: Vec<VersionAccess> =
        old_seen.into_iter().chain([again, new_began, new_seen]).collect();
    sink.push(kind, again.operation, rank(versions, &accesses), proof);
}

/// A conflict in order of time: the old block took effect, the new one began and took effect, and
/// then `again` of the old block began.
struct Conflict<'b> {
    old: &'b Block,
    new: &'b Block,
    new_began: BlockMember,
    new_seen: VersionAccess,
    again: BlockMember,
}

impl<'b> Conflict<'b> {
    fn of(members: &BlockMembers, old: &'b Block, new: &'b Block) -> Option<Self> {
        let new_seen = new.first_end.1?;
        let new_began = first_after(members.of_block(new), old.first_end.0)?;
        let since = new_began.begin.max(new.first_end.0);
        let again = first_after(members.of_block(old), since)?;
        Some(Conflict { old, new, new_began, new_seen, again })
    }
}

/// Returns whether two blocks alternate more often than one wrong read can explain. One wrong read
/// gives at most old, new, old, new.
fn alternate(old: &[BlockMember], new: &[BlockMember]) -> bool {
    let mut after = 0;
    for members in [old, new, old, new, old] {
        let began = members.partition_point(|member| member.begin <= after);
        match members.get(began) {
            Some(member) if after != NEVER => after = member.first_end_from_here,
            _ => return false,
        }
    }
    true
}

/// Returns the first member that began after `time`.
fn first_after(members: &[BlockMember], time: LogicalTime) -> Option<BlockMember> {
    members.get(members.partition_point(|member| member.begin <= time)).copied()
}

/// An operation of a block.
#[derive(Clone, Copy)]
struct BlockMember {
    begin: LogicalTime,
    /// The first completion among this member and all that began later.
    first_end_from_here: LogicalTime,
    access: VersionAccess,
}

/// The operations of each block, by the first version of its chain, in order of invocation.
struct BlockMembers {
    by_head: Rows<BlockMember>,
}

impl BlockMembers {
    fn of(versions: &Versions<'_>, blocks: &Blocks) -> Self {
        let member = |id: &OperationId| {
            let version = versions.written_by(*id).or_else(|| observed_version(versions, *id));
            let version = version.filter(|id| versions.versions[*id].effective)?;
            let operation = versions.operation(*id);
            let member = BlockMember {
                begin: begin(operation),
                first_end_from_here: end(operation),
                access: VersionAccess { operation: *id, version },
            };
            Some((blocks.head_of[version]? as u32, member))
        };
        let mut members: Vec<(u32, BlockMember)> =
            versions.operations.iter().filter_map(member).collect();
        let mut first_ends = vec![NEVER; versions.versions.len()];
        for (head, member) in members.iter_mut().rev() {
            let first_end = &mut first_ends[*head as usize];
            *first_end = member.first_end_from_here.min(*first_end);
            member.first_end_from_here = *first_end;
        }
        BlockMembers { by_head: Rows::of(versions.versions.len(), &members) }
    }

    fn of_block(&self, block: &Block) -> &[BlockMember] {
        self.by_head.get(block.head as u32)
    }
}
