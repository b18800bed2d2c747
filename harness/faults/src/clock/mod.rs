//! Clock faults. They use the tracer to change the time that a node's processes see. For example,
//! after a `clock-jump` of 30 s on n1, a 10 s lease looks expired to n1 while the other nodes still
//! consider it valid.

mod action;
pub(crate) mod drift;
pub(crate) mod jump;
pub(crate) mod strobe;
