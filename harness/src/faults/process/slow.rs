//! The `slow` fault: alternating SIGSTOP and SIGCONT, so that a node stays alive but responds late.

use std::time::{Duration, Instant};

use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use splitbrain_workloads::operation::NodeId;
use splitbrain_workloads::seed::Stream;

use crate::config::units::Time;
use crate::faults::{
    Action, ActivePeriod, ClusterView, Evidence, Fault, FaultContext, Feature, Needs, Problem,
    ResolvedFault, Selector, Skip, Victims,
};
use crate::testbed::host::local::process_table::ProcessStat;
use crate::testbed::interface::at_all;

/// The shortest phase. Delivering a signal takes up to milliseconds on a busy machine, which would
/// dominate a shorter one.
const TURN_MIN: Time = Time::from_millis(5);

/// The longest phase. Beyond it, `pause` is the better fault.
const TURN_MAX: Time = Time::from_secs(10);

/// Slows nodes down by stopping and resuming them many times a second.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Slow {
    /// The nodes to slow down.
    pub node: Selector,
    /// The length of each stopped phase, 5ms to 10s.
    pub stopped: Time,
    /// The length of each running phase, 5ms to 10s.
    pub running: Time,
}

impl Fault for Slow {
    fn examples() -> Vec<Self> {
        let (stopped, running) = (Time::from_millis(60), Time::from_millis(30));
        Selector::ROLES.map(|node| Slow { node, stopped, running }).into()
    }

    fn needs(&self) -> Needs {
        Needs { victims: Victims::Processes, ..Needs::of(&[Feature::OwnProcesses]) }
    }

    fn describe(&self) -> String {
        format!("{}, {} stopped of {}", self.node, self.stopped, self.stopped.plus(self.running))
    }

    fn min_duration(&self, _nodes: u16) -> Time {
        self.stopped.plus(self.running).plus(self.stopped)
    }

    fn validate(&self, _nodes: u16) -> Vec<Problem> {
        let turns = [("stopped", self.stopped), ("running", self.running)];
        let problems = turns.map(|(key, turn)| {
            let is_wrong = !(TURN_MIN..=TURN_MAX).contains(&turn);
            let what = format!("a phase of {turn} is out of range: {TURN_MIN} to {TURN_MAX}");
            Problem::found(&[(is_wrong, &[key], &what, "for one long stop, use `pause`")])
        });
        problems.concat()
    }

    fn resolve(&self, view: &ClusterView, rng: &mut Stream) -> Result<ResolvedFault, Skip> {
        let (fault, stops, runs) = (self.clone(), Turns::default(), Turns::default());
        Ok(ResolvedFault::new(self.node.pick(view, rng)?, Slowing { fault, stops, runs }))
    }
}

struct Slowing {
    fault: Slow,
    stops: Turns,
    runs: Turns,
}

/// Statistics of the stopped phases, or of the running phases.
#[derive(Default)]
struct Turns {
    count: u32,
    /// The number of phases at whose end every victim was in the expected state.
    as_asked: u32,
    /// The total duration of the phases.
    lasted: Duration,
}

impl Slowing {
    /// Waits for the end of one phase and records it. Returns whether the fault is still active.
    async fn turn(
        &mut self,
        site: &FaultContext<'_>,
        force: &mut ActivePeriod,
        stopped: bool,
    ) -> bool {
        let began = Instant::now();
        let time = if stopped { self.fault.stopped } else { self.fault.running };
        let goes_on = force.lasts(time.duration()).await;
        let is_stopped = |node: &NodeId| match site.processes(*node) {
            all if stopped => !all.is_empty() && all.iter().all(ProcessStat::is_stopped),
            all => all.iter().any(ProcessStat::is_stopped),
        };
        let as_asked = site.victims.iter().all(|node| is_stopped(node) == stopped);
        let turns = if stopped { &mut self.stops } else { &mut self.runs };
        turns.count += 1;
        turns.as_asked += u32::from(as_asked);
        turns.lasted += began.elapsed();
        goes_on
    }
}

#[async_trait]
impl Action for Slowing {
    async fn inject(&mut self, site: &FaultContext<'_>) -> anyhow::Result<()> {
        at_all(site.victims, |node| site.pause(node)).await
    }

    async fn sustain(
        &mut self,
        site: &FaultContext<'_>,
        force: &mut ActivePeriod,
    ) -> anyhow::Result<()> {
        while self.turn(site, force, true).await {
            at_all(site.victims, |node| site.resume(node)).await?;
            if !self.turn(site, force, false).await {
                break;
            }
            at_all(site.victims, |node| site.pause(node)).await?;
        }
        Ok(())
    }

    async fn undo(&mut self, site: &FaultContext<'_>) -> anyhow::Result<()> {
        at_all(site.victims, |node| site.resume(node)).await
    }

    fn effect(&self, _site: &FaultContext<'_>) -> Evidence {
        let Slowing { stops, runs, .. } = self;
        for (turns, what) in [(stops, "stopped"), (runs, "running")] {
            if turns.as_asked < turns.count {
                let (seen, of) = (turns.as_asked, turns.count);
                return Err(format!("was {what} at the end of only {seen} of {of} phases"));
            }
        }
        if stops.count < 2 {
            return Err("the fault ended before the process was stopped a second time".to_string());
        }
        let whole = (stops.lasted + runs.lasted).as_secs_f64();
        let share = 100.0 * stops.lasted.as_secs_f64() / whole;
        let (stops, runs) = (stops.count, runs.count);
        Ok(format!(
            "the kernel reported it as stopped {stops} of {stops} times, as running {runs} of \
             {runs} times; stopped {share:.0} % of the time"
        ))
    }
}
