//! The part of a report that covers one run.
//!
//! How much we show depends on the run. A run that did not pass, or a suite's only run, is shown in
//! full. Among the runs that passed, a test shows its faults, a canary its counterexample, and a
//! control just two lines.
//!
//! For example, a test that lost a write starts with the reason, the target and the workload. The
//! checks that decided the result come next, then the timeline and the faults, and finally the lost
//! writes and the counterexample.

use splitbrain_judge::checks::shards;
use splitbrain_judge::measure::cluster::ClusterHistory;
use splitbrain_judge::measure::loss::{self, Loss};
use splitbrain_judge::measure::main_anomaly;
use splitbrain_record::{Convergence, Purpose, RunRecord, RunResult, SuiteRecord, units};

use crate::text::RunDetail;
use crate::text::layout::{table, theme, words};
use crate::text::sections::counterexample::{self, RunData};
use crate::text::sections::{faults, gates, lag, next, operations, regions, timeline, watch};

/// How much detail to show for a run.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Depth {
    /// A run that did not pass, or a suite's only run.
    Whole,
    /// A test that passed.
    Test,
    /// A canary that passed.
    Canary,
    /// A control or a fault-free run that passed.
    Support,
}

/// Renders the part of a report that covers one run. `detail` loads a run's history and events.
///
/// A run is shown `Whole` if it did not pass, or is the only run. Otherwise its purpose sets the
/// [`Depth`]: `Test`, `Canary`, or `Support` for the control and the fault-free run that accompany
/// a canary.
pub(crate) fn block(
    suite: &SuiteRecord,
    run: &RunRecord,
    detail: &dyn Fn(&RunRecord) -> Option<RunDetail>,
) -> Vec<String> {
    let depth = depth(suite, run);
    let mut lines = vec![String::new(), rule(run)];
    lines.extend(about(run, depth));
    if depth == Depth::Support {
        return lines;
    }

    // What decided the result.
    let detail = detail(run);
    lines.extend(gates::checkers(&run.judgements, depth == Depth::Whole));
    lines.extend(gates::gates(run));
    if depth == Depth::Whole {
        lines.extend(gates::evidence(run));
        lines.extend(operations::section(run));
        lines.extend(detail.iter().flat_map(|detail| operations::by_node(run, &detail.history)));
    }

    // What happened during the run.
    match &detail {
        Some(detail) => lines.extend(timeline::section(run, detail)),
        None => lines.extend([
            String::new(),
            "TIMELINE  not drawn: history.jsonl or events.jsonl of this run is missing".to_string(),
        ]),
    }
    lines.extend(faults::section(run));
    if let Some(detail) = &detail {
        lines.extend(loss(run, detail));
        lines.extend(lag::section(run, detail));
        lines.extend(regions::section(run, detail));
    }

    lines.extend(shown_counterexample(run, detail.as_ref()));
    if depth != Depth::Test {
        lines.extend(next::run(suite, run));
    }
    lines
}

/// Renders everything that decided a run's result.
pub(crate) fn decision(run: &RunRecord, detail: &RunDetail) -> Vec<String> {
    let mut lines = vec![rule(run)];
    lines.extend(about(run, Depth::Whole));
    lines.extend(gates::checkers(&run.judgements, true));
    lines.extend(gates::gates(run));
    lines.extend(gates::evidence(run));
    lines.extend(shown_counterexample(run, Some(detail)));
    lines
}

fn depth(suite: &SuiteRecord, run: &RunRecord) -> Depth {
    if run.result != RunResult::Pass || suite.runs.len() == 1 {
        return Depth::Whole;
    }
    match run.purpose {
        Purpose::Test => Depth::Test,
        Purpose::Canary => Depth::Canary,
        Purpose::Control { .. } | Purpose::FaultFree { .. } => Depth::Support,
    }
}

/// Renders a run's heading: its name, result and purpose.
fn rule(run: &RunRecord) -> String {
    let result = words::result(run.result);
    let purpose = words::purpose(&run.purpose);
    theme::rule(&format!("{}  {result}  {purpose}", run.name))
}

/// Renders the reason for the result, the target, the workload and the evidence.
fn about(run: &RunRecord, depth: Depth) -> Vec<String> {
    let mut lines = Vec::new();
    if depth != Depth::Support {
        lines.extend(run.why.lines().flat_map(|line| table::wrapped("", line)));
    }

    lines.extend(table::wrapped("  target    ", &target(run)));
    if let Some(path) = &run.target.network {
        lines.extend(table::wrapped("  network   ", &path.to_string()));
    }

    lines.extend(table::wrapped("  workload  ", &workload(run)));
    for other in &run.alongside {
        let text = format!("{}; {}: {}", workload(other), other.result, other.why);
        lines.extend(table::wrapped("  alongside ", &text));
    }
    if let Some(levels) = &run.levels {
        lines.extend(table::wrapped("  levels    ", levels));
    }
    lines.extend(run.remarks.iter().flat_map(|remark| table::wrapped("  note      ", remark)));

    lines.push(format!("  second 0  {}", run.began));
    lines.extend(table::wrapped("  evidence  ", &evidence(run)));
    lines.extend(watch::about(run));
    lines
}

/// Describes the target with its version, all its settings and its nodes.
fn target(run: &RunRecord) -> String {
    let target = &run.target;
    let mut text = format!("{} {}", target.name, target.version).trim_end().to_string();

    let settings: Vec<String> =
        target.settings.iter().map(|(name, value)| format!("{name}: {value}")).collect();
    if !settings.is_empty() {
        text.push_str(&format!(" ({})", settings.join(", ")));
    }

    text.push_str(&format!(", {}", units::counted(target.nodes.into(), "node")));
    if !run.leaders.is_one() {
        text.push_str(&format!(", leaders: {}", run.leaders.name()));
    }
    text
}

fn workload(run: &RunRecord) -> String {
    format!("{}; {}", run.workload, operations::load(run))
}

/// Summarizes how much the run tested: its operations, its faults, and its final state.
fn evidence(run: &RunRecord) -> String {
    let ok = units::count(words::successes(run));
    let all = units::counted(words::operations(run), words::unit_of_load(&[run]));
    let mut parts = vec![format!("{ok} of {all} ok")];

    let (seen, planned) = words::faults_seen(run);
    parts.push(match planned {
        0 => "no faults were planned".to_string(),
        _ => format!("{seen} of {} took effect", units::counted(planned, "fault")),
    });
    parts.extend(words::missed(run));

    let unknown = run.checks.iter().filter(|check| check.outcome.is_unknown());
    let unknown: Vec<String> = unknown.map(|check| check.name.to_string()).collect();
    if !unknown.is_empty() {
        parts.push(format!("unknown: {}", unknown.join(", ")));
    }

    parts.extend(agreement_after_heal(run));
    parts.join("; ")
}

/// Says how soon after the heal the nodes had caught up, and how soon they held the same data.
fn agreement_after_heal(run: &RunRecord) -> Vec<String> {
    let mut parts = Vec::new();
    if let Some(time) = run.settled_after {
        let when = match units::after(time).as_str() {
            "at once" => "at the last heal".to_string(),
            later => format!("{later} after the last heal"),
        };
        parts.push(format!("every node had applied all committed entries {when}"));
    }

    if let Some(Convergence::After { at_most, .. }) = run.convergence {
        let time = units::duration(at_most);
        parts.push(format!("all nodes held the same data {time} after the heal"));
    }
    parts
}

/// Renders the LOSS section: the lost writes and the recovery point.
fn loss(run: &RunRecord, detail: &RunDetail) -> Vec<String> {
    let lost = loss::lost_writes(&run.judgements).unwrap_or_default();
    let cluster = ClusterHistory::reconstruct(run.target.nodes, &detail.events, &run.faults);
    let Some(loss) = loss::summarize(&detail.history, &lost, &run.faults, &cluster) else {
        return Vec::new();
    };
    let mut text = describe_loss(&loss);

    // In a sharded store, say which groups lost the writes, and which of their keys moved.
    let operations = &detail.history.operations;
    let writes: Vec<_> = lost.iter().filter_map(|id| operations.get(id.0 as usize)).collect();
    let phrases = [shards::counts(&writes, &cluster), shards::moves(&writes, &cluster)];
    for phrase in phrases.into_iter().flatten() {
        text.push_str(&format!("; {phrase}"));
    }
    text.push_str(&words::still_held(&loss::still_held(&detail.history, &lost, &detail.events)));

    let end = operations.iter().map(|op| op.invoked.at).max().unwrap_or_default();
    let leaders = cluster.in_group(None).leaders(end);
    if leaders.len() > 1 {
        text.push_str(&format!("; {} led at the end", words::nodes(&leaders)));
    }

    table::paragraph("LOSS  ", &text)
}

/// Formats the number of lost writes, their times, and the recovery point.
fn describe_loss(loss: &Loss) -> String {
    let first = units::moment(loss.first_invoked);
    let acknowledged = units::moment(loss.last_acknowledged);
    let when = match loss.count {
        1 => format!("sent at {first}, acknowledged at {acknowledged}"),
        _ => format!("the first sent at {first}, the last acknowledged at {acknowledged}"),
    };

    let lost = units::counted(loss.count, "acknowledged write");
    let point = units::duration(loss.recovery_point);
    format!("{lost} lost: {when}; recovery point {point}")
}

/// Renders the counterexample for a run's main anomaly.
pub(crate) fn shown_counterexample(run: &RunRecord, detail: Option<&RunDetail>) -> Vec<String> {
    let total = words::found(&run.judgements).values().sum();
    counterexample_among(total, run, detail)
}

/// Like [`shown_counterexample`], but does not mention the run's other anomalies.
pub(crate) fn main_counterexample(run: &RunRecord, detail: Option<&RunDetail>) -> Vec<String> {
    counterexample_among(1, run, detail)
}

fn counterexample_among(total: u64, run: &RunRecord, detail: Option<&RunDetail>) -> Vec<String> {
    let listed = main_anomaly::listed(&run.judgements, run.main_kind());
    let Some(first) = listed.first() else { return Vec::new() };

    // Without the history there is no diagram, only the explanation.
    let Some(detail) = detail else {
        let mut lines =
            vec![String::new(), format!("COUNTEREXAMPLE  {} of \"{}\"", first.kind, first.key)];
        lines.extend(first.explanation.iter().flat_map(|sentence| table::wrapped("  ", sentence)));
        return lines;
    };

    let data = RunData {
        history: &detail.history,
        events: &detail.events,
        faults: &run.faults,
        recheck: run.recheck.as_ref(),
    };
    counterexample::section(&listed, total, data)
}
