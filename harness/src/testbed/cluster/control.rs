//! What the injector does to a run's cluster, and what it looks at: the cluster's side of [`Testbed`].
//! It decides nothing.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail};
use async_trait::async_trait;
use futures_util::future::join_all;
use nix::sys::signal::Signal;
use splitbrain_reports::record::{Link, ProcessChange, TargetFailure};
use splitbrain_workloads::operation::NodeId;

use super::launch::{ASK_INTERVAL, absolute};
use super::{ASK_BOUND, CLOCK_TRIES, Cluster};
use crate::results::sparse;
use crate::store::MemberChange;
use crate::store::clock::ClockReading;
use crate::store::disk::{self, DiskOrders, DiskReport};
use crate::store::files::{FilePattern, FileRole};
use crate::store::request::Request;
use crate::testbed::host::local::ExitStatus;
use crate::testbed::host::local::limits;
use crate::testbed::log_tail::node_failure;
use crate::testbed::host::local::process::{Owner, ProcessError};
use crate::testbed::host::local::process_table::{self, ProcessStat, ProcessTable};
use crate::testbed::network::{DialPolicy, HalfOpen, LinkEvidence, LinkProfile};
use crate::testbed::status::ClusterStatus;
use crate::testbed::{DataChange, Instrument, Program, Replacement, Testbed};

/// How long a node whose disk failed may take to end by itself: it was told of the failure before the
/// heal began, and may be on its way.
const LAST_MOMENTS: Duration = Duration::from_millis(200);

/// How long a node may take to end after SIGTERM. Stores that flush or hand over take up to some
/// seconds; one that takes longer is said not to have ended.
const END_BOUND: Duration = Duration::from_secs(10);

/// How long an operator's command may take that makes a node lead: it may have to compare the others
/// and to point them at the new leader.
const PROMOTE_BOUND: Duration = Duration::from_secs(10);

/// How long the rest of a cluster may take to agree on a leader and to hold all that is committed
/// before a node without its data is let in. It is less than all heals together may take.
const REPLICATED_BOUND: Duration = Duration::from_secs(12);

/// How long a leader must have led for its word on what is committed to cover what its
/// predecessors acknowledged: a leader commits all of that with the first entry of its own, within
/// milliseconds.
const LED_FOR: Duration = Duration::from_secs(1);

#[async_trait]
impl Testbed for Cluster {
    async fn kill(&self, node: NodeId) -> anyhow::Result<()> {
        if self.is_elsewhere() {
            return self.operate(node, &self.target.description().kill, |it| it.is_none()).await;
        }
        let all = self.all_of(node)?;
        let killed = join_all(all.iter().map(|process| process.kill())).await;
        killed.into_iter().collect::<Result<Vec<_>, _>>()?;
        Ok(())
    }

    async fn terminate(&self, node: NodeId) -> anyhow::Result<()> {
        let signal = self.target.description().stop.as_deref().unwrap_or("SIGTERM");
        let signal: Signal =
            signal.parse().with_context(|| format!("there is no signal {signal}"))?;
        let (all, exits) = (self.all_of(node)?, &self.target.description().exits);
        let stopped = all.iter().map(|process| process.terminate(signal, exits, END_BOUND));
        for ended in join_all(stopped).await {
            match ended {
                Ok(_) => {}
                // It does not end, and the evidence will say so.
                Err(ProcessError::Unconfirmed { .. }) if self.exit(node).is_none() => return Ok(()),
                Err(ProcessError::Unconfirmed { owner, .. }) => bail!(
                    "{node} was only partly stopped: {owner}, which runs beside it, did not end \
                     within {} s of {signal}",
                    END_BOUND.as_secs()
                ),
                Err(error) => return Err(error.into()),
            }
        }
        // A second server beside the old one would fail to start, through no fault of the store.
        let left = Testbed::processes(self, node);
        if !left.is_empty() && self.target.ready(&self.topology, node, ASK_BOUND).await.is_ok() {
            left.iter().for_each(|process| process.signal(Signal::SIGKILL));
            bail!(
                "{node} still answers after {signal} ended its first process; process {} had to be killed\n  \
                 = help: run the server in the foreground, with `exec` in a script",
                left[0].pid
            );
        }
        Ok(())
    }

    async fn launch(&self, node: NodeId) -> anyhow::Result<()> {
        self.start_node(node).await
    }

    async fn tolerate_end(&self, node: NodeId) -> anyhow::Result<()> {
        let alive = Testbed::process(self, node).map(|entry| entry.pid);
        self.tolerance.begin(node, alive);
        Ok(())
    }

    async fn revive(&self, node: NodeId) -> anyhow::Result<()> {
        let process = self.running(node)?;
        // Unconfirmed means that it lives on.
        if process.wait(LAST_MOMENTS).await.is_ok() {
            self.start_node(node).await?;
        }
        if !self.answers(node).await? {
            self.start_node(node).await?;
            if !self.answers(node).await? {
                let what = format!("{node} ends again every time it is started");
                return Err(node_failure(what, "", &self.directory.node(node)).into());
            }
        }
        self.tolerance.end(node, self.running(node)?.pid());
        Ok(())
    }

    async fn order_disk(&self, node: NodeId, orders: DiskOrders) -> anyhow::Result<()> {
        let folder = self.directory.disk(node);
        orders.give(&folder).with_context(|| format!("cannot write orders to {}", folder.display()))
    }

    async fn limit_files(&self, node: NodeId, limited: bool) -> anyhow::Result<()> {
        let Some(process) = Testbed::process(self, node) else { return Ok(()) };
        limits::set_file_size(process.pid, limited)
            .with_context(|| format!("{node}: cannot limit what it may write"))
    }

    async fn clock_rate(&self, node: NodeId, rate: f64) -> anyhow::Result<()> {
        self.tell_clock(node, |clock| clock.rate = rate)
    }

    async fn wall_clock(&self, node: NodeId, offset_ms: i64) -> anyhow::Result<()> {
        self.tell_clock(node, |clock| clock.wall_offset_ms = offset_ms)
    }

    async fn steady_clock(&self, node: NodeId, by: Duration) -> anyhow::Result<()> {
        let by = u64::try_from(by.as_millis()).unwrap_or(u64::MAX);
        self.tell_clock(node, |clock| {
            clock.steady_offset_ms = clock.steady_offset_ms.saturating_add(by);
        })
    }

    async fn clock(&self, node: NodeId) -> Option<ClockReading> {
        for _ in 0..CLOCK_TRIES {
            let asked = Instant::now();
            if let Some(told) = self.target.clock(&self.topology, node, ASK_BOUND).await {
                return Some(ClockReading::between(asked, told));
            }
        }
        None
    }

    async fn restart(&self, node: NodeId) -> anyhow::Result<()> {
        self.start_node(node).await?;
        if self.answers(node).await? {
            return Ok(());
        }
        let status = self.running(node)?.wait(END_BOUND).await?;
        let when = "when it was started again";
        Err(self.ended_by_itself(Owner::Node(node), status, when).into())
    }

    async fn pause(&self, node: NodeId) -> anyhow::Result<()> {
        if self.is_elsewhere() {
            let stopped = |process: Option<ProcessStat>| process.is_some_and(|it| it.is_stopped());
            return self.operate(node, &self.target.description().pause, stopped).await;
        }
        for process in self.all_of(node)? {
            process.pause().await.map_err(of_the_target)?;
            self.changed(&process, ProcessChange::Stopped);
        }
        Ok(())
    }

    async fn resume(&self, node: NodeId) -> anyhow::Result<()> {
        let _may = self.stillness.read().await;
        if self.is_elsewhere() {
            let goes_on = |process: Option<ProcessStat>| process.is_some_and(|it| !it.is_stopped());
            self.operate(node, &self.target.description().resume, goes_on).await?;
            if Testbed::process(self, node).is_some_and(|process| process.is_stopped()) {
                bail!("{node} is still stopped after the command `resume`");
            }
            return Ok(());
        }
        for process in self.all_of(node)? {
            process.resume().await.map_err(of_the_target)?;
            self.changed(&process, ProcessChange::Continued);
        }
        Ok(())
    }

    async fn change_data(&self, node: NodeId, change: DataChange) -> anyhow::Result<()> {
        let _may = self.stillness.read().await;
        let data = self.down(node)?;
        // Copying may take long, and the proxies go on meanwhile.
        let changed = tokio::task::spawn_blocking(move || {
            disk::settle(&data)?;
            change(&data)
        });
        changed.await?
    }

    async fn copy_data(&self, node: NodeId, to: PathBuf) -> anyhow::Result<()> {
        let data = self.data_directory(node);
        self.pause(node).await?;
        let copy = move || sparse::copy(&data, &to, sparse::Links::Keep);
        let copied = tokio::task::spawn_blocking(copy).await;
        self.resume(node).await?;
        copied?
    }

    async fn promote(&self, node: NodeId) -> anyhow::Result<Option<String>> {
        let asked = self.target.promote(&self.topology, node, PROMOTE_BOUND).await;
        refusal("promote", self.target.description().promote.as_ref(), node, asked)
    }

    async fn change_members(&self, via: NodeId, change: MemberChange) -> anyhow::Result<()> {
        let description = self.target.description();
        let (key, request) = match change {
            MemberChange::Add(_) => ("add", &description.add),
            MemberChange::Remove(_) => ("remove", &description.remove),
        };
        let asked = self.target.change_members(&self.topology, via, change, ASK_BOUND).await;
        refusal(key, request.as_ref(), via, asked).map(drop)
    }

    fn spares(&self) -> Vec<NodeId> {
        let all = NodeId::first(self.target.nodes() + self.target.spares());
        all.skip(usize::from(self.target.nodes())).collect()
    }

    async fn fresh_status(&self) -> ClusterStatus {
        self.poller.fresh().await
    }

    async fn is_ready(&self, node: NodeId) -> bool {
        self.target.ready(&self.topology, node, ASK_BOUND).await.is_ok()
    }

    async fn replicated_without(&self, node: NodeId) -> anyhow::Result<()> {
        let (began, mut status) = (Instant::now(), self.status());
        let (mut leaders, mut since, mut goals) = (None, began, None);
        let waiting = status.wait_for(|status| {
            let others = status.since(began).without(node);
            let leader =
                |group| others.leading_replica(group).map(|(node, leader)| (node, leader.epoch));
            let current = others
                .is_ready()
                .then(|| others.groups().into_iter().map(leader).collect::<Vec<_>>());
            if current.is_none() || current != leaders {
                (leaders, since, goals) = (current, Instant::now(), None);
            }
            since.elapsed() >= LED_FOR
                && others.is_settled(goals.get_or_insert_with(|| others.commit_indices()))
        });
        tokio::time::timeout(REPLICATED_BOUND, waiting).await.map(drop).map_err(|_| {
            let what = format!(
                "the other nodes did not apply all committed entries within {} s, so {node} cannot \
                 be started without its data",
                REPLICATED_BOUND.as_secs()
            );
            // Without that promise they may rightly wait for an operator, or for the wiped leader.
            match self.target.promises_progress() {
                true => TargetFailure::new(what).into(),
                false => anyhow::anyhow!(what),
            }
        })
    }

    async fn cut(&self, links: &[Link], dials: DialPolicy) -> anyhow::Result<()> {
        Ok(self.network.cut(links, dials).await?)
    }

    async fn heal(&self, links: &[Link], dials: DialPolicy) -> anyhow::Result<()> {
        Ok(self.network.heal(links, dials)?)
    }

    async fn shape(&self, links: &[Link], shape: LinkProfile) -> anyhow::Result<()> {
        Ok(self.network.shape(links, shape)?)
    }

    async fn unshape(&self, links: &[Link], shape: LinkProfile) -> anyhow::Result<()> {
        Ok(self.network.unshape(links, shape)?)
    }

    async fn reset(&self, links: &[Link]) -> anyhow::Result<()> {
        Ok(self.network.reset(links).await?)
    }

    async fn half_open(&self, links: &[Link], who_forgets: &[NodeId]) -> anyhow::Result<HalfOpen> {
        Ok(self.network.half_open(links, who_forgets).await?)
    }

    async fn install(&self, node: NodeId, program: Option<&Replacement>) -> anyhow::Result<()> {
        let program = match program {
            None => None,
            Some(Replacement::Copy) => Some(absolute(&self.directory.copy_of_program())?),
            // The node has another working directory.
            Some(Replacement::File(path)) => Some(absolute(path)?),
        };
        let mut installed = self.installed.lock().expect("no holder of this lock panics");
        match program {
            Some(program) => installed.insert(node, program),
            None => installed.remove(&node),
        };
        Ok(())
    }

    async fn program(&self, node: NodeId) -> Option<Program> {
        let pid = Testbed::process(self, node)?.pid;
        let hashes = self.hashes.clone();
        // Reading a program takes as long as a small fault; others go on meanwhile.
        tokio::task::spawn_blocking(move || hashes.program(pid)).await.ok()?
    }

    async fn run(&self, node: NodeId, line: &str) -> anyhow::Result<(u16, String)> {
        let pid = Testbed::process(self, node).map_or(0, |process| process.pid);
        let line = line.replace("{pid}", &pid.to_string());
        let words = self.target.argv(&line, node, &self.topology)?;
        let commands = self.topology.commands.as_ref().context("no command can be run")?;
        let (status, text) = commands.run(&words, END_BOUND).await?;
        Ok((status, crate::results::secret::masked(&text)))
    }

    async fn probe(&self, node: NodeId, line: &str) -> anyhow::Result<u16> {
        Ok(self.run(node, line).await?.0)
    }

    fn process(&self, node: NodeId) -> Option<ProcessStat> {
        let process = match self.is_elsewhere() {
            true => process_table::listening_at(self.topology.nodes[&node].client),
            false => ProcessStat::read(self.running(node).ok()?.pid()),
        };
        process.filter(|entry| !entry.is_dead())
    }

    fn owner(&self, process: NodeId) -> NodeId {
        self.topology.owner(process)
    }

    fn processes(&self, node: NodeId) -> Vec<ProcessStat> {
        let mut all: Vec<ProcessStat> = match self.is_elsewhere() {
            true => Testbed::process(self, node)
                .map_or_else(Vec::new, |first| ProcessTable::read().family(first.pid)),
            false => {
                let parts = self.all_of(node).unwrap_or_default();
                parts.iter().flat_map(|process| process.family()).collect()
            }
        };
        all.retain(|entry| !entry.is_dead());
        all
    }

    fn exit(&self, node: NodeId) -> Option<ExitStatus> {
        self.running(node).ok()?.exit_status()
    }

    fn data(&self, node: NodeId) -> PathBuf {
        self.data_directory(node)
    }

    fn files_with(&self, role: FileRole) -> Option<FilePattern> {
        self.target.description().on_disk.get(&role).cloned()
    }

    fn disk_report(&self, node: NodeId) -> Option<DiskReport> {
        let folder = self.directory.disk(node);
        let layered = self.instruments.contains(&Instrument::Disk)
            && (self.target.disk_layer(&folder).is_some() || disk::cannot_mount().is_none());
        layered.then(|| DiskReport::read(&folder))
    }

    fn may_write_no_file(&self, node: NodeId) -> bool {
        let process = Testbed::process(self, node);
        process.is_some_and(|process| limits::file_size(process.pid) == Some(0))
    }

    fn traffic(&self, link: Link) -> Option<LinkEvidence> {
        self.network.evidence(link).ok()
    }
}

impl Cluster {
    /// Whether somebody else starts the nodes.
    pub(super) fn is_elsewhere(&self) -> bool {
        !self.target.description().addresses.is_empty()
    }

    /// Has a command done to a node that somebody else started, and waits until the kernel shows it.
    pub(super) async fn operate(
        &self,
        node: NodeId,
        line: &Option<String>,
        is_done: impl Fn(Option<ProcessStat>) -> bool + Send,
    ) -> anyhow::Result<()> {
        let line = line.as_deref().context("the description has no command for that")?;
        if line.contains("{pid}") && Testbed::process(self, node).is_none() {
            // `kill 0` would signal the command's own process group.
            bail!("`{line}` needs `{{pid}}`, but no process of {node} was found on this machine");
        }
        let (status, text) = Testbed::run(self, node, line).await?;
        if status != 0 {
            bail!("`{line}` failed for {node} with exit code {status}: {text}");
        }
        let deadline = tokio::time::Instant::now() + END_BOUND;
        // Whoever may not look at the process finds no effect, and says so.
        while !is_done(Testbed::process(self, node)) && tokio::time::Instant::now() < deadline {
            tokio::time::sleep(ASK_INTERVAL).await;
        }
        Ok(())
    }

    /// Data is only touched while its node is down.
    fn down(&self, node: NodeId) -> anyhow::Result<PathBuf> {
        if Testbed::process(self, node).is_some() {
            bail!("{node} still runs, but its data can only be changed while it is down");
        }
        let data = self.data_directory(node);
        match self.directory.open_node(node).and_then(|folder| folder.dir("data")) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => bail!(
                "cannot change {}: {error}\n  = help: let the store keep its files in `{{data}}` \
                 itself",
                data.display()
            ),
            _ => Ok(data),
        }
    }

    pub(super) fn data_directory(&self, node: NodeId) -> PathBuf {
        self.directory.node(node).join("data")
    }
}

/// The store's refusal of an operator's request, if any. A command that fails is an error instead,
/// because we cannot tell a refusal by the store from a mistake in the command.
fn refusal(
    key: &str,
    request: Option<&Request>,
    node: NodeId,
    asked: Result<(), String>,
) -> anyhow::Result<Option<String>> {
    match (asked, request.and_then(|request| request.command.as_ref())) {
        (Err(said), Some(_)) => bail!("the command of `{key}` failed for {node}: {}", said.trim()),
        (asked, _) => Ok(asked.err()),
    }
}

/// A node that cannot be paused or continued because it is gone: how it ended tells whether that was
/// its own doing.
fn of_the_target(error: ProcessError) -> anyhow::Error {
    match error {
        ProcessError::Ended { .. } => TargetFailure::new(error.to_string()).into(),
        error => error.into(),
    }
}
