//! The exit codes that commands return.

use crate::RunResult;

/// A command's exit code. Scripts and CI depend on the numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum ExitCode {
    /// Every run met its expectation and every gate.
    Pass = 0,
    /// We proved a violation, a gate was broken, or a canary passed even though its faults took
    /// effect.
    Fail = 1,
    /// An error in the arguments or the suite; nothing was run.
    Usage = 2,
    /// No failure is proven, but there is not enough evidence.
    Undecided = 3,
    /// A problem with the machine: a port, a program, a privilege, a full disk, or an external
    /// kill.
    Environment = 4,
    /// A bug in the harness.
    HarnessBug = 70,
    /// SIGINT ended the command before any failure was proven.
    Interrupted = 130,
    /// SIGTERM ended the command before any failure was proven.
    Terminated = 143,
}

impl ExitCode {
    /// Every code, in the order the help text lists them.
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

    /// Returns the exit code for a suite's result.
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_numbers_of_exit_codes_do_not_change() {
        let codes = ExitCode::ALL.map(|code| code as u8);
        assert_eq!(codes, [0, 1, 2, 3, 4, 70, 130, 143]);
    }
}
