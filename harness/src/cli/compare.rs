//! `splitbrain compare`: fails if a suite failed or got worse than in earlier runs.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use splitbrain_judge as judge;
use splitbrain_judge::measure::regression;
use splitbrain_record::{Diagnostic, SuiteRecord};
use splitbrain_reports::text::{self, RegressionReport};
use splitbrain_results::summary;

use super::style::{self, StyleArgs};
use super::{CommandResult, Failure, number, print};

#[derive(clap::Args)]
pub(super) struct Args {
    /// Suite directory, such as runs/latest
    run: PathBuf,
    /// Directories from earlier runs of the same suite. Give several, or one from `run --repeat 5`,
    /// so that run-to-run variation can be measured
    #[arg(long, value_name = "RUN", required = true, num_args = 1..=100)]
    baseline: Vec<PathBuf>,
    /// Smallest increase in a time, or in the share of unserved operations, that counts as a regression
    #[arg(long, value_name = "PERCENT", default_value_t = 20, value_parser = number(0..=10_000))]
    least: u32,
    #[command(flatten)]
    style: StyleArgs,
}

/// Compares a suite's results with earlier results and prints the report. Fails if the suite failed
/// or got worse.
pub(super) fn main(args: &Args) -> CommandResult {
    let read = |path: &Path| summary::open(path).map(|(_, summary)| summary);
    let now = read(&args.run)?;

    let baseline_paths = distinct_baseline(&args.run, &args.baseline);
    if baseline_paths.is_empty() {
        return Err(Failure::usage(Diagnostic::new(
            format!("the baseline contains only the run itself, {}", args.run.display()),
            "add earlier runs of the same suite",
        )));
    }
    let baseline: Vec<SuiteRecord> =
        baseline_paths.into_iter().map(read).collect::<Result<_, _>>()?;

    let smallest_regression = f64::from(args.least) / 100.0;
    let comparison = regression::compare(&now, &baseline, smallest_regression);
    let (code, reason) = judge::against_baseline(&now, &comparison);

    let report = RegressionReport {
        now: &now,
        baseline: &baseline,
        comparison: &comparison,
        exit_code: code as u8,
        exit_reason: &reason,
    };
    print(&text::regression_report(&report, &style::stdout(args.style)));
    Ok(code)
}

/// Removes duplicates and the compared run from the baseline. A pattern such as `runs/*` matches
/// that run twice, once through `latest`.
fn distinct_baseline<'a>(run: &Path, baseline: &'a [PathBuf]) -> Vec<&'a Path> {
    let real = |path: &Path| path.canonicalize().unwrap_or_else(|_| path.to_path_buf());
    let mut seen = BTreeSet::from([real(run)]);
    baseline.iter().map(PathBuf::as_path).filter(|path| seen.insert(real(path))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_baseline_excludes_duplicates_and_the_compared_run() {
        let runs = tempfile::tempdir().unwrap();
        let path = |name: &str| runs.path().join(name);
        for name in ["1", "2", "3"] {
            std::fs::create_dir(path(name)).unwrap();
        }
        std::os::unix::fs::symlink("3", path("latest")).unwrap();
        let all = ["1", "2", "2", "3", "latest"].map(path);
        assert_eq!(distinct_baseline(&path("latest"), &all), [path("1"), path("2")]);
        assert_eq!(distinct_baseline(&path("1"), &all), [path("2"), path("3")]);
    }
}
