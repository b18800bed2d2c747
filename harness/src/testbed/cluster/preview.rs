//! Expands the commands and files of a target without starting it, for `splitbrain cluster show`.

use std::sync::Arc;

use splitbrain_workloads::operation::NodeId;

use super::addresses;
use crate::results::directory::RunDirectory;
use crate::results::secret;
use crate::store::Target;
use crate::testbed::Placement;
use crate::testbed::local::RunAddress;
use crate::testbed::network::Proxies;

/// Returns the commands, variables and files of each process, then the steps and the driver. The
/// addresses are assigned as in a run, whose own will differ. Nothing is written to `directory`.
///
/// # Errors
///
/// If a template cannot be expanded, or the addresses cannot be assigned.
pub async fn preview(target: &Target, directory: &RunDirectory) -> anyhow::Result<String> {
    let address = Arc::new(RunAddress::take()?);
    let (proxies, _) = Proxies::new(address);
    let token = "splitbrain-preview".to_string();
    let topology = addresses::assign(
        target,
        &proxies,
        directory,
        token,
        &Placement::of(target.description(), &[]),
    )
    .await;
    proxies.shutdown().await;
    let (topology, description) = (topology?, target.description());
    let joined =
        |words: Vec<String>| anyhow::Ok(shlex::try_join(words.iter().map(String::as_str))?);
    let expanded = |line: &str, node| joined(target.argv(line, node, &topology)?);
    let mut text = String::new();
    for &node in topology.nodes.keys() {
        let sidecar = topology.sidecars.get(&node);
        let name = sidecar.map_or(String::new(), |sidecar| format!(" ({sidecar})"));
        text += &format!("==== {node}{name}\n");
        let is_member = node.0 <= target.nodes() + target.spares();
        for line in description.launch.before.iter().filter(|_| is_member) {
            text += &format!("before: {}\n", expanded(line, node)?);
        }
        // Another program starts containers, and the nodes of an external cluster.
        if description.has_own_processes() {
            for (name, value) in target.environment(node, &topology) {
                text += &format!("env: {name}={value}\n");
            }
            text += &format!("run: {}\n", joined(target.command(node, &topology, true)?)?);
        }
        if is_member {
            for (name, contents) in target.files(node, &topology)? {
                text += &format!("\n---- {node}: {name}\n{}\n", contents.trim_end());
            }
        }
        text.push('\n');
    }
    text += "==== the cluster\n";
    let once = description.launch.after.iter().map(|step| ("after", step, NodeId(1)));
    let of_each =
        description.launch.after_each.iter().flat_map(|step| {
            NodeId::first(target.nodes()).map(move |node| ("after-each", step, node))
        });
    for (key, step, node) in once.chain(of_each) {
        let line = match &step.command {
            Some(command) => expanded(command, node)?,
            None => step.title(),
        };
        text += &format!("{key}, for {node}: {line}\n");
    }
    if let Some(driver) = &description.client.driver {
        text += &format!("driver: {}\n", expanded(driver, NodeId(1))?);
    }
    Ok(secret::masked(&text))
}
