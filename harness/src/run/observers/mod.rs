//! Tasks that observe a run while it is under load, and record what they see as events.

pub(crate) mod data_location;
pub(crate) mod functions;
pub(crate) mod starvation;
