//! The lines printed to stderr while a suite runs with `-v`.
//!
//! Times in brackets are relative to the run's start, as in its report.

use splitbrain_history::Micros;
use splitbrain_history::operation::NodeId;
use splitbrain_history::verdict::AnomalyKind;
use splitbrain_record::{FaultId, FaultKind, FaultStep, Phase, Purpose, TargetRecord, units};

use crate::text::Style;
use crate::text::layout::{theme, words};

/// Announces a run: `RUN 3 of 9  leader-killed  test on built-in raft store, register, 8 keys`.
pub fn run_begins(
    number: usize,
    of: usize,
    name: &str,
    purpose: &Purpose,
    target: &TargetRecord,
    workload: &str,
    style: &Style,
) -> String {
    let purpose = words::purpose(purpose);
    let target = words::target(target);
    styled(format!("RUN {number} of {of}  {name}  {purpose} on {target}, {workload}"), style)
}

/// Reports a fault's next step: `[  2.1 s]  fault 1  kill n1  active   1,931 operations ok`.
pub fn fault(
    at: Micros,
    id: FaultId,
    kind: FaultKind,
    victims: &[String],
    step: &FaultStep,
    operations_ok: u64,
    style: &Style,
) -> String {
    let step = match step {
        FaultStep::Requested { .. } => "requested".to_string(),
        FaultStep::InForce => "active".to_string(),
        FaultStep::HealRequested => "heal requested".to_string(),
        FaultStep::Healed => "healed".to_string(),
        FaultStep::Skipped { reason } => format!("skipped: {reason}"),
    };
    let hit = if victims.is_empty() { String::new() } else { format!(" {}", words::row(victims)) };
    let ok = units::counted(operations_ok, "operation");
    styled(format!("{}  fault {}  {kind}{hit}  {step}   {ok} ok", clock(at), id.0), style)
}

/// Reports a violation that the live check found: `[   3.2 s]  anomaly  stale-read: read r1 saw 5,
/// ...`.
pub fn violation(at: Micros, kind: AnomalyKind, what: &str, style: &Style) -> String {
    styled(format!("{}  anomaly  {kind}: {what}", clock(at)), style)
}

/// Reports an early stop: `[   3.3 s]  stopping early, the data of n1 and n2 is kept as it is`.
pub fn frozen(at: Micros, nodes: &[NodeId], style: &Style) -> String {
    let data = match nodes {
        [] => "no data is kept".to_string(),
        nodes => format!("the data of {} is kept as it is", words::nodes(nodes)),
    };
    styled(format!("{}  stopping early, {data}", clock(at)), style)
}

/// Says why the load goes on: `[  24.1 s]  extending the load  no node accepted a write`.
pub fn extension(at: Micros, lack: &str, style: &Style) -> String {
    styled(format!("{}  extending the load  {lack}", clock(at)), style)
}

/// Describes what the final audit does in a phase. Returns `None` for phases with no step to
/// report.
pub fn audit_step(phase: Phase) -> Option<&'static str> {
    match phase {
        Phase::Quiesce => Some("comparing replicas"),
        Phase::FinalReads => Some("reading all keys"),
        Phase::Rewrite => Some("rewriting keys"),
        Phase::Restart => Some("restarting all nodes"),
        _ => None,
    }
}

/// Reports the audit's next step: `[  8.1 s]  audit  restarting all nodes`.
pub fn audit(at: Micros, step: &str, style: &Style) -> String {
    styled(format!("{}  audit  {step}", clock(at)), style)
}

fn clock(at: Micros) -> String {
    format!("[{:>6.1} s]", at.as_secs_f64())
}

/// Styles one line, and returns it without a newline.
fn styled(line: String, style: &Style) -> String {
    theme::finish(&[line], style).trim_end().to_string()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::samples;

    #[test]
    fn each_event_is_one_short_line() {
        let style = Style::default();
        let (suite, _) = samples::release_gate();
        let run = &suite.runs[0];
        let at = |ms: u64| Micros(ms * 1_000);
        let hit = ["n1".to_string()];
        let skipped = FaultStep::Skipped { reason: "no node led within 5 s".into() };
        let lines = [
            run_begins(1, 5, &run.name, &run.purpose, &run.target, &run.workload, &style),
            fault(at(3_004), FaultId(1), FaultKind::Kill, &hit, &FaultStep::InForce, 1_931, &style),
            fault(at(5_000), FaultId(2), FaultKind::Pause, &[], &skipped, 2_400, &style),
            violation(at(5_100), AnomalyKind::StaleRead, "read r1 saw 5", &style),
            frozen(at(5_350), &[NodeId(1), NodeId(2)], &style),
        ];
        insta::assert_snapshot!(lines.join("\n"), @"
        RUN 1 of 5  leader-killed  test on built-in raft store, register, 4 keys
        [   3.0 s]  fault 1  kill n1  active   1,931 operations ok
        [   5.0 s]  fault 2  pause  skipped: no node led within 5 s   2,400 operations ok
        [   5.1 s]  anomaly  stale-read: read r1 saw 5
        [   5.3 s]  stopping early, the data of n1 and n2 is kept as it is
        ");
    }
}
