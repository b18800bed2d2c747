//! Faults that imitate an operator.

pub(super) mod command;
pub(crate) mod membership;
pub(crate) mod promote;
pub(crate) mod task;
