//! Counts a run's operations by kind, outcome and error reason.
//!
//! Final reads are excluded. A compare-and-set mismatch counts as `ok`, because the store
//! responded.

use std::collections::BTreeMap;

use splitbrain_history::operation::{ClientId, OpKind, Outcome, Reason};
use splitbrain_history::{History, Operation};
use splitbrain_record::{LatencyRecord, OperationStats};

use super::latency::{Latencies, latency};

/// Counts a history's operations, with one entry for each kind that occurred.
pub fn count(history: &History) -> Vec<OperationStats> {
    let mut kinds: BTreeMap<OpKind, Tally> = BTreeMap::new();
    let is_from_client = |op: &&Operation| op.is_load() && op.client != ClientId::INITIAL;
    for operation in history.operations.iter().filter(is_from_client) {
        kinds.entry(operation.op.kind()).or_default().add(operation);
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
    reasons: BTreeMap<Reason, u64>,
}

impl Tally {
    fn add(&mut self, operation: &Operation) {
        if let Some(latency) = latency(operation) {
            self.latencies.add(latency);
        }

        match &operation.outcome {
            Outcome::Ok(_) => self.ok += 1,
            Outcome::Fail(reason) => {
                self.fail += 1;
                *self.reasons.entry(reason.generalized()).or_default() += 1;
            }
            Outcome::Info(reason) => {
                self.info += 1;
                *self.reasons.entry(reason.generalized()).or_default() += 1;
            }
        }
    }

    fn record(self, kind: OpKind) -> OperationStats {
        let LatencyRecord { p50, p99, max } = self.latencies.record();
        OperationStats {
            kind,
            ok: self.ok,
            fail: self.fail,
            info: self.info,
            p50,
            p99,
            max,
            reasons: self.reasons,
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
    fn a_history_without_operations_counts_nothing() {
        assert!(count(&HistoryBuilder::new("register", 3).history()).is_empty());
    }
}
