//! Tests of the checkers on histories that an importer reads or a workload generates.

mod correct_store;
mod jepsen;
mod jobs;
pub(crate) mod jsonl;
mod log;
mod unordered;
mod watches;
