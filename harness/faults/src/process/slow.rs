//! The `slow` fault: alternates SIGSTOP and SIGCONT, so that a node stays alive but responds late.
//! For example, with `stopped: 60ms` and `running: 30ms`, the node runs a third of the time.
//!
//! With `processes`, we stop only some of a node's processes, and the others overtake them. This
//! widens a race between processes to the length of a phase.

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
    Action, ActivePeriod, ClusterView, Evidence, Fault, FaultContext, Feature, Needs, NoEffect,
    Problem, ResolvedFault, Resource, Selector, Skip, VictimKinds,
};

/// The shortest phase. On a busy machine a signal can take milliseconds to arrive, which would
/// dominate anything shorter.
const PHASE_MIN: Time = Time::from_millis(5);

/// The longest phase. Beyond it, `pause` is the better fault.
const PHASE_MAX: Time = Time::from_secs(10);

/// With `processes`, the number of phases in which the kernel must report a stopped process for
/// each victim.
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

    fn describe_parameters(&self) -> Vec<String> {
        let share = self.processes.map(|share| format!("{share} of the processes"));
        let cycle = self.stopped.plus(self.running);
        share
            .into_iter()
            .chain([format!("stopped for {} of every {cycle}", self.stopped)])
            .collect()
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
    /// For each victim, how many stopped phases ended with at least one of its processes stopped.
    stops_seen: BTreeMap<NodeId, u32>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Stopped,
    Running,
}

/// Statistics for either the stopped phases or the running phases.
#[derive(Default)]
struct PhaseStats {
    count: u32,
    /// How many phases ended with every victim in the expected state.
    confirmed: u32,
    /// The time spent in these phases.
    lasted: Duration,
}

impl SlowAction {
    /// Returns the change that starts the next stopped phase.
    fn next_pause(&mut self) -> NodeChange {
        let Some(probability) = self.fault.processes else { return NodeChange::Pause };
        NodeChange::PauseSome(ProcessSample { probability, seed: Seed(self.rng.random()) })
    }

    /// Waits until the current stopped or running `phase` ends, and adds it to the statistics for
    /// the evidence. Returns whether the fault is still active.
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

        // Ask the kernel whether the victims really are stopped or running. That takes time, so
        // skip it when the evidence doesn't need it.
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

    /// Reads a victim's state when a phase ends, and returns whether it is the expected state.
    async fn observe(&mut self, ctx: &FaultContext<'_>, node: NodeId, phase: Phase) -> bool {
        let processes = ctx.processes(node).await;
        if ctx.is_killed(node) {
            // Another fault took over this node, so its state proves nothing either way.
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

    /// Returns whether we need to read `node`'s state in this phase. With many processes, that
    /// takes longer than a short phase, so with `processes` we stop once we have enough evidence.
    fn needs_state_of(&self, node: NodeId, phase: Phase) -> bool {
        self.fault.processes.is_none()
            || (phase == Phase::Stopped && self.stops_seen_at(node) < STOPS_REQUIRED)
    }

    fn stops_seen_at(&self, node: NodeId) -> u32 {
        self.stops_seen.get(&node).copied().unwrap_or(0)
    }

    /// Returns the evidence when `processes` is set. A random sample may be empty, so we can't
    /// expect every stopped phase to stop something.
    fn evidence_of_samples(&self, victims: &[NodeId]) -> Evidence {
        let fewest = victims.iter().map(|node| self.stops_seen_at(*node)).min().unwrap_or(0);
        let phases = self.stops.count;

        if fewest < STOPS_REQUIRED {
            return Err(NoEffect(format!(
                "a process was stopped in only {fewest} of {phases} phases"
            )));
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
                return Err(NoEffect(format!(
                    "was {what} at the end of only {confirmed} of {count} phases"
                )));
            }
        }
        if stops.count < 2 {
            return Err(NoEffect::new(
                "the fault ended before the process was stopped a second time",
            ));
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
