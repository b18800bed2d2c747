//! `splitbrain check`: judges recorded histories again, with no process and no clock.
//!
//! A history file gets a report of its own, ours or another tool's; several get one line each. The
//! directory of a run or of a suite gets its whole result recomputed, by [`runs`].

mod beside;
mod meanings;
mod runs;
mod source;
mod waiting;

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
use splitbrain_workloads::history::History;
use splitbrain_workloads::history::level::Level;
use splitbrain_workloads::import::{Format, ParsedFile, ReadOptions, Remark};
use splitbrain_workloads::import::{ModelName, ParsedHistory};
use splitbrain_workloads::judge::{self, Assessment, Conclusion, JudgedFile};
use splitbrain_workloads::verdict::{AnomalyKind, Judgement, Verdict};

use beside::Written;
pub(super) use meanings::Meanings;
use source::Source;

use super::style::StyleArgs;
use super::{CommandResult, Failure, eprint, print, style};
use crate::config::units::Time;
use crate::results::directory::SuiteDirectory;

#[derive(clap::Args)]
pub(super) struct Args {
    /// A history file, or the directory of a run, of a suite or of a Jepsen test; if several are given,
    /// each gets one line
    #[arg(value_name = "HISTORY|RUN", required = true)]
    paths: Vec<PathBuf>,
    /// Format of the history; `auto` recognizes it by its first lines
    #[arg(long, default_value = "auto", value_parser = formats(), help_heading = "History")]
    format: String,
    /// Kind of object that the history is about; `auto` recognizes it by the operations
    #[arg(long, default_value = "auto", value_parser = models(), help_heading = "History")]
    model: String,
    /// Initial value, such as 0, nil, x=0,y=1 or held, or the total of a bank; by default that of the
    /// tool that wrote the history
    #[arg(long, value_name = "VALUE", help_heading = "History")]
    initial: Option<String>,
    /// Check this level of consistency instead of the strongest, such as snapshot-isolation;
    /// `splitbrain list levels` prints all of them
    #[arg(long, value_name = "LEVEL", help_heading = "History")]
    consistency: Option<Level>,
    /// Time limit for each history that has to be searched; what is known by then is the result
    #[arg(long, value_name = "TIME", default_value = "1m")]
    budget: Time,
    #[command(flatten)]
    meanings: Meanings,
    /// If the history passes, write the proof to FILE: an order of the operations that explains
    /// every answer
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

/// What no format and no model is called: to find out.
const AUTO: &str = "auto";

/// The values of `--format`.
pub(super) fn formats() -> PossibleValuesParser {
    PossibleValuesParser::new([AUTO].into_iter().chain(Format::ALL.map(Format::name)))
}

/// The values of `--model`: ours, and the names that other tools have for them.
pub(super) fn models() -> PossibleValuesParser {
    let ours = ModelName::ALL.map(ModelName::name);
    let theirs = ModelName::ALIASES.map(|(name, _)| name);
    PossibleValuesParser::new([AUTO].into_iter().chain(ours).chain(theirs))
}

pub(super) fn main(args: &Args) -> CommandResult {
    let [path] = args.paths.as_slice() else {
        of_one_alone(args)?;
        return several(args);
    };
    if let Some(suite) = SuiteDirectory::open(path) {
        of_one_alone(args)?;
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
    one(&Source::open(path)?, args)
}

/// What is about one history is no switch for several.
fn of_one_alone(args: &Args) -> Result<(), Failure> {
    let switches = [("--witness", args.witness.is_some()), ("--export", args.export.is_some())];
    match switches.into_iter().find(|(_, is_given)| *is_given) {
        None => Ok(()),
        Some((switch, _)) => {
            Err(Failure::usage(format!("{switch} needs exactly one history or run, got several")))
        }
    }
}

fn one(source: &Source, args: &Args) -> CommandResult {
    let mut took = Took::new(args);
    // The program is about to end, which frees millions of operations at once.
    let judged = ManuallyDrop::new(judged(source, args, &mut took)?);
    let JudgedFile { file: ParsedFile { history: parsed, format, remarks, .. }, assessment } =
        &*judged;
    let mut written = took.judging(|| beside::write(parsed, args))?;
    took.tell(args, parsed.operations());
    written.lines.splice(0..0, remarks.iter().filter_map(labelled));
    let path = source.path();
    match (&assessment.conclusion, parsed) {
        (None, ParsedHistory::Operations(history)) => {
            let foreign = (*format != Format::Jsonl).then(|| format.name());
            let Assessment { judgements, levels, .. } = assessment;
            told(path, args, history, judgements, levels.as_ref(), foreign, &written)
        }
        (None, _) => unreachable!("the other models always have a conclusion"),
        (Some(Conclusion { sentence, explanation }), _) => {
            let verdict = &assessment.verdict;
            let code = if written.is_refused { ExitCode::HarnessBug } else { code(*verdict) };
            let report = ModelReport {
                file: &path.display().to_string(),
                format: format.name(),
                model: parsed.model().name(),
                operations: parsed.operations(),
                verdict: *verdict,
                sentence,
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

/// A remark as a row of the report.
fn labelled(remark: &Remark) -> Option<(&'static str, String)> {
    Some(match remark.clone() {
        // The verdict says them where they matter.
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

/// Reads and judges a file as the arguments say.
fn judged(source: &Source, args: &Args, took: &mut Took) -> Result<JudgedFile, Failure> {
    let reading = reading(args);
    let opened = took.reading(|| source.read(&reading))?;
    let mut again = |reading: &ReadOptions| source.read_again(reading);
    let judged = took.judging(|| judge::file(opened, &reading, args.consistency, &mut again));
    judged.map_err(|error| source.refused(&error))
}

fn reading(args: &Args) -> ReadOptions {
    ReadOptions {
        format: Format::ALL.into_iter().find(|format| format.name() == args.format),
        model: args.model.parse().ok(),
        initial: args.initial.clone(),
        nil_read: args.meanings.nil_read,
        order: args.meanings.order,
        sessions: args.meanings.sessions,
        ok_false: args.meanings.ok_false,
        written: args.meanings.written,
        pairs: args.meanings.pairs,
    }
}

/// Prints what the checkers of a workload say.
fn told(
    path: &Path,
    args: &Args,
    history: &History,
    judgements: &[Judgement],
    levels: Option<&LevelSummary>,
    foreign: Option<&str>,
    written: &Written,
) -> CommandResult {
    let code = code(overall(judgements));
    let shown = main_anomaly(judgements, None);
    let recheck = shown.filter(is_small).map(|shown| recheck(history, shown).0);
    let disagrees = written.is_refused
        || recheck.as_ref().is_some_and(|recheck| recheck.opinion == Opinion::Contradicted);
    let code = if disagrees { ExitCode::HarnessBug } else { code };
    let exit_reason = match shown {
        Some(shown) if code == ExitCode::Fail => {
            format!("{}; see `splitbrain explain {}`", reason(code), shown.anomaly.kind)
        }
        _ => reason(code).to_string(),
    };
    let is_phantom = judgements.iter().any(|it| it.found.contains_key(&AnomalyKind::Phantom));
    let mut lines = written.lines.clone();
    let says_initial = args.initial.is_some() || lines.iter().any(|(what, _)| *what == "initial");
    if foreign.is_some() && is_phantom && !says_initial {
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

/// Whether the counterexample is small enough for the brute force. One from a history whose values
/// repeat need not be.
fn is_small(shown: &MainAnomaly<'_>) -> bool {
    let operations = shown.anomaly.operations.len() + shown.anomaly.swaps.len();
    operations <= brute_force::OPERATIONS_MAX
}

/// One line for each history, and the worst code of all.
fn several(args: &Args) -> CommandResult {
    let mut took = Took::new(args);
    let (mut text, mut operations, mut codes) = (String::new(), 0, Vec::new());
    for path in &args.paths {
        let mut check = || {
            if let Some((run, _)) = runs::rejudge_run(path, args)? {
                let line = runs::line(&run, &path.display().to_string(), &run.why);
                return Ok((line, ExitCode::of(run.result)));
            }
            let judged = judged(&Source::open(path)?, args, &mut took)?;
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
    took.tell(args, operations);
    Ok(end_with_worst(&text, &codes))
}

/// What stands behind the verdict of one of several histories.
fn note(JudgedFile { file, assessment }: &JudgedFile) -> String {
    let why = match &assessment.conclusion {
        Some(conclusion) => conclusion.sentence.clone(),
        None => decisive(&assessment.judgements).unwrap_or_default(),
    };
    let levels = assessment.levels.as_ref();
    let kind = format!("{}, {}", file.format.name(), file.history.model().name());
    let mut note = match (assessment.verdict, file.format) {
        (Verdict::Fail, Format::Jsonl) => why + &kept(levels),
        (Verdict::Fail, _) => format!("{why} ({kind}){}", kept(levels)),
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

/// The strongest levels that a history keeps although it failed.
fn kept(levels: Option<&LevelSummary>) -> String {
    let proven = levels.map(|levels| levels.proven.join(" and ")).unwrap_or_default();
    if proven.is_empty() { proven } else { format!("; still {proven}") }
}

/// The checker that decided, and what it says: `linearizable: 1 lost write`.
fn decisive(judgements: &[Judgement]) -> Option<String> {
    let first = judgements.iter().find(|it| it.verdict == overall(judgements))?;
    let found = first.found.iter().map(|(kind, number)| wording::anomalies(*number, *kind));
    let found = found.collect::<Vec<_>>().join(", ");
    let what = if found.is_empty() { &first.summary } else { &found };
    Some(format!("{}: {what}", first.checker))
}

/// Prints the lines of several histories, and ends with the worst code of all: a proven violation is
/// never masked, and what could not be read is not judged.
fn end_with_worst(text: &str, codes: &[ExitCode]) -> ExitCode {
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

/// How long the parts of the work took.
struct Took {
    /// How long each search may take.
    budget: Time,
    read: Duration,
    judged: Duration,
}

impl Took {
    fn new(args: &Args) -> Took {
        let (read, judged) = (Duration::ZERO, Duration::ZERO);
        Took { budget: args.budget, read, judged }
    }

    fn judging<T>(&mut self, judge: impl FnOnce() -> T) -> T {
        let began = Instant::now();
        let judged = waiting::judging(self.budget, judge);
        self.judged += began.elapsed();
        judged
    }

    fn reading<T>(&mut self, read: impl FnOnce() -> T) -> T {
        let began = Instant::now();
        let opened = read();
        self.read += began.elapsed();
        opened
    }

    fn tell(&self, args: &Args, operations: usize) {
        if !args.timing {
            return;
        }
        let Took { read, judged, .. } = self;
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

/// The meaning of a code for histories about which nobody expected anything.
fn reason(code: ExitCode) -> &'static str {
    match code {
        ExitCode::Pass => "every checker passed",
        ExitCode::Fail => "a violation was proven",
        ExitCode::Usage | ExitCode::Environment => "a history could not be read",
        other => other.meaning(),
    }
}
