//! The `slow` fault: SIGSTOP and SIGCONT by turns, so that a node lives but is late for all.

use std::time::{Duration, Instant};

use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use splitbrain_workloads::operation::NodeId;
use splitbrain_workloads::seed::Stream;

use crate::config::units::Time;
use crate::faults::{
    Action, ActivePeriod, ClusterView, Evidence, Fault, FaultContext, Problem, ResolvedFault,
    Selector, Skip,
};
use crate::testbed::host::local::process_table::Entry;
use crate::testbed::interface::at_all;

/// The shortest turn: below it the signals themselves, some hundred microseconds each and
/// milliseconds on a busy machine, would be what is measured.
const TURN_MIN: Time = Time::from_millis(5);

/// The longest turn: beyond it `pause` says better what is meant.
const TURN_MAX: Time = Time::from_secs(10);

/// Parameters of a `slow`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Slow {
    /// Who is slow.
    pub node: Selector,
    /// How long it stands still each time.
    pub stopped: Time,
    /// How long it runs each time.
    pub running: Time,
}

impl Fault for Slow {
    fn describe(&self) -> String {
        format!("{}, {} stopped of {}", self.node, self.stopped, self.stopped.plus(self.running))
    }

    fn shortest(&self, _nodes: u16) -> Time {
        self.stopped.plus(self.running).plus(self.stopped)
    }

    fn own_problems(&self, _nodes: u16) -> Vec<Problem> {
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

/// What was seen at the ends of the turns of one kind.
#[derive(Default)]
struct Turns {
    /// How many there were.
    count: u32,
    /// At how many of them every victim was as it should be.
    as_asked: u32,
    /// How long they lasted together, by our clock.
    lasted: Duration,
}

impl Slowing {
    /// Lets a turn last; whether the fault is still in force then.
    async fn turn(
        &mut self,
        site: &FaultContext<'_>,
        force: &mut ActivePeriod,
        stopped: bool,
    ) -> bool {
        let began = Instant::now();
        let time = if stopped { self.fault.stopped } else { self.fault.running };
        let goes_on = force.lasts(time.duration()).await;
        let is_still = |node: &NodeId| match site.processes(*node) {
            all if stopped => !all.is_empty() && all.iter().all(Entry::is_still),
            all => all.iter().any(Entry::is_still),
        };
        let as_asked = site.victims.iter().all(|node| is_still(node) == stopped);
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
