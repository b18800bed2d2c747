//! Searches over plans: explore, shrink and replay.

pub mod explore;
pub mod replay;
pub mod shrink;
