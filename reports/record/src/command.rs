//! The commands in the user's own workload, and their executions.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_history::Micros;

/// Determines when a command runs. All kinds except `Line` come from Antithesis test templates.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "kebab-case")]
pub enum CommandKind {
    /// Runs alone, before the load.
    First,
    /// Runs repeatedly, alongside other parallel drivers.
    ParallelDriver,
    /// Runs repeatedly, while no other driver is running.
    SerialDriver,
    /// Runs once, as the run's only driver.
    SingletonDriver,
    /// Runs once, as the run's only driver, and the run waits for it to finish. This is the command
    /// line in `run`.
    Line,
    /// Runs repeatedly, alongside any driver.
    Anytime,
    /// Runs on the healed cluster, unless a command was killed.
    Finally,
    /// Runs on the healed cluster.
    Eventually,
}

impl CommandKind {
    /// Each kind, with its file name prefix.
    pub const PREFIXES: [(&str, CommandKind); 7] = [
        ("first_", CommandKind::First),
        ("parallel_driver_", CommandKind::ParallelDriver),
        ("serial_driver_", CommandKind::SerialDriver),
        ("singleton_driver_", CommandKind::SingletonDriver),
        ("anytime_", CommandKind::Anytime),
        ("finally_", CommandKind::Finally),
        ("eventually_", CommandKind::Eventually),
    ];

    /// Returns whether commands of this kind generate the load.
    pub fn is_driver(self) -> bool {
        matches!(self, Self::ParallelDriver | Self::SerialDriver) || self.is_only_driver()
    }

    /// Returns whether a command of this kind runs once, as its run's only driver.
    pub fn is_only_driver(self) -> bool {
        matches!(self, Self::SingletonDriver | Self::Line)
    }

    /// Returns whether commands of this kind run under faults.
    pub fn is_in_load(self) -> bool {
        self.is_driver() || self == Self::Anytime
    }

    /// Returns whether commands of this kind examine the healed cluster.
    pub fn is_final(self) -> bool {
        matches!(self, Self::Finally | Self::Eventually)
    }
}

/// A single command execution.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Execution {
    /// The execution's number within the run, starting at 1.
    pub number: u32,
    /// The command's file name.
    pub name: String,
    /// The command's kind.
    pub kind: CommandKind,
    /// When the command started, relative to the run's start.
    pub began: Micros,
    /// When the command ended.
    pub ended: Micros,
    /// How the command ended.
    pub end: ExecutionEnd,
    /// The tests that failed, if the command left a JUnit file.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failed_tests: Vec<String>,
    /// The pytest tests whose fixtures failed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub broken_tests: Vec<String>,
    /// The command's last lines of output. Empty if it succeeded and failed no assertion.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub output: Vec<String>,
}

impl Execution {
    /// The parent directory for all execution directories, relative to the run directory.
    pub const PARENT: &str = "commands";

    /// Returns this execution's directory, relative to the run directory.
    pub fn directory(&self) -> String {
        format!("{}/{:05}-{}", Self::PARENT, self.number, self.name)
    }

    /// Returns whether the command exited with code 0, and reported no failed or broken tests. We
    /// check both, since a pipe can hide a test runner's exit code.
    pub fn succeeded(&self) -> bool {
        self.end == ExecutionEnd::Exited(0)
            && self.failed_tests.is_empty()
            && self.broken_tests.is_empty()
    }

    /// Returns whether the command exited on its own, and did not succeed.
    pub fn failed(&self) -> bool {
        matches!(self.end, ExecutionEnd::Exited(_)) && !self.succeeded()
    }
}

/// How an execution ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum ExecutionEnd {
    /// The command exited with this code. As in a shell, signal N gives 128 + N.
    Exited(u16),
    /// A fault killed the command, or the run ended early.
    Killed,
    /// The command was still working when the load ended, so we stopped it.
    Stopped,
    /// The command had gone quiet or was overdue when the load ended, so it may have been stuck
    /// waiting for the store.
    Stuck,
    /// The command had to run to completion, but exceeded the workload's `timeout`.
    TimedOut,
}

impl ExecutionEnd {
    /// Returns whether we ended the command even though nothing was wrong with it.
    pub fn is_cut_short(self) -> bool {
        matches!(self, ExecutionEnd::Killed | ExecutionEnd::Stopped)
    }
}

/// The work that the commands did between `since` and this event's time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Activity {
    /// When the period started, relative to the run's start.
    pub since: Micros,
    /// What was counted.
    pub unit: ActivityUnit,
    /// How many units we counted. At least one.
    pub count: u64,
}

/// How we count the commands' work.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum ActivityUnit {
    /// A message that reached a node or a service.
    Request,
    /// A change to an embedded database's files.
    FileOperation,
    /// A sample in which a command was running. This is all we have if we can't see its traffic.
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
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CommandStats {
    /// The command's file name.
    pub name: String,
    /// How many times the command ran.
    pub executions: u64,
    /// How many executions exited with code 0.
    pub ok: u64,
    /// How many executions were cut short by a fault or by the load ending.
    pub killed: u64,
    /// The longest execution's duration.
    pub longest: Option<Micros>,
}
