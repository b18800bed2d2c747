//! Combines the results of the workloads of one run, each of which was judged on its own history.

use std::cmp::Reverse;

use splitbrain_history::verdict::Verdict;
use splitbrain_record::{Check, Expectation, RunRecord};

use super::fold;

/// Returns the record with the worst result, with the others as its `alongside`. `others` has the further
/// workloads by their subdirectories.
///
/// A crash fails every workload, so of equal results one with an anomaly counts, and else the first.
pub fn with_workloads(first: RunRecord, others: Vec<(String, RunRecord)>) -> RunRecord {
    let mut records = vec![first];
    for (subdirectory, record) in others {
        records.push(RunRecord { subdirectory: Some(subdirectory), ..record });
    }
    worst_first(records)
}

/// Judges a run with further checks and a wider expectation. They hold what the run's own files cannot
/// tell, such as the result of its control, or which bugs a search already knows.
pub fn extended(run: &RunRecord, wider: &Expectation, checks: &[Check]) -> RunRecord {
    let mut records = Vec::new();
    for workload in run.workloads() {
        let mut record = RunRecord { alongside: Vec::new(), ..workload.clone() };
        // They come first, so that they are named among checks with the same cause.
        record.checks = [checks, &workload.checks].concat();
        record.expectation.may_break.extend(wider.may_break.iter().cloned());
        record.expectation.optional.extend(wider.optional.iter().cloned());
        records.push(fold::decided(record));
    }
    worst_first(records)
}

fn worst_first(mut records: Vec<RunRecord>) -> RunRecord {
    records.sort_by_key(|record| Reverse((record.result, record.verdict == Verdict::Fail)));

    let worst = records.remove(0);
    RunRecord { alongside: records, ..worst }
}
