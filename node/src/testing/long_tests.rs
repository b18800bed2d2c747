//! Randomized tests run a tenth of their cases, or all with `SPLITBRAIN_LONG_TESTS=1`.

pub(crate) fn cases(long: u64) -> u64 {
    if std::env::var_os("SPLITBRAIN_LONG_TESTS").is_some() { long } else { long.div_ceil(10) }
}
