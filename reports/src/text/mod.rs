//! Text reports, as pure functions of the records and the screen width.
//!
//! A suite's result comes in three sizes. For example, if a test loses a write:
//!
//! - [`brief`], the screen that `run` prints, tells what happened in a few lines.
//! - [`digest`], the output from `report`, adds the counterexample and the timeline.
//! - [`suite`], the full report for `-v`, adds every check and measurement.
//!
//! [`progress`] has the lines that go to stderr during a run.
//!
//! Each folder imports only the folders below it:
//!
//! ```text
//! screens/    what each subcommand prints
//! failure/    a failure's story, which all screens share
//! sections/   one file for each section of a report
//! layout/     tables, wording and colors
//! ```
//!
//! Sections produce plain Unicode, and `layout::theme` then applies the character set and colors
//! without moving any columns.
//!
//! The text is for people and may change. Programs should read `summary.json`.

pub(crate) mod failure;
pub(crate) mod layout;
pub(crate) mod screens;
pub(crate) mod sections;

use splitbrain_history::History;
use splitbrain_record::{EventRecord, RunRecord, SuiteRecord};

use self::layout::{theme, words};
use self::screens::{brief, digest, run};
use self::sections::{answer, checked, findings, next, summary, verdict};

pub use failure::milestones::{Milestone, Subject, milestones, plan_sentence};
pub use layout::theme::{Charset, Style};
pub use screens::brief::{deferred_line, name_width, test_line};
pub use screens::bug_report::{StoreSetup, finding_page};
pub use screens::explore::{
    ExploreReport, ExploreStep, KeptRun, Offer, OfferedPart, PartCoverage, explore, explore_brief,
    explore_step,
};
pub use screens::failure_rate::{FailureRate, Repetition, failure_rate, repetition};
pub use screens::finding::{Finding, FoundImage};
pub use screens::history_report::{HistoryReport, history_report};
pub use screens::key::key_report;
pub use screens::model_report::{ModelReport, model_report};
pub use screens::progress;
pub use screens::replay::{Replay, ReplayedFault, replay};
pub use screens::shrink::{ShrinkReport, ShrinkStep, shrink, shrink_step};
pub use sections::standard::machine_warning;
pub(crate) use sections::timeline::window as load_and_heal;
pub use splitbrain_record::page::{self, WIDTH, fitted, with_width, wrapped};

/// A run's history and events, which the timeline and the counterexample need.
#[derive(Clone, Debug)]
pub struct RunDetail {
    /// `history.jsonl`.
    pub history: History,
    /// `events.jsonl`.
    pub events: Vec<EventRecord>,
}

/// Renders a suite's full report. `run` saves it, and `report -v` prints the same bytes.
///
/// `detail` loads a run's files. If it returns `None`, the report says that the timeline is
/// missing.
pub fn suite(
    suite: &SuiteRecord,
    detail: &dyn Fn(&RunRecord) -> Option<RunDetail>,
    style: &Style,
) -> String {
    full_report(suite, None, detail, style)
}

/// Renders each failure with its story, proof and timeline, and then the verdict.
pub fn digest(
    suite: &SuiteRecord,
    detail: &dyn Fn(&RunRecord) -> Option<RunDetail>,
    style: &Style,
) -> String {
    theme::finish(&digest::lines(suite, detail), style)
}

/// Renders the verdict for an exit code, as a screen's last line.
pub fn verdict(code: u8, reason: &str, style: &Style) -> String {
    theme::finish(&verdict::lines(code, reason), style)
}

/// Renders the screen below the [`test_line`]s: the failures or what held, and the verdict.
pub fn brief(
    suite: &SuiteRecord,
    detail: &dyn Fn(&RunRecord) -> Option<RunDetail>,
    style: &Style,
) -> String {
    theme::finish(&brief::lines(suite, detail), style)
}

/// A suite that is still running, or whose harness was killed.
#[derive(Clone, Debug)]
pub struct UnfinishedSuite {
    /// The harness's process ID, if known.
    pub process: Option<u32>,
    /// Whether the harness is still running.
    pub alive: bool,
    /// The directories for runs that started but didn't finish, relative to the suite's directory.
    pub begun: Vec<String>,
}

/// Renders a report on the runs that an unfinished suite has completed so far.
pub fn unfinished(
    suite: &SuiteRecord,
    unfinished: &UnfinishedSuite,
    detail: &dyn Fn(&RunRecord) -> Option<RunDetail>,
    style: &Style,
) -> String {
    full_report(suite, Some(unfinished), detail, style)
}

/// Renders a suite's report: the overview tables, a block for each run, and the screen that `run`
/// prints. An `unfinished` suite gets its state so far instead of a verdict, and no exit code.
/// `detail` loads a run's history and events.
fn full_report(
    suite: &SuiteRecord,
    unfinished: Option<&UnfinishedSuite>,
    detail: &dyn Fn(&RunRecord) -> Option<RunDetail>,
    style: &Style,
) -> String {
    let mut lines = summary::head(suite);
    // With `--set`, start by answering the user's question: what can these settings lose?
    if unfinished.is_none() {
        lines.extend(answer::section(suite));
    }

    // If the findings are the suite's main result, its screen already shows them.
    if unfinished.is_none() && words::passed(suite) && !findings::come_first(suite) {
        lines.extend(findings::section(suite));
    }
    lines.extend(summary::runs(suite));
    lines.extend(checked::limits(suite));
    lines.extend(summary::canaries(suite));
    for run in in_reading_order(suite) {
        lines.extend(run::block(suite, run, detail));
    }

    lines.extend([String::new(), theme::rule("")]);
    lines.extend(next::again(suite));
    lines.extend(match unfinished {
        Some(unfinished) => summary::so_far(suite, unfinished),
        None => brief::lines(suite, detail),
    });
    theme::finish(&lines, style)
}

/// Renders just a run's counterexample, to save as a separate file. Returns `None` if there is no
/// anomaly.
pub fn counterexample(run: &RunRecord, detail: &RunDetail, style: &Style) -> Option<String> {
    let lines = run::shown_counterexample(run, Some(detail));
    (!lines.is_empty()).then(|| theme::finish(&lines, style))
}

/// Renders the `splitbrain check` report for a single run directory.
pub fn checked_run(
    run: &RunRecord,
    detail: &RunDetail,
    code: u8,
    reason: &str,
    style: &Style,
) -> String {
    theme::finish(&[run::decision(run, detail), next::exit(code, reason)].concat(), style)
}

/// Puts failed runs last, where the reader looks after a long report has scrolled by.
fn in_reading_order(suite: &SuiteRecord) -> Vec<&RunRecord> {
    let mut runs: Vec<&RunRecord> = suite.runs.iter().collect();
    runs.sort_by_key(|run| run.result);
    runs
}
