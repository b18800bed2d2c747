//! `splitbrain check`: judges recorded histories without starting a cluster.
//!
//! A single history gets a full report, while several histories get one line each. For example,
//! `splitbrain check history.edn` detects the file's format and data type, runs the checkers, and
//! prints a counterexample if there is one. `splitbrain check runs/latest` instead judges every run
//! in that suite again, and compares each new result with the recorded one.

mod ambiguity;
mod budget;
mod outline;
mod runs;
mod source;

use std::mem::ManuallyDrop;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use clap::builder::PossibleValuesParser;
use consistency_checker::check::{Assessment, LevelSummary, Options, check};
use consistency_checker::recheck::brute_force;
use consistency_checker::search::Budget;
use splitbrain_config::units::Time;
use splitbrain_history::History;
use splitbrain_history::level::{Conflicts, Level};
use splitbrain_history::verdict::{AnomalyKind, Judgement, Verdict};
use splitbrain_import::{Format, ModelName, ParsedFile, ParsedHistory, ReadOptions, Remark};
use splitbrain_judge::measure::main_anomaly::{MainAnomaly, main_anomaly};
use splitbrain_judge::{recheck, wording};
use splitbrain_record::{Diagnostic, ExitCode, Opinion};
use splitbrain_reports::text::{self, HistoryReport, ModelReport};
use splitbrain_results::directory::SuiteDirectory;

use super::arguments::results_path;
use super::failure::{CommandResult, Failure};
use super::screen::{eprint, print};
use super::style::{self, StyleArgs};
use ambiguity::AmbiguityArgs;
use source::Source;
use strum::IntoEnumIterator as _;

#[derive(clap::Args)]
pub(super) struct Args {
    /// History file, or a run, suite or Jepsen test directory; if you give several, each gets one
    /// line
    #[arg(value_name = "HISTORY|RUN", required = true, value_parser = results_path())]
    paths: Vec<PathBuf>,
    /// History format; `auto` detects it from the first lines
    #[arg(long, default_value = "auto", value_parser = formats(), help_heading = "History")]
    format: String,
    /// Data type that the operations act on; `auto` detects it from the operations
    #[arg(long, default_value = "auto", value_parser = models(), help_heading = "History")]
    model: String,
    /// Initial value, such as 0, nil, x=0,y=1 or held, or a bank's total; the default depends on the
    /// tool that wrote the history
    #[arg(long, value_name = "VALUE", help_heading = "History")]
    initial: Option<String>,
    /// Consistency level to check instead of the strongest, such as snapshot-isolation; see
    /// `splitbrain list levels`
    #[arg(long, value_name = "LEVEL", help_heading = "History")]
    consistency: Option<Level>,
    /// Conflict rule for the eventual and regular levels: last-writer-wins, any-concurrent or siblings
    #[arg(long, value_name = "RULE", requires = "consistency", help_heading = "History")]
    conflicts: Option<Conflicts>,
    /// Time limit for each history; a history without a verdict by then is undecided
    #[arg(long, value_name = "TIME", default_value = "1m")]
    budget: Time,
    #[command(flatten)]
    ambiguity: AmbiguityArgs,
    /// Print on stderr how long reading and checking took
    #[arg(long, help_heading = "Output")]
    timing: bool,
    #[command(flatten)]
    style: StyleArgs,
}

/// The `--format` and `--model` value that requests autodetection.
const AUTO: &str = "auto";

fn formats() -> PossibleValuesParser {
    PossibleValuesParser::new([AUTO].into_iter().chain(Format::iter().map(Format::name)))
}

/// Accepts our model names, and the aliases that other tools use.
fn models() -> PossibleValuesParser {
    let ours = ModelName::iter().map(ModelName::name);
    let theirs = ModelName::ALIASES.map(|(name, _)| name);
    PossibleValuesParser::new([AUTO].into_iter().chain(ours).chain(theirs))
}

pub(super) fn main(args: &Args) -> CommandResult {
    let [path] = args.paths.as_slice() else {
        return check_several(args);
    };

    if let Some(checked) = outline::check(path, args)? {
        print(&checked.report());
        return Ok(ExitCode::from_result(checked.result));
    }

    if let Some(suite) = SuiteDirectory::open(path) {
        if args.consistency.is_some() {
            return Err(Failure::usage(Diagnostic::new(
                "--consistency does not apply to a suite directory, whose runs are checked at \
                 their original levels",
                format!("give the directories of its runs: {}/*/", path.display()),
            )));
        }
        return runs::check_suite(&suite, args);
    }

    if let Some(checked) = runs::rejudge_run(path, args)? {
        return Ok(runs::print_run(&checked, args));
    }
    check_one(&Source::open(path)?, args)
}

/// A history file and its verdict.
struct JudgedFile {
    file: ParsedFile,
    assessment: Assessment,
}

/// Judges one history, and prints the full report.
fn check_one(source: &Source, args: &Args) -> CommandResult {
    let mut timer = Timer::new(args);
    // Freeing millions of operations takes time, and the process exits anyway.
    let judged = ManuallyDrop::new(judge_file(source, args, &mut timer)?);
    let JudgedFile { file, assessment } = &*judged;

    timer.report(args, file.history.operations());

    Ok(match &file.history {
        ParsedHistory::Operations(history) if !assessment.is_withheld() => {
            report_operations(source.path(), args, history, &judged)
        }
        _ => report_model(source.path(), args, &judged),
    })
}

/// Returns the label and text for a remark's row in the report.
fn remark_row(remark: &Remark) -> (&'static str, String) {
    match remark.clone() {
        Remark::Order(order) => ("order", order),
        Remark::Clients(clients) => ("clients", clients),
        Remark::Initial(initial) => ("initial", initial),
        Remark::CutOff(place) => ("cut off", place),
        Remark::Unchecked(what) => ("unchecked", what),
        Remark::NoTimes => {
            ("times", "none in a known unit; each line counts as 0.001 s".to_string())
        }
    }
}

fn judge_file(source: &Source, args: &Args, timer: &mut Timer) -> Result<JudgedFile, Failure> {
    let level = level(args)?;
    let file = timer.reading(|| source.read(&read_options(args, level)))?;

    let summarize_levels = level.is_none_or(Level::is_strongest);
    let assessment =
        timer.judging(|budget| check(&file.history, level, Options { summarize_levels, budget }));
    Ok(JudgedFile { assessment: assessment.map_err(|error| source.refused(&error))?, file })
}

/// Returns the consistency level that the options ask for. `None` means the run's own level, or
/// else the strongest.
fn level(args: &Args) -> Result<Option<Level>, Failure> {
    let Some(level) = args.consistency else {
        // Jepsen's `set-full` checker allows stale reads.
        return Ok((args.model == "set-full").then_some(Level::EVENTUAL));
    };
    let Some(rule) = args.conflicts else { return Ok(Some(level)) };

    match level.with_conflicts(rule) {
        Some(with_rule) => Ok(Some(with_rule)),
        None => Err(Failure::usage(Diagnostic::new(
            format!("{level} has no conflict rule"),
            "omit --conflicts, or ask for --consistency eventual or regular",
        ))),
    }
}

fn read_options(args: &Args, level: Option<Level>) -> ReadOptions {
    ReadOptions {
        format: Format::iter().find(|format| format.name() == args.format),
        model: args.model.parse().ok(),
        initial: args.initial.clone(),
        nil_read: args.ambiguity.nil_read,
        order: args.ambiguity.order,
        sessions: args.ambiguity.sessions,
        ok_false: args.ambiguity.ok_false,
        written: args.ambiguity.written,
        pairs: args.ambiguity.pairs,
        ignored_fields: args.ambiguity.ignore_field.clone(),
        level,
    }
}

/// Prints the report for a history that doesn't use our workloads' operations, or whose verdict is
/// withheld.
fn report_model(path: &Path, args: &Args, judged: &JudgedFile) -> ExitCode {
    let JudgedFile { file, assessment } = judged;
    let decisive = assessment.decisive().expect("every model has a checker");
    let anomaly = decisive.anomalies.first();
    let explanation = match &file.history {
        ParsedHistory::Model(history) => anomaly.map(|anomaly| history.explain(anomaly)),
        ParsedHistory::Operations(_) => None,
    };

    let verdict = assessment.verdict;
    let code = exit_code(verdict);

    let report = ModelReport {
        file: &path.display().to_string(),
        format: file.format.name(),
        model: file.history.model().name(),
        operations: file.history.operations(),
        verdict,
        sentence: &decisive.summary,
        levels: assessment.levels.as_ref(),
        explanation: explanation.as_ref(),
        remarks: &file.remarks.iter().map(remark_row).collect::<Vec<_>>(),
        exit_code: code as u8,
        exit_reason: reason(code),
    };
    print(&text::model_report(&report, &style::stdout(args.style)));
    code
}

/// Prints the `splitbrain check` report for a history that uses our workloads' operations, and
/// returns the exit code. `history` must be the history in `judged`.
fn report_operations(path: &Path, args: &Args, history: &History, judged: &JudgedFile) -> ExitCode {
    let Assessment { judgements, levels, .. } = &judged.assessment;
    let format = judged.file.format;
    let is_foreign = format != Format::Jsonl;

    // If the brute-force check contradicts a counterexample, the bug is ours.
    let shown = main_anomaly(judgements, None);
    let second_opinion = shown.filter(is_small).map(|shown| recheck(history, shown).0);
    let is_contradicted =
        second_opinion.as_ref().is_some_and(|second| second.opinion == Opinion::Contradicted);

    let code =
        if is_contradicted { ExitCode::HarnessBug } else { exit_code(judged.assessment.verdict) };
    let exit_reason = match shown {
        Some(shown) if code == ExitCode::Fail => {
            format!("{}; see `splitbrain explain {}`", reason(code), shown.anomaly.kind)
        }
        _ => reason(code).to_string(),
    };

    let mut rows: Vec<_> = judged.file.remarks.iter().map(remark_row).collect();
    // If a read returns a value that nobody wrote, the store may simply not have started empty.
    if is_foreign && may_lack_initial_value(args, judgements, &judged.file.remarks) {
        let help =
            "none was given; help: if there was an initial value, give it with --initial VALUE";
        rows.push(("initial", help.to_string()));
    }

    let report = HistoryReport {
        file: &path.display().to_string(),
        foreign: is_foreign.then(|| format.name()),
        history,
        requested: args.consistency,
        judgements,
        levels: levels.as_ref(),
        recheck: second_opinion.as_ref(),
        remarks: &rows,
        exit_code: code as u8,
        exit_reason: &exit_reason,
    };
    print(&text::history_report(&report, &style::stdout(args.style)));
    code
}

/// Returns whether a read returned a value that nobody wrote, and we know of no initial value that
/// could explain it.
fn may_lack_initial_value(args: &Args, judgements: &[Judgement], remarks: &[Remark]) -> bool {
    let has_phantom =
        judgements.iter().any(|judgement| judgement.found.contains_key(&AnomalyKind::Phantom));
    let has_initial =
        args.initial.is_some() || remarks.iter().any(|remark| matches!(remark, Remark::Initial(_)));
    has_phantom && !has_initial
}

/// Returns whether a counterexample is small enough to recheck by brute force. Counterexamples can
/// be too large if values repeat in the history.
fn is_small(shown: &MainAnomaly<'_>) -> bool {
    let operations = shown.anomaly.operations.len() + shown.anomaly.swaps.len();
    operations <= brute_force::OPERATIONS_MAX
}

/// Prints one line for each history, and returns the worst exit code.
fn check_several(args: &Args) -> CommandResult {
    let mut timer = Timer::new(args);
    let mut text = String::new();
    let mut codes = Vec::new();
    let mut operations = 0;

    for path in &args.paths {
        let checked =
            check_briefly(path, args, &mut timer).unwrap_or_else(BriefResult::from_failure);
        text.push_str(&checked.line);
        codes.push(checked.code);
        operations += checked.operations;
    }

    timer.report(args, operations);
    Ok(finish_with_worst(&text, &codes))
}

/// One history's result, when we check several.
struct BriefResult {
    line: String,
    code: ExitCode,
    /// How many operations to add to the `--timing` total. A whole run reports its own count.
    operations: usize,
}

impl BriefResult {
    fn from_failure(failure: Failure) -> BriefResult {
        let line = format!("{:8} {}\n", "-", failure.text);
        BriefResult { line, code: failure.code, operations: 0 }
    }
}

/// Judges `path` as a whole run if it is a run directory, and otherwise as a history.
fn check_briefly(path: &Path, args: &Args, timer: &mut Timer) -> Result<BriefResult, Failure> {
    if let Some(outline::CheckedOutline { result, .. }) = outline::check(path, args)? {
        let line = runs::line(result, &path.display().to_string(), outline::LIMITS);
        return Ok(BriefResult { line, code: ExitCode::from_result(result), operations: 0 });
    }

    if let Some(runs::CheckedRun { run, result, reason, .. }) = runs::rejudge_run(path, args)? {
        let why = if result == run.result { run.why } else { reason };
        let line = runs::line(result, &path.display().to_string(), &why);
        return Ok(BriefResult { line, code: ExitCode::from_result(result), operations: 0 });
    }

    let judged = judge_file(&Source::open(path)?, args, timer)?;
    let verdict = judged.assessment.verdict;
    Ok(BriefResult {
        line: format!("{verdict:8} {}  {}\n", path.display(), note(&judged)),
        code: exit_code(verdict),
        operations: judged.file.history.operations(),
    })
}

/// Returns the text that follows the verdict on a history's line.
fn note(JudgedFile { file, assessment }: &JudgedFile) -> String {
    let why = match &file.history {
        ParsedHistory::Operations(_) if !assessment.is_withheld() => decisive(assessment),
        _ => assessment.decisive().map(|judgement| judgement.summary.clone()),
    };
    let why = why.unwrap_or_default();

    let levels = assessment.levels.as_ref();
    let kind = format!("{}, {}", file.format.name(), file.history.model().name());
    let mut note = match (assessment.verdict, file.format) {
        (Verdict::Fail, Format::Jsonl) => why + &levels_satisfied(levels),
        (Verdict::Fail, _) => format!("{why} ({kind}){}", levels_satisfied(levels)),
        (Verdict::Unknown, _) | (Verdict::Pass, Format::Jsonl) => why,
        (Verdict::Pass, _) => kind,
    };

    for remark in &file.remarks {
        match remark {
            Remark::Order(order) => note += &format!("; order of events: {order}"),
            Remark::Unchecked(what) => note += &format!("; unchecked: {what}"),
            _ => {}
        }
    }
    note
}

/// Names the strongest levels that a failed history still satisfies.
fn levels_satisfied(levels: Option<&LevelSummary>) -> String {
    let proven = levels.map(|levels| levels.proven.join(" and ")).unwrap_or_default();
    if proven.is_empty() { proven } else { format!("; still {proven}") }
}

/// Names the deciding checker and its finding: `linearizable: 1 lost write`.
fn decisive(assessment: &Assessment) -> Option<String> {
    let first = assessment.decisive()?;
    let counts = first.found.iter().map(|(kind, number)| wording::anomalies(*number, *kind));
    let found = counts.collect::<Vec<_>>().join(", ");
    let what = if found.is_empty() { &first.summary } else { &found };
    Some(format!("{}: {what}", first.checker))
}

/// Prints `text` and the worst of the exit codes. A proven violation ranks first.
fn finish_with_worst(text: &str, codes: &[ExitCode]) -> ExitCode {
    let order = [
        ExitCode::Fail,
        ExitCode::HarnessBug,
        ExitCode::Usage,
        ExitCode::Environment,
        ExitCode::Undecided,
    ];
    let worst = order.into_iter().find(|code| codes.contains(code)).unwrap_or(ExitCode::Pass);
    print(&format!("{text}\nexit {}: {}\n", worst as u8, reason(worst)));
    worst
}

/// Measures how long reading and judging take, and enforces `--budget`.
struct Timer {
    /// The time limit for each search.
    budget: Time,
    read: Duration,
    judged: Duration,
}

impl Timer {
    fn new(args: &Args) -> Timer {
        Timer { budget: args.budget, read: Duration::ZERO, judged: Duration::ZERO }
    }

    fn judging<T>(&mut self, judge: impl FnOnce(Budget<'_>) -> T) -> T {
        let began = Instant::now();
        let judged = budget::within(self.budget, judge);
        self.judged += began.elapsed();
        judged
    }

    fn reading<T>(&mut self, read: impl FnOnce() -> T) -> T {
        let began = Instant::now();
        let opened = read();
        self.read += began.elapsed();
        opened
    }

    fn report(&self, args: &Args, operations: usize) {
        if !args.timing {
            return;
        }
        let Timer { read, judged, .. } = self;
        eprint(&format!("read {operations} operations in {read:.2?}, checked in {judged:.2?}"));
    }
}

fn exit_code(verdict: Verdict) -> ExitCode {
    match verdict {
        Verdict::Pass => ExitCode::Pass,
        Verdict::Fail => ExitCode::Fail,
        Verdict::Unknown => ExitCode::Undecided,
    }
}

/// Describes an exit code in terms that suit `check`, which has no expectations or gates to refer
/// to.
fn reason(code: ExitCode) -> &'static str {
    match code {
        ExitCode::Pass => "every checker passed",
        ExitCode::Fail => "a violation was proven",
        ExitCode::Usage | ExitCode::Environment => "a history could not be read",
        other => other.meaning(),
    }
}
