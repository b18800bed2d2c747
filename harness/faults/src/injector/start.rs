//! Starts a fault: waits for its time or condition, then chooses and reserves its victims.
//!
//! For example, if `kill: { node: leader }` is due during an election, there is no leader to kill
//! yet. We retry until one appears, and skip the fault if that takes longer than `MAX_WAIT`.

use std::time::Duration;

use rand::RngExt as _;
use splitbrain_config::units::Time;
use splitbrain_history::seed::Stream;
use splitbrain_record::FaultRecord;
use splitbrain_targets::GroupId;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::steps::Place;
use super::{FaultTask, SkipReason};
use crate::Resource;
use crate::occurrences::Occurrence;
use crate::reservations::{Claim, Occupied};
use crate::schedule::{Condition, PlannedFault, Start};
use crate::wait::{NoEvent, Wait, WriteCounts};
use crate::{ClusterView, MAX_WAIT, ResolvedFault, Skip};

/// The event that triggered a fault.
struct StartEvent {
    occurrence: Occurrence,
    /// The resolved fault, if we reserved its victims as soon as the event happened.
    reserved: Option<ResolvedFault>,
}

impl FaultTask {
    /// Waits until the fault is due, then chooses and reserves its victims.
    pub(super) async fn wait_and_resolve(
        &mut self,
        record: &mut FaultRecord,
    ) -> Result<ResolvedFault, SkipReason> {
        let earliest = self.await_place().await? + self.fault.start.earliest().duration();
        self.unless_load_ends(tokio::time::sleep_until(earliest)).await?;
        if let Some(warm_up) = self.turn.warm_up.take() {
            self.unless_load_ends(warm_up).await?;
        }
        self.await_permission().await?;

        match self.fault.start.clone() {
            Start::At(_) => {
                self.await_turn().await?;
                self.resolve().await
            }
            Start::When { condition, at_most, .. } => {
                self.resolve_when(&condition, at_most, record).await
            }
        }
    }

    /// Waits for the fault's turn in the steps, and returns the moment from which its times count.
    /// Outside the steps, that is the start of the load.
    async fn await_place(&mut self) -> Result<Instant, SkipReason> {
        let Some(mut place) = self.turn.place.take() else {
            return Ok(self.shared.instant_at(Duration::ZERO));
        };

        self.source = self.unless_load_ends(place.reached()).await?;
        self.turn.place = Some(place);
        Ok(Instant::now())
    }

    /// Waits until the store serves again, if the fault begins a step that could cure it.
    async fn await_permission(&mut self) -> Result<(), SkipReason> {
        let (request, permission) = oneshot::channel();
        let is_asked = self.turn.due.take().is_some_and(|due| due.send(request).is_ok());
        if is_asked && self.unless_load_ends(permission).await?.is_err() {
            let why = "the store had not served again since the previous step";
            _ = self.unless_load_ends(std::future::pending::<()>()).await;
            return Err(SkipReason(why.to_string()));
        }
        Ok(())
    }

    /// Waits for the fault's start condition, records how the wait ended, and chooses the victims.
    async fn resolve_when(
        &mut self,
        condition: &Condition,
        at_most: Time,
        record: &mut FaultRecord,
    ) -> Result<ResolvedFault, SkipReason> {
        self.choose_group();
        let shared = self.shared.clone();
        let mut scope = self.scope();
        if self.fault.step.is_some() {
            scope.baseline = WriteCounts::read(&shared.injector, &scope.victims);
        }
        let mut wait = Wait::new(&shared.injector, &shared.faults, condition, scope);
        wait.cause = self.turn.place.as_mut().and_then(Place::take_watched);
        let event = self.await_start(&mut wait, at_most).await;

        let wait_result = record.start_wait.insert(wait.into_result());
        if let Some(why) = wait_result.why_unmet() {
            // The event may already have reserved the victims.
            shared.reservations.release(self.fault.id);
            return Err(SkipReason(why.to_string()));
        }

        // A condition that only tests the cluster state has no event.
        let Some(StartEvent { occurrence, reserved }) = event else {
            return self.resolve().await;
        };
        let mut fault = match reserved {
            Some(fault) => fault,
            None => self.resolve().await?,
        };
        // Hold on to whatever caused the event, so that it keeps waiting for the fault.
        fault.action.triggered(occurrence.call);
        self.held = occurrence.held;
        record.trigger = Some(occurrence.record);
        Ok(fault)
    }

    /// Runs `wait` until its condition is met or the time is up. Returns its event, if one happened.
    async fn await_start(&mut self, wait: &mut Wait<'_>, at_most: Time) -> Option<StartEvent> {
        let deadline = Instant::now() + at_most.duration();
        let mut reserved = None;
        let fired = tokio::select! {
            () = self.time_up(deadline) => Err(NoEvent),
            fired = wait.event(|event| self.accept(event).map(|fault| reserved = fault)) => fired,
        };

        match fired {
            Ok(Some(occurrence)) => {
                // `at_most` limits the wait for an event, but not its delay.
                _ = self.unless_load_ends(wait.state()).await;
                Some(StartEvent { occurrence, reserved })
            }
            // The condition has no event, so we only wait for the state.
            Ok(None) => {
                tokio::select! {
                    () = wait.state() => {}
                    () = self.time_up(deadline) => {}
                }
                None
            }
            Err(NoEvent) => None,
        }
    }

    /// Decides whether an event starts the fault. For a held system call, we either reserve the
    /// victims right away or reject the event. We can't keep the call waiting for another fault,
    /// because that fault's heal may need the call to finish.
    fn accept(&mut self, event: &Occurrence) -> Result<Option<ResolvedFault>, Skip> {
        self.source = Some(event.record.node);
        if event.call.is_none() {
            return Ok(None);
        }
        if self.quiet_period().is_some() {
            return Err(Skip::wait("the workload had asked for a quiet period"));
        }
        self.reserve().map(Some)
    }

    /// Waits until the previous fault allows this one to start. That fault's own wait is bounded.
    async fn await_turn(&mut self) -> Result<(), SkipReason> {
        let Some(mut previous) = self.turn.previous.take() else { return Ok(()) };
        // An error means that the previous fault's task has ended.
        self.unless_load_ends(previous.wait_for(|passed| *passed)).await.map(drop)
    }

    /// Chooses the victims and reserves them. Waits up to [`MAX_WAIT`] if no node has the selected
    /// role, or if a victim is reserved by another fault.
    pub(super) async fn resolve(&mut self) -> Result<ResolvedFault, SkipReason> {
        self.await_end_of_quiet_period().await?;
        let began = Instant::now();
        let deadline = began + MAX_WAIT;
        let too_late = self.limit().unwrap_or(deadline);
        let mut first_reason = None;

        // Clone outside the loop: `changed` returns at once on each new clone, which would spin.
        let mut status = self.shared.injector.status.clone();
        loop {
            self.skip_if_too_late()?;
            let reservations_change = self.shared.reservations.next_change();
            let reason = match self.reserve() {
                Ok(fault) => {
                    if let Some(reason) = first_reason {
                        let waited = began.elapsed().as_millis();
                        self.note(format!("waited {waited} ms: {reason}"));
                    }
                    return Ok(fault);
                }
                Err(skip) if skip.wait => skip.reason,
                Err(skip) => return Err(SkipReason(skip.reason)),
            };

            if Instant::now() >= deadline {
                let bound = MAX_WAIT.as_secs();
                return Err(SkipReason(format!("{reason}, waited {bound} s")));
            }
            first_reason.get_or_insert(reason);

            // Later faults may overtake this one while it waits, except with `in_order`, as in a replay.
            if !self.shared.in_order {
                self.turn.pass();
            }
            let next_attempt = async {
                tokio::select! {
                    Ok(()) = status.changed() => {}
                    () = reservations_change => {}
                    () = tokio::time::sleep_until(deadline.min(too_late)) => {}
                }
            };
            self.unless_load_ends(next_attempt).await?;
        }
    }

    /// Returns the time left in the fault-free period that the workload asked for, if any.
    fn quiet_period(&self) -> Option<Duration> {
        let until = *self.shared.injector.testbed.quiet_until()?.borrow();
        until.checked_duration_since(std::time::Instant::now())
    }

    async fn await_end_of_quiet_period(&self) -> Result<(), SkipReason> {
        while let Some(rest) = self.quiet_period() {
            if self.unless_load_ends(tokio::time::sleep(rest)).await.is_err() {
                return Err(SkipReason(
                    "the workload asked for a quiet period until the load ended".into(),
                ));
            }
        }
        Ok(())
    }

    /// Skips the fault if its `before` time has passed.
    fn skip_if_too_late(&self) -> Result<(), SkipReason> {
        if let Some(before) = self.fault.before
            && Instant::now() >= self.shared.instant_at(before.duration())
        {
            return Err(SkipReason(format!("it could not begin before {before}")));
        }
        Ok(())
    }

    /// Chooses the group that the fault's roles refer to. If the selector names a key, that is the
    /// key's current owner. Otherwise we pick a random group that owns a key, and stick with it. In
    /// a sharded store, a fault without a role has no group.
    fn choose_group(&mut self) {
        let owners = self.shared.injector.status.borrow().owners();
        let Some(owners) = owners else {
            // The store is not sharded.
            self.group = Some(GroupId::DEFAULT);
            return;
        };
        let Some(selector) = self.fault.fault.role() else { return };

        if let Some(key) = selector.key() {
            self.group = owners.get(key);
        } else if selector.is_role() && self.group.is_none() {
            let groups = owners.groups();
            let index = self.rng.random_range(0..groups.len().max(1));
            self.group = groups.into_iter().nth(index);
        }
    }

    /// Tries once to choose and reserve the victims.
    fn reserve(&mut self) -> Result<ResolvedFault, Skip> {
        self.choose_group();
        let view = ClusterView { source: self.source, ..self.shared.view(self.group) };
        let planned = &self.fault;
        let rng = &mut self.rng;
        let testbed = &*self.shared.injector.testbed;
        self.shared.reservations.reserve(Claim::for_fault(planned), testbed, |occupied| {
            choose_victims(planned, view, occupied, rng)
        })
    }
}

/// Chooses a fault's victims, avoiding the nodes that other faults hold. In `occupied`, the
/// `faulted` nodes are under another fault, and the `reserved` nodes are the subset that this fault
/// can't share.
fn choose_victims(
    planned: &PlannedFault,
    view: ClusterView,
    occupied: &Occupied,
    rng: &mut Stream,
) -> Result<ResolvedFault, Skip> {
    let Occupied { faulted, reserved } = occupied;
    let must_wait =
        |attempt: &Result<ResolvedFault, Skip>| matches!(attempt, Err(skip) if skip.wait);

    // Prefer nodes without any fault.
    let avoiding_faulted = ClusterView { faulted: faulted.clone(), ..view.clone() };
    let mut attempt = planned.fault.resolve(&avoiding_faulted, rng);

    // Rather than wait, share a node with a compatible fault. Failing that, let the plan's
    // `otherwise` node stand in for the selected role; in a replay, that is the recorded victim.
    let avoiding_reserved = ClusterView { faulted: reserved.clone(), ..view };
    if must_wait(&attempt) && faulted != reserved {
        attempt = planned.fault.resolve(&avoiding_reserved, rng);
    }
    if must_wait(&attempt)
        && let Some(node) = planned.otherwise
    {
        attempt = planned.fault.resolve(&avoiding_reserved.with_fallback(node), rng);
    }
    let resolved = attempt?;

    // A spare has links from the start, but no process until it joins.
    let needs_process =
        !matches!(planned.fault.needs().resource(), Resource::Links | Resource::Membership);
    if needs_process
        && let Some(node) =
            resolved.victims.iter().find(|node| avoiding_faulted.spares.contains(node))
    {
        return Err(Skip::wait(format!("{node} is not a member")));
    }

    // With `keep`, wait as long as this fault would leave no healthy majority.
    if planned.keep.is_some_and(|keep| !keep.allows(&avoiding_faulted, &resolved)) {
        return Err(Skip::wait(format!("faults on {} would leave no majority", faulted.len())));
    }
    Ok(resolved)
}
