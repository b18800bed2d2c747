//! The `slow` fault: alternating SIGSTOP and SIGCONT, so that a node stays alive but responds late.
//!
//! If only some processes of a node are stopped, the others overtake them. That makes the window of a race
//! between processes as long as a phase.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use rand::RngExt as _;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;
use splitbrain_config::units::{Percent, Time};
use splitbrain_history::operation::NodeId;
use splitbrain_history::seed::{Seed, Stream};
use splitbrain_testbed::{NodeChange, ProcessSample};

use crate::{
    Action, ActivePeriod, ClusterView, Evidence, Fault, FaultContext, Feature, Needs, Problem,
    ResolvedFault, Resource, Selector, Skip, VictimKinds,
};

/// The shortest phase. Delivering a signal takes up to milliseconds on a busy machine, which would
/// dominate a shorter one.
const PHASE_MIN: Time = Time::from_millis(5);

/// The longest phase. Beyond it, `pause` is the better fault.
const PHASE_MAX: Time = Time::from_secs(10);

/// With `processes`, the number of phases in which the kernel must report a stopped process of each victim.
const STOPS_REQUIRED: u32 = 2;

/// Slows nodes down by stopping and resuming them many times a second.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Slow {
    /// The nodes to slow down.
    pub node: Selector,
    /// The length of each stopped phase, 5ms to 10s.
    pub stopped: Time,
    /// The length of each running phase, 5ms to 10s.
    pub running: Time,
    /// The probability that each of a node's processes is stopped in a phase. By default all are
    /// stopped.
    pub processes: Option<Percent>,
}

impl Fault for Slow {
    fn examples() -> Vec<Self> {
        let stopped = Time::from_millis(60);
        let running = Time::from_millis(30);
        Selector::ROLES.map(|node| Slow { node, stopped, running, processes: None }).into()
    }

    fn needs(&self) -> Needs {
        Needs {
            victims: VictimKinds::Processes,
            holds: Resource::Scheduling,
            ..Needs::from_features(&[Feature::Supervision])
        }
    }

    fn describe(&self) -> String {
        let which = self.processes.map(|share| format!("{share} of the processes of "));
        let cycle = self.stopped.plus(self.running);
        format!(
            "{}{}, stopped for {} of every {cycle}",
            which.unwrap_or_default(),
            self.node,
            self.stopped
        )
    }

    fn min_duration(&self, _nodes: u16) -> Time {
        self.stopped.plus(self.running).plus(self.stopped)
    }

    fn validate(&self, _nodes: u16) -> Vec<Problem> {
        let mut problems = Vec::new();
        for (key, phase) in [("stopped", self.stopped), ("running", self.running)] {
            if !(PHASE_MIN..=PHASE_MAX).contains(&phase) {
                let message =
                    format!("a phase of {phase} is out of range: {PHASE_MIN} to {PHASE_MAX}");
                problems
                    .push(Problem::at(&[key], message).with_help("for one long stop, use `pause`"));
            }
        }

        if self.processes.is_some_and(|share| share.hundredths() == 0) {
            let message = "with 0% no process would be stopped";
            problems.push(Problem::at(&["processes"], message).with_help("try 15%"));
        }
        problems
    }

    fn resolve(&self, view: &ClusterView, rng: &mut Stream) -> Result<ResolvedFault, Skip> {
        let victims = self.node.pick(view, rng)?;
        let action = SlowAction {
            fault: self.clone(),
            rng: Seed(rng.random()).stream("processes"),
            stops: PhaseStats::default(),
            runs: PhaseStats::default(),
            stops_seen: BTreeMap::new(),
        };
        Ok(ResolvedFault::new(victims, action))
    }
}

struct SlowAction {
    fault: Slow,
    rng: Stream,
    stops: PhaseStats,
    runs: PhaseStats,
    /// For each victim, the number of stopped phases at whose end any of its processes was stopped.
    stops_seen: BTreeMap<NodeId, u32>,
}

/// One of the two alternating phases.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Stopped,
    Running,
}

/// Statistics of the stopped phases, or of the running phases.
#[derive(Default)]
struct PhaseStats {
    count: u32,
    /// The number of phases at whose end every victim was in the expected state.
    confirmed: u32,
    /// The total duration of the phases.
    lasted: Duration,
}

impl SlowAction {
    /// Returns the change that begins the next stopped phase.
    fn next_pause(&mut self) -> NodeChange {
        let Some(probability) = self.fault.processes else { return NodeChange::Pause };
        NodeChange::PauseSome(ProcessSample { probability, seed: Seed(self.rng.random()) })
    }

    /// The fault `slow` stops and resumes its victims in turn. Waits for the end of one such `phase`, and
    /// adds it to the statistics for the evidence. Returns whether the fault is still active.
    async fn await_phase(
        &mut self,
        ctx: &FaultContext<'_>,
        period: &mut ActivePeriod,
        phase: Phase,
    ) -> bool {
        let began = Instant::now();
        let length = match phase {
            Phase::Stopped => self.fault.stopped,
            Phase::Running => self.fault.running,
        };
        let is_active = period.continues_after(length.duration()).await;

        // The kernel confirms the phase if it shows the victims as stopped, or as running. Reading that
        // takes time, so it is skipped where the evidence does not need it.
        let mut is_confirmed = true;
        for &node in ctx.victims {
            if self.needs_state_of(node, phase) {
                is_confirmed &= self.observe(ctx, node, phase).await;
            }
        }

        let stats = match phase {
            Phase::Stopped => &mut self.stops,
            Phase::Running => &mut self.runs,
        };
        stats.count += 1;
        stats.confirmed += u32::from(is_confirmed);
        stats.lasted += began.elapsed();
        is_active
    }

    /// Reads the state of a victim at the end of a phase, and returns whether it is the expected one.
    async fn observe(&mut self, ctx: &FaultContext<'_>, node: NodeId, phase: Phase) -> bool {
        let processes = ctx.processes(node).await;
        if ctx.is_killed(node) {
            // Another fault has taken the node over, so it neither proves nor disproves anything.
            return true;
        }

        let stopped = processes.iter().filter(|process| process.is_stopped).count();
        match phase {
            Phase::Running => stopped == 0,
            Phase::Stopped if stopped == 0 => false,
            Phase::Stopped => {
                *self.stops_seen.entry(node).or_default() += 1;
                stopped == processes.len()
            }
        }
    }

    /// Reading the state of many processes takes longer than a short phase, so with `processes` it is read
    /// only until the evidence is complete.
    fn needs_state_of(&self, node: NodeId, phase: Phase) -> bool {
        self.fault.processes.is_none()
            || (phase == Phase::Stopped && self.stops_seen_at(node) < STOPS_REQUIRED)
    }

    fn stops_seen_at(&self, node: NodeId) -> u32 {
        self.stops_seen.get(&node).copied().unwrap_or(0)
    }

    /// A sample may be empty, so the stopped phases have no expected state.
    fn evidence_of_samples(&self, victims: &[NodeId]) -> Evidence {
        let fewest = victims.iter().map(|node| self.stops_seen_at(*node)).min().unwrap_or(0);
        let phases = self.stops.count;

        if fewest < STOPS_REQUIRED {
            return Err(format!("a process was stopped in only {fewest} of {phases} phases"));
        }
        Ok(format!("the kernel reported stopped processes in at least {fewest} of {phases} phases"))
    }
}

#[async_trait]
impl Action for SlowAction {
    async fn inject(&mut self, ctx: &FaultContext<'_>) -> anyhow::Result<()> {
        ctx.change_victims(self.next_pause()).await
    }

    async fn sustain(
        &mut self,
        ctx: &FaultContext<'_>,
        period: &mut ActivePeriod,
    ) -> anyhow::Result<()> {
        while self.await_phase(ctx, period, Phase::Stopped).await {
            ctx.change_victims(NodeChange::Resume).await?;
            if !self.await_phase(ctx, period, Phase::Running).await {
                break;
            }
            ctx.change_victims(self.next_pause()).await?;
        }
        Ok(())
    }

    async fn heal(&mut self, ctx: &FaultContext<'_>) -> anyhow::Result<()> {
        ctx.change_victims(NodeChange::Resume).await
    }

    async fn evidence(&self, ctx: &FaultContext<'_>) -> Evidence {
        if self.fault.processes.is_some() {
            return self.evidence_of_samples(ctx.victims);
        }

        let SlowAction { stops, runs, .. } = self;
        for (stats, what) in [(stops, "stopped"), (runs, "running")] {
            let PhaseStats { confirmed, count, .. } = *stats;
            if confirmed < count {
                return Err(format!("was {what} at the end of only {confirmed} of {count} phases"));
            }
        }
        if stops.count < 2 {
            return Err("the fault ended before the process was stopped a second time".to_string());
        }

        let whole = (stops.lasted + runs.lasted).as_secs_f64();
        let share = 100.0 * stops.lasted.as_secs_f64() / whole;
        let stopped = stops.count;
        let running = runs.count;
        Ok(format!(
            "the kernel reported it as stopped {stopped} of {stopped} times, as running {running} of \
             {running} times; stopped {share:.0} % of the time"
        ))
    }
}
