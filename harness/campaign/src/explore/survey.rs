//! Finds out which parts can be used on a store, and why the others cannot.
//!
//! We simply try to build plans with each part. For example, if the target declares no tasks, every
//! attempt with `maintenance` is refused, and the report lists that part under NOT TRIED with the
//! reason.

use std::collections::BTreeMap;

use splitbrain_history::seed::Seed;

use super::composer;
use super::coverage::Coverage;
use crate::Refusal;
use crate::plans::calibration::Calibration;
use crate::plans::catalog::{Dimension, Part};
use crate::plans::space::Space;

/// How many random plans we try with a part before we call it unusable.
const ATTEMPTS: usize = 40;

/// The order in which we examine dimensions. The dimensions that a store restricts most come first,
/// so that their unusable parts don't spoil our attempts for the others.
const ORDER: [Dimension; 8] = [
    Dimension::Workload,
    Dimension::Guarantee,
    Dimension::Size,
    Dimension::State,
    Dimension::Victim,
    Dimension::Aftermath,
    Dimension::Fault,
    Dimension::Shape,
];

/// Returns the parts that fit into no plan, by name.
pub(super) fn unusable(space: &Space, calibration: Calibration) -> BTreeMap<String, Refusal> {
    let mut usable: Vec<&Part> = space.catalog.parts.iter().collect();
    let mut refusals = BTreeMap::new();

    for dimension in ORDER {
        for part in space.catalog.parts.iter().filter(|part| part.dimension == dimension) {
            if let Err(refusal) = try_part(space, part, &usable, calibration) {
                usable.retain(|other| other.name != part.name);
                refusals.insert(part.name.clone(), refusal);
            }
        }
    }
    refusals
}

/// Checks that `part` fits into some plan together with `usable` parts.
pub(super) fn try_part(
    space: &Space,
    part: &Part,
    usable: &[&Part],
    calibration: Calibration,
) -> Result<(), Refusal> {
    let mut fixed = vec![part];
    if part.dimension != Dimension::Shape {
        let shape = first_shape_for(part, usable)
            .ok_or_else(|| Refusal::unsupported("no plan that is possible here uses it"))?;
        fixed.insert(0, shape);
    }

    let rng = &mut Seed(0).stream(&part.name);
    let mut counts: BTreeMap<Refusal, usize> = BTreeMap::new();
    for attempt in 0..ATTEMPTS {
        let others = if attempt % 2 == 0 { &simplest(&fixed, usable)[..] } else { usable };
        let Some(parts) = composer::complete(&fixed, others, &Coverage::default(), rng) else {
            continue;
        };
        match space.draft(&parts, calibration, rng) {
            Ok(_) => return Ok(()),
            Err(malformed @ Refusal::Malformed(_)) => return Err(malformed),
            Err(refusal) => *counts.entry(refusal).or_default() += 1,
        }
    }
    Err(likeliest(counts))
}

/// Returns the first shape that can include `part`. The catalog lists the least demanding shapes
/// first.
fn first_shape_for<'a>(part: &Part, usable: &[&'a Part]) -> Option<&'a Part> {
    let mut shapes = usable.iter().copied().filter(|shape| shape.dimension == Dimension::Shape);
    shapes.find(|shape| {
        shape.dimensions().any(|dimension| dimension == part.dimension) && shape.combines_with(part)
    })
}

/// Returns the refusal that best explains why all attempts failed. `counts` says how often each
/// occurred.
fn likeliest(counts: BTreeMap<Refusal, usize>) -> Refusal {
    // We check the machine last, so a machine refusal means that the target itself supports the
    // plan.
    let best = counts
        .into_iter()
        .max_by_key(|(refusal, count)| (matches!(refusal, Refusal::Machine(_)), *count));
    match best {
        Some((refusal, _)) => refusal,
        None => Refusal::Unsupported(
            "it needs a fault or a workload that is not possible here".to_string(),
        ),
    }
}

/// Keeps only the first state, fault and aftermath that fit. Each list starts with its least
/// demanding part.
fn simplest<'a>(fixed: &[&'a Part], usable: &[&'a Part]) -> Vec<&'a Part> {
    let mut chosen = fixed.to_vec();
    let mut kept = usable.to_vec();

    for dimension in [Dimension::State, Dimension::Fault, Dimension::Aftermath] {
        let fits = |part: &&&Part| {
            part.dimension == dimension && chosen.iter().all(|other| other.combines_with(part))
        };
        if let Some(&first) = fixed.iter().chain(usable).find(fits) {
            kept.retain(|part| part.dimension != dimension || part.name == first.name);
            chosen.push(first);
        }
    }
    kept
}
