//! Only committed messages come to consumers. So whoever sent a message was committed before the
//! transaction that got it was, and not before it had begun itself.

use super::stored::Stored;
use super::{History, Message, Proof, push};
use crate::checker::observation::numbered;
use crate::checker::support::findings::Findings;
use crate::history::OperationId;
use crate::verdict::AnomalyKind;

/// That a transaction got a message of another one.
struct Got {
    sender: OperationId,
    by: OperationId,
    at: Message,
}

/// Goes through the transactions in an order in which they can have been committed. Gives the cycles of
/// those that have none.
pub(super) fn check(
    history: &History,
    stored: &Stored,
    findings: &mut Findings<Proof>,
) -> Vec<Vec<OperationId>> {
    let mut got: Vec<Got> = Vec::new();
    for (by, operation) in numbered(&history.operations) {
        for at in operation.what.polled() {
            match stored.sender(at) {
                Some(sender) if sender == by => {
                    push(findings, AnomalyKind::G1c, by, Proof::Own { at });
                }
                Some(sender) => got.push(Got { sender, by, at }),
                None => {}
            }
        }
    }
    got.sort_by_key(|it| (it.sender, it.by));
    got.dedup_by_key(|it| (it.sender, it.by));
    let count = history.operations.len();
    let mut waits = vec![0_u32; count];
    for it in &got {
        waits[it.by.0 as usize] += 1;
    }
    // The operation that began last of those that must be committed before, and itself.
    let mut since: Vec<OperationId> = (0..count as u32).map(OperationId).collect();
    let mut ready: Vec<OperationId> =
        since.iter().copied().filter(|id| waits[id.0 as usize] == 0).collect();
    while let Some(sender) = ready.pop() {
        let first = got.partition_point(|it| it.sender < sender);
        for Got { by, at, .. } in got[first..].iter().take_while(|it| it.sender == sender) {
            let (since_sender, reader) = (since[sender.0 as usize], by.0 as usize);
            let began = history.operations[since_sender.0 as usize].began;
            if history.operations[reader].ended.is_some_and(|ended| ended < began) {
                let proof = Proof::Early { at: *at, sender, since: since_sender };
                push(findings, AnomalyKind::FutureRead, *by, proof);
            }
            // Ids are given in the order of beginning.
            since[reader] = since[reader].max(since_sender);
            waits[reader] -= 1;
            if waits[reader] == 0 {
                ready.push(*by);
            }
        }
    }
    cycles(&got, &mut waits, findings)
}

/// The cycles among the transactions that still wait for others.
fn cycles(got: &[Got], waits: &mut [u32], findings: &mut Findings<Proof>) -> Vec<Vec<OperationId>> {
    // For each that waits one that it waits for, which waits as well.
    let mut waits_for: Vec<Option<usize>> = vec![None; waits.len()];
    for (index, it) in got.iter().enumerate() {
        if waits[it.sender.0 as usize] > 0 {
            waits_for[it.by.0 as usize] = Some(index);
        }
    }
    let mut all = Vec::new();
    for start in 0..waits.len() {
        let (mut at, mut path) = (start, Vec::new());
        // Whoever was visited waits for nothing any more.
        while waits[at] > 0 {
            waits[at] = 0;
            let Some(edge) = waits_for[at] else { break };
            path.push((OperationId(at as u32), edge));
            at = got[edge].sender.0 as usize;
        }
        let Some(first) = path.iter().position(|(id, _)| id.0 as usize == at) else { continue };
        let (by, edge) = path[first];
        all.push(path[first..].iter().map(|(id, _)| *id).collect());
        let proof = Proof::Cycle { at: got[edge].at, cycle: all.len() - 1 };
        push(findings, AnomalyKind::G1c, by, proof);
    }
    all
}
