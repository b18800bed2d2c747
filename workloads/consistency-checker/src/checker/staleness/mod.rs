//! Checkers of reads that may be stale: by a bounded time, or by a bounded number of versions.

pub mod bounded;
pub mod k_atomicity;
