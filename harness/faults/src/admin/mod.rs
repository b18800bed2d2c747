//! Faults that imitate an operator.

pub(crate) mod command;
pub(crate) mod membership;
pub(crate) mod promote;
pub(crate) mod task;
