//! Builds the command line, environment variables and working directory for each of the user's
//! commands.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use splitbrain_history::operation::NodeId;
use splitbrain_record::{Execution, NetworkPath};
use splitbrain_results::log_cap::Cap;
use splitbrain_targets::template::{self, require_environment};
use splitbrain_testbed::Placement;
use splitbrain_testbed::assertions::files;
use splitbrain_testbed::cluster::Place;
use splitbrain_testbed::process::{Capture, Invocation};
use splitbrain_workloads::CommandsSpec;

use super::junit;
use crate::run::loads::commands::files::{KEPT, OUTPUT};
use crate::run::shared::workload::Workload;
use crate::suite::template::TestCommand;

/// The run subdirectory that all commands share. No fault touches it.
pub(super) const SCRATCH: &str = "scratch";

/// The environment shared by all executions in a run.
pub(super) struct Environment {
    /// The suite's `env`.
    given: BTreeMap<String, String>,
    /// Variables that hold paths and addresses on this machine.
    local: BTreeMap<String, String>,
    /// The `run` command line, split into words.
    line: Vec<String>,
    directory: PathBuf,
    advice: String,
}

impl Environment {
    pub(super) fn new(spec: &CommandsSpec, workload: &Workload<'_>) -> anyhow::Result<Environment> {
        let topology = workload.cluster.topology();
        let routes = workload.cluster.command_routes();
        let scratch = topology.run_directory().join(SCRATCH).display().to_string();
        let with_scratch = |text: &str| text.replace("{scratch}", &scratch);
        let expand = |text: &str| workload.target.variable(&with_scratch(text), &topology, routes);

        let mut given = BTreeMap::new();
        for (name, text) in &spec.env {
            require_environment(text)?;
            given.insert(name.clone(), expand(text));
        }

        let mut local: BTreeMap<_, _> =
            addresses(workload).into_iter().map(|(name, text)| (name, expand(&text))).collect();
        let advice = advice(&local, workload);
        local.insert("SPLITBRAIN_SCRATCH".into(), scratch.clone());
        local.extend([files::stop_faults_variable(
            &topology.run_directory().join(Execution::PARENT),
        )]);

        let line = spec
            .run
            .as_ref()
            .map(|line| workload.target.command_line(&with_scratch(line), &topology, routes));
        let mut line = line.transpose()?.unwrap_or_default();

        // An embedded database keeps its files in the working directory, unless the suite specifies
        // a location.
        let mut directory = spec.directory.clone();
        let names_data =
            spec.env.values().chain(&spec.run).any(|text| template::names(text).contains(&"data"));
        if workload.target.spec().runs_commands() && !names_data {
            directory = expand("{data}").into();
            anchor(&mut line, &spec.directory);
        }
        Ok(Environment { given, local, line, directory, advice })
    }

    /// Describes how to execute a command once. That execution's files go in `own`.
    pub(super) fn invocation(&self, command: &TestCommand, seed: u64, own: &Path) -> Invocation {
        let mut env = BTreeMap::from([("SPLITBRAIN_SEED".to_string(), seed.to_string())]);
        let mut directory = own.to_path_buf();
        if command.place == Place::Local {
            env.extend(self.local.clone());
            directory = self.directory.clone();
        }

        env.extend(self.given.clone());
        if command.place == Place::Local {
            env.extend(files::environment(own));
            junit::request(&mut env, own);
        }

        let argv = command
            .file
            .as_ref()
            .map_or_else(|| self.line.clone(), |file| vec![file.display().to_string()]);
        let capture = Capture::masked(Cap::last(KEPT));
        let output = own.join(OUTPUT);
        Invocation { name: command.name.clone(), argv, env, directory, output, capture }
    }

    /// Returns advice for the user on how commands can reach the store.
    pub(super) fn advice(&self) -> &str {
        &self.advice
    }
}

/// Returns the variables that tell a command where the store is, as templates.
fn addresses(workload: &Workload<'_>) -> Vec<(String, String)> {
    let description = workload.target.description();
    if workload.target.spec().runs_commands() {
        return vec![("SPLITBRAIN_DATA".into(), "{data}".into())];
    }
    if !description.external.urls.is_empty() {
        let numbered = (1..).zip(&description.external.urls);
        return numbered
            .map(|(number, url)| (format!("SPLITBRAIN_URL_{number}"), url.clone()))
            .collect();
    }

    let nodes = workload
        .cluster
        .client_nodes()
        .into_iter()
        .map(|node: NodeId| format!("{{{node}.client}}"));
    vec![("SPLITBRAIN_NODES".into(), nodes.into_iter().collect::<Vec<_>>().join(","))]
}

fn advice(addresses: &BTreeMap<String, String>, workload: &Workload<'_>) -> String {
    let Some(nodes) = addresses.get("SPLITBRAIN_NODES") else {
        return "a test without a target needs commands that write to $SPLITBRAIN_DATA, their working directory".into();
    };

    let fixed = match Placement::choose(workload.target.description()).path() {
        Some(NetworkPath::Proxies { why }) => format!("host names and fixed ports are unavailable, because {why}"),
        _ if !workload.target.description().has_own_processes() => "a service's name works only inside a container".into(),
        _ => "the host names n1, n2 and so on work too, and so does localhost for a port that only one node has".into(),
    };
    let services = workload.target.description().dependency_names();
    let services: String = services
        .map(|name| format!(", and the addresses of {name} as `{{{name}.all.client}}`"))
        .collect();
    format!(
        "the nodes listened at {nodes}, which commands get in $SPLITBRAIN_NODES and as `{{all.client}}`{services}; {fixed}"
    )
}

/// Makes command-line words absolute if they name a file or subdirectory in `directory`.
fn anchor(words: &mut [String], directory: &Path) {
    for (index, word) in words.iter_mut().enumerate() {
        let is_on_path = index == 0 && !word.contains('/');
        let path = directory.join(&word);
        if !is_on_path && !["", "."].contains(&word.as_str()) && path.exists() {
            *word = path.display().to_string();
        }
    }
}
