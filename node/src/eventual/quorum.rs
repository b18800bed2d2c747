//! Counts the responses in one request phase.

use super::placement::{NodeSet, Place, Target};
use crate::settings::{Bug, Bugs};

#[derive(Debug)]
pub(super) struct Quorum {
    asked: NodeSet,
    answered: NodeSet,
    /// The nodes in `answered` that refused.
    refused: NodeSet,
    /// How many more responses we need.
    missing: usize,
}

impl Quorum {
    pub(super) fn new(asked: &[Target], needed: usize) -> Self {
        let asked = asked.iter().map(|target| target.node).collect();
        Quorum { asked, answered: NodeSet::EMPTY, refused: NodeSet::EMPTY, missing: needed }
    }

    /// Counts a response at the coordinator `me`. Returns whether we were waiting for it.
    pub(super) fn count(&mut self, from: Place, me: Place, bugs: Bugs) -> bool {
        if !self.awaited().contains(from) {
            return false;
        }
        let weight = if from == me && bugs.has(Bug::CountAnswerTwice) { 2 } else { 1 };
        self.answered = self.answered.union(NodeSet::single(from));
        self.missing = self.missing.saturating_sub(weight);
        true
    }

    /// Records a refusal, which doesn't count towards the quorum.
    pub(super) fn count_refusal(&mut self, from: Place) {
        if self.awaited().contains(from) {
            self.answered = self.answered.union(NodeSet::single(from));
            self.refused = self.refused.union(NodeSet::single(from));
        }
    }

    pub(super) fn refusals(&self) -> usize {
        self.refused.len()
    }

    pub(super) fn is_reached(&self) -> bool {
        self.missing == 0
    }

    /// The nodes that haven't responded yet.
    pub(super) fn awaited(&self) -> NodeSet {
        self.asked.minus(self.answered)
    }
}
