//! The parameters of the user's own workload. It generates no operations; the runner executes its commands.

use std::collections::BTreeMap;
use std::path::PathBuf;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;
use splitbrain_history::level::Level;
use splitbrain_history::operation::{Capability, ClientId, Op, OpKind};
use splitbrain_history::seed::Seed;

use crate::{Generator, Workload};

/// Your own scripts or programs, judged by their assertions.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct CommandsSpec {
    /// The commands' working directory, relative to the suite. Without `run`, it holds executables with
    /// names such as `parallel_driver_buy.py`.
    #[serde(rename = "in")]
    pub directory: PathBuf,
    /// A single command line, such as `pytest tests/`. It runs repeatedly during the load, and once more on
    /// the healed cluster.
    pub run: Option<String>,
    /// Environment variables, with placeholders such as `{all.client}` and `{scratch}`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub env: BTreeMap<String, String>,
    /// How long a command may run before or after the load. It is then killed, and the run is undecided.
    pub timeout: String,
}

impl Default for CommandsSpec {
    fn default() -> Self {
        CommandsSpec {
            directory: ".".into(),
            run: None,
            env: BTreeMap::new(),
            timeout: "60s".into(),
        }
    }
}

impl Workload for CommandsSpec {
    fn describe(&self) -> String {
        match (&self.run, self.directory.file_name()) {
            (None, Some(name)) => format!("commands in {}", name.display()),
            _ => "commands".to_string(),
        }
    }

    fn needs(&self) -> Vec<Capability> {
        Vec::new()
    }

    fn kinds(&self) -> Vec<OpKind> {
        Vec::new()
    }

    fn generator(&self, _: Seed) -> Box<dyn Generator + Send> {
        Box::new(NoOperations)
    }

    /// The level concerns only the workloads alongside.
    fn supports(&self, _: Level) -> bool {
        true
    }
}

struct NoOperations;

impl Generator for NoOperations {
    fn next(&mut self, _: ClientId) -> Option<Op> {
        None
    }
}
