//! The sections CHECKERS, GATES and EVIDENCE: each rule and its result.

use std::cmp::Ordering;

use splitbrain_workloads::verdict::{AnomalyKind, Judgement};

use super::{table, words};
use crate::record::{GateOutcome, GateRecord, RunRecord, RunResult, Sufficiency};
use crate::units;

/// Renders the verdict and summary of each checker, and with `counts` also its counters.
pub(super) fn checkers(judgements: &[Judgement], counts: bool) -> Vec<String> {
    if judgements.is_empty() {
        return Vec::new();
    }
    let widest = judgements.iter().map(|judgement| judgement.checker.len()).max().unwrap_or(0);
    let mut lines = vec![String::new(), "CHECKERS".to_string()];
    for judgement in judgements {
        let verdict = judgement.verdict.to_string();
        let first = format!("  {:widest$}  {verdict:7}  ", judgement.checker);
        let found = words::all(&judgement.found);
        // Do not print the counts twice if the summary consists of them.
        let is_list = !found.is_empty() && judgement.summary == by_name(judgement);
        lines.extend(table::wrapped(&first, if is_list { &found } else { &judgement.summary }));
        let indent = " ".repeat(first.len());
        // Leave out counters that are zero.
        let counted = judgement.counts.iter().filter(|(_, number)| counts && **number > 0);
        let counted: Vec<_> =
            counted.map(|(name, number)| format!("{name} {}", units::count(*number))).collect();
        if !counted.is_empty() {
            lines.extend(table::wrapped(&indent, &format!("counted: {}", counted.join(", "))));
        }
        if !found.is_empty() && !is_list {
            lines.extend(table::wrapped(&indent, &format!("found: {found}")));
        }
    }
    let lost_by = |checker: &str| {
        let of = judgements.iter().find(|judgement| judgement.checker == checker)?;
        Some(of.found.get(&AnomalyKind::LostWrite).copied().unwrap_or(0))
    };
    if let (Some(all), Some(acknowledged)) = (lost_by("linearizable"), lost_by("lost-write")) {
        let text = match all.cmp(&acknowledged) {
            Ordering::Greater => {
                "linearizable also counts lost writes that no node acknowledged but a client had read; \
                 lost-write counts only acknowledged writes"
            }
            Ordering::Less if all > 0 => {
                "linearizable counts each violation once: what shows as a stale read or a \
                 resurrected element is not among its lost writes"
            }
            _ => "",
        };
        if !text.is_empty() {
            lines.extend(table::wrapped("  ", text));
        }
    }
    lines
}

/// Formats the anomalies as a checker's default summary does: `2 stale-read, 1 phantom`.
fn by_name(judgement: &Judgement) -> String {
    let found = judgement.found.iter().map(|(kind, number)| format!("{number} {kind}"));
    found.collect::<Vec<_>>().join(", ")
}

/// Renders only the gates and evidence that kept the run from passing.
pub(super) fn not_held(run: &RunRecord) -> Vec<String> {
    let mut lines = table_of(run, run.gates.iter().filter(|gate| gate.is_missed()));
    lines.extend(output_of_checks(run));
    let missing = run.evidence.iter().filter(|question| question.is_missed());
    let rows: Vec<Vec<String>> = missing
        .map(|missed| [&missed.name, &missed.rule, &missed.observed].map(Clone::clone).to_vec())
        .collect();
    if !rows.is_empty() {
        lines.extend([String::new(), "EVIDENCE  not enough to pass".to_string()]);
        lines.extend(table::folded(&["evidence", "required", "found"], &rows));
    }
    lines
}

/// Every gate with its rule and what was observed.
pub(super) fn gates(run: &RunRecord) -> Vec<String> {
    [table_of(run, run.gates.iter()), output_of_checks(run)].concat()
}

/// Quotes the output of the user's checks that did not hold.
fn output_of_checks(run: &RunRecord) -> Vec<String> {
    let mut lines = Vec::new();
    for check in run.missed_checks().filter(|check| !check.output.is_empty()) {
        let name = &check.name;
        let heading =
            format!("CHECK {name}  the end of its output; all of it is in check-{name}.log");
        lines.extend([String::new(), heading]);
        lines.extend(check.output.iter().map(|line| format!("  | {line}")));
    }
    lines
}

fn table_of<'r>(run: &RunRecord, gates: impl Iterator<Item = &'r GateRecord>) -> Vec<String> {
    let rows: Vec<Vec<String>> = gates
        .map(|gate| {
            let outcome = match gate.outcome {
                GateOutcome::Held => "held",
                // The run passed, so the suite expected this gate to break.
                GateOutcome::Broken if run.result == RunResult::Pass => "broken, as predicted",
                GateOutcome::Broken => "BROKEN",
                GateOutcome::NotMeasured if gate.is_implicit => "not measured",
                GateOutcome::NotMeasured => "NOT MEASURED",
            };
            vec![gate.name.clone(), outcome.to_string(), gate.rule.clone(), gate.observed.clone()]
        })
        .collect();
    if rows.is_empty() {
        return Vec::new();
    }
    let mut lines = vec![String::new(), "GATES".to_string()];
    lines.extend(table::folded(&["gate", "result", "rule", "observed"], &rows));
    lines
}

/// Every requirement of the evidence.
pub(super) fn evidence(run: &RunRecord) -> Vec<String> {
    if run.evidence.is_empty() {
        return Vec::new();
    }
    let rows: Vec<Vec<String>> = run
        .evidence
        .iter()
        .map(|question| {
            let outcome = match question.outcome {
                Sufficiency::Enough => "enough",
                Sufficiency::NotEnough => "NOT ENOUGH",
                Sufficiency::NotMeasured => "not measured",
            };
            vec![
                question.name.clone(),
                outcome.to_string(),
                question.rule.clone(),
                question.observed.clone(),
            ]
        })
        .collect();
    let mut lines = vec![String::new(), "EVIDENCE".to_string()];
    lines.extend(table::folded(&["evidence", "result", "required", "found"], &rows));
    lines
}

#[cfg(test)]
mod tests {
    use splitbrain_workloads::verdict::Verdict;

    use super::*;
    use crate::samples::{judgement, lost_write};

    #[test]
    fn two_checkers_that_count_lost_writes_differently_are_told_apart() {
        let all = judgement("linearizable", Verdict::Fail, "", &[lost_write(0, "s/")]);
        let acknowledged = judgement("lost-write", Verdict::Pass, "none is lost", &[]);
        let rendered = |judgements: &[Judgement]| checkers(judgements, false).join(" ");
        assert!(rendered(&[all.clone(), acknowledged]).contains("that no node acknowledged"));
        let same = judgement("lost-write", Verdict::Fail, "one", &[lost_write(0, "s/")]);
        assert!(!rendered(&[all, same]).contains("that no node acknowledged"));
    }
}
