//! Tests the strategies with scripted results, without starting any processes.
//!
//! `machine` stands in for the clusters, and `project` for a user's directory and commands.

mod machine;
mod project;
mod promises;
mod proofs;
mod sequences;
mod standard;
mod suites;
