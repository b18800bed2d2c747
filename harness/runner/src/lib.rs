//! Runs a suite, producing one run directory per run.
//!
//! [`suite`] reads, validates and plans a suite, and [`run`] takes each planned run through its
//! phases. Start with `run/phases/mod.rs`, which lists those phases in order.
//!
//! For example, take a test that kills the leader at 3 s. [`suite`] checks that the target supports
//! this, and turns the test into a plan. [`run`] then starts the cluster and the clients, kills the
//! leader at 3 s, heals the fault, and audits the data. It records the history and events as it
//! goes, and the result is computed from those files.

pub mod batch;
pub mod evaluate;
pub mod exchanges;
pub mod images;
pub mod inputs;
pub mod panics;
pub mod pool;
pub mod probe;
pub mod run;
pub mod suite;

/// The version in `--version` and in every summary, such as `0.1.0 (1a2b3c4, x86_64)`. Set by
/// `build.rs`.
pub const VERSION: &str = env!("SPLITBRAIN_VERSION");
