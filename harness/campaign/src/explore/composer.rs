//! Chooses the parts for the next plan.
//!
//! We draw a few combinations at random by weight, and prefer the combination with the most pairs
//! of parts that no plan has tried yet. For example, if earlier plans have killed the leader but
//! never paused it, a candidate with `pause` and `leader` beats a similar one with `kill` and
//! `leader`. This is AETG's greedy method (Cohen et al., IEEE TSE 1997). Once most pairs are
//! covered, only the weights matter.

use rand::seq::IndexedRandom;
use splitbrain_history::seed::Stream;

use super::coverage::Coverage;
use crate::plans::catalog::Part;

/// How many combinations compete for each plan. With many more, rare parts would crowd out the
/// others.
pub(super) const CANDIDATES: usize = 3;

/// Completes `fixed`, which starts with a shape, by drawing a part from `usable` for each of the
/// shape's remaining dimensions. Returns `None` if our choices leave a dimension in which nothing
/// fits.
pub(super) fn complete<'a>(
    fixed: &[&'a Part],
    usable: &[&'a Part],
    coverage: &Coverage,
    rng: &mut Stream,
) -> Option<Vec<&'a Part>> {
    let mut parts = fixed.to_vec();
    for dimension in fixed[0].dimensions() {
        if fixed.iter().any(|part| part.dimension == dimension) {
            continue;
        }

        let fits = |part: &&Part| {
            part.dimension == dimension && parts.iter().all(|other| other.combines_with(part))
        };
        let options: Vec<&Part> = usable.iter().copied().filter(fits).collect();

        // The draw fails if all weights are zero.
        let drawn = options
            .choose_weighted(rng, |part| f64::from(part.weight()) * coverage.preference(part))
            .ok();
        parts.push(drawn.or(options.first())?);
    }

    parts.sort_by_key(|part| part.dimension);
    Some(parts)
}
