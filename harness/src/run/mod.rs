//! A run, from start to end: one cluster, one workload, one plan.
//!
//! ```text
//! start -> ready -> [ clients + nemesis ] -> close clients -> heal -> quiesce -> final reads, write
//!                        (checked; stopped early if that is asked and something is proven)
//! ```
//!
//! [`conduct`] goes through the phases and leaves files; it judges nothing. What comes of the
//! files is `examine`'s work, so a run that was cut short is judged by what it left.

pub(crate) mod backup;
pub mod batch;
pub mod clients;
pub mod evaluate;
pub mod evidence;
mod final_reads;
mod final_write;
pub mod gate;
pub mod interactive;
pub mod job;
mod live_check;
pub mod liveness;
pub mod machine;
pub mod pool;
mod preflight;
pub mod probe;
pub mod recorder;
pub mod recording;
pub mod result;
mod settle;
pub mod signals;
mod silent_nodes;
mod starvation;
pub mod unproxied;

use crate::results::space;

use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::Context as _;
use chrono::SecondsFormat;
use splitbrain_reports::measure::Window;
use splitbrain_reports::record::{
    Event, EventRecord, FaultRecord, FinalWrite, Phase, Purpose, RegionsRecord, Settling,
    StopRecord, WatchRecord,
};
use splitbrain_workloads::history::{Header, Micros};
use splitbrain_workloads::operation::{NodeId, Reason};
use splitbrain_workloads::verdict::AnomalyKind;
use splitbrain_workloads::workload::Generator;
use tokio::sync::watch;

use self::clients::{Caller, Callers, Load};
use self::live_check::LiveCheck;
use self::recording::{Listener, Recording};
use crate::faults::{Injection, Injector};
use crate::results::directory::RunDirectory;
use crate::store::Target;
use crate::suite::plan::PlannedRun;
use crate::testbed::Replacement;
use crate::testbed::clock::Clock;
use crate::testbed::cluster::{Cluster, Frozen};
use crate::testbed::events::EventLog;
use crate::testbed::host::local::cpu_time::ProcessorTime;
use crate::testbed::host::local::process::{Cause, Exit, Processes};
use crate::testbed::status::ClusterStatus;

/// How long a cluster may take from the first process to one leader whom all follow. The slowest
/// target takes two seconds on an idle machine.
const READY_BOUND: Duration = Duration::from_secs(30);

/// How long a healed cluster may take until every node has applied all that is committed. It is
/// the bound of liveness: a cluster that is whole again must serve again within it. The longest
/// that a target of ours takes by design is an old leader's three seconds before it gives way.
pub const SETTLE_BOUND: Duration = Duration::from_secs(20);

/// How long a cluster must stay settled to be believed: several samples of every node.
const SETTLED_FOR: Duration = Duration::from_millis(300);

/// What a run needs beside its plan.
pub struct Surroundings {
    /// The system under test.
    pub target: Arc<Target>,
    /// Where processes are started.
    pub processes: Arc<Processes>,
    /// Where the run leaves what it saw.
    pub directory: RunDirectory,
    /// Told of every event as it happens, and how far the run is.
    pub listener: Listener,
    /// Becomes true when the run must end early.
    pub interrupt: watch::Receiver<bool>,
}

/// What a run leaves beside its files.
#[derive(Debug, Default)]
pub struct Traces {
    /// When its time was zero, by the clock on the wall (RFC 3339).
    pub began: Option<String>,
    /// Every planned fault, as far as it came.
    pub faults: Vec<FaultRecord>,
    /// The arrivals that waited in vain for a free client, from when to when.
    pub shed: Vec<Window>,
    /// When the load began and ended.
    pub load: Option<(Micros, Micros)>,
    /// The share of the processors' time that others used meanwhile.
    pub taken: Option<f64>,
    /// Whether another program started the nodes, so that their exits cannot be seen.
    pub is_external: bool,
    /// Nodes that ended without our doing.
    pub ends: Vec<Exit>,
    /// Whether the nodes cannot be asked for what they hold themselves.
    pub incomparable: bool,
    /// The nodes that neither served nor refused a read after the heal, each with its last error;
    /// `None` if this was not tried.
    pub silent: Option<Vec<(NodeId, Reason)>>,
    /// What the logs of nodes say that means a crash.
    pub logged: Vec<String>,
    /// Whether the target promises to serve as long as a majority is up and connected.
    pub promises_progress: bool,
    /// Whether it was ended early from outside.
    pub interrupted: bool,
    /// How many keys the copy of the backup has, or why the backup failed; `None` without one.
    pub copied: Option<Result<u64, String>>,
    /// Where the nodes were, and how far from each other, if the plan says it.
    pub regions: Option<RegionsRecord>,
    /// What was known while it went on, and whether it was stopped for it.
    pub watch: Option<WatchRecord>,
    /// What ended it early from inside, in words.
    pub trouble: Option<String>,
    /// The traffic that the proxies did not carry.
    pub unproxied: unproxied::Unproxied,
    /// All events.
    pub events: Vec<EventRecord>,
}

impl Traces {
    /// That it was stopped because of what was proven by then.
    pub fn stopped(&self) -> Option<&StopRecord> {
        self.watch.as_ref()?.stopped.as_ref()
    }

    /// How the healed cluster came to rest; `None` if the run ended before that.
    pub fn settling(&self) -> Option<&Settling> {
        self.events.iter().rev().find_map(|record| match &record.event {
            Event::Settling(settling) => Some(settling),
            _ => None,
        })
    }

    /// The result of the final write; `None` if the run ended before it.
    pub fn final_write(&self) -> Option<&FinalWrite> {
        self.events.iter().find_map(|record| match &record.event {
            Event::FinalWrite(write) => Some(write),
            _ => None,
        })
    }

    /// The nodes that ended by themselves.
    pub fn crashes(&self) -> impl Iterator<Item = &Exit> {
        self.ends.iter().filter(|exit| exit.cause == Cause::Crash)
    }

    /// The nodes that somebody else ended.
    pub fn foreign_kills(&self) -> impl Iterator<Item = &Exit> {
        self.ends.iter().filter(|exit| exit.cause == Cause::Environment)
    }
}

/// Goes through all phases of a run. Whatever happens, the processes are gone when it returns and
/// the files hold what was seen.
pub async fn conduct(plan: &PlannedRun, surroundings: Surroundings) -> Traces {
    let promises_progress = surroundings.target.promises_progress();
    let incomparable = !surroundings.target.reads_locally();
    let is_external = !surroundings.target.description().addresses.is_empty();
    let mut traces = Traces { promises_progress, incomparable, is_external, ..Traces::default() };
    if let Err(error) = phases(plan, surroundings, &mut traces).await {
        traces.trouble = Some(crate::results::secret::masked(&format!("{error:#}")));
    }
    traces
}

async fn phases(
    plan: &PlannedRun,
    surroundings: Surroundings,
    traces: &mut Traces,
) -> anyhow::Result<()> {
    let clock = Clock::start();
    traces.began = Some(chrono::Local::now().to_rfc3339_opts(SecondsFormat::Millis, false));
    let interrupt = surroundings.interrupt.clone();
    let (recording, started) = begin(plan, surroundings, clock).await?;
    let result = match started {
        Ok(run) => run.on_cluster(traces).await,
        Err(_) if *interrupt.borrow() => {
            traces.interrupted = true;
            Ok(())
        }
        Err(error) => Err(error),
    };
    traces.events = recording.finish().await?;
    result
}

/// Opens the files of a run, then starts its cluster. A cluster that does not start leaves files.
async fn begin(
    plan: &PlannedRun,
    surroundings: Surroundings,
    clock: Clock,
) -> anyhow::Result<(Recording, anyhow::Result<Run<'_>>)> {
    let Surroundings { target, processes, directory, listener, interrupt } = surroundings;
    space::enough(directory.path(), target.nodes())?;
    directory
        .create(target.processes())
        .and_then(|()| {
            let mut beside = target.beside().into_iter();
            beside.try_for_each(|(process, it)| directory.call(process, &it.to_string()))
        })
        .with_context(|| format!("cannot make {}", directory.path().display()))?;
    if plan.faults.iter().any(|fault| fault.fault.needs().program == Some(Replacement::Copy)) {
        let program = target.program();
        directory
            .copy_program(program)
            .with_context(|| format!("cannot copy {}", program.display()))?;
    }
    let header = Header {
        consistency: plan.consistency,
        ..Header::new(plan.workload.name(), target.nodes())
    };
    let recording = Recording::start(&directory, &header, clock, listener)?;
    let (recorder, events) = (recording.recorder.clone(), recording.events.clone());
    events.emit(Event::Phase(Phase::Start));
    // Process ids come round, times do not.
    let born = chrono::Utc::now().timestamp_micros();
    let token = format!("splitbrain-{}-{born}", std::process::id());
    let started = Cluster::start(
        target.clone(),
        plan.cluster_spec(),
        processes,
        directory.clone(),
        events.clone(),
        token,
        interrupt.clone(),
    );
    let run = started.await.map(|cluster| {
        let timeout = plan.timeout.duration();
        let callers = Callers::new(target.clone(), cluster.topology(), recorder, timeout);
        let (cluster, callers, events) = (Arc::new(cluster), Arc::new(callers), events.clone());
        let generator = Arc::new(Mutex::new(plan.workload.generator(plan.seed)));
        Run { plan, target, clock, events, directory, interrupt, cluster, callers, generator }
    });
    Ok((recording, run))
}

/// One run at work.
struct Run<'a> {
    plan: &'a PlannedRun,
    target: Arc<Target>,
    clock: Clock,
    events: Arc<EventLog>,
    directory: RunDirectory,
    interrupt: watch::Receiver<bool>,
    cluster: Arc<Cluster>,
    callers: Arc<Callers>,
    generator: Arc<Mutex<Box<dyn Generator + Send>>>,
}

impl Run<'_> {
    async fn on_cluster(self, traces: &mut Traces) -> anyhow::Result<()> {
        let mut injection = None;
        let result = tokio::select! {
            result = self.with_leader(&mut injection, traces) => result,
            never = starvation::watch(&self.events) => match never {},
            full = space::runs_out(self.directory.path()) => Err(full),
        };
        // An error ended the load. What was proven until then still needs its faults in the report.
        if let Some(injection) = injection {
            traces.load = traces.load.map(|(began, _)| (began, self.clock.now()));
            (traces.faults, _) = injection.finish().await;
        }
        let watched = self.note_unproxied(traces).await;
        let fetched = self.cluster.fetch_logs().await;
        let delay = |links: &[_]| self.cluster.measured_delay(links);
        traces.regions = self.plan.regions.as_ref().map(|regions| regions.record(&delay));
        let stopped = self.cluster.stop().await;
        // Only now all ends are known; those that are our doing are not among them.
        traces.ends = self.cluster.unasked_ends();
        traces.logged = self.cluster.crashes_in_logs();
        // What broke while the cluster was kept explains whatever went wrong with it.
        stopped.and(fetched).and(result).and(watched)
    }

    /// Ends the watch for traffic past the proxies, and holds what it found against the faults.
    async fn note_unproxied(&self, traces: &mut Traces) -> anyhow::Result<()> {
        traces.unproxied.dropped = self.cluster.dropped_udp();
        let Some(mut found) = self.cluster.bypasses().await? else { return Ok(()) };
        found.extend(self.callers.bypasses());
        let members = NodeId::first(self.target.nodes() + self.target.spares()).collect();
        let has_regions = self.plan.regions.is_some();
        let found = unproxied::apply(found, &members, has_regions, &mut traces.faults);
        found.iter().for_each(|bypass| self.events.emit(Event::Note(bypass.to_string())));
        traces.unproxied.bypasses = Some(found);
        Ok(())
    }

    async fn with_leader(
        &self,
        injection: &mut Option<Injection>,
        traces: &mut Traces,
    ) -> anyhow::Result<()> {
        let mut interrupt = self.interrupt.clone();
        tokio::select! {
            ready = async { self.ready().await?; self.preflight().await } => ready?,
            _ = interrupt.wait_for(|stop| *stop) => {
                traces.interrupted = true;
                return Ok(());
            }
        }
        let history = self.directory.history();
        let wanted = self.plan.stop.wanted(&self.plan.expect);
        let live_check = LiveCheck::start(history, wanted, self.events.clone());
        let mut stopped = None;
        let result = self.load_and_heal(&live_check, &mut stopped, injection, traces).await;
        traces.watch = live_check.finish();
        if stopped.is_some() {
            traces.watch.get_or_insert_default().stopped = stopped;
        }
        result
    }

    async fn load_and_heal(
        &self,
        live_check: &LiveCheck,
        stopped: &mut Option<StopRecord>,
        injection: &mut Option<Injection>,
        traces: &mut Traces,
    ) -> anyhow::Result<()> {
        self.load(live_check, stopped, injection, traces).await?;
        self.events.emit(Event::Phase(Phase::CloseClients));
        self.cluster.close_clients().await?;

        self.events.emit(Event::Phase(Phase::Heal));
        let (faults, healed) = injection.take().expect("the load began it").finish().await;
        traces.faults = faults;
        healed?;
        let mut interrupt = self.interrupt.clone();
        tokio::select! {
            biased;
            _ = interrupt.wait_for(|stop| *stop) => traces.interrupted = true,
            observed = self.after_the_heal(traces) => observed?,
        }
        Ok(())
    }

    async fn after_the_heal(&self, traces: &mut Traces) -> anyhow::Result<()> {
        self.events.emit(Event::Phase(Phase::Quiesce));
        let settling = self.settle().await;
        self.events.emit(Event::Settling(settling.clone()));

        self.events.emit(Event::Phase(Phase::FinalReads));
        self.final_reads(&settling).await?;
        self.cluster.close_clients().await?;
        let write = match settling {
            Settling::Never { .. } => FinalWrite::Skipped("the cluster did not settle".to_string()),
            _ if self.target.description().final_write == Some(false) => {
                FinalWrite::Skipped("the description says `final-write: false`".to_string())
            }
            Settling::After(_) | Settling::NoPositions => self.final_write().await,
        };
        let is_serving = matches!(write, FinalWrite::Accepted { .. });
        self.events.emit(Event::FinalWrite(write));
        // With local reads, the final reads have already asked every node. A control may stop serving.
        let is_unasked = traces.incomparable && self.target.nodes() > 1;
        if is_serving && is_unasked && self.plan.purpose == Purpose::Test {
            traces.silent = Some(self.silent_nodes().await);
        }
        Ok(())
    }

    /// Waits for one leader whom all follow. A process that ends meanwhile ends the wait at once:
    /// nothing will start it again.
    async fn ready(&self) -> anyhow::Result<()> {
        let bound = self.target.description().start_timeout_or(READY_BOUND);
        let held = tokio::select! {
            held = self.hold(bound, ClusterStatus::is_ready) => held,
            ended = self.cluster.unasked_end() => anyhow::bail!(ended),
        };
        if held.is_none() {
            let silent = self.cluster.status().borrow().silent_nodes();
            let names: Vec<String> = silent.iter().map(NodeId::to_string).collect();
            let (what, cause) = match silent.first() {
                Some(node) => (
                    format!("{} did not answer", names.join(", ")),
                    self.cluster.why_not_ready(*node).await,
                ),
                None => (
                    "the nodes do not all follow one leader".to_string(),
                    "= help: see the logs in nodes/ of the run".to_string(),
                ),
            };
            let misread = self.target.diagnose_status(&self.cluster.topology(), true, bound).await;
            let misread = misread.map_or_else(String::new, |misread| format!("; {misread}"));
            anyhow::bail!("{what} within {} s of the start{misread}\n  {cause}", bound.as_secs());
        }
        self.events.emit(Event::Phase(Phase::Ready));
        Ok(())
    }

    async fn load(
        &self,
        live_check: &LiveCheck,
        stopped: &mut Option<StopRecord>,
        injection: &mut Option<Injection>,
        traces: &mut Traces,
    ) -> anyhow::Result<()> {
        let mut callers = Vec::new();
        for slot in 0..self.plan.clients {
            callers.push(self.caller(NodeId(slot % self.target.nodes() + 1)).await?);
        }
        let load = Load {
            callers,
            generator: self.generator.clone(),
            patience: self.plan.timeout.duration(),
            rate: self.plan.rate.per_second(),
            arrivals: self.plan.seed.stream("arrivals"),
            clock: self.clock,
        };
        if unproxied::needs_proxies(self.plan) {
            self.cluster.watch_traffic()?;
        }
        self.events.emit(Event::Phase(Phase::Load));
        let began = self.clock.now();
        let processors = ProcessorTime::now();
        traces.load = Some((began, began));
        *injection = Some(self.inject());
        let (over, is_over) = watch::channel(false);
        let mut work = pin!(load.drive(self.plan.duration.duration(), is_over));
        let mut drill = pin!(self.drill());
        let mut copied = None;
        let shed = loop {
            tokio::select! {
                shed = &mut work => break Ok(shed),
                reason = self.reason_to_stop(live_check) => break Err(reason),
                copy = &mut drill, if copied.is_none() => copied = Some(copy),
            }
        };
        let copied = match copied {
            Some(copied) => copied,
            None if shed.is_ok() => drill.await,
            None => Ok(None),
        };
        // After a failed backup the run goes on, because it may still prove a violation.
        traces.copied = copied.map_err(|error| format!("{error:#}")).transpose();
        traces.shed = match shed {
            Ok(shed) => shed,
            Err(reason) => {
                // Nobody gives out turns meanwhile, and no node moves once it is frozen.
                if let Some(kind) = reason {
                    *stopped = Some(self.freeze(kind).await?);
                }
                over.send_replace(true);
                work.await
            }
        };
        traces.load = Some((began, self.clock.now()));
        let taken = |earlier| Some(ProcessorTime::now()?.taken_since(earlier));
        traces.taken = processors.and_then(taken);
        Ok(())
    }

    /// Waits until the run must end before its time: `None` when that comes from outside.
    async fn reason_to_stop(&self, live_check: &LiveCheck) -> Option<AnomalyKind> {
        let mut interrupt = self.interrupt.clone();
        tokio::select! {
            kind = live_check.proven() => Some(kind),
            _ = interrupt.wait_for(|stop| *stop) => None,
        }
    }

    async fn freeze(&self, kind: AnomalyKind) -> anyhow::Result<StopRecord> {
        let at = self.clock.now();
        let Frozen { nodes: frozen, not: not_frozen, cluster } = self.cluster.freeze().await?;
        Ok(StopRecord { at, kind, frozen, cluster, not_frozen })
    }

    /// Sets the planned faults going.
    fn inject(&self) -> Injection {
        let recorder = self.callers.recorder.clone();
        let injector = Injector {
            testbed: self.cluster.clone(),
            status: self.cluster.status(),
            acknowledged: Box::new(move |node| recorder.acknowledged(node)),
            events: self.events.clone(),
            clock: self.clock,
        };
        injector.start(&self.plan.fault_plan())
    }

    /// A client of one node, with ways to the others if it may be redirected.
    async fn caller(&self, node: NodeId) -> anyhow::Result<Caller> {
        let mut others = Vec::new();
        if self.target.description().redirect.is_some() {
            for other in NodeId::first(self.target.nodes()).filter(|other| *other != node) {
                others.push(self.cluster.lane(other).await?);
            }
        }
        Ok(self.callers.caller(self.cluster.lane(node).await?, others))
    }

    /// Waits until the status has been as wanted for a while, within a bound. Returns since when.
    async fn hold(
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
            if since.is_some_and(|since| u128::from(now.0 - since.0) >= SETTLED_FOR.as_micros()) {
                return since;
            }
            tokio::select! {
                () = tokio::time::sleep_until(deadline) => return None,
                changed = status.changed() => changed.ok()?,
            }
        }
    }
}
