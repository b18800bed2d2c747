//! Builds the plans for a stall point sweep.

use serde_json::{Value as Json, json};
use splitbrain_config::from_json;
use splitbrain_config::units::{Rate, Time};
use splitbrain_config::usage::usage;
use splitbrain_faults::schedule::Schedule;
use splitbrain_record::FaultKind;
use splitbrain_runner::suite::fault::FaultSpec;
use splitbrain_runner::suite::plan::PlannedRun;
use splitbrain_runner::suite::stop::Stop;
use splitbrain_runner::suite::{self, limits};
use splitbrain_workloads::WorkloadSpec;

use super::points::{Point, Victim};
use crate::subject::{Subject, Variant};
use crate::{Refusal, exception, from_yaml};

/// The client count and operation rate for each workload.
const CLIENTS: u16 = 12;
const RATE: Rate = Rate::PerSecond(60);

/// The client timeout. It is short, so that clients leave a stalled leader for its successor.
const TIMEOUT: Time = Time::from_millis(500);

/// The time limit for the recording, which ends as soon as it has found the functions.
const RECORDING_MAX: Time = Time::from_secs(120);

/// How long we wait for another leader at most.
const FAILOVER_MAX: Time = Time::from_secs(20);

/// How long a new leader gets to acknowledge writes before the old leader resumes.
const AFTER_FAILOVER: Time = Time::from_millis(400);

/// How long a stall lasts if the store shows no failover.
const WITHOUT_FAILOVER: Time = Time::from_secs(1);

/// How many acknowledged writes we wait for before each fault, to know that the store is serving
/// again.
const WRITES_BETWEEN: u32 = 8;

/// The extra time that we allow per stall, for reaching the function and for recovering.
const TIME_AROUND: Time = Time::from_secs(5);

/// Returns how long the other threads are frozen.
pub(super) fn length_of_stall(failover: Option<Time>) -> Time {
    failover.map_or(WITHOUT_FAILOVER, |failover| failover.plus(AFTER_FAILOVER))
}

/// Builds the plans for one of a store's guarantees. We use the first guarantee with several nodes,
/// or else the first guarantee.
pub(super) struct Planner<'a> {
    subject: &'a Subject,
    pub variant: &'a Variant,
    /// The roles that we stall. There is at least one.
    pub victims: Vec<Victim>,
    /// A sentence for each role that we don't stall, saying why.
    pub left_out: Vec<String>,
    /// An example plan with a stall.
    pub example: PlannedRun,
}

impl<'a> Planner<'a> {
    /// Chooses the guarantee to test and the roles to stall. Fails if the store allows no role to be stalled.
    pub(super) fn new(subject: &'a Subject) -> anyhow::Result<Self> {
        let cluster_variant = subject.variants.iter().find(|variant| variant.base.target.nodes > 1);
        let variant = cluster_variant.unwrap_or(&subject.variants[0]);
        let mut planner = Planner {
            subject,
            variant,
            victims: Vec::new(),
            left_out: Vec::new(),
            // A placeholder: the real example is built below, with this planner.
            example: variant.base.clone(),
        };

        for victim in roles(variant) {
            match check_allowed(variant, victim) {
                Ok(()) => planner.victims.push(victim),
                Err(why) => {
                    planner.left_out.push(format!("`{}` is not stalled: {why}.", victim.name()))
                }
            }
        }
        let Some(&victim) = planner.victims.first() else {
            return Err(usage(format!("--stall-points: {}", planner.left_out.join(" "))));
        };

        // Plan one stall now, so that we report an invalid plan early. Any function will do, and we
        // use the default length for a store without failover.
        let point = Point { victim, function: "main".to_string() };
        planner.example = planner.stalls("example", &[point], WITHOUT_FAILOVER)?;
        Ok(planner)
    }

    /// Returns whether stalling the leader can cause a failover.
    pub(super) fn has_failover(&self) -> bool {
        self.victims.contains(&Victim::Leader) && self.example.target.nodes > 1
    }

    /// Returns the run that records the functions.
    pub(super) fn recording(&self, name: &str) -> anyhow::Result<PlannedRun> {
        let plan = self.plan(name, RECORDING_MAX, Vec::new())?;
        Ok(PlannedRun { records_functions: true, stop: Stop::AtEnd, ..plan })
    }

    /// Returns a run that pauses the leader until another node leads.
    pub(super) fn failover(&self, name: &str) -> anyhow::Result<PlannedRun> {
        let until = json!({ "other-leader": true });
        let pause = json!({
            "node": "leader",
            "at": "1s",
            "until": until,
            "at-most": FAILOVER_MAX,
            "drawn": true,
        });
        self.plan(name, FAILOVER_MAX.plus(TIME_AROUND), vec![json!({ "pause": pause })])
    }

    /// Returns a run that stalls at each point in turn.
    pub(super) fn stalls(
        &self,
        name: &str,
        points: &[Point],
        length: Time,
    ) -> anyhow::Result<PlannedRun> {
        let stall =
            |point: &Point| json!({ "node": point.victim.name(), "function": point.function });
        self.in_turn(name, FaultKind::Stall, points.iter().map(stall).collect(), length)
    }

    /// Returns the same run with plain pauses in place of the stalls.
    pub(super) fn pauses(
        &self,
        name: &str,
        points: &[Point],
        length: Time,
    ) -> anyhow::Result<PlannedRun> {
        let pause = |point: &Point| json!({ "node": point.victim.name() });
        self.in_turn(name, FaultKind::Pause, points.iter().map(pause).collect(), length)
    }

    /// Plans a run with `faults` of one `kind`, each lasting `length`. Each fault starts once the
    /// previous fault is healed and the store has acknowledged some writes again.
    fn in_turn(
        &self,
        name: &str,
        kind: FaultKind,
        faults: Vec<Json>,
        length: Time,
    ) -> anyhow::Result<PlannedRun> {
        let time_per_fault = length.plus(TIME_AROUND);
        let time_for_all = faults.iter().fold(TIME_AROUND, |sum, _| sum.plus(time_per_fault));
        let duration = time_for_all.min(limits::DURATION_MAX);
        let label = |number: usize| format!("{kind}-{number}");

        let mut scheduled = Vec::new();
        for (number, mut fault) in (1..).zip(faults) {
            let mut after = Vec::new();
            if number > 1 {
                after.push(json!({ "event": "fault-healed", "label": label(number - 1) }));
            }

            fault["trigger"] =
                json!({ "after": after, "event": "acknowledged-write", "nth": WRITES_BETWEEN });
            fault["at"] = json!("500ms");
            fault["at-most"] = json!(duration);
            fault["for"] = json!(length);
            fault["label"] = json!(label(number));
            // A stall waits for a function that may never be called. `drawn` marks the fault as optional,
            // so that skipping it does not make the run undecided.
            fault["drawn"] = json!(true);
            scheduled.push(json!({ kind.name(): fault }));
        }
        self.plan(name, duration, scheduled)
    }

    /// Plans a run by way of its YAML text, so that it is validated like any suite.
    fn plan(&self, name: &str, duration: Time, faults: Vec<Json>) -> anyhow::Result<PlannedRun> {
        let base = &self.variant.base;
        let mut plan = PlannedRun {
            name: name.to_string(),
            seed: base.seed.child(name),
            duration,
            ..base.clone()
        };
        if !self.subject.given.is_suite {
            let (workload, alongside) = self.workloads();
            plan = PlannedRun {
                workload,
                alongside,
                clients: CLIENTS,
                rate: RATE,
                timeout: TIMEOUT,
                ..plan
            };
        }

        let mut suite = plan.to_suite(name);
        suite.tests[0].faults = from_json(&json!(faults)).map_err(usage)?;
        from_yaml(name, &suite::write(&suite, &[]), &self.subject.kinds)
    }

    /// Returns a workload whose writes stay visible until the end, plus the register workload,
    /// which reveals stale reads.
    fn workloads(&self) -> (WorkloadSpec, Vec<WorkloadSpec>) {
        let variant = self.variant;
        let lasting = variant.first_supported(&json!([
            { "set": { "lists": 0 } },
            { "append": { "reads": 25 } },
            "log",
        ]));
        let registers = variant.first_supported(&json!([
            { "register": { "keys": 2, "reads": 60, "compare-and-sets": 20 } },
            { "register": { "keys": 2, "reads": 60, "compare-and-sets": 0 } },
        ]));

        match lasting {
            Some(lasting) => (lasting, registers.into_iter().collect::<Vec<_>>()),
            None => (registers.unwrap_or_else(|| variant.base.workload.clone()), Vec::new()),
        }
    }
}

/// Returns the roles that a variant's nodes can have.
fn roles(variant: &Variant) -> Vec<Victim> {
    let description = &variant.description;
    let has_known_leader = description.general.leaders.is_one() && description.reports_leader();
    if !has_known_leader {
        vec![Victim::Random]
    } else if variant.base.target.nodes == 1 {
        vec![Victim::Leader]
    } else {
        vec![Victim::Leader, Victim::Follower]
    }
}

/// Checks that the store supports stalling this role. A stall includes a pause, so the guarantee
/// must hold under a pause too.
fn check_allowed(variant: &Variant, victim: Victim) -> Result<(), Refusal> {
    let stall = FaultSpec::with("stall", &json!({ "node": victim.name(), "function": "main" }))
        .expect("this is a fault");
    let pause =
        FaultSpec::with("pause", &json!({ "node": victim.name() })).expect("this is a fault");

    for fault in [stall, pause] {
        if let Some(refusal) = fault.refusal(&Schedule::default(), &variant.description) {
            return Err(Refusal::unsupported(refusal.reason));
        }
        exception::check(&variant.exceptions, &[&fault; 2], variant.base.target.nodes)?;
    }
    Ok(())
}
