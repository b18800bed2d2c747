//! The options and value parsers that several commands share.

use std::ops::RangeInclusive;
use std::path::PathBuf;

use clap::builder::{PathBufValueParser, TypedValueParser};
use splitbrain_history::InvalidValue;
use splitbrain_results::latest;

/// The results that a command reads by default.
pub(super) const LATEST: &str = "runs/latest";

/// The `--jobs` option, for commands that can run several clusters at once.
#[derive(Clone, Copy, clap::Args)]
pub(super) struct JobsArg {
    /// Number of clusters to run in parallel; with too few CPUs they slow each other down
    #[arg(short, long, value_name = "K", default_value_t = 1, value_parser = number(1..=8))]
    pub(super) jobs: u32,
}

/// Returns a parser for a number in `range`. We don't use clap's parser, because its messages use
/// Rust jargon.
pub(super) fn number(
    range: RangeInclusive<u32>,
) -> impl Fn(&str) -> Result<u32, InvalidValue> + Clone {
    move |text| {
        let number = text.parse().ok().filter(|number| range.contains(number));
        number.ok_or_else(|| {
            InvalidValue::new(
                format!("a whole number from {} to {}", range.start(), range.end()),
                text,
            )
        })
    }
}

/// Returns a parser for the path of earlier results, which also finds `latest`.
pub(super) fn results_path() -> impl TypedValueParser<Value = PathBuf> {
    PathBufValueParser::new().map(|path| latest::resolve(&path))
}
