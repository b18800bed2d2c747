//! The CHECKERS, GATES and EVIDENCE sections: each rule and its result.

use std::cmp::Ordering;

use splitbrain_history::verdict::{AnomalyKind, Judgement};
use splitbrain_record::{Check, Outcome, RunRecord, units};

use super::assertions;
use crate::text::layout::{table, words};

/// Renders each checker's verdict and summary, and also its counters if `counts` is set.
pub(crate) fn checkers(judgements: &[Judgement], counts: bool) -> Vec<String> {
    let name_width = judgements.iter().map(|judgement| judgement.checker.len()).max().unwrap_or(0);
    let mut lines = Vec::new();
    for judgement in judgements {
        lines.extend(checker(judgement, name_width, counts));
    }

    if let Some(note) = lost_writes_note(judgements) {
        lines.extend(table::wrapped("  ", note));
    }
    table::titled("CHECKERS", lines)
}

/// Renders one checker's lines, with its name padded to `name_width`.
fn checker(judgement: &Judgement, name_width: usize, counts: bool) -> Vec<String> {
    let verdict = judgement.verdict.to_string();
    let label = format!("  {:name_width$}  {verdict:7}  ", judgement.checker);
    let indent = " ".repeat(label.len());

    // Don't print the counts twice if the summary is just a list of counts.
    let found = words::all(&judgement.found);
    let is_list = !found.is_empty() && judgement.summary == by_name(judgement);
    let mut lines = table::wrapped(&label, if is_list { &found } else { &judgement.summary });

    // Leave out counters that are zero.
    let nonzero = judgement.counts.iter().filter(|(_, number)| **number > 0);
    let counters: Vec<String> =
        nonzero.map(|(name, number)| format!("{name} {}", units::count(*number))).collect();
    if counts && !counters.is_empty() {
        lines.extend(table::wrapped(&indent, &format!("counted: {}", counters.join(", "))));
    }

    if !found.is_empty() && !is_list {
        lines.extend(table::wrapped(&indent, &format!("found: {found}")));
    }
    lines
}

/// Explains why two checkers counted different numbers of lost writes, if they did.
fn lost_writes_note(judgements: &[Judgement]) -> Option<&'static str> {
    let lost_by = |checker: &str| {
        let judgement = judgements.iter().find(|judgement| judgement.checker == checker)?;
        Some(judgement.found.get(&AnomalyKind::LostWrite).copied().unwrap_or(0))
    };
    let all = lost_by("linearizable")?;
    let acknowledged = lost_by("lost-write")?;

    match all.cmp(&acknowledged) {
        Ordering::Greater => Some(
            "linearizable also counts lost writes that no node acknowledged but a client had read; \
             lost-write counts only acknowledged writes",
        ),
        Ordering::Less if all > 0 => Some(
            "linearizable counts each violation once: what shows as a stale read or a \
             resurrected element is not among its lost writes",
        ),
        _ => None,
    }
}

/// Formats the anomalies as a checker's default summary does: `2 stale-read, 1 phantom`.
fn by_name(judgement: &Judgement) -> String {
    let found = judgement.found.iter().map(|(kind, number)| format!("{number} {kind}"));
    found.collect::<Vec<_>>().join(", ")
}

/// Renders every gate with its rule and what we observed.
pub(crate) fn gates(run: &RunRecord) -> Vec<String> {
    [gate_table(run, run.gates()), output_of_checks(run), assertions::incidents(run)].concat()
}

/// Quotes the output from user checks that did not hold.
pub(crate) fn output_of_checks(run: &RunRecord) -> Vec<String> {
    let mut lines = Vec::new();
    for check in run.missed_user_checks().filter(|check| !check.output.is_empty()) {
        let name = &check.name;
        let heading =
            format!("CHECK {name}  the end of its output; all of it is in check-{name}.log");
        lines.extend([String::new(), heading]);
        lines.extend(check.output.iter().map(|line| format!("  | {line}")));
    }
    lines
}

/// Renders every evidence requirement.
pub(crate) fn evidence(run: &RunRecord) -> Vec<String> {
    evidence_table(run, run.evidence())
}

fn gate_table<'r>(run: &RunRecord, gates: impl Iterator<Item = &'r Check>) -> Vec<String> {
    let rows: Vec<Vec<String>> = gates.map(|gate| row(run, gate)).collect();
    table::folded_section("GATES", &["gate", "result", "rule", "observed"], &rows)
}

fn evidence_table<'r>(run: &RunRecord, checks: impl Iterator<Item = &'r Check>) -> Vec<String> {
    let rows: Vec<Vec<String>> = checks.map(|check| row(run, check)).collect();
    table::folded_section("EVIDENCE", &["evidence", "result", "required", "found"], &rows)
}

/// Renders a check's row. Outcomes that the run's expectation doesn't accept are in capitals.
fn row(run: &RunRecord, check: &Check) -> Vec<String> {
    let outcome = match (&check.outcome, run.expectation.accepts(check)) {
        (Outcome::Held(_), _) => "held",
        (Outcome::Broken(_), true) => "broken, allowed",
        (Outcome::Broken(_), false) => "BROKEN",
        (Outcome::Unknown(..), true) => "unknown, optional",
        (Outcome::Unknown(..), false) => "UNKNOWN",
        (Outcome::NotApplicable(_), _) => "not applicable",
    };

    // Only show the first line. The rest is advice, which appears in the result's reason.
    let mut observed = check.outcome.text().lines().next().unwrap_or_default().to_string();
    observed.extend(check.outcome.cause().map(|cause| format!(" ({cause})")));
    vec![check.name.to_string(), outcome.to_string(), check.rule.clone(), observed]
}

#[cfg(test)]
mod tests {
    use splitbrain_history::verdict::Verdict;

    use super::*;
    use crate::tests::samples::{judgement, lost_write};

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
