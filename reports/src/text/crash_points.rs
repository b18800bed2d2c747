//! The text of `splitbrain explore --crash-points`: the outcome of each kind of crash at each point.

use splitbrain_workloads::history::Micros;

use super::finding::{self, Finding};
use super::{Style, next, page, table, theme, words};
use crate::judge::ExitCode;
use crate::record::RunResult;
use crate::units;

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
    let (ended, word) = (units::duration(*ended), outcome.word());
    let line = format!("{ended:>10}  {left:>3} left  {name:<22}  {word}  {why}");
    theme::finish(&[table::shortened(line.trim_end(), page::width())], style).trim_end().to_string()
}

/// Renders the table of points, and the runs that did not pass.
pub fn sweep(report: &SweepReport, style: &Style) -> String {
    let trials = report.points.iter().flat_map(|point| point.trials.iter().flatten());
    let trials: Vec<&Trial> = trials.collect();
    let mut lines = table::wrapped("CRASH POINTS  ", &report.target);
    if !report.points.is_empty() {
        lines.extend(points(report));
    }
    if !report.notes.is_empty() {
        lines.push(String::new());
        lines.extend(report.notes.iter().flat_map(|note| table::wrapped("  ", note)));
    }
    lines.extend(report.findings.iter().filter(|one| one.counts()).flat_map(finding::lines));
    for alike in grouped(report.recordings.iter().chain(trials.iter().copied())) {
        let first = alike[0];
        let names: Vec<&str> = alike.iter().map(|trial| trial.name.as_str()).collect();
        let head = format!("{}  ", first.outcome.word().to_uppercase());
        lines.push(String::new());
        lines.extend(table::wrapped(&head, &first.why));
        let seen = format!("{}; first after {}", names.join(", "), units::duration(first.ended));
        lines.extend(table::wrapped("  in         ", &seen));
        lines.extend(page::command("  run again  ", &replay(report, &first.name)));
    }
    let mut counts: Vec<(&str, u64)> = Vec::new();
    for word in trials.iter().map(|trial| trial.outcome.word()) {
        match counts.iter_mut().find(|(counted, _)| *counted == word) {
            Some((_, count)) => *count += 1,
            None => counts.push((word, 1)),
        }
    }
    let counts: String = counts.iter().map(|(word, count)| format!(", {count} {word}")).collect();
    let total = format!(
        "{} and {} in {}{counts}",
        units::counted(report.points.len() as u64, "point"),
        units::counted(trials.len() as u64, "trial"),
        units::duration(report.took)
    );
    lines.push(String::new());
    lines.extend(table::wrapped("", &total));
    let reason = match report.exit {
        ExitCode::Pass if trials.iter().any(|trial| trial.outcome == TrialOutcome::Known) => {
            "only known bugs were found"
        }
        ExitCode::Pass => "the store survived every crash that was tried",
        ExitCode::Undecided => "no run failed, but not every point was tested",
        code => code.meaning(),
    };
    lines.extend(next::exit(report.exit as u8, reason));
    theme::finish(&lines, style)
}

fn points(report: &SweepReport) -> Vec<String> {
    let crashes = report.crashes.iter().map(|(name, _)| *name);
    let header: Vec<&str> = ["#", "phase", "crash before the"].into_iter().chain(crashes).collect();
    let row = |PointRow { number, phase, call, trials }: &PointRow| {
        let words = trials.iter().map(|trial| trial.as_ref().map_or("-", |one| one.outcome.word()));
        let cells = [*phase, call.as_str()].into_iter().chain(words).map(str::to_string);
        std::iter::once(number.to_string()).chain(cells).collect()
    };
    let rows: Vec<Vec<String>> = report.points.iter().map(row).collect();
    let legend: Vec<String> =
        report.crashes.iter().map(|(name, meaning)| format!("{name}: {meaning}")).collect();
    [
        vec![String::new()],
        table::folded(&header, &rows),
        vec![String::new()],
        table::wrapped("  ", &legend.join("; ")),
        page::command("  run one again  ", &replay(report, "NUMBER-PHASE-CRASH")),
    ]
    .concat()
}

fn replay(report: &SweepReport, name: &str) -> String {
    format!("splitbrain replay {}", words::quoted(&format!("{}/{name}", report.directory)))
}

/// Groups the runs that neither passed nor failed by their reason, apart from numbers.
fn grouped<'a>(runs: impl Iterator<Item = &'a Trial>) -> Vec<Vec<&'a Trial>> {
    let reason = |run: &Trial| {
        let words = run.why.split(|glyph: char| !glyph.is_alphanumeric());
        let words = words.filter(|word| !word.contains(|glyph: char| glyph.is_ascii_digit()));
        let fault_kinds = ["kill", "disk", "loss", "torn"];
        let words = words.filter(|word| !fault_kinds.contains(word));
        (run.outcome, words.flat_map(str::chars).take(REASON_COMPARED).collect::<String>())
    };
    let others = [
        TrialOutcome::Ended(RunResult::Pass),
        TrialOutcome::Ended(RunResult::Fail),
        TrialOutcome::NotRun,
    ];
    let mut groups: Vec<Vec<&Trial>> = Vec::new();
    for run in runs.filter(|run| !others.contains(&run.outcome)) {
        match groups.iter_mut().find(|group| reason(group[0]) == reason(run)) {
            Some(group) => group.push(run),
            None => groups.push(vec![run]),
        }
    }
    groups
}
