//! The way from a history file to its verdict: picks the checkers for what was read.
//!
//! `splitbrain check` and the cases in `workloads/tests/cases/` both call [`file`], so a case tests what
//! the program does.

use crate::checker::consistency::{self, Standing};
use crate::checker::frontier::{Budget, Decision};
use crate::checker::without_panic;
use crate::consistency::Level;
use crate::history::{Format, HistoryError, Opened, Reading, Remark};
use crate::recording::{Explanation, Recording};
use crate::verdict::{Judgement, Verdict};
use crate::workload;

/// A history and what was found out about it.
#[derive(Clone, Debug)]
pub struct Judged {
    /// The history, as it was read.
    pub opened: Opened,
    /// The result.
    pub finding: Finding,
}

/// What was found out about a history.
#[derive(Clone, Debug)]
pub enum Finding {
    /// The result of the checkers for a [`Recording::Operations`].
    Checkers {
        /// One for each checker.
        judgements: Vec<Judgement>,
        /// The levels that the history keeps, unless the caller asked for one level.
        levels: Option<Standing>,
    },
    /// A result that is about the history as a whole.
    Summary {
        /// The verdict.
        verdict: Verdict,
        /// The verdict in a sentence.
        sentence: String,
        /// The operations that prove a violation.
        explanation: Option<Explanation>,
    },
}

impl Finding {
    /// The verdict over all checkers; `unknown` if there is none.
    pub fn verdict(&self) -> Verdict {
        match self {
            Finding::Checkers { judgements, .. } => {
                let verdicts = judgements.iter().map(|judgement| judgement.verdict);
                verdicts.reduce(Verdict::and).unwrap_or(Verdict::Unknown)
            }
            Finding::Summary { verdict, .. } => *verdict,
        }
    }

    fn undecided(sentence: String) -> Self {
        Finding::Summary { verdict: Verdict::Unknown, sentence, explanation: None }
    }
}

/// Judges a file that was read with `reading`, by `level` or else by the strongest level.
///
/// A checker that panics gives the verdict `unknown`.
///
/// # Errors
///
/// [`HistoryError::Unfit`] if the level does not apply to this history.
pub fn file(
    mut opened: Opened,
    reading: &Reading,
    level: Option<Level>,
) -> Result<Judged, HistoryError> {
    if let Some(level) = level {
        expect_level_applies(&opened, level)?;
    }
    let mut is_run = opened.format == Format::Jsonl && reading.model.is_none();
    // The level replaces only the checkers of order, as the key `consistency` of a suite does.
    if is_run
        && level.is_some()
        && let Recording::Operations(history) = &mut opened.recording
    {
        history.header.consistency = level;
        is_run = history.operations.iter().any(|operation| operation.is_final);
        if !is_run {
            let why = "lost writes and agreement of nodes, because the file has no final reads";
            opened.remarks.push(Remark::Unchecked(why.to_string()));
        }
    }
    let finding = without_panic(|| find(&opened.recording, is_run, level));
    Ok(Judged { finding: finding.unwrap_or_else(Finding::undecided), opened })
}

fn expect_level_applies(opened: &Opened, level: Level) -> Result<(), HistoryError> {
    let what = if matches!(opened.recording, Recording::Observed(_)) {
        format!(
            "--consistency asks for an order of operations, but the model {} asks for other promises; \
             help: leave it out",
            opened.recording.model().name()
        )
    } else if level.needs_times() && opened.remarks.contains(&Remark::NoTimes) {
        format!("the file has no times, so it does not show whether it keeps {level}")
    } else {
        return Ok(());
    };
    Err(HistoryError::Unfit { what })
}

/// `is_run` says that the history is one of our own workloads, which names its checkers.
fn find(recording: &Recording, is_run: bool, level: Option<Level>) -> Finding {
    let (judgements, levels) = match (recording, level) {
        (Recording::Operations(history), _) if is_run => {
            let judgements = workload::judge(history);
            let levels = level.is_none().then(|| consistency::standing(history, &judgements));
            (judgements, levels.flatten())
        }
        (Recording::Operations(history), Some(level)) => {
            (vec![consistency::judge(history, level)], None)
        }
        (Recording::Operations(_), None) => recording.judge_with_levels(),
        (Recording::Observed(observed), _) => {
            let Judgement { verdict, summary, anomalies, .. } = observed.judge();
            let explanation = anomalies.first().map(|anomaly| observed.explain(anomaly));
            return Finding::Summary { verdict, sentence: summary, explanation };
        }
        _ => return search(recording, level),
    };
    Finding::Checkers { judgements, levels }
}

/// Searches for one order of all operations. If there is one, every level is kept; if not, only the
/// strongest level is known to be broken.
fn search(recording: &Recording, level: Option<Level>) -> Finding {
    let (verdict, sentence, explanation) = match (recording.decide(Budget::default()), level) {
        (Decision::Possible, _) => {
            (Verdict::Pass, "an order of all operations explains every answer", None)
        }
        (Decision::Impossible(_), Some(level)) if !level.is_strongest() => {
            return Finding::undecided(format!(
                "no order of the operations explains every answer, so the history is not linearizable; \
                 whether it keeps {level} is not known for the model {}",
                recording.model().name()
            ));
        }
        (Decision::Impossible(refusal), _) => (
            Verdict::Fail,
            "not linearizable: no order of the operations explains every answer",
            recording.explain(&refusal),
        ),
        // Undecided for lack of answers, not of time.
        (Decision::Undecided(overrun), _) if overrun.from == overrun.to => {
            return Finding::undecided(overrun.why);
        }
        (Decision::Undecided(overrun), _) => {
            return Finding::undecided(format!(
                "the search gave up between the lines {} and {}: {}",
                overrun.from, overrun.to, overrun.why
            ));
        }
    };
    Finding::Summary { verdict, sentence: sentence.to_string(), explanation }
}
