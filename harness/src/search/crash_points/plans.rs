//! The plans of a sweep: a recording for each phase, and a trial for each point and kind of crash.

use serde_json::{Value as Json, json};
use splitbrain_runner::faults::AnyFault;
use splitbrain_runner::faults::trigger::EventKind;
use splitbrain_runner::suite::plan::PlannedRun;
use splitbrain_runner::suite::stop::Stop;
use splitbrain_runner::suite::{self, limits};
use splitbrain_testbed::FileCall;
use splitbrain_testbed::config::from_json;
use splitbrain_testbed::config::units::{Rate, Time};
use splitbrain_testbed::config::usage::usage;
use splitbrain_workloads::WorkloadSpec;

use super::phases::{DOWN, Phase, Traits};
use super::sites::Point;
use crate::search::subject::{Subject, Variant};
use crate::search::{exception, from_yaml};

/// The load: enough for two snapshots a second.
const CLIENTS: u16 = 9;
const RATE: Rate = Rate::PerSecond(100);

/// The length of the recording of the steady load.
const STEADY: Time = Time::from_secs(3);

/// The longest recording of a phase that ends with its fault.
const RECORDING_MAX: Time = Time::from_secs(30);

/// The time that a trial has for its point, beyond three times as long as the recording needed.
const MARGIN: Time = Time::from_secs(5);

/// How long a call is held while the other threads of its node can acknowledge writes.
const HOLD: Time = Time::from_millis(200);

/// A kind of crash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Crash {
    Kill,
    Power,
    Torn,
    Hold,
    Outage,
}

impl Crash {
    pub(super) const ALL: [Crash; 5] =
        [Crash::Kill, Crash::Power, Crash::Torn, Crash::Hold, Crash::Outage];

    /// Returns the name and the explanation in reports.
    pub(super) fn legend(self) -> (&'static str, &'static str) {
        match self {
            Crash::Kill => ("kill", "the node is killed"),
            Crash::Power => ("power", "it also loses unsynced data"),
            Crash::Torn => ("torn", "it loses random unsynced sectors"),
            Crash::Hold => {
                ("hold", "the call blocks while the node keeps running, then the node is killed")
            }
            Crash::Outage => ("outage", "the call blocks, then all nodes lose power"),
        }
    }

    pub(super) fn name(self) -> &'static str {
        self.legend().0
    }

    pub(super) fn needs_file_layer(self) -> bool {
        !matches!(self, Crash::Kill | Crash::Hold)
    }

    /// Returns whether the crash can show something at this point that the others cannot.
    pub(super) fn fits(self, phase: Phase, point: &Point) -> bool {
        let is_sync = point.events.last().is_some_and(|last| last.event == EventKind::FileSync);
        match self {
            Crash::Kill | Crash::Power => true,
            // The unsynced data is complete just before its sync.
            Crash::Torn => is_sync,
            // Only a serving node acknowledges too early, and the previous call does not matter for that.
            Crash::Hold | Crash::Outage => phase == Phase::Load && point.events.len() == 1,
        }
    }

    /// Checks that the promise of the store holds under this crash.
    pub(super) fn check_promised(self, variant: &Variant) -> Result<(), String> {
        let (kind, parameters) = self.fault();
        let fault = AnyFault::read(kind, parameters).and_then(Result::ok).expect("this is a fault");
        exception::check(&variant.exceptions, &[&fault], variant.base.target.nodes)
    }

    /// Returns the kind of fault and its parameters, as in a suite.
    fn fault(self) -> (&'static str, Json) {
        let cut = |node: &str| json!({ "node": node, "down": Time::ZERO });
        match self {
            Crash::Kill | Crash::Hold => ("kill", json!({ "node": "source" })),
            Crash::Power => ("disk-loss", cut("source")),
            // `Power` has already lost the names and lengths.
            Crash::Torn => {
                let mut torn = cut("source");
                torn["only-contents"] = json!(true);
                ("disk-torn", torn)
            }
            Crash::Outage => ("disk-loss", cut("all")),
        }
    }
}

/// Builds the plans for one target.
pub(super) struct Planner<'a> {
    base: PlannedRun,
    subject: &'a Subject,
    pub traits: Traits,
}

impl<'a> Planner<'a> {
    /// Takes the first promise of the store, with frequent snapshots.
    pub(super) fn new(subject: &'a Subject) -> Self {
        let variant = &subject.variants[0];
        let base = PlannedRun { target: subject.with_snapshots(variant), ..variant.base.clone() };
        let traits = Traits::new(&variant.description, base.target.nodes);
        Planner { base, subject, traits }
    }

    /// Returns the run that records the calls of a phase.
    pub(super) fn recording(&self, phase: Phase) -> anyhow::Result<PlannedRun> {
        let causes = phase.causes(&self.traits, RECORDING_MAX);
        let has_causes = !causes.is_empty();
        let duration = if has_causes { RECORDING_MAX } else { STEADY };
        let stop = if has_causes { Stop::AfterFaults } else { Stop::AtEnd };

        let name = format!("record-{}", phase.name());
        let plan = self.plan(name, phase, duration, causes)?;
        Ok(PlannedRun { traced_calls: FileCall::ALL.into(), stop, ..plan })
    }

    /// Returns the run that crashes a node at a point.
    pub(super) fn trial(
        &self,
        name: String,
        phase: Phase,
        point: &Point,
        crash: Crash,
    ) -> anyhow::Result<PlannedRun> {
        let seconds = u32::try_from((3 * point.at.0).div_ceil(1_000_000))?;
        let duration = Time::from_secs(seconds).plus(MARGIN).min(limits::DURATION_MAX);

        let mut trigger = phase.trigger(&self.traits, point.events.clone());
        trigger.delay = matches!(crash, Crash::Hold | Crash::Outage).then_some(HOLD);

        let (kind, mut fault) = crash.fault();
        fault["trigger"] = json!(trigger);
        fault["at"] = json!(phase.trigger_start());
        fault["for"] = json!(DOWN);

        let mut faults = phase.causes(&self.traits, duration);
        faults.push(json!({ kind: fault }));
        self.plan(name, phase, duration, faults)
    }

    /// Returns the first workload that the store supports. A task may make a node apply entries twice, which
    /// does not show in a set.
    fn workload(&self, phase: Phase) -> WorkloadSpec {
        let variant = &self.subject.variants[0];
        let snapshots = variant.description.launch.snapshots.as_ref();
        let has_few_keys = snapshots.is_some_and(|snapshots| snapshots.few_keys);

        let append = json!({ "append": { "reads": 25 } });
        let set = json!({ "set": { "lists": 0 } });
        let preferred = if phase == Phase::Task || has_few_keys {
            json!([append, { "watch": { "watchers": 2 } }, "log", set])
        } else {
            json!([set, append, "log"])
        };
        variant.first_supported(&preferred).unwrap_or_else(|| self.base.workload.clone())
    }

    /// Plans a run with `faults`. It is written as YAML and read back, to validate it like any suite.
    fn plan(
        &self,
        name: String,
        phase: Phase,
        duration: Time,
        faults: Vec<Json>,
    ) -> anyhow::Result<PlannedRun> {
        let plan = PlannedRun {
            seed: self.base.seed.child(&name),
            name,
            workload: self.workload(phase),
            clients: CLIENTS,
            rate: RATE,
            // A suite is invalid if its load is shorter than the timeout of an operation.
            duration: duration.max(self.base.timeout),
            stop: Stop::AfterFaults,
            ..self.base.clone()
        };

        let plan = self.subject.variants[0].with_commands(plan);
        let mut suite = plan.to_suite(&plan.name);
        let run = &mut suite.runs[0];
        run.faults = from_json(&json!(faults)).map_err(usage)?;

        // A run can have two kills: one that brings its phase about, such as an election, and one at the
        // crash point. All must take effect, or the run could pass without ever reaching its crash point.
        let kills = run.faults.iter().filter(|spec| spec.fault.kind() == "kill").count();
        let require =
            if kills > 1 { json!([{ "fault": "kill", "at-least": kills }]) } else { json!([]) };
        run.require = from_json(&require).map_err(usage)?;

        from_yaml(&plan.name, &suite::write(&suite, &[]), &self.subject.kinds)
    }
}
