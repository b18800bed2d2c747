//! `splitbrain check`: judges recorded histories without starting a cluster.
//!
//! One history gets a full report, and several get one line each. For the directory of a run or a
//! suite, the new result is compared with the recorded one.

mod ambiguity;
mod budget;
mod output_files;
mod runs;
mod source;

use std::mem::ManuallyDrop;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use clap::builder::PossibleValuesParser;
use splitbrain_reports::judge::{ExitCode, recheck, wording};
use splitbrain_reports::measure::main_anomaly::{MainAnomaly, main_anomaly};
use splitbrain_reports::record::Opinion;
use splitbrain_reports::text::{self, HistoryReport, ModelReport};
use splitbrain_workloads::checker::consistency::LevelSummary;
use splitbrain_workloads::checker::recheck::brute_force;
use splitbrain_workloads::checker::search::Budget;
use splitbrain_workloads::history::History;
use splitbrain_workloads::history::level::{Conflicts, Level};
use splitbrain_workloads::import::{Format, ParsedFile, ReadOptions, Remark};
use splitbrain_workloads::import::{ModelName, ParsedHistory};
use splitbrain_workloads::judge::{self, Assessment, JudgedFile};
use splitbrain_workloads::verdict::{AnomalyKind, Judgement, Verdict};

use ambiguity::AmbiguityArgs;
use output_files::OutputFiles;
use source::Source;

use super::style::StyleArgs;
use super::{CommandResult, Failure, eprint, print, style};
use crate::config::units::Time;
use crate::results::directory::SuiteDirectory;

#[derive(clap::Args)]
pub(super) struct Args {
    /// History file, or directory of a run, a suite or a Jepsen test; with several, each gets one
    /// line
    #[arg(value_name = "HISTORY|RUN", required = true)]
    paths: Vec<PathBuf>,
    /// Format of the history; `auto` detects it from the first lines
    #[arg(long, default_value = "auto", value_parser = formats(), help_heading = "History")]
    format: String,
    /// Data type that the operations act on; `auto` detects it from the operations
    #[arg(long, default_value = "auto", value_parser = models(), help_heading = "History")]
    model: String,
    /// Initial value, such as 0, nil, x=0,y=1 or held, or the total of a bank; by default the usual
    /// one of the tool that wrote the history
    #[arg(long, value_name = "VALUE", help_heading = "History")]
    initial: Option<String>,
    /// Consistency level to check instead of the strongest, such as snapshot-isolation; see
    /// `splitbrain list levels`
    #[arg(long, value_name = "LEVEL", help_heading = "History")]
    consistency: Option<Level>,
    /// Conflict rule of the levels eventual and regular: last-writer-wins, any-concurrent or siblings
    #[arg(long, value_name = "RULE", requires = "consistency", help_heading = "History")]
    conflicts: Option<Conflicts>,
    /// Time limit of the search in each history; a history without a verdict by then is undecided
    #[arg(long, value_name = "TIME", default_value = "1m")]
    budget: Time,
    #[command(flatten)]
    ambiguity: AmbiguityArgs,
    /// If the history passes, write the proof to FILE: an order of the operations that explains
    /// every response
    #[arg(long, value_name = "FILE", help_heading = "Output")]
    witness: Option<PathBuf>,
    /// Write the history to FILE for another tool; FORMAT must be jepsen-edn
    #[arg(long, value_names = ["FORMAT", "FILE"], num_args = 2, help_heading = "Output")]
    export: Option<Vec<String>>,
    /// Print on stderr how long reading and checking took
    #[arg(long, help_heading = "Output")]
    timing: bool,
    #[command(flatten)]
    style: StyleArgs,
}

/// The value of `--format` and `--model` that asks for detection.
const AUTO: &str = "auto";

fn formats() -> PossibleValuesParser {
    PossibleValuesParser::new([AUTO].into_iter().chain(Format::ALL.map(Format::name)))
}

/// Accepts our names of the models, and their aliases in other tools.
fn models() -> PossibleValuesParser {
    let ours = ModelName::ALL.map(ModelName::name);
    let theirs = ModelName::ALIASES.map(|(name, _)| name);
    PossibleValuesParser::new([AUTO].into_iter().chain(ours).chain(theirs))
}

pub(super) fn main(args: &Args) -> CommandResult {
    let [path] = args.paths.as_slice() else {
        refuse_output_files(args)?;
        return check_several(args);
    };
    if let Some(suite) = SuiteDirectory::open(path) {
        refuse_output_files(args)?;
        if args.consistency.is_some() {
            return Err(Failure::usage(format!(
                "--consistency does not apply to the directory of a suite, whose runs are judged as they \
                 were run\n  = help: give the directories of its runs: {}/*/",
                path.display()
            )));
        }
        return runs::check_suite(&suite, args);
    }
    if let Some((run, detail)) = runs::rejudge_run(path, args)? {
        return Ok(runs::print_run(&run, &detail, args));
    }
    check_one(&Source::open(path)?, args)
}

/// Refuses the options that need exactly one history.
fn refuse_output_files(args: &Args) -> Result<(), Failure> {
    let options = [("--witness", args.witness.is_some()), ("--export", args.export.is_some())];
    match options.into_iter().find(|(_, is_given)| *is_given) {
        None => Ok(()),
        Some((option, _)) => {
            Err(Failure::usage(format!("{option} needs exactly one history or run, got several")))
        }
    }
}

fn check_one(source: &Source, args: &Args) -> CommandResult {
    let mut timer = Timer::new(args);
    // Freeing millions of operations takes time, and the process exits anyway.
    let judged = ManuallyDrop::new(judge_file(source, args, &mut timer)?);
    let JudgedFile { file: ParsedFile { history: parsed, format, remarks, .. }, assessment } =
        &*judged;
    let mut written = timer.judging(|budget| output_files::write(parsed, args, budget))?;
    timer.report(args, parsed.operations());
    written.lines.splice(0..0, remarks.iter().filter_map(remark_row));
    let path = source.path();
    match parsed {
        ParsedHistory::Operations(history) if !assessment.is_withheld() => {
            let foreign = (*format != Format::Jsonl).then(|| format.name());
            let Assessment { judgements, levels, .. } = assessment;
            report_operations(path, args, history, judgements, levels.as_ref(), foreign, &written)
        }
        _ => {
            let decisive = assessment.decisive().expect("every model has a checker");
            let anomaly = decisive.anomalies.first();
            let explanation = anomaly.and_then(|anomaly| judge::explain(parsed, anomaly));
            let verdict = &assessment.verdict;
            let code = if written.witness_rejected { ExitCode::HarnessBug } else { code(*verdict) };
            let report = ModelReport {
                file: &path.display().to_string(),
                format: format.name(),
                model: parsed.model().name(),
                operations: parsed.operations(),
                verdict: *verdict,
                sentence: &decisive.summary,
                levels: assessment.levels.as_ref(),
                explanation: explanation.as_ref(),
                written: &written.lines,
                exit_code: code as u8,
                exit_reason: reason(code),
            };
            print(&text::model_report(&report, &style::stdout(args.style)));
            Ok(code)
        }
    }
}

/// Returns the label and the text of the report's row for a remark.
fn remark_row(remark: &Remark) -> Option<(&'static str, String)> {
    Some(match remark.clone() {
        // The verdict includes these where they matter.
        Remark::NoPass(_) | Remark::NoProof(_) => return None,
        Remark::Interpretation(reading) => ("reading", reading),
        Remark::Order(order) => ("order", order),
        Remark::Clients(clients) => ("clients", clients),
        Remark::Initial(initial) => ("initial", initial),
        Remark::CutOff(place) => ("cut off", place),
        Remark::Unchecked(what) => ("unchecked", what),
        Remark::NoTimes => ("times", "none in the file; line 12 is shown at 0.012 s".to_string()),
    })
}

fn judge_file(source: &Source, args: &Args, timer: &mut Timer) -> Result<JudgedFile, Failure> {
    let reading = read_options(args);
    let opened = timer.reading(|| source.read(&reading))?;
    let mut again = |reading: &ReadOptions| source.read_again(reading);
    let level = level(args, &opened)?;
    let judged = timer.judging(|budget| judge::file(opened, &reading, level, budget, &mut again));
    judged.map_err(|error| source.refused(&error))
}

/// Returns the level that the options ask for; `None` is the strongest, or that of the run.
fn level(args: &Args, file: &ParsedFile) -> Result<Option<Level>, Failure> {
    match (args.consistency, args.conflicts, &file.history) {
        (Some(level), Some(rule), _) => level.with_conflicts(rule).map(Some).ok_or_else(|| {
            Failure::usage(format!(
                "{level} has no conflict rule\n  = help: leave out --conflicts, or ask for --consistency eventual or regular"
            ))
        }),
        // Jepsen's checker of this name allows stale reads.
        (None, _, ParsedHistory::Operations(history))
            if args.model == "set-full" && history.operations.iter().any(|read| read.is_final) =>
        {
            Ok(Some("eventual".parse().expect("a level")))
        }
        (level, ..) => Ok(level),
    }
}

fn read_options(args: &Args) -> ReadOptions {
    ReadOptions {
        format: Format::ALL.into_iter().find(|format| format.name() == args.format),
        model: args.model.parse().ok(),
        initial: args.initial.clone(),
        nil_read: args.ambiguity.nil_read,
        order: args.ambiguity.order,
        sessions: args.ambiguity.sessions,
        ok_false: args.ambiguity.ok_false,
        written: args.ambiguity.written,
        pairs: args.ambiguity.pairs,
    }
}

/// Prints the report for a history of our workloads' operations. `foreign` is the name of its
/// format, if another tool wrote it.
fn report_operations(
    path: &Path,
    args: &Args,
    history: &History,
    judgements: &[Judgement],
    levels: Option<&LevelSummary>,
    foreign: Option<&str>,
    written: &OutputFiles,
) -> CommandResult {
    let code = code(overall(judgements));
    let shown = main_anomaly(judgements, None);
    let recheck = shown.filter(is_small).map(|shown| recheck(history, shown).0);
    let disagrees = written.witness_rejected
        || recheck.as_ref().is_some_and(|recheck| recheck.opinion == Opinion::Contradicted);
    let code = if disagrees { ExitCode::HarnessBug } else { code };
    let exit_reason = match shown {
        Some(shown) if code == ExitCode::Fail => {
            format!("{}; see `splitbrain explain {}`", reason(code), shown.anomaly.kind)
        }
        _ => reason(code).to_string(),
    };
    let is_phantom =
        judgements.iter().any(|judgement| judgement.found.contains_key(&AnomalyKind::Phantom));
    let mut lines = written.lines.clone();
    let has_initial = args.initial.is_some() || lines.iter().any(|(what, _)| *what == "initial");
    if foreign.is_some() && is_phantom && !has_initial {
        let help =
            "none was given; help: if something was there at first, say so with --initial VALUE";
        lines.push(("initial", help.to_string()));
    }
    let text = text::history_report(
        &HistoryReport {
            file: &path.display().to_string(),
            foreign,
            history,
            judgements,
            levels,
            recheck: recheck.as_ref(),
            written: &lines,
            exit_code: code as u8,
            exit_reason: &exit_reason,
        },
        &style::stdout(args.style),
    );
    print(&text);
    Ok(code)
}

/// Returns whether a counterexample is small enough to recheck by brute force. It may not be if
/// values repeat in the history.
fn is_small(shown: &MainAnomaly<'_>) -> bool {
    let operations = shown.anomaly.operations.len() + shown.anomaly.swaps.len();
    operations <= brute_force::OPERATIONS_MAX
}

/// Prints one line for each history, and returns the worst exit code.
fn check_several(args: &Args) -> CommandResult {
    let mut timer = Timer::new(args);
    let (mut text, mut operations, mut codes) = (String::new(), 0, Vec::new());
    for path in &args.paths {
        let mut check = || {
            if let Some((run, _)) = runs::rejudge_run(path, args)? {
                let line = runs::line(&run, &path.display().to_string(), &run.why);
                return Ok((line, ExitCode::of(run.result)));
            }
            let judged = judge_file(&Source::open(path)?, args, &mut timer)?;
            let verdict = judged.assessment.verdict;
            operations += judged.file.history.operations();
            let line = format!("{verdict:8} {}  {}\n", path.display(), note(&judged));
            Ok::<_, Failure>((line, code(verdict)))
        };
        match check() {
            Ok((line, code)) => {
                text.push_str(&line);
                codes.push(code);
            }
            Err(failure) => {
                text.push_str(&format!("{:8} {}\n", "-", failure.text));
                codes.push(failure.code);
            }
        }
    }
    timer.report(args, operations);
    Ok(finish_with_worst(&text, &codes))
}

/// Returns the text after the verdict in the line of a history.
fn note(JudgedFile { file, assessment }: &JudgedFile) -> String {
    let why = match &file.history {
        ParsedHistory::Operations(_) if !assessment.is_withheld() => {
            decisive(&assessment.judgements)
        }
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
        if let Remark::Order(order) = remark {
            note.push_str(&format!("; order of events: {order}"));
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
fn decisive(judgements: &[Judgement]) -> Option<String> {
    let first = judgements.iter().find(|judgement| judgement.verdict == overall(judgements))?;
    let found = first.found.iter().map(|(kind, number)| wording::anomalies(*number, *kind));
    let found = found.collect::<Vec<_>>().join(", ");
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

/// Measures the time of reading and of judging, and enforces `--budget`.
struct Timer {
    /// The time limit of each search.
    budget: Time,
    read: Duration,
    judged: Duration,
}

impl Timer {
    fn new(args: &Args) -> Timer {
        let (read, judged) = (Duration::ZERO, Duration::ZERO);
        Timer { budget: args.budget, read, judged }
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

fn overall(judgements: &[Judgement]) -> Verdict {
    let verdicts = judgements.iter().map(|judgement| judgement.verdict);
    verdicts.reduce(Verdict::and).unwrap_or(Verdict::Unknown)
}

fn code(verdict: Verdict) -> ExitCode {
    match verdict {
        Verdict::Pass => ExitCode::Pass,
        Verdict::Fail => ExitCode::Fail,
        Verdict::Unknown => ExitCode::Undecided,
    }
}

/// Describes an exit code of `check`, which has no expectations or gates to refer to.
fn reason(code: ExitCode) -> &'static str {
    match code {
        ExitCode::Pass => "every checker passed",
        ExitCode::Fail => "a violation was proven",
        ExitCode::Usage | ExitCode::Environment => "a history could not be read",
        other => other.meaning(),
    }
}
