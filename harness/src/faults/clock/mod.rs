//! Faults of clocks.

pub(crate) mod drift;
pub(crate) mod jump;
