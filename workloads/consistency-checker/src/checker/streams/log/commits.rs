//! Checks that consumers get only committed messages. A sender must therefore commit before any
//! transaction that polls its message, and cannot commit before its own invocation.

use super::offsets::OffsetIndex;
use super::{History, LogViolation, Message, report};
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

/// Reports the transactions that polled a message before it can have been committed. Visits them in
/// topological order, each sender before its readers, and returns the cycles that prevent such an order.
pub(super) fn check(
    history: &History,
    offsets: &OffsetIndex,
    findings: &mut Findings<LogViolation>,
) -> Vec<Vec<OperationId>> {
    let dependencies = find_dependencies(history, offsets, findings);
    let mut in_degree = vec![0_u32; history.operations.len()];
    for edge in &dependencies {
        in_degree[edge.by.0 as usize] += 1;
    }

    // For each operation, the latest invocation among itself and all that must commit before it.
    let mut latest: Vec<OperationId> =
        (0..history.operations.len() as u32).map(OperationId).collect();
    let mut ready: Vec<OperationId> =
        latest.iter().copied().filter(|id| in_degree[id.0 as usize] == 0).collect();

    while let Some(sender) = ready.pop() {
        let since = latest[sender.0 as usize];
        // The dependencies are sorted by sender.
        let first = dependencies.partition_point(|edge| edge.sender < sender);
        for edge in dependencies[first..].iter().take_while(|edge| edge.sender == sender) {
            let reader = edge.by.0 as usize;
            if history.operations[reader].is_before(&history.operations[since.0 as usize]) {
                let proof = LogViolation::FutureRead { at: edge.at, sender, since };
                report(findings, AnomalyKind::FutureRead, edge.by, proof);
            }

            // IDs are in order of invocation.
            latest[reader] = latest[reader].max(since);
            in_degree[reader] -= 1;
            if in_degree[reader] == 0 {
                ready.push(edge.by);
            }
        }
    }

    find_cycles(&dependencies, &mut in_degree, findings)
}

/// Returns one dependency for each pair of a sender and a reader, sorted by sender. Reports the
/// transactions that polled their own messages.
fn find_dependencies(
    history: &History,
    offsets: &OffsetIndex,
    findings: &mut Findings<LogViolation>,
) -> Vec<Dependency> {
    let mut dependencies: Vec<Dependency> = Vec::new();
    for (by, operation) in numbered(&history.operations) {
        for at in operation.what.polled() {
            match offsets.sender(at) {
                Some(sender) if sender == by => {
                    report(findings, AnomalyKind::G1c, by, LogViolation::OwnMessage { at });
                }
                Some(sender) => dependencies.push(Dependency { sender, by, at }),
                None => {}
            }
        }
    }

    dependencies.sort_by_key(|edge| (edge.sender, edge.by));
    dependencies.dedup_by_key(|edge| (edge.sender, edge.by));
    dependencies
}

/// Reports and returns the cycles among the transactions that the topological sort left over. Those have an
/// `in_degree` above zero, which this function clears.
fn find_cycles(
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

    let mut cycles = Vec::new();
    for start in 0..in_degree.len() {
        // Follow the predecessors up to a visited transaction, which an in-degree of zero marks.
        let mut current = start;
        let mut path = Vec::new();
        while in_degree[current] > 0 {
            in_degree[current] = 0;
            let Some(edge) = predecessor[current] else { break };
            path.push((OperationId(current as u32), edge));
            current = dependencies[edge].sender.0 as usize;
        }

        // If that transaction is on this path, the rest of the path is a new cycle.
        let Some(first) = path.iter().position(|(id, _)| id.0 as usize == current) else {
            continue;
        };
        let (by, edge) = path[first];
        let proof = LogViolation::Cycle { at: dependencies[edge].at, cycle: cycles.len() };
        report(findings, AnomalyKind::G1c, by, proof);
        cycles.push(path[first..].iter().map(|(id, _)| *id).collect());
    }
    cycles
}
