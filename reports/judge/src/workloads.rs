//! Combines the results of the workloads of one run, each of which was judged on its own history.

use std::cmp::Reverse;

use splitbrain_history::verdict::Verdict;
use splitbrain_record::RunRecord;

/// Returns the record with the worst result, with the others as its `alongside`. `others` has the further
/// workloads by their subdirectories.
///
/// A crash fails every workload, so of equal results one with an anomaly counts, and else the first.
pub fn with_workloads(first: RunRecord, others: Vec<(String, RunRecord)>) -> RunRecord {
    let mut records = vec![first];
    for (subdirectory, record) in others {
        records.push(RunRecord { subdirectory: Some(subdirectory), ..record });
    }
    records.sort_by_key(|record| Reverse((record.result, record.verdict == Verdict::Fail)));

    let worst = records.remove(0);
    RunRecord { alongside: records, ..worst }
}
