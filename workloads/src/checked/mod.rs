//! Tests the checkers on histories that our workloads generate.

mod correct_store;
mod unordered;
