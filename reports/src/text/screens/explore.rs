//! The output for `splitbrain explore`: a progress line for each run, and the final report.
//!
//! A search builds each plan from *parts*, such as a fault, a victim and a workload. The report
//! says which parts were tested, and why others weren't. For example, `kill 12 (1 failed)` means
//! that 12 plans with a kill reached a result, and one of them failed.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_history::Micros;
use splitbrain_record::{Dimension, ImageCoverage, Obstacle, RunResult, Waiver, units};

use super::finding::{self, Finding};
use crate::text::Style;
use crate::text::failure::causes;
use crate::text::layout::document::Document;
use crate::text::layout::words;
use crate::text::sections::{verdict, warnings};

/// One finished run in the search.
#[derive(Clone, Copy, Debug)]
pub struct ExploreStep<'a> {
    /// The run's directory name.
    pub name: &'a str,
    /// The run's plan, in one sentence.
    pub plan: &'a str,
    /// The run's result.
    pub result: RunResult,
    /// Whether the run showed known bugs, and nothing else.
    pub is_known: bool,
    /// Whether the run carried out its whole plan.
    pub is_complete: bool,
    /// The reason for the result.
    pub why: &'a str,
    /// The time since the search started.
    pub seconds: f64,
}

/// Renders a progress line, followed by the reason if the run did not pass.
pub fn explore_step(step: &ExploreStep<'_>, style: &Style) -> String {
    let result = match step.result {
        _ if step.is_known => "KNOWN",
        RunResult::Pass if !step.is_complete => "INCOMPLETE",
        result => words::result(result),
    };
    let head = format!("[{:>7}]  {}  {}  ", duration(step.seconds), step.name, result);
    let mut doc = Document::default();
    doc.item(&head, step.plan);
    if step.result != RunResult::Pass || step.is_known || !step.is_complete {
        doc.items("           ", step.why.lines());
    }
    doc.text(style).trim_end().to_string()
}

/// A search's result. Saved as JSON in `findings.json`.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct ExploreReport {
    /// The JSON format version.
    pub version: u32,
    /// The search's seed.
    pub seed: String,
    /// This part's number and the total number of parts, if the search was split.
    pub part: Option<(u64, u64)>,
    /// The number of plans that were run.
    pub runs: usize,
    /// How many plans neither passed nor failed.
    pub undecided: usize,
    /// How many plans passed without being carried out in full.
    pub incomplete: usize,
    /// How many additional runs were cut short when the search ended.
    pub cut_short: usize,
    /// How long the search ran, including earlier sessions.
    pub seconds: f64,
    /// What the search could try.
    #[serde(flatten)]
    pub offer: Offer,
    /// What the search did try, by part name.
    pub coverage: BTreeMap<String, PartCoverage>,
    /// The search's crash images, if it recorded any.
    pub crash_images: Option<ImageCoverage>,
    /// The number of plans that ran each workload.
    pub workloads: BTreeMap<String, usize>,
    /// The number of plans in which each kind of fault took effect.
    pub faults: BTreeMap<splitbrain_record::FaultKind, usize>,
    /// One finding for each cause, most severe first.
    pub findings: Vec<Finding>,
    /// The number of plans that showed each known bug.
    pub known: BTreeMap<String, usize>,
    /// What we saw in the plans that measure failover, such as a leader that no other node
    /// replaced.
    pub remarks: Vec<String>,
    /// The assertions, by message, that should hold at least once but never held in any run.
    pub never_held: Vec<String>,
    /// The first few runs that were undecided or did not start.
    pub undecided_runs: Vec<KeptRun>,
    /// The command that started the search; `None` for merged parts.
    pub command: Option<String>,
    /// The search's directory.
    pub directory: String,
    /// The exit code and its reason.
    pub exit: (u8, String),
}

/// What a search can and cannot try on its target.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Offer {
    /// Each guarantee's name, and the target with its settings for that guarantee.
    pub guarantees: Vec<(String, String)>,
    /// A sentence about the failover, once we have measured it.
    pub failover: Option<String>,
    /// The standard tests that the search must run, as far as they are planned. Empty with `--focus`.
    pub standard_tests: Vec<String>,
    /// The parts that plans are built from, ordered by dimension.
    pub parts: Vec<OfferedPart>,
    /// The obstacles that the user accepts.
    pub waived: Vec<Waiver>,
}

/// One option for a choice that plans make.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OfferedPart {
    /// The choice that this option belongs to.
    pub dimension: Dimension,
    /// The option, such as `power-failure`.
    pub name: String,
    /// Whether the option is a guarantee, or a cluster size that a guarantee names.
    pub is_guaranteed: bool,
    /// Why no plan can use this option, if that is the case.
    pub obstacle: Option<Obstacle>,
}

/// Counts the plans that included a given part.
#[derive(Clone, Copy, Debug, Default, Serialize, JsonSchema)]
pub struct PartCoverage {
    /// How many plans included the part.
    pub plans: usize,
    /// How many plans passed, with every fault injected.
    pub passed: usize,
    /// How many plans failed.
    pub failed: usize,
}

impl PartCoverage {
    /// Returns whether any plan with this part passed or failed.
    pub fn is_covered(self) -> bool {
        self.passed + self.failed > 0
    }
}

/// A run whose files are kept.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct KeptRun {
    /// The run's directory name.
    pub name: String,
    /// The reason for the run's result.
    pub why: String,
}

/// Renders the full report, with the coverage.
pub fn explore(report: &ExploreReport, style: &Style) -> String {
    let mut doc = Document::default();
    head(&mut doc, report);
    coverage(&mut doc, report);
    not_tried(&mut doc, report);
    undecided(&mut doc, report);
    for found in &report.findings {
        finding::section(&mut doc, found);
    }
    doc.text(style) + &explore_brief(report, style)
}

/// Renders the screen that a search prints when it ends.
pub fn explore_brief(report: &ExploreReport, style: &Style) -> String {
    let mut doc = Document::default();
    effort(&mut doc, report);
    doc.items("Images:    ", report.crash_images.as_ref().map(crash_images));
    doc.items("Warning: ", warnings(report));
    for (issue, plans) in &report.known {
        doc.paragraph("KNOWN  ", &format!("{issue} in {}", units::counted(*plans as u64, "plan")));
    }

    // The most severe finding comes last, so that it stays on the screen.
    doc.gap();
    for found in report.findings.iter().rev() {
        finding::headline(&mut doc, found);
        doc.items("  ", found.resembles.as_deref().map(causes::resemblance));
    }
    causes::known_entries(&mut doc, report.findings.iter().filter_map(|found| found.entry.clone()));

    doc.gap();
    doc.command("Details:  ", &format!("{}/report.txt", words::quoted(&report.directory)));
    if let Some(command) = &report.command {
        doc.command(
            "Continue: ",
            &format!("{command} --resume {}", words::quoted(&report.directory)),
        );
    }
    verdict::last_line(&mut doc, report.exit.0, &report.exit.1);
    format!("\n{}", doc.text(style))
}

fn effort(doc: &mut Document, report: &ExploreReport) {
    let effort = format!("{} (seed {})", duration(report.seconds), report.seed);
    if report.runs == 0 {
        return doc.item("", &format!("Searched for {effort}."));
    }

    let plans = units::counted(report.runs as u64, "plan");
    let mut text =
        format!("Tried {plans} in {effort}. A plan is one test with a sequence of faults.");
    let inconclusive = report.undecided + report.incomplete;
    if inconclusive > 0 {
        text.push_str(&format!(" {inconclusive} of them did not test enough to count."));
    }

    doc.item("", &text);
    doc.items("Faults:    ", tested_faults(report));
    doc.items("Injected:  ", other_faults(report));
    let workloads: Vec<&str> = report.workloads.keys().map(String::as_str).collect();
    doc.item("Workloads: ", &workloads.join(", "));
}

/// Lists the faults that have been tested: `3 of 16 tested (kill, pause, partition)`.
fn tested_faults(report: &ExploreReport) -> Option<String> {
    let mut possible: Vec<_> = report.offer.parts.iter().collect();
    possible.retain(|part| part.dimension == Dimension::Fault && part.obstacle.is_none());
    if possible.is_empty() {
        return None;
    }

    let names = possible.iter().map(|part| part.name.as_str());
    let tested: Vec<_> = names.filter(|name| report.coverage[*name].is_covered()).collect();
    let mut text = format!("{} of {} tested", tested.len(), possible.len());
    if !tested.is_empty() {
        text += &format!(" ({})", tested.join(", "));
    }
    Some(text)
}

/// Lists the faults that took effect, if no plan has tested a fault by itself. That happens if the
/// search ended while it measured the failover, or if it ran only fixed schedules.
fn other_faults(report: &ExploreReport) -> Option<String> {
    let mut faults = report.offer.parts.iter().filter(|part| part.dimension == Dimension::Fault);
    if report.faults.is_empty() || faults.any(|part| report.coverage[&part.name].is_covered()) {
        return None;
    }

    let counts: Vec<_> = report
        .faults
        .iter()
        .map(|(kind, plans)| {
            format!("{} in {}", kind.noun(), units::counted(*plans as u64, "plan"))
        })
        .collect();
    Some(format!("{}, as part of a fixed schedule", counts.join(", ")))
}

fn crash_images(images: &ImageCoverage) -> String {
    if images.images == 0 {
        return "none".to_string();
    }

    let mut text = format!(
        "{} tested, from {}",
        images,
        units::counted(images.recordings as u64, "recording")
    );
    match images.recoveries {
        0 => {}
        1 => text += " and 1 recovery",
        recoveries => text += &format!(" and {recoveries} recoveries"),
    }
    if images.failed > 0 {
        text += &format!("; {} failed", units::count(images.failed));
    }

    if !images.crashes.is_empty() {
        let crashes: Vec<String> =
            images.crashes.iter().map(|crash| format!("a {crash}")).collect();
        text += &format!(
            ". An image is the data that a crash would leave on disk. We tried {}.",
            words::row(&crashes)
        );
    }
    if images.lone_starts > 0 {
        let starts = units::counted(images.lone_starts, "image");
        text += &format!(" On {starts}, we only checked that the crashed node starts.");
    }
    text
}

fn warnings(report: &ExploreReport) -> Vec<String> {
    let mut all: Vec<_> = report.remarks.iter().map(|remark| format!("{remark}.")).collect();
    all.extend(warnings::never_held(&report.never_held));
    let parts = || report.offer.parts.iter();

    let has_untried =
        parts().any(|part| part.obstacle.is_none() && report.coverage[&part.name].plans == 0);
    let has_only_images = report.runs == 0 && report.crash_images.is_some();
    if has_untried && !has_only_images && report.findings.is_empty() {
        all.push(
            "some kinds of plan were not tried yet. Continue the search, or raise --budget."
                .to_string(),
        );
    }
    for part in parts() {
        if let Some(Obstacle::NotApplicable(why)) = &part.obstacle {
            all.push(format!(
                "the {} `{}` was not tested, because {why}.",
                part.dimension, part.name
            ));
        }
    }
    let gaps = report.crash_images.iter().flat_map(|images| &images.gaps);
    all.extend(gaps.filter(|_| report.findings.is_empty()).map(|gap| format!("{gap}.")));

    let is_open = |part: &&OfferedPart| {
        let coverage = report.coverage[&part.name];
        part.dimension == Dimension::Fault && coverage.plans > 0 && !coverage.is_covered()
    };
    let open: Vec<_> = parts().filter(is_open).map(|part| format!("`{}`", part.name)).collect();
    if !open.is_empty() && report.findings.is_empty() {
        all.push(format!(
            "no plan with {} has been conclusive yet. If that persists because the fault cannot affect \
             this store, list it under `skip` in the target's `explore.guarantees`.",
            words::row(&open)
        ));
    }

    let unwaived = parts()
        .filter_map(|part| part.obstacle.as_ref())
        .find(|obstacle| obstacle.objection(&report.offer.waived).is_some());
    match unwaived {
        Some(Obstacle::Machine(why)) => all.push(format!(
            "this machine cannot test some faults: {}. To test them, {}. To go without them, use `--waive machine`.", why.message, why.help
        )),
        Some(Obstacle::Failover(_)) => {
            all.extend(report.offer.failover.clone());
            all.push(
                "plans that need a failover were not tried. Check that the other nodes have joined the \
                 cluster and can vote. If the store is meant to work like this, add `failover: operator` or \
                 `failover: none` to its target."
                    .to_string(),
            );
        }
        _ => {}
    }
    all
}

fn head(doc: &mut Document, report: &ExploreReport) {
    let ExploreReport { undecided, incomplete, cut_short, seed, .. } = report;
    let plans = units::counted(report.runs as u64, "plan");
    let mut effort = format!(
        "{plans} in {} ({undecided} undecided, {incomplete} incomplete)",
        duration(report.seconds)
    );
    if *cut_short > 0 {
        effort += &format!(", {cut_short} more cut short");
    }
    effort += &format!(", seed {seed}");
    if let Some((number, of)) = report.part {
        effort += &format!(", part {number}/{of}");
    }

    doc.heading("EXPLORE", &effort);
    for (name, target) in &report.offer.guarantees {
        let has_several = report.offer.guarantees.len() > 1;
        let label = if has_several { format!("  {name}: ") } else { "  ".to_string() };
        doc.item(&label, target);
    }
    doc.items("  ", &report.offer.failover);
}

/// The choices that the report lists, with their labels. The others, such as the cluster's state before the
/// fault, have no names that a user would know. They are in `findings.json`.
const LISTED: [(Dimension, &str); 5] = [
    (Dimension::Fault, "faults"),
    (Dimension::Victim, "nodes hit"),
    (Dimension::Workload, "workloads"),
    (Dimension::Size, "clusters"),
    (Dimension::Guarantee, "guarantees"),
];

fn coverage(doc: &mut Document, report: &ExploreReport) {
    let mut fields = Vec::new();
    for (dimension, label) in LISTED {
        let parts = report.offer.parts.iter().filter(|part| part.dimension == dimension);
        let tried: Vec<String> = parts.filter_map(|part| plans_with(report, part)).collect();
        let is_only_guarantee =
            dimension == Dimension::Guarantee && report.offer.guarantees.len() == 1;
        if !tried.is_empty() && !is_only_guarantee {
            fields.push((label, tried.join(", ")));
        }
    }
    if !fields.is_empty() {
        doc.heading("COVERAGE", "the number of plans that passed or failed");
        doc.fields(fields);
    }
}

/// Counts the decided plans that included a part: `kill 12 (1 failed)`. Returns `None` if there are
/// none.
fn plans_with(report: &ExploreReport, part: &OfferedPart) -> Option<String> {
    match report.coverage[&part.name] {
        PartCoverage { passed: 0, failed: 0, .. } => None,
        PartCoverage { passed, failed: 0, .. } => Some(format!("{} {passed}", part.name)),
        PartCoverage { passed, failed, .. } => {
            Some(format!("{} {} ({failed} failed)", part.name, passed + failed))
        }
    }
}

fn not_tried(doc: &mut Document, report: &ExploreReport) {
    let mut by_reason: BTreeMap<String, Vec<&OfferedPart>> = BTreeMap::new();
    for part in &report.offer.parts {
        // An obstacle that prevents a pass is always worth showing.
        let prevents_pass =
            part.obstacle.as_ref().and_then(|obstacle| obstacle.objection(&[])).is_some();
        if !prevents_pass && LISTED.iter().all(|(dimension, _)| *dimension != part.dimension) {
            continue;
        }

        let reason = match (&part.obstacle, report.coverage[&part.name]) {
            (Some(Obstacle::Machine(why)), _) => {
                format!("not possible on this machine: {}", why.message)
            }
            (Some(obstacle), _) => obstacle.why().to_string(),
            (None, PartCoverage { plans: 0, .. }) => "the search ended first".to_string(),
            (None, PartCoverage { passed: 0, failed: 0, .. }) => {
                "no plan was conclusive".to_string()
            }
            (None, _) => continue,
        };
        by_reason.entry(reason).or_default().push(part);
    }

    if !by_reason.is_empty() {
        doc.heading("NOT TRIED", "");
    }
    for (reason, parts) in by_reason {
        doc.item("  - ", &format!("{reason}:"));
        for alike in parts.chunk_by(|part, next| part.dimension == next.dimension) {
            let listed = LISTED.iter().find(|(dimension, _)| *dimension == alike[0].dimension);
            let label = listed.map_or("plans", |(_, label)| label);
            let names: Vec<_> = alike.iter().map(|part| part.name.as_str()).collect();
            doc.item(&format!("    {label:12}"), &names.join(", "));
        }
    }
}

fn undecided(doc: &mut Document, report: &ExploreReport) {
    if !report.undecided_runs.is_empty() {
        doc.heading("UNDECIDED", "these runs are kept");
    }
    for run in &report.undecided_runs {
        let why = run.why.lines().next().unwrap_or_default();
        doc.item(&format!("  {}  ", run.name), why);
    }
}

fn duration(seconds: f64) -> String {
    units::duration(Micros((seconds * 1e6) as u64))
}
