//! Collects what the events of a run say about each subject that the judge needs.

use splitbrain_workloads::history::{History, Micros};
use splitbrain_workloads::operation::NodeId;

use super::bypass::UnproxiedTraffic;
use crate::measure::Window;
use crate::measure::starvation::Starvation;
use crate::record::{
    Backup, CheckRecord, Event, EventRecord, ExitCause, FaultRecord, LiveCheckRecord,
    NetworkFinding, NetworkPath, Phase, ProcessChange, RegionsRecord, RunSetup, Serving, Settling,
    StopRecord, WorkerExit,
};

/// The recorded facts of one run. An optional one is `None` if the run did not get that far.
pub(super) struct Facts<'a> {
    pub setup: &'a RunSetup,
    pub events: &'a [EventRecord],
    pub history: &'a History,
    pub load: Option<Window>,
    pub shed: u64,
    pub background_cpu: Option<f64>,
    /// Every planned fault. One whose links were bypassed counts as having had no effect.
    pub faults: Vec<FaultRecord>,
    /// Descriptions of the crashes: first the exits, then the log lines.
    pub crashes: Vec<String>,
    /// The first exit since the start of the load that may or may not be a crash.
    pub doubtful_exit: Option<String>,
    /// The first node that did not stop in time.
    pub overdue_stop: Option<NodeId>,
    /// The first node that another program killed, with its exit status.
    pub external_kill: Option<(NodeId, &'a str)>,
    pub settling: Option<&'a Settling>,
    pub serving: Option<&'a Serving>,
    pub checks: Vec<CheckRecord>,
    pub backup: Option<&'a Backup>,
    pub regions: Option<&'a RegionsRecord>,
    pub unproxied: UnproxiedTraffic<'a>,
    pub network: Vec<NetworkFinding>,
    pub live_check: LiveCheckRecord,
    /// The error that aborted the run.
    pub error: Option<&'a str>,
    /// The message of a panic in the harness.
    pub panic: Option<&'a str>,
    pub is_interrupted: bool,
    /// Whether the events reach the end of the run. They do not if the harness was killed.
    pub is_complete: bool,
}

impl<'a> Facts<'a> {
    /// Returns `None` if the first event is not the setup.
    pub(super) fn collect(events: &'a [EventRecord], history: &'a History) -> Option<Facts<'a>> {
        let Event::Setup(setup) = &events.first()?.event else { return None };
        let end = events.last()?.us;

        let mut run = Facts::new(setup, events, history);
        for record in events {
            run.note_event(record, end);
        }
        run.is_complete &= run.faults.len() >= setup.faults;

        let members = NodeId::first(setup.target.nodes + setup.spares).collect();
        run.unproxied.apply(&members, run.regions.is_some(), &mut run.faults);
        Some(run)
    }

    /// Returns the facts before any event is noted.
    fn new(setup: &'a RunSetup, events: &'a [EventRecord], history: &'a History) -> Facts<'a> {
        Facts {
            setup,
            events,
            history,
            load: None,
            shed: 0,
            background_cpu: None,
            faults: Vec::new(),
            crashes: Vec::new(),
            doubtful_exit: None,
            overdue_stop: None,
            external_kill: None,
            settling: None,
            serving: None,
            checks: Vec::new(),
            backup: None,
            regions: None,
            unproxied: UnproxiedTraffic::default(),
            network: Vec::new(),
            live_check: LiveCheckRecord::default(),
            error: None,
            panic: None,
            is_interrupted: false,
            is_complete: false,
        }
    }

    /// Adds what one event says. `end` is the time of the last event, until which the load lasts if its
    /// own end was not recorded.
    fn note_event(&mut self, record: &'a EventRecord, end: Micros) {
        match &record.event {
            Event::Phase(Phase::Load) => self.load = Some(Window { from: record.us, to: end }),
            Event::Phase(Phase::Stopped) => self.is_complete = true,
            Event::LoadEnded { shed, background_cpu } => {
                self.load = self.load.map(|load| Window { to: record.us, ..load });
                self.shed = *shed;
                self.background_cpu = *background_cpu;
            }
            Event::FaultEnded(fault) => self.note_fault(fault),

            Event::Process { node, change: ProcessChange::Exited { status, cause }, .. } => {
                self.note_exit(*node, status, *cause);
            }
            Event::WorkerExited { node, exit, .. } => self.note_worker(*node, exit),
            Event::StopOverdue { node } => _ = self.overdue_stop.get_or_insert(*node),
            Event::CrashLogged { node, line } => {
                self.crashes.push(format!("{node} logged: {line}"));
            }

            Event::Settling(settling) => self.settling = Some(settling),
            Event::Serving(serving) => self.serving = Some(serving),
            Event::Check(check) => self.checks.push(check.clone()),
            Event::Backup(backup) => self.backup = Some(backup),

            Event::Regions(regions) => self.regions = Some(regions),
            Event::Bypass(bypass) => self.unproxied.bypasses.push(bypass),
            // This finding blames the harness's network for writes that reach no second node: a store may
            // admit only peers at 127.0.0.1, and on the packet switch each node has its own address.
            // Without the switch, that is no excuse, so the finding is dropped.
            Event::Network(NetworkFinding::NoReplication)
                if self.setup.target.network != Some(NetworkPath::Switch) => {}
            Event::Network(finding) => self.network.push(*finding),

            Event::ViolationFound(violation) => self.live_check.violation = Some(violation.clone()),
            Event::LiveCheckFailed(why) => self.live_check.failure = Some(why.clone()),
            Event::StoppedEarly(stop) => self.live_check.stopped = Some(stop.clone()),

            Event::Aborted(error) => _ = self.error.get_or_insert(error),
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

    /// Notes the exit of a node, unless the harness or a fault caused it.
    fn note_exit(&mut self, node: NodeId, status: &'a str, cause: ExitCause) {
        match cause {
            ExitCause::Crash => self.crashes.push(format!("{node} {status}")),
            ExitCause::Environment => _ = self.external_kill.get_or_insert((node, status)),
            ExitCause::Requested | ExitCause::Fault => {}
        }
    }

    fn note_worker(&mut self, node: NodeId, exit: &WorkerExit) {
        let status = match exit {
            WorkerExit::Crashed(status) => {
                return self.crashes.push(format!("a worker of {node} {status}"));
            }
            // A script may retry its server until the other nodes are up.
            _ if self.load.is_none() => return,
            WorkerExit::Failed(status) => status,
            WorkerExit::Unknown => "an unknown status",
        };
        self.doubtful_exit.get_or_insert(format!(
            "the server of {node} ended with {status} behind its supervisor; start it directly to \
             learn whether that is a crash"
        ));
    }

    /// Returns the period of the load, which is empty if the load never began.
    pub(super) fn load(&self) -> Window {
        self.load.unwrap_or_default()
    }

    /// Returns the periods since the start of the load in which the harness or a node got no CPU.
    pub(super) fn starvation(&self) -> Starvation {
        Starvation::from_events(self.events, self.load().from)
    }

    /// Returns the starved time, if it explains why the wait from the heal to the last event of a kind
    /// timed out.
    pub(super) fn starved_until(&self, is_end: fn(&Event) -> bool) -> Option<Micros> {
        let healed =
            self.events.iter().find(|record| record.event == Event::Phase(Phase::Quiesce))?;
        let end = self.events.iter().rfind(|record| is_end(&record.event))?;
        self.starvation().explains(Window { from: healed.us, to: end.us })
    }

    /// Returns the early stop, if the live check caused one.
    pub(super) fn stopped(&self) -> Option<&StopRecord> {
        self.live_check.stopped.as_ref()
    }
}
