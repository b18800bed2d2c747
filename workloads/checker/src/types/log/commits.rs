//! Checks that consumers only get committed messages.
//!
//! A sender must commit before any transaction that polls its message, and cannot commit before its
//! own invocation. For example, if T1 and T2 each polled a message from the other, neither can have
//! committed first, so we report G1c.

use splitbrain_history::OperationId;
use splitbrain_history::verdict::AnomalyKind;

use super::offsets::OffsetIndex;
use super::{History, LogViolation, Message, report};
use crate::support::findings::Findings;
use crate::support::observation::numbered;

/// A write-read dependency: `reader` polled a message from `sender`.
struct Dependency {
    sender: OperationId,
    reader: OperationId,
    message: Message,
}

/// Reports the transactions that polled a message before it could have been committed.
///
/// A sender commits before its messages' readers, and this is transitive: if C polled a message
/// from B, and B polled one from A, then C must not end before A or B began. So we visit the
/// transactions in topological order, with each sender before its readers. Reports and returns the
/// cycles that prevent such an order.
pub(super) fn check(
    history: &History,
    offsets: &OffsetIndex,
    findings: &mut Findings<LogViolation>,
) -> Vec<Vec<OperationId>> {
    let dependencies = find_dependencies(history, offsets, findings);
    let mut in_degree = vec![0_u32; history.operations.len()];
    for edge in &dependencies {
        in_degree[edge.reader.0 as usize] += 1;
    }

    // For each transaction, whichever began last among itself and all transactions that must commit
    // before it. IDs are in invocation order, so that is the highest ID.
    let all_ids = (0..history.operations.len() as u32).map(OperationId);
    let mut began_last: Vec<OperationId> = all_ids.clone().collect();
    let mut ready: Vec<OperationId> = all_ids.filter(|id| in_degree[id.0 as usize] == 0).collect();

    while let Some(sender) = ready.pop() {
        // The sender cannot have committed before `since` began.
        let since = began_last[sender.0 as usize];
        for edge in dependencies_on(&dependencies, sender) {
            let reader = edge.reader.0 as usize;
            if history.operations[reader].is_before(&history.operations[since.0 as usize]) {
                let proof = LogViolation::FutureRead { at: edge.message, sender, since };
                report(findings, AnomalyKind::FutureRead, edge.reader, proof);
            }

            began_last[reader] = began_last[reader].max(since);
            in_degree[reader] -= 1;
            if in_degree[reader] == 0 {
                ready.push(edge.reader);
            }
        }
    }

    find_cycles(&dependencies, &mut in_degree, findings)
}

/// Returns one dependency for each (sender, reader) pair, sorted by sender. Reports the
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
                Some(sender) => dependencies.push(Dependency { sender, reader: by, message: at }),
                None => {}
            }
        }
    }

    dependencies.sort_by_key(|edge| (edge.sender, edge.reader));
    dependencies.dedup_by_key(|edge| (edge.sender, edge.reader));
    dependencies
}

/// Returns the dependencies on `sender`'s messages. `dependencies` is sorted by sender.
fn dependencies_on(
    dependencies: &[Dependency],
    sender: OperationId,
) -> impl Iterator<Item = &Dependency> {
    let first = dependencies.partition_point(|edge| edge.sender < sender);
    dependencies[first..].iter().take_while(move |edge| edge.sender == sender)
}

/// Reports and returns cycles in which each transaction polled a message from the next.
///
/// `in_degree` is above zero for the transactions that a topological sort left over. Each of them
/// polled a message from another leftover transaction, so walking from readers to senders ends in a
/// cycle. We set `in_degree` to zero to mark a transaction as visited.
fn find_cycles(
    dependencies: &[Dependency],
    in_degree: &mut [u32],
    findings: &mut Findings<LogViolation>,
) -> Vec<Vec<OperationId>> {
    // For each leftover reader, one dependency on a leftover sender.
    let mut dependency_of: Vec<Option<&Dependency>> = vec![None; in_degree.len()];
    for edge in dependencies {
        if in_degree[edge.sender.0 as usize] > 0 {
            dependency_of[edge.reader.0 as usize] = Some(edge);
        }
    }

    let mut cycles = Vec::new();
    for start in 0..in_degree.len() {
        // Walk from readers to senders until `current` is a visited transaction.
        let mut current = start;
        let mut path: Vec<&Dependency> = Vec::new();
        while in_degree[current] > 0 {
            in_degree[current] = 0;
            let Some(edge) = dependency_of[current] else { break };
            path.push(edge);
            current = edge.sender.0 as usize;
        }

        // If this walk visited `current`, the path from there on is a new cycle. If an earlier walk
        // did, it isn't.
        let Some(first) = path.iter().position(|edge| edge.reader.0 as usize == current) else {
            continue;
        };
        let cycle = &path[first..];
        let proof = LogViolation::Cycle { at: cycle[0].message, cycle: cycles.len() };
        report(findings, AnomalyKind::G1c, cycle[0].reader, proof);
        cycles.push(cycle.iter().map(|edge| edge.reader).collect());
    }
    cycles
}
