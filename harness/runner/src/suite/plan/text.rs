//! Renders a plan for `splitbrain plan`.

use std::fmt;

use splitbrain_config::units::{Rate, Time};
use splitbrain_record::{Expect, Purpose, page};

use super::{PlannedFault, PlannedRun};
use crate::suite::checks::CheckSpec;
use crate::suite::gates::format_rule;
use crate::suite::stop::{Stop, StopTrigger};

/// Describes a suite's planned runs and their faults.
pub fn render(suite: &str, runs: &[PlannedRun]) -> String {
    let load = runs.iter().fold(Time::ZERO, |sum, run| sum.plus(run.duration));
    let plural = if runs.len() == 1 { "" } else { "s" };
    let title = format!("suite {suite}: {} run{plural}, {load} in total\n", runs.len());
    runs.iter().fold(title, |text, run| format!("{text}\n{run}"))
}

impl fmt::Display for PlannedRun {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let purpose = match &self.purpose {
            Purpose::Test => String::new(),
            Purpose::Canary => "  (canary)".to_string(),
            Purpose::Control { of } => format!("  (control of {of})"),
            Purpose::FaultFree { of, .. } => format!("  (fault-free run of {of})"),
        };
        writeln!(f, "{}{purpose}", self.id)?;

        for (name, value) in self.rows() {
            write_wrapped(f, &format!("  {name:<10}"), &value)?;
        }
        write_faults(f, &self.faults)
    }
}

impl PlannedRun {
    /// Returns the name and value for each row above the faults.
    fn rows(&self) -> Vec<(&'static str, String)> {
        let mut rows =
            vec![("target", self.target.to_string()), ("workload", self.describe_workloads())];
        if let Some(level) = self.consistency {
            rows.push(("level", level.to_string()));
        }
        for (workload, level) in &self.levels {
            rows.push(("level", format!("{level} for {workload}")));
        }
        rows.push(("load", self.describe_load()));
        rows.push(("expect", describe_expectation(&self.expect)));
        if let Some(stop) = self.describe_stop() {
            rows.push(("stop", stop));
        }

        if !self.gates.is_empty() {
            let gates =
                self.gates.iter().map(|gate| format!("{} {}", gate.metric, format_rule(gate)));
            rows.push(("gates", gates.collect::<Vec<_>>().join(", ")));
        }
        for (name, CheckSpec(check)) in &self.checks {
            rows.push(("check", format!("{name}: {}, timeout {}", check.command, check.timeout)));
        }
        if let Some(bound) = self.liveness {
            let rule = format!("no write waits longer than {bound} while a majority is up");
            rows.push(("liveness", rule));
        }

        if let Some(regions) = &self.regions {
            rows.push(("regions", regions.to_string()));
        }
        if let Some(at) = self.backup {
            rows.push(("backup", format!("at {at}, and the restored copy is compared")));
        }
        rows
    }

    fn describe_load(&self) -> String {
        let rate = match self.rate {
            Rate::PerSecond(rate) => format!("{rate} operations/s"),
            Rate::Max => "as fast as possible".to_string(),
        };
        let PlannedRun { clients, duration, timeout, seed, .. } = self;
        format!("{clients} clients, {rate}, for {duration}, timeout {timeout}, seed {seed}")
    }

    /// Returns `None` for a run that ends with its load.
    fn describe_stop(&self) -> Option<String> {
        match self.stop.trigger(&self.expect) {
            None if self.stop == Stop::AfterFaults => Some("after the faults".to_string()),
            None if self.stop == Stop::AfterFailover => Some("after the failover".to_string()),
            None => None,
            Some(StopTrigger { kind: None, .. }) => Some("on a violation".to_string()),
            Some(StopTrigger { kind: Some(kind), .. }) => Some(format!("once {kind} is proven")),
        }
    }
}

fn describe_expectation(expect: &Expect) -> String {
    match expect {
        Expect::Pass => "pass".to_string(),
        Expect::FailCheck(name) => format!("fail (check {name})"),
        Expect::Fail(kind) => format!("fail ({kind})"),
        Expect::FailWithoutFaults(kind) => format!("fail without faults ({kind})"),
    }
}

fn write_faults(f: &mut fmt::Formatter<'_>, faults: &[PlannedFault]) -> fmt::Result {
    if faults.is_empty() {
        return writeln!(f, "  faults    none");
    }
    if faults[0].step.is_none() {
        writeln!(f, "  faults")?;
    }

    let starts: Vec<String> = faults.iter().map(|fault| fault.start.to_string()).collect();
    let mut current_step = None;
    // Times are aligned in a column; a condition is too long for that.
    let width = starts.iter().map(String::len).filter(|len| *len <= 12).max().unwrap_or(0);

    for (fault, start) in faults.iter().zip(starts) {
        if let Some(step) = fault.step
            && current_step.replace(step) != Some(step)
        {
            writeln!(f, "  step {}", step.0)?;
        }

        let id = fault.id.0;
        let what = format!("{} {}", fault.fault.kind(), fault.describe());
        if start.len() <= width {
            write_wrapped(f, &format!("    {id:>3}  {start:<width$}  "), &what)?;
        } else {
            write_wrapped(f, &format!("    {id:>3}  "), &format!("{start}: {what}"))?;
        }
    }
    Ok(())
}

/// Writes `value` after `prefix`, wrapping it onto more lines as needed.
fn write_wrapped(f: &mut fmt::Formatter<'_>, prefix: &str, value: &str) -> fmt::Result {
    for line in page::wrapped(prefix, value) {
        writeln!(f, "{line}")?;
    }
    Ok(())
}
