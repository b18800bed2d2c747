//! Explains a register violation: lists its operations, and states the contradiction in a sentence
//! or two.

use splitbrain_history::OperationId;
use splitbrain_history::operation::Op;
use splitbrain_history::verdict::{Anomaly, AnomalyKind};

use super::KeyedViolation;
use super::proof::{
    Reappearance, RegisterViolation, VersionAccess, observed_version, proof_closure,
};
use crate::support::explanation;
use crate::support::findings::Candidate;
use crate::support::versions::{ABSENT, InvalidObservation, Parent, VersionId, Versions};

/// Builds the full anomaly for a candidate.
pub(super) fn anomaly(versions: &Versions<'_>, candidate: &Candidate<KeyedViolation>) -> Anomaly {
    let Candidate { kind, culprit, .. } = *candidate;
    let violation = candidate.proof.proof;

    let (operations, swaps) = proof_operations(versions, violation);
    let explanation = match violation {
        RegisterViolation::Invalid(invalid) => vec![explain_invalid(versions, invalid)],
        RegisterViolation::Fork { first, second } => explain_fork(versions, first, second),
        RegisterViolation::Cycle { access, witness } => explain_cycle(versions, access, witness),
        RegisterViolation::ChainOrder { ended, began } => {
            explain_chain_order(versions, kind, ended, began)
        }
        RegisterViolation::ValueCameBack(reappearance) => {
            if kind == AnomalyKind::StaleRead && reappearance.new_began.is_write(versions) {
                explain_stale_read(versions, reappearance)
            } else {
                explain_flip_flop(versions, kind, reappearance)
            }
        }
    };

    Anomaly { kind, key: versions.key.clone(), culprit, operations, swaps, explanation }
}

/// Returns the operations and the swaps that prove a violation.
fn proof_operations(
    versions: &Versions<'_>,
    violation: RegisterViolation,
) -> (Vec<OperationId>, Vec<OperationId>) {
    let accesses: Vec<VersionAccess> = match violation {
        RegisterViolation::Invalid(invalid) => return invalid_operations(versions, invalid),
        RegisterViolation::Fork { first, second } => vec![first, second],
        RegisterViolation::Cycle { access, witness } => {
            witness.into_iter().chain([access]).collect()
        }
        RegisterViolation::ChainOrder { ended, began } => vec![ended, began],
        RegisterViolation::ValueCameBack(reappearance) => reappearance.accesses(),
    };
    proof_closure(versions, &accesses)
}

/// Returns the operations and the swaps that prove an observation invalid.
fn invalid_operations(
    versions: &Versions<'_>,
    invalid: InvalidObservation,
) -> (Vec<OperationId>, Vec<OperationId>) {
    let mut operations = match invalid {
        InvalidObservation::Unwritten { seen_by, failed } => {
            failed.into_iter().chain([seen_by]).collect()
        }
        InvalidObservation::RefusedMatch { operation }
        | InvalidObservation::SwappedMismatch { operation } => {
            vec![operation]
        }
        InvalidObservation::FromUnwritten { seen_by, .. } => {
            // Include all compare-and-sets in between.
            if let Some(version) = observed_version(versions, seen_by) {
                return proof_closure(versions, &[VersionAccess { operation: seen_by, version }]);
            }
            vec![seen_by]
        }
    };

    operations.sort_unstable();
    (operations, Vec::new())
}

/// Explains a response that is wrong in any order, because its value was never written or it
/// contradicts itself.
fn explain_invalid(versions: &Versions<'_>, invalid: InvalidObservation) -> String {
    let saw = |id| explanation::saw(versions.operation(id));
    let changed = |id| explanation::changed(versions.operation(id));

    match invalid {
        InvalidObservation::Unwritten { seen_by, failed: None } => {
            format!("{}, a value that no client ever sent.", saw(seen_by))
        }
        InvalidObservation::Unwritten { seen_by, failed: Some(failed) } => {
            format!("{}; {}, which no other client sent.", changed(failed), saw(seen_by))
        }
        InvalidObservation::FromUnwritten { seen_by, swap } => format!(
            "{}; this value can only come from this operation: {}; but the value that it expected \
             was never written.",
            explanation::operation(versions.operation(seen_by)),
            changed(swap)
        ),
        InvalidObservation::RefusedMatch { operation } => {
            format!(
                "{}: it was refused, although it saw the value that it expected.",
                saw(operation)
            )
        }
        InvalidObservation::SwappedMismatch { operation } => {
            format!("{}: it succeeded, although it expected another value.", saw(operation))
        }
    }
}

/// Explains two compare-and-sets that succeeded from the same value.
fn explain_fork(
    versions: &Versions<'_>,
    first: VersionAccess,
    second: VersionAccess,
) -> Vec<String> {
    let expected = match &versions.operation(second.operation).op {
        Op::CompareAndSet { expect, .. } => explanation::value(*expect),
        _ => String::new(),
    };
    vec![format!(
        "{}; {}, but {expected} was written only once, so only one of them can have replaced it.",
        explanation::changed(versions.operation(first.operation)),
        explanation::changed(versions.operation(second.operation)),
    )]
}

/// Explains compare-and-sets that expect each other's values in a cycle, such as `cas 1->2` and
/// `cas 2->1`. `access` is one of them. If none got a response, `witness` is an operation that saw
/// one of their values.
fn explain_cycle(
    versions: &Versions<'_>,
    access: VersionAccess,
    witness: Option<VersionAccess>,
) -> Vec<String> {
    // `ancestry` goes backwards once around the cycle. List the members in the order in which they would
    // have taken effect.
    let mut members = versions.ancestry(access.version);
    members.reverse();
    let length = members.len();
    let swaps = list_writes(versions, &members);

    let mut sentences = vec![match length {
        1 => format!("{swaps}: it expects a value that only it wrote."),
        2 => {
            format!(
                "{swaps}: each expects a value that only the other one wrote, so neither can be \
                 the first."
            )
        }
        _ => format!(
            "{swaps}: each expects a value that only the one before it wrote, in a cycle of \
             {length}, so none can be the first."
        ),
    }];

    if let Some(witness) = witness {
        let witness = describe(versions, witness);
        sentences.push(format!("But {witness}, so one of them took effect."));
    }
    sentences
}

/// Describes the writes of the first few versions in `members`, and counts the rest.
fn list_writes(versions: &Versions<'_>, members: &[VersionId]) -> String {
    const SHOWN_MAX: usize = 3;
    let writers = members.iter().filter_map(|version| versions.versions[*version].writer);
    let mut shown: Vec<String> =
        writers.take(SHOWN_MAX).map(|id| explanation::changed(versions.operation(id))).collect();

    let more = members.len().saturating_sub(SHOWN_MAX);
    if more > 0 {
        shown.push(format!("and {more} more"));
    }
    shown.join("; ")
}

/// Explains two operations that ran in an impossible order: `first` had completed before `second` was
/// invoked, but their values require the opposite. If a compare-and-set turned 1 into 2, `kind` is:
///
/// - `StaleRead` if `first` wrote or read 2, and then `second` read 1;
/// - `FutureRead` if `first` read 2, and then `second` wrote 2;
/// - `ChainOrder` if `first` wrote or read 2, and then `second` wrote 1.
fn explain_chain_order(
    versions: &Versions<'_>,
    kind: AnomalyKind,
    first: VersionAccess,
    second: VersionAccess,
) -> Vec<String> {
    let first_clause = describe(versions, first);
    let second_clause = describe(versions, second);
    let second_operation = versions.operation(second.operation);

    if kind == AnomalyKind::FutureRead {
        let value = value_of(versions, first.version);
        let sent = explanation::at(second_operation.invoked.at);
        return vec![format!(
            "{first_clause}, although {value} was only sent at {sent}: {second_clause}."
        )];
    }

    // In the example: "2 came from 1 by compare-and-set".
    let origin = came_from(versions, first.version, second.version);
    if kind == AnomalyKind::StaleRead {
        let stale = value_of(versions, second.version);
        return vec![format!(
            "{first_clause}; {second_clause}, although {origin} and so {stale} was overwritten."
        )];
    }

    // That leaves `ChainOrder`. Here `origin` ends the sentence, so it must not end in a comma.
    let origin = origin.trim_end_matches(',');
    let late_write = explanation::later(second_operation);
    vec![format!("{first_clause}; only then {late_write}, although {origin}.")]
}

/// Formats "3 came from 1 by compare-and-set", with any values in between. If there are values in
/// between, the clause ends in a comma.
fn came_from(versions: &Versions<'_>, descendant: VersionId, ancestor: VersionId) -> String {
    const SHOWN_MAX: usize = 3;
    let chain = versions.ancestry(descendant).into_iter().skip(1);
    let mut between: Vec<String> = chain
        .take_while(|version| *version != ancestor)
        .map(|version| value_of(versions, version))
        .collect();
    between.reverse();

    let later = value_of(versions, descendant);
    let earlier = value_of(versions, ancestor);
    match between.len() {
        0 => format!("{later} came from {earlier} by compare-and-set"),
        1..=SHOWN_MAX => {
            let first = between.remove(0);
            let steps: Vec<String> =
                between.iter().chain([&later]).map(|value| format!("then by {value}")).collect();
            let rest = steps.join(", ");
            format!("{earlier} had been replaced by {first}, {rest}, by compare-and-sets,")
        }
        count => format!("{later} came from {earlier} by {} compare-and-sets", count + 1),
    }
}

/// Explains an access that found the old value after `new_began` wrote the new one.
fn explain_stale_read(versions: &Versions<'_>, reappearance: Reappearance) -> Vec<String> {
    let Reappearance { old_seen, new_began: write, new_seen, again } = reappearance;

    // The write, and the operation that shows that it had taken effect.
    let mut first = explanation::changed(versions.operation(write.operation));
    if new_seen.operation != write.operation {
        first.push_str("; ");
        first.push_str(&describe(versions, new_seen));
    }

    let new = value_of(versions, write.version);
    let because = why_overwritten(versions, old_seen, again, &new);
    let mut sentences =
        vec![format!("{first}; {}, although {because}.", describe(versions, again))];

    // If a read showed that the old value was there, the proof needs that read as well.
    if let Some(seen) = old_seen
        && versions.versions[seen.version].writer != Some(seen.operation)
    {
        let value = value_of(versions, seen.version);
        sentences.push(format!("{} was there, because {}.", value, describe(versions, seen)));
    }
    sentences
}

/// Explains why writing `new` had overwritten the old value that the operation `again` found
/// afterward.
///
/// `old_seen` shows that the old value came first: it ended before `new` was sent, and it wrote or
/// read either the old value or a value linked to it by compare-and-sets. `old_seen` is `None` if
/// the old value is the initial absence, or descends from it by compare-and-sets.
fn why_overwritten(
    versions: &Versions<'_>,
    old_seen: Option<VersionAccess>,
    again: VersionAccess,
    new: &str,
) -> String {
    // A version is one write's value. A successful compare-and-set found the version that it
    // expected.
    let old_version = version_found_by(versions, again);
    let old = value_of(versions, old_version);

    let Some(seen) = old_seen else {
        if old_version == ABSENT {
            return format!("{} has had a value since {new} was written", versions.key);
        }
        return format!(
            "only compare-and-sets lead from no value to {old}, so {new} came later and \
             overwrote it"
        );
    };

    // The value that was seen is the old one, or precedes or follows it by compare-and-sets.
    let seen_value = value_of(versions, seen.version);
    if seen.version == old_version {
        format!("{old} was there before {new} was sent, so {new} overwrote it")
    } else if versions.ancestry(old_version).contains(&seen.version) {
        format!(
            "{seen_value} was there before {new} was sent, and only compare-and-sets lead from \
             {seen_value} to {old}, so {new} overwrote it"
        )
    } else {
        // The old value was gone even before `new` was sent.
        format!(
            "{seen_value} was there before {new} was sent, and only compare-and-sets lead from \
             {old} to {seen_value}, so {old} was overwritten"
        )
    }
}

/// Explains operations that show an old value, then a new value, and then the old value again:
///
/// - `old_seen` ended before `new_began` began, so the old value came first;
/// - `new_seen` ended before `again` began, so the old value came back.
///
/// `new_began` and `new_seen` may be the same operation. `kind` is `FlipFlop` if the values
/// alternate more often than that, and `StaleRead` otherwise.
fn explain_flip_flop(
    versions: &Versions<'_>,
    kind: AnomalyKind,
    reappearance: Reappearance,
) -> Vec<String> {
    let Reappearance { old_seen, new_began, new_seen, again } = reappearance;
    let clause = |access: VersionAccess| describe(versions, access);

    let old = value_of(versions, version_found_by(versions, again));
    let conclusion = match kind {
        AnomalyKind::FlipFlop => {
            "each value was written once, but reads continue to alternate, so more than one of \
             them is wrong"
                .to_string()
        }
        _ => format!("each value was written once, so {old} cannot come back"),
    };

    match old_seen {
        // The old value is the initial absence, or follows from it.
        None => vec![format!("{}; then {}: {conclusion}.", clause(new_seen), clause(again))],
        Some(old_seen) if new_began.operation == new_seen.operation => vec![format!(
            "{}; then {}; then {}: {conclusion}.",
            clause(old_seen),
            clause(new_seen),
            clause(again)
        )],
        Some(old_seen) => vec![
            format!("{}; after that {}.", clause(old_seen), clause(new_began)),
            format!("But {}; after that {}: {conclusion}.", clause(new_seen), clause(again)),
        ],
    }
}

/// Returns the version that an access found. For a successful compare-and-set, this is the version
/// that it expected, not the version that it wrote.
fn version_found_by(versions: &Versions<'_>, access: VersionAccess) -> VersionId {
    match versions.versions[access.version].parent {
        Parent::From(expected) if access.is_write(versions) => expected,
        _ => access.version,
    }
}

/// Describes an access's operation, as a clause.
fn describe(versions: &Versions<'_>, access: VersionAccess) -> String {
    explanation::operation(versions.operation(access.operation))
}

fn value_of(versions: &Versions<'_>, version: VersionId) -> String {
    explanation::value(versions.versions[version].value)
}
