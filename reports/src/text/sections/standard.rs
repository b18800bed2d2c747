//! Says what the standard suite saw of the store, and what it did not test. For example:
//!
//! ```text
//! Workloads: register and set.
//! The nodes use the network and their disks. A failover after a partition takes 1.2 s.
//! Not tested:
//!   - clock-skew: not applicable, because no node read its wall clock
//! ```
//!
//! The screen only names what a pass can do without, and leaves the reasons to the report.

use std::collections::BTreeSet;

use splitbrain_history::Kind;
use splitbrain_judge::HIDDEN_EXIT;
use splitbrain_record::{
    Obstacle, Resources, RunResult, StandardScope, SuiteRecord, Untested, Use, units,
};

use crate::text::failure::symptoms::Medium;
use crate::text::layout::document::Document;
use crate::text::layout::words;

/// Adds a paragraph for each guarantee of the standard suite, and what no guarantee's tests covered.
/// `prevented` says what known bugs prevented.
pub(crate) fn scope(
    doc: &mut Document,
    suite: &SuiteRecord,
    prevented: Vec<String>,
    medium: Medium,
) {
    let mut others = prevented;
    if suite.runs.iter().any(|run| run.has_hidden_exit) {
        others.push(format!("crashes of child processes: {HIDDEN_EXIT}"));
    }

    let over_budget = &suite.plan.over_budget;
    if let [only] = &suite.plan.standard[..] {
        paragraph(doc, only);
        if only.stopped_by.is_none() {
            let (detailed, summary) = divide(&only.untested, medium);
            not_tested(doc, &[over_budget.clone(), detailed].concat(), others, summary);
        }
        return;
    }

    for scope in &suite.plan.standard {
        paragraph(doc, scope);
        if scope.stopped_by.is_none() {
            let (detailed, summary) = divide(&scope.untested, medium);
            not_tested(doc, &detailed, Vec::new(), summary);
        }
    }
    if !over_budget.is_empty() || !others.is_empty() {
        doc.gap();
        not_tested(doc, over_budget, others, None);
    }
}

/// Returns the gaps whose reasons `medium` gives, and a phrase that names the others.
fn divide(all: &[Untested], medium: Medium) -> (Vec<Untested>, Option<String>) {
    let needs_reason =
        |test: &Untested| medium != Medium::Screen || test.obstacle.objection(&[]).is_some();
    let (detailed, brief): (Vec<_>, Vec<_>) = all.iter().cloned().partition(needs_reason);

    let kinds = Kind::names();
    let (workloads, tests): (Vec<_>, Vec<_>) =
        brief.iter().partition(|test| kinds.contains(&test.name));
    let mut names: Vec<String> = tests.into_iter().map(name).collect();
    names.dedup();
    if !workloads.is_empty() {
        names.push(units::counted(workloads.len() as u64, "more workload"));
    }

    let summary = format!("{} (the report says why)", words::row(&names));
    (detailed, (!names.is_empty()).then_some(summary))
}

fn not_tested(
    doc: &mut Document,
    tests: &[Untested],
    others: Vec<String>,
    summary: Option<String>,
) {
    if tests.is_empty() && others.is_empty() {
        return doc.items("", summary.map(|summary| format!("Not tested: {summary}.")));
    }

    doc.item("", "Not tested:");
    doc.items("  - ", others);
    untested(doc, tests);
    doc.items("  - ", summary);
}

fn paragraph(doc: &mut Document, scope: &StandardScope) {
    doc.gap();
    doc.items("", scope.guarantee.iter().map(|name| format!("Guarantee {name}:")));
    if let Some(result) = scope.stopped_by {
        return doc.item("", why_stopped(result));
    }

    let mut sentences = vec![format!("Workloads: {}.", words::row(&scope.workloads))];
    sentences.extend(resources_in_use(scope.resources));
    sentences.extend(scope.failover.clone());
    doc.item("", &sentences.join(" "));
}

fn why_stopped(baseline: RunResult) -> &'static str {
    if baseline == RunResult::Fail {
        "This failure needs no fault, so the other standard tests did not run."
    } else {
        "The other standard tests did not run, because the test without faults must pass first."
    }
}

fn resources_in_use(resources: Resources) -> Option<String> {
    let links = match resources.connections {
        Use::Unused => "UDP",
        Use::Unknown | Use::Used => "the network",
    };
    let all = [
        (resources.peer_links, links),
        (resources.disks, "their disks"),
        (resources.wall_clock, "their wall clocks"),
    ];

    let used = all.into_iter().filter(|(usage, _)| *usage == Use::Used);
    let names: Vec<String> = used.map(|(_, name)| name.to_string()).collect();
    (!names.is_empty()).then(|| format!("The nodes use {}.", words::row(&names)))
}

/// Lists what was left out, with one item for each reason.
fn untested(doc: &mut Document, all: &[Untested]) {
    let mut listed = Vec::new();
    for Untested { obstacle, .. } in all {
        if listed.contains(&obstacle) {
            continue;
        }
        listed.push(obstacle);

        let alike = all.iter().filter(|other| other.obstacle == *obstacle);
        let names: Vec<String> = alike.map(name).collect();
        let reason = match obstacle {
            Obstacle::Machine(why) => format!("not possible on this machine: {}", why.message),
            Obstacle::NotApplicable(why) => format!("not applicable, because {why}"),
            Obstacle::Failover(why) | Obstacle::Target(why) => why.clone(),
        };
        doc.item("  - ", &format!("{}: {reason}", names.join(", ")));
    }
    doc.code("text", remedies(all));
}

/// Says how to get what this machine lacks, with each remedy once.
fn remedies(all: &[Untested]) -> Vec<String> {
    let mut helps = BTreeSet::new();
    for untested in all {
        if let Obstacle::Machine(missing) = &untested.obstacle {
            helps.insert(&missing.help);
        }
    }
    helps.into_iter().map(|help| format!("  = help: {help}")).collect()
}

/// Warns, before the first test, that this machine rules out a pass. Returns `None` if it doesn't.
pub fn machine_warning(untestable: &[Untested]) -> Option<String> {
    let is_machine = |test: &&Untested| matches!(test.obstacle, Obstacle::Machine(_));
    let impossible: Vec<Untested> = untestable.iter().filter(is_machine).cloned().collect();
    if impossible.is_empty() {
        return None;
    }

    let mut doc = Document::default();
    doc.item(
        "warning: ",
        "this machine cannot run every test. Splitbrain can still find a failure, but it will not \
         report a pass while a test that applies to your store is missing.",
    );
    untested(&mut doc, &impossible);
    doc.item("  = help: ", "or accept the missing tests with `--waive machine`");
    Some(doc.lines().join("\n"))
}

fn name(untested: &Untested) -> String {
    if untested.is_partial { format!("part of {}", untested.name) } else { untested.name.clone() }
}
