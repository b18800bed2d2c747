//! The bugs that a search reports, but tolerates.

use serde::Serialize;
use splitbrain_record::{Day, KnownBug, RunRecord};
use splitbrain_testbed::target::description::exploration::KnownFinding;

/// The bugs that are tolerated today.
#[derive(Serialize)]
pub(super) struct KnownBugs {
    /// Those of the description, which concern every workload.
    of_store: Vec<KnownFinding>,
    /// Those of a suite's run, which concern only its first workload.
    of_suite: Vec<KnownFinding>,
}

impl KnownBugs {
    /// Leaves out the bugs that are past their `until`, with a warning.
    pub(super) fn new(of_store: Vec<KnownFinding>, of_suite: &[KnownBug]) -> KnownBugs {
        let of_suite = of_suite.iter().map(as_finding).collect();
        KnownBugs { of_store: without_expired(of_store), of_suite: without_expired(of_suite) }
    }

    /// Returns the bugs that may explain symptoms of this run.
    pub(super) fn for_run(&self, run: &RunRecord) -> Vec<KnownFinding> {
        // The record of the run is that of its worst workload, which need not be the first.
        let further = run.workloads().filter(|workload| workload.subdirectory.is_some());
        let judgements = further.flat_map(|workload| &workload.judgements);
        let found_alongside: Vec<&str> = judgements
            .flat_map(|judgement| judgement.found.keys())
            .map(|kind| kind.name())
            .collect();

        let is_only_in_first = |bug: &&KnownFinding| {
            bug.symptoms.iter().all(|symptom| !found_alongside.contains(&symptom.as_str()))
        };
        self.of_store.iter().chain(self.of_suite.iter().filter(is_only_in_first)).cloned().collect()
    }
}

fn without_expired(mut bugs: Vec<KnownFinding>) -> Vec<KnownFinding> {
    let today = Day(chrono::Utc::now().date_naive());
    for expired in bugs.extract_if(.., |bug| bug.until.is_some_and(|until| until < today)) {
        let issue = expired.issue;
        tracing::warn!("the known bug {issue} is past its `until`, and is no longer tolerated");
    }
    bugs
}

fn as_finding(bug: &KnownBug) -> KnownFinding {
    KnownFinding {
        symptoms: vec![bug.anomaly.to_string()],
        under: Vec::new(),
        log: None,
        issue: bug.issue.clone(),
        until: bug.until,
    }
}
