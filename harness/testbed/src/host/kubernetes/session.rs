//! Keeps a run's connections to the Kubernetes cluster up: the watch, and each container's log,
//! port-forward and agent.
//!
//! For example, when the watch reports a new container for n1, we follow its log, open a
//! port-forward, attach an agent, and send the agent the current cuts. If a connection drops while
//! the container is still running, we reopen it.

use std::collections::BTreeMap;
use std::io::{self, BufRead as _, BufReader};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, anyhow, ensure};
use splitbrain_history::operation::NodeId;
use splitbrain_record::{Event, ProcessChange};
use splitbrain_results::log_cap::Cap;
use splitbrain_targets::description::Kubernetes;
use splitbrain_targets::{LOGS, Topology};
use tokio::sync::{Notify, watch};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, timeout};

use super::agent::PodCall;
use super::attach::{Agent, attach};
use super::kubectl::{Kubectl, Stream};
use super::links::Filters;
use super::members::{Change, Member, Members, by_uid};
use super::pod::WatchEvent;
use super::survey::Found;
use crate::clock::micros;
use crate::events::EventLog;
use crate::host::container::{Connection, text_of};
use crate::process::Capture;
use crate::process::handle::{Exit, Purpose};

/// The store's process ID in its container.
pub(super) const PID: u32 = 1;

/// How long we wait before reconnecting.
const RETRY: Duration = Duration::from_millis(250);

/// How long a connection may stay down while its container runs. The kubelet reports an exit well within that.
const PATIENCE: Duration = Duration::from_secs(15);

/// The state shared by a run's host, links and background tasks.
pub(super) struct Session {
    pub(super) spec: Kubernetes,
    pub(super) kubectl: Kubectl,
    pub(super) found: Found,
    pub(super) topology: Arc<Topology>,
    pub(super) events: Arc<EventLog>,
    pub(super) on_exit: Box<dyn Fn(Exit) + Send + Sync>,
    pub(super) members: watch::Sender<Members>,
    pub(super) agents: watch::Sender<BTreeMap<NodeId, Agent>>,
    pub(super) filters: Filters,
    /// The first error that made us lose control of the pods.
    pub(super) lost: watch::Sender<Option<String>>,
    pub(super) is_over: watch::Sender<bool>,
}

impl Session {
    pub(super) fn start(self: &Arc<Self>) {
        self.update(|_| {});
        self.spawn(self.clone().watch_pods());
    }

    /// Runs a task until the run is over. If the task fails, so does the run.
    fn spawn(self: &Arc<Self>, task: impl Future<Output = anyhow::Result<()>> + Send + 'static) {
        let session = self.clone();
        let mut is_over = self.is_over.subscribe();
        tokio::spawn(async move {
            tokio::select! {
                biased;
                _ = is_over.wait_for(|is_over| *is_over) => {}
                Err(error) = task => session.lost.send_modify(|first| _ = first.get_or_insert(format!("{error:#}"))),
            }
        });
    }

    /// Returns `None` for the API server and the dependencies.
    pub(super) fn member(&self, node: NodeId) -> Option<Member> {
        self.members.borrow().nodes.get(&node).cloned()
    }

    /// Waits until `is_met` holds for a node, and returns `false` if that takes too long.
    pub(super) async fn await_member(
        &self,
        node: NodeId,
        limit: Duration,
        is_met: impl Fn(&Member) -> bool,
    ) -> bool {
        let mut members = self.members.subscribe();
        timeout(limit, members.wait_for(|members| is_met(&members.nodes[&node]))).await.is_ok()
    }

    /// Waits until we lose control of the pods.
    pub(super) async fn fails(&self) -> anyhow::Error {
        self.lost.subscribe().wait_for(Option::is_some).await.ok();
        anyhow!(self.lost.borrow().clone().unwrap_or_default())
    }

    pub(super) fn agent(&self, node: NodeId) -> Option<Connection<PodCall>> {
        let connection = self.agents.borrow().get(&node)?.connection.clone();
        (!connection.is_gone()).then_some(connection)
    }

    /// Waits for a node's agent. Returns `None` if its container has exited.
    pub(super) async fn await_agent(
        &self,
        node: NodeId,
    ) -> anyhow::Result<Option<Connection<PodCall>>> {
        let mut agents = self.agents.subscribe();
        let is_attached = |agents: &BTreeMap<NodeId, Agent>| {
            agents.get(&node).is_some_and(|agent| !agent.connection.is_gone())
        };
        let attached = async { agents.wait_for(is_attached).await.is_ok() };
        tokio::select! {
            _ = attached => Ok(self.agent(node)),
            _ = self.await_member(node, Duration::MAX, |member| member.exit.is_some()) => Ok(None),
            error = self.fails() => Err(error),
        }
    }

    /// Updates the known pods, and reports the resulting starts and exits.
    fn update(self: &Arc<Self>, change: impl FnOnce(&mut Members)) {
        self.members.send_modify(|members| {
            change(members);
            for (node, change) in members.update() {
                self.report(node, &members.nodes[&node], change);
            }
        });
    }

    pub(super) fn report(self: &Arc<Self>, node: NodeId, member: &Member, change: Change) {
        match change {
            _ if *self.is_over.borrow() => {}
            Change::Exited(status, cause) => {
                (self.on_exit)(Exit { purpose: Purpose::Node(node), pid: PID, status, cause })
            }
            Change::Started => {
                // A node's status may refer to the leader by its pod name.
                let pod = member.pod.name().to_string();
                self.topology.learn(pod.clone(), node);
                self.topology.nodes[&node].mark_log_start();
                self.events.emit(Event::Note(format!("{node} is the pod {pod}")));
                self.events.emit(Event::Process { node, pid: PID, change: ProcessChange::Started });

                let container =
                    Container { session: self.clone(), node, pod, start: member.starts };
                self.spawn(container.follow());
            }
        }
    }

    async fn watch_pods(self: Arc<Self>) -> anyhow::Result<()> {
        loop {
            let arguments = [
                "get",
                "pods",
                "--selector",
                &self.spec.pods,
                "--watch",
                "--output-watch-events",
                "--output=json",
            ];
            let Stream { leash: _leash, output, .. } = self.kubectl.stream(&arguments)?;
            let session = self.clone();
            spawn_blocking(move || session.read_watch(output)).await?;

            // The API server closes watches from time to time. A new watch wouldn't report
            // deletions that we missed, so list the pods again.
            sleep(RETRY).await;
            let session = self.clone();
            let pods = spawn_blocking(move || session.kubectl.pods(&session.spec.pods))
                .await?
                .context("lost the connection to the cluster")?;
            self.update(|members| members.pods = by_uid(pods));
        }
    }

    fn read_watch(self: &Arc<Self>, output: impl io::Read) {
        let events = serde_json::Deserializer::from_reader(BufReader::new(output)).into_iter();
        for WatchEvent { r#type, object } in events.map_while(Result::ok) {
            // A deletion carries the pod's last status.
            let uid = object.metadata.uid.clone();
            self.update(|members| _ = members.pods.insert(uid.clone(), object));
            if r#type == "DELETED" {
                self.update(|members| _ = members.pods.remove(&uid));
            }
        }
    }
}

/// One start of a pod's store container.
pub(super) struct Container {
    pub(super) session: Arc<Session>,
    pub(super) node: NodeId,
    pub(super) pod: String,
    start: u64,
}

impl Container {
    /// Keeps the container's connections up until it exits.
    async fn follow(self) -> anyhow::Result<()> {
        let forwarding = Notify::new();
        let connections = async {
            let result = tokio::select! {
                _ = self.exits_within(Duration::MAX) => Ok(()),
                result = self.forward_port(&forwarding) => result,
                result = self.keep_agent(&forwarding) => result,
            };
            self.release_agent().await;

            // Connections also fail when the container has just exited.
            if result.is_err() && self.exits_within(PATIENCE / 3).await { Ok(()) } else { result }
        };
        tokio::try_join!(connections, self.copy_log()).map(drop)
    }

    async fn exits_within(&self, limit: Duration) -> bool {
        self.session.await_member(self.node, limit, |member| !member.runs(self.start)).await
    }

    async fn copy_log(&self) -> anyhow::Result<()> {
        let Session { kubectl, found, topology, .. } = &*self.session;
        // Skip the first container's old log lines, which predate the run.
        let mut tail = if self.start == 1 { "--tail=0" } else { "--tail=-1" };
        loop {
            let path = topology.nodes[&self.node].folder.join(LOGS[0]);
            let (pipe, mut log) = Capture::masked(Cap::for_log()).open(&path)?;
            let Stream { leash: _leash, mut output, .. } = kubectl.stream(&[
                "logs",
                &self.pod,
                "--container",
                &found.container,
                "--follow",
                tail,
            ])?;
            spawn_blocking(move || io::copy(&mut output, &mut log)).await??;
            pipe.drain();

            if self.exits_within(PATIENCE / 3).await {
                return Ok(());
            }
            tail = "--tail=0";
        }
    }

    /// Forwards the node's client address. A port-forward connects from inside the pod, so it also reaches a pod
    /// that is cut off.
    async fn forward_port(&self, forwarding: &Notify) -> anyhow::Result<()> {
        let Session { kubectl, found, topology, events, .. } = &*self.session;
        let address = topology.nodes[&self.node].client;
        let ip = address.ip().to_string();
        let ports = format!("{}:{}", address.port(), found.port);

        let mut last_worked = Instant::now();
        let mut is_broken = false;
        loop {
            let Stream { leash: _leash, output, mut errors, .. } =
                kubectl.stream(&["port-forward", &self.pod, &ports, "--address", &ip])?;
            let mut lines = BufReader::new(output).lines();
            let (first, lines) = spawn_blocking(move || (lines.next(), lines)).await?;

            if first.is_some() {
                forwarding.notify_one();

                // Our own outage must not count as the store's.
                if is_broken {
                    events.emit(Event::Note(format!("restarted the port-forward to {}", self.pod)));
                    events.emit(Event::PortForwardBroken(micros(last_worked.elapsed())));
                }
                spawn_blocking(move || lines.map_while(Result::ok).count()).await?;

                // kubectl also exits when the store refuses a connection.
                last_worked = Instant::now();
                is_broken = !text_of(&mut errors).contains("connection refused");
            }
            ensure!(
                last_worked.elapsed() < PATIENCE,
                "cannot forward a port to {}: {}",
                self.pod,
                text_of(&mut errors)
            );
            sleep(RETRY).await;
        }
    }

    async fn keep_agent(&self, forwarding: &Notify) -> anyhow::Result<()> {
        // The pod may have a new address, which the other pods must filter.
        self.session.apply_cuts().await?;

        // The first start waits for the agent, and clients need the port by then.
        forwarding.notified().await;
        loop {
            let agent = attach(self)
                .await
                .with_context(|| format!("cannot attach to the pod {}", self.pod))?;
            self.session.agents.send_modify(|agents| _ = agents.insert(self.node, agent.clone()));
            self.session.apply_cuts().await?;

            agent.connection.ended().await;
            self.release_agent().await;
            if self.exits_within(PATIENCE / 3).await {
                return Ok(());
            }
            self.session.filters.distrust(self.node);
        }
    }

    /// Forgets the agent, and lets the other pods take over its cuts.
    async fn release_agent(&self) {
        self.session.agents.send_modify(|agents| _ = agents.remove(&self.node));
        if self.session.apply_cuts().await.is_err() {
            self.session.filters.distrust(self.node);
        }
    }
}
