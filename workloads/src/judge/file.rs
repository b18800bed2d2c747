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
/// A file can be ambiguous: a read of `nil`, for example, may or may not mean that the key was absent. Then
/// `reread` parses it again with the options of each other *interpretation* that could change the verdict.
/// If their verdicts differ, the result is undecided.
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

    // Each pending interpretation differs in one option from one that was already judged. `reason` is the
    // reason for the verdict of that one. `ambiguity.taken` is its flag, such as `--nil-read absent`, and
    // `ambiguity.other` the flag of the pending one.
    let mut pending = alternatives(&reported, verdict, level);
    let mut tried = Vec::new();
    while let Some(Alternative { ambiguity, reason }) = pending.pop() {
        let options = &ambiguity.options;
        if tried.contains(options) {
            continue;
        }
        tried.push(options.clone());

        let judged =
            reread(options).and_then(|file| judge_interpretation(file, options, level, budget));
        let mut other = match judged {
            Ok(other) => other,
            Err(error @ HistoryError::Io(_)) => return Err(error),
            // The file is invalid under this interpretation, which rules it out.
            Err(_) => continue,
        };
        pending.extend(alternatives(&other, verdict, level));

        let agrees = other.assessment.verdict == verdict;
        if verdict == Verdict::Unknown && affects_only_search(&ambiguity, level) {
            // This ambiguity cannot change whether the level holds, only whether the search finishes. So
            // adopt a verdict that the other interpretation has reached, unless that is ambiguous too.
            if !agrees && other.file.ambiguities.is_empty() {
                return Ok(other);
            }
        } else if !agrees {
            let first_result = (verdict, reason);
            return Ok(disagreement(reported.file, &ambiguity, first_result, &other.assessment));
        } else if ambiguity.only_weakens && verdict == Verdict::Fail {
            // Both fail, and the other interpretation assumes less, so its violation is the better proof.
            let remark = format!("{}; it also fails with {}", ambiguity.other, ambiguity.taken);
            other.file.remarks.push(Remark::Interpretation(remark));
            reported = other;
        }
    }
    Ok(reported)
}

/// An interpretation that is still to be judged.
struct Alternative {
    ambiguity: Ambiguity,
    /// The reason for the verdict under the interpretation that has this ambiguity.
    reason: String,
}

/// Returns the other interpretations of a judged file that could change `verdict`.
fn alternatives(judged: &JudgedFile, verdict: Verdict, level: Option<Level>) -> Vec<Alternative> {
    let relevant =
        judged.file.ambiguities.iter().filter(|ambiguity| can_change(ambiguity, verdict, level));
    relevant
        .map(|ambiguity| Alternative {
            ambiguity: ambiguity.clone(),
            reason: judged.assessment.reason(),
        })
        .collect()
}

/// Returns whether the other interpretation of an ambiguity could change a verdict at `level`.
fn can_change(ambiguity: &Ambiguity, verdict: Verdict, level: Option<Level>) -> bool {
    if verdict == Verdict::Pass && ambiguity.only_weakens {
        return false;
    }

    // Asking for a session-based level implies that processes are sessions.
    if ambiguity.flag == Sessions::FLAG && level.is_some_and(|level| level.needs_sessions()) {
        return false;
    }

    let passed_in_real_time =
        verdict == Verdict::Pass && level.is_none_or(|level| level.needs_real_time());
    !ambiguity.adds_real_time || passed_in_real_time
}

/// Returns whether an ambiguity is about the event order, and the level is at most serializability. Event
/// order cannot change whether such a level holds, only whether the search finishes.
fn affects_only_search(ambiguity: &Ambiguity, level: Option<Level>) -> bool {
    level.is_some_and(|level| Level::SERIALIZABLE.implies(level))
        && matches!(ambiguity.flag, EventOrder::FLAG | Sessions::FLAG)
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

/// Judges a file as it was parsed with `options`, without regard to other ways to read it. A pass or a
/// failure becomes undecided if a remark on the file says that it has too little information for that
/// verdict.
fn judge_interpretation(
    mut file: ParsedFile,
    options: &ReadOptions,
    level: Option<Level>,
    budget: Budget<'_>,
) -> Result<JudgedFile, HistoryError> {
    let level = level.map(|level| apply_level(&mut file, level)).transpose()?;

    let is_run = prepare_as_run(&mut file, options, level);
    let subject = match &file.history {
        ParsedHistory::Operations(history) if is_run => Subject::Run(history),
        history => Subject::Imported(history, level),
    };
    let assessment = judge(subject, Options { summarize_levels: level.is_none(), budget });

    if assessment.verdict == Verdict::Pass
        && let Some(level) = level
        && let Some(reason) = suspicious_time_unit(&file, level, budget)
    {
        file.remarks.push(Remark::NoPass(reason));
    }
    let assessment = withdraw_if_unsupported(assessment, &file.remarks);
    Ok(JudgedFile { file, assessment })
}

/// Returns whether to judge a file like a run, with all checkers of its workload. That is for a history
/// that Splitbrain recorded, unless `options` name a model.
///
/// A requested `level` goes into the header of such a history. As with `consistency` in a suite, it
/// replaces only the ordering checkers. The others need final reads, so without any this adds a remark and
/// returns false.
fn prepare_as_run(file: &mut ParsedFile, options: &ReadOptions, level: Option<Level>) -> bool {
    if file.format != Format::Jsonl || options.model.is_some() {
        return false;
    }

    if level.is_some()
        && let ParsedHistory::Operations(history) = &mut file.history
    {
        history.header.consistency = level;
        let has_final_reads = history.operations.iter().any(|operation| operation.is_final);
        if !has_final_reads {
            let what = "lost writes and agreement of nodes, because the file has no final reads";
            file.remarks.push(Remark::Unchecked(what.to_string()));
            return false;
        }
    }
    true
}

/// Checks that a requested level applies to the file, and returns the level to judge. A convergent level is
/// combined with the one in the history's header, and replaces it.
fn apply_level(file: &mut ParsedFile, level: Level) -> Result<Level, HistoryError> {
    expect_level_applies(file, level)?;

    if let ParsedHistory::Operations(history) = &mut file.history
        && level.is_convergent()
    {
        let combined = level.or_conflicts_of(history.header.consistency);
        history.header.consistency = Some(combined);
        return Ok(combined);
    }
    Ok(level)
}

/// Makes a pass or a failure undecided if a remark says that the file has too little information for it.
fn withdraw_if_unsupported(assessment: Assessment, remarks: &[Remark]) -> Assessment {
    let caveat = remarks.iter().find_map(|remark| match (remark, assessment.verdict) {
        (Remark::NoPass(reason), Verdict::Pass) => Some(reason.clone()),
        (Remark::NoProof(reason), Verdict::Fail) => {
            Some(format!("{reason}, so this is not proven: {}", assessment.reason()))
        }
        _ => None,
    });
    caveat.map_or(assessment, Assessment::undecided)
}

/// Returns why a pass of bounded staleness may rest on a wrong time unit, or `None` if the pass can stand.
///
/// `:time` in an imported file is read as nanoseconds. If the file uses a larger unit, most operations seem
/// impossibly fast, the whole history seems shorter than the bound, and every stale read passes.
fn suspicious_time_unit(file: &ParsedFile, level: Level, budget: Budget<'_>) -> Option<String> {
    /// No round trip to a store is faster.
    const FASTEST_MICROS: u64 = 20;

    let bound = level.max_age()?;
    let ParsedHistory::Operations(history) = &file.history else { return None };

    // The invocation and completion of each operation, except the made-up writes of the initial values.
    let operations = history.operations.iter().filter(|op| op.client != ClientId::INITIAL);
    let times: Vec<(u64, u64)> =
        operations.filter_map(|op| Some((op.invoked.at.0, op.completed?.at.0))).collect();
    let first = times.iter().map(|(began, _)| *began).min()?;
    let span = times.iter().map(|(_, ended)| *ended).max()?.saturating_sub(first);

    let too_fast = times.iter().filter(|(began, ended)| *ended < began + FASTEST_MICROS).count();
    let most_are_too_fast = 2 * too_fast > times.len();
    let is_imported = file.format != Format::Jsonl;
    let is_suspicious = is_imported && span <= bound.0 && most_are_too_fast;
    if !is_suspicious {
        return None;
    }

    // A linearizable history satisfies the bound in any unit.
    let subject = Subject::Imported(&file.history, Some(Level::LINEARIZABLE));
    if judge(subject, Options { budget, ..Options::default() }).verdict == Verdict::Pass {
        return None;
    }
    Some(format!(
        "the history is not linearizable, and :time does not look like nanoseconds: all operations \
         would have taken {span} microseconds. Convert the times to check {level}"
    ))
}

/// Rejects a level that the checker of the file's model does not know, or that needs times which the file
/// lacks. Most models take any level. Jobs, watches, logs and unique IDs have promises of their own.
fn expect_level_applies(file: &ParsedFile, level: Level) -> Result<(), HistoryError> {
    let model = file.history.model();
    let is_imported = file.format != Format::Jsonl;
    let applies = match model {
        ModelName::Jobs | ModelName::Watch => false,
        // These two levels say whether consumers may get the messages of uncommitted transactions. The
        // workload `log` of Splitbrain has no transactions.
        ModelName::Log => {
            is_imported && [Level::READ_COMMITTED, Level::READ_UNCOMMITTED].contains(&level)
        }
        // Splitbrain's workload takes its IDs from a counter, whose operations have an order. Imported IDs
        // need only differ.
        ModelName::UniqueIds => !is_imported,
        _ => true,
    };
    if !applies {
        let what = format!(
            "--consistency asks for an order of operations, but the model {} asks for other \
             promises",
            model.name()
        );
        return Err(HistoryError::incompatible(what).with_help("leave it out"));
    }

    if level.needs_times() && file.remarks.contains(&Remark::NoTimes) {
        let what = format!(
            "the file has no times in a known unit, so it does not show whether it keeps {level}"
        );
        let help = "give each invocation and completion a :time in nanoseconds";
        return Err(HistoryError::incompatible(what).with_help(help));
    }
    Ok(())
}
