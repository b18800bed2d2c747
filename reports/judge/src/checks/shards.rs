//! Describes where anomalous operations happened in a sharded store.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use splitbrain_history::operation::Key;
use splitbrain_history::{Micros, Operation};
use splitbrain_record::{GroupId, units};

use crate::measure::cluster::ClusterHistory;
use crate::measure::groups::Move;
use crate::wording;

/// The maximum number of groups or moves to name in a sentence.
pub(crate) const NAMED_MAX: usize = 3;

/// We only mention a move if it happened within this time of an operation.
const NEAR: Micros = Micros(2_000_000);

/// Groups the operations by the group that owns their first key, largest group first.
pub(crate) fn by_group<'h>(
    operations: &[&'h Operation],
    cluster: &ClusterHistory,
) -> Vec<(GroupId, Vec<&'h Operation>)> {
    let mut by_group = BTreeMap::<_, Vec<_>>::new();
    for operation in operations {
        if let Some(group) = cluster.group_of(operation) {
            by_group.entry(group).or_default().push(*operation);
        }
    }
    let mut by_group: Vec<_> = by_group.into_iter().collect();
    by_group.sort_by_key(|(_, operations)| Reverse(operations.len()));
    by_group
}

/// Counts the operations per group: `40 in group g1 (led by n2), 2 in group g3 (led by n1)`.
/// Leaders are given as of each invocation. Returns `None` if no owner is known.
pub fn counts(operations: &[&Operation], cluster: &ClusterHistory) -> Option<String> {
    let mut phrases = Vec::new();
    for (group, own) in by_group(operations, cluster) {
        let is_all = own.len() == operations.len();
        let count = if is_all { "all".to_string() } else { units::count(own.len() as u64) };

        let roles = cluster.in_group(Some(group));
        let leaders: BTreeSet<_> = own.iter().flat_map(|op| roles.leaders(op.invoked.at)).collect();
        let names: Vec<String> = leaders.iter().map(ToString::to_string).collect();

        if names.is_empty() {
            phrases.push(format!("{count} in group {group}"));
        } else {
            phrases.push(format!("{count} in group {group} (led by {})", wording::row(&names)));
        }
    }
    shortened(phrases, |more| format!("the rest in {}", units::counted(more, "other group")))
}

/// Describes how the operations' keys moved around the time they were invoked: `r3 moved from g1 to
/// g2 (first seen at 2.310 s)`. We always include the next move after a write, however late we saw
/// it: that move can lose the write, and we don't poll a key's owner while no client uses the key.
pub fn moves(operations: &[&Operation], cluster: &ClusterHistory) -> Option<String> {
    let mut phrases = Vec::new();
    for MovedKeys { first, keys } in moved_keys(operations, cluster) {
        let keys = match keys.first() {
            Some(only) if keys.len() == 1 => only.to_string(),
            _ => units::counted(keys.len() as u64, "key"),
        };
        let Move { seen, from, to } = first;
        phrases.push(format!(
            "{keys} moved from {from} to {to} (first seen at {})",
            units::moment(seen)
        ));
    }
    shortened(phrases, |more| units::counted(more, "other move"))
}

/// The keys that moved from one group to another.
struct MovedKeys<'h> {
    /// The move that was seen first.
    first: Move,
    /// All keys that moved between the two groups.
    keys: BTreeSet<&'h Key>,
}

/// Collects the moves for [`moves`], grouped by source and destination, earliest first.
fn moved_keys<'h>(operations: &[&'h Operation], cluster: &ClusterHistory) -> Vec<MovedKeys<'h>> {
    let mut by_groups = BTreeMap::<(GroupId, GroupId), MovedKeys<'h>>::new();
    for &operation in operations {
        let at = operation.invoked.at;
        for key in operation.op.keys() {
            let moves = || cluster.groups.moves_of(key);
            let next = moves().find(|next| next.seen > at && !operation.op.is_read());
            let near = moves().filter(|near| near.seen.0.abs_diff(at.0) <= NEAR.0);

            for change in near.chain(next) {
                let moved = by_groups
                    .entry((change.from, change.to))
                    .or_insert(MovedKeys { first: change, keys: BTreeSet::new() });
                moved.first.seen = moved.first.seen.min(change.seen);
                moved.keys.insert(key);
            }
        }
    }

    let mut moved: Vec<MovedKeys<'h>> = by_groups.into_values().collect();
    moved.sort_by_key(|moved| moved.first.seen);
    moved
}

/// Joins up to [`NAMED_MAX`] phrases, plus a phrase that counts the rest.
fn shortened(mut phrases: Vec<String>, others: impl Fn(u64) -> String) -> Option<String> {
    if phrases.len() > NAMED_MAX {
        let more = phrases.split_off(NAMED_MAX).len();
        phrases.push(others(more as u64));
    }
    (!phrases.is_empty()).then(|| phrases.join(", "))
}
