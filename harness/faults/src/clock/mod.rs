//! Faults of clocks.

mod action;
pub(crate) mod drift;
pub(crate) mod jump;
pub(crate) mod strobe;
