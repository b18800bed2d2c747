//! Tests of the checkers on histories that a workload generates.

mod correct_store;
mod unordered;
