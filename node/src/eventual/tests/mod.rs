//! Engine tests: the merge laws, and a deterministic simulation whose histories go to the
//! `splitbrain-workloads` checkers.

mod laws;
mod predictions;
mod scenario;
