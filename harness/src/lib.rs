//! The harness: it starts clusters, injects faults, records histories, and is the command.
//!
//! The modules are layers, and each imports only those after it: [`cli`] parses and prints,
//! [`install`] installs stores, [`search`] chooses plans to run, [`run`] executes them, [`suite`] reads and
//! plans suites,
//! [`faults`] breaks the cluster, [`testbed`] runs it, [`store`] describes and calls the store,
//! [`results`] owns the run directory, and [`config`] reads YAML. ARCHITECTURE.md follows one run
//! through them.

/// The version in `--version` and in every summary, such as `0.1.0 (1a2b3c4, x86_64)`. Set by
/// `build.rs`.
pub const VERSION: &str = env!("SPLITBRAIN_VERSION");

pub mod cli;
pub mod config;
pub mod faults;
pub mod install;
pub mod results;
pub mod run;
pub mod search;
pub mod store;
pub mod suite;
pub mod testbed;
