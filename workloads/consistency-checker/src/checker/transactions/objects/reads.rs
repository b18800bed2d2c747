//! Finds the version that a read saw, and the anomalies that a single read shows under any order.

use super::{MicroOp, Node, Object, OwnSteps, Reader, TxnEvidence, Version, VersionInfo, Writer};
use crate::checker::support::findings::{Candidate, Findings, Rank};
use crate::history::{Operation, OperationId};
use crate::operation::{Op, Value};
use crate::verdict::AnomalyKind;

impl<'h> Reader<'h> {
    /// Checks a read of a list, and returns the version that it saw.
    pub(super) fn list(
        &mut self,
        operation: &Operation,
        at: usize,
        object: u32,
        values: &'h [Value],
        findings: &mut Findings<TxnEvidence>,
    ) -> Option<Version> {
        let id = operation.id;
        let first = self.starts[id.0 as usize];
        let mut push = |kind, operations, proof| findings.push(found(kind, id, operations, proof));
        let steps = self.of(id.0);
        let appended = |(other, step): &(u32, MicroOp<'h>)| match step {
            MicroOp::Append(value) if *other == object => Some(*value),
            _ => None,
        };
        let later = steps[at - first + 1..].iter().filter_map(appended);
        // A retried request may return the effect of its first attempt.
        if let Some(value) = later.into_iter().find(|value| values.contains(value))
            && !matches!(operation.op, Op::Once { .. })
        {
            push(AnomalyKind::FutureRead, 1, TxnEvidence::Ahead { object, value });
        }
        let writer = |value: Value| {
            self.written[object as usize]
                .get(&value)
                .filter(|version| !version.failed)
                .map(|version| OperationId(version.by))
        };
        let before = &steps[..at - first];
        let is_first = before.iter().all(|(other, _)| *other != object);
        if !is_first
            && let Some(between) = difference(before, object, values)
            // An invalid element is reported instead, as the more specific anomaly.
            && between.iter().flatten().all(|value| writer(*value).is_some())
        {
            let between = between.map(|value| writer(value?));
            let own: Vec<Value> = before.iter().filter_map(appended).collect();
            let misses_own_write = !values.ends_with(&own);
            push(
                AnomalyKind::Internal,
                1,
                TxnEvidence::Internal { object, between, misses_own_write },
            );
        }
        let Object { is_incompatible, known, longest, .. } = self.objects[object as usize];
        let (all_by, all) = longest?;
        let (mut is_prefix, mut count) = (all.starts_with(values), values.len());
        // Check the elements only if this read differs from the longest one, or that has invalid
        // elements.
        if known <= all.len() || !is_prefix {
            let mut seen = rustc_hash::FxHashSet::default();
            let (mut is_right, mut aborted) = (true, false);
            for value in values {
                match self.written[object as usize].get(value) {
                    None => push(
                        AnomalyKind::Phantom,
                        1,
                        TxnEvidence::Phantom { object, value: *value },
                    ),
                    Some(writer) if writer.failed => {
                        let by = OperationId(writer.by);
                        if !std::mem::replace(&mut aborted, true) {
                            push(
                                AnomalyKind::G1a,
                                2,
                                TxnEvidence::Aborted { object, value: *value, by },
                            );
                        }
                    }
                    Some(writer) if !seen.insert(*value) => {
                        let by = OperationId(writer.by);
                        push(
                            AnomalyKind::Duplicate,
                            2,
                            TxnEvidence::Twice { object, value: *value, by },
                        );
                    }
                    Some(_) => continue,
                }
                is_right = false;
            }
            let differ = self
                .committed(object, all)
                .zip(self.committed(object, values))
                .find(|(one, other)| one != other);
            count = self.committed(object, values).count();
            is_prefix = differ.is_none() && count <= self.committed(object, all).count();
            if let (true, Some((one, other))) = (is_right && !is_incompatible, differ) {
                let (other_by, values) = (OperationId(all_by), [*one, *other]);
                let proof = TxnEvidence::Forked { object, other: other_by, values };
                push(AnomalyKind::IncompatibleOrder, 4, proof);
            }
            self.objects[object as usize].has_aborted |= aborted;
        }
        if let Some(value) = values.last()
            && let Some(Writer { by, failed: false, is_intermediate: true, .. }) =
                self.written[object as usize].get(value)
            && *by != id.0
        {
            let by = OperationId(*by);
            let then = self.next_values[&(object, *value)];
            push(
                AnomalyKind::G1b,
                2,
                TxnEvidence::Intermediate { object, value: *value, then, by },
            );
        }
        if !is_prefix {
            self.objects[object as usize].is_incompatible = true;
            return None;
        }
        // Skip the transaction's own appends: it depends on the last element of another
        // transaction.
        let order = self.objects[object as usize].order.get(..=count)?;
        order.iter().rev().find(|version| self.versions[**version as usize].by != id.0).copied()
    }

    /// Checks a read of a register, and returns the version that it saw.
    pub(super) fn register(
        &mut self,
        operation: &Operation,
        at: usize,
        object: u32,
        value: Option<Value>,
        findings: &mut Findings<TxnEvidence>,
    ) -> Option<Version> {
        let id = operation.id;
        let first = self.starts[id.0 as usize];
        let mut push = |kind, operations, proof| findings.push(found(kind, id, operations, proof));
        let own = OwnSteps::of(&mut self.own[object as usize], id.0);
        let (expected, wrote) = (own.held.replace(value), own.wrote);
        let is_deleted = self.objects[object as usize].is_deleted;
        let written = &self.written[object as usize];
        let writer = |value: Option<Value>| written.get(&value?);
        if expected.is_some_and(|expected| expected != value) && !is_deleted {
            let between =
                [expected.flatten(), value].map(|value| Some(OperationId(writer(value)?.by)));
            let misses_own_write = wrote.is_some() && wrote != value;
            push(
                AnomalyKind::Internal,
                1,
                TxnEvidence::Internal { object, between, misses_own_write },
            );
        }
        let Some(value) = value else { return (!is_deleted).then_some(object) };
        let Some(writer) = writer(Some(value)) else {
            push(AnomalyKind::Phantom, 1, TxnEvidence::Phantom { object, value });
            return None;
        };
        let by = OperationId(writer.by);
        if writer.failed {
            push(AnomalyKind::G1a, 2, TxnEvidence::Aborted { object, value, by });
            return None;
        }
        if writer.is_repeated {
            return None;
        }
        if by == id {
            let is_its_write = |step: &(u32, MicroOp<'h>)| matches!(step, (other, MicroOp::Write(written)) if *other == object && *written == value);
            let (before, after) = self.of(id.0).split_at(at - first);
            if after.iter().any(is_its_write) && !before.iter().any(is_its_write) {
                push(AnomalyKind::FutureRead, 1, TxnEvidence::Ahead { object, value });
            }
            return None;
        }
        if writer.is_intermediate {
            let then = self.next_values[&(object, value)];
            push(AnomalyKind::G1b, 2, TxnEvidence::Intermediate { object, value, then, by });
        }
        let is_last = |own: &Writer| own.by == id.0 && !own.is_intermediate;
        if wrote.and_then(|wrote| written.get(&wrote)).is_some_and(is_last) && !is_deleted {
            self.overwritten.push((id.0, writer.by, object));
        }
        writer.version
    }

    /// Finds elements of one transaction that the longest read has in another order than its steps.
    pub(super) fn own_orders(
        &self,
        writes: &[(Node, Version)],
        findings: &mut Findings<TxnEvidence>,
    ) {
        for (at, (by, own)) in writes.iter().enumerate() {
            let VersionInfo { object: index, value: Some(value), .. } =
                self.versions[*own as usize]
            else {
                continue;
            };
            let object = &self.objects[index as usize];
            let Some((read, _)) = object.longest.filter(|_| !object.is_incompatible) else {
                continue;
            };
            let mut later = writes[at + 1..].iter().take_while(|(other, _)| other == by);
            let is_next =
                |(_, then): &&(Node, Version)| self.versions[*then as usize].object == index;
            let Some((_, then)) = later.find(is_next) else { continue };
            // A transaction that reads its own elements is covered by the internal check. The
            // versions of a list are numbered in list order.
            let is_read = *by != read && object.order[..object.known].contains(then);
            if then < own && is_read {
                let (by, read) = (OperationId(*by), OperationId(read));
                let then = self.versions[*then as usize].value.unwrap_or(value);
                let proof = TxnEvidence::Swapped { object: index, values: [value, then], by, read };
                let rank = Rank { operations: 2, span: 0 };
                let kind = AnomalyKind::OutOfOrder;
                findings.push(Candidate { kind, culprit: by, rank, proof });
            }
        }
    }
}

/// Builds the candidate for an anomaly of a single read. Only one internal anomaly per transaction
/// is kept, so the one that more levels forbid ranks first.
pub(super) fn found(
    kind: AnomalyKind,
    culprit: OperationId,
    operations: u64,
    proof: TxnEvidence,
) -> Candidate<TxnEvidence> {
    let span = u64::from(matches!(proof, TxnEvidence::Internal { misses_own_write: false, .. }));
    Candidate { kind, culprit, rank: Rank { operations, span }, proof }
}

/// Compares a read of a list with the transaction's earlier steps, and returns the first (expected,
/// actual) elements that differ. Before its first read, a transaction knows only how the list ends.
pub(super) fn difference(
    before: &[(u32, MicroOp<'_>)],
    object: u32,
    values: &[Value],
) -> Option<[Option<Value>; 2]> {
    let mut own = Vec::new();
    let mut last = None;
    for (_, step) in before.iter().rev().filter(|(other, _)| *other == object) {
        match step {
            MicroOp::Append(value) => own.push(*value),
            MicroOp::List(values) => {
                last = Some(*values);
                break;
            }
            _ => {}
        }
    }
    own.reverse();
    let (expected, seen) = match last {
        Some(last) => ([last, &own].concat(), values),
        None => {
            let from = values.len().saturating_sub(own.len());
            (own, &values[from..])
        }
    };
    let count = expected.len().max(seen.len());
    let at = (0..count).find(|at| expected.get(*at) != seen.get(*at))?;
    Some([expected.get(at).copied(), seen.get(at).copied()])
}
