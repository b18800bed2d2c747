//! Writes the Compose file of a run, and starts its agents. No node is started here.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::Command;

use anyhow::Context as _;
use futures_util::future::try_join_all;
use splitbrain_history::operation::NodeId;
use splitbrain_targets::{Target, Topology};
use tokio::task::spawn_blocking;

use super::links::Agents;
use super::message::ComposeCall;
use super::project::{AgentService, Derived, Member, Project, RunProject};
use super::{Connection, engine};
use crate::host::container;

/// The name of the derived Compose file.
const DERIVED_FILE: &str = "compose.json";

/// What the project of a run is derived from.
pub(super) struct ProjectPlan {
    /// The user's Compose file.
    file: String,
    /// Further variables for its interpolation.
    env: BTreeMap<String, String>,
    name: String,
    /// The value of [`engine::LABEL`].
    pub(super) creator: String,
    members: Vec<Member>,
}

/// A project whose agents run.
pub(super) struct StartedProject {
    pub(super) agents: Agents,
    /// The services that are neither nodes nor dependencies.
    pub(super) others: Vec<String>,
}

impl ProjectPlan {
    /// Pairs the processes of the topology with services, whose names the topology learns.
    pub(super) fn new(target: &Target, topology: &Topology) -> anyhow::Result<ProjectPlan> {
        let description = target.description();
        let containers = &description.containers;
        let services = description.launch.services.nodes().iter().chain(&containers.dependencies);

        let mut members = Vec::new();
        for ((&node, endpoints), service) in topology.nodes.iter().zip(services) {
            // A status may name the leader by its service.
            topology.learn(service.clone(), node);
            let client = if node.0 <= target.nodes() { Some(endpoints.client) } else { None };
            let client_port = containers.client_port(node);
            members.push(Member {
                node: node.to_string(),
                service: service.clone(),
                client,
                client_port,
            });
        }

        Ok(ProjectPlan {
            file: containers.compose.clone().context("the target has no `compose`")?,
            env: target.environment(NodeId(1), topology),
            name: topology.token.clone(),
            creator: engine::creator()?,
            members,
        })
    }

    /// Writes the derived Compose file into `directory`, starts the agents, and connects them to the switch.
    pub(super) async fn start(
        self,
        directory: &Path,
        topology: &Topology,
    ) -> anyhow::Result<StartedProject> {
        let derived = spawn_blocking(move || self.derive()).await??;
        std::fs::write(directory.join(DERIVED_FILE), derived.model.to_string())?;

        let compose = compose_arguments(directory, topology);
        let started = start_agents(&compose, &derived.agents).await?;
        // Last, so that it cannot take an address that the file gives to a node.
        let switch = start_agents(&compose, &[derived.switch]).await?.remove(0);

        let of_nodes = topology.nodes.keys().copied().zip(started).collect();
        let agents = Agents { of_nodes, switch };
        agents.connect().await?;
        for agent in agents.of_nodes.values() {
            agent.call::<()>(ComposeCall::RotateAssertions).await?;
        }
        Ok(StartedProject { agents, others: derived.others })
    }

    /// Reads the user's file, prepares the engine, and returns the project of the run. This blocks.
    fn derive(&self) -> anyhow::Result<Derived> {
        let project = Project::read(&self.file, &self.env)?;
        engine::remove_leftovers()?;
        let program = std::env::current_exe()?;
        let image = engine::agent_image(&program)?;

        let run = RunProject {
            name: &self.name,
            creator: &self.creator,
            image: &image,
            program: &program.to_string_lossy(),
            members: &self.members,
        };
        project.derive(&run).with_context(|| format!("cannot use {}", self.file))
    }
}

/// Returns the arguments of `docker` that select the run's project, whose file is in `directory`.
pub(super) fn compose_arguments(directory: &Path, topology: &Topology) -> Vec<String> {
    let file = directory.join(DERIVED_FILE).display().to_string();
    ["compose", "--project-name", &topology.token, "--file", &file].map(String::from).into()
}

/// Starts the agents. Compose creates a missing network, so an agent with a new one starts alone.
async fn start_agents(
    compose: &[String],
    agents: &[AgentService],
) -> anyhow::Result<Vec<Connection>> {
    let mut started = Vec::new();
    let mut created_networks = BTreeSet::new();
    let mut rest = agents;
    while let Some(first) = rest.first() {
        let (batch, later) = rest.split_at(batch_size(rest, &created_networks));
        let mut starts = Vec::new();
        for agent in batch {
            starts.push(container::connect(&agent.container, run_command(compose, agent)));
        }
        started.extend(try_join_all(starts).await?);

        created_networks.extend(first.networks.iter().cloned());
        rest = later;
    }
    Ok(started)
}

/// Returns how many of the first `agents` start together: those that need no new network, or else one.
fn batch_size(agents: &[AgentService], created_networks: &BTreeSet<String>) -> usize {
    let has_networks =
        |agent: &&AgentService| agent.networks.iter().all(|name| created_networks.contains(name));
    agents.iter().take_while(has_networks).count().max(1)
}

/// Returns the command that runs the container of an agent.
fn run_command(compose: &[String], agent: &AgentService) -> Command {
    let AgentService { service, container, .. } = agent;
    let mut command = Command::new("docker");
    command.args(compose).args(["run", "--rm", "-T", "--service-ports", "--use-aliases"]);
    command.args(["--name", container, service]).env("COMPOSE_PROGRESS", "quiet");
    command
}
