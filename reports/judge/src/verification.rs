//! Finds the tests that a known bug kept from verifying anything, and the tests that make up for them.
//!
//! For example, suppose a known crash takes the store down in `torn-writes`, before the final reads. The
//! suite can still pass if `power-failure` read its data back, but not if only `kill` did.

use std::collections::BTreeSet;

use splitbrain_record::{CheckName, Excuse, FaultKind, Purpose, RunRecord, RunResult, SuiteRecord};

/// Returns whether a known bug kept a run from verifying the store's data.
pub fn is_unverified(run: &RunRecord) -> bool {
    unverified_checks(run).next().is_some()
}

fn unverified_checks(run: &RunRecord) -> impl Iterator<Item = &CheckName> {
    let checks = run.workloads().flat_map(|workload| &workload.checks);
    checks.filter(|check| check.excuse == Some(Excuse::Unverified)).map(|check| &check.name)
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
            && has_same_guarantee(run, other, suite)
    };
    let vouchers: Vec<&RunRecord> = suite.runs.iter().filter(is_voucher).collect();

    // If only the audit's own restart failed, the data was verified under the test's faults.
    let mut needed = fault_kinds(run, |_| true);
    if unverified_checks(run).all(|name| *name == CheckName::Durable) {
        needed.retain(|kind| *kind == FaultKind::PowerFailure);
    }
    for voucher in &vouchers {
        needed = &needed - &fault_kinds(voucher, |fault| fault.took_effect());
    }

    match needed.first() {
        Some(kind) => Some(format!("no other test verified the data under the fault `{kind}`")),
        None => vouchers.is_empty().then(|| "no other test verified the data".to_string()),
    }
}

/// Returns the kinds of some of a run's faults. A torn write counts as the power failure that it is.
fn fault_kinds(
    run: &RunRecord,
    is_wanted: fn(&&splitbrain_record::FaultRecord) -> bool,
) -> BTreeSet<FaultKind> {
    let kinds = run.faults.iter().filter(is_wanted).map(|fault| fault.kind);
    kinds
        .map(|kind| if kind == FaultKind::DiskTorn { FaultKind::PowerFailure } else { kind })
        .collect()
}

fn has_same_guarantee(run: &RunRecord, other: &RunRecord, suite: &SuiteRecord) -> bool {
    // The standard tests of one guarantee differ in their sizes, and in how often they take snapshots.
    if suite.is_standard(run) && suite.is_standard(other) {
        let guarantee =
            |run: &RunRecord| run.name.rsplit_once('.').map(|(name, _)| name.to_string());
        return guarantee(run) == guarantee(other);
    }

    let (target, theirs) = (&run.target, &other.target);
    (&target.name, &target.settings, &target.binary, &target.inputs, &run.consistency)
        == (&theirs.name, &theirs.settings, &theirs.binary, &theirs.inputs, &other.consistency)
}
