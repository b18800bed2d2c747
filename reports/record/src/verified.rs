//! What a run has verified. A goal says what it needs in the same terms.
//!
//! For example, suppose a run kills a node, and its power failure misses the store's data. It has
//! then verified `lost-write` under a kill, and nothing under a power failure.

use std::collections::BTreeSet;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Check, CheckName, Excuse, FaultKind, Outcome, RunRecord};

/// The checks that were evaluated and held, and the faults that they held under.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Verified {
    /// The checks.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub checks: BTreeSet<CheckName>,
    /// The kinds of fault that took effect.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub faults: BTreeSet<FaultKind>,
}

impl Verified {
    /// Returns whether the list has neither a check nor a fault.
    pub fn is_empty(&self) -> bool {
        self.checks.is_empty() && self.faults.is_empty()
    }

    /// Returns the part of this list that `verified` lacks.
    pub fn without(&self, verified: &Verified) -> Verified {
        Verified {
            checks: &self.checks - &verified.checks,
            faults: &self.faults - &verified.faults,
        }
    }
}

impl RunRecord {
    /// Lists what the run has verified. A check counts if it held in every workload to which it
    /// applies. An excuse verifies nothing.
    pub fn verified(&self) -> Verified {
        let checks = || self.workloads().flat_map(|workload| &workload.checks);
        let is_unmet =
            |check: &&Check| matches!(check.outcome, Outcome::Broken(_) | Outcome::Unknown(..));
        let unmet: BTreeSet<&CheckName> =
            checks().filter(is_unmet).map(|check| &check.name).collect();
        let held = checks().filter(|check| check.outcome.is_held() && !unmet.contains(&check.name));
        let checks = held.map(|check| check.name.clone()).collect();

        // Without the final reads, we don't know what the faults did to the data.
        if self.unverified_checks().next().is_some() {
            return Verified { checks, faults: BTreeSet::new() };
        }

        let faults = self.workloads().flat_map(|workload| &workload.faults);
        let mut faults: BTreeSet<FaultKind> =
            faults.filter(|fault| fault.took_effect()).map(|fault| fault.kind).collect();
        if faults.contains(&FaultKind::DiskTorn) {
            faults.insert(FaultKind::PowerFailure);
        }
        Verified { checks, faults }
    }

    /// Returns the checks that a known bug kept from being evaluated.
    pub fn unverified_checks(&self) -> impl Iterator<Item = &CheckName> {
        let checks = self.workloads().flat_map(|workload| &workload.checks);
        checks.filter(|check| check.excuse == Some(Excuse::Unverified)).map(|check| &check.name)
    }
}
