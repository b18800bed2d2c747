//! [`Host`] for a cluster that another program started. We control it with the target's commands.
//!
//! For example, to kill n1 we run the target's `kill` command, and wait until n1's process is gone
//! or replaced. We also register a command that brings n1 back if the harness itself is killed.
//!
//! The `process` and `paused` commands report on a node's process. Without them, we use the process
//! that listens on the client address. If that process isn't visible on this machine, faults find
//! no evidence and report no effect.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use async_trait::async_trait;
use splitbrain_history::operation::NodeId;
use splitbrain_targets::{Launcher as _, Target, Topology};
use tokio::time::Instant;

use super::{
    ExitStatus, Host, POLL_INTERVAL, ProcessInfo, Program, Signal, Start, detached, run_line,
    with_pid,
};
use crate::linux::process_table::{ProcessStat, ProcessTable, listening_at};
use crate::process::command::Commands;

/// The error for operations that an external cluster doesn't support. Validation should already
/// have rejected them.
const UNSUPPORTED: &str =
    "this needs nodes that Splitbrain starts, but the target uses `addresses`";

/// Programs that forward connections to a store running elsewhere. Their state tells us nothing
/// about the store.
const FORWARDERS: [&str; 7] =
    ["docker-proxy", "rootlesskit", "rootlessport", "kubectl", "ssh", "sshd", "socat"];

/// The nodes at a target's `addresses`.
pub(crate) struct ExternalHost {
    pub(crate) target: Arc<Target>,
    pub(crate) topology: Arc<Topology>,
    pub(crate) commands: Commands,
    /// Holds the commands that undo kills and pauses, separately from the cleanups for `command`
    /// faults.
    pub(crate) undo: Commands,
}

#[async_trait]
impl Host for ExternalHost {
    fn owns_nodes(&self) -> bool {
        false
    }

    fn has_file_layer(&self) -> bool {
        false
    }

    async fn start(&self, node: NodeId, start: &Start) -> anyhow::Result<()> {
        ensure!(start.settings.is_empty(), UNSUPPORTED);
        self.operate(node, &self.target.description().external.start, |process| process.is_some())
            .await?;
        self.set_undo(node, None).await
    }

    async fn signal(&self, node: NodeId, signal: Signal) -> anyhow::Result<()> {
        match signal {
            Signal::Kill => self.kill(node).await,
            Signal::Pause => self.pause(node).await,
            Signal::Resume => self.resume(node).await,
            Signal::Terminate | Signal::PauseSome(_) => bail!(UNSUPPORTED),
        }
    }

    async fn forbid_writes(&self, _: NodeId, _: bool) -> anyhow::Result<()> {
        bail!(UNSUPPORTED)
    }

    async fn main_process(&self, node: NodeId) -> Option<ProcessInfo> {
        match &self.target.description().external.process {
            Some(line) => self.reported_process(node, line).await,
            None => self.listening_process(node),
        }
    }

    async fn processes(&self, node: NodeId) -> Vec<ProcessInfo> {
        let main = self.main_process(node).await.into_iter();
        if self.target.description().external.process.is_some() {
            return main.collect();
        }
        main.flat_map(|main| ProcessTable::read().family(main.pid))
            .filter_map(ProcessStat::info)
            .collect()
    }

    async fn exit_status(&self, _: NodeId, _: Duration) -> Option<ExitStatus> {
        // The kernel reports an exit status only to the parent.
        None
    }

    async fn program(&self, _: NodeId) -> Option<Program> {
        None
    }

    async fn run(
        &self,
        _: NodeId,
        argv: &[String],
        timeout: Duration,
    ) -> anyhow::Result<(u16, String)> {
        if self.target.description().external.urls.is_empty() {
            return self.commands.run(argv, timeout).await;
        }
        detached::run(argv, timeout).await
    }

    async fn set_cleanup(&self, node: NodeId, line: Option<&str>) -> anyhow::Result<()> {
        self.commands.set_cleanup(&self.target, &self.topology, node, line).await
    }

    async fn shutdown(&self) -> anyhow::Result<()> {
        Ok(())
    }
}

impl ExternalHost {
    async fn kill(&self, node: NodeId) -> anyhow::Result<()> {
        let external = &self.target.description().external;
        let before = self.main_process(node).await;
        ensure!(
            external.process.is_none() || before == self.main_process(node).await,
            "the `process` command printed two different IDs for {node} before the kill"
        );

        self.set_undo(node, external.start.as_deref()).await?;
        // A supervisor may replace the process at once.
        self.operate(node, &external.kill, |now| now.is_none() || now != before).await
    }

    async fn pause(&self, node: NodeId) -> anyhow::Result<()> {
        let external = &self.target.description().external;
        self.set_undo(node, external.resume.as_deref()).await?;
        self.operate(node, &external.pause, is_stopped).await
    }

    async fn resume(&self, node: NodeId) -> anyhow::Result<()> {
        self.operate(node, &self.target.description().external.resume, is_running).await?;

        let process = self.main_process(node).await;
        ensure!(!is_stopped(process), "{node} is still stopped after the `resume` command");
        self.set_undo(node, None).await
    }

    /// Returns the process that listens on a node's client address, unless it is just a forwarder.
    fn listening_process(&self, node: NodeId) -> Option<ProcessInfo> {
        let listener = listening_at(self.topology.nodes[&node].client)?;
        let name = std::fs::read_to_string(format!("/proc/{}/comm", listener.pid)).ok()?;
        if FORWARDERS.contains(&name.trim()) { None } else { listener.info() }
    }

    /// Returns the process as reported by the target's `process` command, `line`.
    async fn reported_process(&self, node: NodeId, line: &str) -> Option<ProcessInfo> {
        let id = self.output_of(node, line).await.filter(|id| !id.is_empty())?;
        let is_stopped = match &self.target.description().external.paused {
            Some(line) => self.output_of(node, line).await.is_some(),
            None => false,
        };

        let started = BuildHasherDefault::<DefaultHasher>::new().hash_one(id);
        Some(ProcessInfo { pid: 0, started, is_stopped, may_write_files: true })
    }

    /// Sets or removes the command that brings a node back if the harness is killed during a fault.
    async fn set_undo(&self, node: NodeId, line: Option<&str>) -> anyhow::Result<()> {
        let line = match line {
            // `kill 0` would signal the command's own process group.
            Some(line) if line.contains("{pid}") && self.main_process(node).await.is_none() => None,
            Some(line) => Some(with_pid(self, node, line).await),
            None => None,
        };
        self.undo.set_cleanup(&self.target, &self.topology, node, line.as_deref()).await
    }

    /// Returns a command's standard output, if the command succeeds.
    async fn output_of(&self, node: NodeId, line: &str) -> Option<String> {
        let argv = self.target.argv(line, node, &self.topology).ok()?;
        let timeout = self.target.description().timeouts().command;
        let (code, output) = self.commands.query(&argv, timeout).await.ok()?;
        (code == 0).then_some(output)
    }

    /// Runs one of the target's commands, and waits a bounded time for it to take effect on the
    /// node's process.
    async fn operate(
        &self,
        node: NodeId,
        line: &Option<String>,
        is_done: impl Fn(Option<ProcessInfo>) -> bool + Send + Sync,
    ) -> anyhow::Result<()> {
        let line = line.as_deref().context("the target has no command for that")?;
        if line.contains("{pid}") && self.main_process(node).await.is_none() {
            // `kill 0` would signal the command's own process group.
            bail!("`{line}` needs `{{pid}}`, but no process of {node} was found on this machine");
        }

        let (code, output) = run_line(self, &self.target, &self.topology, node, line).await?;
        ensure!(code == 0, "`{line}` failed for {node} with exit code {code}: {output}");

        let deadline = Instant::now() + self.target.description().timeouts().start;
        while !is_done(self.main_process(node).await) && Instant::now() < deadline {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }
}

fn is_stopped(process: Option<ProcessInfo>) -> bool {
    process.is_some_and(|process| process.is_stopped)
}

fn is_running(process: Option<ProcessInfo>) -> bool {
    process.is_some_and(|process| !process.is_stopped)
}
