//! Tests that span several checkers, and the random tests for single-file checkers.
//!
//! Hand-written histories with their expected output are in
//! `workloads/checker/tests/cases/checkers/`.

mod bank;
mod brute_force;
mod collections;
pub(crate) mod fuzz;
mod invalid_input;
mod jobs;
mod level_definitions;
mod level_recheck;
mod levels_at_scale;
mod search_at_scale;
mod sessions;
mod unique_ids;
mod watches;
