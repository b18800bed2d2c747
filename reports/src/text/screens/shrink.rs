//! The output for `splitbrain shrink`: a progress line for each plan, and the final report.

use splitbrain_history::Micros;
use splitbrain_judge::measure::rate::HitRate;
use splitbrain_record::{FaultId, Symptom, units};

use crate::text::Style;
use crate::text::layout::document::Document;
use crate::text::layout::table::{self, Table};
use crate::text::layout::{theme, words};
use crate::text::sections::next;

/// One candidate plan that we tested.
#[derive(Clone, Copy, Debug)]
pub struct ShrinkStep<'a> {
    /// The step number, starting at 1.
    pub number: u64,
    /// The faults that the candidate keeps.
    pub faults: &'a [FaultId],
    /// Whether the candidate fails; `None` if the test was undecided.
    pub fails: Option<bool>,
    /// The failures among the candidate's decided runs.
    pub failures: HitRate,
    /// The time since the search started.
    pub elapsed: Micros,
}

/// Renders a progress line: `step  4  fault 7  fails  1 of 1  [ 61.2 s]`.
pub fn shrink_step(step: &ShrinkStep<'_>, style: &Style) -> String {
    let verdict = match step.fails {
        Some(true) => "fails",
        Some(false) => "holds",
        None => "not decided",
    };
    let numbers: Vec<String> = step.faults.iter().map(|fault| fault.0.to_string()).collect();
    let change = match numbers.len() {
        0 => "no faults".to_string(),
        1 => format!("fault {}", numbers[0]),
        _ => format!("faults {}", numbers.join(" ")),
    };

    let line = format!(
        "step {:>2}  {:28}  {verdict:11}  {} of {}  [{:>7}]",
        step.number,
        table::shortened(&change, 28),
        step.failures.hits,
        step.failures.of,
        units::duration(step.elapsed)
    );
    theme::finish(&[line], style).trim_end().to_string()
}

/// The result of shrinking a plan.
#[derive(Clone, Debug)]
pub struct ShrinkReport {
    /// The recorded run's directory.
    pub recorded: String,
    /// The failure that the smaller plans had to reproduce.
    pub symptom: Symptom,
    /// Why the search ended.
    pub ended: &'static str,
    /// The number of candidates tested.
    pub steps: u64,
    /// The number of runs.
    pub runs: u64,
    /// How long the search took.
    pub took: Micros,
    /// How many faults the recorded plan has.
    pub recorded_faults: usize,
    /// The remaining faults, one line each.
    pub faults: Vec<String>,
    /// The recorded plan's failure rate.
    pub before: HitRate,
    /// The smallest plan's failure rate.
    pub after: HitRate,
    /// The path to the suite with the smallest plan.
    pub file: String,
    /// A run directory in which the smallest plan failed.
    pub example: Option<String>,
    /// The exit code and its reason.
    pub exit: (u8, String),
}

/// Renders the final report.
pub fn shrink(report: &ShrinkReport, style: &Style) -> String {
    let title = format!("{} in {}", report.symptom, report.recorded);
    let effort = format!(
        "{} after {}, {} and {}",
        report.ended,
        units::counted(report.steps, "step"),
        units::counted(report.runs, "run"),
        units::duration(report.took)
    );
    let mut doc = Document::default();
    doc.heading("SHRINK", &title);
    doc.item("  ", &effort);

    let rows = vec![
        vec![
            "faults".to_string(),
            report.recorded_faults.to_string(),
            report.faults.len().to_string(),
        ],
        vec!["failed".to_string(), report.before.to_string(), report.after.to_string()],
    ];
    doc.gap();
    doc.table(Table::new(&["", "recorded", "left"], rows));

    let caption = if report.faults.is_empty() { "none: it fails without any fault" } else { "" };
    doc.heading("FAULTS LEFT", caption);
    doc.items("  ", &report.faults);

    doc.heading("NEXT", "");
    doc.command("  run it        ", &format!("splitbrain run {}", words::quoted(&report.file)));
    if let Some(failed) = report.example.as_deref().map(words::quoted) {
        doc.command("  see it fail   ", &format!("splitbrain check {failed}"));
        doc.command("  how often     ", &format!("splitbrain replay {failed} -n 50"));
    }
    next::exit(&mut doc, report.exit.0, &report.exit.1);
    doc.text(style)
}

#[cfg(test)]
mod tests {
    use splitbrain_history::verdict::AnomalyKind;

    use super::*;

    #[test]
    fn what_was_removed_and_what_is_left_are_side_by_side() {
        let report = ShrinkReport {
            recorded: "runs/latest/noisy".into(),
            symptom: Symptom::Anomaly(AnomalyKind::LostWrite),
            ended: "nothing smaller fails as often",
            steps: 14,
            runs: 23,
            took: Micros(184_000_000),
            recorded_faults: 10,
            faults: vec!["at 1s  partition leader alone, for 2s".to_string()],
            before: HitRate { hits: 3, of: 3 },
            after: HitRate { hits: 9, of: 10 },
            file: "runs/20261121-095148-noisy-shrink/shrunk.yaml".into(),
            example: Some("runs/20261121-095148-noisy-shrink/attempts/result-3".into()),
            exit: (0, "a smaller plan fails, too".into()),
        };
        insta::assert_snapshot!(shrink(&report, &Style::default()));
        let many: Vec<FaultId> = (1..=12).map(FaultId).collect();
        let step = |fails, faults| ShrinkStep {
            number: 4,
            faults,
            fails,
            failures: HitRate { hits: 0, of: 2 },
            elapsed: Micros(61_200_000),
        };
        let lines = [
            shrink_step(&step(Some(false), &many), &Style::default()),
            shrink_step(&step(None, &many[6..7]), &Style::default()),
        ];
        insta::assert_snapshot!(lines.join("\n"));
    }
}
