//! Stale reads: how old they are, and whether they keep a bound.

pub mod ages;
pub mod bounded;
