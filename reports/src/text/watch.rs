//! The results of the live check in a report: an early violation, and an early stop.

use splitbrain_workloads::operation::NodeId;

use super::{table, words};
use crate::record::{Effect, GateOutcome, RunRecord, RunResult};
use crate::units;

/// Renders the lines about the live check. Empty if there is nothing to report.
pub(super) fn about(run: &RunRecord) -> Vec<String> {
    let watch = &run.live_check;
    let mut sentences = Vec::new();
    if let Some(stopped) = &watch.stopped {
        let (at, kind) = (units::moment(stopped.at), stopped.kind);
        sentences.push(format!("stopped early at {at}: {kind} was proven by then"));
        let planned = run.faults.len() as u64;
        let not_begun = |effect: &Effect| matches!(effect, Effect::Skipped(_));
        match run.faults.iter().filter(|fault| not_begun(&fault.effect)).count() as u64 {
            0 => {}
            left => sentences.push(format!(
                "{left} of {} did not happen",
                units::counted(planned, "planned fault")
            )),
        }
        let gates = run.gates.iter().filter(|gate| gate.outcome == GateOutcome::NotMeasured);
        let gates: Vec<&str> = gates.map(|gate| gate.name.as_str()).collect();
        if !gates.is_empty() {
            sentences.push(format!("not measured: {}", gates.join(", ")));
        }
        sentences.extend(frozen_copies(&stopped.frozen, &stopped.cluster, run));
        if let Some(why) = &stopped.not_frozen {
            sentences.push(format!("some data could not be kept: {why}"));
        }
    } else if let Some(violation) = watch.violation.as_ref().filter(|_| is_reported(run)) {
        let at = units::moment(violation.at);
        let (kind, what) = (violation.kind, &violation.what);
        sentences.push(format!("found during the run, at {at}: {kind}: {what}"));
    }
    if let Some(why) = &watch.failure {
        sentences.push(format!("the check during the run was incomplete: {why}"));
    }
    match sentences.is_empty() {
        true => Vec::new(),
        false => table::wrapped("  watch     ", &sentences.join("; ")),
    }
}

/// A canary that passed was expected to have a violation.
fn is_reported(run: &RunRecord) -> bool {
    run.result != RunResult::Pass
}

/// Names the directories with the frozen copies of the nodes' data.
fn frozen_copies(nodes: &[NodeId], cluster: &str, run: &RunRecord) -> Option<String> {
    let folders = match nodes {
        [] => return None,
        [one] => format!("{}/nodes/{one}/frozen", run.directory),
        _ => format!("{}/nodes/n*/frozen", run.directory),
    };
    let nodes = words::nodes(nodes);
    Some(format!("data of {nodes} from that moment, cluster {cluster}: {folders}"))
}

#[cfg(test)]
mod tests {
    use splitbrain_workloads::history::Micros;
    use splitbrain_workloads::operation::Key;
    use splitbrain_workloads::verdict::AnomalyKind;

    use super::*;
    use crate::record::{EarlyViolation, LiveCheckRecord, StopRecord};
    use crate::samples;

    fn run(watch: LiveCheckRecord) -> RunRecord {
        let (mut suite, _) = samples::lost_write_on_raft();
        let mut run = suite.runs.remove(0);
        run.faults[0].effect = Effect::Skipped("the load was over".to_string());
        run.gates[2].outcome = GateOutcome::NotMeasured;
        run.live_check = watch;
        run
    }

    fn violation() -> Option<EarlyViolation> {
        Some(EarlyViolation {
            kind: AnomalyKind::StaleRead,
            key: Key::new("r1"),
            at: Micros(3_214_870),
            what: "read r1 saw 5, and another value was there in between".to_string(),
        })
    }

    #[test]
    fn a_stopped_run_shows_the_time_the_reason_and_what_was_skipped() {
        let (at, kind) = (Micros(3_467_120), AnomalyKind::StaleRead);
        let frozen = NodeId::first(3).collect();
        let cluster = "splitbrain-77-1795900000000000".to_string();
        let stopped = Some(StopRecord { at, kind, frozen, cluster, not_frozen: None });
        let run = run(LiveCheckRecord { violation: violation(), failure: None, stopped });
        insta::assert_snapshot!(about(&run).join("\n"), @"
        watch     stopped early at 3.467 s: stale-read was proven by then; 1 of 1 planned fault did not
                  happen; not measured: availability; data of n1, n2 and n3 from that moment, cluster
                  splitbrain-77-1795900000000000: leader-killed/nodes/n*/frozen
        ");
    }

    #[test]
    fn a_run_that_continued_shows_the_early_violation_and_gaps_of_the_check() {
        let failure = Some("it keeps at most 2 values, and there are more".to_string());
        let known = run(LiveCheckRecord { violation: violation(), failure, stopped: None });
        insta::assert_snapshot!(about(&known).join("\n"), @"
          watch     found during the run, at 3.215 s: stale-read: read r1 saw 5, and another value was there
                    in between; the check during the run was incomplete: it keeps at most 2 values, and
                    there are more
          ");
        let mut caught =
            run(LiveCheckRecord { violation: violation(), ..LiveCheckRecord::default() });
        caught.result = RunResult::Pass;
        assert!(about(&caught).is_empty(), "a canary that was caught needs no second word");
    }
}
