//! Reports the live check's results: an early violation, and an early stop.

use splitbrain_history::operation::NodeId;
use splitbrain_record::{EarlyViolation, Effect, Outcome, RunRecord, RunResult, StopRecord, units};

use crate::text::layout::words;

/// Returns what the live check found, if there is anything to report.
pub(crate) fn summary(run: &RunRecord) -> Option<String> {
    let watch = &run.live_check;
    let mut sentences = Vec::new();

    if let Some(stopped) = &watch.stopped {
        sentences.extend(describe_stop(stopped, run));
    } else if is_reported(run)
        && let Some(EarlyViolation { at, kind, what, .. }) = &watch.violation
    {
        let at = units::moment(*at);
        sentences.push(format!("found during the run, at {at}: {kind}: {what}"));
    }
    if let Some(why) = &watch.failure {
        sentences.push(format!("the check during the run was incomplete: {why}"));
    }
    (!sentences.is_empty()).then(|| sentences.join("; "))
}

/// Says why a run was stopped early, what it skipped as a result, and where its data is.
fn describe_stop(stopped: &StopRecord, run: &RunRecord) -> Vec<String> {
    let at = units::moment(stopped.at);
    let mut sentences = vec![format!("stopped early at {at}: {} was proven by then", stopped.kind)];

    let skipped =
        run.faults.iter().filter(|fault| matches!(fault.effect, Effect::Skipped(_))).count();
    if skipped > 0 {
        let planned = units::counted(run.faults.len() as u64, "planned fault");
        sentences.push(format!("{skipped} of {planned} did not happen"));
    }
    let gates = words::gate_names(run, Outcome::is_unknown);
    if !gates.is_empty() {
        sentences.push(format!("not measured: {}", gates.join(", ")));
    }

    sentences.extend(frozen_copies(&stopped.frozen, &stopped.cluster, run));
    if let Some(why) = &stopped.not_frozen {
        sentences.push(format!("some data could not be kept: {why}"));
    }
    sentences
}

/// Whether to report an early violation. We don't for a run that passed, such as a canary, since
/// its violation was expected.
fn is_reported(run: &RunRecord) -> bool {
    run.result != RunResult::Pass
}

/// Names the directories with the frozen copies of the nodes' data.
fn frozen_copies(nodes: &[NodeId], cluster: &str, run: &RunRecord) -> Option<String> {
    let folders = match nodes {
        [] => return None,
        [node] => format!("{}/nodes/{node}/frozen", run.directory),
        _ => format!("{}/nodes/n*/frozen", run.directory),
    };
    let nodes = words::nodes(nodes);
    Some(format!("data of {nodes} from that moment, cluster {cluster}: {folders}"))
}

#[cfg(test)]
mod tests {
    use splitbrain_history::Micros;
    use splitbrain_history::operation::Key;
    use splitbrain_history::verdict::AnomalyKind;
    use splitbrain_record::LiveCheckRecord;

    use super::*;
    use crate::tests::samples;

    fn run(watch: LiveCheckRecord) -> RunRecord {
        let (mut suite, _) = samples::lost_write_on_raft();
        let mut run = suite.runs.remove(0);
        run.faults[0].effect = Effect::Skipped("the load was over".to_string());
        run.checks[2].outcome =
            Outcome::Unknown(splitbrain_record::Cause::Interrupted, String::new());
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
        assert_eq!(
            summary(&run).unwrap(),
            "stopped early at 3.467 s: stale-read was proven by then; 1 of 1 planned fault did not \
             happen; not measured: availability; data of n1, n2 and n3 from that moment, cluster \
             splitbrain-77-1795900000000000: leader-killed/nodes/n*/frozen"
        );
    }

    #[test]
    fn a_run_that_continued_shows_the_early_violation_and_gaps_of_the_check() {
        let failure = Some("it keeps at most 2 values, and there are more".to_string());
        let known = run(LiveCheckRecord { violation: violation(), failure, stopped: None });
        assert_eq!(
            summary(&known).unwrap(),
            "found during the run, at 3.215 s: stale-read: read r1 saw 5, and another value was there \
             in between; the check during the run was incomplete: it keeps at most 2 values, and \
             there are more"
        );
        let mut caught =
            run(LiveCheckRecord { violation: violation(), ..LiveCheckRecord::default() });
        caught.result = RunResult::Pass;
        assert!(summary(&caught).is_none(), "a canary that was caught needs no second word");
    }
}
