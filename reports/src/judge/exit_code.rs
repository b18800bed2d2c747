//! The exit code of a command, and the result of a suite from which it follows.

use splitbrain_workloads::verdict::Verdict;

use crate::record::{RunRecord, RunResult};
use crate::units;

/// Why the command ended as it did. The numbers are an interface; scripts and CI read them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum ExitCode {
    /// Every run met its expectation and every gate.
    Pass = 0,
    /// A violation was proven, a gate was broken, or a canary stayed green with its faults
    /// proven.
    Fail = 1,
    /// Usage or suite error; nothing was run.
    Usage = 2,
    /// Nothing proven wrong, not enough evidence.
    Undecided = 3,
    /// A port, a binary, a privilege, a full disk, a node killed by somebody else.
    Environment = 4,
    /// A bug in the harness.
    HarnessBug = 70,
    /// Interrupted by SIGINT, after cleaning up, nothing proven.
    Interrupted = 130,
    /// Ended by SIGTERM, after cleaning up, nothing proven.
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

    /// The code of a suite's result.
    pub fn of(result: RunResult) -> ExitCode {
        match result {
            RunResult::Pass => ExitCode::Pass,
            RunResult::Fail => ExitCode::Fail,
            RunResult::Undecided => ExitCode::Undecided,
            RunResult::Environment => ExitCode::Environment,
            RunResult::HarnessBug => ExitCode::HarnessBug,
        }
    }

    /// The sentence behind the number.
    pub fn meaning(self) -> &'static str {
        match self {
            ExitCode::Pass => "every run ended as expected and every gate held",
            ExitCode::Fail => "a violation was proven, a gate failed, or a canary was not caught",
            ExitCode::Usage => "wrong arguments or an invalid suite; nothing was run",
            ExitCode::Undecided => {
                "no violation was found, but there is too little evidence to pass"
            }
            ExitCode::Environment => {
                "a run could not take place: the store did not start, or the machine lacks something"
            }
            ExitCode::HarnessBug => "a bug in Splitbrain",
            ExitCode::Interrupted => "interrupted and cleaned up; no violation was found",
            ExitCode::Terminated => "terminated and cleaned up; no violation was found",
        }
    }
}

/// The reason of a suite's exit code: of the three things that code 1 may mean those that happened,
/// and of runs that were not carried out how many. `planned` is how many runs the suite has.
pub fn exit_reason(code: ExitCode, runs: &[RunRecord], planned: usize) -> String {
    let mut reasons = Vec::new();
    if code == ExitCode::Fail {
        let not_met = || runs.iter().filter(|run| run.result == RunResult::Fail);
        let is_canary = |run: &&RunRecord| run.expectation.anomaly().is_some();
        let violated = |run: &RunRecord| run.verdict == Verdict::Fail;
        if not_met().any(|run| !is_canary(&run) && violated(run)) {
            reasons.push("a violation was proven".to_string());
        }
        if not_met().any(|run| !is_canary(&run) && !violated(run)) {
            reasons.push("a gate failed".to_string());
        }
        if not_met().any(|run| is_canary(&run)) {
            reasons.push("a canary did not fail as predicted, or broke a gate".to_string());
        }
    }
    if reasons.is_empty() {
        reasons.push(code.meaning().to_string());
    }
    if runs.len() < planned {
        let missing = units::counted(planned as u64, "run");
        reasons.push(format!("{} of {missing} did not take place", planned - runs.len()));
    }
    reasons.join("; ")
}

/// The result over several runs: nothing masks a proven violation, and no runs prove nothing.
pub fn worst(results: impl Iterator<Item = RunResult>) -> RunResult {
    results.max().unwrap_or(RunResult::Undecided)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn over_a_suite_the_worst_wins_and_nothing_proves_nothing() {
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
    fn exit_codes_are_an_interface() {
        let codes = ExitCode::ALL.map(|code| code as u8);
        assert_eq!(codes, [0, 1, 2, 3, 4, 70, 130, 143]);
    }
}
