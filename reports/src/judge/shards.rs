//! Describes where in a sharded store some anomalous operations happened.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use splitbrain_workloads::history::{Micros, Operation};
use splitbrain_workloads::operation::Key;

use super::wording;
use crate::measure::cluster::ClusterHistory;
use crate::measure::groups::Move;
use crate::record::GroupId;
use crate::units;

/// The number of groups or moves that a sentence names.
pub(super) const NAMED_MAX: usize = 3;

/// A move further than this from an operation is not mentioned with it.
const NEAR: Micros = Micros(2_000_000);

/// Returns the operations by the owner of their first key, the largest group first.
pub(super) fn by_group<'h>(
    operations: &[&'h Operation],
    cluster: &ClusterHistory,
) -> Vec<(GroupId, Vec<&'h Operation>)> {
    let mut by_group = BTreeMap::<_, Vec<_>>::new();
    for operation in operations {
        if let Some(group) = cluster.group_of(operation) {
            by_group.entry(group).or_default().push(*operation);
        }
    }
    let mut by_group = Vec::from_iter(by_group);
    by_group.sort_by_key(|(_, operations)| Reverse(operations.len()));
    by_group
}

/// Counts the operations of each group: `40 in group g1 (led by n2), 2 in group g3 (led by n1)`. The
/// leaders are those at the invocations. `None` if no owner is known.
pub(crate) fn counts(operations: &[&Operation], cluster: &ClusterHistory) -> Option<String> {
    let by_group = by_group(operations, cluster);
    let phrases = by_group.iter().map(|(group, own)| {
        let roles = cluster.of_group(Some(*group));
        let leaders: BTreeSet<_> = own.iter().flat_map(|op| roles.leaders(op.invoked.at)).collect();
        let leaders: Vec<String> = leaders.iter().map(ToString::to_string).collect();
        let count = match own.len() == operations.len() {
            true => "all".to_string(),
            false => units::count(own.len() as u64),
        };
        match &leaders[..] {
            [] => format!("{count} in group {group}"),
            leaders => format!("{count} in group {group} (led by {})", wording::row(leaders)),
        }
    });
    shortened(phrases.collect(), |more| {
        format!("the rest in {}", units::counted(more, "other group"))
    })
}

/// Describes the moves of the operations' keys around their invocations: `r3 moved from g1 to g2 (first
/// seen at 2.310 s)`. The next move after a write counts however late it is seen, because it can lose the
/// write, and the owner of a key is not asked for while no client uses it.
pub(crate) fn moves(operations: &[&Operation], cluster: &ClusterHistory) -> Option<String> {
    let mut moved = BTreeMap::<(GroupId, GroupId), (Micros, BTreeSet<&Key>)>::new();
    for operation in operations {
        let at = operation.invoked.at;
        for key in operation.op.keys() {
            let moves = || cluster.groups.moves_of(key);
            let next = moves().find(|next| next.seen > at && !operation.op.is_read());
            let near = moves().filter(|near| near.seen.0.abs_diff(at.0) <= NEAR.0);
            for Move { seen, from, to } in near.chain(next) {
                let (first, keys) = moved.entry((from, to)).or_insert((seen, BTreeSet::new()));
                *first = seen.min(*first);
                keys.insert(key);
            }
        }
    }
    let mut moved = Vec::from_iter(moved);
    moved.sort_by_key(|(_, (first, _))| *first);
    let phrases = moved.into_iter().filter_map(|((from, to), (first, keys))| {
        let keys = match keys.len() {
            1 => keys.first()?.to_string(),
            count => units::counted(count as u64, "key"),
        };
        Some(format!("{keys} moved from {from} to {to} (first seen at {})", units::moment(first)))
    });
    shortened(phrases.collect(), |more| units::counted(more, "other move"))
}

/// Joins at most [`NAMED_MAX`] phrases, and one for the number of the others.
fn shortened(mut phrases: Vec<String>, others: impl Fn(u64) -> String) -> Option<String> {
    if phrases.len() > NAMED_MAX {
        let more = phrases.split_off(NAMED_MAX).len();
        phrases.push(others(more as u64));
    }
    (!phrases.is_empty()).then(|| phrases.join(", "))
}
