//! The text of `splitbrain explore --crash-points`: the outcome of each kind of crash at each point.

use splitbrain_history::Micros;
use splitbrain_judge::ExitCode;
use splitbrain_record::{RunResult, page, units};

use super::finding::{self, Finding};
use super::{Style, table, theme, verdict, words};

/// The characters of a reason that decide whether two runs ended alike.
const REASON_COMPARED: usize = 240;

/// The results of a sweep over crash points.
#[derive(Clone, Debug)]
pub struct SweepReport {
    /// The target with its settings.
    pub target: String,
    /// The name and the explanation of each kind of crash.
    pub crashes: Vec<(&'static str, &'static str)>,
    /// The runs that recorded the file operations.
    pub recordings: Vec<Trial>,
    /// The points.
    pub points: Vec<PointRow>,
    /// Sentences on what the sweep did not cover.
    pub notes: Vec<String>,
    /// The failed runs, grouped by their causes.
    pub findings: Vec<Finding>,
    /// The time that it took.
    pub took: Micros,
    /// The directory with a subdirectory for each run.
    pub directory: String,
    /// The exit code.
    pub exit: ExitCode,
}

/// A crash point with its trials.
#[derive(Clone, Debug)]
pub struct PointRow {
    /// Its number, with which the names of its runs begin.
    pub number: u32,
    /// The phase of the node's life.
    pub phase: &'static str,
    /// The call before which the node crashes.
    pub call: String,
    /// The trial for each of [`SweepReport::crashes`]; `None` if that crash is not tried here.
    pub trials: Vec<Option<Trial>>,
}

/// One run of a sweep.
#[derive(Clone, Debug)]
pub struct Trial {
    /// The name of the run and of its directory.
    pub name: String,
    /// The outcome.
    pub outcome: TrialOutcome,
    /// The reason for it.
    pub why: String,
    /// The time from the start of the sweep to the end of this run.
    pub ended: Micros,
}

/// The outcome of a run of a sweep.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TrialOutcome {
    /// The run had this result.
    Ended(RunResult),
    /// It showed only known bugs.
    Known,
    /// No node crashed at the point, and the run found nothing.
    NotReached,
    /// The sweep ended first.
    NotRun,
}

impl Trial {
    /// Returns a trial that never began.
    pub fn not_run(name: String) -> Trial {
        Trial { name, outcome: TrialOutcome::NotRun, why: String::new(), ended: Micros(0) }
    }
}

impl TrialOutcome {
    fn word(self) -> &'static str {
        match self {
            TrialOutcome::Ended(RunResult::Pass) => "pass",
            TrialOutcome::Ended(result) => words::result(result),
            TrialOutcome::NotReached => "not-reached",
            TrialOutcome::Known => "known",
            TrialOutcome::NotRun => "not-run",
        }
    }
}

/// Renders the line of progress for a finished run.
pub fn sweep_step(trial: &Trial, left: usize, style: &Style) -> String {
    let Trial { name, outcome, why, ended } = trial;
    let why = if *outcome == TrialOutcome::Ended(RunResult::Pass) { "" } else { why };
    let ended = units::duration(*ended);
    let word = outcome.word();

    let line = format!("{ended:>10}  {left:>3} left  {name:<22}  {word}  {why}");
    theme::finish(&[table::shortened(line.trim_end(), page::width())], style).trim_end().to_string()
}

/// Renders the table of points, and the runs that did not pass.
pub fn sweep(report: &SweepReport, style: &Style) -> String {
    let trials: Vec<&Trial> =
        report.points.iter().flat_map(|point| point.trials.iter().flatten()).collect();

    let mut lines = table::wrapped("CRASH POINTS  ", &report.target);
    if !report.points.is_empty() {
        lines.extend(points(report));
    }
    if !report.notes.is_empty() {
        lines.push(String::new());
        lines.extend(report.notes.iter().flat_map(|note| table::wrapped("  ", note)));
    }

    let findings = report.findings.iter().filter(|finding| finding.counts());
    lines.extend(findings.flat_map(finding::lines));
    for group in group_by_reason(report.recordings.iter().chain(trials.iter().copied())) {
        lines.extend(group_lines(report, &group));
    }

    lines.extend(table::paragraph("", &totals(report, &trials)));
    lines.extend(verdict::lines(report.exit as u8, exit_reason(report.exit, &trials)));
    theme::finish(&lines, style)
}

/// Renders runs that ended alike: the reason of the first, and the names of all.
fn group_lines(report: &SweepReport, group: &[&Trial]) -> Vec<String> {
    let first = group[0];
    let label = format!("{}  ", first.outcome.word().to_uppercase());
    let names: Vec<&str> = group.iter().map(|trial| trial.name.as_str()).collect();
    let seen = format!("{}; first after {}", names.join(", "), units::duration(first.ended));

    let mut lines = table::paragraph(&label, &first.why);
    lines.extend(table::wrapped("  in         ", &seen));
    lines.extend(page::command("  run again  ", &replay(report, &first.name)));
    lines
}

/// Counts the points, the trials, and each outcome in the order of its first occurrence.
fn totals(report: &SweepReport, trials: &[&Trial]) -> String {
    let mut counts: Vec<(&str, u64)> = Vec::new();
    for word in trials.iter().map(|trial| trial.outcome.word()) {
        match counts.iter_mut().find(|(counted, _)| *counted == word) {
            Some((_, count)) => *count += 1,
            None => counts.push((word, 1)),
        }
    }

    let outcomes: String = counts.iter().map(|(word, count)| format!(", {count} {word}")).collect();
    format!(
        "{} and {} in {}{outcomes}",
        units::counted(report.points.len() as u64, "point"),
        units::counted(trials.len() as u64, "trial"),
        units::duration(report.took)
    )
}

fn exit_reason(exit: ExitCode, trials: &[&Trial]) -> &'static str {
    match exit {
        ExitCode::Pass if trials.iter().any(|trial| trial.outcome == TrialOutcome::Known) => {
            "only known bugs were found"
        }
        ExitCode::Pass => "the store survived every crash that was tried",
        ExitCode::Undecided => "no run failed, but not every point was tested",
        code => code.meaning(),
    }
}

/// Renders the table with a row for each point and a column for each kind of crash.
fn points(report: &SweepReport) -> Vec<String> {
    let mut header = vec!["#", "phase", "crash before the"];
    header.extend(report.crashes.iter().map(|(name, _)| *name));
    let rows: Vec<Vec<String>> = report.points.iter().map(point_row).collect();
    let legend: Vec<String> =
        report.crashes.iter().map(|(name, meaning)| format!("{name}: {meaning}")).collect();

    let mut lines = vec![String::new()];
    lines.extend(table::folded(&header, &rows));
    lines.extend(table::paragraph("  ", &legend.join("; ")));
    lines.extend(page::command("  run one again  ", &replay(report, "NUMBER-PHASE-CRASH")));
    lines
}

fn point_row(point: &PointRow) -> Vec<String> {
    let mut cells = vec![point.number.to_string(), point.phase.to_string(), point.call.clone()];
    for trial in &point.trials {
        cells.push(trial.as_ref().map_or("-", |trial| trial.outcome.word()).to_string());
    }
    cells
}

fn replay(report: &SweepReport, name: &str) -> String {
    format!("splitbrain replay {}", words::quoted(&format!("{}/{name}", report.directory)))
}

/// Groups the runs that neither passed nor failed by their reason, apart from numbers.
fn group_by_reason<'a>(runs: impl Iterator<Item = &'a Trial>) -> Vec<Vec<&'a Trial>> {
    let left_out = [
        TrialOutcome::Ended(RunResult::Pass),
        TrialOutcome::Ended(RunResult::Fail),
        TrialOutcome::NotRun,
    ];

    let mut groups: Vec<Vec<&Trial>> = Vec::new();
    for run in runs.filter(|run| !left_out.contains(&run.outcome)) {
        match groups.iter_mut().find(|group| ended_alike(group[0], run)) {
            Some(group) => group.push(run),
            None => groups.push(vec![run]),
        }
    }
    groups
}

fn ended_alike(first: &Trial, second: &Trial) -> bool {
    first.outcome == second.outcome && normalize_reason(&first.why) == normalize_reason(&second.why)
}

/// Reduces a reason to its first letters, without the words that differ from trial to trial: those
/// with digits, and the kinds of fault.
fn normalize_reason(why: &str) -> String {
    let fault_kinds = ["kill", "disk", "loss", "torn"];
    why.split(|glyph: char| !glyph.is_alphanumeric())
        .filter(|word| !word.contains(|glyph: char| glyph.is_ascii_digit()))
        .filter(|word| !fault_kinds.contains(word))
        .flat_map(str::chars)
        .take(REASON_COMPARED)
        .collect()
}
