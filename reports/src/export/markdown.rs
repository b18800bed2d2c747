//! Exports a suite as a Markdown table, for a CI job's summary page and for the docs. Each test and
//! canary has a row with its expected and actual findings.

use std::io::{self, Write};

use splitbrain_record::{Expect, Purpose, RunRecord, RunResult, SuiteRecord, TargetRecord, units};

use crate::text::layout::words;
use crate::text::screens::database;

/// Writes a suite's verdict on one line, followed by the table.
pub fn write_suite(suite: &SuiteRecord, mut to: impl Write) -> io::Result<()> {
    if let Some(record) = &suite.database {
        writeln!(
            to,
            "| {} | {} |\n|---|---|",
            database::title(suite, record),
            words::verdict_of_suite(suite)
        )?;
        return database::rows(suite, record)
            .iter()
            .try_for_each(|(label, text)| writeln!(to, "| {label} | {} |", escaped(text)));
    }

    writeln!(
        to,
        "**{}** {}: {}, seed `{}`, splitbrain {}, took {}.\n",
        words::verdict_of_suite(suite),
        escaped(&suite.suite),
        units::counted(suite.runs.len() as u64, "run"),
        suite.seed,
        suite.version,
        units::duration(suite.took)
    )?;
    if suite.exit_code != 0 {
        writeln!(to, "Exit code {}: {}.\n", suite.exit_code, escaped(&suite.exit_reason))?;
    }

    if suite.is_empty_part() {
        return writeln!(to, "{}.", escaped(&suite.exit_reason));
    }

    writeln!(to, "| run | target | faults | expected | found | control | result |")?;
    writeln!(to, "|---|---|---|---|---|---|---|")?;
    for run in &suite.runs {
        if matches!(run.purpose, Purpose::Test | Purpose::Canary) {
            writeln!(to, "| {} |", cells(suite, run).join(" | "))?;
        }
    }
    Ok(())
}

fn cells(suite: &SuiteRecord, run: &RunRecord) -> [String; 7] {
    let expected = match &run.expect {
        Expect::Pass => "no anomalies".to_string(),
        Expect::FailCheck(name) => format!("check {}", code(name)),
        Expect::Fail(kind) | Expect::FailWithoutFaults(kind) => code(kind.name()),
    };
    let result = match run.result {
        RunResult::Pass => "pass".to_string(),
        other => format!("{}: {}", words::result(other).to_lowercase(), escaped(&run.why)),
    };

    [
        code(&run.name),
        target(&run.target),
        faults(run),
        expected,
        finding(run),
        control_cell(suite, run),
        result,
    ]
}

/// Formats what a canary's control and fault-free run found. Empty if the run has neither.
fn control_cell(suite: &SuiteRecord, run: &RunRecord) -> String {
    let mut parts = Vec::new();
    if let Some(control) = words::control(suite, run) {
        parts.push(format!("{}: {}", differing(&run.target, &control.target), finding(control)));
    }
    if let Some(without_faults) = fault_free(suite, run) {
        parts.push(format!("without faults: {}", finding(without_faults)));
    }
    parts.join("; ")
}

/// Returns a canary's fault-free run.
fn fault_free<'s>(suite: &'s SuiteRecord, canary: &RunRecord) -> Option<&'s RunRecord> {
    let is_its =
        |part: &Purpose| matches!(part, Purpose::FaultFree { of, .. } if *of == canary.name);
    suite.runs.iter().find(|run| is_its(&run.purpose))
}

fn finding(run: &RunRecord) -> String {
    escaped(&words::finding(run))
}

/// Formats a target's name and settings: `store raft`, `replication=async`.
fn target(target: &TargetRecord) -> String {
    let mut cells = vec![words::target(target)];
    let set = target.settings.iter().filter(|(name, _)| *name != "profile");
    cells.extend(set.map(|(name, value)| code(&format!("{name}={value}"))));
    cells.join(" ")
}

/// Formats the settings that differ between a control and its canary.
fn differing(canary: &TargetRecord, control: &TargetRecord) -> String {
    let mut settings = Vec::new();
    for (name, value) in words::differing(canary, control) {
        settings.push(match value {
            Some(value) => code(&format!("{name}={value}")),
            None => format!("no {}", code(name)),
        });
    }

    if !settings.is_empty() {
        settings.join(" ")
    } else if canary.nodes != control.nodes {
        code(&format!("nodes={}", control.nodes))
    } else {
        "the same".to_string()
    }
}

/// Formats a run's faults by kind and form, with how many took effect.
pub(crate) fn faults(run: &RunRecord) -> String {
    let mut counts: Vec<FaultCount> = Vec::new();
    for fault in &run.faults {
        let name = match fault.form.as_str() {
            "" => fault.kind.to_string(),
            form => format!("{}: {form}", fault.kind),
        };
        let seen = u64::from(fault.took_effect());

        match counts.iter_mut().find(|count| count.name == name) {
            Some(count) => {
                count.seen += seen;
                count.planned += 1;
            }
            None => counts.push(FaultCount { name, seen, planned: 1 }),
        }
    }

    counts.iter().map(FaultCount::describe).collect::<Vec<_>>().join(", ")
}

/// Counts a run's faults for one kind and form.
struct FaultCount {
    name: String,
    /// How many faults took effect.
    seen: u64,
    planned: u64,
}

impl FaultCount {
    fn describe(&self) -> String {
        match (self.seen, self.planned) {
            (1, 1) => code(&self.name),
            (seen, planned) => format!("{} ({seen} of {planned} took effect)", code(&self.name)),
        }
    }
}

pub(crate) fn code(text: &str) -> String {
    format!("`{}`", escaped(text))
}

/// Escapes a string for a table cell, since a `|` or a newline would end the cell.
fn escaped(text: &str) -> String {
    text.replace('|', "\\|").replace(['\n', '\r'], " ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::samples;

    fn markdown(suite: &SuiteRecord) -> String {
        let mut bytes = Vec::new();
        write_suite(suite, &mut bytes).unwrap();
        String::from_utf8(bytes).unwrap()
    }

    #[test]
    fn a_canary_shares_a_row_with_its_control_and_fault_free_run() {
        insta::assert_snapshot!(markdown(&samples::release_gate().0));
    }

    #[test]
    fn special_characters_do_not_change_the_number_of_cells() {
        let (mut suite, _) = samples::lost_write_on_raft();
        for run in &mut suite.runs {
            run.name = "a|b\nc".to_string();
            run.target.settings.insert("set|".to_string(), "x\r|".to_string());
        }
        let text = markdown(&suite);
        for line in text.lines().filter(|line| line.starts_with('|')) {
            assert_eq!(line.replace("\\|", "").matches('|').count(), 8, "{line}");
        }
    }
}
