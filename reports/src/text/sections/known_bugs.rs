//! Lists the known bugs that appeared, whatever the suite's result:
//!
//! ```text
//! Known bugs that appeared:
//!   - https://example.org/issues/7 (41 lost writes in torn-writes and walk)
//! ```

use std::collections::{BTreeMap, BTreeSet};

use splitbrain_judge::verification::{is_unverified, missing_voucher};
use splitbrain_record::{CheckName, Excuse, Finding, RunRecord, RunResult, SuiteRecord, Symptom};

use crate::text::layout::document::Document;
use crate::text::layout::words;

pub(crate) fn section(doc: &mut Document, suite: &SuiteRecord) {
    let issues: BTreeSet<&str> = suite.runs.iter().flat_map(RunRecord::known_bugs_seen).collect();
    if issues.is_empty() {
        return;
    }

    doc.paragraph("", "Known bugs that appeared:");
    doc.items("  - ", issues.into_iter().map(|issue| describe(issue, suite)));
}

/// Describes what known bugs kept the tests from doing.
pub(crate) fn prevented(suite: &SuiteRecord) -> Vec<String> {
    let with_bugs = suite.runs.iter().filter(|run| !run.known_bugs_seen().is_empty());
    let unverified = with_bugs.filter(|run| run.result == RunResult::Pass && is_unverified(run));

    let mut prevented: Vec<String> = unverified.map(|run| untested(run, suite)).collect();
    prevented.extend(suite.runs.iter().filter_map(skipped_faults));
    prevented
}

fn describe(issue: &str, suite: &SuiteRecord) -> String {
    let runs = suite.runs.iter().filter(|run| run.known_bugs_seen().contains(issue));
    let tests: Vec<String> = runs.clone().map(|run| run.name.clone()).collect();

    let mut counts: BTreeMap<&Symptom, u64> = BTreeMap::new();
    for run in runs {
        let is_own = |finding: &&Finding| {
            finding.bug.as_ref().is_some_and(|bug| bug.issue == issue)
                || (finding.excuse == Some(Excuse::KnownConsequence)
                    && run.known_bugs_seen().len() == 1)
        };
        // Every workload sees the same crashes and stalls.
        let anomalies = run
            .alongside
            .iter()
            .flat_map(|other| &other.findings)
            .filter(|finding| finding.symptom.anomaly().is_some());
        for finding in run.findings.iter().chain(anomalies).filter(is_own) {
            *counts.entry(&finding.symptom).or_default() += finding.count;
        }
    }

    let damage: Vec<String> =
        counts.into_iter().map(|(symptom, count)| damage(symptom, count)).collect();
    format!(
        "{issue} ({})",
        format!("{} in {}", words::row(&damage), words::row(&tests)).trim_start()
    )
}

fn damage(symptom: &Symptom, count: u64) -> String {
    match symptom {
        Symptom::Anomaly(kind) => words::anomalies(count, *kind),
        Symptom::Check(CheckName::NoCrash) if count == 1 => "1 crash".to_string(),
        Symptom::Check(CheckName::NoCrash) => format!("{count} crashes"),
        gate => format!("{gate} failed"),
    }
}

fn untested(run: &RunRecord, suite: &SuiteRecord) -> String {
    let what = if run.crash_images.is_some() { "some images from their" } else { "it from its" };
    let missing = missing_voucher(run, suite).map(|missing| format!(", and {missing}"));
    format!("{}: a known bug kept {what} final checks{}", run.name, missing.unwrap_or_default())
}

/// Names the faults that never began in a test that passed with a known bug.
fn skipped_faults(run: &RunRecord) -> Option<String> {
    let is_cut_short = run.result == RunResult::Pass && !run.known_bugs_seen().is_empty();
    let skipped = run.faults.iter().filter(|fault| fault.began().is_none() && !fault.optional);
    let kinds: BTreeSet<String> = skipped.map(|fault| fault.kind.to_string()).collect();

    (is_cut_short && !is_unverified(run) && !kinds.is_empty()).then(|| {
        let kinds = words::row(&Vec::from_iter(kinds));
        format!("{}: a known bug appeared, and some of its faults never began ({kinds})", run.name)
    })
}
