//! Writes a run's Compose file and starts its agents. No nodes are started here.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::Command;

use anyhow::Context as _;
use futures_util::future::try_join_all;
use serde::Deserialize as _;
use splitbrain_history::operation::NodeId;
use splitbrain_targets::{Target, Topology};
use tokio::task::spawn_blocking;

use super::hooks::Hooks;
use super::links::Agents;
use super::message::ComposeCall;
use super::project::{AgentService, Derived, Member, Project, RunProject};
use super::{Connection, copies, engine, mounts};
use crate::host::container;

/// The derived Compose file's name.
const DERIVED_FILE: &str = "compose.json";

/// The inputs for deriving a run's project.
pub(super) struct ProjectPlan {
    /// The user's Compose file.
    file: String,
    /// Extra variables for interpolating the Compose file.
    env: BTreeMap<String, String>,
    name: String,
    /// The value of [`engine::LABEL`].
    pub(super) creator: String,
    members: Vec<Member>,
}

/// A project whose agents are running.
pub(super) struct StartedProject {
    pub(super) agents: Agents,
    /// The services that are neither nodes nor dependencies.
    pub(super) others: Vec<String>,
    pub(super) hooks: BTreeMap<NodeId, Hooks>,
}

impl ProjectPlan {
    /// Pairs each process in the topology with a service, and tells the topology the service names.
    pub(super) fn new(target: &Target, topology: &Topology) -> anyhow::Result<ProjectPlan> {
        let description = target.description();
        let containers = &description.containers;
        let services = description.containers.nodes.iter().chain(&containers.dependencies);

        let mut members = Vec::new();
        for ((&node, endpoints), service) in topology.nodes.iter().zip(services) {
            // A node's status may refer to the leader by its service name.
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
        let services: Vec<_> = self.members.iter().map(|member| member.service.clone()).collect();
        let derived = spawn_blocking(move || self.derive()).await??;
        std::fs::write(directory.join(DERIVED_FILE), derived.model.to_string())?;

        let mut hooks = BTreeMap::new();
        for (&node, service) in topology.nodes.keys().zip(&services) {
            let own = Hooks::deserialize(&derived.model["services"][service]);
            hooks.insert(
                node,
                own.with_context(|| format!("cannot read the hooks of `{service}`"))?,
            );
        }

        let compose = compose_arguments(directory, topology);
        let started = start_agents(&compose, &derived.agents).await?;
        // Start the switch last, so that it can't take an address that the file assigns to a node.
        let switch = start_agents(&compose, &[derived.switch]).await?.remove(0);

        let nodes = topology.nodes.keys().copied().zip(started).collect();
        let agents = Agents { nodes, switch, relays: Default::default() };
        agents.connect().await?;
        for agent in agents.nodes.values() {
            agent.call::<()>(ComposeCall::RotateAssertions).await?;
        }
        Ok(StartedProject { agents, others: derived.others, hooks })
    }

    /// Reads the user's file, prepares the engine, and returns the run's project. This blocks.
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
        let unusable = || format!("cannot use {}", self.file);
        let mut derived = project.derive(&run).with_context(unusable)?;

        let originals = mounts::originals(&derived.model).with_context(unusable)?;
        for (number, original) in originals.iter().enumerate() {
            let copy = copies::create(original, number, &run)?;
            mounts::redirect(&mut derived.model, original, &copy);
        }
        Ok(derived)
    }
}

/// Returns the `docker` arguments that select the run's project, whose file is in `directory`.
pub(super) fn compose_arguments(directory: &Path, topology: &Topology) -> Vec<String> {
    let file = directory.join(DERIVED_FILE).display().to_string();
    ["compose", "--project-name", &topology.token, "--file", &file].map(String::from).into()
}

/// Starts the agents in batches. Compose creates missing networks on demand, so an agent that needs
/// a new network must start alone.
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

/// Returns how many agents at the front of `agents` can start together because their networks
/// exist. This is always at least one.
fn batch_size(agents: &[AgentService], created_networks: &BTreeSet<String>) -> usize {
    let has_networks =
        |agent: &&AgentService| agent.networks.iter().all(|name| created_networks.contains(name));
    agents.iter().take_while(has_networks).count().max(1)
}

/// Returns the command that runs an agent's container.
fn run_command(compose: &[String], agent: &AgentService) -> Command {
    let AgentService { service, container, .. } = agent;
    let mut command = Command::new("docker");
    command.args(compose).args(["run", "--rm", "-T", "--service-ports", "--use-aliases"]);
    command.args(["--name", container, service]).env("COMPOSE_PROGRESS", "quiet");
    command
}
