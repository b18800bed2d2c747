//! Tracks which sums can be formed from subsets of some additions.
//!
//! We store the sums as ranges, in multiples of the amounts' greatest common divisor. Real tests
//! use small amounts, which soon merge into a few ranges. For example, the amounts 2, 4 and 10 give
//! the sums 0 to 6 and 10 to 16, in steps of 2.

/// We stop tracking the sums beyond this many ranges, since the problem is NP-complete.
const RANGES_MAX: usize = 10_000;

/// The sums of all subsets of the amounts included so far.
#[derive(Clone, Debug)]
pub struct SubsetSums {
    divisor: i128,
    /// Each range's first and last multiple, sorted. `None` if there were too many ranges.
    ranges: Option<Vec<(i128, i128)>>,
    /// The lowest and highest sums.
    bounds: (i128, i128),
}

impl SubsetSums {
    /// Starts with the empty sum. `amounts` must list every amount that may be included later.
    pub fn new(amounts: impl IntoIterator<Item = i64>) -> Self {
        let divisor = amounts.into_iter().map(i128::from).fold(0, greatest_common_divisor).max(1);
        SubsetSums { divisor, ranges: Some(vec![(0, 0)]), bounds: (0, 0) }
    }

    /// Returns the sums of all subsets of `amounts`.
    pub fn from_amounts(amounts: &[i64]) -> Self {
        let mut sums = SubsetSums::new(amounts.iter().copied());
        for amount in amounts {
            sums.include(*amount);
        }
        sums
    }

    /// Includes another amount that subsets can use. Beyond `RANGES_MAX` ranges, we only track the
    /// lowest and highest sums. `amount` must have been passed to `new`, which chose `divisor` as
    /// the amounts' greatest common divisor.
    pub fn include(&mut self, amount: i64) {
        let amount = i128::from(amount);
        assert_eq!(amount % self.divisor, 0, "every amount was announced");
        let (least, greatest) = self.bounds;
        self.bounds = (least + amount.min(0), greatest + amount.max(0));

        let Some(ranges) = &mut self.ranges else { return };
        // A subset either leaves the amount out, or includes it, which shifts its sum. The ranges
        // are measured in multiples of `divisor`, which divides all amounts.
        let shift = amount / self.divisor;
        for index in 0..ranges.len() {
            let (first, last) = ranges[index];
            ranges.push((first + shift, last + shift));
        }

        // Merge the ranges that overlap or touch: extend `kept`, and let `dedup_by` remove `next`.
        ranges.sort();
        ranges.dedup_by(|next, kept| {
            let is_adjacent = next.0 <= kept.1 + 1;
            if is_adjacent {
                kept.1 = kept.1.max(next.1);
            }
            is_adjacent
        });

        if ranges.len() > RANGES_MAX {
            self.ranges = None;
        }
    }

    /// Returns the lowest and highest sums.
    pub fn bounds(&self) -> (i128, i128) {
        self.bounds
    }

    /// Returns whether some subset has this sum; `None` if that is not known.
    pub fn contains(&self, sum: i128) -> Option<bool> {
        let (least, greatest) = self.bounds;
        if sum < least || sum > greatest || sum % self.divisor != 0 {
            return Some(false);
        }
        if [least, 0, greatest].contains(&sum) {
            return Some(true);
        }

        let ranges = self.ranges.as_ref()?;
        let multiple = sum / self.divisor;
        let next = ranges.partition_point(|(_, last)| *last < multiple);
        Some(ranges[next].0 <= multiple)
    }
}

fn greatest_common_divisor(a: i128, b: i128) -> i128 {
    if b == 0 { a.abs() } else { greatest_common_divisor(b, a % b) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sums_are_those_of_all_subsets() {
        for amounts in [[5, 3, 3, 20], [-4, 6, 0, 10], [1, 2, 4, 9], [7, 7, 7, -7]] {
            let sum = |subset: usize| -> i64 {
                (0..4).filter(|index| subset >> index & 1 == 1).map(|index| amounts[index]).sum()
            };
            let sums = SubsetSums::from_amounts(&amounts);
            for wanted in -40..40 {
                let expected = (0..16).any(|subset| sum(subset) == wanted);
                assert_eq!(sums.contains(wanted.into()), Some(expected), "{wanted} of {amounts:?}");
            }
        }
    }

    #[test]
    fn among_too_many_sums_only_the_extremes_are_known() {
        let sums =
            SubsetSums::from_amounts(&(0..20).map(|power| 3_i64.pow(power)).collect::<Vec<_>>());
        assert_eq!([-1, 0, 2].map(|sum| sums.contains(sum)), [Some(false), Some(true), None]);
    }
}
