//! The runs that a folder keeps, as `splitbrain runs` prints them: a line for each, over time.

use splitbrain_workloads::history::Micros;

use super::{WIDTH, page, table, words};
use crate::record::{Purpose, RunRecord, RunResult, SuiteRecord};
use crate::units;

/// So much of a version is shown.
const VERSION: usize = 16;

/// The folder of a run of before.
#[derive(Clone, Debug)]
pub struct Kept {
    /// Its name, which begins with the time.
    pub name: String,
    /// What came of it; a search and a run that was killed early have no summary.
    pub summary: Option<SuiteRecord>,
    /// Whether it still runs.
    pub running: bool,
    /// The space that it takes on disk.
    pub bytes: u64,
}

/// A line for each, and what all of them take.
pub fn kept(all: &[Kept]) -> String {
    let mut rows: Vec<Vec<String>> = all.iter().map(row).collect();
    let mut header = vec!["folder", "result", "rate", "found", "recovery", "size", "version"];
    // Of all columns this one is missed least.
    if page::width() < WIDTH {
        header.pop();
        rows.iter_mut().for_each(|row| drop(row.pop()));
    }
    let mut lines = table::blank(&header, &rows, &[2, 4, 5], 3);
    let bytes = all.iter().map(|kept| kept.bytes).sum();
    let total = units::counted(all.len() as u64, "folder");
    lines.push(format!("\n{total}, {}\n", units::bytes(bytes)));
    lines.join("\n")
}

fn row(kept: &Kept) -> Vec<String> {
    let known = |text: &dyn Fn(&SuiteRecord) -> String| {
        kept.summary.as_ref().map_or_else(|| "-".to_string(), text)
    };
    vec![
        kept.name.clone(),
        match kept.running {
            true => "running".to_string(),
            false => known(&|suite| words::verdict_of_suite(suite).to_string()),
        },
        known(&rate),
        known(&found),
        known(&|suite| recovery(suite).map_or_else(|| "-".to_string(), units::duration)),
        units::bytes(kept.bytes),
        known(&|suite| table::shortened(version(suite), VERSION)),
    ]
}

/// The runs that tested something, and were not made to fail.
fn tests(suite: &SuiteRecord) -> impl Iterator<Item = &RunRecord> {
    suite.runs.iter().filter(|run| run.purpose == Purpose::Test)
}

/// The store that was tested, in the words in which it says its version.
fn version(suite: &SuiteRecord) -> &str {
    suite.runs.first().map_or("-", |run| run.target.version.lines().next().unwrap_or("-"))
}

/// Successful operations in each second.
fn rate(suite: &SuiteRecord) -> String {
    let ok = tests(suite).flat_map(|run| &run.operations).map(|kind| kind.ok).sum();
    units::rate(ok, Micros(tests(suite).map(|run| run.load.0).sum()))
}

/// What was found where nothing should be: a canary finds what it was made for.
fn found(suite: &SuiteRecord) -> String {
    let is_worse =
        |run: &&RunRecord| run.result == RunResult::Fail && run.purpose != Purpose::Canary;
    let mut findings = suite.runs.iter().filter(is_worse).map(words::finding);
    let violated = |text: &String| text != "nothing";
    findings.find(violated).unwrap_or_else(|| "nothing".to_string())
}

/// The longest recovery after a fault, canaries and their twins left out.
fn recovery(suite: &SuiteRecord) -> Option<Micros> {
    let faults = tests(suite).flat_map(|run| &run.faults);
    faults.filter_map(|fault| fault.recovered_after).max()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples::suites::{lost_write_on_raft, release_gate};

    #[test]
    fn each_has_a_line_with_what_came_of_it() {
        let kept = |name: &str, summary, running, bytes| {
            let name = format!("20261121-09514{name}");
            Kept { name, summary, running, bytes }
        };
        let all = [
            kept("7-release-gate", Some(release_gate().0), false, 2_930_000),
            kept("8-lost-write", Some(lost_write_on_raft().0), false, 4_100_000),
            kept("9-explore", None, true, 61_000),
        ];
        let expected = "  \
  folder                        result   rate  found                      recovery    size  version
  20261121-095147-release-gate  PASS     21/s  nothing                      165 ms  2.9 MB  0.1.0
  20261121-095148-lost-write    FAIL     22/s  1 lost write, 1 more kind    165 ms  4.1 MB  0.1.0
  20261121-095149-explore       running     -  -                                 -   61 kB  -

3 folders, 7.1 MB
";
        assert_eq!(super::kept(&all), expected);
    }
}
