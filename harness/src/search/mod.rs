//! Commands that decide which plans to run from the results of earlier runs.
//!
//! [`explore`] searches for a plan that fails, [`shrink`] minimizes one, and [`replay`] repeats a
//! recorded run.

mod checkpoint;
pub mod crash_points;
pub mod explore;
pub mod replay;
pub mod shrink;

use splitbrain_workloads::seed::Seed;

use crate::config::usage::usage;
use crate::store::description::Description;
use crate::suite::plan::{self, PlannedRun};
use crate::suite::{self};

/// Serializes a plan as a suite with one run.
fn to_yaml(plan: &PlannedRun) -> String {
    suite::write(&plan.to_suite(&plan.name), &[])
}

/// Parses the output of [`to_yaml`]. `file` names the source in error messages.
fn from_yaml(file: &str, yaml: &str, kinds: &[Description]) -> anyhow::Result<PlannedRun> {
    let suite = suite::parse(file, yaml, kinds)?;
    // A serialized plan has its own seed and no random choices left.
    let runs = plan::expand(&suite, kinds, Seed(0), None);
    let runs = runs.map_err(|error| usage(format!("{file}: {error}")))?;
    runs.into_iter().next().ok_or_else(|| usage(format!("{file}: a plan without a run")))
}
