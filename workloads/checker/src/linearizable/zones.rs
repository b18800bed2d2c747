//! Finds pairs of blocks that must each precede the other, by comparing their zones.
//!
//! Let `f` be a block's first completion, and `s` its last invocation. If `f < s`, the block
//! certainly occupies the whole time from `f` to `s` (a forward zone). Otherwise, all its
//! operations overlap, and it can take effect at one instant between `s` and `f` (a backward zone).
//!
//! ```text
//! forward:    |--w--|f=========s|--r--|      backward:   |-----w----f|
//!                                                             |s---r----|
//! ```
//!
//! Block A must precede block B if an operation in A ended before an operation in B began: `f(A) <
//! s(B)`. The only remaining violation is a pair of blocks that must each precede the other: two
//! overlapping forward zones, or a backward zone inside a forward zone.
//!
//! For example, if `write 1` ends at 2 and `read 1` begins at 8, the register holds 1 from 2 to 8.
//! A `write 2` that runs from 4 to 5 lies inside that zone, so there is no legal order.

use splitbrain_history::verdict::AnomalyKind;

use super::KeySink;
use super::blocks::{Block, Blocks};
use super::proof::{Reappearance, RegisterViolation, VersionAccess, rank};
use crate::support::rows::Rows;
use crate::support::time::{LogicalTime, NEVER, begin, end};
use crate::support::versions::Versions;

/// Reports every block that must both precede and follow another block. A *block* is a write, plus
/// the reads and compare-and-sets that build on its value; no other operation can come between
/// them.
///
/// Block A must precede block B if `A.first_end < B.last_begin`. The time between a block's own
/// `first_end` and `last_begin` is its *zone*, which is *forward* if `first_end` comes first. When
/// two blocks conflict, at least one has a forward zone. Takes O(n log n) time for n operations.
pub(super) fn find_conflicts(versions: &Versions<'_>, blocks: &Blocks, sink: &mut KeySink<'_>) {
    let mut forward: Vec<&Block> = blocks.list.iter().filter(|block| block.is_forward()).collect();
    forward.sort_unstable_by_key(|block| block.first_end);
    // `furthest[i]` indexes the zone that ends last among `forward[..=i]`.
    let furthest = furthest_by_prefix(&forward);

    // Computed only if there is a conflict.
    let mut members: Option<BlockMembers> = None;
    for block in &blocks.list {
        // The forward zones that start before this zone must precede it. There is a conflict if
        // this block must also precede one of them.
        let zone_start = block.first_end.min(block.last_begin);
        let preceding = forward.partition_point(|other| other.first_end < zone_start);
        if preceding == 0 {
            continue;
        }

        // If any of those zones conflicts, the zone that ends last does. Also try the zone that
        // starts last, which may give a smaller proof.
        let ends_last = forward[furthest[preceding - 1]];
        let starts_last = forward[preceding - 1];
        for other in [ends_last, starts_last] {
            if block.first_end < other.last_begin {
                let members = members.get_or_insert_with(|| BlockMembers::new(versions, blocks));
                report(versions, members, other, block, sink);
            }
        }
    }
}

/// For each prefix of `forward`, returns the index of the zone that reaches furthest.
fn furthest_by_prefix(forward: &[&Block]) -> Vec<usize> {
    let mut furthest = Vec::with_capacity(forward.len());
    let mut best = 0;
    for (index, block) in forward.iter().enumerate() {
        if block.last_begin >= forward[best].last_begin {
            best = index;
        }
        furthest.push(best);
    }
    furthest
}

/// Reports two blocks that must each precede the other. A block is a write, plus the reads and
/// compare-and-sets that build on its value. The conflict shows up as an old value that comes back:
///
/// ```text
/// old block   |--old_seen--|                                  |--again--|
/// new block                   |--new_began--|  |--new_seen--|
/// ```
///
/// `new_began` and `new_seen` may be the same operation. The culprit is the earliest possible
/// `again`.
fn report(
    versions: &Versions<'_>,
    members: &BlockMembers,
    first: &Block,
    second: &Block,
    sink: &mut KeySink<'_>,
) {
    // Either block could be the old one, so try both.
    let both_ways =
        [Conflict::find(members, first, second), Conflict::find(members, second, first)];
    let earliest = both_ways.into_iter().flatten().min_by_key(|conflict| conflict.again.begin);
    let Some(Conflict { old, new, new_began, new_seen, again }) = earliest else { return };

    // If the new value was written after the old one was seen, `again` is simply stale. Otherwise,
    // it is a flip-flop if reads alternate between the two values more often than one stale read
    // can explain.
    let is_flip_flop = !new_began.access.is_write(versions)
        && alternate(members.block_members(old), members.block_members(new));
    let kind = if is_flip_flop { AnomalyKind::FlipFlop } else { AnomalyKind::StaleRead };

    let reappearance = Reappearance {
        old_seen: old.first_ended,
        new_began: new_began.access,
        new_seen,
        again: again.access,
    };
    let rank = rank(versions, &reappearance.accesses());
    sink.push(kind, again.access.operation, rank, RegisterViolation::ValueCameBack(reappearance));
}

/// A conflict, in time order: the old block took effect, the new block began and took effect, and
/// then `again`, from the old block, began.
struct Conflict<'b> {
    old: &'b Block,
    new: &'b Block,
    new_began: BlockMember,
    new_seen: VersionAccess,
    again: BlockMember,
}

impl<'b> Conflict<'b> {
    /// Returns the earliest conflict between two blocks, if there is one.
    fn find(members: &BlockMembers, old: &'b Block, new: &'b Block) -> Option<Self> {
        let new_seen = new.first_ended?;
        let new_began = first_after(members.block_members(new), old.first_end)?;
        let since = new_began.begin.max(new.first_end);
        let again = first_after(members.block_members(old), since)?;
        Some(Conflict { old, new, new_began, new_seen, again })
    }
}

/// Returns whether two blocks alternate more often than one wrong read can explain. One wrong read
/// gives at most old, new, old, new.
fn alternate(old: &[BlockMember], new: &[BlockMember]) -> bool {
    let mut after = 0;
    for members in [old, new, old, new, old] {
        match first_after(members, after) {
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

/// An operation in a block.
#[derive(Clone, Copy)]
struct BlockMember {
    begin: LogicalTime,
    /// The first completion among this member and all members that began later.
    first_end_from_here: LogicalTime,
    access: VersionAccess,
}

/// Each block's operations in invocation order, indexed by the first version in its chain.
struct BlockMembers {
    by_head: Rows<BlockMember>,
}

impl BlockMembers {
    fn new(versions: &Versions<'_>, blocks: &Blocks) -> Self {
        // Pair each member with its block's head.
        let mut members: Vec<(u32, BlockMember)> = Vec::new();
        for id in &versions.operations {
            let Some(access) = VersionAccess::effective(versions, *id) else { continue };
            let Some(head) = blocks.head_of[access.version] else { continue };
            let operation = versions.operation(*id);
            let member = BlockMember {
                begin: begin(operation),
                first_end_from_here: end(operation),
                access,
            };
            members.push((head as u32, member));
        }

        // So far, each member holds its own completion. Take a running minimum from the back, per
        // block.
        let mut first_ends = vec![NEVER; versions.versions.len()];
        for (head, member) in members.iter_mut().rev() {
            let first_end = &mut first_ends[*head as usize];
            *first_end = member.first_end_from_here.min(*first_end);
            member.first_end_from_here = *first_end;
        }

        BlockMembers { by_head: Rows::from_pairs(versions.versions.len(), &members) }
    }

    fn block_members(&self, block: &Block) -> &[BlockMember] {
        self.by_head.get(block.head as u32)
    }
}
