//! The CAUSES section, which ends a suite that failed for several reasons. The worst cause comes first:
//!
//! ```text
//! 1. lost write, in power-failure and torn-writes
//!    Faults before it: power failure.
//!    c3 added 17 to s; at the end c9 listed s, without 17.
//!    Fixed? splitbrain replay runs/latest/power-failure --prove
//! ```

use std::collections::BTreeSet;

use splitbrain_judge::findings::{Severity, causes};
use splitbrain_record::{CheckName, FaultName, Finding, RunRecord, SuiteRecord, Symptom};

use super::causes::{Group, groups};
use crate::text::layout::document::Document;
use crate::text::layout::{table, words};

const INDENT: &str = "     ";

/// The maximum length of a line of proof, in characters.
const PROOF_MAX: usize = 300;

/// Adds a row for each cause. A single cause has its story, and needs no row.
pub(crate) fn section(doc: &mut Document, suite: &SuiteRecord, runs: &[&RunRecord]) {
    let mut groups = groups(runs);
    if groups.len() < 2 {
        return;
    }
    groups.sort_by_key(|group| Severity::for_finding(group[0].1));

    doc.heading("CAUSES", &format!("the tests failed for {} reasons, worst first", groups.len()));
    for (number, group) in (1..).zip(&groups) {
        row(doc, suite, number, group);
    }
}

fn row(doc: &mut Document, suite: &SuiteRecord, number: usize, group: &Group<'_>) {
    // A proof needs clean runs, so the best example has no other cause.
    let cause_count = |run: &RunRecord| causes(run.workloads().flat_map(RunRecord::failures)).len();
    let Some(&(run, cause)) = group.iter().min_by_key(|(run, _)| cause_count(run)) else { return };

    let mut tests: Vec<String> = group.iter().map(|(run, _)| run.name.clone()).collect();
    tests.dedup();
    doc.item(&format!("  {number}. "), &format!("{}, in {}", title(cause), words::row(&tests)));

    doc.items(INDENT, faults_before(run, cause));
    doc.items(INDENT, proof(run, cause).iter().map(|line| table::shortened(line, PROOF_MAX)));
    doc.items(INDENT, cause.rests_on.as_deref().map(doubt));

    let command = format!("splitbrain replay {} --prove", words::directory(suite, run));
    doc.command(&format!("{INDENT}Fixed? "), &command);
}

fn title(cause: &Finding) -> String {
    match &cause.symptom {
        _ if cause.is_lost_delete => "an acknowledged delete was lost (resurrected)".to_string(),
        Symptom::Anomaly(kind) => format!("{} ({kind})", kind.meaning()),
        Symptom::Check(CheckName::NoCrash) => "a node crashed".to_string(),
        gate => format!("{gate} failed"),
    }
}

/// Names the kinds of the test's own faults that had begun when a cause was proven.
fn faults_before(run: &RunRecord, cause: &Finding) -> Option<String> {
    let kinds = run.faults.iter().map(|fault| fault.kind);
    let earlier = kinds.filter(|kind| cause.faults.contains(&FaultName::Kind(*kind)));
    let nouns: BTreeSet<String> = earlier.map(|kind| kind.noun().to_string()).collect();

    let is_after_faults = !cause.is_baseline && !nouns.is_empty();
    is_after_faults.then(|| format!("Faults before it: {}.", words::row(&Vec::from_iter(nouns))))
}

/// Returns what we observed: an anomaly's first example, a crash's own words, or a gate's finding.
fn proof(run: &RunRecord, cause: &Finding) -> Vec<String> {
    let owner = run.workloads().find(|own| own.findings.iter().any(|it| std::ptr::eq(it, cause)));
    let mut anomalies =
        owner.into_iter().flat_map(|own| &own.judgements).flat_map(|it| &it.anomalies);
    if let Some(example) = anomalies.find(|it| Some(it.kind) == cause.symptom.anomaly()) {
        return vec![example.explanation.join(" ")];
    }

    let mut lines = vec![cause.what.clone()];
    let is_quoted =
        matches!(cause.symptom, Symptom::Check(CheckName::NoCrash | CheckName::Command(_)));
    let words = cause.message.iter().filter(|words| is_quoted && !cause.what.contains(*words));
    lines.extend(words.map(|words| format!("It logged: {words}")));
    lines.extend(cause.frames.first().map(|frame| format!("at {frame}")));
    lines
}

/// Says that a finding is only as good as the classification of an `error`.
pub(super) fn doubt(error: &str) -> String {
    format!(
        "This rests on the error \"{error}\", which the target's `fails` or its driver took for a definite \
         failure. If such a request can still take effect, they are at fault, and not the store."
    )
}
