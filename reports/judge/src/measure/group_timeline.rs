//! The timeline rows for a sharded store's groups, showing each group's leader and whether it
//! served requests.

use std::collections::BTreeSet;

use splitbrain_history::operation::NodeId;
use splitbrain_history::{History, Micros, Operation};
use splitbrain_record::{GroupId, Window};

use super::cluster::ClusterHistory;
use super::gaps::IDLE_MAX;

/// A group's state in one column.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum GroupState {
    /// This node leads the group.
    Led(NodeId),
    /// No node was seen leading the group.
    NoLeader,
    /// Several nodes claim to lead the group.
    SplitBrain,
    /// The group has one leader or reports no roles, but all its writes failed.
    Failing,
    /// The group's nodes report no roles.
    Up,
}

/// One group in a timeline.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupRow {
    /// The group.
    pub group: GroupId,
    /// The nodes that had a replica at any time.
    pub nodes: BTreeSet<NodeId>,
    /// The group's state in each column.
    pub states: Vec<GroupState>,
}

impl GroupRow {
    /// Returns the number of state changes.
    pub fn changes(&self) -> usize {
        self.states.windows(2).filter(|pair| pair[0] != pair[1]).count()
    }
}

/// Returns a row for each group, or no rows if the store is not sharded.
pub(super) fn rows(
    columns: &[Window],
    history: &History,
    cluster: &ClusterHistory,
) -> Vec<GroupRow> {
    let mut operations = cluster.groups.operations(history);

    let mut rows = Vec::new();
    for (group, nodes) in cluster.groups.all() {
        let own_operations = operations.remove(&group).unwrap_or_default();
        let states = states(columns, cluster.in_group(Some(group)), &own_operations);
        rows.push(GroupRow { group, nodes, states });
    }
    rows
}

/// Returns one group's state in each column. Leaders are sampled at the column's midpoint.
fn states(
    columns: &[Window],
    roles: &ClusterHistory,
    operations: &[&Operation],
) -> Vec<GroupState> {
    let has_roles = !roles.terms().is_empty();

    let mut states = Vec::new();
    for (window, is_failing) in columns.iter().zip(failing(columns, operations)) {
        let leaders = roles.leaders(Micros(window.from.0.midpoint(window.to.0)));
        states.push(match leaders[..] {
            [] if has_roles => GroupState::NoLeader,
            [_, _, ..] => GroupState::SplitBrain,
            _ if is_failing => GroupState::Failing,
            [leader] => GroupState::Led(leader),
            [] => GroupState::Up,
        });
    }
    states
}

/// Returns, for each column, whether all writes sent in it failed. A column without writes counts
/// as failing if a recent column was failing, unless the next write succeeded.
fn failing(columns: &[Window], operations: &[&Operation]) -> Vec<bool> {
    // `None` stands for a column without writes.
    let mut failed: Vec<Option<bool>> = vec![None; columns.len()];
    for write in operations.iter().filter(|operation| !operation.op.is_read()) {
        let column = columns.partition_point(|window| window.to <= write.invoked.at);
        if columns.get(column).is_some_and(|window| window.contains(write.invoked.at)) {
            *failed[column].get_or_insert(true) &= write.reply().is_none();
        }
    }

    let recent = columns.first().map_or(0, |window| (IDLE_MAX.0 / window.length().0) as usize);
    let is_failing = |column: usize| {
        let previous_failed = failed[..=column].iter().rev().take(recent + 1).flatten().next();
        let next_failed = failed[column..].iter().flatten().next();
        previous_failed == Some(&true) && next_failed != Some(&false)
    };
    (0..failed.len()).map(is_failing).collect()
}
