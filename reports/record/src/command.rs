//! The commands of the user's own workload, and their executions.

use serde::{Deserialize, Serialize};
use splitbrain_history::Micros;

/// When a command runs. All but `Line` are the kinds of command in an Antithesis test template.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum CommandKind {
    /// Alone, before the load.
    First,
    /// Repeatedly, beside other parallel drivers.
    ParallelDriver,
    /// Repeatedly, while no other driver runs.
    SerialDriver,
    /// Once, as the run's only driver.
    SingletonDriver,
    /// Once, as the run's only driver, and the run waits for its end. This is the command line in `run`.
    Line,
    /// Repeatedly, beside any driver.
    Anytime,
    /// On the healed cluster, unless a command was killed.
    Finally,
    /// On the healed cluster.
    Eventually,
}

impl CommandKind {
    /// Each kind with the prefix of its file names.
    pub const PREFIXES: [(&str, CommandKind); 7] = [
        ("first_", CommandKind::First),
        ("parallel_driver_", CommandKind::ParallelDriver),
        ("serial_driver_", CommandKind::SerialDriver),
        ("singleton_driver_", CommandKind::SingletonDriver),
        ("anytime_", CommandKind::Anytime),
        ("finally_", CommandKind::Finally),
        ("eventually_", CommandKind::Eventually),
    ];

    /// Returns whether such commands generate the load.
    pub fn is_driver(self) -> bool {
        matches!(self, Self::ParallelDriver | Self::SerialDriver) || self.is_only_driver()
    }

    /// Returns whether such a command is the only driver of its run, and runs once.
    pub fn is_only_driver(self) -> bool {
        matches!(self, Self::SingletonDriver | Self::Line)
    }

    /// Returns whether such commands run under faults.
    pub fn is_in_load(self) -> bool {
        self.is_driver() || self == Self::Anytime
    }

    /// Returns whether such commands examine the healed cluster.
    pub fn is_final(self) -> bool {
        matches!(self, Self::Finally | Self::Eventually)
    }
}

/// One execution of a command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Execution {
    /// Its number in the run, from one.
    pub number: u32,
    /// The command's file name.
    pub name: String,
    /// The command's kind.
    pub kind: CommandKind,
    /// When it began, from the start of the run.
    pub began: Micros,
    /// When it ended.
    pub ended: Micros,
    /// How it ended.
    pub end: ExecutionEnd,
    /// The tests that failed, if it left a JUnit file.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failed_tests: Vec<String>,
    /// The tests that this file reports as errors, which in pytest means that a fixture failed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub broken_tests: Vec<String>,
    /// The last lines of its output, unless it succeeded and failed no assertion.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub output: Vec<String>,
}

impl Execution {
    /// The directory that holds those of all executions, relative to the run directory.
    pub const PARENT: &str = "commands";

    /// Returns its own directory, relative to the run directory.
    pub fn directory(&self) -> String {
        format!("{}/{:05}-{}", Self::PARENT, self.number, self.name)
    }

    /// Returns whether it exited with code 0, and reported no bad test. A pipe can hide a test runner's exit code.
    pub fn succeeded(&self) -> bool {
        self.end == ExecutionEnd::Exited(0)
            && self.failed_tests.is_empty()
            && self.broken_tests.is_empty()
    }

    /// Returns whether it exited by itself, and did not succeed.
    pub fn failed(&self) -> bool {
        matches!(self.end, ExecutionEnd::Exited(_)) && !self.succeeded()
    }
}

/// How an execution ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ExecutionEnd {
    /// It exited with this code. As in a shell, signal N gives 128 + N.
    Exited(u16),
    /// A fault killed it, or the run ended early.
    Killed,
    /// It was still working when the load ended, and we stopped it.
    Stopped,
    /// It had gone silent or was overdue when the load ended, so it may have been stuck on the store.
    Stuck,
    /// It had to run to its end, but exceeded the workload's `timeout`.
    TimedOut,
}

impl ExecutionEnd {
    /// Returns whether we ended the command, although nothing was wrong with it.
    pub fn is_cut_short(self) -> bool {
        matches!(self, ExecutionEnd::Killed | ExecutionEnd::Stopped)
    }
}

/// Work that the commands did between `since` and the time of this event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Activity {
    /// The start of the period, from the start of the run.
    pub since: Micros,
    /// What was counted.
    pub unit: ActivityUnit,
    /// How many there were; at least one.
    pub count: u64,
}

/// What counts as the work of commands.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ActivityUnit {
    /// A message that reached a node or a service.
    Request,
    /// A change to a file of an embedded database.
    FileOperation,
    /// A sample in which a command was running. This is all that we know if its traffic is out of our sight.
    Sample,
}

impl ActivityUnit {
    /// Returns the singular noun for reports.
    pub fn noun(self) -> &'static str {
        match self {
            ActivityUnit::Request => "request",
            ActivityUnit::FileOperation => "file operation",
            ActivityUnit::Sample => "sample",
        }
    }
}

/// How often a command ran.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CommandStats {
    /// Its file name.
    pub name: String,
    /// The number of its executions.
    pub executions: u64,
    /// The number that exited with code 0.
    pub ok: u64,
    /// The number that a fault or the end of the load cut short.
    pub killed: u64,
    /// The duration of the longest one.
    pub longest: Option<Micros>,
}
