//! The entry point from a history to its verdict.
//!
//! [`judge`] chooses the checkers for a history and runs them. A run, the live check and `splitbrain check`
//! all call it. [`file()`] calls it once for each way in which an ambiguous file can be read.

mod calls;
mod file;
mod final_elements;
mod final_sums;
mod phantoms;
pub mod witness;

pub use crate::checker::recheck::counterexample::{level_judged, minimal};
pub use file::{JudgedFile, file};

use crate::checker::consistency::{self, LevelSummary};
use crate::checker::observation::Observation;
use crate::checker::registry::{self, Role};
use crate::checker::search::Budget;
use crate::checker::streams::{jobs, log, watches};
use crate::checker::{self, imported};
use crate::history::level::Level;
use crate::history::{History, Kind, OperationId};
use crate::import::{ModelName, ParsedHistory};
use crate::verdict::{Anomaly, Judgement, Verdict};

/// The name of the judgement that replaces all others if a history cannot be judged as it is.
const CAVEAT: &str = "history";

/// A history to judge. Its origin determines which checkers apply.
#[derive(Clone, Copy, Debug)]
pub enum Subject<'h> {
    /// The history of a Splitbrain run: all checkers of its [`Kind`] apply, at the level in its header.
    Run(&'h History),
    /// A history that need not end with final reads. Only its model's checkers apply, or only those of the
    /// given level.
    Imported(&'h ParsedHistory, Option<Level>),
}

impl<'h> From<&'h History> for Subject<'h> {
    fn from(history: &'h History) -> Self {
        Subject::Run(history)
    }
}

/// How much work [`judge`] does.
#[derive(Clone, Copy, Default)]
pub struct Options<'b> {
    /// Also compute [`Assessment::levels`]. After a violation this can take longer than the verdict did.
    pub summarize_levels: bool,
    /// The limits of its searches.
    pub budget: Budget<'b>,
}

/// The result of judging a history.
#[derive(Clone, Debug)]
pub struct Assessment {
    /// The verdict over all checkers; `Unknown` if no checker applies.
    pub verdict: Verdict,
    /// The result of each checker.
    pub judgements: Vec<Judgement>,
    /// The consistency levels that the history satisfies and violates, if requested and applicable.
    pub levels: Option<LevelSummary>,
}

/// A counterexample, rendered for a report.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Explanation {
    /// The calls that prove the violation, in invocation order.
    pub calls: Vec<ExplainedCall>,
    /// Why these calls contradict each other.
    pub sentences: Vec<String>,
}

/// One call of an [`Explanation`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExplainedCall {
    /// The client's name, such as `c3`.
    pub client: String,
    /// The request and its response.
    pub text: String,
    /// The position of the invocation: its line in the file, unless events share lines.
    pub began: u64,
    /// The position of the completion; `None` if the outcome is unknown.
    pub ended: Option<u64>,
    /// Whether this is the call whose response is impossible.
    pub is_refused: bool,
}

impl Assessment {
    fn new(judgements: Vec<Judgement>, levels: Option<LevelSummary>) -> Self {
        let verdicts = judgements.iter().map(|judgement| judgement.verdict);
        let verdict = verdicts.reduce(Verdict::and).unwrap_or(Verdict::Unknown);
        Assessment { verdict, judgements, levels }
    }

    fn undecided(why: String) -> Self {
        Assessment::new(vec![Judgement::unknown(CAVEAT, why)], None)
    }

    /// Returns whether no checker's result stands, because of a defect of the file or a crash.
    pub fn is_withheld(&self) -> bool {
        self.judgements.iter().any(|judgement| judgement.checker == CAVEAT)
    }

    /// Returns the first judgement that has the overall verdict.
    pub fn decisive(&self) -> Option<&Judgement> {
        self.judgements.iter().find(|judgement| judgement.verdict == self.verdict)
    }

    /// Returns the reason for the verdict: the first counterexample, or else the deciding summary.
    pub fn reason(&self) -> String {
        let Some(judgement) = self.decisive() else { return String::new() };
        judgement.anomalies.first().map_or_else(|| judgement.summary.clone(), describe)
    }
}

fn describe(anomaly: &Anomaly) -> String {
    format!("{}: {}", anomaly.kind, anomaly.explanation.join(" "))
}

/// Judges a history. An empty or truncated history never passes, and a checker that panics yields `Unknown`.
pub fn judge<'h>(subject: impl Into<Subject<'h>>, options: Options<'_>) -> Assessment {
    let subject = subject.into();
    checker::without_panic(|| dispatch(subject, options)).unwrap_or_else(Assessment::undecided)
}

/// Returns whether the final reads so far show a violation. The history may be that of a run in progress,
/// which can then give a store more time before it reads again.
pub fn final_state_fails(mut history: History) -> bool {
    history.complete = true;

    let checkers = registry::for_promise(&history.header.kind, history.header.consistency).iter();
    checkers.filter(|checker| checker.role == Role::FinalState).any(|checker| {
        let verdict = || (checker.check)(&history, Budget::default()).verdict;
        checker::without_panic(verdict) == Ok(Verdict::Fail)
    })
}

/// Runs the checkers that apply to a history.
fn dispatch(subject: Subject<'_>, options: Options<'_>) -> Assessment {
    let Options { summarize_levels, budget } = options;
    let (parsed, level) = match subject {
        Subject::Imported(parsed, level) => (parsed, level),
        Subject::Run(history) => {
            let judgements = checker::run_all(history, budget);
            let levels = if summarize_levels {
                consistency::summarize_run(history, &judgements, budget)
            } else {
                None
            };
            return Assessment::new(judgements, levels);
        }
    };

    let model = parsed.model();
    let only = |judgement| Assessment::new(vec![judgement], None);
    match (parsed, level) {
        (ParsedHistory::Operations(history), Some(level)) => {
            Assessment::new(imported::judge_level(history, level, budget), None)
        }
        (ParsedHistory::Operations(history), None) => {
            // `Register` is also the model of every kind of history that has none of its own, such as
            // `sessions`. With `--model register`, these get the checkers of registers, not their own.
            let is_register = model == ModelName::Register;
            let kind = if is_register { &Kind::Register } else { &history.header.kind };
            let (judgements, levels) = imported::judge(history, kind, summarize_levels, budget);
            Assessment::new(judgements, levels)
        }
        (ParsedHistory::KeyValue(calls), _) => calls::judge(calls, model, level, options),
        (ParsedHistory::Mutex(calls), _) => calls::judge(calls, model, level, options),
        (ParsedHistory::Set(calls), _) => calls::judge(calls, model, level, options),
        (ParsedHistory::Counter(calls), _) => calls::judge(calls, model, level, options),
        (ParsedHistory::UnorderedQueue(calls), _) => calls::judge(calls, model, level, options),
        (ParsedHistory::Log(history), _) => judge_log(history, level, summarize_levels),
        (ParsedHistory::Jobs(operations), _) => only(jobs::check(operations)),
        (ParsedHistory::Watch(operations), _) => only(watches::check(operations)),
    }
}

/// Judges a log whose consumers read only committed messages, unless the level is `read-uncommitted`.
fn judge_log(history: &log::History, level: Option<Level>, summarize_levels: bool) -> Assessment {
    let uncommitted = || log::check(&log::History { reads_uncommitted: true, ..history.clone() });
    if level == Some(Level::READ_UNCOMMITTED) {
        return Assessment::new(vec![uncommitted()], None);
    }

    let judgement = log::check(history);
    let mut levels = None;
    if let Some(anomaly) = judgement.anomalies.first()
        && summarize_levels
        && uncommitted().verdict == Verdict::Pass
    {
        levels = Some(LevelSummary {
            proven: vec![Level::READ_UNCOMMITTED.name()],
            broken: vec![Level::READ_COMMITTED.name()],
            why: anomaly.kind.meaning().to_string(),
            ..LevelSummary::default()
        });
    }
    Assessment::new(vec![judgement], levels)
}

/// Renders an anomaly that [`judge`] found. Returns `None` for a history of Splitbrain's own operations, whose
/// report shows more.
pub fn explain(history: &ParsedHistory, anomaly: &Anomaly) -> Option<Explanation> {
    let mut calls = Vec::with_capacity(anomaly.operations.len());
    for id in &anomaly.operations {
        calls.push(render_call(history, anomaly, *id)?);
    }

    // The sentences of the other checkers name the anomaly themselves.
    let sentences = match history {
        ParsedHistory::Log(_) | ParsedHistory::Jobs(_) | ParsedHistory::Watch(_) => {
            vec![describe(anomaly)]
        }
        _ => anomaly.explanation.clone(),
    };
    Some(Explanation { calls, sentences })
}

/// Renders one operation of an anomaly; `None` in a history of Splitbrain's own operations.
fn render_call(
    history: &ParsedHistory,
    anomaly: &Anomaly,
    id: OperationId,
) -> Option<ExplainedCall> {
    let index = id.0 as usize;
    let is_refused = id == anomaly.culprit;
    Some(match history {
        ParsedHistory::Log(log) => {
            let operation = &log.operations[index];
            render_observation(operation, log.show(operation, &anomaly.key), is_refused)
        }
        ParsedHistory::Jobs(all) => {
            render_observation(&all[index], all[index].to_string(), is_refused)
        }
        ParsedHistory::Watch(all) => {
            render_observation(&all[index], all[index].to_string(), is_refused)
        }
        ParsedHistory::KeyValue(calls) => calls::render(calls, index, is_refused),
        ParsedHistory::Mutex(calls) => calls::render(calls, index, is_refused),
        ParsedHistory::Set(calls) => calls::render(calls, index, is_refused),
        ParsedHistory::Counter(calls) => calls::render(calls, index, is_refused),
        ParsedHistory::UnorderedQueue(calls) => calls::render(calls, index, is_refused),
        ParsedHistory::Operations(_) => return None,
    })
}

fn render_observation<T>(
    operation: &Observation<T>,
    text: String,
    is_refused: bool,
) -> ExplainedCall {
    let Observation { client, began, ended, .. } = *operation;
    ExplainedCall { client: client.to_string(), text, began, ended, is_refused }
}

/// Judges a parsed history by its model, with a level summary.
#[cfg(test)]
pub(crate) fn assess(history: &ParsedHistory) -> Assessment {
    // Not through `judge`, which would hide a panic from the test.
    dispatch(
        Subject::Imported(history, None),
        Options { summarize_levels: true, ..Options::default() },
    )
}
