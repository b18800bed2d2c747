//! Tracks a sharded store's groups over time: their members, and which group owns each key.
//!
//! Both are sampled. An operation belongs to the groups that were last known to own its keys when
//! it was invoked, so an operation close to a move may count for the wrong group.
//!
//! For example, if we see g1 own a key at 2 s and g2 own it at 3 s, the move happened somewhere in
//! between. A write at 2.5 s is attributed to g1, but left out when we measure whether each group
//! served requests.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use splitbrain_history::operation::{Key, NodeId};
use splitbrain_history::{History, Micros, Operation};
use splitbrain_record::{Event, EventRecord, GroupId, Role};

/// The members and keys of all groups. Empty if the store is not sharded.
#[derive(Clone, Debug, Default)]
pub struct Groups {
    /// Each key's owners, ordered by time.
    owners: BTreeMap<Key, Vec<(Micros, GroupId)>>,
    /// For each key move, the period between the last sample with the old owner and the first
    /// sample with the new owner.
    moving: BTreeMap<Key, Vec<Range<Micros>>>,
    /// The groups that each node hosts, ordered by time.
    hosted: BTreeMap<NodeId, Vec<(Micros, Vec<GroupId>)>>,
}

/// A change in a key's owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Move {
    /// When the new owner was first seen.
    pub seen: Micros,
    /// The former owner.
    pub from: GroupId,
    /// The new owner.
    pub to: GroupId,
}

impl Groups {
    /// No groups, for a store that is not sharded.
    pub const NONE: Groups =
        Groups { owners: BTreeMap::new(), moving: BTreeMap::new(), hosted: BTreeMap::new() };

    /// Collects the groups from a run's events.
    pub fn from_events(events: &[EventRecord]) -> Groups {
        let mut groups = Groups::NONE;
        for EventRecord { us, event } in events {
            match event {
                Event::Owner { key, group, moved_after } => {
                    if let Some(after) = moved_after {
                        groups.moving.entry(key.clone()).or_default().push(*after..*us);
                    }
                    groups.owners.entry(key.clone()).or_default().push((*us, *group));
                }
                Event::Replicas { node, replicas } => {
                    let hosted = replicas.iter().map(|replica| replica.group).collect();
                    groups.hosted.entry(*node).or_default().push((*us, hosted));
                }
                _ => {}
            }
        }
        groups
    }

    /// Returns whether the store is sharded.
    pub fn is_sharded(&self) -> bool {
        !self.hosted.is_empty()
    }

    /// Returns every group that had a replica, with all the nodes that ever hosted it.
    pub fn all(&self) -> BTreeMap<GroupId, BTreeSet<NodeId>> {
        let mut all = BTreeMap::<_, BTreeSet<_>>::new();
        for (node, changes) in &self.hosted {
            for group in changes.iter().flat_map(|(_, groups)| groups) {
                all.entry(*group).or_default().insert(*node);
            }
        }
        all
    }

    /// Returns the groups that never owned any of the load's keys, such as a metadata group.
    pub fn without_keys(&self) -> BTreeSet<GroupId> {
        let mut groups: BTreeSet<GroupId> = self.all().into_keys().collect();
        for (_, owner) in self.owners.values().flatten() {
            groups.remove(owner);
        }
        groups
    }

    /// Returns each group's members at time `at`. A node that is down remains a member.
    pub fn members(&self, at: Micros) -> BTreeMap<GroupId, Vec<NodeId>> {
        let mut members = BTreeMap::<_, Vec<_>>::new();
        for (node, changes) in &self.hosted {
            for group in latest(changes, at).into_iter().flatten() {
                members.entry(*group).or_default().push(*node);
            }
        }
        members
    }

    /// Returns a key's owner at time `at`. Before the first sample, we assume the first known
    /// owner.
    pub fn owner(&self, key: &Key, at: Micros) -> Option<GroupId> {
        latest(self.owners.get(key)?, at).copied()
    }

    /// Returns the groups known to own an operation's keys.
    pub fn operation_owners(&self, operation: &Operation) -> BTreeSet<GroupId> {
        if !self.is_sharded() {
            return BTreeSet::new();
        }
        let keys = operation.op.keys().into_iter();
        keys.filter_map(|key| self.owner(key, operation.invoked.at)).collect()
    }

    /// Returns the load's operations by group. A transaction can be in several groups.
    ///
    /// We leave out operations on keys that may already have moved. Otherwise, the first success at
    /// each key's new owner would count for the old owner, and hide that the old owner serves
    /// nothing. We also leave out operations that the target doesn't support, since they were never
    /// sent.
    pub fn operations<'h>(&self, history: &'h History) -> BTreeMap<GroupId, Vec<&'h Operation>> {
        let mut by_group = BTreeMap::<_, Vec<_>>::new();
        for operation in history.operations.iter().filter(|operation| !operation.is_final()) {
            if self.may_have_moved(operation) || operation.outcome.is_unsupported() {
                continue;
            }
            for group in self.operation_owners(operation) {
                by_group.entry(group).or_default().push(operation);
            }
        }
        by_group
    }

    fn may_have_moved(&self, operation: &Operation) -> bool {
        let keys = operation.op.keys();
        let mut periods = keys.into_iter().filter_map(|key| self.moving.get(key)).flatten();
        periods.any(|period| period.contains(&operation.invoked.at))
    }

    /// Returns a key's moves, ordered by time.
    pub fn moves_of(&self, key: &Key) -> impl Iterator<Item = Move> {
        let pairs = self.owners.get(key).into_iter().flat_map(|owners| owners.windows(2));
        pairs.map(|pair| Move { seen: pair[1].0, from: pair[0].1, to: pair[1].1 })
    }

    /// Returns the moves of all keys.
    pub fn moves(&self) -> impl Iterator<Item = Move> {
        self.owners.keys().flat_map(|key| self.moves_of(key))
    }
}

/// Returns the last value up to `at`. If all values are later, returns the first.
fn latest<T>(changes: &[(Micros, T)], at: Micros) -> Option<&T> {
    let later = changes.partition_point(|(since, _)| *since <= at);
    changes.get(later.saturating_sub(1)).map(|(_, value)| value)
}

/// Returns the node that an event is about, and its role in `group`. A node outside the group is
/// [`Role::Up`]. The default group stands for the node as a whole.
pub fn role_in(group: GroupId, event: &Event) -> Option<(NodeId, Role)> {
    match event {
        Event::Role { node, role, .. } if group.is_default() || *role == Role::Silent => {
            Some((*node, *role))
        }
        Event::Replicas { node, replicas } if !group.is_default() => {
            let replica = replicas.iter().find(|replica| replica.group == group);
            Some((*node, replica.map_or(Role::Up, |replica| replica.role)))
        }
        _ => None,
    }
}
