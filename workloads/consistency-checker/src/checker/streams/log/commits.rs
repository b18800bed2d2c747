//! Checks that consumers get only committed messages. A sender must therefore commit before any
//! transaction that polls its message, and cannot commit before its own invocation.

use super::offsets::OffsetIndex;
use super::{History, LogViolation, Message, push};
use crate::checker::observation::numbered;
use crate::checker::support::findings::Findings;
use crate::history::OperationId;
use crate::verdict::AnomalyKind;

/// A write-read dependency: `by` polled a message of `sender`.
struct Dependency {
    sender: OperationId,
    by: OperationId,
    at: Message,
}

/// Visits the transactions in topological order, and returns the cycles that prevent one.
pub(super) fn check(
    history: &History,
    offsets: &OffsetIndex,
    findings: &mut Findings<LogViolation>,
) -> Vec<Vec<OperationId>> {
    let mut dependencies: Vec<Dependency> = Vec::new();
    for (by, operation) in numbered(&history.operations) {
        for at in operation.what.polled() {
            match offsets.sender(at) {
                Some(sender) if sender == by => {
                    push(findings, AnomalyKind::G1c, by, LogViolation::OwnMessage { at });
                }
                Some(sender) => dependencies.push(Dependency { sender, by, at }),
                None => {}
            }
        }
    }
    dependencies.sort_by_key(|edge| (edge.sender, edge.by));
    dependencies.dedup_by_key(|edge| (edge.sender, edge.by));
    let count = history.operations.len();
    let mut in_degree = vec![0_u32; count];
    for edge in &dependencies {
        in_degree[edge.by.0 as usize] += 1;
    }
    // For each operation, the latest invocation among itself and all that must commit before it.
    let mut since: Vec<OperationId> = (0..count as u32).map(OperationId).collect();
    let mut ready: Vec<OperationId> =
        since.iter().copied().filter(|id| in_degree[id.0 as usize] == 0).collect();
    while let Some(sender) = ready.pop() {
        let first = dependencies.partition_point(|edge| edge.sender < sender);
        for Dependency { by, at, .. } in
            dependencies[first..].iter().take_while(|edge| edge.sender == sender)
        {
            let (since_sender, reader) = (since[sender.0 as usize], by.0 as usize);
            let began = history.operations[since_sender.0 as usize].began;
            if history.operations[reader].ended.is_some_and(|ended| ended < began) {
                let proof = LogViolation::FutureRead { at: *at, sender, since: since_sender };
                push(findings, AnomalyKind::FutureRead, *by, proof);
            }
            // IDs are in order of invocation.
            since[reader] = since[reader].max(since_sender);
            in_degree[reader] -= 1;
            if in_degree[reader] == 0 {
                ready.push(*by);
            }
        }
    }
    cycles(&dependencies, &mut in_degree, findings)
}

/// Returns the cycles among the transactions that the topological sort left over.
fn cycles(
    dependencies: &[Dependency],
    in_degree: &mut [u32],
    findings: &mut Findings<LogViolation>,
) -> Vec<Vec<OperationId>> {
    // For each leftover transaction, one dependency on another leftover one.
    let mut predecessor: Vec<Option<usize>> = vec![None; in_degree.len()];
    for (index, edge) in dependencies.iter().enumerate() {
        if in_degree[edge.sender.0 as usize] > 0 {
            predecessor[edge.by.0 as usize] = Some(index);
        }
    }
    let mut all = Vec::new();
    for start in 0..in_degree.len() {
        let (mut at, mut path) = (start, Vec::new());
        // An in-degree of zero marks a transaction as visited.
        while in_degree[at] > 0 {
            in_degree[at] = 0;
            let Some(edge) = predecessor[at] else { break };
            path.push((OperationId(at as u32), edge));
            at = dependencies[edge].sender.0 as usize;
        }
        let Some(first) = path.iter().position(|(id, _)| id.0 as usize == at) else { continue };
        let (by, edge) = path[first];
        all.push(path[first..].iter().map(|(id, _)| *id).collect());
        let proof = LogViolation::Cycle { at: dependencies[edge].at, cycle: all.len() - 1 };
        push(findings, AnomalyKind::G1c, by, proof);
    }
    all
}
