//! Renders a plan for `splitbrain plan`.

use std::fmt;

use splitbrain_reports::record::{Expectation, Purpose};
use splitbrain_reports::text;

use super::PlannedRun;
use crate::config::units::{Rate, Time};
use crate::suite::checks::CheckSpec;
use crate::suite::gates::format_rule;
use crate::suite::stop::{Stop, StopTrigger};

/// Describes the planned runs of a suite and their faults.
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
            Purpose::FaultFree { of } => format!("  (fault-free run of {of})"),
        };
        writeln!(f, "{}{purpose}", self.name)?;
        let mut row = |name: &str, text: &dyn fmt::Display| {
            let lines = text::wrapped(&format!("  {name:<10}"), &text.to_string());
            lines.iter().try_for_each(|line| writeln!(f, "{line}"))
        };
        row("target", &self.target)?;
        row("workload", &self.describe_workloads())?;
        if let Some(level) = self.consistency {
            row("promises", &level)?;
        }
        let rate = match self.rate {
            Rate::PerSecond(rate) => format!("{rate} operations/s"),
            Rate::Max => "as fast as possible".to_string(),
        };
        let PlannedRun { clients, duration, timeout, seed, .. } = self;
        let load =
            format!("{clients} clients, {rate}, for {duration}, timeout {timeout}, seed {seed}");
        row("load", &load)?;
        let expect = match self.expect {
            Expectation::Pass => "pass".to_string(),
            Expectation::FailCheck(ref name) => format!("fail (check {name})"),
            Expectation::Fail(kind) => format!("fail ({kind})"),
            Expectation::FailWithoutFaults(kind) => format!("fail without faults ({kind})"),
        };
        row("expect", &expect)?;
        match self.stop.trigger(&self.expect) {
            None if self.stop == Stop::AfterFaults => row("stop", &"after the faults")?,
            None => {}
            Some(StopTrigger { kind: None, .. }) => row("stop", &"on a violation")?,
            Some(StopTrigger { kind: Some(kind), .. }) => {
                row("stop", &format!("once {kind} is proven"))?;
            }
        }
        if !self.gates.is_empty() {
            let gates =
                self.gates.iter().map(|gate| format!("{} {}", gate.metric, format_rule(gate)));
            row("gates", &gates.collect::<Vec<_>>().join(", "))?;
        }
        for (name, CheckSpec(check)) in &self.checks {
            row("check", &format!("{name}: {}, timeout {}", check.command, check.timeout))?;
        }
        if let Some(bound) = self.liveness {
            row("liveness", &format!("no write waits longer than {bound} while a majority is up"))?;
        }
        if let Some(regions) = &self.regions {
            row("regions", regions)?;
        }
        if let Some(at) = self.backup {
            row("backup", &format!("at {at}, and the restored copy is compared"))?;
        }
        if !self.require.is_empty() {
            let required: Vec<String> = self.require.iter().map(ToString::to_string).collect();
            row("require", &required.join(", "))?;
        }
        if self.faults.is_empty() {
            return writeln!(f, "  faults    none");
        }
        writeln!(f, "  faults")?;
        let starts: Vec<String> = self.faults.iter().map(|fault| fault.start.to_string()).collect();
        // Times are aligned in a column; a condition is too long for that.
        let width = starts.iter().map(String::len).filter(|len| *len <= 12).max().unwrap_or(0);
        for (fault, start) in self.faults.iter().zip(starts) {
            let (id, kind, details) = (fault.id.0, fault.fault.kind(), fault.describe());
            let (first, text) = match start.len() <= width {
                true => (format!("    {id:>3}  {start:<width$}  "), format!("{kind} {details}")),
                false => (format!("    {id:>3}  "), format!("{start}: {kind} {details}")),
            };
            for line in text::wrapped(&first, &text) {
                writeln!(f, "{line}")?;
            }
        }
        Ok(())
    }
}
