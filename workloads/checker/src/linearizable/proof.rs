//! Register violations, and the operations that prove them.
//!
//! A violation starts out as a few [`VersionAccess`]es. [`proof_closure`] adds the operations that
//! they depend on, so that the result is illegal on its own: the writes of the observed values, the
//! compare-and-sets that lead to them, and, for each write with no response, an operation that saw
//! its value.
//!
//! For example, if the violation involves a read of 2, and 2 came from `cas 1->2`, the proof also
//! includes that compare-and-set and `write 1`.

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
    /// Returns a version's write, or `None` for the initial version.
    pub(super) fn writer(versions: &Versions<'_>, version: VersionId) -> Option<VersionAccess> {
        versions.versions[version].writer.map(|operation| VersionAccess { operation, version })
    }

    /// Returns an operation's access: the version that it wrote, or else the version that it saw.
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
    /// One observation is wrong on its own.
    Invalid(InvalidObservation),
    /// Two compare-and-sets succeeded from the same version.
    Fork { first: VersionAccess, second: VersionAccess },
    /// A compare-and-set depends on its own value, through other compare-and-sets. `witness` saw
    /// that it took effect.
    Cycle { access: VersionAccess, witness: Option<VersionAccess> },
    /// Within a chain, `ended` comes after `began`, but completed before `began` was invoked.
    ChainOrder { ended: VersionAccess, began: VersionAccess },
    /// An old value came back.
    ValueCameBack(Reappearance),
}

/// The accesses that show that an old value came back after a new one.
#[derive(Clone, Copy, Debug)]
pub(super) struct Reappearance {
    /// The access to the old value that ended before `new_began` began; `None` for the initial
    /// absence.
    pub(super) old_seen: Option<VersionAccess>,
    pub(super) new_began: VersionAccess,
    /// The access to the new value that ended before `again` began.
    pub(super) new_seen: VersionAccess,
    /// The late access to the old value.
    pub(super) again: VersionAccess,
}

impl Reappearance {
    pub(super) fn accesses(self) -> Vec<VersionAccess> {
        self.old_seen.into_iter().chain([self.again, self.new_began, self.new_seen]).collect()
    }
}

/// Estimates how large a proof [`proof_closure`] would build from these accesses.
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

/// How many operations an anomaly lists. Any further compare-and-sets become its swaps.
const OPERATIONS_MAX: usize = 6;

/// Returns a proof's operations and swaps, both in invocation order. Together they cover the
/// accesses and everything that the accesses depend on.
pub(crate) fn proof_closure(
    versions: &Versions<'_>,
    accesses: &[VersionAccess],
) -> (Vec<OperationId>, Vec<OperationId>) {
    // Add them in order of importance: the accesses, then their versions' writes, then the rest.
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

    // For each write with no response, the proof needs an operation that observed it.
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
    /// The operations in order of importance. May contain duplicates.
    operations: Vec<OperationId>,
    /// The versions that `operations` observed.
    observed: FxHashSet<VersionId>,
    /// The versions whose writes we have added, along with their ancestors' writes.
    traced: FxHashSet<VersionId>,
}

impl PartialProof {
    fn add(&mut self, versions: &Versions<'_>, operation: OperationId) {
        self.operations.push(operation);
        self.observed.extend(observed_version(versions, operation));
    }

    /// Adds the writes of a version and its ancestors.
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

    /// Returns the first witness of a write that got no response, and that the proof doesn't
    /// observe yet.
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

/// Splits a proof's operations, given in order of importance, into the operations that an anomaly
/// lists and its *swaps*: the compare-and-sets that do not fit within [`OPERATIONS_MAX`]. Both are
/// sorted by ID.
fn split_off_swaps(
    versions: &Versions<'_>,
    ordered: Vec<OperationId>,
) -> (Vec<OperationId>, Vec<OperationId>) {
    let mut seen = FxHashSet::default();
    let distinct: Vec<OperationId> = ordered.into_iter().filter(|id| seen.insert(*id)).collect();

    // Only a compare-and-set that wrote a version may be left off the list. The most important
    // compare-and-sets get whatever room the other operations leave.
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
