//! The text of `splitbrain explore`: a progress line for each run, and the final report.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use splitbrain_workloads::history::Micros;

use super::{Style, next, page, table, theme, words};
use crate::record::RunResult;
use crate::units;

/// One finished run of the search.
#[derive(Clone, Copy, Debug)]
pub struct ExploreStep<'a> {
    /// The number of its plan, from one.
    pub number: u64,
    /// The shape of its plan.
    pub shape: &'a str,
    /// The size of its cluster.
    pub nodes: u16,
    /// A description of its workload.
    pub workload: &'a str,
    /// Its result.
    pub result: RunResult,
    /// The reason for the result.
    pub why: &'a str,
    /// The time since the start of the search.
    pub seconds: f64,
}

/// Renders a progress line, followed by the reason if the run did not pass.
pub fn explore_step(step: &ExploreStep<'_>, style: &Style) -> String {
    let line = format!(
        "run {:>3}  {:24}  {} nodes  {:28}  {:11}  [{:>7}]",
        step.number,
        step.shape,
        step.nodes,
        table::shortened(step.workload, 28),
        words::result(step.result),
        duration(step.seconds),
    );
    let mut lines = vec![line];
    if step.result != RunResult::Pass {
        lines.extend(table::wrapped("         ", step.why));
    }
    theme::finish(&lines, style).trim_end().to_string()
}

/// The result of a search. As JSON it is `findings.json`.
#[derive(Clone, Debug, Serialize)]
pub struct ExploreReport {
    /// The version of the JSON format.
    pub version: u32,
    /// The target with its settings.
    pub target: String,
    /// `shapes`, or `random` if all faults were random.
    pub strategy: &'static str,
    /// The seed of the search.
    pub seed: String,
    /// The number of this part and the number of parts, if the search was split.
    pub part: Option<(u64, u64)>,
    /// The number of plans that were run.
    pub runs: usize,
    /// The number of those that neither passed nor failed.
    pub undecided: usize,
    /// The duration of the search, including earlier sessions.
    pub seconds: f64,
    /// The election time to which the plans were scaled, if it was measured.
    pub election_ms: Option<u32>,
    /// The number of states of the cluster that were reached.
    pub states: usize,
    /// The cluster sizes that were tried.
    pub nodes: BTreeSet<u16>,
    /// The names of the workloads that were tried.
    pub workloads: BTreeSet<String>,
    /// The shapes that were tried.
    pub shapes: Vec<ShapeCoverage>,
    /// The shapes that the target does not support, each with the reason.
    pub unsupported: BTreeMap<String, String>,
    /// One finding of each kind, the most severe first.
    pub findings: Vec<Finding>,
    /// The command that began the search; `None` for merged parts.
    pub command: Option<String>,
    /// The directory of the search.
    pub directory: String,
    /// The exit code and its reason.
    pub exit: (u8, String),
}

/// The runs of one shape.
#[derive(Clone, Debug, Serialize)]
pub struct ShapeCoverage {
    /// The name of the shape.
    pub name: String,
    /// The number of its plans that were run.
    pub runs: usize,
    /// The number of those in which every fault began, and at least one took effect.
    pub complete: usize,
    /// The number of those that failed.
    pub failed: usize,
}

/// The runs that failed in the same way, represented by one of them.
#[derive(Clone, Debug, Serialize)]
pub struct Finding {
    /// The name of the anomaly or of the broken gate.
    pub kind: String,
    /// Whether it can be believed.
    pub status: FindingStatus,
    /// The time from the start of the search until the first of these runs had ended.
    pub seconds: f64,
    /// The number of these runs.
    pub runs: usize,
    /// The number of the first run that failed again, or else of the first run.
    pub run: u64,
    /// The shape of that run.
    pub shape: String,
    /// The size of its cluster.
    pub nodes: u16,
    /// A description of its workload.
    pub workload: String,
    /// The reason why it failed.
    pub why: String,
    /// The number of repetitions of its plan.
    pub reruns: usize,
    /// The number of those that failed in the same way.
    pub reproduced: usize,
    /// Its directory.
    pub directory: String,
    /// The file with its plan.
    pub plan: String,
}

impl Finding {
    /// Returns whether the store is blamed for it.
    pub fn counts(&self) -> bool {
        self.status != FindingStatus::Unconfirmed
    }
}

/// The certainty of a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum FindingStatus {
    /// The files of one run prove it, however slow the machine was.
    Proven,
    /// A time limit was missed, and again when the plan was repeated.
    Confirmed,
    /// A time limit was missed, but not when the plan was repeated.
    Unconfirmed,
}

/// Renders the final report.
pub fn explore(report: &ExploreReport, style: &Style) -> String {
    let part = report.part.map_or(String::new(), |(number, of)| format!(", part {number}/{of}"));
    let head = format!("{}, seed {}{part}", report.target, report.seed);
    let mut lines = table::wrapped("EXPLORE  ", &head);
    let election = report.election_ms.map_or(String::new(), |millis| {
        format!("; an election takes {}", units::duration(Micros(u64::from(millis) * 1000)))
    });
    let effort = format!(
        "{} in {}, {} of them undecided; {} reached{election}",
        units::counted(report.runs as u64, "plan"),
        duration(report.seconds),
        report.undecided,
        units::counted(report.states as u64, "state"),
    );
    lines.extend(table::wrapped("  ", &effort));
    if report.runs > 0 {
        lines.extend(coverage(report));
    }
    if report.findings.is_empty() {
        lines.extend([String::new(), "FOUND  nothing".to_string()]);
    }
    lines.extend(report.findings.iter().flat_map(finding));
    if let Some(command) = &report.command {
        let command = format!("{command} --resume {}", words::quoted(&report.directory));
        lines.extend([String::new(), "NEXT".to_string()]);
        lines.extend(page::command("  continue      ", &command));
    }
    lines.extend(next::exit(report.exit.0, &report.exit.1));
    theme::finish(&lines, style)
}

fn coverage(report: &ExploreReport) -> Vec<String> {
    let nodes: Vec<String> = report.nodes.iter().map(u16::to_string).collect();
    let workloads: Vec<&str> = report.workloads.iter().map(String::as_str).collect();
    let tried = format!("clusters of {}; {}", nodes.join(", "), workloads.join(", "));
    let mut lines = vec![String::new()];
    lines.extend(table::wrapped("COVERAGE  ", &tried));
    let row = |ShapeCoverage { name, runs, complete, failed }: &ShapeCoverage| {
        vec![name.clone(), runs.to_string(), complete.to_string(), failed.to_string()]
    };
    let rows: Vec<Vec<String>> = report.shapes.iter().map(row).collect();
    lines.extend(table::blank(&["shape", "plans", "complete", "failed"], &rows, &[1, 2, 3], 0));
    if !report.unsupported.is_empty() {
        let names: Vec<&str> = report.unsupported.keys().map(String::as_str).collect();
        let names = format!("{} (findings.json says why)", names.join(", "));
        lines.extend(table::wrapped("  not possible with this target: ", &names));
    }
    lines
}

fn finding(finding: &Finding) -> Vec<String> {
    let Finding { kind, run, shape, nodes, workload, reruns, reproduced, .. } = finding;
    let title = if finding.counts() { "FOUND  " } else { "UNCONFIRMED  " };
    let plans = units::counted(finding.runs as u64, "plan");
    let head = format!("{kind} in {plans}, first after {}", duration(finding.seconds));
    let mut lines = vec![String::new()];
    lines.extend(table::wrapped(title, &head));
    lines.extend(table::wrapped("  what          ", &finding.why));
    let plan = format!("run {run}: {shape}, {nodes} nodes, {workload}");
    lines.extend(table::wrapped("  where         ", &plan));
    let again = match (*reruns, finding.status) {
        (0, _) => "not tried".to_string(),
        (_, FindingStatus::Proven) if *reproduced == 0 => {
            format!("in 0 of {reruns} repetitions; it is rare, but this run proves it")
        }
        _ => format!("in {reproduced} of {}", units::counted(*reruns as u64, "repetition")),
    };
    lines.extend(table::wrapped("  seen again    ", &again));
    let path = words::quoted(&finding.directory);
    lines.extend(page::command("  see it        ", &format!("splitbrain check {path}")));
    lines.extend(page::command("  how often     ", &format!("splitbrain replay {path} -n 20")));
    lines
}

fn duration(seconds: f64) -> String {
    units::duration(Micros((seconds * 1e6) as u64))
}
