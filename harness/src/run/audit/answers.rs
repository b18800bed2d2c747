//! Finds the ordinary final reads that two nodes answered differently.
//!
//! Durability is judged by the last answer, and many promises allow another node's to be stale. But it must
//! not stay so. A write of unknown outcome may have taken effect between the two, so a probe asks both again.

use std::collections::BTreeMap;

use splitbrain_reports::record::ProbeScope;
use splitbrain_workloads::history::History;
use splitbrain_workloads::operation::{NodeId, Op, OpKind, Reply, Value};

use super::requirements::{Refusals, Requirement};

/// Returns a requirement for each node whose answer to a final read differs from the last answer.
pub(super) fn of_differences(history: &History) -> Vec<Requirement> {
    let mut answers = BTreeMap::<_, Vec<_>>::new();
    for read in history.operations.iter().filter(|read| read.is_final && is_comparable(&read.op)) {
        if let (Some(node), Some(reply)) = (read.node, read.reply()) {
            let of_read = answers.entry((read.op.kind(), read.op.key())).or_default();
            of_read.retain(|(other, _, _)| *other != node);
            of_read.push((node, &read.op, reply));
        }
    }

    let mut requirements = Vec::new();
    for mut of_read in answers.into_values() {
        let (reference, read, expected) = of_read.pop().expect("an entry has an answer");
        for (node, _, reply) in of_read {
            if !reply.has_same_data(expected, read) {
                requirements.push(Requirement {
                    example: read.clone(),
                    scope: ProbeScope::Node(node),
                    refusals: Refusals::Unknown,
                    same_as: Some(reference),
                });
            }
        }
    }
    requirements
}

/// Says how an answer differs from the one of the node `reference`.
pub(super) fn describe(answer: &Reply, reference: NodeId, expected: &Reply) -> String {
    let shown =
        |held: &Option<Value>| held.map_or("nothing".to_string(), |value| value.to_string());
    let first_missing =
        |from: &[Value], all: &[Value]| all.iter().copied().find(|value| !from.contains(value));

    match (answer, expected) {
        (Reply::Read(held), Reply::Read(expected)) => {
            format!("it returned {}, and {reference} returned {}", shown(held), shown(expected))
        }
        (Reply::Listed(held), Reply::Listed(expected)) => {
            match (first_missing(held, expected), first_missing(expected, held)) {
                (Some(value), _) => format!("it lacked {value}, which {reference} returned"),
                (_, Some(value)) => format!("it returned {value}, which {reference} lacked"),
                _ => format!("{reference} returned its elements in another order or number"),
            }
        }
        _ => format!("{reference} returned other values"),
    }
}

/// Streams arrive in batches, and siblings carry a context. Their own checkers compare the nodes.
fn is_comparable(read: &Op) -> bool {
    !read.is_local() && !matches!(read.kind(), OpKind::Watch | OpKind::Poll | OpKind::ReadSiblings)
}
