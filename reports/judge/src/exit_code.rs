//! The exit code of a command, and the result of a suite from which it follows.

use splitbrain_history::verdict::Verdict;
use splitbrain_record::{Expect, RunRecord, RunResult, units};

/// The exit code of a command. Scripts and CI depend on the numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum ExitCode {
    /// Every run met its expectation and every gate.
    Pass = 0,
    /// A violation was proven, a gate was broken, or a canary passed although its faults took
    /// effect.
    Fail = 1,
    /// An error in the arguments or the suite; nothing was run.
    Usage = 2,
    /// No failure is proven, but there is not enough evidence.
    Undecided = 3,
    /// A problem of the machine: a port, a program, a privilege, a full disk, or an external kill.
    Environment = 4,
    /// A bug in the harness.
    HarnessBug = 70,
    /// SIGINT ended the command before any failure was proven.
    Interrupted = 130,
    /// SIGTERM ended the command before any failure was proven.
    Terminated = 143,
}

impl ExitCode {
    /// Every code, in the order in which help lists them.
    pub const ALL: [ExitCode; 8] = [
        ExitCode::Pass,
        ExitCode::Fail,
        ExitCode::Usage,
        ExitCode::Undecided,
        ExitCode::Environment,
        ExitCode::HarnessBug,
        ExitCode::Interrupted,
        ExitCode::Terminated,
    ];

    /// Returns the exit code for the result of a suite.
    pub fn from_result(result: RunResult) -> ExitCode {
        match result {
            RunResult::Pass => ExitCode::Pass,
            RunResult::Fail => ExitCode::Fail,
            RunResult::Undecided => ExitCode::Undecided,
            RunResult::Environment => ExitCode::Environment,
            RunResult::HarnessBug => ExitCode::HarnessBug,
        }
    }

    /// Returns a one-line explanation.
    pub fn meaning(self) -> &'static str {
        match self {
            ExitCode::Pass => "every test ended as expected and every gate passed",
            ExitCode::Fail => "a violation was proven, a gate failed, or a canary was not caught",
            ExitCode::Usage => "wrong arguments or an invalid suite; nothing was run",
            ExitCode::Undecided => {
                "no violation was found, but there is too little evidence to pass"
            }
            ExitCode::Environment => {
                "a test could not run because of a problem with the machine or the target"
            }
            ExitCode::HarnessBug => "a bug in Splitbrain",
            ExitCode::Interrupted => "interrupted; no violation was found",
            ExitCode::Terminated => "terminated; no violation was found",
        }
    }
}

/// Explains the exit code of a suite: which kinds of failure occurred, and how many of the
/// `planned` runs did not take place.
pub fn exit_reason(code: ExitCode, runs: &[RunRecord], planned: usize) -> String {
    let mut reasons = if code == ExitCode::Fail { describe_failures(runs) } else { Vec::new() };
    if reasons.is_empty() {
        reasons.push(code.meaning().to_string());
    }

    if runs.len() < planned {
        let all = units::counted(planned as u64, "run");
        reasons.push(format!("{} of {all} did not start", planned - runs.len()));
    }
    reasons.join("; ")
}

/// Returns a phrase for each kind of failure that occurred in `runs`.
fn describe_failures(runs: &[RunRecord]) -> Vec<String> {
    let failed = || runs.iter().filter(|run| run.result == RunResult::Fail);
    let is_canary = |run: &RunRecord| run.expect != Expect::Pass;
    let is_violation =
        |run: &RunRecord| run.verdict == Verdict::Fail || run.main_incident().is_some();

    let mut failures = Vec::new();
    if failed().any(|run| !is_canary(run) && is_violation(run)) {
        failures.push("a violation was proven".to_string());
    }
    if failed().any(|run| !is_canary(run) && !is_violation(run)) {
        failures.push("a gate failed".to_string());
    }
    if failed().any(is_canary) {
        failures.push("a canary did not fail as predicted, or broke a gate".to_string());
    }
    failures
}

/// Returns the most severe result. Without any run the result is undecided.
pub fn worst(results: impl Iterator<Item = RunResult>) -> RunResult {
    results.max().unwrap_or(RunResult::Undecided)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_most_severe_result_wins_and_no_runs_are_undecided() {
        use RunResult::{Environment, Fail, HarnessBug, Pass, Undecided};
        let order = [Pass, Undecided, Environment, HarnessBug, Fail];
        for (index, worse) in order.iter().enumerate() {
            for better in &order[..=index] {
                assert_eq!(worst([*better, *worse, *better].into_iter()), *worse);
            }
        }
        assert_eq!(worst([].into_iter()), Undecided);
    }

    #[test]
    fn the_numbers_of_exit_codes_do_not_change() {
        let codes = ExitCode::ALL.map(|code| code as u8);
        assert_eq!(codes, [0, 1, 2, 3, 4, 70, 130, 143]);
    }
}
