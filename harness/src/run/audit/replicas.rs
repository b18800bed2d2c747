//! The latest answer of each node to each of a list of reads, and how much these answers differ.

use std::collections::{BTreeMap, HashMap, HashSet};

use splitbrain_reports::measure::Window;
use splitbrain_reports::record::ReplicaComparison;
use splitbrain_workloads::operation::{NodeId, Op, Outcome, Reply};

/// The answers of one node or client, by the index of the read.
pub(super) type Answers = BTreeMap<usize, Outcome>;

/// What the nodes are known to hold. An answer other than [`Outcome::Ok`] means that the node has no
/// copy to compare.
pub(super) struct Replicas {
    pub reads: Vec<Op>,
    answers: BTreeMap<NodeId, Answers>,
}

impl Replicas {
    pub(super) fn new(nodes: &[NodeId], reads: Vec<Op>) -> Replicas {
        Replicas { reads, answers: nodes.iter().map(|node| (*node, Answers::new())).collect() }
    }

    /// Returns the indices of all reads.
    pub(super) fn all(&self) -> Vec<usize> {
        (0..self.reads.len()).collect()
    }

    /// Returns the indices of the reads that a node has not answered, or whose answers differ.
    pub(super) fn unsettled(&self) -> Vec<usize> {
        let is_missing = |index| self.answers.values().any(|answers| !answers.contains_key(&index));
        let is_unsettled = |index: &usize| is_missing(*index) || self.difference(*index).1 > 0;
        (0..self.reads.len()).filter(is_unsettled).collect()
    }

    /// Returns the replies of the nodes that have a copy of what a read asks for.
    fn replies(&self, index: usize) -> impl Iterator<Item = (NodeId, &Reply)> {
        self.answers.iter().filter_map(move |(node, answers)| match answers.get(&index)? {
            Outcome::Ok(reply) => Some((*node, reply)),
            Outcome::Fail(_) | Outcome::Info(_) => None,
        })
    }

    /// Adds a round in which each node was sent `asked` reads, and compares the nodes. `round` has
    /// their answers in the order of the nodes.
    pub(super) fn update(
        &mut self,
        round: Vec<Answers>,
        asked: usize,
        took: Window,
    ) -> ReplicaComparison {
        let (mut round, mut silent, mut changed) = (round.into_iter(), Vec::new(), false);
        for (node, known) in &mut self.answers {
            let answers = round.next().unwrap_or_default();
            silent.extend((answers.len() < asked).then_some(*node));
            for (index, answer) in answers {
                changed |= match (known.get(&index), &answer) {
                    (Some(Outcome::Ok(old)), Outcome::Ok(new)) => {
                        !old.has_same_data(new, &self.reads[index])
                    }
                    (Some(Outcome::Ok(_)), _) | (Some(_), Outcome::Ok(_)) => true,
                    _ => false,
                };
                known.insert(index, answer);
            }
        }
        let differences = (0..self.reads.len()).map(|index| self.difference(index));
        let (compared, differing) =
            differences.fold((0, 0), |sum, (keys, differing)| (sum.0 + keys, sum.1 + differing));
        ReplicaComparison { began: took.from, ended: took.to, compared, differing, silent, changed }
    }

    /// Returns the number of keys or elements that a read covers, and of those that differ.
    fn difference(&self, index: usize) -> (u64, u64) {
        let replies: Vec<&Reply> = self.replies(index).map(|(_, reply)| reply).collect();
        let mut holders = HashMap::<_, usize>::new();
        for reply in &replies {
            let Reply::Listed(elements) = reply else { continue };
            for element in elements.iter().collect::<HashSet<_>>() {
                *holders.entry(element).or_default() += 1;
            }
        }
        let missing = holders.values().filter(|holders| **holders < replies.len()).count();
        let differs =
            replies.windows(2).any(|pair| !pair[0].has_same_data(pair[1], &self.reads[index]));
        (holders.len().max(1) as u64, missing.max(differs.into()) as u64)
    }
}

#[cfg(test)]
mod tests {
    use splitbrain_workloads::operation::{Consistency, Key, Reason, Value};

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
