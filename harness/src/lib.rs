//! Everything that touches the world, and the command.
//!
//! [`suite`] reads what people want and plans it, [`target`] knows the systems under test,
//! [`cluster`] runs their processes and [`network`] carries their bytes, [`nemesis`] breaks both,
//! [`run`] goes through the phases of a run. [`evidence`], [`gate`], [`liveness`] and [`result`]
//! decide its result. [`recorded`] opens an earlier run, [`shrink`] finds a smaller plan that still
//! fails, and [`explore`] finds plans that bring the cluster into new states. [`cli`] is the command.
//!
//! This is a library only so that its tests can reach it. ARCHITECTURE.md has the map.

/// What `--version` and every summary say, such as `0.1.0 (1a2b3c4, x86_64)`. `build.rs` makes it.
pub const VERSION: &str = env!("SPLITBRAIN_VERSION");

pub mod cli;
pub mod config;
pub mod faults;
pub mod results;
pub mod run;
pub mod search;
pub mod store;
pub mod suite;
pub mod testbed;
