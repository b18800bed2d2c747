//! Observers of the nodes and the machine. They send no operations, and record what they see as events.
//!
//! - [`data_location`] finds out whether the store keeps its data where disk faults reach it.
//! - [`functions`] records which functions the nodes enter under load.
//! - [`starvation`] notices when the harness gets no processor time.

pub(super) mod at_end;
pub(crate) mod data_location;
pub(crate) mod functions;
pub(super) mod outside_files;
pub(crate) mod starvation;
