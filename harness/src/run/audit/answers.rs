//! Finds the ordinary final reads that two nodes did not answer alike.
//!
//! Durability is judged by the last answer, and many promises allow another node's to be stale. But it must
//! not stay so. A write of unknown outcome may have taken effect between the two, so a probe asks both again.

use std::collections::BTreeMap;

use splitbrain_reports::record::ProbeScope;
use splitbrain_workloads::history::History;
use splitbrain_workloads::operation::{Key, NodeId, Op, OpKind, Reply, Value};

use super::requirements::{Goal, Refusals, Requirement};

/// The last answer of each node to each ordinary final read, in the order of time.
pub(super) struct FinalAnswers<'a>(BTreeMap<(OpKind, &'a Key), Vec<Answer<'a>>>);

struct Answer<'a> {
    node: NodeId,
    read: &'a Op,
    reply: &'a Reply,
}

impl<'a> FinalAnswers<'a> {
    pub(super) fn from_history(history: &'a History) -> Self {
        let mut answers = BTreeMap::<_, Vec<Answer>>::new();
        for read in &history.operations {
            if read.is_final
                && is_comparable(&read.op)
                && let Some(node) = read.node
                && let Some(reply) = read.reply()
            {
                let of_read = answers.entry((read.op.kind(), read.op.key())).or_default();
                of_read.retain(|earlier| earlier.node != node);
                of_read.push(Answer { node, read: &read.op, reply });
            }
        }
        FinalAnswers(answers)
    }

    /// Returns a requirement for each node whose answer to a read differs from the last answer.
    pub(super) fn differences(&self) -> Vec<Requirement> {
        let mut requirements = Vec::new();
        for of_read in self.0.values() {
            let (last, others) = of_read.split_last().expect("an entry has an answer");
            for other in others {
                if !other.reply.has_same_data(last.reply, last.read) {
                    requirements.push(Requirement {
                        example: last.read.clone(),
                        goal: Goal::SameAnswer { node: other.node, reference: last.node },
                        refusals: Refusals::Inconclusive,
                    });
                }
            }
        }
        requirements
    }

    /// If a requirement repeats a final read that another node has answered, returns one that also demands
    /// the same answer. No checker sees the answer to a probe.
    pub(super) fn as_comparison(&self, requirement: &Requirement) -> Option<Requirement> {
        let Goal::Served(ProbeScope::Node(node)) = requirement.goal else { return None };
        let read = &requirement.example;
        let answers = self.0.get(&(read.kind(), read.key()))?;
        let last = answers.iter().rfind(|answer| answer.node != node && answer.read == read)?;

        let goal = Goal::SameAnswer { node, reference: last.node };
        Some(Requirement { goal, ..requirement.clone() })
    }
}

/// Says how an answer differs from the one of the node `reference`.
pub(super) fn describe(answer: &Reply, reference: NodeId, expected: &Reply) -> String {
    match (answer, expected) {
        (Reply::Read(held), Reply::Read(expected)) => {
            format!("it returned {}, and {reference} returned {}", shown(*held), shown(*expected))
        }
        (Reply::Listed(held), Reply::Listed(expected)) => {
            if let Some(value) = expected.iter().find(|value| !held.contains(value)) {
                format!("it lacked {value}, which {reference} returned")
            } else if let Some(value) = held.iter().find(|value| !expected.contains(value)) {
                format!("it returned {value}, which {reference} lacked")
            } else {
                format!("{reference} returned its elements in another order or number")
            }
        }
        _ => format!("{reference} returned other values"),
    }
}

/// Returns the value of a register, and for other replies only that they were out of date.
pub(super) fn summarize(stale: &Reply) -> String {
    if let Reply::Read(held) = stale { shown(*held) } else { "an older state".to_string() }
}

/// Returns the result of a read as a message shows it.
pub(super) fn shown(held: Option<Value>) -> String {
    held.map_or("nothing".to_string(), |value| value.to_string())
}

/// Streams arrive in batches, and siblings carry a context. Their own checkers compare the nodes.
fn is_comparable(read: &Op) -> bool {
    !read.is_local() && !matches!(read.kind(), OpKind::Watch | OpKind::Poll | OpKind::ReadSiblings)
}
