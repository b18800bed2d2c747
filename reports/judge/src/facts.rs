//! Collects the facts that the judge needs from a run's events, so that each check doesn't have to
//! scan the event log.
//!
//! For example, if an event says that n2 crashed at 4 s, we add a crash to the list and mark n2 as
//! down. If a later event starts n2 again, it is no longer down, but the crash stays on the list.

use std::collections::{BTreeMap, BTreeSet};

use consistency_checker::listings::has_cut_lists;
use splitbrain_history::operation::NodeId;
use splitbrain_history::{Header, History, Kind, Micros, Operations};
use splitbrain_record::starvation::Starvation;
use splitbrain_record::{
    Activity, Assertion, Backup, Cause, Check, CommandKind, Convergence, Event, EventRecord,
    Excuse, Execution, ExitCause, FaultClass, FaultRecord, Finding, LiveCheckRecord, Outcome,
    Phase, ProcessChange, Proof, RegionsRecord, RunRecord, RunSetup, Settling, UserCheckRecord,
    Window, WorkerExit,
};

use crate::checks::network::Network;
use crate::excuses;
use crate::findings::context::Context;
use crate::findings::crashes::{self, Crash, Sign};
use crate::measure::doubt::Doubt;
use crate::measure::groups::Groups;
use crate::measure::{END, convergence};

/// The recorded facts about one run. Optional fields are `None` if the run didn't get that far.
pub(crate) struct Facts<'a> {
    pub setup: &'a RunSetup,
    pub events: &'a [EventRecord],
    pub history: &'a History,
    pub load: Option<Window>,
    pub shed: u64,
    /// Every planned fault.
    pub faults: Vec<FaultRecord>,
    /// The exits that were crashes, and the log lines that may be.
    pub crashes: Vec<Crash>,
    /// A finding for each distinct crash.
    pub crashes_found: Vec<Finding>,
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
        run.crashes_found = crashes::describe(&run.crashes, &run.context());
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
            crashes_found: Vec::new(),
            down: BTreeSet::new(),
            doubtful_exit: None,
            overdue_stop: None,
            groups: Groups::from_events(events),
            // Equal replicas may return different pages, and different replicas the same page.
            convergence: convergence::measure(events).filter(|_| !has_cut_lists(history)),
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
            Event::CrashLogged { node, start, line, frames, is_listed } => {
                let sign =
                    Sign::Log { line: line.clone(), frames: frames.clone(), is_listed: *is_listed };
                self.note_crash(Crash { node: *node, start: *start, at: record.us, sign });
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
                self.note_fatal_exit(node, at, format!("{node} {status}"));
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
    fn note_crash(&mut self, crash: Crash) {
        if self.error.is_none() {
            self.crashes.push(crash);
        }
    }

    fn note_fatal_exit(&mut self, node: NodeId, at: Micros, how: String) {
        let start = self.starts.get(&node).copied();
        let sign = Sign::Exit { how, is_after_restart: self.is_restarted };
        self.note_crash(Crash { node, start, at, sign });
    }

    fn note_worker(&mut self, node: NodeId, at: Micros, exit: &WorkerExit) {
        let status = match exit {
            WorkerExit::Crashed(status) => {
                return self.note_fatal_exit(node, at, format!("a worker of {node} {status}"));
            }
            // A startup script may keep restarting its server until the other nodes are up.
            _ if self.load.is_none() => return,
            WorkerExit::Failed(status) => status,
            WorkerExit::Unknown => "an unknown status",
            // Reports list these as not tested.
            WorkerExit::Hidden => return,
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

    pub(crate) fn context(&self) -> Context<'_> {
        Context { setup: self.setup, events: self.events, faults: &self.faults, down: &self.down }
    }

    /// Returns a record that has only these findings and checks, each with its excuse.
    pub(crate) fn excused(&self, findings: Vec<Finding>, checks: Vec<Check>) -> RunRecord {
        excuses::apply_alone(RunRecord { findings, checks, ..RunRecord::new(self.setup) })
    }

    /// Returns the nodes that are down after a tolerated crash. A canary's crash doesn't count, because
    /// the canary is meant to show it.
    pub(crate) fn tolerably_down(&self) -> BTreeSet<NodeId> {
        if self.down.is_empty() {
            return BTreeSet::new();
        }

        let mut crashes = self.excused(self.crashes_found.clone(), Vec::new()).findings;
        let is_tolerated = |crash: &Finding| {
            crash.excuse.is_some_and(|excuse| excuse.allows_pass() && excuse != Excuse::Canary)
        };
        let mut nodes: BTreeSet<NodeId> =
            crashes.iter().flat_map(|crash| crash.nodes.clone()).collect();
        crashes.retain(|crash| !is_tolerated(crash));
        nodes.retain(|node| {
            self.down.contains(node) && crashes.iter().all(|crash| !crash.nodes.contains(node))
        });
        nodes
    }

    /// Returns the *retired* nodes: nodes that are down after a tolerated crash, where we can judge
    /// the rest of the cluster without them.
    pub(crate) fn retired(&self) -> BTreeSet<NodeId> {
        let down = self.tolerably_down();
        if self.context().can_do_without(&down) { down } else { BTreeSet::new() }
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

    /// Returns the outcome for a missed limit. This only counts against the store if its setup
    /// worked.
    pub(crate) fn too_slow(&self, proof: Proof) -> Outcome {
        if let Some(problem) = self.setup_problem() {
            return Outcome::Unknown(Cause::Setup, problem);
        }

        let down = self.tolerably_down();
        let must_work = self.setup.guarantees_progress && down == self.retired();
        if !down.is_empty() && !must_work {
            let nodes = down.iter().map(NodeId::to_string).collect::<Vec<_>>().join(", ");
            let what = proof.summary;
            let why = format!("{what}, but the store does not guarantee to work without {nodes}");
            return Outcome::Unknown(Cause::NoResponse, why);
        }
        Outcome::Broken(proof)
    }
}

/// Answers a question that does not depend on the history.
pub(crate) fn with_facts<T: Default>(
    events: &[EventRecord],
    question: impl Fn(&Facts<'_>) -> T,
) -> T {
    let header = Header::new(Kind::Register, 0);
    let history = History { header, operations: Operations::in_order(Vec::new()), complete: false };
    Facts::collect(events, &history).map(|run| question(&run)).unwrap_or_default()
}
