//! [`Host`] for nodes on other machines. Each method is a call to the node's agent.
//!
//! If a host is gone, the methods that observe it return nothing. That can't affect a result,
//! because the run then fails with that host's error.

use std::sync::Arc;
use std::time::Duration;

use anyhow::bail;
use async_trait::async_trait;
use serde::de::DeserializeOwned;
use splitbrain_history::operation::NodeId;
use splitbrain_targets::Topology;
use splitbrain_tracer::TraceCall;

use super::Hosts;
use super::message::SshCall;
use crate::host::breakpoints::Breakpoints;
use crate::host::files::{DataChange, DataDir, Listing, LogPosition, NodeFile, NodeFiles};
use crate::host::local::files::LocalFiles;
use crate::host::log_tail::LogTail;
use crate::host::{ExitStatus, Host, ProcessInfo, Program, Signal, Start};

/// A run's nodes, on hosts that we reach with `ssh`.
pub(crate) struct SshHost {
    pub(crate) hosts: Arc<Hosts>,
    pub(crate) topology: Arc<Topology>,
    /// Our copies of node files, in the run directory.
    pub(crate) copies: LocalFiles,
}

impl SshHost {
    async fn call<T: DeserializeOwned>(&self, node: NodeId, call: SshCall) -> anyhow::Result<T> {
        self.hosts.agent_of(node).call(call).await
    }

    /// Brings our copies of a node's logs up to date. If the host is gone, we make do with what we
    /// have.
    async fn copy_logs(&self, node: NodeId) {
        self.call::<()>(node, SshCall::CopyLogs).await.ok();
    }
}

#[async_trait]
impl Host for SshHost {
    fn owns_nodes(&self) -> bool {
        true
    }

    fn has_file_layer(&self) -> bool {
        self.hosts.has_file_layer
    }

    async fn start(&self, node: NodeId, start: &Start) -> anyhow::Result<()> {
        self.call(node, SshCall::Start(node, start.clone())).await
    }

    async fn signal(&self, node: NodeId, signal: Signal) -> anyhow::Result<()> {
        self.call(node, SshCall::Signal(node, signal)).await
    }

    async fn forbid_writes(&self, node: NodeId, forbid: bool) -> anyhow::Result<()> {
        self.call(node, SshCall::ForbidWrites(node, forbid)).await
    }

    async fn main_process(&self, node: NodeId) -> Option<ProcessInfo> {
        self.call(node, SshCall::MainProcess(node)).await.unwrap_or_default()
    }

    async fn processes(&self, node: NodeId) -> Vec<ProcessInfo> {
        self.call(node, SshCall::Processes(node)).await.unwrap_or_default()
    }

    async fn exit_status(&self, node: NodeId, timeout: Duration) -> Option<ExitStatus> {
        self.call(node, SshCall::ExitStatus(node, timeout)).await.unwrap_or_default()
    }

    async fn program(&self, node: NodeId) -> Option<Program> {
        self.call(node, SshCall::Program(node)).await.unwrap_or_default()
    }

    async fn trace(&self, node: NodeId, call: TraceCall) -> anyhow::Result<serde_json::Value> {
        self.call(node, SshCall::Trace(node, call)).await
    }

    async fn run(&self, node: NodeId, _: &[String], _: Duration) -> anyhow::Result<(u16, String)> {
        bail!("a command for {node} uses paths on this machine, but must run on its host")
    }

    async fn set_cleanup(&self, node: NodeId, line: Option<&str>) -> anyhow::Result<()> {
        self.call(node, SshCall::SetCleanup(node, line.map(String::from))).await
    }

    fn breakpoints(&self) -> Option<&Breakpoints> {
        Some(&self.hosts.breakpoints)
    }

    fn files(&self) -> &dyn NodeFiles {
        self
    }

    async fn disconnect(&self) {
        self.hosts.end().await;
    }

    async fn fails(&self) -> anyhow::Error {
        self.hosts.fails().await
    }

    async fn shutdown(&self) -> anyhow::Result<()> {
        // Kill the nodes in the same order as on a single machine. This fails for a spare that was
        // never started, which is fine.
        for &node in self.topology.nodes.keys() {
            self.signal(node, Signal::Kill).await.ok();
        }
        let ended = self.hosts.call_all::<()>(|| SshCall::Shutdown).await;
        self.hosts.check().and(ended.map(drop))
    }
}

#[async_trait]
impl NodeFiles for SshHost {
    async fn read(&self, node: NodeId, file: NodeFile<'_>) -> anyhow::Result<Option<Vec<u8>>> {
        if let NodeFile::Stdout | NodeFile::Stderr = file {
            self.copy_logs(node).await;
            return self.copies.read(node, file).await;
        }

        let call = SshCall::Read(node, self.copies.name(node, file)?);
        let (exists, contents) = self.hosts.agent_of(node).call_with::<bool>(call, &[]).await?;
        Ok(exists.then_some(contents))
    }

    async fn write(&self, node: NodeId, file: NodeFile<'_>, contents: &[u8]) -> anyhow::Result<()> {
        if let NodeFile::Config(name) | NodeFile::PrivateConfig(name) = file {
            // Keep a local copy with this machine's paths, since a driver may read it here.
            self.copies.write(node, file, contents).await?;
            let name = name.to_string();
            let is_private = matches!(file, NodeFile::PrivateConfig(_));
            let call = SshCall::Configure { node, name, is_private };
            return self.hosts.agent_of(node).call_with::<()>(call, contents).await.map(drop);
        }

        let call = SshCall::Write(node, self.copies.name(node, file)?);
        self.hosts.agent_of(node).call_with::<()>(call, contents).await.map(drop)
    }

    async fn log_tail(&self, node: NodeId, since: [u64; 2]) -> LogTail {
        self.copy_logs(node).await;
        self.copies.log_tail(node, since).await
    }

    async fn new_log_lines(&self, node: NodeId, position: &mut LogPosition) -> String {
        self.copy_logs(node).await;
        self.copies.new_log_lines(node, position).await
    }

    async fn list_data(&self, node: NodeId, dir: DataDir) -> anyhow::Result<Option<Listing>> {
        self.call(node, SshCall::ListData(node, dir)).await
    }

    async fn change_data(&self, node: NodeId, change: DataChange) -> anyhow::Result<()> {
        self.call(node, SshCall::ChangeData(node, change)).await
    }
}
