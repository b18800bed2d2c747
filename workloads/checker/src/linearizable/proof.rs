//! Violations of registers, and the operations that prove them.
//!
//! A violation is found as a few [`VersionAccess`]es. [`proof_closure`] adds the operations that they depend on, so
//! that the result is illegal by itself: the writes of the observed values, the compare-and-sets
//! that lead to them, and for an unanswered write an operation that saw its value.

use rustc_hash::FxHashSet;
use splitbrain_history::OperationId;
use splitbrain_history::operation::{Op, Reply};

use crate::support::findings::Rank;
use crate::support::time::{NEVER, begin, end};
use crate::support::versions::{InvalidObservation, Parent, VersionId, Versions};

/// An operation and the version that it wrote or saw.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct VersionAccess {
    pub(crate) operation: OperationId,
    pub(crate) version: VersionId,
}

impl VersionAccess {
    /// Returns the write of a version, or `None` for the initial version.
    pub(super) fn writer(versions: &Versions<'_>, version: VersionId) -> Option<VersionAccess> {
        versions.versions[version].writer.map(|operation| VersionAccess { operation, version })
    }

    /// Returns the access of an operation: the version that it wrote, or else the one that it saw.
    /// Returns `None` unless that version certainly took effect.
    pub(super) fn effective(
        versions: &Versions<'_>,
        operation: OperationId,
    ) -> Option<VersionAccess> {
        let version =
            versions.written_by(operation).or_else(|| observed_version(versions, operation))?;
        versions.versions[version].effective.then_some(VersionAccess { operation, version })
    }

    /// Returns whether the operation wrote the version, as opposed to seeing it.
    pub(super) fn is_write(self, versions: &Versions<'_>) -> bool {
        versions.written_by(self.operation) == Some(self.version)
    }
}

/// A reason why a register is not linearizable.
#[derive(Clone, Copy, Debug)]
pub(super) enum RegisterViolation {
    /// One observation is wrong by itself.
    Invalid(InvalidObservation),
    /// Two compare-and-sets succeeded from the same version.
    Fork { first: VersionAccess, second: VersionAccess },
    /// A compare-and-set depends, through others, on its own value. `witness` saw that it took
    /// effect.
    Cycle { access: VersionAccess, witness: Option<VersionAccess> },
    /// Within a chain, `ended` comes after `began`, but ended before `began` began.
    ChainOrder { ended: VersionAccess, began: VersionAccess },
    /// An old value came back.
    ValueCameBack(Reappearance),
}

/// The accesses that show that an old value came back after a new one.
#[derive(Clone, Copy, Debug)]
pub(super) struct Reappearance {
    /// The access of the old value that ended before `new_began` began; `None` for the initial
    /// absence.
    pub(super) old_seen: Option<VersionAccess>,
    pub(super) new_began: VersionAccess,
    /// The access of the new value that ended before `again` began.
    pub(super) new_seen: VersionAccess,
    /// The late access of the old value.
    pub(super) again: VersionAccess,
}

impl Reappearance {
    pub(super) fn accesses(self) -> Vec<VersionAccess> {
        self.old_seen.into_iter().chain([self.again, self.new_began, self.new_seen]).collect()
    }
}

/// Estimates the size of the proof that [`proof_closure`] builds from these accesses.
pub(super) fn rank(versions: &Versions<'_>, accesses: &[VersionAccess]) -> Rank {
    let mut operations: Vec<OperationId> = Vec::with_capacity(2 * accesses.len());
    let mut first = NEVER;
    let mut last = 0;
    for access in accesses {
        operations.push(access.operation);
        operations.extend(versions.versions[access.version].writer);

        let operation = versions.operation(access.operation);
        let end = end(operation);
        first = first.min(begin(operation));
        last = last.max(if end == NEVER { begin(operation) } else { end });
    }

    operations.sort_unstable();
    operations.dedup();
    Rank { operations: operations.len() as u64, span: last.saturating_sub(first) }
}

/// The number of operations that an anomaly lists. Further compare-and-sets become its swaps.
const OPERATIONS_MAX: usize = 6;

/// Returns the operations and the swaps of a proof, both in order of invocation: the accesses and
/// everything that they depend on.
pub(crate) fn proof_closure(
    versions: &Versions<'_>,
    accesses: &[VersionAccess],
) -> (Vec<OperationId>, Vec<OperationId>) {
    // In order of importance: the accesses, the writes of their versions, the rest.
    let mut proof = PartialProof::default();
    for access in accesses {
        proof.add(versions, access.operation);
    }
    for writer in accesses.iter().filter_map(|access| versions.versions[access.version].writer) {
        proof.add(versions, writer);
    }
    for access in accesses.iter().rev() {
        proof.add_ancestry(versions, access.version);
    }

    // An unanswered write needs an observer among the operations.
    while let Some(witness) = proof.missing_witness(versions) {
        proof.add(versions, witness);
        if let Some(written) = versions.written_by(witness) {
            proof.add_ancestry(versions, written);
        }
    }

    split_off_swaps(versions, proof.operations)
}

/// The operations that [`proof_closure`] has collected so far.
#[derive(Default)]
struct PartialProof {
    /// In order of importance, with repetitions.
    operations: Vec<OperationId>,
    /// The versions that these operations observed.
    observed: FxHashSet<VersionId>,
    /// The versions whose writes, and those of their ancestors, have been added.
    traced: FxHashSet<VersionId>,
}

impl PartialProof {
    fn add(&mut self, versions: &Versions<'_>, operation: OperationId) {
        self.operations.push(operation);
        self.observed.extend(observed_version(versions, operation));
    }

    /// Adds the writes of a version and of its ancestors.
    fn add_ancestry(&mut self, versions: &Versions<'_>, version: VersionId) {
        for ancestor in versions.ancestry(version) {
            if !self.traced.insert(ancestor) {
                break;
            }
            if let Some(writer) = versions.versions[ancestor].writer {
                self.add(versions, writer);
            }
        }
    }

    /// Returns the first witness of an unanswered write that none of the operations observed.
    fn missing_witness(&self, versions: &Versions<'_>) -> Option<OperationId> {
        let unobserved = self.traced.difference(&self.observed);
        unobserved.filter_map(|version| versions.versions[*version].witness).min()
    }
}

/// Returns the version that an operation observed, or would observe if it took effect.
pub(super) fn observed_version(versions: &Versions<'_>, id: OperationId) -> Option<VersionId> {
    let operation = versions.operation(id);
    match (&operation.op, operation.reply()) {
        (Op::Read { .. }, Some(Reply::Read(value))) => versions.version_of(*value),
        (Op::CompareAndSet { expect, .. }, Some(Reply::Compared { swapped: false, observed }))
            if expect != observed =>
        {
            versions.version_of(*observed)
        }
        (_, Some(Reply::Compared { swapped: false, .. })) => None,
        (Op::CompareAndSet { .. }, _) => match versions.versions[versions.written_by(id)?].parent {
            Parent::From(parent) => Some(parent),
            Parent::None | Parent::Impossible => None,
        },
        _ => None,
    }
}

/// Splits the operations of a proof, given in order of importance, into those that an anomaly lists and
/// its *swaps*: the compare-and-sets that do not fit within [`OPERATIONS_MAX`]. Both are sorted by ID.
fn split_off_swaps(
    versions: &Versions<'_>,
    ordered: Vec<OperationId>,
) -> (Vec<OperationId>, Vec<OperationId>) {
    let mut seen = FxHashSet::default();
    let distinct: Vec<OperationId> = ordered.into_iter().filter(|id| seen.insert(*id)).collect();

    // Only a compare-and-set that wrote a version may be left out of the list. The most important ones
    // get the room that the other operations leave.
    let may_be_swap = |id: &OperationId| {
        versions.written_by(*id).is_some()
            && matches!(versions.operation(*id).op, Op::CompareAndSet { .. })
    };
    let fixed = distinct.iter().filter(|id| !may_be_swap(id)).count();
    let mut room = OPERATIONS_MAX.saturating_sub(fixed);

    let mut operations = Vec::new();
    let mut swaps = Vec::new();
    for id in distinct {
        if !may_be_swap(&id) {
            operations.push(id);
        } else if room > 0 {
            room -= 1;
            operations.push(id);
        } else {
            swaps.push(id);
        }
    }

    operations.sort_unstable();
    swaps.sort_unstable();
    (operations, swaps)
}
