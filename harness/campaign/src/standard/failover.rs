//! The failovers that a store owes, and whether its first tests have seen them.
//!
//! The target decides what is owed, and never a measurement. For example, if a node takes over after a partition
//! but not after a kill, `failover-after-kill` requires it to. If none ever does, the suite is undecided.

use std::collections::BTreeMap;

use splitbrain_record::{Obstacle, RunResult, Untested};
use splitbrain_targets::description::FailoverMode;

use super::list::{Measurement, Test};
use super::survey::{Outcomes, ReadyTest};
use crate::plans::calibration::Cause;
use crate::subject::Variant;

/// What became of one owed failover, from worst to best.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Takeover {
    Missing,
    /// The test did not pass, which already decides the suite, or it can't tell.
    Unknown,
    Seen,
}

/// The owed failovers whose tests have ended.
pub(super) struct Takeovers(BTreeMap<Cause, Takeover>);

impl Takeovers {
    /// A failover is owed if a test waits for one. That test's plan follows from the target and its guarantee.
    pub(super) fn new(tests: &[ReadyTest], outcomes: &Outcomes, variant: &Variant) -> Takeovers {
        let mut takeovers = BTreeMap::new();
        for test in tests.iter().filter(|test| test.awaits_takeover()) {
            let (Some(Measurement::Failover(cause @ (Cause::Kill | Cause::Cut))), Some(outcome)) =
                (test.template.measures, outcomes.get(&test.run.name))
            else {
                continue;
            };

            let has_leader = variant.description.reports_leader();
            let is_seen = if has_leader { outcome.failover.is_some() } else { outcome.went_on };
            let takeover = match outcome.result {
                // The writes may have gone on at a leader that was cut off, and that nobody replaced.
                _ if is_seen && !has_leader && cause == Cause::Cut => Takeover::Unknown,
                _ if is_seen => Takeover::Seen,
                RunResult::Pass => Takeover::Missing,
                _ => Takeover::Unknown,
            };
            let best = takeovers.entry(cause).or_insert(takeover);
            *best = takeover.max(*best);
        }
        Takeovers(takeovers)
    }

    pub(super) fn has_any(&self) -> bool {
        self.0.values().any(|takeover| *takeover == Takeover::Seen)
    }

    /// Returns whether a test is due, given these failovers. `is_named` says whether the user asked for it.
    pub(super) fn call_for(&self, test: &Test, variant: &Variant, is_named: bool) -> bool {
        match (test.measures, variant.description.admin.failover_mode()) {
            (Some(Measurement::Failover(Cause::Promotion)), mode) => {
                // A store that fails over automatically may reject a promotion.
                let has_none = !self.0.is_empty() && !self.has_any();
                mode == FailoverMode::Operator || has_none
            }
            (Some(Measurement::Failover(cause)), mode) if test.insists => {
                let is_missing = self.0.get(&cause) == Some(&Takeover::Missing);
                mode == FailoverMode::Automatic && (is_named || (is_missing && self.has_any()))
            }
            _ => true,
        }
    }

    /// Returns what keeps the suite from passing, if an owed failover is missing.
    pub(super) fn untested(&self) -> Option<Untested> {
        let missing = self.0.iter().filter(|(_, takeover)| **takeover == Takeover::Missing);
        let name =
            |(cause, _): (&Cause, _)| if *cause == Cause::Kill { "kill" } else { "partition" };
        let causes: Vec<&str> = missing.map(name).collect();

        let why = format!(
            "no node took over after a {}. Check that the other nodes can vote. If that is by design, add \
             `failover: operator` to the target, or `failover: none` for a fixed leader",
            causes.join(" or a ")
        );
        let (name, is_partial) = ("failover".to_string(), self.has_any());
        (!causes.is_empty()).then_some(Untested {
            name,
            is_partial,
            obstacle: Obstacle::Failover(why),
        })
    }
}
