//! Collects the facts that the judge needs from a run's events, so that each check doesn't have to
//! scan the event log.
//!
//! For example, if an event says that n2 crashed at 4 s, we add a crash to the list and mark n2 as
//! down. If a later event starts n2 again, it is no longer down, but the crash stays on the list.

use std::collections::{BTreeMap, BTreeSet};

use splitbrain_history::operation::NodeId;
use splitbrain_history::{History, Micros};
use splitbrain_record::{
    Activity, Assertion, Backup, Cause, CommandKind, Convergence, Event, EventRecord, Execution,
    ExitCause, FaultClass, FaultRecord, LiveCheckRecord, Outcome, Phase, ProcessChange,
    RegionsRecord, RunSetup, Settling, UserCheckRecord, WorkerExit, units,
};

use crate::checks::network::Network;
use crate::measure::doubt::Doubt;
use crate::measure::groups::Groups;
use crate::measure::members::members_at;
use crate::measure::starvation::Starvation;
use crate::measure::{END, Window, convergence};

/// A crash in a node or one of its worker processes.
pub(crate) struct Crash {
    pub node: NodeId,
    /// When it crashed, or `None` if only the node's log shows the crash.
    pub at: Option<Micros>,
    /// How many times the node had been started, or `None` if only its log shows the crash.
    pub start: Option<usize>,
    /// A description, such as "n1 exit code 2".
    pub what: String,
}

/// The recorded facts about one run. Optional fields are `None` if the run didn't get that far.
pub(crate) struct Facts<'a> {
    pub setup: &'a RunSetup,
    pub events: &'a [EventRecord],
    pub history: &'a History,
    pub load: Option<Window>,
    pub shed: u64,
    /// Every planned fault.
    pub faults: Vec<FaultRecord>,
    /// The crashes seen as process exits, followed by the crashes seen in logs.
    pub crashes: Vec<Crash>,
    /// The nodes that crashed and were not restarted.
    pub down: BTreeSet<NodeId>,
    /// The first exit during or after the load that we can't classify as a crash or not.
    pub doubtful_exit: Option<String>,
    /// The first node that did not stop in time.
    pub overdue_stop: Option<NodeId>,
    pub groups: Groups,
    pub convergence: Option<Convergence>,
    pub settling: Option<&'a Settling>,
    /// When and why the audit gave up on the restarted cluster.
    pub restart_failure: Option<(Micros, &'a str)>,
    /// Whether the audit was interrupted by its deadline.
    pub is_audit_overdue: bool,
    pub user_checks: Vec<UserCheckRecord>,
    pub commands: &'a [(String, CommandKind)],
    pub executions: Vec<&'a Execution>,
    /// The commands' activity samples, each with the time its period ended.
    pub activity: Vec<(Micros, Activity)>,
    /// Each assertion report, with the time we read it.
    pub assertions: Vec<(Micros, &'a Assertion)>,
    pub malformed_assertion: Option<&'a str>,
    pub backup: Option<&'a Backup>,
    pub regions: Option<&'a RegionsRecord>,
    pub network: Network<'a>,
    pub live_check: LiveCheckRecord,
    /// The first problem with the machine or the target that disrupted the run.
    pub error: Option<String>,
    /// The panic message, if the harness panicked.
    pub panic: Option<&'a str>,
    pub is_interrupted: bool,
    is_restarted: bool,
    /// How many times each node was started.
    starts: BTreeMap<NodeId, usize>,
    /// Whether the events cover the whole run. False if the harness was killed.
    pub is_complete: bool,
}

impl<'a> Facts<'a> {
    /// Collects the facts from a run's events. Returns `None` if the first event is not the setup.
    pub(crate) fn collect(events: &'a [EventRecord], history: &'a History) -> Option<Facts<'a>> {
        let Event::Setup(setup) = &events.first()?.event else { return None };
        let end = events.last()?.us;

        let mut run = Facts::new(setup, events, history);
        for record in events {
            run.note_event(record, end);
        }
        run.is_complete &= run.faults.len() >= setup.faults;

        // If a node exits before the load, it failed to start, and nothing was tested.
        if run.error.is_some() && run.load.is_none() {
            run.crashes.clear();
        }
        Some(run)
    }

    /// Returns the initial facts, before any events.
    fn new(setup: &'a RunSetup, events: &'a [EventRecord], history: &'a History) -> Facts<'a> {
        Facts {
            setup,
            events,
            history,
            load: None,
            shed: 0,
            faults: Vec::new(),
            crashes: Vec::new(),
            down: BTreeSet::new(),
            doubtful_exit: None,
            overdue_stop: None,
            groups: Groups::from_events(events),
            convergence: convergence::measure(events),
            settling: None,
            restart_failure: None,
            is_audit_overdue: false,
            user_checks: Vec::new(),
            commands: &[],
            executions: Vec::new(),
            activity: Vec::new(),
            assertions: Vec::new(),
            malformed_assertion: None,
            backup: None,
            regions: None,
            network: Network::collect(setup, events),
            live_check: LiveCheckRecord::default(),
            error: None,
            panic: None,
            is_interrupted: false,
            is_restarted: false,
            starts: BTreeMap::new(),
            is_complete: false,
        }
    }

    /// Updates the facts with one event. `end` is the last event's time; we assume the load lasted
    /// until then if its end wasn't recorded.
    fn note_event(&mut self, record: &'a EventRecord, end: Micros) {
        match &record.event {
            Event::Phase(Phase::Load) => self.load = Some(Window { from: record.us, to: end }),
            Event::Phase(Phase::Restart) => self.is_restarted = true,
            Event::Phase(Phase::Stopped) => self.is_complete = true,
            Event::LoadEnded { shed } => {
                self.load = self.load.map(|load| Window { to: record.us, ..load });
                self.shed = *shed;
            }
            Event::FaultEnded(fault) => self.note_fault(fault),

            Event::Process { node, change: ProcessChange::Exited { status, cause }, .. } => {
                self.note_exit(*node, record.us, status, *cause);
            }
            Event::Process { node, change: ProcessChange::Started, .. } => {
                self.down.remove(node);
                *self.starts.entry(*node).or_default() += 1;
            }
            Event::WorkerExited { node, exit, .. } => self.note_worker(*node, record.us, exit),
            Event::StopOverdue { node } => _ = self.overdue_stop.get_or_insert(*node),
            Event::CrashLogged { node, line } => {
                self.note_crash(*node, None, format!("{node} logged: {line}"));
            }

            Event::Settling(settling) => self.settling = Some(settling),
            Event::RestartFailed(why) => self.restart_failure = Some((record.us, why)),
            Event::AuditTimedOut => {
                self.is_audit_overdue = true;
                self.is_interrupted = true;
            }
            Event::Check(check) => self.user_checks.push(check.clone()),
            Event::Backup(backup) => self.backup = Some(backup),

            Event::Commands(commands) => self.commands = commands,
            Event::Executed(execution) => self.executions.push(execution),
            Event::Activity(activity) => self.activity.push((record.us, *activity)),
            Event::Assertion(report) => self.assertions.push((record.us, report)),
            Event::MalformedAssertion(why) => self.malformed_assertion = Some(why),

            Event::Regions(regions) => self.regions = Some(regions),
            Event::ViolationFound(violation) => self.live_check.violation = Some(violation.clone()),
            Event::LiveCheckFailed(why) => self.live_check.failure = Some(why.clone()),
            Event::StoppedEarly(stop) => self.live_check.stopped = Some(stop.clone()),

            Event::Aborted(error) => _ = self.error.get_or_insert(error.clone()),
            Event::Panicked(message) => self.panic = Some(message),
            Event::Interrupted => self.is_interrupted = true,
            _ => {}
        }
    }

    /// Adds a fault, with the names of the sidecars among its victims.
    fn note_fault(&mut self, fault: &FaultRecord) {
        let mut sidecars = self.setup.target.sidecars.clone();
        sidecars.retain(|process, _| fault.victims.contains(process));
        self.faults.push(FaultRecord { sidecars, ..fault.clone() });
    }

    /// Records a node's exit, unless the harness or a fault caused it.
    fn note_exit(&mut self, node: NodeId, at: Micros, status: &'a str, cause: ExitCause) {
        match cause {
            ExitCause::Crash => {
                let when =
                    if self.is_restarted { " after the final restart of all nodes" } else { "" };
                self.note_crash(node, Some(at), format!("{node} {status}{when}"));
                self.down.insert(node);
            }
            ExitCause::Environment => {
                self.error.get_or_insert(format!(
                    "{node} was killed by {status}, which Splitbrain did not send"
                ));
            }
            ExitCause::Requested | ExitCause::Fault => {}
        }
    }

    /// Records a crash, unless a machine problem already disrupted the run and may have caused it.
    fn note_crash(&mut self, node: NodeId, at: Option<Micros>, what: String) {
        if self.error.is_none() {
            let start = at.and(self.starts.get(&node).copied());
            self.crashes.push(Crash { node, at, start, what });
        }
    }

    fn note_worker(&mut self, node: NodeId, at: Micros, exit: &WorkerExit) {
        let status = match exit {
            WorkerExit::Crashed(status) => {
                return self.note_crash(node, Some(at), format!("a worker of {node} {status}"));
            }
            // A startup script may keep restarting its server until the other nodes are up.
            _ if self.load.is_none() => return,
            WorkerExit::Failed(status) => status,
            WorkerExit::Unknown => "an unknown status",
        };
        self.doubtful_exit.get_or_insert(format!(
            "the server of {node} exited with {status} behind its supervisor; start it directly \
             to learn whether that is a crash"
        ));
    }

    /// Returns whether the workload records operations. The user's commands do not.
    pub(crate) fn has_history(&self) -> bool {
        !self.setup.workload.is_commands()
    }

    /// Returns whether the run began from a crash image that predates every write. Its replicas have
    /// no keys to compare.
    pub(crate) fn crashed_before_first_write(&self) -> bool {
        let load = self.load();
        let mut sent = self.history.operations.iter().filter(|sent| sent.invoked.at <= load.to);
        self.setup.image.is_some()
            && sent.all(|sent| sent.op.written_keys(&sent.outcome).is_empty())
    }

    /// Returns the fault classes that were injected.
    pub(crate) fn fault_classes(&self) -> BTreeSet<FaultClass> {
        let injected = self.faults.iter().filter(|fault| fault.requested.is_some());
        let mut classes: BTreeSet<_> = injected.flat_map(|fault| &fault.classes).copied().collect();

        // A disk error counts as a restart if it makes the store exit. The audit's restart only
        // counts if it failed, since nearly every run has one.
        let has_exited_on_fault = self.events.iter().any(|record| match &record.event {
            Event::Process { change: ProcessChange::Exited { cause, .. }, .. } => {
                *cause == ExitCause::Fault
            }
            _ => false,
        });
        if has_exited_on_fault || self.restart_failure.is_some() {
            classes.insert(FaultClass::Restart);
        }
        classes
    }

    /// Returns the nodes that are down after a tolerated crash.
    pub(crate) fn tolerably_down(&self) -> BTreeSet<NodeId> {
        &self.down & &crate::tolerated::expectation(self, &[]).may_crash
    }

    /// Returns the *retired* nodes: nodes that are down after a tolerated crash, where we can judge
    /// the rest of the cluster without them. This requires a live majority and a single leader,
    /// since otherwise a retired node might have held a write's only copy.
    pub(crate) fn retired(&self) -> BTreeSet<NodeId> {
        let down = self.tolerably_down();
        let has_majority =
            2 * down.len() < members_at(self.setup.target.nodes, self.events, END).len();
        if has_majority && self.setup.leaders.is_one() { down } else { BTreeSet::new() }
    }

    /// Returns the load period, which is empty if the load never started.
    pub(crate) fn load(&self) -> Window {
        self.load.unwrap_or_default()
    }

    /// Returns the periods, from the load's start on, when the harness or a node was starved of
    /// CPU.
    pub(crate) fn starvation(&self) -> Starvation {
        Starvation::from_events(self.events, self.load().from)
    }

    /// Returns the periods that we can't blame on the store.
    pub(crate) fn doubt(&self) -> Doubt {
        Doubt::new(self.events, &self.faults)
    }

    /// Returns the load period, excluding any time it ran past its `duration`.
    pub(crate) fn planned_load(&self) -> Window {
        let over = self.events.iter().find(|record| record.event == Event::Phase(Phase::Heal));
        self.load().within(Window { from: Micros(0), to: over.map_or(END, |record| record.us) })
    }

    /// Returns whether the run ended early. A partial run isn't representative of a full run.
    pub(crate) fn is_cut_short(&self) -> bool {
        self.is_interrupted
            || !self.is_complete
            || self.panic.is_some()
            || self.live_check.stopped.is_some()
    }

    /// Returns the outcome for a check whose phase the run never reached.
    pub(crate) fn not_reached() -> Outcome {
        Outcome::Unknown(Cause::Interrupted, "the run ended early".to_string())
    }

    /// Describes a problem on our side that may have kept the store from working.
    pub(crate) fn setup_problem(&self) -> Option<String> {
        self.error.clone().or_else(|| self.network.lost_traffic())
    }

    /// Returns an unknown outcome. If a setup problem may have kept the store from working, we
    /// report that instead of `cause`.
    pub(crate) fn unknown(&self, cause: Cause, why: &str) -> Outcome {
        match self.setup_problem() {
            Some(problem) => Outcome::Unknown(Cause::Setup, problem),
            None => Outcome::Unknown(cause, why.to_string()),
        }
    }

    /// Returns the time from the last heal until the end of the run.
    pub(crate) fn after_faults(&self) -> Window {
        let heals = self.faults.iter().filter_map(|fault| fault.healed.or(fault.failed));
        let from = heals.fold(self.load().from, Micros::max);
        Window { from, to: self.events.last().map_or(from, |record| record.us) }
    }

    /// Like [`Facts::too_late`], for a limit that was already extended by the starved time. That is
    /// enough for one node. In a cluster, overload also makes the nodes' own timers expire, so that
    /// they may hold one election after another.
    pub(crate) fn too_late_despite_extension(&self, what: &str, wait: Window) -> Outcome {
        if self.setup.target.nodes > 1 { self.too_late(what, wait) } else { self.too_slow(what) }
    }

    /// Returns the outcome for a time limit that the store missed during `wait`.
    pub(crate) fn too_late(&self, what: &str, wait: Window) -> Outcome {
        let starvation = Starvation::from_events(self.events, Micros(0));
        let Some(starved) = starvation.explains(wait) else { return self.too_slow(what) };

        let starved = units::duration(starved);
        self.unknown(Cause::Overload, &format!("{what}, but {} for {starved}", starvation.cause()))
    }

    /// Returns the outcome for a missed limit. This only counts against the store if its setup
    /// worked.
    pub(crate) fn too_slow(&self, what: &str) -> Outcome {
        if let Some(problem) = self.setup_problem() {
            return Outcome::Unknown(Cause::Setup, problem);
        }

        let down = self.tolerably_down();
        let must_work = self.setup.guarantees_progress && down == self.retired();
        if !down.is_empty() && !must_work {
            let nodes = down.iter().map(NodeId::to_string).collect::<Vec<_>>().join(", ");
            let why = format!("{what}, but the store does not guarantee to work without {nodes}");
            return Outcome::Unknown(Cause::NoResponse, why);
        }
        Outcome::broken(what)
    }
}
