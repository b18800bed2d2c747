//! Finds the version that each read saw, and the anomalies that a single read shows under any
//! order.
//!
//! For example, a read that returns `[7 3]` saw the version that appended 3. If the transaction
//! that appended 3 failed, the read is an aborted read (G1a), no matter how the transactions are
//! ordered.

use rustc_hash::FxHashSet;
use splitbrain_history::operation::{Op, Outcome, Value};
use splitbrain_history::verdict::AnomalyKind;
use splitbrain_history::{History, OperationId};

use super::{
    LongestRead, MicroOp, Node, Object, Overwrite, OwnSteps, Parser, TxnEvidence, Version,
    VersionInfo,
};
use crate::support::findings::{Candidate, Findings, Rank};

/// A step that reads an object.
#[derive(Clone, Copy)]
struct ReadStep {
    reader: OperationId,
    /// The step's index within its transaction.
    index: usize,
    object: u32,
    /// Whether the request has an idempotency key, in which case this may be a retry.
    may_be_retry: bool,
}

impl Parser<'_> {
    /// Checks every read, and returns the versions that each transaction read from others. Also
    /// counts the successful transactions and reads.
    pub(super) fn check_reads(
        &mut self,
        history: &History,
        findings: &mut Findings<TxnEvidence>,
    ) -> Vec<(Node, Version)> {
        // `own` tracks what the current transaction last read and wrote for each object, so that we
        // can compare its next read with that. Clear the entries left over from recording the
        // steps.
        self.own.fill(OwnSteps::NONE);
        let mut reads = Vec::new();

        for operation in &history.operations {
            let node = operation.id.0;
            if !self.is_included[node as usize] {
                continue;
            }
            self.answered += u64::from(matches!(operation.outcome, Outcome::Ok(_)));

            // A request with an idempotency key may be a retry, whose reads may show its first
            // attempt's appends.
            let may_be_retry = matches!(operation.op, Op::Once { .. });
            let first = self.starts[node as usize];
            for index in 0..self.steps_of(node).len() {
                let (object, step) = self.steps[first + index];
                let read = ReadStep { reader: operation.id, index, object, may_be_retry };
                let version = match step {
                    MicroOp::List(values) => self.check_list_read(read, values, findings),
                    MicroOp::Read(value) => self.check_register_read(read, value, findings),
                    MicroOp::Write(value) => {
                        OwnSteps::for_node(&mut self.own[object as usize], node).write(value);
                        continue;
                    }
                    MicroOp::Append(_) => continue,
                };

                self.answered_reads += 1;
                reads.extend(version.map(|version| (node, version)));
            }
        }
        reads
    }

    /// Reports the anomalies in a list read that returned `values`. Returns the version that the
    /// read depends on: its last element that another transaction appended, or else the empty list.
    ///
    /// A list's longest read gives its element order, so every other read must be a prefix of the
    /// longest. If this read is not, we mark the list as incompatible and return no version.
    fn check_list_read(
        &mut self,
        read: ReadStep,
        values: &[Value],
        findings: &mut Findings<TxnEvidence>,
    ) -> Option<Version> {
        self.check_against_later_appends(read, values, findings);
        self.check_against_earlier_steps(read, values, findings);

        // `known` counts the initial version and the longest read's valid elements. If they are all
        // valid, we don't need to check the elements in any prefix of that read.
        let Object { known, longest, .. } = self.objects[read.object as usize];
        // This read was a candidate for the longest read, so a longest read exists.
        let longest = longest?;
        let is_longest_valid = known > longest.values.len();
        let prefix_length = if is_longest_valid && longest.values.starts_with(values) {
            Some(values.len())
        } else {
            let are_valid = self.check_elements(read, values, findings);
            self.compare_with_longest(read, values, longest, are_valid, findings)
        };
        self.check_last_element(read, values, findings);

        let object = &mut self.objects[read.object as usize];
        let Some(prefix_length) = prefix_length else {
            object.is_incompatible = true;
            return None;
        };

        // `order` has a version for the empty list, and then one for each element. It can only be
        // too short if the longest read has an element that was never written, or has an element
        // twice.
        let seen = object.order.get(..=prefix_length)?;
        let is_own = |version: Version| self.versions[version as usize].by == read.reader.0;
        seen.iter().copied().rfind(|version| !is_own(*version))
    }

    /// Reports a read that saw an element that its own transaction only appended later.
    fn check_against_later_appends(
        &self,
        read: ReadStep,
        values: &[Value],
        findings: &mut Findings<TxnEvidence>,
    ) {
        // A retried request may return its first attempt's effects.
        if read.may_be_retry {
            return;
        }

        let ReadStep { reader, index, object, .. } = read;
        let later_steps = &self.steps_of(reader.0)[index + 1..];
        if let Some(value) = appends(later_steps, object).find(|value| values.contains(value)) {
            report(findings, reader, TxnEvidence::Ahead { object, value });
        }
    }

    /// Reports a list read that contradicts what its own transaction read or appended earlier.
    fn check_against_earlier_steps(
        &self,
        read: ReadStep,
        values: &[Value],
        findings: &mut Findings<TxnEvidence>,
    ) {
        let ReadStep { reader, index, object, .. } = read;
        let earlier_steps = &self.steps_of(reader.0)[..index];
        let Some(differing) = first_difference(earlier_steps, object, values) else { return };

        // An invalid element is reported instead, as the more specific anomaly.
        if differing.iter().flatten().any(|value| self.unfailed_writer(object, *value).is_none()) {
            return;
        }

        let between = differing.map(|value| self.unfailed_writer(object, value?));
        let own_appends: Vec<Value> = appends(earlier_steps, object).collect();
        let misses_own_write = !values.ends_with(&own_appends);
        report(findings, reader, TxnEvidence::Internal { object, between, misses_own_write });
    }

    /// Returns the transaction that wrote a value, unless it failed.
    fn unfailed_writer(&self, object: u32, value: Value) -> Option<OperationId> {
        let writer = self.written[object as usize].get(&value)?;
        if writer.failed { None } else { Some(OperationId(writer.by)) }
    }

    /// Returns whether all elements in a list read are valid. Reports each element that was never
    /// written or occurs twice. If failed transactions wrote some elements, reports only the first,
    /// and sets the list's `has_aborted`.
    fn check_elements(
        &mut self,
        read: ReadStep,
        values: &[Value],
        findings: &mut Findings<TxnEvidence>,
    ) -> bool {
        let ReadStep { reader, object, .. } = read;
        let mut seen = FxHashSet::default();
        let mut are_valid = true;
        let mut has_aborted = false;

        for value in values.iter().copied() {
            match self.written[object as usize].get(&value) {
                None => report(findings, reader, TxnEvidence::Phantom { object, value }),
                Some(writer) if writer.failed => {
                    if !has_aborted {
                        let by = OperationId(writer.by);
                        report(findings, reader, TxnEvidence::Aborted { object, value, by });
                    }
                    has_aborted = true;
                }
                Some(writer) if !seen.insert(value) => {
                    let by = OperationId(writer.by);
                    report(findings, reader, TxnEvidence::Twice { object, value, by });
                }
                // Unlike in the other arms, the element is valid.
                Some(_) => continue,
            }
            are_valid = false;
        }

        self.objects[object as usize].has_aborted |= has_aborted;
        are_valid
    }

    /// Compares a read with the longest read, ignoring elements from failed transactions in both.
    /// Returns its length if it is a prefix. Only reports a difference if the elements `are_valid`.
    fn compare_with_longest(
        &self,
        read: ReadStep,
        values: &[Value],
        longest: LongestRead<'_>,
        are_valid: bool,
        findings: &mut Findings<TxnEvidence>,
    ) -> Option<usize> {
        let ReadStep { reader, object, .. } = read;
        let mut pairs = self.committed(object, longest.values).zip(self.committed(object, values));

        if let Some((expected, actual)) = pairs.find(|(expected, actual)| expected != actual) {
            if are_valid && !self.objects[object as usize].is_incompatible {
                let other = OperationId(longest.reader);
                let values = [*expected, *actual];
                report(findings, reader, TxnEvidence::Forked { object, other, values });
            }
            return None;
        }

        let length = self.committed(object, values).count();
        let longest_length = self.committed(object, longest.values).count();
        if length <= longest_length { Some(length) } else { None }
    }

    /// Returns the elements in a read that did not come from a failed transaction.
    fn committed<'v>(&self, object: u32, values: &'v [Value]) -> impl Iterator<Item = &'v Value> {
        let written = &self.written[object as usize];
        values.iter().filter(|value| !written.get(value).is_some_and(|writer| writer.failed))
    }

    /// Reports a read that stops between two appends from another transaction (G1b).
    fn check_last_element(
        &self,
        read: ReadStep,
        values: &[Value],
        findings: &mut Findings<TxnEvidence>,
    ) {
        let ReadStep { reader, object, .. } = read;
        let Some(value) = values.last().copied() else { return };
        let Some(writer) = self.written[object as usize].get(&value) else { return };

        if writer.is_intermediate && !writer.failed && writer.by != reader.0 {
            let by = OperationId(writer.by);
            let then = self.next_values[&(object, value)];
            report(findings, reader, TxnEvidence::Intermediate { object, value, then, by });
        }
    }

    /// Checks a register read, and returns the version that it saw.
    fn check_register_read(
        &mut self,
        read: ReadStep,
        value: Option<Value>,
        findings: &mut Findings<TxnEvidence>,
    ) -> Option<Version> {
        let ReadStep { reader, object, .. } = read;
        let is_deleted = self.objects[object as usize].is_deleted;

        let own = OwnSteps::for_node(&mut self.own[object as usize], reader.0);
        let earlier = *own;
        own.held = Some(value);
        if !is_deleted {
            self.check_against_held_value(read, earlier, value, findings);
        }

        // An absent register is at its initial version, which has the same index as the object.
        let Some(value) = value else { return if is_deleted { None } else { Some(object) } };
        let source = self.check_register_value(read, value, findings)?;

        if !is_deleted && earlier.wrote.is_some_and(|wrote| self.is_last_write(read, wrote)) {
            self.overwritten.push(Overwrite { reader: reader.0, writer: source.node, object });
        }
        source.version
    }

    /// Reports a register read that differs from what its own transaction last read or wrote.
    fn check_against_held_value(
        &self,
        read: ReadStep,
        earlier: OwnSteps,
        value: Option<Value>,
        findings: &mut Findings<TxnEvidence>,
    ) {
        let ReadStep { reader, object, .. } = read;
        let Some(expected) = earlier.held else { return };
        if expected == value {
            return;
        }

        let written = &self.written[object as usize];
        let between = [expected, value].map(|value| Some(OperationId(written.get(&value?)?.by)));
        let misses_own_write = earlier.wrote.is_some() && earlier.wrote != value;
        report(findings, reader, TxnEvidence::Internal { object, between, misses_own_write });
    }

    /// Reports an anomaly if it is never legal to read `value` from the register at this step.
    /// Returns where the value came from, if exactly one other transaction wrote it and did not
    /// fail.
    fn check_register_value(
        &self,
        read: ReadStep,
        value: Value,
        findings: &mut Findings<TxnEvidence>,
    ) -> Option<Source> {
        let ReadStep { reader, object, .. } = read;
        let Some(writer) = self.written[object as usize].get(&value) else {
            report(findings, reader, TxnEvidence::Phantom { object, value });
            return None;
        };

        let by = OperationId(writer.by);
        if writer.failed {
            report(findings, reader, TxnEvidence::Aborted { object, value, by });
            return None;
        }
        // Several transactions wrote the value, so we don't know which of them the read saw.
        if writer.is_repeated {
            return None;
        }
        if by == reader {
            if self.is_written_only_later(read, value) {
                report(findings, reader, TxnEvidence::Ahead { object, value });
            }
            return None;
        }

        // The writer replaced the value within its own transaction, so no other transaction may see
        // it (G1b).
        if writer.is_intermediate {
            let then = self.next_values[&(object, value)];
            report(findings, reader, TxnEvidence::Intermediate { object, value, then, by });
        }
        Some(Source { node: writer.by, version: writer.version })
    }

    /// Whether the reader writes `value` to the register after this read, and not before it.
    fn is_written_only_later(&self, read: ReadStep, value: Value) -> bool {
        let writes_value = |(object, step): &(u32, MicroOp<'_>)| {
            *object == read.object && matches!(step, MicroOp::Write(written) if *written == value)
        };
        let (before, after) = self.steps_of(read.reader.0).split_at(read.index);
        after.iter().any(writes_value) && !before.iter().any(writes_value)
    }

    /// Whether `value` is the last value that the reader writes to the register.
    fn is_last_write(&self, read: ReadStep, value: Value) -> bool {
        let writer = self.written[read.object as usize].get(&value);
        writer.is_some_and(|writer| writer.by == read.reader.0 && !writer.is_intermediate)
    }

    /// Finds internal inconsistencies in the lists that we left out.
    pub(super) fn check_left_out_lists(&self, findings: &mut Findings<TxnEvidence>) {
        if self.left_out.is_empty() {
            return;
        }

        for node in 0..self.is_included.len() as Node {
            let steps = self.steps_of(node);
            for (index, (object, step)) in steps.iter().copied().enumerate() {
                if let MicroOp::List(values) = step
                    && self.left_out.contains(&object)
                    && first_difference(&steps[..index], object, values).is_some()
                {
                    let between = [None, None];
                    let proof = TxnEvidence::Internal { object, between, misses_own_write: false };
                    report(findings, OperationId(node), proof);
                }
            }
        }
    }

    /// Finds elements that the longest read shows in a different order than their transaction
    /// appended them. `writes` holds the writes grouped by transaction, in step order.
    pub(super) fn check_append_orders(
        &self,
        writes: &[(Node, Version)],
        findings: &mut Findings<TxnEvidence>,
    ) {
        for own_writes in writes.chunk_by(|(first, _), (second, _)| first == second) {
            for (index, (by, version)) in own_writes.iter().copied().enumerate() {
                if let Some(proof) = self.swapped_with_next(version, &own_writes[index + 1..]) {
                    report(findings, OperationId(by), proof);
                }
            }
        }
    }

    /// Checks `element` against the next element that its transaction appended to the same list.
    /// Returns the evidence if the longest read has the next element without `element` before it.
    /// `later_writes` holds the transaction's writes after `element`.
    fn swapped_with_next(
        &self,
        element: Version,
        later_writes: &[(Node, Version)],
    ) -> Option<TxnEvidence> {
        let VersionInfo { object, by, value } = self.versions[element as usize];
        let value = value?;
        let list = &self.objects[object as usize];
        let reader = list.longest?.reader;

        // The list's reads contradict each other, so the longest read proves no order.
        if list.is_incompatible {
            return None;
        }
        // If a transaction reads its own elements, `check_list_read` compares the read with its
        // steps.
        if by == reader {
            return None;
        }

        let mut later = later_writes.iter().map(|(_, version)| *version);
        let next = later.find(|version| self.versions[*version as usize].object == object)?;

        // Version numbers increase along the list. That order is only certain for the first `known`
        // versions, which the longest read showed. Elements that are missing from that read have
        // higher numbers.
        let is_swapped = next < element && list.order[..list.known].contains(&next);
        if !is_swapped {
            return None;
        }

        let values = [value, self.versions[next as usize].value.unwrap_or(value)];
        Some(TxnEvidence::Swapped {
            object,
            values,
            by: OperationId(by),
            read: OperationId(reader),
        })
    }
}

/// The write that a register read saw.
struct Source {
    node: Node,
    /// The version written; `None` if the value was not installed.
    version: Option<Version>,
}

/// Records an anomaly that needs no cycle.
fn report(findings: &mut Findings<TxnEvidence>, culprit: OperationId, proof: TxnEvidence) {
    let (kind, operations) = match proof {
        TxnEvidence::Phantom { .. } => (AnomalyKind::Phantom, 1),
        TxnEvidence::Ahead { .. } => (AnomalyKind::FutureRead, 1),
        TxnEvidence::Internal { .. } => (AnomalyKind::Internal, 1),
        TxnEvidence::Twice { .. } => (AnomalyKind::Duplicate, 2),
        TxnEvidence::Aborted { .. } => (AnomalyKind::G1a, 2),
        TxnEvidence::Intermediate { .. } => (AnomalyKind::G1b, 2),
        TxnEvidence::Swapped { .. } => (AnomalyKind::OutOfOrder, 2),
        TxnEvidence::Forked { .. } => (AnomalyKind::IncompatibleOrder, 4),
        TxnEvidence::Cycle(_) => unreachable!("parsing finds no cycles"),
    };

    // We only keep one internal anomaly per transaction, so rank first the anomaly that more levels
    // forbid.
    let span = u64::from(matches!(proof, TxnEvidence::Internal { misses_own_write: false, .. }));
    findings.push(Candidate { kind, culprit, rank: Rank { operations, span }, proof });
}

/// Returns the elements that these steps append to a list.
fn appends(steps: &[(u32, MicroOp<'_>)], list: u32) -> impl Iterator<Item = Value> {
    steps.iter().filter_map(move |(object, step)| match step {
        MicroOp::Append(value) if *object == list => Some(*value),
        _ => None,
    })
}

/// Compares a list read with the transaction's earlier steps, and returns the first (expected,
/// actual) elements that differ. Before its first read, a transaction only knows how the list ends.
fn first_difference(
    earlier_steps: &[(u32, MicroOp<'_>)],
    list: u32,
    values: &[Value],
) -> Option<[Option<Value>; 2]> {
    let mut appended_since = Vec::new();
    let mut last_read = None;
    for (_, step) in earlier_steps.iter().rev().filter(|(object, _)| *object == list) {
        match step {
            MicroOp::Append(value) => appended_since.push(*value),
            MicroOp::List(values) => {
                last_read = Some(*values);
                break;
            }
            _ => {}
        }
    }
    appended_since.reverse();

    let (expected, actual) = match last_read {
        Some(last_read) => ([last_read, &appended_since].concat(), values),
        None => {
            let tail_start = values.len().saturating_sub(appended_since.len());
            (appended_since, &values[tail_start..])
        }
    };

    let length = expected.len().max(actual.len());
    let index = (0..length).find(|index| expected.get(*index) != actual.get(*index))?;
    Some([expected.get(index).copied(), actual.get(index).copied()])
}
