//! The `splitbrain check FILE` report for a history that only a sequential model can judge. A
//! counterexample's operations are listed with their line numbers in the file.

use consistency_checker::check::{ExplainedCall, Explanation, LevelSummary};
use splitbrain_history::verdict::Verdict;
use splitbrain_record::units;

use super::history_report::head;
use crate::text::Style;
use crate::text::layout::document::Document;
use crate::text::sections::next;

/// The input for a report on a history that a model judged.
#[derive(Clone, Copy, Debug)]
pub struct ModelReport<'a> {
    /// The history file, as named on the command line.
    pub file: &'a str,
    /// The file format's name.
    pub format: &'a str,
    /// The model's name.
    pub model: &'a str,
    /// How many operations the history has.
    pub operations: usize,
    /// The verdict.
    pub verdict: Verdict,
    /// The verdict in a sentence.
    pub sentence: &'a str,
    /// The levels that the history satisfies and violates, if known.
    pub levels: Option<&'a LevelSummary>,
    /// Why no legal order exists, if none does.
    pub explanation: Option<&'a Explanation>,
    /// Notes on how the file was read, as label and text pairs.
    pub remarks: &'a [(&'static str, String)],
    /// The command's exit code.
    pub exit_code: u8,
    /// The reason for the exit code.
    pub exit_reason: &'a str,
}

/// Renders the report on a history that a model judged.
pub fn model_report(report: &ModelReport<'_>, style: &Style) -> String {
    let word = match report.verdict {
        Verdict::Pass => "PASS",
        Verdict::Fail => "FAIL",
        Verdict::Unknown => "UNDECIDED",
    };
    let mut doc = head(report.file, word, report.sentence, report.levels);

    let operations = units::count(report.operations as u64);
    let fields = [
        ("model", report.model.to_string()),
        ("format", report.format.to_string()),
        ("operations", operations.clone()),
    ];
    doc.fields([&fields, report.remarks].concat());

    if let Some(explanation) = report.explanation {
        counterexample(&mut doc, explanation, &operations);
    }
    next::exit(&mut doc, report.exit_code, report.exit_reason);
    doc.text(style)
}

/// Lists the calls that prove the violation, and explains why. `total` is the history's size.
fn counterexample(doc: &mut Document, explanation: &Explanation, total: &str) {
    let calls = &explanation.calls;
    let count = units::counted(calls.len() as u64, "operation");
    doc.heading("COUNTEREXAMPLE", &format!("proven by {count} of {total}"));
    doc.gap();

    let ranges: Vec<String> = calls.iter().map(line_range).collect();
    let range_width = ranges.iter().map(String::len).max().unwrap_or(0);
    let client_width = calls.iter().map(|call| call.client.len()).max().unwrap_or(0);
    for (call, range) in calls.iter().zip(&ranges) {
        let mark = if call.is_refused { ">" } else { " " };
        let label = format!("{mark} {range:range_width$}  {:client_width$}  ", call.client);
        doc.item(&label, &call.text);
    }

    doc.gap();
    doc.items("  ", &explanation.sentences);
}

fn line_range(call: &ExplainedCall) -> String {
    match call.ended {
        Some(ended) => format!("line {}-{ended}", call.began),
        None => format!("line {} on", call.began),
    }
}
