//! Waits for the moment when a fault starts or ends: `when`, `trigger` and `until`.
//!
//! We first wait for the event and its delay, if there is an event, and then for the condition on
//! the cluster state. For example, `until: { other-leader: true, acknowledged: 50 }` has no event,
//! so we just wait until another node leads and 50 more writes were acknowledged.
//!
//! A wait has no timeout of its own. The caller cancels it, and can then still ask how far it got.

use std::collections::{BTreeMap, BTreeSet};

use splitbrain_history::operation::NodeId;
use splitbrain_record::{Event, FaultId, FaultStep, GroupId, WaitResult, units};
use splitbrain_testbed::events::Subscription;
use splitbrain_testbed::status::ClusterStatus;
use tokio::time::Instant;

use super::Injector;
use super::occurrences::{Held, Occurrence, Occurrences, Origin, Progress};
use super::schedule::{Condition, PlannedFault};
use super::trigger::Trigger;
use crate::Skip;

/// Counts of acknowledged writes.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct WriteCounts {
    all: u64,
    by_victims: u64,
}

impl WriteCounts {
    pub(super) fn read(injector: &Injector, victims: &BTreeSet<NodeId>) -> WriteCounts {
        WriteCounts {
            all: (injector.acknowledged)(None),
            by_victims: victims.iter().map(|node| (injector.acknowledged)(Some(*node))).sum(),
        }
    }
}

/// The nodes whose acknowledgements may be unsafe while a fault is active.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Blocked {
    #[default]
    None,
    Victims,
    All,
}

/// The context in which we evaluate a condition. The default is for a fault that hasn't started
/// yet.
#[derive(Debug, Default)]
pub(super) struct Scope {
    /// The group that the fault's roles refer to, if any.
    pub group: Option<GroupId>,
    pub origin: Origin,
    /// The nodes that are hit. A sidecar counts as its node.
    pub victims: BTreeSet<NodeId>,
    /// The status just before the fault.
    pub before: ClusterStatus,
    /// The writes that do not count, because they were acknowledged earlier.
    pub baseline: WriteCounts,
    pub blocked: Blocked,
}

/// The event we waited for didn't happen, and no longer can.
pub(super) struct NoEvent;

/// The fault that a trigger's `within` names.
struct Enclosing {
    /// All the run's events, including those from before the wait.
    events: Subscription,
    fault: Option<FaultId>,
}

impl Enclosing {
    /// Waits until the fault is active. Fails if it was skipped.
    async fn began(&mut self) -> Result<(), NoEvent> {
        loop {
            match self.next_step().await.ok_or(NoEvent)? {
                FaultStep::Requested { .. } => {}
                FaultStep::InForce => return Ok(()),
                _ => return Err(NoEvent),
            }
        }
    }

    async fn next_step(&mut self) -> Option<FaultStep> {
        let own = self.fault?;
        loop {
            if let Event::Fault { fault, step } = self.events.recv().await?.event
                && fault == own
            {
                return Some(step);
            }
        }
    }
}

/// Waits until an active fault's heal begins. Without a fault, waits forever.
async fn ended(enclosing: Option<&mut Enclosing>) {
    let Some(enclosing) = enclosing else { return std::future::pending().await };
    enclosing.next_step().await;
}

/// A wait's progress.
enum Stage<'a> {
    NotObserving,
    Event(Box<Occurrences<'a>>),
    Delay,
    /// We still need `missing` more writes, and that number hasn't changed since `since`.
    State {
        missing: u64,
        since: Instant,
    },
    Met,
}

/// One wait for a condition.
pub(super) struct Wait<'a> {
    injector: &'a Injector,
    /// The plan's faults.
    faults: &'a BTreeMap<FaultId, PlannedFault>,
    condition: &'a Condition,
    scope: Scope,
    began: Instant,
    stage: Stage<'a>,
    /// Why the latest matching event was rejected.
    rejection: Option<String>,
    /// Holds back the fault that causes the event, until we are observing.
    pub cause: Option<Held>,
}

impl<'a> Wait<'a> {
    pub(super) fn new(
        injector: &'a Injector,
        faults: &'a BTreeMap<FaultId, PlannedFault>,
        condition: &'a Condition,
        scope: Scope,
    ) -> Wait<'a> {
        let began = Instant::now();
        Wait {
            injector,
            faults,
            condition,
            scope,
            began,
            stage: Stage::NotObserving,
            rejection: None,
            cause: None,
        }
    }

    /// Waits for the first matching event that `accept` does not reject with a reason. Returns `None` at
    /// once if the condition has no event.
    pub(super) async fn event(
        &mut self,
        mut accept: impl FnMut(&Occurrence) -> Result<(), Skip>,
    ) -> Result<Option<Occurrence>, NoEvent> {
        let Some(trigger) = &self.condition.trigger else { return Ok(None) };
        let mut enclosing = trigger.within.as_deref().map(|label| self.enclosing(label));
        if let Some(enclosing) = &mut enclosing {
            enclosing.began().await?;
        }

        let observing = Occurrences::begin(self.injector, trigger, self.faults, self.scope.origin);
        if let Some(occurrences) = observing.await {
            self.stage = Stage::Event(Box::new(occurrences));
        }
        self.cause = None;

        while let Stage::Event(occurrences) = &mut self.stage {
            let occurrence = tokio::select! {
                biased;
                () = ended(enclosing.as_mut()) => None,
                occurrence = occurrences.next() => occurrence,
            };
            let Some(occurrence) = occurrence else { break };

            self.rejection = accept(&occurrence).err().map(|skip| skip.reason);
            if self.rejection.is_none() {
                // Stop observing, so that no other thread or client is held.
                self.stage = Stage::Delay;
                return Ok(Some(occurrence));
            }
        }
        Err(NoEvent)
    }

    fn enclosing(&self, label: &str) -> Enclosing {
        let step = self.scope.origin.step;
        let fault = self.faults.values().find(|fault| fault.has_label(label, step));
        Enclosing { events: self.injector.events.subscribe(), fault: fault.map(|fault| fault.id) }
    }

    /// Waits out the event's delay, and then until the condition's other keys all hold.
    pub(super) async fn state(&mut self) {
        if let Some(delay) = self.condition.trigger.as_ref().and_then(|trigger| trigger.delay) {
            tokio::time::sleep(delay.duration()).await;
        }

        let mut status = self.injector.status.clone();
        let mut writes = self.injector.acknowledgements.subscribe();
        loop {
            status.mark_unchanged();
            writes.mark_unchanged();
            let WriteCounts { all, by_victims } = self.missing_writes();
            let missing_now = all.saturating_add(by_victims);
            if missing_now == 0 && self.roles_hold() {
                self.stage = Stage::Met;
                return;
            }

            // Remember when the last write was acknowledged, for `are_writes_refused`.
            if !matches!(self.stage, Stage::State { missing, .. } if missing == missing_now) {
                self.stage = Stage::State { missing: missing_now, since: Instant::now() };
            }

            // Without a cluster, the condition can never hold.
            let awaited =
                if missing_now > 0 { writes.changed().await } else { status.changed().await };
            if awaited.is_err() {
                return std::future::pending().await;
            }
        }
    }

    /// Ends the wait, and returns its outcome.
    pub(super) fn into_result(self) -> WaitResult {
        let waited = format!("{:.1} s", self.began.elapsed().as_secs_f64());
        match (&self.stage, &self.condition.trigger) {
            (Stage::Met, _) => WaitResult::Met,
            (Stage::State { since, .. }, _) if self.are_writes_refused(*since) => {
                WaitResult::WritesRefused
            }
            (Stage::State { .. }, _) | (_, None) => WaitResult::ConditionFalse(format!(
                "the condition \"{}\" did not become true within {waited}",
                self.condition
            )),
            (_, Some(trigger)) => {
                let progress = self.describe_progress(trigger);
                WaitResult::NoEvent(format!(
                    "it waited {waited} for its trigger ({trigger}), but {progress}"
                ))
            }
        }
    }

    /// Explains why the wait for `trigger` has not ended.
    fn describe_progress(&self, trigger: &Trigger) -> String {
        let Progress { steps_left, count } = match &self.stage {
            Stage::Event(occurrences) => occurrences.progress(),
            Stage::NotObserving => return "could not observe that event".to_string(),
            _ => return "the delay had not elapsed".to_string(),
        };

        let mut text = format!("saw {}", units::counted(count, "matching event"));
        if !trigger.after.is_empty() {
            text += &format!(" in step {}", trigger.sequence().count() - steps_left + 1);
        }
        if let Some(rejection) = &self.rejection {
            text += &format!(", and at the last one {rejection}");
        }
        text
    }

    /// Returns whether we are only waiting for writes from blocked nodes, and those nodes have
    /// stopped acknowledging. Writes that were in flight may still succeed early in the wait.
    fn are_writes_refused(&self, last_acknowledged: Instant) -> bool {
        let are_blocked = match self.scope.blocked {
            Blocked::None => false,
            Blocked::Victims => self.missing_writes().all == 0,
            Blocked::All => true,
        };
        // Require that no write was acknowledged in the second half of the wait.
        are_blocked && self.roles_hold() && 2 * last_acknowledged.elapsed() >= self.began.elapsed()
    }

    /// Returns how many more acknowledged writes the condition asks for.
    fn missing_writes(&self) -> WriteCounts {
        let now = WriteCounts::read(self.injector, &self.scope.victims);
        let all = now.all.saturating_sub(self.scope.baseline.all);
        let by_victims = now.by_victims.saturating_sub(self.scope.baseline.by_victims);

        let Condition { acknowledged, acknowledged_by_victim, .. } = self.condition;
        WriteCounts {
            all: acknowledged.unwrap_or(0).saturating_sub(all),
            by_victims: acknowledged_by_victim.unwrap_or(0).saturating_sub(by_victims),
        }
    }

    fn roles_hold(&self) -> bool {
        self.condition.leader_is.is_none_or(|node| self.leads(node))
            && (!self.condition.other_leader || self.has_other_leader())
    }

    fn leads(&self, node: NodeId) -> bool {
        let status = self.injector.status.borrow();
        let groups = self.scope.group.map_or_else(|| status.groups(), |group| [group].into());
        groups.into_iter().any(|group| status.leader(group) == Some(node))
    }

    /// Returns whether a non-victim leads the fault's group. If the fault has no group, this must
    /// hold for every group that a victim led before.
    fn has_other_leader(&self) -> bool {
        let Scope { group, victims, before, .. } = &self.scope;
        let groups = match group {
            Some(group) => vec![*group],
            None => victims.iter().flat_map(|node| before.led_by(*node)).collect(),
        };

        let status = self.injector.status.borrow();
        groups.into_iter().all(|group| {
            status.leaders_not_deposed(group, before).any(|node| !victims.contains(&node))
        })
    }
}
