//! Faults of the links between nodes.

pub(crate) mod bandwidth;
pub(crate) mod delay;
pub(crate) mod half_open;
pub(crate) mod packet;
pub(crate) mod partition;
pub(crate) mod reset;
