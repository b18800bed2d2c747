//! The entry point from a history to its verdict.
//!
//! [`judge`] chooses the checkers for a history and runs them. A run, the live check and `splitbrain check`
//! all call it. [`file()`] calls it once for each way in which an ambiguous file can be read.

mod calls;
mod counterexample;
mod file;
mod final_sums;
mod phantoms;
pub mod witness;

pub use counterexample::{level_judged, minimal};
pub use file::{JudgedFile, file};

use crate::checker::consistency::{self, LevelSummary};
use crate::checker::observation::Observation;
use crate::checker::streams::{jobs, log, watches};
use crate::checker::{self, registry, rw_register, transactions, truncated};
use crate::history::level::{self, Level};
use crate::history::{History, Kind, OperationId};
use crate::import::{ModelName, ParsedHistory};
use crate::verdict::{Anomaly, AnomalyKind, Judgement, Verdict};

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

/// Optional work of [`judge`].
#[derive(Clone, Copy, Debug, Default)]
pub struct Options {
    /// Also compute [`Assessment::levels`]. After a violation this can take longer than the verdict did.
    pub summarize_levels: bool,
}

/// The result of judging a history.
#[derive(Clone, Debug)]
pub struct Assessment {
    /// The verdict over all checkers; `Unknown` if no checker applies.
    pub verdict: Verdict,
    /// The result of each checker. Empty if the verdict comes from the generic search or from a caveat about
    /// the file.
    pub judgements: Vec<Judgement>,
    /// The consistency levels that the history satisfies and violates, if requested and applicable.
    pub levels: Option<LevelSummary>,
    /// The result in prose. Present unless `judgements` refer to the operations of a [`History`].
    pub conclusion: Option<Conclusion>,
}

/// A verdict in prose, for a history as a whole.
#[derive(Clone, Debug)]
pub struct Conclusion {
    /// The verdict in one sentence.
    pub sentence: String,
    /// The counterexample of a violation.
    pub explanation: Option<Explanation>,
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
    fn from_judgements(judgements: Vec<Judgement>, levels: Option<LevelSummary>) -> Self {
        let verdicts = judgements.iter().map(|judgement| judgement.verdict);
        let verdict = verdicts.reduce(Verdict::and).unwrap_or(Verdict::Unknown);
        Assessment { verdict, judgements, levels, conclusion: None }
    }

    fn concluded(verdict: Verdict, sentence: String, explanation: Option<Explanation>) -> Self {
        let conclusion = Some(Conclusion { sentence, explanation });
        Assessment { verdict, judgements: Vec::new(), levels: None, conclusion }
    }

    fn undecided(sentence: String) -> Self {
        Assessment::concluded(Verdict::Unknown, sentence, None)
    }

    /// Returns the reason for the verdict: the first counterexample, or else the deciding summary.
    pub fn reason(&self) -> String {
        let decisive = self.judgements.iter().find(|judgement| judgement.verdict == self.verdict);
        match (&self.conclusion, decisive) {
            (Some(Conclusion { explanation: Some(proof), .. }), _) => proof.sentences.join(" "),
            (Some(conclusion), _) => conclusion.sentence.clone(),
            (None, Some(judgement)) => {
                judgement.anomalies.first().map_or_else(|| judgement.summary.clone(), describe)
            }
            (None, None) => String::new(),
        }
    }
}

fn describe(anomaly: &Anomaly) -> String {
    format!("{}: {}", anomaly.kind, anomaly.explanation.join(" "))
}

/// Judges a history. An empty or truncated history never passes, and a checker that panics yields `Unknown`.
pub fn judge<'h>(subject: impl Into<Subject<'h>>, options: Options) -> Assessment {
    let subject = subject.into();
    checker::without_panic(|| dispatch(subject, options)).unwrap_or_else(Assessment::undecided)
}

/// Returns whether the final reads so far show a violation. The history may be that of a run in progress,
/// which can then give a store more time before it reads again.
pub fn final_state_fails(mut history: History) -> bool {
    history.complete = true;

    let checkers = registry::for_promise(&history.header.kind, history.header.consistency).iter();
    checkers.filter(|checker| checker::needs_final_reads(checker.name)).any(|checker| {
        checker::without_panic(|| (checker.check)(&history).verdict) == Ok(Verdict::Fail)
    })
}

fn dispatch(subject: Subject<'_>, options: Options) -> Assessment {
    let (parsed, level) = match subject {
        Subject::Imported(parsed, level) => (parsed, level),
        Subject::Run(history) => {
            let judgements = checker::run_all(history);
            let summarize = || consistency::summarize_levels(history, &judgements);
            let levels = options.summarize_levels.then(summarize).flatten();
            return Assessment::from_judgements(judgements, levels);
        }
    };
    let model = parsed.model();
    match parsed {
        ParsedHistory::Operations(history) => match level {
            Some(level) if level.is_convergent() => {
                Assessment::from_judgements(checker::run_convergent(history, level), None)
            }
            Some(level) => Assessment::from_judgements(at_level(history, level), None),
            None => imported(history, model, options),
        },
        ParsedHistory::KeyValue(calls) => calls::judge(calls, model, level),
        ParsedHistory::Mutex(calls) => calls::judge(calls, model, level),
        ParsedHistory::Set(calls) => calls::judge(calls, model, level),
        ParsedHistory::Counter(calls) => calls::judge(calls, model, level),
        ParsedHistory::UnorderedQueue(calls) => calls::judge(calls, model, level),
        ParsedHistory::Log(history) => with_conclusion(parsed, log::check(history)),
        ParsedHistory::Jobs(operations) => with_conclusion(parsed, jobs::check(operations)),
        ParsedHistory::Watch(operations) => with_conclusion(parsed, watches::check(operations)),
    }
}

/// Judges an imported history at a level. However old reads may be, the final read of a set must be complete.
fn at_level(history: &History, level: Level) -> Vec<Judgement> {
    let mut judgements = vec![consistency::judge(history, level)];
    if history.header.kind == Kind::Set
        && judgements[0].verdict != Verdict::Fail
        && history.operations.iter().any(|read| read.is_final)
    {
        let finally = checker::run_convergent(history, level::EVENTUAL.level()).into_iter();
        judgements.extend(finally.filter(|one| one.found.contains_key(&AnomalyKind::LostWrite)));
    }
    judgements
}

/// Runs those checkers of a model that do not depend on final reads.
fn imported(history: &History, model: ModelName, options: Options) -> Assessment {
    if let Some(prefix) = truncated::as_whole(history) {
        let judgements = imported(&prefix, model, Options::default()).judgements;
        let judgements = judgements.into_iter().map(truncated::of_beginning).collect();
        return Assessment::from_judgements(judgements, None);
    }
    // `--model register` also applies to the histories of other workloads on registers.
    let kind = if model == ModelName::Register { &Kind::Register } else { &history.header.kind };
    // Analyzing transactions is expensive, so the checkers and the level summary share one analysis.
    let (mut judgements, analysis) = match kind {
        Kind::Append => transactions::check_lists(history),
        Kind::RwRegister => {
            let (judgement, analysis) = rw_register::check_and_keep(history);
            (vec![judgement], analysis)
        }
        _ => {
            let checkers = registry::for_kind(kind).iter();
            let checkers = checkers.filter(|checker| !checker::needs_final_reads(checker.name));
            (checkers.map(|checker| (checker.check)(history)).collect(), None)
        }
    };
    if *kind == Kind::Register && history.operations.iter().any(|operation| operation.is_final) {
        // The final reads may not cover every key, so only a violation counts.
        let lost = (registry::LOST_REGISTER_WRITES.check)(history);
        judgements.extend((lost.verdict == Verdict::Fail).then_some(lost));
    }
    let summarize = || consistency::summarize_with(history, &judgements, analysis);
    let levels = options.summarize_levels.then(summarize).flatten();
    Assessment::from_judgements(judgements, levels)
}

/// Wraps the judgement of a log, job or watch history, and explains its first anomaly.
fn with_conclusion(history: &ParsedHistory, judgement: Judgement) -> Assessment {
    let explanation = judgement.anomalies.first().and_then(|anomaly| explain(history, anomaly));
    let conclusion = Some(Conclusion { sentence: judgement.summary.clone(), explanation });
    Assessment { conclusion, ..Assessment::from_judgements(vec![judgement], None) }
}

/// Renders an anomaly that [`judge`] found in a log, job or watch history. Returns `None` for other models.
pub fn explain(history: &ParsedHistory, anomaly: &Anomaly) -> Option<Explanation> {
    fn call<T>(operation: &Observation<T>, text: String, is_refused: bool) -> ExplainedCall {
        let Observation { client, began, ended, .. } = *operation;
        ExplainedCall { client: client.to_string(), text, began, ended, is_refused }
    }
    let render = |id: &OperationId| {
        let (index, is_refused) = (id.0 as usize, *id == anomaly.culprit);
        Some(match history {
            ParsedHistory::Log(log) => {
                let operation = &log.operations[index];
                call(operation, log.show(operation, &anomaly.key), is_refused)
            }
            ParsedHistory::Jobs(all) => call(&all[index], all[index].to_string(), is_refused),
            ParsedHistory::Watch(all) => call(&all[index], all[index].to_string(), is_refused),
            _ => return None,
        })
    };
    let calls = anomaly.operations.iter().map(render).collect::<Option<_>>()?;
    Some(Explanation { calls, sentences: vec![describe(anomaly)] })
}

/// Judges a parsed history by its model, with a level summary.
#[cfg(test)]
pub(crate) fn assess(history: &ParsedHistory) -> Assessment {
    // Not through `judge`, which would hide a panic from the test.
    dispatch(Subject::Imported(history, None), Options { summarize_levels: true })
}
