//! The part of a report about one run.
//!
//! A run that did not pass, and the only run of a suite, are shown in full. A test that passed
//! shows its faults, a canary its counterexample, and a control only two lines.

use super::counterexample::RunData;
use super::{
    RunDetail, counterexample, coverage, faults, gates, lag, next, operations, regions, table,
    theme, timeline, watch, words,
};
use crate::judge::shards;
use crate::measure::cluster::ClusterHistory;
use crate::measure::loss;
use crate::measure::main_anomaly;
use crate::record::{
    Convergence, GateOutcome, Purpose, RunRecord, RunResult, Sufficiency, SuiteRecord,
};
use crate::units;

/// How much of a run is shown.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Depth {
    Whole,
    Test,
    Canary,
    Support,
}

/// Renders the part of the report about one run.
pub(super) fn block(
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
    let detail = detail(run);
    lines.extend(gates::checkers(&run.judgements, depth == Depth::Whole));
    lines.extend(gates::gates(run));
    if depth == Depth::Whole {
        lines.extend(gates::evidence(run));
        lines.extend(operations::section(run));
        lines.extend(detail.iter().flat_map(|detail| operations::by_node(run, &detail.history)));
    }
    match &detail {
        Some(detail) => lines.extend(timeline::section(run, detail)),
        None => lines.extend([
            String::new(),
            "TIMELINE  not drawn: history.jsonl or events.jsonl of this run is missing".to_string(),
        ]),
    }
    lines.extend(faults::section(run, detail.as_ref()));
    if depth == Depth::Whole {
        lines.extend(coverage::section(&run.coverage));
    }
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

/// Renders everything that decided the result of a run.
pub(super) fn decision(run: &RunRecord, detail: &RunDetail) -> Vec<String> {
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

/// Renders the heading of a run: its name, result and purpose.
fn rule(run: &RunRecord) -> String {
    let (result, part) = (words::result(run.result), words::purpose(&run.purpose));
    theme::rule(&format!("{}  {result}  {part}", run.name))
}

/// Renders the reason for the result, the target, the workload and the evidence.
fn about(run: &RunRecord, depth: Depth) -> Vec<String> {
    let mut lines = Vec::new();
    if depth != Depth::Support {
        lines.extend(table::wrapped("", &run.why));
    }
    let settings = run.target.settings.iter().map(|(name, value)| format!("{name}: {value}"));
    let settings: Vec<String> = settings.collect();
    let mut target = format!("{} {}", run.target.name, run.target.version).trim_end().to_string();
    if !settings.is_empty() {
        target.push_str(&format!(" ({})", settings.join(", ")));
    }
    let mut nodes = units::counted(run.target.nodes.into(), "node");
    if !run.target.hosts.is_empty() {
        nodes.push_str(&format!(" on {}", run.target.hosts.join(", ")));
    }
    nodes.extend((!run.leaders.is_one()).then(|| format!(", leaders: {}", run.leaders.name())));
    lines.extend(table::wrapped("  target    ", &format!("{target}, {nodes}")));
    lines.extend(
        run.target
            .network
            .iter()
            .flat_map(|path| table::wrapped("  network   ", &path.to_string())),
    );
    lines.extend(table::wrapped(
        "  workload  ",
        &format!("{}; {}", run.workload, operations::load(run)),
    ));
    for other in &run.alongside {
        let load = operations::load(other);
        let text = format!("{}; {load}; {}: {}", other.workload, other.result, other.why);
        lines.extend(table::wrapped("  alongside ", &text));
    }
    let levels = run.levels.iter().flat_map(|levels| table::wrapped("  levels    ", levels));
    lines.extend(levels);
    lines.push(format!("  second 0  {}", run.began));
    lines.extend(table::wrapped("  evidence  ", &evidence(run)));
    lines.extend(watch::about(run));
    lines
}

fn evidence(run: &RunRecord) -> String {
    let ok = words::successes(run);
    let with = |outcome| run.evidence.iter().filter(move |question| question.outcome == outcome);
    let enough = with(Sufficiency::Enough).count();
    let (seen, planned) = words::faults_seen(run);
    let mut parts = vec![
        format!(
            "{} of {} ok",
            units::count(ok),
            units::counted(words::operations(run), "operation")
        ),
        match planned {
            0 => "no faults were planned".to_string(),
            _ => format!("{seen} of {} took effect", units::counted(planned, "fault")),
        },
    ];
    parts.extend(words::missed(run));
    parts.push(format!(
        "{enough} of {} evidence requirements met",
        units::count((enough + with(Sufficiency::NotEnough).count()) as u64)
    ));
    let gates = run.gates.iter().filter(|gate| gate.outcome == GateOutcome::NotMeasured);
    let evidence = with(Sufficiency::NotMeasured).map(|question| question.name.as_str());
    let not_measured: Vec<&str> = gates.map(|gate| gate.name.as_str()).chain(evidence).collect();
    if !not_measured.is_empty() {
        parts.push(format!("not measured: {}", not_measured.join(", ")));
    }
    if let Some(time) = run.settled_after {
        let when = match units::after(time) {
            at_once if at_once == "at once" => "at the last heal".to_string(),
            later => format!("{later} after the last heal"),
        };
        parts.push(format!("every node had applied all committed entries {when}"));
    }
    if let Some(Convergence::After { at_most, .. }) = run.convergence {
        parts.push(format!(
            "all nodes held the same data {} after the heal",
            units::duration(at_most)
        ));
    }
    parts.join("; ")
}

/// Renders the section LOSS: the lost writes and the recovery point.
fn loss(run: &RunRecord, detail: &RunDetail) -> Vec<String> {
    let lost = loss::lost_writes(&run.judgements).unwrap_or_default();
    let cluster = ClusterHistory::of(run.target.nodes, &detail.events, &run.faults);
    let Some(loss) = loss::of(&detail.history, &lost, &run.faults, &cluster) else {
        return Vec::new();
    };
    let held = words::still_held(&loss::still_held(&detail.history, &lost));
    let last = detail.history.operations.iter().map(|op| op.invoked.at).max().unwrap_or_default();
    let writes: Vec<_> =
        lost.iter().filter_map(|id| detail.history.operations.get(id.0 as usize)).collect();
    let groups = [shards::counts(&writes, &cluster), shards::moves(&writes, &cluster)];
    let groups: String = groups.iter().flatten().map(|phrase| format!("; {phrase}")).collect();
    let leaders = match &cluster.of_group(None).leaders(last)[..] {
        several @ [_, _, ..] => format!("; {} led at the end", words::nodes(several)),
        _ => String::new(),
    };
    let lost = units::counted(loss.count, "acknowledged write");
    let (first, acknowledged) =
        (units::moment(loss.first_invoked), units::moment(loss.last_acknowledged));
    let when = match loss.count {
        1 => format!("sent at {first}, acknowledged at {acknowledged}"),
        _ => format!("the first sent at {first}, the last acknowledged at {acknowledged}"),
    };
    let point = units::duration(loss.recovery_point);
    let text = format!("{lost} lost: {when}; recovery point {point}");
    let mut lines = vec![String::new()];
    lines.extend(table::wrapped("LOSS  ", &format!("{text}{groups}{held}{leaders}")));
    lines
}

/// Renders the counterexample of a run's main anomaly.
pub(super) fn shown_counterexample(run: &RunRecord, detail: Option<&RunDetail>) -> Vec<String> {
    let listed = main_anomaly::listed(&run.judgements, run.expectation.anomaly());
    let Some(first) = listed.first() else { return Vec::new() };
    let Some(detail) = detail else {
        let mut lines =
            vec![String::new(), format!("COUNTEREXAMPLE  {} of \"{}\"", first.kind, first.key)];
        lines.extend(first.explanation.iter().flat_map(|sentence| table::wrapped("  ", sentence)));
        return lines;
    };
    let around = RunData {
        history: &detail.history,
        events: &detail.events,
        faults: &run.faults,
        recheck: run.recheck.as_ref(),
    };
    let total = words::found(&run.judgements).values().sum();
    counterexample::section(&listed, total, around)
}
