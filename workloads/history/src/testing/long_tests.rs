//! Controls how many cases randomized tests try: a tenth by default, all with
//! `SPLITBRAIN_LONG_TESTS=1`, and N times as many with `SPLITBRAIN_LONG_TESTS=N`.

fn multiplier() -> Option<usize> {
    let times = std::env::var("SPLITBRAIN_LONG_TESTS").ok()?;
    Some(times.parse().expect("SPLITBRAIN_LONG_TESTS is a number"))
}

/// Returns whether the full number of cases is requested.
pub fn are_wanted() -> bool {
    multiplier().is_some()
}

/// Returns how many cases to try, for a test that has `long` cases in full.
pub fn cases(long: usize) -> usize {
    multiplier().map_or(long.div_ceil(10), |times| times * long)
}
