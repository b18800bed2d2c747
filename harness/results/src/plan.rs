//! Writes a run's `plan.yaml` without its passwords, and reads one that any build has written.

use serde::Serialize;
use serde_json::Value as Json;
use splitbrain_config::usage::usage;
use splitbrain_record::migrate;

use super::directory::{self, RunDirectory};
use super::secret::{self, literal};
use super::{input, relocation};

/// Returns a suite's text for saving, with a variable in place of each password that it spells out.
pub fn to_text(suite: &impl Serialize, header: &[String]) -> String {
    let mut json = serde_json::to_value(suite).expect("a suite is plain data");
    let has_passwords = literal::take_out(&mut json);
    let header: Vec<String> = header.iter().map(|line| secret::masked_record(line)).collect();

    // JSON sorts the keys, so the suite itself is easier to read.
    if has_passwords {
        splitbrain_config::write(&json, &header)
    } else {
        splitbrain_config::write(suite, &header)
    }
}

/// Reverses [`to_text`]. Fails if the user has not given us a password again.
pub fn with_passwords(file: &str, yaml: &str) -> anyhow::Result<String> {
    secret::read_all(yaml);
    if !literal::is_in(yaml) {
        return Ok(yaml.to_string());
    }

    let (mut json, _) = splitbrain_config::parse::<Json>(file, yaml)?;
    literal::put_back(&mut json)?;
    Ok(rewritten(yaml, &json))
}

/// Writes a plan that we have changed. It keeps the first line of its `original` text, by which the
/// reader knows to allow it a plan's size.
fn rewritten(original: &str, plan: &Json) -> String {
    let header = original.lines().next().and_then(|line| line.strip_prefix("# "));
    splitbrain_config::write(plan, header.map(String::from).as_slice())
}

impl RunDirectory {
    /// Saves the plan. All of its secrets are masked from now on.
    pub fn write_plan(&self, suite: &impl Serialize, header: &[String]) -> anyhow::Result<()> {
        let mut header = header.to_vec();
        header.extend(std::env::current_dir().map(|here| relocation::header_line(&here)));

        let text = to_text(suite, &header);
        secret::read_all(&text);
        directory::write(&self.plan(), text)
    }
}

/// A saved plan in today's format.
pub struct SavedPlan {
    /// The plan, as a suite. If it needed no change, it has kept its text, so that an error points at
    /// the right line.
    pub yaml: String,
    /// A sentence for each requirement that the plan has lost, and one if its files have moved.
    pub notes: Vec<String>,
}

impl SavedPlan {
    /// Reads a run's plan. Fails if it needs a feature that has been removed.
    pub fn read(run: &RunDirectory) -> anyhow::Result<SavedPlan> {
        let original = read_text(run)?;
        let here = std::env::current_dir().ok();
        let moved = here.and_then(|here| relocation::relocated(&original, &here));
        let has_moved = moved.is_some();
        let yaml = moved.unwrap_or(original);

        let saved = parse(run, &yaml)?;
        let mut plan = saved.clone();
        let mut notes = migrate::plan(&mut plan).map_err(|removed| {
            usage(format!("cannot replay {}: {removed}", run.plan().display()))
        })?;
        if has_moved {
            notes
                .push("the plan was made elsewhere, so it uses the files in this directory".into());
        }

        let yaml = if plan == saved { yaml } else { rewritten(&yaml, &plan) };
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
        Ok(notes) if notes.is_empty() && plan != saved => rewritten(&yaml, &plan),
        _ => yaml,
    }
}

/// If a run's plan has a requirement that this build can't check, says so.
pub fn lost_requirement(run: &RunDirectory) -> Option<String> {
    migrate::remove_requirements(&mut parse(run, &read_text(run).ok()?).ok()?).pop()
}

fn read_text(run: &RunDirectory) -> anyhow::Result<String> {
    let file = run.plan();
    input::read_to_string(&file).map_err(|error| usage(format!("{}: {error}", file.display())))
}

fn parse(run: &RunDirectory, yaml: &str) -> anyhow::Result<Json> {
    let (json, _) = splitbrain_config::parse(&run.plan().display().to_string(), yaml)?;
    Ok(json)
}
