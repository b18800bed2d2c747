//! The sequence of phases of a run, from a started cluster to a stopped one.

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::try_join_all;
use splitbrain_history::Micros;
use splitbrain_history::operation::NodeId;
use splitbrain_history::verdict::AnomalyKind;
use splitbrain_judge::ongoing;
use splitbrain_record::{
    Backup, Diagnostic, Event, ExitCause, FaultRecord, Phase, ProcessChange, StopRecord,
};
use splitbrain_testbed::cluster::Frozen;
use splitbrain_testbed::host::log_tail;
use splitbrain_testbed::local::cpu_time::CpuTime;
use splitbrain_testbed::results::{logs, secret};
use splitbrain_testbed::status::ClusterStatus;
use splitbrain_testbed::target::GroupId;
use splitbrain_testbed::target::disk::DiskControl;
use splitbrain_testbed::{NodeChange, Testbed as _};
use tokio::sync::watch;

use super::by_hand::{ByHand, End};
use super::load::Load;
use super::load::live_check::LiveCheck;
use super::load::routing::Router;
use super::observers::outside_files::Places;
use super::observers::starvation;
use super::{ActiveRun, CleanupState, first_start};
use crate::faults::schedule::FaultPlan;
use crate::faults::{Feature, Injection, Injector};
use crate::suite::stop::Stop;

/// The time for which a status must persist to count as stable: several polls of every node.
const STABLE_FOR: Duration = Duration::from_millis(300);

/// The characters of a log line that an event keeps. The reader of events rejects very long lines.
const LOG_LINE_MAX: usize = 2_000;

impl ActiveRun<'_> {
    /// Runs the phases, records the facts that are known only at the end, and stops the cluster.
    pub(super) async fn run_and_stop(self) -> anyhow::Result<()> {
        let mut unfinished = CleanupState::default();
        let mut places = Places::default();
        let result = tokio::select! {
            never = self.watch_places(&mut places) => match never {},
            result = self.run_phases(&mut unfinished) => result,
            never = starvation::watch(&self.events) => match never {},
            never = self.watch_data() => match never {},
            never = self.cluster.watch_assertions() => match never {},
            error = self.supervise_commands() => Err(error),
            full = self.cluster.runs_out_of_space() => Err(full),
            error = self.cluster.supervise() => Err(error),
            error = self.cluster.fails() => Err(error),
        };
        self.wind_up(unfinished).await;
        let finished = match &self.commands {
            Some(commands) => commands.finish().await,
            None => Ok(()),
        };

        let monitored = self.record_network().await;
        let fetched = self.cluster.fetch_logs().await.and(self.record_known_bugs().await);
        self.record_regions();

        let stopped = self.cluster.stop().await;
        self.locate_writes(places).await;
        self.record_logged_crashes().await;

        // An error of the testbed comes first, because it explains errors of the phases.
        stopped.and(fetched).and(result).and(finished).and(monitored)
    }

    async fn supervise_commands(&self) -> anyhow::Error {
        match &self.commands {
            Some(commands) => commands.supervise().await,
            None => std::future::pending().await,
        }
    }

    /// Runs the `first_` command of the user's workload. Returns `false` if there can be no load.
    async fn run_first_command(&self) -> anyhow::Result<bool> {
        let Some(commands) = &self.commands else { return Ok(true) };
        let succeeded = self.step_before_load(commands.prepare(self)).await?;

        self.cluster.read_assertions(false).await;
        self.cluster.assertions().begin_load();
        Ok(succeeded)
    }

    /// Starts the user's drivers, and waits for their first request, from which the faults count their time.
    /// Returns `false` if there can be no load.
    async fn start_drivers(&self) -> anyhow::Result<bool> {
        let Some(commands) = &self.commands else { return Ok(true) };
        self.step_before_load(commands.begin()).await
    }

    /// Awaits a step that returns whether the load can begin. If it cannot, the faults are recorded as skipped.
    async fn step_before_load(
        &self,
        step: impl Future<Output = anyhow::Result<bool>>,
    ) -> anyhow::Result<bool> {
        let mut succeeded = false;
        self.unless_interrupted(async { step.await.map(|is_ok| succeeded = is_ok) }).await?;
        if !succeeded {
            self.record_ended_faults(self.pending_faults());
        }
        Ok(succeeded)
    }

    /// Returns the records of the load's faults, for a load that never begins.
    pub(super) fn pending_faults(&self) -> Vec<FaultRecord> {
        let of_load = self.plan.faults.iter().filter(|fault| !fault.start.is_in_first_start());
        of_load.map(|fault| FaultRecord::pending(fault.id, fault.fault.kind())).collect()
    }

    /// Goes from the started cluster to the end of the user's checks. `unfinished` always says what is
    /// left to wind up, because this future may be dropped at any `await`.
    async fn run_phases(&self, unfinished: &mut CleanupState) -> anyhow::Result<()> {
        if let Some(image) = self.plan.image() {
            return self.unless_interrupted(self.recover_from(image, unfinished)).await.map(drop);
        }

        let is_serving = self.await_serving(unfinished).await?;
        if !is_serving || !self.run_first_command().await? {
            return Ok(());
        }

        if self.plan.sync_before_load {
            self.sync_disks().await?;
        }
        // Stalls need the names of the nodes' functions. Read them now, so that no stall has to wait for
        // that.
        if self.plan.faults.iter().any(|planned| planned.fault.needs().has(Feature::Stalls)) {
            self.cluster.read_functions().await?;
        }

        if !self.start_drivers().await? {
            return Ok(());
        }

        // If the run is to stop at an anomaly, the live check looks for it in the growing history.
        // It reports only the first one, which may be a known bug that must not end the run.
        let wanted = self.plan.stop.trigger(&self.plan.expect).filter(|trigger| {
            trigger.kind.is_some() || self.plan.known.iter().all(|bug| bug.anomalies().count() == 0)
        });
        let observed = self.observed();
        let live_check =
            LiveCheck::start(observed.directory.history(), wanted, observed.events.clone());
        let before_load = self.cluster.status().borrow().clone();
        let load_began = Instant::now();
        match &self.by_hand {
            None => self.run_load(&live_check, unfinished).await?,
            Some(by_hand) => {
                if self.execute_commands(by_hand, unfinished).await? == End::Quit {
                    return Ok(());
                }
            }
        }

        // No request that a fault has held back may arrive during the audit.
        self.events.emit(Event::Phase(Phase::CloseClients));
        self.close_connections().await?;

        // A load that ran to its end has already healed the faults.
        self.begin_heal();
        self.heal(unfinished.injection.as_mut().expect("the load started it")).await?;
        unfinished.injection = None;

        self.unless_interrupted(self.examine_healed_cluster(&before_load, load_began.elapsed()))
            .await?;
        Ok(())
    }

    /// Resets the connections of all clients.
    pub(super) async fn close_connections(&self) -> anyhow::Result<()> {
        for workload in self.workloads() {
            workload.clients.close_connections().await?;
        }
        Ok(())
    }

    fn begin_heal(&self) {
        if !self.events.contains(&Event::Phase(Phase::Heal)) {
            self.events.emit(Event::Phase(Phase::Heal));
        }
    }

    /// Ends the load and heals the faults, if the phases did not get that far. After an error, a
    /// violation that is already proven still needs its faults in the report.
    async fn wind_up(&self, unfinished: CleanupState) {
        if unfinished.is_under_load {
            self.events.emit(Event::LoadEnded { shed: 0, background_cpu: None });
        }
        self.record_ended_faults(unfinished.ended_faults);
        if let Some(mut injection) = unfinished.injection {
            self.heal(&mut injection).await.ok();
        }
    }

    /// Waits until the cluster is ready and has passed the preflight. Returns `false` if there can be no
    /// load, for a reason that has been recorded.
    async fn await_serving(&self, unfinished: &mut CleanupState) -> anyhow::Result<bool> {
        if first_start::is_observed(self.plan) {
            return self.start_observed(unfinished).await;
        }

        let prepare = async {
            self.await_ready().await?;
            self.preflight().await
        };
        self.unless_interrupted(prepare).await
    }

    /// Runs the final audit of every workload, and then the user's checks.
    async fn examine_healed_cluster(
        &self,
        before_load: &ClusterStatus,
        load: Duration,
    ) -> anyhow::Result<()> {
        // The time limits of the audit are for the store, which cannot make TCP send earlier.
        if self.uses_links() {
            tokio::time::sleep(self.cluster.links().backoff()?).await;
        }

        self.restart_tolerated_nodes().await?;
        self.cluster.settle_services().await;
        self.audit(before_load, load).await?;
        self.run_checks().await
    }

    /// Makes the files of all nodes durable. Only a file layer keeps track of unsynced data.
    async fn sync_disks(&self) -> anyhow::Result<()> {
        for node in self.cluster.nodes_with_file_layer() {
            let orders = DiskControl { sync_all: true, ..DiskControl::default() };
            self.cluster.change(node, NodeChange::Disk(orders)).await?;
        }
        Ok(())
    }

    /// Awaits `work` and returns `true`, or records an interrupt and returns `false`.
    pub(super) async fn unless_interrupted(
        &self,
        work: impl Future<Output = anyhow::Result<()>>,
    ) -> anyhow::Result<bool> {
        tokio::select! {
            biased;
            () = self.interrupted() => {
                self.events.emit(Event::Interrupted);
                Ok(false)
            }
            result = work => result.map(|()| true),
        }
    }

    /// Waits until the run must end early.
    pub(super) async fn interrupted(&self) {
        self.interrupt.clone().wait_for(|stop| *stop).await.ok();
    }

    /// Waits until all nodes answer and, if the store has one leader, follow it. Fails at once if a
    /// process exits, because nothing would restart it.
    pub(super) async fn await_ready(&self) -> anyhow::Result<()> {
        let bound = self.target.description().timeouts().start;
        let stable = tokio::select! {
            stable = self.await_stable(tokio::time::sleep(bound), ClusterStatus::is_ready) => stable,
            ended = self.cluster.exit_before_ready() => anyhow::bail!(ended),
        };
        if stable.is_none() {
            return Err(self.explain_not_ready(bound).await);
        }

        self.cluster.links().nodes_started()?;
        self.events.emit(Event::Phase(Phase::Ready));
        Ok(())
    }

    /// Returns the error for a cluster that did not become ready within `bound`.
    async fn explain_not_ready(&self, bound: Duration) -> anyhow::Error {
        let silent = self.cluster.status().borrow().silent_nodes();
        let (what, cause) = match silent.first() {
            Some(node) => {
                let names: Vec<String> = silent.iter().map(NodeId::to_string).collect();
                let what = format!("{} did not respond", names.join(", "));
                (what, self.cluster.why_not_ready(*node).await)
            }
            None => {
                let status = self.cluster.status().borrow().clone();
                let what = "the nodes do not all follow one leader".to_string();
                (what, describe_leaders(&status).to_string())
            }
        };

        let topology = self.cluster.topology();
        let diagnosis = match self.target.diagnose_status(&topology, true, bound).await {
            Some(diagnosis) => format!("; {diagnosis}"),
            None => String::new(),
        };
        anyhow::anyhow!("{what} within {} s of the start{diagnosis}\n  {cause}", bound.as_secs())
    }

    /// Runs the clients, the faults and the backup until there is enough evidence or the run must stop.
    async fn run_load(
        &self,
        live_check: &LiveCheck,
        unfinished: &mut CleanupState,
    ) -> anyhow::Result<()> {
        let loads = try_join_all(self.workloads().map(ActiveRun::new_load)).await?;
        // Only now look for traffic that no fault can affect: during the setup, nodes may connect directly.
        if self.uses_links() {
            self.cluster.links().watch_bypasses()?;
        }

        self.events.emit(Event::Phase(Phase::Load));
        let cpu_before = CpuTime::now();
        let injection = unfinished.injection.insert(self.inject());
        unfinished.is_under_load = true;

        let shed_by_workload = self.drive_clients(loads, live_check, injection).await?;

        let background_cpu = cpu_before.and_then(background_cpu_since);
        for (workload, shed) in self.workloads().zip(shed_by_workload) {
            workload.events.emit_own(Event::LoadEnded { shed, background_cpu });
        }
        unfinished.is_under_load = false;
        Ok(())
    }

    /// Runs the clients of all workloads, and the tasks that accompany them. Returns the number of shed
    /// arrivals of each workload.
    async fn drive_clients(
        &self,
        loads: Vec<Load>,
        live_check: &LiveCheck,
        injection: &mut Injection,
    ) -> anyhow::Result<Vec<u64>> {
        let plan = self.plan;
        let routers: Vec<Arc<Router>> = loads.iter().map(|load| load.router.clone()).collect();

        let (stop, is_stopped) = watch::channel(false);
        let drives = self
            .workloads()
            .zip(loads)
            .map(|(workload, load)| workload.drive(load, is_stopped.clone()));
        let mut clients = pin!(try_join_all(Vec::from_iter(drives)));

        // Sampling and adjusting never end; they are polled only so that they run.
        let schedule = async {
            tokio::join!(self.run_faults(injection), self.observed().back_up_under_load()).0
        };
        tokio::select! {
            shed = &mut clients => return shed,
            never = self.observed().sample_replicas() => match never {},
            never = self.adjust_load_to_faults(&routers) => match never {},
            ended = schedule => ended?,
            // A run that records the nodes' functions needs its load only for that.
            recorded = self.record_functions(), if plan.records_functions => recorded?,
            // During the stop, `clients` is not polled and starts no operation.
            kind = live_check.proven() => self.observed().stop_early(kind).await?,
            () = self.interrupted() => {}
        }

        stop.send_replace(true);
        clients.await
    }

    /// Runs this workload until `stop` becomes true. Returns the number of shed arrivals.
    async fn drive(&self, load: Load, mut stop: watch::Receiver<bool>) -> anyhow::Result<u64> {
        let Some(commands) = &self.commands else {
            return load.drive(self.plan.duration.duration(), stop).await;
        };
        let ends = async {
            stop.wait_for(|stop| *stop).await.ok();
            commands.end().await;
        };
        tokio::select! {
            biased;
            () = self.interrupted() => commands.abandon(),
            () = ends => {}
        }
        Ok(0)
    }

    /// Lets the faults run for the planned duration, heals them, and waits until there is enough evidence.
    async fn run_faults(&self, injection: &mut Injection) -> anyhow::Result<()> {
        // A run with a backup does not stop after its faults, because the backup must be made under load.
        let stops_after_faults = matches!(self.plan.stop, Stop::AfterFaults | Stop::AfterFailover)
            && self.observed().plan.backup.is_none();
        tokio::select! {
            () = tokio::time::sleep(self.plan.duration.duration()) => {}
            () = self.outcome_is_certain(injection.ended(), injection.failed()), if stops_after_faults => {}
            over = self.observed().await_failover(), if self.plan.stop == Stop::AfterFailover => over?,
        }

        self.begin_heal();
        self.heal(injection).await?;
        if self.plan.stop == Stop::AfterFailover {
            // The heal may bring the old primary back, which must not accept writes.
            self.outcome_is_certain(async {}, injection.failed()).await;
        }

        self.restart_tolerated_nodes().await?;
        if !ongoing::has_failed_to_recover(&self.events.records()) {
            try_join_all(self.workloads().map(ActiveRun::await_evidence)).await?;
        }
        Ok(())
    }

    /// Makes the planned backup at its time, if there is one, and records the result. The run continues
    /// after a failed backup, because it may still prove a violation.
    async fn back_up_under_load(&self) {
        let Some(at) = self.plan.backup else { return };
        tokio::time::sleep(at.duration()).await;

        // Without a write there is no backup under load, and the evidence says so.
        let rest_of_load = self.plan.duration.duration().saturating_sub(at.duration());
        if tokio::time::timeout(rest_of_load, self.await_writes(1)).await.is_err() {
            return;
        }

        let backup = match self.back_up_and_restore().await {
            Ok(keys) => Backup::Restored { keys },
            Err(error) => Backup::Failed(secret::masked(&format!("{error:#}"))),
        };
        self.events.emit_own(Event::Backup(backup));
    }

    /// Connects new clients for the workload.
    async fn new_load(&self) -> anyhow::Result<Load> {
        let plan = self.plan;
        let mut workers = Vec::new();
        let balancer = self.cluster.balancer();
        let nodes =
            balancer.as_ref().map_or_else(|| self.target.client_nodes(), |selected| selected());
        anyhow::ensure!(!nodes.is_empty(), "the Service selects none of the store's pods");

        // The user's commands have clients of their own.
        let clients = if self.commands.is_some() { 0 } else { plan.clients };
        for node in nodes.iter().cycle().take(clients.into()) {
            workers.push(self.clients.worker(*node).await?);
        }

        let routing = self.target.description().client.routing;
        let mut router = Router::new(routing, nodes.len(), self.cluster.status());
        router.balancer = balancer;
        Ok(Load {
            workers,
            router: Arc::new(router),
            generator: self.generator.clone(),
            queue_timeout: plan.timeout.duration(),
            rate: plan.rate.per_second(),
            arrivals: plan.seed.stream("arrivals"),
        })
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
    pub(super) async fn heal(&self, injection: &mut Injection) -> anyhow::Result<()> {
        let (faults, healed) = injection.heal_all().await;
        self.record_ended_faults(faults);
        healed
    }

    pub(super) fn record_ended_faults(&self, faults: Vec<FaultRecord>) {
        for fault in faults {
            self.events.emit(Event::FaultEnded(Box::new(fault)));
        }
    }

    /// Returns whether regions or faults change the links, so that all traffic must use the proxies.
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

        // Nodes that never exchanged a packet may have tried that socket instead, from the very start.
        if self.target.nodes() > 1
            && let Some(why) = self.cluster.links().unreachable_socket()
            && !self.nodes_talk()
        {
            self.events
                .emit(Event::InstrumentFailed { why: why.to_string(), within: self.clock.now() });
        }

        self.cluster.record_network_findings()
    }

    /// Records the delays that were measured between the regions, if the run has any.
    fn record_regions(&self) {
        if let Some(regions) = &self.plan.regions {
            let delay = |links: &[_]| self.cluster.measured_delay(links);
            self.events.emit(Event::Regions(regions.record(&delay)));
        }
    }

    /// Records the lines in the logs of the nodes that show a crash.
    async fn record_logged_crashes(&self) {
        for (node, line) in self.cluster.crashes_in_logs().await {
            let line = secret::masked(&line).chars().take(LOG_LINE_MAX).collect();
            self.events.emit(Event::CrashLogged { node, line });
        }

        // Such a line often only announces the error, as Python's "Traceback" does.
        let crashed = self.events.records().into_iter().filter_map(|record| match record.event {
            Event::CrashLogged { node, .. }
            | Event::Process {
                node,
                change: ProcessChange::Exited { cause: ExitCause::Crash, .. },
                ..
            } => Some(node),
            _ => None,
        });
        for node in BTreeSet::from_iter(crashed) {
            if let Some(line) = log_tail::crash_line(&self.directory.node(node), |_| false) {
                self.events
                    .emit(Event::CrashCause { node, line: logs::printable(&line, LOG_LINE_MAX) });
            }
        }
    }

    /// Starts to inject the faults of the load.
    pub(super) fn inject(&self) -> Injection {
        let mut plan = self.plan.fault_plan();
        plan.faults.retain(|fault| !fault.start.is_in_first_start());
        self.inject_plan(&plan)
    }

    /// Starts to inject the faults of `plan`, whose times count from now.
    pub(super) fn inject_plan(&self, plan: &FaultPlan) -> Injection {
        let clients = &self.observed().clients;
        let recorder = clients.recorder.clone();
        let injector = Injector {
            testbed: self.cluster.clone(),
            status: self.cluster.status(),
            parent: None,
            acknowledged: Arc::new(move |node| recorder.acknowledged(node)),
            acknowledgements: clients.acknowledgements.clone(),
            events: self.events.clone(),
            clock: self.clock,
        };
        injector.start(plan)
    }

    /// Waits until `wanted` has held for [`STABLE_FOR`]. Returns when it began to hold, or `None` at the deadline.
    pub(super) async fn await_stable(
        &self,
        deadline: impl Future<Output = ()>,
        wanted: impl Fn(&ClusterStatus) -> bool,
    ) -> Option<Micros> {
        let mut status = self.cluster.status();
        let mut deadline = std::pin::pin!(deadline);
        let mut holds_since: Option<Micros> = None;

        loop {
            let now = self.clock.now();
            let holds = wanted(&status.borrow_and_update());
            if holds {
                let since = *holds_since.get_or_insert(now);
                if u128::from(now.0 - since.0) >= STABLE_FOR.as_micros() {
                    return Some(since);
                }
            } else {
                holds_since = None;
            }

            tokio::select! {
                () = &mut deadline => return None,
                changed = status.changed() => changed.ok()?,
            }
        }
    }
}

/// Returns the share of the machine's processor time that other programs have used since `before`.
fn background_cpu_since(before: CpuTime) -> Option<f64> {
    Some(CpuTime::now()?.background_share_since(before))
}

/// Returns a note on the leaders of a cluster that did not become ready, and the next step.
fn describe_leaders(status: &ClusterStatus) -> Diagnostic {
    let unready = status.groups().into_iter().find(|group| !status.is_group_ready(*group));
    let group = unready.unwrap_or(GroupId::DEFAULT);
    if !group.is_default() {
        return describe_leaders_of_shard(status, group);
    }

    let leaders: Vec<String> = status.leaders(group).map(|(node, _)| node.to_string()).collect();
    let (seen, help) = match &leaders[..] {
        [] => (
            "no node claims to be the leader".to_string(),
            "if the store is leaderless, add `leaders: none` to the target; otherwise see",
        ),
        [leader] => (format!("only {leader} claims to be the leader"), "see"),
        _ => (
            format!("{} nodes claim to be the leader: {}", leaders.len(), leaders.join(", ")),
            "if every node accepts writes, add `leaders: many` to the target; if the store is sharded, `group` and `owner`; otherwise see",
        ),
    };
    Diagnostic::new(
        format!("= note: {seen}"),
        format!("{help} the logs in the run's nodes/ directory"),
    )
}

/// Like [`describe_leaders`], for one group of a sharded store: says whom each replica follows.
fn describe_leaders_of_shard(status: &ClusterStatus, group: GroupId) -> Diagnostic {
    let mut views = Vec::new();
    for (node, replica) in status.replicas(group) {
        let leader = replica.leader.map_or("no node".to_string(), |leader| leader.to_string());
        let epoch = replica.epoch.map_or(String::new(), |epoch| format!(" in epoch {epoch}"));
        views.push(format!("{node} names {leader} as the leader{epoch}"));
    }

    let note = format!("= note: in group {group}, {}", views.join(", "));
    Diagnostic::new(note, "see the logs in the run's nodes/ directory")
}
