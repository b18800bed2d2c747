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
use crate::text::layout::{table, theme, words};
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
    let mut lines = head(report);
    lines.extend(gates::checkers(report.judgements, true));

    let listed = main_anomaly::listed(report.judgements, None);
    let run =
        RunData { history: report.history, events: &[], faults: &[], recheck: report.recheck };
    let total = words::found(report.judgements).values().sum();
    lines.extend(counterexample::section(&listed, total, run));

    lines.extend(next::exit(report.exit_code, report.exit_reason));
    theme::finish(&lines, style)
}

/// Combines all checkers' verdicts. With no checkers, the verdict is unknown.
fn verdict(judgements: &[Judgement]) -> Verdict {
    let verdicts = judgements.iter().map(|judgement| judgement.verdict);
    verdicts.reduce(Verdict::and).unwrap_or(Verdict::Unknown)
}

/// Renders the report's header: the verdict, the consistency levels, and what the file contains.
fn head(report: &HistoryReport<'_>) -> Vec<String> {
    let history = report.history;
    let (word, sentence) = headline(report);
    let mut lines = table::wrapped("", &format!("history {}", report.file));
    lines.extend(table::paragraph(&format!("{word}  "), &sentence));
    if let Some(levels) = report.levels {
        lines.extend(level_lines(levels, word == "FAIL"));
    }

    lines.push(String::new());
    lines.extend(table::wrapped("  workload    ", &workload(history)));
    lines.extend(table::wrapped("  operations  ", &operation_counts(history)));
    if let Some(format) = report.foreign {
        lines.extend(table::wrapped("  format      ", format));
    } else {
        let completeness = if history.complete {
            "yes, the trailer is there and counts all events"
        } else {
            "NO: the file is truncated, so it cannot pass; a violation in it is still proven"
        };
        lines.extend(table::wrapped("  complete    ", completeness));
    }

    lines.extend(remark_rows(report.remarks));
    lines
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

/// Renders the files that the command wrote, each as a label and a description.
pub(crate) fn remark_rows(files: &[(&str, String)]) -> Vec<String> {
    files.iter().flat_map(|(name, what)| table::wrapped(&format!("  {name:10}  "), what)).collect()
}

/// Renders the levels that a history satisfies and violates. After a violation, suggests a level
/// that it does satisfy.
pub(crate) fn level_lines(levels: &LevelSummary, has_failed: bool) -> Vec<String> {
    let mut lines = table::wrapped("      ", &format!("consistency levels: {levels}"));
    if has_failed && let Some(weaker) = levels.weaker() {
        let ask = format!("if the store guarantees less, check that: --consistency {weaker}");
        lines.extend(table::wrapped("      ", &ask));
    }
    lines
}
