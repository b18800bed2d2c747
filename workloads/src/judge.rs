//! The way from a history file to its verdict: picks the checkers for what was read.
//!
//! If the file can be read in several ways ([`Ambiguity`]), it is judged under each of them. Their common
//! verdict stands; if two differ, the result is undecided and names the flag that settles it.
//!
//! `splitbrain check` and the cases in `workloads/tests/cases/` both call [`file`], so a case tests what
//! the program does.

use crate::checker::consistency::{self, Standing};
use crate::checker::search::{Budget, Decision};
use crate::checker::without_panic;
use crate::history::{
    Ambiguity, Choice, EventOrder, Format, HistoryError, Opened, Reading, Remark, Sessions,
};
use crate::operation::ClientId;
use crate::recording::{Explanation, ModelName, Recording};
use crate::verdict::level::{Bound, Level, implies};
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

    /// Why the verdict is what it is, in a few words.
    fn reason(&self) -> String {
        match self {
            Finding::Checkers { judgements, .. } => {
                let decisive = judgements.iter().find(|one| one.verdict == self.verdict());
                decisive.map_or_else(String::new, |judgement| match judgement.anomalies.first() {
                    Some(first) => format!("{}: {}", first.kind, first.explanation.join(" ")),
                    None => judgement.summary.clone(),
                })
            }
            Finding::Summary { explanation: Some(explanation), .. } => {
                explanation.sentences.join(" ")
            }
            Finding::Summary { sentence, .. } => sentence.clone(),
        }
    }

    fn undecided(sentence: String) -> Self {
        Finding::Summary { verdict: Verdict::Unknown, sentence, explanation: None }
    }
}

/// Judges a file that was read with `reading`, by `level` or else by the strongest level.
///
/// `read_again` reads the same file in another way. A checker that panics gives the verdict `unknown`.
///
/// # Errors
///
/// [`HistoryError::Unfit`] if the level does not apply to this history, and I/O errors of `read_again`.
pub fn file(
    opened: Opened,
    reading: &Reading,
    level: Option<Level>,
    mut read_again: impl FnMut(&Reading) -> Result<Opened, HistoryError>,
) -> Result<Judged, HistoryError> {
    let mut shown = as_read(opened, reading, level)?;
    let verdict = shown.finding.verdict();
    // A caller who asks for a level about sessions has said that the processes are sessions.
    let is_of_sessions = level.is_some_and(is_only_of_sessions);
    let passed_in_real_time =
        verdict == Verdict::Pass && level.is_none_or(|level| level.row.needs_real_time());
    let (mut pending, mut tried) = (Vec::new(), Vec::new());
    let others = |judged: &Judged| {
        let ambiguities = judged.opened.ambiguities.iter();
        let matter = ambiguities.filter(|open| verdict != Verdict::Pass || !open.only_weakens);
        let matter = matter.filter(|open| open.flag != Sessions::FLAG || !is_of_sessions);
        let matter = matter.filter(|open| !open.adds_real_time || passed_in_real_time);
        matter.map(|open| (open.clone(), judged.finding.reason())).collect::<Vec<_>>()
    };
    pending.extend(others(&shown));
    // Each reading differs in one answer from one that was judged before it.
    while let Some((ambiguity, reason)) = pending.pop() {
        let reading = &ambiguity.reading;
        if tried.contains(reading) {
            continue;
        }
        tried.push(reading.clone());
        let mut other = match read_again(reading).and_then(|other| as_read(other, reading, level)) {
            Ok(other) => other,
            Err(error @ HistoryError::Io(_)) => return Err(error),
            // The file makes no sense that way.
            Err(_) => continue,
        };
        // The order of events cannot change whether such a level is kept, only whether a search finds out.
        if verdict == Verdict::Unknown
            && level.is_some_and(ignores_order)
            && matches!(ambiguity.flag, EventOrder::FLAG | Sessions::FLAG)
        {
            if other.finding.verdict() != verdict && other.opened.ambiguities.is_empty() {
                return Ok(other);
            }
            pending.extend(others(&other));
            continue;
        }
        if other.finding.verdict() != verdict {
            return Ok(disagreement(shown.opened, &ambiguity, (verdict, reason), &other.finding));
        }
        pending.extend(others(&other));
        // The violation to show is one that does not depend on the stricter reading.
        if ambiguity.only_weakens && verdict == Verdict::Fail {
            let Ambiguity { taken, other: flag, .. } = &ambiguity;
            other
                .opened
                .remarks
                .push(Remark::Reading(format!("{flag}; it also fails with {taken}")));
            shown = other;
        }
    }
    Ok(shown)
}

/// Whether a level depends neither on real time nor on sessions.
fn ignores_order(level: Level) -> bool {
    implies(Level::named("serializable").row, level.row)
}

/// Whether a level depends on the order within sessions, and not on real time.
fn is_only_of_sessions(level: Level) -> bool {
    let implies_any =
        |names: &[&str]| names.iter().any(|name| implies(level.row, Level::named(name).row));
    implies_any(&["read-your-writes", "monotonic-reads", "monotonic-writes", "writes-follow-reads"])
        && !implies_any(&["linearizable", "strong-snapshot-isolation"])
}

/// The result for a file whose verdict depends on an answer. `taken` is the verdict and its reason under the
/// first answer.
fn disagreement(
    mut opened: Opened,
    ambiguity: &Ambiguity,
    taken: (Verdict, String),
    other: &Finding,
) -> Judged {
    let Ambiguity { line, what, taken: one_flag, other: other_flag, .. } = ambiguity;
    opened.remarks.clear();
    for (flag, (verdict, reason)) in
        [(one_flag, taken), (other_flag, (other.verdict(), other.reason()))]
    {
        opened.remarks.push(Remark::Reading(match verdict {
            Verdict::Pass => format!("with {flag} it passes"),
            Verdict::Fail => format!("with {flag} it fails: {reason}"),
            Verdict::Unknown => format!("with {flag} it is undecided: {reason}"),
        }));
    }
    let finding = Finding::undecided(format!(
        "the verdict depends on how the file is read. In line {line} {what}; say what is meant with \
         {one_flag} or {other_flag}"
    ));
    Judged { opened, finding }
}

/// Judges a file under the one reading that it was read with.
fn as_read(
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
    let finding = finding.unwrap_or_else(Finding::undecided);
    if finding.verdict() == Verdict::Pass {
        let doubt = level.and_then(|level| doubt_about_unit(&opened, level));
        opened.remarks.extend(doubt.map(Remark::NoPass));
    }
    let doubt = opened.remarks.iter().find_map(|remark| match (remark, finding.verdict()) {
        (Remark::NoPass(why), Verdict::Pass) => Some(why.clone()),
        (Remark::NoProof(why), Verdict::Fail) => {
            Some(format!("{why}, so this is not proven: {}", finding.reason()))
        }
        _ => None,
    });
    Ok(Judged { finding: doubt.map_or(finding, Finding::undecided), opened })
}

/// Why a pass at a bound on the age of reads may rest on a wrong unit. `:time` is read as nanoseconds. If it
/// is in a larger unit, the whole history seems shorter than the bound, and every old read passes.
fn doubt_about_unit(opened: &Opened, level: Level) -> Option<String> {
    /// No round trip to a store is faster.
    const FASTEST_MICROS: u64 = 20;
    let (Some(Bound::Age(age)), Recording::Operations(history)) = (level.bound, &opened.recording)
    else {
        return None;
    };
    let operations = history.operations.iter().filter(|op| op.client != ClientId::INITIAL);
    let times = operations.filter_map(|op| Some((op.invoked.at.0, op.completed?.at.0)));
    let times: Vec<(u64, u64)> = times.collect();
    let first = times.iter().map(|(began, _)| *began).min()?;
    let span = times.iter().map(|(_, ended)| *ended).max()?.saturating_sub(first);
    let too_fast = times.iter().filter(|(began, ended)| *ended < began + FASTEST_MICROS).count();
    let is_doubtful = opened.format != Format::Jsonl && span <= age.0 && 2 * too_fast > times.len();
    // A linearizable history keeps the bound in any unit.
    let is_linearizable =
        || consistency::judge(history, Level::named("linearizable")).verdict == Verdict::Pass;
    (is_doubtful && !is_linearizable()).then(|| {
        format!(
            "the history is not linearizable, and :time does not look like nanoseconds: all operations \
             would have taken {span} microseconds. Convert the times to check {level}"
        )
    })
}

fn expect_level_applies(opened: &Opened, level: Level) -> Result<(), HistoryError> {
    let is_of_ids =
        opened.format != Format::Jsonl && opened.recording.model() == ModelName::UniqueIds;
    let what = if is_of_ids || matches!(opened.recording, Recording::Observed(_)) {
        format!(
            "--consistency asks for an order of operations, but the model {} asks for other promises; \
             help: leave it out",
            opened.recording.model().name()
        )
    } else if level.needs_times() && opened.remarks.contains(&Remark::NoTimes) {
        format!(
            "the file has no times in a known unit, so it does not show whether it keeps {level}; \
             help: give each invocation and completion a :time in nanoseconds"
        )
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
/// strongest level is known to be broken, unless an answer is impossible in every order.
fn search(recording: &Recording, level: Option<Level>) -> Finding {
    // Read uncommitted allows to see failed updates, and these recordings do not have them.
    let uncommitted = Level::named("read-uncommitted");
    if let Some(level) = level.filter(|level| !level.is_strongest() && *level != uncommitted)
        && let Some(explanation) = recording.phantom()
    {
        let sentence = format!("not {level}: an answer shows what no update can have produced");
        let explanation = Some(explanation);
        return Finding::Summary { verdict: Verdict::Fail, sentence, explanation };
    }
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
