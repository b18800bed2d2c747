//! Tells a proof in full: its operations, and the contradiction in one or two plain sentences.
//! Called by `linearizable` for the few anomalies that are listed.

use super::Found;
use super::proof::{Proof, Touch, close, sees};
use crate::checker::support::explanation;
use crate::checker::support::findings::Candidate;
use crate::checker::support::versions::{ABSENT, InvalidObservation, Parent, VersionId, Versions};
use crate::history::OperationId;
use crate::operation::Op;
use crate::verdict::{Anomaly, AnomalyKind};

/// The anomaly of a candidate.
pub(super) fn tell(versions: &Versions<'_>, candidate: &Candidate<Found>) -> Anomaly {
    let Candidate { kind, culprit, .. } = *candidate;
    let (operations, swaps, explanation) = match candidate.proof.proof {
        Proof::Odd(oddity) => {
            let (operations, swaps) = odd_operations(versions, oddity);
            (operations, swaps, vec![odd(versions, oddity)])
        }
        Proof::TwoFromOne { first, second } => {
            let (operations, swaps) = close(versions, &[first, second]);
            (operations, swaps, two_from_one(versions, first, second))
        }
        Proof::Cycle { touch, witness } => {
            let touches: Vec<Touch> = witness.into_iter().chain([touch]).collect();
            let (operations, swaps) = close(versions, &touches);
            (operations, swaps, cycle(versions, touch, witness))
        }
        Proof::Within { ended, began } => {
            let (operations, swaps) = close(versions, &[ended, began]);
            (operations, swaps, within(versions, kind, ended, began))
        }
        Proof::Between { old_seen, again, new_began, new_seen } => {
            let touches: Vec<Touch> =
                old_seen.into_iter().chain([again, new_began, new_seen]).collect();
            let (operations, swaps) = close(versions, &touches);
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

fn odd_operations(
    versions: &Versions<'_>,
    oddity: InvalidObservation,
) -> (Vec<OperationId>, Vec<OperationId>) {
    let mut operations = match oddity {
        InvalidObservation::Unwritten { seen_by, failed } => {
            failed.into_iter().chain([seen_by]).collect()
        }
        InvalidObservation::RefusedMatch { operation }
        | InvalidObservation::SwappedMismatch { operation } => {
            vec![operation]
        }
        // With all compare-and-sets in between.
        InvalidObservation::FromUnwritten { seen_by, .. } => match sees(versions, seen_by) {
            Some(version) => return close(versions, &[Touch { operation: seen_by, version }]),
            None => vec![seen_by],
        },
    };
    operations.sort_unstable();
    (operations, Vec::new())
}

fn odd(versions: &Versions<'_>, oddity: InvalidObservation) -> String {
    let saw = |id| explanation::saw(versions.operation(id));
    let changed = |id| explanation::changed(versions.operation(id));
    match oddity {
        InvalidObservation::Unwritten { seen_by, failed: None } => {
            format!("{}, a value that nobody ever sent.", saw(seen_by))
        }
        InvalidObservation::Unwritten { seen_by, failed: Some(failed) } => {
            format!("{}; {}, which nobody else sent.", changed(failed), saw(seen_by))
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

fn two_from_one(versions: &Versions<'_>, first: Touch, second: Touch) -> Vec<String> {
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

fn cycle(versions: &Versions<'_>, touch: Touch, witness: Option<Touch>) -> Vec<String> {
    /// Compare-and-sets that are told of a long circle.
    const TOLD: usize = 3;
    let mut circle = versions.ancestry(touch.version);
    // In the order in which they would have followed one another.
    circle.reverse();
    let length = circle.len();
    let swaps = circle.iter().filter_map(|version| versions.versions[*version].writer);
    let mut told: Vec<String> =
        swaps.take(TOLD).map(|swap| explanation::changed(versions.operation(swap))).collect();
    if let more @ 1.. = length.saturating_sub(TOLD) {
        told.push(format!("and {more} more"));
    }
    let swaps = told.join("; ");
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

fn within(versions: &Versions<'_>, kind: AnomalyKind, ended: Touch, began: Touch) -> Vec<String> {
    let ended_story = explanation::operation(versions.operation(ended.operation));
    let began_story = explanation::operation(versions.operation(began.operation));
    let (later, earlier) = (value_of(versions, ended.version), value_of(versions, began.version));
    vec![match kind {
        AnomalyKind::StaleRead => format!(
            "{ended_story}; {began_story}, although {} and so {earlier} was overwritten.",
            came_from(versions, ended.version, began.version)
        ),
        AnomalyKind::FutureRead => format!(
            "{ended_story}, although {later} was only sent at {}: {began_story}.",
            explanation::at(versions.operation(began.operation).invoked.at)
        ),
        _ => format!(
            "{ended_story}; only then {}, although {}.",
            explanation::later(versions.operation(began.operation)),
            came_from(versions, ended.version, began.version)
        ),
    }]
}

/// "3 came from 1 by compare-and-set", with what came in between.
fn came_from(versions: &Versions<'_>, later: VersionId, earlier: VersionId) -> String {
    /// Values in between that are told of a long chain.
    const TOLD: usize = 3;
    let chain = versions.ancestry(later).into_iter().skip(1);
    let mut between: Vec<String> =
        chain.take_while(|it| *it != earlier).map(|it| value_of(versions, it)).collect();
    between.reverse();
    let (later, earlier) = (value_of(versions, later), value_of(versions, earlier));
    match between.len() {
        0 => format!("{later} came from {earlier} by compare-and-set"),
        1..=TOLD => {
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
    old_seen: Option<Touch>,
    again: Touch,
    sent: Touch,
    new_seen: Touch,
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

/// Why the old value was certainly overwritten when it was seen again, or swapped for another.
fn because(versions: &Versions<'_>, old_seen: Option<Touch>, again: Touch, new: &str) -> String {
    let is_swap = versions.written_by(again.operation) == Some(again.version);
    let old = match versions.versions[again.version].parent {
        Parent::From(expected) if is_swap => expected,
        _ => again.version,
    };
    let told = value_of(versions, old);
    let Some(seen) = old_seen else {
        return match old == ABSENT {
            true => format!("{} has had a value since {new} was written", versions.key),
            false => format!(
                "only compare-and-sets lead from no value to {told}, so {new} came later and \
                 overwrote it"
            ),
        };
    };
    let is_before = old != seen.version && versions.ancestry(old).contains(&seen.version);
    let seen_told = value_of(versions, seen.version);
    match (seen.version == old, is_before) {
        (true, _) => format!("{told} was there before {new} was sent, so {new} overwrote it"),
        (false, true) => format!(
            "{seen_told} was there before {new} was sent, and only compare-and-sets lead from \
             {seen_told} to {told}, so {new} overwrote it"
        ),
        (false, false) => format!(
            "{seen_told} was there before {new} was sent, and only compare-and-sets lead from \
             {told} to {seen_told}, so {told} was overwritten"
        ),
    }
}

fn flip_flop(
    versions: &Versions<'_>,
    kind: AnomalyKind,
    old_seen: Option<Touch>,
    again: Touch,
    [new_began, new_seen]: [Touch; 2],
) -> Vec<String> {
    let tell = |touch: Touch| explanation::operation(versions.operation(touch.operation));
    let old = value_of(versions, again.version);
    let so = match kind {
        AnomalyKind::FlipFlop => {
            "each value was written once, but reads continue to alternate, so more than one of \
             them is wrong"
                .to_string()
        }
        _ => format!("each value was written once, so {old} cannot come back"),
    };
    let Some(old_seen) = old_seen else {
        return vec![format!("{}; then {}: {so}.", tell(new_seen), tell(again))];
    };
    if new_began.operation == new_seen.operation {
        return vec![format!(
            "{}; then {}; then {}: {so}.",
            tell(old_seen),
            tell(new_seen),
            tell(again)
        )];
    }
    vec![
        format!("{}; after that {}.", tell(old_seen), tell(new_began)),
        format!("But {}; after that {}: {so}.", tell(new_seen), tell(again)),
    ]
}

fn writer(versions: &Versions<'_>, touch: Touch) -> Option<OperationId> {
    versions.versions[touch.version].writer
}

fn value_of(versions: &Versions<'_>, version: VersionId) -> String {
    explanation::value(versions.versions[version].value)
}
