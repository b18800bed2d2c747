//! [`Host`] for pods. We kill and pause them through their agents, but the kubelet decides when
//! they restart.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, anyhow, bail, ensure};
use async_trait::async_trait;
use futures_util::future::join_all;
use splitbrain_history::operation::NodeId;
use splitbrain_record::{Event, ProcessChange};
use splitbrain_targets::{Launcher as _, Target, Topology};
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use super::agent::PodCall;
use super::kubectl::Kubectl;
use super::members::{Member, Members, Stopped};
use super::session::{PID, Session};
use super::survey;
use crate::events::EventLog;
use crate::host::{Balancer, ExitStatus, Host, ProcessInfo, Program, Signal, Start};
use crate::network::Links;
use crate::process::command::Commands;
use crate::process::handle::Exit;

/// How long a pod may take to come back. The kubelet's delay doubles with each restart, up to five
/// minutes.
const RETURN_TIMEOUT: Duration = Duration::from_secs(360);

/// How long an agent may take to exit.
const EXIT_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) struct PodHost {
    session: Arc<Session>,
    target: Arc<Target>,
    commands: Commands,
}

impl PodHost {
    /// Finds the pods, and starts connecting to them. [`Host::start`] waits for the connections.
    pub(crate) async fn attach(
        target: Arc<Target>,
        topology: Arc<Topology>,
        commands: Commands,
        events: Arc<EventLog>,
        on_exit: impl Fn(Exit) + Send + Sync + 'static,
    ) -> anyhow::Result<PodHost> {
        let spec = target
            .description()
            .external
            .kubernetes
            .clone()
            .context("the target has no `kubernetes`")?;
        let nodes = target.nodes();
        let (found, spec) =
            spawn_blocking(move || survey::find(&spec, nodes).map(|found| (found, spec))).await??;

        let session = Arc::new(Session {
            kubectl: Kubectl::new(&spec),
            members: watch::Sender::new(Members::new(&found.pods, &found.container)),
            spec,
            found,
            topology,
            events,
            on_exit: Box::new(on_exit),
            agents: watch::Sender::default(),
            filters: Default::default(),
            lost: watch::Sender::default(),
            is_over: watch::Sender::default(),
        });
        session.start();
        Ok(PodHost { session, target, commands })
    }

    pub(crate) fn links(&self) -> Arc<dyn Links> {
        self.session.clone()
    }

    fn change_member(&self, node: NodeId, change: impl FnOnce(&mut Member)) {
        self.session
            .members
            .send_modify(|members| change(members.nodes.get_mut(&node).expect("it is a member")));
    }

    fn expect_exit(&self, node: NodeId) {
        self.change_member(node, |member| {
            member.stopped = Some(Stopped { start: member.starts, exit: member.exit })
        });
    }

    async fn kill(&self, node: NodeId) -> anyhow::Result<()> {
        let agent = self.session.await_agent(node).await?;
        self.expect_exit(node);
        let Some(agent) = agent else { return Ok(()) };

        // The agent dies with the container, usually before it can respond.
        let response = agent.call::<()>(PodCall::Kill).await;
        if timeout(EXIT_TIMEOUT, agent.ended()).await.is_err() {
            self.change_member(node, |member| member.stopped = None);
            return response.and(Err(anyhow!("{node} survived the kill")));
        }

        // Report the exit now, since the kubelet would be a second late. The new container will
        // confirm it.
        self.change_member(node, |member| {
            if member.stopped.is_some_and(|stopped| stopped.exit.is_none())
                && let Some(change) = member.ended(None, true)
            {
                self.session.report(node, member, change);
            }
        });
        Ok(())
    }

    async fn delete(&self, node: NodeId, Member { pod, starts, .. }: Member) -> anyhow::Result<()> {
        ensure!(
            !pod.metadata.owner_references.is_empty(),
            "`stop` would delete the pod {} for good, because no controller owns it",
            pod.name()
        );

        self.expect_exit(node);
        let kubectl = self.session.kubectl.clone();
        let deleted =
            spawn_blocking(move || kubectl.output(&["delete", "pod", pod.name(), "--wait=false"]))
                .await?;
        deleted.inspect_err(|_| self.change_member(node, |member| member.stopped = None))?;

        // The pod's own grace period limits how long the shutdown takes.
        self.session.await_member(node, RETURN_TIMEOUT, |member| !member.runs(starts)).await;
        Ok(())
    }
}

#[async_trait]
impl Host for PodHost {
    fn owns_nodes(&self) -> bool {
        false
    }

    fn has_file_layer(&self) -> bool {
        false
    }

    /// Waits until the kubelet has started the node. We only wait for the agent on the first start.
    /// After a fault, waiting would delay the heal, and so make the measured recovery time too
    /// short.
    async fn start(&self, node: NodeId, start: &Start) -> anyhow::Result<()> {
        ensure!(start.settings.is_empty(), "a pod's settings cannot be changed");
        let Some(member) = self.session.member(node) else { return Ok(()) };

        let Some(stopped) = member.stopped else {
            return self.session.await_agent(node).await.map(drop);
        };

        let has_returned = |member: &Member| member.starts > stopped.start;
        tokio::select! {
            is_back = self.session.await_member(node, RETURN_TIMEOUT, has_returned) => {
                ensure!(is_back, "Kubernetes did not restart {node}; see `kubectl describe pod {}`", member.pod.name());
            }
            error = self.fails() => return Err(error),
        }

        self.change_member(node, |member| member.stopped = None);
        Ok(())
    }

    async fn signal(&self, node: NodeId, signal: Signal) -> anyhow::Result<()> {
        let member = self.session.member(node).with_context(|| {
            format!("{node} is not one of the store's pods, so it can only be cut off")
        })?;
        self.session.members.send_modify(|members| members.had_fault = true);

        let (call, change) = match signal {
            Signal::Kill => return self.kill(node).await,
            Signal::Terminate => return self.delete(node, member).await,
            Signal::Pause => (PodCall::Pause(None), Some(ProcessChange::Stopped)),
            Signal::PauseSome(sample) => (PodCall::Pause(Some(sample)), None),
            Signal::Resume => (PodCall::Resume, Some(ProcessChange::Continued)),
        };

        // A liveness probe may have killed the container. The fault then finds no evidence.
        let Some(agent) = self.session.await_agent(node).await? else { return Ok(()) };
        match (agent.call::<()>(call).await, change) {
            (Ok(()), Some(change)) => {
                self.session.events.emit(Event::Process { node, pid: PID, change })
            }
            (Err(error), _) if !agent.is_gone() => return Err(error),
            _ => {}
        }
        Ok(())
    }

    async fn forbid_writes(&self, _: NodeId, _: bool) -> anyhow::Result<()> {
        bail!("disk faults do not reach pods")
    }

    async fn main_process(&self, node: NodeId) -> Option<ProcessInfo> {
        let member = self.session.member(node).filter(|member| member.exit.is_none())?;
        let is_stopped = self
            .processes(node)
            .await
            .iter()
            .any(|process| process.pid == PID && process.is_stopped);
        Some(ProcessInfo { pid: PID, started: member.starts, is_stopped, may_write_files: true })
    }

    async fn processes(&self, node: NodeId) -> Vec<ProcessInfo> {
        let Some(agent) = self.session.agent(node) else { return Vec::new() };
        agent.call(PodCall::Processes).await.unwrap_or_default()
    }

    async fn exit_status(&self, node: NodeId, within: Duration) -> Option<ExitStatus> {
        let exit = |member: &Member| member.stopped.map_or(member.exit, |stopped| stopped.exit);
        self.session.member(node)?;
        self.session.await_member(node, within, |member| exit(member).is_some()).await;
        exit(&self.session.member(node)?)
    }

    async fn program(&self, _: NodeId) -> Option<Program> {
        None
    }

    async fn run(
        &self,
        _: NodeId,
        argv: &[String],
        limit: Duration,
    ) -> anyhow::Result<(u16, String)> {
        self.commands.run(argv, limit).await
    }

    async fn set_cleanup(&self, node: NodeId, line: Option<&str>) -> anyhow::Result<()> {
        self.commands.set_cleanup(&self.target, &self.session.topology, node, line).await
    }

    fn balancer(&self) -> Option<Balancer> {
        let service = self.session.found.service.clone()?;
        let members = self.session.members.subscribe();
        Some(Box::new(move || {
            let members = members.borrow();
            let selected = members.nodes.iter().filter(|(_, member)| service.leads_to(&member.pod));
            selected.map(|(node, _)| *node).collect()
        }))
    }

    async fn shutdown(&self) -> anyhow::Result<()> {
        self.session.is_over.send_replace(true);

        // The next run can claim a pod only once this run's agent has exited.
        let agents = self.session.agents.send_replace(Default::default());
        agents.values().for_each(|agent| agent.connection.end());
        timeout(EXIT_TIMEOUT, join_all(agents.values().map(|agent| agent.connection.ended())))
            .await
            .ok();

        self.session.lost.borrow().clone().map_or(Ok(()), |why| Err(anyhow!(why)))
    }

    async fn fails(&self) -> anyhow::Error {
        self.session.fails().await
    }
}

impl Drop for PodHost {
    fn drop(&mut self) {
        self.session.is_over.send_replace(true);
    }
}
