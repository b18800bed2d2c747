//! Groups a suite's failed tests by their findings, so that one cause is told once.
//!
//! For example, a store that never syncs loses writes in every test with a power failure. The simplest of
//! those tests becomes the example, and we only name the others. One entry for `known` covers them all.

use splitbrain_judge::known::Finding;
use splitbrain_record::{Purpose, RunRecord, RunResult};

use crate::text::LoadDetail;
use crate::text::layout::document::Document;

/// A run whose story we tell.
pub(crate) struct Example<'a> {
    pub run: &'a RunRecord,
    /// The findings that no simpler run has.
    findings: Vec<Finding>,
    /// The names of the other runs that it stands for.
    pub others: Vec<&'a str>,
}

impl<'a> Example<'a> {
    fn stands_for(&self, run: &RunRecord, findings: &[Finding]) -> bool {
        if run.result == RunResult::Undecided {
            let cause =
                |run: &RunRecord| run.checks.iter().filter_map(|check| check.outcome.cause()).min();
            return self.run.result == run.result && cause(self.run) == cause(run);
        }
        findings.first().is_some_and(|main| self.findings.iter().any(|own| own.covers(main)))
    }
}

/// Picks the examples among runs that did not pass. The worst come last, so that they stay on the screen.
pub(crate) fn examples<'a>(runs: &[&'a RunRecord], detail: LoadDetail<'_>) -> Vec<Example<'a>> {
    let mut runs: Vec<_> = runs.iter().map(|run| (*run, findings(run, detail))).collect();
    runs.sort_by_key(|(_, findings)| findings.first().map(Finding::complexity));

    let mut examples: Vec<Example<'a>> = Vec::new();
    for (run, findings) in runs {
        let new = without_familiar(&findings, &mut examples);
        match examples.iter_mut().find(|example| example.stands_for(run, &findings)) {
            Some(example) if new.is_empty() => example.others.push(&run.name),
            _ => examples.push(Example { run, findings: new, others: Vec::new() }),
        }
    }

    examples.sort_by_key(|example| example.run.result);
    examples
}

/// Returns the findings that no example covers. The others widen the example's entry.
fn without_familiar(findings: &[Finding], examples: &mut [Example<'_>]) -> Vec<Finding> {
    let mut new = Vec::new();
    for finding in findings {
        let mut earlier = examples.iter_mut().flat_map(|example| &mut example.findings);
        match earlier.find(|earlier| earlier.covers(finding)) {
            Some(earlier) => earlier.absorb(finding),
            None => new.push(finding.clone()),
        }
    }
    new
}

/// Returns a failed test's findings. A canary or a control that fails has none, because no `known` entry would
/// help.
fn findings(run: &RunRecord, detail: LoadDetail<'_>) -> Vec<Finding> {
    if run.result != RunResult::Fail || run.purpose != Purpose::Test {
        return Vec::new();
    }
    detail(run)
        .map(|detail| Finding::all_in(run, &detail.history, &detail.events))
        .unwrap_or_default()
}

/// Adds the entries for `known` that would cover all examples.
pub(crate) fn known_entries(doc: &mut Document, examples: &[Example<'_>]) {
    let findings = examples.iter().flat_map(|example| &example.findings);
    let entries: Vec<String> = findings.map(|finding| format!("  - {}", finding.entry)).collect();
    if entries.is_empty() {
        return;
    }

    doc.paragraph("", "To tolerate this until it is fixed, add to your suite:");
    doc.code("yaml", ["known:".to_string()].into_iter().chain(entries).collect());
}
