//! Tests what consists of many runs: suites, searches, replays and proofs.

mod crash_images;
mod early_stops;
mod explore;
mod recorded_runs;
mod replay;
mod rerun;
mod standard_suite;
mod unverified;
