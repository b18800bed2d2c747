//! Combines the results from a run's workloads. Each workload was judged on its own history.

use std::cmp::Reverse;

use splitbrain_history::verdict::Verdict;
use splitbrain_record::{Finding, RunRecord};

use crate::{excuses, fold};

/// Returns the record with the worst result, and puts the other records in its `alongside`.
/// `others` holds the additional workloads, each with its subdirectory.
///
/// A crash fails every workload, so ties are common. We prefer a record with an anomaly, and then
/// the first record.
pub fn with_workloads(first: RunRecord, others: Vec<(String, RunRecord)>) -> RunRecord {
    let mut records = vec![first];
    for (subdirectory, record) in others {
        records.push(RunRecord { subdirectory: Some(subdirectory), ..record });
    }

    // A known bug may show its symptom in one workload, and only its consequences in another.
    let findings: Vec<Finding> =
        records.iter().flat_map(|record| record.findings.clone()).collect();
    let judge = |record| fold::decided(excuses::apply(record, &findings));
    let mut records: Vec<RunRecord> = records.into_iter().map(judge).collect();
    records.sort_by_key(|record| Reverse((record.result, record.verdict == Verdict::Fail)));

    let worst = records.remove(0);
    RunRecord { alongside: records, ..worst }
}
