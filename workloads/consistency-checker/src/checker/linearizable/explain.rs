//! Explains a violation of a register: its operations, and the contradiction in one or two
//! sentences.

use super::KeyedViolation;
use super::proof::{RegisterViolation, VersionAccess, observed_version, proof_closure};
use crate::checker::support::explanation;
use crate::checker::support::findings::Candidate;
use crate::checker::support::versions::{ABSENT, InvalidObservation, Parent, VersionId, Versions};
use crate::history::OperationId;
use crate::operation::Op;
use crate::verdict::{Anomaly, AnomalyKind};

/// Builds the full anomaly of a candidate.
pub(super) fn anomaly(versions: &Versions<'_>, candidate: &Candidate<KeyedViolation>) -> Anomaly {
    let Candidate { kind, culprit, .. } = *candidate;
    let (operations, swaps, explanation) = match candidate.proof.proof {
        RegisterViolation::Invalid(invalid) => {
            let (operations, swaps) = invalid_operations(versions, invalid);
            (operations, swaps, vec![explain_invalid(versions, invalid)])
        }
        RegisterViolation::Fork { first, second } => {
            let (operations, swaps) = proof_closure(versions, &[first, second]);
            (operations, swaps, two_from_one(versions, first, second))
        }
        RegisterViolation::Cycle { access, witness } => {
            let accesses: Vec<VersionAccess> = witness.into_iter().chain([access]).collect();
            let (operations, swaps) = proof_closure(versions, &accesses);
            (operations, swaps, cycle(versions, access, witness))
        }
        RegisterViolation::ChainOrder { ended, began } => {
            let (operations, swaps) = proof_closure(versions, &[ended, began]);
            (operations, swaps, within(versions, kind, ended, began))
        }
        RegisterViolation::ValueCameBack { old_seen, again, new_began, new_seen } => {
            let accesses: Vec<VersionAccess> =
                old_seen.into_iter().chain([again, new_began, new_seen]).collect();
            let (operations, swaps) = proof_closure(versions, &accesses);
            let sent = versions.written_by(new_began.operation) == Some(new_began.version);
            let explanation = if kind == AnomalyKind::StaleRead && sent {
                stale(versions, old_seen, again, new_began, new_seen)
            } else {
                flip_flop(versions, kind, old_seen, again, [new_began, new_seen])
            };
            (operations, swaps, explanation)
        }
    };
    Anomaly { kind, key: versions.key.clone(), culprit, operations, swaps, explanation }
}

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
        // Include all compare-and-sets in between.
        InvalidObservation::FromUnwritten { seen_by, .. } => {
            match observed_version(versions, seen_by) {
                Some(version) => {
                    return proof_closure(
                        versions,
                        &[VersionAccess { operation: seen_by, version }],
                    );
                }
                None => vec![seen_by],
            }
        }
    };
    operations.sort_unstable();
    (operations, Vec::new())
}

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

fn two_from_one(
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

fn cycle(
    versions: &Versions<'_>,
    access: VersionAccess,
    witness: Option<VersionAccess>,
) -> Vec<String> {
    const SHOWN_MAX: usize = 3;
    let mut members = versions.ancestry(access.version);
    // List them in the order in which they would have taken effect.
    members.reverse();
    let length = members.len();
    let swaps = members.iter().filter_map(|version| versions.versions[*version].writer);
    let mut shown: Vec<String> =
        swaps.take(SHOWN_MAX).map(|swap| explanation::changed(versions.operation(swap))).collect();
    if let more @ 1.. = length.saturating_sub(SHOWN_MAX) {
        shown.push(format!("and {more} more"));
    }
    let swaps = shown.join("; ");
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
        let witness = explanation::operation(versions.operation(witness.operation));
        sentences.push(format!("But {witness}, so one of them took effect."));
    }
    sentences
}

fn within(
    versions: &Versions<'_>,
    kind: AnomalyKind,
    ended: VersionAccess,
    began: VersionAccess,
) -> Vec<String> {
    let ended_clause = explanation::operation(versions.operation(ended.operation));
    let began_clause = explanation::operation(versions.operation(began.operation));
    let (later, earlier) = (value_of(versions, ended.version), value_of(versions, began.version));
    vec![match kind {
        AnomalyKind::StaleRead => format!(
            "{ended_clause}; {began_clause}, although {} and so {earlier} was overwritten.",
            came_from(versions, ended.version, began.version)
        ),
        AnomalyKind::FutureRead => format!(
            "{ended_clause}, although {later} was only sent at {}: {began_clause}.",
            explanation::at(versions.operation(began.operation).invoked.at)
        ),
        _ => format!(
            "{ended_clause}; only then {}, although {}.",
            explanation::later(versions.operation(began.operation)),
            came_from(versions, ended.version, began.version)
        ),
    }]
}

/// Formats "3 came from 1 by compare-and-set", with the values in between.
fn came_from(versions: &Versions<'_>, later: VersionId, earlier: VersionId) -> String {
    const SHOWN_MAX: usize = 3;
    let chain = versions.ancestry(later).into_iter().skip(1);
    let mut between: Vec<String> = chain
        .take_while(|version| *version != earlier)
        .map(|version| value_of(versions, version))
        .collect();
    between.reverse();
    let (later, earlier) = (value_of(versions, later), value_of(versions, earlier));
    match between.len() {
        0 => format!("{later} came from {earlier} by compare-and-set"),
        1..=SHOWN_MAX => {
            let first = between.remove(0);
            let rest: Vec<String> =
                between.iter().chain([&later]).map(|value| format!("then by {value}")).collect();
            let rest = rest.join(", ");
            format!("{earlier} had been replaced by {first}, {rest}, by compare-and-sets,")
        }
        count => format!("{later} came from {earlier} by {} compare-and-sets", count + 1),
    }
}

fn stale(
    versions: &Versions<'_>,
    old_seen: Option<VersionAccess>,
    again: VersionAccess,
    sent: VersionAccess,
    new_seen: VersionAccess,
) -> Vec<String> {
    let new = value_of(versions, sent.version);
    let mut first = explanation::changed(versions.operation(sent.operation));
    if new_seen.operation != sent.operation {
        first.push_str("; ");
        first.push_str(&explanation::operation(versions.operation(new_seen.operation)));
    }
    let because = because(versions, old_seen, again, &new);
    let mut sentences = vec![format!(
        "{first}; {}, although {because}.",
        explanation::operation(versions.operation(again.operation)),
    )];
    if let Some(seen) = old_seen.filter(|seen| Some(seen.operation) != writer(versions, *seen)) {
        sentences.push(format!(
            "{} was there, because {}.",
            value_of(versions, seen.version),
            explanation::operation(versions.operation(seen.operation))
        ));
    }
    sentences
}

/// Explains why the old value had certainly been overwritten when it was accessed again.
fn because(
    versions: &Versions<'_>,
    old_seen: Option<VersionAccess>,
    again: VersionAccess,
    new: &str,
) -> String {
    let is_swap = versions.written_by(again.operation) == Some(again.version);
    let old = match versions.versions[again.version].parent {
        Parent::From(expected) if is_swap => expected,
        _ => again.version,
    };
    let shown = value_of(versions, old);
    let Some(seen) = old_seen else {
        return match old == ABSENT {
            true => format!("{} has had a value since {new} was written", versions.key),
            false => format!(
                "only compare-and-sets lead from no value to {shown}, so {new} came later and \
                 overwrote it"
            ),
        };
    };
    let is_before = old != seen.version && versions.ancestry(old).contains(&seen.version);
    let seen_value = value_of(versions, seen.version);
    match (seen.version == old, is_before) {
        (true, _) => format!("{shown} was there before {new} was sent, so {new} overwrote it"),
        (false, true) => format!(
            "{seen_value} was there before {new} was sent, and only compare-and-sets lead from \
             {seen_value} to {shown}, so {new} overwrote it"
        ),
        (false, false) => format!(
            "{seen_value} was there before {new} was sent, and only compare-and-sets lead from \
             {shown} to {seen_value}, so {shown} was overwritten"
        ),
    }
}

fn flip_flop(
    versions: &Versions<'_>,
    kind: AnomalyKind,
    old_seen: Option<VersionAccess>,
    again: VersionAccess,
    [new_began, new_seen]: [VersionAccess; 2],
) -> Vec<String> {
    let describe =
        |access: VersionAccess| explanation::operation(versions.operation(access.operation));
    let old = value_of(versions, again.version);
    let conclusion = match kind {
        AnomalyKind::FlipFlop => {
            "each value was written once, but reads continue to alternate, so more than one of \
             them is wrong"
                .to_string()
        }
        _ => format!("each value was written once, so {old} cannot come back"),
    };
    let Some(old_seen) = old_seen else {
        return vec![format!("{}; then {}: {conclusion}.", describe(new_seen), describe(again))];
    };
    if new_began.operation == new_seen.operation {
        return vec![format!(
            "{}; then {}; then {}: {conclusion}.",
            describe(old_seen),
            describe(new_seen),
            describe(again)
        )];
    }
    vec![
        format!("{}; after that {}.", describe(old_seen), describe(new_began)),
        format!("But {}; after that {}: {conclusion}.", describe(new_seen), describe(again)),
    ]
}

fn writer(versions: &Versions<'_>, access: VersionAccess) -> Option<OperationId> {
    versions.versions[access.version].writer
}

fn value_of(versions: &Versions<'_>, version: VersionId) -> String {
    explanation::value(versions.versions[version].value)
}
