//! Tests of the engine: the laws of merging, and a deterministic simulation whose histories the
//! checkers of `splitbrain-workloads` judge.

mod laws;
mod predictions;
mod scenario;
