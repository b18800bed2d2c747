//! Picks the runs whose stories a failed suite tells, so that one cause is told once.
//!
//! For example, a store that never syncs loses writes in every test with a power failure. The simplest of
//! those tests becomes the example, and we only name the others. One entry for `known` covers them all.

use splitbrain_judge::findings::{causes, entry, group, is_silent_crash};
use splitbrain_record::{Finding, Purpose, RunRecord, RunResult};

use crate::text::layout::document::Document;

/// A run whose story we tell.
pub(crate) struct Example<'a> {
    pub run: &'a RunRecord,
    /// The names of the other runs that it stands for.
    pub others: Vec<&'a str>,
}

/// The runs that share a cause, each with its own finding. The first is the simplest.
pub(super) type Group<'a> = Vec<(&'a RunRecord, &'a Finding)>;

/// Groups the failed tests. A canary or a control that fails has no cause, because no `known` entry would help.
pub(super) fn groups<'a>(runs: &[&'a RunRecord]) -> Vec<Group<'a>> {
    let mut cases = Vec::new();
    for &run in runs.iter().filter(|run| run.purpose == Purpose::Test) {
        let failures = run.workloads().flat_map(RunRecord::failures);
        cases.extend(causes(failures).into_iter().map(|cause| (run, cause)));
    }

    let (silent, others): (Group<'a>, _) =
        cases.into_iter().partition(|(_, cause)| is_silent_crash(cause));
    let mut groups = group(others, |(_, cause)| cause);
    groups.extend(silent.into_iter().map(|crash| vec![crash]));
    groups
}

/// Picks the examples among runs that did not pass. The worst come last, so that they stay on the screen.
pub(crate) fn examples<'a>(runs: &[&'a RunRecord]) -> Vec<Example<'a>> {
    let groups = groups(runs);
    let is_example = |run: &RunRecord| groups.iter().any(|group| group[0].0.name == run.name);

    // A run with several causes is named under each of their stories.
    let mut examples: Vec<Example<'a>> = Vec::new();
    for group in &groups {
        let run = group[0].0;
        let index =
            examples.iter().position(|example| example.run.name == run.name).unwrap_or_else(|| {
                examples.push(Example { run, others: Vec::new() });
                examples.len() - 1
            });
        for (other, _) in group.iter().filter(|(other, _)| !is_example(other)) {
            if !examples[index].others.contains(&other.name.as_str()) {
                examples[index].others.push(&other.name);
            }
        }
    }

    let is_grouped =
        |run: &RunRecord| groups.iter().flatten().any(|(other, _)| other.name == run.name);
    for run in runs.iter().filter(|run| !is_grouped(run)) {
        match examples.iter_mut().find(|example| are_undecided_alike(example.run, run)) {
            Some(example) => example.others.push(&run.name),
            None => examples.push(Example { run, others: Vec::new() }),
        }
    }

    examples.sort_by_key(|example| example.run.result);
    examples
}

fn are_undecided_alike(first: &RunRecord, second: &RunRecord) -> bool {
    let cause = |run: &RunRecord| run.checks.iter().filter_map(|check| check.outcome.cause()).min();
    [first.result, second.result] == [RunResult::Undecided; 2] && cause(first) == cause(second)
}

/// Returns the entries for `known` that would cover the failures in these runs.
pub(crate) fn entries(runs: &[&RunRecord]) -> Vec<String> {
    let entry = |group: &Group<'_>| {
        let findings: Vec<&Finding> = group.iter().map(|(_, finding)| *finding).collect();
        Some(entry(&findings, &group[0].0.name)?.to_string())
    };
    groups(runs).iter().filter_map(entry).collect()
}

/// Adds entries for `known`, ready to be pasted.
pub(crate) fn known_entries(doc: &mut Document, entries: impl IntoIterator<Item = String>) {
    let entries: Vec<String> = entries.into_iter().map(|entry| format!("  - {entry}")).collect();
    if entries.is_empty() {
        return;
    }

    doc.paragraph("", "To tolerate this until it is fixed, add to your suite:");
    doc.code("yaml", ["known:".to_string()].into_iter().chain(entries).collect());
}

/// Says that a failure matches one of the target's `bugs`.
pub(crate) fn resemblance(issue: &str) -> String {
    format!("This looks like a bug that the target lists: {issue}. `--accept-bugs` tolerates it.")
}
