//! The commands of the user's own workload, and their executions.

use serde::{Deserialize, Serialize};
use splitbrain_history::Micros;

/// When a command runs. These are the seven kinds of command in an Antithesis test template.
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
        matches!(self, Self::ParallelDriver | Self::SerialDriver | Self::SingletonDriver)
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
    /// The bytes that it delivered to the store; `None` if the store is not behind our network.
    pub sent: Option<u64>,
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

    /// Returns whether it exited with code 0.
    pub fn succeeded(&self) -> bool {
        self.end == ExecutionEnd::Exited(0)
    }

    /// Returns whether it is a driver that reached the store and succeeded.
    pub fn drove_store(&self) -> bool {
        self.kind.is_driver() && self.succeeded() && self.sent != Some(0)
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
    /// It exceeded the workload's `timeout`, and was killed.
    TimedOut,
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
    /// The number that ended as [`ExecutionEnd::Killed`].
    pub killed: u64,
    /// The duration of the longest one.
    pub longest: Option<Micros>,
}
