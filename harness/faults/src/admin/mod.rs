//! Faults that imitate an operator, such as promoting a follower or removing a member while clients
//! are running.

mod abandon;
pub(crate) mod command;
mod former_member;
pub(crate) mod membership;
pub(crate) mod promote;
pub(crate) mod restore;
pub(crate) mod task;
