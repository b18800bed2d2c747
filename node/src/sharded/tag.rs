//! The tag at the end of every frame, log record and snapshot image: the group that it belongs to,
//! and a fingerprint of the initial shard map.
//!
//! Nodes with different maps would give one key to two groups, so they must not accept each other's
//! frames, and a node must not start on data of another map.

use crate::codec;
use crate::fnv::fnv1a;
use crate::settings::sharded::ShardedSettings;
use crate::state::GroupId;

/// It is part of the fingerprint, so another version refuses the frames and the data.
const VERSION: u8 = 1;

#[derive(Clone, Copy, Debug)]
pub(super) struct Layout {
    shards: u8,
    fingerprint: [u8; 4],
}

impl Layout {
    pub(super) fn of(settings: &ShardedSettings) -> Self {
        let initial = (VERSION, settings.shards, settings.initial_shard(GroupId(0)));
        let fingerprint = (fnv1a(&codec::encode(&initial)) as u32).to_le_bytes();
        Layout { shards: settings.shards, fingerprint }
    }

    pub(super) fn groups(self) -> impl Iterator<Item = GroupId> {
        (0..self.shards).map(GroupId)
    }

    pub(super) fn tag(self, group: GroupId, payload: &mut Vec<u8>) {
        payload.push(group.0);
        payload.extend(self.fingerprint);
    }

    /// Removes the tag. Returns `None` if it is not one of this layout.
    pub(super) fn untag(self, payload: &mut Vec<u8>) -> Option<GroupId> {
        payload.truncate(payload.strip_suffix(&self.fingerprint)?.len());
        payload.pop().filter(|group| *group < self.shards).map(GroupId)
    }
}
