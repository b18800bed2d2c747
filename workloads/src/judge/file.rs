//! Judges a history file, which may be ambiguous or too incomplete for a verdict.
//!
//! A file with an [`Ambiguity`] is judged under each interpretation. If the verdicts agree, that verdict stands.
//! Otherwise the result is undecided and names the flag that resolves the ambiguity.

use super::{Assessment, Options, Subject, judge};
use crate::checker::search::Budget;
use crate::history::HistoryError;
use crate::history::level::Level;
use crate::import::options::Choice;
use crate::import::{
    Ambiguity, EventOrder, Format, ModelName, ParsedFile, ParsedHistory, ReadOptions, Remark,
    Sessions,
};
use crate::operation::ClientId;
use crate::verdict::Verdict;

/// A history file and its verdict.
#[derive(Clone, Debug)]
pub struct JudgedFile {
    /// The file, under the interpretation that `assessment` refers to.
    pub file: ParsedFile,
    /// The result.
    pub assessment: Assessment,
}

/// Judges a file that was parsed with `options`, at `level` or else at the strongest level.
///
/// `reread` parses the same file with other options.
///
/// # Errors
///
/// [`HistoryError::Incompatible`] if the level does not apply to this history; I/O errors of `reread`.
pub fn file(
    file: ParsedFile,
    options: &ReadOptions,
    level: Option<Level>,
    budget: Budget<'_>,
    reread: &mut dyn FnMut(&ReadOptions) -> Result<ParsedFile, HistoryError>,
) -> Result<JudgedFile, HistoryError> {
    let mut reported = judge_interpretation(file, options, level, budget)?;
    let verdict = reported.assessment.verdict;
    // Asking for a session-based level implies that processes are sessions.
    let sessions_are_implied = level.is_some_and(|level| level.needs_sessions());
    let passed_in_real_time =
        verdict == Verdict::Pass && level.is_none_or(|level| level.needs_real_time());
    let alternatives = |judged: &JudgedFile| {
        let relevant = judged.file.ambiguities.iter().filter(|ambiguity| {
            (verdict != Verdict::Pass || !ambiguity.only_weakens)
                && (ambiguity.flag != Sessions::FLAG || !sessions_are_implied)
                && (!ambiguity.adds_real_time || passed_in_real_time)
        });
        relevant.map(|ambiguity| (ambiguity.clone(), judged.assessment.reason())).collect()
    };
    let (mut pending, mut tried): (Vec<_>, _) = (alternatives(&reported), Vec::new());
    // Each pending interpretation differs in one option from one that was already judged.
    while let Some((ambiguity, reason)) = pending.pop() {
        let options = &ambiguity.options;
        if tried.contains(options) {
            continue;
        }
        tried.push(options.clone());
        let other =
            reread(options).and_then(|file| judge_interpretation(file, options, level, budget));
        let mut other = match other {
            Ok(other) => other,
            Err(error @ HistoryError::Io(_)) => return Err(error),
            // The file is invalid under this interpretation, which rules it out.
            Err(_) => continue,
        };
        pending.extend(alternatives(&other));
        let agrees = other.assessment.verdict == verdict;
        // Event order cannot change whether such a level holds, only whether the search finishes.
        if verdict == Verdict::Unknown
            && level.is_some_and(|level| Level::SERIALIZABLE.implies(level))
            && matches!(ambiguity.flag, EventOrder::FLAG | Sessions::FLAG)
        {
            if !agrees && other.file.ambiguities.is_empty() {
                return Ok(other);
            }
        } else if !agrees {
            let first = (verdict, reason);
            return Ok(disagreement(reported.file, &ambiguity, first, &other.assessment));
        } else if ambiguity.only_weakens && verdict == Verdict::Fail {
            // Report the violation that does not depend on the stricter interpretation.
            let remark = format!("{}; it also fails with {}", ambiguity.other, ambiguity.taken);
            other.file.remarks.push(Remark::Interpretation(remark));
            reported = other;
        }
    }
    Ok(reported)
}

/// Builds the undecided result for two interpretations with different verdicts. `first` is the verdict and
/// reason of the default interpretation.
fn disagreement(
    mut file: ParsedFile,
    ambiguity: &Ambiguity,
    first: (Verdict, String),
    second: &Assessment,
) -> JudgedFile {
    let Ambiguity { line, what, taken, other, .. } = ambiguity;
    let results = [(taken, first), (other, (second.verdict, second.reason()))];
    file.remarks = Vec::from(results.map(|(flag, (verdict, reason))| {
        Remark::Interpretation(match verdict {
            Verdict::Pass => format!("with {flag} it passes"),
            Verdict::Fail => format!("with {flag} it fails: {reason}"),
            Verdict::Unknown => format!("with {flag} it is undecided: {reason}"),
        })
    }));
    let assessment = Assessment::undecided(format!(
        "the verdict depends on how the file is read. In line {line} {what}; say what is meant with \
         {taken} or {other}"
    ));
    JudgedFile { file, assessment }
}

/// Judges one interpretation of a file, and withdraws a verdict that the file's remarks do not support.
fn judge_interpretation(
    mut file: ParsedFile,
    options: &ReadOptions,
    level: Option<Level>,
    budget: Budget<'_>,
) -> Result<JudgedFile, HistoryError> {
    let mut level = level;
    if let Some(level) = &mut level {
        expect_level_applies(&file, *level)?;
        if let ParsedHistory::Operations(history) = &mut file.history
            && level.is_convergent()
        {
            *level = level.or_conflicts_of(history.header.consistency);
            history.header.consistency = Some(*level);
        }
    }
    let mut is_run = file.format == Format::Jsonl && options.model.is_none();
    // As with `consistency` in a suite, the level replaces only the ordering checkers.
    if is_run
        && level.is_some()
        && let ParsedHistory::Operations(history) = &mut file.history
    {
        history.header.consistency = level;
        is_run = history.operations.iter().any(|operation| operation.is_final);
        if !is_run {
            let what = "lost writes and agreement of nodes, because the file has no final reads";
            file.remarks.push(Remark::Unchecked(what.to_string()));
        }
    }
    let subject = match &file.history {
        ParsedHistory::Operations(history) if is_run => Subject::Run(history),
        history => Subject::Imported(history, level),
    };
    let assessment = judge(subject, Options { summarize_levels: level.is_none(), budget });
    if assessment.verdict == Verdict::Pass {
        let reason = level.and_then(|level| suspicious_time_unit(&file, level, budget));
        file.remarks.extend(reason.map(Remark::NoPass));
    }
    let caveat = file.remarks.iter().find_map(|remark| match (remark, assessment.verdict) {
        (Remark::NoPass(reason), Verdict::Pass) => Some(reason.clone()),
        (Remark::NoProof(reason), Verdict::Fail) => {
            Some(format!("{reason}, so this is not proven: {}", assessment.reason()))
        }
        _ => None,
    });
    Ok(JudgedFile { assessment: caveat.map_or(assessment, Assessment::undecided), file })
}

/// Returns why a pass of bounded staleness may rest on a wrong time unit. `:time` is read as nanoseconds. If
/// the file uses a larger unit, the whole history seems shorter than the bound, and every stale read passes.
fn suspicious_time_unit(file: &ParsedFile, level: Level, budget: Budget<'_>) -> Option<String> {
    /// No round trip to a store is faster.
    const FASTEST_MICROS: u64 = 20;
    let (Some(age), ParsedHistory::Operations(history)) = (level.max_age(), &file.history) else {
        return None;
    };
    let operations = history.operations.iter().filter(|op| op.client != ClientId::INITIAL);
    let times = operations.filter_map(|op| Some((op.invoked.at.0, op.completed?.at.0)));
    let times: Vec<(u64, u64)> = times.collect();
    let first = times.iter().map(|(began, _)| *began).min()?;
    let span = times.iter().map(|(_, ended)| *ended).max()?.saturating_sub(first);
    let too_fast = times.iter().filter(|(began, ended)| *ended < began + FASTEST_MICROS).count();
    let is_suspicious = file.format != Format::Jsonl && span <= age.0 && 2 * too_fast > times.len();
    // A linearizable history satisfies the bound in any unit.
    let subject = Subject::Imported(&file.history, Some(Level::LINEARIZABLE));
    (is_suspicious && judge(subject, Options { budget, ..Options::default() }).verdict != Verdict::Pass).then(|| {
        format!(
            "the history is not linearizable, and :time does not look like nanoseconds: all operations \
             would have taken {span} microseconds. Convert the times to check {level}"
        )
    })
}

fn expect_level_applies(file: &ParsedFile, level: Level) -> Result<(), HistoryError> {
    let model = file.history.model();
    let is_of_consumers = [Level::READ_COMMITTED, Level::READ_UNCOMMITTED].contains(&level);
    let has_no_levels = matches!(model, ModelName::Jobs | ModelName::Watch)
        || model == ModelName::Log && (!is_of_consumers || file.format == Format::Jsonl)
        || model == ModelName::UniqueIds && file.format != Format::Jsonl;
    let what = if has_no_levels {
        format!(
            "--consistency asks for an order of operations, but the model {} asks for other promises; \
             help: leave it out",
            model.name()
        )
    } else if level.needs_times() && file.remarks.contains(&Remark::NoTimes) {
        format!(
            "the file has no times in a known unit, so it does not show whether it keeps {level}; \
             help: give each invocation and completion a :time in nanoseconds"
        )
    } else {
        return Ok(());
    };
    Err(HistoryError::Incompatible { what })
}
