//! Tracks each node's latest response to each read, and how much the nodes disagree.
//!
//! For example, if n1 and n2 list the elements `[1, 2, 3]` and n3 lists `[1, 2]`, we've compared
//! three elements, and one differs.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use splitbrain_history::operation::{Key, NodeId, Op, Outcome, Reply};
use splitbrain_record::{ReplicaComparison, Window};

/// One node's or client's responses, by read index.
pub(crate) type Answers = BTreeMap<usize, Outcome>;

/// What we know about each node's data. Any response other than [`Outcome::Ok`] means that the node
/// has no copy to compare.
pub(crate) struct Replicas {
    pub reads: Vec<Op>,
    answers: BTreeMap<NodeId, Answers>,
}

/// How much the nodes' responses to one read differ.
struct Difference {
    /// The number of keys or elements that the read covers.
    compared: u64,
    /// How many keys or elements the nodes disagree on.
    differing: u64,
}

impl Replicas {
    pub(crate) fn new(nodes: &[NodeId], reads: Vec<Op>) -> Replicas {
        Replicas { reads, answers: nodes.iter().map(|node| (*node, Answers::new())).collect() }
    }

    /// Returns the indices of all reads.
    pub(crate) fn all(&self) -> Vec<usize> {
        (0..self.reads.len()).collect()
    }

    /// Counts the reads that have a response, over all nodes.
    pub(crate) fn responses(&self) -> usize {
        self.answers.values().map(Answers::len).sum()
    }

    /// Returns the indices of reads that lack a response from some node, or whose responses differ.
    pub(crate) fn unsettled(&self) -> Vec<usize> {
        let is_missing = |index| self.answers.values().any(|answers| !answers.contains_key(&index));
        let is_unsettled =
            |index: &usize| is_missing(*index) || self.difference(*index).differing > 0;
        (0..self.reads.len()).filter(is_unsettled).collect()
    }

    /// Returns the keys for which the nodes' responses differ.
    pub(crate) fn differing_keys(&self) -> BTreeSet<Key> {
        let differing = (0..self.reads.len()).filter(|index| self.difference(*index).differing > 0);
        differing.map(|index| self.reads[index].key().clone()).collect()
    }

    /// Returns a read's replies from the nodes that have a copy of its data.
    fn replies(&self, index: usize) -> impl Iterator<Item = (NodeId, &Reply)> {
        self.answers.iter().filter_map(move |(node, answers)| match answers.get(&index)? {
            Outcome::Ok(reply) => Some((*node, reply)),
            Outcome::Fail(_) | Outcome::Info(_) => None,
        })
    }

    /// Records one round's responses, and returns how much the nodes differ now. If the round only
    /// repeated some reads, we use the earlier responses for the rest.
    ///
    /// `round` holds each node's responses, in node order. A node with fewer than `reads_sent`
    /// responses counts as not responding. The result also says whether any node `changed` an
    /// earlier response, which shows that it's still catching up.
    pub(crate) fn update(
        &mut self,
        round: Vec<Answers>,
        reads_sent: usize,
        took: Window,
    ) -> ReplicaComparison {
        let mut round = round.into_iter();
        let mut silent = Vec::new();
        let mut changed = false;
        for (node, stored_answers) in &mut self.answers {
            let new_answers = round.next().unwrap_or_default();
            if new_answers.len() < reads_sent {
                silent.push(*node);
            }
            for (index, answer) in new_answers {
                if let Some(earlier) = stored_answers.get(&index) {
                    changed |= has_changed(earlier, &answer, &self.reads[index]);
                }
                stored_answers.insert(index, answer);
            }
        }

        let mut compared = 0;
        let mut differing = 0;
        for index in 0..self.reads.len() {
            let difference = self.difference(index);
            compared += difference.compared;
            differing += difference.differing;
        }
        ReplicaComparison { began: took.from, ended: took.to, compared, differing, silent, changed }
    }

    /// Compares the replies to one read. Each list element counts separately, and any other reply
    /// counts as one key.
    fn difference(&self, index: usize) -> Difference {
        let replies: Vec<&Reply> = self.replies(index).map(|(_, reply)| reply).collect();

        // Count how many nodes have each list element.
        let mut holders = HashMap::<_, usize>::new();
        for reply in &replies {
            let Reply::Listed(elements) = reply else { continue };
            for element in elements.iter().collect::<HashSet<_>>() {
                *holders.entry(element).or_default() += 1;
            }
        }
        let missing_somewhere = holders.values().filter(|count| **count < replies.len()).count();

        let read = &self.reads[index];
        let differs = replies.windows(2).any(|pair| !pair[0].has_same_data(pair[1], read));
        Difference {
            compared: holders.len().max(1) as u64,
            differing: missing_somewhere.max(usize::from(differs)) as u64,
        }
    }
}

/// Returns whether a final read got a response that needs no retry. That includes an invalid
/// response, since the run can't pass after one anyway.
pub(crate) fn is_answer(outcome: &Outcome) -> bool {
    matches!(outcome, Outcome::Ok(_)) || outcome.is_no_replica() || outcome.as_invalid().is_some()
}

/// Returns whether a node's copy changed, appeared or disappeared between two responses to `read`.
fn has_changed(earlier: &Outcome, later: &Outcome, read: &Op) -> bool {
    match (earlier, later) {
        (Outcome::Ok(old), Outcome::Ok(new)) => !old.has_same_data(new, read),
        (Outcome::Ok(_), _) | (_, Outcome::Ok(_)) => true,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use splitbrain_history::operation::{Consistency, Reason, Value};

    use super::*;

    fn list(elements: &[i64]) -> Answers {
        [(0, Outcome::Ok(Reply::Listed(elements.iter().copied().map(Value).collect())))].into()
    }

    #[test]
    fn nodes_are_compared_by_their_latest_answers() {
        let read = Op::List { prefix: Key::new("s/"), consistency: Consistency::Local };
        let mut replicas = Replicas::new(&[NodeId(1), NodeId(2), NodeId(3)], vec![read]);
        let mut update = |first, second| {
            let third = [(0, Outcome::Fail(Reason::new(Reason::NO_REPLICA)))].into();
            let round = replicas.update(vec![first, second, third], 1, Window::default());
            (round.differing, round.compared, round.changed, round.silent.len())
        };
        assert_eq!(update(list(&[1, 2]), list(&[2, 3])), (2, 3, false, 0));
        assert_eq!(update(list(&[1, 2, 3]), list(&[3, 2, 1])), (0, 3, true, 0), "another order");
        assert_eq!(update(list(&[1, 2, 3]), list(&[1, 2, 3])), (0, 3, false, 0));
        assert_eq!(update(list(&[1, 2, 3]), Answers::new()), (0, 3, false, 1));
    }
}
