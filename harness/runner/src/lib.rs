//! Turns a suite into run directories.
//!
//! [`suite`] reads, validates and plans a suite, and [`run`] takes each planned run through its phases. Start with
//! `run/phases.rs`, which has those phases in order.

pub mod run;
pub mod suite;

/// The version in `--version` and in every summary, such as `0.1.0 (1a2b3c4, x86_64)`. Set by
/// `build.rs`.
pub const VERSION: &str = env!("SPLITBRAIN_VERSION");
