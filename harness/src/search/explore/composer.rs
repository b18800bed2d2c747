//! Chooses the parts of the next plan.
//!
//! It draws a few combinations by their weights, and prefers the one with the most pairs of parts that no
//! plan has had yet. That is the greedy method of AETG (Cohen et al., IEEE TSE 1997). Once most pairs are
//! covered, only the weights remain.

use rand::seq::IndexedRandom;
use splitbrain_history::seed::Stream;

use super::catalog::Part;
use super::coverage::Coverage;

/// The number of combinations that compete for a plan. With many more, rare parts would crowd out the others.
pub(super) const CANDIDATES: usize = 3;

/// Returns `fixed`, which begins with a shape, together with a random one of `usable` for each other
/// dimension of that shape. Returns `None` if the choices lead to a dimension in which nothing fits.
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
