//! Expands a target's commands and files without starting it, for `splitbrain cluster show`.

use std::sync::Arc;

use splitbrain_history::operation::NodeId;
use splitbrain_results::directory::RunDirectory;
use splitbrain_results::secret;
use splitbrain_targets::Occasion;
use splitbrain_targets::description::Request;
use splitbrain_targets::{Target, Topology};

use super::addresses::{self, Site};
use super::services;
use crate::Placement;
use crate::linux::address::RunAddress;
use crate::network::Proxies;

/// Returns each process's commands, variables and files, followed by the steps and the driver. We
/// assign addresses the same way as in a run, though a real run will get different ones. Nothing is
/// written to `directory`.
///
/// # Errors
///
/// If a template cannot be expanded, or the addresses cannot be assigned.
pub async fn preview(target: &Target, directory: &RunDirectory) -> anyhow::Result<String> {
    let address = Arc::new(RunAddress::take()?);
    let (proxies, _) = Proxies::new(address);
    let token = "splitbrain-preview".to_string();
    let placement = Placement::choose(target.description());
    let site = Site::new(target, &proxies, &placement, directory, token)?;
    let assigned = assign_with_services(target, &site).await;
    proxies.shutdown().await;
    let topology = assigned?;

    let mut text = String::new();
    for &node in topology.nodes.keys() {
        text += &describe_process(target, &topology, node)?;
    }
    text += &describe_cluster(target, &topology)?;
    Ok(secret::masked(&text))
}

async fn assign_with_services(target: &Target, site: &Site<'_>) -> anyhow::Result<Topology> {
    let mut topology = addresses::assign(target, site, &site.root).await?;
    for (name, service) in target.services() {
        let assigned = addresses::assign(service, site, &services::directory(site, name)).await?;
        topology.services.insert(name.clone(), Arc::new(assigned));
    }
    Ok(topology)
}

/// Returns the section that shows one process's commands, variables and files.
fn describe_process(target: &Target, topology: &Topology, node: NodeId) -> anyhow::Result<String> {
    let description = target.description();
    // Members and spares have the lowest numbers. Sidecars and services have no `before` and no `files`.
    let is_member = target.is_node(node);
    let sidecar = topology.sidecars.get(&node);
    let name = sidecar.map_or(String::new(), |sidecar| format!(" ({sidecar})"));
    let mut text = format!("==== {node}{name}\n");

    if is_member {
        for line in &description.launch.before {
            text += &format!("before: {}\n", shell_line(&target.argv(line, node, topology)?)?);
        }
    }

    // Containers and external nodes have no command line, because the harness doesn't run them
    // directly.
    if description.has_own_processes() {
        for (name, value) in target.environment(node, topology) {
            text += &format!("env: {name}={value}\n");
        }
        let command = target.command(node, topology, Occasion::Bootstrap)?;
        text += &format!("run: {}\n", shell_line(&command)?);
    }

    if is_member {
        for (name, contents) in target.files(node, topology)? {
            text += &format!("\n---- {node}: {name}\n{}\n", contents.trim_end());
        }
    }
    text.push('\n');
    Ok(text)
}

/// Returns the section with the steps and the driver.
fn describe_cluster(target: &Target, topology: &Topology) -> anyhow::Result<String> {
    let description = target.description();
    let mut text = "==== the cluster\n".to_string();

    for step in &description.launch.after {
        text += &describe_step(target, topology, "after", step, NodeId(1))?;
    }
    for step in &description.launch.after_each {
        for node in NodeId::first(target.nodes()) {
            text += &describe_step(target, topology, "after-each", step, node)?;
        }
    }

    if let Some(driver) = &description.client.driver {
        text += &format!("driver: {}\n", shell_line(&target.argv(driver, NodeId(1), topology)?)?);
    }
    Ok(text)
}

/// Returns the line for a step that the target lists under `key`.
fn describe_step(
    target: &Target,
    topology: &Topology,
    key: &str,
    step: &Request,
    node: NodeId,
) -> anyhow::Result<String> {
    let line = match &step.command {
        Some(command) => shell_line(&target.argv(command, node, topology)?)?,
        None => step.title(),
    };
    Ok(format!("{key}, for {node}: {line}\n"))
}

/// Joins a command's words, quoted for a shell.
pub(super) fn shell_line(words: &[String]) -> anyhow::Result<String> {
    // Mask first: quoting can split a secret, and we would no longer recognize it.
    let words: Vec<_> = words.iter().map(|word| secret::masked(word)).collect();
    Ok(shlex::try_join(words.iter().map(String::as_str))?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_that_quoting_would_split_is_masked() {
        secret::remember("SPLIT", "hunter2^Secret");
        assert_eq!(shell_line(&["--pw=hunter2^Secret".into()]).unwrap(), "'--pw={env.SPLIT}'");
    }
}
