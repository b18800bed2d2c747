//! Finds the tests that a known bug kept from verifying anything, and the tests that make up for them.
//!
//! For example, suppose a known crash takes the store down in `torn-writes`, before the final reads. The
//! suite can still pass if `power-failure` read its data back, but not if only `kill` did.

use splitbrain_history::verdict::{AnomalyKind, Judgement};
use splitbrain_record::{
    CheckName, FaultKind, Outcome, Purpose, RunRecord, RunResult, Store, SuiteRecord, Verified,
};

/// Returns whether a known bug kept a run from verifying the store's data.
pub fn is_unverified(run: &RunRecord) -> bool {
    run.unverified_checks().next().is_some()
}

/// Says what no other test has verified in place of an unverified `run`. Returns `None` if nothing is
/// missing.
pub fn missing_voucher(run: &RunRecord, suite: &SuiteRecord) -> Option<String> {
    // The run only stands for many crash images, and the others were read.
    if !is_unverified(run) || run.crash_images.is_some() {
        return None;
    }

    let is_voucher = |other: &&RunRecord| {
        other.purpose == Purpose::Test
            && other.result == RunResult::Pass
            && !is_unverified(other)
            && has_same_guarantee(run, other)
    };
    let vouchers: Vec<&RunRecord> = suite.runs.iter().filter(is_voucher).collect();

    let lacking = vouchers.iter().fold(needs(run), |needs, other| needs.without(&other.verified()));
    match lacking.faults.first() {
        Some(kind) => Some(format!("no other test verified the data under the fault `{kind}`")),
        None => vouchers.is_empty().then(|| "no other test verified the data".to_string()),
    }
}

/// Returns whether known losses left a guarantee's standard tests without any write that survived a restart.
pub(crate) fn tolerates_total_loss(suite: &SuiteRecord) -> bool {
    let was_restarted = |run: &&RunRecord| {
        let durable = run.check(&CheckName::Durable);
        durable.is_some_and(|check| !matches!(check.outcome, Outcome::NotApplicable(_)))
    };
    let has_known_loss = |run: &RunRecord| {
        let mut known = run.findings.iter().filter(|finding| finding.bug.is_some());
        known.any(|finding| finding.symptom.anomaly() == Some(AnomalyKind::LostWrite))
    };
    let has_kept_writes = |run: &RunRecord| {
        let mut counts = run.judgements.iter().filter_map(Judgement::verified_writes);
        counts.any(|writes| writes.verified > 0)
    };

    suite.plan.standard.iter().any(|scope| {
        let is_own =
            |run: &&RunRecord| run.id.test.is_standard && run.id.test.guarantee == scope.guarantee;
        let own = suite.runs.iter().filter(is_own).flat_map(RunRecord::workloads);
        let own: Vec<&RunRecord> = own.filter(was_restarted).collect();
        own.iter().any(|run| has_known_loss(run)) && !own.iter().any(|run| has_kept_writes(run))
    })
}

/// Returns what other tests must verify in place of an unverified run.
fn needs(run: &RunRecord) -> Verified {
    // Any power failure makes up for a torn write.
    let kinds = run.faults.iter().map(|fault| match fault.kind {
        FaultKind::DiskTorn => FaultKind::PowerFailure,
        kind => kind,
    });
    let mut needs = Verified { faults: kinds.collect(), ..Verified::default() };

    // If only the audit's own restart failed, the data was verified under the test's faults.
    if run.unverified_checks().all(|name| *name == CheckName::Durable) {
        needs.faults.retain(|kind| *kind == FaultKind::PowerFailure);
    }
    needs
}

fn has_same_guarantee(run: &RunRecord, other: &RunRecord) -> bool {
    // The standard tests of one guarantee differ in their sizes, and in how often they take snapshots.
    let (ours, theirs) = (&run.id.test, &other.id.test);
    if ours.is_standard && theirs.is_standard {
        return ours.guarantee == theirs.guarantee;
    }

    let (ours, theirs) = (&run.target, &other.target);
    (&ours.name, &ours.settings, &run.consistency)
        == (&theirs.name, &theirs.settings, &other.consistency)
        && Store::named_by(ours) == Store::named_by(theirs)
}
