//! Notices when a node begins to refuse writes during a disk fault.
//!
//! For example, many storage engines turn read-only after a failed sync. Such a node still passes
//! its readiness check, so only its responses to the clients show that it has stopped.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use splitbrain_history::operation::{NodeId, Op, Outcome};

use super::Cluster;

/// A node was accepting writes when a fault began if it had acknowledged one within this time.
const RECENTLY: Duration = Duration::from_secs(5);

/// How each node has responded to writes.
#[derive(Default)]
pub(super) struct Refusals(Mutex<BTreeMap<NodeId, Responses>>);

#[derive(Clone, Copy, Default)]
struct Responses {
    acknowledged: Option<Instant>,
    /// The latest refusal, unless a write has been acknowledged since.
    refused: Option<Instant>,
    /// Whether the node was accepting writes when its latest disk fault began.
    was_accepting: bool,
    /// Whether it was a leader then.
    was_leader: bool,
}

impl Refusals {
    /// Notes that a disk fault begins.
    pub(super) fn watch(&self, node: NodeId, is_leader: bool) {
        let mut nodes = self.0.lock();
        let responses = nodes.entry(node).or_default();
        responses.was_accepting = responses.acknowledged.is_some_and(|at| at.elapsed() < RECENTLY);
        responses.was_leader = is_leader;
    }

    /// Returns when a node last refused a write, if it has stopped accepting them. A leader that has
    /// stepped down may refuse like any other follower.
    pub(super) fn latest(&self, node: NodeId, is_leader: bool) -> Option<Instant> {
        let responses = *self.0.lock().get(&node)?;
        let has_stepped_down = responses.was_leader && !is_leader;
        if responses.was_accepting && !has_stepped_down { responses.refused } else { None }
    }

    fn acknowledge(&self, node: NodeId) {
        let mut nodes = self.0.lock();
        let responses = nodes.entry(node).or_default();
        responses.acknowledged = Some(Instant::now());
        responses.refused = None;
    }

    fn refuse(&self, node: NodeId) {
        self.0.lock().entry(node).or_default().refused = Some(Instant::now());
    }
}

/// Returns whether a request failed so quickly that the node must have refused it, rather than let it
/// time out.
pub(super) fn is_prompt(took: Duration, timeout: Duration) -> bool {
    took < timeout / 2
}

impl Cluster {
    /// Notes how a node responded to a client's operation.
    pub fn note_response(
        &self,
        node: NodeId,
        op: &Op,
        outcome: &Outcome,
        took: Duration,
        timeout: Duration,
    ) {
        let is_error = !matches!(outcome, Outcome::Ok(_)) && !outcome.is_unsupported();
        if op.is_acknowledged_write(outcome) {
            self.refusals.acknowledge(node);
        } else if is_error && !op.is_read() && is_prompt(took, timeout) {
            self.refusals.refuse(node);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODE: NodeId = NodeId(1);

    #[test]
    fn a_node_has_stopped_only_if_it_accepted_writes_before_the_fault_and_none_since() {
        let refusals = Refusals::default();
        refusals.watch(NODE, false);
        refusals.refuse(NODE);
        assert_eq!(refusals.latest(NODE, false), None, "it has always refused");

        refusals.acknowledge(NODE);
        refusals.watch(NODE, true);
        refusals.refuse(NODE);
        assert!(refusals.latest(NODE, true).is_some());
        assert_eq!(refusals.latest(NODE, false), None, "it has stepped down");

        refusals.acknowledge(NODE);
        assert_eq!(refusals.latest(NODE, true), None);
    }
}
