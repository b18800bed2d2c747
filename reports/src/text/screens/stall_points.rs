//! The output for `splitbrain explore --stall-points`: how many points we tried, and at which
//! points the store failed.

use splitbrain_history::Micros;
use splitbrain_judge::ExitCode;
use splitbrain_record::{page, units};

use super::finding::{self, Finding};
use crate::text::Style;
use crate::text::layout::{table, theme};
use crate::text::sections::verdict;

/// The file in a sweep's directory that lists all points.
pub const STALL_POINTS_FILE: &str = "points.txt";

/// The results from a sweep over stall points.
#[derive(Clone, Debug)]
pub struct StallSweepReport {
    /// The target with its settings.
    pub target: String,
    /// The points, in the order we tried them.
    pub points: Vec<StallRow>,
    /// The number of stalls that took effect.
    pub stalls: u32,
    /// The number of runs.
    pub runs: usize,
    /// Notes on how the sweep was done, and what it did not cover.
    pub notes: Vec<String>,
    /// The failed runs, grouped by their causes.
    pub findings: Vec<Finding>,
    /// How long the sweep took.
    pub seconds: f64,
    /// The directory with a subdirectory for each run that is kept.
    pub directory: String,
    /// The exit code, and its reason.
    pub exit: (ExitCode, String),
}

/// A stall point: a function where we stall a node that has a given role.
#[derive(Clone, Debug)]
pub struct StallRow {
    /// The selector that picks the node.
    pub victim: &'static str,
    /// The function's name.
    pub function: String,
    /// What stalling at this point showed.
    pub outcome: StallOutcome,
}

/// What stalling at one point showed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StallOutcome {
    /// A run with this point passed, and no run with only this point failed.
    Passed,
    /// A run with only this point failed.
    Failed,
    /// No run with this point passed.
    Undecided,
    /// No thread entered the function in time.
    NotReached,
    /// The sweep ended before we tried this point.
    NotTried,
}

impl StallOutcome {
    const ALL: [StallOutcome; 5] = [
        StallOutcome::Passed,
        StallOutcome::Failed,
        StallOutcome::Undecided,
        StallOutcome::NotReached,
        StallOutcome::NotTried,
    ];

    fn word(self) -> &'static str {
        match self {
            StallOutcome::Passed => "passed",
            StallOutcome::Failed => "failed",
            StallOutcome::Undecided => "undecided",
            StallOutcome::NotReached => "not-reached",
            StallOutcome::NotTried => "not-tried",
        }
    }
}

/// Renders [`STALL_POINTS_FILE`]: a line for each point, with its outcome.
pub fn stall_points(points: &[StallRow]) -> String {
    let line = |row: &StallRow| {
        format!("{:<11}  {:<8}  {}\n", row.outcome.word(), row.victim, row.function)
    };
    points.iter().map(line).collect()
}

/// Renders a sweep's report.
pub fn stall_sweep(report: &StallSweepReport, style: &Style) -> String {
    let mut lines = table::wrapped("STALL POINTS  ", &report.target);
    if !report.points.is_empty() {
        lines.push(String::new());
        lines.extend(counts(&report.points));
        lines.push(String::new());
        lines.extend(report.notes.iter().flat_map(|note| table::wrapped("  ", note)));
        let file = format!("{}/{STALL_POINTS_FILE}", report.directory);
        lines.extend(page::command("  all points  ", &file));
    }

    let failed = report.points.iter().filter(|row| row.outcome == StallOutcome::Failed);
    for (index, row) in failed.enumerate() {
        let label = if index == 0 { "fails at" } else { "" };
        let point = format!("{} ({})", row.function, row.victim);
        lines.extend(page::command(&format!("  {label:12}"), &point));
    }
    lines.extend(report.findings.iter().flat_map(finding::lines));

    let stalls = units::counted(report.stalls.into(), "stall");
    let runs = units::counted(report.runs as u64, "run");
    let took = units::duration(Micros((report.seconds * 1e6) as u64));
    lines.extend([String::new(), format!("{stalls} in {runs} and {took}")]);
    lines.extend(verdict::lines(report.exit.0 as u8, &report.exit.1));
    theme::finish(&lines, style)
}

/// Returns a table that counts the functions by outcome and node role.
fn counts(points: &[StallRow]) -> Vec<String> {
    let mut victims: Vec<&str> = Vec::new();
    for point in points {
        if !victims.contains(&point.victim) {
            victims.push(point.victim);
        }
    }

    let mut header = vec!["node", "functions"];
    header.extend(StallOutcome::ALL.map(StallOutcome::word));
    let rows: Vec<Vec<String>> = victims.iter().map(|victim| count_row(points, victim)).collect();
    table::folded(&header, &rows)
}

/// Counts one victim's points: first the total, and then per outcome.
fn count_row(points: &[StallRow], victim: &str) -> Vec<String> {
    let own: Vec<&StallRow> = points.iter().filter(|point| point.victim == victim).collect();
    let mut cells = vec![victim.to_string(), own.len().to_string()];
    for outcome in StallOutcome::ALL {
        cells.push(own.iter().filter(|point| point.outcome == outcome).count().to_string());
    }
    cells
}
