//! Reports for people, as pure functions of the records and the screen width.
//!
//! One document describes a suite's result; start at `screens/result.rs`. For example, if a test
//! loses a write:
//!
//! - [`brief`], the screen that `run` prints, tells what happened in a few lines.
//! - [`digest`], the output from `report`, adds the counterexample and the timeline.
//! - [`suite`], the full report for `-v`, adds each run's tables of checks, operations and faults.
//!
//! [`progress`] has the lines that go to stderr during a run.
//!
//! Each folder imports only the folders below it:
//!
//! ```text
//! screens/    what each subcommand prints
//! failure/    a failure's story, which all screens share
//! sections/   one file for each section of a report
//! layout/     the document, its renderers for text and Markdown, and shared wording
//! ```
//!
//! The text is for people and may change. Programs should read `summary.json`.

pub(crate) mod failure;
pub(crate) mod layout;
pub(crate) mod screens;
pub(crate) mod sections;

use splitbrain_history::History;
use splitbrain_record::{EventRecord, Exchanges, RunRecord, UnusualLines};

pub use failure::milestones::{Milestone, Subject, milestones, plan_sentence};
pub use layout::terminal::yaml;
pub use layout::theme::{Charset, Style};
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
pub use screens::proof::{ProofReport, proof, proof_step};
pub use screens::replay::{Replay, ReplayedFault, replay};
pub use screens::result::{brief, digest, suite, unfinished};
pub use screens::run::{checked_run, counterexample};
pub use screens::shrink::{ShrinkReport, ShrinkStep, shrink, shrink_step};
pub use sections::outcomes::{deferred_line, name_width, test_line};
pub use sections::standard::machine_warning;
pub(crate) use sections::timeline::window as load_and_heal;
pub use sections::unfinished::UnfinishedSuite;
pub use sections::verdict::verdict;
pub use splitbrain_record::page::{self, WIDTH, fitted, with_width, wrapped};

/// A run's history and events, which the timeline and the counterexample need.
#[derive(Clone, Debug)]
pub struct RunDetail {
    /// `history.jsonl`.
    pub history: History,
    /// `events.jsonl`.
    pub events: Vec<EventRecord>,
    /// The part of `exchanges.jsonl` that the proofs need.
    pub exchanges: Exchanges,
    /// For a failed run, the log lines that set it apart, if we have looked for them.
    pub unusual_lines: Option<UnusualLines>,
}

/// Loads a run's history and events. Returns `None` if its files are missing.
pub type LoadDetail<'a> = &'a dyn Fn(&RunRecord) -> Option<RunDetail>;
