//! The `splitbrain check FILE` report for a history made of our own operations.
//! [`super::model_report`] renders histories that only a model can judge.

use consistency_checker::check::summary::{self, LevelSummary};
use splitbrain_history::History;
use splitbrain_history::level::Level;
use splitbrain_history::operation::{ClientId, Op};
use splitbrain_history::verdict::{Judgement, Verdict};
use splitbrain_judge::measure::{main_anomaly, operations};
use splitbrain_record::{Recheck, units};

use crate::text::Style;
use crate::text::layout::document::Document;
use crate::text::layout::words;
use crate::text::sections::counterexample::{self, RunData};
use crate::text::sections::{gates, next};

/// The input for a report on one history file.
#[derive(Clone, Copy, Debug)]
pub struct HistoryReport<'a> {
    /// The history file, as named on the command line.
    pub file: &'a str,
    /// The file's format, if it comes from another tool.
    pub foreign: Option<&'a str>,
    /// The parsed history.
    pub history: &'a History,
    /// The level that the command line asked for, if any.
    pub requested: Option<Level>,
    /// Each checker's result.
    pub judgements: &'a [Judgement],
    /// The consistency levels that hold, if they were checked.
    pub levels: Option<&'a LevelSummary>,
    /// The second checker's opinion on the main anomaly.
    pub recheck: Option<&'a Recheck>,
    /// Notes on how the file was read, as label and text pairs.
    pub remarks: &'a [(&'static str, String)],
    /// The command's exit code.
    pub exit_code: u8,
    /// The reason for the exit code.
    pub exit_reason: &'a str,
}

/// Renders the report on one history file.
pub fn history_report(report: &HistoryReport<'_>, style: &Style) -> String {
    let HistoryReport { history, judgements, recheck, .. } = *report;
    let (word, sentence) = headline(report);
    let mut doc = head(report.file, word, &sentence, report.levels);

    let mut fields =
        vec![("workload", workload(history)), ("operations", operation_counts(history))];
    let completeness = if history.complete {
        "yes, the trailer is there and counts all events"
    } else {
        "NO: the file is truncated, so it cannot pass; a violation in it is still proven"
    };
    fields.push(match report.foreign {
        Some(format) => ("format", format.to_string()),
        None => ("complete", completeness.to_string()),
    });
    doc.fields([&fields, report.remarks].concat());

    gates::checkers(&mut doc, judgements, None);
    if let Some(main) = main_anomaly::main_anomaly(judgements, None) {
        let run =
            RunData { history, events: &[], faults: &[], exchanges: &Default::default(), recheck };
        counterexample::section(&mut doc, main.anomaly, Some(run));
    }
    next::exit(&mut doc, report.exit_code, report.exit_reason);
    doc.text(style)
}

/// Combines all checkers' verdicts. With no checkers, the verdict is unknown.
fn verdict(judgements: &[Judgement]) -> Verdict {
    let verdicts = judgements.iter().map(|judgement| judgement.verdict);
    verdicts.reduce(Verdict::and).unwrap_or(Verdict::Unknown)
}

/// Starts a report with the verdict, and the levels that the history satisfies and violates. After a
/// violation, suggests a level that it does satisfy.
pub(super) fn head(
    file: &str,
    word: &str,
    sentence: &str,
    levels: Option<&LevelSummary>,
) -> Document {
    let mut doc = Document::default();
    doc.item("", &format!("history {file}"));
    doc.paragraph(&format!("{word}  "), sentence);

    doc.items("      ", levels.map(|levels| format!("consistency levels: {levels}")));
    if word == "FAIL"
        && let Some(weaker) = levels.and_then(LevelSummary::weaker)
    {
        doc.item(
            "      ",
            &format!("if the store guarantees less, check that: --consistency {weaker}"),
        );
    }
    doc.gap();
    doc
}

/// Returns the verdict as a word, and the sentence that explains it.
fn headline(report: &HistoryReport<'_>) -> (&'static str, String) {
    let HistoryReport { history, judgements, .. } = *report;
    let level = |verdict| judged_level(report, verdict);
    match verdict(judgements) {
        Verdict::Pass => {
            let prefix = level(Verdict::Pass).map_or(String::new(), |level| format!("{level}: "));
            ("PASS", format!("{prefix}every checker passes this history"))
        }
        Verdict::Fail => {
            let found = words::found(judgements);
            let anomalies: Vec<String> =
                found.iter().map(|(kind, number)| words::anomalies(*number, *kind)).collect();
            let refuted = match level(Verdict::Fail) {
                Some(level) => format!("not {level}"),
                None => "a guarantee was violated".to_string(),
            };
            ("FAIL", format!("{refuted}: {}", anomalies.join(", ")))
        }
        Verdict::Unknown if !history.complete && !history.is_prefix() => {
            let why = "the file is truncated: its trailer and some earlier events are missing";
            ("NOT JUDGED", why.to_string())
        }
        Verdict::Unknown => ("UNDECIDED", why_undecided(history).to_string()),
    }
}

/// Names the level that has this verdict, with its bound: `bounded-staleness=1s`.
fn judged_level(report: &HistoryReport<'_>, verdict: Verdict) -> Option<String> {
    let name = summary::judged(report.history, report.judgements, verdict)?;

    // The level's own judgement comes first. A later judgement with the same name is about the
    // bounds on individual reads.
    let own = report.judgements.iter().find(|judgement| judgement.checker == name);
    let has_verdict = own.is_some_and(|judgement| judgement.verdict == verdict);

    match report.requested.or(report.history.header.consistency) {
        Some(level) if has_verdict && level.name() == name => Some(level.to_string()),
        _ => Some(name.to_string()),
    }
}

fn why_undecided(history: &History) -> &'static str {
    if !history.complete {
        "the file is truncated: its trailer is missing. No violation was found in the available \
         part, and the rest cannot be checked"
    } else if history.operations.is_empty() {
        "the file has no client operations, so nothing can be checked"
    } else {
        "no violation was found, but not every checker could decide"
    }
}

/// Describes the workload: `register, 5 clients on 3 nodes, initial value 0`.
fn workload(history: &History) -> String {
    let mut clients = history.clients();
    let has_initial = clients.remove(&ClientId::INITIAL);
    let mut text =
        format!("{}, {}", history.header.kind, units::counted(clients.len() as u64, "client"));

    let nodes = history.nodes();
    if !nodes.is_empty() {
        text.push_str(&format!(" on {}", units::counted(nodes.len() as u64, "node")));
    }

    if has_initial && let Op::Write { value, .. } = &history.operations[0].op {
        text.push_str(&format!(", initial value {value}"));
    }
    text
}

/// Formats the outcome counts for each kind of operation.
fn operation_counts(history: &History) -> String {
    let mut counts = Vec::new();
    for stats in operations::count(history) {
        let [ok, fail, info] = [stats.ok, stats.fail, stats.info].map(units::count);
        counts.push(format!("{} {ok} ok, {fail} failed, {info} unknown", stats.kind));
    }
    if counts.is_empty() { "none".to_string() } else { counts.join("; ") }
}
