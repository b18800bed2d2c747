//! Tests of the checkers on histories that an importer reads or a workload generates.

mod correct_store;
mod insertion_order;
mod jepsen;
mod jobs;
pub(crate) mod jsonl;
mod log;
mod monotonic;
mod unordered;
mod watches;
