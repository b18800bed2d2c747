//! Observers watch the nodes and the machine. They send no operations, and record what they see as
//! events.
//!
//! - [`data_location`] finds out whether the store keeps its data where disk faults can reach it.
//! - [`resources`] records which links, disks and clocks the nodes use.
//! - [`starvation`] notices when the harness gets no CPU time.
//!
//! For example, if our timer fires 300 ms late, we record that the machine was starved, so that the
//! judge doesn't blame the store for that delay.

pub(super) mod at_end;
pub(crate) mod data_location;
pub(super) mod loaded_files;
pub(super) mod outside_files;
pub(super) mod resources;
pub(crate) mod starvation;
