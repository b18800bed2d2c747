//! Parameters for the user's own workload. It generates no operations; the runner executes its
//! commands instead.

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
    /// The commands' working directory, relative to the suite. It can hold executables with names such as
    /// `parallel_driver_buy.py`. With Compose it can also be `/opt/antithesis/test/v1`, or `service:NAME`.
    #[serde(rename = "in")]
    pub directory: PathBuf,
    /// A single command line, such as `pytest tests/`. It runs once, and the test lasts until it ends.
    pub run: Option<String>,
    /// Whether `run` starts again and again during the load, and once more on the healed cluster.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub repeat: bool,
    /// Environment variables, with placeholders such as `{all.client}` and `{scratch}`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub env: BTreeMap<String, String>,
    /// How long a command may run before or after the load; 60s by default. Without this key, `run`
    /// may take longer, provided that it keeps using the store.
    pub timeout: Option<String>,
    /// The file name of the one `finally_` or `eventually_` command to run. By default, a test gets a run
    /// for each.
    #[serde(rename = "final")]
    pub final_command: Option<String>,
}

impl Default for CommandsSpec {
    fn default() -> Self {
        CommandsSpec {
            directory: ".".into(),
            run: None,
            env: BTreeMap::new(),
            repeat: false,
            timeout: None,
            final_command: None,
        }
    }
}

impl CommandsSpec {
    /// The directory where an Antithesis project's containers keep their test templates.
    pub const TEMPLATES: &str = "/opt/antithesis/test";

    /// Returns the Compose service that `in: service:NAME` names.
    pub fn service(&self) -> Option<&str> {
        self.directory.to_str()?.strip_prefix("service:")
    }

    /// Returns whether the commands are in containers, given whether the target has any.
    pub fn is_in_containers(&self, has_containers: bool) -> bool {
        self.service().is_some() || (has_containers && self.directory.starts_with(Self::TEMPLATES))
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

    /// The consistency level only applies to workloads that run alongside the commands.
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
