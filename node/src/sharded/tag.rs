//! The tag at the end of every frame, log record and snapshot image: one byte that names its group.

use crate::state::GroupId;

/// Takes the place of a group in the frames between routers. No group has this number.
pub(super) const ROUTER: GroupId = GroupId(u8::MAX);

pub(super) fn tag(group: GroupId, payload: &mut Vec<u8>) {
    payload.push(group.0);
}

/// Removes the tag. Returns `None` if the payload is empty.
pub(super) fn untag(payload: &mut Vec<u8>) -> Option<GroupId> {
    payload.pop().map(GroupId)
}
