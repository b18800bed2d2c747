//! Violations of registers, and the operations that prove them.
//!
//! A violation is found as a few [`VersionAccess`]es. [`close`] adds the operations that they depend on, so
//! that the result is illegal by itself: the writes of the observed values, the compare-and-sets
//! that lead to them, and for an unanswered write an operation that saw its value.

use rustc_hash::FxHashSet;

use crate::checker::support::findings::Rank;
use crate::checker::support::time::{NEVER, begin, end};
use crate::checker::support::versions::{InvalidObservation, Parent, VersionId, Versions};
use crate::history::OperationId;
use crate::operation::{Op, Reply};

/// An operation and the version that it wrote or saw.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::checker) struct VersionAccess {
    pub(in crate::checker) operation: OperationId,
    pub(in crate::checker) version: VersionId,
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
    /// An old value came back. `old_seen` (`None` for the initial absence) ended before `new_began`
    /// began, and `new_seen` ended before `again` accessed the old value.
    ValueCameBack {
        old_seen: Option<VersionAccess>,
        again: VersionAccess,
        new_began: VersionAccess,
        new_seen: VersionAccess,
    },
}

/// Estimates the size of the proof that [`close`] builds from these accesses.
pub(super) fn rank(versions: &Versions<'_>, accesses: &[VersionAccess]) -> Rank {
    let mut operations: Vec<OperationId> = Vec::with_capacity(2 * accesses.len());
    let (mut first, mut last) = (NEVER, 0);
    for access in accesses {
        operations.push(access.operation);
        operations.extend(versions.versions[access.version].writer);
        let operation = versions.operation(access.operation);
        first = first.min(begin(operation));
        let end = end(operation);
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
pub(in crate::checker) fn proof_closure(
    versions: &Versions<'_>,
    accesses: &[VersionAccess],
) -> (Vec<OperationId>, Vec<OperationId>) {
    // In order of importance: the accesses, the writes of their versions, the rest.
    let mut ordered: Vec<OperationId> = accesses.iter().map(|access| access.operation).collect();
    ordered.extend(accesses.iter().filter_map(|access| versions.versions[access.version].writer));
    let mut pending: Vec<VersionId> = accesses.iter().map(|access| access.version).collect();
    let mut seen: FxHashSet<VersionId> =
        ordered.iter().filter_map(|id| observed_version(versions, *id)).collect();
    let mut done: FxHashSet<VersionId> = FxHashSet::default();
    loop {
        while let Some(version) = pending.pop() {
            for at in versions.ancestry(version) {
                if !done.insert(at) {
                    break;
                }
                if let Some(writer) = versions.versions[at].writer {
                    ordered.push(writer);
                    seen.extend(observed_version(versions, writer));
                }
            }
        }
        // An unanswered write needs an observer among the operations.
        let missing = done.iter().filter(|version| !seen.contains(version));
        let witness = missing.filter_map(|id| versions.versions[*id].witness).min();
        let Some(witness) = witness else { break };
        ordered.push(witness);
        seen.extend(observed_version(versions, witness));
        pending.extend(versions.written_by(witness));
    }
    split(versions, ordered)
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

/// Splits operations, given in order of importance, into the listed ones and the swaps.
fn split(
    versions: &Versions<'_>,
    ordered: Vec<OperationId>,
) -> (Vec<OperationId>, Vec<OperationId>) {
    let mut seen = FxHashSet::default();
    let ordered: Vec<OperationId> = ordered.into_iter().filter(|id| seen.insert(*id)).collect();
    let may_be_swap = |id: &OperationId| {
        versions.written_by(*id).is_some()
            && matches!(versions.operation(*id).op, Op::CompareAndSet { .. })
    };
    let fixed = ordered.iter().filter(|id| !may_be_swap(id)).count();
    let mut room = OPERATIONS_MAX.saturating_sub(fixed);
    let (mut operations, mut swaps) = (Vec::new(), Vec::new());
    for id in ordered {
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
