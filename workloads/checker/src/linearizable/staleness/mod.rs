//! Measures how stale reads are, and checks that they stay within a bound.

pub mod ages;
pub mod bounded;
