//! The sequence of phases of a run, from a started cluster to a stopped one.

use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{FusedFuture as _, FutureExt as _, try_join_all};
use splitbrain_reports::record::{Backup, Event, FaultStep, Phase, StopRecord};
use splitbrain_workloads::history::Micros;
use splitbrain_workloads::operation::NodeId;
use splitbrain_workloads::verdict::AnomalyKind;
use tokio::sync::watch;

use super::by_hand::{ByHand, End};
use super::load::Load;
use super::load::live_check::LiveCheck;
use super::load::routing::Router;
use super::observers::starvation;
use super::{CleanupState, Run, first_start};
use crate::faults::schedule::FaultPlan;
use crate::faults::{Feature, Injection, Injector};
use crate::results::{secret, space};
use crate::store::GroupId;
use crate::store::disk::DiskControl;
use crate::suite::stop::Stop;
use crate::testbed::cluster::Frozen;
use crate::testbed::local::cpu_time::CpuTime;
use crate::testbed::status::ClusterStatus;
use crate::testbed::{NodeChange, Testbed as _};

/// The time for which a status must persist to count as stable: several polls of every node.
const STABLE_FOR: Duration = Duration::from_millis(300);

/// The characters of a log line that an event keeps. The reader of events rejects very long lines.
const LOG_LINE_MAX: usize = 2_000;

impl Run<'_> {
    /// Runs the phases, records the facts that are known only at the end, and stops the cluster.
    pub(super) async fn run_and_stop(self) -> anyhow::Result<()> {
        let mut unfinished = CleanupState::default();
        let result = tokio::select! {
            result = self.phases(&mut unfinished) => result,
            never = starvation::watch(&self.events) => match never {},
            never = self.watch_data() => match never {},
            full = space::runs_out(self.directory.path()) => Err(full),
            lost = self.cluster.loses_host() => Err(lost),
        };
        // After an error, a violation that is already proven still needs its faults in the report.
        if unfinished.load {
            self.events.emit(Event::LoadEnded { shed: 0, background_cpu: None });
        }
        if let Some(injection) = unfinished.injection {
            self.heal(injection).await.ok();
        }
        let monitored = self.record_network().await;
        let fetched = self.cluster.fetch_logs().await;
        if let Some(regions) = &self.plan.regions {
            let delay = |links: &[_]| self.cluster.measured_delay(links);
            self.events.emit(Event::Regions(regions.record(&delay)));
        }
        let stopped = self.cluster.stop().await;
        self.locate_keys().await;
        for (node, line) in self.cluster.crashes_in_logs().await {
            let line = secret::masked(&line).chars().take(LOG_LINE_MAX).collect();
            self.events.emit(Event::CrashLogged { node, line });
        }
        // An error of the testbed comes first, because it explains errors of the phases.
        stopped.and(fetched).and(result).and(monitored)
    }

    async fn phases(&self, unfinished: &mut CleanupState) -> anyhow::Result<()> {
        let prepare = async {
            self.await_ready().await?;
            self.preflight().await
        };
        let is_serving = match first_start::is_observed(self.plan) {
            true => self.start_observed().await?,
            false => self.unless_interrupted(prepare).await?.is_some(),
        };
        if !is_serving {
            return Ok(());
        }
        if self.plan.sync_before_load {
            self.sync_disks().await?;
        }
        if self.plan.faults.iter().any(|planned| planned.fault.needs().has(Feature::Stalls)) {
            self.cluster.read_functions().await?;
        }

        let wanted = self.plan.stop.trigger(&self.plan.expect);
        let live_check = LiveCheck::start(self.directory.history(), wanted, self.events.clone());
        let before = self.cluster.status().borrow().clone();
        match &self.by_hand {
            None => self.load(&live_check, unfinished).await?,
            Some(by_hand) => {
                if self.execute_commands(by_hand, unfinished).await? == End::Quit {
                    return Ok(());
                }
            }
        }

        self.events.emit(Event::Phase(Phase::CloseClients));
        for workload in self.workloads() {
            workload.clients.close_connections().await?;
        }
        self.events.emit(Event::Phase(Phase::Heal));
        self.heal(unfinished.injection.take().expect("the load started it")).await?;
        let observe = async {
            // The time limits of the audit are for the store, which cannot make TCP send earlier.
            if self.uses_links() {
                tokio::time::sleep(self.cluster.links().backoff()?).await;
            }
            try_join_all(self.workloads().map(|workload| workload.audit(&before))).await?;
            self.run_checks().await
        };
        self.unless_interrupted(observe).await.map(drop)
    }

    /// Makes the files of all nodes durable. Only a run with a power cut keeps track of unsynced data.
    async fn sync_disks(&self) -> anyhow::Result<()> {
        if self.plan.faults.iter().any(|planned| planned.fault.needs().cuts_power()) {
            for node in NodeId::first(self.plan.target.nodes) {
                let orders = DiskControl { sync_all: true, ..DiskControl::default() };
                self.cluster.change(node, NodeChange::Disk(orders)).await?;
            }
        }
        Ok(())
    }

    /// Awaits `work`, or records an interrupt and returns `None`.
    pub(super) async fn unless_interrupted(
        &self,
        work: impl Future<Output = anyhow::Result<()>>,
    ) -> anyhow::Result<Option<()>> {
        tokio::select! {
            biased;
            () = self.interrupted() => {
                self.events.emit(Event::Interrupted);
                Ok(None)
            }
            result = work => result.map(Some),
        }
    }

    pub(super) async fn interrupted(&self) {
        self.interrupt.clone().wait_for(|stop| *stop).await.ok();
    }

    /// Waits until all nodes answer and, if the store has one leader, follow it. Fails at once if a
    /// process exits, because nothing would restart it.
    pub(super) async fn await_ready(&self) -> anyhow::Result<()> {
        let bound = self.target.description().timeouts().start;
        let stable = tokio::select! {
            stable = self.await_stable(bound, ClusterStatus::is_ready) => stable,
            ended = self.cluster.exit_before_ready() => anyhow::bail!(ended),
        };
        if stable.is_none() {
            let silent = self.cluster.status().borrow().silent_nodes();
            let names: Vec<String> = silent.iter().map(NodeId::to_string).collect();
            let (what, cause) = match silent.first() {
                Some(node) => (
                    format!("{} did not answer", names.join(", ")),
                    self.cluster.why_not_ready(*node).await,
                ),
                None => {
                    let status = self.cluster.status().borrow().clone();
                    ("the nodes do not all follow one leader".to_string(), leaders_seen(&status))
                }
            };
            let diagnosis =
                self.target.diagnose_status(&self.cluster.topology(), true, bound).await;
            let diagnosis =
                diagnosis.map_or_else(String::new, |diagnosis| format!("; {diagnosis}"));
            anyhow::bail!("{what} within {} s of the start{diagnosis}\n  {cause}", bound.as_secs());
        }
        self.events.emit(Event::Phase(Phase::Ready));
        Ok(())
    }

    /// Runs the clients, the faults and the backup until the duration is over or the run must stop.
    async fn load(
        &self,
        live_check: &LiveCheck,
        unfinished: &mut CleanupState,
    ) -> anyhow::Result<()> {
        let plan = self.plan;
        let loads = try_join_all(self.workloads().map(Run::new_load)).await?;
        // Nodes may connect directly before this, while the cluster is set up.
        if self.uses_links() {
            self.cluster.links().watch_bypasses()?;
        }
        self.events.emit(Event::Phase(Phase::Load));
        let cpu_before = CpuTime::now();
        let injection = self.inject();
        let mut certain = pin!(self.outcome_is_certain(injection.ended(), injection.failed()));
        *unfinished = CleanupState { injection: Some(injection), load: true };
        let (stop, is_stopped) = watch::channel(false);
        let routers: Vec<Arc<Router>> = loads.iter().map(|load| load.router.clone()).collect();
        let drive = |load: Load| load.drive(plan.duration.duration(), is_stopped.clone());
        let mut clients = pin!(try_join_all(loads.into_iter().map(drive)));
        // The run continues after a failed backup, because it may still prove a violation.
        let backup = async {
            let Some(at) = plan.backup else { return };
            tokio::time::sleep(at.duration()).await;
            // Without a write there is no backup under load, and the evidence says so.
            let rest_of_load = plan.duration.duration().saturating_sub(at.duration());
            let Ok(()) = tokio::time::timeout(rest_of_load, self.await_writes(1)).await else {
                return;
            };
            self.events.emit_own(Event::Backup(match self.back_up_and_restore().await {
                Ok(keys) => Backup::Restored { keys },
                Err(error) => Backup::Failed(secret::masked(&format!("{error:#}"))),
            }));
        };
        let mut backup = pin!(backup.fuse());
        let mut sampling = pin!(self.sample_replicas());
        let mut adjusting = pin!(self.adjust_load_to_faults(&routers));
        let mut recording = pin!(self.record_functions());
        let shed = loop {
            // While a branch below runs, `clients` is not polled and starts no operation.
            tokio::select! {
                shed = &mut clients => {
                    if !backup.is_terminated() {
                        backup.await;
                    }
                    break shed?;
                }
                () = &mut backup => continue,
                never = &mut sampling => match never {},
                never = &mut adjusting => match never {},
                recorded = &mut recording, if plan.records_functions => recorded?,
                kind = live_check.proven() => self.stop_early(kind).await?,
                () = &mut certain, if plan.stop == Stop::AfterFaults && plan.backup.is_none() => {}
                () = self.interrupted() => {}
            }
            stop.send_replace(true);
            break clients.await?;
        };
        let background_cpu =
            cpu_before.and_then(|before| Some(CpuTime::now()?.background_share_since(before)));
        for (workload, shed) in self.workloads().zip(shed) {
            workload.events.emit_own(Event::LoadEnded { shed, background_cpu });
        }
        unfinished.load = false;
        Ok(())
    }

    /// Connects new clients for the workload.
    pub(super) async fn new_load(&self) -> anyhow::Result<Load> {
        let plan = self.plan;
        let mut workers = Vec::new();
        let nodes = self.target.client_nodes();
        for node in nodes.iter().cycle().take(plan.clients.into()) {
            workers.push(self.clients.worker(*node).await?);
        }

        let routing = self.target.description().client.routing;
        let router = Router::new(routing, nodes.len(), self.cluster.status());
        Ok(Load {
            workers,
            router: Arc::new(router),
            generator: self.generator.clone(),
            queue_timeout: plan.timeout.duration(),
            rate: plan.rate.per_second(),
            arrivals: plan.seed.stream("arrivals"),
        })
    }

    /// Makes the workload keep the last writes before each fault, and the last ones during it, and makes sure
    /// that no client sleeps through one.
    async fn adjust_load_to_faults(&self, routers: &[Arc<Router>]) -> Infallible {
        let mut events = self.events.subscribe();
        while let Some(record) = events.recv().await {
            if let Event::Fault { step: FaultStep::InForce | FaultStep::HealRequested, .. } =
                record.event
            {
                for (workload, router) in self.workloads().zip(routers) {
                    workload.generator.lock().expect("a generator does not panic").retire_keys();
                    router.wake_clients();
                }
            }
        }
        std::future::pending().await
    }

    /// Waits until `count` more writes have been acknowledged.
    pub(super) async fn await_writes(&self, count: u64) {
        let acknowledged = || self.clients.recorder.acknowledged(None);
        let enough = acknowledged() + count;
        while acknowledged() < enough {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }

    /// Pauses the nodes and copies their data, so that it can be inspected as it was at the violation.
    async fn stop_early(&self, kind: AnomalyKind) -> anyhow::Result<()> {
        let at = self.clock.now();
        let Frozen { nodes: frozen, not: not_frozen, cluster } = self.cluster.freeze().await?;
        let stop = StopRecord { at, kind, frozen, cluster, not_frozen };
        self.events.emit_own(Event::StoppedEarly(stop));
        Ok(())
    }

    /// Heals all faults and records each.
    async fn heal(&self, injection: Injection) -> anyhow::Result<()> {
        let (faults, healed) = injection.finish().await;
        faults.into_iter().for_each(|fault| self.events.emit(Event::FaultEnded(Box::new(fault))));
        healed
    }

    fn uses_links(&self) -> bool {
        let mut needs = self.plan.faults.iter().map(|planned| planned.fault.needs());
        self.plan.regions.is_some()
            || needs.any(|needs| needs.links.is_some())
            || self.by_hand.as_ref().is_some_and(ByHand::uses_links)
    }

    /// Records the traffic that the network did not treat as a real one would, or did not carry.
    async fn record_network(&self) -> anyhow::Result<()> {
        if self.uses_links() {
            let bypasses = self.cluster.links().bypasses().await?;
            let of_drivers = self.workloads().flat_map(|workload| workload.clients.bypasses());
            for bypass in bypasses.into_iter().chain(of_drivers) {
                self.events.emit(Event::Bypass(bypass));
            }
        }

        self.cluster.record_network_findings()
    }

    /// Starts to inject the faults of the load.
    pub(super) fn inject(&self) -> Injection {
        let mut plan = self.plan.fault_plan();
        plan.faults.retain(|fault| !fault.start.is_in_first_start());
        self.inject_plan(&plan)
    }

    pub(super) fn inject_plan(&self, plan: &FaultPlan) -> Injection {
        let recorder = self.clients.recorder.clone();
        let injector = Injector {
            testbed: self.cluster.clone(),
            status: self.cluster.status(),
            acknowledged: Box::new(move |node| recorder.acknowledged(node)),
            acknowledgements: self.clients.acknowledgements.clone(),
            events: self.events.clone(),
            clock: self.clock,
        };
        injector.start(plan)
    }

    /// Waits at most `bound` until `wanted` has held for [`STABLE_FOR`]. Returns when it began to hold.
    pub(super) async fn await_stable(
        &self,
        bound: Duration,
        wanted: impl Fn(&ClusterStatus) -> bool,
    ) -> Option<Micros> {
        let mut status = self.cluster.status();
        let deadline = tokio::time::Instant::now() + bound;
        let mut since: Option<Micros> = None;
        loop {
            let now = self.clock.now();
            since = wanted(&status.borrow_and_update()).then(|| since.unwrap_or(now));
            if since.is_some_and(|since| u128::from(now.0 - since.0) >= STABLE_FOR.as_micros()) {
                return since;
            }
            tokio::select! {
                () = tokio::time::sleep_until(deadline) => return None,
                changed = status.changed() => changed.ok()?,
            }
        }
    }
}

/// Returns a note on the leaders of a cluster that did not become ready, and the next step.
fn leaders_seen(status: &ClusterStatus) -> String {
    let group = status.groups().into_iter().find(|group| !status.is_group_ready(*group));
    let group = group.unwrap_or(GroupId::DEFAULT);
    let leaders: Vec<String> = status.leaders(group).map(|(node, _)| node.to_string()).collect();
    if !group.is_default() {
        let says = status.replicas(group).map(|(node, replica)| {
            let leader = replica.leader.map_or("no node".to_string(), |leader| leader.to_string());
            let epoch = replica.epoch.map_or(String::new(), |epoch| format!(" in epoch {epoch}"));
            format!("{node} names {leader} as the leader{epoch}")
        });
        let says = says.collect::<Vec<_>>().join(", ");
        return format!(
            "= note: in group {group}, {says}\n  = help: see the logs in nodes/ of the run"
        );
    }
    let (seen, help) = match &leaders[..] {
        [] => (
            "no node says that it leads".to_string(),
            "if the store is leaderless, add `leaders: none` to its description; otherwise see",
        ),
        [leader] => (format!("only {leader} says that it leads"), "see"),
        _ => (
            format!("{} nodes say that they lead: {}", leaders.len(), leaders.join(", ")),
            "if every node accepts writes, add `leaders: many` to the description; if the store is sharded, `group` and `owner`; otherwise see",
        ),
    };
    format!("= note: {seen}\n  = help: {help} the logs in nodes/ of the run")
}
