//! The cluster's implementation of [`Testbed`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, anyhow, bail, ensure};
use async_trait::async_trait;
use futures_util::future::join_all;
use splitbrain_history::operation::NodeId;
use splitbrain_record::{Diagnostic, Event, TargetFailure};
use splitbrain_results::damage::Losses;
use splitbrain_results::secret;
use splitbrain_targets::Membership;
use splitbrain_targets::description::{Request, ResponseCheck};
use splitbrain_targets::disk::DiskReport;
use splitbrain_targets::{MemberChange, Members, RequestError};
use splitbrain_tracer::{ClocksRead, Stall};
use tokio::sync::watch;

use super::Cluster;
use super::launch::append;
use super::replication::ReplicationWait;
use crate::host::breakpoints::Breakpoints;
use crate::host::files::{DataChange, DataDir, FileName, Listing, LogPosition, NodeFile};
use crate::host::{ExitStatus, ProcessInfo, Program, Signal, run_line, with_pid};
use crate::interface::CommandProcess;
use crate::interface::Configuration;
use crate::interface::Restoration;
use crate::interface::{NodeChange, Testbed};
use crate::layout::Layout;
use crate::network::Links;
use crate::status::{ClusterStatus, QuickPolling};

/// How long to wait for an exit that a fault has already set in motion.
pub(super) const EXIT_GRACE: Duration = Duration::from_millis(200);

#[async_trait]
impl Testbed for Cluster {
    async fn change(&self, node: NodeId, change: NodeChange) -> anyhow::Result<()> {
        let result = self.owner(node).apply(node, change).await;
        // If our disk is full, don't blame the store for a node that can't start.
        result.map_err(|error| self.exits.space.check().err().unwrap_or(error))
    }

    fn links(&self) -> &dyn Links {
        &self.links
    }

    fn begin_fault(&self) {
        for cluster in self.with_services() {
            cluster.exits.expected().begin_fault();
            cluster.poller.end_calm();
        }
    }

    fn end_fault(&self, backoff: Duration) {
        let until = Instant::now() + backoff;
        self.with_services().for_each(|cluster| cluster.exits.expected().end_fault(until));
    }

    async fn promote(&self, node: NodeId) -> anyhow::Result<Option<String>> {
        let result = self.target.promote(&self.topology, node, self.layout.timeouts.command).await;
        refusal("promote", self.target.description().admin.promote.as_ref(), node, result)
    }

    async fn change_members(
        &self,
        via: NodeId,
        change: MemberChange,
    ) -> anyhow::Result<Option<String>> {
        let description = self.target.description();
        if let MemberChange::Remove(node) = change {
            self.exits.expected().removes(node, &description.admin.exits_when_removed);
        }

        let (key, request) = change.request(description);
        let limit = self.members_timeout(request);
        let result = self.target.change_members(&self.topology, via, change, limit).await;
        refusal(key, request, via, result)
    }

    async fn members(&self, node: NodeId) -> Result<Members, RequestError> {
        let limit = self.members_timeout(self.target.description().status.members.as_ref());
        self.target.members(&self.topology, node, limit).await
    }

    async fn run(&self, node: NodeId, line: &str) -> anyhow::Result<(u16, String)> {
        // The command may kill a node.
        let _shutdown = self.exits.begin_shutdown();
        run_line(&*self.host, &self.target, &self.topology, node, line).await
    }

    async fn set_cleanup(&self, node: NodeId, line: Option<&str>) -> anyhow::Result<()> {
        let expanded = match line {
            Some(line) => Some(with_pid(&*self.host, node, line).await),
            None => None,
        };
        self.host.set_cleanup(node, expanded.as_deref()).await
    }

    async fn try_request(&self, node: NodeId, request: &Request) -> Result<String, RequestError> {
        let mut request = request.clone();
        if let Some(line) = request.command.as_mut().filter(|line| line.contains("{pid}")) {
            let process = self
                .process(node)
                .await
                .ok_or_else(|| RequestError::Transient(format!("{node} is down")))?;
            *line = line.replace("{pid}", &process.pid.to_string());
        }

        // A task proves its success with `observe`. Its responses often lack what we require in
        // responses to clients, so we use the default check.
        let ok = ResponseCheck::default();
        let answer = self
            .target
            .try_step(&self.topology, &request, &ok, node, self.layout.timeouts.command)
            .await;

        let result = match &answer {
            Ok(text) => format!("succeeded: {text}"),
            Err(why) => format!("failed: {why}"),
        };
        let line = format!("`{}` for {node} {result}", request.title());
        append(&self.topology.run_directory().join("tasks.log"), &line)
            .map_err(|error| RequestError::Permanent(format!("{error:#}")))?;

        answer.map(|text| secret::masked(&text))
    }

    async fn probe(&self, node: NodeId, line: &str) -> anyhow::Result<u16> {
        Ok(run_line(&*self.host, &self.target, &self.topology, node, line).await?.0)
    }

    async fn fresh_status(&self) -> ClusterStatus {
        self.poller.fresh().await
    }

    fn poll_quickly(&self) -> Option<QuickPolling> {
        Some(self.poller.poll_quickly())
    }

    /// Waits until the other nodes have applied all committed entries, so that `node` can safely
    /// lose its data. This only applies to stores with a single leader.
    async fn replicated_without(&self, node: NodeId) -> anyhow::Result<()> {
        if !self.target.description().general.leaders.is_one() {
            return Ok(());
        }

        let began = Instant::now();
        let timeout = self.layout.timeouts.settle;
        let mut statuses = self.status();
        let mut wait = ReplicationWait::new(began);
        let settled = statuses.wait_for(|status| {
            // Only count responses from the other nodes, to polls that were sent after `began`.
            let others = status.since(began).without(node);
            wait.observe(&others)
        });
        if tokio::time::timeout(timeout, settled).await.is_ok() {
            return Ok(());
        }

        let message = format!(
            "the other nodes did not apply all committed entries within {} s, so {node} cannot \
             be started without its data",
            timeout.as_secs()
        );
        // We only blame the store if it guarantees progress. Otherwise it may be right to wait for
        // an operator, or for its leader `node` to return.
        if self.target.guarantees_progress() {
            Err(TargetFailure::new(message).into())
        } else {
            Err(anyhow!(message))
        }
    }

    async fn is_ready(&self, node: NodeId) -> bool {
        let owner = self.owner(node);
        owner.target.ready(&owner.topology, node, owner.layout.timeouts.status).await.is_ok()
    }

    async fn clocks_read(&self, node: NodeId) -> anyhow::Result<ClocksRead> {
        let host = &self.owner(node).host;
        host.tracer(node)?.clocks_read(host.server(node).await?).await
    }

    async fn stall(&self, node: NodeId) -> anyhow::Result<Option<Stall>> {
        self.owner(node).host.tracer(node)?.current_stall().await
    }

    async fn process(&self, node: NodeId) -> Option<ProcessInfo> {
        self.owner(node).host.main_process(node).await
    }

    async fn processes(&self, node: NodeId) -> Vec<ProcessInfo> {
        let owner = self.owner(node);
        join_all(owner.with_sidecars(node).into_iter().map(|id| owner.host.processes(id)))
            .await
            .concat()
    }

    async fn exit(&self, node: NodeId) -> Option<ExitStatus> {
        self.owner(node).host.exit_status(node, Duration::ZERO).await
    }

    async fn program(&self, node: NodeId) -> Option<Program> {
        self.owner(node).host.program(node).await
    }

    async fn list_data(&self, node: NodeId, dir: DataDir) -> anyhow::Result<Option<Listing>> {
        self.shared.files.list_data(node, dir).await
    }

    async fn read_data(
        &self,
        node: NodeId,
        dir: DataDir,
        file: &FileName,
    ) -> anyhow::Result<Option<Vec<u8>>> {
        self.shared.files.read(node, NodeFile::Data(dir, file)).await
    }

    async fn disk_report(&self, node: NodeId) -> Option<DiskReport> {
        if !self.owner(node).host.has_file_layer() {
            return None;
        }
        // The file layer doesn't write a report until it has something to count.
        let report = self.shared.files.read(node, NodeFile::DiskReport).await.ok().flatten();
        Some(report.and_then(|json| serde_json::from_slice(&json).ok()).unwrap_or_default())
    }

    async fn record_damage(&self, node: NodeId, own: Option<Losses>) {
        match self.shared.files.collect_damage(node, own).await {
            Ok(Some(damage)) => self.shared.events.emit(Event::DiskDamaged { node, damage }),
            Ok(None) => {}
            // No verdict depends on the record.
            Err(error) => tracing::warn!("cannot keep the damaged files of {node}: {error:#}"),
        }
    }

    async fn new_log_lines(&self, node: NodeId, position: &mut LogPosition) -> String {
        self.shared.files.new_log_lines(node, position).await
    }

    fn breakpoints(&self) -> Option<&Breakpoints> {
        self.host.breakpoints()
    }

    async fn restore(&self, node: NodeId) -> anyhow::Result<Restoration> {
        self.restore_from(node).await
    }

    fn signal_command(&self, command: &CommandProcess, signal: nix::sys::signal::Signal) {
        self.shared.executions.lock().signal(command, signal);
    }

    fn running_commands(&self) -> Vec<CommandProcess> {
        self.shared.executions.lock().running()
    }

    fn configuration(&self, node: NodeId) -> anyhow::Result<Configuration> {
        self.owner(node).configuration_of(node)
    }

    fn membership(&self, process: NodeId) -> Membership {
        self.shared.processes.borrow()[process].membership
    }

    fn layout(&self) -> &Layout {
        &self.layout
    }

    fn spares(&self) -> Vec<NodeId> {
        let mut outside = self.nodes_that_are(Membership::Outside);
        outside.sort_by_key(|node| self.starts.occasions.lock().contains_key(node));
        outside
    }

    fn service(&self, name: &str) -> Option<(Arc<dyn Testbed>, watch::Receiver<ClusterStatus>)> {
        let service = self.services.get(name)?;
        Some((service.clone(), service.status()))
    }

    fn named_processes(&self) -> BTreeMap<String, Vec<NodeId>> {
        let mut named = self.target.named_processes();
        if self.target.description().launch.kinds.is_empty() {
            named.insert(self.target.name().to_string(), self.current_members());
        }
        for (name, service) in &self.services {
            named.insert(name.clone(), service.current_members());
        }
        named
    }

    fn quiet_until(&self) -> Option<watch::Receiver<Instant>> {
        Some(self.shared.assertions.quiet_until())
    }
}

impl Cluster {
    /// Returns a receiver for the nodes that are in an orderly shutdown.
    pub fn shutdowns(&self) -> watch::Receiver<BTreeSet<NodeId>> {
        self.shutdowns.subscribe()
    }

    /// Applies a change to a node.
    ///
    /// A *freeze* pauses all nodes to copy their data, and holds the `activity` write lock while it
    /// does. Any change that must not overlap with a freeze takes the read lock.
    async fn apply(&self, node: NodeId, change: NodeChange) -> anyhow::Result<()> {
        // A fault may outlast its victim's membership.
        if self.membership(node) == Membership::Outside
            && !matches!(change, NodeChange::Join | NodeChange::Return)
        {
            return Ok(());
        }

        match change {
            NodeChange::Kill => self.signal(node, Signal::Kill).await?,
            NodeChange::Terminate => self.terminate(node).await?,
            NodeChange::Pause => self.signal(node, Signal::Pause).await?,
            NodeChange::PauseSome(sample) => self.signal(node, Signal::PauseSome(sample)).await?,
            NodeChange::Resume => {
                let _guard = self.starts.activity.read().await;
                self.signal(node, Signal::Resume).await?;
            }
            // `Start` does not wait until the node is ready. `Restart` is `Start` and then `AwaitReady`.
            NodeChange::Start => self.start_in_turn(node).await?,
            NodeChange::AwaitReady => self.await_restart(node).await?,
            NodeChange::Restart => self.restart(node).await?,
            NodeChange::Join => self.join(node).await?,
            NodeChange::Return => self.start_former_member(node).await?,
            NodeChange::Move => self.move_node(node).await?,
            NodeChange::Admit => self.set_membership(node, Membership::Member),
            NodeChange::Leave => self.leave(node).await?,
            // Until `Revive`, we blame any exit on the fault rather than counting it as a crash.
            NodeChange::ExpectExit => self.expect_exit(node).await,
            NodeChange::Spared => self.exits.spare(node),
            NodeChange::Revive => self.revive(node).await?,
            NodeChange::Configure(changed) => self.configure(node, changed).await?,
            NodeChange::Data(change) => self.change_data(node, change).await?,
            NodeChange::Disk(orders) => self.shared.send_disk_orders(node, orders).await?,
            NodeChange::ForbidWrites(forbid) => self.host.forbid_writes(node, forbid).await?,
            NodeChange::Clocks(skew) => self.host.tracer(node)?.skew(skew).await?,
            // While a stall is starting or ending, one thread is stopped and the others are
            // running. A freeze couldn't pause the process in that state.
            NodeChange::Stall(function, within) => {
                let _guard = self.starts.activity.read().await;
                let server = self.host.server(node).await?;
                self.host.tracer(node)?.stall(server, function, within).await?;
            }
            NodeChange::EndStall(late) => {
                let _guard = self.starts.activity.read().await;
                self.host.tracer(node)?.end_stall(late).await?;
            }
        }
        Ok(())
    }

    pub(super) async fn change_data(&self, node: NodeId, change: DataChange) -> anyhow::Result<()> {
        let _guard = self.starts.activity.read().await;
        if change.needs_node_down() && self.process(node).await.is_some() {
            bail!("{node} is still running, but its data can only be changed while it is down");
        }
        self.shared.files.change_data(node, change).await
    }

    /// Returns the timeout for listing or changing the members. We retry a request until the member
    /// list is right, so we can give up on an attempt early. A command must not be killed halfway.
    fn members_timeout(&self, request: Option<&Request>) -> Duration {
        let is_command = request.is_some_and(|request| request.command.is_some());
        if is_command { self.layout.timeouts.command } else { self.layout.timeouts.status }
    }

    /// Signals a node and its sidecars concurrently.
    pub(super) async fn signal(&self, node: NodeId, signal: Signal) -> anyhow::Result<()> {
        // Wait for any start in progress.
        drop(self.starts.starting.lock().await);

        if !matches!(signal, Signal::Kill | Signal::Terminate) {
            return self.send_signal(node, signal).await;
        }

        let _shutdown = self.exits.begin_shutdown();
        for process in self.with_sidecars(node) {
            self.exits.keep_down(process);
        }
        self.send_signal(node, signal).await?;
        self.shared.proxies.refresh(self.layout.parent(node)).await?;
        Ok(())
    }

    async fn send_signal(&self, node: NodeId, signal: Signal) -> anyhow::Result<()> {
        let send = |process| async move {
            let sent = self.host.signal(process, signal).await;
            // The node may make a declared exit just before we pause it, or before we confirm a
            // resume.
            if self.exits.expected().needs_restart(process) { Ok(()) } else { sent }
        };
        join_all(self.with_sidecars(node).into_iter().map(send)).await.into_iter().collect()
    }

    /// Sends the stop signal to a node and its sidecars, and waits up to the stop timeout for them
    /// to exit. If the node keeps running, we only record that. It is an error if the node exits
    /// but leaves behind a sidecar or a process that still serves requests.
    async fn terminate(&self, node: NodeId) -> anyhow::Result<()> {
        // This also waits for the processes to exit, up to the stop timeout.
        self.shutdowns.send_if_modified(|nodes| nodes.insert(node));
        let signalled = self.signal(node, Signal::Terminate).await;
        self.shutdowns.send_if_modified(|nodes| nodes.remove(&node));
        signalled?;

        let has_exited = self.exit(node).await.is_some();
        if !has_exited {
            // A kill could lose data that an orderly shutdown keeps, so we leave the node alone.
            self.shared.events.emit(Event::StopOverdue { node });
            return Ok(());
        }

        let signal = self.target.description().launch.stop.as_deref().unwrap_or("SIGTERM");
        // The list starts with the node itself, which we know has exited.
        for sidecar in self.with_sidecars(node) {
            ensure!(
                self.exit(sidecar).await.is_some(),
                "{node} was only partly stopped: its sidecar {sidecar} did not exit within {} s of {signal}",
                self.layout.timeouts.stop.as_secs()
            );
        }

        // If one of the node's children is still serving, the next start would fail through no
        // fault of the store.
        if let Some(survivor) = self.processes(node).await.first()
            && self.is_ready(node).await
        {
            self.signal(node, Signal::Kill).await?;
            let message = format!(
                "{node} still responds after {signal} ended its first process; process {} had to be killed",
                survivor.pid
            );
            let help = "run the server in the foreground, with `exec` in a script";
            bail!(Diagnostic::new(message, help));
        }
        Ok(())
    }

    async fn restart(&self, node: NodeId) -> anyhow::Result<()> {
        self.start_in_turn(node).await?;
        self.await_restart(node).await
    }

    async fn await_restart(&self, node: NodeId) -> anyhow::Result<()> {
        if self.wait_until_ready(node).await? {
            return Ok(());
        }
        let status = self.host.exit_status(node, self.layout.timeouts.stop).await;
        let status = status.with_context(|| format!("{node} has no process after its restart"))?;
        bail!(self.describe_exit(node, status, "on restart").await)
    }
}

/// Returns the store's reason for rejecting an operator's request, if it did. A failed command is
/// an error instead, because we can't tell a rejection from a mistake in the command.
fn refusal(
    key: &str,
    request: Option<&Request>,
    node: NodeId,
    result: Result<(), RequestError>,
) -> anyhow::Result<Option<String>> {
    match (result, request.and_then(|request| request.command.as_ref())) {
        (Err(output), Some(_)) => {
            bail!("the `{key}` command failed for {node}: {}", output.to_string().trim())
        }
        (result, _) => Ok(result.err().map(|why| why.to_string())),
    }
}
