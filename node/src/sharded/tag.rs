//! The group tag: one trailing byte that says which group a frame, log record or snapshot image
//! belongs to.

use crate::state::GroupId;

/// The tag for frames between routers. No group has this number.
pub(super) const ROUTER: GroupId = GroupId(u8::MAX);

pub(super) fn tag(group: GroupId, payload: &mut Vec<u8>) {
    payload.push(group.0);
}

/// Removes the tag. Returns `None` if the payload is empty.
pub(super) fn untag(payload: &mut Vec<u8>) -> Option<GroupId> {
    payload.pop().map(GroupId)
}
