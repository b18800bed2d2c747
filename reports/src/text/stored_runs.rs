//! The text of `splitbrain runs`: one line for each stored result.

use splitbrain_workloads::history::Micros;

use super::{WIDTH, page, table, words};
use crate::record::{Purpose, RunRecord, RunResult, SuiteRecord};
use crate::units;

/// The maximum width of the version column.
const VERSION: usize = 16;

/// The results of one earlier command.
#[derive(Clone, Debug)]
pub struct StoredRun {
    /// The name of the directory, which begins with a timestamp.
    pub name: String,
    /// The summary. `shrink` and `cluster up` write none.
    pub summary: Option<SuiteRecord>,
    /// Whether the command is still running.
    pub running: bool,
    /// The size on disk.
    pub bytes: u64,
}

/// Renders the table and the total size.
pub fn stored_runs(all: &[StoredRun]) -> String {
    let mut rows: Vec<Vec<String>> = all.iter().map(row).collect();
    let mut header = vec!["directory", "result", "rate", "found", "recovery", "size", "version"];

    // On a narrow screen, drop the least useful column.
    if page::width() < WIDTH {
        header.pop();
        for row in &mut rows {
            row.pop();
        }
    }

    let mut lines = table::blank(&header, &rows, &[2, 4, 5], 3);
    let bytes = all.iter().map(|stored| stored.bytes).sum();
    let total = units::counted(all.len() as u64, "result");
    lines.push(format!("\n{total}, {}\n", units::bytes(bytes)));
    lines.join("\n")
}

fn row(stored: &StoredRun) -> Vec<String> {
    let from_summary = |cell: fn(&SuiteRecord) -> String| {
        stored.summary.as_ref().map_or_else(|| "-".to_string(), cell)
    };
    let result = if stored.running {
        "running".to_string()
    } else {
        from_summary(|suite| words::verdict_of_suite(suite).to_string())
    };

    vec![
        stored.name.clone(),
        result,
        from_summary(rate),
        from_summary(found),
        from_summary(|suite| words::duration_cell(recovery(suite))),
        units::bytes(stored.bytes),
        from_summary(|suite| table::shortened(version(suite), VERSION)),
    ]
}

/// Returns the runs that are no canaries, controls or fault-free runs.
fn tests(suite: &SuiteRecord) -> impl Iterator<Item = &RunRecord> {
    suite.runs.iter().filter(|run| run.purpose == Purpose::Test)
}

/// Returns the version of the tested store.
fn version(suite: &SuiteRecord) -> &str {
    suite.runs.first().map_or("-", |run| run.target.version.lines().next().unwrap_or("-"))
}

/// Returns the successful operations per second.
fn rate(suite: &SuiteRecord) -> String {
    let ok = tests(suite).flat_map(|run| &run.operations).map(|kind| kind.ok).sum();
    units::rate(ok, Micros(tests(suite).map(|run| run.load.0).sum()))
}

/// Returns the first unexpected finding. Findings of canaries are expected.
fn found(suite: &SuiteRecord) -> String {
    let is_worse =
        |run: &&RunRecord| run.result == RunResult::Fail && run.purpose != Purpose::Canary;
    let mut findings = suite.runs.iter().filter(is_worse).map(words::finding);
    let violated = |text: &String| text != "nothing";
    findings.find(violated).unwrap_or_else(|| "nothing".to_string())
}

/// Returns the longest recovery after a fault in any test.
fn recovery(suite: &SuiteRecord) -> Option<Micros> {
    tests(suite).filter_map(|run| run.recovery?.at_most).max()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples::suites::{lost_write_on_raft, release_gate};

    #[test]
    fn each_result_has_one_line() {
        let stored = |name: &str, summary, running, bytes| {
            let name = format!("20261121-09514{name}");
            StoredRun { name, summary, running, bytes }
        };
        let all = [
            stored("7-release-gate", Some(release_gate().0), false, 2_930_000),
            stored("8-lost-write", Some(lost_write_on_raft().0), false, 4_100_000),
            stored("9-explore", None, true, 61_000),
        ];
        let expected = "  \
  directory                     result   rate  found                      recovery    size  version
  20261121-095147-release-gate  PASS     21/s  nothing                      397 ms  2.9 MB  0.1.0
  20261121-095148-lost-write    FAIL     22/s  1 lost write, 1 more kind    397 ms  4.1 MB  0.1.0
  20261121-095149-explore       running     -  -                                 -   61 kB  -

3 results, 7.1 MB
";
        assert_eq!(stored_runs(&all), expected);
    }
}
