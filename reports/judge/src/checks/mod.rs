//! The checks that decide a run's result. A check's outcome is held, broken, unknown or not
//! applicable, and never changes once it is set.
//!
//! For example, `no-crash` holds if no node crashed, is broken if n2 panicked, and is not
//! applicable if Splitbrain didn't start the nodes. Each module here creates checks from the run's
//! facts, and `fold.rs` combines them into the result.

pub(crate) mod assertions;
pub(crate) mod audit;
pub(crate) mod built_in;
pub(crate) mod checkers;
pub(crate) mod command_evidence;
pub(crate) mod commands;
pub(crate) mod completed;
pub(crate) mod effect;
pub(crate) mod evidence;
pub(crate) mod gates;
pub(crate) mod instruments;
pub(crate) mod invariants;
pub(crate) mod membership;
pub(crate) mod network;
pub(crate) mod prediction;
pub(crate) mod progress;
pub(crate) mod reading;
pub(crate) mod recovery;
pub(crate) mod schedule;
pub(crate) mod serving;
pub mod shards;
mod time_limits;
pub(crate) mod user_checks;
