//! The warnings of a pass. Each says what the user can do about it; other limits are left to the report.

use splitbrain_judge::{assertion_coverage, wording};
use splitbrain_record::{
    Check, CheckName, Event, Measurement, Metric, NetworkFinding, RunRecord, SuiteRecord,
};

use super::{RunDetail, commands, scenarios, table, words};

pub(super) fn lines(
    suite: &SuiteRecord,
    detail: &dyn Fn(&RunRecord) -> Option<RunDetail>,
) -> Vec<String> {
    let runs = Vec::from_iter(suite.runs.iter().flat_map(RunRecord::workloads));
    let mut warnings = Vec::new();

    if runs.iter().all(|run| words::faults_seen(run).0 == 0) {
        warnings.push("the store was not tested under faults. Add `faults` to a test.".to_string());
    }
    warnings.extend(runs.iter().find_map(|run| close_gate(run)));
    warnings.extend(
        runs.iter()
            .filter(|run| run.has_held(&CheckName::Network))
            .find_map(|run| lost_traffic(&detail(run)?)),
    );
    warnings.extend(
        runs.iter().find_map(|run| scenarios::known_failure(&suite.scenarios, &run.target)),
    );

    let never_run = commands::never_run(&runs);
    if !never_run.is_empty() {
        warnings.push(format!(
            "{} never ran. Raise `duration`, or use --repeat.",
            words::row(&never_run)
        ));
    }
    warnings.extend(never_held(&assertion_coverage(&suite.runs).never_held()));

    warnings.iter().flat_map(|warning| table::wrapped("Warning: ", warning)).collect()
}

/// Names the assertions that should have held at least once.
pub(super) fn never_held(messages: &[String]) -> Option<String> {
    (!messages.is_empty()).then(|| {
        format!("{} never held. Run for longer, or with other faults.", wording::messages(messages))
    })
}

fn close_gate(run: &RunRecord) -> Option<String> {
    let Check { name, rule, outcome, .. } = run.gates().find(|gate| is_close(gate))?;
    Some(format!(
        "{name} in {} was {}, close to its limit ({rule}). Relax the limit if that is normal.",
        run.name,
        outcome.text()
    ))
}

/// Returns whether one of the suite's gates held with a value within a fifth of its limit.
fn is_close(gate: &Check) -> bool {
    const CLOSE: f64 = 0.8;

    let (CheckName::Gate(metric), Some(measurement)) = (&gate.name, gate.measurement) else {
        return false;
    };
    let Measurement { limit, at_least, at_most, .. } = measurement;
    let is_near = match metric {
        Metric::Availability => limit > CLOSE * at_least,
        _ => at_most.is_some_and(|value| value > CLOSE * limit),
    };
    is_near && gate.outcome.is_held()
}

fn lost_traffic(detail: &RunDetail) -> Option<String> {
    detail.events.iter().find_map(|record| match &record.event {
        Event::Network(finding @ NetworkFinding::UncutCaller { .. }) => Some(format!("{finding}. If that is a peer behind a node port or a gateway, it escaped the cut; make the peers use pod or cluster IPs.")),
        Event::Network(finding) => Some(format!("{finding}; {}.", finding.remedy()?)),
        _ => None,
    })
}
