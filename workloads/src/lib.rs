//! The workloads that generate histories, the readers of other tools' histories, and their judge.
//!
//! The crate has no processes, sockets, clock or async code. The modules from [`checker`] to [`operation`] are
//! those of the crate `consistency-checker`. Each module imports only those below it:
//!
//! | module | contents |
//! |---|---|
//! | [`workload`] | generators of operations |
//! | [`import`] | readers for the history formats of other tools |
//! | [`checker`] | the checking algorithms, and which of them apply to each kind of history |
//! | [`model`] | sequential specifications |
//! | [`verdict`] | verdicts and anomalies |
//! | [`history`] | histories, their file format, and consistency levels |
//! | [`operation`] | requests and replies |
//! | [`seed`] | reproducible random streams |

pub mod import;
#[cfg(test)]
mod long_tests;
pub mod seed;
#[cfg(test)]
#[path = "../consistency-checker/src/checker/testing/mod.rs"]
#[expect(dead_code, unused_imports, reason = "these tests use only a part")]
mod testing;
#[cfg(test)]
mod tests;
pub mod workload;

pub use consistency_checker::{checker, history, model, operation, verdict};
