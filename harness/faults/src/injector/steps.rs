//! Keeps the faults in a test's `steps` in their order.
//!
//! A step begins once every fault of the previous step has ended. Within a step, each fault waits
//! until the one before it is active. A skipped fault counts as both active and ended, so one event
//! that never happens doesn't block the rest of the test.
//!
//! A task may be over within a millisecond. So if the next fault waits for an event `within` it,
//! the task only starts its work once that fault is observing.

use splitbrain_history::operation::NodeId;
use splitbrain_record::StepId;
use tokio::sync::watch;

use crate::occurrences::Held;

/// What later faults can see of a fault. Its channel closes when the fault has ended.
#[derive(Clone, Copy, Default)]
struct Cue {
    is_active: bool,
    /// The victim of the latest fault that hit exactly one node, up to and including this fault.
    source: Option<NodeId>,
}

/// Hands out a [`Place`] to each fault, in plan order.
#[derive(Default)]
pub(super) struct Sequence {
    step: Option<StepId>,
    /// The faults that the current step has so far.
    members: Vec<watch::Receiver<Cue>>,
    /// The last fault's [`Place::watchers`].
    watchers: watch::Sender<()>,
}

impl Sequence {
    /// Appends a fault that belongs to `step`, and that may watch for events during the previous one.
    pub(super) fn push(&mut self, step: StepId, watches_previous: bool) -> Place {
        let previous = self.members.last().cloned();
        let is_new_step = self.step.replace(step) != Some(step);
        let previous_step =
            if is_new_step { std::mem::take(&mut self.members) } else { Vec::new() };

        let own = watch::Sender::default();
        self.members.push(own.subscribe());
        let watched = watches_previous.then(|| self.watchers.subscribe());
        self.watchers = watch::Sender::default();
        Place { previous_step, previous, own, watchers: self.watchers.clone(), watched }
    }
}

/// One fault's place in the steps. Dropping it ends the fault.
pub(super) struct Place {
    /// The faults that must end first. Only a step's first fault has any.
    previous_step: Vec<watch::Receiver<Cue>>,
    /// The fault just before this one.
    previous: Option<watch::Receiver<Cue>>,
    own: watch::Sender<Cue>,
    /// Has a receiver while the next fault is getting ready to watch this one.
    watchers: watch::Sender<()>,
    /// Holds back the previous fault's work until it is dropped.
    watched: Option<watch::Receiver<()>>,
}

impl Place {
    /// Waits until it is this fault's turn, and returns the node that `source` selects.
    pub(super) async fn reached(&mut self) -> Option<NodeId> {
        for earlier in &mut self.previous_step {
            while earlier.changed().await.is_ok() {}
        }

        let previous = self.previous.as_mut()?;
        previous.wait_for(|cue| cue.is_active).await.ok();
        let source = previous.borrow().source;
        self.own.send_modify(|cue| cue.source = source);
        source
    }

    /// Returns what holds back the previous fault's work, if this fault watches it.
    pub(super) fn take_watched(&mut self) -> Option<Held> {
        Some(Box::new(self.watched.take()?))
    }

    /// Waits until the next fault can no longer miss an event that this one causes.
    pub(super) async fn await_watcher(&self) {
        self.watchers.closed().await;
    }

    /// Lets the step's next fault start, now that this one is active on `victims`.
    pub(super) fn activate(&self, victims: &[NodeId]) {
        self.own.send_modify(|cue| {
            cue.is_active = true;
            if let [only] = victims {
                cue.source = Some(*only);
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    fn places<const N: usize>(steps: [u32; N]) -> [Place; N] {
        let mut sequence = Sequence::default();
        steps.map(|step| sequence.push(StepId(step), false))
    }

    #[test]
    fn a_fault_does_no_work_until_the_next_one_is_watching() {
        let mut sequence = Sequence::default();
        let task = sequence.push(StepId(1), false);
        let mut kill = sequence.push(StepId(1), true);

        let held = kill.take_watched();
        assert_eq!(task.await_watcher().now_or_never(), None);

        drop(held);
        assert_eq!(task.await_watcher().now_or_never(), Some(()));
        assert_eq!(kill.await_watcher().now_or_never(), Some(()));
    }

    #[test]
    fn a_fault_waits_until_the_one_before_it_is_active() {
        let [first, mut second] = places([1, 1]);
        assert_eq!(second.reached().now_or_never(), None);

        first.activate(&[NodeId(2)]);
        assert_eq!(second.reached().now_or_never(), Some(Some(NodeId(2))));
    }

    #[test]
    fn a_step_waits_until_all_faults_of_the_previous_step_have_ended() {
        let [first, second, mut third] = places([1, 1, 2]);
        second.activate(&[NodeId(1)]);
        drop(second);
        assert_eq!(third.reached().now_or_never(), None);

        drop(first);
        assert_eq!(third.reached().now_or_never(), Some(Some(NodeId(1))));
    }

    #[test]
    fn the_source_outlasts_a_skipped_fault_and_a_fault_on_several_nodes() {
        let [first, mut skipped, mut on_several, mut last] = places([1; 4]);
        first.activate(&[NodeId(3)]);
        skipped.reached().now_or_never().unwrap();
        drop(skipped);
        on_several.reached().now_or_never().unwrap();
        on_several.activate(&[NodeId(1), NodeId(2)]);

        assert_eq!(last.reached().now_or_never(), Some(Some(NodeId(3))));
    }
}
