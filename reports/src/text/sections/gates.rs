//! The CHECKERS, GATES and EVIDENCE sections: each rule and its result.

use std::cmp::Ordering;
use std::collections::BTreeSet;

use splitbrain_history::verdict::{AnomalyKind, Judgement};
use splitbrain_judge::measure::main_anomaly;
use splitbrain_record::{Check, Outcome, RunRecord, units};

use crate::text::layout::document::Document;
use crate::text::layout::table::Table;
use crate::text::layout::words;

/// How many kinds of anomaly get an example, besides the one that has the counterexample.
const OTHERS_MAX: usize = 3;

/// Adds each checker's verdict, summary and counters. `main_kind` is the kind of anomaly that the
/// run expects, if any.
pub(crate) fn checkers(
    doc: &mut Document,
    judgements: &[Judgement],
    main_kind: Option<AnomalyKind>,
) {
    let Some(name_width) = judgements.iter().map(|judgement| judgement.checker.len()).max() else {
        return;
    };
    doc.heading("CHECKERS", "");
    for judgement in judgements {
        checker(doc, judgement, name_width);
    }
    doc.items("  ", lost_writes_note(judgements));

    let mut kinds = BTreeSet::new();
    let mut examples = main_anomaly::listed(judgements, main_kind);
    examples.retain(|anomaly| kinds.insert(anomaly.kind));
    for other in examples.iter().skip(1).take(OTHERS_MAX) {
        let name = words::anomaly(other.kind);
        doc.item("  also found  ", &format!("{name}: {}", other.explanation.join(" ")));
    }
}

/// Adds one checker's lines, with its name padded to `name_width`.
fn checker(doc: &mut Document, judgement: &Judgement, name_width: usize) {
    let verdict = judgement.verdict.to_string();
    let label = format!("  {:name_width$}  {verdict:7}  ", judgement.checker);
    let indent = " ".repeat(label.len());

    // Don't print the counts twice if the summary is just a list of counts.
    let found = words::all(&judgement.found);
    let is_list = !found.is_empty() && judgement.summary == by_name(judgement);
    doc.item(&label, if is_list { &found } else { &judgement.summary });

    // Leave out counters that are zero.
    let nonzero = judgement.counts.iter().filter(|(_, number)| **number > 0);
    let counters: Vec<String> =
        nonzero.map(|(name, number)| format!("{name} {}", units::count(*number))).collect();
    if !counters.is_empty() {
        doc.item(&indent, &format!("counted: {}", counters.join(", ")));
    }

    if !found.is_empty() && !is_list {
        doc.item(&indent, &format!("found: {found}"));
    }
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

/// Adds every gate and every evidence requirement, with its rule and what we observed.
pub(crate) fn tables(doc: &mut Document, run: &RunRecord) {
    let mut add = |title, header: [&'static str; 4], checks: Vec<&Check>| {
        if !checks.is_empty() {
            doc.heading(title, "");
            doc.table(Table::new(&header, checks.iter().map(|check| row(check)).collect()));
        }
    };
    add("GATES", ["gate", "result", "rule", "observed"], run.gates().collect());
    add("EVIDENCE", ["evidence", "result", "required", "found"], run.evidence().collect());
}

/// Renders a check's row. An outcome that prevents a pass is in capitals.
fn row(check: &Check) -> Vec<String> {
    let mut outcome = match check.outcome {
        Outcome::Held(_) => "held",
        Outcome::Broken(_) if check.is_accepted() => "broken",
        Outcome::Broken(_) => "BROKEN",
        Outcome::Unknown(..) if check.is_accepted() => "unknown",
        Outcome::Unknown(..) => "UNKNOWN",
        Outcome::NotApplicable(_) => "not applicable",
    }
    .to_string();
    outcome.extend(check.excuse.map(|excuse| format!(" ({excuse})")));

    // Only show the first line. The rest is advice, which appears in the result's reason.
    let mut observed = check.outcome.text().lines().next().unwrap_or_default().to_string();
    observed.extend(check.outcome.cause().map(|cause| format!(" ({cause})")));
    vec![check.name.to_string(), outcome, check.rule.clone(), observed]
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
        let rendered = |judgements: &[Judgement]| {
            let mut doc = Document::default();
            checkers(&mut doc, judgements, None);
            doc.lines().join(" ")
        };
        assert!(rendered(&[all.clone(), acknowledged]).contains("that no node acknowledged"));
        let same = judgement("lost-write", Verdict::Fail, "one", &[lost_write(0, "s/")]);
        assert!(!rendered(&[all, same]).contains("that no node acknowledged"));
    }
}
