//! The judge turns a run's events and history into its result.
//!
//! ```text
//! history.jsonl --+
//!                 +--> checks --> findings --> excuses --> fold --> result
//! events.jsonl ---+
//! ```
//!
//! For example, suppose a run kills the leader, and the final reads are missing an acknowledged
//! write. The lost-write checker's check is then broken, and the loss is a finding. An ordinary run
//! fails, but in a canary that expects `lost-write`, a row in `excuses.rs` tolerates the finding.
//!
//! The judge does no I/O and never reads the clock, so `splitbrain check` always gets the same
//! result from a run's files, on any machine. Start with `fold.rs`, which has the rule, and
//! [`evaluate`], which lists the checks. [`conclude`] then combines the results of all runs into
//! the result for a suite or a search.

mod applicable;
pub mod checks;
mod evaluate;
mod excuses;
mod facts;
pub mod findings;
mod fold;
mod header;
pub mod measure;
pub mod ongoing;
mod overload;
pub mod proof;
mod recheck;
mod remarks;
mod suite;
#[cfg(test)]
mod tests;
pub mod verification;
pub mod violation;
pub mod wording;
mod workloads;

pub use applicable::not_applicable;
pub use checks::assertions::assertion_coverage;
pub use checks::evidence::successes_required;
pub use evaluate::{Evaluation, MissingSetup, evaluate, without_files};
pub use header::final_header;
pub use overload::was_overloaded;
pub use recheck::recheck;
pub use remarks::{HIDDEN_EXIT, notes};
pub use suite::{conclude, conclude_run, stands, superseded, worst};
pub use workloads::with_workloads;
