//! Constructs a linearization of a key, following the exactness proof: each forward block goes in
//! its own zone, and each backward block goes at a point that no forward zone covers.
//!
//! For example, suppose the block for value 1 has a forward zone from 2 to 6, and `write 2` runs
//! from 4 to 9. We place `write 2` just after 6.

use splitbrain_history::operation::{Key, Op};
use splitbrain_history::{History, Operation, OperationId};

use super::blocks::{Block, Blocks};
use super::proof::VersionAccess;
use super::{KeySink, check_key};
use crate::search::model::CallOf;
use crate::search::model::register::{self, Register};
use crate::search::{self, Budget, Decision, UndecidedReason};
use crate::support::Undecidable;
use crate::support::findings::Findings;
use crate::support::time::{LogicalTime, begin};
use crate::support::versions::{Versions, beyond_registers, by_key};

/// Why we cannot name an order that explains a history.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum NoWitness {
    /// There is no such order.
    #[error("no order exists")]
    NotLinearizable,
    /// The search exceeded this limit.
    #[error("the search gave up with {0}")]
    GaveUp(String),
    /// The history cannot be checked.
    #[error(transparent)]
    Undecidable(#[from] Undecidable),
}

/// Returns a linearization of each key, for `recheck::testing::replay` to verify. Fails if the
/// history does not pass.
pub(crate) fn witness_registers(
    history: &History,
    budget: Budget<'_>,
) -> Result<Vec<(Key, Vec<OperationId>)>, NoWitness> {
    if !history.complete {
        return Err(Undecidable::Truncated.into());
    }
    if let Some(why) = beyond_registers(history) {
        return Err(why.into());
    }
    let is_list =
        |operation: &Operation| matches!(operation.op, Op::List { .. }) && !operation.op.is_local();
    if history.operations.iter().any(is_list) {
        return Err(Undecidable::ListsOverRegisters.into());
    }

    let mut orders = Vec::new();
    for (key, operations) in by_key(history) {
        let order = witness_key(history, &key, &operations, budget)?;
        orders.push((key, order));
    }
    Ok(orders)
}

/// Returns a linearization of one key. Uses its blocks if they decide the key, and searches
/// otherwise.
fn witness_key(
    history: &History,
    key: &Key,
    operations: &[OperationId],
    budget: Budget<'_>,
) -> Result<Vec<OperationId>, NoWitness> {
    let versions = match Versions::build(history, key.clone(), operations) {
        Ok(versions) if versions.silent_mismatches == 0 => versions,
        _ => return search_key(history, operations, budget),
    };

    let mut findings = Findings::new();
    let mut sink = KeySink::new(&mut findings, 0);
    let blocks = check_key(&versions, &mut sink);
    if sink.found {
        return Err(NoWitness::NotLinearizable);
    }
    Ok(order(&versions, &blocks))
}

/// Returns a linearization of one key, or the reason why there is none.
fn search_key(
    history: &History,
    operations: &[OperationId],
    budget: Budget<'_>,
) -> Result<Vec<OperationId>, NoWitness> {
    let (ids, calls): (Vec<OperationId>, Vec<CallOf<Register>>) =
        register::calls(history, operations).into_iter().unzip();
    match search::witness(&Register, &calls, budget) {
        Ok(orders) => Ok(orders.into_iter().flatten().map(|index| ids[index]).collect()),
        Err(decision) => Err(match *decision {
            Decision::Undecided(UndecidedReason { why, .. }) => NoWitness::GaveUp(why.to_string()),
            _ => NoWitness::NotLinearizable,
        }),
    }
}

/// A point at which an operation takes effect.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Point {
    time: LogicalTime,
    /// Whether the point is just after `time`, rather than exactly at it.
    is_just_after: bool,
}

impl Point {
    fn at(time: LogicalTime) -> Point {
        Point { time, is_just_after: false }
    }
}

/// An operation in a block. Sorting by these fields, in order, gives the order within the block.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Member {
    /// Where the operation's version is in the chain.
    version_position: usize,
    /// A write comes before its readers.
    is_read: bool,
    begin: LogicalTime,
    id: OperationId,
}

/// An operation in the linearization. Sorting by these fields, in order, gives the operation order.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Placement {
    point: Point,
    /// The index of the operation's block.
    block: usize,
    member: Member,
}

/// Returns the order of all operations that took effect. The key must have no violation.
fn order(versions: &Versions<'_>, blocks: &Blocks) -> Vec<OperationId> {
    let members_by_head = members_by_head(versions, blocks);
    let mut forward: Vec<&Block> = blocks.list.iter().filter(|block| block.is_forward()).collect();
    forward.sort_unstable_by_key(|block| (block.first_end, block.last_begin));

    let mut placements = Vec::new();
    for (index, block) in blocks.list.iter().enumerate() {
        let mut point = if block.is_forward() {
            Point::at(block.first_end)
        } else {
            free_point(&forward, block.last_begin)
        };
        for member in members_by_head[block.head].iter().copied() {
            // No operation takes effect before it begins.
            point = point.max(Point::at(member.begin));
            placements.push(Placement { point, block: index, member });
        }
    }

    placements.sort_unstable();
    placements.into_iter().map(|placement| placement.member.id).collect()
}

/// Returns each block's operations in their forced order, indexed by the first version in its
/// chain.
fn members_by_head(versions: &Versions<'_>, blocks: &Blocks) -> Vec<Vec<Member>> {
    let positions = chain_positions(blocks);

    let mut by_head: Vec<Vec<Member>> = vec![Vec::new(); versions.versions.len()];
    for id in versions.operations.iter().copied() {
        let Some(access) = VersionAccess::effective(versions, id) else { continue };
        let Some(head) = blocks.head_of[access.version] else { continue };
        by_head[head].push(Member {
            version_position: positions[access.version],
            is_read: !access.is_write(versions),
            begin: begin(versions.operation(id)),
            id,
        });
    }

    for members in &mut by_head {
        members.sort_unstable();
    }
    by_head
}

/// Returns the first point at or after `from` that no forward zone covers.
fn free_point(forward: &[&Block], from: LogicalTime) -> Point {
    let earlier = forward.partition_point(|block| block.first_end < from);
    match forward[..earlier].last() {
        Some(block) if block.last_begin > from => {
            Point { time: block.last_begin, is_just_after: true }
        }
        _ => Point::at(from),
    }
}

/// Returns each version's position in its block's chain.
fn chain_positions(blocks: &Blocks) -> Vec<usize> {
    let mut positions = vec![0; blocks.next.len()];
    for block in &blocks.list {
        let mut version = block.head;
        while let Some(next) = blocks.next[version] {
            positions[next] = positions[version] + 1;
            version = next;
        }
    }
    positions
}
