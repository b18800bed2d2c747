//! Counts leader changes during the load.
//!
//! A node becomes the leader when it reports that role after reporting another role. This counts as
//! a change if the previous leader was a different node. For example, if n1 is paused and then
//! carries on as the leader, there is no change. If n2 takes over and later hands back to n1, there
//! are two. We add up the changes across all groups.

use std::collections::BTreeMap;

use splitbrain_history::operation::NodeId;
use splitbrain_record::{EventRecord, GroupId, Role, Window};

use super::groups::{Groups, role_in};

/// Counts the leader changes. Returns `None` if no node ever claimed to be the leader.
pub fn changes(events: &[EventRecord], load: Window) -> Option<u64> {
    let groups = Groups::from_events(events);
    if !groups.is_sharded() {
        return changes_in(GroupId::DEFAULT, events, load);
    }

    let by_group = groups.all().into_keys().filter_map(|group| changes_in(group, events, load));
    by_group.reduce(|sum, changes| sum + changes)
}

/// Counts the leader changes in one group. Returns `None` if it never had a leader.
fn changes_in(group: GroupId, events: &[EventRecord], load: Window) -> Option<u64> {
    let mut roles: BTreeMap<NodeId, Role> = BTreeMap::new();
    let mut last_leader = None;
    let mut changes = 0;

    for record in events {
        let Some((node, role)) = role_in(group, &record.event) else { continue };
        if role == Role::Silent {
            continue;
        }

        let previous_role = roles.insert(node, role);
        let became_leader = role == Role::Leader && previous_role != Some(Role::Leader);
        if became_leader && last_leader != Some(node) {
            changes += u64::from(last_leader.is_some() && load.contains(record.us));
            last_leader = Some(node);
        }
    }

    last_leader.is_some().then_some(changes)
}

#[cfg(test)]
mod tests {
    use splitbrain_history::Micros;
    use splitbrain_record::testing::Events;

    use super::*;

    const LOAD: Window = Window { from: Micros(1_000), to: Micros(9_000) };

    #[test]
    fn a_resumed_leader_is_no_change_but_a_reelected_one_is() {
        let mut events = Events::default();
        events.role(100, 1, Role::Leader).role(100, 2, Role::Follower);
        events.role(2_000, 1, Role::Silent).role(3_000, 2, Role::Leader);
        events.role(4_000, 1, Role::Leader).role(4_100, 1, Role::Follower);
        assert_eq!(changes(&events.records(), LOAD), Some(1));
        events.role(5_000, 1, Role::Leader).role(5_000, 2, Role::Follower);
        assert_eq!(changes(&events.records(), LOAD), Some(2));
    }

    #[test]
    fn changes_before_the_load_are_ignored_and_no_leader_gives_no_count() {
        let mut events = Events::default();
        events.role(0, 1, Role::Up).role(0, 2, Role::Up);
        assert_eq!(changes(&events.records(), LOAD), None);
        events.role(100, 1, Role::Leader).role(200, 2, Role::Leader);
        assert_eq!(changes(&events.records(), LOAD), Some(0));
    }
}
