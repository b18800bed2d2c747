//! Tests the load that a run puts on a store.

mod alongside;
mod commands;
mod load;
mod value_sizes;
