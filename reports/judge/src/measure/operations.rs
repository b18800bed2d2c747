//! Counts a run's operations by kind, outcome and error reason.
//!
//! Final reads are excluded. A compare-and-set mismatch counts as `ok`, because the store
//! responded.

use std::collections::BTreeMap;

use splitbrain_history::operation::{ClientId, OpKind, Outcome, Reason};
use splitbrain_history::{History, Operation};
use splitbrain_record::{ErrorStats, LatencyRecord, OperationStats};

use super::fates::Fates;
use super::latency::{Latencies, latency};

/// Counts a history's operations, with one entry for each kind that occurred.
pub fn count(history: &History) -> Vec<OperationStats> {
    let fates = Fates::in_history(history);
    let mut kinds: BTreeMap<OpKind, Tally> = BTreeMap::new();
    let is_from_client = |op: &&Operation| op.is_load() && op.client != ClientId::INITIAL;
    for operation in history.operations.iter().filter(is_from_client) {
        kinds.entry(operation.op.kind()).or_default().add(operation, &fates);
    }
    kinds.into_iter().map(|(kind, tally)| tally.record(kind)).collect()
}

/// The counts and latencies of one kind of operation.
#[derive(Default)]
struct Tally {
    ok: u64,
    fail: u64,
    info: u64,
    latencies: Latencies,
    errors: BTreeMap<(Reason, bool), ErrorStats>,
}

impl Tally {
    fn add(&mut self, operation: &Operation, fates: &Fates) {
        if let Some(latency) = latency(operation) {
            self.latencies.add(latency);
        }

        let (reason, is_definite) = match &operation.outcome {
            Outcome::Ok(_) => {
                self.ok += 1;
                return;
            }
            Outcome::Fail(reason) => (reason.generalized(), true),
            Outcome::Info(reason) => (reason.generalized(), false),
        };
        *if is_definite { &mut self.fail } else { &mut self.info } += 1;

        let new =
            ErrorStats { reason: reason.clone(), is_definite, count: 0, writes: 0, appeared: 0 };
        let error = self.errors.entry((reason, is_definite)).or_insert(new);
        error.count += 1;
        if let Some(has_appeared) = fates.has_appeared(&operation.op) {
            error.writes += 1;
            error.appeared += u64::from(has_appeared);
        }
    }

    fn record(self, kind: OpKind) -> OperationStats {
        let mut reasons = BTreeMap::new();
        for error in self.errors.values() {
            *reasons.entry(error.reason.clone()).or_default() += error.count;
        }

        let LatencyRecord { p50, p99, max } = self.latencies.record();
        OperationStats {
            kind,
            ok: self.ok,
            fail: self.fail,
            info: self.info,
            p50,
            p99,
            max,
            reasons,
            errors: self.errors.into_values().collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use splitbrain_record::testing::HistoryBuilder;

    use super::*;

    #[test]
    fn operations_are_counted_by_kind_and_final_reads_are_left_out() {
        let mut builder = HistoryBuilder::new("register", 3);
        builder.write(0, 1, "r0", 1, 1_000, 2_000);
        builder.write(1, 2, "r0", 2, 1_500, 4_500);
        builder.write_unknown(2, 3, "r0", 3, 2_000, 3_000, "timeout");
        builder.read(0, 1, "r0", Some(2), 5_000, 5_500);
        builder.read_failed(1, 2, "r0", 5_000, 6_000, "no-leader");
        builder.final_read(0, 1, "r0", Some(2), 9_000, 9_100);
        let counted = count(&builder.history());

        assert_eq!(counted.len(), 2);
        let (read, write) = (&counted[0], &counted[1]);
        assert_eq!((read.kind, read.ok, read.fail, read.info), (OpKind::Read, 1, 1, 0));
        assert_eq!(read.reasons, BTreeMap::from([(Reason::new("no-leader"), 1)]));
        assert_eq!((write.kind, write.ok, write.fail, write.info), (OpKind::Write, 2, 0, 1));
        assert_eq!(write.max.unwrap().0, 3_000);
        assert_eq!(write.p50.unwrap().0, 1_000);
        assert_eq!(write.reasons, BTreeMap::from([(Reason::new("timeout"), 1)]));
    }

    #[test]
    fn an_error_counts_the_writes_that_a_read_returned() {
        let mut builder = HistoryBuilder::new("register", 3);
        builder.write_unknown(0, 1, "r0", 1, 1_000, 2_000, "timeout");
        builder.write_unknown(1, 1, "r0", 2, 1_000, 2_000, "timeout");
        // A read of 3 says nothing about this write, since another one has the same value.
        builder.write_unknown(2, 1, "r0", 3, 1_000, 2_000, "timeout");
        builder.write(3, 1, "r0", 3, 3_000, 4_000);
        builder.read(3, 1, "r0", Some(3), 5_000, 6_000);
        builder.final_read(3, 1, "r0", Some(2), 9_000, 9_100);

        let reason = Reason::new("timeout");
        let expected = ErrorStats { reason, is_definite: false, count: 3, writes: 2, appeared: 1 };
        assert_eq!(count(&builder.history())[1].errors, [expected]);
    }

    #[test]
    fn a_history_without_operations_counts_nothing() {
        assert!(count(&HistoryBuilder::new("register", 3).history()).is_empty());
    }
}
