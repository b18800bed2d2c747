//! Decides which plans to run, and runs them in one loop, the [`campaign`].
//!
//! A [`suite`] proposes a fixed list, and the [`standard`] suite scales that list to a store.
//! [`explore`] goes on to search for a plan that fails, [`shrink`] minimizes a failing plan, and
//! [`replay`] repeats a recorded run.
//!
//! For example, `explore` may find that a plan with five faults loses a write. `shrink` then
//! reduces it to the two faults that matter, and `replay -n 10` measures how often those two
//! reproduce the loss.

mod application;
pub mod campaign;
mod exception;
pub mod explore;
pub mod findings;
mod plans;
mod refusal;
pub mod replay;
pub mod results;
pub mod shrink;
pub mod standard;
pub mod subject;
pub mod suite;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;
mod upgrade;

use splitbrain_config::usage::usage;
use splitbrain_history::seed::Seed;
use splitbrain_results::hash::{hexadecimal, sha256};
use splitbrain_runner::suite::plan::{self, PlannedRun};
use splitbrain_targets::KnownTargets;

use self::refusal::Refusal;

/// Returns a short hash of plain data.
fn fingerprint(data: &impl serde::Serialize) -> String {
    let json = serde_json::to_vec(data).expect("this is plain data");
    hexadecimal(&sha256(json)[..6])
}

/// Serializes a plan as a suite with a single test, without its passwords.
fn to_yaml(plan: &PlannedRun) -> String {
    splitbrain_results::plan::to_text(&plan.to_suite(&plan.name()), &[])
}

/// Parses what [`to_yaml`] wrote. `file` names the source in error messages.
fn from_yaml(file: &str, yaml: &str, kinds: &KnownTargets) -> anyhow::Result<PlannedRun> {
    let yaml = splitbrain_results::plan::with_passwords(file, yaml)?;
    let suite = splitbrain_runner::suite::parse(file, &yaml, kinds)?;
    // A serialized plan has its own seed and no random choices left.
    let runs = plan::expand(&suite, kinds, Seed(0), None)
        .map_err(|error| usage(format!("{file}: {error}")))?;
    runs.into_iter().next().ok_or_else(|| usage(format!("{file}: a plan without a run")))
}
