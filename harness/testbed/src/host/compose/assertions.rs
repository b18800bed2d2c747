//! Copies a container's assertion files to the run directory, through a volume that the container
//! shares with its agent.
//!
//! Each start needs a new file, but a container's environment variables are fixed. So they point to
//! the symlink `/.splitbrain/current`, and the agent repoints that link before each start.

use std::fs::Permissions;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value as Json, json};
use splitbrain_results::directory::RunDirectory;
use splitbrain_results::nofollow::{Access, Dir};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

use super::engine;
use super::links::Agents;
use super::message::ComposeCall;
use crate::assertions::files::{self, Chunk, NodeTails};

/// Where both containers mount the volume.
const MOUNT: &str = "/.splitbrain";
const LINK: &str = "current";
const INTERVAL: Duration = Duration::from_millis(100);

/// Adds the volume to a project, for a node's `service` and its `agent`.
pub(super) fn add_volume(model: &mut Json, service: &str, agent: &str, creator: &str) {
    model["volumes"][agent] = json!({ "labels": { engine::LABEL: creator } });
    for name in [service, agent] {
        let volumes = &mut model["services"][name]["volumes"];
        let mut mounts = volumes.as_array().cloned().unwrap_or_default();
        mounts.push(json!({ "type": "volume", "source": agent, "target": MOUNT }));
        *volumes = mounts.into();
    }

    for (name, value) in environment() {
        model["services"][service]["environment"][name] = value.into();
    }
}

/// Returns the environment variables for the SDKs in a container.
fn environment() -> impl Iterator<Item = (String, String)> {
    let stop_faults = files::stop_faults_variable(Path::new(MOUNT));
    files::environment(&Path::new(MOUNT).join(LINK)).into_iter().chain([stop_faults])
}

/// Returns the assertion file for one execution of a command, as a path inside the container.
pub(super) fn file_for(execution: u32) -> String {
    format!("{MOUNT}/{LINK}/command-{execution}.jsonl")
}

/// The volume, as the agent sees it.
pub(super) struct Volume(NodeTails);

impl Volume {
    pub(super) fn new() -> Volume {
        Volume(NodeTails::new(PathBuf::from(MOUNT)))
    }

    /// Gives the container's next start a new file.
    pub(super) fn rotate(&self) -> std::io::Result<()> {
        let volume = Dir::trusted(Path::new(MOUNT))?;
        files::write_stop_faults(Path::new(MOUNT))?;
        volume.remove(LINK)?;
        let directory = files::create_for_start(&volume)?;

        // A container may run as any user, and only the container sees this volume.
        let created = volume.dir(&directory)?;
        created.as_file().set_permissions(Permissions::from_mode(0o1777))?;
        for (name, _) in created.list()? {
            created.file(name, Access::Append)?.set_permissions(Permissions::from_mode(0o666))?;
        }
        symlink(directory, volume.entry(LINK)?.path())
    }

    pub(super) fn next_chunk(&mut self) -> Option<Chunk> {
        self.0.next_chunk()
    }
}

/// The task that copies every container's assertion files.
pub(super) struct Copier {
    stop: oneshot::Sender<()>,
    task: JoinHandle<anyhow::Result<()>>,
}

impl Copier {
    pub(super) fn start(agents: Arc<Agents>, directory: RunDirectory) -> Copier {
        let (stop, mut stopped) = oneshot::channel();
        let task = tokio::spawn(async move {
            while tokio::time::timeout(INTERVAL, &mut stopped).await.is_err() {
                copy(&agents, &directory).await?;
            }
            copy(&agents, &directory).await
        });
        Copier { stop, task }
    }

    /// Copies the rest, after the containers have exited.
    pub(super) async fn finish(self) -> anyhow::Result<()> {
        drop(self.stop);
        self.task.await?
    }
}

async fn copy(agents: &Agents, directory: &RunDirectory) -> anyhow::Result<()> {
    for (node, agent) in &agents.nodes {
        while let Some((file, bytes)) =
            agent.call::<Option<Chunk>>(ComposeCall::ReadAssertions).await?
        {
            file.append(&directory.open_node(*node)?, &bytes)?;
        }
    }
    Ok(())
}
