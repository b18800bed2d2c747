//! Reads a run's `plan.yaml`, which an earlier build may have written.

use serde_json::Value as Json;
use splitbrain_config::usage::usage;
use splitbrain_record::migrate;

use super::directory::RunDirectory;
use super::input;

/// A saved plan in today's format.
pub struct SavedPlan {
    /// The plan, as a suite. If it needed no change, it has kept its text, so that an error points at
    /// the right line.
    pub yaml: String,
    /// A sentence for each requirement that the plan has lost.
    pub notes: Vec<String>,
}

impl SavedPlan {
    /// Reads a run's plan. Fails if it needs a feature that has been removed.
    pub fn read(run: &RunDirectory) -> anyhow::Result<SavedPlan> {
        let (yaml, saved) = read_json(run)?;
        let mut plan = saved.clone();
        let notes = migrate::plan(&mut plan).map_err(|removed| {
            usage(format!("cannot replay {}: {removed}", run.plan().display()))
        })?;

        let yaml = if plan == saved { yaml } else { splitbrain_config::write(&plan, &[]) };
        Ok(SavedPlan { yaml, notes })
    }
}

/// Returns a suite's text, converted if it is a plan that an earlier build saved. Anything that we can't
/// convert in full is left to the suite's parser to report.
pub fn with_current_keys(file: &str, yaml: String) -> String {
    if !yaml.starts_with("# splitbrain ") {
        return yaml;
    }
    let Ok((saved, _)) = splitbrain_config::parse::<Json>(file, &yaml) else { return yaml };

    let mut plan = saved.clone();
    match migrate::plan(&mut plan) {
        Ok(notes) if notes.is_empty() && plan != saved => splitbrain_config::write(&plan, &[]),
        _ => yaml,
    }
}

/// If a run's plan has a requirement that this build can't check, says so.
pub fn lost_requirement(run: &RunDirectory) -> Option<String> {
    migrate::remove_requirements(&mut read_json(run).ok()?.1).pop()
}

fn read_json(run: &RunDirectory) -> anyhow::Result<(String, Json)> {
    let file = run.plan().display().to_string();
    let yaml =
        input::read_to_string(&run.plan()).map_err(|error| usage(format!("{file}: {error}")))?;
    let (json, _) = splitbrain_config::parse(&file, &yaml)?;
    Ok((yaml, json))
}
