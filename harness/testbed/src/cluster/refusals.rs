//! Notices when a node begins to refuse writes during a disk fault.
//!
//! For example, many storage engines turn read-only after a failed sync. Such a node still passes
//! its readiness check, so only its responses to the clients show that it has stopped.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use splitbrain_history::operation::{NodeId, Op, Outcome, Reason};

use super::Cluster;

/// A node was accepting writes when a fault began if it had acknowledged one within this time.
const RECENTLY: Duration = Duration::from_secs(5);

/// How many of a healthy node's reasons for refusing we remember.
const REASONS_MAX: usize = 32;

/// How each node has responded to writes.
#[derive(Default)]
pub(super) struct Refusals(Mutex<BTreeMap<NodeId, Responses>>);

#[derive(Default)]
struct Responses {
    acknowledged: Option<Instant>,
    /// The latest refusal and its reason, unless a write has been acknowledged since.
    refused: Option<(Instant, Reason)>,
    /// The reasons that the node has given before any disk fault, such as not being the leader.
    usual_reasons: BTreeSet<Reason>,
    /// Whether the node has had a disk fault.
    is_watched: bool,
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
        responses.is_watched = true;
    }

    /// Returns when a node last refused a write, if it has stopped accepting them. A leader that has
    /// stepped down may refuse, but only like any other follower.
    pub(super) fn latest(&self, node: NodeId, is_leader: bool) -> Option<Instant> {
        let nodes = self.0.lock();
        let responses = nodes.get(&node)?;
        let (refused, reason) = responses.refused.as_ref()?;

        // If no follower has ever refused, we can't tell how one would.
        let mut usual = nodes.values().flat_map(|other| &other.usual_reasons).peekable();
        let is_usual = usual.peek().is_none() || usual.any(|other| other == reason);
        let has_stepped_down = responses.was_leader && !is_leader;
        (responses.was_accepting && !(has_stepped_down && is_usual)).then_some(*refused)
    }

    fn acknowledge(&self, node: NodeId) {
        let mut nodes = self.0.lock();
        let responses = nodes.entry(node).or_default();
        responses.acknowledged = Some(Instant::now());
        responses.refused = None;
    }

    fn refuse(&self, node: NodeId, reason: &Reason) {
        let reason = reason.generalized();
        let mut nodes = self.0.lock();
        let responses = nodes.entry(node).or_default();
        if !responses.is_watched && responses.usual_reasons.len() < REASONS_MAX {
            responses.usual_reasons.insert(reason.clone());
        }
        responses.refused = Some((Instant::now(), reason));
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
        if op.is_acknowledged_write(outcome) {
            self.refusals.acknowledge(node);
        } else if let Outcome::Fail(reason) | Outcome::Info(reason) = outcome
            && !outcome.is_unsupported()
            && !op.is_read()
            && is_prompt(took, timeout)
        {
            self.refusals.refuse(node, reason);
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
        refusals.refuse(NODE, &Reason::new("read-only"));
        assert_eq!(refusals.latest(NODE, false), None, "it has always refused");

        refusals.acknowledge(NODE);
        refusals.watch(NODE, true);
        refusals.refuse(NODE, &Reason::new("read-only"));
        assert!(refusals.latest(NODE, true).is_some());
        assert_eq!(refusals.latest(NODE, false), None, "it has stepped down");

        refusals.refuse(NodeId(2), &Reason::new("not-leader"));
        assert!(refusals.latest(NODE, false).is_some(), "a follower gives another reason");

        refusals.acknowledge(NODE);
        assert_eq!(refusals.latest(NODE, true), None);
    }
}
