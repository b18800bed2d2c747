//! Turns a suite into run directories.
//!
//! [`suite`] reads, validates and plans a suite. [`run`] takes each planned run through its phases, and [`faults`]
//! breaks the cluster meanwhile. Start with `run/phases.rs`; `faults/process/kill.rs` is a short, complete fault.

pub mod run;
pub mod suite;

/// The version in `--version` and in every summary, such as `0.1.0 (1a2b3c4, x86_64)`. Set by
/// `build.rs`.
pub const VERSION: &str = env!("SPLITBRAIN_VERSION");
